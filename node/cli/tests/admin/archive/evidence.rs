//! Rechecks, exports and drills from the archive alone.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually};

use super::Archiving;
use crate::injection::recheck::{IDENTITY, RECIPIENT};

const POLICY: &str = r#"{"version": "1", "default": "deny", "sets": {"payees": {"kind": "email"}},
  "tools": {"pay": {"deny_if": [{"conditions": [
    {"path": "args.to", "op": "not_known", "value": ["payees"]}]}]}}}"#;

impl Archiving {
    /// The numbers of confirmed, violating and unchecked or excluded calls.
    pub(super) fn recheck(&self, words: &str) -> Value {
        let (_, shown) = self.run(&format!("audit recheck {words} --output json"));
        let report: Value = shown.lines().next().unwrap().parse().expect(&shown);
        let count = |name: &str| report["calls"][name].as_u64().unwrap();
        json!([count("confirmed"), count("violating"), count("unchecked") + count("excluded")])
    }
}

#[test]
fn calls_with_known_values_recheck_and_export_also_for_users_newer_than_the_state() {
    let mut it = Archiving::of(1);
    let fixture = &it.fixture;
    fixture.run(&format!("policy apply p {}", fixture.file("p.json", &POLICY)), 0);
    for user in ["old", "new", "erased"] {
        let agent = it.fixture.granted(&format!("{user} --server s --policy p --user {user}"));
        it.fixture.run(&format!("set add payees a@example.com --kind email --user {user}"), 0);
        assert_has(&agent.call("pay", &json!({"to": "a@example.com"})), "ran");
        if user == "old" {
            it.archive_state();
        }
    }
    let archive = format!("ARCHIVE {}", it.seal_key());
    eventually(|| (it.recheck(&archive) == json!([3, 0, 0])).then_some(()));

    // The keys come back as in a copy that was made before the erasure.
    it.wait_for(0);
    let days = it.files("keys").into_iter().filter(|it| it.to_string_lossy().contains("/day-"));
    let days = Vec::from_iter(days.map(|file| (fs::read(&file).unwrap(), file)));
    it.fixture.run("audit erase --user erased --since 2020-01-01 --until 2100-01-01", 0);
    it.wait_for(0);
    it.fixture.nodes[0].kill();
    days.iter().for_each(|(bytes, file)| fs::write(file, bytes).unwrap());
    assert_eq!(it.recheck(&archive), json!([2, 0, 1]));

    let (out, key) = (it.fixture.home.path().join("out"), it.fixture.file("key", &IDENTITY));
    let flags = format!("--payloads --recipient {RECIPIENT} {}", it.seal_key());
    let (code, shown) = it.run(&format!("audit export ARCHIVE {} {flags}", out.display()));
    assert_eq!(code, 0, "{shown}");
    assert_has(&shown, "1 erased");
    assert_eq!(it.recheck(&format!("{} -i {key}", out.display())), json!([2, 0, 1]));
}

#[test]
fn a_drill_reports_what_is_at_risk_and_changes_nothing() {
    let mut it = Archiving::of(1);
    it.archive_state();
    it.pay(0);
    it.wait_for(0);
    eventually(|| it.fixture.json("status")["archive"]["complete_at"].as_str().map(drop));
    assert_has(&it.fixture.run("status", 0), "complete as of");
    it.lose_node_after(|it| drop(it.fixture.run("grant create later --server s --policy s", 0)));

    let before = it.files("");
    let drill = format!("archive drill --url ARCHIVE {} --output json", it.seal_key());
    let (code, shown) = it.run(&drill);
    assert_eq!((code, it.files("")), (0, before), "{shown}");
    let shown: Value = shown.lines().next().unwrap().parse().unwrap();
    assert_eq!(shown["confirmed_calls"], 1, "{shown}");
    assert_eq!(shown["at_risk"]["missing_changes"][0]["repeat"], "tollbook grant create");

    fs::write(&it.files("payloads")[0], "damaged").unwrap();
    assert_eq!(it.run(&drill).0, 3);
}
