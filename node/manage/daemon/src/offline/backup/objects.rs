//! The partial check of a backup from before cluster version 13, whose state no record covers as a
//! whole: its grants, policies and servers are compared with the digests in `admin` records.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use serde::Deserialize;

use tollbook_audit::dir::Records;
use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_audit::report::Report;
use tollbook_audit::{Head, hex};
use tollbook_state::command::SIGNED_BACKUPS;
use tollbook_state::{State, digest_of_objects};

use super::{BackupError, io_error, segment_path, size, unrecorded};

/// The fields of an `admin` record that describe the changed object.
#[derive(Deserialize)]
struct RecordedObjectChange {
    action: String,
    target: String,
    before: Option<String>,
    after: Option<String>,
}

/// The digest of all objects in a `prune` record.
#[derive(Deserialize)]
struct Objects {
    objects: String,
}

/// Grants, policies and servers by kind and id, each with its hex digest.
type Digests = BTreeMap<(String, String), String>;

/// The objects according to an audit log, since its newest `prune` record if it has one.
#[derive(Default)]
struct AuditLogObjects {
    /// The digest of all objects at that `prune` record.
    pruned: Option<String>,
    /// For each changed object, the digest before the first change and after the last.
    changed: BTreeMap<(String, String), (Option<String>, Option<String>)>,
}

/// Checks that each grant, policy and server matches the newest record about it, and that none is
/// missing. Rejects a log whose signed records show that its cluster records its backups.
pub(super) fn check(
    root: &Path,
    state: &State,
    report: &Report,
    earlier: Option<&State>,
) -> Result<(), BackupError> {
    let head = state.head().ok_or(BackupError::Short)?;
    if report.records < head.size() || last_frame_hash(root, head)? != head.chain() {
        let counted = head.size();
        let held = report.records;
        let what = format!("the state's record count is {counted}, but the audit log's is {held}");
        return Err(BackupError::StateDiffers { what });
    }
    let signed = report.signed();
    // A `prune` record replaces earlier records only if they are gone, and only if it is signed.
    let is_pruned = report.first_record > 0 && earlier.is_none();
    let records = Records::open(root, earlier.map_or(0, size));
    let mut told = AuditLogObjects::default();
    for record in records.map_err(|source| io_error(root, source))? {
        let (index, record) = record?;
        if index < signed && begins_signed_backups(&record) {
            return Err(unrecorded(report));
        }
        if index < size(state) {
            told.read(&record, is_pruned && index < signed);
        }
    }
    // The record of the version upgrade may have been pruned. The `prune` record remains, and from
    // that version on it has a digest that this check can never match.
    if is_pruned && told.pruned.is_none() {
        return Err(unrecorded(report));
    }
    match told.differs(&digests(state), &earlier.map(digests).unwrap_or_default()) {
        None => Ok(()),
        Some(what) => Err(BackupError::StateDiffers { what }),
    }
}

/// Whether this record raises the cluster to a version that records its backups.
fn begins_signed_backups(record: &[u8]) -> bool {
    let change = RecordKind::Admin.is_of(record).then(|| RecordView::parse(record));
    let change = change.and_then(|view| view.ok()?.change);
    change.is_some_and(|change| {
        change.action == *"version" && change.revision >= u64::from(SIGNED_BACKUPS)
    })
}

fn digests(state: &State) -> Digests {
    let objects = state.object_digests();
    objects.map(|(kind, id, digest)| ((kind.to_owned(), id), hex(&digest))).collect()
}

impl AuditLogObjects {
    fn read(&mut self, record: &[u8], may_stand: bool) {
        if may_stand && RecordKind::Prune.is_of(record) {
            let objects = serde_json::from_slice::<Objects>(record).ok();
            *self = Self { pruned: objects.map(|all| all.objects), ..Self::default() };
        }
        if !RecordKind::Admin.is_of(record) {
            return;
        }
        let Ok(change) = serde_json::from_slice::<RecordedObjectChange>(record) else {
            return;
        };
        let kind = change.action.split('_').next().unwrap_or_default();
        if ["grant", "policy", "server"].contains(&kind) {
            let object = (kind.to_owned(), change.target);
            let (_, after) = self.changed.entry(object).or_insert((change.before, None));
            *after = change.after;
        }
    }

    /// Names an object in `found` that differs from the audit log. `before` holds the objects that
    /// existed before the first record that was read.
    fn differs(&self, found: &Digests, before: &Digests) -> Option<String> {
        let mut former = found.clone();
        for (object, (before, after)) in &self.changed {
            if found.get(object) != after.as_ref() {
                return Some(format!("{} `{}`", object.0, object.1));
            }
            former.remove(object);
            former.extend(before.clone().map(|before| (object.clone(), before)));
        }
        // With the changes undone, the objects must equal `before`, or match the `prune` digest.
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
                (!is_told).then(|| "a grant, policy or server whose records were pruned".to_owned())
            }
        }
    }
}

/// The last 32 bytes of the audit log.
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
