//! The replicated settings: their rows, how they change, and how they are described and restored.
//!
//! The two-person setting is not here, because it decides how other changes are applied.

use alloc::string::ToString as _;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::actions::{AdminAction, ObjectKind};

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe;
use crate::audit::describe::BaselineObject;
use crate::audit::describe::DescribedFields;
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::cluster::genesis::too_large;
use crate::codec::{CodecError, decode, encode};
use crate::command::{CaptureSetting, Command, ExportCommand, RELEASE_2_0};
use crate::effects::CommandResult;
use crate::rows::{CAPTURE, Row};
use crate::{GATEWAY_ACTOR, State, limits};

// The key of each further row. It must differ from the prefixes in `rows`.
const RETENTION: u8 = b'X';

/// Each setting is `None` until it is changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SettingTables {
    capture: Option<CaptureSetting>,
    pub(crate) retention: Option<RetentionRow>,
}

/// The retention setting as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetentionRow {
    pub(crate) retention_us: u64,
    /// The day of the last automatic pruning under this setting, since the Unix epoch.
    pub(crate) pruned_on: Option<u32>,
}

/// The row of one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SettingRow {
    Capture,
    Retention,
}

impl From<SettingRow> for Row {
    fn from(row: SettingRow) -> Self {
        match row {
            SettingRow::Capture => Self::Capture,
            SettingRow::Retention => Self::Setting(RETENTION),
        }
    }
}

impl SettingTables {
    /// The stored rows. The state's digest depends on their order, so add new ones at the end.
    pub(crate) fn rows(&self) -> impl Iterator<Item = SettingRow> + use<> {
        let Self { capture, retention } = self;
        let rows = [capture.map(|_| SettingRow::Capture), retention.map(|_| SettingRow::Retention)];
        rows.into_iter().flatten()
    }

    pub(crate) fn value(&self, row: &Row) -> Option<Vec<u8>> {
        match self.rows().find(|one| Row::from(*one) == *row)? {
            SettingRow::Capture => self.capture.as_ref().map(encode),
            SettingRow::Retention => self.retention.as_ref().map(encode),
        }
    }

    /// Loads a row. Returns `None` if the key is not that of a setting.
    pub(crate) fn load(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<SettingRow>, CodecError> {
        Ok(Some(match key.first().copied() {
            Some(CAPTURE) => {
                self.capture = Some(decode(value)?);
                SettingRow::Capture
            }
            Some(RETENTION) => {
                self.retention = Some(decode(value)?);
                SettingRow::Retention
            }
            Some(_) | None => return Ok(None),
        }))
    }
}

impl State {
    /// Which payloads are captured by default, and for how long.
    #[must_use]
    pub fn capture(&self) -> CaptureSetting {
        self.settings.capture.unwrap_or_else(|| CaptureSetting::off(self.version()))
    }

    /// Whether the capture setting was ever changed.
    #[must_use]
    pub const fn has_capture_setting(&self) -> bool {
        self.settings.capture.is_some()
    }

    /// How long audit records are retained, in microseconds. None: until they are pruned by hand.
    #[must_use]
    pub fn retention_us(&self) -> Option<u64> {
        self.settings.retention.map(|row| row.retention_us)
    }

    /// The commands that give a new cluster these settings.
    #[must_use]
    pub fn setting_commands(&self, actor: &str) -> Vec<Command> {
        let command = |row| {
            let actor = actor.into();
            match row {
                SettingRow::Capture => {
                    let setting = self.capture();
                    Command::CapturePut { actor, setting }
                }
                SettingRow::Retention => {
                    let retention_us = self.retention_us();
                    ExportCommand::RetentionPut { actor, retention_us }.into()
                }
            }
        };
        self.settings.rows().map(command).collect()
    }

    pub(crate) fn baseline_capture(&self, entry: &mut Entry) {
        let object = BaselineObject::setting(ObjectKind::Capture, "capture");
        self.describe(entry, object, 0, &self.capture_fields());
    }

    pub(crate) fn baseline_retention(&self, entry: &mut Entry) {
        if self.settings.retention.is_some() {
            let object = BaselineObject::setting(ObjectKind::Retention, "log");
            self.describe(entry, object, 0, &self.retention_fields());
        }
    }

    pub(crate) fn capture_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        setting: CaptureSetting,
    ) -> CommandResult {
        let limit = usize::try_from(setting.limit_bytes).unwrap_or(usize::MAX);
        let checked = too_large("actor", actor.len(), limits::NAME_BYTES)
            .and_then(|()| too_large("payload limit", limit, limits::PAYLOAD_BYTES));
        if let Err(rejection) = checked {
            return CommandResult::Rejected(rejection);
        }
        // The gateway only supplies the first setting, perhaps from a node that is catching up. It
        // must not undo an administrator's choice, or expire stored payloads.
        let shortens = setting.retention_us < self.capture().retention_us;
        let is_late = self.settings.capture.is_some() || (shortens && self.payload_file.is_some());
        let is_ignored = is_late && actor == GATEWAY_ACTOR;
        let changed = !is_ignored && self.capture() != setting;
        if changed {
            self.store_capture(entry, actor, setting);
        }
        CommandResult::Put { revision: 0, changed }
    }

    pub(crate) fn store_capture(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        setting: CaptureSetting,
    ) {
        let old = self.capture_fields();
        self.settings.capture = Some(setting);
        entry.touch(SettingRow::Capture.into());
        let fields = (old, self.capture_fields());
        let event = AdminEvent {
            actor,
            action: AdminAction::CaptureSet,
            target: "capture",
            name: setting.level.name(),
        };
        self.described_record(entry, event, &fields);
    }

    fn capture_fields(&self) -> DescribedFields {
        let setting = self.capture();
        let limit = match setting.limit_bytes {
            CaptureSetting::REQUEST_LIMIT if self.version() >= RELEASE_2_0 => "default".into(),
            bytes => bytes.to_string(),
        };
        Vec::from([
            ("level", setting.level.name().into()),
            ("limit_bytes", limit),
            ("retention_seconds", (setting.retention_us / 1_000_000).to_string()),
        ])
    }

    pub(crate) fn retention_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        retention_us: Option<u64>,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        if self.retention_us() == retention_us {
            return Ok(UNCHANGED);
        }
        let old = self.retention_fields();
        self.settings.retention =
            retention_us.map(|retention_us| RetentionRow { retention_us, pruned_on: None });
        entry.touch(SettingRow::Retention.into());
        let fields = (old, self.retention_fields());
        let event =
            AdminEvent { actor, action: AdminAction::RetentionSet, target: "log", name: "" };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    fn retention_fields(&self) -> DescribedFields {
        let seconds = self.retention_us().map(|us| (us / 1_000_000).to_string());
        describe::single("retention_seconds", seconds.unwrap_or_default())
    }
}
