//! Which changes make a plan stale or a pending request void, also across an upgrade.

use tollbook_state::command::{
    ChangeKind, Command, ConsoleCommand, GrantId, GrantPut, GuardrailScope, Micros, NewPart,
    OAuthCommand, PartCommand, PolicyDigest, PolicyPut, RELEASE_1_1, RELEASE_1_2, ServerPut,
    StaffRole, TeamObject,
};
use tollbook_state::{ApprovalFailure, ApprovalStatus, CommandResult, limits};

use crate::change_sets::{approve, assign, new_grant, propose, rename, role, set};
use crate::parts::{add, part, remove, revoke, server, world_of};
use crate::senders::bind;
use crate::teams::{attach, attach_also, move_to, on_behalf, team};
use crate::world::{GRANT, HOUR, START, World, grant_put, policy_put, server_put};
use crate::{console, oauth, vault};

const CENTRAL: Option<&str> = None;
const RED: Option<&str> = Some("red");
const BLUE: Option<&str> = Some("blue");

/// Red has the servers 0 to 2, and blue has server 3. The grant has the servers 0 and 1.
fn organisation(version: u16) -> World {
    let mut world = world_of(version);
    world.accept(vec![
        team("red"),
        team("blue"),
        move_to("red", &[0, 1, 2].map(|number| TeamObject::Server(server(number)))),
        move_to("blue", &[TeamObject::Server(server(3))]),
        assign(role("root", StaffRole::Administrator, &[])),
        add(part(1, 1), "mail"),
    ]);
    world
}

/// A plan of release 1.1 for the present state, which needs approval.
fn plan(world: &World, team: Option<&str>) -> Command {
    let Some(team) = team else {
        let basis = Some(world.state.configuration_digest());
        return propose(
            "central",
            set("tina", basis, &[console::propose(100, ChangeKind::Proposal)]),
        );
    };
    let basis = Some(world.state.team_view(team).configuration_digest());
    let put = ServerPut { server: server(9), name: format!("{team}.new"), ..server_put() };
    on_behalf(team, &propose(team, set("tina", basis, &[Command::ServerPut(put)])))
}

/// Checks whose plans a change makes stale, from an earlier entry and from the same one.
#[track_caller]
fn assert_stale(before: &World, change: &Command, stale: &[Option<&str>]) {
    let teams = [CENTRAL, RED, BLUE];
    let plans = Vec::from(teams.map(|team| plan(before, team)));
    let mut world = before.clone();
    world.accept(vec![change.clone()]);
    let together = [vec![change.clone()], plans.clone()].concat();
    for results in [world.run(plans), before.clone().run(together).split_off(1)] {
        for (team, result) in teams.iter().zip(results) {
            if stale.contains(team) {
                assert_eq!(result, CommandResult::Stale, "{team:?}: {change:?}");
            } else {
                assert!(matches!(result, CommandResult::Recorded { .. }), "{team:?}: {change:?}");
            }
        }
    }
}

fn expire() -> Command {
    Command::GrantPut(GrantPut { expires: Some(Micros(START + HOUR)), expected: 1, ..grant_put() })
}

/// A plan for the present state, which needs approval. `read` has the objects of its files.
fn plan_of(world: &World, id: &str, read: &[&str], commands: &[Command]) -> Command {
    let read = Vec::from_iter(read.iter().map(|key| (*key).to_owned()));
    let plan = set("tina", Some(world.state.basis_of_plan(&read)), commands);
    ConsoleCommand::ProposePlan(id.into(), plan, ChangeKind::Proposal, read).into()
}

fn proposal(id: &str, command: Command) -> Command {
    ConsoleCommand::Propose(id.into(), set("tina", None, &[command]), ChangeKind::Proposal).into()
}

/// The objects whose change has voided the request.
fn outdated_by(world: &World, id: &str) -> Vec<String> {
    let request = world.state.changes.iter().find(|it| it.id == id).unwrap();
    let changed = request.basis.clone().unwrap().changed;
    assert_eq!(request.status == ApprovalStatus::Void, !changed.is_empty());
    changed
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let plan = set("ann", Some([3; 32]), &[team("green")]);
    let read = vec!["policy/p".into()];
    let command = ConsoleCommand::ProposePlan("a".into(), plan, ChangeKind::Change, read);
    vec![("propose_plan_of_objects", command.into())]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(RELEASE_1_2);
    let earlier = world.rows.clone();
    world.accept(vec![plan_of(&world, "basis", &["policy/p"], &[team("red")])]);
    let mut new = world.rows.into_iter().filter(|(key, _)| !earlier.contains_key(key));
    new.find(|(key, _)| key.ends_with(b"basis")).map(|row| ("change_with_basis", row)).into_iter()
}

