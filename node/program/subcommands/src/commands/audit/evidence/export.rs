//! `tollbook audit export`: writes a folder for an auditor. The records come from the audit log's
//! files, or over the admin API. A running node adds a census (each grant's record count) that
//! proves where the records end. The payloads come from that node, or from the files with a key.

use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::{ArgGroup, Args};
use http::Method;
use tokio::time::Instant;

use tollbook_api::{CensusRequest, CensusTaken, ExportRequest};
use tollbook_archive::is_archive;
use tollbook_audit::dir::{self, ProveError, RecordToProve};
use tollbook_audit::partial::PartialSelection;
use tollbook_audit::report::Strictness;
use tollbook_control::dir::Dir;
use tollbook_control::payload_reader::DecryptingReader;
use tollbook_evidence::calls::{self, CallFilter, CallLog, CallsError};
use tollbook_evidence::package::{self, PackageError, PayloadTotals, Recipients};
use tollbook_evidence::recheck::RecheckSurvey;
use tollbook_report::{EvidenceQuery, ExportError, PAYLOADS_FILE, StagedExport};
use tollbook_verify::calls::search_failure;
use tollbook_verify::failure::CommandFailure;
use tollbook_verify::folder::OpenedLog;
use tollbook_verify::report::{EvidenceFilterArgs, check_export_period};
use tollbook_verify::{progress, report};

use super::download::DownloadedLog;
use crate::client::{AdminClient, ClientError};
use crate::commands::audit::BackupKeyArgs;
use crate::commands::audit::proof::failure;
use crate::commands::{Exit, Failure, NodeArgs, note, out, warn};

/// How long to wait for a checkpoint that covers the census. A node signs once a second.
const SIGNED_WITHIN: Duration = Duration::from_secs(10);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Payloads between two reports of progress.
const PROGRESS_EVERY: u64 = 10_000;

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("readers").multiple(true).requires("payloads")))]
#[command(override_usage = "tollbook audit export [OPTIONS] [DIR] <OUT_DIR>")]
pub(in crate::commands) struct Export {
    /// Data directory, backup or downloaded archive. Omit it to download the audit log from a node
    #[arg(value_name = "DIR")]
    first: PathBuf,
    #[command(flatten)]
    of: EvidenceFilterArgs,
    /// Folder to create
    #[arg(value_name = "OUT_DIR")]
    second: Option<PathBuf>,
    /// Export the records of all time, although the report is only for `--since` and `--until`
    #[arg(long, conflicts_with_all = ["grant", "user"])]
    whole_log: bool,
    /// Add the calls' arguments and results, encrypted with age. Needs a recipient, and either a
    /// running node and the role `auditor`, or a backup or an archive and its key
    #[arg(long, requires = "readers")]
    payloads: bool,
    /// Public age key (`age1…`) that can decrypt the payloads; repeatable
    #[arg(long, group = "readers", value_name = "KEY")]
    recipient: Vec<String>,
    /// File with one public age key on each line; repeatable
    #[arg(long, group = "readers", value_name = "FILE")]
    recipients_file: Vec<PathBuf>,
    #[command(flatten)]
    key: BackupKeyArgs,
    /// URL of the admin listener of a node of this audit log [default: the node in DIR]
    #[arg(long, value_name = "URL")]
    addr: Option<String>,
    /// File with an admin token or a role token [env: `TOLLBOOK_TOKEN_FILE`]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// PEM file of the CA that issued the certificate at --addr [env: `TOLLBOOK_CA_FILE`]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Send the token to another machine without TLS [env: `TOLLBOOK_ALLOW_PLAIN_HTTP`]
    #[arg(long)]
    allow_plain_http: bool,
}

impl Export {
    /// The folder to read, unless the log is downloaded, and the folder to create.
    fn folders(&self) -> (Option<&Path>, &Path) {
        match &self.second {
            Some(out) => (Some(self.first.as_path()), out),
            None => (None, &self.first),
        }
    }

