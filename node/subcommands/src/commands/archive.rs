//! `tollbook archive`: verifies, downloads and restores the archive. None of it needs a node.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{self, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use serde_json::json;
use tempfile::TempDir;

use tollbook_archive::{
    Archive, ArchiveError, ObjectFault, ObjectProblem, ObjectStore, UnpackPurpose, Unpacked,
};
use tollbook_audit::payload::add_payloads;
use tollbook_base::times::time;
use tollbook_control::archive::ArchiveStores;
use tollbook_control::config::ArchiveSettings;
use tollbook_control::dir::Dir;
use tollbook_daemon::offline::backup::{Backup, BackupError, open_archive};
use tollbook_daemon::offline::replay::{LaterRecords, replay};

use super::backup::{NewClusterArgs, create_cluster, of_backup, origin, payload_rows};
use super::run::failure;
use super::{Exit, Failure, Output, note, out, warn};

#[derive(Debug, Subcommand)]
pub(super) enum ArchiveCommand {
    /// Verify the archive's audit log, states, payloads and keys
    ///
    /// Exits with 3 if an object that the audit log requires is missing, changed, overwritten or
    /// has a delete marker. Needs room for the whole log in `TMPDIR`.
    #[command(after_help = "Example:\n  \
        tollbook archive verify --config /etc/tollbook/tollbook.toml --trust trust.policy")]
    Verify {
        #[command(flatten)]
        source: ArchiveSourceArgs,
        #[command(flatten)]
        settings: ArchiveConfigArgs,
        /// Trust file with the accepted signing keys [default: the archive's own]
        #[arg(long, value_name = "FILE")]
        trust: Option<PathBuf>,
    },
    /// Copy the archive into a folder, or update such a copy
    ///
    /// The copy has the first version of each object. `tollbook-verify` and the `audit` commands
    /// read it.
    #[command(after_help = "Example:\n  \
        tollbook archive download evidence --config /etc/tollbook/tollbook.toml")]
    Download {
        /// Folder to create or update
        #[arg(value_name = "FOLDER")]
        folder: PathBuf,
        #[command(flatten)]
        source: ArchiveSourceArgs,
        #[command(flatten)]
        settings: ArchiveConfigArgs,
    },
    /// Create a new cluster from the archive, after the loss of every node
    ///
    /// The new cluster starts with all calls locked. The command replays the records that are newer
    /// than the archived state, and lists the changes that it cannot rebuild. Needs room for the
    /// whole log in `TMPDIR`.
    #[command(after_help = "Example:\n  \
        tollbook archive restore --config tollbook.toml --dir gateway --grants keep \
        --recovery-key key")]
    Restore {
        #[command(flatten)]
        source: ArchiveSourceArgs,
        #[command(flatten)]
        cluster: Box<NewClusterArgs>,
        /// Trust file with the accepted signing keys [default: the archive's own]
        #[arg(long, value_name = "FILE")]
        trust: Option<PathBuf>,
    },
}

#[derive(Args, Debug)]
pub(super) struct ArchiveSourceArgs {
    /// A bucket's URL or a folder, in place of the setting `archive.url`
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The audit log to read, if the archive has several
    #[arg(long, value_name = "ID")]
    log_id: Option<String>,
}

#[derive(Args, Debug)]
pub(super) struct ArchiveConfigArgs {
    /// Configuration file with the `[archive]` settings; `TOLLBOOK_ARCHIVE_…` variables override it
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CONFIG")]
    config: Option<PathBuf>,
}

struct OpenedArchive {
    archive: Archive,
    keys: Option<Arc<dyn ObjectStore>>,
    /// Whether `archive.keys_url` says that there are keys. A downloaded copy may have none.
    must_have_keys: bool,
}

impl ArchiveSourceArgs {
    fn open(self, config: Option<&PathBuf>) -> Result<OpenedArchive, Failure> {
        let dir = Dir::at("").with_config_file(config.map(PathBuf::as_path));
        let mut config = dir.config_before_init()?.config;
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
        let archive = Archive::find(stores.write_once, self.log_id.as_deref());
        Ok(OpenedArchive {
            archive: archive.map_err(of_archive)?,
            keys: stores.erasable,
            must_have_keys: config.archive.keys_url.is_some(),
        })
    }
}

