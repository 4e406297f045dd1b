//! The `cluster` commands, starting from a single node.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use tollbook_kit::http::{self, Message};
use tollbook_kit::{Node, text, tollbook};
use tollbook_raft::{CaCertificate, WallClock, ask_to_join};
use tollbook_state::command::{MAX_CLUSTER_VERSION, Micros};
use tollbook_storage::{Engine as _, FORMAT, MetaKey, Paths, Rocks};

#[test]
fn the_status_of_a_single_node_cluster_describes_its_node() {
    let node = Node::start();
    let status = node.json(&["cluster", "status"]);
    let origin = status["cluster"].as_str().unwrap();
    assert!(origin.starts_with("local/tollbook/"), "{status}");
    assert_eq!((&status["leader"], &status["version"]), (&json!(1), &json!(MAX_CLUSTER_VERSION)));
    assert!(status["term"].as_u64().unwrap() >= 1, "{status}");
    let [one] = status["nodes"].as_array().unwrap().as_slice() else {
        panic!("one node: {status}");
    };
    let wanted = json!({ "id": 1, "role": "leader", "up": true, "lag": 0, "starts": 1, "calls": 0,
        "heard_ms": null, "clock_ahead_us": null, "not_ready": [] });
    for (field, value) in wanted.as_object().unwrap() {
        assert_eq!(&one[field], value, "{field}: {status}");
    }
    assert!(one["applied"].as_u64().unwrap() > 1, "{status}");
    assert!(one["data"].as_str().unwrap().starts_with("http://127.0.0.1:"));
    let version = format!("tollbook {} ({})", env!("CARGO_PKG_VERSION"), tollbook_kit::commit());
    assert_eq!(one["version"], version);
    let sync = |name: &str| one["sync"][name].as_u64().unwrap();
    assert!(0 < sync("p50_us") && sync("p50_us") <= sync("p99_us"));
    assert_eq!((&one["book"]["whole"], &one["book"]["from"]), (&json!(true), &json!(0)));
    let before = one["applied"].as_u64().unwrap();
    node.json(&["server", "add", "s", "--url", "http://127.0.0.1:9/"]);
    let status = node.json(&["cluster", "status"]);
    assert!(status["nodes"][0]["applied"].as_u64().unwrap() > before);

    let shown = node.run(&["cluster", "status"]);
    let table = text(&shown.stdout);
    let lines: Vec<&str> = table.lines().collect();
    assert_eq!(lines.len(), 2, "{table}");
    for head in ["ID", "NAME", "ROLE", "APPLIED", "LAG", "CLOCK", "AUDIT LOG"] {
        assert!(lines[0].contains(head), "{table}");
    }
    for cell in ["leader", "yes", "complete", &version] {
        assert!(lines[1].contains(cell), "{table}");
    }
    assert!(text(&shown.stderr).contains(origin), "{shown:?}");
}

#[test]
fn an_impossible_membership_change_is_rejected_with_its_code() {
    let node = Node::start();
    let rows: [(&[&str], &str, &str); 7] = [
        (&["promote", "nope"], "TB-CLUSTER-NODE-UNKNOWN", "`nope`"),
        (&["promote", "2"], "TB-CLUSTER-NODE-UNKNOWN", "`2`"),
        (&["remove", "2"], "TB-CLUSTER-NODE-UNKNOWN", "`2`"),
        (&["remove", "../x"], "TB-CLUSTER-NODE-UNKNOWN", "`../x`"),
        (&["remove", "1"], "TB-CLUSTER-IMPOSSIBLE", "the only voter"),
        (&["transfer"], "TB-CLUSTER-NO-VOTER", "no other voter"),
        (&["transfer", "--to", "2"], "TB-CLUSTER-NODE-UNKNOWN", "`2`"),
    ];
    let before = node.json(&["cluster", "status"]);
    for (arguments, code, part) in rows {
        let output = node.run(&[&["cluster"], arguments].concat());
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(6), "{arguments:?}: {said}");
        assert!(said.contains(&format!("error[{code}]: ")), "{said}");
        assert!(said.contains(part), "{arguments:?}: {said}");
        assert!(output.stdout.is_empty(), "{arguments:?}");
    }
    let after = node.json(&["cluster", "status"]);
    assert_eq!(after["term"], before["term"]);
    let role = |status: &Value| status["nodes"][0]["role"].clone();
    assert_eq!(role(&after), role(&before));
}

