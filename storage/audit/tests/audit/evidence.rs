//! Reports and exports: their contents, and their handling of hostile text.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, DenyAuth, IntentRecord, PolicyRef, RecordedDecision as Decision, RefusedRecord,
};
use tollbook_audit::report::{Strictness, VerificationResult};
use tollbook_audit::{Record, hex};
use tollbook_report::{Evidence, EvidenceQuery, EvidenceQueryError, ExportError, Format};

use crate::audit_log::{AuditLog, START, call_id, intent, outcome_of};
use crate::files::{Folder, verifier};

const WRITE: &str = "TOLLBOOK_WRITE_GOLDEN";

fn report(folder: &Folder, wanted: &EvidenceQuery) -> Evidence {
    tollbook_report::report(&folder.root, wanted, &VerifyOptions::default())
}

pub(crate) fn written(evidence: &Evidence, format: Format) -> String {
    let mut out = Vec::new();
    evidence.write(format, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

fn of_grant(grant: &str) -> EvidenceQuery {
    EvidenceQuery::new(Some(grant), None, None).unwrap()
}

/// The cells of each line, by RFC 4180.
fn table(csv: &str) -> Vec<Vec<String>> {
    let (mut lines, mut cells, mut cell) = (Vec::new(), Vec::new(), String::new());
    let (mut quoted, mut chars) = (false, csv.chars().peekable());
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted && chars.next_if_eq(&'"').is_some() => cell.push('"'),
            '"' => quoted = !quoted,
            ',' if !quoted => cells.push(std::mem::take(&mut cell)),
            '\r' if !quoted => {
                assert_eq!(chars.next(), Some('\n'));
                cells.push(std::mem::take(&mut cell));
                lines.push(std::mem::take(&mut cells));
            }
            c => cell.push(c),
        }
    }
    assert!(cell.is_empty() && cells.is_empty() && !quoted);
    lines
}

/// The values of a column, of lines that have one.
pub(crate) fn column(csv: &str, name: &str) -> Vec<String> {
    let table = table(csv);
    let at = table[0].iter().position(|cell| cell == name).unwrap();
    let cells = table.iter().skip(1).map(|line| line[at].clone());
    cells.filter(|cell| !cell.is_empty()).collect()
}

fn admin(action: &'static str, target: &'static str) -> Record<'static> {
    Record::Admin(AdminRecord {
        actor: "alice",
        action,
        target,
        name: target,
        revision: 1,
        before: None,
        after: Some("00"),
        fields: &[],
    })
}

/// One of everything that a report shows, over four hours; two calls end in another order.
fn everything() -> AuditLog {
    let mut audit_log = AuditLog::new();
    audit_log.published = true;
    audit_log.entry(&[(None, admin("server_put", "s"))]);
    audit_log.entry(&[(None, admin("grant_put", "Gr4nt0000001"))]);
    audit_log.entry(&[(None, admin("policy_put", "payments"))]);
    audit_log.entry(&[(None, admin("policy_put", "unrelated"))]);
    audit_log.listed();
    for call in 1..4 {
        audit_log.meta.wall_us.0 += 3_600_000_000;
        let id = call_id(call);
        audit_log.gs += 1;
        let of_call = IntentRecord {
            owner: Some("alice"),
            client: "some-agent 1.0",
            argument_keys: &["charge_id", "amount"],
            argument_keys_more: 1,
            policy: Some(PolicyRef { name: "payments", revision: 1, digest: "00" }),
            ..intent(audit_log.gs, Decision::Allow)
        };
        audit_log.entry(&[(Some(&id), Record::Intent(of_call))]);
    }
    audit_log.denied(&call_id(4));
    audit_log.outcome(&call_id(2), "ok", false);
    audit_log.outcome(&call_id(1), "unknown", false);
    audit_log.checkpoint();
    audit_log.outcome(&call_id(1), "ok", true);
    audit_log.gs += 1;
    let refused = RefusedRecord {
        denied: None,
        gs: audit_log.gs,
        grant: "Gr4nt0000001",
        reason: "record_budget",
        count: 12,
    };
    let deny_auth = DenyAuth {
        workload: None,
        source: "192.0.2.0/24",
        reason: "revoked",
        grant: Some("Gr4nt0000001"),
        count: 1,
    };
    audit_log.entry(&[(None, Record::Refused(refused)), (None, Record::DenyAuth(deny_auth))]);
    audit_log
}

