//! What tool control costs a node: calls a second, and memory for what owners have seen.

use std::sync::Arc;
use std::time::Duration;

use tollbook_gate::story::{Played, Stage};
use tollbook_state::command::OnChange;

use super::machine;
use super::table::{Row, ratio};
use super::targets::median;
use crate::drive;
use crate::peers::{Gate, POLICY, PeerError, Upstream};

const OWNERS: usize = 100_000;
/// A difference of a few percent shows only in many short turns.
const TURNS: usize = 31;
const TURN: Duration = Duration::from_millis(500);
const CONTROL: &str = r#""tools": { "*": { "schema": "match", "labels": ["public"], "deny_if": [
  { "conditions": [ { "path": "seen.public", "op": "gt", "value": 9000000000000 } ] } ] },"#;
const LABELLED: &str = r#"{ "version": "1", "tools": {
  "read": { "labels": ["public", "private", "customers", "source"] } } }"#;

/// One gate under two policies in turns; the median of the pairs' ratios counts.
pub(super) fn rate(connections: usize) -> Result<Row, PeerError> {
    let upstream = Upstream::start()?;
    let gate = Gate::start(&upstream)?;
    let under = |policy: &str| {
        gate.apply(policy)?;
        let figures = drive::closed_loop(&[gate.target()], connections, TURN);
        match figures.errors {
            0 => Ok(figures.per_second()),
            errors => Err(PeerError::new(format!("{errors} calls failed"))),
        }
    };
    let controlled = POLICY.replace(r#""tools": {"#, CONTROL);
    // In this order, what a node does once a second does not always meet the same policy.
    let turn = |_| {
        let [first, second, third, fourth] = [&controlled, POLICY, POLICY, &controlled].map(under);
        Ok((first? + fourth?) * 1000 / (second? + third?).max(1))
    };
    let thousandths = median((0..TURNS).map(turn).collect::<Result<_, PeerError>>()?);
    gate.stop_and_verify(&upstream)?;
    Ok(Row::aimed(
        "calls a second with schema, labels and `seen`, beside none",
        format!("{} times", ratio(thousandths, 1000)),
        "0.95 times",
        thousandths >= 950,
    ))
}

/// A node's state in this process, which must not have freed much memory before.
pub(super) fn memory() -> Result<Row, PeerError> {
    let policy =
        tollbook_policy::check(LABELLED).map_err(|_| PeerError::of("the policy does not load"))?;
    let mut stage = Stage::default();
    stage.apply("labelled", Arc::new(policy));
    stage.add_server("server", OnChange::Hold);
    let owners = (0..OWNERS).map(|number| format!("person-{number}@acme.example"));
    for owner in owners.clone() {
        stage.add_grant(&owner, "server", "labelled", Some(&owner));
    }
    let before = machine::resident_kib(std::process::id())?;
    // The first and the last hour that count, so that each sum has room for all of them.
    for _ in 0..2 {
        for owner in owners.clone() {
            if !matches!(
                stage.call(&owner, "read", None, r#""text""#),
                Some(Played::Allowed(_))
            ) {
                return Err(PeerError::new(format!("the call of {owner} did not pass")));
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
