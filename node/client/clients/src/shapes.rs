//! Recognises MCP servers by their shape, for files that keep them in an unusual place.

use std::collections::HashSet;

use crate::classify::ADDRESSES;
use crate::client::Client;
use crate::tree::{TreeMember, TreeNode};

/// Fields that have a URL or a command, but describe no server.
const METADATA: [&str; 7] = ["author", "bugs", "hooks", "icons", "inputs", "license", "repository"];
/// Names of a command or URL in formats that are not supported, in lower case.
const OTHER_FIELDS: [&str; 7] =
    ["baseurl", "cmd", "command", "endpoint", "server_url", "uri", "url"];

/// Whether a supported client keeps its servers under this name, and nothing else. Under `mcp`,
/// several clients have other settings.
pub(crate) fn is_server_section(name: &str) -> bool {
    name != "mcp" && Client::ALL.iter().any(|client| client.servers() == name)
}

/// Whether the name says that MCP servers are below it, as `mcp` and `amp.mcpServers` do.
pub(crate) fn is_mcp_section(name: &str) -> bool {
    let letters = name.replace(['_', '-', '.'], "").to_ascii_lowercase();
    let singular = letters.trim_end_matches('s');
    // `allowedMcpServers` has patterns for servers, and starts none.
    let is_filter =
        ["allowed", "denied", "blocked", "disabled"].iter().any(|it| letters.starts_with(it));
    // A project's path can end in anything.
    !name.contains(['/', '\\'])
        && !is_filter
        && (matches!(singular, "mcp" | "contextserver") || singular.ends_with("mcpserver"))
}

/// Also true of `$schema`, and of comments such as `"//"` and `_comment`.
pub(crate) fn is_metadata(member: &TreeMember<'_>) -> bool {
    let is_remark = member.name.starts_with(['$', '/', '_']) && member.node.scalar().is_some();
    is_remark || METADATA.contains(&&*member.name)
}

pub(crate) fn is_server(node: &TreeNode<'_>) -> bool {
    has_field(node, |name| name == "command" || ADDRESSES.contains(&name))
}

fn has_field(node: &TreeNode<'_>, is_wanted: impl Fn(&str) -> bool) -> bool {
    let mut wanted = node.members().iter().filter(|it| is_wanted(&it.name));
    wanted.any(|it| it.node.scalar().is_some() || !it.node.elements().is_empty())
}

/// Whether the file has only servers at its top level, as the plugins of Claude Code do.
pub(crate) fn is_flat(root: &TreeNode<'_>) -> bool {
    let mut members = root.members().iter().filter(|it| !is_metadata(it));
    members.all(|it| is_server(&it.node) && !is_server_section(&it.name))
}

/// The offset of the first object that looks like a server and is not among those `read`.
/// `is_mcp`: whether everything in `node` is about MCP.
pub(crate) fn unread_server(
    node: &TreeNode<'_>,
    is_mcp: bool,
    read: &HashSet<*const TreeNode<'_>>,
) -> Option<usize> {
    let members = node.members().iter().filter(|it| !is_metadata(it));
    let members = members.map(|it| (&*it.name, &it.node));
    let inner = members.chain(node.elements().iter().map(|it| ("", it)));
    let is_other = |name: &str| OTHER_FIELDS.contains(&&*name.to_ascii_lowercase());
    inner.filter(|(_, node)| !read.contains(&std::ptr::from_ref(*node))).find_map(|(name, node)| {
        if is_mcp && (is_server(node) || has_field(node, is_other)) {
            return Some(node.place.start);
        }
        unread_server(node, is_mcp || is_mcp_section(name), read)
    })
}
