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
use crate::rows::encoding::raw_key;
use crate::rows::{Rows, row, table};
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

/// The registered external checks.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CheckTable {
    rows: Rows<row::Check>,
}

table! {
    Check: String => ExternalCheck, in checks.rows;
    key: b"?" + raw_key;
    codec: value(|check| check.name.clone());
    kind: Check;
    archive: Private(|_| None);
}

impl CheckTable {
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&ExternalCheck> {
        self.rows.get(name)
    }

    /// All checks, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &ExternalCheck> {
        self.rows.values()
    }

    /// The commands that restore all checks.
    #[must_use]
    pub fn restore_commands(&self, actor: &str) -> Vec<Command> {
        let puts = self.iter().map(|check| CheckCommand::Put {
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
    pub fn is_narrowed_by(&self, command: &CheckCommand) -> bool {
        let CheckCommand::Put { name, settings, .. } = command else {
            return true;
        };
        self.get(name).is_some_and(|old| {
            *settings == CheckSettings { is_record_only: false, ..old.settings.clone() }
        })
    }

    pub(crate) fn fields(&self, name: &str) -> DescribedFields {
        let Some(ExternalCheck { settings, .. }) = self.get(name) else {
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

impl State {
    pub(crate) fn check_command(
        &mut self,
        entry: &mut Entry,
        command: CheckCommand,
    ) -> CommandStepResult {
        match command {
            CheckCommand::Put { actor, name, settings, expected } => {
                self.check_put(entry, &actor, &name, settings, expected)
            }
            CheckCommand::Remove { actor, name } => {
                within("actor", actor.len(), limits::NAME_BYTES)?;
                let fields = (self.checks.fields(&name), Vec::new());
                self.checks.rows.remove(entry, &name).ok_or(CommandResult::NotFound)?;
                let event = AdminEvent {
                    actor: &actor,
                    action: AdminAction::CheckRemove,
                    target: &name,
                    name: &name,
                };
                self.described_record(entry, event, &fields);
                Ok(DONE)
            }
        }
    }

    fn check_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        settings: CheckSettings,
        expected: u64,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("name", name.len(), SHORT_BYTES_MAX)?;
        within("check", encode(&settings).len(), limits::CHECK_BYTES)?;
        let old = self.checks.get(name);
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
        let before = self.checks.fields(name);
        self.checks.rows.insert(
            entry,
            name.into(),
            ExternalCheck { name: name.into(), revision, settings },
        );
        let fields = (before, self.checks.fields(name));
        let event = AdminEvent { actor, action: AdminAction::CheckPut, target: name, name };
        self.described_record(entry, event, &fields);
        Ok(CommandResult::Put { revision, changed: true })
    }
}
