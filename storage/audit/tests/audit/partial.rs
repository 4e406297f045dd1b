//! Partial exports: the records that they include and omit, and the changes that the verifier
//! finds.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use tollbook_audit::dir::{self, Records, TileWriter, VerifyOptions};
use tollbook_audit::report::{Report, VerificationResult};
use tollbook_audit::tree::{Tree, leaf_hash};
use tollbook_report::{EvidenceQuery, ExportError, Format, SignedRecords};

use crate::audit_log::{AuditLog, call_id, outcome_of};
use crate::files::{Folder, verifier};

const VALID: (VerificationResult, &str) = (VerificationResult::Valid, "");
const WARNED: (VerificationResult, &str) = (VerificationResult::Exceptions, "");
const HOUR: u64 = 3_600_000_000;

/// ID, name, owner, and the name of its policy and server.
type TestGrant = [&'static str; 4];
const MINE: TestGrant = ["Mine00000001", "mine", "Anna@bank.example", "shop"];
const SECOND: TestGrant = ["Mine00000002", "second", "anna@bank.example", "shop"];
const OTHER: TestGrant = ["Other0000001", "other-bot", "other@bank.example", "other"];

/// A log of several grants, written as text.
struct Bank {
    audit_log: AuditLog,
    gs: BTreeMap<&'static str, u64>,
    calls: u64,
}

impl Bank {
    fn new() -> Self {
        let (audit_log, gs) = (AuditLog::new(), BTreeMap::new());
        let mut bank = Self { audit_log, gs, calls: 0 };
        for name in ["shop", "other"] {
            bank.admin("server_put", name, name, "");
            bank.admin("policy_put", name, name, "");
            let text = format!(r#""of":"policy","digest":"{name}","part":1,"parts":1"#);
            bank.add("text", None, &format!(r#"{text},"chunk":"{name} rules""#));
        }
        for grant in [MINE, SECOND, OTHER] {
            bank.grant(grant);
            bank.admin("role_put", grant[2], "reader", "");
        }
        bank.admin("break_glass", "log", "to fix other-bot", "");
        bank
    }

    fn add(&mut self, kind: &str, call: Option<&str>, rest: &str) {
        self.audit_log.tick();
        let call = call.map_or_else(String::new, |call| format!(r#""call":"{call}","#));
        let t = self.audit_log.meta.wall_us.0;
        let record = format!(r#"{{"v":2,"k":"{kind}",{call}"t":{t},"node":1,{rest}}}"#);
        self.audit_log.raw_entry(&[record.into_bytes()]);
    }

    fn admin(&mut self, action: &str, target: &str, name: &str, more: &str) {
        let what = format!(r#""action":"{action}","target":"{target}","name":"{name}""#);
        let rest = format!(r#""actor":"root",{what},"revision":1{more}"#);
        self.add("admin", None, &rest);
    }

    fn grant(&mut self, [id, name, owner, _]: TestGrant) {
        let fields = format!(r#","fields":[["name","","{name}"],["owner","","{owner}"]]"#);
        self.admin("grant_put", id, name, &fields);
    }

    fn numbered(&mut self, kind: &str, call: &str, id: &'static str, rest: &str) {
        let gs = self.gs.entry(id).or_default();
        *gs += 1;
        let rest = format!(r#""gs":{gs},"grant":"{id}",{rest}"#);
        self.add(kind, Some(call), &rest);
    }

    fn intent(&mut self, [id, name, owner, shop]: TestGrant) -> String {
        self.calls += 1;
        let call = call_id(self.calls);
        let rest = [
            format!(r#""label":"{name}","owner":"{owner}","client":"","server":"{shop}""#),
            format!(r#""server_name":"{shop}","method":"tools/call","tool":"pay""#),
            r#""verdict":"allow""#.to_owned(),
            format!(r#""policy":{{"name":"{shop}","revision":1,"digest":"{shop}"}}"#),
            r#""grant_revision":1,"server_revision":1"#.to_owned(),
        ]
        .join(",");
        self.numbered("intent", &call, id, &rest);
        call
    }

    fn outcome(&mut self, grant: TestGrant, call: &str) {
        let rest = r#""status":"ok","bytes":1,"duration_us":1"#;
        self.numbered("outcome", call, grant[0], rest);
    }

    fn call(&mut self, grants: &[TestGrant]) {
        for grant in grants {
            let call = self.intent(*grant);
            self.outcome(*grant, &call);
        }
    }

    fn census(&mut self, grants: &[TestGrant]) {
        let counted = grants.iter().map(|[id, ..]| (id, self.gs[id]));
        let counted: Vec<String> = counted.map(|(id, gs)| format!(r#"["{id}",{gs}]"#)).collect();
        let rest = format!(r#""grants":[{}]"#, counted.join(","));
        self.add("census", None, &rest);
    }

    /// Calls of all grants, a daily census, and a requested census.
    fn busy() -> Self {
        let mut bank = Self::new();
        bank.call(&[MINE, OTHER, SECOND, MINE, OTHER, OTHER, MINE]);
        let approval = concat!(
            r#""request":"r1","person":"boss","decision":"approve","#,
            r#""call_digest":"0","policy_digest":"0""#
        );
        for [id, ..] in [MINE, OTHER] {
            let rest = format!(r#""grant":"{id}",{approval}"#);
            bank.add("approval", Some(&call_id(1)), &rest);
        }
        bank.census(&[MINE, SECOND, OTHER]);
        bank.census(&[MINE]);
        bank
    }

    fn signed(&mut self, name: &str) -> Exports {
        self.audit_log.checkpoint();
        Exports {
            log: Folder::of(&format!("partial-{name}"), &self.audit_log),
            away: Folder::new(&format!("partial-{name}-out")),
        }
    }
}

/// A log, and a place for its export.
struct Exports {
    log: Folder,
    away: Folder,
}

impl Exports {
    fn out(&self) -> PathBuf {
        self.away.root.join("out")
    }

    fn options(&self) -> VerifyOptions {
        let known = Some(self.log.root.join("known")).filter(|known| known.exists());
        VerifyOptions {
            trust: Some(self.log.root.join("trust.policy")),
            known,
            ..VerifyOptions::default()
        }
    }

    fn export(&self, wanted: &EvidenceQuery) -> Result<Report, ExportError> {
        fs::remove_dir_all(self.out()).ok();
        tollbook_report::export(&self.log.root, &self.out(), wanted, &self.options())?;
        Ok(self.verify())
    }

    fn verify(&self) -> Report {
        dir::verify(&self.out(), &self.options())
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.out().join(name)).unwrap()
    }

    fn records(&self) -> Vec<(u64, String)> {
        let records = SignedRecords::open(&self.out(), &self.verify()).unwrap();
        let text = |(index, record)| (index, String::from_utf8(record).unwrap());
        records.map(|record| text(record.unwrap())).collect()
    }

    /// Writes a correct proof for any records, as a dishonest operator can. It follows `FORMAT.md`
    /// and shares no code with the export.
    fn forge(&self, indices: &BTreeSet<u64>) -> Report {
        let log = Records::open(&self.log.root, 0).unwrap();
        let log: Vec<Vec<u8>> = log.map(|record| record.unwrap().1).collect();
        let (mut records, mut proof, mut next) = (String::new(), Vec::new(), 0);
        for index in indices.iter().map(|index| usize::try_from(*index).unwrap()) {
            while next < index {
                let mut width = 1;
                while next % (2 * width) == 0 && next + 2 * width <= index {
                    width *= 2;
                }
                let mut tree = Tree::new();
                let left_out = log[next..next + width].iter();
                left_out.for_each(|record| tree.push(leaf_hash(record)));
                proof.extend(tree.root());
                next += width;
            }
            let record = str::from_utf8(&log[index]).unwrap();
            records += &format!("{{\"index\":{index},\"record\":{record}}}\n");
            next += 1;
        }
        self.away.put("out/partial/records.jsonl", records.as_bytes());
        self.away.put("out/partial/proof", &proof);
        self.verify()
    }
}

fn of_grant(grant: &str) -> EvidenceQuery {
    EvidenceQuery::new(Some(grant), None, None).unwrap()
}

fn of_user(user: &str) -> EvidenceQuery {
    EvidenceQuery::default().of_user(Some(user))
}

/// The contents of all files in a folder, in lower case.
fn everything_in(folder: &Path) -> String {
    let entries = fs::read_dir(folder).unwrap();
    let read = |path: PathBuf| {
        if path.is_dir() {
            return everything_in(&path);
        }
        String::from_utf8_lossy(&fs::read(path).unwrap()).to_lowercase()
    };
    entries.map(|entry| read(entry.unwrap().path())).collect()
}

fn kinds(report: &Report) -> String {
    let kinds = report.kinds.iter().filter(|(_, count)| *count > 0);
    let kinds = kinds.map(|(kind, count)| format!("{count} {}", kind.name()));
    kinds.collect::<Vec<_>>().join(", ")
}

#[test]
fn an_export_of_one_grant_verifies_and_names_no_other() {
    let exports = Bank::busy().signed("one");
    let report = exports.export(&of_grant("mine")).unwrap();
    assert_eq!(outcome_of(&report), VALID, "{report}");
    let expected = "3 admin, 1 approval, 1 census, 3 intent, 3 outcome, 1 seal, 1 text";
    assert_eq!(kinds(&report), expected);
    let run = "mine (Mine00000001), records 1 to 6 without a gap, complete until 2026-";
    assert!(report.to_string().contains(run), "{report}");
    assert!(report.to_json().contains(r#""end_proven":true"#));
    let all = everything_in(&exports.out());
    for foreign in ["other-bot", "other0", "other@", "other rules", "mine00000002"] {
        assert!(!all.contains(foreign), "{foreign}");
    }
    assert!(all.contains("shop rules") && !exports.out().join("log").exists());
    assert!(!exports.text("README.txt").contains(['{', '}']));
    // The auditor's own report is the one that came with the export.
    let (all, mut csv) = (EvidenceQuery::default(), Vec::new());
    let again = tollbook_report::report(&exports.out(), &all, &exports.options());
    again.write(Format::Csv, &mut csv).unwrap();
    assert_eq!(String::from_utf8(csv).unwrap(), exports.text("report.csv"));
    let html = exports.text("report.html");
    assert!(html.contains("Approvers gave 1 approval and 0 rejections for calls."));
    assert!(html.contains("Not covered. They concern the whole gateway"));
}

#[test]
fn an_export_of_a_user_has_all_of_their_grants_in_any_letter_case() {
    let mut bank = Bank::busy();
    bank.grant(["Mine00000003", "unused", "ANNA@bank.example", "shop"]);
    bank.add("census", None, r#""unused":["Mine00000003"]"#);
    let exports = bank.signed("user");
    let run = verifier()
        .arg("export")
        .args([&exports.log.root, &exports.out()])
        .args(["--user", "anna@BANK.example"])
        .output();
    // The recheck rejects these made-up calls, and the export is written all the same.
    assert_eq!(run.unwrap().status.code(), Some(3));
    let report = exports.verify();
    // The only census of the second grant also names another user's grant.
    assert_eq!(outcome_of(&report), WARNED, "{report}");
    let partial = report.partial.as_ref().unwrap();
    assert_eq!((partial.grants.len(), partial.unproven_ends()), (3, 1));
    assert_eq!(report.newer_members, 0);
    assert!(report.to_string().contains("not checked: the end of a"));
    let all = everything_in(&exports.out());
    assert!(all.contains("role_put") && !all.contains("other@") && !all.contains("other-bot"));
}

#[test]
fn an_edited_export_is_tampered() {
    let exports = Bank::busy().signed("edited");
    exports.export(&of_grant("mine")).unwrap();
    let text = exports.text("partial/records.jsonl");
    let lines: Vec<String> = text.split_inclusive('\n').map(Into::into).collect();
    let check = |what: &str, edit: &dyn Fn(&mut Vec<String>)| {
        let mut edited = lines.clone();
        edit(&mut edited);
        let edited = edited.concat();
        exports.away.put("out/partial/records.jsonl", edited.as_bytes());
        let report = exports.verify();
        assert_eq!(report.verdict, VerificationResult::Tampered, "{what}: {report}");
        assert!(!report.to_string().contains("without a gap"), "{report}");
    };
    for at in 0..lines.len() {
        check("removed", &|lines| drop(lines.remove(at)));
        check("cut", &|lines| lines.truncate(at));
        check("repeated", &|lines| lines.insert(at, lines[at].clone()));
        check("swapped", &|all| all.swap(at, (at + 1) % lines.len()));
        check("changed", &|lines| {
            lines[at] = lines[at].replace(r#""node":1"#, r#""node":2"#);
        });
        check("renumbered", &|lines| {
            lines[at] = lines[at].replace(r#"{"index":"#, r#"{"index":1"#);
        });
    }
    exports.away.put("out/partial/records.jsonl", text.as_bytes());
    let proof = fs::read(exports.out().join("partial/proof")).unwrap();
    let flipped = [&[!proof[0]], &proof[1..]].concat();
    for (bad, check) in [
        (flipped, "root"),
        (proof[32..].to_vec(), "export_proof"),
        ([&proof[..], &[0]].concat(), "export_proof"),
    ] {
        exports.away.put("out/partial/proof", &bad);
        assert_eq!(outcome_of(&exports.verify()), (VerificationResult::Tampered, check));
    }
    // A copy whose line ends were changed is still the same export.
    exports.away.put("out/partial/proof", &proof);
    let saved = text.replace('\n', "\r\n");
    exports.away.put("out/partial/records.jsonl", saved.as_bytes());
    assert_eq!(outcome_of(&exports.verify()), VALID);
}

#[test]
fn an_operator_who_proves_other_records_is_caught() {
    let exports = Bank::busy().signed("forged");
    exports.export(&of_grant("mine")).unwrap();
    let records = exports.records();
    let honest: BTreeSet<u64> = records.iter().map(|(index, _)| *index).collect();
    let proof = fs::read(exports.out().join("partial/proof")).unwrap();
    assert_eq!(outcome_of(&exports.forge(&honest)), VALID);
    assert_eq!(fs::read(exports.out().join("partial/proof")).unwrap(), proof);
    let without = |parts: &[&str]| {
        let kept = records.iter();
        let kept = kept.filter(|(_, record)| !parts.iter().any(|part| record.contains(part)));
        exports.forge(&kept.map(|(index, _)| *index).collect())
    };
    for gs in 1..=6 {
        let check = if gs == 6 { "census" } else { "grant_sequence" };
        let report = without(&[&format!(r#""gs":{gs},"#)]);
        assert_eq!(outcome_of(&report), (VerificationResult::Tampered, check));
    }
    // Without the census nothing contradicts the removal, and the result says so.
    let report = without(&[r#""gs":5,"#, r#""gs":6,"#, "census"]);
    assert_eq!(outcome_of(&report), WARNED);
    assert!(report.to_string().contains("end not checked"), "{report}");
    // Record 0 names no grant, so it would be harmless.
    for foreign in (1..report.records).filter(|index| !honest.contains(index)) {
        let report = exports.forge(&honest.iter().copied().chain([foreign]).collect());
        assert_eq!(outcome_of(&report), (VerificationResult::Tampered, "foreign"));
    }
}

#[test]
fn a_selection_that_misnames_the_records_is_refused() {
    let exports = Bank::busy().signed("misnamed");
    exports.export(&of_grant("mine")).unwrap();
    let selection = exports.text("partial/selection.json");
    for (from, to, verdict, check) in [
        (r#""mine""#, r#""other-bot""#, VerificationResult::Tampered, "foreign"),
        (r#""grant":"mine""#, r#""user":"ben""#, VerificationResult::Tampered, "foreign"),
        (":1,", ":3,", VerificationResult::Unreadable, "unsupported"),
        ("}", "", VerificationResult::Unreadable, "selection"),
    ] {
        let edited = selection.replace(from, to);
        exports.away.put("out/partial/selection.json", edited.as_bytes());
        assert_eq!(outcome_of(&exports.verify()), (verdict, check), "{edited}");
    }
}

#[test]
fn an_old_census_proves_the_end_only_of_a_removed_grant() {
    let mut bank = Bank::busy();
    bank.census(&[SECOND]);
    bank.audit_log.meta.wall_us.0 -= 1_000;
    bank.admin("grant_remove", SECOND[0], SECOND[1], "");
    bank.audit_log.meta.wall_us.0 += HOUR;
    bank.call(&[OTHER]);
    let exports = bank.signed("old-census");
    let report = exports.export(&of_grant("mine")).unwrap();
    assert_eq!(outcome_of(&report), WARNED, "{report}");
    let report = exports.export(&of_grant("second")).unwrap();
    assert_eq!(outcome_of(&report), VALID, "{report}");
}

#[test]
fn a_period_has_its_calls_and_one_record_on_each_side() {
    let mut bank = Bank::busy();
    bank.audit_log.meta.wall_us.0 += HOUR;
    let mut wanted = of_grant("mine");
    wanted.from = Some(bank.audit_log.meta.wall_us);
    bank.call(&[MINE, OTHER]);
    let slow = bank.intent(MINE);
    bank.audit_log.meta.wall_us.0 += HOUR;
    wanted.until = Some(bank.audit_log.meta.wall_us);
    bank.call(&[MINE, MINE]);
    bank.outcome(MINE, &slow);
    let exports = bank.signed("period");
    let report = exports.export(&wanted).unwrap();
    assert_eq!(outcome_of(&report), VALID, "{report}");
    let records = exports.records();
    let has = |gs: &u64| {
        let gs = format!(r#""gs":{gs},"#);
        records.iter().find(|(_, record)| record.contains(&gs))
    };
    let numbers: Vec<u64> = (1..20).filter(|gs| has(gs).is_some()).collect();
    assert_eq!(numbers, [6, 7, 8, 9, 10, 14]);
    let csv = exports.text("report.csv");
    assert!(csv.contains("2 allowed, 0 denied; 2 ended, 0 open"), "{csv}");
    let indices = || records.iter().map(|(index, _)| *index);
    let without = |gs| indices().filter(move |index| *index != has(&gs).unwrap().0);
    assert_eq!(exports.forge(&without(6).collect()).verdict, VerificationResult::Tampered);
    assert_eq!(exports.forge(&without(10).collect()).verdict, VerificationResult::Tampered);
}

#[test]
fn an_export_of_a_pruned_log_says_that_the_start_is_gone() {
    let mut bank = Bank::new();
    bank.call(&[MINE, OTHER].repeat(100));
    bank.audit_log.meta.wall_us.0 += 2 * HOUR;
    bank.call(&[MINE, OTHER]);
    let before = *bank.audit_log.segments.keys().last().unwrap();
    let prune = format!(r#""actor":"root","before":{before},"objects":"0""#);
    bank.add("prune", None, &prune);
    let baseline = r#""object":"grant","target":"Mine00000002","name":"second","revision":1"#;
    let owner = r#""fields":[["owner","anna@bank.example"]]"#;
    bank.add("baseline", None, &format!("{baseline},{owner}"));
    bank.census(&[MINE]);
    let exports = bank.signed("pruned");
    let mut tiles = TileWriter::open(&exports.log.root).unwrap();
    tiles.extend(bank.audit_log.head.size(), u64::MAX).unwrap();
    crate::prune::prune(&exports.log, before).unwrap();
    let report = exports.export(&of_user("anna@bank.example")).unwrap();
    assert_eq!(outcome_of(&report), WARNED, "{report}");
    let text = report.to_string();
    assert!(text.contains("records 201 to 202 without a gap, complete"), "{text}");
    assert!(text.contains("second (Mine00000002), no numbered"), "{text}");
    assert!(text.contains("pruned: the oldest records of 1 grant"), "{text}");
}

#[test]
fn unknown_and_reused_names_are_errors_that_leave_no_folder() {
    let mut bank = Bank::busy();
    let (again, taken) = (
        ["Mine00000003", "second", "ANNA@bank.example", "shop"],
        ["Other0000002", "mine", "other@bank.example", "other"],
    );
    for grant in [again, taken] {
        bank.grant(grant);
        bank.call(&[grant]);
    }
    let exports = bank.signed("names");
    let anna = Some("anna@bank.example");
    for wanted in [of_grant("min"), of_user("anna"), of_grant("other-bot").of_user(anna)] {
        let error = exports.export(&wanted).unwrap_err();
        assert!(matches!(error, ExportError::Unknown { .. }), "{error}");
        assert!(!exports.out().exists());
    }
    let error = exports.export(&of_grant("mine")).unwrap_err().to_string();
    assert!(error.contains("`Other0000002` (other@bank.example)"), "{error}");
    let grants = |wanted| {
        let partial = exports.export(&wanted).unwrap().partial.unwrap();
        partial.selection.grants.into_iter().collect::<Vec<_>>()
    };
    assert_eq!(grants(of_grant("second")), [SECOND[0], again[0]]);
    assert_eq!(grants(of_grant("mine").of_user(anna)), [MINE[0]]);
    assert_eq!(grants(of_grant(taken[0])), [taken[0]]);
    let (out, options) = (exports.away.root.join("again"), exports.options());
    let twice = tollbook_report::export(&exports.out(), &out, &of_grant("mine"), &options);
    assert!(matches!(twice, Err(ExportError::Partial)));
    exports.log.put("log/seg/00000000000000000000.tbs", b"");
    let error = exports.export(&of_grant("second")).unwrap_err();
    assert!(matches!(error, ExportError::NotVerified(_)), "{error}");
}

#[test]
fn an_export_extends_the_checkpoint_that_it_was_made_with() {
    let mut bank = Bank::busy();
    let mut fork = Bank::busy();
    let old = bank.audit_log.checkpoint().size;
    fork.audit_log.tick();
    fork.audit_log.checkpoint();
    bank.call(&[OTHER, MINE]);
    bank.census(&[MINE]);
    let exports = bank.signed("known");
    exports.export(&of_grant("mine")).unwrap();
    exports.log.put("known", &bank.audit_log.notes[&old]);
    let unproven = (VerificationResult::Incomplete, "known_unproven");
    assert_eq!(outcome_of(&exports.verify()), unproven);
    assert_eq!(outcome_of(&exports.export(&of_grant("mine")).unwrap()), VALID);
    exports.log.put("known", &fork.audit_log.notes[&old]);
    assert_eq!(outcome_of(&exports.verify()), (VerificationResult::Diverged, "root"));
}

#[test]
fn the_proof_grows_with_the_gaps_and_not_with_the_records() {
    let mut bank = Bank::new();
    for grant in [OTHER, MINE, OTHER] {
        bank.call(&[grant].repeat(1_000));
    }
    let exports = bank.signed("size");
    let report = exports.export(&of_grant("mine")).unwrap();
    assert!(report.partial.as_ref().unwrap().records > 2_000);
    let hashes = fs::read(exports.out().join("partial/proof")).unwrap().len() / 32;
    assert!(hashes < 50, "{hashes}");
    // Records that change after the verification end the reading with an error.
    let changed = exports.text("partial/records.jsonl").replace("pay", "buy");
    exports.away.put("out/partial/records.jsonl", changed.as_bytes());
    let records = SignedRecords::open(&exports.out(), &report).unwrap();
    assert!(records.last().unwrap().is_err());
}

#[test]
fn a_whole_export_leaves_out_the_payload_files_and_begins_with_a_summary() {
    let exports = Bank::busy().signed("whole");
    exports.log.put("log/payloads/00000000000000000001.tbp", b"x");
    let report = exports.export(&EvidenceQuery::default()).unwrap();
    assert!(report.partial.is_none() && !exports.out().join("log/payloads").exists());
    assert_eq!(exports.records().len() as u64, report.records);
    let html = exports.text("report.html");
    let (summary, _) = html.split_once("</section>").unwrap();
    for text in [
        "10 changes: 3 to grants, 2 to policies, 2 to servers and tools, 3 to users and roles.",
        "Approvers gave 2 approvals and 0 rejections for calls.",
        "root: to fix other-bot",
        "Calls by server",
        "Signature",
    ] {
        assert!(summary.contains(text), "{text}");
    }
}

#[test]
fn an_export_of_a_grant_without_an_owner_has_its_label_resets() {
    let mut bank = Bank::new();
    let (id, call) = ("Solo00000001", call_id(1));
    bank.admin("grant_put", id, "solo", "");
    bank.admin("owner_review", id, "public: checked", "");
    bank.admin("owner_review", OTHER[2], "public: not ours", "");
    let intent = concat!(
        r#""label":"solo","client":"","server":"shop","server_name":"shop","#,
        r#""method":"tools/call","tool":"pay","verdict":"allow","#,
        r#""policy":{"name":"shop","revision":1,"digest":"shop"},"#,
        r#""grant_revision":1,"server_revision":1"#
    );
    bank.numbered("intent", &call, id, intent);
    let solo = [id, "solo", "", "shop"];
    bank.outcome(solo, &call);
    bank.census(&[solo]);
    let exports = bank.signed("ownerless");
    let report = exports.export(&of_grant("solo")).unwrap();
    assert_eq!(outcome_of(&report), VALID, "{report}");
    let records = exports.text("partial/records.jsonl");
    assert!(records.contains("public: checked") && !records.contains("not ours"));
}

/// Anna calls with two grants, and is renamed with only the first. A new user takes her name.
fn with_reused_name() -> (Bank, TestGrant) {
    let mut bank = Bank::new();
    bank.call(&[MINE, SECOND]);
    bank.admin("role_put", "berg", "reader", "");
    let renamed = r#","fields":[["owner","Anna@bank.example","berg"]]"#;
    bank.admin("grant_put", MINE[0], MINE[1], renamed);
    bank.admin("owner_rename", MINE[2], "berg", "");
    let successor = ["Next00000001", "next", SECOND[2], "shop"];
    bank.grant(successor);
    bank.admin("role_put", SECOND[2], "auditor", "");
    bank.call(&[successor]);
    (bank, successor)
}

#[test]
fn an_export_follows_a_user_and_not_a_name() {
    let (mut bank, successor) = with_reused_name();
    let exports = bank.signed("reused");
    for (user, grants, absent) in
        [(SECOND[2], vec![successor[0]], "reader"), ("berg", vec![MINE[0], SECOND[0]], "auditor")]
    {
        let report = exports.export(&of_user(user)).unwrap();
        assert_eq!(outcome_of(&report), WARNED, "{report}");
        assert_eq!(Vec::from_iter(report.partial.unwrap().selection.grants), grants);
        assert!(!exports.text("partial/records.jsonl").contains(absent));
    }
    // The records must show that each claimed name was the user's.
    let claim = exports.text("partial/selection.json");
    let claim = claim.replace(r#""other_names":["#, r#""other_names":["ben","#);
    exports.away.put("out/partial/selection.json", claim.as_bytes());
    assert_eq!(outcome_of(&exports.verify()), (VerificationResult::Tampered, "foreign"));
}

#[test]
fn a_name_with_several_former_holders_needs_an_id() {
    let (mut bank, successor) = with_reused_name();
    bank.admin("owner_remove", "vault", successor[2], "");
    // The baseline of an upgrade gives both users their IDs.
    for (id, name, status) in [(1, "berg", "present"), (2, successor[2], "former")] {
        let user = format!(r#""object":"user","target":"usr_{id:016}","name":"{name}""#);
        let fields = format!(r#""revision":0,"fields":[["status","{status}"]]"#);
        bank.add("baseline", None, &format!("{user},{fields}"));
    }
    let exports = bank.signed("former");
    let error = exports.export(&of_user(successor[2])).unwrap_err().to_string();
    let ids = ": usr_0000000000000001 (now `berg`), usr_0000000000000002 (last `anna@";
    assert!(error.contains(ids), "{error}");
    for (id, grants) in [(1, 2), (2, 1)] {
        let report = exports.export(&of_user(&format!("usr_{id:016}"))).unwrap();
        assert_eq!(outcome_of(&report), WARNED, "{report}");
        assert_eq!(report.partial.unwrap().grants.len(), grants);
    }
}

#[test]
fn an_export_by_id_has_the_parts_of_the_grant() {
    let mut bank = Bank::new();
    let part = ["Part00000001", "mine/other", MINE[2], "other"];
    bank.admin("grant_put", part[0], part[1], r#","fields":[["parent","","Mine00000001"]]"#);
    bank.call(&[MINE, part, SECOND]);
    let report = bank.signed("parts").export(&of_grant(MINE[0])).unwrap();
    assert_eq!(outcome_of(&report), WARNED, "{report}");
    assert_eq!(Vec::from_iter(report.partial.unwrap().selection.grants), [MINE[0], part[0]]);
}
