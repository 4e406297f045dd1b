//! The encrypted payloads of an export.
#![expect(clippy::disallowed_methods, reason = "a test's files need no durability")]
#![expect(deprecated, reason = "`age-keygen` makes classic keys by default")]

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;

use age::secrecy::ExposeSecret as _;
use tempfile::TempDir;

use tollbook_audit::commitment::commit;
use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::layout::segment_name;
use tollbook_audit::note::LogKey;
use tollbook_audit::read::RecordView;
use tollbook_audit::record::RecordVersion;
use tollbook_audit::trust::single_signer_text;
use tollbook_audit::{Frame, FrameOrigin, Head, Micros, PendingRecords, hex};
use tollbook_evidence::calls::PayloadLine;
use tollbook_evidence::package::{
    PackageError, PayloadReader, PayloadTotals, Recipients, attach_payloads, opens, read_identities,
};
use tollbook_report::{EvidenceQuery, PAYLOADS_FILE, SignedRecords};

const ORIGIN: &str = "test/tollbook/1";
const OPENING: [u8; 32] = [9; 32];

/// A signed log with calls of the grants `mine`, `other` and `mine`, and a node's payload lines.
struct Site {
    home: TempDir,
    /// Arguments and result of each call.
    lines: Vec<PayloadLine>,
}

