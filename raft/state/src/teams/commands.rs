//! Decides which commands a team may send. A command is central unless this file allows it, so a
//! new command is closed to teams by default.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply_helpers::{CommandStepResult, DONE, applied};
use crate::audit::entry::BatchProposer;
use crate::audit::entry::Entry;
use crate::command::{
    AdminCommand, Command, ConsoleCommand, GrantId, GrantPut, KnownCommand, LockCommand,
    PartCommand, PolicyPut, ProposedChange, ReviewedAccess, SenderCommand, ServerId, ServerPut,
    ShadowCommand, TeamCommand, TeamObject, TicketHolder, ToolCommand, VaultCommand,
};
use crate::errors::TeamFault;
use crate::rows::console::TeamOrigin;
use crate::{ApprovalFailure, CommandResult, Grant, Rejection, State, codec};

/// Whether a team may give this name to a new object. With a namespace of its own, it can neither
/// take another's name nor learn that one exists.
#[must_use]
pub fn is_name_of_team(team: &str, name: &str) -> bool {
    name.strip_prefix(team).is_some_and(|rest| rest.starts_with('.'))
}

/// Checks the commands of one change in order, so that each can use what the earlier ones create.
struct TeamCheck<'a> {
    state: &'a State,
    team: &'a str,
    created: BTreeSet<TeamObject>,
    /// The new grants, and whether each has an owner.
    new_grants: BTreeMap<GrantId, bool>,
    needs_central: bool,
}

type TeamCheckResult = Result<(), TeamFault>;

const fn allowed_if(is_allowed: bool) -> TeamCheckResult {
    if is_allowed { Ok(()) } else { Err(TeamFault::Central) }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "a new command is central")]
impl TeamCheck<'_> {
    fn command(&mut self, command: &Command) -> TeamCheckResult {
        match command {
            Command::ServerPut(put) => self.server_put(put),
            Command::ServerRemove { server, .. } => {
                // The team's auditors would no longer see the server's calls.
                self.needs_central = true;
                self.server(*server)
            }
            Command::ProcessRestart { server, .. } => self.server(*server),
            Command::PolicyPut(put) => self.policy_put(put),
            Command::PolicyRemove { name, .. } => self.policy(name),
            Command::Shadow(inner) => {
                let (ShadowCommand::Put { name, .. } | ShadowCommand::Remove { name, .. }) =
                    &**inner;
                self.policy(name)
            }
            Command::GrantPut(put) => self.grant_put(put),
            Command::GrantRevoke { grant, .. } => allowed_if(self.has_part_of(grant)),
            Command::GrantRotate(rotate) => self.whole_grant(&rotate.grant),
            Command::Parts(inner) => self.parts(inner),
            Command::Sender(inner) => match &**inner {
                SenderCommand::Bind { grant, .. } => self.whole_grant(grant),
                _ => Err(TeamFault::Central),
            },
            Command::Vault(VaultCommand::CredentialPut(put)) if put.owner.is_none() => {
                self.put(TeamObject::Credential(put.name.clone()), &put.name)
            }
            Command::Vault(VaultCommand::CredentialRemove { name, owner: None, .. }) => {
                self.own(&TeamObject::Credential(name.clone()))
            }
            Command::Lock(inner) => self.lock(inner),
            Command::Known(inner) => self.known(inner),
            Command::Tools(inner) => self.tools(inner),
            Command::Admin(inner) => match &**inner {
                AdminCommand::ToolsPin { server, .. } | AdminCommand::ToolReject { server, .. } => {
                    self.server(*server)
                }
                AdminCommand::Approve { request, .. } => self.request(request),
                _ => Err(TeamFault::Central),
            },
            Command::Console(inner) => self.console(inner),
            Command::Team(inner) => allowed_if(
                matches!(&**inner, TeamCommand::SsoRulesPut { team, .. } if team == self.team),
            ),
            Command::Access { .. } => Ok(()),
            Command::ReviewDecide(decision) => {
                self.name(&decision.review)?;
                allowed_if(match &decision.access {
                    ReviewedAccess::Grant(id) => self.has_part_of(id),
                    ReviewedAccess::SsoRule { policy: Some(name), .. } => self.policy(name).is_ok(),
                    _ => false,
                })
            }
            Command::ReviewTotals(summary) => self.name(&summary.review),
            _ => Err(TeamFault::Central),
        }
    }

    fn console(&mut self, command: &ConsoleCommand) -> TeamCheckResult {
        match command {
            ConsoleCommand::Propose(_, ProposedChange::Policy(put), _) => self.policy_put(put),
            ConsoleCommand::Decide { request, .. } => self.request(request),
            // The owner of a grant collects its token through SSO, and never by a link.
            ConsoleCommand::TicketPut(ticket) => {
                allowed_if(matches!(&ticket.holder, TicketHolder::Grant(id)
                    if self.new_grants.get(id) == Some(&false)))
            }
            _ => Err(TeamFault::Central),
        }
    }

    fn tools(&mut self, command: &ToolCommand) -> TeamCheckResult {
        match command {
            ToolCommand::ServerPut(put, _) => self.server_put(put),
            ToolCommand::Accept { server, .. } | ToolCommand::AcceptDefinitions { server, .. } => {
                self.server(*server)
            }
            ToolCommand::Decide { request, .. } | ToolCommand::Reject { request, .. } => {
                self.request(request)
            }
            _ => Err(TeamFault::Central),
        }
    }

    fn known(&self, command: &KnownCommand) -> TeamCheckResult {
        let set = |name: &str| allowed_if(is_set_of_team(self.team, name));
        match command {
            KnownCommand::Add { values, .. } => set(&values.set),
            KnownCommand::Remove { set: name, .. } => set(name),
            KnownCommand::Decide(review) => {
                review.remember.iter().try_for_each(|values| set(&values.set))?;
                self.request(&review.request)
            }
            _ => Err(TeamFault::Central),
        }
    }

    fn parts(&self, command: &PartCommand) -> TeamCheckResult {
        match command {
            PartCommand::Add { grant, part, .. } => {
                self.server(part.server)?;
                part.policy.iter().try_for_each(|name| self.policy(name))?;
                self.whole_grant(grant)
            }
            PartCommand::Remove { server, .. } => self.server(*server),
            PartCommand::SsoServers { .. } => Err(TeamFault::Central),
        }
    }

    fn lock(&mut self, command: &LockCommand) -> TeamCheckResult {
        match command {
            LockCommand::Add { terms, .. } => {
                let is_own = terms.target.server.is_some_and(|id| self.server(id).is_ok());
                is_own.then_some(()).ok_or(TeamFault::LockServer)
            }
            LockCommand::SetEnd { id, .. } | LockCommand::Remove { id, .. } => {
                self.own(&TeamObject::Lock(*id))
            }
            LockCommand::BreakGlass { .. } => Err(TeamFault::Central),
        }
    }
}

