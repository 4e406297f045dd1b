//! Describes commands as a plan: what each would change in a state, and whether it widens access.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use tollbook_audit::hex;
use tollbook_state::command::{
    AdminCommand, CaptureSetting, Command, ConsoleCommand, ExportCommand, GrantId, GrantPut,
    Micros, OAuthCommand, OnChange, PartCommand, PolicyPut, ProposedChange, SenderCommand,
    ServerId, ServerPut, ShadowCommand, Staff, ToolCommand, ToolHashes, Upstream, VaultCommand,
};
use tollbook_state::{Account, State};

use super::{export, secrets};
use crate::admin::api::PlanAction::{self, Add, Change, Remove};
use crate::admin::api::{GrantBinding, GrantConfig, PlanItem};
use crate::admin::operations::{destinations, policies, retention, roles, servers};
use crate::times::time;

const DAY_US: u64 = 86_400_000_000;

/// The state before the commands, and the servers that they add.
struct Describer<'a> {
    state: &'a State,
    new_servers: BTreeMap<ServerId, &'a str>,
    new_grants: BTreeMap<GrantId, &'a str>,
}

pub(in crate::admin) fn plan(state: &State, commands: &[Command]) -> Vec<PlanItem> {
    let puts = commands.iter().filter_map(servers::put_by);
    let grants = commands.iter().filter_map(|one| {
        let Command::GrantPut(put) = one else {
            return None;
        };
        Some((put.grant, &*put.label))
    });
    let describer = Describer {
        state,
        new_grants: grants.collect(),
        new_servers: puts.map(|(put, _)| (put.server, &*put.name)).collect(),
    };
    let items = commands.iter().filter_map(|one| describer.command(one));
    items.collect()
}

/// The field of a server's definition that a plan would not show in full, if there is one.
pub(in crate::admin) fn hidden_field(upstream: &Upstream) -> Option<String> {
    let mut config = export::server(upstream, OnChange::Hold);
    let variables = if let Upstream::Program { environment, .. } = upstream {
        environment.len()
    } else {
        0
    };
    if config.headers.len() < upstream.headers().len() {
        Some("headers".to_owned())
    } else if config.env.len() < variables {
        Some("env".to_owned())
    } else {
        secrets::hide(&mut config).pop().map(|path| path.join("."))
    }
}

/// A change that counts as widening, unless its caller knows better.
fn item(action: PlanAction, kind: &str, name: &str, details: Vec<String>) -> PlanItem {
    PlanItem {
        action,
        kind: kind.to_owned(),
        name: name.to_owned(),
        widens: action != Remove,
        details,
    }
}

/// A change that weakens a control, with what follows from it.
fn weakening(action: PlanAction, kind: &str, name: &str, result: &str) -> PlanItem {
    PlanItem {
        widens: true,
        ..item(action, kind, name, vec![result.to_owned()])
    }
}

/// A change that has no description. Its approver must not take it for harmless.
fn unknown() -> PlanItem {
    let advice = "this release cannot describe the change; reject it unless you know what it is";
    item(Change, "cluster", "", vec![advice.to_owned()])
}

/// An object that is added or changed, with a line for each field that differs.
fn compared<T: Serialize>(kind: &str, name: &str, old: Option<&T>, new: &T) -> PlanItem {
    let action = if old.is_some() { Change } else { Add };
    let [old, new] = [old, Some(new)].map(|side| {
        let mut fields = BTreeMap::new();
        flatten(
            "",
            &serde_json::to_value(side).unwrap_or_default(),
            &mut fields,
        );
        fields
    });
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let line = |name: &String| match (old.get(name), new.get(name)) {
        (old, new) if old == new => None,
        (None, Some(new)) if action == Add => Some(format!("{name}: {new}")),
        (old, new) => {
            let [old, new] = [old, new].map(|side| side.map_or("(none)", String::as_str));
            Some(format!("{name}: {old} -> {new}"))
        }
    };
    item(
        action,
        kind,
        name,
        names.into_iter().filter_map(line).collect(),
    )
}

