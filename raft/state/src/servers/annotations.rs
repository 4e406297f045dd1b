//! Metadata for administrators that affects no call: which tool definitions a reviewer has
//! rejected, and which objects come from configuration files.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};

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
use crate::rows::Row;
use crate::{State, limits};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Annotations {
    /// The hashes of definitions that stay in quarantine, and need no further review.
    rejected: BTreeSet<(ServerId, [u8; 32])>,
    /// By `KIND/NAME`: the source of the last apply that has added or changed the object.
    managed: BTreeMap<String, String>,
}

impl Annotations {
    /// The annotations of the objects in a team's view.
    pub(crate) fn within(&self, view: &State) -> Self {
        let rejected = self.rejected.iter().filter(|(server, _)| view.server(server).is_some());
        let managed =
            self.managed.iter().filter(|(object, _)| view.has_managed(object) == Some(true));
        Self {
            rejected: rejected.copied().collect(),
            managed: managed.map(|(object, source)| (object.clone(), source.clone())).collect(),
        }
    }

    /// None while there is nothing to store.
    pub(crate) fn stored(&self) -> Option<&Self> {
        (!self.rejected.is_empty() || !self.managed.is_empty()).then_some(self)
    }
}

impl State {
    /// Whether a reviewer has rejected this definition of a tool.
    #[must_use]
    pub fn is_rejected(&self, server: ServerId, hash: [u8; 32]) -> bool {
        self.annotations.rejected.contains(&(server, hash))
    }

    /// The objects that an apply has added or changed, as `KIND/NAME`, each with that apply's
    /// source.
    pub fn managed(&self) -> impl Iterator<Item = (&String, &String)> {
        self.annotations.managed.iter()
    }

    pub(crate) fn tool_reject(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        (server, hash): (ServerId, [u8; 32]),
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let waits = |tool| self.waiting_of(tool).any(|one| one.hash == hash);
        let tool = self.tools_of(server).find(|tool| waits(tool));
        let tool = tool.ok_or(CommandResult::NotFound)?.name.clone();
        let waiting = self.tools_of(server).flat_map(|tool| self.waiting_of(tool));
        let waiting: BTreeSet<_> = waiting.map(|one| one.hash).collect();
        let rejected = &mut self.annotations.rejected;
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
        let mut managed = core::mem::take(&mut self.annotations.managed);
        managed.extend(objects.into_iter().map(|object| (object, source.into())));
        managed.retain(|object, _| self.has_managed(object) != Some(false));
        self.annotations.managed = managed;
        entry.touch(Row::Annotations);
    }
}
