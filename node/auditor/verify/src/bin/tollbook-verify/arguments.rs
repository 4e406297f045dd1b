//! The command line. Commands that `tollbook audit` has too share their arguments with it.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use tollbook_verify::access::AccessTimeArgs;
use tollbook_verify::calls::CallListArgs;
use tollbook_verify::failure::CommandFailure;
use tollbook_verify::folder::{LogChoiceArgs, OpenedLog};
use tollbook_verify::out::{ListFormat, Output};
use tollbook_verify::recheck::RecheckArgs;
use tollbook_verify::reconcile::ReconcileArgs;
use tollbook_verify::report::{AuditReportArgs, EvidenceFilterArgs};
use tollbook_verify::verification::VerificationArgs;

pub(crate) const EXECUTABLE: &str = "tollbook-verify";

/// Verify a Tollbook audit log offline
///
/// Exits with 0 if it is valid, perhaps with exceptions; 2 for a usage error; 3 if it is tampered,
/// diverged, damaged or violated; and 4 if it is incomplete or unreadable.
#[derive(Debug, Parser)]
#[command(name = EXECUTABLE, version, max_term_width = 100)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(disable_help_subcommand = true)]
#[command(override_usage = "tollbook-verify DIR [OPTIONS]\n       tollbook-verify COMMAND ...")]
#[command(after_help = "Example:\n  \
    tollbook-verify evidence --trust my-trust.policy --known my-earlier-checkpoint")]
pub(crate) struct VerifierCommandLine {
    #[command(subcommand)]
    pub(crate) command: Option<VerifierCommand>,
    /// Data directory, its log/ folder, backup, export or downloaded archive. For a folder that has
    /// a command's name, write `./report`
    #[arg(value_name = "DIR", required_unless_present = "proof")]
    pub(crate) dir: Option<PathBuf>,
    /// Check this proof instead of a directory, as `check-proof` does
    #[arg(long, value_name = "FILE", conflicts_with = "dir", requires = "trust")]
    pub(crate) proof: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) verification: VerificationArgs,
    /// Output format
    #[arg(long, global = true, value_enum, value_name = "FORMAT", default_value = "table")]
    pub(crate) output: Output,
}

#[derive(Debug, Subcommand)]
pub(crate) enum VerifierCommand {
    /// Show who could call which server and tools, under which policy, at one time
    ///
    /// Exits with 4, and says why, if the audit log cannot give the whole answer.
    #[command(after_help = "Example:\n  tollbook-verify access evidence --at 2026-04-01")]
    Access {
        #[command(flatten)]
        of: LogDirArgs,
        #[command(flatten)]
        time: AccessTimeArgs,
        /// Like --output, but also offers CSV
        #[arg(long, value_enum, value_name = "FORMAT")]
        format: Option<ListFormat>,
    },
    /// List the calls that match all filters, oldest first, with decision and outcome
    #[command(after_help = "Example:\n  \
        tollbook-verify calls evidence --decision deny --format csv > denied.csv")]
    Calls {
        #[command(flatten)]
        of: LogDirArgs,
        #[command(flatten)]
        list: Box<CallListArgs>,
    },
    /// Check that every allowed call complied with its policy
    ///
    /// Verifies the audit log, evaluates its calls again, and recomputes quotas, label counters and
    /// approvals. Exits with 0 if every call is confirmed, 3 if one should not have passed or the
    /// audit log was tampered with, and 4 if some calls cannot be checked.
    #[command(after_help = "Example:\n  \
        tollbook-verify recheck evidence --identity auditor-key.txt --trust trust.policy")]
    Recheck(Box<RecheckArgs>),
    /// Compare the calls with a ledger, to find what bypassed the gateway
    ///
    /// Verifies the audit log, and lists rows without a call, calls without a row, duplicates and
    /// differences. Exits with 0 if everything matches, 3 if there are exceptions or the audit log
    /// was tampered with, and 4 if some rows or calls cannot be checked.
    #[command(after_help = "Example:\n  \
        tollbook-verify reconcile evidence refunds.csv -i key.txt --tool create_refund \
        --match id=result.id")]
    Reconcile(Box<ReconcileArgs>),
    /// Print the results of the verification and the recheck, and who did what
    Report(AuditReportArgs),
    /// Create a folder with the audit log, its report and instructions to verify them
    ///
    /// With --grant or --user, the folder has only those grants' records in the period, and a proof
    /// for them. Otherwise it has the whole audit log, and the period applies to the report.
    Export {
        /// Data directory, backup, export or downloaded archive
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// The folder to create
        #[arg(value_name = "OUT")]
        out: PathBuf,
        #[command(flatten)]
        of: EvidenceFilterArgs,
        /// Export the records of all time, although the report is only for `--since` and `--until`
        #[arg(long)]
        whole_log: bool,
    },
    #[command(flatten)]
    Proof(ProofCommand),
}

