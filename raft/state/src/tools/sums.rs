//! How much text each owner has received under each label, by the hour.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{ToolTables, is_same_person};
use crate::applying::{Applying, DONE, within};
use crate::book::Entry;
use crate::codec::CodecError;
use crate::command::{Account, Controls, GrantId, Micros};
use crate::effects::{Bound, CommandResult, NotDecided, Rejection};
use crate::grants::AdminChange;
use crate::rows::tools::ToolRow;
use crate::rows::{Grant, OpenCall, Row};
use crate::{State, limits, text};

/// The hours that count: the present one and the 24 before.
const HOURS: usize = 25;

/// What one owner has received under one label.
#[derive(Debug, Serialize, Deserialize)]
struct Sum<'a> {
    label: &'a str,
    /// The size of the book when it began at 0. Calls from before that are not in it.
    since: u64,
    /// The hour of the first of `bytes`; the others are the hours before.
    hour: u64,
    bytes: Vec<u64>,
}

impl Sum<'_> {
    fn total(&self, now: u64) -> u64 {
        let counted = self
            .bytes
            .iter()
            .take(HOURS.saturating_sub(hours_between(self.hour, now)));
        counted.fold(0, |all, bytes| all.saturating_add(*bytes))
    }

    fn add(&mut self, now: u64, bytes: u64) {
        self.bytes
            .splice(..0, core::iter::repeat_n(0, hours_between(self.hour, now)));
        self.bytes.resize(self.bytes.len().clamp(1, HOURS), 0);
        self.hour = self.hour.max(now);
        if let Some(newest) = self.bytes.first_mut() {
            *newest = newest.saturating_add(bytes);
        }
    }
}

fn hour_of(time: Micros) -> u64 {
    time.0 / 3_600_000_000
}

/// At most [`HOURS`].
fn hours_between(earlier: u64, later: u64) -> usize {
    usize::try_from(later.saturating_sub(earlier)).map_or(HOURS, |hours| hours.min(HOURS))
}

fn unpack(packed: &[u8]) -> Result<Vec<Sum<'_>>, CodecError> {
    postcard::from_bytes(packed).map_err(|_| CodecError::Malformed)
}

