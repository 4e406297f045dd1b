//! The rows in which a restore, a drill and a recovery show recorded changes.

use tollbook_daemon::offline::replay::MissingChange;
use tollbook_evidence::history::RecordedChange;

pub(super) fn change_line(change: &RecordedChange) -> String {
    let RecordedChange { time, actor, action, .. } = change;
    format!("{time} {actor}: {action} {} {}", change.subject(), change.summary())
}

pub(super) fn applied_rows(changes: &[RecordedChange]) -> Vec<(&'static str, String)> {
    changes.iter().map(|change| ("applied change", change_line(change))).collect()
}

pub(super) fn missing_rows(changes: &[MissingChange]) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    for MissingChange { change, disabled, repeat } in changes {
        rows.push(("missing change", change_line(change)));
        rows.extend(disabled.clone().map(|what| ("  disabled", what)));
        rows.push(("  to repeat", repeat.clone()));
    }
    rows
}
