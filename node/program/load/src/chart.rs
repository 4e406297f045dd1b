//! Latency charts as SVG, standalone or embedded, for light and dark themes.

use tollbook_base::text::escaped;

/// The chart's width, the plot's height, and the side margins.
const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 220.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 16.0;
/// The height of the title and legend, and of each row of event labels.
const HEAD: f64 = 58.0;
const ROW: f64 = 15.0;
/// The number of rows of event labels. Neighbouring labels use different rows.
const ROWS: usize = 3;
/// The most horizontal grid lines that stay readable.
const LINES_MAX: usize = 8;

/// Colours are set in CSS, so that an embedded chart follows the page's light or dark theme.
const STYLE: &str = "\
<style>
.chart{--p:#fff;--i:#1b1f23;--s:#59636e;--l:#d8dee4;
--c0:#2f6fb0;--c1:#c9552f;--c2:#17693f;--c3:#8a929b}
@media screen and (prefers-color-scheme:dark){
.chart{--p:#14181c;--i:#e3e7eb;--s:#9aa5b1;--l:#343c44;
--c0:#6ba3dc;--c1:#ec835f;--c2:#5cc98f;--c3:#7d8792}}
.chart text{fill:var(--i);font:13px sans-serif}.chart .t{font-weight:bold}.chart .s{fill:var(--s)}
.chart path{fill:none;stroke:var(--l)}.chart .e{stroke:var(--s);stroke-dasharray:3 3}
.chart .c{stroke-width:2;stroke-linejoin:round}.chart .d{stroke-dasharray:5 4}
</style>
";

/// The quantity on the horizontal axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HorizontalAxis {
    /// Calls per second.
    Rate,
    /// Seconds.
    Time,
}

/// A curve's colour, which is the same in all charts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colour {
    /// For the main curve.
    Blue,
    /// For the curve that it is compared with.
    Green,
    /// For background curves.
    Grey,
    /// For values that should stay low.
    Orange,
}

/// One latency curve.
#[derive(Clone, Debug)]
pub struct Curve {
    /// The label in the legend.
    pub name: String,
    pub colour: Colour,
    pub is_dashed: bool,
    /// Each point's horizontal position and latency in milliseconds. `None` leaves a gap.
    pub points: Vec<(f64, Option<f64>)>,
}

/// An event to mark in a chart.
#[derive(Clone, Debug)]
pub struct ChartMarker {
    /// The position on the horizontal axis.
    pub at: f64,
    pub name: String,
}

/// The plot's position, and the ranges of its axes.
struct PlotArea {
    across: HorizontalAxis,
    from: f64,
    to: f64,
    low: f64,
    high: f64,
    top: f64,
}

/// Renders the chart. Latencies use a logarithmic scale that covers all of them.
pub fn svg(
    title: &str,
    across: HorizontalAxis,
    curves: &[Curve],
    events: &[ChartMarker],
) -> String {
    let frame = PlotArea::of(across, curves, events);
    let mut out = begin(title, frame.top + HEIGHT + 28.0);
    key(curves, &mut out);
    frame.draw(&mut out);
    for (event, row) in events.iter().zip((0..ROWS).cycle()) {
        let x = frame.x(event.at);
        let y = HEAD + ROW * row as f64 + 4.0;
        out += &format!(
            "<path class=\"e\" d=\"M{x:.1} {:.1}V{:.1}\"/>\
             <text x=\"{:.1}\" y=\"{y:.1}\">{}</text>\n",
            y - 10.0,
            frame.top + HEIGHT,
            x + 4.0,
            escaped(&event.name)
        );
    }
    for curve in curves {
        out += &frame.path(curve);
    }
    out + "</svg>\n"
}

/// Renders one bar for each label, on a linear scale of milliseconds.
pub(crate) fn bars(title: &str, bars: &[(String, Colour, f64)]) -> String {
    const LABEL: f64 = 150.0;
    const STEP: f64 = 24.0;
    let longest = bars.iter().map(|(.., ms)| *ms).fold(1e-3, f64::max);
    let mut out = begin(title, 40.0 + STEP * bars.len() as f64);
    for (row, (label, colour, ms)) in bars.iter().enumerate() {
        let y = 34.0 + STEP * row as f64;
        let width = ms.max(0.0) / longest * (WIDTH - LABEL - 90.0);
        out += &format!(
            "<text x=\"12\" y=\"{line}\">{}</text><rect x=\"{LABEL}\" y=\"{y}\" \
             width=\"{width:.1}\" height=\"18\" style=\"fill:var(--c{})\"/>\
             <text x=\"{:.1}\" y=\"{line}\">{}</text>\n",
            escaped(label),
            colour.number(),
            LABEL + width + 6.0,
            shown_time(*ms),
            line = y + 14.0,
        );
    }
    out + "</svg>\n"
}

/// The start of a chart: its background and title.
fn begin(title: &str, height: f64) -> String {
    let title = escaped(title);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"chart\" role=\"img\" \
         viewBox=\"0 0 {WIDTH} {height}\" aria-label=\"{title}\">\n{STYLE}\
         <rect width=\"{WIDTH}\" height=\"{height}\" style=\"fill:var(--p)\"/>\n\
         <text class=\"t\" x=\"12\" y=\"20\">{title}</text>\n"
    )
}

