//! A generated quarter of refunds and its ledger, with planted findings of every kind.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;

use tollbook_audit::Record;
use tollbook_audit::record::Approval;
use tollbook_evidence::history::rfc_3339;
use tollbook_evidence::package::read_identities;
use tollbook_evidence::recheck::{AuditorPolicy, Population, RecheckEvent, recheck_against};
use tollbook_evidence::reconcile::{LedgerMapping, LedgerRows, reconcile};
use tollbook_report::WorkingPaper;

use super::signed_log::{SignedLog, TestCall, to_test, write_identity};

const MINUTE_US: u64 = 60_000_000;
const DAY_US: u64 = 24 * 60 * MINUTE_US;
const USERS: u64 = 50;
/// How often each finding is planted.
const ROUNDS: u64 = 10;
const AUDITOR: &str = r#"{"version": "1", "default": "allow", "tools": {"refund": {
  "deny_if": [
    {"conditions": [{"path": "args.amount", "op": "lte", "value": 0}]},
    {"conditions": [{"path": "args.amount", "op": "gt", "value": 1000}], "ask": "1d",
     "approvers": 2, "approved_by": {"users": ["ben", "cleo", "dora", "emil"]}}],
  "limits": [{"counter": "sum", "window": "day", "scope": "owner", "max": 30000,
              "increment_from": "args.amount"}]}}}"#;
const MAPPING: &str = r#"{"match": [{"column": "ID", "path": "result.id"}],
  "compare": [{"column": "Amount", "path": "args.amount"}, {"column": "Part", "path": "args.part"}],
  "time": {"column": "Time", "within_minutes": 1}}"#;
/// Of this many refunds, one has the key that they all share.
const SHARED_KEY_EVERY: u64 = 20;

/// The calls or keys that a test must name, by the kind of finding.
pub(crate) type Planted = BTreeMap<&'static str, BTreeSet<String>>;

struct Quarter {
    log: SignedLog,
    ledger: BufWriter<File>,
    refunds: u64,
    of_policy: Planted,
    of_ledger: Planted,
}

fn grant_of(user: u64) -> String {
    format!("Grant{user:07}")
}

fn plant(planted: &mut Planted, kind: &'static str, what: &str) {
    planted.entry(kind).or_default().insert(what.to_owned());
}

impl Quarter {
    fn next_key(&mut self) -> String {
        self.refunds += 1;
        format!("re_{}", self.refunds)
    }

    fn add_row(&mut self, key: &str, amount: i64) {
        let time = rfc_3339(self.log.now());
        writeln!(self.ledger, "{key};{amount},00;{time}").expect("the folder is writable");
    }

