//! `recheck`: checks offline that the gateway enforced its policies.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use tollbook_evidence::auditor_files::decode_whole;
use tollbook_evidence::recheck::{self, AuditorPolicy, RecheckEvent, Violation};

use crate::evidence::{EvidenceArgs, EvidenceLog, failure_of};
use crate::failure::{CommandFailure, Exit};
use crate::out::{self, Output};
use crate::paper::{AuditorFiles, PaperArgs, PaperRun};
use crate::progress;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("chosen").multiple(true).requires("against")
    .args(["facts", "servers", "tools", "since", "until", "absent", "format", "other_logs"]))]
pub struct RecheckArgs {
    #[command(flatten)]
    evidence: EvidenceArgs,
    /// Your own policy, against which to test the calls that ran
    #[arg(long, value_name = "POLICY")]
    against: Option<PathBuf>,
    /// JSON file with the groups, claims, sets and decisions that your policy needs
    #[arg(long, value_name = "FILE")]
    facts: Option<PathBuf>,
    /// Accept that an export of one grant or user has no locks or suspensions to check
    #[arg(long, conflicts_with = "against")]
    no_locks: bool,
    #[command(flatten)]
    paper: PaperArgs,
}

impl RecheckArgs {
    /// Opens the logs that the arguments name.
    pub fn open(&self) -> Result<Vec<EvidenceLog>, CommandFailure> {
        self.evidence.open(self.against.is_some())
    }
}

/// Rechecks the logs, and prints the result.
pub fn run(
    args: &RecheckArgs,
    logs: &mut [EvidenceLog],
    output: Output,
) -> Result<Exit, CommandFailure> {
    if let Some(policy) = &args.against {
        let mut files = AuditorFiles::default();
        let mut rules = files.read("policy", policy, decode_whole, |it| AuditorPolicy::new(&it))?;
        if let Some(facts) = &args.facts {
            files.read("facts", facts, decode_whole, |text| rules.supply(&text))?;
        }
        let run = PaperRun {
            evidence: &args.evidence,
            files,
            population: args.paper.population()?,
            output,
        };
        return args.paper.run(run, logs, |logs, population, tell| {
            recheck::recheck_against(logs, &rules, population, tell)
        });
    }
    let identities = args.evidence.identities()?;
    let options = args.evidence.verify_options(logs).pop().unwrap_or_default();
    let [EvidenceLog { folder, decrypted }] = logs else {
        return Err(CommandFailure::usage(
            "only `--against` tests several logs; recheck each alone",
        ));
    };
    // Violations are printed as they are found, since there can be more than fit in memory.
    let mut printed = Ok(());
    let mut count = 0_u64;
    let mut tell = |event: RecheckEvent<'_>| match event {
        RecheckEvent::Progress(percent) => progress::part("checking calls", percent, 100),
        RecheckEvent::Violation(violation) if printed.is_ok() => {
            printed = print(violation, output, count == 0);
            count += 1;
        }
        RecheckEvent::Violation(_) | RecheckEvent::Finding(_) => {}
    };
    let checked = match decrypted {
        Some(source) => recheck::recheck_backup(folder.path(), &options, &mut **source, &mut tell),
        None => recheck::recheck(folder.path(), &options, identities.as_ref(), &mut tell),
    };
    let mut report = checked.map_err(failure_of)?;
    report.excludes_locks = args.no_locks;
    let printed = printed.and_then(|()| match output {
        Output::Table => out::text(&report.to_string()),
        Output::Jsonl => out::json(&report.to_json()),
        Output::Json => {
            let summary = out::json_line(&report.to_json())?;
            let start = if count == 0 { JSON_START } else { "" };
            out::text(&format!("{start}],{}", summary.strip_prefix('{').unwrap_or(&summary)))
        }
    });
    out::verdict(&report.assess(), printed)
}

const JSON_START: &str = "{\"violations\":[";

fn print(violation: &Violation, output: Output, is_first: bool) -> Result<(), CommandFailure> {
    match output {
        Output::Table => {
            if is_first {
                out::line("violated: these calls should not have passed")?;
            }
            out::line(&violation.to_string())
        }
        Output::Jsonl => out::json(violation),
        Output::Json => {
            out::text(if is_first { JSON_START } else { "," })?;
            out::json(violation)
        }
    }
}
