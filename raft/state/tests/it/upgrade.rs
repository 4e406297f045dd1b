//! What begins with cluster version 30, and what stored objects keep when a cluster reaches it.

use tollbook_state::command::{
    CaptureLevel, CaptureSetting, Captured, Cause, Ciphertext, Command, Element, IntentField,
    RELEASE_1_2, RELEASE_2_0, ReachOrigin, ServerOption, ServerPut, Upstream, is_plain_remote,
};
use tollbook_state::{CommandResult, GATEWAY_ACTOR, Rejection, State};

use crate::vault;
use crate::world::{HOUR, SERVER, World, allow, deny, intent, server_put};

fn remote(header: &str) -> Upstream {
    Upstream::Http {
        url: "http://chat.example/mcp".into(),
        headers: vec![("Authorization".into(), header.into())],
    }
}

fn put(upstream: Upstream, expected: u64) -> ServerPut {
    ServerPut { upstream, expected, ..server_put() }
}

fn keys_move(expected: u64) -> Command {
    let put = ServerPut { actor: GATEWAY_ACTOR.into(), ..put(remote("{stored:chat}"), expected) };
    Command::ServerKeysMove(Box::new(put), vec![vault::put(1, "chat", 1, 0)])
}

/// Calls with payloads of 10 bytes, under a budget of 25.
fn large(elements: Vec<Element>) -> Command {
    let fields = elements.iter().flat_map(|element| {
        let payload = Captured::Stored(Ciphertext(vec![1; 10].into()));
        [IntentField::LargeBudget(element.call, 25), IntentField::Payload(element.call, payload)]
    });
    let fields = fields.collect();
    Command::IntentWith(intent(elements).into(), fields)
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let stated = remote("stored:chat").with_option(ServerOption::PlainHttp(ReachOrigin::Stated));
    vec![
        ("server_put_plain_http", Command::ServerPut(put(stated, 0))),
        ("server_keys_move", keys_move(1)),
        ("intent_with_large_budget", large(vec![allow(1, vec![])])),
    ]
}

fn plain_http(state: &State) -> Option<ReachOrigin> {
    state.servers.get(&SERVER).unwrap().upstream.plain_http()
}

pub(crate) fn capture(limit_bytes: u32) -> Command {
    let setting = CaptureSetting { level: CaptureLevel::All, limit_bytes, retention_us: HOUR };
    Command::CapturePut { actor: "admin".into(), setting }
}

fn recorded(world: &World, action: &str) -> String {
    let mut records = world.of_kind("admin");
    records.retain(|record| record["action"] == action && record["actor"] == GATEWAY_ACTOR);
    records.iter().map(ToString::to_string).collect()
}

#[test]
fn the_new_commands_need_release_2_0() {
    for (name, command) in commands() {
        assert_eq!(command.version(), RELEASE_2_0, "{name}");
    }
}

#[test]
fn the_rise_and_a_restore_keep_plain_http_only_for_a_server_that_depends_on_it() {
    for (upstream, expected) in [
        (remote("Bearer {stored:chat}"), Some(ReachOrigin::Inherited)),
        (remote("text:public"), None),
        (server_put().upstream, None),
    ] {
        let mut world = World::of_version(RELEASE_1_2);
        world.one(Command::ServerPut(put(upstream, 1)));
        assert_eq!(plain_http(&world.state), None);
        assert_eq!(plain_http(&world.state.with_current_defaults()), expected);
        world.upgrade_to(RELEASE_2_0);
        assert_eq!(plain_http(&world.state), expected);
        assert_eq!(recorded(&world, "server_put").contains("inherited"), expected.is_some());
    }
}

#[test]
fn after_the_rise_no_change_sends_a_credential_in_the_clear_unless_it_says_so() {
    let mut world = World::of_version(RELEASE_2_0);
    let unmarked = Command::ServerPut(put(remote("stored:chat"), 1));
    assert_eq!(world.one(unmarked), CommandResult::Rejected(Rejection::PlainHttp));
    let stated = remote("stored:chat").with_option(ServerOption::PlainHttp(ReachOrigin::Stated));
    world.accept(vec![Command::ServerPut(put(stated, 1))]);
    assert_eq!(plain_http(&world.state.with_current_defaults()), Some(ReachOrigin::Stated));
}

#[test]
fn only_the_former_default_limit_of_payloads_is_raised() {
    for (stored, expected) in [(256 << 10, CaptureSetting::REQUEST_LIMIT), (1024, 1024)] {
        let mut world = World::of_version(RELEASE_1_2);
        world.accept(vec![capture(stored)]);
        assert_eq!(world.state.with_current_defaults().capture().limit_bytes, expected);
        world.upgrade_to(RELEASE_2_0);
        let setting = world.state.capture();
        assert_eq!((setting.limit_bytes, setting.retention_us), (expected, HOUR));
        assert_eq!(recorded(&world, "capture_set").contains("default"), stored != expected);
    }
    let mut world = World::of_version(RELEASE_2_0);
    world.accept(vec![capture(256 << 10)]);
    assert_eq!(world.state.with_current_defaults().capture().limit_bytes, 256 << 10);
}

#[test]
fn keys_move_only_with_the_definition_that_had_them() {
    let mut world = World::of_version(RELEASE_2_0);
    world.accept(vec![vault::key(1), Command::ServerPut(put(remote("text:Bearer key"), 1))]);
    assert_eq!(world.one(keys_move(1)), CommandResult::Conflict { revision: 2 });
    assert!(world.state.credential(None, "chat").is_none());
    world.accept(vec![keys_move(2)]);
    assert!(world.state.credential(None, "chat").is_some());
    assert_eq!(plain_http(&world.state), Some(ReachOrigin::Inherited));
}

#[test]
fn large_payloads_stop_their_calls_at_the_days_budget() {
    let mut world = World::of_version(RELEASE_2_0);
    let runs = |world: &mut World, ids: &[u8]| {
        let calls = ids.iter().map(|id| allow(*id, vec![])).collect();
        matches!(world.one(large(calls)), CommandResult::Admitted(_))
    };
    // Denials have a budget of their own.
    world.one(large(vec![deny(1, Cause::Default)]));
    assert!(runs(&mut world, &[2]));
    assert!(!runs(&mut world, &[3, 4]));
    assert!(runs(&mut world, &[5]));
    assert!(!runs(&mut world, &[6]));
    let denial = world.of_kind("intent").pop().unwrap();
    assert_eq!([&denial["rule"], &denial["reason"]], ["/audit/required", "over_budget"]);
    world.admit(7, vec![]);
    world.wait(24 * HOUR);
    assert!(runs(&mut world, &[8, 9]));
}

#[test]
fn only_tls_and_loopback_keep_a_request_off_the_network() {
    for url in ["https://a.example/", "http://LOCALHOST:1/", "http://127.0.0.9", "http://[::1]:8/a"]
    {
        assert!(!is_plain_remote(url), "{url}");
    }
    for url in [
        "HTTP://a.example/",
        "http://localhost.a.example/",
        "http://127.0.0.1.a.example/",
        "http://localhost:1@a.example/",
        "http://a.example/localhost",
        "http://10.0.0.1:80",
        "http://[::2]/",
    ] {
        assert!(is_plain_remote(url), "{url}");
    }
}
