//! `tollbook audit …`.

use std::num::NonZero;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::evidence::EvidenceQuery;
use tollbook_audit::report::{Report, Strictness};
use tollbook_audit::verify::{ClientReceipt, Depth};

use super::{Exit, Failure, NodeArgs, Output, out};
use crate::client::AdminClient;

mod disclosure;
mod empty_search;
mod evidence;
mod proof;
mod prune;
mod record;
mod witness;

#[derive(Debug, Subcommand)]
pub(super) enum AuditCommand {
    /// Put what a witness signed beside the log's own signatures
    Attach(evidence::Attach),
    /// Check that a value is the one that a call had, and print its record
    CheckDisclosure(disclosure::CheckDisclosure),
    /// Check a proof without the log, and print its record
    CheckProof(proof::CheckProof),
    /// Prove that the log goes on from a checkpoint that somebody kept
    Consistency(proof::Consistency),
    /// Let somebody check one argument, or the reply, of one call
    Disclose(disclosure::Disclose),
    /// Make a folder that verifies elsewhere, with a report
    Export(evidence::Export),
    /// Destroy what opens a grant's calls of one day
    Erase(disclosure::EraseArgs),
    /// Prove one record to someone who has no copy of the log
    Prove(proof::Prove),
    /// Delete old records
    Prune(prune::PruneArgs),
    /// Say who did what, for people
    Report(evidence::AuditReportArgs),
    /// Print the newest records, and with `-f` those to come
    Tail(TailArgs),
    /// Print the records that match
    Search(SearchArgs),
    /// Verify a log offline; needs no node
    Verify(AuditVerifyArgs),
    /// Sign a log's checkpoints for whoever asks, as long as it only grows
    Witness(witness::WitnessArgs),
}

#[derive(Args, Debug)]
pub(super) struct TailArgs {
    /// Go on with records as they are written
    #[arg(short, long)]
    follow: bool,
    /// How many of the newest records to begin with
    #[arg(short = 'n', long = "lines", default_value_t = 10, value_name = "N")]
    lines: u64,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Example:\n  tollbook audit search --grant ci-bot --decision deny \
                        --output jsonl | jq -r .rule"
)]
pub(super) struct SearchArgs {
    /// Name or id of a grant
    #[arg(long, value_name = "G")]
    grant: Option<String>,
    /// Whom the grant belongs to
    #[arg(long, value_name = "PERSON")]
    owner: Option<String>,
    /// Name of a tool
    #[arg(long, value_name = "TOOL")]
    tool: Option<String>,
    /// Name or id of a server
    #[arg(long, value_name = "S")]
    server: Option<String>,
    /// What was decided
    #[arg(long, alias = "verdict", value_enum)]
    decision: Option<VerdictFilter>,
    /// The rule that denied, as denials name it
    #[arg(long, value_name = "RULE")]
    rule: Option<String>,
    /// Kind of record, as `intent`, `outcome`, `admin`
    #[arg(long, value_name = "K")]
    kind: Option<String>,
    /// Id of a call
    #[arg(long, value_name = "ID")]
    call: Option<String>,
    /// Index of the first record to look at
    #[arg(long, default_value_t = 0, value_name = "INDEX")]
    from: u64,
    /// How long ago, as `1h` or `30d`, a date, or an instant, as `2026-04-01T12:00:00+02:00`
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// The same; a date counts to its end
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum VerdictFilter {
    Allow,
    Deny,
}

/// Reads every byte of the log: records, chain, tree, checkpoints, signatures. Exit 0 if it is
/// valid (exceptions are named), 3 if it was changed, 4 if it is incomplete or unreadable.
#[derive(Args, Debug)]
#[command(
    after_help = "Example:\n  tollbook audit verify /var/lib/tollbook --trust \
                        ~/auditor/trust.policy --json"
)]
pub(super) struct AuditVerifyArgs {
    /// A node's directory or its log/; a copy will do
    #[arg(env = "TOLLBOOK_DIR", value_name = "DIR")]
    dir: PathBuf,
    /// Whose keys count; default: DIR/trust.policy
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// A signed checkpoint that you kept; the log must continue it
    #[arg(long, value_name = "NOTE")]
    known: Option<PathBuf>,
    /// Check the chain of frames only: fast, and proves nothing about signatures
    #[arg(long)]
    chain: bool,
    /// Only the segment that holds this record and what follows; by the log's tiles
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Nothing after the segment with the first checkpoint that covers this record
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
    /// What an answer told a client of its record; the log must have it there
    #[arg(long, value_name = "LOG:INDEX:FRAME")]
    seen: Option<ClientReceipt>,
    /// Threads; default: one for each core
    #[arg(long, value_name = "N")]
    jobs: Option<NonZero<usize>>,
    /// Exit 4 for exceptions too
    #[arg(long)]
    strict: bool,
    /// One JSON object in place of lines
    #[arg(long)]
    json: bool,
}

