//! The first pages of a report with a working paper, which an auditor prints and signs.

use std::io::{self, Write};

use super::esc;
use super::summary::SIGN;
use crate::accounting::ItemClass;
use crate::money::PaperMoney;
use crate::paper::{FindingWeight, PaperFinding, WorkingPaper};
use crate::show::{count, plural};

/// The result with a capital letter.
pub(super) fn result_word(paper: &WorkingPaper) -> String {
    let (first, rest) = paper.result().split_at(1);
    first.to_uppercase() + rest
}

pub(super) fn write(paper: &WorkingPaper, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "<section class=\"paper\">\n<h1>Working paper: {}</h1>", paper.title)?;
    banner(paper, out)?;
    if paper.is_verified() {
        totals(paper, out)?;
        money(paper, out)?;
        accounting(paper, out)?;
    }
    if !paper.findings.is_empty() {
        out.write_all(
            b"<h2>Findings</h2>\n<table>\n<thead><tr><th>Finding</th><th>Row and call</th>\
              <th class=\"n\">Amount</th></tr></thead>\n<tbody>\n",
        )?;
        paper.findings.iter().try_for_each(|found| finding(found, out))?;
        out.write_all(b"</tbody>\n</table>\n")?;
    }
    if let Some(more) = paper.more() {
        writeln!(out, "<p class=\"soft\">{}.</p>", with_code(&more))?;
    }
    out.write_all(b"<h2>Basis</h2>\n<dl class=\"facts\">\n")?;
    for (label, text) in &paper.basis {
        writeln!(out, "<dt>{label}</dt><dd>{}</dd>", with_code(text))?;
    }
    writeln!(out, "</dl>\n<div class=\"signing\">\n{SIGN}</div>\n</section>")
}

/// Escapes a text, and shows its parts in backticks as code.
fn with_code(text: &str) -> String {
    let text = esc(text);
    if text.matches('`').count() % 2 == 1 {
        return text.into_owned();
    }
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    let shown = |(part, is_code): (&str, bool)| {
        if is_code { format!("<code>{part}</code>") } else { part.to_owned() }
    };
    parts.map(shown).collect()
}

fn banner(paper: &WorkingPaper, out: &mut dyn Write) -> io::Result<()> {
    let (class, sentence) = match paper.result() {
        "passed" => ("good", "Everything was tested, without an exception.".to_owned()),
        "incomplete" => {
            ("look", "No exception was found, but not everything was tested.".to_owned())
        }
        "exceptions" => {
            let exceptions = plural(paper.total_of(FindingWeight::Exception), "exception");
            ("bad", format!("The test found {exceptions}."))
        }
        _ => ("bad", "The audit log failed verification, so nothing was tested.".to_owned()),
    };
    let word = result_word(paper);
    writeln!(out, "<div class=\"verdict {class}\">\n<p><strong>{word}</strong> {sentence}</p>")?;
    for gap in &paper.gaps {
        writeln!(out, "<p>Not tested: {}.</p>", with_code(gap))?;
    }
    out.write_all(b"</div>\n")?;
    for (_, text) in paper.basis.iter().filter(|(label, _)| *label == "population") {
        writeln!(out, "<p class=\"soft\">Population: {}.</p>", esc(text))?;
    }
    Ok(())
}

fn totals(paper: &WorkingPaper, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(b"<h2>Totals</h2>\n<table>\n<tbody>\n")?;
    let most = paper.totals.values().copied().max().unwrap_or(0).max(1);
    for (kind, total) in &paper.totals {
        let class = match kind.weight {
            FindingWeight::Passed | FindingWeight::Note => "a",
            FindingWeight::Exception => "d",
            FindingWeight::Unchecked => "q",
        };
        // A single exception among many calls stays visible.
        let width = (total * 200).div_ceil(most);
        writeln!(
            out,
            "<tr><td>{}</td><td class=\"n\">{}</td><td><svg class=\"bar\" viewBox=\"0 0 200 8\" \
             preserveAspectRatio=\"none\" aria-hidden=\"true\">\
             <rect class=\"{class}\" width=\"{width}\" height=\"8\"/></svg></td></tr>",
            kind.label,
            count(*total)
        )?;
    }
    out.write_all(b"</tbody>\n</table>\n")
}

fn money(paper: &WorkingPaper, out: &mut dyn Write) -> io::Result<()> {
    if paper.money().next().is_none() {
        return Ok(());
    }
    out.write_all(b"<h2>Amounts by currency</h2>\n<table>\n<tbody>\n")?;
    for (kind, sum) in paper.money() {
        writeln!(out, "<tr><td>{}</td><td class=\"n\">{}</td></tr>", kind.label, shown(&sum))?;
    }
    out.write_all(b"</tbody>\n</table>\n")
}

fn shown(money: &PaperMoney) -> String {
    format!("{} {}", money.grouped(), esc(&money.currency)).trim_end().to_owned()
}

fn accounting(paper: &WorkingPaper, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(
        b"<h2>What was tested</h2>\n<table>\n<thead><tr><td></td><th class=\"n\">Tested</th>\
          <th class=\"n\">Excluded</th><th class=\"n\">Untested</th><th class=\"n\">All</th></tr>\
          </thead>\n<tbody>\n",
    )?;
    for (subject, accounting) in paper.accountings() {
        write!(out, "<tr><th scope=\"row\">All {subject}</th>")?;
        let counts = ItemClass::ALL.map(|class| accounting.count(class));
        for number in counts.into_iter().chain([accounting.total]) {
            write!(out, "<td class=\"n\">{}</td>", count(number))?;
        }
        out.write_all(b"</tr>\n")?;
        for (reason, own, number) in accounting.left_out() {
            write!(out, "<tr class=\"soft\"><td>of these, {reason}</td>")?;
            for class in ItemClass::ALL {
                let number = if class == own { count(number) } else { String::new() };
                write!(out, "<td class=\"n\">{number}</td>")?;
            }
            out.write_all(b"<td></td></tr>\n")?;
        }
    }
    out.write_all(b"</tbody>\n</table>\n")
}

fn finding(finding: &PaperFinding, out: &mut dyn Write) -> io::Result<()> {
    let PaperFinding { kind, call, line, key, detail, amount } = finding;
    write!(out, "<tr><td><b>{}</b><br>{}</td><td>", kind.name, with_code(detail))?;
    if let Some(line) = line {
        write!(out, "Line {line} ")?;
    }
    write!(out, "<code>{}</code>", esc(key))?;
    if let Some(call) = call {
        let [user, server, tool] = [&call.user, &call.server, &call.tool].map(|text| esc(text));
        write!(
            out,
            "<small>{user} called {server}: {tool}</small><small>{}, record {}</small>\
             <small class=\"id\">{}</small>",
            esc(&call.time),
            call.record,
            esc(&call.id)
        )?;
    }
    writeln!(
        out,
        "</td><td class=\"n\">{}</td></tr>",
        amount.as_ref().map(shown).unwrap_or_default()
    )
}
