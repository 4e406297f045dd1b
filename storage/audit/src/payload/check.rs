//! Checks the payloads of a log directory against the hashes in their records.

use core::ops::Range;
use std::path::Path;

use super::{PayloadFiles, PayloadReport, reference_in};
use crate::dir::{Records, VerifyOptions, verify};
use crate::examine::Depth;
use crate::report::Report;

/// Checks the payloads of these records, in a data directory or a log directory.
#[must_use]
pub fn check_payloads(dir: &Path, records: Range<u64>) -> PayloadReport {
    let mut files = PayloadFiles::open(dir);
    let mut report = PayloadReport::default();
    let mut next = records.start;
    let readable = Records::open(dir, next).into_iter().flatten();
    for (index, record) in readable.map_while(Result::ok) {
        if index >= records.end {
            break;
        }
        if let Some(payload) = reference_in(&record) {
            report.add(index, &payload, files.read(index, &payload).err());
        }
        next = index.saturating_add(1);
    }
    report.stopped_at = (next < records.end).then_some(next);
    report
}

/// Verifies the log as [`verify`] does, then checks the payloads of the verified records.
#[must_use]
pub fn verify_with_payloads(dir: &Path, options: &VerifyOptions) -> Report {
    let mut report = verify(dir, options);
    add_payloads(dir, &mut report);
    report
}

/// Checks the payloads of the records that `report` covers, and adds the result to it.
pub fn add_payloads(dir: &Path, report: &mut Report) {
    if report.payload_references == 0 || report.depth == Depth::Chain {
        return;
    }
    report.payloads = Some(if PayloadFiles::open(dir).is_included() {
        check_payloads(dir, report.first_record..report.records)
    } else {
        PayloadReport { not_included: report.payload_references, ..PayloadReport::default() }
    });
}
