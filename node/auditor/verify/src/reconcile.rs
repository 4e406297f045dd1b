//! `reconcile`: compares the audit log with a file from the system of record.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use tollbook_evidence::auditor_files::{decode, decode_whole};
use tollbook_evidence::reconcile::{
    ColumnPair, LedgerMapping, LedgerRows, ReconcileOptions, reconcile,
};

use crate::evidence::{EvidenceArgs, EvidenceLog};
use crate::failure::{CommandFailure, Exit};
use crate::out::Output;
use crate::paper::{AuditorFiles, PaperArgs, PaperRun};

#[derive(Args, Debug)]
#[command(mut_arg("tools", |arg| arg.required_unless_present("mapping")))]
#[command(group = ArgGroup::new("mapped").multiple(true).conflicts_with("mapping").args([
    "keys", "compare", "time", "time_format", "within_minutes", "ignore_sign", "exact_keys",
]))]
pub struct ReconcileArgs {
    #[command(flatten)]
    evidence: EvidenceArgs,
    /// CSV, JSON or JSON Lines file from the system of record, for the same period
    #[arg(value_name = "FILE")]
    rows: PathBuf,
    /// JSON file with your choices, in place of --match and the flags after it. It can also filter
    /// rows and calls, find keys inside texts, and convert minor units
    #[arg(long, value_name = "FILE")]
    mapping: Option<PathBuf>,
    /// Column that identifies a row, and its value in a call: `args.…`, `result.…`, `text`, `call`
    /// or `user`; repeatable
    #[arg(long = "match", value_name = "COLUMN=PATH", required_unless_present = "mapping")]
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
    /// Encoding of the file, such as `windows-1252` [default: UTF-8, or as a byte order mark says]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    #[command(flatten)]
    paper: PaperArgs,
}

impl ReconcileArgs {
    /// Opens the logs that the arguments name.
    pub fn open(&self) -> Result<Vec<EvidenceLog>, CommandFailure> {
        self.evidence.open(true)
    }

    fn options_of_flags(&self) -> ReconcileOptions {
        let mut options = ReconcileOptions::default();
        options.keys.clone_from(&self.keys);
        options.compared.clone_from(&self.compare);
        options.time.clone_from(&self.time);
        options.time_format.clone_from(&self.time_format);
        options.within_us = u64::from(self.within_minutes) * 60_000_000;
        options.ignores_sign = self.ignore_sign;
        options.has_exact_keys = self.exact_keys;
        options
    }
}

/// Prints the working paper for the logs.
pub fn run(
    args: &ReconcileArgs,
    logs: &mut [EvidenceLog],
    output: Output,
) -> Result<Exit, CommandFailure> {
    let mut files = AuditorFiles::default();
    let LedgerMapping { mut options, tools, servers, absent, encoding } = match &args.mapping {
        Some(path) => files.read("mapping", path, decode_whole, |it| LedgerMapping::read(&it))?,
        None => LedgerMapping { options: args.options_of_flags(), ..LedgerMapping::default() },
    };
    let mut population = args.paper.population()?;
    population.tools.extend(tools);
    population.servers.extend(servers);
    population.absent.extend(absent);
    if population.tools.is_empty() {
        return Err(CommandFailure::usage("the mapping has no `tools`; add them, or pass --tool"));
    }
    // These two can differ between two exports of one bank, so their flags override a mapping.
    let mark = args.decimal.as_ref().map(|mark| if mark == "comma" { ',' } else { '.' });
    options.decimal_mark = mark.or(options.decimal_mark);
    let encoding = args.encoding.as_deref().or(encoding.as_deref());
    let rows = files.read(
        "file",
        &args.rows,
        |bytes| decode(bytes, encoding),
        |text| LedgerRows::read(&text, &options),
    )?;
    let run = PaperRun { evidence: &args.evidence, files, population, output };
    args.paper.run(run, logs, |logs, population, tell| reconcile(logs, rows, population, tell))
}
