//! Destinations for audit events, notifications and checkpoints, and their delivery positions.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::hex;

use super::describe::{DescribedFields, redact};
use super::entry::Entry;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::command::{DeliveryPosition, DestinationSettings, ExportCommand};
use crate::effects::{Bound, CommandResult};
use crate::rows::encoding::raw_key;
use crate::rows::{Rows, row, table};
use crate::{GATEWAY_ACTOR, State, limits};

/// The result of a command that had nothing to change.
pub(crate) const UNCHANGED: CommandResult = CommandResult::Put { revision: 0, changed: false };

/// A destination as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub name: String,
    /// The index of the audit record of the last change, so no two destinations ever share a
    /// revision.
    pub revision: u64,
    pub settings: DestinationSettings,
    pub position: DeliveryPosition,
}

impl Destination {
    /// The URL without the parts that may be secret.
    #[must_use]
    pub fn shown_url(&self) -> Option<String> {
        self.settings.url.as_deref().map(redact::url)
    }
}

/// The destinations, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DestinationTable {
    rows: Rows<row::Destination>,
}

table! {
    Destination: String => Destination, in destinations.rows;
    key: b"U" + raw_key;
    codec: value(|destination| destination.name.clone());
    kind: Destination;
    archive: Private(|_| None);
}

impl DestinationTable {
    /// All destinations, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &Destination> {
        self.rows.values()
    }

    /// A destination by name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Destination> {
        self.rows.get(name)
    }

    /// The export that needs the oldest record.
    #[must_use]
    pub fn slowest_export(&self) -> Option<&Destination> {
        let exports = self.iter();
        let exports = exports.filter(|one| one.settings.kind.is_export());
        exports.min_by_key(|one| one.position.oldest_needed)
    }

    /// Whether a destination uses the shared credential of this name.
    pub(crate) fn use_credential(&self, name: &str) -> bool {
        let mut all = self.iter();
        all.any(|one| one.settings.credential.as_deref() == Some(name))
    }

    /// Moves every export past the records below `before`. Returns the exports that skipped
    /// records.
    pub(crate) fn skip_exports_to(&mut self, entry: &mut Entry, before: u64) -> Vec<String> {
        let mut skipped = Vec::new();
        let is_behind = |destination: &Destination| {
            destination.settings.kind.is_export() && destination.position.oldest_needed < before
        };
        self.rows.change_where(entry, is_behind, |Destination { name, position, .. }| {
            position.oldest_needed = before;
            position.next = position.next.max(before);
            skipped.push(name.clone());
        });
        skipped
    }

    pub(crate) fn fields(&self, name: &str) -> DescribedFields {
        let Some(Destination { settings, position, .. }) = self.get(name) else {
            return DescribedFields::new();
        };
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let url = |url: &Option<String>| url.as_deref().map(redact::url).unwrap_or_default();
        let events: Vec<&str> = settings.events.iter().map(|one| one.name()).collect();
        let ca = settings.ca.as_ref().map(|pem| hex(&Sha256::digest(pem)));
        let next = settings.kind.is_export().then(|| position.next.to_string());
        Vec::from([
            ("type", settings.kind.name().into()),
            ("url", url(&settings.url)),
            ("format", settings.format.map_or("", |one| one.name()).into()),
            ("credential", text(&settings.credential)),
            ("ca_sha256", text(&ca)),
            ("events", events.join(", ")),
            ("console_url", url(&settings.console_url)),
            ("key", text(&settings.key)),
            ("next_record", text(&next)),
        ])
    }
}

impl State {
    pub(crate) fn export_command(
        &mut self,
        entry: &mut Entry,
        command: ExportCommand,
    ) -> CommandResult {
        let (Ok(result) | Err(result)) = match command {
            ExportCommand::DestinationPut { actor, name, settings, skips_existing } => {
                self.destination_put(entry, &actor, &name, settings, skips_existing)
            }
            ExportCommand::DestinationRemove { actor, name } => {
                self.destination_remove(entry, &actor, &name)
            }
            ExportCommand::Delivered { name, revision, position } => {
                self.advance_delivery(entry, name, revision, position)
            }
            ExportCommand::RetentionPut { actor, retention_us } => {
                self.retention_put(entry, &actor, retention_us)
            }
            ExportCommand::HoldPut { actor, hold } => self.hold_put(entry, &actor, hold),
            ExportCommand::HoldRemove { actor, name } => self.hold_remove(entry, &actor, &name),
            ExportCommand::PruneExpired { pruned, since } => {
                self.prune_expired(entry, GATEWAY_ACTOR, pruned, since)
            }
            ExportCommand::PruneUnexported { actor, pruned, since, reason } => {
                self.prune_unexported(entry, &actor, pruned, since, &reason)
            }
            ExportCommand::Evict { previous, evicted } => self.evict(entry, previous, evicted),
        };
        result
    }

    /// Returns `Conflict` if the name belongs to a destination for another kind of data.
    fn destination_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        settings: DestinationSettings,
        skips_existing: bool,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("name", name.len(), limits::NAME_BYTES)?;
        let bytes = crate::codec::encode(&settings).len();
        within("destination", bytes, limits::DESTINATION_BYTES)?;
        let revision = self.next_index(entry);
        let kind = settings.kind;
        let position = match self.destinations.get(name) {
            Some(old) if old.settings == settings => return Ok(UNCHANGED),
            Some(old)
                if old.settings.kind.is_export() != kind.is_export()
                    || old.settings.kind.is_webhook() != kind.is_webhook() =>
            {
                let revision = old.revision;
                return Err(CommandResult::Conflict { revision });
            }
            Some(old) => old.position,
            None if self.is_full(Bound::Destinations) => {
                return Err(self.full(Bound::Destinations));
            }
            None if !kind.is_export() => position_at(entry.t.0),
            None if skips_existing => position_at(revision),
            None => position_at(self.log.pruned().map_or(0, |pruned| pruned.before)),
        };
        let old = self.destinations.fields(name);
        let destination = Destination { name: name.into(), revision, settings, position };
        self.destinations.rows.insert(entry, name.into(), destination);
        let fields = (old, self.destinations.fields(name));
        let event = AdminEvent { actor, action: AdminAction::DestinationPut, target: name, name };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    fn destination_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let fields = (self.destinations.fields(name), Vec::new());
        let removed = self.destinations.rows.remove(entry, name);
        removed.ok_or(CommandResult::NotFound)?;
        let event =
            AdminEvent { actor, action: AdminAction::DestinationRemove, target: name, name };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    fn advance_delivery(
        &mut self,
        entry: &mut Entry,
        name: String,
        revision: u64,
        position: DeliveryPosition,
    ) -> CommandStepResult {
        let size = self.next_index(entry);
        let found = self.destinations.rows.get(&name);
        let found = found.filter(|one| one.revision == revision);
        let mut destination = found.ok_or(CommandResult::NotFound)?.clone();
        let is_export = destination.settings.kind.is_export();
        let end = if is_export { size } else { entry.t.0 };
        if position.next > end || position.oldest_needed > position.next {
            return Err(CommandResult::Stale);
        }
        if position.next <= destination.position.next {
            return Ok(UNCHANGED);
        }
        destination.position = DeliveryPosition {
            next: position.next,
            oldest_needed: (position.oldest_needed).max(destination.position.oldest_needed),
        };
        self.destinations.rows.insert(entry, name, destination);
        Ok(DONE)
    }
}

const fn position_at(next: u64) -> DeliveryPosition {
    DeliveryPosition { next, oldest_needed: next }
}
