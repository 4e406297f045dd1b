//! Rewrites the entries of imported servers, leaving the rest of the file unchanged.

use zeroize::Zeroizing;

use crate::client::{Client, TokenReference};
use crate::tree::{TreeMember, TreeNode};

mod json;
mod toml;

pub(crate) use self::json::{question, quoted};

/// How a client comes to one server on the gate, and to the token that it shows there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GateLink {
    /// The server's endpoint on the gate.
    pub endpoint: String,
    /// The variable that holds the grant's token, for clients that can read one. [`variable`] makes
    /// its name.
    pub variable: String,
    /// The path of `tollbook`, for clients that cannot: these start `tollbook connect`.
    pub program: String,
    /// The file that holds the grant's token, for the same clients.
    pub token_file: String,
}

/// An entry to change, the server's name on the gate, and the way there.
pub(crate) struct Moved<'t, 'a> {
    pub(crate) entry: &'t TreeMember<'a>,
    pub(crate) name: &'t str,
    pub(crate) link: GateLink,
}

/// A piece of the text that becomes another.
pub(crate) struct TextEdit {
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) new: String,
}

/// The variable for the token of a server with this name: `TOLLBOOK_GITHUB`.
pub fn variable(server: &str) -> String {
    let mut name = "TOLLBOOK_".to_owned();
    let mut is_gap = false;
    for c in server.chars() {
        if c.is_ascii_alphanumeric() {
            name.push(c.to_ascii_uppercase());
        } else if !is_gap {
            name.push('_');
        }
        is_gap = !c.is_ascii_alphanumeric();
    }
    name
}

/// The id of VS Code's question for the token of a server.
pub(crate) fn prompt(server: &str) -> String {
    format!("tollbook-{server}")
}

/// What the client sends as `Authorization`.
pub(crate) fn authorization(client: Client, server: &str, link: &GateLink) -> String {
    match client.reference() {
        TokenReference::Variable(before, after) => {
            format!("Bearer {before}{}{after}", link.variable)
        }
        TokenReference::Prompt => format!("Bearer ${{input:{}}}", prompt(server)),
        // These have no such header: a member names the variable, or a program sends the token.
        TokenReference::VariableByName | TokenReference::Connect => String::new(),
    }
}

/// The arguments that make `tollbook` the way to the gate.
pub(crate) fn arguments(link: &GateLink) -> String {
    let arguments = ["connect", &link.endpoint, "--token-file", &link.token_file];
    format!("[{}]", arguments.map(quoted).join(", "))
}

/// The text with these entries changed.
pub(crate) fn edit(
    client: Client,
    text: &str,
    root: &TreeNode<'_>,
    moved: &[Moved<'_, '_>],
) -> Zeroizing<String> {
    let mut changes = Vec::new();
    for one in moved {
        if client == Client::Codex {
            toml::change(text, root, one, &mut changes);
        } else {
            json::change(client, text, one, &mut changes);
        }
    }
    if client == Client::VsCode {
        changes.extend(json::prompts(text, root, moved));
    }
    changes.sort_by_key(|change| (change.start, change.end));
    spliced(text, &changes)
}

/// The text with all changes made. They are sorted; where two remove the same, it goes once.
fn spliced(text: &str, changes: &[TextEdit]) -> Zeroizing<String> {
    let more: usize = changes.iter().map(|change| change.new.len()).sum();
    // All the room at once: a text that grows would leave copies of itself in memory.
    let mut new = Zeroizing::new(String::with_capacity(text.len() + more));
    let mut at = 0;
    for change in changes {
        new.push_str(text.get(at..change.start).unwrap_or_default());
        new.push_str(&change.new);
        at = at.max(change.end);
    }
    new.push_str(text.get(at..).unwrap_or_default());
    new
}
