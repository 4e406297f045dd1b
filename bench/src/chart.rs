//! Draws bar charts as SVG. Time series are drawn by `tollbook::load::chart`.

use std::fmt::Write as _;

/// The width of the label column, in pixels.
pub const LABELS: u64 = 210;
/// Like [`LABELS`], for labels that are whole phrases.
pub const LONG_LABELS: u64 = 220;

/// The chart's width and a row's height, in pixels.
const WIDTH: u64 = 760;
const ROW: u64 = 26;
/// The length of the longest bar, in pixels. Its value is printed after it.
const LONGEST: u64 = 350;

const OURS: &str = "#1f6f54";
const OTHERS: &str = "#b8bec6";

/// One bar.
#[derive(Clone, Debug)]
pub struct Bar {
    /// The text to the left of the bar.
    pub label: String,
    /// The bar's length, in the same unit for all bars.
    pub value: u64,
    /// The text to the right of the bar.
    pub shown: String,
    /// Whether the bar is Tollbook's, which is highlighted.
    pub ours: bool,
}

/// Draws horizontal bars, scaled to the longest. `labels` is [`LABELS`] or [`LONG_LABELS`]. The
/// texts must not contain `<` or `&`.
///
/// # Panics
/// Never: writing to a `String` does not fail.
pub fn svg(title: &str, labels: u64, bars: &[Bar]) -> String {
    let most = bars.iter().map(|bar| bar.value).max().unwrap_or_default().max(1);
    let rows = u64::try_from(bars.len()).unwrap_or_default();
    let height = ROW * (rows + 2);
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" \
         font-family=\"sans-serif\" font-size=\"13\" role=\"img\" aria-label=\"{title}\">\n\
         <rect width=\"{WIDTH}\" height=\"{height}\" fill=\"#fff\"/>\n\
         <text x=\"12\" y=\"20\" font-weight=\"bold\">{title}</text>\n"
    );
    let mut top = ROW + 12;
    for bar in bars {
        let length = (bar.value.saturating_mul(LONGEST) / most).max(1);
        let colour = if bar.ours { OURS } else { OTHERS };
        let middle = top + 14;
        let end = labels - 8;
        let behind = labels + length + 6;
        let written = writeln!(
            out,
            "<text x=\"{end}\" y=\"{middle}\" text-anchor=\"end\">{}</text>\
             <rect x=\"{labels}\" y=\"{top}\" width=\"{length}\" height=\"18\" fill=\"{colour}\"/>\
             <text x=\"{behind}\" y=\"{middle}\">{}</text>",
            bar.label, bar.shown
        );
        written.expect("writing to a `String` does not fail");
        top += ROW;
    }
    out + "</svg>\n"
}
