//! Reads signed checkpoints, and compares each with the log when verification reaches its size.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{Verifier, VerifyFailure};
use crate::check::Check;
use crate::note::{Checkpoint, Note, NoteError, VerifierKey};
use crate::report::VerificationResult;
use crate::tree::Hash;
use crate::trust::Trust;

/// A signed checkpoint file that has not been verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteFile {
    /// Its name, for the report.
    pub file: String,
    /// The size in its name; `None` if the name has no size.
    pub size: Option<u64>,
    /// The checkpoint's text and signatures.
    pub bytes: Vec<u8>,
}

/// The source of a checkpoint, which determines the result if the log contradicts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckpointHolder {
    /// The auditor: a contradiction is `diverged`.
    Auditor,
    /// The directory: a contradiction is `tampered`.
    Directory,
}

/// A checkpoint whose signature was verified.
#[derive(Clone, Debug)]
pub struct VerifiedCheckpoint {
    file: String,
    pub(super) checkpoint: Checkpoint,
    quorate: bool,
    /// The log keys that have signed it.
    signers: Vec<VerifierKey>,
    pub(super) holder: CheckpointHolder,
    /// Set if no key in the trust file has signed the checkpoint.
    doubt: Option<UntrustedCheckpoint>,
}

/// A checkpoint of the directory that no key in the trust file has signed. If the log's records
/// explain its key, it is not tampering; the checkpoint just does not count.
#[derive(Clone, Debug)]
struct UntrustedCheckpoint {
    /// The fault to report if the records do not explain it.
    stop: VerifyFailure,
    note: Vec<u8>,
}

impl VerifiedCheckpoint {
    /// Whether it has the cosignatures that the trust file asks for.
    #[must_use]
    pub const fn is_quorate(&self) -> bool {
        self.quorate
    }

    /// Number of records that it covers.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.checkpoint.size
    }

    /// Root of their tree.
    #[must_use]
    pub const fn root(&self) -> Hash {
        self.checkpoint.root
    }

    /// The fault for a log whose root differs from this checkpoint's.
    pub(crate) fn contradicts(&self) -> VerifyFailure {
        let size = self.checkpoint.size;
        self.fails(Check::Root { size })
    }

    fn fails(&self, check: Check) -> VerifyFailure {
        let verdict = match self.holder {
            CheckpointHolder::Auditor => VerificationResult::Diverged,
            CheckpointHolder::Directory => VerificationResult::Tampered,
        };
        VerifyFailure::at_file(verdict, &self.file, check)
    }

    /// Its origin, if a key of the trust file has signed it.
    pub(crate) fn signed_origin(&self) -> Option<&str> {
        self.doubt.is_none().then_some(&self.checkpoint.origin)
    }

    /// Checks the signature and the origin when the covered records are not read. No record can
    /// then name another key, so only the trust file's keys count. `origin` is that of the log's
    /// signed checkpoints, if it has any.
    pub(crate) fn check_without_records(
        &self,
        trust: &Trust,
        origin: Option<&str>,
    ) -> Result<(), VerifyFailure> {
        let own = &*self.checkpoint.origin;
        let (verdict, check) = match (&self.doubt, self.holder) {
            (Some(_), _) if origin.is_none() && !trust.names(own) => {
                (VerificationResult::Unreadable, Check::OtherLog)
            }
            (Some(doubt), _) => return Err(doubt.stop.clone()),
            (None, _) if origin.is_none_or(|origin| origin == own) => return Ok(()),
            (None, CheckpointHolder::Auditor) => (VerificationResult::Unreadable, Check::Origin),
            (None, CheckpointHolder::Directory) => (VerificationResult::Tampered, Check::Origin),
        };
        Err(VerifyFailure::at_file(verdict, &self.file, check))
    }

    /// Its size, if the directory holds it.
    #[must_use]
    pub fn size_in_directory(&self) -> Option<u64> {
        (self.holder == CheckpointHolder::Directory).then_some(self.checkpoint.size)
    }
}

