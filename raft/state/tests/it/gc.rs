//! Garbage collection removes a bounded number of expired rows with each entry. It is off in older
//! cluster versions, so that all members have the same state.

use serde_json::json;

use crate::world::{
    DIGEST, GRANT, HOUR, RECORDED, SECOND, START, World, allow, call, charge, counter, grant_put,
    intent, limit, outcome, policy_put,
};
use tollbook_state::command::{
    Command, DayKey, EVIDENCE, GARBAGE_COLLECTION, GrantId, GrantPut, Handle, IntentFrom, Micros,
    PolicyDigest, PolicyPut, Scope, Status, TokenHash, Window,
};
use tollbook_state::{
    Account, Bound, CommandResult, Counter, CounterKey, ElementResult, Pruned, State, Unauthorised,
    limits,
};

const DAY: u64 = 24 * HOUR;

/// Makes `t` the next entry's timestamp.
fn set_clock(world: &mut World, t: u64) {
    world.clock = t - 1;
}

fn revoke() -> Command {
    Command::GrantRevoke { actor: "admin".into(), grant: GRANT, expected: None }
}

/// Waits until an ended grant can be deleted. It may still need a census.
fn outlast(world: &mut World) {
    world.wait(limits::GRANT_KEEP_US);
}

fn asked_back(call: u8, asks: Handle) -> Command {
    let Command::Outcome(outcome) = outcome(crate::world::call(call), Status::Ok, false) else {
        panic!("an outcome");
    };
    Command::OutcomeAsks { outcome, asks }
}

/// The next round of a call, with a charge of `amount`.
fn round(call: u8, amount: u64, resumes: Handle) -> Command {
    Command::IntentFrom(IntentFrom {
        resumes: Some(resumes),
        ..intent(vec![allow(call, vec![charge(0, amount)])]).into()
    })
}

#[track_caller]
fn assert_admitted(result: &CommandResult) {
    assert!(matches!(result, CommandResult::Admitted(_)), "{result:?}");
}

#[track_caller]
fn assert_denied(result: &CommandResult) {
    let CommandResult::Denied(elements) = result else {
        panic!("not denied: {result:?}");
    };
    assert!(matches!(elements[..], [ElementResult::Denied(_)]));
}

#[test]
fn an_expired_counter_is_deleted_and_its_refund_is_still_recorded() {
    let mut world = World::newest();
    let early = world.admit(1, vec![charge(0, 2)]);
    set_clock(&mut world, START + HOUR - 1);
    world.one(Command::Seal);
    assert_eq!(world.used(), 2, "the last microsecond is the window's");
    world.admit(2, vec![charge(0, 9)]);
    assert_eq!(world.state.counters.iter().count(), 1);
    assert_eq!(world.used(), 9);
    assert!(RECORDED(&world.one(outcome(early, Status::NotSent, true))));
    let refund = &world.last()["refunds"][0];
    assert_eq!((&refund["amount"], &refund["window_start"]), (&json!(2), &json!(START)));
    assert_eq!(world.used(), 9, "nothing goes back to another window");
}

#[test]
fn expired_counters_are_deleted_in_bounded_batches() {
    let mut world = World::of_version(EVIDENCE);
    let past = 2 * limits::FORGET_COUNTERS + 1;
    let counters: Vec<Counter> = (0..past).map(|n| counter(&format!("{n}"), 1)).collect();
    for some in counters.chunks(limits::COUNTERS_PUT) {
        let actor = "restore".into();
        let counters = some.to_vec();
        world.one(Command::CountersPut { actor, counters });
    }
    world.wait(HOUR);
    let version = GARBAGE_COLLECTION;
    let (software, start, speaks) = (String::new(), 2, version);
    world.boot += 1;
    world.run(vec![Command::NodeStart { software, start, speaks }, Command::Version { version }]);
    assert_eq!(world.state.counters.iter().count(), past, "as it was until then");
    for left in [past - limits::FORGET_COUNTERS, 1, 0] {
        world.one(Command::Seal);
        assert_eq!(world.state.counters.iter().count(), left);
    }
}

