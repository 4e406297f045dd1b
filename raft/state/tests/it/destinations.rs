//! Destinations, retention and legal holds: what may be deleted, and when.

use tollbook_state::command::{
    Command, DESTINATIONS, DayKey, DeliveryPosition, DestinationKind, DestinationSettings,
    EventFormat, ExportCommand, GrantId, GrantPut, LegalHold, Micros, NotificationKind,
};
use tollbook_state::{CommandResult, Pruned, Rejection, State};

use crate::change_sets::rename;
use crate::world::{HOUR, World, grant_put};

const DAY: u64 = 24 * HOUR;
const HELD: CommandResult = CommandResult::Rejected(Rejection::Held);

pub(crate) fn destination(name: &str, kind: DestinationKind) -> Command {
    let settings = DestinationSettings {
        kind,
        url: Some("https://siem.example/in".into()),
        format: Some(EventFormat::Raw),
        credential: Some("token".into()),
        ca: None,
        events: NotificationKind::ALL[..5].into(),
        console_url: Some("https://console.example".into()),
        key: None,
    };
    let (actor, name, skips_existing) = ("root".into(), name.into(), false);
    ExportCommand::DestinationPut { actor, name, settings, skips_existing }.into()
}

fn delivered(revision: u64, next: u64, oldest_needed: u64) -> Command {
    let (name, position) = ("siem".into(), DeliveryPosition { next, oldest_needed });
    ExportCommand::Delivered { name, revision, position }.into()
}

fn retention(retention_us: Option<u64>) -> Command {
    let actor = "root".into();
    ExportCommand::RetentionPut { actor, retention_us }.into()
}

fn hold(users: &[&str], from: Option<u64>, until: Option<u64>) -> Command {
    let hold = LegalHold {
        name: "case".into(),
        users: users.iter().map(|user| (*user).into()).collect(),
        from: from.map(Micros),
        until: until.map(Micros),
        reason: "Litigation".into(),
    };
    let actor = "root".into();
    ExportCommand::HoldPut { actor, hold }.into()
}

fn release() -> Command {
    let (actor, name) = ("root".into(), "case".into());
    ExportCommand::HoldRemove { actor, name }.into()
}

/// The four commands that prune the records below `before`: the two older ones, the automatic one,
/// and the override.
fn prunings(before: u64, since: Micros) -> [Command; 4] {
    let edge = vec![vec![[7; 32]; usize::try_from(before).unwrap()]];
    let (actor, pruned) = (|| "root".to_owned(), || Pruned { before, edge: edge.clone() });
    let reason = "The SIEM is gone".into();
    [
        Command::Prune { actor: actor(), pruned: pruned() },
        Command::PruneBefore { actor: actor(), pruned: pruned(), since },
        ExportCommand::PruneExpired { pruned: pruned(), since }.into(),
        ExportCommand::PruneUnexported { actor: actor(), pruned: pruned(), since, reason }.into(),
    ]
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let [_, _, expired, unexported] = prunings(2, Micros(5));
    let (actor, name) = ("root".into(), "siem".into());
    vec![
        ("destination_put", destination("siem", DestinationKind::Splunk)),
        ("destination_remove", ExportCommand::DestinationRemove { actor, name }.into()),
        ("delivered", delivered(3, 9, 7)),
        ("retention_put", retention(Some(DAY))),
        ("hold_put", hold(&["ann"], Some(1), Some(2))),
        ("hold_remove", release()),
        ("prune_expired", expired),
        ("prune_unexported", unexported),
    ]
}

/// A checkpointed audit log that is two days old with a retention of one day, and the time of its
/// records.
fn old_log(mut world: World) -> (World, Micros) {
    world.run(vec![retention(Some(DAY)), Command::Seal]);
    let since = world.state.now();
    world.wait(2 * DAY);
    (world, since)
}

/// The rows of this module, for the golden files.
pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let (mut world, since) = old_log(World::of_version(DESTINATIONS));
    let [_, _, expired, _] = prunings(2, since);
    world.run(vec![
        expired,
        destination("siem", DestinationKind::Http),
        hold(&["ann"], Some(1), None),
    ]);
    let row = |first| world.state.stored().find(|(key, _)| key[0] == first).unwrap();
    [("destination", row(b'U')), ("legal_hold", row(b'W')), ("retention", row(b'X'))].into_iter()
}

#[track_caller]
fn assert_recorded(result: &CommandResult) {
    assert!(matches!(result, CommandResult::Recorded { .. }), "{result}");
}

