//! Golden logs, byte for byte. Later versions must still verify them, and
//! `tests/interop/compare_verifiers.py` gives them to both verifiers.

use std::fs;
use std::io::Write;
use std::path::Path;

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::note::Note;
use tollbook_audit::report::VerificationResult;
use tollbook_audit::trust::{cluster_text, single_signer_text};

use crate::audit_log::{AuditLog, call_id, key, outcome_of, trust};
use crate::trust::{cluster, noted};

const WRITE: &str = "TOLLBOOK_WRITE_GOLDEN";

/// Asserts that the log's files and its trust file equal the golden files under this name.
fn assert_golden(name: &str, audit_log: &AuditLog, trust: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/audit/golden").join(name);
    let mut files = vec![("trust.policy".to_owned(), trust.as_bytes().to_vec())];
    let log = audit_log.files().into_iter();
    files.extend(log.map(|(name, bytes)| (format!("log/{name}"), bytes)));
    for (name, bytes) in files {
        let path = folder.join(name);
        if std::env::var_os(WRITE).is_some() {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::File::create(&path).unwrap().write_all(&bytes).unwrap();
        }
        let stored = fs::read(&path)
            .unwrap_or_else(|error| panic!("{}: {error}; set {WRITE}=1", path.display()));
        assert!(stored == bytes, "{} changed", path.display());
    }
    let report = dir::verify(&folder, &VerifyOptions::default());
    assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
    assert_eq!(report.records, audit_log.head.size());
}

#[test]
fn a_log_of_one_signer_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(2);
    // These records follow the last checkpoint.
    audit_log.denied(&call_id(90));
    audit_log.intent(&call_id(91));
    audit_log.clamped();
    assert_golden("single", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_of_a_cluster_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.started();
    audit_log.checkpoint();
    for bytes in audit_log.notes.values_mut() {
        let note = Note::parse(bytes).unwrap();
        *bytes = noted(&[1, 3], &trust().open(&note).unwrap()).into_bytes();
    }
    let text = cluster_text(&[key().verifier()], &cluster(1..=3), 2).unwrap();
    assert_golden("cluster", &audit_log, &text);
}

#[test]
fn a_log_with_tool_control_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.controlled();
    assert_golden("tools", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_readable_changes_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.described();
    assert_golden("changes", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_the_inputs_of_a_decision_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.call_with_inputs();
    assert_golden("inputs", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_hook_calls_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.hook_calls();
    assert_golden("hooks", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_marks_and_checks_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.checked_call();
    assert_golden("marks-and-checks", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_guardrails_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.guarded_call();
    assert_golden("guardrails", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_a_prompted_call_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.prompted_call();
    assert_golden("prompt", &audit_log, &single_signer_text(&key().verifier()));
}

#[test]
fn a_log_with_connections_and_versions_has_its_golden_bytes() {
    let mut audit_log = AuditLog::of_all_kinds(1);
    audit_log.sandboxed();
    assert_golden("sandbox", &audit_log, &single_signer_text(&key().verifier()));
}
