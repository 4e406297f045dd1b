//! Rebuilds the changes that follow a state of version 1.0.0 or 1.1.0, which is up to an hour old.
//! Later versions archive their rows, so a new kind of change needs nothing here, unless it is one
//! of the `restrictions`, which every replay rebuilds.
//!
//! Each record becomes the command that wrote it. Records have no secrets, so some changes cannot
//! be rebuilt. If such a change may have restricted access, its object is disabled or locked.

mod grants;
mod locks;
mod teams;
mod users;

use std::collections::BTreeMap;

use tollbook_audit::actions::{AdminAction, ObjectKind};
use tollbook_audit::read::RecordKind;
use tollbook_base::times::read_rfc_3339;
use tollbook_evidence::history::{History, RecordedChange};
use tollbook_gate::decide::policies::policy_put;
use tollbook_state::command::CheckCommand;
use tollbook_state::command::TeamCommand;
use tollbook_state::command::{
    CaptureLevel, CaptureSetting, Command, ExportCommand, IssuerCommand, LegalHold, LockTarget,
    Micros, OAuthCommand, PolicyDigest, ShadowCommand, TwoPersonMode, UserId, VaultCommand,
};
use tollbook_state::{GATEWAY_ACTOR, State};

use super::{ACTOR, ChangeResult, ReplayError, StateReplay, grant_id, server_id};

/// What rebuilding a change needs besides its record.
#[derive(Default)]
pub(super) struct LegacyReplay {
    /// The number of records whose changes the credentials and known values include.
    secrets: u64,
    texts: History,
    /// The former and the new name of each rename, by its time.
    renames: BTreeMap<u64, Vec<(String, String)>>,
}

impl LegacyReplay {
    pub(super) fn new(secrets: u64) -> Self {
        Self { secrets, ..Self::default() }
    }

    pub(super) fn look_ahead(&mut self, index: u64, record: &[u8]) -> Result<(), ReplayError> {
        if RecordKind::Text.is_of(record) {
            self.texts.add(index, record)?;
        } else if RecordKind::Admin.is_of(record) {
            let change = RecordedChange::parse(index, record)?;
            if change.action() == AdminAction::OwnerRename {
                self.renames.entry(change.t).or_default().push((change.target, change.name));
            }
        }
        Ok(())
    }
}