#[test]
fn a_position_moves_only_forward_under_its_own_revision_and_writes_no_record() {
    let mut world = World::newest();
    world.one(destination("siem", DestinationKind::Http));
    let (revision, records) =
        (world.state.destinations.get("siem").unwrap().revision, world.records());
    world.run(vec![delivered(revision, 4, 2), delivered(revision, 3, 3), delivered(0, 5, 5)]);
    assert_eq!(world.one(delivered(revision, 1000, 5)), CommandResult::Stale);
    assert_eq!(world.records(), records);
    world.one(destination("siem", DestinationKind::Splunk));
    assert_eq!(world.one(delivered(revision, 5, 5)), CommandResult::NotFound);
    let position = world.state.destinations.get("siem").unwrap().position;
    assert_eq!((position.next, position.oldest_needed), (4, 2));
    let other = world.one(destination("siem", DestinationKind::Slack));
    assert!(matches!(other, CommandResult::Conflict { .. }));
    assert_eq!(State::load(world.state.stored()).unwrap(), world.state);
}

#[test]
fn only_the_recorded_override_prunes_what_an_export_needs() {
    let (mut world, since) = old_log(World::newest());
    world.run(vec![
        destination("siem", DestinationKind::Http),
        destination("chat", DestinationKind::Slack),
    ]);
    world.one(delivered(world.state.destinations.get("siem").unwrap().revision, 4, 2));
    let [plain, before, expired, unexported] = prunings(3, since);
    for command in [plain, before, expired] {
        assert_eq!(world.one(command), Rejection::NotExported.into());
    }
    let [_, allowed, ..] = prunings(2, since);
    assert_recorded(&world.one(allowed));
    assert_recorded(&world.one(unexported));
    let record = world.of_kind("admin").pop().unwrap();
    assert_eq!([&record["action"], &record["name"]], ["retention_override", "The SIEM is gone"]);
    assert_eq!(record["fields"][0][2], "siem");
    assert_eq!(world.state.destinations.slowest_export().unwrap().position.oldest_needed, 3);
}

#[test]
fn automatic_pruning_deletes_only_expired_records_once_a_day() {
    let (mut world, since) = old_log(World::newest());
    let prune = |world: &mut World, before, since| world.one(prunings(before, since)[2].clone());
    assert_eq!(prune(&mut world, 2, Micros(since.0 + DAY + HOUR)), CommandResult::Stale);
    assert_recorded(&prune(&mut world, 2, since));
    assert_eq!(prune(&mut world, 3, since), CommandResult::Stale);
    world.wait(DAY);
    assert_recorded(&prune(&mut world, 3, since));
    world.wait(DAY);
    world.one(retention(None));
    assert_eq!(prune(&mut world, 4, since), CommandResult::Stale);
}

#[test]
fn no_command_prunes_into_a_hold() {
    let (mut world, since) = old_log(World::newest());
    for held in [hold(&["ann"], None, None), hold(&[], Some(since.0), Some(since.0 + 1))] {
        world.one(held);
        for command in prunings(2, since) {
            assert_eq!(world.one(command), HELD);
        }
    }
    world.one(hold(&[], Some(since.0 + 1), None));
    let [_, earlier, ..] = prunings(2, since);
    assert_recorded(&world.one(earlier));
    world.one(release());
    let [plain, ..] = prunings(3, since);
    assert_recorded(&world.one(plain));
}

#[test]
fn a_hold_stops_the_erasure_of_its_users_days_even_after_a_rename() {
    let mut world = World::of_version(DESTINATIONS);
    let [anns, bobs] = [*b"AnnsGrant001", *b"BobsGrant001"].map(GrantId);
    for (grant, owner) in [(anns, "Ann"), (bobs, "Bob")] {
        world.one(Command::GrantPut(GrantPut {
            grant,
            label: owner.into(),
            owner: Some(owner.into()),
            ..grant_put()
        }));
    }
    let erase = |world: &mut World, grant, day| {
        let (actor, key) = ("root".into(), DayKey([1; 32]));
        world.one(Command::DayKeyPut { grant, day, key });
        world.one(Command::Erase { actor, grant, day })
    };
    world.one(hold(&["ann"], Some(10 * DAY + HOUR), Some(12 * DAY)));
    assert_eq!([10, 11].map(|day| erase(&mut world, anns, day)), [HELD, HELD]);
    for (grant, day) in [(anns, 9), (anns, 12), (bobs, 10)] {
        assert_recorded(&erase(&mut world, grant, day));
    }
    assert_eq!(erase(&mut world, GrantId(*b"DeletedGrant"), 10), HELD);
    assert_recorded(&world.one(rename("Ann", "anne")));
    assert_eq!(erase(&mut world, anns, 10), HELD);
    world.one(release());
    assert_recorded(&erase(&mut world, anns, 10));
}
