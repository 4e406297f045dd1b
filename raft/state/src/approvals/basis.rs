//! The basis of a plan or a pending change: the objects that it has read or would change. It is
//! void once one of them differs.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::ObjectKind;

use super::objects::{self, NamedObject, ObjectDigest};
use super::trial::ChangeTrial;
use crate::approvals::changes::ChangeTables;
use crate::audit::entry::Entry;
use crate::catalog::StateChange;
use crate::catalog::kinds::{all_in_order, rules_of};
use crate::codec::encode;
use crate::command::{ChangeKind, Command, ConsoleCommand, ProposedChange};
use crate::rows::console::{ChangeRequest, RequestBasis};
use crate::{ApprovalStatus, Grant, State};

/// A void request names at most this many of the objects that have changed.
const CHANGED_MAX: usize = 10;

/// The order in which pending plans of earlier releases were hashed.
const DIGEST_ORDER: &[ObjectKind] = &[
    ObjectKind::Server,
    ObjectKind::Policy,
    ObjectKind::Grant,
    ObjectKind::Role,
    ObjectKind::Shadow,
    ObjectKind::Scim,
    ObjectKind::Set,
    ObjectKind::Destination,
    ObjectKind::Retention,
    ObjectKind::Endpoint,
    ObjectKind::Issuer,
    ObjectKind::Check,
    ObjectKind::Team,
    ObjectKind::TwoPerson,
];

impl ChangeTables {
    /// Whether a command could void a pending change, and so needs the state from before it.
    pub(crate) fn has_pending_basis(&self) -> bool {
        self.iter().any(|it| it.status == ApprovalStatus::Waiting && it.basis.is_some())
    }

    /// Does nothing, and returns false, if no object has changed.
    fn void_because_of(&mut self, entry: &mut Entry, id: &str, mut changed: Vec<String>) -> bool {
        if changed.is_empty() {
            return false;
        }
        changed.truncate(CHANGED_MAX);
        self.void_pending_where(entry, |request| request.id == id);
        if let Some(basis) = self.rows.get_mut(entry, id).and_then(|it| it.basis.as_mut()) {
            basis.changed = changed;
        }
        true
    }
}

impl State {
    /// The basis of plans before cluster version 29: a digest of all that configuration files can
    /// describe. It does not change with calls, sign-ins or new tokens.
    #[must_use]
    pub fn configuration_digest(&self) -> [u8; 32] {
        let digests = all_in_order(DIGEST_ORDER).filter_map(|kind| rules_of(kind).digest);
        let parts = digests.flat_map(|digest| digest(self));
        parts.fold(Sha256::new(), Sha256::chain_update).finalize().into()
    }

    /// The basis of a plan that depends on these objects, each as `KIND/NAME`.
    #[must_use]
    pub fn basis_of_plan(&self, read: &[String]) -> [u8; 32] {
        let parts = read.iter().map(|key| encode(&(key, self.digest_by_key(key))));
        parts.fold(Sha256::new(), Sha256::chain_update).finalize().into()
    }

    fn digest_by_key(&self, key: &str) -> Option<ObjectDigest> {
        self.digest_of(&NamedObject::of_key(key)?)
    }

    /// Whether a plan was made for the present state. Without `read`, all of the configuration
    /// counts, or all of the team's.
    pub(super) fn is_plan_current(
        &self,
        change: &ProposedChange,
        team: Option<&str>,
        read: Option<&[String]>,
    ) -> bool {
        let plan = if let ProposedChange::Set(set) = change { set.plan.as_ref() } else { None };
        plan.is_none_or(|plan| {
            plan.basis
                == match (read, team) {
                    (Some(read), _) => self.basis_of_plan(read),
                    (None, Some(team)) => self.team_view(team).configuration_digest(),
                    (None, None) => self.configuration_digest(),
                }
        })
    }

