//! Teams, guardrails and further roles: what a team may send, and the stored bytes.

use std::collections::BTreeSet;

use tollbook_state::codec::encode;
use tollbook_state::command::{
    AccessRequest, AdminCommand, AppliedStack, Command, FurtherRole, GrantId, GrantOption,
    GrantPut, GuardrailScope, IntentField, PolicyDigest, PolicyMark, PolicyPut, ProposedChange,
    RELEASE_1_1, RELEASE_1_2, Scope, ServerId, ServerPut, StaffRole, TeamCommand, TeamObject,
    TokenHash, Window,
};
use tollbook_state::errors::TeamFault;
use tollbook_state::{ApprovalFailure, CommandResult, Rejection};

use crate::change_sets::{approve, assign, propose, role, set};
use crate::golden::all_commands;
use crate::world::{
    GRANT, HOUR, SERVER, START, World, allow, charge, grant_put, intent, limit, policy_put,
    server_put,
};

const GUARDRAIL: PolicyDigest = PolicyDigest([2; 32]);

pub(crate) fn team(name: &str) -> Command {
    TeamCommand::Put { actor: "admin".into(), name: name.into(), description: "d".into() }.into()
}

pub(crate) fn move_to(team: &str, objects: &[TeamObject]) -> Command {
    let (objects, to) = (objects.to_vec(), Some(team.into()));
    TeamCommand::Move { actor: "admin".into(), objects, to }.into()
}

pub(crate) fn attach(policy: &str, scopes: &[GuardrailScope]) -> Command {
    let scopes = BTreeSet::from_iter(scopes.iter().cloned());
    TeamCommand::GuardrailPut { actor: "admin".into(), policy: policy.into(), scopes }.into()
}

pub(crate) fn on_behalf(team: &str, command: &Command) -> Command {
    TeamCommand::OnBehalf { team: team.into(), is_central: false, command: encode(command) }.into()
}

fn member(user: &str, staff: StaffRole, team: &str) -> Command {
    let further = vec![FurtherRole { role: staff, team: Some(team.into()) }];
    let role = role(user, StaffRole::Member, &[]);
    AdminCommand::RolesAssign { actor: "admin".into(), role, further, replaces: None }.into()
}

fn guarded_call(id: u8, guardrails: &[PolicyDigest], rows: &[u32]) -> Command {
    let stack = AppliedStack { guardrails: guardrails.to_vec(), ..AppliedStack::default() };
    let charges = rows.iter().map(|row| charge(*row, 1)).collect();
    let fields = vec![IntentField::Stack(Box::new(stack))];
    Command::IntentWith(intent(vec![allow(id, charges)]).into(), fields)
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let (actor, name) = (|| "admin".to_owned(), || "red".to_owned());
    let objects = [TeamObject::Server(SERVER), TeamObject::Policy("p".into())];
    let scopes =
        [GuardrailScope::All, GuardrailScope::Team(name()), GuardrailScope::Server(SERVER)];
    let rules = TeamCommand::SsoRulesPut { actor: actor(), team: name(), rules: "[]".into() };
    let further = vec![FurtherRole { role: StaffRole::Auditor, team: None }];
    let role = role("eve", StaffRole::Reader, &[]);
    let sso_roles = AdminCommand::SsoRoles { user: "eve".into(), rules: 1, role, further };
    let token = TokenHash::NONE_FOR_ISSUER;
    let put = GrantPut { grant: GrantId([b'j'; 12]), label: "jwt".into(), token, ..grant_put() };
    let access = AccessRequest {
        user: "ann".into(),
        server: SERVER,
        server_name: "chat".into(),
        policy: "p".into(),
        seconds: 60,
        reason: "r".into(),
        grant: GRANT,
    };
    vec![
        ("team_put", team("red")),
        ("team_remove", TeamCommand::Remove { actor: actor(), name: name() }.into()),
        ("team_move", move_to("red", &objects)),
        ("guardrail_put", attach("p", &scopes)),
        ("team_sso_rules_put", rules.into()),
        ("on_behalf", on_behalf("red", &Command::Seal)),
        ("roles_assign", member("eve", StaffRole::Approver, "red")),
        ("sso_roles", sso_roles.into()),
        (
            "grant_put_with",
            Command::GrantPutWith(put.into(), vec![GrantOption::Issuer("k".into())]),
        ),
        ("access_request", propose("a", ProposedChange::Access(access.into()))),
        ("intent_with_stack", guarded_call(1, &[GUARDRAIL], &[])),
        ("guardrail_attach", attach_also("p", &scopes)),
        ("access_end", TeamCommand::AccessEnd { actor: actor(), grant: GRANT }.into()),
        ("namespaces_restore", restore_namespaces()),
    ]
}

