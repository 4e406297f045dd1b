//! `audit show`, `audit calls` and the role `auditor`, on nodes, copies and backups.

use std::{fs, io};

use serde_json::{Value, json};

use tollbook_audit::commitment::commit;
use tollbook_audit::dir::Records;
use tollbook_audit::{hex, unhex};
use tollbook_kit::{assert_has, eventually, http, text, tollbook};

use super::fixture::{Agent, ClusterFixture, always_asks, request_in, tool};
use crate::console::openapi::assert_fits;

const IBAN: &str = "DE02-canary";

/// Tools that need approval, are denied, and are allowed.
fn bank(fixture: &ClusterFixture) -> Agent {
    fixture.run("audit capture all", 0);
    let tools = ["pay", "close", "look"].map(|name| tool(name, ""));
    fixture.server("bank", &[json!(tools)]);
    let rules = json!({"pay": always_asks(), "close": {"deny": "Ask the branch."}});
    fixture.agent("bank", &rules)
}

fn newest_call(fixture: &ClusterFixture) -> String {
    fixture.last("intent")["call"].as_str().unwrap().to_owned()
}

fn readings(fixture: &ClusterFixture) -> Vec<Value> {
    let mut all = fixture.records("access");
    all.retain(|record| record["action"] == "read_payloads");
    all
}

/// Runs a command in the fixture's temporary directory, without pointing it at a node.
#[track_caller]
fn offline(fixture: &ClusterFixture, line: &str, code: i32) -> String {
    let (mut command, home) = (tollbook(), fixture.home.path());
    command.current_dir(home).args(line.split(' '));
    let output = command.env("XDG_CACHE_HOME", home).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    text(&output.stdout) + &text(&output.stderr)
}

