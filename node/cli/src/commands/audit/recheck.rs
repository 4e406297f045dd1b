//! `tollbook audit recheck`: checks offline that the gateway enforced its policies.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;

use clap::Args;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_evidence::package::read_identities;
use tollbook_evidence::recheck::{self, RecheckEvent, Violation};

use super::proof::failure;
use crate::commands::{Exit, Failure, Output, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct RecheckArgs {
    /// Folder that `tollbook audit export` wrote
    #[arg(value_name = "EXPORT")]
    export: PathBuf,
    /// File with the age key that decrypts the export's payloads
    #[arg(short, long, value_name = "AGE_KEY_FILE")]
    identity: Option<PathBuf>,
    /// Trust file with the accepted signing keys. Use your own copy: the default proves nothing to
    /// an outsider [default: EXPORT/trust.policy]
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// Signed checkpoint that you saved earlier; the audit log must extend it
    #[arg(long, value_name = "CHECKPOINT")]
    known: Option<PathBuf>,
}

pub(super) fn run(args: RecheckArgs, output: Output) -> Result<Exit, Failure> {
    let identities = args.identity.as_deref().map(read_identities).transpose();
    let identities = identities.map_err(|error| failure(Exit::Inconclusive, error))?;
    let options = VerifyOptions {
        trust: args.trust,
        known: args.known,
        progress: dir::terminal_progress_bar(),
        ..VerifyOptions::default()
    };
    // Violations are printed as they are found, since there can be more than fit in memory.
    let (mut printed, mut count) = (Ok(()), 0_u64);
    let checked =
        recheck::recheck(
            &args.export,
            &options,
            identities.as_ref(),
            &mut |event| match event {
                RecheckEvent::Progress(percent) => progress(&format!("checking calls: {percent}%")),
                RecheckEvent::Violation(violation) if printed.is_ok() => {
                    progress("");
                    printed = print(violation, output, count == 0);
                    count += 1;
                }
                RecheckEvent::Violation(_) => {}
            },
        );
    progress("");
    let report = checked.map_err(|error| failure(Exit::Inconclusive, error))?;
    let printed = printed.and_then(|()| match output {
        Output::Table => out::text(&report.to_string()),
        Output::Jsonl => out::json(&report.to_json()),
        Output::Json => {
            let summary = out::json_line(&report.to_json())?;
            let start = if count == 0 { JSON_START } else { "" };
            out::text(&format!(
                "{start}],{}",
                summary.strip_prefix('{').unwrap_or(&summary)
            ))
        }
    });
    let exit = match report.exit_code() {
        0 => Exit::Done,
        3 => Exit::Negative,
        _ => Exit::Inconclusive,
    };
    out::verdict(exit, printed)
}

const JSON_START: &str = "{\"violations\":[";

fn print(violation: &Violation, output: Output, is_first: bool) -> Result<(), Failure> {
    match output {
        Output::Table => out::line(&violation.to_string()),
        Output::Jsonl => out::json(violation),
        Output::Json => {
            out::text(if is_first { JSON_START } else { "," })?;
            out::json(violation)
        }
    }
}

/// Replaces the terminal's last line, and leaves the cursor at its start.
fn progress(text: &str) {
    if io::stderr().is_terminal() {
        drop(write!(io::stderr(), "\r{text:<24}\r"));
    }
}