    /// With DIR and without `--addr`, connects only to a node that is running in DIR. A copy or a
    /// backup may name an address that another process now owns.
    fn client(&self) -> Result<AdminClient, Failure> {
        let mut dir = None;
        if let (Some(log), None) = (self.folders().0, &self.addr) {
            let root = if dir::log_dir(log) == log { log.parent() } else { None };
            let root = Path::new(".").join(root.unwrap_or(log));
            if Dir::at(&root).run()?.is_none() {
                let dir = log.display().to_string();
                return Err(ClientError::NotRunning { dir }.into());
            }
            dir = Some(root);
        }
        // Read the variable here. Otherwise the directory's admin token, which cannot read
        // payloads, would take precedence.
        let of_variable = std::env::var_os("TOLLBOOK_TOKEN_FILE").filter(|path| !path.is_empty());
        let of_variable = of_variable.map(PathBuf::from);
        let node = NodeArgs {
            dir,
            addr: self.addr.clone(),
            token_file: self.token_file.clone().or(of_variable),
            ca_file: self.ca_file.clone(),
            allow_plain_http: self.allow_plain_http,
            team: None,
        };
        node.client()
    }
}

/// Where the records of an export come from.
enum ExportSource {
    Files(OpenedLog),
    Node(Box<DownloadedLog>),
}

impl ExportSource {
    fn open(args: &Export, wanted: &EvidenceQuery) -> Result<Self, Failure> {
        let (dir, out) = args.folders();
        if let Some(dir) = dir {
            return Ok(Self::Files(args.of.log.open(dir)?));
        }
        let request = ExportRequest {
            grant: args.of.grant.clone(),
            user: args.of.user.clone(),
            since: wanted.from.map(|time| time.0),
            until: wanted.until.map(|time| time.0),
        };
        let log = DownloadedLog::new(args.client()?, &request, out)?;
        Ok(Self::Node(Box::new(log)))
    }

    fn path(&self) -> &Path {
        match self {
            Self::Files(folder) => folder.path(),
            Self::Node(log) => log.path(),
        }
    }

    /// Whether the files now have this record, under a checkpoint.
    fn reach(&self, index: u64) -> Result<bool, Failure> {
        match self {
            Self::Files(folder) => match dir::prove(folder.path(), &RecordToProve::Index(index)) {
                Ok(_) => Ok(true),
                Err(ProveError::Unknown | ProveError::Checkpoint) => Ok(false),
                Err(error) => Err(failure(Exit::Failed, error)),
            },
            Self::Node(log) => log.reach(index),
        }
    }
}

pub(in crate::commands) fn export(args: &Export) -> Result<Exit, Failure> {
    let (wanted, mut options) = args.of.read()?;
    check_export_period(&wanted, args.whole_log)?;
    if args.key.is_given() && (!args.payloads || args.second.is_none()) {
        let text =
            "--seal-key and --recovery-key need --payloads, and a backup or an archive as DIR";
        return Err(CommandFailure::usage(text).into());
    }
    if args.payloads
        && !args.key.is_given()
        && args.addr.is_none()
        && args.folders().0.is_some_and(is_archive)
    {
        return Err(CommandFailure::usage("an archive's payloads need --recovery-key").into());
    }
    // A wrong key or a stopped node is reported before any file is copied.
    let recipients =
        args.payloads.then(|| Recipients::read(&args.recipient, &args.recipients_file));
    let recipients = recipients.transpose().map_err(|error| failure(Exit::Usage, error))?;
    let client = (args.payloads && !args.key.is_given()).then(|| args.client()).transpose()?;
    let source = ExportSource::open(args, &wanted)?;
    // A download has the keys of the node that this command has authenticated.
    options.needs_own_trust &= matches!(source, ExportSource::Files(_));
    let reader = args.key.evidence_reader(source.path())?;
    let mut survey = RecheckSurvey::default();
    progress::step("copying the records");
    let mut no_census = None;
    let mut census = |selection: &PartialSelection| {
        no_census = take_census(args, &source, selection).err();
    };
    let staged = tollbook_report::stage_export(
        source.path(),
        args.folders().1,
        &wanted,
        &options,
        &mut census,
        &mut survey,
    );
    let mut staged = staged.map_err(not_exported)?;
    let payloads = match (&recipients, client, reader) {
        (Some(recipients), Some(client), _) => {
            add_payloads(&mut staged, recipients, |filter, take| {
                client.post_lines(&["audit", "payloads"], filter, take)
            })?
        }
        (Some(recipients), None, Some(mut reader)) => {
            add_payloads(&mut staged, recipients, |filter, take| {
                read_payloads(source.path(), filter, &mut reader, take)
            })?
        }
        (None, ..) | (_, None, None) => PayloadTotals::default(),
    };
    let mut verdict = report::add_recheck(&mut staged, survey, &options);
    let advice = "the export lacks payloads that should exist; export from another node or backup";
    verdict.unchecked_times(payloads.lost(), "payloads that could not be read", advice);
    let made = staged.finish().map_err(not_exported)?;
    if let Some(text) = made.note() {
        note(text);
    }
    let report = made.verification();
    let is_unproven = report.partial.iter().any(|of| of.unproven_ends() > 0);
    if let Some(why) = no_census
        && is_unproven
    {
        warn(&format!(
            "the export cannot prove that the newest records are included, because no running \
             node signed their count: {why}"
        ));
    }
    out::verdict(&verdict, report::print_export(&made, &verdict).map_err(Failure::from))
}