impl TeamCheck<'_> {
    fn own(&self, object: &TeamObject) -> TeamCheckResult {
        allowed_if(self.state.team_of(object) == Some(self.team) || self.created.contains(object))
    }

    fn server(&self, id: ServerId) -> TeamCheckResult {
        self.own(&TeamObject::Server(id))
    }

    fn policy(&self, name: &str) -> TeamCheckResult {
        self.own(&TeamObject::Policy(name.into()))
    }

    fn name(&self, name: &str) -> TeamCheckResult {
        is_name_of_team(self.team, name).then_some(()).ok_or(TeamFault::Name)
    }

    /// Changes one of the team's objects, or creates one.
    fn put(&mut self, object: TeamObject, name: &str) -> TeamCheckResult {
        if self.own(&object).is_ok() {
            return Ok(());
        }
        self.name(name)?;
        allowed_if(self.state.object_name(&object).is_none())?;
        self.created.insert(object);
        Ok(())
    }

    /// A server's definition can run commands and read any secret.
    fn server_put(&mut self, put: &ServerPut) -> TeamCheckResult {
        self.needs_central = true;
        self.put(TeamObject::Server(put.server), &put.name)?;
        let keeps_name = self.state.server(&put.server).is_some_and(|it| it.name == put.name);
        if keeps_name { Ok(()) } else { self.name(&put.name) }
    }

    fn policy_put(&mut self, put: &PolicyPut) -> TeamCheckResult {
        self.put(TeamObject::Policy(put.name.clone()), &put.name)
    }

    fn has_part_of(&self, id: &GrantId) -> bool {
        self.state.grant(id).is_some_and(|it| self.state.team_parts(it, self.team).next().is_some())
    }

    /// A token, its binding and its expiry count for all of a grant's servers.
    fn whole_grant(&self, id: &GrantId) -> TeamCheckResult {
        let grant = self.state.grant(id).filter(|it| it.has_token());
        let team = grant.and_then(|grant| self.state.team_of_grant(grant));
        if team == Some(self.team) || self.new_grants.contains_key(id) {
            return Ok(());
        }
        Err(if self.has_part_of(id) { TeamFault::SharedGrant } else { TeamFault::Central })
    }

    fn grant_put(&mut self, put: &GrantPut) -> TeamCheckResult {
        let old = self.state.grant(&put.grant);
        let new_policy =
            put.policy.as_ref().filter(|_| old.is_none_or(|it| it.policy != put.policy));
        new_policy.map_or(Ok(()), |name| self.policy(name))?;
        let Some(old) = old else {
            self.name(&put.label)?;
            allowed_if(put.token.issuer().is_none())?;
            if put.server != ServerId::ALL {
                self.server(put.server)?;
            }
            // Each grant without an owner counts alone against a guardrail's limits.
            self.needs_central |= put.owner.is_none();
            self.new_grants.insert(put.grant, put.owner.is_some());
            return Ok(());
        };
        allowed_if(
            (&old.label, &old.owner) == (&put.label, &put.owner)
                && (old.server, old.token) == (put.server, put.token),
        )?;
        if (old.not_before, old.expires) == (put.not_before, put.expires) {
            self.server(old.server).or_else(|_| self.whole_grant(&old.id))
        } else {
            self.whole_grant(&old.id)
        }
    }

    fn request(&self, id: &str) -> TeamCheckResult {
        allowed_if(self.state.team_of_request(id) == Some(self.team))
    }
}

