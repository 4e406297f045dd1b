//! `loadtest credentials`: replaces an upstream API key and removes a user under load, then rotates
//! the key-encryption key repeatedly while nodes are killed.

use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use tempfile::TempDir;

use super::audit_log::{self, AuditRecords, RawRecords};
use super::client::{CallAnswer, Calls, GrantAccess};
use super::nodes::{self, Node, Ports};
use super::witness::{Keys, Witness};
use super::{FREE, conclude, invariants, now_us, stop};
use crate::processes::{HarnessError, executable};

mod keys;

const USERS: usize = 30;
/// The user who is removed.
const LEAVES: &str = "person-0";
/// How long the old value may still be sent after `credential set` returns.
const FORMER_FOR_US: u64 = 1_000_000;

/// Three nodes whose credentials change under load, and whose keys change while nodes are killed
#[derive(Args)]
pub(crate) struct Credentials {
    /// Seconds of load
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Nodes killed while keys change
    #[arg(long, default_value_t = 100)]
    kills: usize,
    /// What the moments of the kills are drawn from
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Runs the scenario. Fails if a credential had a wrong value or a call had a wrong result.
pub(crate) fn credentials(asked: &Credentials) -> Result<ExitCode, HarnessError> {
    let home = TempDir::with_prefix("tollbook-credentials-")?;
    let outcome = play(asked, home.path());
    let Credentials { seconds, kills, seed } = asked;
    let again = format!("credentials --seconds {seconds} --kills {kills} --seed {seed}");
    Ok(conclude(home, outcome, &again))
}

fn play(asked: &Credentials, home: &Path) -> Result<Vec<String>, HarnessError> {
    let witness = Witness::start()?;
    let ports = Ports::free()?;
    let peers = ports.each_ref().map(|ports| ports.peer);
    let own = |place: usize| Ok(format!("127.0.0.1:{}", peers.get(place).unwrap_or(&0)));
    let nodes = nodes::start(home, &ports, &executable()?, own)?;
    let [first, second, third] = nodes.as_slice() else {
        return Err(HarnessError::new("there are not three nodes".into()));
    };
    let free = home.join("free.json");
    nodes::scratch(&free, FREE)?;
    first.command(&["policy", "apply", "free", &free.to_string_lossy()])?;
    set(first, home, "key", "former")?;
    let add = ["server", "add", "witness", "--url", &witness.url, "--header"];
    first.command(&[&add[..], &["X-Key: {stored:key}"]].concat())?;
    let users = (0..USERS).map(|number| user(first, &format!("person-{number}")));
    let users: Vec<GrantAccess> = users.collect::<Result<_, _>>()?;

    println!("{USERS} people call for {} s", asked.seconds);
    let calls = Calls::default();
    let answered_us = under_load(&nodes, &users, &calls, asked.seconds, || {
        set(second, home, "key", "next")?;
        let answered_us = now_us();
        std::thread::sleep(Duration::from_secs(asked.seconds / 4));
        third.command(&["user", "remove", LEAVES])?;
        Ok(answered_us)
    })?;
    let sent = witness.take_keys();
    let mut broken = keys::change(asked, &nodes, home, &witness)?;
    broken.extend(stop(&nodes)?);
    let pages = audit_log::read(&first.dir)?;
    let changed = Changed {
        audit_log: AuditRecords::of(&pages),
        set: last(&pages, "credential_set", "key")?,
        removed: last(&pages, "owner_remove", LEAVES)?,
        answered_us,
    };
    broken.extend(changed.check(&calls, &sent));
    Ok(broken)
}

/// The audit log, and where the two changes are in it.
struct Changed {
    audit_log: AuditRecords,
    /// The index of the record that set the new value.
    set: u64,
    /// The index of the record that removed the user.
    removed: u64,
    /// When `credential set` returned.
    answered_us: u64,
}

impl Changed {
    fn check(&self, calls: &Calls, sent: &[Keys]) -> Vec<String> {
        let made = calls.made();
        let failed = made.iter().filter(|call| {
            let is_cut_off =
                call.label == LEAVES && matches!(call.answer, CallAnswer::Refused(401));
            call.answer != CallAnswer::Done && !is_cut_off
        });
        let failed = failed.map(|call| {
            let answer = call.answer;
            format!("call {} of {} came to {answer:?}", call.number, call.label)
        });
        let mut broken = invariants::shortened(failed.collect());
        let former = sent.iter().filter(|sent| sent.keys != ["next"]);
        let late = former.clone().filter(|sent| {
            let intent = self.audit_log.intents.get(&sent.call.number);
            intent.is_none_or(|intent| intent.index > self.set)
        });
        let late = late.map(|sent| {
            format!("call {} behind record {} has a former key", sent.call.number, self.set)
        });
        broken.extend(invariants::shortened(late.collect()));
        let newest = former.map(|sent| sent.call.at_us).max().unwrap_or_default();
        let after = newest.saturating_sub(self.answered_us);
        if after > FORMER_FOR_US {
            broken.push(format!("the former key was sent {} ms after the answer", after / 1000));
        }
        let admitted = self.audit_log.intents.iter().filter(|(_, intent)| {
            intent.label == LEAVES && intent.allowed && intent.index > self.removed
        });
        let admitted = admitted
            .map(|(number, _)| format!("call {number} of somebody who was cut off is admitted"));
        broken.extend(invariants::shortened(admitted.collect()));
        println!(
            "{} calls, {} of them with a key; the last by the former one {} ms after the answer",
            made.len(),
            sent.len(),
            after / 1000
        );
        broken
    }
}

/// Index of the newest record of this action on this name.
fn last(pages: &RawRecords, action: &str, name: &str) -> Result<u64, HarnessError> {
    let found = pages.iter().rev().find(|(_, bytes)| {
        let record: Value = serde_json::from_slice(bytes).unwrap_or_default();
        let is = |key: &str, value: &str| record.get(key).and_then(Value::as_str) == Some(value);
        is("action", action) && is("name", name)
    });
    let missing = || HarnessError::new(format!("no record says `{action}` of `{name}`"));
    found.map(|(index, _)| *index).ok_or_else(missing)
}

fn user(node: &Node, name: &str) -> Result<GrantAccess, HarnessError> {
    let create = ["grant", "create", name, "--server", "witness", "--policy", "free"];
    let made = node.command(&[&create[..], &["--user", name, "--output", "json"]].concat())?;
    let made: Value = serde_json::from_str(&made).unwrap_or_default();
    let text = |key: &str| made.get(key).and_then(Value::as_str).unwrap_or_default();
    Ok(GrantAccess::new(name.to_owned(), text("endpoint"), text("token").to_owned()))
}

/// Stores a credential, passing its value through a scratch file.
fn set(node: &Node, home: &Path, name: &str, value: &str) -> Result<(), HarnessError> {
    let file = home.join("value");
    nodes::scratch(&file, value)?;
    let from = format!("file:{}", file.display());
    node.command(&["credential", "set", name, "--from", &from])?;
    Ok(())
}

/// Makes calls for every user, each at one node, and runs `change` halfway through.
fn under_load<T>(
    nodes: &[Node],
    users: &[GrantAccess],
    calls: &Calls,
    seconds: u64,
    change: impl FnOnce() -> Result<T, HarnessError>,
) -> Result<T, HarnessError> {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (holder, node) in users.iter().zip(nodes.iter().cycle()) {
            let over = &over;
            scope.spawn(move || {
                let mut caller = calls.at(&node.data);
                while !over.load(Ordering::Relaxed) {
                    caller.call(holder);
                }
            });
        }
        std::thread::sleep(Duration::from_secs(seconds / 2));
        let changed = change();
        std::thread::sleep(Duration::from_secs(seconds / 4));
        over.store(true, Ordering::Relaxed);
        changed
    })
}
