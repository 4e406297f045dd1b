//! Metadata for administrators that affects no call: which tool definitions a reviewer has
//! rejected, and which objects come from configuration files.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use tollbook_audit::actions::{AdminAction, ObjectKind};
use tollbook_audit::hex;

use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::{describe, text};
use crate::catalog::StateChange;
use crate::catalog::kinds::rules_of;
use crate::catalog::rules::ManagedName;
use crate::codec::encode;
use crate::command::{Command, RELEASE_1_2, ServerId};
use crate::effects::CommandResult;
use crate::rows::Row;
use crate::table::StateTable;
use crate::{State, limits};

type RejectedTools = BTreeSet<(ServerId, [u8; 32])>;

/// The value of [`Row::Annotations`]. From [`RELEASE_1_2`] on, each managed object has a row of its
/// own instead.
type StoredAnnotations = (RejectedTools, BTreeMap<String, String>);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Annotations {
    /// The hashes of definitions that stay in quarantine, and need no further review.
    rejected: Arc<RejectedTools>,
    /// By `KIND/NAME`: the source of the last apply that has added or changed the object.
    pub(crate) managed: StateTable<String, String>,
}

fn grant_key(label: &str) -> String {
    format!("grant/{label}")
}

impl Annotations {
    /// The annotations of the objects in a team's view.
    pub(crate) fn within(&self, view: &State) -> Self {
        let rejected = self.rejected.iter().filter(|(server, _)| view.server(server).is_some());
        let mut managed = StateTable::default();
        for object in self.without_grants().filter(|it| view.has_managed(it) == Some(true)) {
            managed.share(&self.managed, object);
        }
        for label in view.grant_labels.keys() {
            managed.share(&self.managed, &grant_key(label));
        }
        Self { rejected: Arc::new(rejected.copied().collect()), managed }
    }

    /// The managed objects that do not grow with the users.
    fn without_grants(&self) -> impl Iterator<Item = &String> {
        // `0` is the character after `/`.
        let later = self.managed.range(String::from("grant0")..);
        self.managed.range(..grant_key("")).chain(later).map(|(object, _)| object)
    }

    pub(crate) fn load(&mut self, stored: StoredAnnotations) -> Row {
        self.rejected = Arc::new(stored.0);
        self.managed.extend(stored.1);
        Row::Annotations
    }
}

impl State {
    /// None while there is nothing to store.
    pub(crate) fn stored_annotations(&self) -> Option<Vec<u8>> {
        let rejected = &*self.annotations.rejected;
        let managed =
            BTreeMap::from_iter(self.managed("").take_while(|_| self.version() < RELEASE_1_2));
        (!rejected.is_empty() || !managed.is_empty()).then(|| encode(&(rejected, managed)))
    }

    pub(crate) fn managed_rows(&self) -> impl Iterator<Item = Row> {
        let objects = self.managed("").take_while(|_| self.version() >= RELEASE_1_2);
        objects.map(|(object, _)| Row::Managed(object.clone()))
    }

    /// Runs once, when the cluster reaches [`RELEASE_1_2`].
    pub(crate) fn migrate_managed(&mut self, entry: &mut Entry) {
        if !self.annotations.managed.is_empty() {
            self.drop_missing_from_shared_row(entry);
            self.managed_rows().for_each(|row| entry.touch(row));
        }
    }

    /// Whether a reviewer has rejected this definition of a tool.
    #[must_use]
    pub fn is_rejected(&self, server: ServerId, hash: [u8; 32]) -> bool {
        self.annotations.rejected.contains(&(server, hash))
    }

    /// The objects that an apply has added or changed, as `KIND/NAME`, each with that apply's
    /// source. Only those that begin with `prefix`.
    pub fn managed(&self, prefix: &str) -> impl Iterator<Item = (&String, &String)> {
        let later = self.annotations.managed.range(String::from(prefix)..);
        later.take_while(move |(object, _)| object.starts_with(prefix))
    }

