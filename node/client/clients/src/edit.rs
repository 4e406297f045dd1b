//! Rewrites the entries of imported servers, leaving the rest of the file unchanged.

use zeroize::{Zeroize as _, Zeroizing};

use crate::client::{Client, TokenReference};
use crate::tree::{TreeMember, TreeNode};

mod json;
mod toml;

pub(crate) use self::json::{question, quoted, without_prompts};

/// How a client reaches one server through the gateway, and where it finds its token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayLink {
    /// The server's endpoint on the gateway.
    pub endpoint: String,
    /// The variable that holds the grant's token, for clients that can read one. [`variable`] makes
    /// its name.
    pub variable: String,
    /// The path of `tollbook`, for clients that cannot: these start `tollbook connect`.
    pub executable: String,
    /// The file that holds the grant's token, for the same clients.
    pub token_file: String,
}

/// An entry to rewrite, with the server's name on the gateway and its link.
pub(crate) struct EntryRewrite<'t, 'a> {
    pub(crate) entry: &'t TreeMember<'a>,
    pub(crate) name: &'t str,
    pub(crate) link: GatewayLink,
}

/// Replaces a byte range of the text.
pub(crate) struct TextEdit {
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) new: String,
}

impl Drop for TextEdit {
    /// The text of a restored entry has secrets.
    fn drop(&mut self) {
        self.new.zeroize();
    }
}

/// An imported entry as it is now, and as it was before the import.
pub(crate) struct EntryRestore<'t> {
    pub(crate) now: &'t TreeNode<'t>,
    pub(crate) old: &'t TreeNode<'t>,
    pub(crate) old_text: &'t str,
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

/// The ID of VS Code's input prompt for a server's token.
pub(crate) fn prompt(server: &str) -> String {
    format!("tollbook-{server}")
}

/// What the client sends as `Authorization`.
pub(crate) fn authorization(client: Client, server: &str, link: &GatewayLink) -> String {
    match client.reference() {
        TokenReference::Variable(before, after) => {
            format!("Bearer {before}{}{after}", link.variable)
        }
        TokenReference::Prompt => format!("Bearer ${{input:{}}}", prompt(server)),
        // These have no such header: a field names the variable, or `connect` sends the token.
        TokenReference::VariableByName | TokenReference::Connect => String::new(),
    }
}

/// The arguments for `tollbook connect`, as a JSON array.
pub(crate) fn arguments(link: &GatewayLink) -> String {
    let arguments = ["connect", &link.endpoint, "--token-file", &link.token_file];
    format!("[{}]", arguments.map(quoted).join(", "))
}

/// The text with these entries changed.
pub(crate) fn edit(
    client: Client,
    text: &str,
    root: &TreeNode<'_>,
    moved: &[EntryRewrite<'_, '_>],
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
    spliced(text, changes)
}

/// The text with the former URL and credentials of these entries. Their other fields stay.
pub(crate) fn restore(
    client: Client,
    text: &str,
    root: &TreeNode<'_>,
    entries: &[EntryRestore<'_>],
) -> Zeroizing<String> {
    let mut changes = Vec::new();
    for one in entries {
        if client == Client::Codex {
            toml::restore(text, root, one, &mut changes);
        } else {
            json::restore(client, text, one, &mut changes);
        }
    }
    spliced(text, changes)
}

/// Applies the changes. Overlapping removals are merged.
fn spliced(text: &str, mut changes: Vec<TextEdit>) -> Zeroizing<String> {
    changes.sort_by_key(|change| (change.start, change.end));
    let more: usize = changes.iter().map(|change| change.new.len()).sum();
    // Allocate once: reallocation would leave unwiped copies of the text in memory.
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
