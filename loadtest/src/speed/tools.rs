//! Measures the cost of tool control: throughput, and memory for users' label counters.

use std::sync::Arc;
use std::time::Duration;

use tollbook::scenario::{ScenarioCallResult, ScenarioGateway};
use tollbook_state::command::OnChange;

use super::machine;
use super::table::{Row, ratio};
use crate::drive;
use crate::processes::{Gateway, HarnessError, POLICY, Upstream};

const OWNERS: usize = 100_000;
/// A shared machine's speed changes within seconds, so a difference of a few percent shows only
/// over many short turns. A round is four turns.
const ROUNDS: usize = 181;
/// Not a divisor of a second, so that a node's once-per-second work affects both policies equally.
const TURN: Duration = Duration::from_millis(170);
/// About the duration of two calls.
const SETTLED_AFTER: Duration = Duration::from_millis(25);
const CONTROL: &str = r#""tools": { "*": { "schema": "match", "labels": ["public"], "deny_if": [
  { "conditions": [ { "path": "seen.public", "op": "gt", "value": 9000000000000 } ] } ] },"#;
const LABELLED: &str = r#"{ "version": "1", "tools": {
  "read": { "labels": ["public", "private", "customers", "source"] } } }"#;

/// Runs one gateway with two grants, one for each policy. The same connections alternate between
/// them. The median of the rounds' ratios counts.
pub(super) fn rate(connections: usize) -> Result<Row, HarnessError> {
    println!("one gate: {ROUNDS} rounds with tool control and without, two minutes");
    let upstream = Upstream::start()?;
    let gateway = Gateway::start(&upstream)?;
    let controlled = POLICY.replace(r#""tools": {"#, CONTROL);
    // The names have equal length, so that only tool control makes the records differ.
    let with = gateway.target_under("with", &controlled)?;
    let without = gateway.target_under("none", POLICY)?;
    // This order cancels out a steady drift in the machine's speed.
    let turns = [&with, &without, &without, &with].repeat(ROUNDS);
    let calls = drive::in_turns(&turns, connections, TURN, SETTLED_AFTER)?;
    let round = |[first, second, third, fourth]: &[u64; 4]| {
        (first + fourth) * 1000 / (second + third).max(1)
    };
    let mut rounds: Vec<u64> = calls.as_chunks().0.iter().map(round).collect();
    rounds.sort_unstable();
    let quartile = |which: usize| rounds.get(ROUNDS * which / 4).copied().unwrap_or_default();
    let thousandths = quartile(2);
    println!(
        "  in thousandths: {thousandths}; half of the rounds between {} and {}",
        quartile(1),
        quartile(3)
    );
    gateway.stop_and_verify(&upstream)?;
    Ok(Row::aimed(
        "calls a second with schema, labels and `seen`, beside none",
        format!("{} times", ratio(thousandths, 1000)),
        "0.95 times",
        thousandths >= 950,
    ))
}

/// Measures a state built in this process. Run it early: reusing freed memory would skew the
/// result.
pub(super) fn memory() -> Result<Row, HarnessError> {
    let policy = tollbook_policy::check(LABELLED)
        .map_err(|_| HarnessError::of("the policy does not load"))?;
    let mut stage = ScenarioGateway::default();
    stage.apply("labelled", Arc::new(policy));
    stage.add_server("server", OnChange::Hold);
    let owners = (0..OWNERS).map(|number| format!("person-{number}@acme.example"));
    for owner in owners.clone() {
        stage.add_grant(&owner, "server", "labelled", Some(&owner));
    }
    let before = machine::resident_kib(std::process::id())?;
    // Use the first and the last hour of the window, so that each counter allocates all its hours.
    for _ in 0..2 {
        for owner in owners.clone() {
            if !matches!(
                stage.call(&owner, "read", None, r#""text""#),
                Some(ScenarioCallResult::Allowed(_))
            ) {
                return Err(HarnessError::new(format!("the call of {owner} did not pass")));
            }
        }
        stage.wait(Duration::from_hours(24));
    }
    let more = machine::resident_kib(std::process::id())?.saturating_sub(before);
    Ok(Row::aimed(
        "sums of 100,000 owners with 4 labels",
        format!("{} MiB", more >> 10),
        "64 MiB",
        more <= 64 << 10,
    ))
}
