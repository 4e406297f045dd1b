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
    pub(crate) marks: Vec<(ArgumentSlot, bool)>,
    /// The operands before the paths, such as the pattern of `grep`.
    pub(crate) skipped_operands: usize,
    pub(crate) path: Option<ArgumentSlot>,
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
        let (subcommands, marks) = (Vec::new(), Vec::new());
        let mut entry = Self { executable, subcommands, marks, skipped_operands: 0, path: None };
        for word in words {
            let term = word.strip_prefix('!').unwrap_or(word);
            let (slot, is_wanted) = (ArgumentSlot::parse(term, is_pattern)?, term == word);
            let is_text = slot.kind == SlotKind::Text;
            if term.starts_with('-') || (is_text && !slot.patterns.is_empty()) {
                entry.marks.push((slot, is_wanted));
            } else if is_wanted && matches!(slot.kind, SlotKind::OneOf(_)) {
                entry.subcommands.push(slot);
            } else if is_wanted && is_text && !slot.repeats {
                entry.skipped_operands += 1;
            } else if is_wanted
                && slot.is_path()
                && slot.patterns.is_empty()
                && entry.path.is_none()
            {
                entry.path = Some(slot);
            } else {
                let forms = "a subcommand, a flag, `<text:PATTERN>`, or one `<read>` or `<write>`";
                return Err(format!("{} is not {forms}", quoted(word)));
            }
        }
        Ok(entry)
    }
}
