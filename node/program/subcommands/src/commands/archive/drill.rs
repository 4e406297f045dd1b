//! `tollbook archive drill`: restores into a temporary node, verifies and rechecks. The node has no
//! listener and none of the production settings, so it uploads, starts and sends nothing.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::Instant;

use tollbook_archive::UnpackPurpose;
use tollbook_audit::verdict::{Conclusion, Verdict};
use tollbook_base::clock::Clock;
use tollbook_base::times::time;
use tollbook_daemon::offline::replay::MissingChange;
use tollbook_evidence::recheck::{self, RecheckEvent, RecheckReport};
use tollbook_verify::progress;
use tollbook_verify::trust::TrustArgs;

use super::source::{ArchiveSourceArgs, OpenedArchive, RestoreWishes, texts};
use super::work_folder::temporary_folder;
use super::{ArchiveConfigArgs, add_problems};
use crate::commands::audit::BackupKeyArgs;
use crate::commands::backup::{origin, restore_temporarily};
use crate::commands::replayed::missing_rows;
use crate::commands::run::failure;
use crate::commands::{Exit, Failure, Output, note, out};

/// Further violations are only counted.
const VIOLATIONS_NAMED_MAX: usize = 20;

#[derive(Args, Debug)]
pub(in crate::commands) struct DrillArgs {
    #[command(flatten)]
    source: ArchiveSourceArgs,
    #[command(flatten)]
    settings: ArchiveConfigArgs,
    #[command(flatten)]
    key: BackupKeyArgs,
    #[command(flatten)]
    trust: TrustArgs,
}

#[derive(Serialize)]
struct DrillResult {
    log: String,
    restore_seconds: f64,
    verify_seconds: f64,
    recheck_seconds: f64,
    records: u64,
    confirmed_calls: u64,
    violating_calls: u64,
    unchecked_calls: u64,
    at_risk: DataAtRisk,
    problems: Vec<String>,
    not_checked: Vec<String>,
}

/// What the loss of every node would have cost when the drill began.
#[derive(Serialize)]
struct DataAtRisk {
    /// The time of the last archived record. Anything later is lost.
    after: String,
    seconds: u64,
    missing_changes: Vec<MissingChange>,
    lost_credentials: Vec<String>,
    servers_without_definition: Vec<String>,
}

pub(super) fn run(args: DrillArgs, output: Output) -> Result<Exit, Failure> {
    let began = Instant::now();
    let archive = args.source.open(args.settings.config.as_deref(), args.trust.trust.clone())?;
    note("step 1 of 3: restoring into a temporary node");
    let mut problems = Vec::new();
    let at_risk = restore(&archive, &args.key, &mut problems)?;
    let restored = began.elapsed();

    note("step 2 of 3: verifying the whole archive");
    let folder = temporary_folder()?;
    let (unpacked, backup) = archive.read(folder.path(), UnpackPurpose::Verify)?;
    let verified = began.elapsed();

    note("step 3 of 3: rechecking the calls");
    problems.extend(texts(&unpacked.problems));
    let recheck = recheck_calls(folder.path(), &args.key, &args.trust, &mut problems)?;
    let totals = recheck.totals.clone().unwrap_or_default();
    let mut verdict = Verdict::after(backup.signed(), "wait for the first upload");
    add_problems(&mut verdict, &problems);
    if !args.key.is_given() {
        let what = "the credentials and the calls' arguments";
        verdict.unchecked(what, "pass the recovery key with `--recovery-key FILE`");
    }
    let advice = "check `archive.keys_url`, and that the key is this cluster's current one";
    let lost = at_risk.lost_credentials.len() + at_risk.servers_without_definition.len();
    verdict.unchecked_times(
        lost,
        "credentials and server definitions that were not restored",
        advice,
    );
    verdict.join(recheck.assess_archive());
    let mut notes = backup.not_checked();
    notes.extend(totals.reasons.iter().map(|(reason, of)| {
        format!("calls not checked in full: {}, because {}", of.calls, reason.explanation())
    }));
    let unchecked = verdict.parts(Conclusion::Incomplete).map(String::from);
    let not_checked = notes.iter().cloned().chain(unchecked).collect();
    let tenths = |time: Duration| (time.as_secs_f64() * 10.0).round() / 10.0;
    let result = DrillResult {
        log: origin(&backup),
        restore_seconds: tenths(restored),
        verify_seconds: tenths(verified.saturating_sub(restored)),
        recheck_seconds: tenths(began.elapsed().saturating_sub(verified)),
        records: backup.report.records,
        confirmed_calls: totals.confirmed,
        violating_calls: totals.violating,
        unchecked_calls: totals.unchecked,
        at_risk,
        problems,
        not_checked,
    };
    out::checked(output, &verdict, &result, &rows(&result, &notes))
}

