//! The section with the working paper of an auditor's own test.

use std::io::{self, Write};

use super::esc;
use crate::paper::{FindingWeight, PaperFinding, WorkingPaper};
use crate::show::count;

pub(super) fn write(paper: &WorkingPaper, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "<h1>Working paper: {}</h1>", paper.title)?;
    writeln!(out, "<table>\n<caption>Result: {}</caption>\n<tbody>", paper.result().0)?;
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
    out.write_all(b"</tbody>\n</table>\n<table>\n<caption>Basis</caption>\n<tbody>\n")?;
    for (label, text) in paper.facts() {
        writeln!(out, "<tr><th scope=\"row\">{label}</th><td>{}</td></tr>", esc(&text))?;
    }
    out.write_all(b"</tbody>\n</table>\n")?;
    if !paper.findings.is_empty() {
        let heads = PaperFinding::COLUMNS.join("</th><th>");
        writeln!(out, "<table>\n<caption>Findings</caption>")?;
        writeln!(out, "<thead><tr><th>{heads}</th></tr></thead>\n<tbody>")?;
        for finding in &paper.findings {
            let cells = finding.cells().map(|cell| esc(&cell)).join("</td><td>");
            writeln!(out, "<tr><td>{cells}</td></tr>")?;
        }
        out.write_all(b"</tbody>\n</table>\n")?;
    }
    paper.more().map_or(Ok(()), |more| writeln!(out, "<p class=\"soft\">{more}.</p>"))
}
