//! Pages that must not drift from their source.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};

use crate::tree::{self, File};

/// (page, the sources that it describes).
const PAGES: [(&str, &[&str]); 2] = [
    ("node/rules/policy/FORMAT.md", &["node/rules/policy/src/digest.rs"]),
    (
        "storage/audit/FORMAT.md",
        &[
            "storage/audit/src/encode.rs",
            "storage/audit/src/frame.rs",
            "storage/audit/src/head.rs",
            "storage/audit/src/limits.rs",
            "storage/audit/src/note.rs",
            "storage/audit/src/record.rs",
            "storage/audit/src/record/calls.rs",
            "storage/audit/src/record/changes.rs",
            "storage/audit/src/record/cluster.rs",
            "storage/audit/src/record/servers.rs",
        ],
    ),
];

/// A page carries a line `Describes <path> at sha256 <first 16 hex digits>` for each source.
#[test]
fn pages_describe_the_sources_as_they_are() {
    let mut findings = Vec::new();
    for (page, sources) in PAGES {
        let text = tree::read(page);
        for source in sources {
            let digest = Sha256::digest(tree::read(source).as_bytes());
            let hex: String = digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
            let line = format!("Describes `{source}` at sha256 {hex}");
            if !text.contains(&line) {
                findings.push(format!(
                    "{source} changed: read {page}, mend it where it is no longer true, and put \
                     there: {line}"
                ));
            }
        }
    }
    tree::none(&findings);
}

/// The page that lists the files to change for each task.
const WHERE_TO_CHANGE: &str = "CONTRIBUTING.md";

/// Extensions that identify a word as a file name, in any folder.
const ENDINGS: [&str; 9] = [".hex", ".json", ".jsonl", ".md", ".mjs", ".py", ".rs", ".sh", ".toml"];

/// Paths that a page names, in backticks or as a link, and that are not in the tree.
fn lost_paths((page, text): &File, files: &[String]) -> Vec<String> {
    let tops: BTreeSet<&str> =
        files.iter().filter_map(|file| Some(file.split_once('/')?.0)).collect();
    // Excludes words like `tools/call`, which do not start with a top-level folder.
    let is_path = |word: &&str| {
        let top = word.split_once('/').map(|(top, _)| top);
        let is_plain = !word.contains([' ', '<', '*', '{', ':']);
        is_plain
            && (top.is_some_and(|top| tops.contains(top))
                || ENDINGS.iter().any(|ending| word.ends_with(ending)))
    };
    let mut findings = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let quoted = line.split('`').skip(1).step_by(2);
        let linked = line.split("](").skip(1);
        let linked = linked.filter_map(|rest| rest.split([')', '#']).next());
        for path in quoted.chain(linked).filter(is_path) {
            if !tree::has(files, path) {
                findings.push(format!(
                    "{page}:{}: `{path}` is not in the tree; name the file that it has become",
                    at + 1
                ));
            }
        }
    }
    findings
}

#[test]
fn paths_in_the_contributing_guide_exist() {
    let page = (WHERE_TO_CHANGE.to_owned(), tree::read(WHERE_TO_CHANGE));
    tree::none(&lost_paths(&page, &tree::files()));
}

#[test]
fn a_path_that_is_gone_is_found() {
    let files = ["a/src/command.rs", "a/tests/rows.jsonl", "b/c.md"].map(str::to_owned);
    let page = "| a new command | `a/src/command.rs`, `a/src/gone` |\n\
                Rows stand in `a/tests/`, and not in `tools/call` or `a/*/x.rs`.\n\
                See [the page](b/c.md#part), [another](b/d.md), `rows.jsonl` and `lost.rs`.\n";
    let found = lost_paths(&(WHERE_TO_CHANGE.to_owned(), page.to_owned()), &files);
    let places = ["1: `a/src/gone`", "3: `lost.rs`", "3: `b/d.md`"];
    assert_eq!(found.len(), places.len(), "{found:?}");
    for (found, place) in found.iter().zip(places) {
        assert!(
            found.starts_with(&format!("CONTRIBUTING.md:{place} is not in the tree")),
            "{found}"
        );
    }
}

