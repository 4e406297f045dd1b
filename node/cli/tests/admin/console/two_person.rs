//! Policy changes that need two-person approval.

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use crate::tools::fixture::ClusterFixture;

fn up_to(most: u32) -> Value {
    let rule = json!({"conditions": [{"path": "args.n", "op": "lte", "value": most}]});
    json!({"version": "1", "tools": {"a": {"require": [rule]}}})
}

/// Runs `policy WORDS FILE` and returns the first line of output.
#[track_caller]
fn change(fixture: &ClusterFixture, words: &str, policy: &Value, code: i32) -> String {
    let said = fixture.run(&format!("policy {words} {}", fixture.file("p.json", policy)), code);
    said.lines().next().unwrap().to_owned()
}

#[test]
fn users_cannot_approve_their_own_changes() {
    let fixture = ClusterFixture::of(3, "");
    let users = [("ann", "administrator"), ("bob", "approver")]
        .map(|(name, role)| (name, fixture.user(name, role)));
    fixture.run("two-person always", 0);
    for (author, verb, most) in [(0, "apply", 1), (0, "propose", 2), (1, "propose", 3)] {
        let ((name, (token, own)), (other, (_, others))) = (&users[author], &users[1 - author]);
        let id = change(&fixture, &format!("{verb} {own} p"), &up_to(most), 75);
        for node in 0..3 {
            assert_has(
                &fixture.api(node, token, &format!("POST approvals/{id}/give"), "").body,
                "TB-ADMIN-NOT-YOURS",
            );
        }
        fixture.run(&format!("approval approve {id}"), 5);
        assert_has(&fixture.run(&format!("approval show {id} {others}"), 0), "loosens");
        assert_eq!(fixture.last("admin")["action"], "change_ask");
        fixture.run(&format!("approval approve {id} {others}"), 0);
        let (records, policy) = (fixture.records("admin"), fixture.json("policy show p"));
        let [put, approval] = records.last_chunk().unwrap();
        assert_eq!([&put["actor"], &approval["actor"]], [*name, *other]);
        assert_eq!((&approval["after"], &policy["revision"]), (&policy["digest"], &json!(most)));
        fixture.run(&format!("approval approve {id} {others}"), 6);
    }
}

#[test]
fn only_a_stricter_policy_is_applied_without_approval() {
    let fixture = ClusterFixture::of(1, "");
    change(&fixture, "apply p", &up_to(100), 0);
    let (_, bob) = fixture.user("bob", "approver");
    assert_has(&fixture.run("two-person loosens", 6), "two approvers");
    fixture.user("eve", "approver");
    fixture.run("two-person loosens", 0);
    change(&fixture, "apply p", &up_to(100), 0);
    change(&fixture, "apply new", &up_to(1), 75);
    for (key, value) in [("default", json!("allow")), ("audit", json!({"clear": ["args.n"]}))] {
        let mut mixed = up_to(50);
        mixed[key] = value;
        change(&fixture, "apply p", &mixed, 75);
    }
    let id = change(&fixture, "apply p", &up_to(200), 75);
    assert_eq!(change(&fixture, "apply p", &up_to(200), 75), id);
    change(&fixture, "apply p", &up_to(50), 0);
    assert_has(&fixture.run(&format!("approval approve {id} {bob}"), 6), "TB-ADMIN-REQUEST-VOID");
    assert_has(&fixture.api(0, &fixture.token(), "GET policies/p/revisions/1", "").body, ":100");
}

#[test]
fn relaxing_two_person_approval_needs_approval_or_break_glass() {
    let mut fixture = ClusterFixture::of(1, "");
    let [(_, ann), (_, bob)] = ["ann", "bob"].map(|name| fixture.user(name, "administrator"));
    fixture.run("two-person always", 0);
    assert_has(&fixture.run("role remove Bob", 6), "two approvers");
    let id: String = fixture.run(&format!("two-person never {ann}"), 75).chars().take(10).collect();
    fixture.nodes[0].kill();
    fixture.nodes[0].restart();
    fixture.run(&format!("approval approve {id} {ann}"), 5);
    fixture.run(&format!("approval approve {id} {bob}"), 0);
    assert_eq!(fixture.json("two-person")["setting"], "never");
    assert_has(&fixture.run("two-person loosens", 0), "now means `everything`");
    fixture.run("user remove bob", 0);
    fixture.run(&format!("two-person never --break-glass gone {ann}"), 5);
    assert_has(&fixture.metrics(), "break_glass_timestamp_seconds 0");
    fixture.run("two-person never --break-glass gone", 0);
    assert!(!fixture.metrics().contains("break_glass_timestamp_seconds 0"));
    assert!(
        fixture
            .records("admin")
            .iter()
            .any(|one| one["action"] == "break_glass" && one["name"] == "gone")
    );
}
