//! Takes the lines of a search, from files or from a node, and shows its progress.

use std::io::{self, IsTerminal as _, Write as _};

use tollbook_evidence::calls::{CallLine, SearchEnd};

use super::CallSink;
use crate::failure::{CommandFailure, Exit};
use crate::out::note;

/// Gives `row` each call among the lines that `search` produces.
pub fn receive<E: From<CommandFailure>>(
    row: CallSink<'_, E>,
    search: impl FnOnce(&mut dyn FnMut(CallLine) -> Result<(), E>) -> Result<(), E>,
) -> Result<SearchEnd, E> {
    let (mut end, mut progress) = (None, ProgressLine::default());
    let searched = search(&mut |line| match line {
        CallLine::Progress(record) => {
            progress.show(record);
            Ok(())
        }
        CallLine::Call(call) => {
            progress.clear();
            row(call)
        }
        CallLine::End(last) => {
            end = Some(last);
            Ok(())
        }
        CallLine::Error(text) => Err(CommandFailure::of_search(Exit::Inconclusive, text).into()),
    });
    progress.clear();
    if let Some(text) = end.as_ref().and_then(|end| end.note.as_ref()) {
        note(text);
    }
    searched?;
    Ok(end.ok_or_else(incomplete_response)?)
}

/// The error for lines that cannot be parsed, or that stop before the end of the search.
pub fn incomplete_response() -> CommandFailure {
    let text = "the node's response is incomplete or from another version; check its process log";
    CommandFailure::of_search(Exit::Inconclusive, text)
}

/// A line on a terminal that is overwritten as the search goes on.
#[derive(Debug, Default)]
pub struct ProgressLine {
    is_shown: bool,
}

impl ProgressLine {
    pub fn show(&mut self, record: u64) {
        self.is_shown = io::stderr().is_terminal();
        if self.is_shown {
            drop(write!(io::stderr(), "\r\x1b[Ksearching: record {record}"));
        }
    }

    pub fn clear(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            drop(write!(io::stderr(), "\r\x1b[K"));
        }
    }
}
