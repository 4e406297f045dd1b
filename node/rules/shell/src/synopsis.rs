//! One allowed command, written like the synopsis of a manual page:
//! `git [-C=<dir>] log|diff [--stat -n=<text>] <read>...`.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::builtins;
use crate::objection::quoted;

/// A program with its subcommands, flags and operands.
#[derive(Debug, Default)]
pub struct Synopsis {
    /// The program and its subcommands, each with the flags that may come before it.
    pub(crate) head: Vec<(FlagList, ArgumentSlot)>,
    /// The flags that may come before, between and after the operands.
    pub(crate) flags: FlagList,
    pub(crate) operands: Vec<ArgumentSlot>,
    pub(crate) stdin: Option<ArgumentSlot>,
    pub(crate) modifies_cwd: bool,
}

/// Marks a command that changes its working directory's content without naming it.
const MODIFIES_CWD: &str = "<modifies-cwd>";

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ArgumentSlot {
    pub(crate) kind: SlotKind,
    /// Names of patterns, each with whether it must match or must not.
    pub(crate) patterns: Vec<(String, bool)>,
    pub(crate) repeats: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SlotKind {
    OneOf(Vec<String>),
    Text,
    Read,
    Write,
    Directory,
    Variable,
    Script,
    Command,
    Stdin,
}

#[derive(Debug, Default)]
pub(crate) struct FlagList {
    /// Also has `--`, [`ANY_FLAG`], [`NUMBER_FLAG`] and [`ANY_GLOB`], if they are listed.
    pub(crate) listed: BTreeMap<String, ListedFlag>,
    /// Whether a long flag has one dash, like `-name`. Such programs have no clusters.
    pub(crate) has_single_dash_words: bool,
}

pub(crate) const ANY_FLAG: &str = "-*";
pub(crate) const NUMBER_FLAG: &str = "-<number>";
pub(crate) const ANY_GLOB: &str = "<glob>";

/// A flag that is allowed in neither form is forbidden.
#[derive(Debug, Default)]
pub(crate) struct ListedFlag {
    pub(crate) is_allowed_alone: bool,
    pub(crate) value: Option<ArgumentSlot>,
}

impl Synopsis {
    /// Parses a synopsis, in which `is_pattern` tells the names of patterns. The error says what
    /// is wrong.
    pub fn parse(text: &str, is_pattern: &dyn Fn(&str) -> bool) -> Result<Self, String> {
        let mut synopsis = Self::default();
        let mut words = text.split_ascii_whitespace();
        let executable =
            ArgumentSlot::parse(words.next().ok_or("it names no program")?, is_pattern)?;
        executable.check_as_executable()?;
        synopsis.head.push((FlagList::default(), executable));
        while let Some(word) = words.next() {
            if word == MODIFIES_CWD {
                synopsis.modifies_cwd = true;
                continue;
            }
            if let Some(mut flag) = word.strip_prefix('[') {
                synopsis.extend_head()?;
                while !flag.ends_with(']') {
                    synopsis.flags.add(flag, is_pattern)?;
                    flag = words.next().ok_or("a `[` has no `]`")?;
                }
                synopsis.flags.add(flag.trim_end_matches(']'), is_pattern)?;
                continue;
            }
            let slot = ArgumentSlot::parse(word, is_pattern)?;
            if slot.kind == SlotKind::Stdin {
                if slot.repeats || words.next().is_some() {
                    return Err("`<stdin>` must come last, and once".into());
                }
                synopsis.stdin = Some(slot);
            } else if matches!(slot.kind, SlotKind::OneOf(_)) {
                synopsis.operands.push(slot);
                synopsis.extend_head()?;
            } else {
                synopsis.operands.push(slot);
            }
        }
        synopsis.check_operands()?;
        Ok(synopsis)
    }

    /// Parses a program with nothing but a list of flags, and perhaps `<command>`.
    pub fn of_flags(text: &str, is_pattern: &dyn Fn(&str) -> bool) -> Result<Self, String> {
        let synopsis = Self::parse(text, is_pattern)?;
        let has_operands = synopsis.operands.len() > usize::from(synopsis.is_wrapper());
        let has_more = synopsis.head.len() > 1 || has_operands;
        match has_more || synopsis.stdin.is_some() || synopsis.modifies_cwd {
            true => Err("write a program and its flags, as in `npx [--yes -p=<text>]`".into()),
            false => Ok(synopsis),
        }
    }

    /// Gives the operands so far fixed positions, because a subcommand or flags follow them.
    fn extend_head(&mut self) -> Result<(), &'static str> {
        for slot in self.operands.drain(..) {
            if slot.repeats || slot.kind == SlotKind::Command {
                return Err("flags and subcommands must come before `...` and `<command>`");
            }
            self.head.push((core::mem::take(&mut self.flags), slot));
        }
        Ok(())
    }

    fn check_operands(&self) -> Result<(), &'static str> {
        let mut repeated = self.operands.iter().filter(|slot| slot.repeats);
        if repeated.clone().count() > 1 {
            return Err("only one operand can have `...`");
        }
        if self.operands.iter().rev().skip(1).any(|slot| slot.kind == SlotKind::Command) {
            return Err("`<command>` must come last");
        }
        if self.is_wrapper() && repeated.any(|slot| slot.kind != SlotKind::Variable) {
            return Err("with `<command>`, only `<variable>` can have `...`");
        }
        if self.is_wrapper() && self.flags.has(ANY_FLAG) {
            return Err("`-*` hides where `<command>` begins; list the flags");
        }
        Ok(())
    }

    /// Whether the last arguments are another command.
    pub(crate) fn is_wrapper(&self) -> bool {
        self.operands.last().is_some_and(|slot| slot.kind == SlotKind::Command)
    }
}

