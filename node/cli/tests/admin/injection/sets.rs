//! Administration of known values: commands, configuration files, approval, backups and erasure.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, output_of, stderr, tollbook};

use crate::console::two_person_routes::submit;
use crate::tools::fixture::{Agent, ClusterFixture, result, tool, whole};

const BEN: &str = "ben@private.example";
const CORA: &str = "cora@private.example";

/// An agent of `ann` that sends only to known addresses. Its tool `sent` lists [`CORA`].
fn fixture(nodes: usize) -> (ClusterFixture, Agent) {
    let fixture = ClusterFixture::of(nodes, "");
    let server = fixture.server("mail", &[json!([tool("send", ""), tool("sent", "")])]);
    let listed = json!({"content": [], "structuredContent": {"mails": [{"to": CORA}]}});
    server.lock().answer = whole(&result(&listed));
    let unknown = json!({"path": "args.to", "op": "not_known", "value": ["contacts", "partners"]});
    let source = json!({"set": "contacts", "rows": "result.mails[*]", "field": "row.to"});
    let policy = json!({
        "version": "1",
        "sets": {"contacts": {"kind": "email"}, "partners": {"kind": "email", "shared": true}},
        "tools": {
            "send": {"deny_if": [{"conditions": [unknown]}]},
            "sent": {"remember": [source]}
        },
    });
    fixture.run(&format!("policy apply mail {}", fixture.file("mail.json", &policy)), 0);
    let agent = fixture.granted("ann --server mail --policy mail --user ann");
    (fixture, agent)
}

fn sends(agent: &Agent, to: &str) -> bool {
    let answer = agent.call("send", &json!({"to": to}));
    let is_sent = answer.contains("mails");
    assert!(is_sent || answer.contains("[POLICY DENIED]"), "{answer}");
    is_sent
}

fn values(fixture: &ClusterFixture, words: &str) -> Vec<Value> {
    let set = fixture.json(&format!("set show {words}"));
    set["values"].as_array().unwrap().iter().map(|it| it["value"].clone()).collect()
}

fn assert_no_plaintext(dir: &Path) {
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            assert_no_plaintext(&path);
        } else if let Ok(bytes) = fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes);
            assert!(!text.contains("private.example"), "{path:?}");
        }
    }
}

#[test]
fn values_apply_on_every_node_and_only_to_their_holder() {
    let (fixture, ann) = fixture(2);
    let ann = ann.at(&fixture.nodes[1]);
    let bot = fixture.granted("bot --server mail --policy mail");
    let passing = || [&ann, &bot].map(|agent| sends(agent, BEN));
    for (set, wanted) in [
        ("contacts --user ann", [true, false]),
        ("contacts --grant ann", [true, false]),
        ("contacts --grant bot", [false, true]),
        ("partners", [true, true]),
    ] {
        fixture.run(&format!("set add {set} {} {BEN}", BEN.to_uppercase()), 0);
        assert_eq!(fixture.json(&format!("set add {set} {BEN}"))["changed"], 0);
        assert_eq!(values(&fixture, set), [BEN]);
        assert_eq!(passing(), wanted, "{set}");
        fixture.run(&format!("set remove {set} {CORA}"), 6);
        assert_has(&fixture.run(&format!("set remove {set} {BEN} {CORA}"), 0), "did not have 1");
        assert_eq!(passing(), [false, false], "{set}");
    }
    for node in &fixture.nodes {
        assert_no_plaintext(&node.dir);
        assert!(!node.log().contains("private.example"));
    }
}

#[test]
fn a_value_that_would_have_no_effect_is_refused_or_gets_a_warning() {
    let (fixture, _) = fixture(1);
    for (words, code, message) in [
        ("add contacts a@b.c", 2, "for each user; add `--user`"),
        ("add partners a@b.c --user ann", 2, "as shared; leave out"),
        ("add partners a --kind id", 2, "with the kind `email`"),
        ("add partner a@b.c", 2, "did you mean `partners`"),
        ("add Partners a@b.c", 2, "not a valid set name"),
        ("add partners a@b.c b@ex\u{430}mple.com", 2, "ASCII"),
        ("add partners a@b.c --expires 2001-01-01", 2, "future"),
        ("add contacts a@b.c --user nobody", 6, "nobody"),
        ("add sites a.example --kind host", 0, "no effect yet"),
        ("add sites https://b.example/docs", 0, "all its paths"),
        ("add sites 7 --kind id", 2, "remove them first"),
        ("show contacts", 6, "no set `contacts` for all users"),
        ("reset", 2, "--user"),
    ] {
        assert_has(&fixture.run(&format!("set {words}"), code), message);
    }
    assert!(values(&fixture, "partners").is_empty());
    assert_eq!(values(&fixture, "sites"), ["a.example", "b.example"]);
}

