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
use crate::command::{Command, RELEASE_1_2, ServerId};
use crate::effects::CommandResult;
use crate::rows::encoding::raw_key;
use crate::rows::{ComputedRow, Rows, mark_computed, row, table};
use crate::{State, limits};

type RejectedTools = BTreeSet<(ServerId, [u8; 32])>;

/// The value of [`Row::Annotations`]. From [`RELEASE_1_2`] on, each managed object has a row of its
/// own instead.
type StoredAnnotations = (RejectedTools, BTreeMap<String, String>);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Annotations {
    /// The hashes of definitions that stay in quarantine, and need no further review.
    rejected: Arc<RejectedTools>,
    /// By `KIND/NAME`: the source of the last apply that has added or changed the object.
    pub(crate) managed: Rows<row::Managed>,
}

table! {
    Annotations: () => StoredAnnotations, in |state| ComputedRow(state.stored_annotations());
    key: b"2" + raw_key;
    codec: value(|_| ());
    kind: Request;
    archive: Elsewhere;
    insert: |state, entry, (), (rejected, managed)| {
        state.annotations.rejected = Arc::new(rejected);
        for (object, source) in managed {
            state.annotations.managed.insert(entry, object, source);
        }
    };
}

table! {
    Managed: String => String, in |state| state.managed_rows();
    key: b"$" + raw_key;
    codec: pair();
    kind: Request;
    archive: Elsewhere;
    insert: |state, entry, object, source| {
        state.annotations.managed.insert(entry, object, source);
    };
}

fn grant_key(label: &str) -> String {
    format!("grant/{label}")
}

impl Annotations {
    /// The annotations of the objects in a team's view.
    pub(crate) fn within(&self, view: &State) -> Self {
        let rejected =
            self.rejected.iter().filter(|(server, _)| view.servers.get(server).is_some());
        let mut managed = Rows::default();
        for object in self.without_grants().filter(|it| view.has_managed(it) == Some(true)) {
            managed.share(&self.managed, object);
        }
        for label in view.grants.by_label.keys() {
            managed.share(&self.managed, &grant_key(label));
        }
        Self { rejected: Arc::new(rejected.copied().collect()), managed }
    }

    fn rejected_mut(&mut self, entry: &mut Entry) -> &mut RejectedTools {
        mark_computed::<row::Annotations>(entry);
        Arc::make_mut(&mut self.rejected)
    }

    /// The managed objects that do not grow with the users.
    fn without_grants(&self) -> impl Iterator<Item = &String> {
        // `0` is the character after `/`.
        let later = self.managed.range(String::from("grant0")..);
        self.managed.range(..grant_key("")).chain(later).map(|(object, _)| object)
    }

    /// Whether a reviewer has rejected this definition of a tool.
    #[must_use]
    pub fn is_rejected(&self, server: ServerId, hash: [u8; 32]) -> bool {
        self.rejected.contains(&(server, hash))
    }

    /// The objects that an apply has added or changed, as `KIND/NAME`, each with that apply's
    /// source. Only those that begin with `prefix`.
    pub fn managed(&self, prefix: &str) -> impl Iterator<Item = (&String, &String)> {
        let later = self.managed.range(String::from(prefix)..);
        later.take_while(move |(object, _)| object.starts_with(prefix))
    }
}

impl State {
    /// None while there is nothing to store.
    fn stored_annotations(&self) -> Option<StoredAnnotations> {
        let rejected = RejectedTools::clone(&self.annotations.rejected);
        let mut managed = BTreeMap::new();
        if self.managed_rows().is_none() {
            let objects = self.annotations.managed.iter();
            managed.extend(objects.map(|(object, source)| (object.clone(), source.clone())));
        }
        (!rejected.is_empty() || !managed.is_empty()).then_some((rejected, managed))
    }

    /// `None` while the managed objects are stored in the row of the rejected tools.
    fn managed_rows(&self) -> Option<&Rows<row::Managed>> {
        (self.version() >= RELEASE_1_2).then_some(&self.annotations.managed)
    }

    /// Runs once, when the cluster reaches [`RELEASE_1_2`].
    pub(crate) fn migrate_managed(&mut self, entry: &mut Entry) {
        if !self.annotations.managed.is_empty() {
            self.drop_missing_from_shared_row(entry);
            for object in self.annotations.managed.keys() {
                self.annotations.managed.write_again(entry, object.clone());
            }
        }
    }

    pub(crate) fn tool_reject(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        hash: [u8; 32],
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let waits = |tool| self.tools.waiting_of(tool).any(|one| one.hash == hash);
        let tool = self.tools.pins_of(server).find(|tool| waits(tool));
        let tool = tool.ok_or(CommandResult::NotFound)?.name.clone();
        let waiting = self.tools.pins_of(server).flat_map(|tool| self.tools.waiting_of(tool));
        let waiting: BTreeSet<_> = waiting.map(|one| one.hash).collect();
        let rejected = self.annotations.rejected_mut(entry);
        rejected.retain(|(of, hash)| {
            if *of == server { waiting.contains(hash) } else { self.servers.rows.contains_key(of) }
        });
        rejected.insert((server, hash));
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
            ManagedName::Server(id) => (Server, &*self.servers.get(&id)?.name),
            ManagedName::Grant(id) => (Grant, &*self.grants.get(&id)?.label),
        };
        Some(format!("{}/{name}", kind.name()))
    }

    /// Marks the objects of applied configuration files as managed, and drops the marks of objects
    /// that no longer exist.
    pub(crate) fn note_managed(
        &mut self,
        entry: &mut Entry,
        objects: &BTreeSet<String>,
        source: &str,
    ) {
        if self.managed_rows().is_none() {
            let unwritten = &mut Entry::uncommitted(entry.t);
            for object in objects {
                self.annotations.managed.insert(unwritten, object.clone(), source.into());
            }
            return self.drop_missing_from_shared_row(entry);
        }
        for object in objects {
            self.annotations.managed.insert(entry, object.clone(), source.into());
        }
        // The marks of other grants have ended with them.
        for object in self.missing_objects(self.annotations.without_grants().chain(objects)) {
            self.annotations.managed.remove(entry, &object);
        }
    }

    /// Drops the mark of a name that no grant has any more.
    pub(crate) fn forget_managed_grant(&mut self, entry: &mut Entry, label: &str) {
        if self.version() >= RELEASE_1_2 && self.grants.by_label(label).is_none() {
            self.annotations.managed.remove(entry, &grant_key(label));
        }
    }

    fn drop_missing_from_shared_row(&mut self, entry: &mut Entry) {
        // These objects have had no rows of their own, so there are none to delete.
        let unwritten = &mut Entry::uncommitted(entry.t);
        for object in self.missing_objects(self.annotations.managed.keys()) {
            self.annotations.managed.remove(unwritten, &object);
        }
        mark_computed::<row::Annotations>(entry);
    }

    fn missing_objects<'a>(&self, objects: impl Iterator<Item = &'a String>) -> Vec<String> {
        objects.filter(|object| self.has_managed(object) == Some(false)).cloned().collect()
    }
}