/// Restores as `archive restore --recent` does.
fn restore(
    archive: &OpenedArchive,
    key: &BackupKeyArgs,
    problems: &mut Vec<String>,
) -> Result<DataAtRisk, Failure> {
    let key = key.key()?;
    let now = Clock::default().wall();
    let folder = temporary_folder()?;
    let wishes = RestoreWishes { is_recent: true, has_key: key.is_some(), accepts_loss: false };
    let (backup, replayed) = archive.read_to_restore(&folder.path().join("unpacked"), wishes)?;
    let restored = restore_temporarily(&backup, key.as_ref(), &folder.path().join("node"))?;
    problems.extend(restored.refused.iter().map(|what| format!("cannot restore {what}")));
    let servers = backup.state.servers.without_definition();
    Ok(DataAtRisk {
        after: time(backup.report.last_us),
        seconds: now.0.saturating_sub(backup.report.last_us.0) / 1_000_000,
        missing_changes: replayed.missing,
        lost_credentials: restored.lost,
        servers_without_definition: servers.map(|server| server.name.clone()).collect(),
    })
}

/// Adds the first violations to `problems`.
fn recheck_calls(
    folder: &Path,
    key: &BackupKeyArgs,
    trust: &TrustArgs,
    problems: &mut Vec<String>,
) -> Result<RecheckReport, Failure> {
    let options = trust.options();
    let most = problems.len() + VIOLATIONS_NAMED_MAX;
    let mut tell = |event: RecheckEvent<'_>| match event {
        RecheckEvent::Violation(found) if problems.len() < most => problems.push(found.to_string()),
        RecheckEvent::Progress(percent) => progress::part("checking calls", percent, 100),
        RecheckEvent::Violation(_) | RecheckEvent::Finding(_) => {}
    };
    let report = match key.evidence_reader(folder)? {
        Some(mut reader) => recheck::recheck_backup(folder, &options, &mut reader, &mut tell),
        None => recheck::recheck(folder, &options, None, &mut tell),
    };
    report.map_err(|error| failure("TB-ARCHIVE", Exit::Inconclusive, error))
}

fn rows(result: &DrillResult, notes: &[String]) -> Vec<(&'static str, String)> {
    let DrillResult { confirmed_calls, violating_calls, unchecked_calls, at_risk, .. } = result;
    let calls = format!(
        "{confirmed_calls} confirmed, {violating_calls} with violations, {unchecked_calls} not \
         checked"
    );
    let after = &at_risk.after;
    let seconds = at_risk.seconds;
    let mut rows = vec![
        ("log", result.log.clone()),
        ("restore", format!("{:.1} s", result.restore_seconds)),
        ("verify", format!("{:.1} s for {} records", result.verify_seconds, result.records)),
        ("recheck", format!("{:.1} s; calls: {calls}", result.recheck_seconds)),
        ("at risk", format!("anything after {after}, which was {seconds} s before the drill")),
    ];
    rows.extend(missing_rows(&at_risk.missing_changes));
    let mut add = |label, texts: &[String]| rows.extend(texts.iter().map(|it| (label, it.clone())));
    add("lost credential", &at_risk.lost_credentials);
    add("lost definition", &at_risk.servers_without_definition);
    add("note", notes);
    rows
}