impl ArgumentSlot {
    pub(crate) fn parse(word: &str, is_pattern: &dyn Fn(&str) -> bool) -> Result<Self, String> {
        let single = word.strip_suffix("...").unwrap_or(word);
        let Some(inner) = single.strip_prefix('<').and_then(|rest| rest.strip_suffix('>')) else {
            let names: Vec<String> = word.split('|').map(String::from).collect();
            let is_invalid = |name: &String| {
                name.is_empty() || (name != "[" && name.contains(['<', '>', '*', '[', ']']))
            };
            if names.iter().any(is_invalid) {
                return Err(format!(
                    "{} is neither a word nor a placeholder such as `<text>...`",
                    quoted(word)
                ));
            }
            return Ok(Self { kind: SlotKind::OneOf(names), patterns: Vec::new(), repeats: false });
        };
        let (kind, pattern) = inner.split_once(':').unzip();
        let kind = match kind.unwrap_or(inner) {
            "text" => SlotKind::Text,
            "read" => SlotKind::Read,
            "write" => SlotKind::Write,
            "dir" => SlotKind::Directory,
            "variable" => SlotKind::Variable,
            "script" => SlotKind::Script,
            "stdin" => SlotKind::Stdin,
            "command" if pattern.is_some() => return Err("`<command>` takes no pattern".into()),
            "command" => SlotKind::Command,
            _ => {
                return Err(format!(
                    "{} is none of `<text>`, `<read>`, `<write>`, `<dir>`, `<variable>`, \
                     `<script>`, `<command>` and `<stdin>`",
                    quoted(single)
                ));
            }
        };
        let mut patterns = Vec::new();
        for entry in pattern.iter().flat_map(|names| names.split(':')) {
            let name = entry.strip_prefix('!').unwrap_or(entry);
            if !is_pattern(name) {
                return Err(format!("`patterns` has no {}", quoted(name)));
            }
            patterns.push((name.into(), name == entry));
        }
        Ok(Self { kind, patterns, repeats: single != word })
    }

    fn check_as_executable(&self) -> Result<(), String> {
        if let SlotKind::OneOf(names) = &self.kind {
            return match names.iter().find(|name| builtins::is_opaque(name)) {
                Some(name) if name == "cd" => Err("`cd` needs no entry; it follows `read`".into()),
                Some(name) => {
                    Err(format!("{} cannot be checked, so it never passes", quoted(name)))
                }
                None => Ok(()),
            };
        }
        let is_name = matches!(self.kind, SlotKind::Text | SlotKind::Read | SlotKind::Write);
        match is_name && !self.patterns.is_empty() && !self.repeats {
            true => Ok(()),
            false => Err("it must begin with a program, or with `<text:PATTERN>`".into()),
        }
    }

    pub(crate) fn lists(&self, text: &str) -> bool {
        matches!(&self.kind, SlotKind::OneOf(names) if names.iter().any(|name| name == text))
    }

    pub(crate) fn is_any_text(&self) -> bool {
        self.kind == SlotKind::Text && self.patterns.is_empty()
    }

    pub(crate) fn is_path(&self) -> bool {
        matches!(self.kind, SlotKind::Read | SlotKind::Write)
    }
}

impl FlagList {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.listed.get(name).is_some_and(|flag| flag.is_allowed_alone)
    }

    /// Adds an entry such as `-v`, `-o|--output=<write>` or `!--force`.
    fn add(&mut self, entry: &str, is_pattern: &dyn Fn(&str) -> bool) -> Result<(), String> {
        let invalid =
            || format!("{} is not a flag such as `-v`, `-o=<write>` or `!-f`", quoted(entry));
        let is_forbidden = entry.starts_with('!');
        let flags = entry.strip_prefix('!').unwrap_or(entry);
        let (names, value) = flags.split_once('=').unzip();
        for name in names.unwrap_or(flags).split('|') {
            if ![ANY_FLAG, NUMBER_FLAG, ANY_GLOB].contains(&entry) {
                if !name.starts_with('-') || name == "-" || name.contains(['<', '>', '*', '[', ']'])
                {
                    return Err(invalid());
                }
                self.has_single_dash_words |= !name.starts_with("--") && name.chars().count() > 2;
            }
            let conflicts = |flag: &ListedFlag| {
                is_forbidden || flag.is_forbidden() || (flag.value.is_some() && value.is_some())
            };
            if self.listed.get(name).is_some_and(conflicts) {
                return Err(format!("{} is listed twice", quoted(name)));
            }
            let flag = self.listed.entry(name.into()).or_default();
            let Some(value) = value else {
                flag.is_allowed_alone = !is_forbidden;
                continue;
            };
            let slot = ArgumentSlot::parse(value, is_pattern)?;
            if is_forbidden
                || slot.repeats
                || matches!(slot.kind, SlotKind::Command | SlotKind::Stdin)
            {
                return Err(invalid());
            }
            flag.value = Some(slot);
        }
        Ok(())
    }
}

impl ListedFlag {
    pub(crate) fn is_forbidden(&self) -> bool {
        !self.is_allowed_alone && self.value.is_none()
    }
}
