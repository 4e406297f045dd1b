//! Audit records other than calls and changes: erasure, census, pruning, tool lists and access.

use serde_json::json;

use crate::world::{GRANT, HOUR, SERVER, World, allow, genesis, intent};
use tollbook_state::command::{Command, DayKey, EVIDENCE, GrantId, PlaintextArgument};
use tollbook_state::{CommandResult, Pruned, Rejection, State, StoredDayKey};

const DAY: u32 = 20_781;

fn key_put(grant: GrantId, key: u8) -> Command {
    let (day, key) = (DAY, DayKey([key; 32]));
    Command::DayKeyPut { grant, day, key }
}

fn erase() -> Command {
    Command::Erase { actor: "admin".into(), grant: GRANT, day: DAY }
}

const fn put(changed: bool) -> CommandResult {
    let revision = 1;
    CommandResult::Put { revision, changed }
}

#[test]
fn a_day_has_one_key_and_its_erasure_is_permanent() {
    let mut world = World::newest();
    let records = world.records().len();
    assert_eq!(world.one(key_put(GRANT, 77)), put(true));
    assert_eq!(world.one(key_put(GRANT, 78)), put(false), "the first one stays");
    assert_eq!(world.state.day_keys.get(&GRANT, DAY), Some(StoredDayKey::Plain(DayKey([77; 32]))));
    assert_eq!(world.records().len(), records, "a key is no news");
    let stranger = GrantId(*b"other0000000");
    assert_eq!(world.one(key_put(stranger, 1)), CommandResult::NotFound);

    let erased = world.one(erase());
    assert!(matches!(erased, CommandResult::Recorded { count: 1, .. }));
    assert_eq!(world.state.day_keys.get(&GRANT, DAY), None);
    assert_eq!(world.one(erase()), CommandResult::NotFound);
    assert!(world.state.day_keys.has_had(&GRANT, DAY));
    assert_eq!(world.one(key_put(GRANT, 79)), put(false), "none follows");
    assert_eq!(world.state.day_keys.get(&GRANT, DAY), None);
    let record = world.last();
    assert_eq!((&record["k"], &record["grant"]), (&json!("erase"), &json!("grant0000001")));
    assert_eq!(record["day"], json!(u64::from(DAY) * 24 * HOUR));
    let held = world.rows.values().any(|row| row.windows(32).any(|part| part == [77; 32]));
    assert!(!held, "no row holds the key any more");
    // What was written can be read again.
    assert_eq!(State::load(world.rows.clone().into_iter()).unwrap(), world.state);
}

#[test]
fn plaintext_arguments_are_recorded_with_their_own_call() {
    let mut world = World::newest();
    let (first, second) = (allow(1, vec![]), allow(2, vec![]));
    let clear = |call, value: &str| PlaintextArgument {
        call,
        path: "args.repo".into(),
        value: value.into(),
    };
    let shown = vec![clear(second.call, "\"acme\"")];
    let intent = intent(vec![first, second]);
    let command = |clear| Command::IntentClear { intent: intent.clone(), clear };
    let long = vec![clear(intent.elements[0].call, &"x".repeat(1000))];
    let refused = world.one(command(long));
    let too_large = CommandResult::Rejected(Rejection::TooLarge {
        what: "clear value",
        limit: tollbook_state::limits::CLEAR_BYTES,
    });
    assert_eq!(refused, too_large);
    assert!(matches!(world.one(command(shown)), CommandResult::Admitted(_)));
    let intents = world.of_kind("intent");
    let [.., first, second] = intents.as_slice() else {
        panic!("two intents");
    };
    assert!(first.get("clear").is_none());
    assert_eq!(second["clear"], json!([["args.repo", "\"acme\""]]));
}

#[test]
fn the_daily_census_covers_each_grant_with_new_records() {
    let mut world = World::newest();
    world.admit(1, vec![]);
    assert!(!world.state.census_is_due(), "the log's own day is not over");
    world.wait(24 * HOUR);
    world.one(Command::Seal);
    assert!(world.state.census_is_due());
    let told = world.one(Command::Census);
    assert!(matches!(told, CommandResult::Recorded { count: 1, .. }));
    let gs = world.state.record_counts.gs(&GRANT);
    assert_eq!(world.last()["grants"], json!([["grant0000001", gs]]));
    assert!(!world.state.census_is_due());
    world.wait(24 * HOUR);
    world.one(Command::Seal);
    assert!(world.state.census_is_due(), "every day");
    let nothing = world.one(Command::Census);
    assert!(matches!(nothing, CommandResult::Recorded { count: 0, .. }));
    assert!(!world.state.census_is_due());
}

