//! The progress bar of a verification.

use std::format;
use std::io::{self, IsTerminal as _, Write as _};
use std::string::String;

/// Bytes of the log that were checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedBytes {
    /// The last time.
    pub before: u64,
    /// Now.
    pub now: u64,
    /// Of so many, all in all.
    pub total: u64,
}

/// What draws a bar on stderr, if that is a terminal.
#[must_use]
pub fn shown_on_terminal() -> Option<fn(CheckedBytes)> {
    io::stderr().is_terminal().then_some(draw)
}

fn draw(progress: CheckedBytes) {
    let percent = |bytes: u64| bytes.saturating_mul(100) / progress.total.max(1);
    let (before, now) = (percent(progress.before), percent(progress.now));
    if before == now {
        return;
    }
    let done = usize::try_from(now / 4).unwrap_or(0);
    let bar = format!("{:25}", "#".repeat(done));
    // Gone once it is done: what was found is printed in its place.
    let line = if now < 100 {
        format!("\r[{bar}] {now:3} % of {} MB", progress.total / 1_000_000)
    } else {
        String::from("\r\x1b[K")
    };
    // Nobody misses a bar that cannot be drawn.
    io::stderr().write_all(line.as_bytes()).ok();
}
