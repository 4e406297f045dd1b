//! The marks of objects that configuration files manage.

use tollbook_state::codec::encode_batch;
use tollbook_state::command::{Batch, Command, RELEASE_1_1, RELEASE_1_2};

use crate::change_sets::{new_grant, propose, set};
use crate::golden::golden;
use crate::parts::revoke;
use crate::world::World;

/// Returns the keys of the marks' rows that it writes.
fn apply(world: &mut World, commands: &[Command]) -> Vec<String> {
    let plan = propose("a", set("ann", Some(world.state.configuration_digest()), commands));
    let batch = Batch { place: world.next_place(), commands: vec![plan] };
    let writes = world.batch(&encode_batch(&batch)).writes.into_iter();
    let marks = writes.filter(|(key, _)| b"2$".contains(&key[0]));
    marks.map(|(key, _)| String::from_utf8(key).unwrap()).collect()
}

fn marked(world: &World) -> Vec<&str> {
    world.state.annotations.managed("").map(|(object, _)| object.as_str()).collect()
}

#[test]
fn marks_survive_the_upgrade_and_an_apply_then_writes_only_its_own() {
    let mut world = World::of_version(RELEASE_1_1);
    assert_eq!(apply(&mut world, &[new_grant(1), new_grant(2)]), ["2"]);
    world.one(revoke(world.state.grants.by_label("new-2").unwrap().id));
    assert_eq!(marked(&world), ["grant/new-1", "grant/new-2"]);

    world.upgrade_to(RELEASE_1_2);
    assert_eq!(marked(&world), ["grant/new-1"]);
    assert_eq!(apply(&mut world, &[new_grant(3)]), ["$grant/new-3"]);
    world.one(revoke(world.state.grants.by_label("new-1").unwrap().id));
    assert_eq!(marked(&world), ["grant/new-3"]);
}

/// The other golden rows form a state of an earlier version, which cannot have this one.
#[test]
fn the_row_of_a_mark_keeps_its_bytes() {
    let mut world = World::newest();
    let key = apply(&mut world, &[new_grant(1)]).remove(0).into_bytes();
    let length = u8::try_from(key.len()).unwrap();
    golden("row_managed", &[&[length], &key[..], &world.rows[&key]].concat());
}
