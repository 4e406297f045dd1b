//! A user keeps their ID under every name. Holds, erasure and two-person control follow it.

use std::collections::BTreeMap;

use tollbook_state::command::{
    AdminCommand, ChangeKind, Command, ConsoleCommand, ExportCommand, GrantHistory, GrantId,
    GrantPut, LegalHold, Micros, OAuthCommand, PolicyDigest, PolicyPut, ProposedChange,
    RoleAssignment, StaffRole, Ticket, TicketHolder, TokenHash, ToolCommand, USER_IDS, User,
    UserCommand, UserId,
};
use tollbook_state::{ApprovalFailure, CommandResult, Rejection, Unauthorised, limits};

use crate::day_keys::{self, TODAY};
use crate::vault;
use crate::world::{GRANT, HOUR, START, World, grant_put, policy_put};

const SECOND_GRANT: GrantId = GrantId(*b"grant0000002");
const THIRD_GRANT: GrantId = GrantId(*b"grant0000003");

/// A cluster of the version before `USER_IDS`, in which `GRANT` belongs to `ann`.
fn old_cluster() -> World {
    let mut world = World::of_version(USER_IDS - 1);
    world.boot += 1;
    world.run(vec![
        vault::key(1),
        Command::NodeStart { software: String::new(), start: 2, speaks: USER_IDS },
    ]);
    world
}

fn upgraded(mut world: World) -> World {
    world.one(Command::Version { version: USER_IDS });
    world.one(UserCommand::ImportDone.into());
    world
}

fn id(world: &World, name: &str) -> UserId {
    world.state.select_user(name).unwrap().id
}

fn grant(grant: GrantId, owner: &str) -> Command {
    let (label, owner) = (String::from_utf8_lossy(&grant.0).into(), Some(owner.into()));
    Command::GrantPut(GrantPut { grant, label, owner, ..grant_put() })
}

fn revoke(grant: GrantId) -> Command {
    Command::GrantRevoke { actor: "admin".into(), grant, expected: None }
}

fn rename(from: &str, to: &str) -> Command {
    let (actor, from, to) = ("admin".into(), from.into(), to.into());
    AdminCommand::UserRename { actor, from, to }.into()
}

fn allow(user: &str) -> Command {
    let (actor, owner) = ("admin".into(), user.into());
    OAuthCommand::OwnerAllow { actor, owner }.into()
}

fn erase(user: UserId, from: u32, to: u32) -> Command {
    UserCommand::Erase { actor: "admin".into(), user, from, to }.into()
}

/// Replaces the one hold, and returns which of the three grants it covers.
fn hold(world: &mut World, user: &str) -> [bool; 3] {
    let hold = LegalHold {
        name: "case".into(),
        users: vec![user.into()],
        from: Some(Micros(START)),
        until: None,
        reason: String::new(),
    };
    world.one(ExportCommand::HoldPut { actor: "admin".into(), hold }.into());
    [GRANT, SECOND_GRANT, THIRD_GRANT].map(|id| world.state.hold_on(&id, TODAY).is_some())
}

fn approver(user: &str, token: u8) -> Command {
    let staff = RoleAssignment {
        user: user.into(),
        role: StaffRole::Approver,
        token: TokenHash([token; 32]),
        expires: Micros(START + HOUR),
    };
    ToolCommand::RolePut { actor: "admin".into(), staff, replaces: None }.into()
}

fn propose(author: &str) -> Command {
    let put = PolicyPut {
        actor: author.into(),
        expected: None,
        ..policy_put(PolicyDigest([2; 32]), Vec::new())
    };
    ConsoleCommand::Propose("change".into(), ProposedChange::Policy(put), ChangeKind::Proposal)
        .into()
}

fn approve(user: &str) -> Command {
    ConsoleCommand::Decide { user: user.into(), request: "change".into(), refusal: None }.into()
}

fn import(user: UserId) -> Command {
    Command::from(UserCommand::Import {
        users: vec![User {
            id: user,
            names: Vec::new(),
            former_names: vec!["ann".into()],
            subject: None,
        }],
        grants: vec![GrantHistory {
            grant: GRANT,
            label: "old".into(),
            parent: None,
            user: Some(user),
            deleted_on: None,
        }],
    })
}