    /// Makes a call, which has no outcome without a `key`. Returns its ID.
    fn call(&mut self, call: TestCall<'_>, amount: i64, key: Option<&str>) -> String {
        let arguments = format!(r#"{{"amount":{amount}}}"#);
        let id = self.log.intent(TestCall { tool: "refund", arguments: &arguments, ..call });
        if let Some(key) = key {
            let result = format!(r#"{{"result":{{"structuredContent":{{"id":"{key}"}}}}}}"#);
            self.log.result((call.grant, &id), &result);
        }
        id
    }

    fn refund(&mut self, call: TestCall<'_>, amount: i64) -> (String, String) {
        let key = self.next_key();
        self.add_row(&key, amount);
        (self.call(call, amount, Some(&key)), key)
    }

    /// Its number tells it from the other refunds with that key.
    fn refund_under_shared_key(&mut self, call: TestCall<'_>, number: u64) {
        let time = rfc_3339(self.log.now());
        writeln!(self.ledger, "shared;1,00;{time};{number}").expect("the folder is writable");
        let arguments = format!(r#"{{"amount":1,"part":{number}}}"#);
        let id = self.log.intent(TestCall { tool: "refund", arguments: &arguments, ..call });
        self.log.result((call.grant, &id), r#"{"result":{"structuredContent":{"id":"shared"}}}"#);
    }

    fn approved(&mut self, grant: &str, approvers: &[&str], amount: i64) -> String {
        let request = self.next_key();
        let call = TestCall { grant, request: Some(&request), ..TestCall::default() };
        let first = self.call(TestCall { is_denied: true, ..call }, amount, None);
        for user in approvers {
            let approval = Approval {
                grant,
                request: &request,
                user,
                decision: "approve",
                reason: None,
                call_digest: "00",
                policy_digest: &self.log.policy.1.clone(),
                tool_definition: None,
            };
            self.log.push(Some(&first), &Record::Approval(approval));
        }
        self.refund(call, amount).0
    }

    /// Each group has its own user and hour, so that no unreadable call hides another finding.
    fn plant_findings(&mut self) {
        let [one, two, three] = [USERS, USERS + 1, USERS + 2].map(grant_of);
        let call = TestCall { grant: &one, ..TestCall::default() };
        self.approved(&one, &["ben", "dora"], 2_000);
        for id in [
            self.refund(call, 1_001).0,
            self.refund(call, 0).0,
            self.approved(&one, &["ben"], 2_000),
            self.approved(&one, &["ben", "fred"], 2_000),
            self.approved(&two, &["ben", "cleo"], 30_001),
        ] {
            plant(&mut self.of_policy, "exception", &id);
        }
        let [direct, unbooked, other] = [(); 3].map(|()| self.next_key());
        self.add_row(&direct, 5);
        plant(&mut self.of_ledger, "row_without_call", &direct);
        self.call(call, 5, Some(&unbooked));
        plant(&mut self.of_ledger, "call_without_row", &unbooked);
        self.add_row(&other, 50);
        self.call(call, 5, Some(&other));
        plant(&mut self.of_ledger, "difference", &other);
        let (_, key) = self.refund(call, 5);
        self.add_row(&key, 5);
        plant(&mut self.of_ledger, "duplicate_row", &key);
        let (_, key) = self.refund(call, 5);
        self.call(call, 5, Some(&key));
        plant(&mut self.of_ledger, "duplicate_call", &key);

        self.log.wait(60 * MINUTE_US);
        let call = TestCall { grant: &three, ..call };
        let crashed = self.next_key();
        self.add_row(&crashed, 5);
        let cut_off = self.call(call, 5, None);
        self.log.is_erased = true;
        let (erased, key) = self.refund(call, 5);
        self.log.is_erased = false;
        plant(&mut self.of_policy, "unchecked", &erased);
        for (id, key) in [(cut_off, crashed), (erased, key)] {
            plant(&mut self.of_ledger, "unreadable_call", &id);
            plant(&mut self.of_ledger, "undetermined", &key);
        }
        self.log.wait(DAY_US);
    }
}

/// Writes `export`, `key` and `ledger.csv` into `dir`. Returns what each command must find.
pub(crate) fn generate(dir: &Path, calls: u64) -> [Planted; 2] {
    let mut log = SignedLog::new(&dir.join("node"), r#"{"version": "1", "default": "allow"}"#);
    for user in 0..USERS + 3 {
        log.create_grant(&grant_of(user), &format!("user{user}"), "");
    }
    for user in ["ben", "cleo", "dora", "emil", "fred"] {
        log.admin(("role_put", user, "approver"), 0, &[("role", "", "approver")]);
    }
    let ledger = File::create(dir.join("ledger.csv")).expect("the folder is writable");
    let (of_policy, of_ledger) = (Planted::new(), Planted::new());
    let mut quarter =
        Quarter { log, ledger: BufWriter::new(ledger), refunds: 0, of_policy, of_ledger };
    writeln!(quarter.ledger, "Refunds\n\nID;Amount;Time;Part").expect("the folder is writable");
    for number in 0..calls {
        let grant = grant_of(number % USERS);
        let call = TestCall { grant: &grant, ..TestCall::default() };
        if number % SHARED_KEY_EVERY == 0 {
            quarter.refund_under_shared_key(call, number);
        } else {
            quarter.refund(call, 1 + (number % 9).cast_signed());
        }
        if number % USERS == 0 {
            quarter.log.wait(80 * DAY_US / calls * USERS);
        }
        if number % (calls / ROUNDS) == 0 {
            quarter.plant_findings();
        }
    }
    quarter.ledger.flush().expect("the folder is writable");
    quarter.log.export(&dir.join("export"), None, &write_identity(&dir.join("key")));
    [quarter.of_policy, quarter.of_ledger]
}

fn note(found: &mut Planted, event: &RecheckEvent<'_>) {
    if let RecheckEvent::Finding(finding) = event
        && finding.kind.name != "skipped_row"
    {
        let call = finding.call.as_ref().filter(|_| finding.key.is_empty());
        plant(found, finding.kind.name, call.map_or(&finding.key, |call| &call.id));
    }
}

pub(crate) fn test_policy(dir: &Path) -> (WorkingPaper, Planted) {
    let key = read_identities(&dir.join("key")).expect("it was generated");
    let (rules, mut found) = (AuditorPolicy::new(AUDITOR).expect("it is valid"), Planted::new());
    let paper = recheck_against(
        to_test(&[&dir.join("export")], &key),
        &rules,
        &Population::default(),
        &mut |event| note(&mut found, &event),
    );
    (paper.expect("the export is readable"), found)
}

pub(crate) fn reconcile_ledger(dir: &Path) -> (WorkingPaper, Planted) {
    let key = read_identities(&dir.join("key")).expect("it was generated");
    let options = LedgerMapping::read(MAPPING).expect("it is valid").options;
    let text = fs::read_to_string(dir.join("ledger.csv")).expect("it was generated");
    let (rows, mut found) =
        (LedgerRows::read(&text, &options).expect("it is valid"), Planted::new());
    let paper = reconcile(
        to_test(&[&dir.join("export")], &key),
        rows,
        &Population::default(),
        &mut |event| note(&mut found, &event),
    );
    (paper.expect("the export is readable"), found)
}
