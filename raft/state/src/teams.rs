//! Teams, and the objects that belong to them. An object without a team is central.

pub(crate) mod check;
mod commands;
pub(crate) mod guardrails;
mod namespaces;
mod sso_rules;
pub(crate) mod table;
mod view;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

pub use self::sso_rules::{join_sso_rules, split_sso_rules};
use tollbook_audit::actions::{AdminAction, ObjectKind};

use self::check::is_set_of_team;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::baseline_cursor::TeamRow;
use crate::audit::describe::BaselineObject;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::BatchProposer;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{Command, GuardrailScope, RELEASE_1_2, ServerId, TeamCommand, TeamObject};
use crate::effects::Bound;
use crate::errors::TeamFault;
use crate::teams::table::TeamTables;
use crate::{CommandResult, Grant, Rejection, State, limits};

impl From<TeamFault> for CommandResult {
    fn from(fault: TeamFault) -> Self {
        Self::Rejected(Rejection::Team(fault))
    }
}

/// Whether a text is a valid name for a team: `[a-z][a-z0-9-]*`, of at most 24 bytes.
#[must_use]
pub fn is_team_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    text.starts_with(|first: char| first.is_ascii_lowercase())
        && text.len() <= limits::TEAM_NAME_BYTES
        && text.bytes().all(is_allowed)
}

/// The object as the `target` of audit records.
fn target_of(object: &TeamObject) -> String {
    match object {
        TeamObject::Server(id) => format!("server/{}", text::server(id)),
        TeamObject::Policy(name) => format!("policy/{name}"),
        TeamObject::Credential(name) => format!("credential/{name}"),
        TeamObject::Lock(id) => format!("lock/{id}"),
    }
}

impl TeamTables {
    /// The name and the description of each team, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.descriptions.iter()
    }

    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.descriptions.contains_key(name)
    }

    /// `None` for a central object.
    #[must_use]
    pub fn team_of(&self, object: &TeamObject) -> Option<&str> {
        self.owners.get(object).map(String::as_str)
    }

    #[must_use]
    pub fn team_of_server(&self, server: ServerId) -> Option<&str> {
        self.team_of(&TeamObject::Server(server))
    }

    #[must_use]
    pub fn team_of_policy(&self, name: &str) -> Option<&str> {
        // Every call looks this up, so avoid allocating the key if no object has a team.
        self.owners.first_key_value()?;
        self.team_of(&TeamObject::Policy(name.into()))
    }

    pub fn objects_of<'s>(&'s self, team: &'s str) -> impl Iterator<Item = &'s TeamObject> {
        self.owners.iter().filter(move |(_, of)| *of == team).map(|(object, _)| object)
    }

    /// Whether a grant for this server may have this policy: a central one, or one of the server's
    /// team. Otherwise one team would decide on another's calls.
    #[must_use]
    pub fn may_use_policy(&self, server: ServerId, policy: &str) -> bool {
        self.team_of_policy(policy).is_none_or(|team| self.team_of_server(server) == Some(team))
    }

    /// The commands that restore the teams, without their objects.
    #[must_use]
    pub fn restore_commands(&self, actor: &str) -> Vec<Command> {
        let puts = self.iter().map(|(name, description)| TeamCommand::Put {
            actor: actor.into(),
            name: name.clone(),
            description: description.clone(),
        });
        puts.map(Command::from).collect()
    }

    /// The commands that give the restored objects back to their teams, servers first, and attach
    /// the guardrails.
    #[must_use]
    pub fn restore_object_commands(
        &self,
        actor: &str,
        is_restored: impl Fn(&TeamObject) -> bool,
    ) -> Vec<Command> {
        let mut commands = Vec::new();
        for (team, _) in self.iter() {
            let own = Vec::from_iter(self.objects_of(team).filter(|it| is_restored(it)).cloned());
            commands.extend(own.chunks(limits::MOVED_OBJECTS).map(|objects| TeamCommand::Move {
                actor: actor.into(),
                objects: objects.to_vec(),
                to: Some(team.clone()),
            }));
        }
        commands.extend(self.guardrails().into_iter().map(|(policy, scopes)| {
            TeamCommand::GuardrailPut { actor: actor.into(), policy: policy.into(), scopes }
        }));
        if self.iter().next().is_some() || !self.namespaces.is_empty() {
            let namespaces = self.namespaces.iter();
            let marks = self.former_marks.iter();
            commands.push(TeamCommand::NamespacesRestore {
                actor: actor.into(),
                namespaces: namespaces.map(|(team, it)| (team.clone(), it.clone())).collect(),
                marks: marks.map(|(mark, former)| (mark.clone(), former.clone())).collect(),
            });
        }
        commands.into_iter().map(Command::from).collect()
    }
}

