//! `tollbook access`: access reviews.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use http::Method;

use tollbook_api::{
    REVIEW_DECISIONS_MAX, ReviewChoice, ReviewPage, ReviewReceipt, ReviewRow, ReviewSubmission,
    RowDecision, RowOutcome,
};
use tollbook_evidence::review_sheet::{SHEET_BYTES_MAX, read_decisions};
use tollbook_verify::out::{ListFormat, csv_line};

use super::{Exit, Failure, NodeArgs, Output, note, out, warn};

const TABLE_COLUMNS: &str = "kind,name,owner,issuer,server,policy,role,expires,last used,flags,\
                             last review,row";
/// So many names fit in a spreadsheet's cell.
const MEMBERS_SHOWN: usize = 100;
const CSV_HEADER: &str = "kind,name,owner,issuer,server,policy,role,expires,last_used,flags,\
                          last_review,row,idle_since,decision,reason\r\n";

#[derive(Debug, Subcommand)]
pub(super) enum AccessSubcommand {
    /// List who can reach what, with the last use
    ///
    /// There is one row for each active grant and server, each admin role and each SSO rule.
    #[command(after_help = "Examples:\n  tollbook access review --unused-for 30d\n  \
        tollbook access review --format csv > review.csv")]
    Review(AccessReviewArgs),
    /// Record decisions to keep or revoke access
    ///
    /// Needs the role approver or administrator. Only an administrator's `revoke` also removes the
    /// access. Exits with 3 if a decision is refused, or if access to be revoked remains.
    #[command(after_help = "Examples:\n  tollbook access decide review.csv --review 2026-Q4\n  \
        tollbook access decide --review 2026-Q4 --keep grant-7hQ2mXc91LpA.5f0c2a91d47e8b36")]
    Decide(AccessDecideArgs),
}

#[derive(Args, Debug)]
pub(super) struct AccessReviewArgs {
    /// Flag the grants that have had no call for this long
    #[arg(long, value_name = "DURATION", default_value = "90d")]
    unused_for: String,
    /// Like --output, but also offers CSV
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<ListFormat>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("decisions").required(true)))]
pub(super) struct AccessDecideArgs {
    /// CSV from `access review`, with `keep` or `revoke` in the column `decision`
    #[arg(group = "decisions")]
    file: Option<PathBuf>,
    /// Name of the review, such as `2026-Q4`; all of its reviewers use the same
    #[arg(long, value_name = "NAME")]
    review: String,
    /// Keep the access in this row; can be repeated
    #[arg(long, value_name = "ROW", group = "decisions")]
    keep: Vec<String>,
    /// Revoke the access in this row; can be repeated
    #[arg(long, value_name = "ROW", group = "decisions")]
    revoke: Vec<String>,
    /// Reason for --keep or --revoke, for the audit log
    #[arg(long, value_name = "TEXT", conflicts_with = "file")]
    reason: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(command: AccessSubcommand, output: Output) -> Result<Exit, Failure> {
    match command {
        AccessSubcommand::Review(args) => review(args, output),
        AccessSubcommand::Decide(args) => decide(args, output),
    }
}

fn review(args: AccessReviewArgs, output: Output) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let format = args.format.unwrap_or_else(|| output.into());
    let mut next = Some(String::new());
    let mut rows = Vec::new();
    while let Some(after) = next {
        let query = [("after", &*after), ("unused_for", &*args.unused_for)];
        let page: ReviewPage = client.query(&["access", "rows"], &query)?;
        rows.extend(page.rows);
        next = page.after;
    }
    // Nothing is printed before the last page, so that a failure leaves no partial list to certify.
    let output = match format {
        ListFormat::Table => Output::Table,
        ListFormat::Json => Output::Json,
        ListFormat::Jsonl => Output::Jsonl,
        ListFormat::Csv => {
            out::bytes(CSV_HEADER.as_bytes())?;
            for row in &rows {
                let cells = cells(row);
                let idle = row.idle_since.as_deref().unwrap_or_default();
                let cells = cells.iter().map(String::as_str).chain([idle, "", ""]);
                csv_line(&Vec::from_iter(cells))?;
            }
            return Ok(Exit::Done);
        }
    };
    let heads = Vec::from_iter(TABLE_COLUMNS.split(','));
    out::list(output, &rows, &heads, |row| {
        let dashed = |cell: &String| out::or_dash(Some(&**cell).filter(|it| !it.is_empty()));
        cells(row).iter().map(dashed).collect()
    })?;
    Ok(Exit::Done)
}

