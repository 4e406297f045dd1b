//! Untrusted names cannot control a terminal, and every spelling of a user name finds the same
//! user.

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use super::fixture::{ClusterFixture, tool};

const FORGED: &str = "x\u{1b}[1A\u{9b}2K\u{202e}\u{200b}\n     99  made up";

#[test]
fn an_agent_cannot_forge_lines_in_any_output() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s --on-change note", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    agent.call(FORGED, &json!({}));
    let dir = fixture.nodes[0].dir.display();
    for command in [
        "audit search".to_owned(),
        "audit tail".to_owned(),
        "audit search --output jsonl".to_owned(),
        format!("audit report {dir} --format text"),
    ] {
        let printed = fixture.nodes[0].run_with(&Vec::from_iter(command.split(' ')), "");
        let printed = String::from_utf8(printed.stdout).unwrap();
        assert_has(&printed, r"x\u001b[1A\u009b2K\u202e");
        assert!(!printed.contains("\n     99"), "{command}: {printed}");
    }
    let records = fixture.run("audit search --kind intent --output jsonl", 0);
    let record: Value = serde_json::from_str(records.lines().next().unwrap()).unwrap();
    assert_eq!(record["tool"], FORGED);
    let unknown = fixture.run("grant show x\u{1b}[2J", 6);
    assert!(!unknown.contains('\u{1b}'), "{unknown}");
}

#[test]
fn a_new_user_name_has_no_invisible_character() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    for command in [
        "role add b\u{200b}ob --role reader",
        "grant create g --server s --user \u{202e}bob",
        "credential set key --user bob\u{2060} --from -",
    ] {
        assert_has(&fixture.run(command, 2), "invisible characters");
    }
}

#[test]
fn commands_find_a_user_by_any_spelling() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({"a": {"labels": ["public"]}}));
    assert_has(&agent.call("a", &json!({})), "ran");
    assert_eq!(fixture.json("user show ANN")["seen"], json!({"public": 4}));
    assert_has(&fixture.run("audit search --user Ann", 0), "allow");
    assert_eq!(fixture.json("user remove Ann")["grants"], 1);
    assert_has(&agent.call("a", &json!({})), "401");
}

#[test]
fn files_with_a_former_name_leave_the_renamed_users_grant_alone() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([])]);
    fixture.agent("s", &json!({}));
    let grant = json!({"server": "s", "policy": "s", "owner": "ann"});
    let file = fixture.file("c.json", &json!({"grants": {"s": grant}}));
    fixture.run("user rename ann anna", 0);
    assert_has(&fixture.run(&format!("plan {file}"), 0), "`ann` is now named `anna`");
}
