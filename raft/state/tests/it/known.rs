//! Known values and owner confirmation: the races that scenarios do not reach, erasure, and the
//! stored bytes.

use tollbook_state::command::{
    AdmissionControls, CallReview, Command, DeferredRule, ExactCall, HolderKey, IntentField,
    KNOWN_VALUES, KnownCommand, Micros, OwnerProof, PolicyDigest, RELEASE_1_1, RuleOptions,
    SealedDayKey, SealedValues, SetHolder, UserCommand, UserId, ValueFingerprint, ValueHash,
    ValueSource, ValueUse, VaultCommand,
};
use tollbook_state::{ApprovalFailure, CommandResult};

use crate::world::{DIGEST, GRANT, HOUR, START, World, allow, call, intent};

pub(crate) const KEY: HolderKey =
    HolderKey { id: [5; 16], sealed: SealedDayKey { generation: 1, bytes: [6; 32] } };
const HASH: ValueHash = ValueHash([7; 16]);
const FINGERPRINT: ValueFingerprint = ValueFingerprint { word: 100, bits: 0b101 };

pub(crate) fn values(holder: SetHolder) -> SealedValues {
    SealedValues {
        holder,
        key: KEY.id,
        set: "own".into(),
        kind: "id".into(),
        until: Some(Micros(START + HOUR)),
        max: 9,
        values: vec![(HASH, vec![1, 2])],
    }
}

fn add(holder: SetHolder) -> Command {
    KnownCommand::Add {
        actor: "admin".into(),
        source: ValueSource::Administrator,
        values: values(holder),
    }
    .into()
}

fn remove(holder: SetHolder) -> Command {
    KnownCommand::Remove {
        actor: "admin".into(),
        holder,
        set: "own".into(),
        values: vec![HASH],
        fingerprints: vec![FINGERPRINT],
    }
    .into()
}

fn learn(holder: SetHolder, policy: PolicyDigest) -> Command {
    KnownCommand::Learn {
        grant: GRANT,
        call: call(1),
        policy,
        values: values(holder),
        fingerprints: vec![FINGERPRINT],
    }
    .into()
}

/// A call that supplies the value, and relies on it being in the set of `holder`, if any.
fn using(id: u8, holder: Option<SetHolder>) -> Command {
    let used = ValueUse {
        known: Vec::from_iter(holder.map(|holder| (holder, "own".into(), HASH))),
        supplied: Some((KEY.id, vec![FINGERPRINT])),
    };
    Command::IntentWith(
        intent(vec![allow(id, vec![])]).into(),
        vec![IntentField::Values(Box::new(used))],
    )
}

fn asking(id: u8, owner: Option<OwnerProof>) -> Command {
    let controls = AdmissionControls {
        open: [DeferredRule {
            rule: 0,
            indeterminate: false,
            seen: [].into(),
            ask: Some((3600, 1)),
        }]
        .into(),
        exact: Some(ExactCall::Sealed { digest: [1; 32], parts: Vec::new() }),
        ..AdmissionControls::default()
    };
    let options = RuleOptions { rule: 0, owner, wait_seconds: 50, limit: None };
    let fields = vec![IntentField::Controls(vec![controls]), IntentField::Rule(call(id), options)];
    Command::IntentWith(intent(vec![allow(id, vec![])]).into(), fields)
}

fn confirm(request: &str, user: &str, owner: Option<OwnerProof>, holder: SetHolder) -> Command {
    KnownCommand::Decide(CallReview {
        user: user.into(),
        request: request.into(),
        owner,
        remember: vec![values(holder)],
        ..CallReview::default()
    })
    .into()
}

/// The holder is the owner of the grant. The shared sets have a key too.
fn with_keys() -> (World, SetHolder) {
    with_keys_at(KNOWN_VALUES)
}

fn with_keys_at(version: u16) -> (World, SetHolder) {
    let mut world = World::of_version(version);
    let ann = world.state.directory.holder_of(&GRANT).unwrap();
    world.run([ann, SetHolder::Shared].map(|it| KnownCommand::KeyPut(it, KEY).into()).into());
    (world, ann)
}

