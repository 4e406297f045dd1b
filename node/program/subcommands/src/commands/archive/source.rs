//! Opens the archive that a command names, unpacks it and verifies it.

use std::fs;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use tollbook_archive::{
    Archive, ArchiveError, ArchivedState, ObjectFault, ObjectProblem, ObjectStore, UnpackPurpose,
    Unpacked,
};
use tollbook_audit::report::Strictness;
use tollbook_audit::trust::Trust;
use tollbook_base::times::time;
use tollbook_control::archive::ArchiveStores;
use tollbook_control::config::ArchiveSettings;
use tollbook_control::dir::Dir;
use tollbook_daemon::offline::backup::{Backup, BackupError, open_archive};
use tollbook_daemon::offline::replay::{LaterRecords, Replayed, replay};

use crate::commands::backup::{announce, of_backup};
use crate::commands::run::failure;
use crate::commands::{Exit, Failure, note, warn};

/// A restore reads only the records after a point, so older damage does not matter. An idle cluster
/// has a point every day, with a checkpoint over it.
const CHECKPOINTS_BACK_MAX: usize = 32;
const ACCEPT_LOSS: &str = "run `tollbook archive restore` with --accept-loss";

#[derive(Args, Debug)]
pub(in crate::commands) struct ArchiveSourceArgs {
    /// A bucket's URL or a folder, in place of the setting `archive.url`
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The audit log to read, if the archive has several
    #[arg(long, value_name = "ID")]
    log_id: Option<String>,
}

/// What the operator has said about a restore.
#[derive(Clone, Copy, Debug)]
pub(super) struct RestoreWishes {
    pub(super) is_recent: bool,
    /// The operator expects credentials.
    pub(super) has_key: bool,
    pub(super) accepts_loss: bool,
}

#[derive(Clone)]
pub(super) struct OpenedArchive {
    pub(super) archive: Archive,
    pub(super) keys: Option<Arc<dyn ObjectStore>>,
    /// Whether the settings name a place for the keys.
    pub(super) has_keys_url: bool,
    /// The time between two uploads, according to the settings.
    pub(super) interval: Duration,
    /// Whether the settings say that there are keys.
    must_have_keys: bool,
    /// Whether the operator has chosen the log by its ID.
    is_chosen: bool,
    trust: Option<PathBuf>,
}

