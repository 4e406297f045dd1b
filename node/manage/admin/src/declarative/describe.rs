//! Describes commands as a plan: what each would change in a state, and whether it widens access.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use tollbook_api::PlanAction::{Add, Change, Remove};
use tollbook_api::PlanItem;
use tollbook_base::times::time;
use tollbook_state::command::TeamCommand;
use tollbook_state::command::{
    AdminCommand, Command, ConsoleCommand, ExportCommand, GrantId, LegalHold, Micros, OAuthCommand,
    PartCommand, ProposedChange, ServerId, ToolCommand, ToolHashes, VaultCommand,
};
use tollbook_state::{Account, State};

use super::items::{compared, field_lines, item, postponed, unknown, weakening};
use crate::policies::describe::{PolicyTexts, sso_policies};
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

pub(crate) fn plan(state: &State, commands: &[Command], values: &ValueView) -> Vec<PlanItem> {
    let puts = commands.iter().filter_map(servers::operations::put_by);
    let grants = commands.iter().filter_map(|one| {
        let (put, _) = one.grant_put()?;
        Some((put.grant, &*put.label))
    });
    let removed_parts = commands.iter().filter_map(|one| {
        if let Command::Parts(inner) = one
            && let PartCommand::Remove { grant, server, .. } = &**inner
        {
            Some((*grant, *server))
        } else {
            None
        }
    });
    let describer = Describer {
        state,
        policies: PolicyTexts::new(state, commands),
        removed_parts: removed_parts.collect(),
        new_grants: grants.collect(),
        new_servers: puts.map(|(put, _)| (put.server, &*put.name)).collect(),
    };
    let items = commands.chunk_by(is_one_change).filter_map(|group| {
        values.change(state, group).or_else(|| describer.command(group.first()?))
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

#[expect(clippy::wildcard_enum_match_arm, reason = "other commands are no changes")]
impl Describer<'_> {
    fn command(&self, command: &Command) -> Option<PlanItem> {
        if let Some((put, mode)) = servers::operations::put_by(command) {
            return Some(servers::describe::server(self.state, put, mode));
        }
        if let Some(item) = settings::describe(self.state, command) {
            return Some(item);
        }
        let plain = |action, kind, name: &str| item(action, kind, name, Vec::new());
        Some(match command {
            Command::ServerRemove { server, .. } => {
                plain(Remove, "server", self.server_name(server))
            }
            Command::PolicyPut(put) => self.policies.put(put),
            Command::PolicyRemove { name, .. } => self.policies.removal(name),
            Command::Shadow(inner) => self.policies.shadow(inner),
            Command::Lock(inner) => locks::describe::change(self.state, inner),
            Command::Scim(inner) => settings::scim::describe(self.state, &self.policies, inner),
            Command::Sender(inner) => self.sender(inner),
            Command::Issuer(inner) => self.issuer(inner),
            Command::Check(inner) => self.external_check(inner),
            Command::GrantPut(put) => self.grant(put, &[]),
            Command::GrantPutWith(put, options) => self.grant(put, options),
            Command::Team(inner) => self.team(inner),
            Command::GrantRevoke { grant, .. } => plain(Remove, "grant", &self.grant_name(grant)),
            Command::GrantRotate(rotate) => self.rotation(rotate),
            Command::JoinTokenPut(put) => {
                let details = vec![
                    "a node that joins gets the cluster's keys".to_owned(),
                    format!("expires: {}", postponed(put.expires)),
                ];
                item(Add, "join token", "", details)
            }
            Command::Erase { grant, day, .. } => {
                audit::describe::of_grant(self.state, *grant, *day)
            }
            Command::User(inner) => audit::describe::of_user(self.state, inner),
            Command::Prune { pruned, .. } => pruning(pruned.before, None),
            Command::PruneBefore { pruned, since, .. } => pruning(pruned.before, Some(*since)),
            Command::Vault(VaultCommand::CredentialPut(put)) => {
                let uses =
                    servers::describe::credential_uses(self.state, &put.name, put.owner.as_deref());
                let action = if put.expected == 0 { Add } else { Change };
                item(action, "credential", &put.name, uses)
            }
            Command::Vault(VaultCommand::RecoveryShown { .. }) => {
                let details = vec!["it is never shown again; check that it is stored".to_owned()];
                item(Remove, "recovery key", "", details)
            }
            Command::Console(inner) => return self.console(inner),
            Command::Tools(inner) => self.tools(inner),
            Command::OAuth(inner) => self.oauth(inner),
            Command::Admin(inner) => self.admin(inner),
            Command::Export(inner) => self.export(inner),
            Command::Parts(inner) => self.part(inner)?,
            Command::Vault(VaultCommand::CredentialRemove { name, owner, .. }) => {
                let result = "a destination stops working without it";
                let uses = servers::describe::credential_uses(self.state, name, owner.as_deref());
                weakening("credential", name, result, uses)
            }
            _ => unknown(),
        })
    }

    fn console(&self, command: &ConsoleCommand) -> Option<PlanItem> {
        Some(match command {
            ConsoleCommand::Propose(_, ProposedChange::Policy(put), _) => self.policies.put(put),
            ConsoleCommand::Propose(_, ProposedChange::Setting(_, new), _) => {
                let old = self.state.two_person();
                let details = vec![format!("{} -> {}", old.name(), new.name())];
                PlanItem { widens: *new < old, ..item(Change, "setting", "two_person", details) }
            }
            // The link is part of the preceding grant's item.
            ConsoleCommand::TicketPut(_) => return None,
            _ => unknown(),
        })
    }

    fn team(&self, command: &TeamCommand) -> PlanItem {
        match command {
            TeamCommand::Put { name, description, .. } => {
                let action = if self.state.has_team(name) { Change } else { Add };
                let details =
                    (!description.is_empty()).then(|| format!("description: {description}"));
                PlanItem { widens: false, ..item(action, "team", name, Vec::from_iter(details)) }
            }
            TeamCommand::Remove { name, .. } => item(Remove, "team", name, Vec::new()),
            TeamCommand::Move { objects, to, .. } => item(
                Change,
                "teams",
                "",
                teams::describe::effects(self.state, objects, to.as_deref()),
            ),
            TeamCommand::GuardrailPut { policy, scopes, .. } => {
                let config =
                    |scopes| guardrails::operations::config(scopes, |id| self.server_name(id));
                let stored = self.state.guardrails().remove(&**policy);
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
                item.widens = self.state.detaches(policy, scopes);
                self.policies.attach(&mut item, policy);
                item
            }
            TeamCommand::SsoRulesPut { team, rules, .. } => {
                let (old, new) = (
                    crate::sso::operations::document(self.state, Some(team)),
                    json!({ "grants": parsed(rules) }),
                );
                let mut item = compared("SSO rules of team", team, old.as_ref(), &new);
                for policy in sso_policies(&new.to_string()) {
                    self.policies.attach(&mut item, &policy);
                }
                item
            }
            TeamCommand::OnBehalf { .. } => unknown(),
        }
    }

    fn tools(&self, command: &ToolCommand) -> PlanItem {
        match command {
            ToolCommand::RolePut { staff, .. } => {
                let further = self.state.further_roles(&staff.user);
                roles::describe::role(
                    self.state,
                    staff,
                    self.state.role_servers(&staff.user),
                    further,
                )
            }
            ToolCommand::RoleRemove { user, .. } if self.state.has_role_rules() => {
                let rules = self.sso_rules().unwrap_or_default();
                let rules = field_lines(&json!({"sso.roles": rules.get("roles")}));
                weakening("role", user, "the SSO rules then decide the user's role", rules)
            }
            ToolCommand::RoleRemove { user, .. } => item(Remove, "role", user, Vec::new()),
            ToolCommand::Accept { server, tools, .. } => self.accepted(*server, |name, _| {
                tools.is_empty() || tools.iter().any(|tool| tool == name)
            }),
            ToolCommand::AcceptDefinitions { server, definitions, .. } => {
                self.accepted(*server, |_, hash| definitions.contains(hash))
            }
            ToolCommand::Review { account, label, reason, .. } => {
                let name = match account {
                    Account::Ownerless(grant) => self.grant_name(grant),
                    Account::Owner(user) => user.clone(),
                    _ => String::new(),
                };
                let details = vec![format!("{label}: reset to 0"), format!("reason: {reason}")];
                item(Change, "label counter of", &name, details)
            }
            _ => unknown(),
        }
    }

    fn oauth(&self, command: &OAuthCommand) -> PlanItem {
        match command {
            OAuthCommand::RulesPut { text, .. } => {
                let mut item = compared("SSO rules", "", self.sso_rules().as_ref(), &parsed(text));
                for policy in sso_policies(text) {
                    self.policies.attach(&mut item, &policy);
                }
                item
            }
            OAuthCommand::OwnerAllow { owner, .. } => {
                item(Change, "user", owner, vec!["may sign in again".to_owned()])
            }
            OAuthCommand::ConnectorPut { connector, .. } => {
                let name = self.server_name(&connector.server);
                let settings = parsed(&connector.settings);
                let mut item = compared("upstream OAuth of server", name, None, &settings);
                let accounts = if connector.each_owner { "one for each user" } else { "shared" };
                item.details.push(format!("accounts: {accounts}"));
                item
            }
            _ => unknown(),
        }
    }

    fn admin(&self, command: &AdminCommand) -> PlanItem {
        match command {
            AdminCommand::RoleAssign { role, .. } => {
                roles::describe::role(self.state, &role.staff, &role.servers, &[])
            }
            AdminCommand::RolesAssign { role, further, .. } => {
                roles::describe::role(self.state, &role.staff, &role.servers, further)
            }
            AdminCommand::UserRename { from, to, .. } => {
                item(Change, "user", from, vec![format!("name: {from} -> {to}")])
            }
            AdminCommand::ToolsPin { server, hashes, .. } => self.pinned(*server, hashes),
            AdminCommand::ToolReject { server, hash, .. } => {
                servers::describe::rejected(self.state, *server, self.server_name(server), hash)
            }
            _ => unknown(),
        }
    }

    fn export(&self, command: &ExportCommand) -> PlanItem {
        match command {
            ExportCommand::DestinationPut { name, settings, skips_existing, .. } => {
                let old = self.state.destination(name);
                let old = old.map(|old| destinations::operations::config(&old.settings));
                let mut new = destinations::operations::config(settings);
                new.skip_existing = *skips_existing && old.is_none();
                compared("destination", name, old.as_ref(), &new)
            }
            ExportCommand::DestinationRemove { name, .. } => {
                let old = self.state.destination(name);
                let settings =
                    field_lines(&old.map(|old| destinations::operations::config(&old.settings)));
                weakening("destination", name, "nothing more is sent to it", settings)
            }
            ExportCommand::HoldPut { hold, .. } => {
                PlanItem { widens: false, ..item(Add, "legal hold", &hold.name, hold_lines(hold)) }
            }
            ExportCommand::HoldRemove { name, .. } => {
                let hold = self.state.legal_holds().find(|hold| hold.name == *name);
                let terms = hold.map(hold_lines).unwrap_or_default();
                weakening("legal hold", name, "what it covers can be deleted again", terms)
            }
            ExportCommand::PruneUnexported { pruned, since, reason, .. } => {
                let result = format!("exports never get the records that they lack: {reason}");
                let item = pruning(pruned.before, Some(*since));
                weakening(&item.kind, &item.name, &result, item.details)
            }
            _ => unknown(),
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
        let stored = self.state.server(id).map(|server| &*server.name);
        self.new_servers.get(id).copied().or(stored).unwrap_or("?")
    }

    pub(crate) fn grant_name(&self, id: &GrantId) -> String {
        let by_id = || String::from_utf8_lossy(&id.0).into_owned();
        let stored = self.state.grant(id).map(|one| &*one.label);
        let name = stored.or_else(|| self.new_grants.get(id).copied());
        name.map_or_else(by_id, str::to_owned)
    }
}
