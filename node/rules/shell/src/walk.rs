//! Visits every simple command of a syntax tree, with the directories and variables that it may
//! have.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;

use brush_parser::ast;

use crate::edition::ShellEdition;
use crate::flow::{ShellState, StatesAfter};
use crate::invocation::ExecutableCall;
use crate::limits;
use crate::objection::{ShellObjection, ShellResult, over_limit, unknown};
use crate::paths::WorkingDirectories;
use crate::rule::{PathAccess, ShellCheck, ShellMatchers, ShellRule, ShellStart};
use crate::syntax::{ItemRole, ScannedItem, ShellScript, parse};
use crate::variables::{ExpandedWord, KnownVariables, VARIABLE_STEPS};
use crate::windows::is_windows_path;
use crate::word::assigned_name;

/// Checks that a command line stays within a rule, whichever of its commands succeed or fail.
pub fn check(
    command: &str,
    start: ShellStart<'_>,
    rule: &ShellRule,
    matchers: &dyn ShellMatchers,
    edition: ShellEdition,
) -> Result<(), ShellObjection> {
    if [start.cwd, start.workspace].iter().flatten().any(|path| path.len() > limits::PATH_BYTES) {
        return Err(over_limit(limits::PATH_BYTES, "bytes in a path"));
    }
    let in_proportion = command.len().saturating_mul(limits::STEPS_PER_BYTE);
    let check = ShellCheck {
        rule,
        edition,
        steps_max: match edition {
            ShellEdition::First => limits::STEPS,
            ShellEdition::Second | ShellEdition::Fourth => {
                limits::STEPS.min(in_proportion.saturating_add(limits::BASE_STEPS))
            }
        },
        matchers,
        workspace: start.workspace,
        is_windows: start.cwd.or(start.workspace).is_some_and(is_windows_path),
        tokens: Cell::new(0),
        steps: Cell::new(0),
    };
    check.line(command, &[start.cwd.map(String::from)].into(), 0)
}

impl ShellCheck<'_> {
    pub(crate) fn line(
        &self,
        text: &str,
        directories: &WorkingDirectories,
        depth: usize,
    ) -> ShellResult {
        let script = &parse(text, depth, &self.tokens, self.rule.syntax())?;
        let start =
            ShellState { directories: directories.clone(), variables: KnownVariables::new() };
        ScriptWalk { check: self, script, depth }.all(&start)
    }
}

#[derive(Clone, Copy)]
struct ScriptWalk<'a> {
    check: &'a ShellCheck<'a>,
    script: &'a ShellScript<'a>,
    depth: usize,
}

impl<'a> ScriptWalk<'a> {
    fn all(self, before: &ShellState) -> ShellResult {
        let mut lists = self.script.tree.complete_commands.iter();
        lists.try_fold(before.clone(), |here, list| Ok(self.list(list, &here)?.either())).map(drop)
    }

    fn deeper(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }

    fn list(self, list: &ast::CompoundList, before: &ShellState) -> ShellResult<StatesAfter> {
        let mut after = StatesAfter::both(before.clone());
        for ast::CompoundListItem(chain, separator) in &list.0 {
            let here = after.either();
            after = self.chain(chain, &here)?;
            // Of `cd a && b &`, zsh runs only `b` in the background, and bash runs both there.
            if matches!(separator, ast::SeparatorOperator::Async) {
                after = StatesAfter::both(after.either().or(&here));
            }
        }
        Ok(after)
    }

    fn chain(self, chain: &ast::AndOrList, before: &ShellState) -> ShellResult<StatesAfter> {
        let mut after = self.pipeline(&chain.first, before)?;
        for link in &chain.additional {
            match link {
                ast::AndOr::And(pipeline) => {
                    let next = self.pipeline(pipeline, &after.success)?;
                    after.success = next.success;
                    after.failure.add(&next.failure);
                }
                ast::AndOr::Or(pipeline) => {
                    let next = self.pipeline(pipeline, &after.failure)?;
                    after.success.add(&next.success);
                    after.failure = next.failure;
                }
            }
        }
        Ok(after)
    }

