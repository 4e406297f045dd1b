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
    // The text can be replaced after linking, so the compiler must not compute anything from it.
    let stamp = std::hint::black_box(env!("TOLLBOOK_COMMIT_STAMP"));
    if let Some((_, commit)) = stamp.split_once('=') {
        tollbook_control::version::set_commit(commit.trim_end_matches('.'));
    }
    tollbook::commands::main(std::env::args_os())
}
