//! Marks and the decisions of external checks at admission, and their stored bytes.

use tollbook_state::command::{
    AdmissionControls, CheckAnswer, CheckCommand, CheckDecision, CheckReport, CheckSettings,
    Command, DeferredRule, Handle, HolderKey, IntentField, IntentFrom, KnownCommand, LeftMarks,
    Mark, MarkUse, Micros, OutcomeField, RELEASE_1_1, RuleFacts, SealedDayKey, SetHolder, Status,
    TestedMarks, ValueHash,
};
use tollbook_state::{CommandResult, ElementResult, limits};

use crate::world::{GRANT, HOUR, World, allow, call, ended, intent, outcome};

pub(crate) const KEY: HolderKey =
    HolderKey { id: [1; 16], sealed: SealedDayKey { generation: 1, bytes: [2; 32] } };

fn with_key() -> World {
    let mut world = World::of_version(RELEASE_1_1);
    world.one(KnownCommand::KeyPut(SetHolder::Marks, KEY).into());
    world
}

/// A call that leaves these marks for an hour, and is denied if one exists.
pub(crate) fn marking(payments: &[u8]) -> RuleFacts {
    let hashes = Vec::from_iter(payments.iter().map(|byte| ValueHash([*byte; 16])));
    let left = vec![LeftMarks { rule: 0, seconds: 3600, hashes: hashes.clone() }];
    let tested = vec![TestedMarks { rule: 0, is_own: false, hashes }];
    RuleFacts { marks: Some(MarkUse { key: KEY.id, left, tested }), ..RuleFacts::default() }
}

fn checked(revision: u64, answer: CheckAnswer, is_record_only: bool) -> RuleFacts {
    let verdict = CheckDecision {
        check: "pdp".into(),
        revision,
        answer,
        is_record_only,
        ..CheckDecision::default()
    };
    RuleFacts { marks: None, checks: CheckReport { decisions: vec![verdict], reason: None } }
}

fn calls_resuming(all: &[(u8, RuleFacts)], resumes: Option<Handle>) -> Command {
    let rule =
        DeferredRule { rule: 0, indeterminate: false, seen: [].into_iter().collect(), ask: None };
    let controls = AdmissionControls { open: [rule].into(), ..AdmissionControls::default() };
    let facts = all.iter().map(|(id, facts)| IntentField::Facts(call(*id), facts.clone().into()));
    let fields = facts.chain([IntentField::Controls(vec![controls; all.len()])]).collect();
    let asked = intent(all.iter().map(|(id, _)| allow(*id, Vec::new())).collect()).into();
    Command::IntentWith(IntentFrom { resumes, ..asked }, fields)
}

pub(crate) fn calls(all: &[(u8, RuleFacts)]) -> Command {
    calls_resuming(all, None)
}

fn is_admitted(world: &mut World, id: u8, facts: RuleFacts) -> bool {
    matches!(world.one(calls(&[(id, facts)])), CommandResult::Admitted(_))
}

pub(crate) fn check_put(is_record_only: bool, expected: u64) -> Command {
    let settings = CheckSettings {
        url: "https://pdp.example/".into(),
        credential: Some("c".into()),
        ca: None,
        networks: vec!["10.0.0.0/8".into()],
        timeout_ms: 2000,
        max_bytes: 1024,
        is_record_only,
    };
    CheckCommand::Put { actor: "admin".into(), name: "pdp".into(), settings, expected }.into()
}

