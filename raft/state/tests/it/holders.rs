//! The processes and sessions that have served callers.

use tollbook_state::command::{CallerKey, Command, RELEASE_2_0, StateHolder};
use tollbook_state::{Bound, limits};

use crate::world::{GRANT, World};

const fn key(caller: u8) -> CallerKey {
    CallerKey { grant: GRANT, caller: [caller; 16] }
}

pub(crate) fn put(caller: u8) -> Command {
    Command::HolderPut(key(caller), StateHolder { id: [9; 16], sealed_session: Some("c2U".into()) })
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    vec![("holder_put", put(1))]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(RELEASE_2_0);
    world.accept(vec![put(1)]);
    let rows = world.rows.into_iter().filter(|(key, _)| key.first() == Some(&b':'));
    rows.map(|row| ("holder", row))
}

#[test]
fn an_evicted_caller_does_not_pass_for_a_new_one() {
    let mut world = World::of_version(RELEASE_2_0);
    world.lower_limit(Bound::StateHolders, 2);
    let began = world.state.now();
    assert!(world.state.remembers_callers_since(began));
    for caller in 1..=3 {
        world.wait(1_000);
        world.accept(vec![put(caller)]);
    }
    assert_eq!(world.state.holders.holder_of(&key(1)), None);
    assert!(!world.state.remembers_callers_since(began));
    assert!(world.state.remembers_callers_since(world.state.now()));
}

#[test]
fn an_expired_caller_does_not_pass_for_a_new_one() {
    let mut world = World::of_version(RELEASE_2_0);
    let began = world.state.now();
    world.accept(vec![put(1)]);
    world.wait(limits::STATE_HOLDER_US);
    world.accept(vec![put(2)]);
    assert_eq!(world.state.holders.holder_of(&key(1)), None);
    assert!(!world.state.remembers_callers_since(began));
}