#[test]
fn promote_and_transfer_are_idempotent() {
    let node = Node::start();
    let name = node.json(&["cluster", "status"])["nodes"][0]["name"].clone();
    let name = name.as_str().unwrap();
    for by in ["1", name] {
        let promoted = node.json(&["cluster", "promote", by]);
        assert_eq!(promoted, json!({ "id": 1, "name": name, "role": "leader" }));
    }
    let done = node.json(&["cluster", "transfer", "--to", name]);
    assert_eq!(done, json!({ "from": 1, "leader": 1 }));
    let done = node.run(&["cluster", "transfer", "--to", "1"]);
    assert_eq!(text(&done.stdout), "node 1 is the leader\n");
}

/// The oldest join request format does not state the node's version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_older_than_the_cluster_cannot_join() {
    let node = Node::start();
    let authority = fs::read_to_string(node.dir.join("keys/ca.pem")).unwrap();
    let authority = CaCertificate::from_pem(&authority).unwrap();
    let peer = node.json(&["cluster", "status"])["nodes"][0]["peer"].clone();
    let request = json!({ "v": 1, "token": "", "name": "old", "data": "", "peer": "",
        "verifier_key": "", "public": "", "proof": "" });
    let clock: WallClock = Arc::new(|| {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        Micros(now.as_micros().try_into().unwrap())
    });
    let answer = ask_to_join(
        peer.as_str().unwrap(),
        authority.fingerprint(),
        request.to_string().into(),
        &clock,
        Duration::from_secs(20),
    );
    let answer = text(&answer.await.unwrap().answer);
    assert!(answer.contains("upgrade the joining node"), "{answer}");
}

#[test]
fn a_data_directory_of_a_newer_version_is_rejected_and_left_unchanged() {
    let node = Node::start().stop();
    let paths = Paths { database: node.dir.join("db"), segments: node.dir.join("log/seg") };
    let stamp = |format: u32| {
        let engine = Rocks::open(&paths).unwrap();
        let stamped = engine.meta(MetaKey::Format).unwrap();
        assert_eq!(stamped.as_deref(), Some(&FORMAT.to_be_bytes()[..]));
        engine.put_meta(MetaKey::Format, &format.to_be_bytes()).unwrap();
        engine.sync().unwrap();
    };
    let audit_log = || fs::read(node.dir.join("log/seg/00000000000000000000.tbs")).unwrap();
    let before = audit_log();
    stamp(FORMAT + 1);
    let refused = node.run(&["serve"]);
    let said = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{said}");
    assert!(said.contains("error[TB-NODE-OLD]: "), "{said}");
    assert!(said.contains("use a newer version"), "{said}");
    assert_eq!(audit_log(), before);
}