    pub(crate) fn tool_reject(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        hash: [u8; 32],
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let waits = |tool| self.waiting_of(tool).any(|one| one.hash == hash);
        let tool = self.tools_of(server).find(|tool| waits(tool));
        let tool = tool.ok_or(CommandResult::NotFound)?.name.clone();
        let waiting = self.tools_of(server).flat_map(|tool| self.waiting_of(tool));
        let waiting: BTreeSet<_> = waiting.map(|one| one.hash).collect();
        let rejected = Arc::make_mut(&mut self.annotations.rejected);
        rejected.retain(|(of, hash)| {
            if *of == server { waiting.contains(hash) } else { self.servers.contains_key(of) }
        });
        rejected.insert((server, hash));
        entry.touch(Row::Annotations);
        let fields = (describe::DescribedFields::new(), describe::single("hash", hex(&hash)));
        let event = AdminEvent {
            actor,
            action: AdminAction::ToolsReject,
            target: &text::server(&server),
            name: &tool,
        };
        Ok(self.described_record(entry, event, &fields))
    }

    /// Whether the object `KIND/NAME` exists. `None` for a kind that is never removed.
    fn has_managed(&self, object: &str) -> Option<bool> {
        let (kind, name) = object.split_once('/')?;
        let exists = rules_of(ObjectKind::parse(kind)?).has_managed?;
        Some(exists(self, name))
    }

    /// The object that this command adds or changes, as `KIND/NAME`.
    pub(crate) fn managed_key(&self, command: &Command) -> Option<String> {
        use ObjectKind::{Grant, Policy, Role, Server};
        let (kind, name) = match StateChange::of(command).rules().consequences().managed? {
            ManagedName::CentralSsoRules => return Some("sso/rules".into()),
            ManagedName::Named(kind @ (Grant | Policy | Role | Server), name) => (kind, name),
            // Members of an earlier version mark only the objects above.
            _ if self.version() < RELEASE_1_2 => return None,
            ManagedName::Named(kind, name) => (kind, name),
            ManagedName::Role(user) => (Role, user),
            ManagedName::Setting(kind) => (kind, "setting"),
            // A new object is marked by the command that creates it.
            ManagedName::Server(id) => (Server, &*self.server(&id)?.name),
            ManagedName::Grant(id) => (Grant, &*self.grant(&id)?.label),
        };
        Some(format!("{}/{name}", kind.name()))
    }

    /// Marks the objects of applied configuration files as managed, and drops the marks of objects
    /// that no longer exist.
    pub(crate) fn note_managed(
        &mut self,
        entry: &mut Entry,
        objects: BTreeSet<String>,
        source: &str,
    ) {
        let marks = objects.iter().map(|object| (object.clone(), source.into()));
        self.annotations.managed.extend(marks);
        if self.version() < RELEASE_1_2 {
            return self.drop_missing_from_shared_row(entry);
        }
        // The marks of other grants have ended with them.
        let missing = self.missing(self.annotations.without_grants().chain(&objects));
        for object in &missing {
            self.annotations.managed.remove(object);
        }
        for object in objects.into_iter().chain(missing) {
            entry.touch(Row::Managed(object));
        }
    }

    /// Drops the mark of a name that no grant has any more.
    pub(crate) fn forget_managed_grant(&mut self, entry: &mut Entry, label: &str) {
        if self.version() >= RELEASE_1_2
            && self.grant_by_label(label).is_none()
            && self.annotations.managed.remove(&grant_key(label)).is_some()
        {
            entry.touch(Row::Managed(grant_key(label)));
        }
    }

    fn drop_missing_from_shared_row(&mut self, entry: &mut Entry) {
        for object in self.missing(self.annotations.managed.keys()) {
            self.annotations.managed.remove(&object);
        }
        entry.touch(Row::Annotations);
    }

    fn missing<'a>(&self, objects: impl Iterator<Item = &'a String>) -> Vec<String> {
        objects.filter(|object| self.has_managed(object) == Some(false)).cloned().collect()
    }
}