    /// The objects that these commands read or would change.
    #[must_use]
    pub fn objects_behind(
        &self,
        commands: &[Command],
        team: Option<&str>,
    ) -> BTreeSet<NamedObject> {
        let mut objects = ChangeTrial::new(self, team).apply(commands).changed;
        // Requests that add values to one set do not cross. The others come from users' activity.
        objects.retain(|object| {
            let grant =
                (object.kind == ObjectKind::Grant).then(|| self.grants.by_label(&object.name));
            !matches!(object.kind, ObjectKind::Set | ObjectKind::Mark)
                && !grant.flatten().is_some_and(Grant::is_of_sign_ins)
        });
        objects.extend(commands.iter().flat_map(|it| self.objects_read_by(StateChange::of(it))));
        objects
    }

    /// `None` for a request that no object of the configuration can outdate.
    pub(super) fn basis_of(
        &self,
        change: &ProposedChange,
        team: Option<&str>,
        read: impl IntoIterator<Item = String>,
    ) -> Option<RequestBasis> {
        let commands = match change {
            ProposedChange::Set(set) => set.commands().ok()?,
            ProposedChange::Policy(_) => {
                let proposal =
                    ConsoleCommand::Propose(String::new(), change.clone(), ChangeKind::Change);
                Vec::from([proposal.into()])
            }
            ProposedChange::Setting(..)
            | ProposedChange::Action(..)
            | ProposedChange::Access(_) => {
                return None;
            }
        };
        let keys = self.objects_behind(&commands, team).into_iter().map(|object| object.key());
        let objects = keys.chain(read).map(|key| {
            let digest = self.digest_by_key(&key);
            (key, digest)
        });
        Some(RequestBasis { objects: objects.collect(), changed: Vec::new() })
    }

    /// The objects, as `KIND/NAME`, because of which a pending request would no longer do what it
    /// would have done when it was proposed.
    #[must_use]
    pub fn objects_outdating(&self, request: &ChangeRequest) -> Vec<String> {
        let Some(old) = &request.basis else {
            return Vec::new();
        };
        let new = self.basis_of(&request.change, request.team_name(), old.objects.keys().cloned());
        let new = new.unwrap_or_default().objects;
        let differing =
            new.into_iter().filter(|(key, digest)| old.objects.get(key) != Some(digest));
        differing.map(|(key, _)| key).take(CHANGED_MAX).collect()
    }

    /// Returns whether the pending request is now void.
    pub(super) fn void_if_outdated(&mut self, entry: &mut Entry, request: &ChangeRequest) -> bool {
        self.changes.void_because_of(entry, &request.id, self.objects_outdating(request))
    }

    /// Voids the pending changes whose objects a command has changed, so that approvers see that
    /// at once, and undoing the command revives none.
    pub(crate) fn void_changes_crossed_since(&mut self, entry: &mut Entry, before: &Self) {
        let mut changed = objects::changed(before, self, &entry.dirty);
        let lists = changed.iter().filter(|object| object.kind == ObjectKind::Guardrails);
        let lists = lists.filter_map(|object| object.name.split(' ').next());
        changed
            .extend(Vec::from_iter(lists.map(|it| NamedObject::new(ObjectKind::Guardrails, it))));
        let keys = Vec::from_iter(changed.iter().map(NamedObject::key));
        let waiting = self.changes.iter().filter(|it| it.status == ApprovalStatus::Waiting);
        let crossed = waiting.filter_map(|request| {
            let stored = &request.basis.as_ref()?.objects;
            let differs = |key: &&String| {
                stored.get(*key).is_some_and(|digest| *digest != self.digest_by_key(key))
            };
            Some((request.id.clone(), keys.iter().filter(differs).cloned().collect()))
        });
        for (id, keys) in Vec::from_iter(crossed) {
            self.changes.void_because_of(entry, &id, keys);
        }
    }

    /// Gives each request that was pending before cluster version 29 a basis.
    pub(crate) fn migrate_pending_changes(&mut self, entry: &mut Entry) {
        let waiting = self.changes.iter().filter(|it| it.status == ApprovalStatus::Waiting);
        for mut request in Vec::from_iter(waiting.cloned()) {
            // A plan that is stale already keeps its former basis, which its approval checks.
            if self.is_plan_current(&request.change, request.team_name(), None) {
                request.basis = self.basis_of(&request.change, request.team_name(), []);
                self.changes.insert(entry, request);
            }
        }
    }
}