/// Whether a stored set belongs to this team.
pub(super) fn is_set_of_team(team: &str, set: &str) -> bool {
    set.strip_prefix(team).is_some_and(|rest| rest.starts_with(':'))
}

impl State {
    /// Checks that a team may send these commands as one change. Returns whether a central
    /// administrator must approve it.
    pub fn check_team_commands(&self, team: &str, commands: &[Command]) -> Result<bool, TeamFault> {
        allowed_if(self.has_team(team))?;
        let mut check = TeamCheck {
            state: self,
            team,
            created: BTreeSet::new(),
            new_grants: BTreeMap::new(),
            needs_central: false,
        };
        commands.iter().try_for_each(|command| check.command(command))?;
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
        if let Some(request) = self.request(id) {
            return self.team_of_server(self.grant(&request.grant)?.server);
        }
        let request = self.console.changes.get(id)?;
        if let ProposedChange::Access(access) = &request.change {
            return self.team_of_server(access.server);
        }
        request.team.as_ref().map(|origin| &*origin.team)
    }

    /// The parts of a grant that are for the team's servers.
    fn team_parts<'s>(
        &'s self,
        grant: &'s Grant,
        team: &'s str,
    ) -> impl Iterator<Item = &'s Grant> {
        let parts = self.parts_of(grant).map(|(_, part)| part);
        let parts = parts.filter(|part| grant.has_token() || part.id == grant.id);
        parts.filter(move |part| self.team_of_server(part.server) == Some(team))
    }

    pub(super) fn on_behalf(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        (team, is_central): (String, bool),
        command: &[u8],
    ) -> CommandStepResult {
        let command = codec::decode::<Command>(command).ok();
        let command = command.filter(|it| it.version() <= self.version());
        let command = command.ok_or(Rejection::ChangeSet)?;
        if let Command::Console(inner) = &command
            && let ConsoleCommand::Propose(id, change, kind) = &**inner
        {
            let needs_central = self.check_team_change(&team, change)? && !is_central;
            let origin = Some(TeamOrigin { team, needs_central });
            return self.propose(entry, id.clone(), (change.clone(), origin), *kind);
        }
        let needs_central = self.check_team_commands(&team, core::slice::from_ref(&command))?;
        if (needs_central && !is_central) || self.lacks_approval(&command) {
            return Err(CommandResult::NotDecided(ApprovalFailure::Alone));
        }
        let result = self.run_for_team(entry, by, &team, command);
        self.void_outdated_requests(entry, None);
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
        if let Command::GrantRevoke { actor, grant, .. } = &command
            && let Some(grant) = self.grant(grant)
            && self.team_of_grant(grant) != Some(team)
        {
            let servers = Vec::from_iter(self.team_parts(grant, team).map(|part| part.server));
            let (actor, grant) = (actor.clone(), grant.id);
            for server in servers {
                let remove = PartCommand::Remove { actor: actor.clone(), grant, server };
                applied(self.part_command(entry, remove))?;
            }
            return Ok(DONE);
        }
        let created = created_by(&command).filter(|(_, object)| self.object_name(object).is_none());
        let result = applied(self.command(entry, by, command))?;
        if let Some((actor, object)) = created {
            self.set_team(entry, &actor, object, Some(team));
        }
        Ok(result)
    }
}

/// The object that a command may create, and the command's actor.
fn created_by(command: &Command) -> Option<(String, TeamObject)> {
    let (actor, object) = if let Command::ServerPut(put) = command {
        (&put.actor, TeamObject::Server(put.server))
    } else if let Command::Tools(inner) = command
        && let ToolCommand::ServerPut(put, _) = &**inner
    {
        (&put.actor, TeamObject::Server(put.server))
    } else if let Command::PolicyPut(put) = command {
        (&put.actor, TeamObject::Policy(put.name.clone()))
    } else if let Command::Vault(VaultCommand::CredentialPut(put)) = command {
        (&put.actor, TeamObject::Credential(put.name.clone()))
    } else if let Command::Lock(inner) = command
        && let LockCommand::Add { actor, terms } = &**inner
    {
        (actor, TeamObject::Lock(terms.id))
    } else {
        return None;
    };
    Some((actor.clone(), object))
}
