//! What a command line is checked against.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;

use crate::blocked::BlockedCommand;
use crate::edition::ShellEdition;
use crate::names::NameList;
use crate::objection::{ShellResult, over_limit};
use crate::synopsis::Synopsis;
use crate::syntax::ShellSyntax;

/// The commands, variables and names of a rule. [`ShellMatchers`] has the rest.
#[derive(Debug, Default)]
pub struct ShellRule {
    /// Every simple command must match one of these.
    pub commands: Vec<Synopsis>,
    /// In place of `commands`: no simple command may match one of these.
    pub blocked: Vec<BlockedCommand>,
    /// With `blocked`: programs, each with flags that are known to take a value or none.
    pub flags: Vec<Synopsis>,
    /// Whether local variables, `~` and loops are followed.
    pub expands: bool,
    /// The variables that may be assigned.
    pub variables: BTreeSet<String>,
    /// Names that may be neither read nor written.
    pub exclude: NameList,
    /// Names that may not be written.
    pub read_only: NameList,
}

impl ShellRule {
    /// Whether the rule allows what it does not list.
    pub const fn is_blocklist(&self) -> bool {
        !self.blocked.is_empty()
    }

    pub(crate) const fn syntax(&self) -> ShellSyntax {
        match (self.is_blocklist(), self.expands) {
            (true, _) => ShellSyntax::Bash,
            (false, true) => ShellSyntax::WithVariables,
            (false, false) => ShellSyntax::Literal,
        }
    }
}

/// What a command does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathAccess {
    Read,
    Write,
}

/// The directories and patterns of a rule, which the caller matches.
pub trait ShellMatchers {
    /// Whether the path is in an allowed directory. It is absolute or relative to the workspace,
    /// and may contain `..`.
    fn allows(&self, access: PathAccess, path: &str) -> bool;

    /// Whether the pattern with this name matches, or `None` if that cannot be decided.
    fn matches(&self, pattern: &str, text: &str) -> Option<bool>;

    /// The steps that matching a text of this length takes.
    fn steps(&self, _pattern: &str, bytes: usize) -> usize {
        bytes
    }
}

/// Where a command line starts. Both paths are absolute, or both are `.`.
#[derive(Clone, Copy, Debug)]
pub struct ShellStart<'a> {
    /// Without it, relative paths are indeterminate.
    pub cwd: Option<&'a str>,
    /// Without it, the rule's relative directories match nothing.
    pub workspace: Option<&'a str>,
}

/// One check of a command line.
pub(crate) struct ShellCheck<'a> {
    pub(crate) rule: &'a ShellRule,
    pub(crate) edition: ShellEdition,
    pub(crate) matchers: &'a dyn ShellMatchers,
    pub(crate) workspace: Option<&'a str>,
    /// Whether the shell is Git Bash.
    pub(crate) is_windows: bool,
    pub(crate) tokens: Cell<usize>,
    pub(crate) steps: Cell<usize>,
    pub(crate) steps_max: usize,
}

impl ShellCheck<'_> {
    pub(crate) fn spend(&self, steps: usize) -> ShellResult {
        self.steps.set(self.steps.get().saturating_add(steps));
        match self.steps.get() > self.steps_max {
            true => Err(over_limit(self.steps_max, "steps")),
            false => Ok(()),
        }
    }
}
