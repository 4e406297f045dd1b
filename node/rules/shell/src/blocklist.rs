//! Checks one program with its arguments against the entries of a blocklist.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::blocked::{BlockedCommand, EntryMark};
use crate::edition::ShellEdition;
use crate::exemption::ExemptingFlag;
use crate::flags::{KnownFlags, has_flag};
use crate::invocation::ExecutableCall;
use crate::objection::{ShellResult, forbidden};
use crate::rule::{PathAccess, ShellCheck};
use crate::synopsis::{ArgumentSlot, SlotKind};
use crate::word::{ShellWord, WordForm, joined};

/// The steps for each byte of a flag that is split into its letters.
const FLAG_BYTE_STEPS: usize = 16;

/// A command, and the flags that the rule lists for its program.
#[derive(Clone, Copy)]
pub(crate) struct FlaggedCall<'a> {
    pub(crate) call: ExecutableCall<'a>,
    pub(crate) flags: KnownFlags<'a>,
}

impl EntryMark {
    fn flag(&self) -> Option<ExemptingFlag<'_>> {
        match self {
            Self::Flag(names) => Some(ExemptingFlag { names, value: None }),
            Self::FlagValue(names, slot) => Some(ExemptingFlag { names, value: Some(slot) }),
            Self::Argument(_) | Self::Input(_) | Self::Subcommands(_) => None,
        }
    }
}

