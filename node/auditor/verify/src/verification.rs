//! The command that verifies an audit log.

use std::num::NonZero;
use std::path::{Path, PathBuf};

use clap::Args;

use tollbook_audit::dir::VerifyOptions;
use tollbook_audit::report::Strictness;
use tollbook_audit::verify::{ClientReceipt, Depth};

use crate::failure::{CommandFailure, Exit};
use crate::folder::LogChoiceArgs;
use crate::out::{self, Output};
use crate::trust::TrustArgs;

#[derive(Args, Debug)]
pub struct VerificationArgs {
    #[command(flatten)]
    pub trust: TrustArgs,
    /// Signed checkpoint that you saved earlier; the audit log must extend it
    #[arg(long, value_name = "CHECKPOINT")]
    pub known: Option<PathBuf>,
    /// Archive of pruned segments, to verify together with the audit log
    #[arg(long, value_name = "DIR")]
    archive: Option<PathBuf>,
    /// Check only the hash chain; this is fast, but verifies no signatures
    #[arg(long)]
    chain: bool,
    /// Start at the segment that contains this record; the stored tiles cover earlier segments
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Stop after the segment with the first checkpoint that covers this record
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
    /// Receipt that a client got with a response; the audit log must contain that record
    #[arg(long, value_name = "LOG:INDEX:FRAME")]
    seen: Option<ClientReceipt>,
    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZero<usize>>,
    /// Exit with 4 if the result is `exceptions`
    #[arg(long)]
    strict: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    log: LogChoiceArgs,
}

/// Verifies the audit log in `dir`, and prints the result.
pub fn run(dir: &Path, args: &VerificationArgs, output: Output) -> Result<Exit, CommandFailure> {
    let options = VerifyOptions {
        known: args.known.clone(),
        archive: args.archive.clone(),
        depth: if args.chain { Depth::Chain } else { Depth::Full },
        jobs: args.jobs,
        from: args.from,
        to: args.to,
        seen: args.seen.clone(),
        ..args.trust.options()
    };
    let strictness = if args.strict { Strictness::Strict } else { Strictness::Lenient };
    let report = args.log.verify(dir, &options)?;
    let printed = if args.json || output != Output::Table {
        out::line(&report.to_json())
    } else {
        out::text(&report.to_string())
    };
    out::verdict(&report.assess(strictness), printed)
}