/// The tests that a page names, each with whether it exists.
fn named_tests(page: &str) -> Vec<(&str, bool)> {
    let sources: String = tree::sources().into_iter().map(|(_, text)| text).collect();
    let is_test = |word: &&str| word.matches('_').count() >= 3 && !word.starts_with('_');
    let tests = page.split('`').skip(1).step_by(2).filter(is_test);
    tests.map(|test| (test, sources.contains(&format!("fn {test}(")))).collect()
}

#[test]
fn each_security_promise_names_tests_that_exist() {
    let page = tree::read("SECURITY.md");
    let promises = page.split("\n## ").nth(1).expect("the promises");
    let mut findings = Vec::new();
    for promise in promises.split(". **").skip(1) {
        if !promise.contains("   - `") {
            findings.push(format!("this promise names no test: {promise}"));
        }
    }
    for (test, _) in named_tests(promises).into_iter().filter(|test| !test.1) {
        findings.push(format!("SECURITY.md names `{test}`, which is no test"));
    }
    tree::none(&findings);
}

/// Every test and every group of rows that `docs/internals/attacks.md` names exists.
#[test]
fn the_tests_of_known_attacks_exist() {
    let page = tree::read("docs/internals/attacks.md");
    let rows = tree::read("node/cli/tests/gateway/data/bad_input.jsonl");
    let mut findings = Vec::new();
    for (test, _) in named_tests(&page).into_iter().filter(|test| !test.1) {
        findings
            .push(format!("docs/internals/attacks.md names the test `{test}`, which is not there"));
    }
    for group in page.split("rows ").skip(1) {
        let group: String = group.chars().take_while(char::is_ascii_alphanumeric).collect();
        if !rows.contains(&format!("\"case\": \"{group}")) {
            findings
                .push(format!("docs/internals/attacks.md names rows {group}, and there are none"));
        }
    }
    tree::none(&findings);
}

/// Every field of `Limits` and `Deadlines` is in the configuration reference.
#[test]
fn every_limit_is_in_the_page_of_settings() {
    let page = tree::read("docs/reference/configuration.md");
    let limits = tree::read("node/gateway/gate/src/limits.rs");
    let mut findings = Vec::new();
    for line in limits.lines().filter(|line| line.starts_with("    pub ")) {
        let name = line.trim_start_matches("    pub ").split(':').next().unwrap_or_default();
        if !name.contains(' ') && !page.contains(&format!("`{name}`")) {
            findings
                .push(format!("docs/reference/configuration.md does not name the limit `{name}`"));
        }
    }
    tree::none(&findings);
}

/// Every variant of `Refusal` has a row in its table and a case in the end-to-end tests.
#[test]
fn every_rejection_has_a_table_row_and_a_test() {
    let source = tree::read("node/gateway/gate/src/answer/refusal.rs");
    let begin = source.find("enum Refusal {").expect("the enum is there");
    let rest = source.get(begin..).unwrap_or_default();
    let body = rest.get(..rest.find("\n}").unwrap_or(rest.len())).unwrap_or_default();
    let tried: String = tree::sources()
        .into_iter()
        .filter(|(path, _)| path.starts_with("node/cli/tests/"))
        .map(|(_, text)| text)
        .chain(
            tree::files()
                .into_iter()
                .filter(|path| path.starts_with("node/cli/tests/gateway/data/"))
                .map(|path| tree::read(&path)),
        )
        .collect();
    let mut findings = Vec::new();
    for line in body
        .lines()
        // Skip the fields of a variant, which are indented further.
        .filter(|line| line.starts_with("    ") && !line.starts_with("     "))
        .filter(|line| !line.contains("///"))
    {
        let name: String = line.trim().chars().take_while(|c| c.is_alphanumeric()).collect();
        if name.is_empty() || name == "pub" {
            continue;
        }
        if !source.contains(&format!("Self::{name}")) {
            findings.push(format!("Refusal::{name} has no row"));
        }
        if !tried.contains(&name) {
            findings.push(format!("Refusal::{name} has no case in node/cli/tests"));
        }
    }
    tree::none(&findings);
}
