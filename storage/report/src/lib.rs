//! Evidence reports: who did what, according to an audit log that is verified first.
//!
//! A report shows only what the records say, with the verification result at the top. A log that
//! fails verification still gets a report, marked accordingly, so that it can be investigated.
//!
//! After verification, the log is read once for the totals, which precede the entries, and once
//! each time the report is written. Each pass checks that it sees the same data as the previous
//! one. As in the verifier, memory grows with the number of open calls and grants, not with the
//! log.

mod accounting;
mod actors;
mod approvers;
mod basis;
mod control;
mod csv;
mod events;
mod export;
mod html;
mod json;
mod money;
mod order;
mod paper;
mod partial;
mod recheck;
mod retention;
mod review;
mod row;
mod scope;
mod show;
mod signed;
mod subject;
mod summary;
mod tally;
mod text;

use std::fmt;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::Path;

use self::scope::EvidenceScope;
use self::tally::EvidenceTotals;
use tollbook_audit::check::Check;
use tollbook_audit::dir::{self, PartialRecords, Records, VerifyOptions};
use tollbook_audit::execution::Execution;
use tollbook_audit::layout::SEGMENTS;
use tollbook_audit::partial::PartialSelection;
use tollbook_audit::read::RecordView;
use tollbook_audit::record::Micros;
use tollbook_audit::report::{CheckpointCoverage, Report, VerificationResult};
use tollbook_audit::time;
use tollbook_audit::time_input::{TimeInput, TimeInputError};
use tollbook_audit::tree::{Hash, leaf_hash};
use tollbook_audit::users::AmbiguousUser;
use tollbook_audit::verify::{Depth, VerifyFailure};

pub use accounting::{Accounting, ItemClass};
pub use export::{ExportError, PAYLOADS_FILE, StagedExport, export, stage_export};
pub use money::PaperMoney;
pub use paper::{FindingCall, FindingKind, FindingWeight, PaperFinding, WorkingPaper};
pub use recheck::RecheckSummary;
pub use signed::SignedRecords;

/// The error when a pass sees different data than the previous pass.
const CHANGED: &str = "the log changed while it was read";

/// The scope of a report: one grant, one user or all, and a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EvidenceQuery {
    grant: Option<String>,
    user: Option<String>,
    /// Inclusive.
    pub from: Option<Micros>,
    /// Exclusive.
    pub until: Option<Micros>,
    /// Lists only the calls with this answer. The totals still cover all calls.
    execution: Option<Execution>,
}

/// Why a query is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EvidenceQueryError {
    /// Not one of [`Execution::NAMES`].
    Execution,
    /// The period ends before it begins.
    Order,
    /// A time cannot be parsed.
    Time(TimeInputError),
}

impl fmt::Display for EvidenceQueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Execution => {
                write!(f, "the execution must be one of: {}", Execution::NAMES.join(", "))
            }
            Self::Order => f.write_str("the time range ends before it begins"),
            Self::Time(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for EvidenceQueryError {}

impl EvidenceQuery {
    /// `grant` is an ID or a name; `None` selects all grants. For `from` and `to`, see
    /// [`TimeInput`]. A date includes its whole day in both, but an instant in `to` is exclusive.
    pub fn new(
        grant: Option<&str>,
        from: Option<&str>,
        to: Option<&str>,
    ) -> Result<Self, EvidenceQueryError> {
        let read = |text: Option<&str>| text.map(TimeInput::read).transpose();
        let (from, to) = (read(from), read(to));
        let from = from.map_err(EvidenceQueryError::Time)?.map(|when| when.begin);
        let until = to.map_err(EvidenceQueryError::Time)?.map(|when| when.end);
        if from.zip(until).is_some_and(|(from, until)| from >= until) {
            return Err(EvidenceQueryError::Order);
        }
        Ok(Self { grant: grant.map(ToOwned::to_owned), user: None, from, until, execution: None })
    }

    /// Restricts the query to the grants of one user, given by ID or by a present or former name.
    #[must_use]
    pub fn of_user(self, user: Option<&str>) -> Self {
        let user = user.map(ToOwned::to_owned);
        Self { user, ..self }
    }

    /// Restricts the listed calls to those that ran, did not run, or may have run.
    pub fn of_execution(self, name: Option<&str>) -> Result<Self, EvidenceQueryError> {
        let all = [Execution::Ran, Execution::DidNotRun, Execution::MayHaveRun];
        let find = |name| all.into_iter().find(|execution| execution.name() == name);
        let execution = name.map(|name| find(name).ok_or(EvidenceQueryError::Execution));
        Ok(Self { execution: execution.transpose()?, ..self })
    }

    /// Whether it leaves out some grants.
    #[must_use]
    pub const fn is_filtered(&self) -> bool {
        self.grant.is_some() || self.user.is_some()
    }

    /// A report on a partial export covers no more than the export does.
    fn within(&self, selection: &PartialSelection) -> Self {
        Self {
            grant: self.grant.clone().or_else(|| selection.grant.clone()),
            user: self.user.clone().or_else(|| selection.user.clone()),
            from: self.from.max(selection.from),
            until: self.until.into_iter().chain(selection.until).min(),
            execution: self.execution,
        }
    }
}

/// The output format of a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// A table for spreadsheets, RFC 4180.
    Csv,
    /// One self-contained page, for screen and print.
    Html,
    /// One JSON object.
    Json,
    /// Lines for a terminal.
    #[default]
    Text,
}

