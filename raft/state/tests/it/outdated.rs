//! A change voids the approval requests that depend on it, and no others.

use tollbook_state::ApprovalStatus;
use tollbook_state::command::{
    AdmissionControls, AppliedStack, Command, CredentialPut, DeferredRule, Element, ExactCall,
    GrantId, GrantPut, GuardrailScope, Intent, IntentField, Micros, OnChange, PolicyDigest,
    PolicyPut, RELEASE_1_1, RELEASE_1_2, ServerPut, StaffRole, TeamObject, ToolCommand, Upstream,
    VaultCommand,
};

use crate::change_sets::{approve, assign, new_grant, propose, rename, role, set};
use crate::parts::{revoke, server, world_of};
use crate::teams::{attach, move_to, team};
use crate::world::{
    GRANT, HOUR, SERVER, START, World, allow, grant_put, intent, policy_put, server_put,
};
use crate::{oauth, tools, vault};

const OTHER: GrantId = GrantId(*b"ofBen0000001");

/// A rule that asks for approval, which is valid for a day.
pub(crate) fn asking(arguments: u8, parts: Vec<Vec<u8>>) -> AdmissionControls {
    let rule =
        DeferredRule { rule: 0, indeterminate: false, seen: [].into(), ask: Some((86_400, 1)) };
    let exact = Some(ExactCall::Sealed { digest: [arguments; 32], parts });
    AdmissionControls { open: [rule].into(), exact, ..AdmissionControls::default() }
}

pub(crate) fn policy(name: &str, digest: u8) -> Command {
    let put = policy_put(PolicyDigest([digest; 32]), Vec::new());
    Command::PolicyPut(PolicyPut { name: name.into(), ..put })
}

fn server_at(url: &str, expected: u64) -> Command {
    let headers = vec![("authorization".into(), "{stored:key} {own:key}".into())];
    let upstream = Upstream::Http { url: url.into(), headers };
    ToolCommand::ServerPut(ServerPut { upstream, expected, ..server_put() }, OnChange::Hold).into()
}

fn key(owner: Option<&str>, id: u8, expected: u64) -> Command {
    vault::set(CredentialPut { owner: owner.map(Into::into), ..vault::put(id, "key", 1, expected) })
}

fn remove_key(owner: Option<&str>) -> Command {
    let owner = owner.map(Into::into);
    Command::Vault(VaultCommand::CredentialRemove {
        actor: "admin".into(),
        name: "key".into(),
        owner,
    })
}

/// Ann and Ben each have a request, on different servers and under different policies.
fn office(version: u16) -> World {
    let mut world = world_of(version);
    world.accept(vec![
        vault::key(1),
        key(None, 11, 0),
        key(Some("ann"), 12, 0),
        server_at("https://test.example/", 1),
        tools::listed("post", 1, true),
        oauth::commands()["connector_put"].clone(),
        policy("q", 1),
        policy("guard", 2),
        policy("of-red", 3),
        team("red"),
        team("blue"),
        move_to("blue", &[TeamObject::Server(SERVER)]),
        attach("guard", &[GuardrailScope::Server(SERVER)]),
        attach("of-red", &[GuardrailScope::Team("red".into())]),
        assign(role("bob", StaffRole::Approver, &[])),
        Command::GrantPut(GrantPut {
            grant: OTHER,
            label: "other".into(),
            owner: Some("ben".into()),
            server: server(1),
            policy: Some("q".into()),
            ..grant_put()
        }),
    ]);
    world.sign_in("ann", 1);
    let element = Element { tool_definition: Some([1; 32]), ..allow(1, vec![]) };
    let anns = Intent { server_revision: 2, ..intent(vec![element]) };
    let stack = AppliedStack { guardrails: vec![PolicyDigest([2; 32])], ..AppliedStack::default() };
    let bens = Intent { grant: OTHER, server: server(1), ..intent(vec![allow(2, vec![])]) };
    let controls = || IntentField::Controls(vec![asking(1, Vec::new())]);
    let results = world.run(vec![
        Command::IntentWith(anns.into(), vec![controls(), IntentField::Stack(stack.into())]),
        Command::IntentWith(bens.into(), vec![controls()]),
    ]);
    assert_eq!(world.state.requests.iter().count(), 2, "{results:?}");
    world
}

/// Whether Ann's and Ben's requests are void after these changes.
fn void_after(world: &World, changes: Vec<Command>) -> [bool; 2] {
    let mut world = world.clone();
    world.accept(changes);
    let status = |grant| world.state.requests.of_grant(grant).next().unwrap().status;
    [GRANT, OTHER].map(|grant| status(grant) == ApprovalStatus::Void)
}

#[test]
fn each_change_voids_only_the_requests_that_depend_on_it() {
    let oauth = oauth::commands();
    for version in [RELEASE_1_1, RELEASE_1_2] {
        let world = office(version);
        for change in [
            revoke(GRANT),
            Command::GrantPut(GrantPut { policy: None, expected: 1, ..grant_put() }),
            rename("ann", "anne"),
            policy("p", 9),
            propose("a", set("root", None, &[new_grant(1), policy("p", 9)])),
            policy("guard", 9),
            attach("guard", &[]),
            attach("of-red", &[GuardrailScope::Team("blue".into())]),
            move_to("red", &[TeamObject::Server(SERVER)]),
            move_to("blue", &[TeamObject::Policy("p".into())]),
            server_at("https://live.example/", 2),
            tools::listed("post", 2, true),
            key(None, 11, 1),
            key(Some("ANN"), 12, 1),
            remove_key(None),
            remove_key(Some("ann")),
            oauth["connect"].clone(),
            oauth["connector_put"].clone(),
            oauth["connector_remove"].clone(),
        ] {
            assert_eq!(
                void_after(&world, vec![change.clone()]),
                [true, false],
                "{version}: {change:?}"
            );
        }
        assert_eq!(void_after(&world, vec![policy("q", 9), policy("q", 1)]), [false, true]);
        assert_eq!(void_after(&world, vec![attach("of-red", &[GuardrailScope::All])]), [true; 2]);
        let unrelated = vec![
            new_grant(1),
            policy("of-red", 9),
            key(Some("ben"), 13, 0),
            tools::listed("read", 2, true),
            oauth["renewed"].clone(),
        ];
        assert_eq!(void_after(&world, unrelated), [false; 2]);
    }
}

#[test]
fn a_change_of_an_approver_voids_only_the_requests_with_their_vote() {
    let mut world = office(RELEASE_1_2);
    let approval = approve("bob", &world.state.requests.of_grant(GRANT).next().unwrap().id);
    world.accept(vec![approval]);
    let remove = ToolCommand::RoleRemove { actor: "admin".into(), user: "bob".into() };
    for change in [remove.into(), rename("bob", "rob")] {
        assert_eq!(void_after(&world, vec![change]), [true, false]);
    }
}

#[test]
fn extending_an_expired_grant_does_not_revive_its_requests() {
    for (version, is_void) in [(RELEASE_1_1, false), (RELEASE_1_2, true)] {
        let mut world = office(version);
        let put =
            |expires, expected| Command::GrantPut(GrantPut { expires, expected, ..grant_put() });
        world.accept(vec![put(Some(Micros(START + HOUR)), 1)]);
        assert_eq!(void_after(&world, vec![put(None, 2)]), [false; 2]);
        world.wait(HOUR);
        assert_eq!(void_after(&world, vec![policy("new", 9), put(None, 2)]), [true, false]);
        // Release 1.1.0 notices the expiry only with another change.
        assert_eq!(void_after(&world, vec![put(None, 2)]), [is_void, false]);
    }
}