fn cells(row: &ReviewRow) -> [String; 12] {
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let past = row.last_decision.as_ref();
    let past = past.map(|it| format!("{}: {} by {}", it.review, it.decision.name(), it.reviewer));
    [
        row.kind.clone(),
        row.name.clone(),
        owner_cell(row),
        text(&row.issuer),
        text(&row.server),
        text(&row.policy),
        text(&row.role),
        text(&row.expires),
        row.last_used.clone(),
        row.flags.join(" "),
        past.unwrap_or_default(),
        row.row.clone(),
    ]
}

/// A rule's cell also names the users whom the rule matches, and a grant's cell its request.
fn owner_cell(row: &ReviewRow) -> String {
    let owner = row.owner.clone().unwrap_or_default();
    if let Some(request) = &row.request {
        return format!("{owner}, on request: {request}");
    }
    let mut members = Vec::from_iter(row.members.iter().take(MEMBERS_SHOWN).cloned());
    if let more @ 1.. = row.members.len().saturating_sub(MEMBERS_SHOWN) {
        members.push(format!("and {more} more, listed with --format json"));
    }
    if members.is_empty() { owner } else { format!("{owner} ({})", members.join(", ")) }
}

fn decide(args: AccessDecideArgs, output: Output) -> Result<Exit, Failure> {
    let kept = args.keep.into_iter().map(|row| (row, ReviewChoice::Keep));
    let revoked = args.revoke.into_iter().map(|it| (it, ReviewChoice::Revoke));
    let named = kept.chain(revoked).map(|(row, decision)| RowDecision {
        row,
        decision,
        reason: args.reason.clone(),
    });
    let decisions = match &args.file {
        Some(file) => read_file(file)?,
        None => named.collect(),
    };
    let client = args.node.client()?;
    let mut receipt = ReviewReceipt::default();
    for batch in decisions.chunks(REVIEW_DECISIONS_MAX) {
        let done = receipt.results.len();
        let submission = ReviewSubmission {
            review: args.review.clone(),
            decisions: batch.to_vec(),
            more: done + batch.len() < decisions.len(),
        };
        let sent = client.send(Method::POST, &["access", "decisions"], &submission);
        let answer: ReviewReceipt = sent.inspect_err(|_| {
            if done > 0 {
                warn(&format!("the first {done} decisions were already sent"));
            }
        })?;
        receipt.results.extend(answer.results);
        receipt.totals = answer.totals;
    }
    if receipt.totals.is_none() {
        warn("the review's totals are not recorded, because the node is busy; decide a row again");
    }
    let is_complete = receipt.results.iter().all(|it| it.detail.is_none());
    let printed = match output {
        Output::Table => print_receipt(&args.review, &receipt),
        Output::Json | Output::Jsonl => out::json(&receipt),
    };
    let exit = if is_complete { Exit::Done } else { Exit::Negative };
    out::exit_with(exit, printed)
}

fn print_receipt(review: &str, receipt: &ReviewReceipt) -> Result<(), Failure> {
    for result in &receipt.results {
        if let Some(detail) = &result.detail {
            warn(&format!("{}: {detail}", result.row));
        }
    }
    let count = |of| receipt.results.iter().filter(|it| it.result == of).count();
    out::line(&format!(
        "{} kept, {} revoked, {} not revoked, {} refused",
        count(RowOutcome::Kept),
        count(RowOutcome::Revoked),
        count(RowOutcome::NotRevoked),
        count(RowOutcome::Stale) + count(RowOutcome::OwnAccess)
    ))?;
    if let Some(totals) = receipt.totals {
        note(&format!(
            "review {review} so far: {} kept, {} revoked, {} not revoked, {} undecided",
            totals.kept, totals.revoked, totals.not_revoked, totals.undecided
        ));
    }
    Ok(())
}

fn read_file(path: &Path) -> Result<Vec<RowDecision>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(SHEET_BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|source| Failure::File { path: path.to_owned(), source })?;
    let lines = read_decisions(&bytes).map_err(|why| Failure::Node {
        code: "TB-FILE-INVALID",
        exit: Exit::Usage,
        source: format!("cannot use `{}`: {why}", path.display()).into(),
    })?;
    let decisions = lines.into_iter().map(|line| RowDecision {
        row: line.row,
        decision: if line.revokes { ReviewChoice::Revoke } else { ReviewChoice::Keep },
        reason: line.reason,
    });
    Ok(decisions.collect())
}
