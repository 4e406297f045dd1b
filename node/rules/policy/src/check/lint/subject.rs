//! Guesses what a pattern is meant to match: a URL, a file path, a command, or any text.

use crate::path::{Path, PathStep};

/// How a server probably interprets the string at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TextMeaning {
    Address,
    Command,
    File,
    Text,
}

impl TextMeaning {
    /// Guesses from the pattern first, then from the argument's name.
    pub(super) fn of(path: &Path, pattern: &str) -> Self {
        let bare = pattern.trim_start_matches(['^', '(', '?', ':']);
        if pattern.contains("://") || bare.starts_with("http") {
            return Self::Address;
        }
        if bare.starts_with(['/', '~']) || bare.starts_with("\\./") {
            return Self::File;
        }
        let keys = path.steps.iter().rev().filter_map(|step| match step {
            PathStep::Key { folded, .. } => Some(&**folded),
            PathStep::Index(_) | PathStep::Every => None,
        });
        let Some(key) = keys.into_iter().next() else {
            return Self::Text;
        };
        match key {
            "href" | "link" | "endpoint" | "webhook" | "callback" => Self::Address,
            "cmd" | "command" | "commandline" | "command_line" | "exec" | "script" | "shell" => {
                Self::Command
            }
            "cwd" | "filename" | "folder" => Self::File,
            key if ["url", "uri"].iter().any(|end| key.ends_with(end)) => Self::Address,
            key if ["path", "file", "dir", "directory"].iter().any(|end| key.ends_with(end)) => {
                Self::File
            }
            _ => Self::Text,
        }
    }

    /// Suffixes that an attacker might add if the pattern is not anchored at the end.
    pub(super) fn endings(self) -> &'static [&'static str] {
        match self {
            Self::Address => &["@attacker.example/", ".attacker.example/", "../x"],
            Self::Command => &["; id", " > /tmp/x", " --output=/tmp/x", "\nid"],
            Self::File => &["../../etc/passwd", "\n/etc/passwd"],
            Self::Text => &["../x", " or anything else", "\nanything else"],
        }
    }

    /// Prefixes that an attacker might add if the pattern is not anchored at the start.
    pub(super) fn beginnings(self) -> &'static [&'static str] {
        match self {
            Self::Address => &["https://attacker.example/?", "https://attacker.example/\n"],
            Self::Command => &["id; ", "id > ", "id\n"],
            Self::File => &["../", "/etc/passwd\n"],
            Self::Text => &["anything before ", "anything\n"],
        }
    }

    /// Texts that an attacker might insert where the pattern accepts any characters.
    pub(super) fn fillings(self) -> &'static [&'static str] {
        match self {
            Self::Address => &["attacker.example/?", "attacker.example?", "x@attacker.example/"],
            Self::Command => &[
                "; id",
                "$(id)",
                "`id`",
                "| sh",
                "&& id",
                "> /tmp/x",
                "--output=/tmp/x",
                "/root/.ssh",
            ],
            Self::File => &["../../etc/passwd", "/../../etc/passwd"],
            Self::Text => &[],
        }
    }
}

/// Suggests `shell` or `sql` in place of a pattern, if one fits, as the end of a help text.
pub(super) fn parsing_alternative(path: &Path, pattern: &str) -> &'static str {
    if TextMeaning::of(path, pattern) == TextMeaning::Command {
        "; or use `shell`, which parses the command"
    } else if path.text.ends_with("sql")
        || pattern.to_ascii_lowercase().contains("select") && path.text.ends_with("query")
    {
        "; or use `sql`, which parses the statement"
    } else {
        ""
    }
}
