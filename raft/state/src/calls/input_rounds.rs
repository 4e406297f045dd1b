//! Calls for which the server asked for more input. The client repeats the call with the input, and
//! all rounds count as one call: each round's reservations, marks and approval are kept until the
//! next round takes them over.

use alloc::vec::Vec;

use crate::audit::entry::Entry;
use crate::command::{GrantId, Handle, IntentFrom, IntentParts, Micros};
use crate::effects::Bound;
use crate::rows::encoding::raw_key;
use crate::rows::tools::{ApprovalRequest, ApprovalStatus};
use crate::rows::{InputRound, OpenCall, QuotaReservation, Rows, row, table};
use crate::table::KeyTable;
use crate::{State, limits};

/// Identifies an input round by its grant and the handle with which the client resumes it.
type RoundKey = (GrantId, Handle);

/// The calls whose server has asked for more input.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RoundTable {
    pub(crate) rows: Rows<row::Round>,
    /// By the time at which the server asked.
    by_age: KeyTable<(Micros, RoundKey)>,
}

table! {
    Round: RoundKey => InputRound, in rounds.rows;
    key: b"a" + raw_key;
    codec: value(|round| (round.grant, round.asks));
    kind: Call;
    archive: Elsewhere;
    insert: |state, entry, _, round| state.rounds.insert(entry, round);
}

impl RoundTable {
    fn insert(&mut self, entry: &mut Entry, round: InputRound) {
        let key = (round.grant, round.asks);
        self.by_age.insert((round.asked, key));
        self.rows.insert(entry, key, round);
    }

    /// Reads every row, and changes the wanted lists of reservations.
    pub(crate) fn change_reservations(
        &mut self,
        entry: &mut Entry,
        is_wanted: impl Fn(&[QuotaReservation]) -> bool,
        change: impl Fn(&mut [QuotaReservation]),
    ) {
        self.rows.change_where(entry, |row| is_wanted(&row.held), |row| change(&mut row.held));
    }

    /// The previous round of the call that this intent resumes, if that round is still stored.
    pub(crate) fn resumed_by(&self, asked: &IntentFrom) -> Option<&InputRound> {
        let asks = asked.resumes?;
        self.rows.get(&(asked.intent.grant, asks))
    }
}

impl State {
    /// The approval of the previous round, if it is still valid and only the input has changed.
    pub(crate) fn carried_approval(&self, parts: &IntentParts) -> Option<&ApprovalRequest> {
        let digests = parts.continuation.as_deref()?;
        let round = self.rounds.resumed_by(&parts.asked)?;
        self.requests.used_by_call(round.grant, round.call).filter(|request| {
            parts.asked.intent.elements.len() == 1
                && request.digest_without_input.unwrap_or(request.digest) == digests.without_input
                && self.status_now(request) == ApprovalStatus::Approved
                && self.now() < request.until
                && self.is_current(request)
        })
    }

    /// Removes the resumed round. A round can be resumed only once: sending the same input again
    /// starts a new call.
    pub(crate) fn consume_round(&mut self, entry: &mut Entry, asked: &IntentFrom) {
        if let Some(asks) = asked.resumes {
            self.forget_round(entry, (asked.intent.grant, asks));
        }
    }

    /// Stores the call's reservations for its next round. A call without reservations, marks or an
    /// approval needs no row.
    pub(crate) fn keep_round(&mut self, entry: &mut Entry, open: OpenCall, asks: Handle) {
        if open.held.is_empty()
            && self.marks.of_call(open.call).next().is_none()
            && self.requests.used_by_call(open.grant, open.call).is_none()
        {
            return;
        }
        let key = (open.grant, asks);
        self.forget_round(entry, key);
        if self.is_full(Bound::Rounds)
            && let Some(oldest) = self.rounds.by_age.first().map(|(_, oldest)| *oldest)
        {
            self.forget_round(entry, oldest);
        }
        let round = InputRound {
            grant: open.grant,
            asks,
            call: open.call,
            asked: entry.t,
            held: open.held,
        };
        self.rounds.insert(entry, round);
    }

    /// Removes rounds that were not resumed in time.
    pub(crate) fn forget_rounds(&mut self, entry: &mut Entry) {
        let over = entry.t.0.saturating_sub(limits::ROUND_KEEP_US);
        let old = self.rounds.by_age.iter().take(limits::FORGET_ROWS);
        let old = old.take_while(|(asked, _)| asked.0 < over);
        let old: Vec<_> = old.map(|(_, key)| *key).collect();
        for key in old {
            self.forget_round(entry, key);
        }
    }

    /// Removes all rounds of a grant.
    pub(crate) fn forget_rounds_of(&mut self, entry: &mut Entry, grant: GrantId) {
        let all = (grant, Handle([0; 16]))..=(grant, Handle([0xff; 16]));
        let keys: Vec<RoundKey> = self.rounds.rows.range(all).map(|(key, _)| *key).collect();
        for key in keys {
            self.forget_round(entry, key);
        }
    }

    fn forget_round(&mut self, entry: &mut Entry, key: RoundKey) {
        if let Some(round) = self.rounds.rows.remove(entry, &key) {
            self.rounds.by_age.remove(&(round.asked, key));
            // An approval that no further round has taken over is used up.
            if let Some(request) = self.requests.used_by_call(round.grant, round.call) {
                self.requests.remove(entry, &request.id.clone());
            }
        }
    }
}