#[test]
fn a_join_token_is_printed_alone_and_used_up_by_one_node() {
    let node = Node::start();
    let made = node.run(&["cluster", "token"]);
    let (token, said) = (text(&made.stdout), text(&made.stderr));
    assert!(made.status.success(), "{said}");
    let (secret, fingerprint) = token.trim_end().split_once('.').unwrap();
    assert!(secret.starts_with("tbj_"), "{said}");
    assert_eq!((secret.len(), fingerprint.len()), (55, 64));
    assert!(!said.contains(secret), "{said}");
    let other = node.json(&["cluster", "token"]);
    let (other_secret, same) = other["token"].as_str().unwrap().split_once('.').unwrap();
    assert_ne!(other_secret, secret);
    assert_eq!(same, fingerprint, "one cluster, one authority");
    let peer = other["peer"].as_str().unwrap();
    assert!(said.contains(&format!("tollbook join {peer} --dir D")), "{said}");

    let file = node.dir.with_file_name("join.token");
    fs::write(&file, &token).unwrap();
    let join = |name: &str| {
        let mut join = tollbook();
        join.args(["join", peer]);
        join.args(Node::LISTENERS);
        join.arg("--token-file")
            .arg(&file)
            .arg("--dir")
            .arg(node.dir.with_file_name(name))
            .output()
            .unwrap()
    };
    let joined = join("second");
    assert!(joined.status.success(), "{joined:?}");
    let status = node.json(&["cluster", "status"]);
    let roles = |field: &str| {
        let nodes = status["nodes"].as_array().unwrap().iter();
        nodes.map(|node| node[field].clone()).collect::<Vec<_>>()
    };
    assert_eq!(roles("role"), ["leader", "learner"]);
    assert_eq!(roles("up"), [true, false]);
    let refused = join("third");
    assert!(!refused.status.success(), "{refused:?}");
    let records = node.run(&["audit", "search", "--kind", "admin", "--output", "jsonl"]);
    let records = text(&records.stdout);
    for action in ["join_token_put", "join", "join_refused"] {
        assert!(records.contains(&format!("\"action\":\"{action}\"")), "{records}");
    }
    assert!(!records.contains(secret), "{records}");

    // An unresponsive learner has not caught up, so promoting it is rejected.
    let promoted = node.run(&["cluster", "promote", "2"]);
    assert_eq!(promoted.status.code(), Some(6), "{promoted:?}");
    assert!(text(&promoted.stderr).contains("error[TB-CLUSTER-IMPOSSIBLE]: "));
    let removed = node.json(&["cluster", "remove", "2"]);
    assert_eq!((&removed["id"], &removed["role"]), (&json!(2), &Value::Null));
    let status = node.json(&["cluster", "status"]);
    assert_eq!(status["nodes"].as_array().unwrap().len(), 1);
}

/// Sends a request on a new connection. Returns the status and the whole response.
fn raw(address: &str, request: &str) -> (u16, String) {
    let answer = http::exchange(address, request);
    (Message::parse(&answer).status(), answer)
}

