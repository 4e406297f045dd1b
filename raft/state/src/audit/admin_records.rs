//! Writes `admin` records. Nothing else does, so every action is an [`AdminAction`].

use tollbook_audit::Record;
use tollbook_audit::actions::AdminAction;
use tollbook_audit::record::AdminRecord;

use super::describe::{self, BeforeAndAfter};
use super::entry::Entry;
use super::text;
use crate::State;
use crate::effects::CommandResult;

/// The content of an `admin` record.
pub(crate) struct AdminChange<'a> {
    pub(crate) actor: &'a str,
    pub(crate) action: AdminAction,
    pub(crate) target: &'a str,
    pub(crate) name: &'a str,
    pub(crate) revision: u64,
    pub(crate) before: Option<[u8; 32]>,
    pub(crate) after: Option<[u8; 32]>,
}

/// A change to something that has no revision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdminEvent<'a> {
    pub(crate) actor: &'a str,
    pub(crate) action: AdminAction,
    /// The object's ID.
    pub(crate) target: &'a str,
    pub(crate) name: &'a str,
}

impl State {
    /// Records a change with the object's fields before and after it.
    pub(crate) fn described_change(
        &self,
        entry: &mut Entry,
        fields: &BeforeAndAfter,
        change: &AdminChange<'_>,
    ) {
        let fields = self.describes_changes().then(|| describe::compare(fields));
        let AdminChange { actor, action, target, name, revision, before, after } = *change;
        let before = text::hex_option(before.as_ref());
        let after = text::hex_option(after.as_ref());
        let record = Record::Admin(AdminRecord {
            actor,
            action: action.name(),
            target,
            name,
            revision,
            before: before.as_deref(),
            after: after.as_deref(),
            fields: fields.as_deref().unwrap_or_default(),
        });
        entry.has_admin_record = true;
        self.write(entry, None, &record);
    }

    /// Records an event with its object's fields before and after it.
    pub(crate) fn described_record(
        &self,
        entry: &mut Entry,
        event: AdminEvent<'_>,
        fields: &BeforeAndAfter,
    ) -> CommandResult {
        let first = self.next_index(entry);
        let AdminEvent { actor, action, target, name } = event;
        let change =
            AdminChange { actor, action, target, name, revision: 0, before: None, after: None };
        self.described_change(entry, fields, &change);
        self.recorded_since(entry, first)
    }

    /// Records an event whose object has no fields.
    pub(crate) fn plain_record(&self, entry: &mut Entry, event: AdminEvent<'_>) -> CommandResult {
        self.described_record(entry, event, &BeforeAndAfter::default())
    }
}
