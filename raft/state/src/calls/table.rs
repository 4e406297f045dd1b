//! The calls that have no outcome yet, and those that may still get a late one.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::audit::entry::Entry;
use crate::command::{CallId, GrantId};
use crate::rows::encoding::raw_key;
use crate::rows::{InlineRows, OpenCall, QuotaReservation, Rows, SettledCall, row, table};
use crate::table::InlineTable;

/// The open and the settled calls.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OpenCallTables {
    pub(crate) open: Rows<row::Open>,
    /// The number of open calls of each grant. No value is zero.
    open_of: InlineTable<GrantId, usize>,
    pub(super) settled: InlineRows<row::Settled>,
    /// Oldest first.
    settled_order: InlineTable<u64, CallId>,
}

table! {
    Open: CallId => OpenCall, in calls.open;
    key: b"i" + raw_key;
    codec: value(|open| open.call);
    kind: Call;
    archive: Elsewhere;
    insert: |state, entry, call, open| {
        // The loader reports a repeated call.
        if !state.calls.open.contains_key(&call) {
            state.calls.insert_open(entry, open);
        }
    };
}

table! {
    Settled: CallId => SettledCall, in calls.settled;
    key: b"u" + raw_key;
    codec: value(|settled| settled.call);
    kind: Call;
    archive: Elsewhere;
    insert: |state, entry, _, settled| state.calls.insert_settled(entry, settled);
}

impl OpenCallTables {
    pub(super) fn insert_open(&mut self, entry: &mut Entry, open: OpenCall) {
        let count = self.open_of.get_or_default(open.grant);
        *count = count.saturating_add(1);
        let before = self.open.insert(entry, open.call, open);
        assert!(before.is_none(), "call ids are unique among open calls");
    }

    pub(super) fn remove_open(&mut self, entry: &mut Entry, call: &CallId) -> Option<OpenCall> {
        let open = self.open.remove(entry, call)?;
        let count = self.open_of.get_mut(&open.grant).expect("an open call is counted");
        *count = count.saturating_sub(1);
        if *count == 0 {
            self.open_of.remove(&open.grant);
        }
        Some(open)
    }

    /// The most open calls that one grant has.
    pub(crate) fn highest_open_count(&self) -> usize {
        self.open_of.values().copied().max().unwrap_or(0)
    }

    pub(super) fn insert_settled(&mut self, entry: &mut Entry, settled: SettledCall) {
        self.settled_order.insert(settled.order, settled.call);
        self.settled.insert(entry, settled.call, settled);
    }

    pub(super) fn remove_settled(
        &mut self,
        entry: &mut Entry,
        call: &CallId,
    ) -> Option<SettledCall> {
        let settled = self.settled.remove(entry, call)?;
        self.settled_order.remove(&settled.order);
        Some(settled)
    }

    pub(super) fn evict_oldest_settled(&mut self, entry: &mut Entry) {
        if let Some((_, oldest)) = self.settled_order.pop_first() {
            self.settled.remove(entry, &oldest);
        }
    }

    pub(crate) fn remove_settled_of(&mut self, entry: &mut Entry, grants: &BTreeSet<GrantId>) {
        let theirs = self.settled.values().filter(|settled| grants.contains(&settled.grant));
        for call in Vec::from_iter(theirs.map(|settled| settled.call)) {
            self.remove_settled(entry, &call);
        }
    }

    /// Reads every row, and changes the wanted lists of reservations.
    pub(crate) fn change_reservations(
        &mut self,
        entry: &mut Entry,
        is_wanted: impl Fn(&[QuotaReservation]) -> bool,
        change: impl Fn(&mut [QuotaReservation]),
    ) {
        self.open.change_where(entry, |row| is_wanted(&row.held), |row| change(&mut row.held));
    }

    /// An admitted call without outcome.
    #[must_use]
    pub fn get_open(&self, call: &CallId) -> Option<&OpenCall> {
        self.open.get(call)
    }

    /// All open calls, ordered by ID.
    pub fn iter_open(&self) -> impl Iterator<Item = &OpenCall> {
        self.open.values()
    }

    /// How many calls are open.
    #[must_use]
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// How many calls of one grant are open.
    #[must_use]
    pub fn open_count_of(&self, grant: &GrantId) -> usize {
        self.open_of.get(grant).copied().unwrap_or_default()
    }
}