/// Asks the node to record the selected grants' counts, and waits for a checkpoint that covers
/// them.
fn take_census(
    args: &Export,
    source: &ExportSource,
    selection: &PartialSelection,
) -> Result<(), Failure> {
    let grants = selection.grants.iter().cloned().collect();
    let path = ["audit", "census"];
    let taken: CensusTaken = args.client()?.send(Method::POST, &path, &CensusRequest { grants })?;
    let Some(last) = taken.records.last() else {
        return Ok(());
    };
    let deadline = Instant::now() + SIGNED_WITHIN;
    while !source.reach(*last)? {
        if Instant::now() >= deadline {
            return Err(failure(Exit::Failed, ProveError::Unknown));
        }
        thread::sleep(ASK_AGAIN_AFTER);
    }
    Ok(())
}

/// Why fetching and encrypting payloads stopped.
#[derive(Debug, thiserror::Error)]
enum PayloadExportError {
    #[error(transparent)]
    Node(#[from] ClientError),
    #[error(transparent)]
    Files(#[from] CallsError),
    #[error(transparent)]
    Package(#[from] PackageError),
}

/// Takes one line of `POST /api/v1/audit/payloads`.
type TakePayload<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), PayloadExportError>;

/// Gives the lines that a node would send, from the files of a backup or an unpacked archive.
fn read_payloads(
    dir: &Path,
    filter: &CallFilter,
    reader: &mut DecryptingReader,
    take: TakePayload<'_>,
) -> Result<(), PayloadExportError> {
    let mut failed = None;
    let read = calls::payloads(&mut CallLog::open(dir, None)?, filter, reader, &mut |line| {
        let Some(line) = line else { return Ok(()) };
        failed = take(&serde_json::to_vec(&line)?).err();
        failed.as_ref().map_or(Ok(()), |_| Err(io::ErrorKind::Other.into()))
    });
    failed.map_or_else(|| Ok(read?), Err)
}

fn add_payloads(
    staged: &mut StagedExport,
    recipients: &Recipients,
    fetch: impl FnOnce(&CallFilter, TakePayload<'_>) -> Result<(), PayloadExportError>,
) -> Result<PayloadTotals, Failure> {
    let mut lines = 0_u64;
    let totals = package::attach_payloads(staged, recipients, |sink| {
        fetch(&sink.filter().clone(), &mut |line| {
            lines += 1;
            if lines.is_multiple_of(PROGRESS_EVERY) {
                progress::step(&format!("encrypting payloads: {lines}"));
            }
            sink.line(line).map_err(PayloadExportError::Package)
        })
    });
    let totals = totals.map_err(|stopped| match stopped {
        PayloadExportError::Node(error) => error.into(),
        PayloadExportError::Files(error) => search_failure(error).into(),
        PayloadExportError::Package(error) => failure(Exit::Failed, error),
    })?;
    let s = if totals.included == 1 { "" } else { "s" };
    let included = totals.included;
    note(&format!("encrypted {included} payload{s} into {PAYLOADS_FILE}"));
    if !totals.unavailable.is_empty() {
        let reasons = totals.unavailable.iter();
        let reasons: Vec<String> = reasons.map(|(why, n)| format!("{n} {why}")).collect();
        warn(&format!(
            "some payloads are not available, and the file says so: {}",
            reasons.join(", ")
        ));
    } else if included == 0 {
        warn("none of these calls has a captured payload; see `tollbook audit capture`");
    }
    Ok(totals)
}

fn not_exported(error: ExportError) -> Failure {
    let exit = match &error {
        ExportError::NotVerified(report) => Exit::from(&report.assess(Strictness::Lenient)),
        ExportError::Ambiguous(_) => Exit::Usage,
        ExportError::Reused { .. } | ExportError::Unknown { .. } => Exit::NotFound,
        ExportError::Inside
        | ExportError::Io { .. }
        | ExportError::NotEmpty { .. }
        | ExportError::Partial => Exit::Failed,
    };
    failure(exit, error)
}
