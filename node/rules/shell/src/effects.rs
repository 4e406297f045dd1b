//! The commands that change the shell's own state: its directory and its variables.

use crate::flow::{ShellState, StatesAfter};
use crate::invocation::ExecutableCall;
use crate::objection::{ShellResult, unknown};
use crate::rule::ShellCheck;
use crate::syntax::ShellSyntax;
use crate::variables::HOME;
use crate::word::{ShellWord, assigned_name, is_variable_name, joined};

/// The built-ins whose arguments are assignments. Only a blocklist follows them.
const DECLARING: [&str; 5] = ["declare", "export", "local", "readonly", "typeset"];
/// These can set variables in other ways.
const SETTING: [&str; 8] =
    [".", "eval", "getopts", "let", "mapfile", "readarray", "source", "unset"];

impl ShellCheck<'_> {
    /// Whether an assignment to this name is for the command line itself.
    pub(crate) fn is_local(&self, name: &str) -> bool {
        self.rule.syntax() > ShellSyntax::Literal && !self.rule.variables.contains(name)
    }

    /// Checks a simple command that the shell itself starts.
    pub(crate) fn run(
        &self,
        call: ExecutableCall<'_>,
        mut state: ShellState,
    ) -> ShellResult<StatesAfter> {
        let (first, arguments) = call.words.split_first().ok_or_else(|| unknown("", "is empty"))?;
        let is_blocklist = self.rule.is_blocklist();
        match first.literal().unwrap_or_default() {
            "cd" => return self.change_directory(call.words, state),
            "pushd" | "popd" if is_blocklist => return self.change_directory(call.words, state),
            "read" if self.rule.syntax() > ShellSyntax::Literal => {
                let is_ignored = |word: &ShellWord<'_>| {
                    word.source == "-r" || (is_blocklist && !is_variable_name(word.text))
                };
                self.set("REPLY", None, &mut state.variables)?;
                for word in arguments.iter().filter(|word| !is_ignored(word)) {
                    self.set(word.literal()?, None, &mut state.variables)?;
                }
                return Ok(StatesAfter::both(state));
            }
            name if is_blocklist && DECLARING.contains(&name) => {
                for word in arguments.iter().filter(|word| assigned_name(word.text).is_some()) {
                    self.assign(*word, &mut state.variables)?;
                }
            }
            name if SETTING.contains(&name) => state.variables.clear(),
            _ => {}
        }
        if is_blocklist { self.check_not_blocked(call) } else { self.call(call) }?;
        Ok(StatesAfter::both(state))
    }

    fn change_directory(
        &self,
        words: &[ShellWord<'_>],
        before: ShellState,
    ) -> ShellResult<StatesAfter> {
        let entered = match words {
            [_, target] if !target.text.starts_with(['-', '+']) => {
                self.enter(*target, &before.directories)
            }
            [only] if only.text == "cd" && self.rule.is_blocklist() => {
                self.enter(ShellWord::of(HOME), &before.directories)
            }
            // Other forms go to the home directory or to an earlier one.
            _ => Err(unknown(&joined(words), "goes to an unknown directory")),
        };
        let directories = match entered {
            // That matters only if a later command writes there.
            Err(objection) if objection.is_indeterminate && self.rule.is_blocklist() => {
                [None].into()
            }
            result => result?,
        };
        let success = ShellState { directories, variables: before.variables.clone() };
        Ok(StatesAfter { success, failure: before })
    }
}
