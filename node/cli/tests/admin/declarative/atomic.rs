//! A large `apply` on three nodes, under load and with the leader killed. `make chaos` runs these
//! at their full size, and prints how long the `apply` takes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually};

use crate::tools::fixture::{Agent, ClusterFixture, tool};

const CLIENTS: usize = 16;

/// The number of servers and of policies. There are 50 grants for each.
fn size() -> usize {
    std::env::var_os("TOLLBOOK_CHAOS").map_or(10, |_| 100)
}

/// Writes a configuration whose names all begin with `prefix`.
fn large_file(fixture: &ClusterFixture, prefix: &str) -> String {
    let (url, mut all) = (&fixture.json("server show s")["url"], json!({}));
    for number in 0..size() * 50 {
        let name = format!("{prefix}{}", number % size());
        all["servers"][&name] = json!({ "url": url });
        all["policies"][&name] = json!({"document": {"version": "1", "tools": {&name: {}}}});
        all["grants"][format!("{prefix}{number}")] =
            json!({"server": name, "policy": name, "owner": format!("user{number}")});
    }
    fixture.file("large.json", &all)
}

fn cluster() -> (ClusterFixture, Agent) {
    let fixture = ClusterFixture::of(3, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    (fixture, agent)
}

/// The servers, policies and grants with this prefix.
fn counts(export: &Value, prefix: &str) -> [usize; 3] {
    ["servers", "policies", "grants"].map(|kind| {
        let names = export[kind].as_object().unwrap().keys();
        names.filter(|name| name.starts_with(prefix)).count()
    })
}

#[test]
fn chaos_a_large_apply_fails_no_call() {
    let (fixture, agent) = cluster();
    let (file, is_done) = (large_file(&fixture, "n"), AtomicBool::new(false));
    let (output, took, slowest) = thread::scope(|scope| {
        let clients = Vec::from_iter(fixture.nodes.iter().cycle().take(CLIENTS).map(|node| {
            let (agent, is_done) = (agent.at(node), &is_done);
            scope.spawn(move || {
                let mut times = Vec::new();
                while !is_done.load(Ordering::Relaxed) {
                    let began = Instant::now();
                    assert_has(&agent.call("a", &json!({})), r#""text":"ran""#);
                    times.push(began.elapsed());
                }
                times
            })
        }));
        let began = Instant::now();
        let output = fixture.nodes[0].run_with(&["apply", &file], "");
        let took = began.elapsed();
        is_done.store(true, Ordering::Relaxed);
        let times = Vec::from_iter(clients.into_iter().flat_map(|one| one.join().unwrap()));
        (output, took, (times.len(), times.into_iter().max().unwrap()))
    });
    assert!(output.status.success(), "{output:?}");
    assert_eq!(counts(&fixture.json("export"), "n"), [size(), size(), 50 * size()]);
    println!("the apply took {took:?}; calls meanwhile, and the slowest: {slowest:?}");
}

#[test]
fn chaos_an_apply_is_whole_or_absent_when_the_leader_is_killed() {
    let (mut fixture, _) = cluster();
    let (whole, mut wait) = ([size(), size(), 50 * size()], Duration::from_millis(300));
    for round in 0..4 + size() / 8 {
        let prefix = format!("r{round}-");
        let file = large_file(&fixture, &prefix);
        let leader = eventually(|| fixture.json("cluster status")["leader"].as_u64());
        let leader = usize::try_from(leader - 1).unwrap();
        let mut command = tollbook_kit::tollbook();
        command.args(["apply", &file, "--dir"]).arg(&fixture.nodes[(leader + round % 2) % 3].dir);
        let apply = thread::spawn(move || command.output().unwrap());
        thread::sleep(wait);
        fixture.nodes[leader].kill();
        let is_confirmed = apply.join().unwrap().status.success();
        fixture.nodes[leader].restart();
        // This commits an entry, which settles the fate of every earlier one.
        let settle = ["grant", "extend", "s"];
        eventually(|| fixture.nodes[0].run_with(&settle, "").status.success().then_some(()));
        let found = fixture.nodes.iter().map(|node| counts(&node.json(&["export"]), &prefix));
        let found = Vec::from_iter(found);
        let is_applied = found == [whole; 3];
        assert!(is_applied || (found == [[0; 3]; 3] && !is_confirmed), "{found:?}");
        println!("killed after {wait:?}: applied {is_applied}, confirmed {is_confirmed}");
        // The next kill comes closer to the commit. A follower would retry at the next leader.
        if round % 2 == 0 {
            wait = wait.mul_f64(if is_applied { 0.8 } else { 1.6 });
        }
    }
}
