//! Exports, notifications, witnesses and metrics, with real nodes. `make monitoring` tests them
//! with real receivers.

mod protocols;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_audit::dir::create_witness_key;
use tollbook_kit::http::Message;
use tollbook_kit::{Node, Process, assert_has, eventually, mock, text, tollbook};

use crate::tools::fixture::{ClusterFixture, always_asks, tool};

/// An HTTP receiver that responds with `status` and records the requests that it accepted.
#[derive(Clone)]
pub(crate) struct Receiver {
    pub(crate) url: String,
    pub(crate) status: Arc<Mutex<u16>>,
    accepted: Arc<Mutex<Vec<Message>>>,
}

impl Receiver {
    pub(crate) fn new(status: u16, bytes_max: usize) -> Self {
        let (status, accepted) = (Arc::new(Mutex::new(status)), Arc::<Mutex<Vec<_>>>::default());
        let (own_status, own) = (Arc::clone(&status), Arc::clone(&accepted));
        let url = mock::serve(move |request| {
            let status = if request.body.len() > bytes_max { 413 } else { *own_status.lock() };
            own.lock().extend((status == 200).then(|| request.clone()));
            // Echo the request headers, including the credential, as a careless receiver would.
            mock::response(status, "Connection: close\r\n", &request.head)
        });
        Self { url, status, accepted }
    }

