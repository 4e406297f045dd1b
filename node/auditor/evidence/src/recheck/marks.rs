//! Rebuilds the marks from the intents that left them, and looks a call's marks up in them.

use std::collections::{BTreeSet, HashMap};

use tollbook_audit::commitment::{MARK, value_hash};
use tollbook_audit::unhex_all;
use tollbook_policy::{CallMarks, MarkTest, Permit};

use super::records::CheckedIntent;
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use super::sets::ShortHash;
use crate::history::RecordedChange;

/// A mark, without its hash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RecordedMark {
    /// `None` if the records do not say whose the call was.
    holder: Option<String>,
    /// Empty for a restored mark.
    call: String,
    until: u64,
}

#[derive(Debug, Default)]
pub(super) struct MarkLedger {
    marks: HashMap<ShortHash, BTreeSet<RecordedMark>>,
    by_end: BTreeSet<(u64, ShortHash, RecordedMark)>,
    /// The ID of the key. A log has only one.
    pub(super) key: Option<ShortHash>,
    /// The records have every mark that was left from this time on; 0 if they have all.
    known_from: Option<u64>,
}

/// A call whose marks are looked up.
#[derive(Clone, Copy, Debug)]
pub(super) struct MarkingCall<'a> {
    pub(super) intent: &'a CheckedIntent<'a>,
    pub(super) holder: Option<&'a str>,
    /// The key of the hashes, if the export has it.
    pub(super) key: Option<&'a [u8; 32]>,
}

fn short_hash(text: &str) -> Option<ShortHash> {
    unhex_all(text)?.try_into().ok()
}

fn hashes(key: &[u8; 32], marks: &CallMarks) -> Vec<ShortHash> {
    marks.hashed_texts().map(|text| value_hash(key, MARK, &text)).collect()
}

/// The marks that an intent has left, with their expiry.
pub(super) fn left_by(intent: &CheckedIntent<'_>) -> Vec<(ShortHash, u64)> {
    intent
        .context
        .marks
        .iter()
        .filter_map(|(hash, until)| Some((short_hash(&hash)?, until)))
        .collect()
}

impl MarkLedger {
    pub(super) fn new(known_from: Option<u64>) -> Self {
        Self { known_from, ..Self::default() }
    }

    /// Notes the key that an intent names.
    pub(super) fn note_key(&mut self, id: Option<&str>) {
        self.key = self.key.or_else(|| short_hash(id?));
    }

    /// Adds the marks of an allowed call. It takes over those of the round that it resumes.
    pub(super) fn add(&mut self, intent: &CheckedIntent<'_>, holder: Option<&str>) {
        while self.by_end.first().is_some_and(|(until, ..)| *until <= intent.t) {
            if let Some((_, hash, mark)) = self.by_end.pop_first() {
                self.forget(hash, &mark);
            }
        }
        for (hash, until) in left_by(intent) {
            if let Some(resumed) = intent.resumes.as_deref() {
                self.remove(resumed, &[hash]);
            }
            let holder = holder.map(String::from);
            let call = (*intent.call).to_owned();
            self.insert(hash, RecordedMark { holder, call, until });
        }
    }

    /// Follows a `mark_restore` record.
    pub(super) fn restore(&mut self, change: &RecordedChange) {
        self.note_key(change.value("key"));
        for text in change.value("marks").unwrap_or_default().split(' ') {
            let parts = text.split_once(':');
            let mark = parts.and_then(|(hash, until)| short_hash(hash).zip(until.parse().ok()));
            if let Some((hash, until)) = mark {
                let holder = Some(change.target.clone());
                self.insert(hash, RecordedMark { holder, call: String::new(), until });
            }
        }
    }

    fn insert(&mut self, hash: ShortHash, mark: RecordedMark) {
        self.by_end.insert((mark.until, hash, mark.clone()));
        self.marks.entry(hash).or_default().insert(mark);
    }

    fn forget(&mut self, hash: ShortHash, mark: &RecordedMark) {
        if self.marks.get_mut(&hash).is_some_and(|all| all.remove(mark) && all.is_empty()) {
            self.marks.remove(&hash);
        }
    }

    /// Removes these marks of a call.
    pub(super) fn remove(&mut self, call: &str, hashes: &[ShortHash]) {
        for hash in hashes {
            let own = self.marks.get(hash).and_then(|all| all.iter().find(|it| it.call == call));
            if let Some(mark) = own.cloned() {
                self.forget(*hash, &mark);
            }
        }
    }

    /// The marks that count for a call. Those of the round that it resumes are its own.
    fn active(
        &self,
        hash: &ShortHash,
        intent: &CheckedIntent<'_>,
    ) -> impl Iterator<Item = &RecordedMark> {
        let all = self.marks.get(hash).into_iter().flatten();
        all.filter(|mark| intent.t < mark.until && Some(&*mark.call) != intent.resumes.as_deref())
    }

    /// Whether one of the test's marks existed.
    pub(super) fn is_marked(
        &self,
        call: MarkingCall<'_>,
        test: &MarkTest,
    ) -> Result<bool, UncheckedReason> {
        let intent = call.intent;
        let mut is_exact = !test.is_own || call.holder.is_some();
        let tested = match call.key {
            Some(key) => hashes(key, &test.marks),
            None if self.marks.is_empty() && intent.context.marks.len() < 2 => Vec::new(),
            None => return Err(UncheckedReason::MarkKey),
        };
        let own = left_by(intent);
        for hash in &tested {
            let mut others = self.active(hash, intent);
            let counts = |mark: &RecordedMark| {
                is_exact &= !test.is_own || mark.holder.is_some();
                !test.is_own || (mark.holder.is_some() && mark.holder.as_deref() == call.holder)
            };
            if others.any(counts) || own.iter().filter(|(it, _)| it == hash).count() > 1 {
                return Ok(true);
            }
        }
        let span = u64::from(test.marks.expires_seconds) * 1_000_000;
        let is_known =
            self.known_from.is_some_and(|from| from == 0 || from.saturating_add(span) <= intent.t);
        (is_known && is_exact).then_some(false).ok_or(UncheckedReason::MarkRecords)
    }

    /// The IDs of the users who have left one of the test's marks.
    pub(super) fn authors(&self, call: MarkingCall<'_>, test: &MarkTest) -> Vec<String> {
        let tested = call.key.map(|key| hashes(key, &test.marks)).unwrap_or_default();
        let marks = tested.iter().flat_map(|hash| self.active(hash, call.intent));
        marks.filter_map(|mark| mark.holder.clone()).collect()
    }
}

/// Checks that an allowed call has left the marks that its policies require.
pub(super) fn check_left(call: MarkingCall<'_>, permit: &Permit, found: &mut CallFindings) {
    let left = left_by(call.intent);
    for marks in permit.marks().iter().filter(|marks| !marks.values.is_empty()) {
        let end = call.intent.t.saturating_add(u64::from(marks.expires_seconds) * 1_000_000);
        let is_left = |hash: &ShortHash| left.iter().any(|(it, until)| it == hash && *until >= end);
        match call.key {
            None if !left.is_empty() => found.cannot_check(UncheckedReason::MarkKey),
            Some(key) if hashes(key, marks).iter().all(is_left) => {}
            Some(_) | None => {
                found.violates(
                    ViolationKind::Mark,
                    format!("it did not leave its mark `{}`", marks.name),
                );
            }
        }
    }
}
