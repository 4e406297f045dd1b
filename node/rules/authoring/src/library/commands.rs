//! Expands the table of commands, `library/commands.json`, into the values of `shell` conditions.
//! A policy gets the whole text, so that a later change of the table changes no stored policy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::document::{literal_pattern, set};

static TABLE: LazyLock<CommandTable> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../library/commands.json"))
        .expect("a test reads the table")
});

/// Which commands a condition lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CommandList {
    /// Allows what neither runs code nor reaches the network.
    Inert,
    /// Allows routine development.
    Routine,
    /// Blocks known risks.
    Risks,
    /// The same, but allows pushing a branch and proposing it.
    RisksWithoutProposals,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandTable {
    #[serde(rename = "about")]
    _about: Vec<String>,
    exclude: Vec<String>,
    read_only: Vec<String>,
    variables: Vec<String>,
    reading_verbs: Vec<String>,
    unlisted_executables: Vec<String>,
    executables: Vec<CommandRow>,
    patterns: Map<String, Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CommandRow {
    executables: String,
    flags: Option<String>,
    other_flags: Option<String>,
    flags_end_at_operand: bool,
    reads: Vec<String>,
    edits: Vec<String>,
    runs: Vec<String>,
    changes_local: Vec<String>,
    changes_remote: Vec<String>,
    proposes: Vec<String>,
    reveals: Vec<String>,
    hides_code: Vec<String>,
    remote: Option<RemoteVerbs>,
}

/// A phrase is a list of subcommands, as in `rollout history|status`, where `*` is any text
/// and `$` is the end. A word that ends in `...` stands for any number of such subcommands.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RemoteVerbs {
    verb: VerbPosition,
    /// The phrases that may come before a `first` verb. After any other word, a verb could be the
    /// name of a thing, as in `argocd app sync status`.
    #[serde(default)]
    groups: Vec<String>,
    /// The flags with which the program changes nothing.
    dry_run: Option<String>,
    #[serde(default)]
    also_reads: Vec<String>,
    #[serde(default)]
    proposes: Vec<String>,
}

/// Which subcommand is the verb.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum VerbPosition {
    First,
    Second,
    /// Only for programs that take the names of things as the values of flags.
    Last,
}

impl VerbPosition {
    /// The name and text of the pattern for commands that read. Without subcommands, a program
    /// prints its help.
    fn reading(self) -> (&'static str, String) {
        let verbs = words_pattern(&TABLE.reading_verbs.join("|"));
        match self {
            Self::First => ("reads-first", format!("(?i)^$|^(\\S+:)?{verbs}( |$)")),
            Self::Second => ("reads-second", format!("^(help|version)?$|^\\S+ {verbs}( |$)")),
            Self::Last => ("reads-at-end", format!("^$|(^| ){verbs}$")),
        }
    }
}

impl RemoteVerbs {
    /// The pattern for a reading verb that follows nothing but groups.
    fn reading_after_groups(&self) -> String {
        let word = |text: &str| match text.strip_suffix("...") {
            Some(repeated) => format!("({} )*", words_pattern(repeated)),
            None => format!("{} ", words_pattern(text)),
        };
        let groups =
            self.groups.iter().map(|phrase| String::from_iter(phrase.split(' ').map(word)));
        // In `gcloud logging logs delete`, `logs` is no verb.
        let is_group = |verb: &str| {
            self.groups.iter().any(|it| it.split([' ', '|', '.']).any(|it| it == verb))
        };
        let verbs = TABLE.reading_verbs.iter().map(String::as_str).filter(|verb| !is_group(verb));
        let verbs = words_pattern(&Vec::from_iter(verbs).join("|"));
        format!("^$|^({})?{verbs}( |$)", Vec::from_iter(groups).join("|"))
    }
}

fn words_pattern(choices: &str) -> String {
    format!("({})", choices.replace('*', "\\S*"))
}

fn phrases_pattern<'p>(phrases: impl Iterator<Item = &'p String>) -> String {
    let phrase = |text: &String| Vec::from_iter(text.split(' ').map(words_pattern)).join(" ");
    format!("(?i)^({})( |$)", Vec::from_iter(phrases.map(phrase)).join("|"))
}

fn joined(parts: &[&str]) -> String {
    Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join(" ")
}

impl CommandRow {
    fn synopses(&self, list: CommandList) -> impl Iterator<Item = String> {
        let flags = self.flags.as_ref().map(|flags| format!("[{flags}]")).unwrap_or_default();
        let runs = self.runs.iter().filter(move |_| list == CommandList::Routine);
        let usages = self.reads.iter().chain(&self.edits).chain(runs);
        usages.map(move |usage| joined(&[&self.executables, &flags, usage]))
    }

    fn known_flags(&self) -> Option<String> {
        let all = Vec::from_iter(self.flags.iter().chain(&self.other_flags).map(String::as_str));
        let rest = if self.flags_end_at_operand { " <command>" } else { "" };
        (!all.is_empty()).then(|| format!("{} [{}]{rest}", self.executables, all.join(" ")))
    }