    fn lines(&self) -> Vec<Value> {
        let all = self.accepted.lock();
        let lines = all.iter().flat_map(|request| request.body.lines());
        lines.map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    pub(crate) fn find(&self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        eventually(|| self.lines().into_iter().find(&is_wanted))
    }
}

pub(crate) fn store(fixture: &ClusterFixture, name: &str, value: &str) {
    let set = fixture.nodes[0].run_with(&["credential", "set", name, "--from", "env:VALUE"], value);
    assert!(set.status.success(), "{set:?}");
}

pub(crate) fn wait_until_exported(fixture: &ClusterFixture) {
    let is_done = |all: Value| all.as_array().unwrap().iter().all(|one| one["backlog"] == 0);
    eventually(|| is_done(fixture.json("destination list")).then_some(()));
}

#[test]
fn an_export_waits_for_its_receiver_and_another_node_continues_it() {
    let mut fixture = ClusterFixture::of(3, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let (agent, receiver) = (fixture.agent("s", &json!({})), Receiver::new(401, 4000));
    store(&fixture, "token", "SECRET-CANARY");
    fixture.run(
        &format!("destination add siem --type http --url {} --credential token", receiver.url),
        0,
    );
    assert_has(&agent.call("a", &json!({"card": "VALUE-CANARY"})), "ran");
    let error =
        eventually(|| Some(fixture.json("destination list")[0]["error"].as_str()?.to_owned()));
    assert_eq!(error, "the receiver responded with 401 Unauthorized; check the credential");
    let metrics = fixture.metrics();
    assert_has(&metrics, r#"tollbook_destination_failing{destination="siem",type="http"} 1"#);
    assert_has(&metrics, r#"tollbook_decisions_total{server="s",decision="allow"} 1"#);
    assert_has(&metrics, r#"tollbook_peer_up{peer="n2"} 1"#);
    assert!(!metrics.contains(r#"tollbook_export_backlog_records{destination="siem"} 0"#));

    *receiver.status.lock() = 200;
    let call = receiver.find(|event| event["event"] == "call");
    assert_eq!([&call["user"], &call["tool"], &call["outcome"]], ["ann", "a", "ok"]);
    wait_until_exported(&fixture);
    let indexes =
        |events: &[Value]| Vec::from_iter(events.iter().map(|it| it["index"].as_u64().unwrap()));
    let before = indexes(&receiver.lines());
    fixture.nodes[0].kill();
    let agent = agent.at(&fixture.nodes[1]);
    eventually(|| agent.call("a", &json!({"later": 1})).contains("ran").then_some(()));
    receiver.find(|event| event["argument_names"] == json!(["later"]));
    let after = indexes(&receiver.lines()[before.len()..]);
    assert!(after.is_sorted() && after[0] > *before.iter().max().unwrap(), "{before:?} {after:?}");
    assert_eq!(receiver.accepted.lock()[0].header("authorization"), "Bearer SECRET-CANARY");
    assert!(!json!(receiver.lines()).to_string().contains("CANARY"));
    assert!(!fixture.nodes[0].log().contains("CANARY"));
}

#[test]
fn compare_names_the_records_that_a_copy_lacks_or_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let fixture =
        ClusterFixture::of(1, &format!("[export]\ndir = \"{}\"\n", folder.path().display()));
    fixture.server("s", &[json!([tool("a", "")])]);
    // As after a crash in the middle of a line.
    fs::write(folder.path().join("raw.log"), r#"{"log":"#).unwrap();
    fixture.run("destination add raw --type file --format raw", 0);
    wait_until_exported(&fixture);
    let copy = fs::read_to_string(folder.path().join("raw.log")).unwrap();
    let compare = |lines: &[String], flags: &str, code| {
        let (dir, file) =
            (fixture.nodes[0].dir.display(), fixture.file("copy", &lines.join("\r\n")));
        fixture.run(&format!("audit compare {dir} {file} {flags}"), code)
    };
    let mut lines: Vec<String> = copy.lines().skip(1).map(str::to_owned).collect();
    assert_has(&compare(&[copy.clone(), copy.clone()], "--from 0", 0), "duplicate events");
    let wrapped = lines.iter().rev().map(|line| json!({"result": {"_raw": line}}).to_string());
    compare(&wrapped.collect::<Vec<_>>(), "--from 0 --to 5", 0);
    assert_has(&compare(&lines[2..4], "", 4), "records 2 to 3");
    assert_has(&compare(&lines[2..4], "--from 0 --to 4", 3), "3 (0-1, 4)");
    assert_has(
        &compare(&[lines[0].replace(r#""index":0"#, r#""index":9999"#), copy], "--from 9000", 4),
        "no event",
    );
    assert_has(&compare(&["{}".to_owned()], "", 4), "--format raw");
    lines.push(lines[5].replace(r#"\"t\":1"#, r#"\"t\":2"#));
    lines.drain(2..4);
    let report: Value =
        compare(&lines, "--output json", 3).lines().next().unwrap().parse().unwrap();
    assert_eq!(
        [&report["missing"]["ranges"], &report["changed"]["ranges"]],
        [&json!([[2, 3]]), &json!([[5, 5]])]
    );
}

#[test]
fn tail_resumes_from_its_cursor_file() {
    let fixture = ClusterFixture::of(1, "");
    let tail =
        format!("audit tail --from 1 --output jsonl --cursor-file {}", fixture.file("cursor", &""));
    let first = fixture.run(&tail, 0);
    fixture.run("audit hold add between --reason Test", 0);
    let all = first + &fixture.run(&tail, 0);
    let index =
        |line: &str| serde_json::from_str::<Value>(line).unwrap()["index"].as_u64().unwrap();
    assert!(all.lines().map(index).eq(1..=all.lines().count() as u64), "{all}");
    assert_eq!(all.matches("hold_put").count(), 1);
    for (cursor, why) in [("999999", "beyond the end"), ("1 other/log", "another audit log")] {
        fixture.file("cursor", &cursor);
        assert_has(&fixture.run(&tail, 1), why);
    }
}

/// Slack and Teams, for pending approvals.
fn add_chats(fixture: &ClusterFixture) -> [Receiver; 2] {
    let [slack, teams] = [200, 200].map(|status| Receiver::new(status, 28_000));
    for (kind, receiver) in [("slack", &slack), ("teams", &teams)] {
        store(fixture, kind, &format!("{}/URL-CANARY", receiver.url));
        fixture.run(
            &format!(
                "destination add {kind} --type {kind} --credential {kind} --event approval.pending"
            ),
            0,
        );
    }
    [slack, teams]
}

#[test]
fn each_kind_of_notification_is_sent_once_without_arguments() {
    let mut fixture = ClusterFixture::of(1, "");
    let (hook, chats) = (Receiver::new(503, 28_000), add_chats(&fixture));
    store(&fixture, "key", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    fixture.run(
        &format!("destination add hook --type webhook --url {} --credential key", hook.url),
        0,
    );
    assert_has(&fixture.run("destination test hook", 3), "503 Service Unavailable");
    *hook.status.lock() = 200;
    let server = fixture.server("s", &[json!([tool("a", ""), tool("b", "")])]);
    let agent = fixture.agent("s", &json!({"a": always_asks()}));
    agent.call("a", &json!({"card": "VALUE-CANARY"}));
    let pending = hook.find(|one| one["type"] == "approval.pending");
    assert_eq!([&pending["data"]["user"], &pending["data"]["tool"]], ["ann", "a"]);
    assert_eq!(pending["data"]["link"], fixture.nodes[0].address("admin") + "/console/#/approvals");
    server.lock().answer = mock::response(502, "", "");
    (0..5).for_each(|_| drop(agent.call("b", &json!({}))));
    assert_eq!(hook.find(|one| one["type"] == "server.failing")["data"]["cause"], "http_502");
    server.lock().pages = vec![json!([tool("a", ""), tool("b", ""), tool("c", "")])];
    agent.list();
    assert_eq!(hook.find(|one| one["type"] == "tool.quarantined")["data"]["tools"], "c");
    // The cluster is idle when this becomes due.
    fixture.run("grant create soon --server s --expires 604803s", 0);
    assert_eq!(hook.find(|one| one["type"] == "token.expiring")["data"]["grants"], "soon");
    for approver in ["bob", "cat"] {
        fixture.user(approver, "approver");
    }
    fixture.run("two-person everything", 0);
    fixture.run("two-person never --break-glass Outage", 0);
    assert_eq!(hook.find(|one| one["type"] == "break_glass.used")["data"]["reason"], "Outage");
    let ids = || {
        BTreeSet::from_iter(
            hook.accepted.lock().iter().map(|it| it.header("webhook-id").to_owned()),
        )
    };
    assert_eq!((hook.lines().len(), ids().len()), (5, 5));
    fixture.nodes[0].kill();
    fixture.nodes[0].restart();
    check_chats(&fixture, &hook, chats);
}

/// A malicious name stays text, and no secret appears anywhere.
fn check_chats(fixture: &ClusterFixture, hook: &Receiver, [slack, teams]: [Receiver; 2]) {
    let name = "<!channel> [x](http://y) {{DATE(1)}}";
    let token =
        fixture.nodes[0].json(&["role", "add", name, "--role", "administrator"])["token"].clone();
    let flag = format!("--token-file={}", fixture.file("token", &token.as_str().unwrap()));
    for kind in ["slack", "teams"] {
        fixture.run(&format!("destination test {kind} {flag}"), 0);
    }
    let [in_slack, in_teams] = [&slack, &teams].map(Receiver::lines);
    assert_eq!((in_slack.len(), in_teams.len()), (2, 2), "the request is not announced again");
    let section = json!({"type": "plain_text", "text": format!("user: {name}"), "emoji": false});
    assert_eq!(in_slack[1]["blocks"][1]["text"], section);
    assert_eq!(in_slack[1].to_string().matches("channel").count(), 1);
    let run = &in_teams[1]["attachments"][0]["content"]["body"][1]["inlines"][0];
    assert_eq!(
        *run,
        json!({"type": "TextRun", "text": "user: <!channel> [x](http://y) { {DATE(1)}}"})
    );
    let all = json!([hook.lines(), in_slack, in_teams]).to_string() + &fixture.nodes[0].log();
    assert!(!(all + &fixture.run("destination list", 0)).contains("CANARY"));
}

fn start_witness(fixture: &ClusterFixture, key: &Path) -> (Process, String) {
    let mut command = tollbook();
    command.args(["audit", "witness", "--listen", "127.0.0.1:0", "--key"]).arg(key);
    command.arg("--trust").arg(fixture.nodes[0].dir.join("trust.policy"));
    command.arg("--kept").arg(fixture.home.path().join("witnessed"));
    let mut witness = Process::spawn(&mut command);
    let url = witness.line();
    (witness, url)
}

#[test]
fn every_node_gets_the_witnesss_signature_and_a_wrong_key_is_an_error() {
    let fixture = ClusterFixture::of(3, "");
    let [file, other] = ["witness.key", "other.key"].map(|name| fixture.home.path().join(name));
    let [key, wrong] = [&file, &other].map(|it| create_witness_key(it, "auditor.example").unwrap());
    let (_witness, url) = start_witness(&fixture, &file);
    fixture.run(&format!("destination add w --type witness --url {url} --key {wrong}"), 0);
    eventually(|| {
        fixture.run("destination list", 0).contains("check the destination's key").then_some(())
    });
    fixture.run(&format!("destination add w --type witness --url {url} --key {key} --replace"), 0);
    let own = text(&fs::read(fixture.nodes[0].dir.join("trust.policy")).unwrap());
    let log = own.lines().find(|line| line.starts_with("log ")).unwrap();
    let trust = fixture.file("trust", &format!("{log}\nwitness w {key}\nquorum w\n"));
    for node in &fixture.nodes {
        let verify = ["audit", "verify", "--trust", &trust];
        eventually(|| node.run_with(&verify, "").status.success().then_some(()));
    }
}

#[test]
fn a_destination_that_could_not_work_or_would_leak_is_refused() {
    let fixture = ClusterFixture::of(1, "");
    store(&fixture, "plain", "not-a-secret-or-url");
    for (flags, why) in [
        ("--type file", "set `dir` under `[export]`"),
        ("--type file --url /etc/passwd", "takes no `url`"),
        ("--type http --url http://siem.example", "must start with `https://`"),
        ("--type http --url https://siem.example/?api_key=canary-91b2", "contains a secret"),
        ("--type http --url https://a:b@siem.example", "user name or password"),
        ("--type http --url https://siem.example --credential payload:1", "not its value"),
        ("--type splunk --url https://siem.example", "needs `credential`"),
        ("--type splunk --url https://siem.example --credential gone", "credential set gone"),
        ("--type syslog --url udp://siem.example:514", "tls://HOST:6514"),
        ("--type slack --url https://hooks.example/x", "its URL is a secret"),
        ("--type slack --credential plain", "the receiver's `https` URL"),
        ("--type webhook --url https://a.example --credential plain", "whsec_"),
        ("--type witness --url https://a.example --key x", "public key"),
    ] {
        assert_has(&fixture.run(&format!("destination add d {flags}"), 2), why);
    }
    assert_eq!(fixture.json("destination list"), json!([]));
}

#[test]
fn files_manage_destinations_and_a_restore_keeps_them() {
    let fixture = ClusterFixture::of(1, "");
    let wanted = json!({
        "destinations": {"siem": {"type": "http", "url": Receiver::new(200, 1 << 20).url, "skip_existing": true}},
        "settings": {"retention": "365d"},
    });
    let file = fixture.file("all.json", &wanted);
    let plan = fixture.run(&format!("apply {file}"), 0);
    assert_has(&plan, "+ destination siem\n");
    assert_has(&plan, "forever -> 365d");
    assert_eq!(fixture.json(&format!("plan {file}"))["changes"], json!([]));
    let exported = fixture.run("export", 0);
    let plan = fixture
        .json(&format!("plan {} --prune --allow-empty", fixture.file("all.yaml", &exported)));
    assert_eq!(plan["changes"], json!([]));
    fixture.run("audit hold add case --reason Litigation", 0);
    let [backup, dir] = ["backup", "restored"].map(|name| fixture.home.path().join(name));
    fixture.run(&format!("backup create {}", backup.display()), 0);
    let mut restore = tollbook();
    restore.args(["backup", "restore", "--trust-included"]).arg(&backup).arg("--dir").arg(&dir);
    restore
        .args(["--grants", "keep", "--seal-key"])
        .arg(fixture.nodes[0].dir.join("keys/seal.key"));
    restore.args(Node::LISTENERS);
    let restored = restore.output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    let node = Node::serve(&dir);
    assert_eq!(text(&node.run(&["export"]).stdout), exported);
    assert_eq!(node.json(&["audit", "hold", "list"])[0]["name"], "case");
}

#[test]
fn metrics_can_be_scraped_by_any_address_but_not_by_any_name() {
    let fixture = ClusterFixture::of(1, "");
    let admin = fixture.nodes[0].address("admin").replace("http://", "");
    for (host, status) in [("10.1.2.3:7301", 200), ("[fd00::1]:7301", 200), ("other.example", 403)]
    {
        let mut stream = std::net::TcpStream::connect(&admin).unwrap();
        let head = format!("Host: {host}\r\nAuthorization: Bearer {}", fixture.token());
        std::io::Write::write_all(
            &mut stream,
            format!("GET /metrics HTTP/1.1\r\n{head}\r\n\r\n").as_bytes(),
        )
        .unwrap();
        assert_eq!(Message::read(&stream).unwrap().status(), status, "{host}");
    }
}

#[test]
fn a_json_log_has_only_json_even_when_the_node_does_not_start() {
    let fixture = ClusterFixture::of(1, "[log]\nformat = \"json\"\n");
    let second = fixture.run("serve", 1);
    for line in fixture.nodes[0].log().lines().chain(second.lines()) {
        let line: Value = serde_json::from_str(line).expect(line);
        assert!(line["fields"]["message"].is_string() && line["timestamp"].is_string());
    }
    assert_has(&second, "TB-DIR-IN-USE");
}
