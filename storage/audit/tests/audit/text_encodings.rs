//! Auditors' files, as editors and mail clients save them.

use std::fs;

use tollbook_audit::commitment::Openings;
use tollbook_audit::dir::{self, CheckedProof, RecordToProve, VerifyOptions};
use tollbook_audit::disclosure::Disclosure;
use tollbook_audit::report::{Report, VerificationResult};

use crate::audit_log::{AuditLog, outcome_of};
use crate::disclosures::{DAY_KEY, committed};
use crate::files::Folder;
use crate::log_copies;

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Ways to save the same text as different bytes.
const WAYS: [fn(&str) -> Vec<u8>; 10] = [
    |text| text.replace('\n', "\r\n").into(),
    |text| text.replace('\n', "\r\r\n").into(),
    |text| text.replace('\n', "\r").into(),
    |text| format!("\u{feff}{text}").into(),
    |text| utf16(&format!("\u{feff}{}", text.replace('\n', "\r\n")), u16::to_le_bytes),
    |text| utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
    |text| text.trim_end().into(),
    |text| format!("\n{text}\n\n").into(),
    |text| text.replace('\n', " \t\n  ").into(),
    |text| text.replace(' ', "\u{a0}").into(),
];

/// Saves these files of a folder again.
fn save(folder: &Folder, names: &[&str], way: fn(&str) -> Vec<u8>) {
    for name in names {
        folder.put(name, &way(&fs::read_to_string(folder.root.join(name)).unwrap()));
    }
}

fn verify(folder: &Folder) -> Report {
    let options =
        VerifyOptions { known: Some(folder.root.join("kept")), ..VerifyOptions::default() };
    log_copies::copy(&folder.root, log_copies::next_place());
    dir::verify(&folder.root, &options)
}

#[test]
fn a_log_verifies_however_its_texts_were_saved_and_a_changed_one_does_not() {
    let audit_log = AuditLog::sample();
    let (size, oldest) = audit_log.notes.first_key_value().unwrap();
    let own = format!("log/checkpoints/{size}.note");
    for (at, way) in WAYS.into_iter().enumerate() {
        let folder = Folder::of("saved log", &audit_log);
        folder.put("kept", oldest);
        save(&folder, &["trust.policy", "kept", "log/checkpoint", &own], way);
        let report = verify(&folder);
        assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{at}: {report}");
        let changed = String::from_utf8_lossy(oldest).replacen(&format!("\n{size}\n"), "\n7\n", 1);
        folder.put("log/checkpoint", &way(&changed));
        assert_eq!(outcome_of(&verify(&folder)), (VerificationResult::Tampered, "note"), "{at}");
    }
}

#[test]
fn proofs_and_disclosures_hold_however_they_were_saved() {
    let (audit_log, call) = committed();
    for (at, way) in WAYS.into_iter().enumerate() {
        let folder = Folder::of("saved proofs", &audit_log);
        let path = |name: &str| folder.root.join(name);
        let proof = dir::prove(&folder.root, &RecordToProve::Call(call.clone())).unwrap();
        folder.put("proof", proof.to_string().as_bytes());
        let opening = Openings::new(&DAY_KEY, &call).of("args.amount");
        let disclosure = Disclosure { path: "args.amount".to_owned(), opening, proof };
        folder.put("disclosure", disclosure.to_string().as_bytes());
        folder.put("kept", audit_log.notes.first_key_value().unwrap().1);
        save(&folder, &["trust.policy", "proof", "disclosure", "kept"], way);
        let growth = dir::prove_consistency(&folder.root, Some(&path("kept"))).unwrap();
        folder.put("growth", &way(&growth.to_string()));

        let trust = path("trust.policy");
        let proved = dir::check_proof(&path("proof"), &trust, None);
        assert!(matches!(proved, Ok(CheckedProof::Record { index: 1, .. })), "{at}: {proved:?}");
        let grown = dir::check_proof(&path("growth"), &trust, Some(&path("kept")));
        assert!(matches!(grown, Ok(CheckedProof::Growth { .. })), "{at}: {grown:?}");
        let check = |value| dir::check_disclosure(&path("disclosure"), &trust, &way(value));
        assert!(check("250\n").is_ok(), "{at}: {:?}", check("250\n"));
        assert!(check("251\n").unwrap_err().is_decision(), "{at}");
    }
}

#[test]
fn a_witness_reads_its_files_however_they_were_saved() {
    let audit_log = AuditLog::sample();
    for (at, way) in WAYS.into_iter().enumerate() {
        let folder = Folder::of("saved witness", &audit_log);
        let path = |name: &str| folder.root.join(name);
        let witness = dir::create_witness_key(&path("key"), "auditor.example").unwrap();
        let trust = fs::read_to_string(path("trust.policy")).unwrap();
        folder.put("both", format!("{trust}witness w {witness}\n").as_bytes());
        folder.put("own", audit_log.notes.first_key_value().unwrap().1);
        let request = dir::prove_consistency(&folder.root, Some(&path("own"))).unwrap();
        folder.put("request", request.to_string().as_bytes());
        save(&folder, &["key", "trust.policy", "both", "own", "request"], way);
        let request = dir::read_request(&path("request")).unwrap();
        let signed = dir::cosign(&request, &path("trust.policy"), &path("own"), &path("key"));
        folder.put("signed", &way(&signed.unwrap()));
        let signed = dir::read_cosigned(&path("signed")).unwrap();
        let attached = dir::attach(&folder.root, &signed, &path("both"));
        assert_eq!(attached.ok(), Some(audit_log.head.size()), "{at}");
    }
}

#[test]
fn lines_wrapped_by_a_mail_client_are_not_tampering() {
    let audit_log = AuditLog::sample();
    let folder = Folder::of("saved wrapped", &audit_log);
    let path = |name: &str| folder.root.join(name);
    let note = String::from_utf8_lossy(audit_log.notes.first_key_value().unwrap().1);
    folder.put("whole", note.as_bytes());
    let growth = dir::prove_consistency(&folder.root, Some(&path("whole"))).unwrap();
    folder.put("growth", growth.to_string().as_bytes());
    let (start, end) = note.rsplit_once(' ').unwrap();
    folder.put("kept", format!("{start}\n{end}").as_bytes());
    let report = verify(&folder);
    assert_eq!(outcome_of(&report), (VerificationResult::Unreadable, "note"));
    assert!(report.to_string().contains("mail program"), "{report}");
    let error = dir::check_proof(&path("growth"), &path("trust.policy"), Some(&path("kept")));
    let error = error.unwrap_err();
    assert!(!error.is_decision() && error.to_string().contains("mail program"), "{error}");
}

#[test]
fn a_checkpoint_in_another_encoding_is_unreadable_and_not_tampering() {
    let audit_log = AuditLog::sample();
    let note = String::from_utf8_lossy(audit_log.notes.first_key_value().unwrap().1);
    let windows_1252 = note.chars().map(|c| u8::try_from(c).unwrap_or(0x97)).collect();
    for saved in [windows_1252, utf16(&note, u16::to_le_bytes), note.replace('—', "?").into()] {
        let folder = Folder::of("saved encoding", &audit_log);
        folder.put("kept", &saved);
        let report = verify(&folder);
        assert_eq!(outcome_of(&report), (VerificationResult::Unreadable, "note"));
        assert!(report.to_string().contains("its encoding"), "{report}");
    }
}
