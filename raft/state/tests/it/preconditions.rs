//! A command with a precondition overwrites no change that its author has not seen.

use tollbook_audit::actions::ObjectKind;
use tollbook_state::codec::encode;
use tollbook_state::command::{
    Command, DestinationKind, Precondition, RELEASE_1_2, RELEASE_2_0, StaffRole, TeamCommand,
};
use tollbook_state::{ApprovalFailure, CommandResult, NamedObject, Rejection};

use crate::change_sets::{approve, assign, propose, role, set};
use crate::destinations::destination;
use crate::teams::on_behalf;
use crate::two_person::strict;
use crate::world::World;

const EXISTS: CommandResult = CommandResult::Rejected(Rejection::Exists);
const CHANGED: CommandResult = CommandResult::Rejected(Rejection::Changed);

fn team(description: &str) -> Command {
    let description = description.into();
    TeamCommand::Put { actor: "root".into(), name: "red".into(), description }.into()
}

fn red() -> NamedObject {
    NamedObject::new(ObjectKind::Team, "red")
}

fn descriptions(world: &World) -> Vec<&str> {
    world.state.teams.iter().map(|(_, description)| &**description).collect()
}

fn under(precondition: &Precondition, command: &Command) -> Command {
    Command::If(precondition.clone(), encode(command))
}

pub(crate) fn commands() -> [(&'static str, Command); 1] {
    [("if", under(&Precondition { object: red().key(), revision: 7 }, &team("d")))]
}

#[test]
fn of_two_changes_that_have_read_the_same_object_the_second_changes_nothing() {
    let teams = [team("first"), team("second"), team("third")];
    let destinations = [DestinationKind::Http, DestinationKind::Splunk, DestinationKind::Syslog]
        .map(|kind| destination("siem", kind));
    let objects =
        [(red(), teams), (NamedObject::new(ObjectKind::Destination, "siem"), destinations)];
    for (object, [first, second, third]) in objects {
        let mut world = World::of_version(RELEASE_2_0);
        for (winner, loser, refusal) in [(&first, &second, EXISTS), (&second, &third, CHANGED)] {
            let read = world.state.unchanged(&object);
            world.accept(vec![under(&read, winner)]);
            let before = (world.state.configuration_digest(), world.of_kind("admin"));
            assert_eq!(world.one(under(&read, loser)), refusal, "{object:?}");
            assert_eq!((world.state.configuration_digest(), world.of_kind("admin")), before);
        }
    }
}

#[test]
fn a_change_does_not_bring_back_an_object_that_was_removed_meanwhile() {
    let mut world = World::of_version(RELEASE_2_0);
    world.accept(vec![team("first")]);
    let read = world.state.unchanged(&red());
    world.accept(vec![TeamCommand::Remove { actor: "root".into(), name: "red".into() }.into()]);
    assert_eq!(world.one(under(&read, &team("second"))), CHANGED);
    assert!(descriptions(&world).is_empty());
}

#[test]
fn a_change_of_another_object_leaves_a_precondition_true() {
    let mut world = World::of_version(RELEASE_2_0);
    world.accept(vec![team("first")]);
    let read = world.state.unchanged(&red());
    world.accept(vec![assign(role("ann", StaffRole::Reader, &[])), under(&read, &team("second"))]);
    assert_eq!(descriptions(&world), ["second"]);
}

#[test]
fn a_precondition_does_not_replace_an_approval() {
    let mut world = strict();
    let read = world.state.unchanged(&red());
    let alone = world.one(under(&read, &team("alone")));
    assert_eq!(alone, CommandResult::NotDecided(ApprovalFailure::Alone));
    world.accept(vec![
        under(&read, &propose("late", set("root", None, &[team("second")]))),
        under(&read, &propose("early", set("root", None, &[team("first")]))),
    ]);
    assert!(descriptions(&world).is_empty());
    world.accept(vec![approve("bob", "early")]);
    world.one(approve("bob", "late"));
    assert_eq!(descriptions(&world), ["first"]);
}

#[test]
fn a_precondition_within_another_command_is_rejected() {
    let mut world = World::of_version(RELEASE_2_0);
    world.accept(vec![team("first")]);
    let read = world.state.unchanged(&red());
    let inner = under(&read, &team("second"));
    let in_set = propose("a", set("root", None, std::slice::from_ref(&inner)));
    for outer in [under(&read, &inner), on_behalf("red", &inner), in_set] {
        assert!(matches!(world.one(outer), CommandResult::Rejected(_)));
        assert_eq!(descriptions(&world), ["first"]);
    }
}

#[test]
fn nothing_is_applied_while_a_member_cannot_check_the_precondition() {
    let mut world = World::of_version(RELEASE_1_2);
    let read = world.state.unchanged(&red());
    world.run(vec![under(&read, &team("first"))]);
    assert!(descriptions(&world).is_empty());
}
