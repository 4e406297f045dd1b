//! Applies a change set as a whole or not at all.

use alloc::string::ToString as _;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe;
use crate::audit::entry::{BatchProposer, Entry};
use crate::catalog::rules::{ApprovalClass, NamedUser};
use crate::catalog::wire::postpone;
use crate::catalog::{ApprovalChange, StateChange};
use crate::command::{ANNOTATIONS, ChangeSet, Command, ProposedChange, STALE_CHANGES};
use crate::effects::{CommandResult, Rejection};
use crate::users::names::may_be_same_user;
use crate::{State, limits};

/// A placeholder: no command of a change set uses its proposer.
pub(crate) const NO_PROPOSER: BatchProposer = BatchProposer { node: 0, boot: 0 };

/// Whether a change of the set applies to the holder of this name.
pub(crate) fn names_user(set: &ChangeSet, user: &str, version: u16) -> bool {
    let is_theirs = |command: &Command| match StateChange::of(command).rules().consequences().user {
        Some(NamedUser::Beneficiary(name)) => may_be_same_user(name, user),
        // Members of an earlier version keep the changes that only select the user.
        Some(NamedUser::Selected(name)) => version >= STALE_CHANGES && may_be_same_user(name, user),
        None => false,
    };
    set.commands().is_ok_and(|commands| commands.iter().any(is_theirs))
}

impl State {
    /// Whether this is an administrator's change that neither contains nor approves other changes.
    fn fits_in_a_set(&self, command: &Command) -> bool {
        let change = StateChange::of(command);
        if let StateChange::Approval(ApprovalChange::Propose { change, .. }) = change {
            return matches!(change, ProposedChange::Policy(_) | ProposedChange::Setting(..));
        }
        change.rules().approval(self) != ApprovalClass::Routine
    }

    /// The set's commands, if it is within its limits.
    pub(crate) fn checked_commands(&self, set: &ChangeSet) -> Result<Vec<Command>, CommandResult> {
        within("actor", set.actor.len(), limits::NAME_BYTES)?;
        within("title", set.title.len(), limits::TITLE_BYTES)?;
        within("changes", set.commands.len(), limits::SET_COMMANDS)?;
        let bytes = set.commands.iter().map(Vec::len).sum();
        within("bytes of changes", bytes, limits::SET_BYTES)?;
        if let Some(plan) = &set.plan {
            within("source", plan.source.len(), limits::REASON_BYTES)?;
        }
        // A command that an older member cannot decode has the same result on every member.
        let fits = |one: &Command| one.version() <= self.version() && self.fits_in_a_set(one);
        let commands = set.commands().ok().filter(|all| all.iter().all(fits));
        commands.ok_or(CommandResult::Rejected(Rejection::ChangeSet))
    }

    /// `waited_us` is the time since the set was proposed.
    pub(crate) fn apply_set(
        &mut self,
        entry: &mut Entry,
        set: &ChangeSet,
        team: Option<&str>,
        waited_us: u64,
    ) -> CommandStepResult {
        let commands = self.checked_commands(set)?;
        let objects = commands.iter().filter_map(|command| self.managed_key(command)).collect();
        // A single command changes nothing unless it succeeds.
        let saved = (commands.len() > 1).then(|| (self.clone(), entry.clone()));
        for mut command in commands {
            postpone(&mut command, waited_us);
            entry.applies_files = set.plan.is_some();
            let result = self.apply_step(entry, team, command);
            entry.applies_files = false;
            if let Err(failure) = result {
                if let Some(saved) = saved {
                    (*self, *entry) = saved;
                }
                return Err(failure);
            }
        }
        if let Some(plan) = &set.plan {
            if self.version() >= ANNOTATIONS {
                self.note_managed(entry, &objects, &plan.source);
            }
            let changes = describe::single("changes", set.commands.len().to_string());
            let fields = (Vec::new(), changes);
            let event = AdminEvent {
                actor: &set.actor,
                action: AdminAction::Apply,
                target: "configuration",
                name: &plan.source,
            };
            self.described_record(entry, event, &fields);
        }
        self.void_outdated_requests(entry);
        Ok(DONE)
    }

    pub(super) fn apply_step(
        &mut self,
        entry: &mut Entry,
        team: Option<&str>,
        command: Command,
    ) -> CommandStepResult {
        if let StateChange::Approval(ApprovalChange::Propose { change, .. }) =
            StateChange::of(&command)
        {
            self.check_enough_approvers(change)?;
            return self.make_change(entry, change.clone(), team, 0);
        }
        match team {
            Some(team) => self.run_for_team(entry, NO_PROPOSER, team, command),
            None => applied(self.command(entry, NO_PROPOSER, command)),
        }
    }
}
