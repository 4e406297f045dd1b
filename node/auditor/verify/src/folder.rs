//! Opens the folder that a command reads. A downloaded archive is first unpacked into the layout of
//! a backup, so that no command needs to know about archives.

use std::path::{Path, PathBuf};

use clap::Args;
use tempfile::TempDir;

use tollbook_archive::{
    ArchiveError, ObjectFault, ObjectProblem, UnpackPurpose, is_archive, unpack_folder,
};
use tollbook_audit::check::Check;
use tollbook_audit::dir::{self, VerifyOptions, log_dir};
use tollbook_audit::layout::CHECKPOINT;
use tollbook_audit::payload::{add_payloads, require_uploaded_payloads, verify_with_payloads};
use tollbook_audit::platform::set_mode;
use tollbook_audit::report::{Report, VerificationResult, VerifyFailure};

use crate::failure::{CommandFailure, Exit};
use crate::out::{note, warn};

/// The most damaged objects that get a line of their own.
const PROBLEMS_NAMED_MAX: usize = 100;

#[derive(Args, Debug, Default)]
pub struct LogChoiceArgs {
    /// Audit log to read, if the folder is a downloaded archive that has several
    #[arg(long, value_name = "ID")]
    pub log_id: Option<String>,
}

/// A folder with an audit log or a partial export. Dropping it deletes an unpacked archive.
#[derive(Debug)]
pub struct OpenedLog {
    named: PathBuf,
    unpacked: Option<TempDir>,
}

impl LogChoiceArgs {
    /// Fails for an archive with a damaged or missing object.
    pub fn open(&self, dir: &Path) -> Result<OpenedLog, CommandFailure> {
        self.check(dir)?;
        self.unpack(dir, UnpackPurpose::Read).map_err(not_unpacked)
    }

    /// Like [`Self::open`], but opens all logs of an archive unless one was chosen.
    pub(crate) fn open_all(&self, dir: &Path) -> Result<Vec<OpenedLog>, CommandFailure> {
        self.check(dir)?;
        match self.unpack(dir, UnpackPurpose::Read) {
            Err(ArchiveError::SeveralLogs(logs)) => {
                logs.into_iter().map(|log| Self { log_id: Some(log) }.open(dir)).collect()
            }
            opened => opened.map(|log| vec![log]).map_err(not_unpacked),
        }
    }

    /// Verifies the log in `dir`. A damaged or missing object of an archive is the finding.
    pub fn verify(&self, dir: &Path, options: &VerifyOptions) -> Result<Report, CommandFailure> {
        self.check(dir)?;
        match self.unpack(dir, UnpackPurpose::Verify) {
            // Unpacking has checked all payloads but those that may not have been uploaded yet.
            Ok(log) if log.is_temporary() => {
                let mut report = dir::verify(log.path(), options);
                add_payloads(log.path(), &mut report);
                require_uploaded_payloads(&mut report);
                Ok(report)
            }
            Ok(log) => Ok(verify_with_payloads(log.path(), options)),
            Err(ArchiveError::Object(problem)) => {
                let stop = VerifyFailure::at_file(result_of(&problem), &problem.key, Check::Read);
                let stop = stop.because(format!("this object of the archive {}", problem.fault));
                Ok(Report::of_stop(options.depth, stop))
            }
            Err(error) => Err(not_unpacked(error)),
        }
    }

    fn check(&self, dir: &Path) -> Result<(), CommandFailure> {
        if self.log_id.is_some() && !is_archive(dir) {
            return Err(CommandFailure::usage(&format!(
                "`{}` is not a downloaded archive, which has the folder `records`; omit --log-id",
                dir.display()
            )));
        }
        Ok(())
    }

    fn unpack(&self, dir: &Path, purpose: UnpackPurpose) -> Result<OpenedLog, ArchiveError> {
        let named = dir.to_owned();
        if !is_archive(dir) {
            let unpacked = None;
            return Ok(OpenedLog { named, unpacked });
        }
        let folder = tempfile::Builder::new()
            .prefix("tollbook-archive-")
            .tempdir()
            .and_then(|folder| set_mode(folder.path(), 0o700).map(|()| folder))
            .map_err(ArchiveError::at(&std::env::temp_dir()))?;
        note(&format!(
            "unpacking the archive into the temporary folder `{}`; set TMPDIR to use another disk",
            folder.path().display()
        ));
        crate::progress::step("unpacking");
        let mut problems =
            unpack_folder(dir, self.log_id.as_deref(), (folder.path(), purpose))?.problems;
        problems.sort_by_key(|problem| result_of(problem) != VerificationResult::Tampered);
        let mut problems = problems.into_iter();
        let Some(worst) = problems.next() else {
            let unpacked = Some(folder);
            return Ok(OpenedLog { named, unpacked });
        };
        for problem in problems.by_ref().take(PROBLEMS_NAMED_MAX) {
            warn(&problem.to_string());
        }
        if problems.len() > 0 {
            warn(&format!("more objects are damaged: {}", problems.len()));
        }
        Err(worst.into())
    }
}

const fn result_of(problem: &ObjectProblem) -> VerificationResult {
    match problem.fault {
        ObjectFault::Changed
        | ObjectFault::DeleteMarked
        | ObjectFault::Overwritten
        | ObjectFault::ExpiresEarly
        | ObjectFault::HasErasedKey(_)
        | ObjectFault::WrongPayloads(_)
        | ObjectFault::TooLarge => VerificationResult::Tampered,
        ObjectFault::LacksDayKey(_)
        | ObjectFault::LacksPayloads(_)
        | ObjectFault::Missing
        | ObjectFault::NotLocked
        | ObjectFault::NotRecorded => VerificationResult::Incomplete,
    }
}

fn not_unpacked(error: ArchiveError) -> CommandFailure {
    if let ArchiveError::Object(problem) = &error {
        let text = format!("{problem}; keep this copy, and download the archive again to compare");
        if result_of(problem) == VerificationResult::Tampered {
            CommandFailure::new("TB-ARCHIVE-TAMPERED", Exit::Negative, text)
        } else {
            CommandFailure::new("TB-ARCHIVE", Exit::Inconclusive, text)
        }
    } else if matches!(error, ArchiveError::SeveralLogs(_)) {
        CommandFailure::usage(&error.to_string())
    } else {
        CommandFailure::new("TB-ARCHIVE", Exit::Inconclusive, error)
    }
}

impl OpenedLog {
    /// The folder to read.
    pub fn path(&self) -> &Path {
        self.unpacked.as_ref().map_or(&*self.named, TempDir::path)
    }

    /// The log ID that its newest checkpoint claims.
    pub(crate) fn claimed_id(&self) -> Option<String> {
        first_line(&log_dir(self.path()).join(CHECKPOINT))
    }

    pub const fn is_temporary(&self) -> bool {
        self.unpacked.is_some()
    }

    /// Tells the user that the output is not verified, and which `command` verifies the folder.
    pub fn note_unverified(&self, command: &str) {
        note(&format!(
            "a search does not check signatures; `{command} {}` does",
            self.named.display()
        ));
    }
}

/// The first line of a checkpoint is its log's ID.
pub(crate) fn first_line(checkpoint: &Path) -> Option<String> {
    Some(std::fs::read_to_string(checkpoint).ok()?.lines().next()?.to_owned())
}
