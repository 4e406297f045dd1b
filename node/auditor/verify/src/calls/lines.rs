//! Takes the lines of a search, from files or from a node, and shows its progress.

use tollbook_evidence::calls::{CallLine, SearchEnd};

use super::CallSink;
use crate::failure::{CommandFailure, Exit};
use crate::out::note;
use crate::progress;

/// Gives `row` each call among the lines that `search` produces.
pub fn receive<E: From<CommandFailure>>(
    row: CallSink<'_, E>,
    search: impl FnOnce(&mut dyn FnMut(CallLine) -> Result<(), E>) -> Result<(), E>,
) -> Result<SearchEnd, E> {
    let mut end = None;
    let searched = search(&mut |line| match line {
        CallLine::Progress(record) => {
            show_progress(record);
            Ok(())
        }
        CallLine::Call(call) => row(call),
        CallLine::End(last) => {
            end = Some(last);
            Ok(())
        }
        CallLine::Error(text) => Err(CommandFailure::of_search(Exit::Inconclusive, text).into()),
    });
    progress::clear();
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

/// Shows how far a search has come.
pub fn show_progress(record: u64) {
    progress::step(&format!("searching: record {record}"));
}
