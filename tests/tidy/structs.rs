//! Limits the number of fields in structs with behaviour, since code that takes a whole struct
//! should need most of it. Plain data structs are exempt.

use proc_macro2::{Delimiter, Group, TokenTree};

use crate::tokens;
use crate::tree::{self, File};

/// The most fields in a struct that is not plain data.
const FIELDS_MAX: usize = 16;

/// Traits that mark a struct as plain data, because its fields are an external interface.
const RECORDS: [&str; 3] = ["Args", "Deserialize", "Serialize"];

/// Exceptions to the limit: file, struct name and reason.
const LARGE: [(&str, &str, &str); 5] = [
    (
        "storage/audit/src/record/calls.rs",
        "IntentRecord",
        "it is a record of data, whose fields `fields!` makes public",
    ),
    (
        "raft/state/src/lib.rs",
        "State",
        "its fields are the tables of the replicated state, one for each kind of row",
    ),
    (
        "storage/audit/src/read.rs",
        "RecordView",
        "it is a record of data that keeps one field to itself",
    ),
    (
        "storage/audit/src/report.rs",
        "Report",
        "it is a record of data that keeps one field to itself",
    ),
    (
        "storage/audit/src/verify.rs",
        "Verifier",
        "it remembers what the next record of a log is compared with, and each check its own part",
    ),
];

fn large(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files {
        find_large(file, &tokens::shipped(file), &mut findings);
    }
    findings
}

fn find_large(file: &File, all: &[TokenTree], findings: &mut Vec<String>) {
    let (path, text) = file;
    for (at, token) in all.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            let inside: Vec<TokenTree> = group.stream().into_iter().collect();
            find_large(file, &inside, findings);
        }
        let (true, Some(TokenTree::Ident(name))) =
            (tokens::is_word(Some(token), "struct"), all.get(at + 1))
        else {
            continue;
        };
        let Some(body) = body(&all[at + 1..]) else {
            continue;
        };
        let name = name.to_string();
        let (fields, public) = count_fields(body);
        let is_record = public == fields || derives(&all[..at]) || has(text, &name);
        let may = LARGE.iter().any(|large| (large.0, large.1) == (path, &name));
        if fields > FIELDS_MAX && !is_record && !may {
            findings.push(format!(
                "{path}:{}: `{name}` has {fields} fields, at most {FIELDS_MAX}; group those that \
                 are used together, and hand each user the group that it needs",
                tokens::line(token)
            ));
        }
    }
}

/// The named fields of the struct whose name is the first token.
fn body(rest: &[TokenTree]) -> Option<&Group> {
    let ends =
        |token: &&TokenTree| is_group(token, Delimiter::Brace) || tokens::is_mark(Some(token), ';');
    match rest.iter().find(ends)? {
        TokenTree::Group(group) => Some(group),
        TokenTree::Ident(_) | TokenTree::Literal(_) | TokenTree::Punct(_) => None,
    }
}

/// Returns the number of fields and the number of `pub` fields.
fn count_fields(body: &Group) -> (usize, usize) {
    let all: Vec<TokenTree> = body.stream().into_iter().collect();
    let mut fields = 0;
    let mut public = 0;
    for (at, token) in all.iter().enumerate() {
        let is_colon = |at: usize| tokens::is_mark(all.get(at), ':');
        let is_name = matches!(token, TokenTree::Ident(_)) && is_colon(at + 1) && !is_colon(at + 2);
        if is_name {
            fields += 1;
            public += usize::from(at > 0 && tokens::is_word(all.get(at - 1), "pub"));
        }
    }
    (fields, public)
}

/// Whether the attributes at the end of `before`, ignoring visibility, derive one of `RECORDS`.
fn derives(before: &[TokenTree]) -> bool {
    let mut attributes = before
        .iter()
        .rev()
        .skip_while(|token| {
            tokens::is_word(Some(token), "pub") || is_group(token, Delimiter::Parenthesis)
        })
        .take_while(|token| {
            tokens::is_mark(Some(token), '#') || is_group(token, Delimiter::Bracket)
        });
    attributes.any(|token| {
        let text = token.to_string();
        text.contains("derive") && RECORDS.iter().any(|record| text.contains(record))
    })
}

fn is_group(token: &TokenTree, delimiter: Delimiter) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == delimiter)
}

/// Whether the file implements `Serialize` or `Deserialize` for the struct by hand.
fn has(text: &str, name: &str) -> bool {
    let ways = ["Serialize for", "Deserialize<'de> for"];
    ways.iter().any(|way| text.contains(&format!("{way} {name}")))
}

#[test]
fn structs_with_behaviour_have_few_fields() {
    tree::none(&large(&tree::sources()));
}

/// A file with `head`, then a struct with `fields` fields that each have `visibility`.
fn planted(head: &str, visibility: &str, fields: usize) -> [File; 1] {
    let fields: String = (0..fields)
        .map(|at| format!("    {visibility}f{at}: std::sync::Arc<[u8; 2]>,\n"))
        .collect();
    let text = format!("//! Planted.\n\n{head}struct Planted<T> {{\n{fields}}}\n");
    [("a/src/b.rs".to_owned(), text)]
}

#[test]
fn the_seventeenth_field_is_found() {
    let found = large(&planted("#[derive(Clone)]\npub(crate) ", "pub(crate) ", 17));
    let [found] = found.as_slice() else {
        panic!("one struct, not {found:?}");
    };
    assert!(found.starts_with("a/src/b.rs:4: `Planted` has 17 fields"), "{found}");
    tree::none(&large(&planted("", "", 16)));
}

#[test]
fn records_may_have_more_fields() {
    tree::none(&large(&planted("pub ", "pub ", 17)));
    let head = "/// Read.\n#[derive(Clone, serde::Deserialize)]\n/// By name.\npub(crate) ";
    tree::none(&large(&planted(head, "", 17)));
}
