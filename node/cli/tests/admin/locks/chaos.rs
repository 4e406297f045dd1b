//! Locks on three nodes, under many clients. `make chaos` runs these at their full size.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use serde_json::json;

use tollbook_kit::eventually;

use super::automatic::{apply, locking};
use super::{LOCKED, agent_of, call_at, fixture};
use crate::tools::chaos::{CLIENTS, UNLIMITED, rounds};
use crate::tools::fixture::{Agent, ClusterFixture};

/// Selectors that each match the calls of `ann` to `pay` at `bank`, but no call of `bob` to `read`
/// at `wiki`.
const SELECTORS: [&str; 4] =
    [r#""user":"ann""#, r#""grant":"ann""#, r#""server":"bank""#, r#""tool":"pay""#];
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// Counts the responses to calls that began after a lock was acknowledged.
#[derive(Default)]
struct Round {
    is_acknowledged: AtomicBool,
    is_over: AtomicBool,
    locked: AtomicUsize,
    others_served: AtomicUsize,
    wrong: AtomicUsize,
}

impl Round {
    fn call_until_over(&self, client: usize, agent: &Agent, is_target: bool) {
        while !self.is_over.load(SeqCst) {
            let is_after = self.is_acknowledged.load(SeqCst);
            let (server, tool) = if is_target { ("bank", "pay") } else { ("wiki", "read") };
            let answer = call_at(client, agent, server, tool);
            if answer.is_empty() {
                // The node is down, and retrying at once would take the cores from the others.
                thread::sleep(RECONNECT_PAUSE);
            }
            let is_served = answer.contains(r#""text":"ran""#);
            let is_denied = answer.contains(LOCKED) || answer.contains("DENIED");
            let counter = match (is_target, is_after, is_served, is_denied) {
                (true, true, true, _) | (false, _, _, true) => &self.wrong,
                (true, true, _, true) => &self.locked,
                (false, true, true, _) => &self.others_served,
                _ => continue,
            };
            counter.fetch_add(1, SeqCst);
        }
    }

    fn wait_for(&self, calls: usize) {
        let counts = || [&self.locked, &self.others_served].map(|it| it.load(SeqCst));
        let before = counts();
        // Each step has its own timeout, so only a standstill fails the test on a slow machine.
        for step in 1..=calls {
            eventually(|| {
                counts().iter().zip(before).all(|(now, before)| *now >= before + step).then_some(())
            });
        }
    }
}

/// Ends the clients even if the test fails.
struct EndOfRound<'a>(&'a Round);

impl Drop for EndOfRound<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

fn leader(fixture: &ClusterFixture) -> usize {
    eventually(|| usize::try_from(fixture.json("cluster status")["leader"].as_u64()? - 1).ok())
}

#[test]
fn after_its_acknowledgement_a_lock_stops_all_matching_calls_and_no_others() {
    let mut fixture = fixture(3, UNLIMITED);
    let agents = ["ann", "bob"].map(|user| agent_of(&fixture, user));
    agents[0].to("mcp/").list();
    let (token, _) = fixture.user("root", "administrator");
    let (rounds, mut locked) = (rounds(2, 40), 0);
    for (number, selector) in SELECTORS.iter().cycle().take(rounds).enumerate() {
        let (round, leader) = (Round::default(), leader(&fixture));
        let id = thread::scope(|scope| {
            let _end = EndOfRound(&round);
            for client in 0..CLIENTS {
                let (agent, round) =
                    (agents[client % 2].at(&fixture.nodes[client / 6 % 3]), &round);
                scope.spawn(move || round.call_until_over(client, &agent, client % 2 == 0));
            }
            let body = format!(r#"{{{selector},"reason":"r"}}"#);
            let placed = fixture.api(number % 3, &token, "POST locks", &body);
            assert_eq!(placed.status(), 201, "{placed:?}");
            round.is_acknowledged.store(true, SeqCst);
            round.wait_for(number % 2 * CLIENTS);
            fixture.nodes[leader].kill();
            round.wait_for(2 * CLIENTS);
            placed.json()["id"].as_str().unwrap().to_owned()
        });
        assert_eq!(round.wrong.load(SeqCst), 0, "{selector}");
        locked += round.locked.load(SeqCst);
        fixture.nodes[leader].restart();
        let remove = format!("DELETE locks/{id}");
        eventually(|| {
            [200, 404].contains(&fixture.api(leader, &token, &remove, "").status()).then_some(())
        });
    }
    println!("{rounds} locks and leader kills: {locked} matching calls denied, none admitted");
}

#[test]
fn many_clients_that_reach_a_threshold_together_place_exactly_one_lock() {
    let fixture = fixture(3, UNLIMITED);
    apply(
        &fixture,
        &locking(&json!({"denials": 5, "within": "10m", "lock": "grant", "for": "1h"})),
        "",
    );
    let rounds = rounds(2, 50);
    for round in 0..rounds {
        let agent = agent_of(&fixture, &format!("user-{round}"));
        thread::scope(|scope| {
            for client in 0..CLIENTS {
                let agent = agent.at(&fixture.nodes[client / 3 % 3]);
                // Like a client, repeat a call that a busy node did not take.
                scope.spawn(move || {
                    tollbook_kit::retry(|| {
                        let answer = call_at(client, &agent, "bank", "read");
                        let is_denied = answer.contains(LOCKED) || answer.contains("DENIED");
                        is_denied
                            .then_some(())
                            .ok_or_else(|| format!("client {client} got: {answer}"))
                    });
                });
            }
        });
        let locks = || fixture.json("lock list").as_array().map(Vec::len);
        assert_eq!(eventually(|| locks().filter(|it| *it > round)), round + 1);
    }
    let intents =
        eventually(|| Some(fixture.records("intent")).filter(|all| all.len() >= rounds * CLIENTS));
    assert_eq!(intents.iter().filter(|intent| intent["reason"] != "locked").count(), 5 * rounds);
    println!("{rounds} rounds of {CLIENTS} clients: 5 denials and one lock each");
}
