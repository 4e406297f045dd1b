//! Disclosure of committed values, and cosigning by witnesses.

use std::fs;

use tollbook_audit::Record;
use tollbook_audit::commitment::{ARGUMENTS, Openings, REPLY, commit};
use tollbook_audit::dir::{self, RecordToProve, WitnessError};
use tollbook_audit::disclosure::{Disclosure, DisclosureError};
use tollbook_audit::hex;
use tollbook_audit::note::{NodeKey, Note, VerifierKey};
use tollbook_audit::record::{IntentRecord, OutcomeRecord, RecordedDecision};
use tollbook_audit::trust::Trust;

use crate::audit_log::{AuditLog, call_id, intent, key, trust};
use crate::files::Folder;

pub(crate) const DAY_KEY: [u8; 32] = [5; 32];

/// A log with one call that has commitments to its amount and its response.
pub(crate) fn committed() -> (AuditLog, String) {
    let mut audit_log = AuditLog::new();
    let call = call_id(1);
    let to = |path, value: &str| {
        hex(&commit(&Openings::new(&DAY_KEY, &call).of(path), value.as_bytes()))
    };
    let (all, amount) = (to(ARGUMENTS, r#"{"amount":250}"#), to("args.amount", "250"));
    let commitments: &[(&str, &str)] = &[("args", &all), ("args.amount", &amount)];
    let asked = IntentRecord { commitments, ..intent(1, RecordedDecision::Allow) };
    audit_log.entry(&[(Some(&call), Record::Intent(asked))]);
    let reply = to(REPLY, r#"{"ok":true}"#);
    let ended = OutcomeRecord {
        inspection: Default::default(),
        checks: Default::default(),
        payload: None,
        gs: 2,
        grant: "Gr4nt0000001",
        status: "ok",
        cause: None,
        bytes: 11,
        duration_us: 900,
        refunds: &[],
        late: false,
        result_commitment: Some(&reply),
        credentials: &[],
    };
    audit_log.entry(&[(Some(&call), Record::Outcome(ended))]);
    audit_log.checkpoint();
    (audit_log, call)
}

#[test]
fn commitments_match_the_format_specification() {
    let call = "01890a5d-ac96-774b-bcce-b302099a8057";
    let opened = Openings::new(&DAY_KEY, call).of("args.amount");
    let salt = blake3::keyed_hash(&DAY_KEY, call.as_bytes());
    let material = [salt.as_bytes(), &b"args.amount"[..]].concat();
    let context = "tollbook 2026 commitment opening v1";
    assert_eq!(opened, blake3::derive_key(context, &material));
    assert_eq!(commit(&opened, b"250"), *blake3::keyed_hash(&opened, b"250").as_bytes());
}

#[test]
fn a_disclosure_confirms_only_its_own_value() {
    let (audit_log, call) = committed();
    let folder = Folder::of("disclosed", &audit_log);
    let disclosed = |path: &str, wanted: RecordToProve| Disclosure {
        path: path.to_owned(),
        opening: Openings::new(&DAY_KEY, &call).of(path),
        proof: dir::prove(&folder.root, &wanted).unwrap(),
    };
    let intent = || RecordToProve::Call(call.clone());
    let amount = disclosed("args.amount", intent());
    let text = amount.to_string();
    assert_eq!(Disclosure::parse(&text).as_ref(), Ok(&amount));
    assert!(amount.check(b"250", &trust()).is_ok());
    for other in [&b"251"[..], b"250 ", b"", b"\"250\""] {
        assert_eq!(amount.check(other, &trust()), Err(DisclosureError::Other));
    }
    let all = disclosed("args", intent());
    assert!(all.check(br#"{"amount":250}"#, &trust()).is_ok());
    let reply = disclosed("reply", RecordToProve::Reply(call.clone()));
    assert!(reply.check(br#"{"ok":true}"#, &trust()).is_ok());
    let absent = disclosed("args.order", intent());
    assert_eq!(absent.check(b"1", &trust()), Err(DisclosureError::None));
    // The key of one commitment does not work for another.
    let moved = Disclosure { opening: amount.opening, ..all };
    let moved = moved.check(br#"{"amount":250}"#, &trust());
    assert_eq!(moved, Err(DisclosureError::Other));
    for at in 0..text.len() {
        let mut spoilt = text.clone().into_bytes();
        spoilt[at] ^= 1;
        let spoilt = String::from_utf8(spoilt).unwrap();
        let checked = Disclosure::parse(&spoilt).and_then(|found| found.check(b"250", &trust()));
        assert!(checked.is_err(), "byte {at}: {spoilt}");
    }
}

/// A trust file that asks for this witness.
fn with_witness(witness: &VerifierKey) -> String {
    let log = key().verifier();
    format!("log {log}\nwitness w {witness}\nquorum w\n")
}

#[test]
fn a_witness_cosigns_consistent_checkpoints_and_saves_evidence_of_forks() {
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    let folder = Folder::of("witnessed", &audit_log);
    let at = |name: &str| folder.root.join(name);
    let (key, kept, policy) = (at("witness.key"), at("kept"), at("trust.policy"));
    let witness = dir::create_witness_key(&key, "witness.example/w").unwrap();
    assert!(dir::create_witness_key(&key, "witness.example/w").is_err(), "never over a key");
    let ask = |known: bool| {
        let known = known.then_some(kept.as_path());
        let request = dir::prove_consistency(&folder.root, known).unwrap();
        dir::cosign(&request.to_string(), &policy, &kept, &key)
    };
    let first = ask(false).unwrap();
    let counts = |note: &str| {
        let note = Note::parse(note.as_bytes()).unwrap();
        let trust = Trust::parse(with_witness(&witness).as_bytes());
        trust.unwrap().is_quorate(&note).unwrap()
    };
    assert!(counts(&first));
    assert_eq!(fs::read_to_string(&kept).unwrap(), first);
    assert!(matches!(ask(false), Err(WitnessError::Behind { kept: 8 })));

    audit_log.call(2);
    let checkpoint = audit_log.checkpoint();
    folder.write(&audit_log);
    let second = ask(true).unwrap();
    folder.put("with.policy", with_witness(&witness).as_bytes());
    let attach = |note: &str| dir::attach(&folder.root, note, &at("with.policy"));
    // An invalid signature is dropped, and does not block a valid one.
    let line = |note: &str| note.rsplit_once("— ").unwrap().1.to_owned();
    let false_line = second.replace(&line(&second), &line(&first));
    assert!(attach(&false_line).is_err());
    attach(&second).unwrap();
    // A witness that is asked again signs with another timestamp.
    let own = fs::read_to_string(&key).unwrap();
    let own = NodeKey::parse(own.trim_end()).unwrap();
    attach(&(second.clone() + &own.cosign(&checkpoint, 1))).unwrap();
    let newest = dir::prove_consistency(&folder.root, None).unwrap().note;
    assert!(counts(&newest), "it stands beside the log's own signature");
    assert_eq!(
        dir::verify(&folder.root, &dir::VerifyOptions::default())
            .exit_code(tollbook_audit::report::Strictness::Strict),
        0
    );

    // A fork: another log with the same origin and key.
    let mut other = AuditLog::new();
    (3..6).for_each(|call| other.call(call));
    other.checkpoint();
    let fork = Folder::of("forked", &other);
    let mut request = dir::prove_consistency(&fork.root, None).unwrap();
    request.old = audit_log.head.size();
    let forked = dir::cosign(&request.to_string(), &policy, &kept, &key);
    let Err(WitnessError::Forked { evidence, kept: None }) = forked else {
        panic!("{forked:?}");
    };
    let (_, theirs) = other.notes.last_key_value().unwrap();
    assert_eq!(&fs::read(evidence).unwrap(), theirs);
    assert_eq!(fs::read_to_string(&kept).unwrap(), second);

    // Even with nearly the maximum of unknown signatures, the saved checkpoint stays readable.
    let mut request = dir::prove_consistency(&folder.root, Some(&kept)).unwrap();
    let strangers = (0..60).map(|at| format!("— stranger{at} AAAAAAAA\n"));
    request.note.extend(strangers);
    dir::cosign(&request.to_string(), &policy, &kept, &key).unwrap();
    assert!(counts(&fs::read_to_string(&kept).unwrap()));
}

/// Of two concurrent requests for different histories of one size, exactly one is cosigned.
#[test]
fn concurrent_requests_get_only_one_history_cosigned() {
    let folder = Folder::new("raced");
    let at = |name: &str| folder.root.join(name);
    dir::create_witness_key(&at("witness.key"), "witness.example/w").unwrap();
    for call in [1, 2] {
        let mut audit_log = AuditLog::new();
        audit_log.call(call);
        audit_log.checkpoint();
        let side = Folder::of(&format!("raced-{call}"), &audit_log);
        let request = dir::prove_consistency(&side.root, None).unwrap();
        folder.put(&format!("request-{call}"), request.to_string().as_bytes());
    }
    for round in 0..20 {
        let kept = at(&format!("kept-{round}"));
        let ask = |call: u32| {
            let request = at(&format!("request-{call}"));
            let request = dir::read_request(&request).unwrap();
            dir::cosign(&request, &at("trust.policy"), &kept, &at("witness.key"))
        };
        let signed = std::thread::scope(|scope| {
            let other = scope.spawn(|| ask(2).is_ok());
            u32::from(ask(1).is_ok()) + u32::from(other.join().unwrap())
        });
        assert_eq!(signed, 1);
    }
}
