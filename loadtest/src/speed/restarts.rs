//! Measures the impact on clients of a killed leader and of graceful rolling restarts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tollbook_load::chart::{self, Colour, Curve, HorizontalAxis};

use super::gateways::Gateways;
use super::load::{CallEnding, Load, Sample, count, since};
use super::table::{Row, millis, quantiles, spread};
use crate::cluster::nodes::Node;
use crate::processes::HarnessError;

/// The interval between calls, across all nodes.
const CALL_EVERY: Duration = Duration::from_millis(2);
const CALLERS: usize = 600;
/// The quiet period between events.
const CALM_FOR: Duration = Duration::from_secs(3);
const READY_WITHIN: Duration = Duration::from_secs(60);
const SECOND_US: u64 = 1_000_000;
/// The number of events in the kill and the first rolling restart.
const SHOWN: usize = 6;
/// The width of one time bucket in the chart.
const POINT_US: u64 = 100_000;

/// Something that happened to a node.
struct Event {
    /// Microseconds since the start of the run.
    at_us: u64,
    label: String,
}

pub(super) fn run(rounds: usize, figures: Option<&Path>) -> Result<Vec<Row>, HarnessError> {
    println!("\na killed leader, then {rounds} rolling restarts, 500 calls a second");
    let gateways = Gateways::start(3)?;
    let begin = Instant::now();
    let load = Load {
        begin,
        addresses: &gateways.addresses(),
        holder: &gateways.holder,
        callers: CALLERS,
        every: Some(CALL_EVERY),
    };
    let stop = AtomicBool::new(false);
    let (events, samples) = std::thread::scope(|scope| {
        let load = scope.spawn(|| load.run(&stop));
        let events = befall(&gateways, rounds, begin);
        stop.store(true, Ordering::Relaxed);
        let samples = load.join().unwrap_or_default();
        events.map(|events| (events, samples))
    })?;
    for event in &events {
        println!("  {:>8}  {}", millis(event.at_us), event.label);
    }
    if let Some(figures) = figures {
        // The chart only needs the first rolling restart.
        let shown = events.get(..SHOWN).unwrap_or(&events);
        // Omit `all back`, whose label would overlap the others.
        let shown = shown.split_last().map_or(shown, |(_, named)| named);
        let end = shown.last().map_or(0, |last| last.at_us) + 2 * SECOND_US;
        std::fs::create_dir_all(figures)?;
        let samples = samples.iter().filter(|sample| sample.due_us < end);
        std::fs::write(figures.join("restarts.svg"), figure(samples, shown))?;
    }
    Ok(rows(rounds, &events, &samples))
}

/// Charts the median and maximum latency over time.
fn figure<'s>(samples: impl Iterator<Item = &'s Sample>, events: &[Event]) -> String {
    let mut points: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for sample in samples {
        let point = points.entry(sample.due_us / POINT_US).or_default();
        point.push(sample.took_us);
    }
    points.values_mut().for_each(|times| times.sort_unstable());
    let seconds = |us: u64| us as f64 / SECOND_US as f64;
    let curve = |name: &str, colour, of: fn(&[u64]) -> Option<&u64>| Curve {
        name: name.to_owned(),
        colour,
        is_dashed: false,
        points: points
            .iter()
            .map(|(at, times)| {
                let us = of(times).copied();
                (seconds(at * POINT_US), us.map(|us| seconds(us) * 1_000.0))
            })
            .collect(),
    };
    let events = events
        .iter()
        .map(|event| chart::ChartMarker { at: seconds(event.at_us), name: event.label.clone() });
    let curves = [
        curve("the slowest", Colour::Orange, |times| times.last()),
        curve("half of the calls", Colour::Blue, |times| times.get(times.len() / 2)),
    ];
    let title = "A call's time when nodes go";
    chart::svg(title, HorizontalAxis::Time, &curves, &events.collect::<Vec<_>>())
}

/// Kills the leader, performs the rolling restarts, and returns the events.
fn befall(gateways: &Gateways, rounds: usize, begin: Instant) -> Result<Vec<Event>, HarnessError> {
    let mut events = Vec::new();
    let mut note = |label: String| {
        let at_us = since(begin);
        events.push(Event { at_us, label });
    };
    std::thread::sleep(CALM_FOR);
    let leader = gateways.nodes.get(gateways.leader()?);
    let leader = leader.ok_or_else(|| HarnessError::new("no such node".into()))?;
    note("leader killed".into());
    leader.kill()?;
    std::thread::sleep(CALM_FOR);
    note("it starts again".into());
    ready(leader)?;
    std::thread::sleep(CALM_FOR);
    for _ in 0..rounds {
        for node in &gateways.nodes {
            note(format!("{} restarts", node.name));
            node.signal("-TERM")?;
            if let Some(bad) = node.wait()? {
                return Err(HarnessError::new(bad));
            }
            ready(node)?;
        }
        note("all back".into());
        std::thread::sleep(CALM_FOR);
    }
    Ok(events)
}

fn ready(node: &Node) -> Result<(), HarnessError> {
    let late = |_| HarnessError::new(format!("{} was not ready in time", node.name));
    node.serve()?.recv_timeout(READY_WITHIN).map_err(late)
}

fn rows(rounds: usize, events: &[Event], samples: &[Sample]) -> Vec<Row> {
    let at = |event: Option<&Event>| event.map_or(0, |event| event.at_us);
    // The third event is the first restart. All earlier samples count towards the kill.
    let restart_us = at(events.get(2));
    let (killed, restarted): (Vec<Sample>, Vec<Sample>) =
        samples.iter().partition(|sample| sample.due_us < restart_us);
    let lost = count(&restarted, CallEnding::Unknown) + count(&restarted, CallEnding::Refused);
    let worst = |samples: &[Sample]| {
        let seconds = samples.iter().map(|sample| sample.due_us / SECOND_US);
        let last = seconds.max().unwrap_or_default();
        let p99 = (0..=last).map(|second| {
            let of_second = samples.iter().filter(|s| s.due_us / SECOND_US == second);
            spread(of_second.map(|sample| sample.took_us)).value_at_quantile(0.99)
        });
        p99.max().unwrap_or_default()
    };
    let restarts = |what: &str| format!("{rounds} rolling restarts: {what}");
    vec![
        Row::plain(
            "a killed leader: calls, and how many on their way through it ended unknown",
            format!("{}, {}", killed.len(), count(&killed, CallEnding::Unknown)),
        ),
        Row::aimed(
            &restarts("failed calls that a client may not repeat"),
            format!("{lost} of {}", restarted.len()),
            "0",
            lost == 0,
        ),
        Row::plain(
            &restarts("a call's time"),
            quantiles(&spread(restarted.iter().map(|sample| sample.took_us))),
        ),
        Row::plain(&restarts("p99 of the worst second"), millis(worst(&restarted))),
    ]
}