impl Colour {
    /// The number of its variable in [`STYLE`].
    const fn number(self) -> u8 {
        match self {
            Self::Blue => 0,
            Self::Orange => 1,
            Self::Green => 2,
            Self::Grey => 3,
        }
    }
}

impl PlotArea {
    fn of(across: HorizontalAxis, curves: &[Curve], events: &[ChartMarker]) -> Self {
        let all = || curves.iter().flat_map(|curve| &curve.points);
        let times = || all().filter_map(|(_, ms)| *ms).filter(|ms| *ms > 0.0);
        let low = nice_below(times().fold(f64::INFINITY, f64::min).min(1_000.0));
        let ends = events.iter().map(|event| event.at);
        let ends = all().map(|(at, _)| *at).chain(ends);
        let from = match across {
            HorizontalAxis::Time => 0.0,
            HorizontalAxis::Rate => ends.clone().fold(f64::INFINITY, f64::min).min(1e12),
        };
        Self {
            across,
            from,
            to: ends.fold(0.0, f64::max).max(from + 1e-3),
            low,
            high: nice_above(times().fold(0.0, f64::max)).max(low * 5.0),
            top: HEAD + ROW * events.len().min(ROWS) as f64,
        }
    }

    fn x(&self, at: f64) -> f64 {
        LEFT + (at - self.from) / (self.to - self.from) * (WIDTH - LEFT - RIGHT)
    }

    fn y(&self, ms: f64) -> f64 {
        let part = (ms.max(self.low) / self.low).log10() / (self.high / self.low).log10();
        self.top + HEIGHT - part * HEIGHT
    }

    /// Draws the grid lines and the axis labels.
    fn draw(&self, out: &mut String) {
        for ms in lines(self.low, self.high) {
            let y = self.y(ms);
            let end = LEFT - 6.0;
            let right = WIDTH - RIGHT;
            *out += &format!(
                "<path d=\"M{LEFT} {y:.1}H{right}\"/><text class=\"s\" x=\"{end}\" y=\"{:.1}\" \
                 text-anchor=\"end\">{}</text>\n",
                y + 4.0,
                shown_time(ms)
            );
        }
        let step = step(self.across, self.to - self.from);
        let first = (self.from / step).ceil();
        let ticks = (0..20).map(|tick| (first + f64::from(tick)) * step);
        for at in ticks.take_while(|at| *at <= self.to) {
            // Keep the last label inside the chart.
            let is_last = self.x(at) > WIDTH - 40.0;
            let anchor = if is_last { "end" } else { "middle" };
            *out += &format!(
                "<text class=\"s\" x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"{anchor}\">{}</text>\n",
                self.x(at),
                self.top + HEIGHT + 18.0,
                shown_at(self.across, at)
            );
        }
    }

    fn path(&self, curve: &Curve) -> String {
        let mut path = String::new();
        let mut is_on = false;
        for (at, ms) in &curve.points {
            if let Some(ms) = ms {
                let to = if is_on { 'L' } else { 'M' };
                path += &format!("{to}{:.1} {:.1}", self.x(*at), self.y(*ms));
                // A tiny segment makes an isolated point visible.
                path += if is_on { "" } else { "h.1" };
            }
            is_on = ms.is_some();
        }
        format!("<path {} d=\"{path}\"/>\n", stroke_attributes(curve))
    }
}

/// Draws the legend: a sample of each curve, and its name.
fn key(curves: &[Curve], out: &mut String) {
    let mut left = 12.0;
    for curve in curves {
        let name = escaped(&curve.name);
        *out += &format!(
            "<path {} d=\"M{left} 37h22\"/><text x=\"{}\" y=\"41\">{name}</text>\n",
            stroke_attributes(curve),
            left + 28.0
        );
        left += 52.0 + 7.0 * curve.name.chars().count() as f64;
    }
}

fn stroke_attributes(curve: &Curve) -> String {
    let colour = curve.colour.number();
    let dashed = if curve.is_dashed { " d" } else { "" };
    format!("class=\"c{dashed}\" style=\"stroke:var(--c{colour})\"")
}

/// The first of 1, 2, 5 and 10 times the number's power of ten that satisfies `is_good`.
fn nice(number: f64, is_good: impl Fn(f64) -> bool) -> f64 {
    let power = 10_f64.powf(number.max(1e-6).log10().floor());
    let candidates = [1.0, 2.0, 5.0, 10.0].map(|part| part * power);
    candidates.into_iter().find(|candidate| is_good(*candidate)).unwrap_or(power)
}

