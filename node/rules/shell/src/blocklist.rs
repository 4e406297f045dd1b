//! Checks one program with its arguments against the entries of a blocklist.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::blocked::BlockedCommand;
use crate::invocation::ExecutableCall;
use crate::objection::{ShellResult, forbidden};
use crate::rule::{PathAccess, ShellCheck};
use crate::synopsis::{ArgumentSlot, SlotKind};
use crate::word::{ShellWord, WordForm, joined};

/// The fewest characters of an abbreviated long flag, with its dashes.
const ABBREVIATION_CHARS: usize = 4;

/// The positions at which the next operand may be. A word after a flag may be the flag's value.
pub(crate) fn operand_positions(words: &[ShellWord<'_>], from: usize) -> Vec<usize> {
    let (mut found, mut may_be_value) = (Vec::new(), false);
    for (at, word) in words.iter().enumerate().skip(from) {
        // Cargo takes its toolchain as in `+nightly`.
        if word.text.starts_with(['-', '+']) {
            may_be_value = word.text != "--" && !word.text.contains(['=', '+']);
            continue;
        }
        found.push(at);
        if !core::mem::take(&mut may_be_value) {
            break;
        }
    }
    found
}

impl ShellCheck<'_> {
    /// Objects if the command matches an entry, whatever the directory of its program.
    pub(crate) fn check_entries(&self, name: &str, call: ExecutableCall<'_>) -> ShellResult {
        self.spend(self.rule.blocked.len())?;
        for entry in &self.rule.blocked {
            if !self.is_executable(&entry.executable, name)? {
                continue;
            }
            for start in self.after_subcommands(entry, call.words)? {
                let arguments = call.words.get(start..).unwrap_or_default();
                if self.has_marks(entry, call, arguments)? {
                    self.check_operands(entry, call, arguments)?;
                }
            }
        }
        Ok(())
    }

    /// Where the other arguments may begin. Empty if the command has other subcommands.
    fn after_subcommands(
        &self,
        entry: &BlockedCommand,
        words: &[ShellWord<'_>],
    ) -> ShellResult<BTreeSet<usize>> {
        let mut starts = BTreeSet::from([1]);
        for slot in &entry.subcommands {
            self.spend(starts.len() * words.len())?;
            let mut next = BTreeSet::new();
            for start in starts {
                let positions = operand_positions(words, start);
                for (at, word) in positions.iter().filter_map(|at| Some((at, words.get(*at)?))) {
                    // In `git -C "$dir" status`, the unknown word is taken for the flag's value.
                    let is_last = positions.last() == Some(at);
                    if (is_last || word.is_literal()) && slot.lists(word.literal()?) {
                        next.insert(at + 1);
                    }
                }
            }
            starts = next;
        }
        Ok(starts)
    }

    /// Flags count anywhere, and patterns in the arguments after the subcommands and in the input.
    fn has_marks(
        &self,
        entry: &BlockedCommand,
        call: ExecutableCall<'_>,
        arguments: &[ShellWord<'_>],
    ) -> ShellResult<bool> {
        for (slot, is_wanted) in &entry.marks {
            let mut is_present = false;
            if let SlotKind::OneOf(names) = &slot.kind {
                self.spend(names.len() * call.words.len())?;
                is_present = names.iter().any(|name| has_flag(call.words, name));
            } else {
                for word in arguments.iter().chain(&call.stdin) {
                    is_present |= self.has_patterns(slot, *word)?;
                }
            }
            if is_present != *is_wanted {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// An unknown word is matched as its known start, `*`, and the word as it was written.
    fn has_patterns(&self, slot: &ArgumentSlot, word: ShellWord<'_>) -> ShellResult<bool> {
        let is_open = matches!(word.form, WordForm::Unknown | WordForm::Split);
        let end = if is_open { ["*", word.source.trim_matches('"')] } else { ["", ""] };
        let text = [word.text, &end.concat()].concat();
        for (name, must_match) in &slot.patterns {
            if self.matches(name, &text)? != *must_match {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn check_operands(
        &self,
        entry: &BlockedCommand,
        call: ExecutableCall<'_>,
        arguments: &[ShellWord<'_>],
    ) -> ShellResult {
        let Some(slot) = &entry.path else {
            return Err(forbidden(&joined(call.words), "is a listed command"));
        };
        // A number is usually the value of a flag.
        let is_operand = |word: &&ShellWord<'_>| {
            let is_number = word.is_literal() && word.text.bytes().all(|it| it.is_ascii_digit());
            !word.text.starts_with('-') && !is_number
        };
        let operands = arguments.iter().filter(is_operand).skip(entry.skipped_operands);
        let operands = Vec::from_iter(operands);
        let first = if slot.repeats { 0 } else { operands.len().saturating_sub(1) };
        let access = if slot.kind == SlotKind::Read { PathAccess::Read } else { PathAccess::Write };
        let mut paths = operands.into_iter().skip(first);
        paths.try_for_each(|word| self.probable_path(*word, access, call.directories))
    }
}

/// Whether the flag is among the words: also in a cluster, with a value, or abbreviated.
fn has_flag(words: &[ShellWord<'_>], flag: &str) -> bool {
    let is_flag = |text: &str| {
        let name = text.split('=').next().unwrap_or(text);
        match (name.strip_prefix("--"), flag.strip_prefix('-')) {
            _ if name == flag => true,
            (Some(_), _) => name.len() >= ABBREVIATION_CHARS && flag.starts_with(name),
            (None, Some(letter)) if letter.len() == 1 && name.starts_with('-') => {
                let mut cluster = name.split(|c: char| !c.is_ascii_alphabetic());
                cluster.nth(1).is_some_and(|letters| letters.contains(letter))
            }
            (None, _) => false,
        }
    };
    let mut texts = words.iter().skip(1).map(|word| word.text).filter(|it| it.starts_with('-'));
    texts.find(|text| *text == "--" || is_flag(text)).is_some_and(is_flag)
}
