//! Visits every simple command of a syntax tree, and tracks the directories in which it may run.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;

use brush_parser::ast;

use crate::edition::ShellEdition;
use crate::invocation::ExecutableCall;
use crate::limits;
use crate::objection::{ShellObjection, ShellResult, over_limit, unknown};
use crate::paths::WorkingDirectories;
use crate::rule::{PathAccess, ShellCheck, ShellMatchers, ShellRule, ShellStart};
use crate::syntax::{ItemRole, ScannedItem, ShellScript, parse};
use crate::word::{ShellWord, assigned_name, joined};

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
            ShellEdition::Second => {
                limits::STEPS.min(in_proportion.saturating_add(limits::BASE_STEPS))
            }
        },
        matchers,
        workspace: start.workspace,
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
        let script = &parse(text, depth, &self.tokens)?;
        ScriptWalk { check: self, script, depth }.all(directories)
    }
}

/// The possible working directories after a command, by its exit status.
struct DirectoriesAfter {
    success: WorkingDirectories,
    failure: WorkingDirectories,
}

impl DirectoriesAfter {
    fn both(directories: WorkingDirectories) -> Self {
        Self { success: directories.clone(), failure: directories }
    }

    fn either(mut self) -> WorkingDirectories {
        self.success.extend(self.failure);
        self.success
    }
}

#[derive(Clone, Copy)]
struct ScriptWalk<'a> {
    check: &'a ShellCheck<'a>,
    script: &'a ShellScript<'a>,
    depth: usize,
}

impl<'a> ScriptWalk<'a> {
    fn all(self, before: &WorkingDirectories) -> ShellResult {
        let mut lists = self.script.tree.complete_commands.iter();
        lists.try_fold(before.clone(), |here, list| Ok(self.list(list, &here)?.either())).map(drop)
    }

    fn deeper(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }

    fn list(
        self,
        list: &ast::CompoundList,
        before: &WorkingDirectories,
    ) -> ShellResult<DirectoriesAfter> {
        let mut after = DirectoriesAfter::both(before.clone());
        for ast::CompoundListItem(chain, separator) in &list.0 {
            let here = after.either();
            after = self.chain(chain, &here)?;
            // Of `cd a && b &`, zsh runs only `b` in the background, and bash runs both there.
            if matches!(separator, ast::SeparatorOperator::Async) {
                after = DirectoriesAfter::both(&after.either() | &here);
            }
        }
        Ok(after)
    }

    fn chain(
        self,
        chain: &ast::AndOrList,
        before: &WorkingDirectories,
    ) -> ShellResult<DirectoriesAfter> {
        let mut after = self.pipeline(&chain.first, before)?;
        for link in &chain.additional {
            match link {
                ast::AndOr::And(pipeline) => {
                    let next = self.pipeline(pipeline, &after.success)?;
                    after.success = next.success;
                    after.failure.extend(next.failure);
                }
                ast::AndOr::Or(pipeline) => {
                    let next = self.pipeline(pipeline, &after.failure)?;
                    after.success.extend(next.success);
                    after.failure = next.failure;
                }
            }
        }
        Ok(after)
    }

    fn pipeline(
        self,
        pipeline: &ast::Pipeline,
        before: &WorkingDirectories,
    ) -> ShellResult<DirectoriesAfter> {
        let (first, others) =
            pipeline.seq.split_first().ok_or_else(|| self.script.unsupported())?;
        let mut after = self.command(first, before, false)?;
        for command in others {
            // zsh runs the last command in the shell itself, and bash in a subshell.
            after = DirectoriesAfter::both(&self.command(command, before, true)?.either() | before);
        }
        if pipeline.bang {
            // Shells differ in whether `!` inverts the status of a failed redirection.
            after = DirectoriesAfter::both(after.either());
        }
        Ok(after)
    }