fn is_admitted(result: &CommandResult) -> bool {
    matches!(result, CommandResult::Admitted(_))
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let holder = SetHolder::User(UserId(3));
    vec![
        ("known_key_put", KnownCommand::KeyPut(holder, KEY).into()),
        ("known_add", add(SetHolder::Shared)),
        ("known_remove", remove(SetHolder::Grant(GRANT))),
        ("known_learn", learn(holder, DIGEST)),
        ("known_decide", confirm("abcdef", "ann", Some(OwnerProof::Fresh), holder)),
        (
            "known_supplied_reset",
            KnownCommand::SuppliedReset { actor: "admin".into(), holder }.into(),
        ),
        ("known_supplied_restore", KnownCommand::SuppliedRestore(holder, vec![FINGERPRINT]).into()),
        ("intent_values", using(1, Some(holder))),
        ("intent_rule_options", asking(1, Some(OwnerProof::Session))),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let (mut world, ann) = with_keys();
    world.run(vec![learn(ann, DIGEST), using(1, None), asking(99, Some(OwnerProof::Fresh))]);
    let names =
        ["known_shared_key", "known_key", "known_value", "known_supplied", "request_options"];
    names.into_iter().zip(world.rows.into_iter().filter(|row| b"=A".contains(&row.0[0])))
}

#[test]
fn a_call_is_evaluated_again_if_its_value_was_removed_or_expired_meanwhile() {
    for is_removed in [true, false] {
        let (mut world, ann) = with_keys();
        world.one(add(ann));
        assert!(is_admitted(&world.one(using(1, Some(ann)))));
        assert_eq!(world.one(using(2, Some(SetHolder::Shared))), CommandResult::Stale);
        if is_removed {
            world.one(remove(ann));
        } else {
            world.wait(HOUR);
        }
        assert_eq!(world.one(using(3, Some(ann))), CommandResult::Stale);
        assert_eq!(world.state.known.sets_of(ann).count(), 0);
    }
}

#[test]
fn a_result_adds_only_to_its_user_under_the_active_policy_and_never_a_supplied_value() {
    let (mut world, ann) = with_keys();
    let stale = vec![learn(SetHolder::Shared, DIGEST), learn(ann, PolicyDigest([9; 32]))];
    assert_eq!(world.run(stale), [CommandResult::Stale, CommandResult::Stale]);
    world.run(vec![using(1, None), learn(ann, DIGEST)]);
    assert_eq!(world.state.known.sets_of(ann).count(), 0);
    let reset = KnownCommand::SuppliedReset { actor: "admin".into(), holder: ann };
    world.run(vec![reset.into(), learn(ann, DIGEST)]);
    assert_eq!(world.last()["action"], "set_add");
    assert!(is_admitted(&world.one(using(2, Some(ann)))));
}

#[test]
fn only_the_owner_confirms_and_only_with_the_proof_that_the_rule_asks_for() {
    let [session, fresh] = [OwnerProof::Session, OwnerProof::Fresh].map(Some);
    for (needed, user, proof, failure) in [
        (fresh, "ann", fresh, None),
        (session, "ann", session, None),
        (fresh, "ann", session, Some(ApprovalFailure::NotFresh)),
        (fresh, "ben", fresh, Some(ApprovalFailure::NoRole)),
        (session, "ann", None, Some(ApprovalFailure::NoRole)),
        (None, "ann", fresh, Some(ApprovalFailure::Owner)),
    ] {
        let (mut world, ann) = with_keys();
        world.one(asking(1, needed));
        let request = world.state.requests.iter().next().unwrap().id.clone();
        world.one(confirm(&request, user, proof, SetHolder::Shared));
        let result = world.one(confirm(&request, user, proof, ann));
        if let Some(failure) = failure {
            assert_eq!(result, CommandResult::NotDecided(failure));
        }
        assert_eq!(world.state.known.sets_of(SetHolder::Shared).count(), 0);
        assert_eq!(is_admitted(&world.one(asking(2, needed))), failure.is_none());
        assert_eq!(is_admitted(&world.one(using(3, Some(ann)))), failure.is_none());
    }
}

#[test]
fn removing_a_user_deletes_their_values_and_erasing_deletes_their_key() {
    let (mut world, ann) = with_keys();
    let SetHolder::User(user) = ann else { panic!("the grant has an owner") };
    let rows = |world: &World| world.rows.keys().filter(|key| key[0] == b'=').count();
    world.run(vec![add(ann), using(1, None)]);
    assert_eq!(rows(&world), 4);
    world.one(Command::Vault(VaultCommand::OwnerRemove {
        actor: "admin".into(),
        owner: "ann".into(),
    }));
    assert_eq!((rows(&world), world.one(add(ann))), (3, CommandResult::NotFound));
    world.one(UserCommand::Erase { actor: "admin".into(), user, from: 0, to: 0 }.into());
    assert_eq!(rows(&world), 1);
}

#[test]
fn after_an_erasure_results_add_no_values_until_a_reset() {
    let (mut world, ann) = with_keys_at(RELEASE_1_1);
    let SetHolder::User(user) = ann else { panic!("the grant has an owner") };
    world.run(vec![using(1, None)]);
    world.one(UserCommand::Erase { actor: "admin".into(), user, from: 0, to: 0 }.into());
    assert!(world.state.known.holder_key(ann).is_none());
    world.run(vec![KnownCommand::KeyPut(ann, KEY).into(), learn(ann, DIGEST)]);
    assert_eq!(
        (world.state.known.sets_of(ann).count(), world.state.known.supplied_percent(ann)),
        (0, 100)
    );
    let reset = KnownCommand::SuppliedReset { actor: "admin".into(), holder: ann };
    world.run(vec![reset.into(), learn(ann, DIGEST)]);
    assert_eq!(world.last()["action"], "set_add");
}
