//! Reads a client's configuration file for an import, and produces the rewritten file.

use std::collections::{HashMap, HashSet};
use std::fmt;

use zeroize::Zeroizing;

use crate::classify::judge;
use crate::client::Client;
use crate::edit::{self, GateLink, Moved};
use crate::entry::{Does, Move, OpenSecret, ServerEntry, SkipReason};
use crate::error::{FileFault, ReadError, SyntaxFault};
use crate::json;
use crate::search::EntrySearch;
use crate::secret::Secret;
use crate::sensitive::in_comment;
use crate::toml;
use crate::tree::{TreeMember, TreeNode, TreeValue};

/// A client's file, and what an import would do with each of its entries. Nothing has happened
/// yet.
pub struct Import<'a> {
    client: Client,
    text: &'a str,
    root: Option<TreeNode<'a>>,
    entries: Vec<ServerEntry>,
    in_comments: Vec<CommentSecret>,
    elsewhere: Vec<OpenSecret>,
}

/// A secret that lies open in a comment. An import says so and leaves it.
#[derive(Clone, Debug)]
pub struct CommentSecret {
    /// Its line, counted from 1.
    pub line: usize,
    /// The secret.
    pub value: Secret,
}

/// Reads a client's file. `gates`: the hosts of the gate, with a port where only that one is the
/// gate's; entries that lead there stay as they are.
///
/// A file that is broken, or that could be read in two ways, is refused whole: nobody can say what
/// a change would do to it. An empty file has no entries.
pub fn read<'a>(client: Client, text: &'a str, gates: &[&str]) -> Result<Import<'a>, ReadError> {
    parse(client, text, gates).map_err(|broken| broken.in_text(text))
}