pub(crate) fn commands() -> [(&'static str, Command); 3] {
    [
        ("user_import", import(UserId(7))),
        ("user_import_done", UserCommand::ImportDone.into()),
        ("user_erase", erase(UserId(7), 1, TODAY)),
    ]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = World::of_version(USER_IDS);
    world.run(vec![vault::key(1), rename("ann", "anna")]);
    world.sign_in("anna", 1);
    let names = BTreeMap::from([(b'3', "user"), (b'4', "grant_history"), (b'5', "user_import")]);
    let rows = world.rows.into_iter();
    rows.filter_map(|(key, value)| Some((*names.get(&key[0])?, (key, value)))).collect()
}

/// `ann` loses her first grant and becomes `anna`. A new `ann` gets the third grant.
fn reuse_name(world: &mut World) {
    world.run(vec![
        revoke(GRANT),
        grant(SECOND_GRANT, "ann"),
        rename("ann", "anna"),
        grant(THIRD_GRANT, "Ann"),
    ]);
}

#[test]
fn a_hold_covers_every_user_who_has_had_the_name_and_an_id_only_one() {
    let mut world = upgraded(old_cluster());
    let first = id(&world, "ann");
    reuse_name(&mut world);
    assert_eq!(id(&world, "anna"), first);
    let second = id(&world, "ann").to_string();
    assert_eq!(hold(&mut world, "anna"), [true, true, false]);
    assert_eq!(hold(&mut world, "ann"), [true, true, true]);
    assert_eq!(hold(&mut world, &second), [false, false, true]);
    world.remove_user("ann");
    assert_eq!(world.state.select_user("ann").unwrap_err().len(), 2);
}

#[test]
fn an_erasure_covers_deleted_grants_and_is_atomic() {
    let mut world = upgraded(old_cluster());
    reuse_name(&mut world);
    let grants = [GRANT, SECOND_GRANT, THIRD_GRANT];
    world.run(grants.map(|id| day_keys::put(id, TODAY - 2..=TODAY, 7, false)).into());
    world.wait(limits::GRANT_KEEP_US + HOUR);
    hold(&mut world, "anna");
    assert_eq!(world.state.grants.get(&GRANT), None);
    let left = |world: &World| grants.map(|id| world.state.day_keys.days_with_keys(id).count());
    let user = id(&world, "anna");
    assert_eq!(world.one(erase(user, 0, TODAY)), Rejection::Held.into());
    assert_eq!(left(&world), [3, 3, 3]);
    world.one(erase(user, 0, TODAY - 1));
    assert_eq!((left(&world), world.of_kind("erase").len()), ([1, 1, 3], 4));
}

#[test]
fn a_rename_from_before_the_upgrade_is_imported_and_holds_cover_all_until_then() {
    let mut world = old_cluster();
    reuse_name(&mut world);
    world.one(Command::Version { version: USER_IDS });
    assert_eq!(hold(&mut world, "anna"), [true; 3]);
    world.run(vec![import(id(&world, "anna")), UserCommand::ImportDone.into()]);
    assert_eq!(hold(&mut world, "anna"), [true, true, false]);
    assert_eq!(world.state.directory.ever_named("ann").len(), 2);
}

#[test]
fn an_sso_account_keeps_its_id_and_takes_no_other_users_name() {
    let mut world = upgraded(old_cluster());
    world.sign_in("dana", 1);
    let dana = id(&world, "dana");
    let session = Ticket {
        hash: TokenHash([5; 32]),
        holder: TicketHolder::User("dana".into()),
        until: Micros(START + HOUR),
        is_used: false,
    };
    world.one(ConsoleCommand::TicketPut(session.clone()).into());
    assert_eq!(world.sign_in("ann", 1), CommandResult::Unauthorised(Unauthorised::Unknown));
    assert_eq!(world.sign_in("berg", 1), CommandResult::Stale);
    assert!(matches!(world.sign_in("berg", 1), CommandResult::Put { .. }));
    world.sign_in("dana", 2);
    assert_eq!((id(&world, "berg"), world.state.tickets.get(&session.hash)), (dana, None));
    assert_ne!(id(&world, "dana"), dana);
    world.remove_user("berg");
    world.one(allow("berg"));
    world.sign_in("lee", 1);
    assert_eq!(id(&world, "lee"), dana);
}

#[test]
fn an_account_that_was_stored_under_two_names_is_one_user() {
    let mut world = old_cluster();
    world.sign_in("dana", 1);
    world.sign_in("berg", 2);
    let mut twin = world.state.sso_user("dana").unwrap().clone();
    twin.owner = "lee".into();
    world.run(vec![
        OAuthCommand::SsoUserRestore(twin).into(),
        approver("lee", 1),
        approver("berg", 2),
        propose("dana"),
    ]);
    let mut world = upgraded(world);
    assert_eq!(world.one(approve("lee")), CommandResult::NotDecided(ApprovalFailure::Author));
    assert!(matches!(world.one(approve("berg")), CommandResult::Recorded { .. }));
    world.remove_user("dana");
    assert_eq!(world.state.role_assignment_of("lee"), None);
    world.one(allow("dana"));
    assert!(matches!(world.sign_in("lee", 1), CommandResult::Put { .. }));
}

#[test]
fn a_hold_follows_an_account_that_returns_to_a_prepared_name() {
    let mut world = upgraded(old_cluster());
    world.sign_in("ann", 1);
    let first = id(&world, "ann").to_string();
    world.remove_user("ann");
    world.run(vec![allow("ann"), grant(SECOND_GRANT, "anna"), grant(THIRD_GRANT, "bob")]);
    world.sign_in("anna", 1);
    assert_eq!(hold(&mut world, &first), [true, true, false]);
}

#[test]
fn a_proposal_that_races_with_its_authors_rename_is_not_approved_by_them() {
    let mut world = upgraded(old_cluster());
    world.run(vec![approver("dana", 1), rename("dana", "berg"), propose("dana")]);
    assert_eq!(world.one(approve("berg")), CommandResult::NotDecided(ApprovalFailure::Author));
    world.one(grant(SECOND_GRANT, "dana"));
    assert_eq!(world.one(approve("berg")), CommandResult::NotDecided(ApprovalFailure::Outdated));
}