    fn pipeline(self, pipeline: &ast::Pipeline, before: &ShellState) -> ShellResult<StatesAfter> {
        let (first, others) =
            pipeline.seq.split_first().ok_or_else(|| self.script.unsupported())?;
        let mut after = self.command(first, before, false)?;
        for command in others {
            // zsh runs the last command in the shell itself, and bash in a subshell.
            after = StatesAfter::both(self.command(command, before, true)?.either().or(before));
        }
        if pipeline.bang {
            // Shells differ in whether `!` inverts the status of a failed redirection.
            after = StatesAfter::both(after.either());
        }
        Ok(after)
    }

    fn command(
        self,
        command: &ast::Command,
        before: &ShellState,
        is_piped: bool,
    ) -> ShellResult<StatesAfter> {
        if before.directories.len() > limits::DIRECTORIES {
            return Err(over_limit(limits::DIRECTORIES, "possible working directories"));
        }
        self.check.spend(before.directories.iter().flatten().map(String::len).sum())?;
        self.check.spend(before.variables.len() * VARIABLE_STEPS)?;
        match command {
            ast::Command::Simple(simple) => self.simple(simple, before, is_piped),
            ast::Command::Compound(compound, redirections) => {
                let mut after = self.deeper().compound(compound, before)?;
                for redirection in redirections.iter().flat_map(|list| &list.0) {
                    self.item(self.target(redirection)?, before, false)?;
                }
                // A failed redirection skips the command.
                after.failure.add(before);
                Ok(after)
            }
            ast::Command::Function(_) | ast::Command::ExtendedTest(_) => {
                Err(self.script.unsupported())
            }
        }
    }

    fn compound(
        self,
        compound: &ast::CompoundCommand,
        before: &ShellState,
    ) -> ShellResult<StatesAfter> {
        match compound {
            ast::CompoundCommand::BraceGroup(group) => self.list(&group.list, before),
            ast::CompoundCommand::Subshell(subshell) => {
                self.list(&subshell.list, before)?;
                Ok(StatesAfter::both(before.clone()))
            }
            ast::CompoundCommand::IfClause(clause) => {
                let mut tested = self.list(&clause.condition, before)?;
                let mut ends = self.list(&clause.then, &tested.success)?.either();
                for branch in clause.elses.iter().flatten() {
                    tested = match &branch.condition {
                        Some(condition) => self.list(condition, &tested.failure)?,
                        None => StatesAfter::both(tested.failure),
                    };
                    ends.add(&self.list(&branch.body, &tested.success)?.either());
                }
                Ok(StatesAfter::both(ends.or(&tested.failure)))
            }
            ast::CompoundCommand::ForClause(clause) => self.for_loop(clause, before),
            ast::CompoundCommand::UntilClause(clause)
            | ast::CompoundCommand::WhileClause(clause) => {
                let round = |state: &ShellState| {
                    let tested = self.list(&clause.0, state)?.either();
                    Ok(self.list(&clause.1.list, &tested)?.either().or(&tested))
                };
                repeated(before, &round).map(StatesAfter::both)
            }
            ast::CompoundCommand::Arithmetic(_)
            | ast::CompoundCommand::ArithmeticForClause(_)
            | ast::CompoundCommand::CaseClause(_) => Err(self.script.unsupported()),
        }
    }

    /// Checks the body once for each word.
    fn for_loop(
        self,
        clause: &ast::ForClauseCommand,
        before: &ShellState,
    ) -> ShellResult<StatesAfter> {
        let name = self.script.item(&clause.variable_name)?.word().source;
        let mut state = before.clone();
        state.variables.remove(name);
        for value in clause.values.as_ref().ok_or_else(|| self.script.unsupported())? {
            let (_, value) = self.item(value, before, false)?;
            let round = |state: &ShellState| {
                let mut state = state.clone();
                self.check.set(name, Some(value.word()), &mut state.variables)?;
                Ok(self.list(&clause.body.list, &state)?.either())
            };
            state = repeated(&state, &round)?;
        }
        Ok(StatesAfter::both(state))
    }

