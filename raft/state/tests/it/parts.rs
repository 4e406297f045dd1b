//! Grants that cover several servers.

use proptest::prelude::*;

use tollbook_state::command::{
    Command, DayKey, GRANT_PARTS, GrantId, GrantPut, GrantRotate, Intent, Micros, NewPart,
    PartCommand, Scope, ServerId, ServerPut, TokenHash, Window,
};
use tollbook_state::{CommandResult, default_prefix, is_prefix, limits};

use crate::world::{
    DIGEST, GRANT, SERVER, START, World, allow, charge, grant_put, intent, limit, policy_put,
    server_put,
};

pub(crate) fn server(number: u8) -> ServerId {
    if number == 0 { SERVER } else { ServerId([100 + number; 16]) }
}

pub(crate) fn part(id: u8, at: u8) -> NewPart {
    NewPart { id: GrantId([b'a' + id; 12]), server: server(at), policy: Some("p".into()) }
}

fn add_for(owner: Option<&str>, part: NewPart, prefix: &str) -> Command {
    let (actor, owner, prefix) = ("root".into(), owner.map(str::to_owned), prefix.into());
    PartCommand::Add { actor, grant: GRANT, owner, part, prefix }.into()
}

pub(crate) fn add(part: NewPart, prefix: &str) -> Command {
    add_for(Some("ann"), part, prefix)
}

pub(crate) fn remove(at: u8) -> Command {
    let (actor, server) = ("root".into(), server(at));
    PartCommand::Remove { actor, grant: GRANT, server }.into()
}

pub(crate) fn revoke(grant: GrantId) -> Command {
    let (actor, expected) = ("root".into(), None);
    Command::GrantRevoke { actor, grant, expected }
}

fn rotate(grant: GrantId, token: u8) -> Command {
    Command::GrantRotate(GrantRotate {
        actor: "root".into(),
        grant,
        token: TokenHash([token; 32]),
        overlap_until: Micros(START),
        expected: None,
    })
}

/// The grant of [`World::hourly`], and three more servers.
fn world() -> World {
    world_of(GRANT_PARTS)
}

pub(crate) fn world_of(version: u16) -> World {
    let mut world = World::of_version(version);
    for number in 1..=3 {
        let (server, name) = (server(number), format!("s{number}"));
        world.one(Command::ServerPut(ServerPut { server, name, ..server_put() }));
    }
    world
}

fn prefixes(world: &World) -> Vec<String> {
    let parts = world.state.parts_of(world.state.grants.get(&GRANT).unwrap());
    parts.map(|(prefix, _)| prefix.into()).collect()
}

/// A call under the grant's current revision.
fn call(world: &World, grant: GrantId, id: u8) -> Command {
    let known = world.state.grants.get(&grant).unwrap();
    Command::Intent(Intent {
        grant,
        server: known.server,
        grant_revision: known.revision,
        ..intent(vec![allow(id, vec![charge(0, 1)])])
    })
}

