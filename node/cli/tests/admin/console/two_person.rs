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
fn change(office: &ClusterFixture, words: &str, policy: &Value, code: i32) -> String {
    let said = office.run(
        &format!("policy {words} {}", office.file("p.json", policy)),
        code,
    );
    said.lines().next().unwrap().to_owned()
}

#[test]
fn users_cannot_approve_their_own_changes() {
    let office = ClusterFixture::of(3, "");
    let users = [("ann", "administrator"), ("bob", "approver")]
        .map(|(name, role)| (name, office.user(name, role)));
    office.run("policy second-person always", 0);
    for (author, verb, most) in [(0, "apply", 1), (0, "propose", 2), (1, "propose", 3)] {
        let ((name, (token, own)), (other, (_, others))) = (&users[author], &users[1 - author]);
        let id = change(&office, &format!("{verb} {own} p"), &up_to(most), 75);
        for node in 0..3 {
            assert_has(
                &office
                    .api(node, token, &format!("POST approvals/{id}/give"), "")
                    .body,
                "TB-ADMIN-NOT-YOURS",
            );
        }
        office.run(&format!("approval give {id}"), 5);
        assert_has(
            &office.run(&format!("approval show {id} {others}"), 0),
            "loosens",
        );
        assert_eq!(office.last("admin")["action"], "change_ask");
        office.run(&format!("approval give {id} {others}"), 0);
        let (records, policy) = (office.records("admin"), office.json("policy show p"));
        let [put, approval] = records.last_chunk().unwrap();
        assert_eq!([&put["actor"], &approval["actor"]], [*name, *other]);
        assert_eq!(
            (&approval["after"], &policy["revision"]),
            (&policy["digest"], &json!(most))
        );
        office.run(&format!("approval give {id} {others}"), 6);
    }
}

#[test]
fn only_a_stricter_policy_is_applied_without_approval() {
    let office = ClusterFixture::of(1, "");
    change(&office, "apply p", &up_to(100), 0);
    let (_, bob) = office.user("bob", "approver");
    assert_has(
        &office.run("policy second-person loosens", 6),
        "two approvers",
    );
    office.user("eve", "approver");
    office.run("policy second-person loosens", 0);
    change(&office, "apply p", &up_to(100), 0);
    change(&office, "apply new", &up_to(1), 75);
    for (key, value) in [
        ("default", json!("allow")),
        ("audit", json!({"clear": ["args.n"]})),
    ] {
        let mut mixed = up_to(50);
        mixed[key] = value;
        change(&office, "apply p", &mixed, 75);
    }
    let id = change(&office, "apply p", &up_to(200), 75);
    assert_eq!(change(&office, "apply p", &up_to(200), 75), id);
    change(&office, "apply p", &up_to(50), 0);
    assert_has(
        &office.run(&format!("approval give {id} {bob}"), 6),
        "TB-ADMIN-REQUEST-VOID",
    );
    assert_has(
        &office
            .api(0, &office.token(), "GET policies/p/revisions/1", "")
            .body,
        ":100",
    );
}

#[test]
fn relaxing_two_person_approval_needs_approval_or_break_glass() {
    let mut office = ClusterFixture::of(1, "");
    let [(_, ann), (_, bob)] = ["ann", "bob"].map(|name| office.user(name, "administrator"));
    office.run("policy second-person always", 0);
    assert_has(&office.run("admin remove Bob", 6), "two approvers");
    let id: String = office
        .run(&format!("policy second-person loosens {ann}"), 75)
        .chars()
        .take(10)
        .collect();
    office.nodes[0].kill();
    office.nodes[0].restart();
    office.run(&format!("approval give {id} {ann}"), 5);
    office.run(&format!("approval give {id} {bob}"), 0);
    assert_eq!(office.json("policy second-person")["setting"], "loosens");
    office.run("owner remove bob", 0);
    office.run(
        &format!("policy second-person never --break-glass gone {ann}"),
        5,
    );
    assert_has(&office.metrics(), "break_glass_timestamp_seconds 0");
    office.run("policy second-person never --break-glass gone", 0);
    assert!(!office.metrics().contains("break_glass_timestamp_seconds 0"));
    assert!(
        office
            .records("admin")
            .iter()
            .any(|one| one["action"] == "break_glass" && one["name"] == "gone")
    );
}
