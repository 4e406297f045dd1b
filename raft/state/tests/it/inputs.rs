//! The caller and the time of a decision: admission checks them, and the intent records them.

use tollbook_state::command::{Ciphertext, Command, DecisionInputs, IntentField};
use tollbook_state::{CommandResult, groups_digest};

use crate::world::{SECOND, START, World, allow, call, intent};

fn used() -> DecisionInputs {
    DecisionInputs {
        owner: Some("ann".into()),
        groups_digest: Some(groups_digest(None)),
        groups: None,
        time: Some((START, "2026-11-24T11:00:00+01:00".into())),
        claims: Some(([1; 32], Ciphertext(vec![2, 3].into()))),
    }
}

fn decided_with(used: DecisionInputs) -> Command {
    let fields = vec![IntentField::Inputs(call(79), Box::new(used))];
    Command::IntentWith(intent(vec![allow(79, Vec::new())]).into(), fields)
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let groups = Some(r#"["staff"]"#.into());
    vec![("intent_inputs", decided_with(DecisionInputs { groups, ..used() }))]
}

#[test]
fn a_call_is_evaluated_again_if_its_owner_groups_or_time_have_changed() {
    let mut world = World::newest();
    for stale in [
        DecisionInputs { owner: None, ..used() },
        DecisionInputs { groups_digest: Some(groups_digest(Some(&[]))), ..used() },
        DecisionInputs { time: Some((START - 61 * SECOND, String::new())), ..used() },
    ] {
        assert_eq!(world.one(decided_with(stale)), CommandResult::Stale);
    }
    let result = world.one(decided_with(used()));
    assert!(matches!(result, CommandResult::Admitted(_)), "{result:?}");
    let record = world.of_kind("intent").pop().unwrap();
    assert_eq!(record["local_time"], "2026-11-24T11:00:00+01:00");
    assert_eq!(record["claims"], "0203");
    assert_eq!(record.get("groups"), None);
}
