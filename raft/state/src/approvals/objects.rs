//! The objects that a change reads or touches, each with a digest of what an approver would have
//! seen of it. Calls, sign-ins and new tokens change no digest.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::ObjectKind;

use crate::catalog::{
    GivenPolicies, GrantChange, ServerChange, StateChange, TeamChange, ToolChange, UserChange,
};
use crate::codec::encode;
use crate::command::{
    GrantId, GuardrailScope, LockId, Micros, ReachOrigin, ServerId, SetHolder, TeamObject,
};
use crate::rows::{MarkedRows, Row};
use crate::{Grant, State, StoredLock};

/// Separates a guardrail's name from a place. No name has a space.
const PLACE_SEPARATOR: &str = " on ";
const SERVER_PLACE: &str = "server ";
/// Separates a personal credential's name from its owner.
const OWNER_SEPARATOR: &str = " of ";

pub(crate) type ObjectDigest = [u8; 16];

/// An object by its kind and name. It need not exist.
///
/// A setting and the central SSO rules have no name, and a lock has its ID. A guardrail's name
/// stands for its whole list, and `NAME on PLACE` for one place.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedObject {
    pub kind: ObjectKind,
    pub name: String,
}

impl NamedObject {
    pub fn new(kind: ObjectKind, name: impl Into<String>) -> Self {
        Self { kind, name: name.into() }
    }

    /// The form in commands and rows: `KIND/NAME`.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{}/{}", self.kind.name(), self.name)
    }

    #[must_use]
    pub fn of_key(key: &str) -> Option<Self> {
        let (kind, name) = key.split_once('/')?;
        Some(Self::new(ObjectKind::parse(kind)?, name))
    }

    /// The guardrail and the server, if this is a guardrail on one server.
    #[must_use]
    pub fn guardrail_on_server(&self) -> Option<(&str, &str)> {
        let (policy, place) = self.name.split_once(PLACE_SEPARATOR)?;
        (self.kind == ObjectKind::Guardrails).then_some((policy, place.strip_prefix(SERVER_PLACE)?))
    }

    fn guardrail_at(policy: &str, place: &str) -> Self {
        Self::new(ObjectKind::Guardrails, [policy, PLACE_SEPARATOR, place].concat())
    }
}

fn digest(value: &impl Serialize) -> ObjectDigest {
    Sha256::digest(encode(value)).first_chunk().copied().unwrap_or_default()
}

/// The objects that differ between two states, given the rows that may. It also has what stops
/// restricting calls without a change of its own row: a guardrail that no longer covers a server,
/// and a lock whose server or grant has ended.
pub(crate) fn changed(before: &State, after: &State, rows: &MarkedRows) -> BTreeSet<NamedObject> {
    let mut objects = BTreeSet::new();
    for row in rows.in_any_order() {
        objects.extend(before.objects_in(row));
        objects.extend(after.objects_in(row));
    }
    // Their rows are touched only if they change, and their digests would take long.
    let is_certain = |kind| matches!(kind, ObjectKind::Set | ObjectKind::Mark);
    objects.retain(|it| is_certain(it.kind) || before.digest_of(it) != after.digest_of(it));
    if rows.contains(&Row::SsoRules(())) {
        let (old_central, old_teams) = before.sso_rules.parts().unwrap_or_default();
        let (new_central, new_teams) = after.sso_rules.parts().unwrap_or_default();
        for team in old_teams.keys().chain(new_teams.keys()) {
            if old_teams.get(team) != new_teams.get(team) {
                objects.insert(NamedObject::new(ObjectKind::SsoRules, team));
            }
        }
        if old_central != new_central {
            // The central rules have no name.
            objects.insert(NamedObject::new(ObjectKind::SsoRules, ""));
        }
    }
    let servers = objects.iter().filter(|object| object.kind == ObjectKind::Server);
    let servers = Vec::from_iter(servers.filter_map(|it| before.servers.by_name(&it.name)));
    for server in servers.iter().filter(|server| after.servers.get(&server.id).is_some()) {
        let kept = after.guardrails_on(server.id);
        let lost = before.guardrails_on(server.id).into_iter();
        let lost = lost.filter(|policy| kept.iter().all(|it| it.name != policy.name));
        let place = [SERVER_PLACE, &server.name].concat();
        objects.extend(lost.map(|policy| NamedObject::guardrail_at(&policy.name, &place)));
    }
    if !servers.is_empty() || rows.in_any_order().any(|row| matches!(row, Row::Grant(_))) {
        let locks = before.locks.active(before.now()).map(|lock| lock.terms.id);
        let idle =
            locks.filter(|id| before.is_lock_effective(*id) && !after.is_lock_effective(*id));
        objects.extend(idle.map(|id| NamedObject::new(ObjectKind::Lock, id.to_string())));
    }
    objects
}

