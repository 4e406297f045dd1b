//! The registered external checks.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::hex;
use tollbook_audit::limits::SHORT_BYTES_MAX;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{DescribedFields, redact};
use crate::audit::entry::Entry;
use crate::codec::encode;
use crate::command::{CheckCommand, CheckSettings, Command};
use crate::effects::{Bound, CommandResult};
use crate::rows::Row;
use crate::{State, limits};

/// A decision point that policies can name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalCheck {
    pub name: String,
    /// The index of the audit record of the last change. It never repeats, even if the check is
    /// removed and added again.
    pub revision: u64,
    pub settings: CheckSettings,
}

impl State {
    #[must_use]
    pub fn external_check(&self, name: &str) -> Option<&ExternalCheck> {
        self.checks.get(name)
    }

    /// All checks, ordered by name.
    pub fn external_checks(&self) -> impl Iterator<Item = &ExternalCheck> {
        self.checks.values()
    }

    /// The commands that restore all checks.
    #[must_use]
    pub fn check_commands(&self, actor: &str) -> Vec<Command> {
        let puts = self.external_checks().map(|check| CheckCommand::Put {
            actor: actor.into(),
            name: check.name.clone(),
            settings: check.settings.clone(),
            expected: 0,
        });
        puts.map(Command::from).collect()
    }

    /// Whether the command can only stop calls: it removes a check, or begins to enforce one. Any
    /// other change can let calls pass, or sends their data somewhere else.
    #[must_use]
    pub fn narrows_check(&self, command: &CheckCommand) -> bool {
        let CheckCommand::Put { name, settings, .. } = command else {
            return true;
        };
        self.external_check(name).is_some_and(|old| {
            *settings == CheckSettings { is_record_only: false, ..old.settings.clone() }
        })
    }

    pub(crate) fn check_command(
        &mut self,
        entry: &mut Entry,
        command: CheckCommand,
    ) -> CommandStepResult {
        match command {
            CheckCommand::Put { actor, name, settings, expected } => {
                self.check_put(entry, &actor, name, settings, expected)
            }
            CheckCommand::Remove { actor, name } => {
                within("actor", actor.len(), limits::NAME_BYTES)?;
                let fields = (self.check_fields(&name), Vec::new());
                self.checks.remove(&name).ok_or(CommandResult::NotFound)?;
                let event = AdminEvent {
                    actor: &actor,
                    action: AdminAction::CheckRemove,
                    target: &name,
                    name: &name,
                };
                self.described_record(entry, event, &fields);
                entry.touch(Row::Check(name));
                Ok(DONE)
            }
        }
    }

    fn check_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: String,
        settings: CheckSettings,
        expected: u64,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("name", name.len(), SHORT_BYTES_MAX)?;
        within("check", encode(&settings).len(), limits::CHECK_BYTES)?;
        let old = self.external_check(&name);
        let revision = old.map_or(0, |old| old.revision);
        if old.is_some_and(|old| old.settings == settings) {
            return Ok(CommandResult::Put { revision, changed: false });
        }
        if expected != revision {
            return Err(CommandResult::Conflict { revision });
        }
        if old.is_none() && self.is_full(Bound::Checks) {
            return Err(self.full(Bound::Checks));
        }
        let revision = self.next_index(entry);
        let before = self.check_fields(&name);
        self.checks.insert(name.clone(), ExternalCheck { name: name.clone(), revision, settings });
        let fields = (before, self.check_fields(&name));
        let event = AdminEvent { actor, action: AdminAction::CheckPut, target: &name, name: &name };
        self.described_record(entry, event, &fields);
        entry.touch(Row::Check(name));
        Ok(CommandResult::Put { revision, changed: true })
    }

    pub(crate) fn check_fields(&self, name: &str) -> DescribedFields {
        let Some(ExternalCheck { settings, .. }) = self.external_check(name) else {
            return DescribedFields::new();
        };
        let ca = settings.ca.as_ref().map(|pem| hex(&Sha256::digest(pem)));
        Vec::from([
            ("url", redact::url(&settings.url)),
            ("mode", if settings.is_record_only { "record_only" } else { "enforce" }.into()),
            ("credential", settings.credential.clone().unwrap_or_default()),
            ("ca_sha256", ca.unwrap_or_default()),
            ("networks", settings.networks.join(", ")),
            ("timeout_ms", settings.timeout_ms.to_string()),
            ("max_bytes", settings.max_bytes.to_string()),
        ])
    }
}