    fn command(
        self,
        command: &ast::Command,
        before: &WorkingDirectories,
        is_piped: bool,
    ) -> ShellResult<DirectoriesAfter> {
        if before.len() > limits::DIRECTORIES {
            return Err(over_limit(limits::DIRECTORIES, "possible working directories"));
        }
        self.check.spend(before.iter().flatten().map(String::len).sum())?;
        match command {
            ast::Command::Simple(simple) => self.simple(simple, before, is_piped),
            ast::Command::Compound(compound, redirections) => {
                let mut after = self.deeper().compound(compound, before)?;
                for redirection in redirections.iter().flat_map(|list| &list.0) {
                    self.item(self.target(redirection)?, before)?;
                }
                // A failed redirection skips the command.
                after.failure.extend(before.iter().cloned());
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
        before: &WorkingDirectories,
    ) -> ShellResult<DirectoriesAfter> {
        match compound {
            ast::CompoundCommand::BraceGroup(group) => self.list(&group.list, before),
            ast::CompoundCommand::Subshell(subshell) => {
                self.list(&subshell.list, before)?;
                Ok(DirectoriesAfter::both(before.clone()))
            }
            ast::CompoundCommand::IfClause(clause) => {
                let mut tested = self.list(&clause.condition, before)?;
                let mut ends = self.list(&clause.then, &tested.success)?.either();
                for branch in clause.elses.iter().flatten() {
                    tested = match &branch.condition {
                        Some(condition) => self.list(condition, &tested.failure)?,
                        None => DirectoriesAfter::both(tested.failure),
                    };
                    ends.extend(self.list(&branch.body, &tested.success)?.either());
                }
                Ok(DirectoriesAfter::both(&ends | &tested.failure))
            }
            ast::CompoundCommand::Arithmetic(_)
            | ast::CompoundCommand::ArithmeticForClause(_)
            | ast::CompoundCommand::CaseClause(_)
            | ast::CompoundCommand::ForClause(_)
            | ast::CompoundCommand::UntilClause(_)
            | ast::CompoundCommand::WhileClause(_) => Err(self.script.unsupported()),
        }
    }

    fn simple(
        self,
        command: &ast::SimpleCommand,
        before: &WorkingDirectories,
        is_piped: bool,
    ) -> ShellResult<DirectoriesAfter> {
        let prefix = command.prefix.iter().flat_map(|it| &it.0).map(|it| self.part(it));
        let suffix = command.suffix.iter().flat_map(|it| &it.0).map(|it| self.part(it));
        let (mut words, mut inputs, mut redirected) = (Vec::new(), Vec::new(), None);
        for part in prefix.chain(command.word_or_name.iter().map(Ok)).chain(suffix) {
            let item = self.item(part?, before)?;
            let word = item.word();
            match item.role {
                ItemRole::Word if words.is_empty() && assigned_name(word.source).is_some() => {
                    self.check.assignment(word.source)?;
                }
                ItemRole::Word => words.push(word),
                ItemRole::InputText => inputs.push(Some(word)),
                ItemRole::InputFile => inputs.push(None),
                ItemRole::OutputFile | ItemRole::Duplicate => {}
            }
            if item.role != ItemRole::Word {
                redirected = Some(word.source);
            }
        }
        let mut after = DirectoriesAfter::both(before.clone());
        match (words.first(), redirected) {
            (None, None) => {}
            // zsh runs `cat` or a pager.
            (None, Some(target)) => return Err(unknown(target, "is redirected without a command")),
            (Some(word), _) if word.is_literal() && word.text == "cd" => {
                after.success = self.check.enter(cd_target(&words)?, before)?;
            }
            (Some(_), _) => {
                // zsh joins several inputs, and bash takes the last.
                let stdin = inputs.pop().flatten().filter(|_| inputs.is_empty() && !is_piped);
                self.check.call(ExecutableCall {
                    words: &words,
                    stdin,
                    directories: before,
                    depth: self.depth,
                })?;
            }
        }
        Ok(after)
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
    fn item(self, word: &ast::Word, here: &WorkingDirectories) -> ShellResult<&'a ScannedItem<'a>> {
        let item = self.script.item(word)?;
        for script in &item.substitutions {
            Self { script, ..self.deeper() }.all(here)?;
        }
        match item.role {
            ItemRole::InputFile => self.check.redirection(item.word(), PathAccess::Read, here)?,
            ItemRole::OutputFile => self.check.redirection(item.word(), PathAccess::Write, here)?,
            ItemRole::Word | ItemRole::InputText | ItemRole::Duplicate => {}
        }
        Ok(item)
    }
}

/// Other forms go to the home directory or to an earlier one.
fn cd_target<'a>(words: &[ShellWord<'a>]) -> ShellResult<ShellWord<'a>> {
    match words {
        [_, target] if !target.text.starts_with(['-', '+']) => Ok(*target),
        _ => Err(unknown(&joined(words), "goes to an unknown directory")),
    }
}
