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
use crate::rows::Row;
use crate::settings::SettingRow;
use crate::users::names::may_be_same_user;
use crate::{State, limits};

impl State {
    /// The time before which records have expired, unless they were already pruned on that day.
    #[must_use]
    pub fn pruning_due(&self, now: Micros) -> Option<Micros> {
        let row = self.settings.retention?;
        let is_due = row.pruned_on.is_none_or(|day| day < day_of(now));
        is_due.then_some(Micros(now.0.saturating_sub(row.retention_us)))
    }

    /// All legal holds, ordered by name.
    pub fn legal_holds(&self) -> impl Iterator<Item = &LegalHold> {
        self.legal_holds.values()
    }

    /// The hold that begins first, and when. Records and payloads are deleted oldest first, so none
    /// from that time on may be, whichever user it belongs to.
    #[must_use]
    pub fn earliest_hold(&self) -> Option<(&LegalHold, Micros)> {
        let starts = self.legal_holds().map(|one| (one, one.from.unwrap_or_default()));
        starts.min_by_key(|(_, from)| *from)
    }

    /// A hold that forbids erasing a grant's day.
    #[must_use]
    pub fn hold_on(&self, grant: &GrantId, day: u32) -> Option<&LegalHold> {
        let start = u64::from(day).saturating_mul(DAY_US);
        self.legal_holds().find(|hold| {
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
            let grant = self.grant(grant);
            return grant.is_none_or(|grant| grant.owner.as_deref().is_some_and(is_listed));
        }
        let is_named =
            |user: &User| is_listed(&user.id.to_string()) || user.all_names().any(is_listed);
        let is_held = |id: UserId| {
            self.user_import_is_due()
                || self.user(&id).is_none_or(|user| {
                    is_named(user) || self.users_with_account_of(user).any(is_named)
                })
        };
        let history = self.grant_history(grant);
        history.is_none_or(|history| history.user.is_some_and(is_held))
    }

    /// Rejects pruning records that a legal hold or an export needs. `since` is the time of the
    /// first retained record, if it is known.
    pub(crate) fn check_prunable(
        &self,
        pruned: &Pruned,
        since: Option<Micros>,
    ) -> Result<(), Rejection> {
        self.check_not_held(since)?;
        match self.slowest_export() {
            Some(export) if export.position.oldest_needed < pruned.before => {
                Err(Rejection::NotExported)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_not_held(&self, since: Option<Micros>) -> Result<(), Rejection> {
        match self.earliest_hold() {
            Some((_, from)) if since.is_none_or(|since| from <= since) => Err(Rejection::Held),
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
        if self.pruning_due(entry.t).is_none_or(|end| end < since) {
            return Err(CommandResult::Stale);
        }
        self.check_prunable(&pruned, Some(since))?;
        let result = applied(self.prune_before(entry, actor, pruned, since))?;
        if let Some(row) = &mut self.settings.retention {
            row.pruned_on = Some(day_of(entry.t));
        }
        entry.touch(SettingRow::Retention.into());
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
        self.check_not_held(Some(since))?;
        let before = pruned.before;
        let result = applied(self.prune_before(entry, actor, pruned, since))?;
        let skipped = self.skip_exports_to(entry, before);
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
        match self.legal_holds.get(&hold.name) {
            Some(old) if *old == hold => return Ok(UNCHANGED),
            None if self.is_full(Bound::LegalHolds) => {
                return Err(self.full(Bound::LegalHolds));
            }
            Some(_) | None => {}
        }
        let name = hold.name.clone();
        let old = self.hold_fields(&hold.name);
        self.legal_holds.insert(name.clone(), hold);
        let fields = (old, self.hold_fields(&name));
        let event = AdminEvent { actor, action: AdminAction::HoldPut, target: &name, name: &name };
        self.described_record(entry, event, &fields);
        entry.touch(Row::LegalHold(name));
        Ok(DONE)
    }

    pub(crate) fn hold_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let fields = (self.hold_fields(name), Vec::new());
        let removed = self.legal_holds.remove(name);
        removed.ok_or(CommandResult::NotFound)?;
        entry.touch(Row::LegalHold(name.into()));
        let event = AdminEvent { actor, action: AdminAction::HoldRemove, target: name, name };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }

    /// Below [`USER_IDS`], adds a renamed user's new name to their holds. A hold that has no room
    /// for another name covers all users from then on.
    pub(crate) fn rename_in_holds(&mut self, entry: &mut Entry, actor: &str, from: &str, to: &str) {
        let names = |hold: &LegalHold, name| hold.users.iter().any(|it| may_be_same_user(it, name));
        let holds = self.legal_holds().filter(|one| names(one, from) && !names(one, to));
        for mut hold in holds.cloned().collect::<Vec<_>>() {
            hold.users.push(to.into());
            if hold.users.len() > limits::HOLD_USERS {
                hold.users.clear();
            }
            let (Ok(_) | Err(_)) = self.hold_put(entry, actor, hold);
        }
    }

    pub(crate) fn hold_fields(&self, name: &str) -> DescribedFields {
        let hold = self.legal_holds.get(name);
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