fn difference(one: &crate::admin::api::PolicyDifference) -> String {
    let tool = one.tool.as_deref().unwrap_or("policy");
    format!("{} {tool}: {}", one.direction, one.text)
}

fn flatten(path: &str, value: &Value, fields: &mut BTreeMap<String, String>) {
    match value {
        Value::Null => {}
        Value::Object(all) => {
            for (name, value) in all {
                let dot = if path.is_empty() { "" } else { "." };
                flatten(&format!("{path}{dot}{name}"), value, fields);
            }
        }
        Value::Array(all) if all.iter().any(Value::is_object) => {
            for (at, value) in all.iter().enumerate() {
                fields.insert(format!("{path}[{at}]"), value.to_string());
            }
        }
        Value::String(text) => drop(fields.insert(path.to_owned(), text.clone())),
        Value::Array(_) | Value::Bool(_) | Value::Number(_) => {
            fields.insert(path.to_owned(), value.to_string());
        }
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other commands are no changes"
)]
impl Describer<'_> {
    fn command(&self, command: &Command) -> Option<PlanItem> {
        if let Some((put, mode)) = servers::put_by(command) {
            return Some(self.server(put, mode));
        }
        let plain = |action, kind, name: &str| item(action, kind, name, Vec::new());
        Some(match command {
            Command::ServerRemove { server, .. } => {
                plain(Remove, "server", self.server_name(server))
            }
            Command::PolicyPut(put) => self.policy(put),
            Command::PolicyRemove { name, .. } => plain(Remove, "policy", name),
            Command::Shadow(inner) => self.shadow(inner),
            Command::Sender(inner) => self.sender(inner),
            Command::GrantPut(put) => self.grant(put),
            Command::GrantRevoke { grant, .. } => plain(Remove, "grant", &self.grant_name(grant)),
            Command::GrantRotate(rotate) => {
                let details = vec!["a new token, which the author has".to_owned()];
                item(Change, "grant", &self.grant_name(&rotate.grant), details)
            }
            Command::JoinTokenPut(_) => {
                let details = vec!["a node that joins gets the cluster's keys".to_owned()];
                item(Add, "join token", "", details)
            }
            Command::CapturePut { setting, .. } => self.capture(*setting),
            Command::Erase { grant, day, .. } => {
                let day = time(Micros(u64::from(*day).saturating_mul(DAY_US)));
                let day = day.split('T').next().unwrap_or_default();
                let details = vec![format!("the payloads of {day} become unreadable for good")];
                item(Remove, "day key of grant", &self.grant_name(grant), details)
            }
            Command::Prune { pruned, .. } | Command::PruneBefore { pruned, .. } => {
                plain(Remove, "audit records before", &pruned.before.to_string())
            }
            Command::Vault(VaultCommand::CredentialPut(put)) => {
                let owner = put.owner.iter().map(|owner| format!("owner: {owner}"));
                let action = if put.expected == 0 { Add } else { Change };
                item(action, "credential", &put.name, owner.collect())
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
            Command::Vault(VaultCommand::CredentialRemove { name, .. }) => weakening(
                Remove,
                "credential",
                name,
                "a destination stops working without it",
            ),
            _ => unknown(),
        })
    }

    fn console(&self, command: &ConsoleCommand) -> Option<PlanItem> {
        Some(match command {
            ConsoleCommand::Propose(_, ProposedChange::Policy(put), _) => self.policy(put),
            ConsoleCommand::Propose(_, ProposedChange::Setting(_, new), _) => {
                let old = self.state.second_person();
                let details = vec![format!("{} -> {}", old.name(), new.name())];
                PlanItem {
                    widens: *new < old,
                    ..item(Change, "setting", "two_person", details)
                }
            }
            // The link belongs to the grant before it.
            ConsoleCommand::TicketPut(_) => return None,
            _ => unknown(),
        })
    }

    fn tools(&self, command: &ToolCommand) -> PlanItem {
        match command {
            ToolCommand::RolePut { staff, .. } => {
                self.role(staff, self.state.role_servers(&staff.person))
            }
            ToolCommand::RoleRemove { person, .. } => {
                let widens = self.state.has_role_rules();
                let details =
                    widens.then(|| "the SSO rules then decide the user's role".to_owned());
                PlanItem {
                    widens,
                    ..item(Remove, "role", person, Vec::from_iter(details))
                }
            }
            ToolCommand::Accept { server, tools, .. } => self.accepted(*server, |name, _| {
                tools.is_empty() || tools.iter().any(|tool| tool == name)
            }),
            ToolCommand::AcceptDefinitions {
                server,
                definitions,
                ..
            } => self.accepted(*server, |_, hash| definitions.contains(hash)),
            ToolCommand::Review {
                account,
                label,
                reason,
                ..
            } => {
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
        let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        match command {
            OAuthCommand::RulesPut { text, .. } => {
                let old = self.state.sign_in_rules().map(|rules| parsed(&rules.text));
                compared("SSO rules", "", old.as_ref(), &parsed(text))
            }
            OAuthCommand::OwnerAllow { owner, .. } => {
                item(Change, "user", owner, vec!["may sign in again".to_owned()])
            }
            OAuthCommand::ConnectorPut { connector, .. } => {
                let name = self.server_name(&connector.server);
                let settings = parsed(&connector.settings);
                let mut item = compared("upstream OAuth of server", name, None, &settings);
                let accounts = if connector.each_owner {
                    "one for each user"
                } else {
                    "shared"
                };
                item.details.push(format!("accounts: {accounts}"));
                item
            }
            _ => unknown(),
        }
    }

    fn admin(&self, command: &AdminCommand) -> PlanItem {
        match command {
            AdminCommand::RoleAssign { role, .. } => self.role(&role.staff, &role.servers),
            AdminCommand::UserRename { from, to, .. } => {
                item(Change, "user", from, vec![format!("name: {from} -> {to}")])
            }
            AdminCommand::ToolsPin { server, hashes, .. } => self.pinned(*server, hashes),
            AdminCommand::ToolReject { server, hash, .. } => PlanItem {
                widens: false,
                ..item(
                    Change,
                    "server",
                    self.server_name(server),
                    vec![format!("reject the tool definition {}", hex(hash))],
                )
            },
            _ => unknown(),
        }
    }

    fn export(&self, command: &ExportCommand) -> PlanItem {
        match command {
            ExportCommand::DestinationPut {
                name,
                settings,
                skips_existing,
                ..
            } => {
                let old = self.state.destination(name);
                let old = old.map(|old| destinations::config(&old.settings));
                let mut new = destinations::config(settings);
                new.skip_existing = *skips_existing && old.is_none();
                compared("destination", name, old.as_ref(), &new)
            }
            ExportCommand::DestinationRemove { name, .. } => {
                weakening(Remove, "destination", name, "nothing more is sent to it")
            }
            ExportCommand::RetentionPut { retention_us, .. } => {
                let [old, new] = [self.state.retention_us(), *retention_us];
                let line = format!("{} -> {}", retention::written(old), retention::written(new));
                let mut item = item(Change, "setting", "retention", vec![line]);
                item.widens = new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX);
                let result = "older audit records are deleted permanently";
                item.details.extend(item.widens.then(|| result.to_owned()));
                item
            }
            ExportCommand::HoldPut { hold, .. } => {
                let fields = serde_json::json!({
                    "users": hold.users,
                    "from": hold.from.map(time),
                    "until": hold.until.map(time),
                    "reason": hold.reason,
                });
                PlanItem {
                    widens: false,
                    ..compared("legal hold", &hold.name, None, &fields)
                }
            }
            ExportCommand::HoldRemove { name, .. } => weakening(
                Remove,
                "legal hold",
                name,
                "what it covers can be deleted again",
            ),
            ExportCommand::PruneUnexported { pruned, reason, .. } => {
                let result = format!("exports never get the records that they lack: {reason}");
                weakening(
                    Remove,
                    "audit records before",
                    &pruned.before.to_string(),
                    &result,
                )
            }
            _ => unknown(),
        }
    }

    fn server_name(&self, id: &ServerId) -> &str {
        let stored = self.state.server(id).map(|server| &*server.name);
        self.new_servers.get(id).copied().or(stored).unwrap_or("?")
    }

    fn grant_name(&self, id: &GrantId) -> String {
        let by_id = || String::from_utf8_lossy(&id.0).into_owned();
        let stored = self.state.grant(id).map(|one| &*one.label);
        let name = stored.or_else(|| self.new_grants.get(id).copied());
        name.map_or_else(by_id, str::to_owned)
    }

    /// Any other definition counts as widening, because credentials go where it says.
    fn server(&self, put: &ServerPut, mode: Option<OnChange>) -> PlanItem {
        let (old, old_mode) = (
            self.state.server(&put.server),
            self.state.inventory(put.server),
        );
        let (old_mode, mode) = (old_mode.on_change, mode.unwrap_or(old_mode.on_change));
        let shown = |upstream, mode| {
            let mut config = export::server(upstream, mode);
            secrets::hide(&mut config);
            config
        };
        let before = old.map(|old| shown(&old.upstream, old_mode));
        let mut item = compared(
            "server",
            &put.name,
            before.as_ref(),
            &shown(&put.upstream, mode),
        );
        if let Some(old) = old {
            let trust = |mode| OnChange::ALL.iter().position(|one| *one == mode);
            item.widens = old.upstream != put.upstream || trust(mode) > trust(old_mode);
            if old.name != put.name {
                item.details
                    .push(format!("name: {} -> {}", old.name, put.name));
                // SSO rules and approvers' limits refer to servers by name.
                item.widens = true;
            } else if item.details.is_empty() && item.widens {
                item.details
                    .push("a value that is redacted here changes".to_owned());
            }
        }
        item
    }

    fn sender(&self, command: &SenderCommand) -> PlanItem {
        let SenderCommand::Bind { grant, binding, .. } = command else {
            return unknown();
        };
        let old = self.state.binding(grant).map(GrantBinding::from);
        PlanItem {
            widens: old.is_some(),
            ..compared(
                "binding of grant",
                &self.grant_name(grant),
                old.as_ref(),
                &binding.into(),
            )
        }
    }

    fn shadow(&self, command: &ShadowCommand) -> PlanItem {
        let (action, name, details) = match command {
            ShadowCommand::Put { name, text, .. } => {
                let (differences, _) = policies::compare(policies::active(self.state, name), text);
                (Add, name, differences.iter().map(difference).collect())
            }
            ShadowCommand::Remove { name, .. } => (Remove, name, Vec::new()),
        };
        PlanItem {
            widens: false,
            ..item(action, "shadow of policy", name, details)
        }
    }

    fn policy(&self, put: &PolicyPut) -> PlanItem {
        let active = policies::active(self.state, &put.name);
        let action = if active.is_some() { Change } else { Add };
        let (differences, _) = policies::compare(active, &put.text);
        let is_safe = |direction: &str| ["tightens", "neutral"].contains(&direction);
        let widens = differences.iter().any(|one| !is_safe(&one.direction));
        let details = differences.iter().map(difference);
        // A new policy gives nothing until a grant has it, unless the SSO rules name it already.
        let named = format!(r#""policy":"{}""#, put.name);
        let rules = self.state.sign_in_rules();
        let is_used = action == Change || rules.is_some_and(|rules| rules.text.contains(&named));
        PlanItem {
            widens: is_used && (widens || differences.is_empty()),
            ..item(action, "policy", &put.name, details.collect())
        }
    }

    fn grant(&self, put: &GrantPut) -> PlanItem {
        let old = self.state.grant(&put.grant);
        let new = GrantConfig {
            server: Some(&put.server)
                .filter(|id| **id != ServerId::ALL)
                .map_or("", |id| self.server_name(id))
                .to_owned(),
            servers: None,
            policy: put.policy.clone(),
            owner: put.owner.clone(),
            expires: put.expires.map(time),
            binding: self.state.binding(&put.grant).map(Into::into),
        };
        let is_wider = old.is_none_or(|old| old.policy != put.policy || put.expires > old.expires);
        let old = old.map(|old| export::own_terms(self.state, old));
        PlanItem {
            widens: is_wider && put.policy.is_some(),
            ..compared("grant", &put.label, old.as_ref(), &new)
        }
    }

    fn part(&self, command: &PartCommand) -> Option<PlanItem> {
        let name =
            |grant, server| format!("{}: {}", self.grant_name(grant), self.server_name(server));
        Some(match command {
            PartCommand::Add {
                grant,
                part,
                prefix,
                ..
            } => {
                let (action, mut details) = (
                    if part.id == *grant { Change } else { Add },
                    vec![format!("prefix: {prefix}")],
                );
                details.extend(part.policy.iter().map(|policy| format!("policy: {policy}")));
                PlanItem {
                    widens: action == Add && part.policy.is_some(),
                    ..item(
                        action,
                        "server of grant",
                        &name(grant, &part.server),
                        details,
                    )
                }
            }
            PartCommand::Remove { grant, server, .. } => {
                item(Remove, "server of grant", &name(grant, server), Vec::new())
            }
            PartCommand::SsoServers { .. } => return None,
        })
    }

    fn role(&self, staff: &Staff, servers: &[String]) -> PlanItem {
        let old = self.state.staff_member(&staff.person);
        let old_servers = self.state.role_servers(&staff.person);
        let before = old.map(|old| export::role(old, old_servers));
        let mut item = compared(
            "role",
            &staff.person,
            before.as_ref(),
            &export::role(staff, servers),
        );
        if roles::is_usable(staff.token) && old.is_none_or(|old| old.token != staff.token) {
            // The approver can ask the user whether this is the hash of their own token.
            item.details
                .push(format!("token hash: {}", hex(&staff.token.0)));
        } else if let Some(old) = old {
            item.widens =
                old.role != staff.role || old_servers != servers || old.expires < staff.expires;
        }
        item
    }

    fn capture(&self, new: CaptureSetting) -> PlanItem {
        let old = self.state.capture();
        let (before, after) = (Some(export::capture(old)), export::capture(new));
        let mut item = compared("setting", "capture", before.as_ref(), &after);
        let is_shorter = new.retention_us < old.retention_us;
        if is_shorter {
            item.details
                .push("older payloads are deleted for good".to_owned());
        }
        item.widens = is_shorter || new.level < old.level || new.limit_bytes < old.limit_bytes;
        item
    }

    fn accepted(&self, server: ServerId, is_meant: impl Fn(&str, &[u8; 32]) -> bool) -> PlanItem {
        let mut hashes = self.state.accepted_hashes(server);
        for tool in self.state.tools_of(server) {
            let waiting = self.state.waiting_of(tool).map(|one| one.hash);
            let meant = waiting.filter(|hash| is_meant(&tool.name, hash));
            hashes.entry(tool.name.clone()).or_default().extend(meant);
        }
        self.pinned(server, &hashes)
    }

    fn pinned(&self, server: ServerId, new: &ToolHashes) -> PlanItem {
        let old = self.state.accepted_hashes(server);
        let only_in = |verb: &str, one: &ToolHashes, other: &ToolHashes| {
            let mut lines = Vec::new();
            for (tool, hashes) in one {
                let others = other.get(tool).cloned().unwrap_or_default();
                let only = hashes.difference(&others);
                lines.extend(only.map(|hash| format!("{verb} {tool} {}", hex(hash))));
            }
            lines
        };
        let added = only_in("accept", new, &old);
        let widens = !added.is_empty();
        let details = [added, only_in("quarantine", &old, new)].concat();
        PlanItem {
            widens,
            ..item(
                Change,
                "tools of server",
                self.server_name(&server),
                details,
            )
        }
    }
}
