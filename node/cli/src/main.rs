//! Entry point of the `tollbook` binary. All logic is in the library.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// With the system's allocator an eighth of a call's time went to it.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    tollbook::commands::main(std::env::args_os())
}
