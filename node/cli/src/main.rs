//! Entry point of the `tollbook` binary. All logic is in the library.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// The system allocator took an eighth of each call's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    tollbook::commands::main(std::env::args_os())
}