impl StateReplay<'_> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "those versions had no other kind")]
    pub(super) fn rebuild(&mut self, change: &RecordedChange) -> Result<ChangeResult, ReplayError> {
        self.rename_first()?;
        let all_calls = || ChangeResult::Locked(LockTarget::default());
        Ok(match change.object {
            // Its kind is only a guess, and it may be any restriction.
            _ if change.action() == AdminAction::Unknown => all_calls(),
            // A restored cluster has its own members, and no requests or sign-ins. The changes
            // that a plan or a review has made have records of their own.
            ObjectKind::Cluster
            | ObjectKind::Configuration
            | ObjectKind::Confirmation
            | ObjectKind::Proposal
            | ObjectKind::Review
            | ObjectKind::SignIn => ChangeResult::Done,
            // Only a restore records marks in this way, and the archive's first state is later.
            ObjectKind::Mark => ChangeResult::Done,
            // A restart of processes changes nothing that is stored.
            ObjectKind::Process => ChangeResult::Done,
            ObjectKind::Credential | ObjectKind::Set if change.index < self.legacy.secrets => {
                ChangeResult::Done
            }
            ObjectKind::Credential => self.credential_change(change),
            ObjectKind::Check => self.check_change(change),
            ObjectKind::Set => set_change(change),
            ObjectKind::Grant => self.grant_change(change)?,
            ObjectKind::Endpoint if change.actor == GATEWAY_ACTOR => ChangeResult::Done,
            ObjectKind::Endpoint => ChangeResult::Missing,
            ObjectKind::Label if change.action() == AdminAction::LabelsAdd => {
                self.labels_add(change)
            }
            ObjectKind::Label => self.review(change)?,
            ObjectKind::Lock => self.lock_change(change)?,
            ObjectKind::Role => self.role_change(change),
            ObjectKind::Scim => self.scim_change(change)?,
            ObjectKind::Guardrails | ObjectKind::Team | ObjectKind::TeamObject => {
                let before = self.state.clone();
                let is_done = self
                    .team_commands(change)
                    .is_some_and(|all| all.into_iter().all(|it| self.run(it)));
                // The known values can be newer than the change, and so belong to a later team.
                self.state.known = before.known;
                if is_done { ChangeResult::Done } else { all_calls() }
            }
            ObjectKind::SsoRules => self.sso_rules_change(change),
            ObjectKind::Suspension => self.suspension(change)?,
            ObjectKind::User => self.user_change(change)?,
            ObjectKind::OAuth | ObjectKind::Pinning | ObjectKind::Server | ObjectKind::Tool => {
                self.server_change(change)
            }
            ObjectKind::TwoPerson if change.action() == AdminAction::BreakGlass => {
                ChangeResult::Done
            }
            ObjectKind::TwoPerson => {
                let is_set = |mode: &TwoPersonMode| Some(mode.name()) == after(change, "mode");
                let mode = TwoPersonMode::ALL.into_iter().find(is_set);
                self.two_person = mode.ok_or(ReplayError::Refused("the two-person setting"))?;
                ChangeResult::Done
            }
            ObjectKind::Capture
            | ObjectKind::Destination
            | ObjectKind::Hold
            | ObjectKind::Retention
            | ObjectKind::Shadow => {
                self.run_or(self.setting_command(change), ChangeResult::Missing)
            }
            // Trusted issuers and policies have a command. A later kind has none.
            _ => self.run_or(self.rule_command(change), all_calls()),
        })
    }

    /// The text whose digest is the change's field `digest`.
    fn text_of(&self, change: &RecordedChange) -> Option<String> {
        Some(self.legacy.texts.text(after(change, "digest")?).ok()?.1.to_owned())
    }

    /// Drops the missing changes of an object that this change has ended or replaced.
    fn forget_missing(&mut self, change: &RecordedChange) {
        self.missing.retain(|(it, _)| {
            (it.change.object, &it.change.target) != (change.object, &change.target)
        });
    }

    fn sso_rules_change(&mut self, change: &RecordedChange) -> ChangeResult {
        // The recorded text has all teams' rules, also if none are left.
        let teams = self.state.sso_rules.parts().into_iter().flat_map(|(_, it)| it.into_keys());
        for team in Vec::from_iter(teams) {
            self.run(TeamCommand::SsoRulesPut {
                actor: ACTOR.to_owned(),
                team,
                rules: "[]".to_owned(),
            });
        }
        self.run_or(self.rule_command(change), ChangeResult::Locked(LockTarget::default()))
    }

    /// A record hides what may be secret in a server's definition, so none can be rebuilt.
    fn server_change(&mut self, change: &RecordedChange) -> ChangeResult {
        let known = server_id(&change.target).filter(|id| self.state.servers.get(id).is_some());
        let locked = ChangeResult::Locked(LockTarget { server: known, ..LockTarget::default() });
        let actor = ACTOR.to_owned();
        if change.action() == AdminAction::ServerRemove {
            self.missing.retain(|(it, _)| !it.change.target.ends_with(&change.target));
        }
        match (&*change.action, known) {
            ("server_remove", Some(server)) => {
                self.run_or(Some(Command::ServerRemove { actor, server, expected: None }), locked)
            }
            ("oauth_disconnect", Some(server)) => {
                self.run_or(Some(OAuthCommand::ConnectorRemove { actor, server }), locked)
            }
            ("server_remove" | "tools_reject", _) => ChangeResult::Done,
            ("tools_accept", _) if change.actor == GATEWAY_ACTOR => ChangeResult::Done,
            ("tools_accept", _) | (_, None) => ChangeResult::Missing,
            (_, Some(_)) => locked,
        }
    }

    /// A replaced value may have leaked, so it is not restored.
    fn credential_change(&mut self, change: &RecordedChange) -> ChangeResult {
        let is_own = change.actor == GATEWAY_ACTOR && change.action() == AdminAction::CredentialSet;
        if is_own || !change.action.starts_with("credential_") {
            return ChangeResult::Done;
        }
        let name = change.name.clone();
        let owner = change.value("user").map(str::to_owned);
        let remove = VaultCommand::CredentialRemove { actor: ACTOR.to_owned(), name, owner };
        match (&*change.action, self.run(Command::Vault(remove))) {
            ("credential_remove", _) => ChangeResult::Done,
            (_, true) => ChangeResult::Disabled("the credential's former value"),
            (_, false) => ChangeResult::Missing,
        }
    }

    /// A record hides what may be secret in a check's URL. Without the check, its calls are denied.
    fn check_change(&mut self, change: &RecordedChange) -> ChangeResult {
        self.run(CheckCommand::Remove { actor: ACTOR.to_owned(), name: change.target.clone() });
        match &*change.action {
            "check_remove" => ChangeResult::Done,
            _ => ChangeResult::Disabled("the calls that need the check"),
        }
    }

    /// The command for a change of what decides calls.
    fn rule_command(&self, change: &RecordedChange) -> Option<Command> {
        let actor = ACTOR.to_owned();
        let name = change.target.clone();
        Some(match &*change.action {
            "policy_put" => {
                let text = self.text_of(change)?;
                let policy = tollbook_policy::load(&text).ok()?;
                Command::PolicyPut(policy_put(ACTOR, &name, &text, &policy))
            }
            "policy_remove" => Command::PolicyRemove { actor, name, expected: None },
            "sign_in_rules" => OAuthCommand::RulesPut { actor, text: self.text_of(change)? }.into(),
            "issuer_put" => {
                let settings = serde_json::from_str(&self.text_of(change)?).ok()?;
                let expected = issuer_revision(self.state, &name);
                IssuerCommand::Put { actor, name, settings, expected }.into()
            }
            "issuer_remove" => IssuerCommand::Remove { actor, name }.into(),
            _ => return None,
        })
    }

    /// The command for a change that decides no call.
    fn setting_command(&self, change: &RecordedChange) -> Option<Command> {
        let actor = ACTOR.to_owned();
        let name = change.target.clone();
        let retention_us = after(change, "retention_seconds")
            .and_then(|seconds| seconds.parse::<u64>().ok()?.checked_mul(1_000_000));
        Some(match &*change.action {
            "capture_set" => {
                let setting = CaptureSetting {
                    level: CaptureLevel::parse(after(change, "level")?)?,
                    limit_bytes: after(change, "limit_bytes")?.parse().ok()?,
                    retention_us: retention_us?,
                };
                Command::CapturePut { actor, setting }
            }
            "retention_set" => ExportCommand::RetentionPut { actor, retention_us }.into(),
            "hold_put" => {
                let hold = LegalHold {
                    name,
                    // Without the whole list, the hold covers all users.
                    users: list_after(change, "users").unwrap_or_default(),
                    from: time_after(change, "from"),
                    until: time_after(change, "until"),
                    reason: after(change, "reason").unwrap_or_default().to_owned(),
                };
                ExportCommand::HoldPut { actor, hold }.into()
            }
            "hold_remove" => ExportCommand::HoldRemove { actor, name }.into(),
            "destination_remove" => ExportCommand::DestinationRemove { actor, name }.into(),
            "shadow_put" => {
                let text = self.text_of(change)?;
                let digest = PolicyDigest(tollbook_policy::load(&text).ok()?.digest());
                ShadowCommand::Put { actor, name, digest, text }.into()
            }
            "shadow_remove" => ShadowCommand::Remove { actor, name }.into(),
            _ => return None,
        })
    }
}

