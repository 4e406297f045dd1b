//! A log with every kind of record, as a cluster writes it. A new kind belongs in `chapter`.

use tollbook_audit::Record;
use tollbook_audit::record::{
    AdminRecord, Approval, BaselineRecord, CensusRecord, ConnectionRecord, IntentRecord,
    ListRecord, Manifest, ManifestTool, NodeRecord, OutcomeRecord, RecordVersion, RecordedDecision,
    RecordedPackage, RefusedRecord, ReplyInspection, SoftwareRecord, TextRecord,
};

use crate::audit_log::{AuditLog, call_id, key};
use crate::records::{
    ACCESS, ADMIN, DENY_AUTH, ERASE, LIST, MANIFEST, NODE, OUTCOME, PRUNE, REFUSED, RESERVATION,
    STATE, full_intent,
};

const APPROVAL: Approval<'_> = Approval {
    grant: "Gr4nt0000001",
    request: "7f3k2m",
    user: "bob",
    decision: "refuse",
    reason: Some("Not this customer."),
    call_digest: "0a",
    policy_digest: "0b",
    tool_definition: Some("0c"),
};

const CONNECTION: ConnectionRecord<'_> = ConnectionRecord {
    grant: Some("Gr4nt0000001"),
    label: Some("ci-bot"),
    owner: Some("ann"),
    server: MANIFEST.server,
    server_name: Some("files"),
    host: Some("example.com"),
    port: Some(443),
    decision: "deny",
    reason: "not_listed",
    count: 2,
};

const SOFTWARE: SoftwareRecord<'_> = SoftwareRecord {
    server: MANIFEST.server,
    server_name: "files",
    change: "changed",
    reported_name: Some("files \"pro\""),
    reported_version: Some("2.0\u{1b}[2K"),
    package: Some(RecordedPackage {
        ecosystem: "npm",
        name: "@acme/files",
        version: Some("2.0.1"),
        sha256: "0e",
    }),
    previous: Some("files 1.0"),
    skipped: 3,
};

impl AuditLog {
    /// A log of this many chapters, each ending in a checkpoint.
    pub(crate) fn of_all_kinds(chapters: u64) -> Self {
        let mut audit_log = Self::new();
        for number in 0..chapters {
            audit_log.chapter(number);
        }
        audit_log
    }

    /// Appends every kind of record, in each form that its events, decisions and statuses give it.
    fn chapter(&mut self, number: u64) {
        let call = |of: u64| call_id(number * 10 + of);
        self.publish();
        self.membership();
        self.started();
        self.meta.term += 1;
        self.led(self.meta.term);
        self.clamped();
        let first = key().verifier().to_string();
        self.rekeyed(&first, "acme.example/next+00000000+AQ==");
        self.rekeyed("acme.example/next+00000000+AQ==", &first);
        self.allowed_in_full(&call(0));
        self.outcome(&call(0), "unknown", false);
        self.refunded(&call(0));
        self.call(number * 10 + 1);
        self.entry_of_many(&call(2));
        self.outcome(&call(2), "tool_error", false);
        self.befell("refused");
        self.recovered();
        self.befell("stop");
        self.read_and_counted();
        self.entry(&[(None, Record::State(STATE))]);
        self.checkpoint();
    }

    /// A quarantined tool, an approved call, and its redacted result.
    pub(crate) fn controlled(&mut self) {
        self.version = RecordVersion::Two;
        let tool = Some(ManifestTool {
            name: "refund",
            state: "changed",
            findings: &["hidden: it has one"],
        });
        let intent = IntentRecord {
            gs: self.next_gs(),
            verdict: RecordedDecision::Allow,
            grant_revision: 1,
            request: Some(APPROVAL.request),
            ..full_intent()
        };
        let inspection = ReplyInspection {
            inspected: Some("redacted"),
            finds: &[("/tools/refund/results/0", 2)],
            delivered_commitment: Some("0d"),
            seen: &[("public", 17)],
        };
        let outcome = OutcomeRecord { gs: self.next_gs(), late: false, inspection, ..OUTCOME };
        self.entry(&[
            (None, Record::Manifest(Manifest { tool, ..MANIFEST })),
            (Some(&call_id(80)), Record::Approval(APPROVAL)),
            (Some(&call_id(81)), Record::Intent(intent)),
            (Some(&call_id(81)), Record::Outcome(outcome)),
        ]);
        self.checkpoint();
    }

    /// A change with its fields, a baseline, and a text.
    pub(crate) fn described(&mut self) {
        self.version = RecordVersion::Two;
        let admin = AdminRecord {
            fields: &[("name", "ci-bot", "ci-bot"), ("policy", "", "a \"b\"")],
            ..ADMIN
        };
        let baseline = BaselineRecord {
            object: "role",
            target: "bob",
            name: "approver",
            revision: 0,
            fields: &[("role", "approver")],
        };
        let text = TextRecord {
            of: "policy",
            digest: "0b",
            part: 1,
            parts: 1,
            chunk: "{\n\"default\": \"deny\"}",
        };
        self.entry(&[
            (None, Record::Admin(admin)),
            (None, Record::Baseline(baseline)),
            (None, Record::Text(text)),
        ]);
        self.checkpoint();
    }

    /// Connections and versions of a server, each with all fields and with the fewest.
    pub(crate) fn sandboxed(&mut self) {
        self.version = RecordVersion::Two;
        let lookups = ConnectionRecord {
            grant: None,
            label: None,
            owner: None,
            server_name: None,
            host: None,
            port: None,
            decision: "allow",
            reason: "observed",
            ..CONNECTION
        };
        let first = SoftwareRecord {
            change: "first",
            reported_name: None,
            package: None,
            previous: None,
            skipped: 0,
            ..SOFTWARE
        };
        self.entry(&[
            (None, Record::Software(first)),
            (None, Record::Software(SOFTWARE)),
            (None, Record::Connection(CONNECTION)),
            (None, Record::Connection(lookups)),
        ]);
        self.checkpoint();
    }

