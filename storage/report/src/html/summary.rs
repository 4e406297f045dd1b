//! The first page of the HTML report, which an auditor prints and signs.

use std::io::{self, Write};

use super::{chart, esc};
use crate::Evidence;
use crate::show::count;
use crate::summary::{SERVERS_MAX, SummaryPage};
use tollbook_audit::report::VerificationResult;

pub(super) const SIGN: &str = "\
<div class=\"sign\">
<p>Name</p><p>Organisation</p><p>Trust file received from</p>
<p>Date</p><p>Signature</p><p>Remarks</p>
</div>
";

/// With more lines of changes and events, the printed page omits its charts, to stay one page.
const LINES_WITH_CHARTS_MAX: usize = 15;

pub(super) fn write(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let summary = SummaryPage::of(evidence);
    let lines: usize = summary.oversight.iter().map(|(_, lines)| lines.len()).sum();
    let crowded = if lines > LINES_WITH_CHARTS_MAX { " crowded" } else { "" };
    write!(
        out,
        "<section class=\"summary{crowded}\">\n<h1>Audit report</h1>\n\
         <p class=\"soft\">Tool calls that AI agents made through a Tollbook gateway</p>\n\
         <dl class=\"facts\">\n<dt>Covers</dt><dd>{}</dd>\n<dt>Period</dt><dd>{}</dd>\n</dl>\n",
        esc(&summary.covers),
        esc(&summary.period)
    )?;
    result(evidence, &summary, out)?;
    calls(evidence, out)?;
    out.write_all(b"<dl class=\"facts oversight\">\n")?;
    for (heading, lines) in &summary.oversight {
        write!(out, "<dt>{heading}</dt><dd>")?;
        for line in lines {
            write!(out, "<p>{}</p>", esc(line))?;
        }
        out.write_all(b"</dd>\n")?;
    }
    out.write_all(b"</dl>\n<h2>What was not checked</h2>\n<ul>\n")?;
    for line in &summary.not_checked {
        let line = esc(line).replacen('`', "<code>", 1);
        writeln!(out, "<li>{}</li>", line.replacen('`', "</code>", 1))?;
    }
    out.write_all(
        b"</ul>\n<div class=\"signing\">\n<h2>Evidence for this page</h2>\n<dl class=\"facts\">\n",
    )?;
    for (name, text) in &summary.signed {
        writeln!(out, "<dt>{name}</dt><dd><code>{}</code></dd>", esc(text))?;
    }
    write!(out, "</dl>\n{SIGN}</div>\n</section>\n")
}

fn result(evidence: &Evidence, summary: &SummaryPage, out: &mut dyn Write) -> io::Result<()> {
    let report = &evidence.report;
    let has_failed_test =
        evidence.paper.as_ref().is_some_and(|paper| paper.assess().exit_code() != 0);
    let class = match report.verdict {
        // Green would suggest that the test has passed.
        VerificationResult::Valid if has_failed_test => "plain",
        VerificationResult::Valid if summary.cautions.is_empty() => "good",
        VerificationResult::Exceptions | VerificationResult::Valid => "look",
        VerificationResult::Damaged
        | VerificationResult::Diverged
        | VerificationResult::Incomplete
        | VerificationResult::Tampered
        | VerificationResult::Unreadable => "bad",
    };
    write!(
        out,
        "<div class=\"verdict {class}\">\n\
         <p><strong>{}</strong> <span class=\"soft\">result: {}</span></p>\n<p>{}</p>\n",
        summary.result,
        report.verdict.name(),
        esc(evidence.verdict())
    )?;
    if let Some(finding) = &report.finding {
        writeln!(out, "<p><code>{}</code></p>", esc(&finding.to_string()))?;
    }
    let exceptions = report.exceptions();
    if !exceptions.is_empty() {
        writeln!(out, "<p>Warnings: {}.</p>", esc(&exceptions.join("; ")))?;
    }
    if let Some(warning) = evidence.warning() {
        writeln!(out, "<p><b>{}</b></p>", esc(warning))?;
    }
    for caution in &summary.cautions {
        writeln!(out, "<p><b>{}</b></p>", esc(caution))?;
    }
    out.write_all(b"</div>\n")
}

fn calls(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let calls = evidence.tally.calls();
    out.write_all(b"<dl class=\"figures\">\n")?;
    for (name, number) in [
        ("Calls", calls.total()),
        ("Allowed", calls.allowed),
        ("Denied", calls.denied),
        ("Sent for approval", calls.asked),
        ("Without an outcome", evidence.tally.open()),
    ] {
        writeln!(out, "<div><dt>{name}</dt><dd>{}</dd></div>", count(number))?;
    }
    out.write_all(b"</dl>\n<div class=\"charts\">\n")?;
    chart::decisions(out, calls)?;
    chart::most(out, "Calls by server", &evidence.tally.calls.servers, SERVERS_MAX)?;
    out.write_all(b"</div>\n")
}
