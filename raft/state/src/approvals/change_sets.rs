//! Applies a change set as a whole or not at all.

use alloc::string::ToString as _;
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::AdminAction;

use super::two_person::is_routine;
use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe;
use crate::audit::entry::{BatchProposer, Entry};
use crate::codec::encode;
use crate::command::{
    ANNOTATIONS, Account, AdminCommand, ChangeSet, Command, ConsoleCommand, Micros, OAuthCommand,
    PartCommand, ProposedChange, STALE_CHANGES, SetHolder, ToolCommand, VaultCommand,
};
use crate::effects::{CommandResult, Rejection};
use crate::servers::annotations::managed_object;
use crate::users::names::may_be_same_user;
use crate::{State, limits};

/// A placeholder: no command of a change set uses its proposer.
const NO_PROPOSER: BatchProposer = BatchProposer { node: 0, boot: 0 };

/// Whether the set gives this user a grant, a credential or a role.
pub(crate) fn benefits(set: &ChangeSet, user: &str) -> bool {
    let is_theirs = |one: &Command| recipient(one).is_some_and(|name| may_be_same_user(name, user));
    set.commands().is_ok_and(|all| all.iter().any(is_theirs))
}

/// Whether the set changes this user in another way, and selects them by name.
pub(crate) fn selects(set: &ChangeSet, user: &str) -> bool {
    let is_theirs =
        |one: &Command| selected_user(one).is_some_and(|name| may_be_same_user(name, user));
    set.commands().is_ok_and(|all| all.iter().any(is_theirs))
}

impl State {
    /// A digest of all that configuration files can describe. It does not change with calls,
    /// sign-ins or new tokens.
    #[must_use]
    pub fn configuration_digest(&self) -> [u8; 32] {
        let servers = self.servers().map(|server| {
            let inventory = self.inventory(server.id);
            encode(&("server", server.id, server.revision, inventory.decisions))
        });
        let policies = self.policies();
        let policies = policies.map(|one| encode(&("policy", &one.name, one.digest)));
        let grants = self.grants_after("").filter(|one| !one.is_of_sign_ins());
        let grants = grants.map(|one| {
            let expires = one.expires.map(|time| time.0);
            encode(&("grant", one.id, &one.owner, &one.policy, expires))
        });
        let roles = self.staff().filter(|one| !self.is_sso_role(&one.user));
        let roles = roles.map(|one| {
            let servers = self.role_servers(&one.user);
            encode(&("role", &one.user, one.role, one.expires.0, servers))
        });
        let rules = self.sign_in_rules().map(|rules| rules.revision);
        let settings = encode(&(rules, self.two_person(), self.capture()));
        let destinations = self.destinations();
        let destinations = destinations.map(|one| encode(&("destination", one.revision)));
        let all = servers.chain(policies).chain(grants).chain(roles);
        let several =
            self.grants_after("").filter(|one| one.has_token() && self.has_parts(&one.id));
        let parts = several.flat_map(|grant| self.parts_of(grant));
        let parts = parts.map(|(prefix, part)| encode(&("part", part.id, &*prefix)));
        let bound = self.grants_after("").filter_map(|one| Some((one.id, self.binding(&one.id)?)));
        let bindings = bound.map(|binding| encode(&("binding", binding)));
        let shadows = self.shadows().filter(|_| self.version() >= STALE_CHANGES);
        let shadows = shadows.map(|one| encode(&("shadow", &one.name, one.digest)));
        let sets = self.sets_of(SetHolder::Shared).map(|(name, values)| {
            let values = values.iter().map(|(hash, it)| (hash, it.until.map(|time| time.0)));
            encode(&("set", name, Vec::from_iter(values)))
        });
        let scim = self.scim_setting();
        let scim = scim.map(|it| encode(&("scim", it.is_enabled, &it.groups)));
        let issuers = self.issuers().map(|one| encode(&("issuer", one.revision)));
        let teams = self.teams.configuration(|user| !self.is_sso_role(user));
        let all = all
            .chain(shadows)
            .chain(scim)
            .chain(sets)
            .chain(destinations)
            .chain(self.setting_digest_parts())
            .chain(parts)
            .chain(bindings)
            .chain(issuers)
            .chain(self.external_checks().map(|one| encode(&("check", one.revision))))
            .chain(teams);
        let hash = all.chain([settings]).fold(Sha256::new(), Sha256::chain_update);
        hash.finalize().into()
    }

