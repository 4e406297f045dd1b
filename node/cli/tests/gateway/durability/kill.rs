//! Sends `kill -9` to a real node under load, fifty times on one data directory. The audit log must
//! account for every call that the server saw.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;

use tollbook_audit::dir::segments;
use tollbook_audit::frame::next_frame;
use tollbook_base::clock::Clock;
use tollbook_kit::Node;
use tollbook_kit::http::Message;
use tollbook_kit::mock::{self, MockAction, MockUpstream};

use super::audit_log::{outcomes, records, verdict};
use super::connection::{BlockingClient, traceparent};

const KILLS: u64 = 50;
const CLIENTS: u64 = 8;
/// The minimum number of responses to wait for before each kill.
const ANSWERS: u64 = 60;

/// A server that responds to every call and records when each one arrived. The sample server only
/// counts calls.
struct Witness {
    url: String,
    seen: Arc<Mutex<BTreeMap<String, u64>>>,
}

impl Witness {
    fn start() -> Self {
        let seen = Arc::new(Mutex::new(BTreeMap::new()));
        let of_server = Arc::clone(&seen);
        let url = MockUpstream::spawn(move |request| respond(request, &of_server)).url() + "/mcp";
        Self { url, seen }
    }
}

fn respond(request: &Message, seen: &Mutex<BTreeMap<String, u64>>) -> MockAction {
    // Ignore the gateway's own requests for the tool list.
    if !request.body.contains("tools/call") {
        return MockAction::Close;
    }
    let trace = request.header("traceparent");
    let before = seen.lock().unwrap().insert(trace.to_owned(), Clock::default().wall().0);
    assert_eq!(before, None, "{trace} was sent twice");
    let (id, result) = (&request.json()["id"], r#"{"content":[{"type":"text","text":"seen"}]}"#);
    let reply = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#);
    MockAction::Say(mock::json(&reply))
}

/// Starts a node that copies each frame of its audit log to `frames`.
fn start(dir: &Path, frames: &Path) -> Node {
    let mut node = Node::at(dir.to_owned());
    node.restart_as(node.serve_command().arg("--frames-to").arg(frames));
    node
}

#[test]
fn fifty_kills_lose_nothing_and_forward_nothing_without_its_intent() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("node");
    let frames = home.path().join("frames");
    let witness = Witness::start();
    // Use a fixed data port, so that the endpoint survives restarts. It is below the ephemeral
    // range, so that no parallel test takes it while the node is down.
    let mut ports = 20_000 + std::process::id() % 10_000..32_768;
    let is_free = |port: &u32| TcpListener::bind(format!("127.0.0.1:{port}")).is_ok();
    let port = ports.find(is_free).unwrap();
    let listen = format!("127.0.0.1:{port}");
    Node::at(dir.clone()).json(&["init", "--listen", &listen, "--admin", "127.0.0.1:0"]);
    let gateway = start(&dir, &frames);
    let (endpoint, token) = set_up(home.path(), &gateway, &witness);
    gateway.stop();

    let next = AtomicU64::new(1);
    let mut answered = BTreeMap::new();
    for turn in 0..KILLS {
        let gateway = start(&dir, &frames);
        // Half of the kills happen during calls, and half between them.
        let amid = turn % 2 == 0;
        let count = ANSWERS + turn % 7 * 5;
        answered.extend(load(&endpoint, &token, &next, count, gateway, amid));
        let now = verdict(&dir);
        assert!(["valid", "exceptions"].contains(&now.as_str()), "turn {turn}: {now}");
    }
    start(&dir, &frames).stop();
    account_for(&dir, &frames, &witness, &answered);
}

/// Creates a server, a policy and a grant. Returns the endpoint and token.
fn set_up(home: &Path, node: &Node, witness: &Witness) -> (String, String) {
    let policy: PathBuf = home.join("policy.json");
    let text = r#"{"version":"1","default":"deny","tools":{
        "note":{"deny_if":[{"conditions":[{"path":"args.n","op":"gt","value":2}]}]}}}"#;
    let mut file = std::fs::File::create(&policy).unwrap();
    file.write_all(text.as_bytes()).unwrap();
    node.json(&["server", "add", "witness", "--url", &witness.url]);
    node.json(&["policy", "apply", "notes", policy.to_str().unwrap()]);
    let made = node.json(&["grant", "create", "load", "--server", "witness", "--policy", "notes"]);
    let text = |key: &str| made[key].as_str().unwrap().to_owned();
    (text("endpoint"), text("token"))
}

