//! Checks that type names are unique across the shipped crates, so that a search finds one type.

use std::collections::BTreeMap;

use proc_macro2::TokenTree;

use crate::tokens;
use crate::tree::{self, File};

/// The folders of the crates that ship.
const SHIPPED: [&str; 6] =
    ["node/", "raft/archive/", "raft/commands/", "raft/consensus/", "raft/state/", "storage/"];

/// Concepts that have a type in several crates, such as the policy's, the state's and the admin
/// API's form. Each crate has at most one type with each name.
const SAME_THING: [&str; 19] = [
    "Cause",
    "Charge",
    "Credential",
    "Finding",
    "Grant",
    "GrantChange",
    "LimitRow",
    "MaxSigned",
    "Member",
    "Policy",
    "RoleChange",
    "RuleRow",
    "Scope",
    "Server",
    "Severity",
    "SignIn",
    "Transport",
    "Verdict",
    "Window",
];

/// The types that a file declares outside of functions, each with its line.
fn declared(file: &File) -> Vec<(String, usize)> {
    let is_keyword = |token: &TokenTree| {
        ["enum", "struct", "trait", "type"].iter().any(|word| tokens::is_word(Some(token), word))
    };
    tokens::shipped(file)
        .array_windows()
        .filter(|[keyword, _]| is_keyword(keyword))
        .map(|[_, name]| (name.to_string(), tokens::line(name)))
        .collect()
}

fn repeated(files: &[File]) -> Vec<String> {
    let mut first = BTreeMap::new();
    let mut findings = Vec::new();
    for file @ (path, _) in files {
        let Some((folder, _)) = path.split_once("/src/") else {
            continue;
        };
        if tokens::is_for_tests(path) || !SHIPPED.iter().any(|begin| path.starts_with(begin)) {
            continue;
        }
        for (name, line) in declared(file) {
            let within = SAME_THING.contains(&&*name).then_some(folder);
            let place = format!("{path}:{line}");
            let other = first.entry((name.clone(), within)).or_insert_with(|| place.clone());
            if *other != place {
                findings.push(format!(
                    "{place}: `{name}` is the name of a type at {other} too; give one of them a \
                     name that says what it is"
                ));
            }
        }
    }
    findings
}

#[test]
fn no_two_types_have_one_name() {
    tree::none(&repeated(&tree::sources()));
}

#[test]
fn a_duplicate_type_name_is_found() {
    let file = |path: &str, text: &str| (path.to_owned(), text.to_owned());
    let found = repeated(&[
        file("node/gateway/gate/src/a.rs", "struct Answer;\nstruct Grant;"),
        file("node/gateway/gate/src/b.rs", "\n\npub enum Grant {}"),
        file("node/gateway/gate/src/b/tests.rs", "struct Answer;"),
        file("raft/state/src/c.rs", "struct Grant;\ntype Answer = u8;"),
        file("loadtest/src/d.rs", "struct Answer;"),
    ]);
    let [grant, answer] = found.as_slice() else {
        panic!("two names, not {found:?}");
    };
    assert!(grant.starts_with("node/gateway/gate/src/b.rs:3: `Grant`"), "{grant}");
    assert!(
        answer.starts_with("raft/state/src/c.rs:2: `Answer`")
            && answer.contains("node/gateway/gate/src/a.rs:1"),
        "{answer}"
    );
}