/// A field's value after the change, if it is set.
fn after<'c>(change: &'c RecordedChange, name: &str) -> Option<&'c str> {
    let field = change.fields.iter().find(|field| field.name == name)?;
    Some(field.after.as_str()).filter(|value| !value.is_empty())
}

fn time_after(change: &RecordedChange, name: &str) -> Option<Micros> {
    read_rfc_3339(after(change, name)?)
}

/// The items of a list field. `None` if the record had no room for all of them.
fn list_after(change: &RecordedChange, name: &str) -> Option<Vec<String>> {
    let list = after(change, name).unwrap_or_default();
    let items = list.split(", ").filter(|item| !item.is_empty()).map(str::to_owned);
    (!list.ends_with('…')).then(|| items.collect())
}

fn issuer_revision(state: &State, name: &str) -> u64 {
    state.issuers.get(name).map_or(0, |issuer| issuer.revision)
}

/// Known values are at most seconds behind the records, so a removal only locks their holder.
fn set_change(change: &RecordedChange) -> ChangeResult {
    match &*change.action {
        "set_add" if change.value("call").is_some() => ChangeResult::Done,
        "set_add" | "set_reset" => ChangeResult::Missing,
        _ => ChangeResult::Locked(LockTarget {
            user: UserId::parse(&change.target),
            grant: grant_id(&change.target),
            ..LockTarget::default()
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locks_all_calls(action: &str) -> bool {
        let record = format!(
            r#"{{"t":1,"actor":"ann","action":"{action}","target":"x","name":"","revision":0}}"#
        );
        let change = RecordedChange::parse(0, record.as_bytes()).unwrap();
        let result = StateReplay::new(&mut State::new()).rebuild(&change).unwrap();
        matches!(result, ChangeResult::Locked(target) if target == LockTarget::default())
    }

    #[test]
    fn an_unknown_action_locks_all_calls_whatever_kind_it_resembles() {
        assert!(locks_all_calls("embargo_put"));
        for kind in ObjectKind::ALL {
            assert!(locks_all_calls(&format!("{}_freeze", kind.name())), "{kind:?}");
        }
        assert!(!locks_all_calls("join"));
    }
}
