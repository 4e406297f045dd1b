//! The progress bar of a verification.

use std::format;
use std::io::{self, IsTerminal as _, Write as _};
use std::string::String;

/// Bytes of the log that were checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedBytes {
    /// At the previous update.
    pub before: u64,
    /// At this update.
    pub now: u64,
    /// The size of all data to check.
    pub total: u64,
}

/// A callback that draws a progress bar on stderr, or `None` if stderr is not a terminal.
#[must_use]
pub fn terminal_progress_bar() -> Option<fn(CheckedBytes)> {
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
    // Erase the bar at the end, so that the result is printed in its place.
    let line = if now < 100 {
        format!("\r[{bar}] {now:3} % of {} MB", progress.total / 1_000_000)
    } else {
        String::from("\r\x1b[K")
    };
    // A failure to draw the bar is harmless.
    io::stderr().write_all(line.as_bytes()).ok();
}