fn passes(world: &mut World, call: Command) -> bool {
    matches!(world.one(call), CommandResult::Admitted(_))
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let (owner, grant, parts) = ("ann".into(), GrantId([b'z'; 12]), vec![part(1, 0)]);
    vec![
        ("part_add", add(part(1, 1), "mail")),
        ("part_remove", remove(1)),
        ("sso_servers", PartCommand::SsoServers { owner, rules: 1, grant, parts }.into()),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = world();
    world.one(add(part(1, 1), "mail"));
    let rows = world.rows.into_iter().filter(|(key, _)| key[0] == b'Y');
    rows.map(|row| ("parts", row))
}

#[test]
fn a_rejected_change_has_no_effect() {
    let mut world = world();
    world.one(add(part(1, 1), "mail"));
    let (before, records) = (world.state.configuration_digest(), world.records());
    let (policy, one) = (Some("missing".into()), part(1, 1).id);
    let own_token = GrantPut { grant: one, label: "x".into(), expected: 1, ..grant_put() };
    for command in [
        add(part(2, 2), "mail"),
        add(part(2, 2), "chat"),
        add(part(2, 2), "tools"),
        add(part(2, 2), "a_b"),
        add(part(2, 1), "again"),
        add(part(2, 0), "again"),
        add(part(1, 2), "other"),
        add(part(2, 9), "other"),
        add(NewPart { policy, ..part(2, 2) }, "other"),
        add_for(Some("bob"), part(2, 2), "other"),
        remove(2),
        rotate(one, 3),
        Command::GrantPut(own_token),
        Command::GrantPut(GrantPut { server: server(1), expected: 1, ..grant_put() }),
    ] {
        let result = world.one(command.clone());
        let is_refused = matches!(result, CommandResult::Conflict { .. } | CommandResult::NotFound);
        assert!(is_refused, "{command:?}: {result}");
    }
    assert_eq!(world.state.configuration_digest(), before);
    assert_eq!(world.records(), records);
}

#[test]
fn a_call_that_was_evaluated_before_a_change_of_the_whole_grant_is_not_admitted() {
    let expiring = GrantPut { expires: Some(Micros(START)), expected: 1, ..grant_put() };
    for change in [
        revoke(GRANT),
        remove(1),
        rotate(GRANT, 3),
        Command::GrantPut(expiring),
        crate::senders::bind(&["10.0.0.0/8"]),
    ] {
        let (mut world, id) = (world_of(change.version().max(GRANT_PARTS)), part(1, 1).id);
        world.one(add(part(1, 1), "mail"));
        let [first, late] = [1, 2].map(|number| call(&world, id, number));
        assert!(passes(&mut world, first));
        world.one(change.clone());
        assert!(!passes(&mut world, late), "{change:?}");
        world.check_objects();
    }
}

#[test]
fn the_first_server_can_be_removed_and_added_again() {
    let mut world = world();
    world.run(vec![add(part(1, 1), "mail"), remove(0)]);
    assert_eq!(prefixes(&world), ["mail"]);
    let [own, other] = [GRANT, part(1, 1).id].map(|grant| call(&world, grant, grant.0[0]));
    assert!(!passes(&mut world, own) && passes(&mut world, other));
    world.one(add(part(2, 0), "chat"));
    assert_eq!(prefixes(&world), ["chat", "mail"]);
}

#[test]
fn a_deleted_part_is_still_found_while_its_calls_can_be_erased() {
    let (mut world, grant) = (world(), part(1, 1).id);
    let (day, key) = (1, DayKey([9; 32]));
    world.run(vec![
        add(part(1, 1), "mail"),
        add(part(2, 2), "wiki"),
        Command::DayKeyPut { grant, day, key },
    ]);
    world.run(vec![remove(1), remove(2)]);
    for _ in 0..3 {
        world.wait(limits::GRANT_KEEP_US);
        world.one(Command::Seal);
    }
    world.one(add(part(3, 3), "mail"));
    assert_eq!(world.state.grants.get(&grant), None);
    assert_eq!(Vec::from_iter(world.state.ids_under(GRANT)), [GRANT, grant, part(3, 3).id]);
}

#[test]
fn servers_of_a_grant_without_an_owner_share_the_owners_quota() {
    let mut world = world();
    let limits = vec![limit("calls", Window::Hour, Scope::Owner, 1)];
    let mut digest = DIGEST;
    digest.0[0] ^= 1;
    world.run(vec![
        Command::PolicyPut(policy_put(digest, limits)),
        Command::GrantPut(GrantPut { owner: None, expected: 1, ..grant_put() }),
        add_for(None, part(1, 1), "mail"),
    ]);
    let results = [GRANT, part(1, 1).id].map(|grant| {
        let Command::Intent(intent) = call(&world, grant, grant.0[0]) else { panic!("an intent") };
        world.one(Command::Intent(Intent { policy: Some(digest), ..intent }))
    });
    assert!(
        matches!(results, [CommandResult::Admitted(_), CommandResult::Denied(_)]),
        "{results:?}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn servers_and_prefixes_stay_unique_and_revocation_covers_all_parts(
        steps in prop::collection::vec((0..5_u8, 0..8_u8, 0..4_u8), 1..24),
    ) {
        let mut world = world();
        for (kind, id, at) in steps {
            world.one(match kind {
                0 => remove(at),
                1 => revoke(part(id, at).id),
                2 => rotate(GRANT, id),
                _ => add(part(id, at), ["chat", "mail", "wiki"][usize::from(id % 3)]),
            });
            let grant = world.state.grants.get(&GRANT).unwrap();
            let parts = Vec::from_iter(world.state.parts_of(grant));
            for (prefix, part) in &parts {
                let same = parts.iter().filter(|it| it.0 == *prefix || it.1.server == part.server);
                prop_assert_eq!(same.count(), 1);
            }
        }
        world.one(revoke(GRANT));
        prop_assert!(world.state.grants.iter().all(|grant| grant.revoked_at.is_some()));
        world.check_objects();
    }

    #[test]
    fn every_server_name_gives_a_prefix(name in ".{0,30}|tools.?|[0-9A-Za-z._-]{1,30}") {
        prop_assert!(is_prefix(&default_prefix(&name)));
    }
}
