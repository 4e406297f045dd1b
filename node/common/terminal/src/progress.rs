//! The one line that shows a long command's progress, if stderr is a terminal. Any other output
//! removes it, and the next report of progress brings it back.

use std::io::{self, IsTerminal as _};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use tollbook_text::escape::escape_line;

const SPINNER: &str = "{spinner} {wide_msg} {elapsed}";
const BAR: &str = "{spinner} {msg} {wide_bar} {percent:>3}% {elapsed}";
const TICK: Duration = Duration::from_millis(200);

static IS_VISIBLE: LazyLock<bool> = LazyLock::new(|| io::stderr().is_terminal());
static LINE: Mutex<Option<ProgressBar>> = Mutex::new(None);

fn line() -> MutexGuard<'static, Option<ProgressBar>> {
    LINE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether anyone sees the progress.
pub fn is_visible() -> bool {
    *IS_VISIBLE
}

/// Shows a step whose length is unknown.
pub fn step(text: &str) {
    show(text, 0, None);
}

/// Shows how much of a step is done.
pub fn part(text: &str, done: u64, total: u64) {
    show(text, done, Some(total));
}

fn show(text: &str, done: u64, total: Option<u64>) {
    if !is_visible() {
        return;
    }
    let mut line = line();
    if let Some(other) = line.take_if(|bar| bar.length() != total) {
        other.finish_and_clear();
    }
    let bar = line.get_or_insert_with(|| {
        let bar = total.map_or_else(ProgressBar::no_length, ProgressBar::new);
        if let Ok(style) = ProgressStyle::with_template(total.map_or(SPINNER, |_| BAR)) {
            bar.set_style(style);
        }
        bar.enable_steady_tick(TICK);
        bar
    });
    bar.set_message(escape_line(text).into_owned());
    bar.set_position(done);
}

/// Removes the line.
pub fn clear() {
    if let Some(bar) = line().take() {
        bar.finish_and_clear();
    }
}
