//! `reconcile`: compares the audit log with a file from the system of record.

use std::path::PathBuf;

use clap::Args;

use tollbook_evidence::calls::PayloadSource;
use tollbook_evidence::reconcile::{ColumnPair, LedgerRows, ReconcileOptions, reconcile};

use crate::failure::{CommandFailure, Exit};
use crate::folder::OpenedLog;
use crate::out::Output;
use crate::paper::{AuditorFiles, PaperArgs};
use crate::recheck::{EvidenceArgs, payload_access};

#[derive(Args, Debug)]
#[command(mut_arg("tools", |arg| arg.required(true)))]
pub struct ReconcileArgs {
    #[command(flatten)]
    pub evidence: EvidenceArgs,
    /// CSV or JSON Lines file from the system of record, for the same period
    #[arg(value_name = "FILE")]
    rows: PathBuf,
    /// Column that identifies a row, and its value in a call: `args.…`, `result.…`, `call` or
    /// `user`; repeatable
    #[arg(long = "match", value_name = "COLUMN=PATH", required = true)]
    keys: Vec<ColumnPair>,
    /// Column that must equal a value of the call; end the path in `/100` if the call has cents;
    /// repeatable
    #[arg(long, value_name = "COLUMN=PATH")]
    compare: Vec<ColumnPair>,
    /// Column with each row's time. An unreadable call then leaves only nearby rows undetermined
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    /// Format of that column, such as `%m/%d/%Y %H:%M` [default: ISO 8601, or `31.12.2026`]
    #[arg(long, value_name = "FORMAT", requires = "time")]
    time_format: Option<String>,
    /// The most minutes between a call and its row's time
    #[arg(long, value_name = "MINUTES", default_value_t = 60)]
    within_minutes: u32,
    /// Decimal mark of the amounts [default: the one that each column shows]
    #[arg(long, value_name = "MARK", value_parser = ["point", "comma"])]
    decimal: Option<String>,
    /// Compare amounts without their signs, as for refunds that the ledger shows as negative
    #[arg(long)]
    ignore_sign: bool,
    /// Compare keys as text, so that leading zeros count
    #[arg(long)]
    exact_keys: bool,
    /// Encoding of the file, such as `windows-1252` [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    #[command(flatten)]
    paper: PaperArgs,
}

/// Prints the working paper for the log in `folder`. `decrypted` has the payloads of a backup.
pub fn run(
    args: &ReconcileArgs,
    folder: &OpenedLog,
    decrypted: Option<&mut (dyn PayloadSource + Send)>,
    output: Output,
) -> Result<Exit, CommandFailure> {
    let matching = ReconcileOptions {
        keys: args.keys.clone(),
        compared: args.compare.clone(),
        time: args.time.clone(),
        time_format: args.time_format.clone(),
        within_us: u64::from(args.within_minutes) * 60_000_000,
        decimal_mark: args.decimal.as_ref().map(|mark| if mark == "comma" { ',' } else { '.' }),
        ignores_sign: args.ignore_sign,
        has_exact_keys: args.exact_keys,
    };
    let mut files = AuditorFiles::default();
    let rows = files.read(("file", &args.rows), args.encoding.as_deref(), |text| {
        LedgerRows::read(text, &matching)
    })?;
    let (identities, options) = (args.evidence.identities()?, args.evidence.verify_options());
    let access = payload_access(identities.as_ref(), decrypted);
    args.paper.run((folder.path(), &options, output), files, |population, tell| {
        reconcile((folder.path(), &options), access, (rows, population), tell)
    })
}
