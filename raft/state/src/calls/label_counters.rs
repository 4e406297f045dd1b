//! Label counters: the bytes that each user has received under each data label, per hour.

mod in_place;

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::actions::AdminAction;

use self::in_place::{HOURS, hour_of, hours_between};
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminChange;
use crate::audit::entry::Entry;
use crate::audit::{describe, text};
use crate::codec::{CodecError, decode, encode};
use crate::command::{Account, AdmissionControls, GrantId, Label, Micros};
use crate::effects::{ApprovalFailure, Bound, CommandResult, Rejection};
use crate::rows::encoding::postcard_key;
use crate::rows::{Grant, OpenCall, Rows, row, table};
use crate::table::KeyTable;
use crate::users::names::{USER_KEYS, keyed};
use crate::{GATEWAY_ACTOR, State, limits};

/// One user's counter for one label.
#[derive(Debug, Serialize, Deserialize)]
struct HourlyLabelCounter<'a> {
    label: &'a str,
    /// The size of the audit log when the counter started from 0. Earlier calls are not included.
    since: u64,
    /// The hour that `bytes[0]` counts. Each further element counts the hour before.
    hour: u64,
    bytes: Vec<u64>,
}

impl HourlyLabelCounter<'_> {
    fn total(&self, now: u64) -> u64 {
        let counted = self.bytes.iter().take(HOURS.saturating_sub(hours_between(self.hour, now)));
        counted.fold(0, |all, bytes| all.saturating_add(*bytes))
    }

    fn add(&mut self, now: u64, bytes: u64) {
        self.bytes.splice(..0, core::iter::repeat_n(0, hours_between(self.hour, now)));
        self.bytes.resize(self.bytes.len().clamp(1, HOURS), 0);
        self.hour = self.hour.max(now);
        if let Some(newest) = self.bytes.first_mut() {
            *newest = newest.saturating_add(bytes);
        }
    }

    fn merge(&mut self, other: &HourlyLabelCounter<'_>) {
        self.add(other.hour, 0);
        self.bytes.resize(HOURS, 0);
        self.since = self.since.max(other.since);
        let own = self.bytes.iter_mut();
        let own = own.skip(hours_between(other.hour, self.hour));
        for (own, more) in own.zip(&other.bytes) {
            *own = own.saturating_add(*more);
        }
    }
}

fn unpack(packed: &[u8]) -> Result<Vec<HourlyLabelCounter<'_>>, CodecError> {
    postcard::from_bytes(packed).map_err(|_| CodecError::Malformed)
}