    /// The set's commands, if it is within its limits and fits the current configuration.
    pub(crate) fn checked_commands(
        &self,
        set: &ChangeSet,
        team: Option<&str>,
    ) -> Result<Vec<Command>, CommandResult> {
        within("actor", set.actor.len(), limits::NAME_BYTES)?;
        within("title", set.title.len(), limits::TITLE_BYTES)?;
        within("changes", set.commands.len(), limits::SET_COMMANDS)?;
        let bytes = set.commands.iter().map(Vec::len).sum();
        within("bytes of changes", bytes, limits::SET_BYTES)?;
        if let Some(plan) = &set.plan {
            within("source", plan.source.len(), limits::REASON_BYTES)?;
            let view = team.map(|team| self.team_view(team));
            if plan.basis != view.as_ref().unwrap_or(self).configuration_digest() {
                return Err(CommandResult::Stale);
            }
        }
        // A command that an older member cannot decode has the same result on every member.
        let fits = |one: &Command| one.version() <= self.version() && fits_in_a_set(one);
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
        let commands = self.checked_commands(set, team)?;
        let objects = commands.iter().filter_map(managed_object).collect();
        // A single command changes nothing unless it succeeds.
        let saved = (commands.len() > 1).then(|| (self.clone(), entry.clone()));
        for mut command in commands {
            postpone(&mut command, waited_us);
            if let Err(failure) = self.apply_step(entry, team, command) {
                if let Some(saved) = saved {
                    (*self, *entry) = saved;
                }
                return Err(failure);
            }
        }
        if let Some(plan) = &set.plan {
            if self.version() >= ANNOTATIONS {
                self.note_managed(entry, objects, &plan.source);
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
        self.void_outdated_requests(entry, None);
        Ok(DONE)
    }

    pub(super) fn apply_step(
        &mut self,
        entry: &mut Entry,
        team: Option<&str>,
        command: Command,
    ) -> CommandStepResult {
        if let Command::Console(inner) = &command
            && let ConsoleCommand::Propose(_, change, _) = &**inner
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

fn recipient(command: &Command) -> Option<&str> {
    if let Some((put, _)) = command.grant_put() {
        put.owner.as_deref()
    } else if let Command::Parts(inner) = command
        && let PartCommand::Add { owner, .. } = &**inner
    {
        owner.as_deref()
    } else if let Command::Vault(VaultCommand::CredentialPut(put)) = command {
        put.owner.as_deref()
    } else if let Command::Tools(inner) = command
        && let ToolCommand::RolePut { staff, .. } = &**inner
    {
        Some(&staff.user)
    } else if let Command::Admin(inner) = command
        && let Some((role, _)) = inner.assigned_roles()
    {
        Some(&role.staff.user)
    } else {
        None
    }
}

fn selected_user(command: &Command) -> Option<&str> {
    if let Command::Tools(inner) = command
        && let ToolCommand::RoleRemove { user, .. }
        | ToolCommand::Review { account: Account::Owner(user), .. } = &**inner
    {
        Some(user)
    } else if let Command::Admin(inner) = command
        && let AdminCommand::UserRename { from, .. } = &**inner
    {
        Some(from)
    } else if let Command::OAuth(inner) = command
        && let OAuthCommand::OwnerAllow { owner, .. } = &**inner
    {
        Some(owner)
    } else if let Command::Vault(
        VaultCommand::OwnerRemove { owner, .. }
        | VaultCommand::CredentialRemove { owner: Some(owner), .. },
    ) = command
    {
        Some(owner)
    } else {
        None
    }
}

/// Whether this command is an administrator's change that neither contains nor approves other
/// changes.
fn fits_in_a_set(command: &Command) -> bool {
    if let Command::Console(inner) = command
        && let ConsoleCommand::Propose(_, change, _) = &**inner
    {
        return matches!(change, ProposedChange::Policy(_) | ProposedChange::Setting(..));
    }
    !is_routine(command)
}

/// Extends short expiry times by `by_us`, so that they count from when a change is applied and not
/// from when it was proposed.
fn postpone(command: &mut Command, by_us: u64) {
    let end: &mut Micros = if let Command::GrantRotate(rotate) = command {
        &mut rotate.overlap_until
    } else if let Command::JoinTokenPut(put) = command {
        &mut put.expires
    } else if let Command::Console(inner) = command
        && let ConsoleCommand::TicketPut(ticket) = &mut **inner
    {
        &mut ticket.until
    } else {
        return;
    };
    end.0 = end.0.saturating_add(by_us);
}
