//! Change sets, role limits, pinned hashes and renamed users, and their stored bytes.

use std::collections::BTreeMap;

use tollbook_state::command::{
    ANNOTATIONS, AdminCommand, CHANGE_SETS, ChangeKind, ChangeSet, Command, ConsoleCommand,
    GrantId, GrantPut, Micros, PlanOrigin, PolicyDigest, ProposedChange, RELEASE_1_1, RELEASE_1_2,
    RoleAssignment, ScopedRole, StaffRole, TeamCommand, Ticket, TicketHolder, TokenHash,
    ToolCommand, TwoPersonMode,
};
use tollbook_state::{CommandResult, Rejection};

use crate::world::{GRANT, HOUR, SERVER, START, World, allow, grant_put, intent, policy_put};

pub(crate) fn role(user: &str, role: StaffRole, servers: &[&str]) -> ScopedRole {
    let staff = RoleAssignment {
        user: user.into(),
        role,
        token: TokenHash([user.as_bytes()[0]; 32]),
        expires: Micros(START + 1000 * HOUR),
    };
    let servers = servers.iter().copied().map(str::to_owned).collect();
    ScopedRole { staff, servers }
}

pub(crate) fn assign(role: ScopedRole) -> Command {
    let (actor, replaces) = ("admin".into(), None);
    AdminCommand::RoleAssign { actor, role, replaces }.into()
}

pub(crate) fn new_grant(number: u8) -> Command {
    Command::GrantPut(GrantPut {
        grant: GrantId([b'a' + number; 12]),
        label: format!("new-{number}"),
        token: TokenHash([number; 32]),
        ..grant_put()
    })
}

pub(crate) fn propose(id: &str, change: ProposedChange) -> Command {
    ConsoleCommand::Propose(id.into(), change, ChangeKind::Change).into()
}

pub(crate) fn set(actor: &str, basis: Option<[u8; 32]>, all: &[Command]) -> ProposedChange {
    let plan = basis.map(|basis| PlanOrigin { basis, source: "4f2a9c1".into() });
    ProposedChange::Set(ChangeSet::new(actor.into(), "title".into(), plan, all))
}

pub(crate) fn rename(from: &str, to: &str) -> Command {
    let (actor, from, to) = ("admin".into(), from.into(), to.into());
    AdminCommand::UserRename { actor, from, to }.into()
}

pub(crate) fn approve(user: &str, request: &str) -> Command {
    let (user, request, reason) = (user.into(), request.into(), "ticket 7".into());
    AdminCommand::Approve { user, request, reason }.into()
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let tool_reject =
        AdminCommand::ToolReject { actor: "admin".into(), server: SERVER, hash: [3; 32] };
    let pin = AdminCommand::ToolsPin {
        actor: "admin".into(),
        server: SERVER,
        hashes: [("post".into(), [[4; 32]].into())].into(),
    };
    let from_sso = AdminCommand::SsoRole {
        user: "dan".into(),
        rules: 1,
        role: Some(role("dan", StaffRole::Backup, &[])),
    };
    let login = Ticket {
        hash: TokenHash([1; 32]),
        holder: TicketHolder::Role("ann".into(), TokenHash([2; 32])),
        until: Micros(START + HOUR),
        is_used: false,
    };
    let policy = ProposedChange::Policy(policy_put(PolicyDigest([8; 32]), Vec::new()));
    let strictest = ProposedChange::Setting("ann".into(), TwoPersonMode::Everything);
    let action = ProposedChange::Action("ann".into(), "read the recovery key".into());
    let reject = ToolCommand::Reject {
        user: "bob".into(),
        request: "7f3k2m".into(),
        reason: "no".into(),
        message: "ask Ann".into(),
    };
    let seen =
        ToolCommand::Seen { grant: GRANT, labels: ["pii".into()].into_iter().collect(), bytes: 9 };
    vec![
        ("tool_reject", tool_reject.into()),
        ("reject", reject.into()),
        ("seen", seen.into()),
        ("role_assign", assign(role("bob", StaffRole::Approver, &["chat"]))),
        ("sso_role", from_sso.into()),
        ("tools_pin", pin.into()),
        ("propose_set", propose("a", set("ann", None, &[propose("", policy)]))),
        ("propose_plan", propose("b", set("ann", Some([3; 32]), &[new_grant(1)]))),
        ("propose_everything", propose("c", strictest)),
        ("propose_action", propose("d", action)),
        ("approve", approve("bob", "a")),
        ("user_rename", rename("ann", "anne")),
        ("ticket_login", ConsoleCommand::TicketUse(TokenHash([7; 32]), Some(login)).into()),
    ]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = World::of_version(CHANGE_SETS);
    let all = commands().into_iter().filter(|(name, _)| *name != "tool_reject");
    world.run(all.map(|(_, command)| command).collect());
    let row = |letter| world.rows.clone().into_iter().find(|(key, _)| key[0] == letter);
    [(b'G', "policy_authors"), (b'O', "role_terms"), (b'Q', "pinned_hashes")]
        .map(|(letter, name)| (name, row(letter).expect(name)))
        .into()
}

