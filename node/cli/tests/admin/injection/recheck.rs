//! The evidence of a real node that uses known values: rechecks, changes and reports.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, text, tollbook};

use super::confirmation::MyAccess;
use crate::oauth::fixture::SsoFixture;
use crate::tools::fixture::{Agent, ClusterFixture, content, request_in, result, whole};

pub(crate) const IDENTITY: &str =
    "AGE-SECRET-KEY-1LSFHHEFRMDUT0Y694KM67N9ZPCTRLETHWPSJ7AC2UJEUAY20RP0Q0AMGGX";
pub(crate) const RECIPIENT: &str = "age1pz0mcdxz7f4rvysjlqqfsc6u25cjgnrvp54rjca3cg74yghq833s8q2c80";
const POLICY: &str = r#"{"version": "1", "default": "deny",
  "sets": {"contacts": {"kind": "email"}, "partners": {"kind": "email", "shared": true}},
  "tools": {
    "sent": {"remember": [{"set": "contacts", "rows": "result.mails[*]", "field": "row.to"}]},
    "send": {"deny_if": [{"ask": "1h", "approvers": "owner", "conditions": [
      {"path": "args.to", "op": "not_known", "value": ["contacts", "partners"]}]}]},
    "pay": {"limits": [
      {"counter": "out", "window": "month", "increment_bytes": "args", "max": 1000,
       "scope": "grant"},
      {"counter": "money", "window": "month", "increment_from": "args.amount", "decimals": 2,
       "max": 0.3, "scope": "grant", "ask": "1h"}]}}}"#;

struct Mailbox {
    fixture: ClusterFixture,
    agent: Agent,
    approver: String,
    auditor: String,
}

impl Mailbox {
    fn new() -> Self {
        Self::on(ClusterFixture::of(1, ""))
    }

