//! Remembers which process or session has served each caller's tool calls. Any node can then tell
//! that it is lost, also after a restart.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{CallerKey, Micros, StateHolder};
use crate::effects::Bound;
use crate::rows::encoding::postcard_key;
use crate::rows::{Rows, row, table};
use crate::table::KeyTable;
use crate::times::micros;
use crate::{State, limits};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HolderRow {
    key: CallerKey,
    holder: StateHolder,
    #[serde(with = "micros")]
    written: Micros,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct HolderTable {
    by_caller: Rows<row::Holder>,
    /// Rows leave only in this order. [`State::remembers_callers_since`] depends on that.
    by_age: KeyTable<(Micros, CallerKey)>,
}

table! {
    Holder: CallerKey => HolderRow, in holders.by_caller;
    key: b":\x01" + postcard_key;
    codec: value(|row| row.key);
    kind: Call;
    archive: Elsewhere;
    insert: |state, entry, _, row| state.holders.insert(entry, row);
}

impl HolderTable {
    pub(crate) fn len(&self) -> usize {
        self.by_caller.len()
    }

    pub(crate) fn get(&self, key: &CallerKey) -> Option<&HolderRow> {
        self.by_caller.get(key)
    }

    fn insert(&mut self, entry: &mut Entry, row: HolderRow) {
        let key = row.key;
        let written = row.written;
        if let Some(former) = self.by_caller.insert(entry, key, row) {
            self.by_age.remove(&(former.written, key));
        }
        self.by_age.insert((written, key));
    }

    fn remove_oldest(&mut self, entry: &mut Entry) {
        if let Some((_, key)) = self.by_age.pop_first() {
            self.by_caller.remove(entry, &key);
        }
    }

    /// Removes one expired row, if there is any.
    pub(crate) fn forget_expired(&mut self, entry: &mut Entry) {
        if self.by_age.first().is_some_and(|(written, _)| is_expired(*written, entry.t)) {
            self.remove_oldest(entry);
        }
    }

    /// What has served a caller's last tool call, and when that was stored.
    #[must_use]
    pub fn holder_of(&self, key: &CallerKey) -> Option<(&StateHolder, Micros)> {
        self.get(key).map(|row| (&row.holder, row.written))
    }
}

fn is_expired(written: Micros, now: Micros) -> bool {
    now.0.saturating_sub(written.0) >= limits::STATE_HOLDER_US
}

impl State {
    pub(crate) fn holder_put(
        &mut self,
        entry: &mut Entry,
        key: CallerKey,
        holder: StateHolder,
    ) -> CommandStepResult {
        let bytes = holder.sealed_session.as_ref().map_or(0, String::len);
        within("session", bytes, limits::SEALED_SESSION_BYTES)?;
        self.holders.insert(entry, HolderRow { key, holder, written: entry.t });
        if self.holders.len() > self.limit(Bound::StateHolders).max {
            self.holders.remove_oldest(entry);
        }
        Ok(DONE)
    }

    /// Whether every holder that was stored since this time is still there.
    #[must_use]
    pub fn remembers_callers_since(&self, time: Micros) -> bool {
        let has_older = self.holders.by_age.first().is_some_and(|(written, _)| *written < time);
        let has_room = self.holders.len() < self.limit(Bound::StateHolders).max;
        has_older || has_room && !is_expired(time, self.now())
    }
}
