//! `recheck`: checks offline that the gateway enforced its policies.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_evidence::calls::PayloadSource;
use tollbook_evidence::package::{Identities, read_identities};
use tollbook_evidence::recheck::{self, RecheckEvent, Violation};

use crate::failure::{CommandFailure, Exit};
use crate::folder::{LogChoiceArgs, OpenedLog};
use crate::out::{self, Output};

#[derive(Args, Debug)]
pub struct RecheckArgs {
    /// Export, backup, data directory or downloaded archive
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
    #[command(flatten)]
    log: LogChoiceArgs,
}

impl RecheckArgs {
    /// Opens the audit log that the arguments name.
    pub fn open(&self) -> Result<OpenedLog, CommandFailure> {
        self.log.open(&self.export)
    }
}

/// Reads the file of `--identity`, if one is given.
pub fn identities(file: Option<&Path>) -> Result<Option<Identities>, CommandFailure> {
    let identities = file.map(read_identities).transpose();
    identities.map_err(|error| CommandFailure::of_log(Exit::Inconclusive, error))
}

/// Rechecks the log in `folder`, and prints the result. `decrypted` has the payloads of a backup.
pub fn run(
    args: &RecheckArgs,
    folder: &OpenedLog,
    decrypted: Option<&mut (dyn PayloadSource + Send)>,
    output: Output,
) -> Result<Exit, CommandFailure> {
    let identities = identities(args.identity.as_deref())?;
    let options = VerifyOptions {
        trust: args.trust.clone(),
        known: args.known.clone(),
        progress: dir::terminal_progress_bar(),
        ..VerifyOptions::default()
    };
    // Violations are printed as they are found, since there can be more than fit in memory.
    let (mut printed, mut count) = (Ok(()), 0_u64);
    let mut tell = |event: RecheckEvent<'_>| match event {
        RecheckEvent::Progress(percent) => progress(&format!("checking calls: {percent}%")),
        RecheckEvent::Violation(violation) if printed.is_ok() => {
            progress("");
            printed = print(violation, output, count == 0);
            count += 1;
        }
        RecheckEvent::Violation(_) => {}
    };
    let checked = match decrypted {
        Some(source) => recheck::recheck_backup(folder.path(), &options, source, &mut tell),
        None => recheck::recheck(folder.path(), &options, identities.as_ref(), &mut tell),
    };
    progress("");
    let report = checked.map_err(|error| CommandFailure::of_log(Exit::Inconclusive, error))?;
    let printed = printed.and_then(|()| match output {
        Output::Table => out::text(&report.to_string()),
        Output::Jsonl => out::json(&report.to_json()),
        Output::Json => {
            let summary = out::json_line(&report.to_json())?;
            let start = if count == 0 { JSON_START } else { "" };
            out::text(&format!("{start}],{}", summary.strip_prefix('{').unwrap_or(&summary)))
        }
    });
    out::verdict(Exit::of_result(report.exit_code()), printed)
}

const JSON_START: &str = "{\"violations\":[";

fn print(violation: &Violation, output: Output, is_first: bool) -> Result<(), CommandFailure> {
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
