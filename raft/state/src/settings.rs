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
use crate::audit::evidence::day_of;
use crate::cluster::genesis::too_large;
use crate::command::{CaptureSetting, Command, ExportCommand, Micros, RELEASE_2_0};
use crate::effects::CommandResult;
use crate::rows::encoding::raw_key;
use crate::rows::{OptionalRow, row, table};
use crate::{GATEWAY_ACTOR, State, limits};

/// Each setting has no row until it is changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SettingTables {
    capture: OptionalRow<row::Capture>,
    pub(crate) retention: OptionalRow<row::Retention>,
}

table! {
    Capture: () => CaptureSetting, in settings.capture;
    key: b"Z" + raw_key;
    codec: value(|_| ());
    kind: Setting;
    archive: WriteOnce;
}

table! {
    Retention: () => RetentionRow, in settings.retention;
    key: b"X" + raw_key;
    codec: value(|_| ());
    kind: Setting;
    archive: WriteOnce;
}

/// The retention setting as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetentionRow {
    pub(crate) retention_us: u64,
    /// The day of the last automatic pruning under this setting, since the Unix epoch.
    pub(crate) pruned_on: Option<u32>,
}

impl SettingTables {
    /// The time before which records have expired, unless they were already pruned on that day.
    #[must_use]
    pub fn pruning_due(&self, now: Micros) -> Option<Micros> {
        let row = (*self.retention)?;
        let is_due = row.pruned_on.is_none_or(|day| day < day_of(now));
        is_due.then_some(Micros(now.0.saturating_sub(row.retention_us)))
    }

    /// Whether the capture setting was ever changed.
    #[must_use]
    pub fn has_capture_setting(&self) -> bool {
        self.capture.is_some()
    }

    /// How long audit records are retained, in microseconds. None: until they are pruned by hand.
    #[must_use]
    pub fn retention_us(&self) -> Option<u64> {
        self.retention.map(|row| row.retention_us)
    }

    /// The commands that give a new cluster these settings.
    #[must_use]
    pub fn restore_commands(&self, actor: &str) -> Vec<Command> {
        let mut commands = Vec::new();
        if let Some(setting) = *self.capture {
            commands.push(Command::CapturePut { actor: actor.into(), setting });
        }
        if let Some(row) = *self.retention {
            let retention_us = Some(row.retention_us);
            commands.push(ExportCommand::RetentionPut { actor: actor.into(), retention_us }.into());
        }
        commands
    }

    fn retention_fields(&self) -> DescribedFields {
        let seconds = self.retention_us().map(|us| (us / 1_000_000).to_string());
        describe::single("retention_seconds", seconds.unwrap_or_default())
    }
}

impl State {
    /// Which payloads are captured by default, and for how long.
    #[must_use]
    pub fn capture(&self) -> CaptureSetting {
        self.settings.capture.unwrap_or_else(|| CaptureSetting::off(self.version()))
    }

    pub(crate) fn baseline_capture(&self, entry: &mut Entry) {
        let object = BaselineObject::setting(ObjectKind::Capture, "capture");
        self.describe(entry, object, 0, &self.capture_fields());
    }

    pub(crate) fn baseline_retention(&self, entry: &mut Entry) {
        if self.settings.retention.is_some() {
            let object = BaselineObject::setting(ObjectKind::Retention, "log");
            self.describe(entry, object, 0, &self.settings.retention_fields());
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
        let is_late =
            self.settings.capture.is_some() || (shortens && self.log.payload_file().is_some());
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
        self.settings.capture.set(entry, Some(setting));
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
        if self.settings.retention_us() == retention_us {
            return Ok(UNCHANGED);
        }
        let old = self.settings.retention_fields();
        let row = retention_us.map(|retention_us| RetentionRow { retention_us, pruned_on: None });
        self.settings.retention.set(entry, row);
        let fields = (old, self.settings.retention_fields());
        let event =
            AdminEvent { actor, action: AdminAction::RetentionSet, target: "log", name: "" };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }
}
