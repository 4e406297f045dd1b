//! One entry of a blocklist, such as `git reset --hard` or `rm -r <text:!generated>`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::objection::quoted;
use crate::synopsis::{ArgumentSlot, SlotKind};

/// A program with its subcommands, and what else a command must have to be blocked.
#[derive(Debug)]
pub struct BlockedCommand {
    pub(crate) executable: ArgumentSlot,
    pub(crate) subcommands: Vec<ArgumentSlot>,
    /// Each must be present, or absent if its flag is false.
    pub(crate) marks: Vec<(EntryMark, bool)>,
    /// The operands before the paths, such as the pattern of `grep`.
    pub(crate) skipped_operands: usize,
    pub(crate) path: Option<ArgumentSlot>,
    /// The flags whose value is the path. If there are none, it is an operand.
    pub(crate) path_flags: Vec<String>,
}

/// Something that a command can have. The slots are patterns.
#[derive(Debug)]
pub(crate) enum EntryMark {
    /// One of these flags, anywhere.
    Flag(Vec<String>),
    FlagValue(Vec<String>, ArgumentSlot),
    /// An argument after the entry's subcommands, or the input.
    Argument(ArgumentSlot),
    /// A here-document or a here-string.
    Input(ArgumentSlot),
    /// All subcommands as one text.
    Subcommands(ArgumentSlot),
}

impl BlockedCommand {
    /// Parses an entry, in which `is_pattern` tells the names of patterns. The error says what is
    /// wrong.
    pub fn parse(text: &str, is_pattern: &dyn Fn(&str) -> bool) -> Result<Self, String> {
        let mut words = text.split_ascii_whitespace();
        let executable =
            ArgumentSlot::parse(words.next().ok_or("it names no program")?, is_pattern)?;
        let is_plain = matches!(&executable.kind, SlotKind::OneOf(names)
            if names.iter().all(|name| !name.contains('/') && !name.starts_with(['-', '!'])));
        if !is_plain && (executable.kind != SlotKind::Text || executable.patterns.len() != 1) {
            return Err("begin with a program without its directory, or `<text:PATTERN>`".into());
        }
        let mut entry = Self {
            executable,
            subcommands: Vec::new(),
            marks: Vec::new(),
            skipped_operands: 0,
            path: None,
            path_flags: Vec::new(),
        };
        for word in words {
            if entry.add(word, is_pattern)?.is_none() {
                let forms = "a subcommand, a flag, `<text:PATTERN>`, `<subcommands:PATTERN>`, \
                             `<stdin:PATTERN>`, or one `<read>` or `<write>`";
                return Err(format!("{} is not {forms}", quoted(word)));
            }
        }
        Ok(entry)
    }

    /// `None` if the word has no meaning in an entry.
    fn add(&mut self, word: &str, is_pattern: &dyn Fn(&str) -> bool) -> Result<Option<()>, String> {
        let term = word.strip_prefix('!').unwrap_or(word);
        let is_wanted = term == word;
        let parse = |text: &str| ArgumentSlot::parse(text, is_pattern);
        if let Some(patterns) = term.strip_prefix("<subcommands:") {
            let slot = parse(&format!("<text:{patterns}"))?;
            self.marks.push((EntryMark::Subcommands(slot), is_wanted));
            return Ok(Some(()));
        }
        let valued = if term.starts_with('-') { term.find("=<") } else { None };
        let (flags, value) = valued.and_then(|at| term.split_at_checked(at)).unwrap_or(("", term));
        let flags = Vec::from_iter(flags.split_terminator('|').map(String::from));
        let slot = parse(if flags.is_empty() { value } else { value.trim_start_matches('=') })?;
        let has_patterns = !slot.patterns.is_empty();
        let mark = match slot.kind {
            SlotKind::OneOf(names) if term.starts_with('-') => EntryMark::Flag(names),
            SlotKind::Text if has_patterns && flags.is_empty() => EntryMark::Argument(slot),
            SlotKind::Text if has_patterns => EntryMark::FlagValue(flags, slot),
            SlotKind::Stdin if has_patterns && flags.is_empty() => EntryMark::Input(slot),
            _ if !is_wanted || has_patterns => return Ok(None),
            SlotKind::Read | SlotKind::Write if self.path.is_none() => {
                (self.path, self.path_flags) = (Some(slot), flags);
                return Ok(Some(()));
            }
            SlotKind::OneOf(_) => {
                self.subcommands.push(slot);
                return Ok(Some(()));
            }
            SlotKind::Text if !slot.repeats && flags.is_empty() => {
                self.skipped_operands += 1;
                return Ok(Some(()));
            }
            SlotKind::Text | SlotKind::Read | SlotKind::Write | SlotKind::Stdin => return Ok(None),
            SlotKind::Directory | SlotKind::Variable | SlotKind::Script | SlotKind::Command => {
                return Ok(None);
            }
        };
        self.marks.push((mark, is_wanted));
        Ok(Some(()))
    }
}
