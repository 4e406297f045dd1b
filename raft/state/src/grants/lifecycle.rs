//! Creates, updates, rotates and permanently revokes grants.

use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::audit::admin_records::AdminChange;
use crate::audit::describe::DescribedFields;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::cluster::genesis::too_large;
use crate::command::GrantOption;
use crate::command::{
    GARBAGE_COLLECTION, GRANT_PARTS, GrantId, GrantPut, GrantRotate, RemovedAccess, ServerId,
    SignInEnd,
};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::errors::TeamFault;
use crate::grants::indexes::GrantTable;
use crate::rows::{FormerToken, Grant, Row};
use crate::{State, limits};

impl GrantTable {
    /// The unrevoked grants whose names sort after `name`, ordered by name.
    pub fn after_label(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let later = self
            .by_label
            .range::<str, _>((core::ops::Bound::Excluded(name), core::ops::Bound::Unbounded));
        later.filter_map(|(_, id)| self.rows.get(id))
    }
}

impl State {
    /// `options` are those of a new grant. An existing one keeps its own.
    pub(crate) fn grant_put(
        &mut self,
        entry: &mut Entry,
        put: GrantPut,
        options: Vec<GrantOption>,
    ) -> CommandResult {
        if let Err(rejection) = check(&put) {
            return CommandResult::Rejected(rejection);
        }
        let known = put.policy.as_ref().is_none_or(|name| self.policies.get(name).is_some());
        let is_for_all = put.server == ServerId::ALL && put.policy.is_none();
        let has_server = self.servers.get(&put.server).is_some()
            || (is_for_all && self.version() >= GRANT_PARTS);
        if !known || !has_server {
            return CommandResult::NotFound;
        }
        if put.policy.as_ref().is_some_and(|name| !self.teams.may_use_policy(put.server, name)) {
            return TeamFault::ForeignPolicy.into();
        }
        if self.version() >= GARBAGE_COLLECTION
            && self.is_full(Bound::Grants)
            && !self.grants.rows.contains_key(&put.grant)
        {
            self.forget_grants(entry, entry.t, 1);
        }
        let old = self.grants.rows.get(&put.grant);
        let revision = old.map_or(0, |grant| grant.revision);
        let revoked = old.is_some_and(|grant| grant.revoked_at.is_some());
        let changes_issuer = old.is_some_and(|grant| {
            grant.token != put.token && grant.issuer().or_else(|| put.token.issuer()).is_some()
        });
        // Revocation is final: a revoked token must never become valid again.
        if revoked || changes_issuer || put.expected != revision || self.breaks_parts(&put) {
            return CommandResult::Conflict { revision };
        }
        let holder = self.grants.by_label.get(&put.label);
        if let Some(grant) = holder.filter(|id| **id != put.grant).copied() {
            return CommandResult::LabelTaken { grant };
        }
        let new_owner =
            if old.is_none_or(|it| it.owner != put.owner) { put.owner.as_deref() } else { None };
        if let Some(Err(rejection)) = new_owner.map(|it| self.check_not_offboarded(&put.actor, it))
        {
            return rejection.into();
        }
        if old.is_none() && self.is_full(Bound::Grants) {
            return self.full(Bound::Grants);
        }
        let created = old.map_or(entry.t, |grant| grant.created);
        let same_token = old.filter(|grant| grant.token == put.token);
        let mut grant = Grant {
            id: put.grant,
            label: put.label,
            owner: put.owner,
            server: put.server,
            policy: put.policy,
            token: put.token,
            former: same_token.and_then(|grant| grant.former),
            not_before: put.not_before,
            expires: put.expires,
            created,
            revoked_at: None,
            revision,
            options: old.map_or(options, |grant| grant.options.clone()),
        };
        if old == Some(&grant) {
            return CommandResult::Put { revision, changed: false };
        }
        grant.revision = revision.saturating_add(1);
        if revision == 0 {
            self.access.forget_removal(entry, &RemovedAccess::Grant(grant.label.clone()));
            self.forget_server_removal(entry, &grant, grant.server);
        }
        self.grant_change(entry, &put.actor, AdminAction::GrantPut, grant)
    }

