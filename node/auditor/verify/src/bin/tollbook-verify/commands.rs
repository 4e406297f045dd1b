//! The commands that take the same arguments as in `tollbook audit`.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use tollbook_verify::access::{self, AccessTimeArgs};
use tollbook_verify::calls::{self, CallFiles, CallListArgs, search_failure};
use tollbook_verify::failure::{CommandFailure, Exit};
use tollbook_verify::folder::{LogChoiceArgs, OpenedLog};
use tollbook_verify::history::history_of;
use tollbook_verify::out::{ListFormat, Output};
use tollbook_verify::recheck::{self, RecheckArgs};
use tollbook_verify::reconcile::{self, ReconcileArgs};

pub(crate) const NAMES: [&str; 4] = ["access", "calls", "recheck", "reconcile"];
const EXECUTABLE: &str = "tollbook-verify";

#[derive(Debug, Parser)]
#[command(name = EXECUTABLE, max_term_width = 100)]
struct VerifierCommandLine {
    #[command(subcommand)]
    command: VerifierCommand,
    /// Output format
    #[arg(long, global = true, value_enum, value_name = "FORMAT")]
    #[arg(default_value = "table")]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum VerifierCommand {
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

/// Parses the process's arguments, and runs their command.
pub(crate) fn run() -> Result<Exit, CommandFailure> {
    let VerifierCommandLine { command, output } = match VerifierCommandLine::try_parse() {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() => {
            return Err(CommandFailure::usage(error.render().to_string().trim_end()));
        }
        Err(help) => {
            drop(write!(io::stdout(), "{}", help.render()));
            return Ok(Exit::Done);
        }
    };
    match command {
        VerifierCommand::Access { of, time, format } => {
            let at = time.read()?;
            let folder = of.open()?;
            let history = history_of(&folder)?;
            folder.note_unverified(EXECUTABLE);
            let format = format.unwrap_or_else(|| output.into());
            access::print(&history, at.unwrap_or_else(|| history.end()), format)
        }
        VerifierCommand::Calls { of, list } => {
            let (query, format) = list.read(output)?;
            query.check().map_err(search_failure)?;
            let mut files = CallFiles::open(of.open()?)?;
            files.folder().note_unverified(EXECUTABLE);
            calls::list(&query, format, |row| files.search(&query, None, row))
        }
        VerifierCommand::Recheck(args) => recheck::run(&args, &mut args.open()?, output),
        VerifierCommand::Reconcile(args) => reconcile::run(&args, &mut args.open()?, output),
    }
}
