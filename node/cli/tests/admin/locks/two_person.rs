//! Who may place and remove locks, and which changes do not wait for a second person.

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use super::{agent_of, fixture, lock, runs};
use crate::console::two_person_routes::{make_strict, submit};

#[test]
fn a_responder_locks_alone_for_a_day_at_most_and_changes_nothing_else() {
    let fixture = fixture(1, "");
    let agent = agent_of(&fixture, "ann");
    let [(_, responder), (_, reader)] =
        [("rita", "responder"), ("rob", "reader")].map(|(user, role)| fixture.user(user, role));
    let ([root, bob, _], _) = make_strict(&fixture);
    for other in [&reader, &bob] {
        fixture.run(&format!("lock add --all --reason r {other}"), 5);
    }
    for duration in ["", "--for 30d"] {
        let placed = fixture.json(&format!("lock add --all --reason r {duration} {responder}"));
        let [from, until] = ["placed", "expires"]
            .map(|key| placed[key].as_str().unwrap().parse::<jiff::Timestamp>().unwrap());
        assert!((86_390..=86_400).contains(&until.duration_since(from).as_secs()), "{placed}");
    }
    assert!(!runs(&agent));
    let id = lock(&fixture, &format!("--user ann {responder}"));
    for words in
        [format!("lock remove {id}"), format!("lock set {id} --for 2d"), "grant revoke ann".into()]
    {
        fixture.run(&format!("{words} {responder}"), 5);
    }
    assert_eq!(
        fixture.json(&format!("lock set {id} --for forever {root}"))["expires"],
        Value::Null
    );
}

#[test]
fn removing_or_shortening_a_lock_waits_in_every_mode_but_never() {
    for mode in ["loosens", "everything"] {
        let fixture = fixture(1, "");
        let agent = agent_of(&fixture, "ann");
        let [(_, root), (_, bob)] = ["root", "bob"].map(|user| fixture.user(user, "administrator"));
        fixture.run(&format!("two-person {mode}"), 0);
        let id = lock(&fixture, &format!("--all --for 2h {root}"));
        submit(&fixture, &format!("lock set {id} --for 1s {root}"));
        let (_, request) = submit(&fixture, &format!("lock remove {id} {root}"));
        assert_has(&fixture.run(&format!("approval show {request} {bob}"), 0), "internal-reason");
        fixture.run(&format!("approval approve {request} {root}"), 5);
        assert!(!runs(&agent), "{mode}");
        fixture.run(&format!("approval approve {request} {bob}"), 0);
        assert!(runs(&agent), "{mode}");

        let id = lock(&fixture, "--all");
        fixture.run(&format!("lock remove {id} --break-glass outage {root}"), 5);
        fixture.run(&format!("lock remove {id} --break-glass outage"), 0);
        assert!(runs(&agent), "{mode}");
        assert!(
            fixture
                .records("admin")
                .iter()
                .any(|it| it["action"] == "break_glass" && it["name"] == "outage")
        );
    }
}

#[test]
fn in_the_mode_everything_only_a_proven_restriction_applies_at_once() {
    let fixture = fixture(1, "");
    let agent = agent_of(&fixture, "ann");
    agent.to("mcp/").list();
    let ([root, ..], _) = make_strict(&fixture);
    let at_most = |most: u32| {
        let condition = json!({"path": "args.n", "op": "lte", "value": most});
        json!({"require": [{"conditions": [condition]}]})
    };
    let policy = |tools: Value| json!({"version": "1", "default": "allow", "tools": tools});
    let with = |mut policy: Value, key: &str, value: Value| {
        policy[key] = value;
        policy
    };
    let tighter = policy(json!({"pay": at_most(5)}));
    let denied = json!({"version": "1", "default": "deny"});
    for (document, code) in [
        (policy(json!({"pay": at_most(9)})), 0),
        (policy(json!({"pay": at_most(10)})), 75),
        // Naming a tool that no server lists would let it be called.
        (policy(json!({"pay": at_most(9), "unlisted": at_most(1)})), 75),
        (with(tighter.clone(), "audit", json!({"capture": "none"})), 75),
        (with(tighter.clone(), "audit", json!({"clear": ["args.n"]})), 75),
        (with(tighter.clone(), "audit", json!({"denied_bytes_per_day": 0})), 75),
        (with(tighter, "methods", json!({"allow": ["sampling/createMessage"]})), 75),
    ] {
        let file = fixture.file("p.json", &document);
        fixture.run(&format!("policy apply open {file} --unlisted {root}"), code);
    }
    let mut files =
        json!({"policies": {"open": {"document": denied}}, "grants": {"new": {"server": "bank"}}});
    submit(&fixture, &format!("apply {} {root}", fixture.file("c.json", &files)));
    assert_has(&agent.call("read", &json!({})), "ran");
    files.as_object_mut().unwrap().remove("grants");
    fixture.run(&format!("apply {} {root}", fixture.file("c.json", &files)), 0);
    assert_has(&agent.call("read", &json!({})), "DENIED");
}