impl Format {
    /// Every format, in the order of the enum.
    pub const ALL: [Self; 4] = [Self::Csv, Self::Html, Self::Json, Self::Text];

    /// The format's name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Html => "html",
            Self::Json => "json",
            Self::Text => "text",
        }
    }

    /// The format of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name() == name)
    }
}

/// A report that can be written in any [`Format`].
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The recheck of all verified records. Set it before the report is written; with `None`, the
    /// report says that the decisions were not rechecked.
    pub recheck: Option<RecheckSummary>,
    /// An auditor's own test, which the HTML report shows first.
    pub paper: Option<WorkingPaper>,
    dir: dir::LogFolder,
    wanted: EvidenceQuery,
    /// Whether the query may leave out verified records.
    is_narrowed: bool,
    report: Report,
    /// The number of leading records that a signed checkpoint covers.
    signed: u64,
    scope: EvidenceScope,
    tally: EvidenceTotals,
    note: Option<String>,
}

/// Verifies the log in `dir`, which is a data directory, a log directory or an export, and computes
/// the totals for the query.
#[must_use]
pub fn report(
    dir: impl Into<dir::LogFolder>,
    wanted: &EvidenceQuery,
    options: &VerifyOptions,
) -> Evidence {
    let dir = &dir.into();
    let mut report = dir::verify(dir, options);
    // The report's recipient has no use for the full path, and the hash identifies the file.
    if let Some(trust) = &mut report.trust {
        let name = Path::new(&trust.file).file_name();
        trust.file = name.map_or_else(String::new, |name| name.to_string_lossy().into_owned());
    }
    // A node may still be writing, so report only the verified records. If verification failed,
    // report all readable records.
    let is_sound = report.finding.is_none();
    let end = if is_sound { report.records } else { u64::MAX };
    let selection = report.partial.as_ref().map(|partial| &partial.selection);
    let covered = selection.map_or_else(|| wanted.clone(), |selection| wanted.within(selection));
    // All records of a partial export are those of its own grants, so they need no filter.
    let filter = EvidenceQuery { from: covered.from, until: covered.until, ..wanted.clone() };
    let scope = EvidenceScope::find(dir, &filter, end);
    let (mut signed, root) = signed(&report);
    let mut tally = EvidenceTotals::new(signed);
    let mut add = |index, record: &[u8]| {
        if let Some((text, view)) = parse(record) {
            tally.add(&scope, index, text, &view);
        }
        Ok(())
    };
    let (read, read_root) = if report.partial.is_some() {
        each_of_partial(dir, 0..end, add)
    } else {
        // Start from the tree of the pruned records, as the verification did.
        let mut tree = dir::tree_before(dir, report.first_record).unwrap_or_default();
        let read = each(dir, 0..end, |index, record| {
            if tree.size() < signed {
                tree.push(leaf_hash(record));
            }
            add(index, record)
        });
        (read, tree.root())
    };
    tally.finish();
    // A partial export has no roles but its user's, and a failed check casts doubt on all.
    tally.actors.is_incomplete |= report.partial.is_some() || !is_sound;
    let is_same = signed == 0 || read_root == root;
    if !is_same {
        signed = 0;
    }
    let failure = match read {
        Ok(next) if next < end || !is_same => Some(CHANGED.to_owned()),
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    };
    if let Some(failure) = failure.filter(|_| is_sound) {
        let stop = VerifyFailure::at_file(VerificationResult::Unreadable, SEGMENTS, Check::Read);
        report.stop(stop.because(failure));
    }
    Evidence {
        recheck: None,
        paper: None,
        is_narrowed: *wanted != EvidenceQuery::default(),
        dir: dir.into(),
        wanted: covered,
        report,
        signed,
        note: scope.note.clone(),
        scope,
        tally,
    }
}

/// The number of records that were verified as signed, and their root. A later fault does not
/// affect them. But none counts if the log contradicts the auditor's checkpoint, because the signer
/// has then signed two histories.
const fn signed(report: &Report) -> (u64, Hash) {
    match (report.depth, report.verdict, report.covered) {
        (Depth::Chain, _, _) | (_, VerificationResult::Diverged, _) => (0, [0; 32]),
        (Depth::Full, _, CheckpointCoverage::To { size, root }) => (size, root),
        (Depth::Full, _, CheckpointCoverage::NoQuorum | CheckpointCoverage::Nothing) => {
            (0, [0; 32])
        }
    }
}

impl Evidence {
    /// The verification result, whose exit code is also the report's.
    #[must_use]
    pub const fn verification(&self) -> &Report {
        &self.report
    }

    /// A notice that other users have had the requested name. It is not part of the report.
    #[must_use]
    pub fn note(&self) -> Option<&str> {
        self.note.as_deref()
    }

