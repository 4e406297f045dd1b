//! `tollbook audit report`, `export` and `attach`: readable reports, evidence folders and witness
//! signatures.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use url::Url;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_report::{EvidenceQuery, Format};
use tollbook_verify::folder::LogChoiceArgs;
use tollbook_verify::report::{self, ReportChoices};
use tollbook_verify::trust::TrustArgs;

use super::proof::failure;
use super::witness;
use crate::commands::{Exit, Failure, note};

mod download;
mod export;

pub(super) use self::export::{Export, export};

#[derive(Args, Debug)]
pub(in crate::commands) struct AuditReportArgs {
    /// Data directory, backup, export or downloaded archive
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    of: EvidenceFilterArgs,
    /// List only the calls with this answer: `ran`, `did_not_run` or `may_have_run`
    #[arg(long)]
    execution: Option<String>,
    /// Report format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    format: EvidenceFormat,
    /// File with the age key that decrypts an export's payloads, for the report's recheck
    #[arg(short, long, value_name = "AGE_KEY_FILE")]
    identity: Option<PathBuf>,
    /// Leave the recheck of the calls out of the report, and out of its exit code
    #[arg(long, conflicts_with = "identity")]
    no_recheck: bool,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct Attach {
    /// Data directory, or its log/ folder
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// File with the output of `tollbook-verify witness`, or the URL of a witness to ask
    #[arg(value_name = "CHECKPOINT|URL")]
    from: PathBuf,
    /// Trust file that lists the witness [default: DIR/trust.policy]
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
}

#[derive(Args, Debug)]
struct EvidenceFilterArgs {
    /// Only this grant, by name or ID
    #[arg(long, value_name = "GRANT")]
    grant: Option<String>,
    /// Only the grants of this user, by ID or by a present or former name
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Start of the period, such as `30d`, `2026-04-01` or `2026-04-01T12:00:00+02:00`
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// End of the period; a date includes the whole day
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    #[command(flatten)]
    trust: TrustArgs,
    /// Signed checkpoint that you saved earlier; the audit log must extend it
    #[arg(long, value_name = "CHECKPOINT")]
    known: Option<PathBuf>,
    #[command(flatten)]
    log: LogChoiceArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EvidenceFormat {
    Csv,
    Html,
    Json,
    Text,
}

impl EvidenceFilterArgs {
    fn read(&self) -> Result<(EvidenceQuery, VerifyOptions), Failure> {
        let texts = [&self.grant, &self.since, &self.until].map(Option::as_deref);
        let [grant, since, until] = texts;
        let wanted = EvidenceQuery::new(grant, since, until);
        let wanted = wanted.map_err(|error| failure(Exit::Usage, error))?;
        let options = VerifyOptions { known: self.known.clone(), ..self.trust.options() };
        Ok((wanted.of_user(self.user.as_deref()), options))
    }
}

pub(super) fn report(args: &AuditReportArgs) -> Result<Exit, Failure> {
    let (wanted, options) = args.of.read()?;
    let wanted = wanted.of_execution(args.execution.as_deref());
    let wanted = wanted.map_err(|error| failure(Exit::Usage, error))?;
    let format = match args.format {
        EvidenceFormat::Csv => Format::Csv,
        EvidenceFormat::Html => Format::Html,
        EvidenceFormat::Json => Format::Json,
        EvidenceFormat::Text => Format::Text,
    };
    let identity = args.identity.clone();
    let choices =
        ReportChoices { wanted, options, format, identity, skips_recheck: args.no_recheck };
    Ok(report::run(&args.of.log.open(&args.dir)?, &choices)?)
}

pub(super) fn attach(attach: &Attach) -> Result<Exit, Failure> {
    let trust = attach.trust.clone();
    let trust = trust.unwrap_or_else(|| dir::default_trust_path(&attach.dir));
    let url = attach.from.to_str().and_then(|from| Url::parse(from).ok());
    let cosigned = match url.filter(|url| ["http", "https"].contains(&url.scheme())) {
        Some(url) => witness::ask(&attach.dir, &url).map_err(|error| failure(error.exit(), error)),
        None => dir::read_cosigned(&attach.from).map_err(|error| failure(Exit::Failed, error)),
    };
    let size = dir::attach(&attach.dir, &cosigned?, &trust)
        .map_err(|error| failure(Exit::Failed, error))?;
    note(&format!("attached the witness's signature to the checkpoint at size {size}"));
    Ok(Exit::Done)
}
