//! Lists of protected names, and whether a path or a glob can have one of them.

use alloc::string::String;
use alloc::vec::Vec;

use crate::word::WILDCARDS;

/// The most names in one entry.
const ENTRY_NAMES: usize = 8;

/// The names that one segment of a path can have, in lower case. Everything from the first wildcard
/// to the last counts as `*`, which can only add names.
#[derive(Debug)]
pub(crate) enum SegmentShape {
    Exact(String),
    Between(String, String),
    /// `**`, which is any number of directories in zsh.
    Recursive,
}

impl SegmentShape {
    pub(crate) fn exact(name: &str) -> Self {
        Self::Exact(name.to_ascii_lowercase())
    }

    pub(crate) fn glob(name: &str) -> Self {
        match (name.split_once(WILDCARDS), name.rsplit_once(WILDCARDS)) {
            _ if matches!(name, "**" | "***") => Self::Recursive,
            (Some((start, _)), Some((_, end))) => {
                Self::Between(start.to_ascii_lowercase(), end.to_ascii_lowercase())
            }
            _ => Self::exact(name),
        }
    }

    fn ends(&self) -> (&str, &str) {
        match self {
            Self::Exact(name) => (name, name),
            Self::Between(start, end) => (start, end),
            Self::Recursive => ("", ""),
        }
    }

    fn has(&self, name: &str) -> bool {
        if let Self::Exact(own) = self {
            return own == name;
        }
        let (start, end) = self.ends();
        name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
    }

    /// Whether this segment of a path can have one of the listed names.
    pub(crate) fn can_be(&self, listed: &Self) -> bool {
        let (start, end) = self.ends();
        let (listed_start, listed_end) = listed.ends();
        match (self, listed) {
            (Self::Exact(name), _) => listed.has(name),
            // A shell's wildcard does not match a leading dot.
            _ if start.is_empty() && listed_start.starts_with('.') => false,
            (_, Self::Exact(name)) => self.has(name),
            _ => {
                (start.starts_with(listed_start) || listed_start.starts_with(start))
                    && (end.ends_with(listed_end) || listed_end.ends_with(end))
            }
        }
    }
}

/// Entries such as `.env`, `.git/hooks`, `*.pem` and the exception `!.env.example`.
#[derive(Debug, Default)]
pub struct NameList {
    entries: Vec<(String, Vec<SegmentShape>)>,
    exceptions: Vec<SegmentShape>,
}

impl NameList {
    /// Adds an entry, or says why it is invalid.
    pub fn add(&mut self, entry: &str) -> Result<(), &'static str> {
        let exception = entry.strip_prefix('!');
        let names: Vec<&str> = exception.unwrap_or(entry).split('/').collect();
        if entry.starts_with('~') || names.iter().any(|name| matches!(*name, "" | "." | "..")) {
            return Err(
                "write names such as `.git/hooks`, without `~`, `.`, `..` or outer slashes",
            );
        }
        if entry.contains(['?', '[', ']']) || names.iter().any(|name| name.matches('*').count() > 1)
        {
            return Err("the only wildcard is `*`, at most once in each name");
        }
        if names.len() > 1 && entry.starts_with(['!', '*']) {
            return Err("an entry that begins with `!` or `*` must be one name, without a slash");
        }
        if names.len() > ENTRY_NAMES {
            return Err("an entry has at most 8 names");
        }
        let shapes = names.into_iter().map(SegmentShape::glob);
        match exception {
            Some(_) => self.exceptions.extend(shapes),
            None => self.entries.push((entry.into(), shapes.collect())),
        }
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len() + self.exceptions.len()
    }

    /// An entry that the path can match. With `or_parent`, `.git` matches `.git/hooks` too.
    pub(crate) fn find(&self, path: &[SegmentShape], or_parent: bool) -> Option<&str> {
        (0..path.len()).find_map(|start| {
            let rest = path.get(start..)?;
            if let Some(SegmentShape::Exact(name)) = rest.first()
                && self.exceptions.iter().any(|exception| exception.has(name))
            {
                return None;
            }
            let found = self.entries.iter().find(|(entry, names)| {
                (rest.len() == 1 || !entry.starts_with('*'))
                    && rest.first().zip(names.first()).is_some_and(|(one, name)| one.can_be(name))
                    && can_begin_with(rest, names, or_parent)
            });
            found.map(|(entry, _)| entry.as_str())
        })
    }
}

/// The path has at most one `**`, so the length of `names` bounds the recursion.
fn can_begin_with(path: &[SegmentShape], names: &[SegmentShape], or_parent: bool) -> bool {
    match (path, names) {
        (_, []) => true,
        ([], _) => or_parent,
        ([first @ SegmentShape::Recursive, rest @ ..], [name, others @ ..]) => {
            can_begin_with(rest, names, or_parent)
                || (first.can_be(name) && can_begin_with(path, others, or_parent))
        }
        ([first, rest @ ..], [name, others @ ..]) => {
            first.can_be(name) && can_begin_with(rest, others, or_parent)
        }
    }
}
