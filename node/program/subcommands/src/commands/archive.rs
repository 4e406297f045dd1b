//! `tollbook archive`: verifies, downloads and restores the archive. None of it needs a node.

mod drill;
mod source;
mod work_folder;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use tollbook_archive::{ArchiveError, FileKind, UnpackPurpose};
use tollbook_audit::payload::{add_payloads, require_uploaded_payloads};
use tollbook_audit::verdict::{Conclusion, Verdict};
use tollbook_base::clock::Clock;
use tollbook_base::times::time;
use tollbook_verify::trust::TrustArgs;

use self::drill::DrillArgs;
use self::source::{
    ArchiveSourceArgs, OpenedArchive, RestoreWishes, add_later_records, of_archive, texts,
    unrecorded,
};
use self::work_folder::{ResumableFolder, temporary_folder};
use super::backup::{
    NewClusterArgs, RestoreTrustArgs, announce, create_cluster, origin, payload_rows,
    restore_temporarily,
};
use super::{Exit, Failure, Output, note, out};

/// From this many segments on, a restore of the whole log takes minutes.
const MANY_SEGMENTS: usize = 100;
/// Even an idle cluster records a new point every 23 hours.
const IDLE_TIME_MAX: Duration = Duration::from_hours(24);
const STALE_ADVICE: &str = "check the uploads with `tollbook status`, and that no object was \
    deleted; or pass `--allow-stale` for an old copy or a cluster that has stopped";

#[derive(Debug, Subcommand)]
pub(super) enum ArchiveCommand {
    /// Verify the archive's audit log, rows, payloads and keys, and try a restore without a key
    ///
    /// Exits with 3 if an object that the audit log requires is missing, changed, overwritten or
    /// has a delete marker, or if a row cannot be restored. Exits with 4 if its keys cannot be
    /// read, or its last record is over a day old. Needs room for the whole log in `TMPDIR`.
    #[command(after_help = "Example:\n  \
        tollbook archive verify --config /etc/tollbook/tollbook.toml --trust trust.policy")]
    Verify {
        #[command(flatten)]
        source: ArchiveSourceArgs,
        #[command(flatten)]
        settings: ArchiveConfigArgs,
        #[command(flatten)]
        trust: TrustArgs,
        /// Do not require the keys, as for a copy that leaves them out on purpose
        #[arg(long)]
        no_keys: bool,
        /// Do not require recent records, as for an old copy or a cluster that has stopped
        #[arg(long)]
        allow_stale: bool,
    },
    /// Copy the archive into a folder, or update such a copy
    ///
    /// The copy has the first version of each object. `tollbook-verify` and the `audit` commands
    /// read it. By default, it has the keys only if `archive.keys_url` is set. They come with
    /// server URLs and user profiles, which are not encrypted.
    #[command(after_help = "Example:\n  \
        tollbook archive download evidence --config /etc/tollbook/tollbook.toml --no-keys")]
    Download {
        /// Folder to create or update
        #[arg(value_name = "FOLDER")]
        folder: PathBuf,
        #[command(flatten)]
        source: ArchiveSourceArgs,
        #[command(flatten)]
        settings: ArchiveConfigArgs,
        /// Also copy the keys that a folder archive has in its own folder
        #[arg(long, conflicts_with = "no_keys")]
        with_keys: bool,
        /// Leave the keys out although `archive.keys_url` is set, as for an auditor
        #[arg(long)]
        no_keys: bool,
    },
    /// Create a new cluster from the archive, after the loss of every node
    ///
    /// The new cluster starts with all calls locked. The command loads the rows of the last upload,
    /// applies the later changes that take access away, and lists each other one with a lock of its
    /// own. Without --recent or --accept-loss, it needs room for the whole log in `TMPDIR`. After
    /// an interruption, repeat it to resume. With --url, it needs --trust or --trust-included.
    #[command(after_help = "Example:\n  \
        tollbook archive restore --config tollbook.toml --dir gateway --grants keep --recent")]
    Restore {
        #[command(flatten)]
        source: ArchiveSourceArgs,
        #[command(flatten)]
        cluster: Box<NewClusterArgs>,
        /// Verify only the newest rows and the records after them, however old the audit log is
        #[arg(long)]
        recent: bool,
        #[command(flatten)]
        trust: RestoreTrustArgs,
    },
    /// Test a restore without affecting the archive or the cluster
    ///
    /// Restores into a temporary node that uploads, starts and sends nothing. Then verifies the
    /// whole archive, rechecks its calls, and prints the times and the data at risk. Exits with 3
    /// if an object is damaged or a call violates its policy, and with 4 if credentials or calls
    /// cannot be checked.
    #[command(after_help = "Example:\n  \
        tollbook archive drill --config tollbook.toml --trust trust.policy --recovery-key key")]
    Drill(DrillArgs),
}