pub(super) fn run(command: ArchiveCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        ArchiveCommand::Verify { source, settings, trust } => {
            let (folder, unpacked, mut backup) =
                read(source.open(settings.config.as_ref())?, trust, UnpackPurpose::Verify)?;
            add_payloads(folder.path(), &mut backup.report);
            show(&unpacked, &backup, output)
        }
        ArchiveCommand::Download { folder, source, settings } => {
            let OpenedArchive { archive, keys, .. } = source.open(settings.config.as_ref())?;
            let made = std::fs::create_dir_all(&folder).map_err(ArchiveError::at(&folder));
            let problems =
                made.and_then(|()| tollbook_archive::download(&archive, keys, &folder, &mut note));
            let problems = texts(&problems.map_err(of_archive)?);
            let shown = json!({"folder": folder.display().to_string(), "problems": problems});
            let mut rows = vec![("folder", folder.display().to_string())];
            rows.extend(problems.iter().map(|problem| ("problem", problem.clone())));
            out::verdict(exit_of(&problems), out::object(output, &shown, &rows))
        }
        ArchiveCommand::Restore { source, cluster, trust } => {
            let has_key = cluster.key()?.is_some();
            let (folder, unpacked, mut backup) =
                read(source.open(cluster.config.as_ref())?, trust, UnpackPurpose::Restore)?;
            texts(&unpacked.problems).iter().for_each(|it| warn(it));
            let lost = "the archive has no credentials; check `archive.keys_url`";
            match unpacked.secrets {
                None if has_key => return Err(of_archive(ArchiveError::Store(lost.to_owned()))),
                None => warn(lost),
                Some(_) => {}
            }
            note("replaying the records that are newer than the state");
            let later = LaterRecords {
                log: folder.path(),
                signed: backup.signed(),
                secrets: unpacked.secrets.map_or(0, |it| it.size),
            };
            let missing = replay(&mut backup.state, later);
            let missing =
                missing.map_err(|error| failure("TB-ARCHIVE", Exit::Inconclusive, error))?;
            create_cluster(&backup, *cluster, (true, Some(missing)), output)?;
            note(&format!(
                "the old audit log stays in the archive; erasures in the new cluster do not reach \
                 its keys under `keys/{}/`",
                unpacked.log
            ));
            Ok(Exit::Done)
        }
    }
}

/// Unpacks the archive into a temporary folder, and verifies it.
fn read(
    OpenedArchive { archive, keys, must_have_keys }: OpenedArchive,
    trust: Option<PathBuf>,
    purpose: UnpackPurpose,
) -> Result<(TempDir, Unpacked, Backup), Failure> {
    // The audit log and the state are confidential, and other users can list `TMPDIR`.
    let private = Permissions::from_mode(0o700);
    let folder = tempfile::Builder::new().permissions(private).tempdir();
    let folder = folder.map_err(ArchiveError::at(&std::env::temp_dir()));
    let folder = folder.map_err(of_archive)?;
    let unpacked = tollbook_archive::unpack(&archive, keys, (folder.path(), purpose), &mut note);
    let mut unpacked = unpacked.map_err(of_archive)?;
    let is_due = unpacked.state.is_some_and(|state| state.recorded_at < unpacked.settled);
    if must_have_keys && is_due && unpacked.secrets.is_none() {
        unpacked
            .problems
            .push(ObjectFault::Missing.of(&format!("keys/{}/secrets-*", unpacked.log)));
    }
    note("verifying the archive");
    let backup = open_archive(folder.path(), &unpacked, trust).map_err(|error| {
        texts(&unpacked.problems).iter().for_each(|it| warn(it));
        match unpacked.problems.first() {
            Some(problem) if matches!(error, BackupError::NoState) => {
                of_archive(problem.clone().into())
            }
            Some(_) | None => of_unpacked(error),
        }
    })?;
    Ok((folder, unpacked, backup))
}

fn show(unpacked: &Unpacked, backup: &Backup, output: Output) -> Result<Exit, Failure> {
    let (report, problems) = (&backup.report, texts(&unpacked.problems));
    let mut rows = vec![
        ("audit log", report.verdict.name().to_owned()),
        ("log", origin(backup)),
        ("first record", unpacked.first_record.to_string()),
        ("records", report.records.to_string()),
        ("last record", time(report.last_us)),
        ("state", format!("signed, as of {}", time(backup.state.now()))),
        ("keys", unpacked.secrets.map_or("not read", |_| "signed").to_owned()),
    ];
    rows.extend(report.payloads.iter().flat_map(payload_rows));
    rows.extend(problems.iter().map(|problem| ("problem", problem.clone())));
    let mut not_checked = backup.not_checked();
    if report.payloads.as_ref().is_some_and(|it| it.damaged + it.not_included > 0) {
        not_checked.push(format!(
            "the payloads of the last upload, from record {} on, which may not have arrived yet",
            unpacked.settled
        ));
    }
    if unpacked.secrets.is_none() {
        not_checked.push("the day keys, without which no payload can be read".to_owned());
    }
    rows.extend(not_checked.iter().map(|line| ("not checked", line.clone())));
    let shown = json!({
        "audit_log": serde_json::from_str::<serde_json::Value>(&report.to_json()).ok(),
        "state_taken": time(backup.state.now()),
        "has_keys": unpacked.secrets.is_some(),
        "problems": problems,
        "not_checked": not_checked,
    });
    out::verdict(exit_of(&problems), out::object(output, &shown, &rows))
}

fn texts(problems: &[ObjectProblem]) -> Vec<String> {
    problems.iter().map(ToString::to_string).collect()
}

const fn exit_of(problems: &[String]) -> Exit {
    if problems.is_empty() { Exit::Done } else { Exit::Negative }
}

fn of_archive(error: ArchiveError) -> Failure {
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
    match report.exit_code(tollbook_audit::report::Strictness::Lenient) {
        3 => failure("TB-ARCHIVE-TAMPERED", Exit::Negative, ArchiveError::Store(message)),
        _ => of_archive(ArchiveError::Store(message)),
    }
}
