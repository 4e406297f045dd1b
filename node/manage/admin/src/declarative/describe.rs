//! Describes commands as a plan: what each would change in a state, and whether it widens access.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use tollbook_api::PlanAction::{Add, Change, Remove};
use tollbook_api::PlanItem;
use tollbook_base::times::time;
use tollbook_state::catalog::{
    ApprovalChange, AuditLogChange, ClusterChange, CredentialChange, DestinationChange,
    GrantChange, RoleChange, ServerChange, SsoChange, StateChange, TeamChange, ToolChange,
    UserChange,
};
use tollbook_state::command::{
    Command, GrantId, LegalHold, Micros, ProposedChange, ServerId, ToolHashes,
};
use tollbook_state::{Account, State};

use super::items::{compared, field_lines, item, postponed, unknown, weakening, without_access};
use crate::change::effects::SideEffects;
use crate::policies::describe::{PolicyTexts, given_by};
use crate::sets::describe::{ValueView, is_one_change};
use crate::{audit, destinations, locks, roles, servers, settings};
use crate::{guardrails, teams};

/// The state before the commands, and the objects that they add or remove.
pub(crate) struct Describer<'a> {
    pub(crate) state: &'a State,
    new_servers: BTreeMap<ServerId, &'a str>,
    pub(crate) new_grants: BTreeMap<GrantId, &'a str>,
    pub(crate) removed_parts: BTreeSet<(GrantId, ServerId)>,
    pub(crate) policies: PolicyTexts<'a>,
}