fn restore(holder: SetHolder, numbers: impl Iterator<Item = usize>) -> Command {
    let mark = |number: usize| Mark {
        call: call(200),
        hash: ValueHash((number as u128).to_be_bytes()),
        holder,
        until: Micros(4_000_000_000_000_000),
    };
    Command::MarksRestore { actor: "restore".into(), marks: numbers.map(mark).collect() }
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let checks = checked(7, CheckAnswer::Deny, true).checks;
    let decisions = vec![OutcomeField::Checks(Box::new(checks.clone()))];
    vec![
        ("check_put", check_put(false, 0)),
        ("check_remove", CheckCommand::Remove { actor: "admin".into(), name: "pdp".into() }.into()),
        ("marks_restore", restore(SetHolder::Grant(GRANT), 0..1)),
        ("intent_with_facts", calls(&[(1, RuleFacts { checks, ..marking(&[1]) })])),
        ("outcome_with_checks", Command::OutcomeWith(ended(call(1), Status::Ok), decisions)),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let mut world = World::of_version(RELEASE_1_1);
    world.run(vec![check_put(false, 0), restore(SetHolder::Grant(GRANT), 0..1)]);
    ["mark", "check"]
        .into_iter()
        .zip(world.rows.into_iter().filter(|(key, _)| matches!(key.first(), Some(b'*' | b'?'))))
}

#[test]
fn a_mark_stays_until_it_expires_unless_its_call_provably_did_not_run() {
    for (status, never_reached, stays) in [
        (Status::Ok, false, true),
        (Status::ToolError, false, true),
        (Status::Unknown, false, true),
        (Status::Timeout, true, true),
        (Status::UpstreamDown, false, true),
        (Status::UpstreamDown, true, false),
        (Status::NotSent, true, false),
        (Status::RpcError, true, false),
    ] {
        let mut world = with_key();
        assert!(
            is_admitted(&mut world, 1, marking(&[1])) && !is_admitted(&mut world, 2, marking(&[1]))
        );
        world.one(outcome(call(1), status, never_reached));
        assert_eq!(is_admitted(&mut world, 3, marking(&[1])), !stays, "{status:?}");
        world.wait(HOUR);
        assert!(is_admitted(&mut world, 4, marking(&[1])));
        assert_eq!(world.state.marks.iter().count(), 1);
    }
}

#[test]
fn a_repeat_within_a_call_or_a_batch_counts_and_a_denied_batch_leaves_nothing() {
    let mut world = with_key();
    assert!(!is_admitted(&mut world, 1, marking(&[1, 2, 1])));
    let result = world.one(calls(&[(2, marking(&[1])), (3, marking(&[1]))]));
    assert!(
        matches!(&result, CommandResult::Denied(all) if all[0] == ElementResult::NotRun(call(2)))
    );
    assert_eq!(world.state.marks.iter().count(), 0);
}

#[test]
fn the_rounds_of_one_call_do_not_repeat_each_other() {
    let (mut world, handle) = (with_key(), Handle([7; 16]));
    for id in 1..=3 {
        let result = world.one(calls_resuming(&[(id, marking(&[1]))], Some(handle)));
        assert!(matches!(result, CommandResult::Admitted(_)), "{id}: {result:?}");
        let asks = Vec::from_iter((id < 3).then_some(OutcomeField::Asks(handle)));
        world.one(Command::OutcomeWith(ended(call(id), Status::Ok), asks));
    }
    let again = world.one(calls_resuming(&[(4, marking(&[1]))], Some(handle)));
    assert!(matches!(again, CommandResult::Denied(_)), "{again:?}");
}

#[test]
fn a_user_without_room_for_marks_is_denied() {
    let mut world = with_key();
    let holder = world.state.directory.holder_of(&GRANT).unwrap();
    let from =
        |first| restore(holder, first..limits::MARKS_PER_USER.min(first + limits::MARKS_PUT));
    let commands = Vec::from_iter((1..limits::MARKS_PER_USER).step_by(limits::MARKS_PUT).map(from));
    for batch in commands.chunks(34) {
        world.run(batch.to_vec());
    }

    assert!(!is_admitted(&mut world, 1, marking(&[1, 2])));
    assert_eq!(world.last()["reason"], "marks_full");
    assert!(is_admitted(&mut world, 2, marking(&[1])));
}

#[test]
fn no_call_is_admitted_without_a_current_decision() {
    let mut world = World::newest();
    let CommandResult::Put { revision, .. } = world.one(check_put(false, 0)) else { panic!() };
    for facts in [
        checked(revision, CheckAnswer::NotAsked, false),
        checked(revision - 1, CheckAnswer::Allow, false),
        checked(revision, CheckAnswer::Deny, true),
        marking(&[1]),
    ] {
        assert_eq!(world.one(calls(&[(1, facts)])), CommandResult::Stale);
    }
    for (id, answer) in [(1, CheckAnswer::Allow), (2, CheckAnswer::Deny), (3, CheckAnswer::Failed)]
    {
        let is_allowed = answer == CheckAnswer::Allow;
        assert_eq!(is_admitted(&mut world, id, checked(revision, answer, false)), is_allowed);
    }
    let CommandResult::Put { revision, .. } = world.one(check_put(true, revision)) else {
        panic!()
    };
    assert!(is_admitted(&mut world, 4, checked(revision, CheckAnswer::Deny, true)));
    assert_eq!(world.last()["checks"][0][1], "would_deny");
}
