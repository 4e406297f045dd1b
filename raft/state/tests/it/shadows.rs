//! Shadow policies: their life cycle, and their decisions in intent records.

use serde_json::{Value, json};

use tollbook_state::CommandResult;
use tollbook_state::command::{
    Command, IntentField, PolicyDigest, SHADOWS, STALE_CHANGES, ShadowCommand, ShadowRule,
    ShadowRuling,
};

use crate::world::{World, allow, call, intent, policy_put};

const SHADOW: PolicyDigest = PolicyDigest([9; 32]);

fn put(name: &str) -> Command {
    Command::from(ShadowCommand::Put {
        actor: "admin".into(),
        name: name.into(),
        digest: SHADOW,
        text: r#"{"version":"1"}"#.into(),
    })
}

fn rule(name: &str, asks: bool, seen: u64, has_uncounted_label: bool) -> ShadowRule {
    ShadowRule { rule: name.into(), asks, seen: vec![("public".into(), seen)], has_uncounted_label }
}

fn shadowed(id: u8, digest: PolicyDigest, rules: Vec<ShadowRule>) -> Command {
    let ruling = IntentField::Shadow(ShadowRuling { call: call(id), digest, rules });
    Command::IntentWith(intent(vec![allow(id, Vec::new())]).into(), vec![ruling])
}

fn world() -> World {
    let mut world = World::newest();
    world.one(put("p"));
    world
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let (actor, name) = ("admin".into(), "p".into());
    vec![
        ("shadow_put", put("p")),
        ("shadow_remove", ShadowCommand::Remove { actor, name }.into()),
        ("intent_shadowed", shadowed(77, SHADOW, vec![rule("/r", true, 1, false)])),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(SHADOWS);
    world.one(put("p"));
    let rows = world.rows.into_iter().filter(|(key, _)| key[0] == b'0');
    rows.map(|row| ("shadow", row))
}

#[test]
fn an_intent_records_the_decision_of_the_current_shadow_and_is_admitted_regardless() {
    let mut world = world();
    let (ask, deny) = (rule("/ask", true, 0, false), rule("/deny", false, 0, false));
    for (id, (digest, rules, wanted)) in (1..).zip([
        (SHADOW, vec![], json!(["allow", null])),
        (SHADOW, vec![ask.clone(), deny.clone()], json!(["deny", "/deny"])),
        (SHADOW, vec![rule("/unmet", false, 1, true), ask], json!(["ask", "/ask"])),
        (SHADOW, vec![rule("/unmet", false, 1, false)], json!(["allow", null])),
        (SHADOW, vec![rule("/unmet", false, 1, true)], json!(["unknown", "/unmet"])),
        (PolicyDigest([8; 32]), vec![deny], json!([null, null])),
    ]) {
        assert!(matches!(world.one(shadowed(id, digest, rules)), CommandResult::Admitted(_)));
        let record: Value = world.last();
        assert_eq!(json!([record["shadow"], record["shadow_rule"]]), wanted);
    }
}

#[test]
fn a_shadow_needs_its_policy_and_ends_when_it_becomes_active() {
    let mut world = world();
    assert_eq!(world.one(put("missing")), CommandResult::NotFound);
    world.one(Command::PolicyPut(policy_put(PolicyDigest([2; 32]), Vec::new())));
    assert!(world.state.shadows.get("p").is_some());
    world.one(Command::PolicyPut(policy_put(SHADOW, Vec::new())));
    assert!(world.state.shadows.get("p").is_none());
    assert_eq!(world.last()["action"], "shadow_remove");
}

#[test]
fn a_new_shadow_makes_a_plan_stale_once_files_can_describe_shadows() {
    for (version, is_stale) in [(STALE_CHANGES - 1, false), (STALE_CHANGES, true)] {
        let mut world = World::of_version(version);
        let before = world.state.configuration_digest();
        world.one(put("p"));
        assert_eq!(world.state.configuration_digest() != before, is_stale);
    }
}
