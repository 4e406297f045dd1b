//! Edits server entries in JSON files.

use std::collections::HashSet;

use super::{Moved, TextEdit, arguments, authorization, prompt};
use crate::classify::{ADDRESSES, address_of};
use crate::client::{Client, TokenReference};
use crate::tree::{TreeMember, TreeNode, TreeValue};

/// What happens to a member of a moved entry.
enum Fate {
    Becomes(String),
    Goes,
    Stays,
}

/// The changes that make an entry lead to the gate.
pub(super) fn change(
    client: Client,
    text: &str,
    moved: &Moved<'_, '_>,
    changes: &mut Vec<TextEdit>,
) {
    let members = moved.entry.node.members();
    let Ok(Some(address)) = address_of(&moved.entry.node) else {
        return;
    };
    let fates = members.iter().map(|member| {
        if member.start == address.start {
            Fate::Becomes(way(client, text, moved, address))
        } else {
            fate(client, moved, member)
        }
    });
    let fates: Vec<Fate> = fates.collect();
    let last_kept = fates.iter().rposition(|fate| !matches!(fate, Fate::Goes));
    // What goes takes the comma behind it along, or at the end the one before it.
    let mut kept_end = moved.entry.node.place.start + 1;
    for (index, (member, fate)) in members.iter().zip(fates).enumerate() {
        let place = member.start..member.node.place.end;
        let (start, end, new) = match fate {
            Fate::Stays => {
                kept_end = place.end;
                continue;
            }
            Fate::Becomes(new) => {
                kept_end = place.end;
                (place.start, place.end, new)
            }
            Fate::Goes if Some(index) > last_kept => (kept_end, place.end, String::new()),
            Fate::Goes => {
                let next = members.get(index + 1).map_or(place.end, |next| next.start);
                (place.start, next, String::new())
            }
        };
        changes.push(TextEdit { start, end, new });
    }
}

/// What takes the place of the address, with what the entry lacks to send a token.
fn way(client: Client, text: &str, moved: &Moved<'_, '_>, address: &TreeMember<'_>) -> String {
    let has = |name: &str| {
        let mut members = moved.entry.node.members().iter();
        members.any(|member| &*member.name == name)
    };
    let (name, to) = match client.reference() {
        TokenReference::Connect => ("command", &moved.link.program),
        TokenReference::Prompt | TokenReference::Variable(..) | TokenReference::VariableByName => {
            // An address in `url` would be one of the older kind.
            let is_gemini = client == Client::Gemini;
            let name = if is_gemini { "httpUrl" } else { &*address.name };
            (name, &moved.link.endpoint)
        }
    };
    let mut way = format!("{}: {}", quoted(name), quoted(to));
    let gap = gap(text, address.start);
    if !has("headers") {
        way.push_str(&format!(",{gap}{}", token(client, moved)));
    }
    // Without a type it would take the gate for a server of the older kind.
    if client == Client::Cline && !has("type") {
        way.push_str(&format!(",{gap}\"type\": {}", quoted(client.http())));
    }
    way
}

/// The member by which the client sends the token.
fn token(client: Client, moved: &Moved<'_, '_>) -> String {
    if client.reference() == TokenReference::Connect {
        return format!("\"args\": {}", arguments(&moved.link));
    }
    let value = quoted(&authorization(client, moved.name, &moved.link));
    format!("\"headers\": {{ \"Authorization\": {value} }}")
}

/// What happens to a member that is not the address.
fn fate(client: Client, moved: &Moved<'_, '_>, member: &TreeMember<'_>) -> Fate {
    let starts_program = client.reference() == TokenReference::Connect;
    match &*member.name {
        "headers" => Fate::Becomes(token(client, moved)),
        // A program has none of these, and has the two others already.
        "type" | "command" | "args" if starts_program => Fate::Goes,
        "type" if member.node.scalar() == Some("sse") => {
            Fate::Becomes(format!("\"type\": {}", quoted(client.http())))
        }
        // A second address, which the client passed over.
        name if ADDRESSES.contains(&name) => Fate::Goes,
        _ => Fate::Stays,
    }
}

/// What stands between a member and the one before it: a line's end and its indentation, a blank,
/// or nothing.
fn gap(text: &str, at: usize) -> &str {
    let before = text.get(..at).unwrap_or_default();
    let line = before.trim_end_matches([' ', '\t']);
    if line.ends_with('\n') {
        let end = if line.ends_with("\r\n") { 2 } else { 1 };
        return before.get(line.len() - end..).unwrap_or_default();
    }
    if before.ends_with(' ') { " " } else { "" }
}

/// VS Code asks for a token once and keeps it: one more question for each server that moved.
pub(super) fn prompts(
    text: &str,
    root: &TreeNode<'_>,
    moved: &[Moved<'_, '_>],
) -> Option<TextEdit> {
    let inputs = root.member("inputs").map(|member| &member.node);
    let asked = inputs.into_iter().flat_map(TreeNode::elements);
    let mut ids: HashSet<String> = asked
        .filter_map(|input| Some(input.member("id")?.node.scalar()?.to_owned()))
        .collect();
    let mut questions = Vec::new();
    for Moved { name, .. } in moved {
        if ids.insert(prompt(name)) {
            questions.push(question(name));
        }
    }
    if questions.is_empty() {
        return None;
    }
    let Some(TreeNode { place, value }) = inputs else {
        let at = root.member(Client::VsCode.servers())?.start;
        let new = format!("\"inputs\": [{}],{}", questions.join(", "), gap(text, at));
        let (start, end) = (at, at);
        return Some(TextEdit { start, end, new });
    };
    let TreeValue::List(elements) = value else {
        return None;
    };
    let (at, new) = match elements.last() {
        Some(last) => {
            let gap = gap(text, last.place.start);
            let more = questions.iter().map(|one| format!(",{gap}{one}"));
            (last.place.end, more.collect())
        }
        None => (place.start + 1, questions.join(", ")),
    };
    let (start, end) = (at, at);
    Some(TextEdit { start, end, new })
}

/// One of VS Code's inputs.
pub(crate) fn question(server: &str) -> String {
    let (id, what) = (prompt(server), format!("Tollbook: token for {server}"));
    format!(
        "{{\"type\": \"promptString\", \"id\": {}, \"description\": {}, \"password\": true}}",
        quoted(&id),
        quoted(&what)
    )
}

/// A text as JSON and TOML both write it.
pub(crate) fn quoted(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\0'..' ' | '\u{7f}' => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            _ => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