    fn simple(
        self,
        command: &ast::SimpleCommand,
        before: &ShellState,
        is_piped: bool,
    ) -> ShellResult<StatesAfter> {
        let prefix = command.prefix.iter().flat_map(|it| &it.0).map(|it| self.part(it));
        let suffix = command.suffix.iter().flat_map(|it| &it.0).map(|it| self.part(it));
        let mut words = Vec::new();
        let mut inputs = Vec::new();
        let mut redirected = None;
        let mut state = before.clone();
        let mut local = None;
        for part in prefix.chain(command.word_or_name.iter().map(Ok)).chain(suffix) {
            let part = part?;
            let source = self.script.item(&part.value)?.word().source;
            let name = if words.is_empty() { assigned_name(source) } else { None };
            // Assignments see each other, but the command's own words do not see them.
            let seen = if name.is_some() { &state } else { before };
            let (role, word) = self.item(part, seen, name.is_some())?;
            match (role, name) {
                (ItemRole::Word, Some(name)) if self.check.is_local(name) => {
                    self.check.assign(word.word(), &mut state.variables)?;
                    local = Some(source);
                }
                (ItemRole::Word, Some(_)) => self.check.assignment(source)?,
                (ItemRole::Word, None) => words.push(word),
                (ItemRole::InputText, _) => inputs.push(Some(word)),
                (ItemRole::InputFile, _) => inputs.push(None),
                (ItemRole::OutputFile | ItemRole::Duplicate, _) => {}
            }
            if role != ItemRole::Word {
                redirected = Some(source);
            }
        }
        let is_blocklist = self.check.rule.is_blocklist();
        match (words.is_empty(), redirected, local) {
            // zsh runs `cat` or a pager.
            (true, Some(target), _) if !is_blocklist => {
                return Err(unknown(target, "is redirected without a command"));
            }
            (true, ..) => return Ok(StatesAfter::both(state)),
            // The command gets this variable in its environment.
            (false, _, Some(source)) if !is_blocklist => self.check.assignment(source)?,
            (false, ..) => {}
        }
        // zsh joins several inputs, and bash takes the last.
        let last_input = inputs.pop().flatten();
        let stdin = if inputs.is_empty() && !is_piped { last_input } else { None };
        let call = ExecutableCall {
            words: &Vec::from_iter(words.iter().map(ExpandedWord::word)),
            stdin: stdin.as_ref().map(ExpandedWord::word),
            directories: &before.directories,
            depth: self.depth,
        };
        self.check.run(call, state.or(before))
    }

    fn part(self, part: &ast::CommandPrefixOrSuffixItem) -> ShellResult<&ast::Word> {
        match part {
            ast::CommandPrefixOrSuffixItem::Word(word) => Ok(word),
            ast::CommandPrefixOrSuffixItem::IoRedirect(redirection) => self.target(redirection),
            ast::CommandPrefixOrSuffixItem::AssignmentWord(..)
            | ast::CommandPrefixOrSuffixItem::ProcessSubstitution(..) => {
                Err(self.script.unsupported())
            }
        }
    }

    fn target(self, redirection: &ast::IoRedirect) -> ShellResult<&ast::Word> {
        let ast::IoRedirect::File(None, _, ast::IoFileRedirectTarget::Filename(word)) = redirection
        else {
            return Err(self.script.unsupported());
        };
        Ok(word)
    }

    /// Checks what the shell itself does for a word: its substitutions, and its redirection.
    fn item(
        self,
        word: &ast::Word,
        here: &ShellState,
        has_name: bool,
    ) -> ShellResult<(ItemRole, ExpandedWord<'a>)> {
        let item: &'a ScannedItem<'a> = self.script.item(&word.value)?;
        for script in &item.substitutions {
            Self { script, ..self.deeper() }.all(here)?;
        }
        let is_assignment = has_name && item.role == ItemRole::Word;
        let word = self.check.expanded(item, &here.variables, is_assignment)?;
        let check = |access| self.check.redirection(word.word(), access, &here.directories);
        match item.role {
            ItemRole::InputFile => check(PathAccess::Read)?,
            ItemRole::OutputFile => check(PathAccess::Write)?,
            ItemRole::Word | ItemRole::InputText | ItemRole::Duplicate => {}
        }
        Ok((item.role, word))
    }
}

/// The state after any number of rounds. A second round covers all further ones, because whatever
/// the first has changed is unknown in it.
fn repeated(
    before: &ShellState,
    round: &dyn Fn(&ShellState) -> ShellResult<ShellState>,
) -> ShellResult<ShellState> {
    let mut again = round(before)?.or(before);
    if again == *before {
        return Ok(again);
    }
    if again.directories != before.directories {
        again.directories.insert(None);
    }
    Ok(round(&again)?.or(&again))
}