/// The commands about one proof, disclosure or cosignature.
#[derive(Debug, Subcommand)]
pub(crate) enum ProofCommand {
    /// Print an inclusion proof for one record
    Prove {
        #[command(flatten)]
        of: LogDirArgs,
        /// The call whose intent record to prove
        #[arg(
            long,
            value_name = "ID",
            required_unless_present = "index",
            conflicts_with = "index"
        )]
        call: Option<String>,
        /// The index of the record to prove
        #[arg(long, value_name = "N")]
        index: Option<u64>,
    },
    /// Print a proof that the audit log extends a checkpoint
    Consistency {
        #[command(flatten)]
        of: LogDirArgs,
        /// An earlier checkpoint; without one, the proof is the first request for a new witness
        #[arg(value_name = "CHECKPOINT")]
        known: Option<PathBuf>,
    },
    /// Check either kind of proof without the audit log, and print its record
    CheckProof {
        /// The output of `prove` or `consistency`
        #[arg(value_name = "FILE")]
        proof: PathBuf,
        /// Your own copy of the trust file
        #[arg(long, value_name = "FILE")]
        trust: PathBuf,
        /// The checkpoint that the audit log must extend, for the output of `consistency`
        #[arg(long, value_name = "CHECKPOINT")]
        known: Option<PathBuf>,
    },
    /// Check that a call had this value
    CheckDisclosure {
        /// The output of `tollbook audit disclose`
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Your own copy of the trust file
        #[arg(long, value_name = "FILE")]
        trust: PathBuf,
        /// The value as the call had it
        #[arg(long, value_name = "JSON", allow_hyphen_values = true)]
        #[arg(required_unless_present = "value_file", conflicts_with = "value_file")]
        value: Option<String>,
        /// A file with the value
        #[arg(long, value_name = "FILE")]
        value_file: Option<PathBuf>,
    },
    /// Cosign a checkpoint if it extends the one that you keep, and print it
    Witness {
        /// The output of `consistency`
        #[arg(value_name = "REQUEST", required_unless_present = "new")]
        request: Option<PathBuf>,
        /// Your own copy of the trust file
        #[arg(long, value_name = "FILE", required_unless_present = "new")]
        trust: Option<PathBuf>,
        /// The file with the last checkpoint that you signed; it gets the new one
        #[arg(long, value_name = "CHECKPOINT", required_unless_present = "new")]
        kept: Option<PathBuf>,
        /// The file with your key
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        /// Create a key with this name instead, and print its line for trust files
        #[arg(long, value_name = "NAME", conflicts_with_all = ["request", "trust", "kept"])]
        new: Option<String>,
    },
    /// Add a witness's signature to a checkpoint of the audit log
    Attach {
        /// Data directory, or its log/ folder
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// The output of `witness`
        #[arg(value_name = "CHECKPOINT")]
        note: PathBuf,
        /// Trust file that lists the witness [default: DIR/trust.policy]
        #[arg(long, value_name = "FILE")]
        trust: Option<PathBuf>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct LogDirArgs {
    /// Export, backup, data directory or downloaded archive
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) log: LogChoiceArgs,
}

impl LogDirArgs {
    pub(crate) fn open(&self) -> Result<OpenedLog, CommandFailure> {
        self.log.open(&self.dir)
    }
}
