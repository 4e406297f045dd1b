//! Charts as inline SVG. The numbers also appear as text, so the report is complete without them.

use std::io::{self, Write};

use super::esc;
use crate::show::plural;
use crate::tally::{CallsByName, DecisionCounts, Timeline};
use tollbook_audit::time;

/// The most names that a chart shows.
const NAMED_MAX: usize = 12;
/// A timeline with fewer bars is omitted.
const BARS_MIN: u64 = 4;
/// Width of a whole bar.
const WIDE: u64 = 1000;

pub(super) fn names(out: &mut dyn Write, title: &str, names: &CallsByName) -> io::Result<()> {
    most(out, title, names, NAMED_MAX)
}

/// One bar for each of the `limit` most frequent names, and one for all others.
pub(super) fn most(
    out: &mut dyn Write,
    title: &str,
    names: &CallsByName,
    limit: usize,
) -> io::Result<()> {
    let (named, others) = names.top(limit);
    let most = named.iter().map(|(_, calls)| calls.total()).max();
    let Some(most) = most.map(|most| most.max(others.total())) else {
        return Ok(());
    };
    write!(out, "<table>\n<caption>{title}</caption>\n<tbody>\n")?;
    let others = (others.total() > 0).then_some(("all others", others));
    for (name, calls) in named.into_iter().chain(others) {
        write!(
            out,
            "<tr><td>{}</td><td class=\"n\">{}</td><td><svg class=\"bar\" viewBox=\"0 0 {WIDE} 8\" \
             preserveAspectRatio=\"none\" aria-hidden=\"true\">",
            esc(name),
            calls.shown()
        )?;
        let mut x = 0;
        for (class, number) in parts(calls) {
            let width = part(number, most);
            if width > 0 {
                write!(out, "<rect class=\"{class}\" x=\"{x}\" width=\"{width}\" height=\"8\"/>")?;
            }
            x += width;
        }
        out.write_all(b"</svg></td></tr>\n")?;
    }
    out.write_all(b"</tbody>\n</table>\n")
}

/// The style class and the number of each decision.
const fn parts(calls: DecisionCounts) -> [(&'static str, u64); 3] {
    [("a", calls.allowed), ("q", calls.asked), ("d", calls.denied)]
}

/// A ring of the calls by decision.
pub(super) fn decisions(out: &mut dyn Write, calls: DecisionCounts) -> io::Result<()> {
    if calls.total() == 0 {
        return Ok(());
    }
    let ring = format!("<circle cx=\"21\" cy=\"21\" r=\"16\" pathLength=\"{WIDE}\"");
    let share = |number: u64| {
        // Rounding must not hide a single denial, or claim that all calls were allowed.
        let halves = number.saturating_mul(2000) / calls.total();
        match halves.div_ceil(2) {
            0 if number > 0 => "under 0.1".into(),
            1000 if number < calls.total() => "over 99.9".into(),
            tenths => format!("{}.{}", tenths / 10, tenths % 10),
        }
    };
    let asked = match calls.asked {
        0 => String::new(),
        asked => format!("<span class=\"key ask\">{}% for approval</span>", share(asked)),
    };
    // Each arc begins at the top, and covers the beginning of the longer arc before it.
    let denied = part(calls.denied, calls.total());
    write!(
        out,
        "<figure><figcaption>Calls by decision</figcaption>\n\
         <svg class=\"ring\" viewBox=\"0 0 42 42\" aria-hidden=\"true\">{ring} class=\"a\"/>\
         {ring} class=\"q\" stroke-dasharray=\"{} {WIDE}\"/>\
         {ring} class=\"d\" stroke-dasharray=\"{denied} {WIDE}\"/></svg>\n\
         <p><span class=\"key\">{}% allowed</span><span class=\"key no\">{}% denied</span>\
         {asked}</p>\n</figure>\n",
        denied + part(calls.asked, calls.total()),
        share(calls.allowed),
        share(calls.denied),
    )
}

/// Scales a number to a bar's length. A non-zero number always gets a visible bar.
fn part(number: u64, most: u64) -> u64 {
    let part = number.saturating_mul(WIDE) / most.max(1);
    part.max(u64::from(number > 0) * 4)
}

pub(super) fn timeline(out: &mut dyn Write, timeline: &Timeline) -> io::Result<()> {
    let most = timeline.bars().map(|(_, _, calls)| calls.total()).max();
    let (Some(most), Some((_, first, _)), Some((_, last, _))) =
        (most, timeline.bars().next(), timeline.bars().last())
    else {
        return Ok(());
    };
    let length = timeline.length();
    if length < BARS_MIN {
        return Ok(());
    }
    write!(
        out,
        "<h2>Calls by time</h2>\n<p class=\"soft\">Each bar is {}; highest: {}.\
         <span class=\"key\">allowed</span><span class=\"key no\">denied</span>\
         <span class=\"key ask\">sent for approval</span></p>\n\
         <svg class=\"time\" viewBox=\"0 0 {} {WIDE}\" preserveAspectRatio=\"none\" role=\"img\" \
         aria-label=\"Calls by time\">\n",
        timeline.step(),
        plural(most, "call"),
        length * 10,
    )?;
    for (at, t, calls) in timeline.bars() {
        write!(out, "<g><title>{}: {}</title>", time::short(t), calls.sentence(),)?;
        let x = at * 10 + 1;
        let mut y = WIDE;
        for (class, number) in parts(calls) {
            let height = part(number, most);
            y = y.saturating_sub(height);
            if height > 0 {
                write!(
                    out,
                    "<rect class=\"{class}\" x=\"{x}\" y=\"{y}\" width=\"8\" height=\"{height}\"/>"
                )?;
            }
        }
        out.write_all(b"</g>\n")?;
    }
    writeln!(
        out,
        "</svg>\n<p class=\"ends\"><span>{}</span><span>{}</span></p>",
        time::short(first),
        time::short(last)
    )
}