fn pack(sums: &[Sum<'_>]) -> Option<(u64, Box<[u8]>)> {
    Some((
        newest(sums)?,
        postcard::to_extend(sums, Vec::with_capacity(256))
            .ok()?
            .as_slice()
            .into(),
    ))
}

fn newest(sums: &[Sum<'_>]) -> Option<u64> {
    sums.iter().map(|sum| sum.hour).max()
}

impl ToolTables {
    pub(super) fn insert_sums(
        &mut self,
        (account, packed): (Account, Box<[u8]>),
    ) -> Result<ToolRow, CodecError> {
        let hour = newest(&unpack(&packed)?).ok_or(CodecError::Malformed)?;
        self.sums_by_hour.insert((hour, account.clone()));
        self.sums.insert(account.clone(), packed);
        Ok(ToolRow::Sums(account))
    }

    fn sums_of(&self, account: &Account) -> Vec<Sum<'_>> {
        let packed = self.sums.get(account);
        packed
            .and_then(|packed| unpack(packed).ok())
            .unwrap_or_default()
    }

    /// Changes an owner's sums, after adding `fresh` ones for labels that have none.
    fn change_sums(
        &mut self,
        entry: &mut Entry,
        account: Account,
        fresh: Vec<Sum<'_>>,
        change: impl Fn(&mut Sum<'_>),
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
            self.sums_by_hour
                .remove(&(before.unwrap_or(0), account.clone()));
            self.sums_by_hour
                .extend(after.map(|hour| (hour, account.clone())));
        }
        match (packed, self.sums.get_mut(&account)) {
            (Some(packed), Some(stored)) => *stored = packed,
            (Some(packed), None) => drop(self.sums.insert(account.clone(), packed)),
            (None, _) => drop(self.sums.remove(&account)),
        }
        entry.touch(Row::Tools(ToolRow::Sums(account)));
    }
}

impl State {
    /// What an owner has received under each label, as of a time.
    #[must_use]
    pub fn seen_by(&self, account: &Account, now: Micros) -> Vec<(&str, u64)> {
        let sums = self.tools.sums_of(account).into_iter();
        sums.map(|sum| (sum.label, sum.total(hour_of(now))))
            .filter(|(_, total)| *total > 0)
            .collect()
    }

    /// The owner of this name; else the grant without an owner that has this name or id.
    #[must_use]
    pub fn account_named(&self, name: &str) -> Option<Account> {
        let owned = self
            .grants()
            .find(|grant| grant.owner.as_deref() == Some(name));
        let by_id = || self.grant(&GrantId(name.as_bytes().try_into().ok()?));
        let ownerless = self
            .grant_by_label(name)
            .or_else(by_id)
            .filter(|grant| grant.owner.is_none());
        owned.or(ownerless).map(Grant::account)
    }

    /// All owners' sums as they are stored, for a restore.
    pub fn stored_sums(&self) -> impl Iterator<Item = (&Account, &[u8])> {
        self.tools
            .sums
            .iter()
            .map(|(account, packed)| (account, &**packed))
    }

    /// Only admission is bounded: what a call that ran has brought is always counted.
    pub(crate) fn sums_bound(&self, grant: &Grant, controls: &[Controls]) -> Option<Bound> {
        let mut labels = controls.iter().flat_map(|of| &of.labels).peekable();
        labels.peek()?;
        let seen = self.seen_by(&grant.account(), self.now());
        let is_new = |label: &String| seen.iter().all(|(known, _)| known != label);
        if seen.is_empty() && self.tools.sums.len() >= limits::GRANTS {
            return Some(Bound::OwnersWithSums);
        }
        (seen.len() >= limits::OWNER_LABELS && labels.any(is_new)).then_some(Bound::OwnerLabels)
    }

    /// Adds to the sums of a grant's owner, before the record that tells of it is written.
    pub(crate) fn add_seen(
        &mut self,
        entry: &mut Entry,
        grant: &GrantId,
        labels: &[String],
        bytes: u64,
    ) {
        let Some(grant) = self
            .grants
            .get(grant)
            .filter(|_| !labels.is_empty() && bytes > 0)
        else {
            return;
        };
        let (since, hour) = (self.next_index(entry), hour_of(entry.t));
        let fresh = labels.iter().map(|label| Sum {
            label,
            since,
            hour,
            bytes: Vec::new(),
        });
        self.tools
            .change_sums(entry, grant.account(), fresh.collect(), |sum| {
                if labels.iter().any(|label| label == sum.label) {
                    sum.add(hour, bytes);
                }
            });
    }

    /// Takes back the 1 of a call that was never sent, unless a review has done so.
    pub(crate) fn refund_seen(&mut self, entry: &mut Entry, open: &OpenCall, labels: &[String]) {
        let Some(grant) = self.grants.get(&open.grant).filter(|_| !labels.is_empty()) else {
            return;
        };
        self.tools
            .change_sums(entry, grant.account(), Vec::new(), |sum| {
                let has_it =
                    sum.since <= open.index && labels.iter().any(|label| label == sum.label);
                let of_hour = sum
                    .bytes
                    .get_mut(hours_between(hour_of(open.admitted), sum.hour));
                if let Some(bytes) = of_hour.filter(|_| has_it) {
                    *bytes = bytes.saturating_sub(1);
                }
            });
    }

    pub(super) fn review(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        account: Account,
        label: &str,
        reason: &str,
    ) -> Applying {
        within("reason", reason.len(), limits::REASON_BYTES)?;
        let target = &match &account {
            Account::Owner(owner) if is_same_person(owner, actor) => {
                return Err(CommandResult::NotDecided(NotDecided::Owner));
            }
            Account::Owner(owner) => owner.clone(),
            Account::Ownerless(grant) => text::grant(grant),
            Account::Grant(_) | Account::Policy(_) | Account::Server(_) => {
                return Err(CommandResult::NotFound);
            }
        };
        let mut seen = self.seen_by(&account, entry.t).into_iter();
        let revision = seen
            .find(|(known, _)| *known == label)
            .map_or(0, |(_, total)| total);
        self.tools.change_sums(entry, account, Vec::new(), |sum| {
            if sum.label == label {
                sum.bytes.clear();
            }
        });
        let name = &format!("{label}: {reason}");
        self.change(
            entry,
            &AdminChange {
                actor,
                action: "owner_review",
                target,
                name,
                revision,
                before: None,
                after: None,
            },
        );
        Ok(CommandResult::Put {
            revision,
            changed: revision > 0,
        })
    }

    pub(super) fn sums_restore(
        &mut self,
        entry: &mut Entry,
        account: Account,
        packed: &[u8],
    ) -> Applying {
        let sums = unpack(packed)
            .map_err(|error| CommandResult::Rejected(Rejection::Undecodable(error)))?;
        self.tools
            .change_sums(entry, account, sums, |sum| sum.since = 0);
        Ok(DONE)
    }

    /// Removes the rows of owners whose hours have all passed.
    pub(crate) fn forget_sums(&mut self, entry: &mut Entry) {
        let oldest = self.tools.sums_by_hour.iter().take(limits::FORGET_ROWS);
        let past = oldest.take_while(|(hour, _)| hours_between(*hour, hour_of(entry.t)) == HOURS);
        for (_, account) in past.cloned().collect::<Vec<_>>() {
            self.tools.change_sums(entry, account, Vec::new(), |_| {});
        }
    }
}
