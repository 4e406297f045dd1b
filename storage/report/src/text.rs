//! The plain text report.

use std::io::{self, Write};

use super::events::EventGroup;
use super::row::{EvidenceRow, IntentFields, RowContent};
use super::show::{clean, count, plural};
use super::summary::{SERVERS_MAX, SummaryPage, short_name};
use super::tally::CallsByName;
use super::{Evidence, order, time};
use tollbook_audit::read::{IntentDecision, RecordText};

/// The most names that a list shows.
const NAMED_MAX: usize = 20;

pub(super) fn write(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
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
    names(out, "calls by tool", &tally.tools)?;
    names(out, "denied by rule", &tally.rules)?;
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
    writeln!(out)?;
    order::rows(evidence, &mut |line| row(out, line))?;
    writeln!(out, "\nEnd: {}", plural(tally.rows, "line"))
}

/// The first page of the HTML report, as text. Scripts read the result from the first line.
fn summary(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let (summary, report) = (SummaryPage::of(evidence), &evidence.report);
    writeln!(out, "{}\n\nAudit report", report.verdict.name())?;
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
    let (servers, others) = evidence.tally.servers.top(SERVERS_MAX);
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
fn row(out: &mut dyn Write, row: &EvidenceRow<'_>) -> io::Result<()> {
    let label = row.label.as_deref().or(row.grant.as_deref());
    let label = clean(label.unwrap_or("-"));
    let unsigned = if row.is_signed { "" } else { "  NOT SIGNED" };
    write!(out, "{}", time::shown(row.t))?;
    let mut facts = Vec::new();
    match &row.what {
        RowContent::Note { kind, text, .. } => {
            let actor = row.actor();
            let actor = actor.as_deref().map_or(label, clean);
            writeln!(out, "  {}  {actor}: {}{unsigned}", kind.name(), clean(text))?;
        }
        RowContent::Call(call) => {
            let (server, tool) = (clean(&call.server), clean(call.target()));
            let arguments = call.arguments();
            writeln!(
                out,
                "  {}  {label}: {server}: {tool}({}){unsigned}",
                call.decision(),
                clean(&arguments)
            )?;
            facts = facts_of(call);
            facts.extend(row.approved_by());
            match &row.end {
                Some(end) => facts.push(end.sentence()),
                None if call.verdict == IntentDecision::Allow => facts.push("no outcome".into()),
                None => {}
            }
        }
    }
    facts.extend(row.execution().map(|execution| execution.words().into()));
    facts.extend(row.call.as_ref().map(|call| std::format!("call {call}")));
    if let Some(grant) = &row.grant {
        facts.push(std::format!("grant {grant}"));
    }
    facts.extend(row.gs.map(|gs| std::format!("gs {gs}")));
    facts.push(match &row.end {
        Some(end) if end.index != row.index => {
            std::format!("records {} and {}", row.index, end.index)
        }
        Some(_) | None => std::format!("record {}", row.index),
    });
    writeln!(out, "    {}", clean(&facts.join("; ")))
}

fn facts_of(call: &IntentFields<'_>) -> Vec<String> {
    let mut facts = Vec::new();
    let mut put = |name: &str, text: Option<&str>| {
        let text = text.filter(|text| !text.is_empty());
        facts.extend(text.map(|text| std::format!("{name} {text}")));
    };
    put("by rule", call.rule.as_deref());
    put("reason", call.reason.as_deref());
    put("message", call.message.as_deref());
    if let Some((name, revision)) = &call.policy {
        put("policy", Some(&std::format!("{name} revision {revision}")));
    }
    put("owner", call.owner.as_deref());
    put("client", Some(&call.client));
    put("from", call.from.as_deref());
    put("resumes call", call.resumes.as_deref());
    facts.extend(call.remark().map(Into::into));
    facts
}
