//! Undoes an import entry by entry, in a file that was changed after the import.

use std::collections::{HashMap, HashSet};

use zeroize::Zeroizing;

use crate::classify::names_token;
use crate::client::Client;
use crate::edit::{self, EntryRestore};
use crate::entry::{ImportAction, ServerEntry};
use crate::import::{Import, read};
use crate::tree::TreeNode;

/// A client's file with its imported entries restored.
pub(crate) struct RestoredFile {
    pub(crate) text: Zeroizing<String>,
    /// The imported entries that were removed or no longer use the gateway, and so lack their
    /// former secrets.
    pub(crate) missing: Vec<String>,
}

/// Restores in `text` each entry that an import of `old_text` moves and that still uses the
/// gateway. `None` if there was no such import, or a text cannot be parsed or safely edited.
pub(crate) fn restore(client: Client, text: &str, old_text: &str) -> Option<RestoredFile> {
    let now = read(client, text, &[]).ok()?;
    let old = read(client, old_text, &[]).ok()?;
    let is_moved = |entry: &ServerEntry| matches!(entry.does, ImportAction::Move(_));
    let moved = Vec::from_iter(old.entry_nodes().filter(|(entry, _)| is_moved(entry)));
    if moved.is_empty() {
        return None;
    }
    let nodes = HashMap::<_, _>::from_iter(now.entry_nodes().map(|(it, node)| (&it.at, node)));
    let entries = moved.iter().filter_map(|&(entry, old)| {
        let now = *nodes.get(&entry.at).filter(|node| is_imported(node))?;
        Some(EntryRestore { now, old, old_text })
    });
    let restored = edit::restore(client, text, now.root()?, &Vec::from_iter(entries));
    let again = read(client, &restored, &[]).ok()?;
    let secrets = secrets(&again);
    let missing = moved.iter().filter(|(entry, _)| {
        let mut moved = entry.secrets.iter().filter(|secret| secret.moves);
        moved.any(|secret| !secrets.contains(&(&entry.at[..], secret.value.expose())))
    });
    let missing = missing.map(|(entry, _)| entry.at.join(".")).collect();
    let text = if client == Client::VsCode {
        edit::without_prompts(&restored, again.root()?, old_text)
    } else {
        restored.clone()
    };
    Some(RestoredFile { text, missing })
}

/// Whether an entry gets its token in one of the ways that an import writes.
fn is_imported(entry: &TreeNode<'_>) -> bool {
    let arguments = entry.member("args").map(|it| it.node.elements());
    let first = arguments.and_then(<[_]>::first).and_then(TreeNode::scalar);
    names_token(entry) || first == Some("connect")
}

/// Each secret of a file's entries, with the path of its entry.
fn secrets<'t>(file: &'t Import<'_>) -> HashSet<(&'t [String], &'t str)> {
    let of_entry = |entry: &'t ServerEntry| {
        let secrets = entry.secrets.iter();
        secrets.map(|secret| (&entry.at[..], secret.value.expose()))
    };
    file.entries().iter().flat_map(of_entry).collect()
}