impl Site {
    fn new() -> Self {
        let key = LogKey::from_seed(ORIGIN, &[7; 32]).unwrap();
        let mut records = vec![format!(
            r#""genesis","t":1,"node":1,"origin":"{ORIGIN}","log_key":"{}","software":"t""#,
            key.verifier()
        )];
        for (action, target) in [("server", "s"), ("grant", "mine"), ("grant", "other")] {
            records.push(format!(
                "\"admin\",\"t\":1,\"node\":1,\"actor\":\"a\",\"action\":\"{action}_put\",\
                 \"target\":\"{target}\",\"name\":\"{target}\",\"revision\":1"
            ));
        }
        let mut lines = Vec::new();
        for (call, grant, gs) in [("c1", "mine", 1), ("c2", "other", 1), ("c3", "mine", 3)] {
            // More than one of age's 64 KiB chunks.
            let value = format!(r#"{{"iban":"canary-{call}","text":"{}"}}"#, "é".repeat(40_000));
            let commitment = hex(&commit(&OPENING, value.as_bytes()));
            let hash = "0".repeat(32);
            let payload = format!(r#""payload":{{"file":4,"at":0,"bytes":1,"hash":"{hash}"}}"#);
            let head =
                |gs| format!(r#""call":"{call}","t":1,"node":1,"gs":{gs},"grant":"{grant}""#);
            let intent = format!(
                "\"intent\",{},\"label\":\"{grant}\",\"client\":\"\",\"server\":\"s\",\
                 \"server_name\":\"s\",\"method\":\"tools/call\",\"verdict\":\"allow\",\
                 \"grant_revision\":1,\"server_revision\":1,\"commitments\":[[\"args\",\
                 \"{commitment}\"]],{payload}",
                head(gs)
            );
            let outcome = format!(
                "\"outcome\",{},\"status\":\"ok\",\"bytes\":1,\"duration_us\":1,\
                 \"result_commitment\":\"{commitment}\",{payload}",
                head(gs + 1)
            );
            for (path, record) in [("args", intent), ("reply", outcome)] {
                lines.push(PayloadLine {
                    index: records.len() as u64,
                    call: call.into(),
                    path: path.into(),
                    value: Some(value.clone()),
                    opening: Some(hex(&OPENING)),
                    ..PayloadLine::default()
                });
                records.push(record);
            }
        }
        let home = TempDir::new().unwrap();
        let site = Self { home, lines };
        site.write(&key, &records);
        site
    }

    fn write(&self, key: &LogKey, records: &[String]) {
        let entry =
            FrameOrigin { term: 1, log_index: 1, config_epoch: 1, node: 1, wall_us: Micros(1) };
        let whole = |record: &String| format!(r#"{{"v":2,"k":{record}}}"#).into_bytes();
        let records: Vec<Vec<u8>> = records.iter().map(whole).collect();
        let (mut head, mut frames) = Head::begin(ORIGIN, &entry, PendingRecords::of(&records[..1]));
        frames.extend(head.append(&entry, PendingRecords::of(&records[1..])));
        let sealed = head.seal(&entry, RecordVersion::Two, None).unwrap();
        frames.push(sealed.frame);
        fs::create_dir_all(self.path("node/log/seg")).unwrap();
        for Frame { bytes, .. } in frames {
            let path = self.path("node/log/seg").join(segment_name(0));
            let file = OpenOptions::new().create(true).append(true).open(path);
            file.unwrap().write_all(&bytes).unwrap();
        }
        let (note, trust) = (key.sign(&sealed.checkpoint), key.verifier());
        fs::write(self.path("node/log/checkpoint"), note).unwrap();
        fs::write(self.path("node/trust.policy"), single_signer_text(&trust)).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn chosen(&self, places: &[usize]) -> Vec<PayloadLine> {
        places.iter().map(|at| self.lines[*at].clone()).collect()
    }

    /// Writes an identity file, and returns its public key.
    fn key(&self, name: &str) -> String {
        let identity = age::x25519::Identity::generate();
        let text = format!("# a key\r\n{}\r\n", identity.to_string().expose_secret());
        fs::write(self.path(name), text).unwrap();
        identity.to_public().to_string()
    }

    fn export(&self, keys: &[&str], lines: &[PayloadLine]) -> Result<PayloadTotals, PackageError> {
        let wanted = EvidenceQuery::new(Some("mine"), None, None).unwrap();
        let (node, out, options) = (self.path("node"), self.path("out"), VerifyOptions::default());
        let mut staged =
            tollbook_report::stage_export(&node, &out, &wanted, &options, &mut |_| (), &mut ())?;
        let totals = attach_payloads(&mut staged, &Recipients::parse(keys)?, |sink| {
            assert_eq!(sink.filter().grants, ["mine"]);
            let mut texts = lines.iter().map(|line| serde_json::to_vec(line).unwrap());
            texts.try_for_each(|text| sink.line(&text))
        })?;
        staged.finish()?;
        Ok(totals)
    }

    fn open(&self, key: &str) -> Result<PayloadReader, PackageError> {
        let identities = read_identities(&self.path(key))?;
        Ok(PayloadReader::open(&self.path("out"), &identities)?.unwrap())
    }
}

#[test]
fn each_recipient_reads_the_payloads_and_no_file_has_them_in_plaintext() {
    let site = Site::new();
    let mut lines = site.chosen(&[0, 1, 4, 5]);
    (lines[3].value, lines[3].opening) = (None, None);
    lines[3].missing = Some("expired".into());
    let totals = site.export(&[&site.key("one"), &site.key("two")], &lines);
    let totals = totals.unwrap();
    assert_eq!((totals.included, totals.unavailable["expired"]), (3, 1));
    for key in ["one", "two"] {
        let read: Result<Vec<_>, _> = site.open(key).unwrap().collect();
        assert_eq!(read.unwrap(), lines);
    }
    site.key("stranger");
    let stranger = site.open("stranger");
    assert!(matches!(stranger, Err(PackageError::WrongIdentity)));
    let sums = fs::read_to_string(site.path("out/SHA256SUMS")).unwrap();
    assert!(sums.contains(PAYLOADS_FILE));
    for (_, name) in sums.lines().filter_map(|line| line.split_once("  ")) {
        let bytes = fs::read(site.path("out").join(name)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("canary"), "{name}");
    }
    let report = dir::verify(&site.path("out"), &VerifyOptions::default());
    let (mut reader, mut opened) = (site.open("one").unwrap(), Vec::new());
    for record in SignedRecords::open(&site.path("out"), &report).unwrap() {
        let (index, record) = record.unwrap();
        if let Some(line) = reader.arguments_of(index).unwrap() {
            assert!(opens(&line, &RecordView::parse(&record).unwrap()));
            opened.push(line.call);
        }
    }
    assert_eq!(opened, ["c1", "c3"]);
}

#[test]
fn payloads_that_are_not_those_of_the_records_leave_no_export() {
    let site = Site::new();
    let key = site.key("key");
    let changed = |at: usize| {
        let mut lines = site.chosen(&[0, 1, 4, 5]);
        lines[at].value = Some("{}".into());
        lines
    };
    for (what, lines) in [
        ("foreign arguments", site.chosen(&[0, 1, 2, 4, 5])),
        ("a foreign result", site.chosen(&[0, 1, 4, 5, 3])),
        ("a call is left out", site.chosen(&[0, 1])),
        ("out of order", site.chosen(&[4, 5, 0, 1])),
        ("changed arguments", changed(2)),
        ("a changed result", changed(3)),
    ] {
        let error = site.export(&[&key], &lines).unwrap_err();
        assert!(matches!(error, PackageError::Mismatch { .. }), "{what}");
        assert!(!site.path("out").exists(), "{what}");
    }
}

#[test]
fn a_cut_or_changed_file_is_damaged() {
    let site = Site::new();
    let lines = site.chosen(&[0, 1, 4, 5]);
    site.export(&[&site.key("key")], &lines).unwrap();
    let path = site.path("out").join(PAYLOADS_FILE);
    let bytes = fs::read(&path).unwrap();
    let mut changed = bytes.clone();
    changed[100_000] ^= 1;
    for bad in [&bytes[..0], &bytes[..70_000], &bytes[..bytes.len() - 1], &changed] {
        fs::write(&path, bad).unwrap();
        let read: Result<Vec<_>, _> = site.open("key").and_then(Iterator::collect);
        assert!(matches!(read, Err(PackageError::Damaged)), "{read:?}");
    }
}

#[test]
fn a_wrong_key_is_explained_and_never_repeated() {
    let site = Site::new();
    let (public, none) = (site.key("secret"), &[] as &[&str]);
    let error = Recipients::read(none, &[site.path("secret")]).unwrap_err();
    let text = error.to_string();
    assert!(text.starts_with("line 2 of") && text.contains("is a secret key"));
    assert!(!text.contains("AGE-SECRET"), "{text}");
    let error = Recipients::parse([&public, "age1typo"]).unwrap_err();
    assert!(error.to_string().starts_with("recipient 2 is not an age"));
    fs::write(site.path("keys"), "# nobody\n").unwrap();
    let empty = Recipients::read(none, &[site.path("keys")]);
    assert!(matches!(empty, Err(PackageError::NoRecipient)));
    fs::write(site.path("keys"), format!("\u{feff}# Ann\r\n\r\n{public} \r\n")).unwrap();
    Recipients::read(none, &[site.path("keys")]).unwrap();
    let public = read_identities(&site.path("keys"));
    assert!(matches!(public, Err(PackageError::Identity { .. })));
}

#[test]
#[ignore = "needs the programs `age` and `age-keygen`; `make interop` runs it"]
fn the_standard_tool_opens_the_payloads() {
    let site = Site::new();
    let run = |executable: &str, args: &[&str]| {
        let mut command = Command::new(executable);
        let output = command.args(args).current_dir(site.path("")).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    run("age-keygen", &["-o", "key"]);
    let (public, lines) = (run("age-keygen", &["-y", "key"]), site.chosen(&[0, 1, 4, 5]));
    site.export(&[&site.key("another"), &public], &lines).unwrap();
    let text = run("age", &["-d", "-i", "key", "out/payloads.jsonl.age"]);
    let read = text.lines().map(|line| serde_json::from_str(line).unwrap());
    assert_eq!(read.collect::<Vec<PayloadLine>>(), lines);
    assert_eq!(site.open("key").unwrap().count(), lines.len());
}