#[derive(Args, Debug)]
pub(super) struct ArchiveConfigArgs {
    /// Configuration file with the `[archive]` settings; `TOLLBOOK_ARCHIVE_…` variables override it
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CONFIG")]
    config: Option<PathBuf>,
}

pub(super) fn run(command: ArchiveCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        ArchiveCommand::Verify { source, settings, trust, no_keys, allow_stale } => {
            let archive = source.open(settings.config.as_deref(), trust.trust.clone())?;
            verify(&archive, &trust, no_keys, allow_stale, output)
        }
        ArchiveCommand::Download { folder, source, settings, with_keys, no_keys } => {
            let source = source.open(settings.config.as_deref(), None)?;
            let has_keys = with_keys || (source.has_keys_url && !no_keys);
            download(&source, &folder, has_keys, output)
        }
        ArchiveCommand::Restore { source, cluster, recent, trust } => {
            if source.has_url() {
                trust.require_choice()?;
            }
            let has_key = cluster.key()?.is_some();
            let wishes =
                RestoreWishes { is_recent: recent, has_key, accepts_loss: cluster.accept_loss };
            let source = source.open(cluster.config.as_deref(), trust.trust)?;
            restore(source, *cluster, wishes, output)
        }
        ArchiveCommand::Drill(args) => drill::run(args, output),
    }
}

fn download(
    source: &OpenedArchive,
    folder: &Path,
    has_keys: bool,
    output: Output,
) -> Result<Exit, Failure> {
    let refused = |why: &str| of_archive(ArchiveError::Store(why.to_owned()));
    let keys = if has_keys { source.keys.as_ref() } else { None };
    if has_keys && keys.is_none() {
        return Err(refused("cannot copy a bucket's keys without `archive.keys_url`; set it"));
    }
    // Keys that stay behind would be handed on, and no erasure would reach them.
    if !has_keys && folder.join("keys").exists() {
        return Err(refused(
            "cannot update this copy without keys, because it has the folder `keys`; pass \
             `--with-keys`, or download into a new folder",
        ));
    }
    let made = std::fs::create_dir_all(folder).map_err(ArchiveError::at(folder));
    let problems = made
        .and_then(|()| tollbook_archive::download(&source.archive, keys, folder, &mut announce));
    let problems = texts(&problems.map_err(of_archive)?);
    let name = folder.display().to_string();
    let shown = json!({"folder": name, "has_keys": has_keys, "problems": problems});
    let mut verdict = Verdict::after(1, "name an archive");
    add_problems(&mut verdict, &problems);
    let keys = match has_keys {
        true => "copied, with server URLs and user profiles",
        false => "left out; reading payloads and restoring credentials need `--with-keys`",
    };
    out::checked(output, &verdict, &shown, &[("folder", name), ("keys", keys.to_owned())])
}

fn restore(
    mut source: OpenedArchive,
    cluster: NewClusterArgs,
    wishes: RestoreWishes,
    output: Output,
) -> Result<Exit, Failure> {
    if !wishes.is_recent
        && !wishes.accepts_loss
        && source.archive.files(FileKind::Segment).is_ok_and(|it| it.len() > MANY_SEGMENTS)
    {
        note("reading the whole audit log; with --recent, a restore reads only its end");
    }
    let folder = ResumableFolder::open(source.archive.log())?;
    source.archive = source.archive.cached_in(folder.path());
    let read = source.read_to_restore(&folder.unpacked(), wishes);
    let restored =
        read.and_then(|(backup, replayed)| create_cluster(&backup, cluster, replayed, output));
    // After a finding, the next attempt must see what the archive has by then.
    folder.close(restored.as_ref().is_err_and(|failure| failure.exit() != Exit::Negative));
    restored?;
    note(&format!(
        "the old audit log stays in the archive; erasures in the new cluster do not reach its keys \
         under `keys/{}/`",
        source.archive.log()
    ));
    Ok(Exit::Done)
}