fn nice_above(number: f64) -> f64 {
    nice(number, |candidate| candidate >= number * 0.999)
}

fn nice_below(number: f64) -> f64 {
    let above = nice(number, |candidate| candidate > number * 1.001);
    // The next one down from 1, 2, 5 and 10.
    let is_two = (above.log10().rem_euclid(1.0) - 2_f64.log10()).abs() < 1e-6;
    let is_one = above.log10().rem_euclid(1.0) < 1e-6 || above.log10().rem_euclid(1.0) > 1.0 - 1e-6;
    match (is_one, is_two) {
        (true, _) | (_, true) => above / 2.0,
        (false, false) => above / 2.5,
    }
}

/// The latencies that get a grid line: 1, 2 and 5 times each power of ten, or only the powers if
/// those are too many.
fn lines(low: f64, high: f64) -> Vec<f64> {
    let first = low.log10().floor();
    let all = (0..16).flat_map(|power| {
        let power = 10_f64.powf(first + f64::from(power));
        [1.0, 2.0, 5.0].map(|part| (part, part * power))
    });
    let inside = all.filter(|(_, ms)| *ms >= low * 0.999 && *ms <= high * 1.001);
    let inside: Vec<(f64, f64)> = inside.collect();
    let is_many = inside.len() > LINES_MAX;
    let kept = inside.into_iter().filter(|(part, _)| !is_many || *part == 1.0);
    kept.map(|(_, ms)| ms).collect()
}

/// The distance between ticks on the horizontal axis, for about six labels.
fn step(across: HorizontalAxis, width: f64) -> f64 {
    const HOUR: f64 = 3_600.0;
    let clock = [15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1_800.0, HOUR];
    let clock = clock.into_iter().chain([2.0, 6.0, 12.0, 24.0, 72.0, 240.0].map(|h| h * HOUR));
    let wanted = width / 6.0;
    match clock.filter(|step| *step >= wanted).reduce(f64::min) {
        Some(step) if across == HorizontalAxis::Time && wanted > 10.0 => step,
        Some(_) | None => nice_above(wanted),
    }
}

fn shown_at(across: HorizontalAxis, at: f64) -> String {
    match across {
        HorizontalAxis::Rate => format!("{}/s", trimmed(at)),
        HorizontalAxis::Time if at >= 7_200.0 => format!("{} h", trimmed(at / 3_600.0)),
        HorizontalAxis::Time if at >= 120.0 => format!("{} min", trimmed(at / 60.0)),
        HorizontalAxis::Time => format!("{} s", trimmed(at)),
    }
}

fn shown_time(ms: f64) -> String {
    if ms >= 1_000.0 {
        format!("{} s", trimmed(ms / 1_000.0))
    } else {
        format!("{} ms", trimmed(ms))
    }
}

/// Formats a number with at most three decimals and no trailing zeros.
fn trimmed(number: f64) -> String {
    let text = format!("{number:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scales_hold_all_times_and_are_readable() {
        for (ms, below, above) in [(0.3, 0.2, 0.5), (1.0, 1.0, 1.0), (7.0, 5.0, 10.0)] {
            let close = |one: f64, other: f64| (one / other - 1.0).abs() < 1e-6;
            assert!(close(nice_below(ms), below), "{ms}: {}", nice_below(ms));
            assert!(close(nice_above(ms), above), "{ms}: {}", nice_above(ms));
        }
        let shown = |low, high| lines(low, high).into_iter().map(shown_time).collect::<Vec<_>>();
        assert_eq!(shown(0.2, 2.0), ["0.2 ms", "0.5 ms", "1 ms", "2 ms"]);
        let wide = ["0.1 ms", "1 ms", "10 ms", "100 ms", "1 s", "10 s"];
        assert_eq!(shown(0.1, 10_000.0), wide);
        assert_eq!(shown_at(HorizontalAxis::Time, 5_400.0), "90 min");
        assert_eq!(shown_at(HorizontalAxis::Rate, 2_500.0), "2500/s");
    }

    #[test]
    fn an_empty_chart_renders_and_labels_are_escaped() {
        let curve = |points: Vec<(f64, Option<f64>)>| Curve {
            name: "<p50>".to_owned(),
            colour: Colour::Blue,
            is_dashed: false,
            points,
        };
        for points in [vec![], vec![(1.0, None)], vec![(0.0, Some(1.0)), (2.0, Some(1e7))]] {
            let svg = svg("a & b", HorizontalAxis::Time, &[curve(points)], &[]);
            assert!(svg.contains("a &amp; b") && svg.contains("&lt;p50&gt;"), "{svg}");
            assert!(!svg.contains("NaN") && !svg.contains("inf"), "{svg}");
        }
    }
}