impl State {
    /// Whether the lock exists, and so do its server and its grant.
    #[must_use]
    pub fn is_lock_effective(&self, id: LockId) -> bool {
        self.locks.get(id).map(|lock| &lock.terms.target).is_some_and(|target| {
            target.server.is_none_or(|server| self.servers.get(&server).is_some())
                && target.grant.is_none_or(|grant| !self.grants.is_revoked(&grant))
        })
    }

    /// The locks that can stop a call.
    pub fn effective_locks(&self, now: Micros) -> impl Iterator<Item = &StoredLock> {
        self.locks.active(now).filter(|lock| self.is_lock_effective(lock.terms.id))
    }

    #[must_use]
    pub fn has_object(&self, object: &NamedObject) -> bool {
        self.digest_of(object).is_some()
    }

    /// `None` if the object does not exist.
    pub(crate) fn digest_of(
        &self,
        NamedObject { kind, name }: &NamedObject,
    ) -> Option<ObjectDigest> {
        let server = || self.servers.by_name(name);
        Some(match kind {
            ObjectKind::Capture => digest(&self.capture()),
            ObjectKind::Check => digest(&self.checks.get(name)?.revision),
            ObjectKind::Credential => {
                let (name, owner) = name
                    .split_once(OWNER_SEPARATOR)
                    .map_or((&**name, None), |(name, owner)| (name, Some(owner)));
                let stored = self.credential(owner, name)?;
                let team = self.teams.team_of(&TeamObject::Credential(name.into()));
                digest(&(stored.id, stored.version, team))
            }
            ObjectKind::Destination => digest(&self.destinations.get(name)?.revision),
            ObjectKind::Grant => self.digest_of_grant(self.grants.by_label(name)?),
            ObjectKind::Guardrails => self.digest_of_guardrail(name)?,
            ObjectKind::Hold => digest(self.legal_holds.get(name)?),
            ObjectKind::Issuer => digest(&self.issuers.get(name)?.revision),
            ObjectKind::Lock => {
                let id = LockId::parse(name)?;
                digest(&(&self.locks.get(id)?.terms, self.teams.team_of(&TeamObject::Lock(id))))
            }
            ObjectKind::Mark => {
                let (policy, mark) = name.split_once('/')?;
                digest(self.teams.former_marks(policy).find(|(it, _)| *it == mark)?.1)
            }
            ObjectKind::OAuth => digest(self.connectors.get(&server()?.id)?),
            ObjectKind::Policy => {
                digest(&(self.policies.get(name)?.digest, self.teams.team_of_policy(name)))
            }
            ObjectKind::Retention => digest(&self.settings.retention_us()),
            ObjectKind::Role => {
                let role = self.role_assignment_of(name)?;
                if self.is_sso_role(name) {
                    return None;
                }
                let limits = (self.role_servers(name), self.further_roles(name));
                digest(&(role.role, role.expires.0, limits))
            }
            ObjectKind::Scim => digest(&self.scim.setting().map(|it| (it.is_enabled, &it.groups))),
            ObjectKind::Server => {
                let id = server()?.id;
                let mode = self.tools.inventory(id).on_change;
                digest(&(id, server()?.revision, mode, self.teams.team_of_server(id)))
            }
            ObjectKind::Set => {
                let values = self.known.values_of(SetHolder::Shared, name).iter();
                let values = values.map(|(hash, value)| (hash, value.until.map(|time| time.0)));
                digest(&Some(Vec::from_iter(values)).filter(|values| !values.is_empty())?)
            }
            ObjectKind::Shadow => digest(&self.shadows.get(name)?.digest),
            ObjectKind::SsoRules => {
                let (central, mut of_teams) = self.sso_rules.parts()?;
                let rules = if name.is_empty() { central } else { of_teams.remove(name)?.into() };
                digest(&rules.to_string())
            }
            ObjectKind::Team => {
                let terms = (self.teams.descriptions.get(name)?, self.teams.namespace_of(name));
                // Pending requests have the digests of earlier releases.
                let reach = self.access.team_reach.get(name);
                reach.map_or_else(|| digest(&terms), |reach| digest(&(terms, reach)))
            }
            ObjectKind::Tool => digest(&self.tools.inventory(server()?.id).decisions),
            ObjectKind::TwoPerson => digest(&self.changes.two_person_mode()),
            // What `user allow` would lift.
            ObjectKind::User => {
                let user = self.sso_user(name)?;
                let revoked = user.grants.values().filter(|grant| self.grants.is_revoked(grant));
                digest(&(user.removed, Vec::from_iter(revoked)))
            }
            // These are parts of the objects above, or no administrator configures them.
            ObjectKind::Cluster
            | ObjectKind::Configuration
            | ObjectKind::Confirmation
            | ObjectKind::Endpoint
            | ObjectKind::Label
            | ObjectKind::Pinning
            | ObjectKind::Process
            | ObjectKind::Proposal
            | ObjectKind::Review
            | ObjectKind::SignIn
            | ObjectKind::Suspension
            | ObjectKind::TeamObject => return None,
        })
    }