pub(crate) fn attach_also(policy: &str, scopes: &[GuardrailScope]) -> Command {
    let scopes = BTreeSet::from_iter(scopes.iter().cloned());
    TeamCommand::GuardrailAttach { actor: "admin".into(), policy: policy.into(), scopes }.into()
}

fn restore_namespaces() -> Command {
    let mark = PolicyMark { policy: "p".into(), mark: "paid".into() };
    let former = [(None, START + HOUR), (Some("blue".into()), START + 2 * HOUR)];
    let (namespaces, marks) = ([("red".into(), "red.2".into())], [(mark, former.into())]);
    let (namespaces, marks) = (namespaces.into(), marks.into());
    TeamCommand::NamespacesRestore { actor: "admin".into(), namespaces, marks }.into()
}

pub(crate) fn namespace_rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(RELEASE_1_2);
    world.accept(vec![restore_namespaces()]);
    let rows = world.rows.into_iter().filter(|(key, _)| key.starts_with(b"#"));
    ["team_namespace", "former_marks"].into_iter().zip(rows)
}

#[test]
fn a_policy_stops_finding_former_marks_once_they_have_expired() {
    let mut world = World::newest();
    world.accept(vec![restore_namespaces()]);
    for left in [2, 1, 0] {
        assert_eq!(
            world.state.teams.former_marks("p").map(|(_, all)| all.len()).sum::<usize>(),
            left
        );
        world.wait(HOUR);
        world.one(Command::Seal);
    }
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(RELEASE_1_1);
    world.run(vec![
        team("red"),
        move_to("red", &[TeamObject::Server(SERVER)]),
        attach("p", &[GuardrailScope::All]),
        member("eve", StaffRole::Approver, "red"),
    ]);
    let rows = world.rows.into_iter().filter(|(key, _)| key.starts_with(b"#"));
    ["team", "team_object", "guardrails", "further_roles"].into_iter().zip(rows)
}

/// The teams `red` and `blue`. The server and its policy are blue's if `is_blue`, or else central.
fn two_teams(is_blue: bool) -> World {
    let mut world = World::of_version(RELEASE_1_2);
    world.run(vec![team("red"), team("blue")]);
    if is_blue {
        world.one(move_to("blue", &[TeamObject::Server(SERVER), TeamObject::Policy("p".into())]));
        assert_eq!(world.state.teams.team_of_server(SERVER), Some("blue"));
    }
    world
}

#[test]
fn no_command_of_a_team_changes_central_objects_or_those_of_another_team() {
    for is_blue in [false, true] {
        for (name, command) in all_commands() {
            let mut world = two_teams(is_blue);
            let before = world.state.configuration_digest();
            let result = world.one(on_behalf("red", &command));
            // A team records its own reads of payloads, and replaces its own SSO rules.
            let is_own = matches!(command, Command::Access { .. }) || name == "team_sso_rules_put";
            assert!(is_own || matches!(result, CommandResult::Rejected(_)), "{name}: {result:?}");
            assert_eq!(world.state.configuration_digest(), before, "{name}");
        }
    }
}