#[test]
fn reports_match_their_golden_files() {
    let folder = Folder::of("golden", &everything());
    let evidence = report(&folder, &EvidenceQuery::default());
    for format in Format::ALL {
        let text = written(&evidence, format);
        assert_eq!(text, written(&report(&folder, &EvidenceQuery::default()), format));
        let style = text.find("<style>").zip(text.find("</style>"));
        let style = style.and_then(|(from, to)| text.get(from..to)).unwrap_or("");
        let text = text.replacen(style, "", usize::from(!style.is_empty()));
        let executable = concat!("tollbook-audit ", env!("CARGO_PKG_VERSION"));
        let text = text.replace(executable, "tollbook-audit VERSION");
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/audit/golden");
        let path = path.join(format!("evidence.{}", format.name()));
        if std::env::var_os(WRITE).is_some() {
            fs::copy(put(&folder, &text), &path).unwrap();
        }
        let stored = fs::read_to_string(&path).unwrap_or_default();
        assert!(
            text == stored,
            "{} changed; set {WRITE}=1 to write it, and look at it:\n{text}",
            path.display()
        );
    }
}

fn put(folder: &Folder, text: &str) -> PathBuf {
    folder.put("text", text.as_bytes());
    folder.root.join("text")
}

#[test]
fn calls_are_listed_in_order_with_their_outcomes() {
    let folder = Folder::of("order", &everything());
    let csv = written(&report(&folder, &of_grant("ci-bot")), Format::Csv);
    let entries = column(&csv, "entry");
    let entries: Vec<&str> = entries.iter().map(String::as_str).collect();
    let expected = "grant admin admin admin list call call call call outcome refused deny_auth";
    assert!(entries.join(" ").ends_with(&format!("basis {expected}")));
    assert_eq!(column(&csv, "outcome"), ["unknown", "ok", "open", "ok"]);
    assert_eq!(column(&csv, "outcome_record"), ["11", "10", "13"]);
    let signed = column(&csv, "signed");
    assert!(signed.starts_with(&["yes".to_owned()]));
    assert_eq!(signed.iter().filter(|signed| *signed == "no").count(), 3);
    let counts = "records 1 to 9 without a gap: 4 intents, 3 outcomes, 1 list, \
        1 rejected request; 3 allowed, 1 denied; 2 ended, 1 open";
    assert!(column(&csv, "detail").contains(&counts.to_owned()));
    // The ID selects the same grant. An unknown grant gives a warning, not just an empty report.
    let by_id = written(&report(&folder, &of_grant("Gr4nt0000001")), Format::Csv);
    assert_eq!(by_id, csv);
    let unknown = written(&report(&folder, &of_grant("ci-bto")), Format::Csv);
    assert!(column(&unknown, "entry").contains(&"warning".to_owned()));
    assert!(!column(&unknown, "entry").contains(&"call".to_owned()));
}

