//! `recheck`: checks offline that the gateway enforced its policies.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_evidence::calls::PayloadSource;
use tollbook_evidence::package::{Identities, read_identities};
use tollbook_evidence::recheck::{self, AuditorPolicy, PayloadAccess, RecheckEvent, Violation};

use crate::failure::{CommandFailure, Exit};
use crate::folder::{LogChoiceArgs, OpenedLog};
use crate::out::{self, Output};
use crate::paper::{AuditorFiles, PaperArgs, progress};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("chosen").multiple(true).requires("against")
    .args(["facts", "servers", "tools", "since", "until", "format"]))]
pub struct RecheckArgs {
    #[command(flatten)]
    pub evidence: EvidenceArgs,
    /// Your own policy, against which to test the calls that ran
    #[arg(long, value_name = "POLICY")]
    against: Option<PathBuf>,
    /// JSON file with the groups, claims, sets and decisions that your policy needs
    #[arg(long, value_name = "FILE")]
    facts: Option<PathBuf>,
    #[command(flatten)]
    paper: PaperArgs,
}

/// An audit log, and how to verify and decrypt it.
#[derive(Args, Debug)]
pub struct EvidenceArgs {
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

impl EvidenceArgs {
    /// Opens the audit log that the arguments name.
    pub fn open(&self) -> Result<OpenedLog, CommandFailure> {
        self.log.open(&self.export)
    }

    pub(crate) fn identities(&self) -> Result<Option<Identities>, CommandFailure> {
        identities(self.identity.as_deref())
    }

    pub(crate) fn verify_options(&self) -> VerifyOptions {
        VerifyOptions {
            trust: self.trust.clone(),
            known: self.known.clone(),
            progress: dir::terminal_progress_bar(),
            ..VerifyOptions::default()
        }
    }
}

/// Reads the file of `--identity`, if one is given.
pub fn identities(file: Option<&Path>) -> Result<Option<Identities>, CommandFailure> {
    let identities = file.map(read_identities).transpose();
    identities.map_err(|error| CommandFailure::of_log(Exit::Inconclusive, error))
}

pub(crate) fn payload_access<'s>(
    identities: Option<&'s Identities>,
    decrypted: Option<&'s mut (dyn PayloadSource + Send + '_)>,
) -> PayloadAccess<'s> {
    match decrypted {
        Some(source) => PayloadAccess::Backup(source),
        None => PayloadAccess::Export(identities),
    }
}

/// Rechecks the log in `folder`, and prints the result. `decrypted` has the payloads of a backup.
pub fn run(
    args: &RecheckArgs,
    folder: &OpenedLog,
    decrypted: Option<&mut (dyn PayloadSource + Send)>,
    output: Output,
) -> Result<Exit, CommandFailure> {
    let (identities, options) = (args.evidence.identities()?, args.evidence.verify_options());
    if let Some(policy) = &args.against {
        let mut files = AuditorFiles::default();
        let mut rules = files.read(("policy", policy), None, |text| AuditorPolicy::new(&text))?;
        if let Some(facts) = &args.facts {
            files.read(("facts", facts), None, |text| rules.supply(&text))?;
        }
        let access = payload_access(identities.as_ref(), decrypted);
        return args.paper.run((folder.path(), &options, output), files, |population, tell| {
            recheck::recheck_against((folder.path(), &options), access, (&rules, population), tell)
        });
    }
    // Violations are printed as they are found, since there can be more than fit in memory.
    let (mut printed, mut count) = (Ok(()), 0_u64);
    let mut tell = |event: RecheckEvent<'_>| match event {
        RecheckEvent::Progress(percent) => progress(&format!("checking calls: {percent}%")),
        RecheckEvent::Violation(violation) if printed.is_ok() => {
            progress("");
            printed = print(violation, output, count == 0);
            count += 1;
        }
        RecheckEvent::Violation(_) | RecheckEvent::Finding(_) => {}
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