#[test]
fn a_team_creates_objects_only_in_its_namespace_and_then_owns_them() {
    let mut world = two_teams(true);
    let put = |name: &str| {
        let put = PolicyPut { name: name.into(), ..policy_put(GUARDRAIL, Vec::new()) };
        on_behalf("red", &Command::PolicyPut(put))
    };
    for name in ["p", "new", "blue.new", "redder.new"] {
        assert_eq!(world.one(put(name)), TeamFault::Name.into(), "{name}");
    }
    assert!(matches!(world.one(put("red.new")), CommandResult::Put { changed: true, .. }));
    assert_eq!(world.state.teams.team_of_policy("red.new"), Some("red"));
    let policy = Some("red.new".into());
    let foreign = Command::GrantPut(GrantPut { policy, expected: 1, ..grant_put() });
    assert!(matches!(world.one(foreign), CommandResult::Rejected(_)));
    let remove = TeamCommand::Remove { actor: "admin".into(), name: "red".into() };
    assert_eq!(world.one(remove.into()), TeamFault::NotEmpty.into());
}

#[test]
fn a_teams_server_needs_a_central_administrator() {
    let mut world = two_teams(false);
    world.run(vec![
        member("tina", StaffRole::Administrator, "red"),
        member("uwe", StaffRole::Administrator, "red"),
        assign(role("bob", StaffRole::Approver, &[])),
        assign(role("root", StaffRole::Administrator, &[])),
    ]);
    let (server, name) = (ServerId([8; 16]), "red.new".into());
    let put = Command::ServerPut(ServerPut { actor: "tina".into(), server, name, ..server_put() });
    let alone = CommandResult::NotDecided(ApprovalFailure::Alone);
    assert_eq!(world.one(on_behalf("red", &put)), alone);
    world.one(on_behalf("red", &propose("a", set("tina", None, &[put]))));
    for user in ["uwe", "bob"] {
        let refused = CommandResult::NotDecided(ApprovalFailure::NotCentral);
        assert_eq!(world.one(approve(user, "a")), refused, "{user}");
    }
    assert!(world.state.servers.get(&server).is_none());
    world.one(approve("root", "a"));
    assert_eq!(world.state.teams.team_of_server(server), Some("red"));
}

#[test]
fn no_call_is_admitted_without_the_active_guardrails_and_their_limits_count_apart() {
    let mut world = World::newest();
    let limits = vec![limit("calls", Window::Hour, Scope::Grant, 2)];
    world.one(Command::PolicyPut(PolicyPut { name: "g".into(), ..policy_put(GUARDRAIL, limits) }));
    world.admit(1, vec![charge(0, 5)]);
    world.one(attach("g", &[GuardrailScope::Server(SERVER)]));
    assert_eq!(world.one(Command::Intent(intent(vec![allow(2, vec![])]))), CommandResult::Stale);
    assert_eq!(world.one(guarded_call(2, &[PolicyDigest([3; 32])], &[])), CommandResult::Stale);
    let admitted = [3, 4, 5].map(|id| {
        matches!(
            world.one(guarded_call(id, &[GUARDRAIL], &[0, 1 << 24])),
            CommandResult::Admitted(_)
        )
    });
    assert_eq!(admitted, [true, true, false]);
    assert_eq!(world.used(), 5 + 2 + 2);
    assert_eq!(world.last()["rule"], "/guardrails/g/tools/post/limits/calls");
    let remove = Command::PolicyRemove { actor: "admin".into(), name: "g".into(), expected: None };
    assert_eq!(world.one(remove), TeamFault::Attached.into());
}

#[test]
fn a_cluster_with_an_older_node_refuses_every_new_command() {
    for (name, command) in commands() {
        let result = World::of_version(RELEASE_1_1 - 1).one(command);
        let is_refused = matches!(result, CommandResult::Rejected(Rejection::Version { .. }));
        assert!(is_refused, "{name}: {result:?}");
    }
}