#[test]
fn a_period_includes_the_calls_that_began_in_it() {
    let folder = Folder::of("range", &everything());
    let at = |hour: u64| format!("2026-05-28T{:02}:26:40Z", 20 + hour);
    assert_eq!(START, 1_780_000_000_000_000, "2026-05-28T20:26:40Z");
    let wanted = EvidenceQuery::new(None, Some(&at(1)), Some(&at(3))).unwrap();
    let csv = written(&report(&folder, &wanted), Format::Csv);
    assert_eq!(column(&csv, "record"), ["6", "7"]);
    // The outcomes are included although they came after the period.
    assert_eq!(column(&csv, "outcome"), ["unknown", "ok"]);
    assert!(csv.contains("records 2 to 3 without a gap: 2 intents, 0 outcomes"));
    let wanted = EvidenceQuery::new(None, Some("2026-05-28T23:26:40.009Z"), None).unwrap();
    let csv = written(&report(&folder, &wanted), Format::Csv);
    assert!(csv.contains("the outcome of a call that is not in this report"));
    let day = EvidenceQuery::new(None, Some("2026-05-28"), Some("2026-05-28")).unwrap();
    let csv = written(&report(&folder, &day), Format::Csv);
    assert_eq!(column(&csv, "record").len(), 12);
    let backwards = EvidenceQuery::new(None, Some("2026-05-29"), Some("2026-05-28"));
    assert_eq!(backwards, Err(EvidenceQueryError::Order));
    let vague = EvidenceQuery::new(None, Some("may"), None);
    assert!(matches!(vague, Err(EvidenceQueryError::Time { .. })));
}

const HOSTILE: [&str; 8] = [
    "=cmd|' /C calc'!A0",
    "<script>alert(1)</script>",
    "\" onload=\"x\" '>&lt;",
    "\u{1b}[2J\r\n\t\0\u{9b}",
    "\u{202e}drowssap\u{2066}\u{feff}",
    "\t=1+1",
    "＝1+1",
    "-2,\"\"\r\n@SUM(1)",
];

/// A log with the hostile texts in every text field.
fn hostile() -> AuditLog {
    let mut audit_log = AuditLog::new();
    audit_log.publish();
    for (number, text) in (0..).zip(HOSTILE) {
        audit_log.entry(&[(None, admin("server_put", text)), (None, admin("policy_put", text))]);
        audit_log.gs += 1;
        let deny = Decision::Deny(RecordedDenial {
            rule: text,
            pointer: Some(text),
            reason: Some(text),
            message: Some(text),
        });
        let policy = PolicyRef { name: text, revision: 1, digest: text };
        let of_call = IntentRecord {
            label: text,
            owner: Some(text),
            client: text,
            server: text,
            server_name: text,
            method: text,
            tool: Some(text),
            policy: Some(policy),
            argument_keys: &[text, text],
            ..intent(audit_log.gs, deny)
        };
        let of_admin = AdminRecord {
            actor: text,
            action: text,
            target: text,
            name: text,
            revision: 1,
            before: None,
            after: None,
            fields: &[],
        };
        let id = call_id(number);
        audit_log.entry(&[(Some(&id), Record::Intent(of_call)), (None, Record::Admin(of_admin))]);
    }
    audit_log.checkpoint();
    audit_log
}

