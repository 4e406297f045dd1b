//! Rotates the key-encryption key while nodes are killed. Afterwards, every credential must decrypt
//! to the value that was set last.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::super::client::{CallAnswer, NodeConnection};
use super::super::nodes::Node;
use super::super::seed::RandomStream;
use super::super::witness::Witness;
use super::super::{CHECK_EVERY, HEALED_WITHIN};
use super::{Credentials, set};
use crate::processes::HarnessError;

const KEPT: usize = 500;
/// Credential references per header, since a server has at most 32 headers.
const IN_HEADER: usize = 16;
/// The longest delay between starting a rotation and killing a node.
const KILLED_WITHIN_MS: u64 = 600;

/// The acceptable values of each credential: the last acknowledged one, and later unacknowledged
/// ones.
type Values = Vec<Vec<String>>;

pub(super) fn change(
    asked: &Credentials,
    nodes: &[Node],
    home: &Path,
    witness: &Witness,
) -> Result<Vec<String>, HarnessError> {
    let first = nodes.first().ok_or_else(|| HarnessError::new("no node".into()))?;
    println!("{KEPT} credentials are set");
    let mut values = Values::new();
    for number in 0..KEPT {
        let value = format!("v{number}");
        set(first, home, &format!("c{number}"), &value)?;
        values.push(vec![value]);
    }
    add_server(first, witness)?;
    let changed = while_nodes_die(asked, nodes, home, &mut values)?;
    println!("the keys changed {changed} times while {} nodes were killed", asked.kills);
    settle(nodes)?;
    let holder = first.grant_for("reader", "keeper", "free")?;
    let mut broken = Vec::new();
    for node in nodes {
        witness.take_keys();
        let answer = NodeConnection::to(&node.data).call(u64::MAX / 2, &holder);
        if answer != CallAnswer::Done {
            broken.push(format!("{}: a call with all credentials: {answer:?}", node.name));
            continue;
        }
        let sent = witness.take_keys().pop();
        let keys = sent.map(|sent| sent.keys).unwrap_or_default().join(",");
        let keys: Vec<&str> = keys.split(',').collect();
        let is_right = |(may, is): (&Vec<String>, &&str)| may.iter().any(|value| value == is);
        let right = values.iter().zip(&keys).filter(|pair| is_right(*pair)).count();
        println!("{}: {right} of {KEPT} values are as they were set", node.name);
        if right != KEPT {
            broken.push(format!("{}: {} values are lost or set back", node.name, KEPT - right));
        }
    }
    Ok(broken)
}

/// Adds a server whose headers contain all credentials, in order.
fn add_server(node: &Node, witness: &Witness) -> Result<(), HarnessError> {
    let numbers: Vec<usize> = (0..KEPT).collect();
    let headers = numbers.chunks(IN_HEADER).enumerate().map(|(at, numbers)| {
        let references = numbers.iter().map(|number| format!("{{stored:c{number}}}"));
        format!("X-Key-{at}: {}", references.collect::<Vec<_>>().join(","))
    });
    let headers: Vec<String> = headers.collect();
    let mut add = vec!["server", "add", "keeper", "--url", &witness.url];
    add.extend(headers.iter().flat_map(|header| ["--header", header]));
    node.command(&add)?;
    Ok(())
}

/// Rotates keys and kills nodes. Returns the number of successful rotations.
fn while_nodes_die(
    asked: &Credentials,
    nodes: &[Node],
    home: &Path,
    values: &mut Values,
) -> Result<usize, HarnessError> {
    let mut seed = RandomStream::stream(asked.seed, 1);
    let mut changed = 0;
    for kill in 0..asked.kills {
        if kill % 20 == 0 {
            println!("{kill} of {} nodes killed", asked.kills);
        }
        let number = seed.below(KEPT);
        let by = seed.below(nodes.len());
        let dies = seed.below(nodes.len());
        let (Some(by), Some(dies)) = (nodes.get(by), nodes.get(dies)) else {
            continue;
        };
        // Rejected while the previous rotation is still re-encrypting values.
        changed += usize::from(by.command(&["seal", "rotate"]).is_ok());
        std::thread::sleep(Duration::from_millis(seed.between(0, KILLED_WITHIN_MS)));
        dies.kill()?;
        let other = nodes.iter().find(|node| node.name != dies.name);
        let value = format!("v{number}-{kill}");
        let set = other.map(|node| set(node, home, &format!("c{number}"), &value));
        if let Some(may) = values.get_mut(number) {
            if matches!(set, Some(Ok(()))) {
                may.clear();
            }
            may.push(value);
        }
        dies.serve_ready()?;
    }
    Ok(changed)
}

/// Waits until every node reports that a single key encrypts all values.
fn settle(nodes: &[Node]) -> Result<(), HarnessError> {
    let end = Instant::now() + HEALED_WITHIN;
    let is_settled = |node: &Node| {
        let status = node.command(&["seal", "status", "--output", "json"]);
        let status: Value = serde_json::from_str(&status.unwrap_or_default()).unwrap_or_default();
        let keys = status.get("keys").and_then(Value::as_array);
        keys.is_some_and(|keys| keys.len() == 1) && status.get("opens") == Some(&Value::Bool(true))
    };
    while !nodes.iter().all(is_settled) {
        if Instant::now() > end {
            return Err(HarnessError::new("the values are not sealed by one key".into()));
        }
        std::thread::sleep(CHECK_EVERY);
    }
    Ok(())
}
