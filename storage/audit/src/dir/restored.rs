//! Explains the failure when an auditor verifies a restored log with the old log's trust file or
//! checkpoint. A restore begins a new log with new keys.

use std::format;
use std::path::Path;
use std::string::String;

use super::{Records, VerifyOptions, log_dir, read_lines, read_trust};
use crate::check::Check;
use crate::limits::NOTE_BYTES_MAX;
use crate::note::NoteError;
use crate::read::RecordView;
use crate::report::{Report, VerificationResult};

/// If the finding is a mix-up of two logs, and the genesis record says that this log continues the
/// other, adds that explanation. No trusted key signs that record, so the result does not change.
pub(super) fn explain(dir: &Path, options: &VerifyOptions, report: &mut Report) {
    let is_mixed_up =
        |check| matches!(check, Check::OtherLog | Check::Origin | Check::Note(NoteError::OtherLog));
    if report.verdict == VerificationResult::Unreadable
        && let Some(finding) = report.finding.as_mut().filter(|found| is_mixed_up(found.check))
        && let Some(advice) = advice(dir, options)
    {
        finding.detail = Some(advice);
    }
}

fn advice(dir: &Path, options: &VerifyOptions) -> Option<String> {
    let (_, first) = Records::open(dir, 0).ok()?.next()?.ok()?;
    let genesis = RecordView::parse(&first).ok()?.genesis?;
    let new = genesis.origin.decode();
    let prior = genesis.prior?.decode();
    let old = prior.lines().next()?;
    let (trust, _) = read_trust(dir, &log_dir(dir), options).ok()?;
    let known = options.known.as_ref();
    let known = known.and_then(|path| read_lines(path, NOTE_BYTES_MAX).ok());
    let is_known_old = known.is_some_and(|note| note.lines().next() == Some(old));
    let step = if trust.names(old) && !trust.names(&new) {
        format!(
            "your trust file belongs to the old log; ask the operator for the trust file of \
             `{new}`"
        )
    } else if is_known_old {
        "your checkpoint belongs to the old log; verify this log without it".into()
    } else {
        return None;
    };
    Some(format!(
        "this log says that it was restored from a backup of `{old}`: {step}, and verify the old \
         log, which is in the backup, with the old trust file and checkpoint"
    ))
}
