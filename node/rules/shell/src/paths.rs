//! Resolves the paths that a command names, and checks them against the rule.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::edition::ShellEdition;
use crate::limits;
use crate::names::SegmentShape;
use crate::objection::{ShellResult, forbidden, over_limit, quoted, unknown};
use crate::rule::{PathAccess, ShellCheck};
use crate::windows::from_windows_path;
use crate::word::{ShellWord, WILDCARDS, WordForm};

const DEVICES: [&str; 4] = ["/dev/null", "/dev/stdout", "/dev/stderr", "/dev/tty"];

/// The directories in which a command may run. `None` is an unknown one.
pub(crate) type WorkingDirectories = BTreeSet<Option<String>>;

impl ShellCheck<'_> {
    pub(crate) fn path(
        &self,
        word: ShellWord<'_>,
        access: PathAccess,
        directories: &WorkingDirectories,
    ) -> ShellResult {
        if access == PathAccess::Read
            && word.is_literal()
            && matches!(word.text, "/dev/null" | "/dev/stdin")
        {
            return Ok(());
        }
        let check = |cwd: &Option<String>| self.resolve(word, access, cwd.as_deref()).map(drop);
        directories.iter().try_for_each(check)
    }

    pub(crate) fn redirection(
        &self,
        word: ShellWord<'_>,
        access: PathAccess,
        directories: &WorkingDirectories,
    ) -> ShellResult {
        if self.rule.is_blocklist() {
            return self.probable_path(word, access, directories);
        }
        match word.literal()? {
            "/dev/null" | "/dev/stdout" | "/dev/stderr" if access == PathAccess::Write => Ok(()),
            path if path.starts_with("/dev/tcp/") || path.starts_with("/dev/udp/") => {
                Err(unknown(path, "is a network connection in bash"))
            }
            _ => self.path(word, access, directories),
        }
    }

    /// Checks a path for a blocklist, which goes by the part of it that is known.
    pub(crate) fn probable_path(
        &self,
        word: ShellWord<'_>,
        access: PathAccess,
        directories: &WorkingDirectories,
    ) -> ShellResult {
        let is_open = matches!(word.form, WordForm::Unknown | WordForm::Split);
        let names = word.text.split_inclusive('/').map(|name| match name.replace(WILDCARDS, "") {
            known if known.len() < name.len() && matches!(&*known, "" | "/") => format!("_{known}"),
            known => known,
        });
        let text = String::from_iter(names);
        let path = ShellWord { text: &text, form: WordForm::Literal, ..word };
        match access {
            PathAccess::Read => {
                let text = match self.is_windows {
                    true => from_windows_path(&text).unwrap_or_else(|likely| likely),
                    false => text.clone(),
                };
                let last = text.rsplit(['=', '@', ':']).next().unwrap_or_default();
                self.spend(text.len() + segments(last).count() * self.rule.exclude.len())?;
                self.names(path, access, &Vec::from_iter(segments(last).map(SegmentShape::exact)))
            }
            PathAccess::Write if is_open && matches!(&*text, "" | "/") => Err(word.unknown()),
            PathAccess::Write if DEVICES.contains(&&*text) => Ok(()),
            PathAccess::Write => self.path(path, access, directories),
        }
    }

    /// The directories after a successful change to one that the rule allows reading.
    pub(crate) fn enter(
        &self,
        word: ShellWord<'_>,
        directories: &WorkingDirectories,
    ) -> ShellResult<WorkingDirectories> {
        word.literal()?;
        let enter = |cwd: &Option<String>| self.resolve(word, PathAccess::Read, cwd.as_deref());
        directories.iter().map(|cwd| enter(cwd).map(Some)).collect()
    }

    /// Checks a path, and returns its normal form up to the first wildcard.
    fn resolve(
        &self,
        word: ShellWord<'_>,
        access: PathAccess,
        cwd: Option<&str>,
    ) -> ShellResult<String> {
        let mut inner = word.text.rsplit_once(':').map(|(_, inner)| inner);
        let mut respelt = None;
        if self.is_windows {
            // A colon after the drive's is read as in `HEAD:a`, and both sides are checked.
            let is_read = access == PathAccess::Read;
            let text = match word.text.strip_prefix(':') {
                Some(found) if is_read => found,
                _ => word.text,
            };
            let colon = text.rfind(':').filter(|at| *at > 1 && is_read);
            let file = colon.and_then(|at| text.get(..at)).unwrap_or(text);
            inner = if colon.is_some() { inner } else { None };
            let path = from_windows_path(file);
            respelt = Some(path.map_err(|_| unknown(word.source, "may name another file"))?);
        }
        let word = ShellWord { text: respelt.as_deref().unwrap_or(word.text), ..word };
        let base = match cwd {
            _ if word.text.starts_with('/') => "",
            Some(cwd) => cwd,
            None => return Err(unknown(word.source, "is relative to an unknown directory")),
        };
        if base.len() + word.text.len() > limits::PATH_BYTES {
            return Err(over_limit(limits::PATH_BYTES, "bytes in a path"));
        }
        let (fixed, wild) = split(word)?;
        let path = format!("{}/{}", base.trim_end_matches('/'), fixed.trim_start_matches('/'));
        let entries = self.rule.exclude.len() + self.rule.read_only.len();
        self.spend(path.len() + (segments(&path).count() + wild.len()) * (1 + entries))?;

        let allows = |path: &str| self.matchers.allows(access, path);
        let is_allowed = (path.starts_with('/') && allows(&path))
            || self.in_workspace(&path).is_some_and(|path| allows(&path));
        if !is_allowed {
            return Err(forbidden(
                word.source,
                match access {
                    PathAccess::Read => "is outside the directories that may be read",
                    PathAccess::Write => "is outside the directories that may be written",
                },
            ));
        }

        let path = normalised(&path);
        // The workspace itself may be below a protected name, as in `.claude/worktrees/fix`.
        let relative = self.in_workspace(&path);
        let names = segments(relative.as_ref().unwrap_or(&path)).map(SegmentShape::exact);
        self.names(word, access, &names.chain(wild).collect::<Vec<_>>())?;
        // Git reads `HEAD:.env` as that file in a revision, and `scp` as one on a host.
        if let Some(inner) = inner
            && self.edition > ShellEdition::First
        {
            let shape = if word.is_literal() { SegmentShape::exact } else { SegmentShape::glob };
            self.names(word, access, &Vec::from_iter(segments(inner).map(shape)))?;
        }
        Ok(path)
    }

    fn names(&self, word: ShellWord<'_>, access: PathAccess, path: &[SegmentShape]) -> ShellResult {
        let is_write = access == PathAccess::Write;
        let mut found = self.rule.exclude.find(path, is_write).map(|entry| ("excluded", entry));
        if is_write && found.is_none() {
            found = self.rule.read_only.find(path, true).map(|entry| ("read-only", entry));
        }
        let Some((list, entry)) = found else {
            return Ok(());
        };
        let name = format!("the {list} name {}", quoted(entry));
        Err(match word.is_literal() {
            true => forbidden(word.source, &format!("matches {name}")),
            false => unknown(word.source, &format!("could match {name}")),
        })
    }

    /// The path relative to the workspace, if it begins with the workspace.
    fn in_workspace(&self, path: &str) -> Option<String> {
        let workspace = self.workspace?;
        let mut rest = segments(path);
        let is_same =
            |one: &str, two: &str| one == two || (self.is_windows && one.eq_ignore_ascii_case(two));
        let is_inside = workspace.starts_with('/') == path.starts_with('/')
            && segments(workspace).all(|name| rest.next().is_some_and(|it| is_same(it, name)));
        is_inside.then(|| rest.fold(String::from("."), |path, name| path + "/" + name))
    }
}

