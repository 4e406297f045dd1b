//! Incremental garbage collection of expired state. Each applied Raft entry removes a small batch,
//! which avoids long pauses. It is deterministic: all replicas remove the same rows at the same
//! entry.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use tollbook_audit::actions::AdminAction;

use crate::audit::admin_records::AdminChange;
use crate::audit::entry::Entry;
use crate::audit::evidence::day_of;
use crate::audit::text;
use crate::command::{GrantId, Micros, PAYLOADS};
use crate::rows::{DayKeySweep, Grant, Row, SenderRow};
use crate::{State, limits};

impl Grant {
    /// When the grant was revoked, or else when it expires.
    pub(crate) fn end(&self) -> Option<Micros> {
        self.revoked_at.or(self.expires)
    }
}

impl State {
    /// Runs one round of garbage collection. Called before an entry's own commands.
    pub(crate) fn forget(&mut self, entry: &mut Entry) {
        self.forget_counters(entry);
        self.forget_rounds(entry);
        self.forget_requests(entry);
        self.forget_sums(entry);
        self.known.forget_expired(entry);
        self.marks.forget_expired(entry);
        self.forget_former_marks(entry);
        self.hooks.forget_expired(entry);
        self.holders.forget_expired(entry);
        self.forget_changes(entry);
        self.forget_tickets(entry);
        self.forget_day_keys(entry);
        self.senders.forget_proofs(entry);
        if self.head.is_some() {
            self.forget_access(entry);
            self.forget_sign_ins(entry);
            self.forget_locks(entry);
            let before = Micros(entry.t.0.saturating_sub(limits::GRANT_KEEP_US));
            self.forget_grants(entry, before, limits::FORGET_GRANTS);
        }
    }

    /// Deletes up to `most` grants that ended at or before `before`, earliest first.
    pub(crate) fn forget_grants(&mut self, entry: &mut Entry, before: Micros, most: usize) {
        // Scan only a bounded prefix: few grants wait for an open call or a census, and not for
        // long.
        let ended = self.ended.due(|(end, _)| *end <= before);
        let ended = ended.take(limits::FORGET_GRANTS.saturating_mul(4));
        let ended = ended.filter(|(_, id)| self.is_done_with(id));
        let ended: BTreeSet<GrantId> = ended.map(|(_, id)| *id).take(most).collect();
        if ended.is_empty() {
            return;
        }
        // Stop accepting late outcomes: they would need a `gs`, which is deleted with the grant.
        let settled = self.settled.values();
        let settled = settled.filter(|settled| ended.contains(&settled.grant));
        let settled: Vec<_> = settled.map(|settled| settled.call).collect();
        for call in settled {
            self.forget_settled(entry, &call);
        }
        for id in ended {
            self.forget_grant(entry, id);
        }
    }

    /// Whether the grant has no open call, and a census has recorded its current record count.
    fn is_done_with(&self, grant: &GrantId) -> bool {
        self.open_count_of(grant) == 0 && self.gs.get(grant) == self.counted.get(grant)
    }

    /// Deletes a grant with all its rows. Its day keys stay as long as their records, and its
    /// counters until their windows end.
    fn forget_grant(&mut self, entry: &mut Entry, id: GrantId) {
        let row = Row::Grant(id);
        let before = self.row_digest(&row);
        let old = self.grant_fields(&id);
        let Some(grant) = self.remove_grant(id) else {
            return;
        };
        entry.touch(row);
        self.forget_managed_grant(entry, &grant.label);
        let gs = self.gs.remove(&id);
        if gs.is_some() {
            entry.touch(Row::Gs(id));
        }
        // The last chance to record the count that a partial export of this grant needs.
        if self.version() >= PAYLOADS {
            match gs {
                Some(gs) => self.write_census(entry, &[(id, gs)]),
                None => self.write_unused(entry, &[id]),
            }
        }
        if self.counted.remove(&id).is_some() {
            entry.touch(Row::Counted(id));
        }
        if self.denials.remove(&id).is_some() {
            entry.touch(Row::Denials(id));
        }
        self.clear_sets(entry, crate::GATEWAY_ACTOR, crate::command::SetHolder::Grant(id));
        self.note_grant_deleted(entry, id);
        self.forget_parts(entry, id);
        self.senders.remove(entry, SenderRow::Binding(id));
        self.forget_handles(entry, id);
        self.forget_rounds_of(entry, id);
        self.described_change(
            entry,
            &(old, Vec::new()),
            &AdminChange {
                actor: "tollbook",
                action: AdminAction::GrantRemove,
                target: &text::grant(&id),
                name: &grant.label,
                revision: grant.revision,
                before,
                after: None,
            },
        );
    }

