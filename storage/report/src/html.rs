//! The HTML report: one page without scripts or external resources, with all text escaped. The
//! summary that an auditor signs precedes the entries, which may be many.

mod chart;
mod paper;
mod summary;

use std::borrow::Cow;
use std::io::{self, Write};

use tollbook_audit::execution::Execution;

use super::events::EventGroup;
use super::row::{EvidenceRow, IntentFields, RowContent};
use super::show::{clean, count, plural, span};
use super::{Evidence, basis, time};
use tollbook_audit::read::RecordText;

const STYLE: &str = include_str!("page.css");

pub(super) fn start(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    head(evidence, out)?;
    evidence.paper.iter().try_for_each(|tested| paper::write(tested, out))?;
    summary::write(evidence, out)?;
    out.write_all(b"<h1 class=\"details\">Details</h1>\n")?;
    chart::timeline(out, &evidence.tally.timeline)?;
    grants(evidence, out)?;
    out.write_all(b"<div class=\"names\">\n")?;
    chart::names(out, "Calls by user", &evidence.tally.calls.users)?;
    chart::names(out, "Calls by tool", &evidence.tally.calls.tools)?;
    chart::names(out, "Denied by rule", &evidence.tally.calls.rules)?;
    chart::names(out, "Allowed calls by outcome", &evidence.tally.ends.statuses)?;
    chart::names(out, "Allowed calls by execution", &evidence.tally.ends.executions)?;
    out.write_all(b"</div>\n")?;
    events(evidence, out)?;
    facts(evidence, out)?;
    out.write_all(
        b"<section class=\"entries\">\n<h2>Who did what</h2>\n<div class=\"scroll\">\
          <table class=\"log\">\n<thead><tr><th>Time (UTC)</th><th>Who</th><th>Call</th>\
          <th>Decision</th><th>Outcome</th><th class=\"n\">Records</th></tr></thead>\n<tbody>\n",
    )
}

pub(super) fn end(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(b"</tbody>\n</table></div>\n</section>\n")?;
    let rows = plural(evidence.tally.rows, "line");
    writeln!(out, "<p class=\"soft\">End of the report: {rows}.</p>\n</body>\n</html>")
}

/// Escapes untrusted text for HTML.
fn esc(text: &str) -> Cow<'_, str> {
    let text = clean(text);
    if !text.bytes().any(|byte| matches!(byte, b'&' | b'<' | b'>' | b'"' | b'\'')) {
        return text;
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            c => out.push(c),
        }
    }
    out.into()
}

fn head(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let (whom, when) = evidence.subject();
    let whom = esc(&whom);
    let when = esc(&when);
    let verdict = evidence.result_word();
    let title = match &evidence.paper {
        Some(tested) => format!("{}: {}, {when}", paper::result_word(tested), tested.title),
        None => format!("Audit report: {whom}, {when} ({verdict})"),
    };
    write!(
        out,
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" \
         content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{title}</title>\n<style>\n{STYLE}</style>\n\
         </head>\n<body>\n"
    )
}

fn grants(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let meaning = if evidence.report.finding.is_none() {
        "If a grant's numbers have no gap, none of its records in this period is missing."
    } else {
        "The audit log did not pass verification, so these numbers prove nothing by themselves."
    };
    write!(
        out,
        "<h2>Completeness</h2>\n<p>Each grant numbers its own records. {meaning}</p>\n\
          <div class=\"scroll\"><table class=\"counts\">\n\
          <thead><tr><th>Grant</th><th>Its records</th>\
          <th class=\"n\">Intents</th><th class=\"n\">Outcomes</th><th class=\"n\">Lists</th>\
          <th class=\"n\">Rejected</th><th class=\"n\">Allowed</th><th class=\"n\">Ended</th>\
          <th class=\"n\">Open</th><th class=\"n\">Denied</th>\
          <th class=\"n\">For approval</th></tr></thead>\n<tbody>\n",
    )?;
    for (grant, ledger) in &evidence.tally.grants {
        let label = ledger.label.as_deref().unwrap_or("-");
        let class = if ledger.gaps > 0 { " class=\"gap\"" } else { "" };
        write!(
            out,
            "<tr><td>{}<small>{}</small></td><td{class}>{}</td>",
            esc(label),
            esc(&RecordText(grant).decode()),
            ledger.run()
        )?;
        for number in [
            ledger.calls.total(),
            ledger.outcomes,
            ledger.lists,
            ledger.refused,
            ledger.calls.allowed,
            ledger.ended,
            ledger.open(),
            ledger.calls.denied,
            ledger.calls.asked,
        ] {
            write!(out, "<td class=\"n\">{}</td>", count(number))?;
        }
        out.write_all(b"</tr>\n")?;
    }
    out.write_all(b"</tbody>\n</table></div>\n")
}