#[test]
fn a_grant_gets_a_final_census_before_its_deletion() {
    let mut world = World::of_version(tollbook_state::command::PAYLOADS);
    let call = world.admit(1, vec![]);
    world.one(outcome(call, Status::Ok, false));
    world.one(revoke());
    world.one(Command::Census);
    outlast(&mut world);
    world.one(Command::Seal);
    assert!(world.state.grants.get(&GRANT).is_none());
    let (census, admin) = (world.of_kind("census"), world.of_kind("admin"));
    let (last, removal) = (census.last().unwrap(), admin.last().unwrap());
    assert_eq!(census.len(), 2);
    assert_eq!(last["grants"], json!([["grant0000001", 2]]));
    assert_eq!(removal["action"], "grant_remove");
    assert_eq!(removal["t"], last["t"]);
}

#[test]
fn an_ended_grant_is_deleted_with_its_rows_after_the_retention_period() {
    let mut world = World::of_version(GARBAGE_COLLECTION);
    let handles = vec![Handle([7; 16])];
    let grant = GRANT;
    world.one(Command::HandlesPut { grant, handles });
    world.day_keys(1);
    world.admit(1, vec![charge(0, 1)]);
    world.one(asked_back(1, Handle([8; 16])));
    let unknown = world.admit(2, vec![]);
    world.one(outcome(unknown, Status::Unknown, false));
    world.one(revoke());
    outlast(&mut world);
    world.one(Command::Seal);
    assert!(world.state.grants.get(&GRANT).is_some(), "no census told of its last records");
    let refused = world.one(Command::Intent(intent(vec![allow(3, vec![])])));
    assert_eq!(refused, CommandResult::Unauthorised(Unauthorised::Revoked));
    world.one(Command::Census);
    world.one(Command::Seal);
    assert!(world.state.grants.get(&GRANT).is_none());
    let admin = world.of_kind("admin");
    let record = admin.last().unwrap();
    let told = ["action", "target", "name"].map(|field| record[field].as_str().unwrap());
    assert_eq!(told, ["grant_remove", "grant0000001", "ci-bot"]);
    assert!(record.get("after").is_none());
    world.check_objects();
    let refused = world.one(Command::Intent(intent(vec![allow(3, vec![])])));
    assert_eq!(refused, CommandResult::Unauthorised(Unauthorised::Unknown));
    // A late outcome is rejected, because the grant's record counter is gone.
    let late = world.one(outcome(unknown, Status::Ok, false));
    assert_eq!(late, CommandResult::NotOpen);
    assert_eq!(world.state.record_counts.gs(&GRANT), 0);
    let is_its = |row: &&Vec<u8>| row.windows(12).any(|part| part == GRANT.0);
    let left: Vec<u8> = world.rows.keys().filter(is_its).map(|key| key[0]).collect();
    assert_eq!(left, *b"d", "what opens records stays as long as they do");
}

#[test]
fn an_expired_grant_is_deleted_unless_it_was_extended() {
    let mut world = World::newest();
    let expires = Some(Micros(START + DAY));
    let put = |expected, expires| GrantPut { expires, expected, ..grant_put() };
    world.one(Command::GrantPut(put(1, expires)));
    world.wait(3 * DAY);
    world.one(Command::Seal);
    let later = Some(Micros(START + 60 * DAY));
    let prolonged = world.one(Command::GrantPut(put(2, later)));
    assert!(matches!(prolonged, CommandResult::Put { changed: true, .. }));
    outlast(&mut world);
    world.one(Command::Seal);
    assert!(world.state.grants.get(&GRANT).is_some());
    world.wait(60 * DAY);
    world.one(Command::Seal);
    assert!(world.state.grants.get(&GRANT).is_none());
    // The grant's label and server can be used again.
    let other = GrantPut { grant: GrantId(*b"grant0000002"), ..put(0, None) };
    let made = world.one(Command::GrantPut(other));
    assert!(matches!(made, CommandResult::Put { changed: true, .. }));
}

#[test]
fn older_cluster_versions_do_not_delete_ended_grants() {
    let mut world = World::of_version(EVIDENCE);
    world.admit(1, vec![charge(0, 1)]);
    world.one(revoke());
    world.one(Command::Census);
    outlast(&mut world);
    outlast(&mut world);
    world.one(Command::Seal);
    assert!(world.state.grants.get(&GRANT).is_some());
    assert!(world.records().iter().all(|record| record["v"] == 1));
    let refused = world.one(round(2, 1, Handle([8; 16])));
    assert!(matches!(refused, CommandResult::Rejected(_)), "{refused:?}");
}

