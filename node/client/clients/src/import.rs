//! Reads a client's configuration file for an import, and produces the rewritten file.

use std::collections::{HashMap, HashSet};
use std::fmt;

use zeroize::Zeroizing;

use crate::classify::classify_entry;
use crate::client::Client;
use crate::edit::{self, EntryRewrite, GatewayLink};
use crate::entry::{ImportAction, Move, PlaintextSecret, ServerEntry, SkipReason};
use crate::error::{FileFault, ReadError, SyntaxFault};
use crate::json;
use crate::search::EntrySearch;
use crate::secret::Secret;
use crate::sensitive::in_comment;
use crate::shapes::{
    is_flat, is_mcp_section, is_metadata, is_server, is_server_section, unread_server,
};
use crate::toml;
use crate::tree::{TreeMember, TreeNode, TreeValue};

/// A parsed client file, with the planned action for each entry. Nothing has been changed yet.
pub struct Import<'a> {
    client: Client,
    text: &'a str,
    root: Option<TreeNode<'a>>,
    entries: Vec<ServerEntry>,
    in_comments: Vec<CommentSecret>,
    elsewhere: Vec<PlaintextSecret>,
}

/// A plaintext secret in a comment. An import reports it, but does not remove it.
#[derive(Clone, Debug)]
pub struct CommentSecret {
    /// Its line, counted from 1.
    pub line: usize,
    pub value: Secret,
}

/// Parses a client's file. `gates` has the gateway's hosts, each with a port if only that port is
/// the gateway's. Entries that point there are left unchanged.
///
/// A file that is invalid or ambiguous is rejected as a whole, because the effect of an edit would
/// be unpredictable. An empty file has no entries.
pub fn read<'a>(client: Client, text: &'a str, gateways: &[&str]) -> Result<Import<'a>, ReadError> {
    parse(client, text, gateways).map_err(|broken| broken.in_text(text))
}

fn parse<'a>(client: Client, text: &'a str, gateways: &[&str]) -> Result<Import<'a>, SyntaxFault> {
    let mut import = Import {
        client,
        text,
        root: None,
        entries: Vec::new(),
        in_comments: Vec::new(),
        elsewhere: Vec::new(),
    };
    if text.trim_start_matches('\u{feff}').trim().is_empty() {
        return Ok(import);
    }
    let (root, comments) = if client == Client::Codex {
        (toml::parse(text)?, toml::comments(text))
    } else {
        let parsed = json::parse(text)?;
        if let Some(at) = parsed.comma_at_end
            && !client.accepts_trailing_comma()
        {
            let cause = FileFault::CommaAtEnd { client };
            return Err(SyntaxFault { at, cause });
        }
        (parsed.root, parsed.comments)
    };
    let lines = Lines::of(text);
    let mut rest = RemainingFields {
        client,
        gateways,
        lines: &lines,
        read: HashSet::new(),
        entries: Vec::new(),
        search: EntrySearch::new(client, gateways),
    };
    for (at, entry) in servers(client, &root)? {
        rest.read.insert(entry.start);
        let (does, secrets) = classify_entry(client, entry, gateways)?;
        import.entries.push(ServerEntry { at, line: lines.line(entry.start), does, secrets });
    }
    part_names(&mut import.entries);
    rest.visit(&mut Vec::new(), &root, false);
    import.entries.append(&mut rest.entries);
    import.elsewhere = rest.search.found;
    for comment in comments {
        let begin = lines.line(comment.start);
        let comment = text.get(comment).unwrap_or_default();
        for (line, said) in (begin..).zip(comment.split('\n')) {
            let found = in_comment(client, said).into_iter().map(Secret::new);
            let found = found.map(|value| CommentSecret { line, value });
            import.in_comments.extend(found);
        }
    }
    import.root = Some(root);
    Ok(import)
}

