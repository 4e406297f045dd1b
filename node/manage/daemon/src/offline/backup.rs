//! Creates and verifies backups: the audit log's files and the matching replicated state. A backup
//! holds none of the files in `keys/`; a restore generates new ones.
//!
//! ```text
//! state          grants, policies, servers, counters, then their SHA-256; written last, so a
//!                backup without it is incomplete
//! trust.policy   the keys that signed the audit log
//! log/           seg/*.tbs, checkpoint, checkpoints/, tile/, payloads/, as in a data directory
//! ```
//!
//! An earlier backup is updated in place. Until the new state is written, the audit log extends
//! past the existing state, and those later records are ignored.
//!
//! From cluster version 13 on, a node records the SHA-256 of each state that it hands out, and the
//! backup's audit log extends to a signed checkpoint over that record. This covers every row. Older
//! backups have no such record, and [`objects`] checks what it can of them. The signed part of the
//! audit log determines which kind a backup is; the state's own claim can only make the check
//! stricter.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use thiserror::Error;

use tollbook_archive::Unpacked;
use tollbook_audit::check::Check;
use tollbook_audit::dir::{Records, RecordsError, VerifyOptions, verify};
use tollbook_audit::note::Checkpoint;
use tollbook_audit::payload::require_payloads;
use tollbook_audit::read::RecordKind;
use tollbook_audit::report::{CheckpointCoverage, Report, Strictness, TrustOrigin};
use tollbook_audit::tree::Tree;
use tollbook_audit::verdict::Verdict;
use tollbook_audit::{Head, layout};
use tollbook_control::audit_log::STATE_ACTION;
use tollbook_control::dir::DirError;
use tollbook_state::command::SIGNED_BACKUPS;
use tollbook_state::{DiskDayKey, LoadError, State};

mod objects;
mod state_reader;

use self::state_reader::{ReadFault, StateReader};

/// The state's file in a backup.
pub const STATE: &str = "state";

/// Why a backup cannot be created or trusted.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The audit log failed verification.
    #[error(
        "cannot verify the audit log in `{dir}`: {}; see `tollbook audit verify {dir}`",
        report.finding.as_ref().map_or_else(|| "it is not valid".to_owned(), ToString::to_string)
    )]
    AuditLog {
        /// The backup's directory.
        dir: String,
        /// The verification result.
        report: Box<Report>,
    },
    /// Writing the backup's files failed.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// A file operation failed.
    #[error("cannot read or write `{path}`")]
    Io { path: PathBuf, source: io::Error },
    /// The audit log is empty, or a node sent less of it than it announced.
    #[error("the node's audit log is behind its state; create the backup again")]
    Short,
    /// The node's log is behind an earlier backup's, or has forked from it.
    #[error(
        "the node {how} records that this backup has, so it was rolled back or recovered. The \
         backup is intact and unchanged, and may be their only copy: keep it, and create the new \
         backup in another directory"
    )]
    NodeLostRecords { how: &'static str },
    /// An earlier backup ends before the first record that the node still has.
    #[error(
        "the node has pruned records that this backup does not have yet, so the backup cannot be \
         updated and is unchanged; create the new backup in another directory"
    )]
    Gap,
    /// The state file fails its checksum.
    #[error("`{path}` is damaged; use another backup")]
    Damaged { path: PathBuf },
    /// The state cannot be read.
    #[error("`{path}` is not a state file that this version can read")]
    State { path: PathBuf, source: LoadError },
    /// The state does not match the audit log.
    #[error("the backup's state does not match its audit log: {what}; do not use it")]
    StateDiffers {
        /// What differs.
        what: String,
    },
    /// The record of the state may be covered only by a checkpoint that the trust file does not
    /// accept.
    #[error(
        "no checkpoint that this trust file accepts covers the backup's state; use the trust file \
         from the time of the backup, or add the cosignatures that this one requires"
    )]
    NotCosigned,
    /// An archive has records, but no usable snapshot of the state.
    #[error("the archive has no state whose digest is in its audit log; see `tollbook doctor`")]
    NoState,
    /// The audit records cannot be read.
    #[error("cannot read the audit log's records")]
    Records(#[from] RecordsError),
}

/// A backup that was verified.
#[derive(Debug)]
pub struct Backup {
    /// The verification result of its audit log.
    pub report: Report,
    /// The state to restore, without its day keys.
    pub state: State,
    pub(super) source: StateSource,
    /// Whether a signed checkpoint covers all of the state. If not, it is an older backup.
    pub is_state_signed: bool,
    /// Signed `admin` records that are newer than the state.
    later_changes: u64,
    /// The number of an archive's first records that were not read.
    skipped: u64,
}

/// A backup's state, with the digest of its bytes.
#[derive(Debug)]
pub struct StateFile {
    /// The decoded state.
    pub state: State,
    source: StateSource,
}

/// The file that a state was read from. It stays open, because an update may replace it.
#[derive(Debug)]
pub(super) struct StateSource {
    file: File,
    path: PathBuf,
    /// The `query` of the `access` record that covers it.
    recorded_as: String,
}

