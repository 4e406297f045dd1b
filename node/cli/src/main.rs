//! Entry point of the `tollbook` binary. All logic is in `tollbook-subcommands`.
//!
//! They are two packages because the commands are optimised for size, and link-time optimisation
//! would apply the level of the binary's package to the path of a call too.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// The system allocator took an eighth of each call's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    tollbook::commands::main(std::env::args_os())
}