impl Import<'_> {
    /// The client that the file was read for.
    pub fn client(&self) -> Client {
        self.client
    }

    /// The entries in order, with the global ones before those of single projects.
    pub fn entries(&self) -> &[ServerEntry] {
        &self.entries
    }

    /// The servers that would be added to the gateway. If a name is already taken there, rename the
    /// server here before [`Import::edit`].
    pub fn moves(&mut self) -> impl Iterator<Item = &mut Move> {
        self.entries.iter_mut().filter_map(|entry| match &mut entry.does {
            ImportAction::Move(server) => Some(server),
            ImportAction::List(_) => None,
        })
    }

    /// The syntax tree, unless the file is empty.
    pub(crate) fn root(&self) -> Option<&TreeNode<'_>> {
        self.root.as_ref()
    }

    /// Each entry with its part of the file.
    pub(crate) fn entry_nodes(&self) -> impl Iterator<Item = (&ServerEntry, &TreeNode<'_>)> {
        // Fields are found through a map, so that many entries do not take quadratic time.
        let mut children = HashMap::new();
        self.entries.iter().filter_map(move |entry| {
            let mut node = self.root.as_ref()?;
            for name in &entry.at {
                let by_name = children.entry(std::ptr::from_ref(node)).or_insert_with(|| {
                    let members = node.members().iter();
                    members.map(|it| (&*it.name, &it.node)).collect::<HashMap<_, _>>()
                });
                node = by_name.get(&**name)?;
            }
            Some((entry, node))
        })
    }

    /// Secrets in comments.
    pub fn in_comments(&self) -> &[CommentSecret] {
        &self.in_comments
    }

    /// Secrets outside of the entries of servers, each with its path in the file.
    pub fn elsewhere(&self) -> &[PlaintextSecret] {
        &self.elsewhere
    }

    /// An error if the file may have servers that are not among its entries. `is_server_list`:
    /// whether the file is expected to list servers, and not an application's other settings.
    pub fn unread(&self, is_server_list: bool) -> Option<ReadError> {
        let root = self.root.as_ref()?;
        let read = self.entry_nodes().map(|(_, node)| std::ptr::from_ref(node));
        let unknown_field = || {
            let mut fields = root.members().iter().filter(|it| !is_metadata(it));
            let has_section =
                fields.clone().any(|it| is_server_section(&it.name) && it.object().is_ok());
            let is_unknown = is_server_list && self.entries.is_empty() && !has_section;
            if is_unknown { fields.next().map(|it| it.start) } else { None }
        };
        let at = unread_server(root, is_server_list, &read.collect()).or_else(unknown_field)?;
        let cause = FileFault::UnknownServers;
        Some(SyntaxFault { at, cause }.in_text(self.text))
    }

    /// Whether the file has any plaintext secret.
    pub fn has_plaintext_secret(&self) -> bool {
        let mut entries = self.entries.iter();
        !self.in_comments.is_empty()
            || !self.elsewhere.is_empty()
            || entries.any(|entry| !entry.secrets.is_empty())
    }

    /// Returns the file with each imported entry pointing to the gateway, using the link that
    /// `links` gives for its server. An entry without a link, and all other bytes, are unchanged.
    ///
    /// The result is parsed again. If it does not have the same entries, this returns an error, and
    /// the file must not be replaced.
    pub fn edit(
        &self,
        mut links: impl FnMut(&Move) -> Option<GatewayLink>,
    ) -> Result<Zeroizing<String>, ReadError> {
        let Some(root) = &self.root else {
            return Ok(Zeroizing::new(self.text.to_owned()));
        };
        let found = servers(self.client, root).map_err(|broken| broken.in_text(self.text))?;
        let mut moved = Vec::new();
        for ((_, entry), evaluated) in found.into_iter().zip(&self.entries) {
            if let ImportAction::Move(server) = &evaluated.does
                && let Some(link) = links(server)
            {
                let name = server.name();
                moved.push(EntryRewrite { entry, name, link });
            }
        }
        let edited = edit::edit(self.client, self.text, root, &moved);
        let again = read(self.client, &edited, &[])?;
        let names = |entries: &[ServerEntry]| -> Vec<_> {
            entries.iter().map(|entry| entry.at.clone()).collect()
        };
        if names(&again.entries) != names(&self.entries) {
            let line = self.entries.first().map_or(1, |entry| entry.line);
            let cause = FileFault::Unsure;
            return Err(ReadError { line, cause });
        }
        Ok(edited)
    }
}

impl fmt::Debug for Import<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Import")
            .field("client", &self.client)
            .field("entries", &self.entries)
            .field("in_comments", &self.in_comments)
            .finish_non_exhaustive()
    }
}

/// Lists the servers that are written in another client's format, which an import does not move,
/// and searches all other fields for secrets.
struct RemainingFields<'r> {
    client: Client,
    gateways: &'r [&'r str],
    lines: &'r Lines,
    /// The offsets of the client's own entries.
    read: HashSet<usize>,
    entries: Vec<ServerEntry>,
    search: EntrySearch<'r>,
}