#[test]
fn a_census_on_request_names_only_the_requested_grants() {
    let mut world = World::newest();
    let other = GrantId(*b"grant0000009");
    let of = |grants: &[GrantId]| Command::CensusOf { grants: grants.to_vec() };
    world.one(of(&[GRANT, other]));
    assert_eq!(world.last()["unused"], json!(["grant0000001"]));
    world.admit(1, vec![]);
    let nothing = world.one(of(&[other]));
    assert!(matches!(nothing, CommandResult::Recorded { count: 0, .. }));
    // Unlike the daily census, it repeats a count that has not changed.
    for _ in 0..2 {
        let told = world.one(of(&[GRANT, other, GRANT]));
        assert!(matches!(told, CommandResult::Recorded { count: 1, .. }));
        assert_eq!(world.last()["grants"], json!([["grant0000001", 1]]));
    }
    let too_many = world.one(of(&vec![GRANT; 4097]));
    assert!(matches!(too_many, CommandResult::Rejected(_)));
}

#[test]
fn pruning_needs_a_checkpoint_and_only_moves_forward() {
    let mut world = World::of_version(EVIDENCE);
    let prune = |before: u64, levels: &[usize]| Command::Prune {
        actor: "admin".into(),
        pruned: Pruned { before, edge: levels.iter().map(|width| vec![[7; 32]; *width]).collect() },
    };
    assert_eq!(world.one(prune(2, &[2])), CommandResult::NotFound, "not sealed");
    while world.records().len() < 300 {
        world.one(Command::Access {
            actor: "admin".into(),
            action: "read".into(),
            query: String::new(),
        });
    }
    world.one(Command::Seal);
    for (before, levels) in
        [(0, &[][..]), (258, &[2]), (258, &[1, 1]), (258, &[2, 1, 0]), (999, &[])]
    {
        let refused = world.one(prune(before, levels));
        assert_eq!(refused, CommandResult::NotFound, "{before} {levels:?}");
    }
    let objects = world.state.objects_digest();
    assert!(matches!(world.one(prune(258, &[2, 1])), CommandResult::Recorded { count: 1, .. }));
    let record = world.last();
    assert_eq!((&record["k"], &record["before"]), (&json!("prune"), &json!(258)));
    assert_eq!(record["objects"], json!(tollbook_audit::hex(&objects)));
    assert_eq!(world.state.log.pruned().map(|pruned| pruned.before), Some(258));
    assert_eq!(world.one(prune(257, &[1, 1])), CommandResult::NotFound);
    assert_eq!(State::load(world.rows.clone().into_iter()).unwrap(), world.state);
}

#[test]
fn tool_list_changes_and_audit_log_reads_are_recorded() {
    let mut world = World::newest();
    let manifest = |tools, hash| Command::ManifestPut { server: SERVER, tools, hash: [hash; 32] };
    assert!(matches!(world.one(manifest(3, 1)), CommandResult::Recorded { .. }));
    assert!(world.last().get("before").is_none());
    assert_eq!(world.one(manifest(3, 1)), put(false));
    assert!(matches!(world.one(manifest(4, 2)), CommandResult::Recorded { .. }));
    let record = world.last();
    assert_eq!((&record["k"], &record["tools"]), (&json!("manifest"), &json!(4)));
    assert_eq!(record["before"], json!("01".repeat(32)));

    let access = |query: &str| Command::Access {
        actor: "admin".into(),
        action: "read".into(),
        query: query.into(),
    };
    assert!(matches!(world.one(access("grant=x")), CommandResult::Recorded { .. }));
    assert_eq!(world.last()["query"], json!("grant=x"));
    assert!(matches!(world.one(access(&"x".repeat(9_999))), CommandResult::Rejected(_)));
    assert_eq!(world.state.cluster.genesis().unwrap().origin, genesis().origin);
}