    /// A further part is an object of its own, because it can be another team's.
    fn digest_of_grant(&self, grant: &Grant) -> ObjectDigest {
        let holder = self.token_holder(grant);
        let prefix = self.parts_of(holder).find(|(_, part)| part.id == grant.id).map(|it| it.0);
        let expires = grant.expires.map(|time| time.0);
        let terms = (grant.id, grant.server, &grant.owner, &grant.policy, expires);
        let terms = (terms, prefix, self.senders.binding(&holder.id));
        // Pending requests have the digests of earlier releases, and must survive the upgrade.
        let is_isolated = grant.isolation() == Some(ReachOrigin::Stated);
        if is_isolated { digest(&(terms, is_isolated)) } else { digest(&terms) }
    }

    fn digest_of_guardrail(&self, name: &str) -> Option<ObjectDigest> {
        let Some((policy, place)) = name.split_once(PLACE_SEPARATOR) else {
            return self.teams.guardrails().get(name).map(digest);
        };
        let scope = match place.split_once(' ')? {
            ("team", team) => GuardrailScope::Team(team.into()),
            ("server", server) => GuardrailScope::Server(self.servers.by_name(server)?.id),
            _ => GuardrailScope::All,
        };
        self.teams.guardrails.get(&scope)?.contains(policy).then(ObjectDigest::default)
    }

    fn server_object(&self, kind: ObjectKind, id: ServerId) -> Option<NamedObject> {
        Some(NamedObject::new(kind, &*self.servers.get(&id)?.name))
    }

    /// A grant with its further parts.
    fn grant_objects(&self, id: GrantId) -> impl Iterator<Item = NamedObject> {
        let grants = self.ids_under(id).filter_map(|id| self.grants.get(&id));
        grants.map(|grant| NamedObject::new(ObjectKind::Grant, &*grant.label))
    }

    /// The objects that a row is about in this state. [`changed`] compares the SSO rules itself.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most rows are no configuration")]
    fn objects_in(&self, row: &Row) -> Vec<NamedObject> {
        let named = |kind, name: &str| Some(NamedObject::new(kind, name));
        let object = match row {
            Row::Grant(id) | Row::Parts(id) | Row::Binding(id) => {
                return self.grant_objects(*id).collect();
            }
            Row::Guardrails(scope) => return self.guardrail_objects(scope),
            Row::Team(name) | Row::Namespace(name) | Row::TeamReach(name) => {
                named(ObjectKind::Team, name)
            }
            Row::FormerMarks(it) => named(ObjectKind::Mark, &format!("{}/{}", it.policy, it.mark)),
            Row::TeamObject(TeamObject::Credential(name)) => named(ObjectKind::Credential, name),
            Row::Capture(()) => named(ObjectKind::Capture, ""),
            Row::Check(name) => named(ObjectKind::Check, name),
            Row::TwoPerson(()) => named(ObjectKind::TwoPerson, ""),
            Row::Credential(id) => {
                let stored = self.credentials.get(id).filter(|it| !it.is_internal());
                stored.and_then(|it| {
                    let owner = it.owner.as_ref().map(|owner| [OWNER_SEPARATOR, owner].concat());
                    named(ObjectKind::Credential, &[&*it.name, &owner.unwrap_or_default()].concat())
                })
            }
            Row::Destination(name) => named(ObjectKind::Destination, name),
            Row::Issuer(name) => named(ObjectKind::Issuer, name),
            Row::KnownValue(((_, set), _)) => named(ObjectKind::Set, set),
            Row::LegalHold(name) => named(ObjectKind::Hold, name),
            Row::Lock(id) | Row::TeamObject(TeamObject::Lock(id)) => {
                named(ObjectKind::Lock, &id.to_string())
            }
            Row::Connector(id) => self.server_object(ObjectKind::OAuth, *id),
            Row::Policy(name) | Row::TeamObject(TeamObject::Policy(name)) => {
                named(ObjectKind::Policy, name)
            }
            Row::ScimSetting(()) => named(ObjectKind::Scim, ""),
            Row::Server(id) | Row::Inventory(id) | Row::TeamObject(TeamObject::Server(id)) => {
                self.server_object(ObjectKind::Server, *id)
            }
            Row::Retention(()) => named(ObjectKind::Retention, ""),
            Row::Shadow(name) => named(ObjectKind::Shadow, name),
            Row::Role(user) | Row::RoleTerms(user) | Row::FurtherRoles(user) => {
                named(ObjectKind::Role, user)
            }
            _ => None,
        };
        Vec::from_iter(object)
    }