impl RemainingFields<'_> {
    /// `is_mcp`: whether a name in `path` says that MCP servers are below it.
    fn visit<'t>(&mut self, path: &mut Vec<&'t str>, node: &'t TreeNode<'_>, is_mcp: bool) {
        // VS Code had its servers in `settings.json`, under `mcp`.
        let is_section = matches!(path[..], [name] | ["mcp", name] if is_server_section(name));
        for member in node.members() {
            if self.read.contains(&member.start) {
                continue;
            }
            path.push(&member.name);
            if (is_section || (is_mcp && is_server(&member.node)))
                && let Ok((_, mut secrets)) = classify_entry(self.client, member, self.gateways)
            {
                secrets.iter_mut().for_each(|secret| secret.moves = false);
                self.entries.push(ServerEntry {
                    at: path.iter().copied().map(str::to_owned).collect(),
                    line: self.lines.line(member.start),
                    does: ImportAction::List(SkipReason::Ignored),
                    secrets,
                });
            } else if member.node.members().is_empty() {
                self.search.sweep(&path.join("."), &member.name, &member.node);
            } else {
                self.visit(path, &member.node, is_mcp || is_mcp_section(&member.name));
            }
            path.pop();
        }
    }
}

/// Every server of a file, with the names that lead to it.
fn servers<'t, 'a>(
    client: Client,
    root: &'t TreeNode<'a>,
) -> Result<Vec<(Vec<String>, &'t TreeMember<'a>)>, SyntaxFault> {
    if !matches!(root.value, TreeValue::Object(_)) {
        let at = root.place.start;
        let name = "the file".to_owned();
        let wanted = "an object";
        let cause = FileFault::UnknownForm { name, wanted };
        return Err(SyntaxFault { at, cause });
    }
    if client == Client::ClaudeCode && is_flat(root) {
        let entries = root.members().iter().filter(|it| is_server(&it.node));
        return Ok(entries.map(|it| (vec![(*it.name).to_owned()], it)).collect());
    }
    if client == Client::Opencode {
        return Ok(opencode_servers(root));
    }
    let holder = client.servers();
    let mut found = Vec::new();
    let mut add = |above: &[&str], node: &'t TreeNode<'a>| {
        let Some(holder) = node.member(holder) else {
            return Ok(());
        };
        for entry in holder.object()? {
            let names = above.iter().copied().chain([&*holder.name, &*entry.name]);
            found.push((names.map(str::to_owned).collect(), entry));
        }
        Ok(())
    };
    add(&[], root)?;
    // Claude Code stores per-project servers next to the global ones.
    if let (Client::ClaudeCode, Some(projects)) = (client, root.member("projects")) {
        for project in projects.object()? {
            add(&["projects", &*project.name], &project.node)?;
        }
    }
    Ok(found)
}

/// opencode 1 has its servers under `mcp`, and opencode 2 also under `mcp.servers`. A field without
/// a command or URL is a setting, or only switches a server of another file on or off.
fn opencode_servers<'t, 'a>(root: &'t TreeNode<'a>) -> Vec<(Vec<String>, &'t TreeMember<'a>)> {
    let mut found = Vec::new();
    for above in [&["mcp"][..], &["mcp", "servers"]] {
        let step = |node: &'t TreeNode<'a>, name: &&str| Some(&node.member(name)?.node);
        let holder = above.iter().try_fold(root, step);
        let members = holder.into_iter().flat_map(TreeNode::members);
        for entry in members.filter(|it| is_server(&it.node)) {
            let names = above.iter().copied().chain([&*entry.name]);
            found.push((names.map(str::to_owned).collect(), entry));
        }
    }
    found
}

/// Gives unique names to servers with the same name but different URLs. A user may have `github` in
/// two projects.
fn part_names(entries: &mut [ServerEntry]) {
    let mut names = HashMap::new();
    let mut taken = HashSet::new();
    let mut numbers: HashMap<String, usize> = HashMap::new();
    for entry in entries {
        let ImportAction::Move(server) = &mut entry.does else {
            continue;
        };
        let wanted = server.name().to_owned();
        let name = names.entry((wanted.clone(), server.url())).or_insert_with(|| {
            let number = numbers.entry(wanted.clone()).or_insert(1);
            let mut name = wanted.clone();
            while !taken.insert(name.clone()) {
                *number += 1;
                name = format!("{wanted}-{number}");
            }
            name
        });
        server.rename(name.as_str());
    }
}

/// The offsets of a text's line breaks.
struct Lines(Vec<usize>);

impl Lines {
    fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(at, _)| at).collect())
    }

    /// The line of a byte offset, counted from 1.
    fn line(&self, at: usize) -> usize {
        self.0.partition_point(|end| *end < at) + 1
    }
}