fn parse<'a>(client: Client, text: &'a str, gates: &[&str]) -> Result<Import<'a>, SyntaxFault> {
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
        if let Some(at) = parsed.comma_at_end.filter(|_| !client.takes_comma_at_end()) {
            let cause = FileFault::CommaAtEnd { client };
            return Err(SyntaxFault { at, cause });
        }
        (parsed.root, parsed.comments)
    };
    let lines = Lines::of(text);
    for (at, entry) in servers(client, &root)? {
        let (does, secrets) = judge(client, entry, gates)?;
        import.entries.push(ServerEntry {
            at,
            line: lines.line(entry.start),
            does,
            secrets,
        });
    }
    part_names(&mut import.entries);
    import.search_the_rest(&root, &lines, gates);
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

    /// What becomes of each entry, in their order: those for all projects first.
    pub fn entries(&self) -> &[ServerEntry] {
        &self.entries
    }

    /// The servers that would go behind the gate. Whoever finds that the gate has another server
    /// of one's name renames it here before [`Import::edit`].
    pub fn moves(&mut self) -> impl Iterator<Item = &mut Move> {
        self.entries
            .iter_mut()
            .filter_map(|entry| match &mut entry.does {
                Does::Move(server) => Some(server),
                Does::List(_) => None,
            })
    }

    /// Each entry with its part of the file.
    pub(crate) fn entry_nodes(&self) -> impl Iterator<Item = (&ServerEntry, &TreeNode<'_>)> {
        // Members are found through a map, so that many entries do not take quadratic time.
        let mut children = HashMap::new();
        self.entries.iter().filter_map(move |entry| {
            let mut node = self.root.as_ref()?;
            for name in &entry.at {
                let by_name = children.entry(std::ptr::from_ref(node)).or_insert_with(|| {
                    let members = node.members().iter();
                    members
                        .map(|it| (&*it.name, &it.node))
                        .collect::<HashMap<_, _>>()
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
    pub fn elsewhere(&self) -> &[OpenSecret] {
        &self.elsewhere
    }

    /// Lists the servers that are written as another client wants them, which this one ignores,
    /// and searches all other members.
    fn search_the_rest(&mut self, root: &TreeNode<'_>, lines: &Lines, gates: &[&str]) {
        let mut search = EntrySearch::new(self.client, gates);
        // VS Code had its servers in `settings.json`, under `mcp`.
        let old = root.member("mcp").map_or(&[][..], |mcp| mcp.node.members());
        let members = root
            .members()
            .iter()
            .filter(|one| old.is_empty() || &*one.name != "mcp");
        let members = members
            .map(|one| (None, one))
            .chain(old.iter().map(|one| (Some("mcp"), one)));
        for (above, member) in members {
            let name = &*member.name;
            let at: Vec<String> = above.into_iter().chain([name]).map(str::to_owned).collect();
            if above.is_none() && name == self.client.servers() {
                continue;
            }
            if self.client == Client::ClaudeCode && name == "projects" {
                for project in member.node.members() {
                    let rest = project.node.members().iter();
                    for one in rest.filter(|one| &*one.name != self.client.servers()) {
                        let at = format!("projects.{}.{}", &*project.name, &*one.name);
                        search.sweep(&at, &one.name, &one.node);
                    }
                }
                continue;
            }
            let holds_servers = Client::ALL.iter().any(|other| other.servers() == name);
            if !holds_servers || member.node.members().is_empty() {
                search.sweep(&at.join("."), name, &member.node);
                continue;
            }
            for entry in member.node.members() {
                let at = [&at[..], &[(*entry.name).to_owned()]].concat();
                let Ok((_, secrets)) = judge(self.client, entry, gates) else {
                    search.sweep(&at.join("."), &entry.name, &entry.node);
                    continue;
                };
                let stays = |secret| OpenSecret {
                    moves: false,
                    ..secret
                };
                self.entries.push(ServerEntry {
                    at,
                    line: lines.line(entry.start),
                    does: Does::List(SkipReason::Ignored),
                    secrets: secrets.into_iter().map(stays).collect(),
                });
            }
        }
        self.elsewhere = search.found;
    }

    /// Whether whoever reads the file can read a secret.
    pub fn lies_open(&self) -> bool {
        let mut entries = self.entries.iter();
        !self.in_comments.is_empty()
            || !self.elsewhere.is_empty()
            || entries.any(|entry| !entry.secrets.is_empty())
    }

    /// The file with each moved entry leading to the gate, by the link that `links` gives for its
    /// server; an entry without one stays. All else is as it was, byte for byte.
    ///
    /// What comes out was read again. If that does not give the same entries, this is an error,
    /// and the file must stay.
    pub fn edit(
        &self,
        mut links: impl FnMut(&Move) -> Option<GateLink>,
    ) -> Result<Zeroizing<String>, ReadError> {
        let Some(root) = &self.root else {
            return Ok(Zeroizing::new(self.text.to_owned()));
        };
        let found = servers(self.client, root).map_err(|broken| broken.in_text(self.text))?;
        let mut moved = Vec::new();
        for ((_, entry), judged) in found.into_iter().zip(&self.entries) {
            if let Does::Move(server) = &judged.does
                && let Some(link) = links(server)
            {
                let name = server.name();
                moved.push(Moved { entry, name, link });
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

/// Every server of a file, with the names that lead to it.
fn servers<'t, 'a>(
    client: Client,
    root: &'t TreeNode<'a>,
) -> Result<Vec<(Vec<String>, &'t TreeMember<'a>)>, SyntaxFault> {
    if !matches!(root.value, TreeValue::Object(_)) {
        let at = root.place.start;
        let (name, wanted) = ("the file".to_owned(), "an object");
        let cause = FileFault::UnknownForm { name, wanted };
        return Err(SyntaxFault { at, cause });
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
    // Claude Code keeps what a person set up for one project beside what is for all of them.
    if let (Client::ClaudeCode, Some(projects)) = (client, root.member("projects")) {
        for project in projects.object()? {
            add(&["projects", &*project.name], &project.node)?;
        }
    }
    Ok(found)
}

/// Gives servers of one name and different addresses different names: a person may have `github`
/// in two projects.
fn part_names(entries: &mut [ServerEntry]) {
    let mut names = HashMap::new();
    let mut taken = HashSet::new();
    let mut numbers: HashMap<String, usize> = HashMap::new();
    for entry in entries {
        let Does::Move(server) = &mut entry.does else {
            continue;
        };
        let wanted = server.name().to_owned();
        let name = names
            .entry((wanted.clone(), server.url()))
            .or_insert_with(|| {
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

/// Where the lines of a text begin.
struct Lines(Vec<usize>);

impl Lines {
    fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(at, _)| at).collect())
    }

    /// The line of a place, counted from 1.
    fn line(&self, at: usize) -> usize {
        self.0.partition_point(|end| *end < at) + 1
    }
}