impl StateSource {
    /// Reads the day keys. The last item is an error if the file has changed since it was
    /// verified, so a caller must read to the end.
    pub(super) fn day_keys(
        &self,
    ) -> Result<impl Iterator<Item = Result<DiskDayKey, BackupError>>, BackupError> {
        let failed = |fault| read_error(&self.path, fault);
        let mut reader = StateReader::new(&self.file).map_err(failed)?;
        reader.memory_rows(|_, _| Ok(())).map_err(failed)?;
        let mut next = move || match reader.day_key()? {
            None if reader.finish()? != self.recorded_as => Err(ReadFault::Damaged),
            key => Ok(key),
        };
        Ok(std::iter::from_fn(move || next().map_err(failed).transpose()).fuse())
    }
}

fn read_error(path: &Path, fault: ReadFault) -> BackupError {
    let path = path.to_owned();
    match fault {
        ReadFault::Damaged => BackupError::Damaged { path },
        ReadFault::Io(source) => BackupError::Io { path, source },
        ReadFault::Load(source) => BackupError::State { path, source },
    }
}

impl StateFile {
    /// Reads a state's file, and verifies its checksum. The day keys are checked, and stay on disk.
    pub fn open(path: &Path) -> Result<Self, BackupError> {
        let failed = |fault| read_error(path, fault);
        let file = File::open(path).map_err(|source| io_error(path, source))?;
        let mut reader = StateReader::new(&file).map_err(failed)?;
        let state = reader.state();
        // Damage also makes rows unreadable, so the checksum is reported first.
        let recorded_as = reader.finish().map_err(failed)?;
        let source = StateSource { file, path: path.to_owned(), recorded_as };
        Ok(Self { state: state.map_err(failed)?, source })
    }

    /// Whether its cluster records the digest of each backup.
    pub fn is_recorded(&self) -> bool {
        self.state.version() >= SIGNED_BACKUPS
    }
}

/// Reads a backup, verifies its audit log against the trust file, and its state against the audit
/// log.
pub fn open_backup(root: &Path, trust: Option<PathBuf>) -> Result<Backup, BackupError> {
    check(root, StateFile::open(&root.join(STATE))?, trust, None)
}

/// Reads the state of a backup with all of its day keys in memory, to decrypt its payloads.
pub fn read_state(root: &Path) -> Result<StateFile, BackupError> {
    let mut file = StateFile::open(&root.join(STATE))?;
    let keys = file.source.day_keys()?.collect::<Result<_, _>>()?;
    file.state.day_keys.hold_backed_up(keys);
    Ok(file)
}

/// Verifies the audit log, and that the state matches it. If `earlier` is the already verified
/// state of an earlier backup, only the records since then are checked.
pub fn check(
    root: &Path,
    file: StateFile,
    trust: Option<PathBuf>,
    earlier: Option<&StateFile>,
) -> Result<Backup, BackupError> {
    let known = earlier.and_then(|earlier| earlier.state.head());
    let from = known.map(|head| head.segment().0);
    let report = verify_log(root, &VerifyOptions { trust, from, ..VerifyOptions::default() })?;
    if let Some(earlier) = earlier.filter(|earlier| earlier.is_recorded()) {
        find_record(root, earlier, &report)?;
    }
    let is_state_signed = file.is_recorded();
    let later_changes = if is_state_signed {
        find_record(root, &file, &report)?
    } else {
        let earlier = earlier.map(|earlier| &earlier.state);
        objects::check(root, &file.state, &report, earlier)?;
        0
    };
    let StateFile { state, source } = file;
    Ok(Backup { report, state, source, is_state_signed, later_changes, skipped: 0 })
}

/// Reads an unpacked archive, and verifies it as a backup. The archive has the state in two parts,
/// and has found the record of each part's digest.
pub fn open_archive(
    root: &Path,
    unpacked: &Unpacked,
    trust: Option<PathBuf>,
) -> Result<Backup, BackupError> {
    let tree_before = unpacked.tree_before.clone();
    let from = tree_before.as_ref().map(Tree::size);
    let options = VerifyOptions { trust, from, tree_before, ..VerifyOptions::default() };
    let report = verify_log(root, &options)?;
    let state = unpacked.state.ok_or(BackupError::NoState)?;
    let mut parts = [Some(state), unpacked.secrets].into_iter().flatten();
    if parts.any(|part| part.recorded_at >= report.signed()) {
        return Err(unrecorded(&report));
    }
    let StateFile { state, source } = StateFile::open(&root.join(STATE))?;
    let skipped = from.unwrap_or(0);
    Ok(Backup { report, state, source, is_state_signed: true, later_changes: 0, skipped })
}