    fn next_gs(&mut self) -> u64 {
        self.gs += 1;
        self.gs
    }

    fn allowed_in_full(&mut self, call: &str) {
        let intent = IntentRecord {
            gs: self.next_gs(),
            verdict: RecordedDecision::Allow,
            grant_revision: 1,
            clear: &[("args.order", "\"A-17\""), ("args.amount", "250")],
            ..full_intent()
        };
        self.entry(&[(Some(call), Record::Intent(intent))]);
    }

    /// A late outcome with all its fields.
    fn refunded(&mut self, call: &str) {
        let outcome =
            OutcomeRecord { gs: self.next_gs(), refunds: &[RESERVATION, RESERVATION], ..OUTCOME };
        self.entry(&[(Some(call), Record::Outcome(outcome))]);
    }

    /// One frame of six records, as a batch of commands makes it.
    fn entry_of_many(&mut self, call: &str) {
        let denied = IntentRecord { gs: self.next_gs(), grant_revision: 1, ..full_intent() };
        let allowed = IntentRecord {
            gs: self.next_gs(),
            verdict: RecordedDecision::Allow,
            grant_revision: 1,
            ..full_intent()
        };
        let list = ListRecord { workload: None, gs: self.next_gs(), ..LIST };
        let refused = RefusedRecord { gs: self.next_gs(), ..REFUSED };
        self.entry(&[
            (None, Record::Admin(ADMIN)),
            (Some(call), Record::Intent(denied)),
            (None, Record::DenyAuth(DENY_AUTH)),
            (Some(call), Record::Intent(allowed)),
            (None, Record::List(list)),
            (None, Record::Refused(refused)),
        ]);
    }

    fn read_and_counted(&mut self) {
        let grants = &[("Gr4nt0000001", self.gs)];
        self.entry(&[
            (None, Record::Access(ACCESS)),
            (None, Record::Erase(ERASE)),
            (None, Record::Manifest(MANIFEST)),
            (None, Record::Census(CensusRecord { grants, unused: &[] })),
            (None, Record::Prune(PRUNE)),
        ]);
    }

    fn befell(&mut self, event: &str) {
        let start = NODE.start.filter(|_| event != "stop");
        let node = NodeRecord { event, start, ..NODE };
        self.entry(&[(None, Record::Node(node))]);
    }

    fn recovered(&mut self) {
        self.meta.config_epoch += 1;
        let node = NodeRecord {
            event: "recovered",
            boot: NODE.boot,
            epoch: Some(self.meta.config_epoch),
            ..NodeRecord::default()
        };
        self.entry(&[(None, Record::Node(node))]);
    }
}

#[test]
fn the_shared_test_log_contains_every_record_kind() {
    let mut audit_log = AuditLog::of_all_kinds(2);
    audit_log.controlled();
    audit_log.described();
    audit_log.sandboxed();
    let report = audit_log.verify();
    assert!(report.finding.is_none(), "{report}");
    assert_eq!((report.newer_members, report.newer_records), (0, 0));
    for (kind, count) in report.kinds.iter() {
        assert!(count > 0, "no `{}`", kind.name());
    }
}

#[test]
fn descriptions_fit_a_record_whatever_they_hold() {
    let long = &*"\n".repeat(40_000);
    let (triples, pairs) = ([(long, long, long); 40], [(long, long); 40]);
    let admin = AdminRecord {
        actor: long,
        action: long,
        target: long,
        name: long,
        revision: u64::MAX,
        before: Some(long),
        after: Some(long),
        fields: &triples,
    };
    let baseline = BaselineRecord {
        object: long,
        target: long,
        name: long,
        revision: u64::MAX,
        fields: &pairs,
    };
    let text = TextRecord { of: long, digest: long, part: u32::MAX, parts: u32::MAX, chunk: long };
    let common = tollbook_audit::Common {
        version: RecordVersion::Two,
        call: Some(long),
        t: tollbook_audit::Micros(u64::MAX),
        node: u32::MAX,
    };
    for record in [
        Record::Admin(admin),
        Record::Baseline(baseline),
        Record::Text(text),
        Record::Connection(ConnectionRecord { host: Some(long), ..CONNECTION }),
        Record::Software(SoftwareRecord {
            reported_name: Some(long),
            reported_version: Some(long),
            previous: Some(long),
            ..SOFTWARE
        }),
    ] {
        let mut bytes = Vec::new();
        record.encode(&common, &mut bytes);
        let view = tollbook_audit::read::RecordView::parse(&bytes).unwrap();
        assert_eq!((view.kind.name(), view.newer), (record.kind(), 0));
    }
}

/// Partial exports depend on it: an earlier verifier must find the grant of a `connection`.
#[test]
fn a_reader_that_does_not_know_connections_finds_their_grant() {
    let common = tollbook_audit::Common {
        version: RecordVersion::Two,
        call: None,
        t: tollbook_audit::Micros(1),
        node: 1,
    };
    let mut bytes = Vec::new();
    Record::Connection(CONNECTION).encode(&common, &mut bytes);
    let text = String::from_utf8(bytes).unwrap();
    let unknown = text.replace("connection", "unknown");
    let view = tollbook_audit::read::RecordView::parse(unknown.as_bytes()).unwrap();
    assert_eq!(view.kind.name(), "newer");
    assert_eq!(view.grant.map(|grant| grant.raw()), CONNECTION.grant);
    assert_eq!(view.gs, None);
}
