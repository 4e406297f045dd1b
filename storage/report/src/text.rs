//! The plain text report.

use std::io::{self, Write};

use super::events::EventGroup;
use super::row::{EvidenceRow, IntentFields, RowContent};
use super::show::{clean, count, plural};
use super::summary::{SERVERS_MAX, SummaryPage, short_name};
use super::tally::CallsByName;
use super::{Evidence, time};
use tollbook_audit::execution::Execution;
use tollbook_audit::read::{IntentDecision, RecordText};

/// The most names that a list shows.
const NAMED_MAX: usize = 20;

pub(super) fn start(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let (whom, when) = evidence.subject();
    let tally = &evidence.tally;
    summary(evidence, out)?;
    write!(out, "\nVerification: {}", evidence.report)?;
    writeln!(out, "\nEvidence: {whom}, {when}")?;
    for (grant, ledger) in &tally.grants {
        let label = clean(ledger.label.as_deref().unwrap_or("-"));
        let grant = RecordText(grant).decode();
        writeln!(out, "  {label} ({}): {}", clean(&grant), ledger.sentence())?;
    }
    names(out, "calls by user", &tally.calls.users)?;
    names(out, "calls by tool", &tally.calls.tools)?;
    names(out, "denied by rule", &tally.calls.rules)?;
    names(out, "allowed by outcome", &tally.ends.statuses)?;
    names(out, "allowed by execution", &tally.ends.executions)?;
    for group in EventGroup::ALL {
        let lines = tally.oversight.events.details(group, &tally.actors);
        if !lines.is_empty() {
            writeln!(out, "{}", group.heading().to_lowercase())?;
        }
        for line in lines {
            writeln!(out, "  {}", clean(&line))?;
        }
    }
    writeln!(out)
}

pub(super) fn end(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "\nEnd: {}", plural(evidence.tally.rows, "line"))
}

/// The first page of the HTML report, as text. Scripts read the result from the first line.
fn summary(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let summary = SummaryPage::of(evidence);
    let report = &evidence.report;
    writeln!(out, "{}\n\nAudit report", evidence.result_word())?;
    writeln!(out, "Covers: {}\nPeriod: {}", summary.covers, summary.period)?;
    writeln!(out, "Result: {}\n  {}", summary.result, evidence.verdict())?;
    if let Some(finding) = &report.finding {
        writeln!(out, "  {finding}")?;
    }
    for exception in report.exceptions() {
        writeln!(out, "  Warning: {exception}")?;
    }
    if let Some(warning) = evidence.warning() {
        writeln!(out, "  {warning}")?;
    }
    for caution in &summary.cautions {
        writeln!(out, "  {caution}")?;
    }
    let calls = evidence.tally.calls();
    writeln!(
        out,
        "\n{}: {}; {} without an outcome",
        plural(calls.total(), "call"),
        calls.sentence(),
        count(evidence.tally.open())
    )?;
    let (servers, others) = evidence.tally.calls.servers.top(SERVERS_MAX);
    let others = (others.total() > 0).then_some(("all other servers", others));
    for (name, calls) in servers.into_iter().chain(others) {
        writeln!(out, "  {}: {}", short_name(name), calls.sentence())?;
    }
    for (heading, lines) in &summary.oversight {
        writeln!(out, "{heading}\n  {}", lines.join("\n  "))?;
    }
    let not_checked = summary.not_checked.join("\n  ");
    writeln!(out, "What was not checked\n  {not_checked}")?;
    writeln!(out, "Evidence for this page")?;
    for (name, text) in &summary.signed {
        writeln!(out, "  {name}: {}", clean(text))?;
    }
    writeln!(out, "\nSigned off: ____________________  Date: ____________")
}

fn names(out: &mut dyn Write, title: &str, names: &CallsByName) -> io::Result<()> {
    let (named, others) = names.top(NAMED_MAX);
    if named.is_empty() {
        return Ok(());
    }
    writeln!(out, "{title}")?;
    let others = (others.total() > 0).then_some(("all others", others));
    for (name, calls) in named.into_iter().chain(others) {
        writeln!(out, "  {}: {}", clean(name), calls.shown())?;
    }
    Ok(())
}

/// Writes two lines: the event, then its details and identifiers.
pub(super) fn row(out: &mut impl Write, row: &EvidenceRow<'_>) -> io::Result<()> {
    let label = row.label.as_deref().or(row.grant.as_deref());
    let label = clean(label.unwrap_or("-"));
    let unsigned = if row.is_signed { "" } else { "  NOT SIGNED" };
    out.write_all(time::shown(row.t).as_bytes())?;
    match &row.what {
        RowContent::Note { kind, text, .. } => {
            let actor = row.actor();
            let actor = actor.as_deref().map_or(label, clean);
            write!(out, "  {}  {actor}: {}{unsigned}\n    ", kind.name(), clean(text))?;
        }
        RowContent::Call(call) => {
            let server = clean(&call.server);
            let tool = clean(call.target());
            let arguments = call.arguments();
            let decision = call.decision();
            let arguments = clean(&arguments);
            write!(out, "  {decision}  {label}: {server}: {tool}({arguments}){unsigned}\n    ")?;
            call_facts(out, call)?;
            fact(out, "", row.approved_by().as_deref())?;
            match &row.end {
                Some(end) => fact(out, "", Some(&end.sentence()))?,
                None if call.verdict == IntentDecision::Allow => fact(out, "", Some("no outcome"))?,
                None => {}
            }
        }
    }
    fact(out, "", row.execution().map(Execution::words))?;
    fact(out, "call ", row.call.as_deref())?;
    fact(out, "grant ", row.grant.as_deref())?;
    if let Some(gs) = row.gs {
        write!(out, "gs {gs}; ")?;
    }
    match &row.end {
        Some(end) if end.index != row.index => {
            writeln!(out, "records {} and {}", row.index, end.index)
        }
        Some(_) | None => writeln!(out, "record {}", row.index),
    }
}

/// Writes one item of a row's second line, if it has a text.
fn fact(out: &mut impl Write, label: &str, text: Option<&str>) -> io::Result<()> {
    match text {
        None | Some("") => Ok(()),
        Some(text) => {
            [label, &clean(text), "; "].into_iter().try_for_each(|it| out.write_all(it.as_bytes()))
        }
    }
}

fn call_facts(out: &mut impl Write, call: &IntentFields<'_>) -> io::Result<()> {
    fact(out, "by rule ", call.rule.as_deref())?;
    fact(out, "reason ", call.reason.as_deref())?;
    fact(out, "message ", call.message.as_deref())?;
    if let Some((name, revision)) = &call.policy {
        write!(out, "policy {} revision {revision}; ", clean(name))?;
    }
    fact(out, "owner ", call.owner.as_deref())?;
    fact(out, "client ", Some(&call.client))?;
    fact(out, "from ", call.from.as_deref())?;
    fact(out, "resumes call ", call.resumes.as_deref())?;
    fact(out, "", call.remark())
}
