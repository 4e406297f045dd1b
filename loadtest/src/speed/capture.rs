//! What payload capture costs: calls a second through one node, with capture off and on in turns.

use std::time::Duration;

use super::table::{Row, ratio};
use super::targets::median;
use crate::drive;
use crate::peers::{Gate, PeerError, Upstream};

const CALLERS: usize = 64;
const TURNS: usize = 5;
const ARGUMENT_BYTES: usize = 414;
/// The part of a call's body that is not its arguments.
const ENVELOPE_BYTES: usize = 206;

pub(super) fn run(seconds: u64) -> Result<Vec<Row>, PeerError> {
    println!("\none node at each capture level, {TURNS} turns of {seconds} s");
    let upstream = Upstream::start()?;
    let gate = Gate::start(&upstream)?;
    let target = [gate.target().with_body(ENVELOPE_BYTES + ARGUMENT_BYTES)];
    let rate = |level| {
        gate.command(&["audit", "capture", level])?;
        let figures = drive::closed_loop(&target, CALLERS, Duration::from_secs(seconds));
        if figures.errors > 0 {
            return Err(PeerError::of("calls failed"));
        }
        Ok((figures.calls / seconds.max(1)).max(1))
    };
    let (mut arguments, mut all) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        let rates = [rate("none")?, rate("arguments")?, rate("all")?];
        println!("  none, arguments, all: {rates:?} calls/s");
        arguments.push(rates[1] * 1000 / rates[0]);
        all.push(rates[2] * 1000 / rates[0]);
    }
    gate.stop_and_verify(&upstream)?;
    let (arguments, all) = (median(arguments), median(all));
    let times = |thousandths| format!("{} times", ratio(thousandths, 1000));
    Ok(vec![
        Row::aimed(
            "calls a second when arguments of 414 bytes are captured",
            times(arguments),
            "0.9 times",
            arguments >= 900,
        ),
        Row::plain("the same with their results", times(all)),
    ])
}
