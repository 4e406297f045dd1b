//! A backup: the book as it lies, and the state that goes with it. It holds no key: a restore makes
//! new ones.
//!
//! ```text
//! state          grants, policies, servers, counters, then SHA-256 of them; written last, so what
//!                lacks it is not whole
//! trust.policy   whose signatures the book has
//! log/           seg/*.tbs, checkpoint, checkpoints/<size>.note, tile/, as in a node's directory
//! ```
//!
//! An earlier backup is brought up to date in its place. Until the new state is there, the book
//! goes on past the state that is: what comes later is then not looked at.
//!
//! The book vouches for the state: each grant, policy and server must be the one that the newest
//! record about it names by its digest. For counters nobody does.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use tollbook_audit::check::Check;
use tollbook_audit::dir::{Records, RecordsError, VerifyOptions, verify};
use tollbook_audit::note::Checkpoint;
use tollbook_audit::read::RecordKind;
use tollbook_audit::report::{Covered, Report, Strictness};
use tollbook_audit::{Head, hex, layout};
use tollbook_state::{LoadError, State, digest_of_objects};

use crate::dir::DirError;

/// The state's file in a backup.
pub const STATE: &str = "state";

/// Why there is no backup, or none to go by.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The book itself.
    #[error("the book in `{dir}` does not verify; see `tollbook audit verify {dir}`")]
    Book {
        /// The backup.
        dir: String,
        /// What was found.
        report: Box<Report>,
    },
    /// Writing its files.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The system refuses.
    #[error("cannot read or write `{path}`")]
    Io {
        /// What.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The log has not begun, or a node sent less than it said.
    #[error("the node's book has not come as far as its state; make the backup again")]
    Short,
    /// The state's file is not what was written.
    #[error("`{path}` is damaged; use another backup")]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The state cannot be read.
    #[error("`{path}` is no state that this program can read")]
    State {
        /// The file.
        path: PathBuf,
        /// Why.
        source: LoadError,
    },
    /// The state is not the one that the book tells of.
    #[error("the backup's state is not the one that its book tells of: {what}; do not use it")]
    StateDiffers {
        /// What differs.
        what: String,
    },
    /// The book's records cannot be read.
    #[error("the book's records cannot be read")]
    Records(#[from] RecordsError),
}

/// A backup that was verified.
#[derive(Debug)]
pub struct Backup {
    /// What the verification of its book found.
    pub report: Report,
    /// The state at the book's end.
    pub state: State,
}

/// Reads a backup and holds its book against the trust file, and its state against the book.
pub fn open_backup(root: &Path, trust: Option<PathBuf>) -> Result<Backup, BackupError> {
    let state = read_state(root)?;
    let report = check(root, &state, trust, None)?;
    Ok(Backup { report, state })
}

/// Reads the state of a backup, and holds it against its own checksum.
pub fn read_state(root: &Path) -> Result<State, BackupError> {
    let path = root.join(STATE);
    let bytes = fs::read(&path).map_err(|source| io_error(&path, source))?;
    let whole = bytes.split_last_chunk::<32>();
    let whole = whole.filter(|(bytes, check)| Sha256::digest(bytes)[..] == check[..]);
    let damaged = || BackupError::Damaged { path: path.clone() };
    decode(&path, whole.ok_or_else(damaged)?.0)
}

/// Verifies the book, and that the state is the one that it tells of. With the state of an earlier
/// backup, which was held against the records before: only what came since.
pub fn check(
    root: &Path,
    state: &State,
    trust: Option<PathBuf>,
    earlier: Option<&State>,
) -> Result<Report, BackupError> {
    let known = earlier.and_then(State::head);
    let options = VerifyOptions {
        trust,
        from: known.map(|head| head.segment().0),
        ..VerifyOptions::default()
    };
    let report = verify(root, &options);
    let check = report.finding.as_ref().map(|finding| finding.check);
    let is_sound_part = known.is_some() && check == Some(Check::Part);
    if report.exit_code(Strictness::Lenient) != 0 && !is_sound_part {
        return Err(BackupError::Book {
            dir: root.display().to_string(),
            report: Box::new(report),
        });
    }
    let head = state.head().ok_or(BackupError::Short)?;
    if report.records < head.size()
        || report.torn_bytes > 0
        || last_frame_hash(root, head)? != head.chain()
    {
        return Err(BackupError::StateDiffers {
            what: format!(
                "it counts {} records, the book has {}",
                head.size(),
                report.records
            ),
        });
    }
    check_objects(root, state, &report, earlier)?;
    Ok(report)
}

impl Backup {
    /// Whether only what an earlier backup did not have was verified.
    pub fn is_update(&self) -> bool {
        let finding = self.report.finding.as_ref();
        finding.is_some_and(|finding| finding.check == Check::Part)
    }

    /// The three lines of the newest checkpoint: what the next log names as the one that it
    /// continues.
    pub fn newest_checkpoint(&self) -> Option<String> {
        let Covered::To { size, root } = self.report.covered else {
            return None;
        };
        let origin = self.state.head()?.origin().to_owned();
        Some(Checkpoint { origin, size, root }.body())
    }
}

/// What an `admin` record says of the object that it is about.
#[derive(Deserialize)]
struct RecordedChange {
    action: String,
    target: String,
    before: Option<String>,
    after: Option<String>,
}

/// What a `prune` record says of all objects.
#[derive(Deserialize)]
struct Objects {
    objects: String,
}

/// Grants, policies and servers by kind and id, each with its hex digest.
type Digests = BTreeMap<(String, String), String>;

/// What a book tells of objects: since its newest `prune` record, where it has one.
#[derive(Default)]
struct BookObjects {
    /// Digest of all of them before.
    pruned: Option<String>,
    /// Of those that were changed, the digest before the first change and after the last.
    changed: BTreeMap<(String, String), (Option<String>, Option<String>)>,
}

/// Each grant, policy and server is the one that the newest record about it names, and none is
/// missing: the state's file is under no signature of its own.
fn check_objects(
    root: &Path,
    state: &State,
    report: &Report,
    earlier: Option<&State>,
) -> Result<(), BackupError> {
    // Only where records are gone does one stand for them, and only if it is signed.
    let signed = match report.covered {
        Covered::To { size, .. } if report.first_record > 0 && earlier.is_none() => size,
        Covered::To { .. } | Covered::NoQuorum | Covered::Nothing => 0,
    };
    let size = |state: &State| state.head().map_or(0, Head::size);
    let records = Records::open(root, earlier.map_or(0, size));
    let mut told = BookObjects::default();
    for record in records.map_err(|source| io_error(root, source))? {
        let (index, record) = record?;
        if index >= size(state) {
            break;
        }
        told.read(&record, index < signed);
    }
    match told.differs(&digests(state), &earlier.map(digests).unwrap_or_default()) {
        None => Ok(()),
        Some(what) => Err(BackupError::StateDiffers { what }),
    }
}

fn digests(state: &State) -> Digests {
    let objects = state.object_digests();
    objects
        .map(|(kind, id, digest)| ((kind.to_owned(), id), hex(&digest)))
        .collect()
}

impl BookObjects {
    fn read(&mut self, record: &[u8], may_stand: bool) {
        if may_stand && RecordKind::Prune.is_of(record) {
            let objects = serde_json::from_slice::<Objects>(record).ok();
            *self = Self {
                pruned: objects.map(|all| all.objects),
                ..Self::default()
            };
        }
        if !RecordKind::Admin.is_of(record) {
            return;
        }
        let Ok(change) = serde_json::from_slice::<RecordedChange>(record) else {
            return;
        };
        let kind = change.action.split('_').next().unwrap_or_default();
        if ["grant", "policy", "server"].contains(&kind) {
            let object = (kind.to_owned(), change.target);
            let (_, after) = self.changed.entry(object).or_insert((change.before, None));
            *after = change.after;
        }
    }

    /// What of the objects that were found is not as the book tells; `before` are those that there
    /// were before its first record that was read.
    fn differs(&self, found: &Digests, before: &Digests) -> Option<String> {
        let mut former = found.clone();
        for (object, (before, after)) in &self.changed {
            if found.get(object) != after.as_ref() {
                return Some(format!("{} `{}`", object.0, object.1));
            }
            former.remove(object);
            former.extend(before.clone().map(|before| (object.clone(), before)));
        }
        // Those that nobody changed since: none, or all that there were.
        match &self.pruned {
            None => {
                let differs =
                    |object: &&(String, String)| former.get(*object) != before.get(*object);
                let (kind, id) = former.keys().chain(before.keys()).find(differs)?;
                Some(format!("{kind} `{id}`"))
            }
            Some(told) => {
                let all = former.iter();
                let all = all.map(|((kind, id), digest)| [&**kind, &**id, &**digest]);
                let is_told = hex(&digest_of_objects(all)) == *told;
                (!is_told).then(|| "a grant, policy or server that no record is left of".to_owned())
            }
        }
    }
}

/// The last 32 bytes of the book.
fn last_frame_hash(root: &Path, head: &Head) -> Result<[u8; 32], BackupError> {
    let (open, bytes) = head.segment();
    let path = segment_path(root, open);
    let read = || {
        use std::os::unix::fs::FileExt as _;
        let mut hash = [0; 32];
        let at = bytes.checked_sub(32).ok_or(io::ErrorKind::InvalidData)?;
        File::open(&path)?.read_exact_at(&mut hash, at)?;
        Ok(hash)
    };
    read().map_err(|source: io::Error| io_error(&path, source))
}

/// Reads a state as it is written.
pub fn decode(path: &Path, bytes: &[u8]) -> Result<State, BackupError> {
    State::from_bytes(bytes).map_err(|source| BackupError::State {
        path: path.to_owned(),
        source,
    })
}

/// Where a backup has the segment that begins with this record.
pub fn segment_path(root: &Path, first: u64) -> PathBuf {
    let folder = root.join("log").join(layout::SEGMENTS);
    folder.join(layout::segment_name(first))
}

/// The error of a file that cannot be read or written.
pub fn io_error(path: &Path, source: io::Error) -> BackupError {
    BackupError::Io {
        path: path.to_owned(),
        source,
    }
}
