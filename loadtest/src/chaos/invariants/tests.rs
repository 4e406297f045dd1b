use super::*;
use crate::chaos::audit_log::Intent;

/// Two calls of `g`, both charged, sent and answered; then `g` was revoked.
fn sound() -> Run {
    let intent = |index| Intent {
        index,
        label: "g".to_owned(),
        allowed: true,
        at_us: index * 10,
        outcome: Some(("ok".to_owned(), false)),
    };
    let made = |number| RecordedClientCall {
        number,
        label: "g".to_owned(),
        from_us: number * 10 - 5,
        answer: CallAnswer::Done,
    };
    let seen = |number| ReceivedCall { number, at_us: number * 10 + 1 };
    let audit_log = AuditRecords {
        intents: HashMap::from([(1, intent(1)), (2, intent(2))]),
        revoked: HashMap::from([("g".to_owned(), 3)]),
        twice: Vec::new(),
    };
    let pages = RawRecords::from([(0, b"a".to_vec()), (1, b"b".to_vec())]);
    let notes = BTreeMap::from([(2, "root".to_owned())]);
    let both = ["node-1", "node-2"];
    Run {
        made: vec![made(1), made(2)],
        seen: vec![seen(1), seen(2)],
        ahead_us: 0,
        revoked: BTreeMap::from([("g".to_owned(), 30)]),
        audit_log,
        pages: both.map(|name| (name.to_owned(), pages.clone())).into(),
        notes: both.map(|name| (name.to_owned(), notes.clone())).into(),
    }
}

/// The number of violations of each invariant, in the order below.
fn breaches(run: &Run) -> [usize; 8] {
    [
        no_more_than_the_limit(run, "g", 2),
        all_of_the_limit(run, "g", 2),
        an_intent_before_each_call(run),
        nothing_twice(run),
        no_call_after_a_revoke(run),
        every_answer_is_on_record(run),
        the_same_records(run),
        the_same_roots(run),
    ]
    .map(|lines| lines.len())
}

#[test]
fn a_correct_run_violates_no_invariant() {
    assert_eq!(breaches(&sound()), [0; 8]);
}

#[test]
fn one_call_over_the_limit_is_seen() {
    let run = sound();
    assert_eq!(no_more_than_the_limit(&run, "g", 1).len(), 1);
    assert_eq!(all_of_the_limit(&run, "g", 3).len(), 1);
}

#[test]
fn a_refunded_call_is_not_counted_as_charged() {
    let mut run = sound();
    run.audit_log.intents.get_mut(&2).unwrap().outcome = Some(("not_sent".to_owned(), true));
    assert_eq!(breaches(&run), [0, 1, 0, 0, 0, 1, 0, 0]);
}

#[test]
fn a_call_without_intent_or_before_it_is_seen() {
    let mut run = sound();
    run.audit_log.intents.remove(&1);
    assert_eq!(breaches(&run), [0, 1, 1, 0, 0, 1, 0, 0]);
    let mut run = sound();
    run.audit_log.intents.get_mut(&1).unwrap().at_us = 12;
    assert_eq!(breaches(&run), [0, 0, 1, 0, 0, 0, 0, 0]);
    let mut run = sound();
    run.audit_log.intents.get_mut(&1).unwrap().allowed = false;
    assert_eq!(breaches(&run), [0, 1, 1, 0, 0, 0, 0, 0]);
}

#[test]
fn a_call_that_arrives_or_is_admitted_twice_is_seen() {
    let mut run = sound();
    run.seen.push(run.seen[0]);
    run.audit_log.twice.push(2);
    assert_eq!(breaches(&run), [1, 0, 0, 2, 0, 0, 0, 0]);
}

#[test]
fn a_call_after_its_revocation_is_seen() {
    let mut run = sound();
    run.audit_log.intents.get_mut(&2).unwrap().index = 4;
    assert_eq!(breaches(&run), [0, 0, 0, 0, 1, 0, 0, 0]);
    let mut run = sound();
    run.revoked.insert("g".to_owned(), 10);
    assert_eq!(breaches(&run), [0, 0, 0, 0, 1, 0, 0, 0]);
    let mut run = sound();
    run.audit_log.revoked.clear();
    assert_eq!(breaches(&run), [0, 0, 0, 0, 1, 0, 0, 0]);
}

#[test]
fn a_response_missing_from_the_audit_log_is_detected() {
    let mut run = sound();
    run.audit_log.intents.get_mut(&1).unwrap().outcome = None;
    run.made[1].answer = CallAnswer::Denied;
    assert_eq!(breaches(&run), [0, 0, 0, 0, 0, 2, 0, 0]);
    let mut run = sound();
    run.seen.pop();
    assert_eq!(breaches(&run), [0, 0, 0, 0, 0, 1, 0, 0]);
}

#[test]
fn diverging_audit_logs_are_detected() {
    let mut run = sound();
    run.pages[1].1.insert(1, b"c".to_vec());
    run.notes[0].1.insert(2, "other".to_owned());
    assert_eq!(breaches(&run), [0, 0, 0, 0, 0, 0, 1, 1]);
    // A log that is merely longer is not a violation.
    let mut run = sound();
    run.pages[1].1.insert(2, b"c".to_vec());
    run.notes[0].1.insert(3, "longer".to_owned());
    assert_eq!(breaches(&run), [0; 8]);
}