fn pack(sums: &[HourlyLabelCounter<'_>]) -> Option<(u64, Box<[u8]>)> {
    Some((
        newest(sums)?,
        crate::codec::encode_after(Vec::with_capacity(256), &sums).as_slice().into(),
    ))
}

fn newest(sums: &[HourlyLabelCounter<'_>]) -> Option<u64> {
    sums.iter().map(|sum| sum.hour).max()
}

/// The label counters of each user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LabelCounterTable {
    /// They stay encoded, because there are many and most numbers are small.
    pub(crate) sums: Rows<row::LabelCounters>,
    /// By each account's latest hour.
    sums_by_hour: KeyTable<(u64, Account)>,
}

table! {
    LabelCounters: Account => Box<[u8]>, in labels.sums;
    key: b"B" + postcard_key;
    codec: custom(|account, packed| encode(&(account, packed)), decode_row);
    kind: Sums;
    archive: WriteOnce;
    insert: |state, entry, account, packed| {
        let hour = unpack(&packed).ok().and_then(|sums| newest(&sums));
        state.labels.sums_by_hour.extend(hour.map(|hour| (hour, account.clone())));
        state.labels.sums.insert(entry, account, packed);
    };
}

/// Rejects a row without a valid counter, which garbage collection would never find.
fn decode_row(bytes: &[u8]) -> Result<(Account, Box<[u8]>), CodecError> {
    let (account, packed): (Account, Box<[u8]>) = decode(bytes)?;
    newest(&unpack(&packed)?).ok_or(CodecError::Malformed)?;
    Ok((account, packed))
}

impl LabelCounterTable {
    fn sums_of(&self, account: &Account) -> Vec<HourlyLabelCounter<'_>> {
        let packed = self.sums.get(account);
        packed.and_then(|packed| unpack(packed).ok()).unwrap_or_default()
    }

    /// Moves the label counters of one account to another, adding to any that it has.
    pub(crate) fn move_sums(&mut self, entry: &mut Entry, old: Account, new: Account) {
        let Some(packed) = self.sums.get(&old).cloned() else {
            return;
        };
        let moved = unpack(&packed).unwrap_or_default();
        let empty = moved.iter().map(|sum| HourlyLabelCounter { bytes: Vec::new(), ..*sum });
        self.change_sums(entry, new, empty.collect(), |sum| {
            if let Some(other) = moved.iter().find(|other| other.label == sum.label) {
                sum.merge(other);
            }
        });
        self.change_sums(entry, old, Vec::new(), |sum| sum.bytes.clear());
    }

    /// Applies `change` to each of a user's counters, after adding those of `fresh` whose labels
    /// are new.
    fn change_sums(
        &mut self,
        entry: &mut Entry,
        account: Account,
        fresh: Vec<HourlyLabelCounter<'_>>,
        change: impl Fn(&mut HourlyLabelCounter<'_>),
    ) {
        let mut sums = self.sums_of(&account);
        let before = newest(&sums);
        for sum in fresh {
            if sums.iter().all(|known| known.label != sum.label) {
                sums.push(sum);
            }
        }
        sums.iter_mut().for_each(change);
        sums.retain(|sum| sum.total(hour_of(entry.t)) > 0);
        let (after, packed) = pack(&sums).unzip();
        if before != after {
            self.sums_by_hour.remove(&(before.unwrap_or(0), account.clone()));
            self.sums_by_hour.extend(after.map(|hour| (hour, account.clone())));
        }
        if let Some(packed) = packed {
            self.sums.insert(entry, account, packed);
        } else {
            self.sums.remove(entry, &account);
            // Every release has written this deletion, even if there was no row.
            self.sums.write_again(entry, account);
        }
    }

    /// The bytes that a user has received under each label, as of `now`.
    #[must_use]
    pub fn totals(&self, account: &Account, now: Micros) -> Vec<(&str, u64)> {
        let sums = self.sums_of(account).into_iter();
        sums.map(|sum| (sum.label, sum.total(hour_of(now))))
            .filter(|(_, total)| *total > 0)
            .collect()
    }

    /// The label counters of all users in their stored encoding, for a restore.
    pub fn stored(&self) -> impl Iterator<Item = (&Account, &[u8])> {
        self.sums.iter().map(|(account, packed)| (account, &**packed))
    }

    /// The most labels that one user has.
    pub(crate) fn highest_count(&self) -> usize {
        self.stored().map(|(_, packed)| in_place::count(packed)).max().unwrap_or(0)
    }

    /// Removes the label counters of users whose counted hours have all expired.
    pub(crate) fn forget_expired(&mut self, entry: &mut Entry) {
        let now = hour_of(entry.t);
        let past = self.sums_by_hour.due(|(hour, _)| hours_between(*hour, now) == HOURS);
        for (_, account) in past.take(limits::FORGET_ROWS).cloned().collect::<Vec<_>>() {
            self.change_sums(entry, account, Vec::new(), |_| {});
        }
    }
}

impl State {
    /// The bytes that a user has received under one label, as of the replicated time.
    #[must_use]
    pub fn label_total(&self, account: &Account, label: &str) -> u64 {
        let packed = self.labels.sums.get(account);
        packed.map_or(0, |packed| in_place::total(packed, label, hour_of(self.now())))
    }

    /// The account of the user with this name, or else of the ownerless grant with this name or ID.
    #[must_use]
    pub fn account_named(&self, name: &str) -> Option<Account> {
        let owned = self.grants_of_owner(name).next();
        let by_id = || self.grants.get(&GrantId(name.as_bytes().try_into().ok()?));
        let ownerless =
            self.grants.by_label(name).or_else(by_id).filter(|grant| grant.owner.is_none());
        owned.or(ownerless).map(|grant| self.account_of(grant))
    }

    /// The system limit that these calls' labels would exceed, if any. Only admission is limited:
    /// the response of a call that has run is always counted.
    pub(crate) fn label_limit_reached(
        &self,
        grant: &Grant,
        controls: &[AdmissionControls],
    ) -> Option<Bound> {
        let mut labels = controls.iter().flat_map(|of| &of.labels).peekable();
        labels.peek()?;
        let account = self.account_of(grant);
        let stored = self.labels.sums.get(&account);
        let count = stored.map_or(0, |packed| in_place::count(packed));
        let most = self.limit(Bound::OwnerLabels).max;
        if count < most && !self.is_full(Bound::OwnersWithSums) {
            return None;
        }
        let is_new = |label: &Label| self.label_total(&account, label) == 0;
        if !labels.any(is_new) {
            return None;
        }
        let seen = self.labels.totals(&account, self.now());
        if seen.is_empty() && self.is_full(Bound::OwnersWithSums) {
            return Some(Bound::OwnersWithSums);
        }
        (seen.len() >= most).then_some(Bound::OwnerLabels)
    }

    /// Adds to the label counters of a grant's owner. Call it before writing the record that
    /// reports the bytes.
    pub(crate) fn add_seen(
        &mut self,
        entry: &mut Entry,
        grant: &GrantId,
        labels: &[Label],
        bytes: u64,
    ) {
        let Some(grant) = self.grants.get(grant) else {
            return;
        };
        if labels.is_empty() || bytes == 0 {
            return;
        }
        let since = self.next_index(entry);
        let hour = hour_of(entry.t);
        let account = self.account_of(grant);
        let packed = self.labels.sums.get_mut(entry, &account);
        if packed.is_some_and(|packed| in_place::add(packed, labels, hour, bytes).is_some()) {
            return;
        }
        let fresh =
            labels.iter().map(|label| HourlyLabelCounter { label, since, hour, bytes: Vec::new() });
        self.labels.change_sums(entry, account, fresh.collect(), |sum| {
            if labels.iter().any(|label| label == sum.label) {
                sum.add(hour, bytes);
            }
        });
    }

    /// Counts text that no outcome will count, and writes a record that explains the new totals.
    pub(crate) fn seen_early(
        &mut self,
        entry: &mut Entry,
        grant: GrantId,
        labels: &[Label],
        bytes: u64,
    ) -> CommandStepResult {
        let size = labels.iter().map(Label::len).sum();
        within("labels", size, limits::LABELS_BYTES)?;
        self.grants.get(&grant).ok_or(CommandResult::NotFound)?;
        self.add_seen(entry, &grant, labels, bytes);
        let change = AdminChange {
            actor: GATEWAY_ACTOR,
            action: AdminAction::LabelsAdd,
            target: &text::grant(&grant),
            name: &labels.join(","),
            revision: bytes,
            before: None,
            after: None,
        };
        self.described_change(entry, &describe::BeforeAndAfter::default(), &change);
        Ok(DONE)
    }

    /// For a call that was never sent, subtracts the 1 that admission added, unless the counter was
    /// reset since.
    pub(crate) fn refund_seen(&mut self, entry: &mut Entry, open: &OpenCall, labels: &[Label]) {
        let Some(grant) = self.grants.get(&open.grant) else {
            return;
        };
        if labels.is_empty() {
            return;
        }
        let account = self.account_of(grant);
        self.labels.change_sums(entry, account, Vec::new(), |sum| {
            let has_it = sum.since <= open.index && labels.iter().any(|label| label == sum.label);
            let of_hour = sum.bytes.get_mut(hours_between(hour_of(open.admitted), sum.hour));
            if let Some(bytes) = of_hour
                && has_it
            {
                *bytes = bytes.saturating_sub(1);
            }
        });
    }

    pub(crate) fn reset_label_counter(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        account: Account,
        label: &str,
        reason: &str,
    ) -> CommandStepResult {
        within("reason", reason.len(), limits::REASON_BYTES)?;
        let target = &match &account {
            Account::Owner(owner) if self.may_be_named(actor, owner) => {
                return Err(CommandResult::NotDecided(ApprovalFailure::Owner));
            }
            Account::Owner(owner) => owner.as_str().into(),
            Account::Ownerless(grant) => text::grant(grant),
            Account::Grant(_) | Account::Policy(_) | Account::Server(_) => {
                return Err(CommandResult::NotFound);
            }
        };
        let mut seen = self.labels.totals(&account, entry.t).into_iter();
        let revision = seen.find(|(known, _)| *known == label).map_or(0, |(_, total)| total);
        self.labels.change_sums(entry, account, Vec::new(), |sum| {
            if sum.label == label {
                sum.bytes.clear();
            }
        });
        let name = &format!("{label}: {reason}");
        let side = |bytes: u64| describe::single("bytes", format!("{bytes}"));
        self.described_change(
            entry,
            &(side(revision), side(0)),
            &AdminChange {
                actor,
                action: AdminAction::OwnerReview,
                target,
                name,
                revision,
                before: None,
                after: None,
            },
        );
        Ok(CommandResult::Put { revision, changed: revision > 0 })
    }

    pub(crate) fn sums_restore(
        &mut self,
        entry: &mut Entry,
        account: Account,
        packed: &[u8],
    ) -> CommandStepResult {
        let sums = unpack(packed)
            .map_err(|error| CommandResult::Rejected(Rejection::Undecodable(error)))?;
        self.labels.change_sums(entry, account.clone(), sums, |sum| sum.since = 0);
        if self.version() >= USER_KEYS
            && let Some(key) = keyed(&account)
        {
            self.labels.move_sums(entry, account, key);
        }
        Ok(DONE)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const LABELS: [&str; 3] = ["public", "private", "x"];
    const NOW: u64 = 500_000;

    /// Generates amounts that are often near a boundary between varint lengths.
    fn amount() -> impl Strategy<Value = u64> {
        prop_oneof![0..3_u64, 120..135_u64, 16_380..16_390_u64, Just(u64::MAX - 1), any::<u64>()]
    }

    fn sums() -> impl Strategy<Value = Vec<HourlyLabelCounter<'static>>> {
        let age = prop_oneof![4 => Just(0), 1 => 0..30_u64];
        vec((any::<u64>(), age, vec(amount(), 0..=HOURS)), 1..=LABELS.len()).prop_map(|all| {
            let sum = |(label, (since, age, bytes)): (_, (_, u64, _))| HourlyLabelCounter {
                label,
                since,
                hour: NOW.saturating_sub(age),
                bytes,
            };
            LABELS.into_iter().zip(all).map(sum).collect()
        })
    }

    proptest! {
        /// Replicas of two versions must store the same bytes.
        #[test]
        fn in_place_updates_match_decoding_and_encoding(
            mut sums in sums(),
            labels in vec(prop::sample::select(&LABELS[..]).prop_map(Label::new), 1..3),
            bytes in amount(),
        ) {
            let (_, before) = pack(&sums).unwrap();
            for label in LABELS {
                let sum = sums.iter().find(|sum| sum.label == label);
                let total = sum.map_or(0, |sum| sum.total(NOW));
                prop_assert_eq!(in_place::total(&before, label, NOW), total);
            }
            let mut packed = before.clone();
            if in_place::add(&mut packed, &labels, NOW, bytes).is_none() {
                prop_assert_eq!(packed, before);
                return Ok(());
            }
            for label in &labels {
                prop_assert!(sums.iter().any(|sum| sum.label == label));
            }
            for sum in sums.iter_mut().filter(|sum| labels.iter().any(|one| one == sum.label)) {
                sum.add(NOW, bytes);
            }
            sums.retain(|sum| sum.total(NOW) > 0);
            prop_assert_eq!(pack(&sums), Some((NOW, packed)));
        }
    }

    #[test]
    fn the_usual_addition_is_made_in_place() {
        let sum = |newest| HourlyLabelCounter {
            label: "public",
            since: 7,
            hour: NOW,
            bytes: alloc::vec![newest, 9],
        };
        let (_, mut packed) = pack(&[sum(200)]).unwrap();
        assert!(in_place::add(&mut packed, &["public".into()], NOW, 50).is_some());
        assert_eq!(pack(&[sum(250)]), Some((NOW, packed)));
    }
}
