//! Intents and outcomes with optional fields, and where their payloads are placed.

use std::collections::BTreeMap;

use serde_json::json;

use tollbook_audit::hex;
use tollbook_audit::limits::PAYLOAD_BYTES_MAX;
use tollbook_audit::record::PayloadRef;
use tollbook_state::codec::encode_batch;
use tollbook_state::command::{
    AdmissionControls, Batch, CaptureLevel, CaptureSetting, Captured, Cause, Ciphertext, Command,
    Element, Handle, InspectionSummary, IntentField, NotCaptured, OutcomeField, PAYLOADS, Status,
};
use tollbook_state::{CommandResult, GATEWAY_ACTOR, PayloadWrite, Rejection};

use crate::world::{GRANT, HOUR, World, allow, call, deny, ended, intent};

fn stored(bytes: &[u8]) -> Captured {
    Captured::Stored(Ciphertext(bytes.to_vec().into()))
}

/// Each call's payload is its ID, three times.
fn asked(elements: Vec<Element>) -> Command {
    let payload = |it: &Element| IntentField::Payload(it.call, stored(&it.call.0[..3]));
    let fields = elements.iter().map(payload).collect();
    Command::IntentWith(intent(elements).into(), fields)
}

fn answered(id: u8, payload: Captured) -> Command {
    Command::OutcomeWith(ended(call(id), Status::Ok), vec![OutcomeField::Payload(payload)])
}

const fn capturing() -> CaptureSetting {
    CaptureSetting { level: CaptureLevel::Arguments, ..CaptureSetting::off(PAYLOADS) }
}

fn capture_put() -> Command {
    Command::CapturePut { actor: "admin".into(), setting: capturing() }
}

/// The file, offset and bytes of each write.
fn writes(world: &mut World, commands: Vec<Command>) -> Vec<(u64, u64, Vec<u8>)> {
    let place = world.next_place();
    let joined = |PayloadWrite { file, at, ciphertexts }| {
        (file, at, ciphertexts.into_iter().flat_map(|it| it.0).collect())
    };
    world
        .batch(&encode_batch(&Batch { place, commands }))
        .payloads
        .into_iter()
        .map(joined)
        .collect()
}

fn outcome_fields() -> [OutcomeField; 4] {
    [
        OutcomeField::Cause("reply_too_large".into()),
        OutcomeField::Asks(Handle([7; 16])),
        OutcomeField::Credentials(vec![("key".into(), 2)]),
        OutcomeField::Inspected(InspectionSummary::default()),
    ]
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let denied = deny(2, Cause::NotCaptured(NotCaptured::TooLarge));
    let fields = vec![
        IntentField::Controls(vec![AdmissionControls::default(); 2]),
        IntentField::Payload(call(1), stored(b"ciphertext")),
        IntentField::Payload(call(2), Captured::Missing(NotCaptured::TooLarge)),
    ];
    let both = intent(vec![allow(1, vec![]), denied]).into();
    let missing = OutcomeField::Payload(Captured::Missing(NotCaptured::NoKey));
    let all = outcome_fields().into_iter().chain([missing]).collect();
    vec![
        ("intent_with", Command::IntentWith(both, fields)),
        ("outcome_with", Command::OutcomeWith(ended(call(1), Status::Ok), all)),
        ("capture_put", capture_put()),
        ("baseline", Command::Baseline),
        ("census_of", Command::CensusOf { grants: vec![GRANT] }),
    ]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = World::of_version(PAYLOADS);
    world.run(vec![capture_put(), asked(vec![allow(1, vec![])])]);
    let row = |key: &[u8]| (key.to_vec(), world.rows[key].clone());
    [("capture", row(b"Z")), ("payload_file", row(b"z"))].into()
}