impl<'a> ShellCheck<'a> {
    pub(crate) fn known_flags(&self, name: &str) -> ShellResult<KnownFlags<'a>> {
        self.spend(self.rule.flags.len())?;
        for synopsis in &self.rule.flags {
            if let Some((_, executable)) = synopsis.head.first()
                && self.is_executable(executable, name)?
            {
                return Ok(KnownFlags(Some(synopsis)));
            }
        }
        Ok(KnownFlags(None))
    }

    /// Counts the work of splitting a command's flags once.
    pub(crate) fn spend_on_flags(&self, words: &[ShellWord<'_>]) -> ShellResult {
        let flags = words.iter().filter(|word| word.text.starts_with('-'));
        self.spend(words.len() + flags.map(|word| word.text.len() * FLAG_BYTE_STEPS).sum::<usize>())
    }

    /// Objects if the command matches an entry, whatever the directory of its program.
    pub(crate) fn check_entries(&self, name: &str, command: FlaggedCall<'_>) -> ShellResult {
        self.spend(self.rule.blocked.len())?;
        for entry in &self.rule.blocked {
            if !self.is_executable(&entry.executable, name)? {
                continue;
            }
            for start in self.after_subcommands(entry, command)? {
                let arguments = command.call.words.get(start..).unwrap_or_default();
                let mut assumed = None;
                if self.has_marks(entry, command, arguments, &mut assumed)? {
                    self.check_paths(entry, command, arguments)
                        .map_err(|objection| assumed.map_or(objection, ShellWord::unknown))?;
                }
            }
        }
        Ok(())
    }

    /// Where the other arguments may begin. Empty if the command has other subcommands.
    fn after_subcommands(
        &self,
        entry: &BlockedCommand,
        FlaggedCall { call, flags }: FlaggedCall<'_>,
    ) -> ShellResult<BTreeSet<usize>> {
        let words = call.words;
        let mut starts = BTreeSet::from([1]);
        for slot in &entry.subcommands {
            self.spend(starts.len() * words.len())?;
            let mut next = BTreeSet::new();
            for start in starts {
                if flags.0.is_some() {
                    self.spend_on_flags(words)?;
                }
                let positions = flags.operand_positions(words, start);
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

    /// `assumed` receives an unknown word that was taken for one of the entry's flags.
    fn has_marks<'w>(
        &self,
        entry: &BlockedCommand,
        command: FlaggedCall<'w>,
        arguments: &[ShellWord<'_>],
        assumed: &mut Option<ShellWord<'w>>,
    ) -> ShellResult<bool> {
        for (mark, is_wanted) in &entry.marks {
            let is_present = match mark.flag() {
                Some(flag) if !is_wanted && self.edition >= ShellEdition::Fourth => {
                    self.is_exempt(flag, command.flags, command.call.words)?
                }
                Some(_) | None => self.has_mark(mark, command, arguments)?,
            };
            if is_present == *is_wanted {
                continue;
            }
            *assumed = match mark.flag() {
                Some(flag) if *is_wanted => self.possible_flag(command, flag.names)?,
                Some(_) | None => None,
            };
            if assumed.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// An unknown word that may become one of these flags. Earlier editions see none.
    fn possible_flag<'w>(
        &self,
        FlaggedCall { call, flags }: FlaggedCall<'w>,
        names: &[String],
    ) -> ShellResult<Option<ShellWord<'w>>> {
        if self.edition < ShellEdition::Fourth || call.words.iter().all(|it| it.is_literal()) {
            return Ok(None);
        }
        self.spend_on_flags(call.words)?;
        let open = call.words.iter().filter(|word| !word.is_literal());
        let bytes: usize = open.map(|word| word.source.len() + word.text.len()).sum();
        self.spend(names.len() * bytes)?;
        Ok(flags.possible(call.words, names))
    }

    fn has_mark(
        &self,
        mark: &EntryMark,
        FlaggedCall { call, flags }: FlaggedCall<'_>,
        arguments: &[ShellWord<'_>],
    ) -> ShellResult<bool> {
        let any = |slot, words: &mut dyn Iterator<Item = ShellWord<'_>>| {
            let mut is_present = false;
            for word in words {
                is_present |= self.has_patterns(slot, word)?;
            }
            Ok(is_present)
        };
        match mark {
            EntryMark::Flag(names) => {
                self.spend(names.len() * call.words.len())?;
                Ok(names.iter().any(|name| has_flag(call.words, name)))
            }
            EntryMark::FlagValue(names, slot) => {
                self.spend_on_flags(call.words)?;
                any(slot, &mut flags.values(call.words, names).into_iter())
            }
            EntryMark::Argument(slot) => {
                any(slot, &mut arguments.iter().copied().chain(call.stdin))
            }
            EntryMark::Input(slot) => any(slot, &mut call.stdin.into_iter()),
            EntryMark::Subcommands(slot) => {
                self.spend_on_flags(call.words)?;
                self.has_patterns(slot, ShellWord::of(&flags.subcommands(call.words)))
            }
        }
    }

    /// An unknown word is matched as its known start, `*`, and the word as it was written.
    pub(crate) fn has_patterns(
        &self,
        slot: &ArgumentSlot,
        word: ShellWord<'_>,
    ) -> ShellResult<bool> {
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

    fn check_paths(
        &self,
        entry: &BlockedCommand,
        command: FlaggedCall<'_>,
        arguments: &[ShellWord<'_>],
    ) -> ShellResult {
        let FlaggedCall { call, flags } = command;
        let Some(slot) = &entry.path else {
            return Err(forbidden(&joined(call.words), "is a listed command"));
        };
        let access = if slot.kind == SlotKind::Read { PathAccess::Read } else { PathAccess::Write };
        let check = |word: &ShellWord<'_>| self.probable_path(*word, access, call.directories);
        if !entry.path_flags.is_empty() {
            self.spend_on_flags(call.words)?;
            flags.values(call.words, &entry.path_flags).iter().try_for_each(check)?;
            if access == PathAccess::Write
                && let Some(word) = self.possible_flag(command, &entry.path_flags)?
            {
                return Err(word.unknown());
            }
            return Ok(());
        }
        // A number is usually the value of a flag.
        let is_operand = |word: &&ShellWord<'_>| {
            let is_number = word.is_literal() && word.text.bytes().all(|it| it.is_ascii_digit());
            !word.text.starts_with('-') && !is_number
        };
        let operands = arguments.iter().filter(is_operand).skip(entry.skipped_operands);
        let operands = Vec::from_iter(operands);
        let first = if slot.repeats { 0 } else { operands.len().saturating_sub(1) };
        operands.into_iter().skip(first).try_for_each(check)
    }
}
