//! Bindings of grants, used proofs of possession, and what intents record about senders.

use serde_json::json;

use tollbook_state::command::{
    Command, IntentField, SENDERS, SenderBinding, SenderCommand, SenderEvidence, SignInId,
    SignInTerms, TokenHash, TokenPair, UsedProof,
};
use tollbook_state::{CommandResult, Micros};

use crate::world::{GRANT, World, allow, intent};

pub(crate) fn bind(networks: &[&str]) -> Command {
    let binding = SenderBinding {
        certificate: None,
        networks: networks.iter().map(|it| (*it).to_owned()).collect(),
    };
    let (actor, grant) = ("admin".into(), GRANT);
    SenderCommand::Bind { actor, grant, binding }.into()
}

fn use_proof(until: Micros) -> Command {
    SenderCommand::UseProof(UsedProof { until, hash: [7; 16] }).into()
}

fn proven() -> Command {
    let sender = IntentField::Sender(Box::new(SenderEvidence {
        certificate: Some("CN=ci".into()),
        network: true,
        dpop_key: Some("client".into()),
        receipt_key: Some("gateway".into()),
    }));
    Command::IntentWith(intent(vec![allow(78, Vec::new())]).into(), vec![sender])
}

fn redeem() -> Command {
    let tokens = TokenPair {
        access: TokenHash([1; 32]),
        refresh: TokenHash([2; 32]),
        issued: Micros(3),
        until: Micros(4),
        rules: 1,
    };
    Command::from(SenderCommand::Redeem {
        key: "client".into(),
        id: SignInId(*b"S1gn1n000001"),
        proof: TokenHash([5; 32]),
        grant: GRANT,
        terms: SignInTerms { policy: "p".into(), tokens, ends: Micros(6) },
    })
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    vec![
        ("sender_bind", bind(&["10.0.0.0/8"])),
        ("sender_redeem", redeem()),
        ("sender_use_proof", use_proof(Micros(1 << 60))),
        ("intent_proven", proven()),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(SENDERS);
    world.run(vec![bind(&["10.0.0.0/8"]), use_proof(Micros(1 << 60))]);
    let rows = world.rows.into_iter().filter(|(key, _)| key[0] == b'1');
    ["binding", "used_proof"].into_iter().zip(rows)
}

#[test]
fn a_binding_is_a_recorded_change_of_its_grant() {
    let mut world = World::newest();
    let put = |revision, changed| CommandResult::Put { revision, changed };
    let digest = world.state.configuration_digest();
    assert_eq!(world.one(bind(&["10.0.0.0/8"])), put(2, true));
    assert_eq!(world.one(bind(&["10.0.0.0/8"])), put(2, false));
    assert_ne!(world.state.configuration_digest(), digest);
    let record = world.of_kind("admin").pop().unwrap();
    let fields = record["fields"].as_array().unwrap();
    assert!(fields.contains(&json!(["networks", "", "10.0.0.0/8"])), "{record}");
    assert_eq!(world.one(bind(&[])), put(3, true));
    assert_eq!(world.state.senders.binding(&GRANT), None);
    assert_eq!(world.state.configuration_digest(), digest);
}

#[test]
fn a_proof_is_used_once_even_after_it_is_forgotten() {
    let mut world = World::newest();
    let (until, conflict) =
        (Micros(world.state.now().0 + 60_000_000), CommandResult::Conflict { revision: 0 });
    let results = world.run(vec![use_proof(until), use_proof(until)]);
    assert!(matches!(results[0], CommandResult::Put { .. }), "{results:?}");
    assert_eq!(results[1], conflict);
    world.wait(60_000_000);
    assert_eq!(world.one(use_proof(until)), conflict);
    assert!(world.rows.keys().all(|key| key[0] != b'1'));
}

#[test]
fn an_intent_records_how_its_sender_was_proven() {
    let mut world = World::newest();
    world.one(proven());
    let record = world.of_kind("intent").pop().unwrap();
    let found = ["sender", "certificate", "dpop_key", "receipt_key"].map(|name| &record[name]);
    assert_eq!(found, ["certificate+dpop+network", "CN=ci", "client", "gateway"]);
}
