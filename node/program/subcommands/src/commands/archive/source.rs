//! Opens the archive that a command names, unpacks it and verifies it.

use std::fs;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;

use clap::Args;

use tollbook_archive::{
    Archive, ArchiveError, ObjectFault, ObjectProblem, ObjectStore, UnpackPurpose, Unpacked,
};
use tollbook_audit::report::Strictness;
use tollbook_audit::trust::Trust;
use tollbook_control::archive::ArchiveStores;
use tollbook_control::config::ArchiveSettings;
use tollbook_control::dir::Dir;
use tollbook_daemon::offline::backup::{Backup, BackupError, open_archive};
use tollbook_daemon::offline::replay::{LaterRecords, MissingChange, replay};

use crate::commands::backup::of_backup;
use crate::commands::run::failure;
use crate::commands::{Exit, Failure, note, warn};

#[derive(Args, Debug)]
pub(in crate::commands) struct ArchiveSourceArgs {
    /// A bucket's URL or a folder, in place of the setting `archive.url`
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The audit log to read, if the archive has several
    #[arg(long, value_name = "ID")]
    log_id: Option<String>,
}

#[derive(Clone)]
pub(super) struct OpenedArchive {
    pub(super) archive: Archive,
    pub(super) keys: Option<Arc<dyn ObjectStore>>,
    /// Whether the settings say that there are keys.
    must_have_keys: bool,
    trust: Option<PathBuf>,
}

impl ArchiveSourceArgs {
    pub(super) fn open(
        self,
        config: Option<&Path>,
        trust: Option<PathBuf>,
    ) -> Result<OpenedArchive, Failure> {
        let mut config = Dir::at("").with_config_file(config).config_before_init()?.config;
        // A downloaded copy, which `--url` names, may lack its keys on purpose.
        let is_own_folder =
            config.archive.url.as_deref().and_then(ArchiveSettings::folder).is_some();
        let is_own_folder = is_own_folder && self.url.is_none();
        if let Some(mut url) = self.url {
            if !url.contains("://") {
                url = path::absolute(&url).map_or(url, |it| it.display().to_string());
            }
            // A downloaded archive has its keys in the same folder, or none.
            (config.archive.keys_url).take_if(|_| ArchiveSettings::folder(&url).is_some());
            config.archive.url = Some(url);
        }
        let unset = "no archive is named; use `--config` with `archive.url`, or `--url`";
        let stores = ArchiveStores::for_command(&config, warn).map_err(of_archive)?;
        let stores = stores.ok_or_else(|| of_archive(ArchiveError::Store(unset.to_owned())))?;
        let find = |log: Option<&str>| Archive::find(Arc::clone(&stores.write_once), log);
        let archive = find(self.log_id.as_deref()).or_else(|error| {
            let trust = trust.as_deref().filter(|_| matches!(error, ArchiveError::SeveralLogs(_)));
            trust.and_then(log_of_trust_file).and_then(|log| find(Some(&log)).ok()).ok_or(error)
        });
        Ok(OpenedArchive {
            archive: archive.map_err(of_archive)?,
            keys: stores.erasable,
            must_have_keys: is_own_folder || config.archive.keys_url.is_some(),
            trust,
        })
    }
}

/// The log ID, if all keys of the file have the same. The verifier reports a file that is invalid.
fn log_of_trust_file(file: &Path) -> Option<String> {
    // A pipe can be read only once.
    let bytes = fs::read(Some(file).filter(|file| file.is_file())?).ok()?;
    let trust = Trust::parse(&bytes).ok()?;
    let (first, others) = trust.logs().split_first()?;
    others.iter().all(|key| key.name() == first.name()).then(|| first.name().to_owned())
}

impl OpenedArchive {
    /// Unpacks the archive into an empty folder, and verifies it.
    pub(super) fn read(
        &self,
        folder: &Path,
        purpose: UnpackPurpose,
    ) -> Result<(Unpacked, Backup), Failure> {
        let keys = self.keys.clone();
        let unpacked = tollbook_archive::unpack(&self.archive, keys, (folder, purpose), &mut note);
        let mut unpacked = unpacked.map_err(of_archive)?;
        let is_due = unpacked.state.is_some_and(|state| state.recorded_at < unpacked.settled);
        if self.must_have_keys && is_due && unpacked.secrets.is_none() {
            let key = format!("keys/{}/secrets-*", unpacked.log);
            unpacked.problems.push(ObjectFault::Missing.of(&key));
        }
        note("verifying the archive");
        let backup = open_archive(folder, &unpacked, self.trust.clone()).map_err(|error| {
            texts(&unpacked.problems).iter().for_each(|it| warn(it));
            match unpacked.problems.first() {
                Some(problem) if matches!(error, BackupError::NoState) => {
                    of_archive(problem.clone().into())
                }
                Some(_) | None => of_unpacked(error),
            }
        })?;
        Ok((unpacked, backup))
    }

    /// Returns the state as of the last signed record, and the changes that it lacks. `has_key`
    /// says that the operator expects credentials.
    pub(super) fn read_to_restore(
        &self,
        folder: &Path,
        purpose: UnpackPurpose,
        has_key: bool,
    ) -> Result<(Backup, Vec<MissingChange>), Failure> {
        let (unpacked, mut backup) = self.read(folder, purpose)?;
        texts(&unpacked.problems).iter().for_each(|it| warn(it));
        if unpacked.secrets.is_none() {
            let lost = "the archive has no usable credentials or known values";
            if !has_key {
                warn(&format!("{lost}; set them again"));
            } else if let Some(damage) =
                unpacked.problems.iter().find(|it| it.key.contains("/secrets-"))
            {
                warn(&format!("{lost}; omit the key to restore everything else"));
                return Err(of_archive(damage.clone().into()));
            } else {
                let advice = "check `archive.keys_url`, or omit the key to restore everything else";
                return Err(of_archive(ArchiveError::Store(format!("{lost}; {advice}"))));
            }
        }
        if backup.report.unsealed() > 0 {
            warn(&format!(
                "no checkpoint covers the last {} records, so they are not replayed; read them \
                 with `tollbook audit changes` in a download",
                backup.report.unsealed()
            ));
        }
        note("replaying the records that are newer than the state");
        let secrets = unpacked.secrets.map_or(0, |it| it.size);
        let later = LaterRecords { log: folder, signed: backup.signed(), secrets };
        let missing = replay(&mut backup.state, later);
        let missing = missing.map_err(|error| failure("TB-ARCHIVE", Exit::Inconclusive, error))?;
        Ok((backup, missing))
    }
}

pub(super) fn texts(problems: &[ObjectProblem]) -> Vec<String> {
    problems.iter().map(ToString::to_string).collect()
}

pub(super) fn of_archive(error: ArchiveError) -> Failure {
    match matches!(error, ArchiveError::Object(_)) {
        true => failure("TB-ARCHIVE-TAMPERED", Exit::Negative, error),
        false => failure("TB-ARCHIVE", Exit::Inconclusive, error),
    }
}

/// The temporary folder that a backup's error would name is gone by now.
fn of_unpacked(error: BackupError) -> Failure {
    let BackupError::AuditLog { report, .. } = &error else {
        return of_backup(error);
    };
    let why = report.finding.as_ref().map(ToString::to_string);
    let message = format!("cannot verify the archive's audit log: {}", why.unwrap_or_default());
    match report.exit_code(Strictness::Lenient) {
        3 => failure("TB-ARCHIVE-TAMPERED", Exit::Negative, ArchiveError::Store(message)),
        _ => of_archive(ArchiveError::Store(message)),
    }
}