    /// The entries of a blocklist. Adds the patterns that only they need.
    fn risks(&self, list: CommandList, patterns: &mut Map<String, Value>) -> Vec<String> {
        let proposes = if list == CommandList::Risks { &self.proposes[..] } else { &[] };
        let effects = [&self.changes_local, &self.changes_remote, &self.reveals, &self.hides_code];
        let mut all = Vec::from_iter(effects.into_iter().flatten().chain(proposes).cloned());
        if let Some(remote) = &self.remote {
            let RemoteVerbs { verb, groups, dry_run, also_reads, proposes } = remote;
            let executable = self.executables.split('|').next().unwrap_or_default();
            let mut reading = verb.reading().0.to_owned();
            if !groups.is_empty() {
                reading = format!("{executable}-reads");
                patterns.insert(reading.clone(), remote.reading_after_groups().into());
            }
            let dry_run = dry_run.as_ref().map(|flags| format!("!{flags}")).unwrap_or_default();
            let mut entry = joined(&["!--help", &dry_run, &format!("!<subcommands:{reading}>")]);
            let proposes = if list == CommandList::Risks { &[] } else { &proposes[..] };
            let mut passing = also_reads.iter().chain(proposes).peekable();
            if passing.peek().is_some() {
                let name = format!("{executable}-passes");
                entry = format!("{entry} !<subcommands:{name}>");
                patterns.insert(name, phrases_pattern(passing).into());
            }
            all.push(entry);
        }
        all.iter().map(|entry| joined(&[&self.executables, entry])).collect()
    }
}

impl CommandTable {
    /// Matches every program that has a row.
    fn listed_pattern(&self) -> String {
        let mut names = BTreeSet::new();
        let mut patterns = BTreeSet::new();
        for row in &self.executables {
            match row.executables.strip_prefix('<') {
                Some(slot) => patterns.extend(pattern_names(slot).next()),
                None => names.extend(row.executables.split('|').map(literal_pattern)),
            }
        }
        let patterns = patterns.into_iter().filter_map(|name| self.patterns.get(name)?.as_str());
        let names = format!("^({})$", Vec::from_iter(names).join("|"));
        Vec::from_iter([&*names].into_iter().chain(patterns).map(|it| format!("({it})"))).join("|")
    }

    fn blocked(&self, list: CommandList, patterns: &mut Map<String, Value>) -> Vec<String> {
        for position in [VerbPosition::First, VerbPosition::Second, VerbPosition::Last] {
            let (name, pattern) = position.reading();
            patterns.insert(name.to_owned(), pattern.into());
        }
        patterns.insert("listed".to_owned(), self.listed_pattern().into());
        let unlisted =
            self.unlisted_executables.iter().map(|entry| format!("<text:!listed> {entry}"));
        self.executables.iter().flat_map(|row| row.risks(list, patterns)).chain(unlisted).collect()
    }
}

/// The names in `text:a:!b>`, which is what follows a `<`.
fn pattern_names(slot: &str) -> impl Iterator<Item = &str> {
    let inner = slot.split('>').next().unwrap_or_default();
    inner.split(':').skip(1).map(|name| name.trim_start_matches('!'))
}

impl CommandList {
    /// Adds the commands and the protected names to a condition's value, which has its directories.
    pub(crate) fn add_to(self, value: &mut Value) {
        let table = &*TABLE;
        let mut patterns = TABLE.patterns.clone();
        let rows = || table.executables.iter();
        let lists: Vec<(&str, Vec<String>)> = match self {
            Self::Inert | Self::Routine => {
                set(value, "expand", true);
                vec![("commands", rows().flat_map(|row| row.synopses(self)).collect())]
            }
            Self::Risks | Self::RisksWithoutProposals => vec![
                ("blocked", table.blocked(self, &mut patterns)),
                ("flags", rows().filter_map(CommandRow::known_flags).collect()),
            ],
        };
        let slots = lists.iter().flat_map(|(_, all)| all).flat_map(|it| it.split('<').skip(1));
        let used = slots.flat_map(pattern_names).filter_map(|it| Some((it, patterns.get(it)?)));
        set(value, "patterns", json!(BTreeMap::from_iter(used)));
        for (key, entries) in lists {
            set(value, key, entries);
        }
        set(value, "exclude", table.exclude.clone());
        set(value, "read_only", table.read_only.clone());
        if self == Self::Routine {
            set(value, "variables", table.variables.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_executable_lists_its_flags_once_and_each_pattern_is_used() {
        let with_flags = TABLE.executables.iter().filter(|row| row.known_flags().is_some());
        let names = Vec::from_iter(with_flags.flat_map(|row| row.executables.split('|')));
        assert_eq!(names.len(), BTreeSet::from_iter(&names).len(), "{names:?}");
        let values = [CommandList::Routine, CommandList::Risks].map(|list| {
            let mut value = json!({});
            list.add_to(&mut value);
            value
        });
        for name in TABLE.patterns.keys() {
            assert!(values.iter().any(|it| it["patterns"].get(name).is_some()), "{name}");
        }
    }
}