    /// Safe to repeat: a grant that already has this token is unchanged.
    pub(crate) fn grant_rotate(
        &mut self,
        entry: &mut Entry,
        rotate: &GrantRotate,
    ) -> CommandResult {
        if let Err(rejection) = too_large("actor", rotate.actor.len(), limits::NAME_BYTES) {
            return CommandResult::Rejected(rejection);
        }
        let latest = entry.t.0.saturating_add(limits::TOKEN_OVERLAP_US);
        if rotate.overlap_until.0 > latest {
            return CommandResult::Rejected(Rejection::Expires);
        }
        let Some(old) = self.grants.rows.get(&rotate.grant) else {
            return CommandResult::NotFound;
        };
        let revision = old.revision;
        let has_issuer = old.issuer().or_else(|| rotate.token.issuer()).is_some();
        if old.revoked_at.is_some() || old.is_part() || has_issuer {
            return CommandResult::Conflict { revision };
        }
        if old.token == rotate.token {
            return CommandResult::Put { revision, changed: false };
        }
        if rotate.expected.is_some_and(|expected| expected != revision) {
            return CommandResult::Conflict { revision };
        }
        let mut grant = old.clone();
        let former = FormerToken { token: grant.token, until: rotate.overlap_until };
        // This invalidates any earlier former token, so at most two tokens are valid at once.
        grant.former = (entry.t < former.until).then_some(former);
        grant.token = rotate.token;
        grant.revision = revision.saturating_add(1);
        self.grant_change(entry, &rotate.actor, AdminAction::GrantRotate, grant)
    }

    /// Safe to repeat: a grant that is revoked stays as it is.
    pub(crate) fn grant_revoke(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: GrantId,
        expected: Option<u64>,
    ) -> CommandResult {
        let Some(old) = self.grants.rows.get(&id) else {
            return CommandResult::NotFound;
        };
        if old.revoked_at.is_some() {
            return CommandResult::Put { revision: old.revision, changed: false };
        }
        let revision = old.revision;
        if expected.is_some_and(|expected| expected != revision) {
            return CommandResult::Conflict { revision };
        }
        let mut grant = old.clone();
        grant.former = None;
        grant.revoked_at = Some(entry.t);
        grant.revision = grant.revision.saturating_add(1);
        let revoked = self.grant_change(entry, actor, AdminAction::GrantRevoke, grant);
        self.end_sign_ins(entry, actor, id, SignInEnd::Asked);
        revoked
    }

    pub(crate) fn grant_change(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        action: AdminAction,
        grant: Grant,
    ) -> CommandResult {
        self.grant_change_from(entry, actor, action, self.grant_fields(&grant.id), grant)
    }

    /// `old` has the grant's fields before the change.
    pub(crate) fn grant_change_from(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        action: AdminAction,
        old: DescribedFields,
        grant: Grant,
    ) -> CommandResult {
        let id = grant.id;
        let revision = grant.revision;
        let name = grant.label.clone();
        let row = Row::Grant(id);
        let before = self.row_digest(&row);
        let is_active = grant.revoked_at.is_none();
        self.void_requests_if_expired(entry, id);
        let former = self.grants.insert(entry, grant);
        if is_active {
            self.register_grant(entry, id);
        }
        if let Some(former) = &former {
            self.forget_managed_grant(entry, &former.label);
        }
        self.void_outdated_requests_of(entry, id);
        let after = self.row_digest(&row);
        let target = &text::grant(&id);
        let name = &name;
        self.described_change(
            entry,
            &(old, self.grant_fields(&id)),
            &AdminChange { actor, action, target, name, revision, before, after },
        );
        if let Some(former) = former
            && self.parts.has_parts(&id)
        {
            self.update_parts(entry, actor, &former);
        }
        CommandResult::Put { revision, changed: true }
    }
}

fn check(put: &GrantPut) -> Result<(), Rejection> {
    too_large("actor", put.actor.len(), limits::NAME_BYTES)?;
    too_large("label", put.label.len(), limits::NAME_BYTES)?;
    too_large("owner", put.owner.as_ref().map_or(0, |text| text.len()), limits::NAME_BYTES)
}