/// Makes calls from several clients until `count` responses have arrived, then kills the gateway:
/// with calls in flight if `amid`, or else after the last response. Returns whether each answered
/// call was denied.
fn load(
    endpoint: &str,
    token: &str,
    next: &AtomicU64,
    count: u64,
    mut gateway: Node,
    amid: bool,
) -> BTreeMap<u64, bool> {
    let answers = Mutex::new(BTreeMap::new());
    let stop = AtomicBool::new(false);
    let so_far = AtomicU64::new(0);
    let give_up = Clock::default().moment().after(Duration::from_secs(60));
    let idle = std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let Ok(mut line) = BlockingClient::open(endpoint, token) else {
                    return;
                };
                while !stop.load(Ordering::SeqCst) {
                    let trace = next.fetch_add(1, Ordering::SeqCst);
                    let arguments = format!(r#"{{"n":{}}}"#, trace % 4);
                    // A broken connection means that the call was in flight when the gateway died.
                    let Ok(seen) = line.call("note", &arguments, trace) else {
                        return;
                    };
                    assert!(seen.is_result() || seen.is_denied(), "{seen:?}");
                    answers.lock().unwrap().insert(trace, seen.is_denied());
                    so_far.fetch_add(1, Ordering::SeqCst);
                }
            });
        }
        while so_far.load(Ordering::SeqCst) < count {
            let left = give_up.left(Clock::default().moment());
            assert!(!left.is_zero(), "the answers stopped coming");
            std::thread::yield_now();
        }
        if amid {
            gateway.kill();
            stop.store(true, Ordering::SeqCst);
            None
        } else {
            stop.store(true, Ordering::SeqCst);
            Some(gateway)
        }
    });
    if let Some(mut gateway) = idle {
        gateway.kill();
    }
    answers.into_inner().unwrap()
}

/// Compares the audit log with what the server and the clients saw.
fn account_for(dir: &Path, frames: &Path, witness: &Witness, answered: &BTreeMap<u64, bool>) {
    assert_eq!(verdict(dir), "valid");
    let all = records(dir);
    let outcomes = outcomes(&all);
    let mut intents: BTreeMap<String, &Value> = BTreeMap::new();
    for intent in all.iter().filter(|record| record["k"] == "intent") {
        let trace = intent["traceparent"].as_str().expect("every call had one").to_owned();
        assert!(intents.insert(trace, intent).is_none(), "two intents of one call");
    }
    let seen = witness.seen.lock().unwrap();
    for (trace, at) in seen.iter() {
        let intent = intents.get(trace).unwrap_or_else(|| panic!("{trace} ran without an intent"));
        assert_eq!(intent["verdict"], "allow");
        assert!(intent["t"].as_u64().unwrap() <= *at, "{trace} ran before its intent");
    }
    let mut statuses = BTreeSet::new();
    for (trace, denied) in answered {
        let intent = intents.get(&traceparent(*trace)).expect("an answered call is recorded");
        let call = intent["call"].as_str().unwrap();
        if *denied {
            assert_eq!(intent["verdict"], "deny");
            assert_eq!(outcomes.get(call), None);
        } else {
            assert_eq!(outcomes.get(call).map(String::as_str), Some("ok"), "call {trace}");
        }
    }
    for intent in intents.values().filter(|intent| intent["verdict"] == "allow") {
        let status = outcomes.get(intent["call"].as_str().unwrap()).expect("nothing is left open");
        statuses.insert(status.as_str());
    }
    assert!(statuses.contains("ok"));
    assert!(statuses.contains("unknown"), "no kill met a call on its way: {statuses:?}");
    check_frames(dir, frames);
}

/// Checks that every frame that was reported when applied is in the segments exactly once.
fn check_frames(dir: &Path, reported: &Path) {
    let mut in_audit_log: BTreeMap<u64, String> = BTreeMap::new();
    for first in segments(dir).unwrap() {
        let bytes = std::fs::read(dir.join(format!("log/seg/{first:020}.tbs"))).unwrap();
        let mut rest = bytes.as_slice();
        while let Some(frame) = next_frame(rest).unwrap() {
            let hash = tollbook_audit::hex(&frame.hash);
            assert!(in_audit_log.insert(frame.header.frame_no, hash).is_none());
            rest = &rest[frame.bytes.len()..];
        }
    }
    let mut count = 0;
    for line in std::fs::read_to_string(reported).unwrap().lines() {
        // A kill may have truncated the last line that its process wrote.
        let mut parts = line.split(' ');
        let (Some(number), Some(_first), Some(hash)) = (parts.next(), parts.next(), parts.next())
        else {
            continue;
        };
        if hash.len() == 64 {
            assert_eq!(in_audit_log.get(&number.parse().unwrap()).map(String::as_str), Some(hash));
            count += 1;
        }
    }
    assert!(count > 1_000, "{count} frames were reported");
}