#[test]
fn day_keys_are_deleted_when_their_records_are_pruned() {
    let mut world = World::of_version(GARBAGE_COLLECTION);
    let today = u32::try_from(START / DAY).unwrap();
    let key = DayKey([9; 32]);
    for day in [today - 2, today - 1, today] {
        let grant = GRANT;
        world.one(Command::DayKeyPut { grant, day, key });
    }
    world.day_keys(limits::FORGET_ROWS);
    world.one(Command::Seal);
    let records = u64::try_from(world.records().len()).unwrap();
    let width = usize::try_from(records).unwrap();
    let prune = |before| Command::PruneBefore {
        actor: "admin".into(),
        pruned: Pruned { before, edge: vec![vec![[7; 32]; width]] },
        since: Micros(START),
    };
    assert_eq!(world.one(prune(records + 1)), CommandResult::NotFound);
    world.one(Command::Seal);
    assert_eq!(world.state.day_keys.iter_plain().count(), limits::FORGET_ROWS + 3);
    assert!(RECORDED(&world.one(prune(records))));
    assert_eq!(world.last()["k"], "prune");
    world.one(Command::Seal);
    assert_eq!(world.state.day_keys.iter_plain().count(), 3);
    world.one(Command::Seal);
    let left: Vec<u32> = world.state.day_keys.days_with_keys(GRANT).collect();
    // Yesterday's key stays: a call that began before midnight can have a record after midnight.
    assert_eq!(left, [today - 1, today]);
    let again = State::load(world.rows.clone().into_iter()).unwrap();
    assert_eq!(again, world.state);
}

#[test]
fn a_call_with_several_input_rounds_is_charged_once() {
    let mut world = World::newest();
    let [first, second] = [Handle([1; 16]), Handle([2; 16])];
    world.admit(1, vec![charge(0, 9)]);
    world.one(asked_back(1, first));
    assert_eq!(world.used(), 9, "it stays charged while a person thinks");
    assert_denied(&world.one(Command::Intent(intent(vec![allow(2, vec![charge(0, 1)])]))));
    assert_admitted(&world.one(round(3, 9, first)));
    let record = world.last();
    assert_eq!(record["resumes"], json!("01010101-0101-0101-0101-010101010101"));
    assert!(record.get("reservations").is_none());
    // The server asks again, in another window.
    world.wait(HOUR);
    world.one(asked_back(3, second));
    assert_admitted(&world.one(round(4, 9, second)));
    assert_eq!(world.used(), 0);
    // Resuming the same round twice counts as a new call.
    assert_admitted(&world.one(round(5, 9, second)));
    assert_eq!(world.used(), 9);
    assert_denied(&world.one(round(6, 1, first)));
}

#[test]
fn a_round_that_costs_more_is_charged_the_rest() {
    let mut world = World::newest();
    let asks = Handle([1; 16]);
    world.admit(1, vec![charge(0, 4)]);
    world.one(asked_back(1, asks));
    assert_denied(&world.one(round(2, 10, asks)));
    assert_admitted(&world.one(round(3, 9, asks)));
    assert_eq!(world.last()["reservations"][0]["amount"], 5);
    assert_eq!(world.used(), 9);
    // A call that never reached the server gets the reservations of both rounds refunded.
    assert!(RECORDED(&world.one(outcome(call(3), Status::NotSent, true))));
    assert_eq!(world.used(), 0);
}

#[test]
fn input_rounds_that_are_not_resumed_expire() {
    let mut world = World::newest();
    let asks = Handle([1; 16]);
    world.admit(1, vec![charge(0, 9)]);
    world.one(asked_back(1, asks));
    world.wait(limits::ROUND_KEEP_US + SECOND);
    world.one(Command::Seal);
    assert!(world.rows.keys().all(|key| key[0] != b'a'));
    assert_admitted(&world.one(round(2, 9, asks)));
    assert_eq!(world.used(), 9, "it is a call of its own");
}