pub(super) fn run(audit: AuditCommand, output: Output) -> Result<Exit, Failure> {
    match audit {
        AuditCommand::Attach(attach) => evidence::attach(&attach),
        AuditCommand::CheckDisclosure(check) => disclosure::check(&check),
        AuditCommand::CheckProof(check) => proof::check(&check),
        AuditCommand::Consistency(consistency) => proof::consistency(&consistency),
        AuditCommand::Disclose(disclose) => disclosure::disclose(disclose),
        AuditCommand::Export(export) => evidence::export(&export),
        AuditCommand::Report(report) => evidence::report(&report),
        AuditCommand::Erase(erase) => disclosure::erase(erase, output),
        AuditCommand::Prove(prove) => proof::prove(prove),
        AuditCommand::Prune(prune) => prune::prune(prune, output),
        AuditCommand::Tail(TailArgs {
            follow,
            lines,
            node,
        }) => {
            let query = [("last", lines.to_string()), ("follow", follow.to_string())];
            records(&node.client()?, &query, output).map(|_| Exit::Done)
        }
        AuditCommand::Search(search) => self::search(search, output),
        AuditCommand::Verify(verify) => self::verify(verify, output),
        AuditCommand::Witness(witness) => witness::run(witness),
    }
}

fn search(search: SearchArgs, output: Output) -> Result<Exit, Failure> {
    let verdict = search.decision.map(|verdict| match verdict {
        VerdictFilter::Allow => "allow".to_owned(),
        VerdictFilter::Deny => "deny".to_owned(),
    });
    let times = EvidenceQuery::new(None, search.since.as_deref(), search.until.as_deref());
    let times = times.map_err(|error| proof::failure(Exit::Usage, error))?;
    let filters = [
        ("grant", search.grant),
        ("owner", search.owner),
        ("rule", search.rule),
        ("since", times.from.map(|time| time.0.to_string())),
        ("until", times.until.map(|time| time.0.to_string())),
        ("tool", search.tool),
        ("server", search.server),
        ("verdict", verdict),
        ("kind", search.kind),
        ("call", search.call),
        ("from", Some(search.from.to_string())),
    ];
    let query: Vec<(&str, String)> = filters
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect();
    let client = search.node.client()?;
    if !records(&client, &query, output)? {
        empty_search::explain(&client, &query);
    }
    Ok(Exit::Done)
}

/// Prints each record as it comes, since a log may be longer than memory. Says whether any came.
fn records(
    client: &AdminClient,
    query: &[(&str, String)],
    output: Output,
) -> Result<bool, Failure> {
    let mut first = true;
    if output == Output::Json {
        out::text("[")?;
    }
    client.lines(&["audit", "records"], query, |line| {
        let comma = !std::mem::take(&mut first);
        let text = String::from_utf8_lossy(line);
        match output {
            Output::Jsonl => out::line(&text),
            Output::Json if comma => out::text(&format!(",\n{text}")),
            Output::Json => out::text(&text),
            Output::Table => out::line(&record::row(line)),
        }
    })?;
    if output == Output::Json {
        out::text("]\n")?;
    }
    Ok(!first)
}

fn verify(verify: AuditVerifyArgs, output: Output) -> Result<Exit, Failure> {
    let depth = if verify.chain {
        Depth::Chain
    } else {
        Depth::Full
    };
    let options = VerifyOptions {
        trust: verify.trust,
        known: verify.known,
        depth,
        jobs: verify.jobs,
        from: verify.from,
        to: verify.to,
        seen: verify.seen,
        progress: dir::shown_on_terminal(),
    };
    let strictness = if verify.strict {
        Strictness::Strict
    } else {
        Strictness::Lenient
    };
    let report = dir::verify(&verify.dir, &options);
    let printed = if verify.json || output != Output::Table {
        out::line(&report.to_json())
    } else {
        out::text(&report.to_string())
    };
    out::verdict(exit_of(&report, strictness), printed)
}

fn exit_of(report: &Report, strictness: Strictness) -> Exit {
    match report.exit_code(strictness) {
        0 => Exit::Done,
        3 => Exit::Negative,
        _ => Exit::Inconclusive,
    }
}