    /// Deletes the next batch of day keys whose records were pruned.
    fn forget_day_keys(&mut self, entry: &mut Entry) {
        let Some(DayKeySweep { day, upto }) = self.sweep else {
            return;
        };
        if self.sealed_keys.prune(entry, day) {
            return;
        }
        let after = upto.map_or(Bound::Unbounded, Bound::Excluded);
        let keys = self.day_keys.range((after, Bound::Unbounded));
        let keys: Vec<_> = keys.map(|(key, _)| *key).take(limits::FORGET_ROWS).collect();
        for key in keys.iter().filter(|(_, of)| *of < day) {
            self.day_keys.remove(key);
            entry.touch(Row::DayKey(key.0, key.1));
        }
        let upto = if keys.len() == limits::FORGET_ROWS { keys.last() } else { None };
        self.sweep = upto.map(|upto| DayKeySweep { day, upto: Some(*upto) });
        if self.sweep.is_none() {
            self.forget_pruned_users(entry, day);
        }
        entry.touch(Row::Sweep);
    }

    /// Starts deleting the day keys that no record from `since` on needs.
    pub(crate) fn sweep_day_keys(&mut self, entry: &mut Entry, since: Micros) {
        // A call uses the key of the day on which it began, and writes its last record at most a
        // day later.
        let day = day_of(since).saturating_sub(1);
        self.sweep = Some(DayKeySweep { day, upto: None });
        entry.touch(Row::Sweep);
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;
    use alloc::vec::Vec;

    use crate::State;
    use crate::audit::entry::{Entry, EntryMeta};
    use crate::command::{
        GARBAGE_COLLECTION, GrantId, GrantPut, Micros, ServerId, TokenHash, Upstream,
    };
    use crate::effects::{Bound, CommandResult};
    use crate::rows::Server;

    const MOST: usize = 10;
    const SERVER: ServerId = ServerId([7; 16]);

    fn put(n: usize, expires: Option<Micros>) -> GrantPut {
        let mut id = [b'0'; 12];
        for (to, digit) in id.iter_mut().zip(format!("{n:012}").bytes()) {
            *to = digit;
        }
        GrantPut {
            actor: String::new(),
            grant: GrantId(id),
            label: format!("{n}"),
            owner: None,
            server: SERVER,
            policy: None,
            token: TokenHash([9; 32]),
            not_before: None,
            expires,
            expected: 0,
        }
    }

    #[test]
    fn at_the_grant_limit_the_oldest_ended_grant_is_deleted_early() {
        let mut state = State::new();
        state.cluster.version = GARBAGE_COLLECTION;
        state.lower_limit(Bound::Grants, MOST);
        let full = state.full(Bound::Grants);
        let server = Server {
            id: SERVER,
            name: String::new(),
            upstream: Upstream::Http { url: String::new(), headers: Vec::new() },
            created: Micros(1),
            revision: 1,
        };
        state.servers.insert(SERVER, server);
        let meta = EntryMeta { term: 1, log_index: 1, node: 1, stamp: None };
        let mut add = |n, expires| {
            let mut entry = Entry::new(meta, Micros(1_000));
            state.grant_put(&mut entry, put(n, expires), Vec::new())
        };
        let made = CommandResult::Put { revision: 1, changed: true };
        assert_eq!(add(0, Some(Micros(999))), made);
        assert_eq!(add(1, Some(Micros(1_001))), made);
        for n in 2..MOST {
            assert_eq!(add(n, None), made);
        }
        assert_eq!(add(MOST, None), made, "there was one that had ended");
        assert_eq!(add(MOST + 1, None), full);
        assert_eq!(format!("{}", state.limit(Bound::Grants)), "10 grants");
        assert_eq!(state.grants().count(), MOST);
    }
}
