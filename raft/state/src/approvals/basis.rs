//! The basis of a plan: a digest of the configuration that it was made for.
//!
//! Grants are the only objects in it that grow with the users. So each has a digest of its own,
//! which is kept current as its rows change.

use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::ObjectKind;

use crate::audit::entry::Entry;
use crate::catalog::kinds::{all_in_order, rules_of};
use crate::codec::encode;
use crate::command::{GrantId, RELEASE_1_2, ServerId};
use crate::rows::{Row, SenderRow};
use crate::{Grant, State};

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

/// Ends a basis that was made from the grants' own digests. A plan can stay pending through an
/// upgrade, so both forms occur.
const FORM_MARKER: [u8; 6] = *b"basis2";

impl State {
    /// A digest of all that configuration files can describe. It does not change with calls,
    /// sign-ins or new tokens.
    #[must_use]
    pub fn configuration_digest(&self) -> [u8; 32] {
        if self.version() < RELEASE_1_2 {
            return self.former_basis();
        }
        let grants = self.teams.grants_digest;
        let grants = grants.unwrap_or_else(|| combined(self.grant_indexes.digests.values()));
        let others = self.hash_kinds(&[ObjectKind::Grant, ObjectKind::Endpoint]);
        let mut basis: [u8; 32] = others.chain_update(grants).finalize().into();
        if let Some(end) = basis.last_chunk_mut() {
            *end = FORM_MARKER;
        }
        basis
    }

    /// Whether a plan was made for the present configuration, or for a team's part of it.
    pub(super) fn has_basis(&self, team: Option<&str>, basis: &[u8; 32]) -> bool {
        let is_former = self.version() < RELEASE_1_2 || !basis.ends_with(&FORM_MARKER);
        *basis
            == match team {
                None if is_former => self.former_basis(),
                Some(team) if is_former => self.team_view(team).former_basis(),
                None => self.configuration_digest(),
                Some(team) => self.team_objects(team).configuration_digest(),
            }
    }

    /// The form before [`RELEASE_1_2`], which reads every grant.
    fn former_basis(&self) -> [u8; 32] {
        self.hash_kinds(&[]).finalize().into()
    }

    fn hash_kinds(&self, except: &[ObjectKind]) -> Sha256 {
        let kinds = all_in_order(DIGEST_ORDER).filter(|kind| !except.contains(kind));
        let digests = kinds.filter_map(|kind| rules_of(kind).digest);
        digests.flat_map(|digest| digest(self)).fold(Sha256::new(), Sha256::chain_update)
    }

    pub(crate) fn digest_of_grants_on<'a>(
        &self,
        servers: impl Iterator<Item = &'a ServerId>,
    ) -> [u8; 32] {
        let grants = servers.flat_map(|server| {
            let all = (*server, GrantId([0; 12]))..=(*server, GrantId([u8::MAX; 12]));
            self.grant_indexes.digests.range(all)
        });
        combined(grants.map(|(_, digest)| digest))
    }

    /// Follows the rows that the entry has changed so far.
    pub(crate) fn update_basis(&mut self, entry: &Entry) {
        let mut changed = Vec::new();
        for row in &entry.dirty {
            if let Row::Grant(id) | Row::Parts(id) | Row::Sender(SenderRow::Binding(id)) = row {
                changed.extend(self.ids_under(*id));
                changed.extend(self.parent_of(id).into_iter().flat_map(|it| self.ids_under(it.id)));
            }
        }
        changed.sort_unstable();
        changed.dedup();
        self.update_basis_of(changed);
    }

    pub(crate) fn update_basis_of(&mut self, grants: impl IntoIterator<Item = GrantId>) {
        for id in grants {
            let row = self.grant(&id).and_then(|grant| self.basis_of(grant));
            self.grant_indexes.digests.extend(row);
        }
    }

    /// Runs after all rows are loaded.
    pub(crate) fn build_basis(&mut self) {
        self.grant_indexes.digests =
            self.grants().filter_map(|grant| self.basis_of(grant)).collect();
    }

    fn basis_of(&self, grant: &Grant) -> Option<((ServerId, GrantId), [u8; 32])> {
        if grant.revoked_at.is_some() || grant.is_of_sign_ins() {
            return None;
        }
        // A part has its grant's binding, because a team's basis has only the parts.
        let holder = self.token_holder(grant);
        // A team sees a grant without a server of its own only while it has all the parts.
        let is_only_parts = holder.server == ServerId::ALL && holder.has_token();
        let parts = is_only_parts.then(|| self.parts_of(holder).count());
        let prefix = self.parts.rows.get(&holder.id).and_then(|row| row.prefix_of(grant.id));
        let expires = grant.expires.map(|time| time.0);
        let own = (grant.id, &grant.label, grant.server, &grant.owner, &grant.policy, expires);
        let digest = Sha256::digest(encode(&(own, prefix, parts, self.binding(&holder.id))));
        Some(((grant.server, grant.id), digest.into()))
    }
}

fn combined<'a>(digests: impl Iterator<Item = &'a [u8; 32]>) -> [u8; 32] {
    let mut hash = Sha256::new();
    digests.for_each(|digest| hash.update(digest));
    hash.finalize().into()
}