#[test]
fn payloads_follow_each_other_in_a_file_for_an_hour() {
    let mut world = World::newest();
    let file = world.state.head().unwrap().size();
    let two = vec![asked(vec![allow(1, vec![])]), asked(vec![deny(2, Cause::Default)])];
    let (at, bytes) = (0, vec![1, 1, 1, 2, 2, 2]);
    assert_eq!(writes(&mut world, two), [(file, at, bytes)]);
    let hash = hex(&PayloadRef::new(file, 3, &[2; 3]).hash);
    let reference = json!({"file": file, "at": 3, "bytes": 3, "hash": hash});
    assert_eq!(world.last()["payload"], reference);

    let (at, bytes) = (6, b"result".to_vec());
    let reply = vec![answered(1, stored(&bytes))];
    assert_eq!(writes(&mut world, reply), [(file, at, bytes)]);

    world.wait(HOUR);
    let next = writes(&mut world, vec![asked(vec![allow(3, vec![])])]);
    let (file, at, bytes) = (world.state.head().unwrap().size() - 1, 0, vec![3; 3]);
    assert_eq!(next, [(file, at, bytes)]);
}

#[test]
fn a_payload_without_a_record_is_not_written() {
    let mut world = World::newest();
    let batch = asked(vec![allow(1, vec![]), deny(2, Cause::Default)]);
    assert_eq!(writes(&mut world, vec![batch])[0].2, [2; 3]);
    let mut stale = intent(vec![allow(3, vec![])]);
    stale.grant_revision += 1;
    let stale =
        Command::IntentWith(stale.into(), vec![IntentField::Payload(call(3), stored(b"x"))]);
    assert_eq!(writes(&mut world, vec![stale, answered(9, stored(b"x"))]), []);
    assert_eq!(world.state.log.payload_file().unwrap().bytes, 3);
}

#[test]
fn a_missing_payload_is_named_and_an_oversized_one_is_rejected() {
    let mut world = World::newest();
    world.admit(1, vec![]);
    let oversized = world.one(answered(1, stored(&vec![0; PAYLOAD_BYTES_MAX + 1])));
    assert!(matches!(oversized, CommandResult::Rejected(Rejection::TooLarge { .. })));
    world.one(answered(1, Captured::Missing(NotCaptured::TooLarge)));
    assert_eq!(world.last()["payload_missing"], "too_large");
    assert_eq!(world.state.log.payload_file(), None);
}

#[test]
fn an_older_cluster_rejects_a_payload_instead_of_dropping_it() {
    let fields = vec![IntentField::Payload(call(1), stored(b"x"))];
    let command = Command::IntentWith(intent(vec![allow(1, vec![])]).into(), fields);
    let result = World::of_version(PAYLOADS - 1).one(command);
    assert!(matches!(result, CommandResult::Rejected(Rejection::Version { .. })));
}

#[test]
fn a_change_of_the_setting_is_recorded_once() {
    let mut world = World::of_version(PAYLOADS);
    assert_eq!(world.state.capture(), CaptureSetting::off(PAYLOADS));
    world.run(vec![capture_put(), capture_put()]);
    assert_eq!(world.state.capture(), capturing());
    let changes = world.of_kind("admin");
    assert_eq!(changes.iter().filter(|it| it["action"] == "capture_set").count(), 1);
}

#[test]
fn the_gateway_sets_only_the_first_setting_and_expires_no_payload_with_it() {
    let short = CaptureSetting { retention_us: 1_000_000, ..CaptureSetting::off(PAYLOADS) };
    let by_gateway = || Command::CapturePut { actor: GATEWAY_ACTOR.into(), setting: short };
    for (earlier, expected) in [
        (vec![], short),
        (vec![capture_put()], capturing()),
        (vec![asked(vec![allow(1, vec![])])], CaptureSetting::off(PAYLOADS)),
    ] {
        let mut world = World::of_version(PAYLOADS);
        for command in earlier.into_iter().chain([by_gateway()]) {
            world.run(vec![command]);
        }
        assert_eq!(world.state.capture(), expected);
    }
}
