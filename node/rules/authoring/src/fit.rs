//! Compares a policy with its servers' tools, and accepts the names that the library has for other
//! releases of those servers.

use tollbook_policy::{Finding, FitTolerance, KnownTools, compare_with_tools};

use crate::library::LibraryEntry;
use crate::tools::DescribedTool;

/// The name and text of each of one server's definitions. Empty if its tools are not known.
pub type ServerDefinitions<'t> = Vec<(&'t str, Option<&'t str>)>;

/// See [`compare_with_tools`].
#[must_use]
pub fn compare(
    text: &str,
    servers: &[ServerDefinitions<'_>],
    tolerance: FitTolerance<'_>,
) -> Vec<Finding> {
    let mut known = KnownTools::default();
    for definitions in servers {
        if definitions.is_empty() {
            known.add_unknown_server();
        }
        for (name, definition) in definitions {
            known.add(name, *definition);
        }
    }
    let findings = compare_with_tools(text, &known, tolerance);
    if findings.is_empty() {
        return findings;
    }
    // Finding an entry parses every definition, which most policies do not need.
    for definitions in servers {
        let described = definitions.iter().map(|(name, text)| DescribedTool::pinned(name, *text));
        if let Some(entry) = LibraryEntry::closest(&Vec::from_iter(described), "") {
            entry.add_names(&mut known);
        }
    }
    compare_with_tools(text, &known, tolerance)
}