impl NoteFile {
    /// Verifies the signatures.
    pub fn open(
        &self,
        trust: &Trust,
        holder: CheckpointHolder,
    ) -> Result<VerifiedCheckpoint, VerifyFailure> {
        let failed = |check| match holder {
            // An invalid checkpoint from the auditor is no evidence against the log.
            CheckpointHolder::Auditor => {
                VerifyFailure::at_file(VerificationResult::Unreadable, &self.file, check)
            }
            CheckpointHolder::Directory => {
                VerifyFailure::at_file(VerificationResult::Tampered, &self.file, check)
            }
        };
        let note = Note::parse(&self.bytes).map_err(|error| failed(Check::Note(error)))?;
        let signed = trust.open_any(&note).map_err(|error| {
            let is_retired = error == NoteError::Retired;
            failed(if is_retired { Check::RetiredKey } else { Check::Note(error) })
        })?;
        let checkpoint = signed.checkpoint;
        let quorate = trust.is_quorate(&note).map_err(|error| failed(Check::Note(error)))?;
        if checkpoint.size == 0 || self.size.is_some_and(|size| size != checkpoint.size) {
            return Err(failed(Check::CheckpointName { size: checkpoint.size }));
        }
        Ok(VerifiedCheckpoint {
            file: self.file.clone(),
            checkpoint,
            quorate: quorate && signed.is_trusted,
            signers: signed.signers,
            holder,
            doubt: None,
        })
    }

    /// As [`NoteFile::open`], for the directory's own checkpoints. If the only fault is the lack of
    /// a trusted signature, the decision is deferred until the log reaches that size.
    pub(crate) fn open_own(&self, trust: &Trust) -> Result<VerifiedCheckpoint, VerifyFailure> {
        self.open(trust, CheckpointHolder::Directory).or_else(|stop| {
            let is_strange =
                matches!(stop.0.1.check, Check::Note(NoteError::OtherLog | NoteError::Unsigned));
            let note = Note::parse(&self.bytes);
            let said = note.and_then(|note| Checkpoint::parse(note.unverified_text()));
            let said = said.ok().filter(|said| {
                is_strange && said.size > 0 && self.size.is_none_or(|size| size == said.size)
            });
            let Some(checkpoint) = said else {
                return Err(stop);
            };
            let note = self.bytes.clone();
            Ok(VerifiedCheckpoint {
                file: self.file.clone(),
                checkpoint,
                quorate: false,
                signers: Vec::new(),
                holder: CheckpointHolder::Directory,
                doubt: Some(UntrustedCheckpoint { stop, note }),
            })
        })
    }
}

