//! Ownership of the handles that servers issue to grants.

use crate::world::{GRANT, World};
use tollbook_state::command::{Command, GrantId, HANDLES, Handle};
use tollbook_state::{CommandResult, Rejection, State, limits};

fn handle(number: usize) -> Handle {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    Handle(bytes)
}

fn put(grant: GrantId, from: usize, count: usize) -> Command {
    let handles = (from..from + count).map(handle).collect();
    Command::HandlesPut { grant, handles }
}

const fn done(changed: bool) -> CommandResult {
    let revision = 1;
    CommandResult::Put { revision, changed }
}

#[test]
fn a_handle_belongs_to_one_grant_and_writes_no_record() {
    let mut world = World::newest();
    let records = world.records().len();
    assert_eq!(world.one(put(GRANT, 0, 2)), done(true));
    assert_eq!(world.one(put(GRANT, 1, 1)), done(false));
    assert_eq!(world.records().len(), records);
    let other = GrantId(*b"other0000000");
    assert_eq!(world.one(put(other, 5, 1)), CommandResult::NotFound);
    for (grant, number, theirs) in [(GRANT, 1, true), (GRANT, 2, false), (other, 1, false)] {
        assert_eq!(world.state.tasks.owns_handle(&grant, &handle(number)), theirs);
    }
    let many = world.one(put(GRANT, 0, limits::HANDLES_PUT + 1));
    let rejected = |result| matches!(result, CommandResult::Rejected(Rejection::TooLarge { .. }));
    assert!(rejected(many));
}

#[test]
fn the_oldest_handle_is_evicted_first_even_after_a_restart() {
    let mut world = World::of_version(HANDLES);
    let each = limits::HANDLES_PUT;
    let most = world.state.limit(tollbook_state::Bound::Handles).max;
    let whole = most / each;
    for from in (0..whole).step_by(limits::BATCH_COMMANDS) {
        let puts = (from..from + limits::BATCH_COMMANDS).map(|at| put(GRANT, at * each, each));
        world.run(puts.collect());
    }
    let is_known = |state: &State, number| state.tasks.owns_handle(&GRANT, &handle(number));
    assert!(is_known(&world.state, 0));
    world.restart();
    assert_eq!(world.one(put(GRANT, most, 2)), done(true));
    let known = [0, 1, 2, most + 1].map(|number| is_known(&world.state, number));
    assert_eq!(known, [false, false, true, true]);
}