#[test]
fn a_plan_that_was_pending_during_the_upgrade_is_void_only_if_its_objects_change() {
    let taken = ServerPut { server: server(8), name: "red.new".into(), ..server_put() };
    let policy = PolicyPut { expected: Some(1), ..policy_put(PolicyDigest([9; 32]), Vec::new()) };
    for (team, change) in [(CENTRAL, Command::PolicyPut(policy)), (RED, Command::ServerPut(taken))]
    {
        let mut world = organisation(RELEASE_1_1);
        world.accept(vec![plan(&world, team)]);
        let approval = approve("root", team.unwrap_or("central"));
        let mut stale = world.clone();
        stale.accept(vec![expire()]);
        world.upgrade_to(RELEASE_1_2);
        stale.upgrade_to(RELEASE_1_2);
        let outdated = CommandResult::NotDecided(ApprovalFailure::Outdated);
        assert_eq!(stale.one(approval.clone()), outdated);
        assert_eq!(world.clone().run(vec![change, approval.clone()])[1], outdated);
        world.accept(vec![expire(), approval]);
        assert_eq!(world.state.changes.iter().next().unwrap().status, ApprovalStatus::Approved);
    }
}

#[test]
fn a_plan_is_void_for_good_once_an_object_of_its_files_changes() {
    let mut world = organisation(RELEASE_1_2);
    let grant = format!("grant/{}", grant_put().label);
    let plan = plan_of(&world, "a", &[&grant], &[team("green")]);
    world.accept(vec![plan.clone(), new_grant(5), team("yellow")]);
    assert_eq!(outdated_by(&world, "a"), [""; 0]);
    world.accept(vec![bind(&["10.0.0.0/8"])]);
    assert_eq!(world.one(plan), CommandResult::Stale);
    world.accept(vec![bind(&[])]);
    assert_eq!(outdated_by(&world, "a"), [grant]);
}

#[test]
fn requests_to_attach_a_guardrail_add_up_and_void_a_replacement_of_its_list() {
    let mut world = organisation(RELEASE_1_2);
    let on = |number| [GuardrailScope::Server(server(number))];
    world.accept(vec![
        proposal("one", attach_also("p", &on(1))),
        proposal("two", attach_also("p", &on(2))),
        proposal("list", attach("p", &on(3))),
        approve("root", "one"),
        approve("root", "two"),
    ]);
    assert_eq!(world.state.teams.guardrails()["p"], [on(1), on(2)].concat().into_iter().collect());
    assert_eq!(outdated_by(&world, "list"), ["guardrails/p"]);
}

#[test]
fn each_change_of_a_grant_makes_earlier_plans_stale_except_those_of_other_teams() {
    for version in [RELEASE_1_1, RELEASE_1_2] {
        let world = organisation(version);
        for change in [
            new_grant(5),
            Command::GrantPut(GrantPut { policy: None, expected: 1, ..grant_put() }),
            expire(),
            rename("ann", "anne"),
            add(part(2, 2), "wiki"),
            add(NewPart { id: GRANT, ..part(0, 0) }, "talk"),
            remove(0),
            remove(1),
            bind(&["10.0.0.0/8"]),
            revoke(GRANT),
        ] {
            assert_stale(&world, &change, &[CENTRAL, RED]);
        }
        assert_stale(&world, &add(part(3, 3), "wiki"), &[CENTRAL, BLUE]);
    }
}

#[test]
fn a_grant_without_its_first_server_makes_a_plan_stale_when_it_leaves_or_joins_the_team() {
    for version in [RELEASE_1_1, RELEASE_1_2] {
        let mut world = organisation(version);
        world.accept(vec![remove(0)]);
        assert_stale(&world, &bind(&["10.0.0.0/8"]), &[CENTRAL, RED]);
        for change in [add(part(3, 3), "wiki"), remove(3)] {
            assert_stale(&world, &change, &[CENTRAL, RED, BLUE]);
            world.one(change);
        }
    }
}

#[test]
fn the_deletion_of_an_expired_grant_makes_a_plan_stale() {
    let mut world = organisation(RELEASE_1_2);
    world.accept(vec![expire(), remove(0), bind(&["10.0.0.0/8"])]);
    world.wait(limits::GRANT_KEEP_US + HOUR);
    assert_stale(&world, &Command::Census, &[CENTRAL, RED]);
}

#[test]
fn a_sign_in_makes_no_plan_stale() {
    let mut world = organisation(RELEASE_1_2);
    world.accept(vec![vault::key(1), oauth::rules("{}").into()]);
    let plans = vec![plan(&world, CENTRAL), plan(&world, RED)];
    world.sign_in("ann", 1);
    let code = oauth::code(1);
    let redeem = OAuthCommand::Redeem {
        id: code.id,
        proof: code.proof,
        grant: GrantId([b'y'; 12]),
        terms: oauth::terms(1),
    };
    let servers = PartCommand::SsoServers {
        owner: "ann".into(),
        rules: 1,
        grant: GrantId([b'z'; 12]),
        parts: vec![part(7, 1)],
    };
    world.accept(vec![OAuthCommand::CodePut(code).into(), redeem.into(), servers.into()]);
    assert_eq!(world.state.grants.iter().count(), 5);
    world.accept(plans);
}