/// Splits a path before its first segment with a wildcard.
fn split(word: ShellWord<'_>) -> ShellResult<(&str, Vec<SegmentShape>)> {
    let text = word.text;
    let length = match word.form {
        WordForm::Literal => text.len(),
        WordForm::Glob => word.prefix().rfind('/').map_or(0, |slash| slash + 1),
        WordForm::Unknown | WordForm::Split => return Err(word.unknown()),
    };
    if text.is_empty() || text.starts_with('~') || text.starts_with("//") || text.contains("://") {
        return Err(forbidden(word.source, "is not a plain path"));
    }
    // The name may be a symbolic link, and `mkdir -p` would create it.
    if segments(text).skip_while(|name| *name == "..").any(|name| name == "..") {
        return Err(unknown(word.source, "has `..` after a name"));
    }
    let (fixed, wild) = text.split_at_checked(length).ok_or_else(|| word.unknown())?;
    let has_open_bracket = segments(wild).any(|name| name.rfind('[') > name.rfind(']'));
    if has_open_bracket || wild.matches("**").count() > 1 {
        return Err(word.unknown());
    }
    let wild: Vec<SegmentShape> = segments(wild).map(SegmentShape::glob).collect();
    let parent = SegmentShape::exact("..");
    if wild.iter().any(|shape| shape.can_be(&parent)) {
        return Err(unknown(word.source, "could match `..`"));
    }
    Ok((fixed, wild))
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|name| !matches!(*name, "" | "."))
}

/// Resolves `..` in a path that does not leave its root.
fn normalised(path: &str) -> String {
    let mut names = Vec::new();
    for name in segments(path) {
        match name {
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    let root = if path.starts_with('/') { "/" } else { "./" };
    format!("{root}{}", names.join("/"))
}
