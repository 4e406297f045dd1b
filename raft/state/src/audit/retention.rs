//! Legal holds, and the rules for what may be deleted from the audit log.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use super::describe;
use super::describe::DescribedFields;
use super::destinations::UNCHANGED;
use super::entry::Entry;
use super::evidence::{DAY_US, day_of};
use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::command::{GrantId, LegalHold, Micros, Pruned, USER_IDS, User, UserId};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::rows::encoding::raw_key;
use crate::rows::{Rows, row, table};
use crate::users::names::may_be_same_user;
use crate::{State, limits};

/// The legal holds, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LegalHoldTable {
    rows: Rows<row::LegalHold>,
}

table! {
    LegalHold: String => LegalHold, in legal_holds.rows;
    key: b"W" + raw_key;
    codec: value(|hold| hold.name.clone());
    kind: LegalHold;
    archive: WriteOnce;
}

impl LegalHoldTable {
    pub(crate) fn get(&self, name: &str) -> Option<&LegalHold> {
        self.rows.get(name)
    }

    /// All legal holds, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &LegalHold> {
        self.rows.values()
    }

    /// The hold that begins first, and when. Records and payloads are deleted oldest first, so none
    /// from that time on may be, whichever user it belongs to.
    #[must_use]
    pub fn earliest(&self) -> Option<(&LegalHold, Micros)> {
        let starts = self.iter().map(|one| (one, one.from.unwrap_or_default()));
        starts.min_by_key(|(_, from)| *from)
    }

    fn check_not_held(&self, since: Option<Micros>) -> Result<(), Rejection> {
        match self.earliest() {
            Some((_, from)) if since.is_none_or(|since| from <= since) => Err(Rejection::Held),
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) fn fields(&self, name: &str) -> DescribedFields {
        let hold = self.rows.get(name);
        hold.map_or_else(DescribedFields::new, |hold| {
            Vec::<(_, String)>::from([
                ("users", hold.users.join(", ")),
                ("from", describe::time(hold.from)),
                ("until", describe::time(hold.until)),
                ("reason", hold.reason.clone()),
            ])
        })
    }
}

impl State {
    /// A hold that forbids erasing a grant's day.
    #[must_use]
    pub fn hold_on(&self, grant: &GrantId, day: u32) -> Option<&LegalHold> {
        let start = u64::from(day).saturating_mul(DAY_US);
        self.legal_holds.iter().find(|hold| {
            (hold.from).is_none_or(|from| from.0 < start.saturating_add(DAY_US))
                && hold.until.is_none_or(|until| start < until.0)
                && (hold.users.is_empty() || self.may_belong_to(grant, &hold.users))
        })
    }

    /// Whether a grant's user has one of these IDs, or has ever had one of these names. A grant
    /// whose user is unknown could be anyone's.
    fn may_belong_to(&self, grant: &GrantId, users: &[String]) -> bool {
        let is_listed = |name: &str| users.iter().any(|user| may_be_same_user(user, name));
        if self.version() < USER_IDS {
            let grant = self.grants.get(grant);
            return grant.is_none_or(|grant| grant.owner.as_deref().is_some_and(is_listed));
        }
        let is_named =
            |user: &User| is_listed(&user.id.to_string()) || user.all_names().any(is_listed);
        let is_held = |id: UserId| {
            self.directory.is_import_due()
                || self.directory.get(&id).is_none_or(|user| {
                    is_named(user) || self.directory.with_account_of(user).any(is_named)
                })
        };
        let history = self.directory.grant_history(grant);
        history.is_none_or(|history| history.user.is_some_and(is_held))
    }

    /// Rejects pruning records that a legal hold or an export needs. `since` is the time of the
    /// first retained record, if it is known.
    pub(crate) fn check_prunable(
        &self,
        pruned: &Pruned,
        since: Option<Micros>,
    ) -> Result<(), Rejection> {
        self.legal_holds.check_not_held(since)?;
        match self.destinations.slowest_export() {
            Some(export) if export.position.oldest_needed < pruned.before => {
                Err(Rejection::NotExported)
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) fn prune_expired(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        pruned: Pruned,
        since: Micros,
    ) -> CommandStepResult {
        if self.settings.pruning_due(entry.t).is_none_or(|end| end < since) {
            return Err(CommandResult::Stale);
        }
        self.check_prunable(&pruned, Some(since))?;
        let result = applied(self.prune_before(entry, actor, pruned, since))?;
        if let Some(row) = self.settings.retention.get_mut(entry) {
            row.pruned_on = Some(day_of(entry.t));
        }

        Ok(result)
    }

    pub(crate) fn prune_unexported(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        pruned: Pruned,
        since: Micros,
        reason: &str,
    ) -> CommandStepResult {
        within("reason", reason.len(), limits::REASON_BYTES)?;
        self.legal_holds.check_not_held(Some(since))?;
        let before = pruned.before;
        let result = applied(self.prune_before(entry, actor, pruned, since))?;
        let skipped = self.destinations.skip_exports_to(entry, before);
        if !skipped.is_empty() {
            let fields =
                Vec::from([("exports", skipped.join(", ")), ("before", before.to_string())]);
            let event = AdminEvent {
                actor,
                action: AdminAction::RetentionOverride,
                target: "log",
                name: reason,
            };
            self.described_record(entry, event, &(Vec::new(), fields));
        }
        Ok(result)
    }

    pub(crate) fn hold_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        hold: LegalHold,
    ) -> CommandStepResult {
        for name in hold.users.iter().map(|user| &**user).chain([actor, &hold.name]) {
            within("name", name.len(), limits::NAME_BYTES)?;
        }
        within("users", hold.users.len(), limits::HOLD_USERS)?;
        within("reason", hold.reason.len(), limits::REASON_BYTES)?;
        match self.legal_holds.rows.get(&hold.name) {
            Some(old) if *old == hold => return Ok(UNCHANGED),
            None if self.is_full(Bound::LegalHolds) => {
                return Err(self.full(Bound::LegalHolds));
            }
            Some(_) | None => {}
        }
        let name = hold.name.clone();
        let old = self.legal_holds.fields(&hold.name);
        self.legal_holds.rows.insert(entry, name.clone(), hold);
        let fields = (old, self.legal_holds.fields(&name));
        let event = AdminEvent { actor, action: AdminAction::HoldPut, target: &name, name: &name };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    pub(crate) fn hold_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let fields = (self.legal_holds.fields(name), Vec::new());
        let removed = self.legal_holds.rows.remove(entry, name);
        removed.ok_or(CommandResult::NotFound)?;
        let event = AdminEvent { actor, action: AdminAction::HoldRemove, target: name, name };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    /// Below [`USER_IDS`], adds a renamed user's new name to their holds. A hold that has no room
    /// for another name covers all users from then on.
    pub(crate) fn rename_in_holds(&mut self, entry: &mut Entry, actor: &str, from: &str, to: &str) {
        let names = |hold: &LegalHold, name| hold.users.iter().any(|it| may_be_same_user(it, name));
        let holds = self.legal_holds.iter().filter(|one| names(one, from) && !names(one, to));
        for mut hold in holds.cloned().collect::<Vec<_>>() {
            hold.users.push(to.into());
            if hold.users.len() > limits::HOLD_USERS {
                hold.users.clear();
            }
            let (Ok(_) | Err(_)) = self.hold_put(entry, actor, hold);
        }
    }
}
