//! Facts link the hook requests of a client, within limits that other clients cannot use up.

use tollbook_state::command::{
    CallContext, Command, HOOKS, Handle, HookFact, HookFactKind, HookKey, IntentField, ServerPut,
    SetHolder, Status, Upstream, UserId,
};
use tollbook_state::limits::{HOOK_CALL_US, HOOK_FACTS_PER_HOLDER, HOOK_WORKSPACE_US};

use crate::world::{GRANT, World, allow, call, intent, outcome, server_put};

const OTHER: SetHolder = SetHolder::User(UserId(99));

pub(crate) fn key(kind: HookFactKind, number: usize) -> HookKey {
    HookKey::new(kind, SetHolder::Grant(GRANT), number.to_string().as_bytes())
}

fn workspace(bytes: u32) -> Option<HookFact> {
    Some(HookFact::Workspace { bytes, hash: Handle([3; 16]) })
}

pub(crate) fn await_call(key: HookKey) -> Command {
    Command::HookPut(key, Some(HookFact::Call(call(1), [4; 32])))
}

fn announce(holder: SetHolder) -> Command {
    let key = HookKey::new(HookFactKind::Conversation, holder, b"toolu_1");
    Command::HookPut(key, Some(HookFact::Conversation("from-hook".into())))
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    vec![
        ("hook_workspace", Command::HookPut(key(HookFactKind::Workspace, 0), workspace(7))),
        ("hook_call", await_call(key(HookFactKind::Call, 0))),
        ("hook_conversation", announce(OTHER)),
        (
            "server_put_hooks",
            Command::ServerPut(ServerPut { upstream: Upstream::Hooks, ..server_put() }),
        ),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(HOOKS);
    world.one(announce(OTHER));
    world.rows.into_iter().filter(|(key, _)| key[0] == b'>').map(|row| ("hook_fact", row))
}

#[test]
fn a_session_keeps_its_first_directory_until_that_expires() {
    let (mut world, key) = (World::newest(), key(HookFactKind::Workspace, 0));
    for (waited, bytes, stored) in [(0, 7, 7), (HOOK_CALL_US, 8, 7), (HOOK_WORKSPACE_US, 9, 9)] {
        world.wait(waited);
        world.one(Command::HookPut(key, workspace(bytes)));
        assert_eq!(world.state.hooks.fact(&key), workspace(stored).as_ref());
    }
}

#[test]
fn a_holder_at_its_limit_loses_only_its_own_oldest_fact_of_that_kind() {
    let mut world = World::of_version(HOOKS);
    let (foreign, session) =
        (HookKey::new(HookFactKind::Call, OTHER, b""), key(HookFactKind::Workspace, 0));
    world.run(vec![await_call(foreign), Command::HookPut(session, workspace(7))]);
    let own = Vec::from_iter((0..=HOOK_FACTS_PER_HOLDER).map(|it| key(HookFactKind::Call, it)));
    for keys in own.rchunks(128).rev() {
        world.run(keys.iter().copied().map(await_call).collect());
    }
    let all = own.iter().chain([&foreign, &session]);
    assert_eq!(Vec::from_iter(all.filter(|key| world.state.hooks.fact(key).is_none())), [&own[0]]);
}

#[test]
fn a_call_is_unreported_until_its_late_outcome() {
    let (mut world, key) = (World::newest(), key(HookFactKind::Call, 0));
    let id = world.admit(1, Vec::new());
    world.run(vec![await_call(key), outcome(id, Status::Detached, false)]);
    assert_eq!(world.state.unreported_call(&key).unwrap().0, id);
    world.one(outcome(id, Status::Ok, false));
    assert_eq!(world.state.unreported_call(&key), None);
}

#[test]
fn only_a_hook_of_the_same_user_names_the_conversation_of_a_call() {
    let mut world = World::newest();
    let owner = world.state.directory.holder_of(&GRANT).unwrap();
    for (id, holder, recorded) in [(1, OTHER, "own"), (2, owner, "from-hook")] {
        let context = CallContext {
            conversation: Some("own".into()),
            tool_call: Some("toolu_1".into()),
            task: None,
        };
        let fields = vec![IntentField::Context(call(id), context)];
        world.run(vec![
            announce(holder),
            Command::IntentWith(intent(vec![allow(id, Vec::new())]).into(), fields),
        ]);
        assert_eq!(world.last()["conversation"], recorded);
    }
}
