//! Checks one program with its arguments against the rule's commands.

use alloc::borrow::Cow;
use alloc::format;

use crate::binding::ArgumentBinding;
use crate::objection::{ShellObjection, ShellResult, forbidden, over_limit, quoted, unknown};
use crate::paths::WorkingDirectories;
use crate::rule::{PathAccess, ShellCheck};
use crate::synopsis::{ArgumentSlot, SlotKind, Synopsis};
use crate::word::{ShellWord, assigned_name, joined};
use crate::{builtins, limits};

/// The steps for trying a synopsis, and for looking up a short flag.
const ATTEMPT_STEPS: usize = 256;
const SHORT_FLAG_STEPS: usize = 16;

#[derive(Clone, Copy)]
pub(crate) struct ExecutableCall<'a> {
    pub(crate) words: &'a [ShellWord<'a>],
    /// The here-document or here-string, if that is the only input.
    pub(crate) stdin: Option<ShellWord<'a>>,
    pub(crate) directories: &'a WorkingDirectories,
    pub(crate) depth: usize,
}

impl ShellCheck<'_> {
    /// Passes if any synopsis matches. Otherwise, the one that matched furthest objects.
    pub(crate) fn call(&self, call: ExecutableCall<'_>) -> ShellResult {
        if call.depth > limits::DEPTH {
            return Err(over_limit(limits::DEPTH, "levels of nesting"));
        }
        let executable = builtins::check(call.words, self.edition)?;
        let bytes: usize = call.words.iter().map(|word| word.text.len()).sum();
        let mut closest = (None, forbidden(executable, "is not an allowed program"));
        let mut clearest = (None, closest.1.message.clone());
        self.spend(self.rule.commands.len())?;
        for synopsis in &self.rule.commands {
            let Some((_, slot)) = synopsis.head.first() else {
                continue;
            };
            if !self.is_executable(slot, executable)? {
                continue;
            }
            self.spend(bytes + call.words.len() * (1 + synopsis.flags.listed.len()))?;
            let mut binding = ArgumentBinding::new(call.words);
            let result = (binding.head(synopsis).map_err(|objection| (0, objection)))
                .and_then(|()| binding.tail(synopsis).map_err(|objection| (1, objection)))
                .and_then(|()| {
                    self.values(synopsis, &binding, call).map_err(|objection| (2, objection))
                });
            self.spend(ATTEMPT_STEPS + binding.short_flags * SHORT_FLAG_STEPS)?;
            let Err((stage, objection)) = result else {
                return Ok(());
            };
            let words_read = call.words.len() - binding.rest.len();
            // A placeholder takes any word. So `git <text> --help` reads further into
            // `git push -u` than `git status` does, although `push` is what the rule lacks.
            let has_skipped = stage == 0 && binding.has_placeholder_in_head;
            let clarity = Some((binding.subcommands, stage, !has_skipped, words_read));
            if clarity > clearest.0 {
                clearest = (clarity, objection.message.clone());
            }
            let progress = Some((binding.subcommands, stage, words_read));
            if progress > closest.0 {
                closest = (progress, objection);
            }
        }
        Err(ShellObjection { message: clearest.1, ..closest.1 })
    }

    fn values(
        &self,
        synopsis: &Synopsis,
        binding: &ArgumentBinding<'_>,
        call: ExecutableCall<'_>,
    ) -> ShellResult {
        let depth = call.depth + 1;
        let mut directories = Cow::Borrowed(call.directories);
        let mut has_path = false;
        for &(slot, word) in &binding.values {
            self.constraint(slot, word)?;
            if slot.kind == SlotKind::Directory {
                // Programs differ in whether it applies to earlier paths.
                if has_path {
                    return Err(unknown(word.source, "changes the directory after another path"));
                }
                directories = Cow::Owned(self.enter(word, &directories)?);
            }
            has_path |= slot.is_path() || slot.kind == SlotKind::Directory;
            self.value(slot, word, &directories, depth)?;
        }
        if let Some(slot) = binding.empty_paths {
            self.value(slot, ShellWord::of("."), &directories, depth)?;
        }
        if synopsis.modifies_cwd {
            self.path(ShellWord::of("."), PathAccess::Write, &directories).map_err(
                |objection| {
                    let reason = "changes a directory that may not be written";
                    ShellObjection {
                        message: format!("{} {reason}", quoted(&joined(call.words))),
                        ..objection
                    }
                },
            )?;
        }
        if let Some(slot) = &synopsis.stdin {
            let missing = || unknown(&joined(call.words), "reads input that cannot be seen");
            self.constraint(slot, call.stdin.ok_or_else(missing)?)?;
        }
        match synopsis.is_wrapper() {
            true => self.call(ExecutableCall {
                words: binding.rest,
                directories: &directories,
                depth,
                stdin: call.stdin,
            }),
            false => Ok(()),
        }
    }

    fn value(
        &self,
        slot: &ArgumentSlot,
        word: ShellWord<'_>,
        directories: &WorkingDirectories,
        depth: usize,
    ) -> ShellResult {
        match slot.kind {
            SlotKind::Read => self.path(word, PathAccess::Read, directories),
            SlotKind::Write => self.path(word, PathAccess::Write, directories),
            SlotKind::Variable => self.assignment(word.prefix()),
            SlotKind::Script => self.line(word.literal()?, directories, depth),
            SlotKind::OneOf(_)
            | SlotKind::Text
            | SlotKind::Directory
            | SlotKind::Command
            | SlotKind::Stdin => Ok(()),
        }
    }

    pub(crate) fn assignment(&self, text: &str) -> ShellResult {
        match assigned_name(text) {
            Some(name) if self.rule.variables.contains(name) => Ok(()),
            Some(name) => Err(unknown(name, "is not a variable that may be set")),
            None => Err(unknown(text, "is not an assignment")),
        }
    }

    /// Checks a word against the slot's list of words or its patterns.
    fn constraint(&self, slot: &ArgumentSlot, word: ShellWord<'_>) -> ShellResult {
        if matches!(slot.kind, SlotKind::OneOf(_)) && !slot.lists(word.literal()?) {
            return Err(forbidden(word.text, "is not an allowed value"));
        }
        for (name, must_match) in &slot.patterns {
            if self.matches(name, word.literal()?)? != *must_match {
                let verb = if *must_match { "does not match" } else { "matches" };
                return Err(forbidden(word.text, &format!("{verb} the pattern {}", quoted(name))));
            }
        }
        Ok(())
    }

    /// Whether a synopsis that begins with this slot is about the program.
    pub(crate) fn is_executable(&self, slot: &ArgumentSlot, executable: &str) -> ShellResult<bool> {
        match slot.patterns.first() {
            Some((name, must_match)) => Ok(self.matches(name, executable)? == *must_match),
            None => Ok(slot.lists(executable)),
        }
    }

    pub(crate) fn matches(&self, pattern: &str, text: &str) -> ShellResult<bool> {
        self.spend(self.matchers.steps(pattern, text.len()))?;
        let matches = self.matchers.matches(pattern, text);
        matches.ok_or_else(|| unknown(text, "takes too many steps to match"))
    }
}
