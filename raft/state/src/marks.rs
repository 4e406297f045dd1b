//! The marks that calls have left. Only expiry removes one, or the outcome of a call that provably
//! did not run.

use alloc::format;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;
use tollbook_audit::hex;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::command::{CallId, Command, Mark, Micros, RELEASE_1_2, SetHolder, ValueHash};
use crate::effects::Bound;
use crate::rows::encoding::raw_key;
use crate::rows::tools::ApprovalRequest;
use crate::rows::{InlineRows, row, table};
use crate::table::{InlineTable, KeyTable};
use crate::{State, limits};

/// As many marks as fit in one field of a record.
const MARKS_PER_RECORD: usize = 10;
const FIRST_CALL: CallId = CallId([0; 16]);

type MarkId = (CallId, ValueHash);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct MarkTable {
    all: InlineRows<row::Mark>,
    /// The value is the expiry.
    by_hash: InlineTable<(ValueHash, SetHolder, CallId), Micros>,
    by_end: KeyTable<(Micros, MarkId)>,
    /// No value is zero.
    counts: InlineTable<SetHolder, usize>,
}

table! {
    Mark: MarkId => Mark, in marks.all;
    key: b"*" + raw_key;
    codec: value(|mark| (mark.call, mark.hash));
    kind: Mark;
    archive: WriteOnce;
    insert: |state, entry, _, mark| state.marks.insert(entry, mark);
}

impl MarkTable {
    pub(crate) fn insert(&mut self, entry: &mut Entry, mark: Mark) {
        let id = (mark.call, mark.hash);
        self.remove(entry, id);
        self.by_hash.insert((mark.hash, mark.holder, mark.call), mark.until);
        self.by_end.insert((mark.until, id));
        let count = self.counts.get_or_default(mark.holder);
        *count = count.saturating_add(1);
        self.all.insert(entry, id, mark);
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, id: MarkId) {
        let Some(mark) = self.all.remove(entry, &id) else {
            return;
        };
        self.by_hash.remove(&(mark.hash, mark.holder, mark.call));
        self.by_end.remove(&(mark.until, id));
        if let Some(count) = self.counts.remove(&mark.holder).filter(|count| *count > 1) {
            self.counts.insert(mark.holder, count.saturating_sub(1));
        }
    }

    /// The time by which all present marks have expired.
    pub(crate) fn last_expiry(&self) -> Option<Micros> {
        self.by_end.iter().next_back().map(|(until, _)| *until)
    }

    pub(crate) fn of_call(&self, call: CallId) -> impl Iterator<Item = MarkId> {
        let all = (call, ValueHash([0; 16]))..=(call, ValueHash([u8::MAX; 16]));
        self.all.range(all).map(|(id, _)| *id)
    }

    pub(crate) fn remove_of_call(&mut self, entry: &mut Entry, call: CallId) {
        for id in Vec::from_iter(self.of_call(call)) {
            self.remove(entry, id);
        }
    }

    pub(crate) fn forget_expired(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_ROWS {
            let Some((_, id)) = self.by_end.first().filter(|(until, _)| *until <= entry.t) else {
                return;
            };
            self.remove(entry, *id);
        }
    }

    /// All marks. Some may have just expired.
    pub fn iter(&self) -> impl Iterator<Item = &Mark> {
        self.all.values()
    }

    /// The number of marks of a user, or of a grant without an owner.
    #[must_use]
    pub fn count_of(&self, holder: SetHolder) -> usize {
        self.counts.get(&holder).copied().unwrap_or(0)
    }

    /// The highest number of marks that one holder has.
    #[must_use]
    pub fn highest_count(&self) -> usize {
        self.counts.values().copied().max().unwrap_or(0)
    }

    /// The commands that restore the marks that are active at `now`.
    #[must_use]
    pub fn restore_commands(&self, actor: &str, now: Micros) -> Vec<Command> {
        let mut marks = Vec::from_iter(self.iter().copied().filter(|mark| now < mark.until));
        marks.sort_by_key(|mark| mark.holder);
        let restore =
            |marks: &[Mark]| Command::MarksRestore { actor: actor.into(), marks: marks.to_vec() };
        marks.chunks(limits::MARKS_PUT).map(restore).collect()
    }
}

impl State {
    /// The calls whose mark with this hash is active: those of one holder, or of all.
    pub fn calls_marking(
        &self,
        hash: ValueHash,
        holder: Option<SetHolder>,
    ) -> impl Iterator<Item = CallId> {
        let first = (hash, holder.unwrap_or(SetHolder::Shared), FIRST_CALL);
        let found = self.marks.by_hash.range(first..).take_while(move |((other, of, _), _)| {
            *other == hash && holder.is_none_or(|holder| *of == holder)
        });
        found.filter(|(_, until)| self.now() < **until).map(|((.., call), _)| *call)
    }

    /// Whether anyone who has had this name has left a mark that bars them from approving.
    pub(crate) fn is_barred(&self, user: &str, request: &ApprovalRequest) -> bool {
        // Otherwise a call's first round would void its owner's confirmation.
        let own = if self.version() >= RELEASE_1_2 { request.used_by() } else { None };
        request.barred.iter().any(|hash| {
            let mut holders =
                self.directory.ever_named(user).into_iter().map(|it| SetHolder::User(it.id));
            holders
                .any(|holder| self.calls_marking(*hash, Some(holder)).any(|call| Some(call) != own))
        })
    }

    pub(crate) fn marks_restore(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        marks: &[Mark],
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("marks", marks.len(), limits::MARKS_PUT)?;
        self.check_room(Bound::Marks, marks.len())?;
        let key =
            self.known.holder_key(SetHolder::Marks).map(|key| hex(&key.id)).unwrap_or_default();
        let of_holders = marks.chunk_by(|one, two| one.holder == two.holder);
        for some in of_holders.flat_map(|marks| marks.chunks(MARKS_PER_RECORD)) {
            let mut target = None;
            let mut texts = Vec::new();
            for mark in some {
                let until = Micros(mark.until.0.min(limits::TIME_US_MAX));
                self.marks.insert(entry, Mark { until, ..*mark });
                target = Some(mark.holder.target());
                texts.push(format!("{}:{}", hex(&mark.hash.0), until.0));
            }
            let fields =
                (Vec::new(), Vec::from([("key", key.clone()), ("marks", texts.join(" "))]));
            let target = target.unwrap_or_default();
            let event =
                AdminEvent { actor, action: AdminAction::MarkRestore, target: &target, name: "" };
            self.described_record(entry, event, &fields);
        }
        Ok(DONE)
    }
}
