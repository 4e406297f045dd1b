//! Checks that the reference pages list exactly the settings, error codes and audit events that
//! exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_control::config::{Config, KEYS};

use super::{blocks, page, root};

/// A table of a page: its header, then its rows, each as its cells.
type Table = Vec<Vec<String>>;

fn tables(text: &str) -> Vec<Table> {
    let mut tables: Vec<Table> = vec![Vec::new()];
    // A pipe within a cell is escaped.
    for line in text.replace("\\|", "\u{1}").lines() {
        let Some(row) = line.strip_prefix('|').and_then(|row| row.strip_suffix('|')) else {
            tables.push(Vec::new());
            continue;
        };
        let cells =
            row.split('|').map(|cell| cell.trim().replace('\u{1}', "|")).collect::<Vec<_>>();
        if !row.starts_with("---") {
            tables.last_mut().expect("there is one").push(cells);
        }
    }
    tables.retain(|table| !table.is_empty());
    tables
}

/// The spans between backticks.
fn codes(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The documented defaults, parsed as a configuration, must equal the real defaults.
#[test]
fn the_page_of_settings_has_each_key_with_its_default_and_no_other() {
    let page = page("docs/reference/configuration.md");
    let (mut named, mut text) = (Vec::new(), String::new());
    for table in tables(&page) {
        let (header, rows) = table.split_first().expect("no table is empty");
        let section = header.first().and_then(|cell| codes(cell).next());
        let Some(section) = section.filter(|name| name.starts_with('[')) else {
            continue;
        };
        text += &format!("{section}\n");
        for row in rows {
            let [key, default, ..] = row.as_slice() else {
                panic!("a row of {section} has no default: {row:?}");
            };
            let key = codes(key).next().expect("a key stands in backticks");
            named.push(format!("{}.{key}", section.trim_matches(['[', ']'])));
            if default.starts_with('`') {
                let value = codes(default).next().expect("it is closed");
                let bare = value.parse::<u64>().is_ok() || ["true", "false", "[]"].contains(&value);
                let quote = if bare { "" } else { "\"" };
                text += &format!("{key} = {quote}{value}{quote}\n");
            }
        }
    }
    let keys: Vec<String> = KEYS.iter().map(ToString::to_string).collect();
    let (named_once, known): (BTreeSet<_>, BTreeSet<_>) =
        (named.iter().collect(), keys.iter().collect());
    assert_eq!(named_once, known, "docs/reference/configuration.md names these keys");
    assert_eq!(named.len(), keys.len(), "each key has one row");
    // The settings that `init` and `join` write have no default.
    let given = |name: &str| match name {
        "TOLLBOOK_NODE_ID" => Some("1".into()),
        "TOLLBOOK_CLUSTER_ORIGIN" => Some("log".into()),
        _ => None,
    };
    let read = |text: &str| Config::read("docs/reference/configuration.md", text, given);
    let page = read(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    assert_eq!(page, read("").expect("nothing else is needed"));
}

#[test]
fn the_error_reference_lists_exactly_the_existing_codes() {
    let mut codes = BTreeSet::new();
    collect_codes(&root().join("node"), &mut codes);
    assert!(codes.len() > 90, "the sources name their codes");
    let text = page("docs/reference/errors.md");
    let explained: BTreeSet<String> = codes_of(&text).into_iter().collect();
    let missing: Vec<_> = codes.difference(&explained).collect();
    assert!(missing.is_empty(), "docs/reference/errors.md does not explain {missing:?}");
    let gone: Vec<_> = explained.difference(&codes).collect();
    assert!(gone.is_empty(), "docs/reference/errors.md explains what no source has: {gone:?}");
}

fn collect_codes(folder: &Path, codes: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("it can be listed").path();
        let is_test_folder = path.ends_with("tests") && folder.join("Cargo.toml").exists();
        if path.is_dir() && !is_test_folder {
            collect_codes(&path, codes);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source is text");
            codes.extend(codes_of(&text));
        }
    }
}

/// The complete `TB-` codes in `text`.
fn codes_of(text: &str) -> Vec<String> {
    let code = |rest: &str| {
        let end = rest
            .find(|c: char| !c.is_ascii_uppercase() && !c.is_ascii_digit() && c != '-')
            .unwrap_or(rest.len());
        let code = rest.get(..end).unwrap_or_default();
        (!code.is_empty() && !code.ends_with('-')).then(|| format!("TB-{code}"))
    };
    text.split("TB-").skip(1).filter_map(code).collect()
}

#[test]
fn every_kind_of_audit_event_has_a_valid_example() {
    let mut shown = BTreeSet::new();
    let blocks = blocks(&page("docs/reference/audit-events.md"));
    let events = blocks.iter().filter(|(tag, _)| tag == "json event");
    for line in events.flat_map(|(_, body)| body.lines()) {
        let record = RecordView::parse(line.as_bytes());
        shown.insert(record.unwrap_or_else(|error| panic!("{line}: {error:?}")).kind);
    }
    assert_eq!(shown, BTreeSet::from(RecordKind::ALL));
}
