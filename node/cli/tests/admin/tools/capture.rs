//! Payload capture at real nodes: what is stored, who can decrypt it, and what erasure leaves.

use std::fs;
use std::path::PathBuf;

use regex::bytes::Regex;
use serde_json::{Value, json};

use tollbook_audit::dir::Records;
use tollbook_audit::payload::PayloadFiles;
use tollbook_audit::read::RecordView;
use tollbook_control::dir::Dir;
use tollbook_control::payload::{Decryptor, PayloadOf};
use tollbook_daemon::offline::backup::read_state;
use tollbook_daemon::offline::restore::RestoreKey;
use tollbook_kit::{assert_has, eventually};
use tollbook_state::{State, StoredDayKey};

use super::fixture::{Agent, ClusterFixture, content, events, result, tool, whole};
use crate::secrets::hits;

const ARGUMENT: &str = "cAn4ry/aRg+Qx81?zzWm30";
const RESULT: &str = "cAn4ry/rEs+Lk55?ttHe72";

pub(super) fn seal_key(fixture: &ClusterFixture) -> RestoreKey {
    let file = fixture.nodes[0].dir.join("keys/seal.key");
    RestoreKey::Seal(Dir::seal_keys_at(&file).unwrap())
}

/// Takes a backup, and returns its state.
pub(super) fn backed_up(fixture: &ClusterFixture) -> State {
    let folder = tempfile::tempdir_in(fixture.home.path()).unwrap().keep();
    let backup: PathBuf = folder.join("backup");
    fixture.json(&format!("backup create {}", backup.display()));
    read_state(&backup).unwrap().state
}

/// Each payload in a node's files as `PATH VALUE`, or why it cannot be read.
fn read_with(fixture: &ClusterFixture, node: usize, decryptor: &Decryptor) -> Vec<String> {
    let dir = &fixture.nodes[node].dir;
    let mut files = PayloadFiles::open(dir);
    let records = Records::open(dir, 0).unwrap().map(Result::unwrap);
    let read = records.filter_map(|(index, record)| {
        let view = RecordView::parse(&record).unwrap();
        let Some(payload) = view.payload else {
            return view.payload_missing.map(|why| why.raw().to_owned());
        };
        let of = PayloadOf::of(&view).unwrap();
        let plaintext = decryptor.decrypt(&of, files.read(index, &payload).ok()?.to_vec());
        Some(match plaintext {
            Ok(it) => format!("{} {}", of.path, String::from_utf8(it.value).unwrap()),
            Err(why) => why.word().to_owned(),
        })
    });
    read.collect()
}

fn payloads(fixture: &ClusterFixture) -> Vec<String> {
    let decryptor = seal_key(fixture).decryptor(&backed_up(fixture)).unwrap();
    read_with(fixture, 0, &decryptor)
}

fn agent_with(fixture: &ClusterFixture, audit: &Value) -> Agent {
    let agent = fixture.agent("s", &json!({}));
    let policy = json!({
        "version": "1", "default": "allow", "audit": audit, "tools": {"denied": {"deny": "No."}}
    });
    fixture.run(&format!("policy apply s --unlisted {}", fixture.file("p", &policy)), 0);
    agent
}

fn tools(names: &str) -> [Value; 1] {
    [names.split(' ').map(|name| tool(name, "")).collect()]
}

fn erase_today(fixture: &ClusterFixture) {
    let created = fixture.json("grant show s")["created"].clone();
    let day = created.as_str().unwrap();
    fixture.run(&format!("audit erase --grant s --day {day:.10}"), 0);
}