#[test]
fn a_drained_node_rejects_calls_but_accepts_admin_changes() {
    let node = Node::start();
    node.json(&["server", "add", "s", "--url", "http://127.0.0.1:9/"]);
    let grant = node.json(&["grant", "create", "g", "--server", "s"]);
    let ready = "GET /readyz HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    assert_eq!(raw(&node.admin(), ready).0, 200);
    let (host, path) = grant["endpoint"]
        .as_str()
        .unwrap()
        .strip_prefix("http://")
        .and_then(|url| url.split_once('/'))
        .unwrap();
    let body = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x"}}"#;
    let call = format!(
        "POST /{path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\nauthorization: Bearer {}\r\n\
         content-type: application/json\r\naccept: application/json, text/event-stream\r\n\
         mcp-protocol-version: 2025-11-25\r\ncontent-length: {}\r\n\r\n{body}",
        grant["token"].as_str().unwrap(),
        body.len()
    );
    assert_eq!(raw(host, &call).0, 200, "denied, not refused");

    let drained = node.run(&["cluster", "drain"]);
    assert!(drained.status.success(), "{drained:?}");
    let said = text(&drained.stdout);
    assert!(said.ends_with("accepts no new calls; in-flight calls: 0\n"), "{said}");
    // No other node can take over leadership.
    assert!(text(&drained.stderr).contains("is still the leader"));
    let (status, answer) = raw(&node.admin(), ready);
    assert_eq!(status, 503);
    assert!(answer.ends_with(r#"{"ready":false,"reasons":["draining"]}"#));
    assert_eq!(raw(host, ready).0, 503, "balancers ask where clients do");
    let (status, answer) = raw(host, &call);
    assert_eq!(status, 200, "a legacy client would end its session");
    assert!(answer.contains("-31003"), "{answer}");
    assert!(answer.to_ascii_lowercase().contains("retry-after: 1"), "{answer}");
    let again = node.json(&["cluster", "drain"]);
    assert_eq!((&again["id"], &again["leader"]), (&json!(1), &json!(1)));
    let status = node.json(&["cluster", "status"]);
    assert_eq!(status["nodes"][0]["not_ready"], json!(["draining"]));
    // A drained node still accepts a revocation.
    assert_eq!(node.json(&["grant", "revoke", "g"])["status"], "revoked");
    let node = node.stop();
    assert!(!node.dir.join("run").exists());
}

/// Two running nodes rotate the cluster CA. A join token from the old CA is rejected, and the nodes
/// still reach each other after a restart.
#[test]
fn ca_rotation_needs_no_restart_and_survives_one() {
    let node = Node::start();
    let peer = node.json(&["cluster", "token"])["peer"].clone();
    let peer = peer.as_str().unwrap();
    let join = |name: &str, token: &[u8]| {
        let file = node.dir.with_file_name("join.token");
        fs::write(&file, token).unwrap();
        let mut join = tollbook();
        join.args(["join", peer, "--name", name]);
        join.args(Node::LISTENERS);
        join.arg("--token-file").arg(&file);
        let dir = node.dir.with_file_name(name);
        join.arg("--dir").arg(dir).output().unwrap()
    };
    let token = || node.run(&["cluster", "token"]).stdout;
    assert!(join("second", &token()).status.success());
    let early = token();
    // An unresponsive node would be locked out, so the rotation is rejected.
    let refused = node.run(&["cluster", "rotate-ca"]);
    let said = text(&refused.stderr);
    assert!(said.contains("error[TB-CLUSTER-AUTHORITY]: "), "{said}");
    assert!(said.contains("node `second` is not responding"), "{said}");
    let second = Node::serve(&node.dir.with_file_name("second"));
    let before = fs::read(node.dir.join("keys/ca.pem")).unwrap();
    let renewed = node.json(&["cluster", "rotate-ca"]);
    assert_eq!(renewed["nodes"], 2, "{renewed}");
    for dir in [&node.dir, &second.dir] {
        let now = fs::read(dir.join("keys/ca.pem")).unwrap();
        assert!(now != before && !dir.join("keys/ca.next.pem").exists());
    }
    let late = join("third", &early);
    assert!(!late.status.success(), "{late:?}");
    assert!(join("third", &token()).status.success());
    let second = Node::serve(&second.stop().dir);
    let status = second.json(&["cluster", "status"]);
    let up = |at: usize| status["nodes"][at]["up"].clone();
    assert_eq!((up(0), up(1)), (json!(true), json!(true)), "{status}");
}

/// The cluster has admitted the node, whose command was killed before it wrote anything more.
#[test]
fn a_killed_join_can_be_repeated_with_the_same_command() {
    let node = Node::start();
    let token = node.json(&["cluster", "token"]);
    let [file, dir] = ["join.token", "second"].map(|name| node.dir.with_file_name(name));
    fs::write(&file, token["token"].as_str().unwrap()).unwrap();
    // A folder in place of a file stops the command after the cluster's response.
    let obstacle = dir.join("keys/ca.pem.new");
    let mut join = tollbook();
    join.args(["join", token["peer"].as_str().unwrap()]).args(Node::LISTENERS);
    join.arg("--token-file").arg(file).arg("--dir").arg(&dir);
    let pause = |signal| rustix::process::kill_process(node.pid(), signal).unwrap();
    pause(rustix::process::Signal::STOP);
    let mut first = join.spawn().unwrap();
    tollbook_kit::eventually(|| dir.join("keys/node.key").exists().then_some(()));
    fs::create_dir(&obstacle).unwrap();
    pause(rustix::process::Signal::CONT);
    assert!(!first.wait().unwrap().success());
    fs::remove_dir(obstacle).unwrap();

    let again = join.output().unwrap();
    assert!(again.status.success(), "{again:?}");
    let status = Node::serve(&dir).json(&["cluster", "status"]);
    assert_eq!(status["nodes"].as_array().unwrap().len(), 2, "{status}");
}

#[test]
fn calls_stop_when_the_voters_above_their_reserve_are_no_quorum() {
    let mut nodes = Node::builder().cluster(Node::start(), 3);
    let reasons = |node: &Node| node.json(&["cluster", "status"])["nodes"][0]["not_ready"].clone();
    let mut fill = |at: usize| {
        let mut serve = nodes[at].serve_command();
        nodes[at].restart_as(serve.env("TOLLBOOK_LIMITS_DISK_RESERVE", "1000TiB"));
    };
    fill(1);
    fill(2);
    tollbook_kit::eventually(|| (reasons(&nodes[0]) == json!(["quorum_disk_full"])).then_some(()));
    nodes[0].json(&["lock", "add", "--all", "--reason", "still possible"]);
    nodes[2].restart();
    tollbook_kit::eventually(|| {
        reasons(&nodes[0]).as_array().is_none_or(Vec::is_empty).then_some(())
    });
}
