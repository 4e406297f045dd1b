//! What a reconciliation can find.

use tollbook_report::FindingWeight::{Exception, Note, Passed, Unchecked};
use tollbook_report::{FindingKind, FindingWeight};

const fn kind(weight: FindingWeight, name: &'static str, label: &'static str) -> FindingKind {
    FindingKind { weight, name, label }
}

pub(super) const MATCHED: FindingKind = kind(Passed, "matched", "Rows that match their call");
pub(super) const NO_CALL: FindingKind = kind(Exception, "row_without_call", "Rows without a call");
pub(super) const NO_ROW: FindingKind = kind(Exception, "call_without_row", "Calls without a row");
pub(super) const DIFFERENCE: FindingKind =
    kind(Exception, "difference", "Rows that differ from their call");
pub(super) const SECOND_ROW: FindingKind = kind(Exception, "duplicate_row", "Duplicate rows");
pub(super) const SECOND_CALL: FindingKind = kind(Exception, "duplicate_call", "Duplicate calls");
pub(super) const SURPLUS: FindingKind =
    kind(Exception, "surplus_rows", "Groups of undetermined rows that outnumber their calls");
pub(super) const RAN: FindingKind =
    kind(Note, "unknown_with_row", "Calls of unknown outcome with a row");
pub(super) const NOT_RUN: FindingKind =
    kind(Note, "unknown_without_row", "Calls of unknown outcome without a row");
pub(super) const UNDETERMINED: FindingKind = kind(Unchecked, "undetermined", "Undetermined rows");
pub(super) const UNREADABLE: FindingKind =
    kind(Unchecked, "unreadable_call", "Calls that cannot be read");
