//! Finds records of any kind by the summaries, without reading the others.

use std::collections::HashSet;
use std::io;
use std::ops::Range;

use tollbook_audit::Micros;
use tollbook_audit::read::RecordKind;

use super::blocks::CallLog;
use super::error::CallsError;
use super::id;
use super::query::{ColumnTest, column_test};
use super::search::{candidates, overlaps};
use super::summary::{IndexedRecord, SummaryColumn, SummaryHeader, SummaryReader};
use crate::history::{HISTORY_KINDS, History};

/// Which records can be left unread. An empty list selects all. More records than the wanted ones
/// can be found, so the caller compares each with its own filter.
#[derive(Clone, Debug)]
pub struct RecordSelection {
    pub kinds: Vec<String>,
    pub call: Option<String>,
    /// Names and IDs.
    pub grants: Vec<String>,
    /// Names and IDs.
    pub servers: Vec<String>,
    pub tool: Option<String>,
    pub rule: Option<String>,
    pub decision: Option<String>,
    pub times: Range<u64>,
    pub indexes: Range<u64>,
}

impl Default for RecordSelection {
    fn default() -> Self {
        Self {
            kinds: Vec::new(),
            call: None,
            grants: Vec::new(),
            servers: Vec::new(),
            tool: None,
            rule: None,
            decision: None,
            times: 0..u64::MAX,
            indexes: 0..u64::MAX,
        }
    }
}

/// Gets the index that the search has reached, and the record there if it is selected.
pub type SelectionSink<'a> = &'a mut dyn FnMut(u64, Option<&[u8]>) -> io::Result<()>;

impl RecordSelection {
    #[must_use]
    pub fn of_kinds(kinds: &[RecordKind]) -> Self {
        Self { kinds: kinds.iter().map(|kind| kind.name().to_owned()).collect(), ..Self::default() }
    }

    /// Whether it leaves out calls. If not, reading the log in order is faster.
    #[must_use]
    pub fn is_narrow(&self) -> bool {
        !self.has_calls() || self.call.is_some() || !self.tests().is_empty()
    }

    fn has(&self, kind: RecordKind) -> bool {
        self.kinds.is_empty() || self.kinds.iter().any(|name| name == kind.name())
    }

    fn has_calls(&self) -> bool {
        self.has(RecordKind::Intent) || self.has(RecordKind::Outcome)
    }

    fn tests(&self) -> Vec<ColumnTest> {
        use SummaryColumn::{Decision, Grant, GrantId, Rule, Server, ServerId, Tool};
        let all: [(&[SummaryColumn], &[String]); 5] = [
            (&[Grant, GrantId], &self.grants),
            (&[Server, ServerId], &self.servers),
            (&[Tool], self.tool.as_slice()),
            (&[Rule], self.rule.as_slice()),
            (&[Decision], self.decision.as_slice()),
        ];
        let set = all.into_iter().filter(|(_, values)| !values.is_empty());
        set.map(|(columns, values)| column_test(columns, values)).collect()
    }

    fn may_match(&self, header: &SummaryHeader) -> bool {
        let indexes = (header.start.index, header.end.index.saturating_sub(1));
        overlaps(&self.times, header.times) && overlaps(&self.indexes, indexes)
    }

    /// The selected records of one block, in order.
    fn read(&self, summary: &mut SummaryReader<'_>) -> Option<Vec<IndexedRecord>> {
        let keys = self.kinds.iter().flat_map(|it| [false, true].map(|of| id::kind_key(it, of)));
        let keys = Vec::from_iter(keys);
        let others = summary.others(|key| {
            (keys.is_empty() || keys.contains(&key)) && (self.call.is_none() || id::names_call(key))
        })?;
        let mut found = Vec::from_iter(others.into_iter().map(|(_, record)| record));
        if self.has_calls() {
            let call = self.call.as_deref().map(id::key);
            let ids = call.map(|key| key..=key);
            for number in candidates(summary, ids.as_ref(), &self.tests())? {
                let (intent, outcome) = summary.call(number)?;
                found.push(intent);
                found.extend(outcome);
            }
            let strays = summary.strays(|key| call.is_none_or(|call| call == key))?;
            found.extend(strays.into_iter().map(|(_, record)| record));
        }
        found.retain(|(index, _)| self.indexes.contains(index));
        found.sort_unstable_by_key(|(index, _)| *index);
        Some(found)
    }

    /// Gives `sink` the selected records of the segments that `log` has on disk, in order.
    pub fn find(&self, log: &mut CallLog, sink: SelectionSink<'_>) -> Result<(), CallsError> {
        for segment in log.segments_of(&self.indexes, &self.times)? {
            let progress = &mut |index| sink(index, None);
            for block in log.blocks(segment, progress, |header| self.may_match(header))? {
                let (end, found) = log
                    .read(block, |summary| Some((summary.header.end.index, self.read(summary)?)))?;
                let found = found.iter().map(|(index, record)| (*index, Some(record.as_slice())));
                for (index, record) in found.chain([(end, None)]) {
                    sink(index, record).map_err(CallsError::Output)?;
                }
            }
            log.release(segment);
        }
        Ok(())
    }
}

impl CallLog {
    /// The history of the segments on disk. `progress` is as in [`Self::summarise`].
    pub fn history(
        &mut self,
        progress: &mut dyn FnMut(u64) -> io::Result<()>,
    ) -> Result<History, CallsError> {
        let selection = RecordSelection::of_kinds(&HISTORY_KINDS);
        let mut history = History::default();
        let mut known_grants = HashSet::new();
        for segment in 0..self.segment_count() {
            for block in self.blocks(segment, progress, |_| true)? {
                let ((first, last), mut records, of_users) = self.read(block, |summary| {
                    Some((
                        summary.header.times,
                        selection.read(summary)?,
                        summary.of_users(&known_grants)?,
                    ))
                })?;
                for (grant, record) in of_users {
                    known_grants.insert(grant);
                    records.push(record);
                }
                records.sort_unstable_by_key(|(index, _)| *index);
                records.dedup_by_key(|(index, _)| *index);
                history.reaches(Micros(first));
                for (index, record) in records {
                    history.add(index, &record).map_err(CallsError::History)?;
                }
                history.reaches(Micros(last));
            }
            self.release(segment);
        }
        Ok(history)
    }
}