impl ArchiveSourceArgs {
    /// Whether this may be a copy, and not the archive that the operator's settings name.
    pub(super) const fn has_url(&self) -> bool {
        self.url.is_some()
    }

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
            let trust =
                if matches!(error, ArchiveError::SeveralLogs(_)) { trust.as_deref() } else { None };
            trust.and_then(log_of_trust_file).and_then(|log| find(Some(&log)).ok()).ok_or(error)
        });
        Ok(OpenedArchive {
            archive: archive.map_err(of_archive)?,
            keys: stores.erasable,
            has_keys_url: config.archive.keys_url.is_some(),
            interval: config.archive.interval,
            must_have_keys: is_own_folder || config.archive.keys_url.is_some(),
            is_chosen: self.log_id.is_some(),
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
    /// Says so if a later cluster has continued this log, unless the operator has chosen it.
    pub(super) fn outdated(&self) -> Result<Option<String>, Failure> {
        if self.is_chosen {
            return Ok(None);
        }
        let successors = self.archive.successors().map_err(of_archive)?;
        Ok((!successors.is_empty()).then(|| {
            format!(
                "the trust file is that of the audit log {}, which a restored cluster has \
                 continued as {}; use that cluster's trust file, or choose a log with `--log-id`",
                self.archive.log(),
                successors.join(", ")
            )
        }))
    }

    /// Unpacks the archive into an empty folder, and verifies it.
    pub(super) fn read(
        &self,
        folder: &Path,
        purpose: UnpackPurpose,
    ) -> Result<(Unpacked, Backup), Failure> {
        let keys = self.keys.as_ref();
        let unpacked =
            tollbook_archive::unpack(&self.archive, keys, (folder, purpose), &mut announce);
        let mut unpacked = unpacked.map_err(of_archive)?;
        // Version 1.1.0 stored its secrets after their record.
        let is_due =
            |state: ArchivedState| !unpacked.is_legacy || state.recorded_at < unpacked.settled;
        let is_due = purpose == UnpackPurpose::Verify && unpacked.state.is_some_and(is_due);
        let is_named = unpacked.problems.iter().any(|it| it.key.contains("/secrets-"));
        if self.must_have_keys && is_due && unpacked.secrets.is_none() && !is_named {
            let key = format!("keys/{}/secrets-*", unpacked.log);
            unpacked.problems.push(ObjectFault::Missing.of(&key));
        }
        announce("verifying the archive");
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

    /// Returns the state as of the last record, and the changes that it lacks.
    pub(super) fn read_to_restore(
        &self,
        folder: &Path,
        wishes: RestoreWishes,
    ) -> Result<(Backup, Replayed), Failure> {
        if let Some(outdated) = self.outdated()? {
            return Err(of_archive(ArchiveError::Store(outdated)));
        }
        let purpose = match wishes.is_recent || wishes.accepts_loss {
            true => UnpackPurpose::RestoreRecent,
            false => UnpackPurpose::Restore,
        };
        let (unpacked, mut backup) = match self.read(folder, purpose) {
            Err(damage) if damage.exit() == Exit::Negative && wishes.accepts_loss => {
                self.read_before(folder, damage)?
            }
            Err(damage) if damage.exit() == Exit::Negative => {
                note(&format!("to restore the last good point, {ACCEPT_LOSS}"));
                return Err(damage);
            }
            read => read?,
        };
        texts(&unpacked.problems).iter().for_each(|it| warn(it));
        check_losses(&unpacked, &backup, wishes)?;
        if backup.report.unsealed() > 0 {
            warn(&format!(
                "no checkpoint covers the last {} records, so their calls are only counted, and \
                 their changes only listed",
                backup.report.unsealed()
            ));
        }
        let replayed = add_later_records(folder, &unpacked, &mut backup)?;
        Ok((backup, replayed))
    }

    /// Goes back one checkpoint at a time, until the records up to it are intact.
    fn read_before(&self, folder: &Path, damage: Failure) -> Result<(Unpacked, Backup), Failure> {
        let mut earlier = self.clone();
        for _ in 0..CHECKPOINTS_BACK_MAX {
            let Some(archive) = earlier.archive.before_last_checkpoint().map_err(of_archive)?
            else {
                break;
            };
            earlier.archive = archive;
            drop(fs::remove_dir_all(folder));
            match earlier.read(folder, UnpackPurpose::RestoreRecent) {
                Ok((unpacked, backup)) => {
                    warn(&format!(
                        "{damage}; so all calls and changes after {} (record {}) are lost, and \
                         cannot be listed",
                        time(backup.report.last_us),
                        backup.signed().saturating_sub(1)
                    ));
                    return Ok((unpacked, backup));
                }
                Err(again) if again.exit() == Exit::Negative => {}
                Err(error) => return Err(error),
            }
        }
        Err(damage)
    }
}

/// Says what the rows lack. Fails if the operator has not accepted that.
fn check_losses(
    unpacked: &Unpacked,
    backup: &Backup,
    wishes: RestoreWishes,
) -> Result<(), Failure> {
    for key in &unpacked.unrecorded {
        warn(&unrecorded(key));
    }
    let damage = |part: &str| unpacked.problems.iter().find(|it| it.key.contains(part)).cloned();
    if unpacked.is_behind {
        let last_good = format!("the last good point is that of {}", time(backup.state.now()));
        warn(&format!("{last_good}; a restore lacks the later changes, and lists them"));
        if unpacked.secrets.is_none() {
            warn("later points have replaced some of its shards, so it also lacks their rows");
        }
        let damage = damage("changes/").or_else(|| damage("state/"));
        if let Some(damage) = damage
            && !wishes.accepts_loss
        {
            note(&format!("to restore that point, {ACCEPT_LOSS}"));
            return Err(of_archive(damage.into()));
        }
    }
    if unpacked.secrets.is_some() {
        return Ok(());
    }
    let lost = "the archive lacks credentials, known values, definitions or users' profiles";
    if !wishes.has_key || wishes.accepts_loss {
        warn(&format!("{lost}; set them again"));
        return Ok(());
    }
    let advice = format!("to restore everything else, {ACCEPT_LOSS}");
    match damage("/secrets-") {
        Some(damage) => {
            warn(&format!("{lost}; {advice}"));
            Err(of_archive(damage.into()))
        }
        None => {
            let message = format!("{lost}; check `archive.keys_url`; {advice}");
            Err(of_archive(ArchiveError::Store(message)))
        }
    }
}

/// Accounts for the signed records that are newer than the rows.
pub(super) fn add_later_records(
    folder: &Path,
    unpacked: &Unpacked,
    backup: &mut Backup,
) -> Result<Replayed, Failure> {
    announce("reading the records that are newer than the rows");
    let legacy_secrets = unpacked.is_legacy.then(|| unpacked.secrets.map_or(0, |it| it.size));
    let later = LaterRecords { log: folder, signed: backup.signed(), legacy_secrets };
    let replayed = replay(&mut backup.state, later);
    replayed.map_err(|error| failure("TB-ARCHIVE", Exit::Inconclusive, error))
}

pub(super) fn unrecorded(key: &str) -> String {
    format!(
        "`{}` is not used, because no signed record names it; it is from an unfinished upload, \
         unless later records were deleted",
        key.escape_debug()
    )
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
