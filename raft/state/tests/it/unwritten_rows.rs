//! The rows of calls are written by a later entry.

use proptest::prelude::*;

use tollbook_state::codec::encode_batch;
use tollbook_state::command::{Batch, Command, Micros, RELEASE_2_0, Status};
use tollbook_state::{Effects, EntryMeta, Payload, State};

use crate::world::{World, allow, call, charge, intent, outcome};

fn begin(number: u8) -> Command {
    Command::Intent(intent(vec![allow(number, vec![charge(0, 1)])]))
}

fn end(number: u8) -> Command {
    outcome(call(number), Status::Ok, false)
}

fn encoded(world: &mut World, commands: Vec<Command>) -> Vec<u8> {
    encode_batch(&Batch { place: world.next_place(), commands })
}

fn apply(world: &mut World, command: Command) -> Effects {
    let batch = encoded(world, vec![command]);
    world.batch(&batch)
}

#[test]
fn a_call_between_two_seals_is_never_written() {
    let mut world = World::hourly(9);
    for command in [begin(1), begin(2), end(1)] {
        assert_eq!(apply(&mut world, command).writes, []);
    }
    let writes = apply(&mut world, Command::Seal).writes;
    let open_calls = writes.iter().filter(|(key, _)| key[0] == b'i');
    let open_calls = Vec::from_iter(open_calls.map(|(key, value)| (&key[1..], value.is_some())));
    assert_eq!(open_calls, [(&call(2).0[..], true)]);
}

#[test]
fn earlier_cluster_versions_write_the_rows_of_every_entry() {
    let mut world = World::of_version(RELEASE_2_0 - 1);
    for command in [begin(1), end(1)] {
        assert!(apply(&mut world, command).writes.iter().any(|(key, _)| key[0] == b'i'));
    }
}

#[test]
fn rows_are_written_after_256_entries_without_a_seal() {
    let mut world = World::hourly(1000);
    let commands = (0..=u8::MAX).flat_map(|number| [begin(number), end(number)]);
    let unwritten = commands.take_while(|it| apply(&mut world, it.clone()).writes.is_empty());
    assert_eq!(unwritten.count(), 256);
}

#[test]
fn a_checkpoint_exposes_a_difference_in_rows_that_were_not_written_yet() {
    let digest_after = |command: Command| {
        let mut world = World::hourly(9);
        world.one(command);
        world.one(Command::Seal);
        world.of_kind("state").pop().unwrap()["digest"].clone()
    };
    assert_eq!(digest_after(begin(1)), digest_after(begin(1)));
    assert_ne!(digest_after(begin(1)), digest_after(begin(2)));
}

fn commands() -> impl Strategy<Value = Vec<Command>> {
    // With few IDs, calls end, fail to end, and begin again under the same ID.
    let command = prop_oneof![
        8 => (0..4_u8).prop_map(begin),
        8 => (0..4_u8).prop_map(end),
        1 => Just(Command::Seal),
    ];
    prop::collection::vec(command, 1..4)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_replay_from_the_stored_rows_has_the_same_effects(
        batches in prop::collection::vec(commands(), 1..24),
        crash in any::<prop::sample::Index>(),
    ) {
        let mut world = World::hourly(1000);
        let mut store = world.store.clone();
        let mut entries = Vec::new();
        let crash = crash.index(batches.len());
        for (at, commands) in batches.into_iter().chain([vec![Command::Seal]]).enumerate() {
            let batch = encoded(&mut world, commands);
            let effects = world.batch(&batch);
            let applied = world.state.applied().unwrap();
            let meta = EntryMeta {
                term: applied.term,
                log_index: applied.log_index,
                node: world.node,
                stamp: Some(Micros(world.clock)),
            };
            entries.push((meta, batch, effects));
            if at == crash {
                store.clone_from(&world.store);
            }
        }
        let mut state = State::load(store.into_iter()).unwrap();
        let stored = state.applied().unwrap().log_index;
        for (meta, batch, effects) in entries.into_iter().filter(|it| it.0.log_index > stored) {
            prop_assert_eq!(state.apply(meta, Payload::Batch(&batch)), effects);
        }
    }
}

#[test]
fn calls_and_checkpoints_do_not_change_the_configuration_and_a_revocation_does() {
    let mut world = World::hourly(9);
    for command in [begin(1), end(1), Command::Seal] {
        let effects = apply(&mut world, command);
        assert!(!effects.changes_configuration && !effects.changes_holders);
    }
    let grant = intent(Vec::new()).grant;
    let revoke = Command::GrantRevoke { actor: "ann".to_owned(), grant, expected: None };
    assert!(apply(&mut world, revoke).changes_configuration);
}