/// With `options.from`, a sound part of the audit log is enough.
fn verify_log(root: &Path, options: &VerifyOptions) -> Result<Report, BackupError> {
    let report = verify(root, options);
    let check = report.finding.as_ref().map(|finding| finding.check);
    let is_sound_part = options.from.is_some() && check == Some(Check::Part);
    if !report.is_sound() && !is_sound_part {
        return Err(BackupError::AuditLog {
            dir: root.display().to_string(),
            report: Box::new(report),
        });
    }
    if report.torn_bytes > 0 {
        let what = "the audit log ends in the middle of a frame".to_owned();
        return Err(BackupError::StateDiffers { what });
    }
    Ok(report)
}

/// The relevant fields of an `access` record.
#[derive(Deserialize)]
struct RecordedAccess {
    action: String,
    query: Option<String>,
}

/// Finds the signed record of this state, which follows the records that the state includes.
/// Returns how many signed changes are newer than the state.
fn find_record(root: &Path, file: &StateFile, report: &Report) -> Result<u64, BackupError> {
    let mut is_found = false;
    let mut changes = 0;
    let records = Records::open(root, size(&file.state));
    for record in records.map_err(|source| io_error(root, source))? {
        let (index, record) = record?;
        if index >= report.signed() {
            break;
        }
        changes += u64::from(RecordKind::Admin.is_of(&record));
        is_found |= RecordKind::Access.is_of(&record)
            && serde_json::from_slice(&record).is_ok_and(|access: RecordedAccess| {
                access.action == STATE_ACTION
                    && access.query.as_ref() == Some(&file.source.recorded_as)
            });
    }
    is_found.then_some(changes).ok_or_else(|| unrecorded(report))
}

/// The error for a state that no signed record covers although one must.
fn unrecorded(report: &Report) -> BackupError {
    if report.uncounted > 0 {
        return BackupError::NotCosigned;
    }
    let what = "no signed record has its digest".to_owned();
    BackupError::StateDiffers { what }
}

/// The number of records that a state includes.
fn size(state: &State) -> u64 {
    state.head().map_or(0, Head::size)
}

impl Backup {
    /// The verdict on the records, the payloads that were checked, and the state.
    pub fn assess(&self) -> Verdict {
        let mut report = self.report.clone();
        // An earlier run has verified the other records.
        if self.is_update() {
            report.finding = None;
        }
        require_payloads(&mut report);
        let mut verdict = report.assess(Strictness::Lenient);
        if !self.is_state_signed {
            verdict.unchecked(
                "the parts of the state that no signed record covers",
                "create a new backup; this one still restores",
            );
        }
        verdict
    }

    /// The limits of the verification, one sentence each.
    pub fn not_checked(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.is_state_signed {
            lines.push(
                "this backup is from before cluster version 13 (Tollbook 0.3.0), so only its \
                 grants, policies and servers were compared with the audit log; a change to its \
                 roles, credentials, SSO rules, users, OAuth settings, pinned tools, two-person \
                 setting, day keys or counters would not be found"
                    .to_owned(),
            );
            let unsigned = size(&self.state).saturating_sub(self.report.signed());
            if unsigned > 0 {
                let (records, change) = match unsigned {
                    1 => ("record".to_owned(), "it changes"),
                    _ => (format!("{unsigned} records"), "they change"),
                };
                lines.push(format!(
                    "no checkpoint covers the last {records}, nor the grants, policies and \
                     servers that {change}"
                ));
            }
        }
        if self.skipped > 0 {
            lines.push(format!(
                "the {} records before the state were not verified; run `tollbook archive verify`",
                self.skipped
            ));
        }
        if self.later_changes > 0 {
            let changes = match self.later_changes {
                1 => "1 change that is".to_owned(),
                count => format!("{count} changes that are"),
            };
            lines.push(format!(
                "the backup's audit log has {changes} newer than its state; a restore applies \
                 those that take access away, and lists the others"
            ));
        }
        let trust = self.report.trust.as_ref();
        if trust.is_some_and(|trust| trust.origin == TrustOrigin::BesideLog) {
            lines.push(
                "the trust file came with the records; name your own copy with `--trust`"
                    .to_owned(),
            );
        }
        lines
    }

    /// The number of records that a checkpoint covers.
    pub const fn signed(&self) -> u64 {
        self.report.signed()
    }

    /// Whether only the records added since an earlier backup were verified.
    pub fn is_update(&self) -> bool {
        let finding = self.report.finding.as_ref();
        finding.is_some_and(|finding| finding.check == Check::Part)
    }

    /// The three lines of the newest checkpoint, which a restored log names as its predecessor.
    pub fn newest_checkpoint(&self) -> Option<String> {
        let CheckpointCoverage::To { size, root } = self.report.covered else {
            return None;
        };
        let origin = self.state.head()?.origin().to_owned();
        Some(Checkpoint { origin, size, root }.body())
    }
}

/// The path in a backup of the segment that begins with this record.
pub fn segment_path(root: &Path, first: u64) -> PathBuf {
    let folder = root.join("log").join(layout::SEGMENTS);
    folder.join(layout::segment_name(first))
}

/// The error of a file that cannot be read or written.
pub fn io_error(path: &Path, source: io::Error) -> BackupError {
    BackupError::Io { path: path.to_owned(), source }
}
