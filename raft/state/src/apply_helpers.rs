//! Shared helpers for commands that are applied in several steps.

use crate::cluster::genesis::too_large;
use crate::effects::CommandResult;

/// A command's result. `Err` means that the command changed nothing.
pub(crate) type CommandStepResult = Result<CommandResult, CommandResult>;

/// The result of a change to something that has no revision.
pub(crate) const DONE: CommandResult = CommandResult::Put { revision: 0, changed: true };

/// An approver's decision, with its reason.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ApproverRuling<'a> {
    Approve(Option<&'a str>),
    Reject(&'a str),
}

impl<'a> ApproverRuling<'a> {
    /// Converts the form that older commands use, in which a reason means a rejection.
    pub(crate) fn of(refusal: Option<&'a str>) -> Self {
        refusal.map_or(Self::Approve(None), Self::Reject)
    }

    pub(crate) const fn approves(self) -> bool {
        matches!(self, Self::Approve(_))
    }

    pub(crate) const fn reason(self) -> Option<&'a str> {
        match self {
            Self::Approve(reason) => reason,
            Self::Reject(reason) => Some(reason),
        }
    }
}

pub(crate) fn within(what: &'static str, size: usize, limit: usize) -> Result<(), CommandResult> {
    too_large(what, size, limit).map_err(CommandResult::Rejected)
}

/// Turns any result but `Put` and `Recorded` into `Err`, so that `?` stops at a failed step.
pub(crate) fn applied(result: CommandResult) -> CommandStepResult {
    if matches!(result, CommandResult::Put { .. } | CommandResult::Recorded { .. }) {
        Ok(result)
    } else {
        Err(result)
    }
}
