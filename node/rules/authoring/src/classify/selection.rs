//! Recognises the tools that select what a server's later calls act on.

use super::words::SplitWords;

const SELECT: [&str; 5] = ["activate", "connect", "select", "switch", "use"];
const PLACES: [&str; 18] = [
    "account",
    "cluster",
    "connection",
    "context",
    "cwd",
    "database",
    "db",
    "dir",
    "directory",
    "folder",
    "frame",
    "namespace",
    "page",
    "project",
    "schema",
    "tab",
    "window",
    "workspace",
];
/// With `set` or `change`, these tell a selection from an edit.
const CURRENT: [&str; 3] = ["active", "current", "working"];
/// The last words of names that need no object.
const MOVES: [&str; 4] = ["cd", "chdir", "navigate", "use"];

/// Whether a tool's name says that it selects a database, a page, a directory or the like.
pub fn selects_context(tool: &str) -> bool {
    let words = SplitWords::of(tool);
    let words = Vec::from_iter(words.iter().filter(|word| *word != "to"));
    let selects = |rest: &[&str]| match rest {
        ["use"] => words.len() == 1,
        [verb] => MOVES.contains(verb),
        ["navigate", "page" | "url"]
        | ["set" | "change", "cwd" | "database" | "dir" | "directory"] => true,
        ["set" | "change", which, place, ..] => CURRENT.contains(which) && PLACES.contains(place),
        [verb, place, ..] => SELECT.contains(verb) && PLACES.contains(place),
        [] => false,
    };
    (0..words.len()).filter_map(|start| words.get(start..)).any(selects)
}
