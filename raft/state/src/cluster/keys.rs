//! Changes of the audit log's signing key and of a node's `admin.token`. The state has only public
//! keys.

use alloc::format;
use alloc::string::ToString as _;
use alloc::vec::Vec;

use tollbook_audit::Record;
use tollbook_audit::actions::AdminAction;
use tollbook_audit::key_change::SignedKeyChange;
use tollbook_audit::record::KeyRecord;

use super::genesis::line;
use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::entry::Entry;
use crate::cluster::table::{ClusterTables, LogKeyChange};
use crate::command::{AdminTokenRotation, LogKeyRotation};
use crate::effects::CommandResult;
use crate::{State, limits};

/// The changes that the state keeps. A checkpoint repeats each of them as a signature line.
const LOG_KEY_CHANGES_KEPT: usize = 32;

impl ClusterTables {
    /// The most recent changes of the audit log's signing key, oldest first.
    #[must_use]
    pub fn log_key_changes(&self) -> &[LogKeyChange] {
        &self.key_changes
    }

    /// Whether this verifier key signs the log, or is known to have done so.
    #[must_use]
    pub fn has_had_log_key(&self, key: &str) -> bool {
        self.log_key() == Some(key)
            || self.genesis().is_some_and(|first| first.log_key == key)
            || self.key_changes.iter().any(|one| one.former == key)
    }

    fn log_key_fields(&self) -> DescribedFields {
        let newest = self.key_changes.last();
        let plugin_key = newest.and_then(|change| change.plugin_key.clone());
        // A verifier key has the form `NAME+ID+KEY`.
        let id = self.log_key().and_then(|key| key.split('+').nth(1));
        Vec::from([
            ("key_id", id.unwrap_or_default().into()),
            ("plugin_key", plugin_key.unwrap_or_default()),
        ])
    }
}

impl State {
    /// Replaces the signing key. The change must be for the next epoch, retire the current key,
    /// and name a key that the log is not known to have had. Otherwise the result is `Recorded`
    /// with no records, which tells the proposer that nothing was replaced.
    pub(crate) fn log_key_rotate(
        &mut self,
        entry: &mut Entry,
        rotation: LogKeyRotation,
    ) -> CommandStepResult {
        let LogKeyRotation { actor, signatures, plugin_key } = rotation;
        within("actor", actor.len(), limits::NAME_BYTES)?;
        if let Some(name) = &plugin_key {
            within("plugin_key", name.len(), limits::NAME_BYTES)?;
            line(name).map_err(CommandResult::Rejected)?;
        }
        let first = self.next_index(entry);
        let origin = self.cluster.genesis().map_or("", |genesis| &genesis.origin);
        let change = SignedKeyChange::parse(origin, &signatures).filter(|change| {
            Some(change.epoch()) == self.config_epoch().checked_add(1)
                && self.cluster.log_key() == Some(change.former().to_string().as_str())
                && !self.cluster.has_had_log_key(&change.new_key().to_string())
        });
        let change = change.ok_or(CommandResult::Recorded { first, count: 0 })?;
        let former = change.former().to_string();
        let log_key = change.new_key().to_string();
        let before = self.cluster.log_key_fields();
        let record = Record::Key(KeyRecord {
            epoch: self.begin_epoch(entry),
            actor: &actor,
            former: &former,
            log_key: &log_key,
            signatures: Some(&signatures),
        });
        let index = self.write(entry, None, &record);
        self.cluster.row.get_mut(entry).log_key = Some(log_key.clone());
        let changes = self.cluster.key_changes.get_mut(entry);
        if changes.len() >= LOG_KEY_CHANGES_KEPT {
            changes.remove(0);
        }
        changes.push(LogKeyChange {
            index,
            time: entry.t,
            actor: actor.clone(),
            former,
            log_key,
            is_planned: change.is_planned(),
            signatures,
            plugin_key,
        });
        let mut after = self.cluster.log_key_fields();
        let reason = if change.is_planned() { "planned" } else { "leaked" };
        after.push(("reason", reason.into()));
        let event = AdminEvent {
            actor: actor.as_str(),
            action: AdminAction::LogKeyRotate,
            target: "log",
            name: "",
        };
        self.described_record(entry, event, &(before, after));
        Ok(self.recorded_since(entry, first))
    }

    /// Only writes the audit record, because the token is in a file of the node.
    pub(crate) fn admin_token_rotate(
        &self,
        entry: &mut Entry,
        node: u32,
        rotation: AdminTokenRotation,
    ) -> CommandStepResult {
        for text in [&rotation.actor, &rotation.former, &rotation.token] {
            within("name", text.len(), limits::NAME_BYTES)?;
        }
        let fields = (
            describe::single("token_id", rotation.former),
            describe::single("token_id", rotation.token),
        );
        let event = AdminEvent {
            actor: rotation.actor.as_str(),
            action: AdminAction::AdminTokenRotate,
            target: &format!("node {node}"),
            name: "",
        };
        Ok(self.described_record(entry, event, &fields))
    }
}
