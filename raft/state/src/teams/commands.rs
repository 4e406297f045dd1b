//! Checks and applies the commands that are sent on behalf of a team.

use alloc::string::String;
use alloc::vec::Vec;

use super::check::{TeamCheck, allowed_if};
use crate::apply_helpers::{CommandStepResult, DONE, applied};
use crate::audit::entry::{BatchProposer, Entry};
use crate::catalog::{ApprovalChange, GrantChange, StateChange};
use crate::command::{Command, PartCommand, ProposedChange};
use crate::errors::TeamFault;
use crate::rows::console::TeamOrigin;
use crate::{ApprovalFailure, CommandResult, Grant, Rejection, State, codec};

impl State {
    /// Checks that a team may send these commands as one change. Returns whether a central
    /// administrator must approve it.
    pub fn check_team_commands(&self, team: &str, commands: &[Command]) -> Result<bool, TeamFault> {
        allowed_if(self.teams.contains(team))?;
        let mut check = TeamCheck::new(self, team);
        for command in commands {
            StateChange::of(command).rules().team_scope(&mut check)?;
        }
        Ok(check.needs_central)
    }

    pub(crate) fn check_team_change(
        &self,
        team: &str,
        change: &ProposedChange,
    ) -> Result<bool, CommandResult> {
        let commands = match change {
            ProposedChange::Policy(put) => Vec::from([Command::PolicyPut(put.clone())]),
            ProposedChange::Set(set) => set.commands().or(Err(Rejection::ChangeSet))?,
            ProposedChange::Setting(..)
            | ProposedChange::Action(..)
            | ProposedChange::Access(_) => {
                return Err(TeamFault::Central.into());
            }
        };
        Ok(self.check_team_commands(team, &commands)?)
    }

    /// The team whose queue has this request for a call, a change or access.
    #[must_use]
    pub fn team_of_request(&self, id: &str) -> Option<&str> {
        if let Some(request) = self.requests.get(id) {
            return self.teams.team_of_server(self.grants.get(&request.grant)?.server);
        }
        let request = self.changes.get(id)?;
        if let ProposedChange::Access(access) = &request.change {
            return self.teams.team_of_server(access.server);
        }
        request.team.as_ref().map(|origin| &*origin.team)
    }

    /// The parts of a grant that are for the team's servers.
    pub(crate) fn team_parts<'s>(
        &'s self,
        grant: &'s Grant,
        team: &'s str,
    ) -> impl Iterator<Item = &'s Grant> {
        let parts = self.parts_of(grant).map(|(_, part)| part);
        let parts = parts.filter(|part| grant.has_token() || part.id == grant.id);
        parts.filter(move |part| self.teams.team_of_server(part.server) == Some(team))
    }

    pub(super) fn on_behalf(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        team: String,
        is_central: bool,
        command: &[u8],
    ) -> CommandStepResult {
        let command = codec::decode::<Command>(command).ok();
        let command = command.filter(|command| command.version() <= self.version());
        let command = command.ok_or(Rejection::ChangeSet)?;
        let change = StateChange::of(&command);
        if let StateChange::Approval(ApprovalChange::Propose { id, change, kind, read }) = change {
            let needs_central = self.check_team_change(&team, change)? && !is_central;
            let origin = Some(TeamOrigin { team, needs_central });
            return self.propose(entry, id.into(), change.clone(), origin, kind, read);
        }
        let needs_central = self.check_team_commands(&team, core::slice::from_ref(&command))?;
        if (needs_central && !is_central) || self.lacks_approval(change) {
            return Err(CommandResult::NotDecided(ApprovalFailure::Alone));
        }
        let result = self.run_for_team(entry, by, &team, command);
        self.void_outdated_requests(entry);
        result
    }

    /// Applies a command that has passed the check, and gives the team what it creates.
    pub(crate) fn run_for_team(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        team: &str,
        command: Command,
    ) -> CommandStepResult {
        let change = StateChange::of(&command);
        // A team can revoke only its own parts of a shared grant.
        if let StateChange::Grant(GrantChange::Revoke { actor, grant: id }) = change
            && let Some(grant) = self.grants.get(&id)
            && self.team_of_grant(grant) != Some(team)
        {
            let servers = Vec::from_iter(self.team_parts(grant, team).map(|part| part.server));
            for server in servers {
                let remove = PartCommand::Remove { actor: actor.into(), grant: id, server };
                applied(self.part_command(entry, remove))?;
            }
            return Ok(DONE);
        }
        let mut check = TeamCheck::new(self, team);
        // Only the claim counts here. Without the earlier commands of its set, a command may not
        // pass.
        change.rules().team_scope(&mut check).unwrap_or_default();
        let created = check.claimed.filter(|(_, object)| self.object_name(object).is_none());
        let result = applied(self.command(entry, by, command))?;
        if let Some((actor, object)) = created {
            self.set_team(entry, &actor, object, Some(team));
        }
        Ok(result)
    }
}