#[test]
fn a_windows_file_of_ten_thousand_values_is_added_whole_or_not_at_all() {
    let (fixture, agent) = fixture(1);
    let lines = Vec::from_iter((0..10_000).map(|at| format!(" u{at}@example.org\r\n"))).concat();
    let file = fixture.file("values.txt", &format!("{lines}\r\nBen <{BEN}>"));
    let add = format!("set add partners --file {file}");
    assert_has(&fixture.run(&add, 2), "values.txt:10002: `Ben <");
    assert!(!sends(&agent, "u0@example.org"));
    let saved = format!("\u{feff}{lines}\r\n\"{BEN}\"");
    fs::write(&file, Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    assert_eq!(fixture.json(&add)["count"], 10_001);
    assert!(sends(&agent, "u9999@example.org") && sends(&agent, BEN));
    assert_eq!(fixture.json("set remove partners --all")["count"], 0);
}

#[test]
fn readers_get_counts_and_each_reading_of_values_is_recorded() {
    let (fixture, _) = fixture(1);
    fixture.run(&format!("set add partners {BEN}"), 0);
    let plan = format!("plan {}", fixture.file("c.yaml", &"sets: {partners: {kind: email}}"));
    let accesses = || fixture.records("access").len();
    for (name, role, sees) in [
        ("rob", "reader", false),
        ("lim", "approver --server mail", false),
        ("bob", "approver", true),
    ] {
        let (user, before) = (fixture.user(name, role).1, accesses());
        assert_eq!(fixture.json(&format!("set list {user}"))["sets"][0]["count"], 1);
        for (words, code) in
            [("set show partners", if sees { 0 } else { 5 }), ("export", 0), (&plan, 3)]
        {
            let said = fixture.run(&format!("{words} {user}"), code);
            assert_eq!(said.contains(BEN), sees, "{role}: {said}");
        }
        assert_eq!(accesses() - before, if sees { 3 } else { 0 });
        fixture.run(&format!("set add partners {CORA} {user}"), 5);
    }
}

#[test]
fn no_result_adds_a_removed_value_until_a_reset() {
    let (fixture, agent) = fixture(1);
    let learned = || {
        agent.call("sent", &json!({}));
        values(&fixture, "contacts --user ann")
    };
    assert_eq!(learned(), [CORA]);
    fixture.run("set remove contacts --all --user ann", 0);
    assert!(learned().is_empty());
    assert_eq!(fixture.json("set reset --user ann")["supplied_percent"], 0);
    assert_eq!(learned(), [CORA]);
}

#[test]
fn apply_makes_a_listed_set_equal_to_its_file() {
    let (fixture, agent) = fixture(1);
    let run = |verb: &str, sets: &str, code| {
        let rest = "policies: {mail: {file: mail.json}}\n";
        let file = fixture.file("c.yaml", &format!("{rest}{sets}"));
        fixture.run(&format!("{verb} {file}"), code)
    };
    let sets = format!("sets:\n  partners: {{kind: email, expires: 30d, values: [{BEN}]}}");
    let planned = run("plan", &sets, 3);
    assert_has(&planned, "+ values of set partners  (widens access)");
    assert_has(&planned, BEN);
    let id = planned.split_once("\nplan ").unwrap().1.get(..16).unwrap();
    run(&format!("apply --plan {id}"), &sets, 0);
    run("plan", &sets, 0);
    run("plan", &sets.replace("30d", "1d"), 3);
    fixture.run(&format!("set add partners {CORA}"), 0);
    run("apply", &sets, 0);
    assert!(sends(&agent, BEN) && !sends(&agent, CORA));
    let invalid = "sets:\n  partners:\n    kind: email\n    values:\n    - a@b.c\n    - ben";
    assert_has(&run("apply", invalid, 2), "c.yaml:7: sets.partners.values.1");
    assert_has(&run("apply", "sets: {}", 0), "set partners");
    run("apply --prune", "", 0);
    assert_eq!(values(&fixture, "partners"), [BEN]);
    run("apply --prune", "sets: {}", 0);
    assert!(values(&fixture, "partners").is_empty());
}

#[test]
fn numbers_keep_their_spelling_and_an_export_keeps_each_expiry() {
    let (fixture, _) = fixture(1);
    let ids =
        ["+49", "007", "0x1F", "1.10", "123456789012345678901234567890", "12e999", "no", "true"];
    let sets = format!("sets: {{ids: {{kind: id, values: [{}]}}}}", ids.join(", "));
    assert_has(
        &fixture.run(&format!("apply {}", fixture.file("c.yaml", &sets)), 0),
        "no policy declares",
    );
    assert_eq!(values(&fixture, "ids"), ids);
    fixture.run("set add ids null ~ #general", 0);
    fixture.run("set add ids 007 7 0x7 << --expires 1d", 0);
    fixture.run(&format!("set add partners {BEN} --expires 2d"), 0);
    let dir = fixture.home.path().join("config");
    fixture.run(&format!("export {}", dir.display()), 0);
    fixture.run(&format!("plan --prune {}", dir.display()), 0);
}

#[test]
fn an_addition_waits_in_every_mode_but_never_and_the_approver_sees_its_values() {
    let (fixture, agent) = fixture(1);
    let [(_, root), (_, bob)] = ["root", "bob"].map(|user| fixture.user(user, "administrator"));
    let file =
        fixture.file("c.yaml", &format!("sets: {{partners: {{kind: email, values: [{BEN}]}}}}"));
    for mode in ["loosens", "everything"] {
        fixture.run(&format!("two-person {mode}"), 0);
        for (change, set, holder) in [
            (format!("set add contacts {BEN} --user ann"), "contacts --user ann", "for: user ann"),
            (format!("apply {file}"), "partners", "for: all users"),
        ] {
            let (_, id) = submit(&fixture, &format!("{change} {root}"));
            let shown = fixture.run(&format!("approval show {id} {bob}"), 0);
            assert_has(&shown, &format!("email without expiry: {BEN}"));
            assert_has(&shown, holder);
            assert_has(&fixture.last("access").to_string(), &id);
            assert!(!fixture.run("approval list", 0).contains(BEN));
            fixture.run(&format!("approval approve {id} {root}"), 5);
            assert!(!sends(&agent, BEN), "{mode}");
            fixture.run(&format!("approval approve {id} {bob}"), 0);
            assert!(sends(&agent, BEN), "{mode}");
            fixture.run(&format!("set remove {set} {BEN} {root}"), 0);
        }
        submit(&fixture, &format!("set reset --user ann {root}"));
    }
    assert_no_plaintext(&fixture.nodes[0].dir);
}

#[test]
fn a_restore_keeps_values_with_the_key_and_reports_their_loss_without_it() {
    let (fixture, agent) = fixture(1);
    fixture.run(&format!("set add contacts {BEN} --user ann --expires 9d"), 0);
    fixture.run(&format!("set add partners {CORA}"), 0);
    let backup = fixture.home.path().join("backup");
    fixture.json(&format!("backup create {}", backup.display()));
    assert_no_plaintext(&backup);
    for has_key in [true, false] {
        let dir = fixture.home.path().join(format!("restored-{has_key}"));
        let mut restore = tollbook();
        restore
            .args(["backup", "restore", "--trust-included", "--grants", "keep", "--dir"])
            .args([&dir, &backup])
            .args(Node::LISTENERS);
        if has_key {
            restore.arg("--seal-key").arg(fixture.nodes[0].dir.join("keys/seal.key"));
        }
        let said = stderr(&output_of(&mut restore));
        assert_eq!(said.contains("known values were not restored (2)"), !has_key, "{said}");
        let node = Node::serve_restored(&dir);
        assert_eq!([BEN, CORA].map(|to| sends(&agent.at(&node), to)), [has_key; 2]);
        assert_eq!(node.json(&["set", "add", "partners", CORA])["count"], 1);
        assert!(sends(&agent.at(&node), CORA));
    }
}

#[test]
fn values_follow_a_renamed_user_and_end_with_a_removed_one() {
    let (fixture, agent) = fixture(1);
    fixture.run(&format!("set add contacts {BEN} --user ann"), 0);
    fixture.run("user rename ann anne", 0);
    assert_eq!(values(&fixture, "contacts --user anne"), [BEN]);
    let namesake = fixture.granted("new --server mail --policy mail --user ann");
    assert!(sends(&agent, BEN) && !sends(&namesake, BEN));
    fixture.run("user remove anne", 0);
    assert_eq!(fixture.json("set list --user anne")["sets"], json!([]));
    assert_has(&fixture.run(&format!("set add contacts {BEN} --user anne"), 2), "was removed");
}

#[test]
fn erasure_deletes_values_and_their_key_even_without_day_keys() {
    let (fixture, agent) = fixture(1);
    let ids = [false, true].map(|has_called| {
        fixture.run(&format!("set add contacts {BEN} --user ann"), 0);
        assert!(!has_called || sends(&agent, BEN));
        let id = fixture.json("set show contacts --user ann")["values"][0]["id"].clone();
        let erase = "audit erase --user ann --since 2001-01-01";
        assert_has(&fixture.run(erase, 0), "known values");
        assert!(values(&fixture, "contacts --user ann").is_empty());
        fixture.run(erase, 6);
        id
    });
    assert_ne!(ids[0], ids[1]);
}
