//! Label counters and approvals on three nodes. `make chaos` runs these at their full size.

use std::collections::BTreeMap;
use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use serde_json::json;

use tollbook_kit::{assert_has, eventually};

use super::fixture::{ClusterFixture, always_asks, content, request_in, result, tool, whole};

/// Lifts the limit on rejected requests, because most calls here are denied.
pub(crate) const UNLIMITED: &str =
    "\n[limits]\nrefusals_per_second = 100000\nrefusals_burst = 100000\n";
pub(crate) const CLIENTS: usize = 64;

pub(crate) fn rounds(short: usize, full: usize) -> usize {
    std::env::var_os("TOLLBOOK_CHAOS").map_or(short, |_| full)
}

#[test]
fn every_node_counts_a_result_before_evaluating_the_next_call() {
    let fixture = ClusterFixture::of(3, UNLIMITED);
    let issues = fixture.server("issues", &[json!([tool("get_issue", "")])]);
    issues.lock().answer = whole(&result(&content(&"word ".repeat(10_240))));
    let http = fixture.server("http", &[json!([tool("http_request.post", "")])]);
    let urls = json!({"find": "urls", "except": ["https://github.com/acme/"], "do": "redact"});
    let seen = json!({"path": "seen.public", "op": "gt", "value": 51_200});
    let rule = json!({"conditions": [seen], "on_deny": "Over 50 KB.", "ask": "1h"});
    let posting = json!({"http_request.post": {"schema": "closed", "deny_if": [rule]}});
    assert_has(&fixture.apply("http", &posting), "TB-POL-121");
    let reader =
        fixture.agent("issues", &json!({"get_issue": {"labels": ["public"], "results": [urls]}}));
    assert!(!fixture.apply("http", &posting).contains("TB-POL-121"));
    let poster = fixture.agent("http", &posting);
    let ((bob, _), rounds) = (fixture.user("bob", "approver"), rounds(30, 10_000));
    for round in 0..rounds {
        let reader = reader.at(&fixture.nodes[round % 3]);
        let poster = poster.at(&fixture.nodes[(round + 1 + round / 3 % 2) % 3]);
        assert_has(&reader.call("get_issue", &json!({})), "word word");
        assert_has(&poster.call("http_request.post", &json!({})), "[APPROVAL NEEDED] Over 50 KB.");
        let review = fixture.api(
            round % 3,
            &bob,
            "POST owners/ann/review",
            r#"{"label":"public","reason":"read"}"#,
        );
        assert_has(&review.body, r#""was":51201"#);
        assert_has(&poster.call("http_request.post", &json!({})), "ran");
    }
    assert_eq!(http.lock().heard.len(), rounds);
    println!("{rounds} rounds: each post asked after its read, and passed after its review");
}

#[test]
fn an_approved_call_passes_once_among_many_clients() {
    let mut fixture = ClusterFixture::of(3, UNLIMITED);
    let server = fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({"a": always_asks()}));
    let ((bob, _), rounds) = (fixture.user("bob", "approver"), rounds(5, 1_000));
    let mut heard = BTreeMap::new();
    for round in 0..rounds {
        let agents = Vec::from_iter(fixture.nodes.iter().map(|node| agent.at(node)));
        let id = request_in(&agents[0].call("a", &json!({})));
        let given = fixture.api(round % 3, &bob, &format!("POST approvals/{id}/give"), "");
        assert_eq!(given.status(), 200, "{given:?}");
        let leader = (round % 50 == 3).then(|| {
            eventually(|| {
                usize::try_from(fixture.json("cluster status")["leader"].as_u64()? - 1).ok()
            })
        });
        let together = Barrier::new(CLIENTS + 1);
        thread::scope(|scope| {
            for agent in agents.iter().cycle().take(CLIENTS) {
                scope.spawn(|| {
                    together.wait();
                    agent.call("a", &json!({}))
                });
            }
            together.wait();
            if let Some(leader) = leader {
                thread::sleep(Duration::from_millis(round as u64 / 50));
                fixture.nodes[leader].kill();
            }
        });
        if let Some(leader) = leader {
            fixture.nodes[leader].restart();
        }
        // If a crash aborted every client's attempt, the first of these calls uses the approval.
        let first = agent.at(&fixture.nodes[0]);
        eventually(|| first.call("a", &json!({})).contains("[APPROVAL").then_some(()));
        let count = server.lock().heard.drain(..).count();
        assert!(count == 1 || count == 0 && leader.is_some(), "round {round}: {count}");
        heard.insert(id, count);
    }
    let admitted =
        fixture.records("intent").into_iter().filter(|intent| intent["verdict"] == "allow");
    let mut used =
        Vec::from_iter(admitted.map(|intent| intent["request"].as_str().unwrap().to_owned()));
    used.sort();
    // A call that was never sent releases its approval, so a request ID can appear twice.
    used.dedup();
    assert!(used.iter().eq(heard.keys()));
    let sent: usize = heard.values().sum();
    println!("{rounds} approvals; {sent} reached the server, none twice");
}