/// `effects` has an item for each command.
pub(crate) fn plan(
    state: &State,
    commands: &[Command],
    effects: Vec<SideEffects>,
    values: &ValueView,
) -> Vec<PlanItem> {
    let changes = Vec::from_iter(commands.iter().map(StateChange::of));
    let puts = changes.iter().filter_map(|change| change.server_put());
    let mut describer = Describer {
        state,
        policies: PolicyTexts::new(state, &changes),
        removed_parts: BTreeSet::new(),
        new_grants: BTreeMap::new(),
        new_servers: puts.map(|put| (put.server, &*put.name)).collect(),
    };
    for change in &changes {
        if let StateChange::Grant(GrantChange::Put(put, _)) = *change {
            describer.new_grants.insert(put.grant, &put.label);
        } else if let StateChange::Grant(GrantChange::RemoveServer(grant, server)) = *change {
            describer.removed_parts.insert((grant, server));
        }
    }
    let mut effects = effects.into_iter();
    let items = changes.chunk_by(is_one_change).filter_map(|group| {
        let of_group = Vec::from_iter(effects.by_ref().take(group.len()));
        let mut item = describer.change(group, values)?;
        for SideEffects { lines, widens } in of_group {
            item.details.extend(lines);
            item.widens |= widens;
            item.only_weakens &= !widens;
        }
        Some(item)
    });
    items.collect()
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

fn pruning(before: u64, since: Option<Micros>) -> PlanItem {
    let details = since.map(|since| format!("the audit log then begins at about {}", time(since)));
    item(Remove, "audit records before", &before.to_string(), Vec::from_iter(details))
}

fn hold_lines(hold: &LegalHold) -> Vec<String> {
    field_lines(&json!({
        "users": hold.users,
        "from": hold.from.map(time),
        "until": hold.until.map(time),
        "reason": hold.reason,
    }))
}

impl Describer<'_> {
    /// Only the values of a set take a `group` of several commands.
    fn change(&self, group: &[StateChange<'_>], values: &ValueView) -> Option<PlanItem> {
        Some(match *group.first()? {
            StateChange::Approval(change) => self.approval(change)?,
            StateChange::AuditLog(change) => without_access(self.audit_log(change)),
            StateChange::Check(change) => self.external_check(change),
            StateChange::Credential(change) => self.credential(change),
            StateChange::Destination(change) => without_access(self.destination(change)),
            StateChange::Grant(change) => self.grant_change(change),
            StateChange::Issuer(change) => self.issuer(change),
            StateChange::Lock(change) => locks::describe::change(self.state, change),
            StateChange::Policy(change) => self.policies.change(change),
            StateChange::Role(change) => self.role(change),
            StateChange::Scim(change) => {
                settings::scim::describe(self.state, &self.policies, change)
            }
            StateChange::Server(change) => self.server(change),
            StateChange::Set(first) => values.change(self.state, first, group),
            StateChange::Setting(change) => without_access(settings::describe(self.state, change)),
            StateChange::Sso(change) => self.sso(change),
            StateChange::Team(change) => self.team(change),
            StateChange::Tool(change) => self.tools(change),
            StateChange::User(change) => self.user(change),
            StateChange::Cluster(ClusterChange::JoinToken(put)) => {
                let details = vec![
                    "a node that joins gets the cluster's keys".to_owned(),
                    format!("expires: {}", postponed(put.expires)),
                ];
                item(Add, "join token", "", details)
            }
            StateChange::Cluster(ClusterChange::MarkReset(name)) => {
                let effect = "the calls whose marks were lost can be repeated".to_owned();
                item(Remove, "lost marks", name, vec![effect])
            }
            StateChange::Cluster(ClusterChange::Routine | ClusterChange::Restore)
            | StateChange::Review(_) => unknown(),
        })
    }

    fn approval(&self, change: ApprovalChange<'_>) -> Option<PlanItem> {
        Some(match change {
            ApprovalChange::Propose { change: ProposedChange::Policy(put), .. } => {
                self.policies.put(put)
            }
            ApprovalChange::Propose { change: ProposedChange::Setting(_, new), .. } => {
                let old = self.state.changes.two_person_mode();
                let details = vec![format!("{} -> {}", old.name(), new.name())];
                let item = item(Change, "setting", "two_person", details);
                without_access(PlanItem { widens: *new < old, ..item })
            }
            // The link is part of the preceding grant's item.
            ApprovalChange::Link(_) => return None,
            ApprovalChange::Propose { .. }
            | ApprovalChange::Decide { .. }
            | ApprovalChange::Approve(_)
            | ApprovalChange::BreakGlass => unknown(),
        })
    }

    fn audit_log(&self, change: AuditLogChange<'_>) -> PlanItem {
        match change {
            AuditLogChange::EraseDay { grant, day } => {
                audit::describe::of_grant(self.state, grant, day)
            }
            AuditLogChange::EraseUser { user, from, to } => {
                audit::describe::of_user(self.state, user, &(from..=to))
            }
            AuditLogChange::Prune { before, since, unexported: None } => pruning(before, since),
            AuditLogChange::Prune { before, since, unexported: Some(reason) } => {
                let result = format!("exports never get the records that they lack: {reason}");
                let item = pruning(before, since);
                weakening(&item.kind, &item.name, &result, item.details)
            }
            AuditLogChange::PutHold(hold) => {
                PlanItem { widens: false, ..item(Add, "legal hold", &hold.name, hold_lines(hold)) }
            }
            AuditLogChange::RemoveHold(name) => {
                let hold = self.state.legal_holds.iter().find(|hold| hold.name == *name);
                let terms = hold.map(hold_lines).unwrap_or_default();
                weakening("legal hold", name, "what it covers can be deleted again", terms)
            }
            AuditLogChange::Read => unknown(),
        }
    }

    fn credential(&self, change: CredentialChange<'_>) -> PlanItem {
        match change {
            CredentialChange::Put(put) => {
                let uses =
                    servers::describe::credential_uses(self.state, &put.name, put.owner.as_deref());
                let action = if put.expected == 0 { Add } else { Change };
                // Its server's calls have failed without it. A new value lets nobody do more.
                let widens = action == Add && !uses.is_empty();
                PlanItem { widens, ..item(action, "credential", &put.name, uses) }
            }
            CredentialChange::Remove { name, owner } => {
                let result = "a destination stops working without it";
                let uses = servers::describe::credential_uses(self.state, name, owner);
                without_access(weakening("credential", name, result, uses))
            }
            CredentialChange::RecoveryKeyShown => {
                let details = vec!["it is never shown again; check that it is stored".to_owned()];
                item(Remove, "recovery key", "", details)
            }
        }
    }

    fn destination(&self, change: DestinationChange<'_>) -> PlanItem {
        match change {
            DestinationChange::Put { name, settings, skips_existing } => {
                let old = self.state.destinations.get(name);
                let old = old.map(|old| destinations::operations::config(&old.settings));
                let mut new = destinations::operations::config(settings);
                new.skip_existing = skips_existing && old.is_none();
                // A change can redirect or thin out what an existing one gets.
                PlanItem {
                    widens: old.is_some(),
                    ..compared("destination", name, old.as_ref(), &new)
                }
            }
            DestinationChange::Remove(name) => {
                let old = self.state.destinations.get(name);
                let settings =
                    field_lines(&old.map(|old| destinations::operations::config(&old.settings)));
                weakening("destination", name, "nothing more is sent to it", settings)
            }
        }
    }

    fn role(&self, change: RoleChange<'_>) -> PlanItem {
        match change {
            RoleChange::Assign(role, further) => {
                roles::describe::role(self.state, &role.staff, &role.servers, further)
            }
            RoleChange::Put { role, .. } => {
                let servers = self.state.role_servers(&role.user);
                let further = self.state.further_roles(&role.user);
                roles::describe::role(self.state, role, servers, further)
            }
            RoleChange::Remove(user) if self.state.has_role_rules() => {
                let rules = self.sso_rules().unwrap_or_default();
                let rules = field_lines(&json!({"sso.roles": rules.get("roles")}));
                weakening("role", user, "the SSO rules then decide the user's role", rules)
            }
            RoleChange::Remove(user) => item(Remove, "role", user, Vec::new()),
            RoleChange::FromSso => unknown(),
        }
    }

    fn server(&self, change: ServerChange<'_>) -> PlanItem {
        match change {
            ServerChange::Put(put, pinning) => servers::describe::server(self.state, put, pinning),
            ServerChange::Remove(id) => item(Remove, "server", self.server_name(&id), Vec::new()),
            ServerChange::Connect(connector) => {
                let name = self.server_name(&connector.server);
                let settings = parsed(&connector.settings);
                let mut item = compared("upstream OAuth of server", name, None, &settings);
                let accounts = if connector.each_owner { "one for each user" } else { "shared" };
                item.details.push(format!("accounts: {accounts}"));
                item
            }
            ServerChange::Disconnect(id) => {
                item(Remove, "upstream OAuth of server", self.server_name(&id), Vec::new())
            }
            ServerChange::Restart(_) => unknown(),
        }
    }

    fn sso(&self, change: SsoChange<'_>) -> PlanItem {
        let mut item = match change {
            SsoChange::Rules(text) => {
                compared("SSO rules", "", self.sso_rules().as_ref(), &parsed(text))
            }
            SsoChange::TeamRules { team, rules } => {
                let old = crate::sso::operations::document(self.state, Some(team));
                let new = json!({ "grants": parsed(rules) });
                compared("SSO rules of team", team, old.as_ref(), &new)
            }
        };
        for policy in given_by(StateChange::Sso(change)) {
            self.policies.attach(&mut item, &policy);
        }
        item
    }

    fn team(&self, change: TeamChange<'_>) -> PlanItem {
        match change {
            TeamChange::Put { name, description } => {
                let action = if self.state.teams.contains(name) { Change } else { Add };
                let details =
                    (!description.is_empty()).then(|| format!("description: {description}"));
                PlanItem { widens: false, ..item(action, "team", name, Vec::from_iter(details)) }
            }
            TeamChange::Reach(name, reach) => teams::describe::reach(self.state, name, reach),
            TeamChange::Remove(name) => item(Remove, "team", name, Vec::new()),
            TeamChange::Move { objects, to } => {
                item(Change, "teams", "", teams::describe::effects(self.state, objects, to))
            }
            TeamChange::Attach { policy, scopes } => {
                let mut all = self.state.teams.guardrails().remove(policy).unwrap_or_default();
                all.extend(scopes.iter().cloned());
                self.team(TeamChange::Guardrail { policy, scopes: &all })
            }
            TeamChange::Guardrail { policy, scopes } => {
                let config =
                    |scopes| guardrails::operations::config(scopes, |id| self.server_name(id));
                let stored = self.state.teams.guardrails().remove(policy);
                let old = stored.as_ref().map(config);
                if scopes.is_empty() {
                    return weakening(
                        "guardrail",
                        policy,
                        "it no longer applies",
                        field_lines(&old),
                    );
                }
                let mut item = compared("guardrail", policy, old.as_ref(), &config(scopes));
                item.widens = self.state.teams.detaches(policy, scopes);
                self.policies.attach(&mut item, policy);
                item
            }
        }
    }

    fn tools(&self, change: ToolChange<'_>) -> PlanItem {
        match change {
            ToolChange::Accept(server, tools) => self.accepted(server, |name, _| {
                tools.is_empty() || tools.iter().any(|tool| tool == name)
            }),
            ToolChange::AcceptDefinitions(server, hashes) => {
                self.accepted(server, |_, hash| hashes.contains(hash))
            }
            ToolChange::Pin(server, hashes) => self.pinned(server, hashes),
            ToolChange::Reject(server, hash) => {
                servers::describe::rejected(self.state, server, self.server_name(&server), hash)
            }
        }
    }

    fn user(&self, change: UserChange<'_>) -> PlanItem {
        match change {
            UserChange::Rename { from, to } => {
                item(Change, "user", from, vec![format!("name: {from} -> {to}")])
            }
            UserChange::Allow(owner) => {
                item(Change, "user", owner, vec!["may sign in again".to_owned()])
            }
            UserChange::Remove(user) => item(Remove, "user", user, Vec::new()),
            UserChange::ResetLabel { account, label, reason } => {
                #[expect(clippy::wildcard_enum_match_arm, reason = "no other account has labels")]
                let name = match account {
                    Account::Ownerless(grant) => self.grant_name(grant),
                    Account::Owner(user) => user.to_string(),
                    _ => String::new(),
                };
                let details = vec![format!("{label}: reset to 0"), format!("reason: {reason}")];
                item(Change, "label counter of", &name, details)
            }
        }
    }

    fn sso_rules(&self) -> Option<Value> {
        crate::sso::operations::document(self.state, None)
    }

    fn accepted(&self, server: ServerId, is_meant: impl Fn(&str, &[u8; 32]) -> bool) -> PlanItem {
        self.pinned(server, &servers::describe::accepted(self.state, server, is_meant))
    }

    fn pinned(&self, server: ServerId, new: &ToolHashes) -> PlanItem {
        servers::describe::pinned(self.state, server, self.server_name(&server), new)
    }

    pub(crate) fn server_name(&self, id: &ServerId) -> &str {
        let stored = self.state.servers.get(id).map(|server| &*server.name);
        self.new_servers.get(id).copied().or(stored).unwrap_or("?")
    }

    pub(crate) fn grant_name(&self, id: &GrantId) -> String {
        let by_id = || String::from_utf8_lossy(&id.0).into_owned();
        let stored = self.state.grants.get(id).map(|one| &*one.label);
        let name = stored.or_else(|| self.new_grants.get(id).copied());
        name.map_or_else(by_id, str::to_owned)
    }
}
