//! `tollbook audit report`, `export` and `attach`: the book for people, and for other machines.

use std::io;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use url::Url;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::evidence::{self, EvidenceQuery, Format};
use tollbook_audit::report::Strictness;

use super::proof::failure;
use super::{exit_of, witness};
use crate::commands::{Exit, Failure, note, out};

/// Who did what, with the verdict on the log on top. Exit codes are those of `audit verify`.
#[derive(Args, Debug)]
#[command(
    after_help = "Example:\n  tollbook audit report /var/lib/tollbook --grant ci-bot --from \
                        2026-04-01 --to 2026-06-30 --format html > report.html"
)]
pub(in crate::commands) struct AuditReportArgs {
    #[command(flatten)]
    of: EvidenceFilterArgs,
    /// How it is written
    #[arg(long, value_enum, default_value = "text", value_name = "FORM")]
    format: EvidenceFormat,
}

/// Makes a folder with the log, the report, and how to verify them elsewhere.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  tollbook audit export /var/lib/tollbook ./evidence")]
pub(in crate::commands) struct Export {
    #[command(flatten)]
    of: EvidenceFilterArgs,
    /// The new folder
    #[arg(value_name = "OUT")]
    out: PathBuf,
}

/// Puts what a witness signed beside the log's own signatures. A witness with an address is asked
/// for it.
#[derive(Args, Debug)]
#[command(
    after_help = "Example:\n  tollbook audit attach /var/lib/tollbook https://witness.example \
                        --trust with-witness.policy"
)]
pub(in crate::commands) struct Attach {
    /// A node's directory or its log/
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// What `tollbook-verify witness` printed, or a witness's http or https address
    #[arg(value_name = "NOTE|URL")]
    from: PathBuf,
    /// Names the witness; default: DIR/trust.policy
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
}

#[derive(Args, Debug)]
struct EvidenceFilterArgs {
    /// A node's directory or its log/; a copy will do
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Of one grant only, by its id or name
    #[arg(long, value_name = "G")]
    grant: Option<String>,
    /// Since how long ago, as `30d`, a date, or an instant, as `2026-04-01T12:00:00+02:00`
    #[arg(long, value_name = "T")]
    from: Option<String>,
    /// The same; a date counts to its end
    #[arg(long, value_name = "T")]
    to: Option<String>,
    /// Whose keys count; default: DIR/trust.policy
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// A signed checkpoint that you kept; the log must continue it
    #[arg(long, value_name = "NOTE")]
    known: Option<PathBuf>,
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
        let texts = [&self.grant, &self.from, &self.to].map(Option::as_deref);
        let [grant, from, to] = texts;
        let wanted = EvidenceQuery::new(grant, from, to);
        let wanted = wanted.map_err(|error| failure(Exit::Usage, error))?;
        let options = VerifyOptions {
            trust: self.trust.clone(),
            known: self.known.clone(),
            progress: dir::shown_on_terminal(),
            ..VerifyOptions::default()
        };
        Ok((wanted, options))
    }
}

pub(super) fn report(AuditReportArgs { of, format }: &AuditReportArgs) -> Result<Exit, Failure> {
    let (wanted, options) = of.read()?;
    let evidence = evidence::report(&of.dir, &wanted, &options);
    let format = match format {
        EvidenceFormat::Csv => Format::Csv,
        EvidenceFormat::Html => Format::Html,
        EvidenceFormat::Json => Format::Json,
        EvidenceFormat::Text => Format::Text,
    };
    let exit = exit_of(evidence.verification(), Strictness::Lenient);
    match evidence.write(format, &mut io::stdout().lock()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(Failure::Stdout(error)),
        Ok(()) | Err(_) => Ok(exit),
    }
}

pub(super) fn export(Export { of, out }: &Export) -> Result<Exit, Failure> {
    let (wanted, options) = of.read()?;
    let made = evidence::export(&of.dir, out, &wanted, &options);
    let made = made.map_err(|error| failure(Exit::Failed, error))?;
    let report = made.verification();
    out::text(&report.to_string())?;
    Ok(exit_of(report, Strictness::Lenient))
}

pub(super) fn attach(attach: &Attach) -> Result<Exit, Failure> {
    let trust = attach.trust.clone();
    let trust = trust.unwrap_or_else(|| dir::trust_beside(&attach.dir));
    let url = attach.from.to_str().and_then(|from| Url::parse(from).ok());
    let cosigned = match url.filter(|url| ["http", "https"].contains(&url.scheme())) {
        Some(url) => witness::ask(&attach.dir, &url).map_err(|error| failure(error.exit(), error)),
        None => dir::read_cosigned(&attach.from).map_err(|error| failure(Exit::Failed, error)),
    };
    let size = dir::attach(&attach.dir, &cosigned?, &trust)
        .map_err(|error| failure(Exit::Failed, error))?;
    note(&format!(
        "the checkpoint of {size} records has the witness's signature"
    ));
    Ok(Exit::Done)
}