#[test]
fn hostile_names_are_escaped_in_every_format() {
    let folder = Folder::of("hostile", &hostile());
    let evidence = report(&folder, &EvidenceQuery::default());
    assert_eq!(outcome_of(evidence.verification()), (VerificationResult::Valid, ""));
    for format in Format::ALL {
        let text = written(&evidence, format);
        let steers = |c: char| {
            (c.is_control() && c != '\n' && !(c == '\r' && format == Format::Csv))
                || matches!(c, '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
                || matches!(c, '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{61c}')
        };
        assert_eq!(text.find(steers), None, "{format:?}");
    }
    let csv = written(&evidence, Format::Csv);
    let table = table(&csv);
    let cells: Vec<&String> = table.iter().flatten().collect();
    assert!(table.iter().all(|line| line.len() == table[0].len()));
    assert!(cells.iter().all(|cell| !cell.starts_with(['=', '+', '-', '@', '＝'])));
    assert!(cells.iter().any(|cell| *cell == "'=cmd|' /C calc'!A0"));
    // Hostile text adds no tags to the page.
    let html = written(&evidence, Format::Html);
    assert!(!html.contains("<script"));
    assert!(!html.contains("onload=\"x"));
    assert!(html.contains("&lt;script&gt;alert(1)&lt;/script&gt;"));
    for grant in HOSTILE {
        let csv = written(&report(&folder, &of_grant(grant)), Format::Csv);
        assert!(column(&csv, "entry").contains(&"call".to_owned()), "{grant:?}");
    }
}

#[test]
fn an_empty_log_has_a_report() {
    let folder = Folder::new("nothing");
    let evidence = report(&folder, &EvidenceQuery::default());
    assert_eq!(evidence.verification().exit_code(Strictness::Lenient), 4);
    for format in Format::ALL {
        assert!(written(&evidence, format).contains("incomplete"), "{format:?}");
    }
    let nowhere = folder.root.join("nowhere");
    let evidence =
        tollbook_report::report(&nowhere, &EvidenceQuery::default(), &VerifyOptions::default());
    assert!(written(&evidence, Format::Text).starts_with("unreadable\n"));
}

#[test]
fn a_tampered_log_is_marked_and_its_signed_rows_are_distinguished() {
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    audit_log.call(2);
    let at = audit_log.frames.len();
    audit_log.call(3);
    audit_log.checkpoint();
    let mut frames = audit_log.raw_frames();
    frames[at] = crate::audit_log::with_record(&frames[at], "refund", "lookup");
    let folder = Folder::of("tampered-report", &audit_log.rechained(&frames));
    let evidence = report(&folder, &EvidenceQuery::default());
    assert_eq!(evidence.verification().verdict, VerificationResult::Tampered);
    assert_eq!(evidence.verification().exit_code(Strictness::Lenient), 3);
    let csv = written(&evidence, Format::Csv);
    assert_eq!(column(&csv, "signed").join(" "), "yes yes yes yes yes no no");
    assert_eq!(column(&csv, "tool"), ["refund", "refund", "lookup"]);
    for format in Format::ALL {
        assert!(written(&evidence, format).contains("tampered"), "{format:?}");
    }
    assert!(written(&evidence, Format::Html).contains("VERIFICATION FAILED"));
    // Changed between verification and writing.
    let sound = Folder::of("changed-report", &audit_log);
    let evidence = report(&sound, &EvidenceQuery::default());
    assert!(written(&evidence, Format::Text).starts_with("valid\n"));
    sound.write(&audit_log.rechained(&frames));
    assert!(evidence.write(Format::Text, &mut Vec::new()).is_err());
    sound.put("log/seg/00000000000000000000.tbs", b"");
    assert!(evidence.write(Format::Text, &mut Vec::new()).is_err());
}

/// The records between a call and its outcome exceed the in-memory queue's limit.
#[test]
fn a_distant_outcome_is_joined_with_its_call() {
    let mut audit_log = AuditLog::new();
    audit_log.intent(&call_id(1));
    audit_log.intent(&call_id(2));
    let text = "x".repeat(2_048);
    let keys = [text.get(..64).unwrap(); 64];
    for number in 10..2_000 {
        audit_log.gs += 1;
        let deny = Decision::Deny(RecordedDenial {
            rule: &text,
            pointer: Some(&text),
            reason: None,
            message: Some(&text),
        });
        let of_call = IntentRecord { argument_keys: &keys, ..intent(audit_log.gs, deny) };
        audit_log.entry(&[(Some(&call_id(number)), Record::Intent(of_call))]);
    }
    audit_log.outcome(&call_id(2), "ok", false);
    audit_log.checkpoint();
    let bytes: usize = audit_log.segments.values().map(Vec::len).sum();
    assert!(bytes > 17 * 1024 * 1024, "{bytes}");
    let folder = Folder::of("far", &audit_log);
    let csv = written(&report(&folder, &EvidenceQuery::default()), Format::Csv);
    assert_eq!(column(&csv, "outcome"), ["open", "ok"]);
    assert_eq!(column(&csv, "record").len(), 1_996);
}

fn run(args: &[&Path]) -> Output {
    let mut command = verifier();
    command.args(args).output().unwrap()
}

#[test]
fn an_export_verifies_without_the_original_log() {
    let folder = Folder::of("packed", &everything());
    folder.put("admin.token", b"secret");
    fs::create_dir_all(folder.root.join("log/tile/0")).unwrap();
    folder.put("log/tile/0/000", b"hashes");
    let away = Folder::new("unpacked");
    let out = away.root.join("pack");
    let all = EvidenceQuery::default();
    let exported = run(&["export".as_ref(), &folder.root, &out, "--trust-included".as_ref()]);
    assert_eq!(exported.status.code(), Some(0), "{exported:?}");
    let trust =
        VerifyOptions { trust: Some(folder.root.join("trust.policy")), ..VerifyOptions::default() };
    let again = tollbook_report::export(&folder.root, &out, &all, &trust);
    assert!(matches!(again, Err(ExportError::NotEmpty { .. })), "{again:?}");
    let inside =
        tollbook_report::export(&folder.root, &folder.root.join("log/new/pack"), &all, &trust);
    assert!(matches!(inside, Err(ExportError::Inside)), "{inside:?}");
    assert!(!folder.root.join("log/new").exists());
    let original = dir::verify(&folder.root, &trust);
    let copy = dir::verify(&out, &trust);
    assert_eq!(original.to_json(), copy.to_json());
    drop(folder);

    let sums = fs::read_to_string(out.join("SHA256SUMS")).unwrap();
    let names: Vec<&str> = sums
        .lines()
        .map(|line| {
            let (sum, name) = line.split_once("  ").unwrap();
            let bytes = fs::read(out.join(name)).unwrap();
            assert_eq!(hex(&Sha256::digest(&bytes)), sum, "{name}");
            name
        })
        .collect();
    let expected = [
        "README.txt",
        "log/checkpoint",
        "log/checkpoints/13.note",
        "log/seg/00000000000000000000.tbs",
        "log/seg/00000000000000000006.tbs",
        "log/seg/00000000000000000007.tbs",
        "log/seg/00000000000000000008.tbs",
        "log/tile/0/000",
        "report.csv",
        "report.html",
        "trust.policy",
    ];
    assert_eq!(names, expected);
    let readme = fs::read_to_string(out.join("README.txt")).unwrap();
    assert!(readme.contains("exceptions\n\nTollbook is a gateway"), "{readme}");
    assert!(!readme.contains(['{', '}']), "{readme}");
    assert!(readme.contains("THE RECORDS OF ALL GRANTS"), "{readme}");
    let renewed =
        run(&["report".as_ref(), &out, "--format=csv".as_ref(), "--trust-included".as_ref()]);
    assert_eq!(renewed.status.code(), Some(4), "the export has no arguments to recheck");
    assert_eq!(renewed.stdout, fs::read(out.join("report.csv")).unwrap());
}

#[test]
fn invalid_report_arguments_are_a_usage_error() {
    for bad in [
        &["report"][..],
        &["report", "a", "b"],
        &["report", "a", "--format", "pdf"],
        &["report", "a", "--since", "soon"],
        &["report", "a", "--grant"],
        &["report", "a", "--until", "2026-01-01", "--until", "2026-01-01"],
        &["export", "a"],
        &["export", "a", "b", "--format", "csv"],
    ] {
        let args: Vec<&Path> = bad.iter().map(Path::new).collect();
        let output = run(&args);
        assert_eq!(output.status.code(), Some(2), "{bad:?}");
        assert!(output.stdout.is_empty());
    }
}

#[test]
fn a_hook_call_has_one_row_and_is_no_exception_without_its_result() {
    let mut audit_log = AuditLog::new();
    audit_log.hook_calls();
    assert_eq!(outcome_of(&audit_log.verify()), (VerificationResult::Valid, ""));
    let folder = Folder::of("hooks", &audit_log);
    let evidence = report(&folder, &EvidenceQuery::default());
    let csv = written(&evidence, Format::Csv);
    assert_eq!(column(&csv, "outcome"), ["ok", "not_reported", "tool_error"]);
    let text = written(&evidence, Format::Text);
    for total in ["3 ended, 0 open", "  ok: 1\n", "  not_reported: 1\n"] {
        assert!(text.contains(total), "{text}");
    }
    for format in Format::ALL {
        let text = written(&evidence, format);
        assert_eq!(text.matches("enforced by the client").count(), 3, "{text}");
        assert!(!text.contains("detached"), "{text}");
    }
}