    /// Set if the name that was asked for selects no single user. The report is then empty.
    #[must_use]
    pub const fn ambiguity(&self) -> Option<&AmbiguousUser> {
        self.scope.ambiguity.as_ref()
    }

    /// Writes the report. The same log and options give the same bytes. Fails if `out` fails, or if
    /// the log has changed since it was verified.
    pub fn write(&self, format: Format, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::new(out);
        match format {
            Format::Csv => csv::write(self, &mut out),
            Format::Html => html::write(self, &mut out),
            Format::Json => json::write(self, &mut out),
            Format::Text => text::write(self, &mut out),
        }?;
        out.flush()
    }

    /// The verification result in plain words.
    fn verdict(&self) -> &'static str {
        let check = self.report.finding.as_ref().map(|finding| finding.check);
        let is_partial = self.report.partial.is_some();
        match self.report.verdict {
            VerificationResult::Valid | VerificationResult::Exceptions if is_partial => {
                "These records are an extract of a signed audit log. None was changed since it was \
                 signed, and the calls of each grant are numbered without a gap."
            }
            VerificationResult::Tampered if is_partial => {
                "VERIFICATION FAILED. A record of this extract was changed, removed, moved or \
                 added. Do not rely on it."
            }
            VerificationResult::Diverged => {
                "VERIFICATION FAILED. The audit log contradicts a signed checkpoint that was \
                 stored separately."
            }
            VerificationResult::Exceptions => {
                "The audit log is valid, with warnings: nothing was changed since it was signed. \
                 Review the warnings below."
            }
            VerificationResult::Incomplete
                if matches!(self.report.covered, CheckpointCoverage::To { .. }) =>
            {
                "PARTLY VERIFIED. Trusted signatures cover only part of the audit log; the \
                 reason is given below."
            }
            VerificationResult::Incomplete => {
                "NOT PROVEN. No trusted signature covers the records, so anyone could have \
                 written them."
            }
            VerificationResult::Tampered => {
                "VERIFICATION FAILED. The audit log was changed after it was written. Rely only \
                 on lines that are marked as signed."
            }
            VerificationResult::Unreadable if check == Some(Check::OtherLog) => {
                "NOT VERIFIED. The trust file belongs to another audit log."
            }
            VerificationResult::Unreadable => {
                "NOT VERIFIED. The audit log could not be read to its end."
            }
            VerificationResult::Valid => {
                "The audit log is valid: nothing was changed since it was signed."
            }
        }
    }

    /// The report's subject and period, as text.
    fn subject(&self) -> (String, String) {
        let names = [&self.wanted.grant, &self.wanted.user];
        let whom = match names.map(|name| name.as_deref().map(show::clean)) {
            [None, None] => "all grants".to_owned(),
            [Some(grant), None] => grant.into(),
            [None, Some(user)] => std::format!("the grants of {user}"),
            [Some(grant), Some(user)] => std::format!("{grant} of {user}"),
        };
        let from = self.wanted.from.map(time::short);
        let until = self.wanted.until.map(time::short);
        let when = match (from, until) {
            (None, None) => "all time".to_owned(),
            (Some(from), None) => std::format!("from {from}"),
            (None, Some(until)) => std::format!("before {until}"),
            (Some(from), Some(until)) => std::format!("from {from}, before {until}"),
        };
        (whom, when)
    }

    /// A warning if no grant matches, so that the report is not mistaken for "no activity".
    fn warning(&self) -> Option<&'static str> {
        self.scope.is_unnamed().then_some(match self.wanted.user {
            None => "No record in this audit log names that grant. Check its spelling.",
            Some(_) => "No record in this audit log names such a grant of that user.",
        })
    }
}

/// Passes the records of a range to `see`, in order. Returns the next index.
fn each(
    dir: impl Into<dir::LogFolder>,
    range: Range<u64>,
    mut see: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<u64> {
    let dir = &dir.into();
    if dir::is_partial(dir) {
        return each_of_partial(dir, range, see).0;
    }
    let mut next = range.start;
    let mut records = Records::open(dir, next)?;
    while next < range.end {
        let Some(record) = records.next() else { break };
        let (index, record) = record.map_err(io::Error::other)?;
        next = index + 1;
        see(index, &record)?;
    }
    Ok(next)
}

/// As [`each`], with the root of the tree up to the last record that was read.
fn each_of_partial(
    dir: &Path,
    range: Range<u64>,
    mut see: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> (io::Result<u64>, Hash) {
    let mut root = [0; 32];
    let mut read = || {
        let mut records = PartialRecords::open(dir, u64::MAX).map_err(signed::io_error)?;
        while records.tree().size() < range.end
            && let Some((index, record)) = records.read().map_err(signed::io_error)?
        {
            if range.contains(&index) {
                see(index, record)?;
            }
        }
        root = records.tree().root();
        Ok(records.tree().size())
    };
    (read(), root)
}

/// `None` for a malformed record. Callers skip it, since verification has reported the first one.
fn parse(record: &[u8]) -> Option<(&str, RecordView<'_>)> {
    Some((std::str::from_utf8(record).ok()?, RecordView::parse(record).ok()?))
}
