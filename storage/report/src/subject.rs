//! Finds the user and the grants that a report or an export is about.

use std::collections::BTreeSet;

use super::EvidenceQuery;
use tollbook_audit::dir::partial::links::{named_user, user_id};
use tollbook_audit::read::RecordView;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::users::{AmbiguousUser, SelectedUser, UserDirectory};

#[derive(Clone, Debug, Default)]
pub(super) struct EvidenceSubject {
    pub(super) directory: UserDirectory,
    pub(super) user: Option<SelectedUser>,
    /// The IDs of the grants.
    pub(super) grants: BTreeSet<String>,
    /// The IDs of their users.
    owners: BTreeSet<String>,
}

impl EvidenceSubject {
    pub(super) fn of(
        directory: UserDirectory,
        wanted: &EvidenceQuery,
    ) -> Result<Self, AmbiguousUser> {
        let mut grants = directory.grants_named(wanted.grant.as_deref());
        let user = wanted.user.as_deref().map(|user| directory.select(user)).transpose()?;
        if let Some(user) = &user {
            grants.retain(|id| user.as_ref().is_some_and(|user| user.grants.contains(id)));
        }
        let user = user.flatten();
        let owners = grants.iter().filter_map(|id| directory.owner_of(id));
        let owners = owners.chain(user.iter().map(|it| &it.user));
        let owners = owners.map(|owner| owner.id.clone()).collect();
        Ok(Self { directory, user, grants, owners })
    }

    /// Whether a record is about the account of one of these users, rather than another user's.
    /// `None` if it is about no known user.
    pub(super) fn is_own_account(
        &self,
        index: u64,
        view: &RecordView<'_>,
        fields: &Fields<'_>,
    ) -> Option<bool> {
        let name = named_user(view, fields)?;
        Some(match user_id(fields) {
            Some(id) => self.owners.contains(&*id),
            None => self.owners.contains(&self.directory.holder_at(&name, index)?.id),
        })
    }

    /// See [`SelectedUser::note`].
    pub(super) fn note(&self) -> Option<String> {
        self.user.as_ref()?.note()
    }
}
