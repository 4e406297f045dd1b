//! Denials beyond a grant's budget, which are counted and have no intent of their own.

use alloc::vec::Vec;

use tollbook_audit::record::DeniedCalls;
use tollbook_audit::record::{Record, RefusedRecord};

use super::{SOURCE_UNKNOWN, too_large};
use crate::approvals::change_sets::NO_PROPOSER;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{Command, CountedDenials, Micros, OwnerProof};
use crate::effects::{CommandResult, ElementResult};
use crate::rows::Row;
use crate::{State, limits};

const REASON: &str = "over_budget";

impl State {
    /// Tries an intent on a copy of the state. Returns its denials if recording them would do
    /// nothing else: they count for no automatic lock, and no call begins to wait for approval.
    #[must_use]
    pub fn plain_denials(&self, intent: Command, now: Micros) -> Option<Vec<ElementResult>> {
        let mut entry = Entry::uncommitted(now.max(self.now()));
        let result = self.clone().command(&mut entry, NO_PROPOSER, intent);
        let CommandResult::Denied(elements) = result else {
            return None;
        };
        let is_plain = |element: &ElementResult| match element {
            ElementResult::Denied(denial) if let Some((id, _)) = &denial.request => {
                self.requests.get(id).is_some_and(|request| {
                    request.options.wait_seconds == 0
                        && request.options.owner != Some(OwnerProof::Client)
                })
            }
            ElementResult::Denied(_) | ElementResult::NotRun(_) => true,
        };
        let may_lock =
            entry.dirty.in_any_order().any(|row| matches!(row, Row::Denials(_) | Row::Lock(_)));
        (!may_lock && elements.iter().all(is_plain)).then_some(elements)
    }

    pub(crate) fn denials_counted(
        &mut self,
        entry: &mut Entry,
        all: &[CountedDenials],
    ) -> CommandResult {
        if let Err(rejection) = too_large("refusals", all.len(), limits::REFUSED_ROWS) {
            return CommandResult::Rejected(rejection);
        }
        let first = self.next_index(entry);
        for CountedDenials { grant, tool, rule, count } in all {
            if !self.grants.contains(grant) {
                self.deny_auth_record(entry, SOURCE_UNKNOWN, REASON, None, *count);
                continue;
            }
            let record = RefusedRecord {
                gs: self.record_counts.next_gs(entry, grant),
                grant: &text::grant(grant),
                reason: REASON,
                count: *count,
                denied: Some(DeniedCalls { tool, rule }),
            };
            self.write(entry, None, &Record::Refused(record));
        }
        self.recorded_since(entry, first)
    }
}