#[test]
fn a_policy_without_active_grants_can_be_removed() {
    let mut world = World::newest();
    let remove =
        |expected| Command::PolicyRemove { actor: "admin".into(), name: "p".into(), expected };
    let in_use = CommandResult::InUse { grant: GRANT, count: 1 };
    assert_eq!(world.one(remove(None)), in_use);
    world.one(revoke());
    let conflict = CommandResult::Conflict { revision: 1 };
    assert_eq!(world.one(remove(Some(2))), conflict);
    let removed = world.one(remove(Some(1)));
    assert!(matches!(removed, CommandResult::Put { changed: true, .. }));
    assert_eq!(world.last()["action"], "policy_remove");
    world.check_objects();
    assert_eq!(world.one(remove(None)), CommandResult::NotFound);
    let rows = vec![limit("calls", Window::Hour, Scope::Grant, 1)];
    let again = PolicyPut { expected: Some(0), ..policy_put(PolicyDigest([2; 32]), rows) };
    assert_ne!(again.digest, DIGEST);
    let made = world.one(Command::PolicyPut(again));
    assert!(matches!(made, CommandResult::Put { revision: 1, .. }));
}

#[test]
fn intent_records_have_the_client_address() {
    let mut world = World::newest();
    let asked = |call, from: &str| {
        Command::IntentFrom(IntentFrom {
            from: Some(from.into()),
            ..intent(vec![allow(call, vec![])]).into()
        })
    };
    assert_admitted(&world.one(asked(1, "192.0.2.7")));
    let record = world.last();
    assert_eq!((&record["v"], &record["from"]), (&json!(2), &json!("192.0.2.7")));
    let long = "x".repeat(limits::ADDRESS_BYTES + 1);
    let refused = world.one(asked(2, &long));
    assert!(matches!(refused, CommandResult::Rejected(_)), "{refused:?}");
}

#[test]
fn grants_are_deleted_in_the_order_in_which_they_ended() {
    let mut world = World::newest();
    let put = |n: u8, life: u64| {
        let mut grant = *b"grant0000000";
        grant[11] = b'0' + n;
        Command::GrantPut(GrantPut {
            grant: GrantId(grant),
            label: format!("g{n}"),
            token: TokenHash([n; 32]),
            expires: Some(Micros(START + life)),
            ..grant_put()
        })
    };
    world.one(put(2, 2 * DAY));
    world.one(put(3, DAY));
    world.wait(limits::GRANT_KEEP_US + DAY + HOUR);
    world.one(Command::Seal);
    let left: Vec<&str> = world.state.grants.iter().map(|grant| &*grant.label).collect();
    assert_eq!(left, ["ci-bot", "g2"]);
}

#[test]
fn at_the_grant_limit_the_oldest_ended_grant_is_deleted_early() {
    const MOST: usize = 10;
    let mut world = World::of_version(GARBAGE_COLLECTION);
    world.lower_limit(Bound::Grants, MOST);
    let now = START + HOUR;
    let put = |number: u8, expires: Option<u64>| {
        Command::GrantPut(GrantPut {
            grant: GrantId([b'a' + number; 12]),
            label: format!("g{number}"),
            token: TokenHash([b'a' + number; 32]),
            expires: expires.map(Micros),
            ..grant_put()
        })
    };
    // With the world's own grant, the first nine reach the limit.
    let mut commands = vec![put(0, Some(now - 1)), put(1, Some(now + 1))];
    commands.extend((2..11).map(|number| put(number, None)));
    set_clock(&mut world, now);
    let results = world.run(commands);
    let made = CommandResult::Put { revision: 1, changed: true };
    assert_eq!(results[..9], vec![made.clone(); 9]);
    assert_eq!(results[9], made, "there was one that had ended");
    assert_eq!(results[10], world.state.full(Bound::Grants));
    assert_eq!(world.state.limit(Bound::Grants).to_string(), "10 grants");
    assert_eq!(world.state.grants.iter().count(), MOST);
}

#[test]
fn a_counter_is_retained_until_its_window_ends() {
    let mut world = World::newest();
    let month = CounterKey {
        end: Micros(START + 6 * DAY + 14 * HOUR),
        start: Micros(START - 23 * DAY - 10 * HOUR),
        window: Window::Month,
        account: Account::Grant(GRANT),
        counter: "calls".into(),
    };
    let counters = vec![Counter { key: month.clone(), used: 3 }];
    let actor = "restore".into();
    world.one(Command::CountersPut { actor, counters });
    world.wait(6 * DAY);
    world.one(Command::Seal);
    assert_eq!(world.state.counters.used(&month), 3);
    world.wait(14 * HOUR);
    world.one(Command::Seal);
    assert_eq!(world.state.counters.iter().count(), 0);
}