    /// Ann knows `added`, `learned` and `approved`, and everyone knows `p0` to `p39`. Two calls
    /// have passed.
    fn on(fixture: ClusterFixture) -> Self {
        let mails = content(r#"{"mails":[{"to":"learned@example.com"}]}"#);
        fixture.server("mail", &[json!([])]).lock().answer = whole(&result(&mails));
        fixture.run(&format!("policy apply p {}", fixture.file("p.json", &POLICY)), 0);
        let agent = fixture.granted("bot --server mail --policy p --user ann");
        let partners = Vec::from_iter((0..40).map(|at| format!("p{at}@example.com"))).join(" ");
        fixture.run(&format!("set add partners {partners} --kind email"), 0);
        fixture.run("set add contacts added@example.com --kind email --user ann", 0);
        fixture.file("key", &IDENTITY);
        let mailbox = Self {
            approver: fixture.user("ben", "approver").1,
            auditor: fixture.user("ida", "auditor").1,
            fixture,
            agent,
        };
        assert_has(&mailbox.agent.call("sent", &json!({})), "mails");
        mailbox.approved("send", &json!({"to": "approved@example.com"}), "--remember");
        mailbox
    }

    fn approved(&self, tool: &str, arguments: &Value, flag: &str) {
        let (request, approver) = (request_in(&self.agent.call(tool, arguments)), &self.approver);
        self.fixture.run(&format!("approval approve {request} {flag} {approver}"), 0);
        assert_has(&self.agent.call(tool, arguments), "mails");
    }

    fn send(&self, names: &str) {
        let to = Vec::from_iter(names.split(' ').map(|name| format!("{name}@example.com")));
        assert_has(&self.agent.call("send", &json!({"to": to})), "mails");
    }

    /// Runs `tollbook audit` in the fixture's folder, and returns its output.
    fn audit(&self, line: &str) -> String {
        let mut command = tollbook();
        command.current_dir(self.fixture.home.path()).arg("audit");
        let output = command.args(line.split_whitespace()).output().unwrap();
        assert!(!output.stdout.is_empty(), "{line}: {output:?}");
        text(&output.stdout)
    }

    fn export(&self, words: &str) {
        let dir = self.fixture.nodes[0].dir.display();
        eventually(|| {
            self.audit(&format!("verify {dir} --json")).contains(r#""unsealed":0"#).then_some(())
        });
        let auditor = &self.auditor;
        self.audit(&format!("export {dir} {words} --payloads --recipient {RECIPIENT} {auditor}"));
    }

    /// The numbers of confirmed and unchecked calls, and the reasons for the latter.
    fn recheck(&self, words: &str) -> Value {
        let report: Value = self.audit(&format!("recheck {words} --output json")).parse().unwrap();
        assert_eq!(report["calls"]["violating"], 0, "{report}");
        let reasons = report["not_checked"].as_array().unwrap().iter();
        let (calls, reasons) = (&report["calls"], Vec::from_iter(reasons.map(|it| &it["reason"])));
        json!([calls["confirmed"], calls["unchecked"], reasons])
    }
}

#[test]
fn calls_with_known_values_are_confirmed_only_with_the_keys_of_a_whole_export() {
    let mailbox = Mailbox::new();
    let fixture = &mailbox.fixture;
    mailbox.send("added learned approved p39");
    mailbox.approved("send", &json!({"to": "once@example.com"}), "");
    fixture.run("user rename ann anne", 0);
    mailbox.send("added learned approved");
    mailbox.export("part --user anne");
    assert_eq!(mailbox.recheck("part -i key"), json!([1, 4, ["set_records"]]));

    let ownerless = fixture.granted("job --server mail --policy p");
    for (tool, arguments) in [
        ("sent", json!({})),
        ("send", json!({"to": "learned@example.com"})),
        ("pay", json!({"amount": 0.3})),
    ] {
        assert_has(&ownerless.call(tool, &arguments), "mails");
    }
    mailbox.approved("pay", &json!({"amount": 0.31}), "");
    fixture.run("user remove anne", 0);
    mailbox.export("all");
    assert_eq!(mailbox.recheck("all -i key"), json!([9, 0, []]));
    assert_eq!(mailbox.recheck("all"), json!([2, 7, ["not_exported"]]));

    // This period has no calls, so only the key of the values is erased.
    fixture.run("audit erase --user anne --until 2001-01-01", 0);
    mailbox.export("erased");
    assert_eq!(mailbox.recheck("erased -i key"), json!([5, 4, ["set_key"]]));
}

#[test]
fn after_a_prune_the_baseline_has_the_values() {
    let mailbox = Mailbox::new();
    let (fixture, node) = (&mailbox.fixture, &mailbox.fixture.nodes[0]);
    // A membership change starts a new segment.
    node.join("other");
    fixture.json("cluster remove other");
    mailbox.send("learned approved p39");
    mailbox.send("added");
    fixture.run("set remove contacts added@example.com --user ann", 0);
    let first = fixture.json("audit prune --before 2100-01-01 --yes")["first_kept"].as_u64();
    eventually(|| {
        (tollbook_audit::dir::segments(&node.dir).ok()?.first().copied() == first).then_some(())
    });
    mailbox.send("learned approved p0");
    mailbox.approved("send", &json!({"to": "added@example.com"}), "");
    mailbox.export("all");
    assert_eq!(mailbox.recheck("all -i key"), json!([3, 1, ["set_records"]]));
}

#[test]
fn restored_values_count_although_their_calls_are_in_the_former_log() {
    let mut mailbox = Mailbox::new();
    let home = mailbox.fixture.home.path();
    mailbox.fixture.json(&format!("backup create {}", home.join("backup").display()));
    let line = "backup restore backup --dir new --grants keep --seal-key n0/keys/seal.key \
                --trust n0/trust.policy";
    let restored =
        tollbook().current_dir(home).args(line.split(' ')).args(Node::LISTENERS).output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    mailbox.fixture.nodes[0] = Node::serve_restored(&home.join("new"));
    mailbox.agent = mailbox.agent.at(&mailbox.fixture.nodes[0]);
    mailbox.auditor = mailbox.fixture.user("ivo", "auditor").1;
    mailbox.send("added learned approved p0");
    mailbox.export("all");
    assert_eq!(mailbox.recheck("all -i key"), json!([1, 0, []]));
}

#[test]
fn calls_and_values_that_the_owner_confirmed_pass_a_recheck() {
    let mut sso = SsoFixture::start(1, "");
    let mailbox = Mailbox::on(ClusterFixture {
        nodes: std::mem::take(&mut sso.nodes),
        home: tempfile::tempdir().unwrap(),
    });
    let mut page = MyAccess::sign_in(&sso, "ann");
    for (name, remember) in [("once", false), ("always", true)] {
        let arguments = json!({"to": [format!("{name}@example.com")]});
        page.confirm(&request_in(&mailbox.agent.call("send", &arguments)), remember);
        mailbox.send(name);
    }
    mailbox.send("always");
    mailbox.export("all");
    assert_eq!(mailbox.recheck("all -i key"), json!([5, 0, []]));
    assert!(!mailbox.audit("changes all").contains("owner_confirm"));
    assert_has(&mailbox.audit("changes all --object confirmation"), "authentication: fresh");
}

#[test]
fn values_from_calls_are_not_listed_or_counted_as_changes() {
    let mailbox = Mailbox::new();
    let changes = |filter| mailbox.fixture.run(&format!("audit changes {filter}"), 0);
    for (filter, rows) in [("", 2), ("--object set", 4), ("--object set --name ann", 3)] {
        let table = changes(filter);
        assert_eq!(table.matches("set_add").count(), rows, "{table}");
        assert_has(&table, "ann/contacts");
    }
    assert_has(&changes("--name partners"), "values: 40");
    mailbox.export("all");
    let report = fs::read_to_string(mailbox.fixture.home.path().join("all/report.html")).unwrap();
    assert_has(&report, "2 to known values");
    assert!(!report.contains("@example.com"));
}
