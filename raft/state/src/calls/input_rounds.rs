//! Calls for which the server asked for more input. The client repeats the call with the input, and
//! all rounds count as one call: each round's reservations, marks and approval are kept until the
//! next round takes them over.

use alloc::vec::Vec;

use crate::audit::entry::Entry;
use crate::command::{GrantId, Handle, IntentFrom, IntentParts};
use crate::effects::Bound;
use crate::rows::tools::{ApprovalRequest, ApprovalStatus};
use crate::rows::{InputRound, OpenCall, Row};
use crate::{RoundKey, State, limits};

impl State {
    /// The previous round of the call that this intent resumes, if that round is still stored.
    pub(crate) fn round(&self, asked: &IntentFrom) -> Option<&InputRound> {
        let asks = asked.resumes?;
        self.rounds.get(&(asked.intent.grant, asks))
    }

    /// The approval of the previous round, if it is still valid and only the input has changed.
    pub(crate) fn carried_approval(&self, parts: &IntentParts) -> Option<&ApprovalRequest> {
        let digests = parts.continuation.as_deref()?;
        let round = self.round(&parts.asked)?;
        self.request_used_by(round.grant, round.call).filter(|request| {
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
            && self.request_used_by(open.grant, open.call).is_none()
        {
            return;
        }
        let key = (open.grant, asks);
        self.forget_round(entry, key);
        if self.is_full(Bound::Rounds)
            && let Some(oldest) = self.round_order.first().map(|(_, oldest)| *oldest)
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
        self.round_insert(round);
        entry.touch(Row::Round(key.0, key.1));
    }

    pub(crate) fn round_insert(&mut self, round: InputRound) {
        let key = (round.grant, round.asks);
        self.round_order.insert((round.asked, key));
        self.rounds.insert(key, round);
    }

    /// Removes rounds that were not resumed in time.
    pub(crate) fn forget_rounds(&mut self, entry: &mut Entry) {
        let over = entry.t.0.saturating_sub(limits::ROUND_KEEP_US);
        let old = self.round_order.iter().take(limits::FORGET_ROWS);
        let old = old.take_while(|(asked, _)| asked.0 < over);
        let old: Vec<_> = old.map(|(_, key)| *key).collect();
        for key in old {
            self.forget_round(entry, key);
        }
    }

    /// Removes all rounds of a grant.
    pub(crate) fn forget_rounds_of(&mut self, entry: &mut Entry, grant: GrantId) {
        let all = (grant, Handle([0; 16]))..=(grant, Handle([0xff; 16]));
        let keys: Vec<RoundKey> = self.rounds.range(all).map(|(key, _)| *key).collect();
        for key in keys {
            self.forget_round(entry, key);
        }
    }

    fn forget_round(&mut self, entry: &mut Entry, key: RoundKey) {
        if let Some(round) = self.rounds.remove(&key) {
            self.round_order.remove(&(round.asked, key));
            // An approval that no further round has taken over is used up.
            if let Some(request) = self.request_used_by(round.grant, round.call) {
                self.request_remove(entry, request.id.clone());
            }
            entry.touch(Row::Round(key.0, key.1));
        }
    }
}