/// The row that names the objects of applied files.
pub(crate) fn annotation_rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(ANNOTATIONS);
    let basis = world.state.configuration_digest();
    world.one(propose("a", set("ann", Some(basis), &[new_grant(1)])));
    let managed =
        Vec::from_iter(world.state.annotations.managed("").map(|(name, of)| [&**name, &**of]));
    assert_eq!(managed, [["grant/new-1", "4f2a9c1"]]);
    let rows = world.rows.into_iter().filter(|(key, _)| key[0] == b'2');
    ["annotations"].into_iter().zip(rows)
}

#[test]
fn a_set_that_fails_at_any_step_leaves_no_change_and_no_record() {
    let mut world = World::newest();
    let (before, records) = (world.state.configuration_digest(), world.of_kind("admin"));
    for at in 0..=3 {
        let mut all = vec![new_grant(1), assign(role("bob", StaffRole::Reader, &[])), new_grant(2)];
        all.insert(at, rename("nobody", "somebody"));
        let result = world.one(propose("a", set("ann", Some(before), &all)));
        assert_eq!(result, CommandResult::NotFound);
        assert_eq!(world.state.configuration_digest(), before);
        assert_eq!(world.of_kind("admin"), records);
    }
    world.one(propose("a", set("ann", Some(before), &[new_grant(1), new_grant(2)])));
    assert_eq!(world.state.grants.iter().count(), 3);
    let last = world.last();
    assert_eq!([&last["action"], &last["name"]], ["apply", "4f2a9c1"]);
    world.check_objects();
}

#[test]
fn a_plan_outlasts_calls_but_no_change_of_the_configuration() {
    let mut world = World::newest();
    let basis = Some(world.state.configuration_digest());
    world.admit(1, Vec::new());
    let first = world.one(propose("a", set("ann", basis, &[new_grant(1)])));
    assert!(matches!(first, CommandResult::Put { .. }), "{first:?}");
    let second = world.one(propose("b", set("ann", basis, &[new_grant(2)])));
    assert_eq!(second, CommandResult::Stale);
}

#[test]
fn a_set_has_no_calls_decisions_or_sets_in_it() {
    let mut world = World::newest();
    let nested = propose("b", set("ann", None, &[new_grant(1)]));
    let call = Command::Intent(intent(vec![allow(1, Vec::new())]));
    for inner in [nested, call, approve("bob", "a"), Command::Seal] {
        let result = world.one(propose("a", set("ann", None, &[inner])));
        assert_eq!(result, CommandResult::Rejected(Rejection::ChangeSet));
    }
}

#[test]
fn a_rename_keeps_grants_and_role_and_rejects_a_taken_name() {
    let mut world = World::newest();
    world.one(assign(role("ann", StaffRole::Approver, &["chat"])));
    world.one(assign(role("bob", StaffRole::Reader, &[])));
    let taken = world.one(rename("ann", "BOB"));
    assert_eq!(taken, CommandResult::Conflict { revision: 0 });
    world.one(rename("Ann", "anne"));
    assert!(!world.state.knows_user("ann"));
    assert_eq!(world.state.grants.get(&GRANT).unwrap().owner.as_deref(), Some("anne"));
    assert_eq!(world.state.role_servers("anne"), ["chat"]);
    world.check_objects();
}

#[test]
fn further_kinds_are_marked_as_managed_only_once_all_nodes_do_so() {
    for (version, marked) in
        [(RELEASE_1_1, &["grant/new-1"][..]), (RELEASE_1_2, &["grant/new-1", "team/red"])]
    {
        let mut world = World::of_version(version);
        let team =
            TeamCommand::Put { actor: "root".into(), name: "red".into(), description: "d".into() };
        let basis = Some(world.state.configuration_digest());
        world.one(propose("a", set("root", basis, &[new_grant(1), team.into()])));
        assert_eq!(
            Vec::from_iter(world.state.annotations.managed("").map(|(name, _)| name.as_str())),
            marked
        );
    }
}