#[test]
fn only_an_auditor_sees_the_arguments_of_an_approved_call_and_that_is_recorded() {
    let fixture = ClusterFixture::of(1, "");
    let agent = bank(&fixture);
    let [bob, ida] = [("bob", "approver"), ("ida", "auditor")].map(|(n, r)| fixture.user(n, r).1);
    let pay = || agent.call("pay", &json!({"amount": 12000, "iban": IBAN}));
    let (request, first) = (request_in(&pay()), newest_call(&fixture));
    let denied = fixture.run(&format!("approval approve {request} {ida}"), 5);
    assert_has(&denied, "needs the role `approver`");
    fixture.run(&format!("approval approve {request} {bob}"), 0);
    assert_has(&pay(), "ran");
    let call = newest_call(&fixture);

    for who in ["", &bob] {
        let shown = fixture.run(&format!("audit show {call} {who}"), 0);
        assert_has(&shown, "approved by bob");
        assert_has(&shown, "needs the role `auditor`");
        assert!(!shown.contains(IBAN), "{shown}");
        for flags in ["--arguments", "--results", "--arg amount=12000"] {
            let refused = fixture.run(&format!("audit calls {flags} {who}"), 5);
            assert_has(&refused, "needs the role `auditor`");
        }
    }
    assert_eq!(readings(&fixture), [] as [Value; 0]);

    let shown = fixture.run(&format!("audit show {} {ida}", call.get(..33).unwrap()), 0);
    let arguments = format!(r#"arguments   {{"amount":12000,"iban":"{IBAN}"}}"#);
    for part in ["user        ann", "server      bank", "outcome     ok"] {
        assert_has(&shown, part);
    }
    assert_has(&shown, &arguments);
    assert_has(&shown, r#""text":"ran""#);
    let reading = readings(&fixture).pop().unwrap();
    assert_eq!(reading["actor"], "ida");
    assert_has(reading["query"].as_str().unwrap(), &call);
    let attempt = fixture.run(&format!("audit show {first} {ida}"), 0);
    assert_has(&attempt, &arguments);
    assert_has(&attempt, &format!("then made as {call}"));

    let found = fixture.json(&format!("audit calls --arg iban={IBAN} --outcome ok {ida}"));
    assert_eq!((&found[0]["call"], &found[1]), (&json!(call), &Value::Null));
    let recorded = json!(fixture.records("access")).to_string();
    assert!(recorded.contains("arg=iban") && !recorded.contains(IBAN));

    let day = found[0]["time"].as_str().unwrap().get(..10).unwrap();
    fixture.run(&format!("audit erase --grant bank --day {day} {ida}"), 5);
    fixture.run(&format!("audit erase --grant bank --day {day}"), 0);
    let erased = fixture.run(&format!("audit show {call} {ida}"), 0);
    assert_has(&erased, "arguments   (erased");
    let blind = fixture.run(&format!("audit calls --arg iban={IBAN} {ida}"), 4);
    assert_has(&blind, "could not be compared with 2 calls");
}

#[test]
fn calls_are_listed_as_text_in_each_format_and_mistakes_are_named() {
    let fixture = ClusterFixture::of(1, "");
    let (agent, (_, ida)) = (bank(&fixture), fixture.user("ida", "auditor"));
    agent.call("look", &json!({"note": "\u{1b}[2J\u{202e}"}));
    agent.call("=1+1", &json!({}));
    agent.call("close", &json!({}));
    let denied = fixture.run(&format!("audit show {}", newest_call(&fixture)), 0);
    assert_has(&denied, "rule        /tools/close/deny");
    assert_has(&denied, "message     Ask the branch.");

    let table = fixture.run(&format!("audit calls --user ANN --arguments {ida}"), 0);
    let words = |line: &str| Vec::from_iter(line.split_whitespace().skip(2)).join(" ");
    let rows: Vec<String> = table.lines().map(words).collect();
    let expected = [
        "USER GRANT SERVER TOOL DECISION OUTCOME RULE ARGUMENTS",
        r#"ann bank bank look allow ok - {"note":"\u001b[2J\u202e"}"#,
    ];
    assert_eq!((rows.len(), &rows[..2]), (4, &expected.map(String::from)[..]));
    let csv = fixture.run("audit calls --format csv", 0);
    assert!(csv.starts_with("time,call,") && csv.contains(r#","'=1+1","#), "{csv}");
    let lines = fixture.run("audit calls --rule /tools/close/deny --output jsonl", 0);
    assert_eq!(serde_json::from_str::<Value>(&lines).unwrap()["tool"], "close");

    let empty = fixture.run("audit calls --user an --server bank", 0);
    assert_has(&empty, "no call has the user `an`; did you mean `ann`?");
    assert!(!empty.contains("`bank`"), "{empty}");
    assert_has(&fixture.run("audit show ffffffff", 6), "no call has the ID");
    assert_has(&fixture.run("audit show 12", 2), "not a call ID");
    fixture.run("audit calls --arg amount", 2);
}

#[test]
fn every_node_gives_an_auditor_payloads_that_open_their_commitments() {
    let fixture = ClusterFixture::of(3, "");
    let (agent, (token, _)) = (bank(&fixture), fixture.user("ida", "auditor"));
    agent.call("look", &json!({"iban": IBAN}));
    let commitments = fixture.last("intent")["commitments"].to_string();
    for node in &fixture.nodes {
        let ask = |route: &str, body: &str| {
            let url = node.address("admin") + "/api/v1/audit/" + route;
            let headers =
                format!("Authorization: Bearer {token}\r\nContent-Type: application/json\r\n");
            let whole = io::read_to_string(http::begin("POST", &url, &headers, body)).unwrap();
            assert!(whole.ends_with("0\r\n\r\n"), "{whole}");
            // HTTP chunks end at line ends, so this filter removes the chunk framing.
            Vec::from_iter(whole.lines().filter(|line| line.starts_with('{'))).join("\n")
        };
        let lines = eventually(|| {
            let body = ask("payloads", r#"{"grants":["bank"]}"#);
            (body.lines().count() == 2).then_some(body)
        });
        let line: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
        let [value, opening] = ["value", "opening"].map(|key| line[key].as_str().unwrap());
        assert_eq!(value, json!({"iban": IBAN}).to_string());
        let commitment = commit(&unhex(opening).unwrap(), value.as_bytes());
        assert_has(&commitments, &hex(&commitment));
        let calls = ask("calls", r#"{"arguments":true}"#);
        assert_has(&calls, IBAN);
        for (schema, lines) in [("PayloadLine", lines), ("CallLine", calls)] {
            let schema = json!({"$ref": format!("#/components/schemas/{schema}")});
            lines.lines().for_each(|line| assert_fits(&schema, line));
        }
    }
}

#[test]
fn a_backup_is_searched_without_a_node_and_its_payloads_need_a_key() {
    let fixture = ClusterFixture::of(1, "");
    bank(&fixture).call("look", &json!({"iban": IBAN}));
    let (call, home) = (newest_call(&fixture), fixture.home.path());
    fixture.run(&format!("backup create {}/backup", home.display()), 0);
    for place in ["backup", "backup/log", "--dir backup"] {
        assert_has(&offline(&fixture, &format!("audit calls {place}"), 0), &call);
    }
    let show = format!("audit show {call} backup");
    let locked = offline(&fixture, &show, 0);
    assert!(locked.contains("--seal-key") && !locked.contains(IBAN), "{locked}");
    offline(&fixture, "audit calls backup --arguments", 2);
    offline(&fixture, "audit calls nowhere", 2);
    offline(&fixture, "init --dir other", 0);
    offline(&fixture, &format!("{show} --seal-key other/keys/seal.key"), 5);

    let with_key = format!("{show} --seal-key n0/keys/seal.key");
    assert_has(&offline(&fixture, &with_key, 0), IBAN);
    let files = fs::read_dir(home.join("backup/log/payloads")).unwrap();
    let mut files = files.map(|file| file.unwrap().path());
    let file = files.find(|file| file.extension().is_some_and(|end| end == "tbp"));
    let file = file.unwrap();
    let changed = vec![1; fs::read(&file).unwrap().len()];
    for (bytes, why) in [(changed, "changed or swapped"), (vec![1], "cut short")] {
        fs::write(&file, bytes).unwrap();
        assert_has(&offline(&fixture, &with_key, 0), why);
    }
    fs::remove_file(file).unwrap();
    assert_has(&offline(&fixture, &with_key, 0), "arguments   (missing");
}

#[test]
fn an_auditor_signs_in_to_the_console_and_survives_a_restore() {
    let fixture = ClusterFixture::of(1, "");
    let ((token, _), base) = (fixture.user("ida", "auditor"), fixture.nodes[0].address("admin"));
    let headers = format!("Origin: {base}\r\nContent-Type: application/json\r\n");
    let (url, body) = (format!("{base}/api/v1/session"), json!({"token": token}));
    let session = http::send("POST", &url, &headers, &body.to_string());
    assert_has(&session.body, r#""role":"auditor""#);

    let home = fixture.home.path();
    fixture.run(&format!("backup create {}/backup", home.display()), 0);
    let restore = "backup restore backup --dir restored --grants keep --listen 127.0.0.1:0 \
                   --trust-included";
    offline(&fixture, restore, 0);
    let records = Records::open(&home.join("restored"), 0).unwrap();
    let mut records = records.map(|record| text(&record.unwrap().1));
    assert!(records.any(|record| record.contains(r#""target":"ida","name":"auditor""#)));
}