#[test]
fn a_new_cluster_stores_the_exact_arguments_of_every_call_on_every_node() {
    let fixture = ClusterFixture::of(3, "");
    let setting = fixture.json("audit capture");
    assert_eq!(setting["level"], "arguments");
    assert_eq!(setting["retention_seconds"], 180 * 86_400);
    let script = fixture.server("s", &tools("a denied"));
    let agent = agent_with(&fixture, &json!({}));
    let exact = r#"{ "b":1.50, "a":"\u00e9" }"#;
    let params = format!(r#"{{"name":"a","arguments":{exact}}}"#);
    let call = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
    assert_has(&agent.at(&fixture.nodes[1]).send("POST", &call), "ran");
    assert_has(&script.lock().heard[0].body, exact);
    assert_has(&agent.call("denied", &json!({"n": 2})), "POLICY DENIED");
    agent.ask("tools/call", &json!({"name": "a"}));
    agent.ask("resources/read", &json!({"uri": "file:///x"}));
    let batch = [3, 4].map(|n| {
        let params = json!({"name": "a", "arguments": {"n": n}});
        json!({"jsonrpc": "2.0", "id": n, "method": "tools/call", "params": params})
    });
    agent.in_session().send("POST", &json!(batch).to_string());
    let expected = [
        &format!("args {exact}"),
        r#"args {"n":2}"#,
        r#"params {"uri":"file:///x"}"#,
        r#"args {"n":3}"#,
        r#"args {"n":4}"#,
    ];
    let decryptor = seal_key(&fixture).decryptor(&backed_up(&fixture)).unwrap();
    assert_eq!(read_with(&fixture, 0, &decryptor), expected);
    for node in 1..3 {
        eventually(|| (read_with(&fixture, node, &decryptor) == expected).then_some(()));
    }
}

#[test]
fn a_policy_overrides_the_setting_and_results_are_stored_as_the_server_sent_them() {
    let fixture = ClusterFixture::of(1, "");
    fixture.run("audit capture none", 0);
    let script = fixture.server("s", &tools("plain sealed keys"));
    let audit = json!({"tools": {"sealed": {"level": "sealed"}, "keys": {"level": "keys"}}});
    let agent = agent_with(&fixture, &audit);
    agent.call("plain", &json!({"n": 1}));
    agent.call("sealed", &json!({"n": 2}));
    let streamed = result(&content("streamed"));
    script.lock().answer = events(&[&streamed]);
    fixture.run("audit capture all", 0);
    agent.call("keys", &json!({"n": 3}));
    agent.call("plain", &json!({"n": 4}));
    let redacting = json!({"plain": {"results": [{"find": "emails", "do": "redact"}]}});
    fixture.apply("s", &redacting);
    let personal = result(&content("ann@example.com"));
    script.lock().answer = whole(&personal);
    assert!(!agent.call("plain", &json!({"n": 5})).contains("ann@"));
    let replies = [result(&content("ran")), streamed, personal];
    let expected = [2, 4, 5]
        .into_iter()
        .zip(replies)
        .flat_map(|(n, reply)| [format!(r#"args {{"n":{n}}}"#), format!("reply {reply}")]);
    assert_eq!(payloads(&fixture), Vec::from_iter(expected));
}

#[test]
fn a_call_whose_payload_cannot_be_stored_is_denied_unless_its_day_was_erased() {
    let fixture = ClusterFixture::of(1, "");
    fixture.run("audit capture --limit 1KiB", 0);
    let script = fixture.server("s", &tools("a strict"));
    let agent = agent_with(&fixture, &json!({"tools": {"strict": {"required": true}}}));
    let of_length = |bytes: usize| json!({"x": "x".repeat(bytes - 8)});
    assert_has(&agent.call("strict", &of_length(1024)), "ran");
    assert_has(&agent.call("a", &of_length(1025)), "must be stored");
    assert_has(&agent.call("strict", &of_length(1025)), "must be stored");
    assert_eq!(fixture.last("intent")["rule"], "/audit/required");
    let fitting = format!("args {}", of_length(1024));
    assert_eq!(payloads(&fixture), [&fitting, "too_large", "too_large"]);
    erase_today(&fixture);
    assert_has(&agent.call("a", &json!({})), "ran");
    assert_has(&agent.call("strict", &json!({})), "no encryption key");
    assert_eq!(payloads(&fixture)[3..], ["no_key", "no_key"]);
    assert_eq!(script.lock().heard.len(), 2);
}

#[test]
fn by_default_every_request_is_captured_and_large_ones_stop_only_their_own_grant() {
    let fixture = ClusterFixture::of(1, "[limits]\nbody_bytes = \"6MiB\"");
    let setting = fixture.json("audit capture");
    assert_eq!([&setting["limit_bytes"], &setting["retention_seconds"]], [6 << 20, 180 * 86_400]);
    let script = fixture.server("s", &tools("a files"));
    let omitted = json!({"files": {"omit": ["args.x"]}});
    let agent = agent_with(&fixture, &json!({"large_bytes_per_day": 6 << 20, "tools": omitted}));
    let large = json!({"x": "x".repeat(5 << 20)});
    assert_has(&agent.call("a", &large), "ran");
    assert!(payloads(&fixture) == [format!("args {large}")]);
    assert_has(&agent.call("a", &large), "storage for large arguments");
    assert_eq!(fixture.last("intent")["reason"], "over_budget");
    assert_has(&agent.call("a", &json!({"x": "x".repeat(200 << 10)})), "ran");
    assert_has(&agent.call("files", &large), "ran");
    assert_has(&fixture.granted("other --server s --policy s").call("a", &large), "ran");
    assert_eq!(script.lock().heard.len(), 4);
}

#[test]
fn files_omit_the_default_limit_and_a_plan_warns_of_a_lower_one() {
    let fixture = ClusterFixture::of(1, "");
    assert!(!fixture.run("export", 0).contains("limit"));
    let file = fixture.home.path().join("settings.yaml");
    let apply = |limit: &str| {
        fs::write(&file, format!("settings:\n  capture:\n    limit: {limit}\n")).unwrap();
        fixture.run(&format!("apply {}", file.display()), 0)
    };
    assert_has(&apply("256KiB"), "write `limit: default`");
    assert_has(&fixture.run("export", 0), "limit: 256KiB");
    assert!(!apply("default").contains("warning"));
    assert_eq!(fixture.json("audit capture")["is_default_limit"], true);
}

#[test]
fn the_setting_is_validated_and_a_shorter_retention_is_confirmed() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools("a"));
    fixture.run("audit capture --retention 30d --limit 4MiB", 0);
    let large = json!({"x": "x".repeat(3 << 20)});
    fixture.agent("s", &json!({})).call("a", &large);
    assert!(payloads(&fixture) == [format!("args {large}")]);
    assert_has(&fixture.run("audit capture --retention 7d", 2), "--yes");
    let (token, reader) = (fixture.token(), fixture.user("rita", "reader").0);
    for body in [
        r#"{"level":"results"}"#,
        r#"{"limit_bytes":16777217}"#,
        r#"{"retention_seconds":18446744073709551615}"#,
    ] {
        let refused = fixture.api(0, &token, "PUT audit/capture", body);
        assert_has(&refused.body, "TB-ADMIN-CAPTURE");
    }
    assert_eq!(fixture.api(0, &reader, "PUT audit/capture", "{}").status(), 403);
    assert_has(&fixture.api(0, &reader, "GET audit/capture", "").body, "2592000");
    assert_has(&fixture.run("audit capture --retention 7d --yes", 0), "4MiB");
    assert_eq!(fixture.json("credential list"), json!([]));
    let removal = fixture.api(0, &token, "DELETE credentials/payload:1", "");
    assert_eq!(removal.status(), 404);
}

/// `Refusal::NoPayloadKey`
#[test]
fn a_node_that_cannot_encrypt_forwards_nothing_that_must_be_captured() {
    let mut fixture = ClusterFixture::of(1, "");
    let script = fixture.server("s", &tools("a off"));
    let agent = agent_with(&fixture, &json!({"tools": {"off": {"capture": "none"}}}));
    fixture.nodes[0].kill();
    fs::remove_file(fixture.nodes[0].dir.join("keys/seal.key")).unwrap();
    fixture.nodes[0].restart();
    let agent = agent.at(&fixture.nodes[0]);
    assert_has(&agent.call("a", &json!({})), "lacks the key");
    assert!(script.lock().heard.is_empty());
    assert_has(&agent.call("off", &json!({})), "ran");
}

#[test]
fn after_a_leak_new_payloads_have_a_new_secret_and_old_ones_stay_readable() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools("a"));
    let agent = fixture.agent("s", &json!({}));
    agent.call("a", &json!({"n": 1}));
    let leaked = seal_key(&fixture).decryptor(&backed_up(&fixture)).unwrap();
    let leaked_key = seal_key(&fixture);
    fixture.run("seal rotate --leaked", 0);
    agent.call("a", &json!({"n": 2}));
    eventually(|| (fixture.json("seal status")["keys"] == json!([2])).then_some(()));
    assert_eq!(payloads(&fixture), [r#"args {"n":1}"#, r#"args {"n":2}"#]);
    assert_eq!(read_with(&fixture, 0, &leaked), [r#"args {"n":1}"#, "no_key"]);
    assert!(leaked_key.decryptor(&backed_up(&fixture)).is_err());
}

#[test]
fn no_payload_is_in_any_byte_that_is_written_and_erasure_leaves_no_key() {
    let mut fixture = ClusterFixture::of(3, "");
    fixture.run("audit capture all", 0);
    let script = fixture.server("s", &tools("a denied"));
    script.lock().answer = whole(&result(&content(RESULT)));
    let agent = agent_with(&fixture, &json!({}));
    for (node, tool) in fixture.nodes.iter().zip(["a", "denied", "a"]) {
        agent.at(node).call(tool, &json!({"text": ARGUMENT}));
    }
    let draft = fixture.file("draft", &json!({"version": "1"}));
    fixture.run(&format!("policy replay s {draft}"), 0);
    let read = payloads(&fixture);
    let count = |canary| read.iter().filter(|it| it.contains(canary)).count();
    assert_eq!((count(ARGUMENT), count(RESULT)), (3, 2));
    erase_today(&fixture);
    assert_eq!(payloads(&fixture), ["erased"; 5]);
    fixture.nodes[0].write_all();
    fixture.nodes[0].note(fixture.metrics().as_bytes());
    fixture.nodes.iter_mut().for_each(|node| node.kill());
    let found = hits(fixture.home.path(), &[ARGUMENT.into(), RESULT.into()]);
    assert!(found.is_empty(), "{found:?}");
}

fn sealed_keys(state: &State) -> Vec<[u8; 32]> {
    let mut keys = Vec::new();
    for grant in state.grants.iter() {
        for day in state.day_keys.days_with_keys(grant.id) {
            let Some(StoredDayKey::Sealed(sealed)) = state.day_keys.get(&grant.id, day) else {
                panic!("the key is not sealed");
            };
            keys.push(sealed.bytes);
        }
    }
    keys
}

#[test]
fn an_erased_day_key_is_in_no_nodes_state() {
    let fixture = ClusterFixture::of(3, "");
    fixture.server("s", &tools("a"));
    fixture.agent("s", &json!({})).call("a", &json!({"n": 1}));
    let keys = sealed_keys(&backed_up(&fixture));
    assert_eq!(keys.len(), 1);
    let has_key = |node: usize| {
        let folder = tempfile::tempdir_in(fixture.home.path()).unwrap();
        let backup = folder.path().join("backup");
        fixture.nodes[node].json(&["backup", "create", backup.to_str().unwrap()]);
        let bytes = fs::read(backup.join("state")).unwrap();
        bytes.windows(32).any(|window| window == keys[0])
    };
    assert!(has_key(0));
    erase_today(&fixture);
    for node in 0..3 {
        eventually(|| (!has_key(node)).then_some(()));
    }
}

/// The files at or below `path` that have these bytes.
fn files_with(path: PathBuf, key: &Regex) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(&path) {
        let paths = entries.flatten().map(|entry| entry.path());
        return paths.flat_map(|path| files_with(path, key)).collect();
    }
    let has_key = fs::read(&path).is_ok_and(|bytes| key.is_match(&bytes));
    Vec::from_iter(has_key.then_some(path))
}

/// Large payloads reach the documented bound in fewer entries, because the state is also flushed
/// after a number of bytes.
#[test]
fn an_erased_day_key_leaves_the_raft_log_and_the_database() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools("a"));
    let other = fixture.server("t", &tools("a"));
    fixture.agent("s", &json!({})).call("a", &json!({"n": 1}));
    let key = sealed_keys(&backed_up(&fixture))[0];
    let key = key.map(|byte| format!(r"\x{byte:02x}")).concat();
    let key = Regex::new(&format!("(?-u){key}")).unwrap();
    let (filler, large) = (fixture.agent("t", &json!({})), json!({"text": "x".repeat(250_000)}));
    let fill = |calls, arguments: &Value| {
        for _ in 0..calls {
            assert_has(&filler.call("a", arguments), "ran");
            other.lock().heard.clear();
        }
    };
    let holders = || files_with(fixture.nodes[0].dir.clone(), &key);
    fill(80, &large);
    eventually(|| {
        holders().iter().any(|file| file.extension() == Some("sst".as_ref())).then_some(())
    });
    erase_today(&fixture);
    fill(520, &json!({}));
    fill(300, &large);
    eventually(|| holders().is_empty().then_some(()));
}