fn events(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let tally = &evidence.tally;
    for group in EventGroup::ALL {
        let lines = tally.oversight.events.details(group, &tally.actors);
        if !lines.is_empty() {
            writeln!(out, "<h2>{}</h2>", group.heading())?;
        }
        for line in lines {
            writeln!(out, "<p>{}</p>", esc(&line))?;
        }
    }
    Ok(())
}

fn facts(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(b"<h2>What the result rests on</h2>\n<dl class=\"facts\">\n")?;
    for (name, text) in basis::facts(evidence) {
        writeln!(out, "<dt>{name}</dt><dd>{}</dd>", esc(&text))?;
    }
    out.write_all(b"</dl>\n")
}

pub(super) fn row(out: &mut impl Write, row: &EvidenceRow<'_>) -> io::Result<()> {
    let class = match &row.what {
        RowContent::Note { .. } => "note",
        RowContent::Call(_) if row.is_open() => "open",
        RowContent::Call(call) => call.decision(),
    };
    let time = time::shown(row.t);
    let (date, clock) = time.split_once('T').unwrap_or((&time, ""));
    write!(
        out,
        "<tr class=\"{class}\"><td class=\"t\">{date}<small>{}</small></td>",
        clock.trim_end_matches('Z')
    )?;
    match &row.what {
        RowContent::Call(call) => called(out, row, call)?,
        RowContent::Note { text, .. } => {
            let actor = row.actor();
            let who = actor.as_deref().or(row.label.as_deref());
            let who = who.or(row.grant.as_deref()).unwrap_or("");
            write!(out, "<td>{}", esc(who))?;
            small(out, row.grant.as_deref())?;
            write!(out, "</td><td colspan=\"3\">{}</td>", esc(text))?;
        }
    }
    write!(out, "<td class=\"n\">{}", row.index)?;
    if let Some(end) = row.end.as_ref().filter(|end| end.index != row.index) {
        write!(out, ", {}", end.index)?;
    }
    if let Some(gs) = row.gs {
        write!(out, "<small>gs {gs}</small>")?;
    }
    if !row.is_signed {
        out.write_all(b"<small class=\"unsigned\">not signed</small>")?;
    }
    out.write_all(b"</td></tr>\n")
}

/// Writes a call's cells: the caller, the tool, the decision and the outcome.
fn called(out: &mut impl Write, row: &EvidenceRow<'_>, call: &IntentFields<'_>) -> io::Result<()> {
    write!(out, "<td>{}", esc(row.label.as_deref().unwrap_or("")))?;
    small(out, row.grant.as_deref())?;
    labelled(out, "owner ", call.owner.as_deref())?;
    if !call.client.is_empty() {
        labelled(out, "client ", Some(&call.client))?;
    }
    labelled(out, "from ", call.from.as_deref())?;
    let tool = esc(call.target());
    let server = esc(&call.server);
    let arguments = call.arguments();
    write!(out, "</td><td>{server}: <b>{tool}</b>")?;
    if !arguments.is_empty() {
        labelled(out, "with ", Some(&arguments))?;
    }
    write!(out, "</td><td><span class=\"v\">{}</span>", call.decision())?;
    if let Some(rule) = &call.rule {
        write!(out, " by <code>{}</code>", esc(rule))?;
    }
    small(out, row.approved_by().as_deref())?;
    let is_asked = call.decision() == "ask";
    small(out, is_asked.then_some("sent for approval").or(call.reason.as_deref()))?;
    small(out, call.message.as_deref())?;
    if let Some((name, revision)) = &call.policy {
        write!(out, "<small>policy {}, revision {revision}</small>", esc(name))?;
    }
    small(out, call.remark())?;
    out.write_all(b"</td><td>")?;
    match &row.end {
        Some(end) if end.is_not_reported() => out.write_all(b"not reported")?,
        Some(end) => {
            write!(out, "<span class=\"o\">{}</span>", esc(&end.status))?;
            small(out, end.cause.as_deref())?;
            let span = span(end.duration_us);
            let bytes = plural(end.bytes, "byte");
            write!(out, "<small>{span}, {bytes}</small>")?;
        }
        None if row.is_open() => out.write_all(b"<span class=\"o\">none in the log</span>")?,
        None => out.write_all(b"not forwarded")?,
    }
    small(out, row.execution().map(Execution::words))?;
    out.write_all(b"</td>")
}

fn small(out: &mut impl Write, text: Option<&str>) -> io::Result<()> {
    labelled(out, "", text)
}

fn labelled(out: &mut impl Write, label: &str, text: Option<&str>) -> io::Result<()> {
    let Some(text) = text else { return Ok(()) };
    let parts = ["<small>", label, &esc(text), "</small>"];
    parts.into_iter().try_for_each(|part| out.write_all(part.as_bytes()))
}