impl<N: Iterator<Item = Result<NoteFile, VerifyFailure>>> Verifier<'_, N> {
    /// Checks that all checkpoints have one origin: the directory's, or else the auditor's.
    pub(super) fn agree_on_origin(&mut self) -> Result<(), VerifyFailure> {
        let signed = || self.held.iter().filter(|held| held.doubt.is_none());
        let first = signed().max_by_key(|held| held.holder);
        let first = first.map(|held| held.checkpoint.origin.clone());
        if self.origin.is_none() {
            self.origin = first;
        }
        for held in signed() {
            if self.origin.as_ref() != Some(&held.checkpoint.origin) {
                let verdict = match held.holder {
                    CheckpointHolder::Auditor => VerificationResult::Unreadable,
                    CheckpointHolder::Directory => VerificationResult::Tampered,
                };
                return Err(VerifyFailure::at_file(verdict, &held.file, Check::Origin));
            }
        }
        Ok(())
    }

    /// Compares with every checkpoint of the size that was reached.
    pub(super) fn checkpoints(&mut self) -> Result<(), VerifyFailure> {
        let size = self.report.records;
        if size != self.watch {
            return Ok(());
        }
        let root = self.tree.root();
        for held in self.due(size)? {
            self.explain(&held)?;
            if held.checkpoint.root != root && self.pruning.has_tree() {
                return Err(held.contradicts());
            }
            if !self.last_is_seal {
                return Err(VerifyFailure::at_file(
                    VerificationResult::Tampered,
                    &held.file,
                    Check::CheckpointSeal,
                ));
            }
            if !self.pruning.has_tree() {
                continue;
            }
            self.cover(&held);
            self.pruning.signed = self.pruning.declared;
            self.pruning.is_in_doubt = self.unsupported.is_some();
            if held.quorate {
                self.report.pruned = self.pruning.declared;
            }
        }
        self.watch = self.watch_after(size);
        Ok(())
    }

    /// Whether a key in the trust file has signed any currently loaded checkpoint of the directory.
    pub(super) fn is_vouched(&self) -> bool {
        let mut held = self.held.iter().chain(&self.next_note);
        held.any(|held| held.holder == CheckpointHolder::Directory && held.doubt.is_none())
    }

    fn cover(&mut self, held: &VerifiedCheckpoint) {
        self.report.cover(&held.checkpoint, held.quorate);
        if held.quorate {
            self.covered_epoch = self.epoch;
        }
    }

    /// Checks whether the log explains why no trusted key has signed a checkpoint: the trust file
    /// may be for another log, or for a time when this log had another key.
    fn explain(&mut self, held: &VerifiedCheckpoint) -> Result<(), VerifyFailure> {
        let Some(UntrustedCheckpoint { stop, note }) = &held.doubt else {
            return self.check_signer(held);
        };
        let origin = &held.checkpoint.origin;
        // The genesis record, which names the log, may be pruned or not read.
        if self.origin.is_none() && !self.trust.names(origin) {
            self.report.origin = Some(origin.clone());
            let check = Check::OtherLog;
            return Err(VerifyFailure::at_file(VerificationResult::Unreadable, &held.file, check));
        }
        let key = self.log_key.as_deref().map(VerifierKey::parse);
        let key = key.and_then(Result::ok).filter(|key| key.name() == origin);
        let note = Note::parse(note).ok().zip(key);
        if note.is_none_or(|(note, key)| note.open(&key).is_err()) {
            return Err(stop.clone());
        }
        // This is a fault unless a later record links this key to a trusted one.
        if !self.trusted_key {
            self.unexplained.get_or_insert_with(|| stop.clone());
        }
        Ok(())
    }

    /// After a `key` record, only the key that it names may sign, whatever the trust file says.
    fn check_signer(&self, held: &VerifiedCheckpoint) -> Result<(), VerifyFailure> {
        let is_known = self.key_changes > 0 && self.unsupported.is_none();
        let is_current = |key: &VerifierKey| Some(key.to_string()) == self.log_key;
        if is_known && !held.signers.iter().any(is_current) {
            return Err(held.fails(Check::RetiredKey));
        }
        Ok(())
    }

    /// Accepts the checkpoints reached in a chain-only verification. Their signatures are verified,
    /// but their roots are not compared with the records.
    pub(super) fn checkpoints_of_chain(&mut self) -> Result<(), VerifyFailure> {
        while self.watch <= self.report.records {
            let size = self.watch;
            for held in self.due(size)? {
                self.explain(&held)?;
                self.cover(&held);
            }
            self.watch = self.watch_after(size);
        }
        Ok(())
    }

    /// The checkpoints of this size. The auditor's comes first: if two signed checkpoints disagree,
    /// the log has diverged.
    fn due(&mut self, size: u64) -> Result<Vec<VerifiedCheckpoint>, VerifyFailure> {
        let of_size = |held: &&VerifiedCheckpoint| held.checkpoint.size == size;
        let mut due: Vec<VerifiedCheckpoint> = self.held.iter().filter(of_size).cloned().collect();
        due.sort_by_key(|held| held.holder);
        if self.next_note.as_ref().is_some_and(|note| note.checkpoint.size == size) {
            due.extend(self.next_note.take());
            self.load_note()?;
        }
        Ok(due)
    }

    pub(super) fn load_note(&mut self) -> Result<(), VerifyFailure> {
        let Some(file) = self.notes.next().transpose()? else {
            return Ok(());
        };
        let opened = file.open_own(self.trust)?;
        let size = opened.checkpoint.size;
        if size <= self.note_size {
            let check = Check::CheckpointName { size };
            return Err(VerifyFailure::at_file(VerificationResult::Tampered, &file.file, check));
        }
        self.note_size = size;
        let origin = &opened.checkpoint.origin;
        let is_signed = opened.doubt.is_none();
        if is_signed && self.origin.get_or_insert_with(|| origin.clone()) != origin {
            return Err(VerifyFailure::at_file(
                VerificationResult::Tampered,
                &file.file,
                Check::Origin,
            ));
        }
        self.report.notes += 1;
        self.next_note = Some(opened);
        Ok(())
    }

    pub(super) fn watch_after(&self, size: u64) -> u64 {
        let all = self.held.iter().chain(&self.next_note).map(|held| held.checkpoint.size);
        all.filter(|watched| *watched > size).min().unwrap_or(u64::MAX)
    }
}