impl State {
    /// The team that has all of a grant's servers.
    #[must_use]
    pub fn team_of_grant(&self, grant: &Grant) -> Option<&str> {
        // A part or an SSO grant has the team of its own server. So the SSO grant for all servers
        // is central, whichever parts it has.
        if !grant.has_token() {
            return self.teams.team_of_server(grant.server);
        }
        let mut teams =
            self.parts_of(grant).map(|(_, part)| self.teams.team_of_server(part.server));
        let first = teams.next()??;
        teams.all(|team| team == Some(first)).then_some(first)
    }

    /// The object's name; `None` if it does not exist.
    #[must_use]
    pub fn object_name(&self, object: &TeamObject) -> Option<String> {
        match object {
            TeamObject::Server(id) => self.servers.get(id).map(|it| it.name.clone()),
            TeamObject::Policy(name) => self.policies.get(name).map(|it| it.name.clone()),
            TeamObject::Credential(name) => {
                self.credential(None, name).filter(|it| !it.is_internal()).map(|it| it.name.clone())
            }
            TeamObject::Lock(id) => self.locks.get(*id).map(|it| self.lock_title(&it.terms.target)),
        }
    }

    /// The grants that would have another team's policy after a move.
    pub fn grants_blocking_move<'s>(
        &'s self,
        objects: &'s [TeamObject],
        to: Option<&'s str>,
    ) -> impl Iterator<Item = &'s Grant> {
        let moved = BTreeSet::from_iter(objects);
        let team =
            move |object| if moved.contains(&object) { to } else { self.teams.team_of(&object) };
        let mut affected = BTreeMap::new();
        let by_name = |grant: &'s Grant| (&grant.label, grant);
        for object in objects {
            if let TeamObject::Server(id) = object {
                let active = self.grants.on_server(*id).filter(|grant| grant.revoked_at.is_none());
                affected.extend(active.map(by_name));
            } else if let TeamObject::Policy(name) = object {
                affected.extend(self.grants.with_policy(name).map(by_name));
            }
        }
        affected.into_values().filter(move |grant| {
            let of_policy = grant.policy.clone().and_then(|name| team(TeamObject::Policy(name)));
            of_policy.is_some() && of_policy != team(TeamObject::Server(grant.server))
        })
    }

    pub(crate) fn team_command(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        command: TeamCommand,
    ) -> CommandStepResult {
        match command {
            TeamCommand::Put { actor, name, description } => {
                self.team_put(entry, &actor, &name, description)
            }
            TeamCommand::Remove { actor, name } => self.team_remove(entry, &actor, &name),
            TeamCommand::Move { actor, objects, to } => {
                self.team_move(entry, &actor, objects, to.as_deref())
            }
            TeamCommand::GuardrailPut { actor, policy, scopes } => {
                self.guardrail_put(entry, &actor, &policy, &scopes)
            }
            TeamCommand::GuardrailAttach { actor, policy, mut scopes } => {
                scopes.append(&mut self.teams.guardrails().remove(&*policy).unwrap_or_default());
                self.guardrail_put(entry, &actor, &policy, &scopes)
            }
            TeamCommand::AccessEnd { actor, grant } => {
                within("actor", actor.len(), limits::NAME_BYTES)?;
                let stored = self.grants.get(&grant).ok_or(CommandResult::NotFound)?;
                stored.access_end().ok_or(TeamFault::NotRequested)?;
                Ok(self.end_access(entry, &actor, grant))
            }
            TeamCommand::NamespacesRestore { actor, namespaces, marks } => {
                self.namespaces_restore(entry, &actor, namespaces, marks)
            }
            TeamCommand::SsoRulesPut { actor, team, rules } => {
                self.team_rules_put(entry, &actor, &team, &rules)
            }
            TeamCommand::OnBehalf { team, is_central, command } => {
                self.on_behalf(entry, by, team, is_central, &command)
            }
        }
    }

    fn team_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        description: String,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("description", description.len(), limits::REASON_BYTES)?;
        if !is_team_name(name) {
            return Err(TeamFault::Name.into());
        }
        match self.teams.descriptions.get(name) {
            Some(old) if *old == description => return Ok(UNCHANGED),
            Some(_) => {}
            None => {
                within(
                    "teams",
                    self.teams.descriptions.len().saturating_add(1),
                    self.limit(Bound::Teams).max,
                )?;
                // An earlier release has left the sets of the teams that it removed.
                self.delete_sets_of_team(entry, actor, name);
            }
        }
        let before = self.team_fields(name);
        self.teams.descriptions.insert(entry, name.into(), description);
        let fields = (before, self.team_fields(name));
        let event = AdminEvent { actor, action: AdminAction::TeamPut, target: name, name };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    fn team_remove(&mut self, entry: &mut Entry, actor: &str, name: &str) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        if !self.teams.contains(name) {
            return Err(CommandResult::NotFound);
        }
        // A role from SSO ends with the rule that gives it, and gives nothing without its team.
        let mut holders = self.teams.team_members(name).filter(|user| !self.is_sso_role(user));
        if self.teams.objects_of(name).next().is_some()
            || holders.next().is_some()
            || self.teams.guardrails.contains_key(&GuardrailScope::Team(name.into()))
            || self.sso_rules.mention_team(name)
        {
            return Err(TeamFault::NotEmpty.into());
        }
        drop(holders);
        self.delete_sets_of_team(entry, actor, name);
        let fields = (self.team_fields(name), Vec::new());
        let event = AdminEvent { actor, action: AdminAction::TeamRemove, target: name, name };
        self.described_record(entry, event, &fields);
        self.changes.void_of_team(entry, name);
        if self.version() >= RELEASE_1_2 {
            self.teams.retire_namespace(entry, name);
        }
        self.access.team_reach.remove(entry, name);
        self.teams.descriptions.remove(entry, name);
        Ok(DONE)
    }

    fn delete_sets_of_team(&mut self, entry: &mut Entry, actor: &str, team: &str) {
        if self.version() >= RELEASE_1_2 {
            self.delete_sets_where(entry, actor, |set| is_set_of_team(team, set));
        }
    }

    fn team_move(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        objects: Vec<TeamObject>,
        to: Option<&str>,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("objects", objects.len(), limits::MOVED_OBJECTS)?;
        let is_missing = |object| self.object_name(object).is_none();
        if to.is_some_and(|team| !self.teams.contains(team)) || objects.iter().any(is_missing) {
            return Err(CommandResult::NotFound);
        }
        let is_guardrail = |object: &TeamObject| {
            let TeamObject::Policy(name) = object else { return false };
            self.teams.is_guardrail(name)
        };
        if to.is_some() && objects.iter().any(is_guardrail) {
            return Err(TeamFault::TeamGuardrail.into());
        }
        if self.grants_blocking_move(&objects, to).next().is_some() {
            return Err(TeamFault::ForeignPolicy.into());
        }
        let mut marks = BTreeMap::new();
        for object in &objects {
            if let TeamObject::Policy(name) = object {
                marks.extend(self.marks_after_move(name, to)?);
            }
        }
        let locks = self.locks_moving_with(&objects);
        // The replay of an archive applies the records one by one. So a policy leaves its team
        // before the servers do, and joins the next one after them.
        let (policies, others): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|it| matches!(it, TeamObject::Policy(_)));
        for policy in &policies {
            if self.teams.team_of(policy) != to {
                self.set_team(entry, actor, policy.clone(), None);
            }
        }
        for object in others.into_iter().chain(policies).chain(locks) {
            self.set_team(entry, actor, object, to);
        }
        for (mark, former) in marks {
            self.set_former_marks(entry, actor, &mark, former);
        }
        self.void_outdated_requests(entry);
        Ok(DONE)
    }

    /// The locks that the teams of these servers have placed on them. Central locks stay central.
    fn locks_moving_with(&self, objects: &[TeamObject]) -> Vec<TeamObject> {
        let locks = if self.version() >= RELEASE_1_2 {
            Vec::from_iter(self.locks.all())
        } else {
            Vec::new()
        };
        let on_servers = locks.into_iter().filter(|lock| {
            lock.terms.target.server.is_some_and(|id| objects.contains(&TeamObject::Server(id)))
        });
        let all = on_servers.map(|lock| TeamObject::Lock(lock.terms.id));
        all.filter(|lock| self.teams.team_of(lock).is_some()).collect()
    }

    /// Gives an object to a team, or makes it central, and records that if it is a change.
    pub(crate) fn set_team(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        object: TeamObject,
        team: Option<&str>,
    ) {
        let old = self.teams.team_of(&object);
        if old == team {
            return;
        }
        let fields = [old, team].map(|it| describe::single("team", it.unwrap_or_default())).into();
        let name = self.object_name(&object).unwrap_or_default();
        let event = AdminEvent {
            actor,
            action: AdminAction::TeamMove,
            target: &target_of(&object),
            name: &name,
        };
        self.described_record(entry, event, &fields);
        match team {
            Some(team) => {
                self.teams.owners.insert(entry, object, team.into());
            }
            None => {
                self.teams.owners.remove(entry, &object);
            }
        }
    }

    pub(crate) fn team_fields(&self, name: &str) -> DescribedFields {
        self.teams.descriptions.get(name).map_or_else(Vec::new, |description| {
            let mut fields =
                Vec::from([("name", name.into()), ("description", description.clone())]);
            fields.extend(self.teams.namespaces.get(name).map(|it| ("namespace", it.clone())));
            fields.extend(self.access.team_reach_fields(name));
            fields
        })
    }

    /// Describes the first row from `from` on in a baseline. Returns the next one.
    pub(crate) fn describe_team_row(&self, entry: &mut Entry, from: &TeamRow) -> Option<TeamRow> {
        let mut rows = self.teams.described_from(from);
        match &rows.next()? {
            TeamRow::Team(name) => {
                let object = BaselineObject::named(ObjectKind::Team, name);
                self.describe(entry, object, 0, &self.team_fields(name));
            }
            TeamRow::Object(object) => {
                let fields =
                    describe::single("team", self.teams.team_of(object).unwrap_or_default());
                let name = self.object_name(object).unwrap_or_default();
                let object = BaselineObject {
                    kind: ObjectKind::TeamObject.name(),
                    target: &target_of(object),
                    name: &name,
                };
                self.describe(entry, object, 0, &fields);
            }
            TeamRow::Guardrails(scope) => {
                let object = BaselineObject {
                    kind: ObjectKind::Guardrails.name(),
                    target: &guardrails::target_of(scope),
                    name: "",
                };
                self.describe(entry, object, 0, &self.teams.guardrail_fields(scope));
            }
            TeamRow::FormerMarks(mark) => {
                let object = BaselineObject {
                    kind: ObjectKind::TeamObject.name(),
                    target: &namespaces::target_of(mark),
                    name: &mark.policy,
                };
                self.describe(entry, object, 0, &self.teams.former_mark_fields(mark));
            }
            // Roles are described with their assignments, and namespaces with their teams.
            TeamRow::Roles(_) | TeamRow::Namespace(_) => {}
        }
        rows.next()
    }
}