    /// The guardrails in one place.
    fn guardrail_objects(&self, scope: &GuardrailScope) -> Vec<NamedObject> {
        let place = match scope {
            GuardrailScope::All => "all servers".into(),
            GuardrailScope::Team(team) => format!("team {team}"),
            GuardrailScope::Server(id) => {
                [SERVER_PLACE, self.servers.get(id).map_or("", |it| &it.name)].concat()
            }
        };
        let policies = self.teams.guardrails.get(scope).into_iter().flatten();
        policies.map(|policy| NamedObject::guardrail_at(policy, &place)).collect()
    }

    /// The objects that a change's meaning depends on, apart from those that it touches.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most changes name only their own object")]
    pub(crate) fn objects_read_by(&self, change: StateChange<'_>) -> Vec<NamedObject> {
        let named = NamedObject::new;
        let given = change.given_policies().map(policies_in).unwrap_or_default();
        let mut read = Vec::from_iter(given.into_iter().map(|it| named(ObjectKind::Policy, it)));
        // A guardrail has stricter rules for its text than another policy.
        read.extend(change.policy_put().map(|put| named(ObjectKind::Guardrails, put.name.clone())));
        match change {
            StateChange::Grant(GrantChange::Put(put, _)) => {
                read.extend(self.server_object(ObjectKind::Server, put.server));
            }
            StateChange::Grant(GrantChange::AddServer { grant, part, .. }) => {
                read.extend(self.grant_objects(grant).take(1));
                read.extend(self.server_object(ObjectKind::Server, part.server));
            }
            StateChange::Grant(GrantChange::Rotate(rotate)) => {
                read.extend(self.grant_objects(rotate.grant));
            }
            StateChange::Server(ServerChange::Connect(connector)) => {
                read.extend(self.server_object(ObjectKind::Server, connector.server));
            }
            StateChange::Team(TeamChange::Guardrail { policy, .. }) => {
                let kinds = [ObjectKind::Guardrails, ObjectKind::Policy];
                read.extend(kinds.map(|kind| named(kind, policy.into())));
            }
            StateChange::Team(TeamChange::Attach { policy, .. }) => {
                read.push(named(ObjectKind::Policy, policy.into()));
            }
            StateChange::Team(TeamChange::Move { to, .. }) => {
                read.extend(to.map(|team| named(ObjectKind::Team, team.into())));
            }
            StateChange::Tool(ToolChange::Pin(server, _)) => {
                read.extend(self.server_object(ObjectKind::Tool, server));
            }
            StateChange::User(UserChange::Allow(user)) => {
                read.push(named(ObjectKind::User, user.into()));
            }
            _ => {}
        }
        read
    }
}

/// The names of the policies that a change gives.
#[must_use]
pub fn policies_in(given: GivenPolicies<'_>) -> BTreeSet<String> {
    let (text, pointer) = match given {
        GivenPolicies::Named(name) => return BTreeSet::from([name.into()]),
        GivenPolicies::InSsoRules(text) => (text, "/grants"),
        GivenPolicies::InTeamRules(text) => (text, ""),
    };
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let rules = document.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    rules.filter_map(|rule| Some(rule.get("policy")?.as_str()?.into())).collect()
}
