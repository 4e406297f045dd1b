//! What an auditor does without the node's disk: exports over the admin API, and reads the result
//! with `tollbook-verify`.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use tollbook_kit::mock::{MockAction, MockUpstream};
use tollbook_kit::{Process, assert_has, binary, eventually, text, tollbook};

use crate::injection::recheck::{IDENTITY, RECIPIENT};
use crate::tools::fixture::{ClusterFixture, content, result, whole};

const POLICY: &str = r#"{"version": "1", "default": "deny", "tools": {"pay": {"require": [
  {"conditions": [{"path": "args.amount", "op": "lte", "value": 100}]}]}}}"#;

struct Audit {
    fixture: ClusterFixture,
    /// The flags that name the node, and a token with the role `auditor`.
    remote: String,
}

impl Audit {
    /// Ann and Ben have each made one allowed call and one denied call.
    fn new() -> Self {
        let fixture = ClusterFixture::of(1, "");
        fixture.server("bank", &[json!([])]).lock().answer = whole(&result(&content("paid")));
        let policy = fixture.file("p.json", &POLICY);
        fixture.run(&format!("policy apply p {policy}"), 0);
        for user in ["ann", "ben"] {
            let agent =
                fixture.granted(&format!("{user}-bot --server bank --policy p --user {user}"));
            assert_has(&agent.call("pay", &json!({"amount": 50})), "paid");
            assert_has(&agent.call("pay", &json!({"amount": 500})), "POLICY DENIED");
        }
        fixture.file("key", &IDENTITY);
        let token = fixture.user("ida", "auditor").1;
        let remote = format!("--addr {} {token}", fixture.nodes[0].address("admin"));
        Self { fixture, remote }
    }

    #[track_caller]
    fn run(&self, mut command: Command, line: &str, exit: i32) -> String {
        let home = self.fixture.home.path();
        command.current_dir(home).env("XDG_CACHE_HOME", home.join("cache"));
        let output = command.args(line.split_whitespace()).output().unwrap();
        assert_eq!(output.status.code(), Some(exit), "{line}: {output:?}");
        text(&output.stdout)
    }

    #[track_caller]
    fn audit(&self, line: &str, exit: i32) -> String {
        self.run(tollbook(), &format!("audit {line}"), exit)
    }

    /// Runs a command in both programs, which must print the same.
    #[track_caller]
    fn both(&self, line: &str, exit: i32) -> String {
        let verifier = Command::new(binary().with_file_name("tollbook-verify"));
        let printed = self.run(verifier, line, exit);
        assert_eq!(printed, self.audit(line, exit), "{line}");
        printed
    }

    #[track_caller]
    fn export(&self, words: &str, exit: i32) -> String {
        let printed = self.audit(&format!("export {words} {}", self.remote), exit);
        for entry in fs::read_dir(self.fixture.home.path()).unwrap() {
            let name = entry.unwrap().file_name();
            assert!(!name.to_string_lossy().starts_with("tollbook-download"));
        }
        printed
    }
}

#[test]
fn an_export_over_the_api_is_recorded_and_rechecked_by_the_verifier() {
    let audit = Audit::new();
    audit.export(&format!("all --payloads --recipient {RECIPIENT}"), 0);
    let calls = audit.both("calls all --decision deny --format csv", 0);
    assert_eq!(calls.lines().count(), 3, "{calls}");
    assert_has(&audit.both("access all", 0), "ben-bot");
    assert_has(&audit.both("recheck all --identity key --trust n0/trust.policy", 0), "2 confirmed");
    assert_has(&audit.both("recheck all --trust n0/trust.policy", 4), "2 not checked");
    for (flag, result, confirmed, exit) in
        [("--identity key", "enforced", 2, 0), ("", "incomplete", 0, 4)]
    {
        let report =
            audit.both(&format!("report all --trust n0/trust.policy --format json {flag}"), exit);
        let expected = json!({
            "result": result, "confirmed": confirmed, "violated": 0, "not_checkable": 2 - confirmed
        });
        assert_eq!(report.parse::<Value>().unwrap()["recheck"], expected);
    }
    let all = audit.fixture.home.path().join("all");
    assert_has(&fs::read_to_string(all.join("report.html")).unwrap(), "2 not checkable");
    let segments = fs::read_dir(all.join("log/seg")).unwrap();
    let records: Vec<u8> = segments.flat_map(|it| fs::read(it.unwrap().path()).unwrap()).collect();
    assert_has(&String::from_utf8_lossy(&records), r#""actor":"ida","action":"export""#);
    audit.export("all", 1);
}

#[test]
fn a_partial_export_over_the_api_proves_its_end_and_names_no_other_user() {
    let audit = Audit::new();
    let words = format!("ann --user ann --payloads --recipient {RECIPIENT}");
    let printed = audit.export(&words, 0);
    assert!(printed.starts_with("valid\n") && printed.contains("complete until"), "{printed}");
    let records = audit.fixture.home.path().join("ann/partial/records.jsonl");
    assert!(!fs::read_to_string(records).unwrap().contains("ben-bot"));
    let rechecked = audit.both("recheck ann --identity key --trust n0/trust.policy", 4);
    assert_has(&rechecked, "1 confirmed");
    assert_has(&rechecked, "cannot show whether a call passed a lock");
    let without = audit.both("recheck ann --identity key --trust n0/trust.policy --no-locks", 0);
    assert_has(&without, "out of scope: other grants, locks");
    audit.export("nobody --user nobody", 6);
    let monitor = audit.fixture.user("max", "monitor").1;
    let addr = audit.fixture.nodes[0].address("admin");
    audit.audit(&format!("export denied --addr {addr} {monitor}"), 5);
    for name in ["nobody", "denied"] {
        assert!(!audit.fixture.home.path().join(name).exists());
    }
}

#[test]
fn an_interrupted_export_deletes_its_copy_of_the_whole_log() {
    let fixture = ClusterFixture::of(1, "");
    let token = fixture.user("ida", "auditor").1;
    let silent_node = MockUpstream::spawn(|_| MockAction::Mute);
    let handover = tempfile::tempdir().unwrap();
    let mut command = tollbook();
    command.args(["audit", "export", "--user", "ann"]).arg(handover.path().join("ann"));
    let export = Process::spawn(command.arg("--addr").arg(silent_node.url()).arg(token));
    let entries = || fs::read_dir(handover.path()).unwrap().count();
    eventually(|| (silent_node.connections() > 0).then_some(()));
    assert_eq!(entries(), 1);
    assert_eq!(export.terminate().code(), Some(1));
    assert_eq!(entries(), 0);
}

#[test]
fn a_backup_is_rechecked_with_its_key() {
    let audit = Audit::new();
    let backup = audit.fixture.home.path().join("backup");
    audit.fixture.run(&format!("backup create {}", backup.display()), 0);
    assert_has(&audit.both("recheck backup --trust n0/trust.policy", 4), "2 not checked");
    let key = audit.fixture.nodes[0].dir.join("keys/seal.key");
    let line = format!("recheck backup --trust n0/trust.policy --seal-key {}", key.display());
    assert_has(&audit.audit(&line, 0), "2 confirmed");
    audit.audit(&format!("{line} --identity key"), 2);
}