fn verify(
    archive: &OpenedArchive,
    trust: &TrustArgs,
    skips_keys: bool,
    allows_stale: bool,
    output: Output,
) -> Result<Exit, Failure> {
    // Reading a large archive takes hours, which must not count for its age.
    let began = Clock::default().wall();
    let outdated = archive.outdated()?;
    let folder = temporary_folder()?;
    let files = folder.path().join("unpacked");
    let (unpacked, mut backup) = archive.read(&files, UnpackPurpose::Verify)?;
    trust.qualify(&mut backup.report);
    // Unpacking has found the damaged payloads, apart from those that may still be uploaded.
    add_payloads(&files, &mut backup.report);
    require_uploaded_payloads(&mut backup.report);
    let mut verdict = backup.assess();
    let taken = time(backup.state.now());
    add_later_records(&files, &unpacked, &mut backup)?;
    announce("restoring the rows into a temporary node");
    let restored = restore_temporarily(&backup, None, &folder.path().join("node"))?;
    let mut problems = texts(&unpacked.problems);
    problems.extend(restored.refused.iter().map(|what| format!("cannot restore {what}")));
    let report = &backup.report;
    let mut rows = vec![
        ("audit log", report.verdict.name().to_owned()),
        ("log", origin(&backup)),
        ("first record", unpacked.first_record.to_string()),
        ("records", report.records.to_string()),
        ("last record", time(report.last_us)),
        ("state", format!("signed, as of {taken}")),
        ("keys", unpacked.secrets.map_or("not read", |_| "signed").to_owned()),
    ];
    rows.extend(report.payloads.iter().flat_map(payload_rows));
    add_problems(&mut verdict, &problems);
    if let Some(outdated) = outdated {
        verdict.unchecked("the audit log that continues this one", outdated);
    }
    let mut not_checked = backup.not_checked();
    let later = format!("whether the cluster has records after {}", time(report.last_us));
    let age = Duration::from_micros(began.0.saturating_sub(report.last_us.0));
    if age <= IDLE_TIME_MAX.saturating_add(archive.interval) {
        not_checked.push(format!("the archive cannot show {later}"));
    } else if allows_stale {
        verdict.excluded(format!("{later}, because of `--allow-stale`"));
    } else {
        verdict.unchecked(format!("{later}, which is over a day ago"), STALE_ADVICE);
    }
    if report.payloads.as_ref().is_some_and(|it| it.damaged + it.not_included > 0) {
        not_checked.push(format!(
            "the payloads of the last upload, from record {} on, which may not have arrived yet",
            unpacked.settled
        ));
    }
    if unpacked.secrets.is_none() {
        let keys = "the keys, without which no payload or credential can be restored";
        if skips_keys {
            verdict.excluded(format!("{keys}, because of `--no-keys`"));
        } else {
            let advice = "name the archive with `--config`, and check `archive.keys_url`; or pass \
                          `--no-keys` for a copy of the records alone";
            verdict.unchecked(keys, advice);
        }
    }
    not_checked.extend(unpacked.unrecorded.iter().map(|key| unrecorded(key)));
    not_checked.push(
        "credentials, known values, marks and day keys were not restored, which needs a key; run \
         `tollbook archive drill`"
            .to_owned(),
    );
    rows.extend(not_checked.iter().map(|line| ("note", line.clone())));
    not_checked.extend(verdict.parts(Conclusion::Incomplete).map(String::from));
    let shown = json!({
        "audit_log": serde_json::from_str::<serde_json::Value>(&report.to_json()).ok(),
        "state_taken": taken,
        "has_keys": unpacked.secrets.is_some(),
        "problems": problems,
        "not_checked": not_checked,
    });
    out::checked(output, &verdict, &shown, &rows)
}

fn add_problems(verdict: &mut Verdict, problems: &[String]) {
    for problem in problems {
        verdict.failed(problem, "keep the archive as it is, and create a backup from a node now");
    }
}
