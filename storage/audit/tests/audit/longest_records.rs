//! No content makes a record longer than its limit.

use tollbook_audit::limits::RECORD_BYTES_MAX;
use tollbook_audit::read::RecordView;
use tollbook_audit::record::RecordedChecks;
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    Access, AdminRecord, CensusRecord, ConfigRecord, DenyAuth, GenesisRecord, IntentRecord,
    KeyRecord, ListRecord, Manifest, Member, NodeRecord, OutcomeRecord, PayloadRef, PolicyRef,
    RecordVersion, RecordedContext, RecordedDecision, RecordedInputs, RecordedPayload,
    RecordedSender, RecordedWorkload, Reservation, ShadowDecision,
};
use tollbook_audit::{Common, Micros, Record};

use crate::records::short_intent;

#[test]
fn the_longest_records_stay_under_the_limit_and_are_read_back() {
    for filler in ["x", "\n", "\"", "日", "\u{1f600}"] {
        let long = filler.repeat(5_000);
        for text in longest_lists(&long).into_iter().chain(longest_plain(&long)) {
            assert!(text.len() <= RECORD_BYTES_MAX, "{} bytes of {text}", text.len());
            assert!(RecordView::parse(text.as_bytes()).is_ok(), "{text}");
        }
    }
}

fn encode_longest(call: &str, record: &Record<'_>) -> String {
    let common = Common {
        version: RecordVersion::Two,
        call: Some(call),
        t: Micros(u64::MAX),
        node: u32::MAX,
    };
    let mut out = Vec::new();
    record.encode(&common, &mut out);
    String::from_utf8(out).expect("JSON is UTF-8")
}

/// An intent whose fields of version 2 are all too long.
fn longest_context(long: &str) -> IntentRecord<'_> {
    let some = Some(long);
    IntentRecord {
        from: some,
        resumes: some,
        sign_in: some,
        request: some,
        payload: Some(RecordedPayload::Stored(PayloadRef {
            file: u64::MAX,
            at: u64::MAX,
            bytes: u32::MAX,
            hash: [0; 16],
        })),
        shadow: Some(ShadowDecision { decision: long, rule: some }),
        sender: Some(RecordedSender {
            checks: some,
            certificate: some,
            dpop_key: some,
            receipt_key: some,
        }),
        context: RecordedContext {
            conversation: some,
            tool_call_id: some,
            task_of: some,
            reported: some,
            stage: some,
            unreported: u64::MAX,
            prompt: some,
            policy_team: some,
            guardrails: Vec::leak(vec![(long, long); 1_000]),
            shadow_of: some,
            mark_key: some,
            marks: Vec::leak(vec![(long, u64::MAX); 1_000]),
            checks: RecordedChecks {
                decisions: Vec::leak(vec![(long, long); 1_000]),
                reason: Some((&[0; 32], long.as_bytes())),
            },
            inputs: Some(RecordedInputs {
                groups: some,
                local_time: some,
                claims: Some((&[0; 32], long.as_bytes())),
            }),
            workload: Some(RecordedWorkload { issuer: long, subject: long }),
        },
        ..short_intent()
    }
}

/// The records that hold lists or many texts, all too long.
fn longest_lists(long: &str) -> [String; 5] {
    let reservation = Reservation {
        counter: long,
        window: long,
        scope: long,
        window_start: Micros(u64::MAX),
        amount: u64::MAX,
    };
    let (reservations, some) = (vec![reservation; 1_000], Some(long));
    let denied = IntentRecord {
        gs: u64::MAX,
        grant: long,
        label: long,
        owner: some,
        client: long,
        session: some,
        server: long,
        server_name: long,
        method: long,
        tool: some,
        tool_definition: some,
        verdict: RecordedDecision::Deny(RecordedDenial {
            rule: long,
            pointer: some,
            reason: some,
            message: some,
        }),
        policy: Some(PolicyRef { name: long, revision: u64::MAX, digest: long }),
        grant_revision: u64::MAX,
        server_revision: u64::MAX,
        // A denied call reserves nothing.
        reservations: &[],
        argument_keys: &vec![long; 1_000],
        argument_keys_more: u32::MAX.into(),
        commitments: &vec![(long, long); 1_000],
        clear: &vec![(long, long); 1_000],
        traceparent: some,
        rpc_id: some,
        ..longest_context(long)
    };
    let allowed = Record::Intent(IntentRecord {
        verdict: RecordedDecision::Allow,
        reservations: &reservations,
        ..denied
    });
    let outcome = Record::Outcome(OutcomeRecord {
        inspection: Default::default(),
        checks: Default::default(),
        payload: None,
        gs: u64::MAX,
        grant: long,
        status: long,
        cause: some,
        bytes: u64::MAX,
        duration_us: u64::MAX,
        refunds: &reservations,
        late: true,
        result_commitment: some,
        credentials: &[],
    });
    let genesis = Record::Genesis(GenesisRecord {
        origin: long,
        log_key: long,
        members: &vec![(u32::MAX, long); 1_000],
        software: long,
        prior: some,
    });
    let (grants, unused) = (&vec![(long, u64::MAX); 1_000], &[]);
    let census = Record::Census(CensusRecord { grants, unused });
    [Record::Intent(denied), allowed, outcome, genesis, census].map(|it| encode_longest(long, &it))
}

/// The other kinds of record, with all fields too long.
fn longest_plain(long: &str) -> [String; 8] {
    let (some, count) = (Some(long), u64::MAX);
    let admin = Record::Admin(AdminRecord {
        actor: long,
        action: long,
        target: long,
        name: long,
        revision: u64::MAX,
        before: some,
        after: some,
        fields: &[],
    });
    let deny_auth = DenyAuth {
        source: long,
        reason: long,
        grant: some,
        count,
        workload: Some(RecordedWorkload { issuer: long, subject: long }),
    };
    let list = Record::List(ListRecord {
        gs: u64::MAX,
        grant: long,
        server: long,
        offered: u32::MAX,
        shown: u32::MAX,
        offered_hash: long,
        shown_hash: long,
        workload: Some(RecordedWorkload { issuer: long, subject: long }),
        policy: Some(PolicyRef { name: long, revision: u64::MAX, digest: long }),
    });
    let member = Member { node: u32::MAX, role: long, key: long };
    let members = vec![member; 1_000];
    let config = Record::Config(ConfigRecord { epoch: u32::MAX, members: &members });
    let node = Record::Node(NodeRecord {
        event: long,
        boot: Some(u64::MAX),
        software: Some(long),
        ..NodeRecord::default()
    });
    let key = Record::Key(KeyRecord {
        epoch: u32::MAX,
        actor: long,
        former: long,
        log_key: long,
        signatures: None,
    });
    let access = Record::Access(Access { actor: long, action: long, query: some });
    let manifest = Record::Manifest(Manifest {
        tool: None,
        server: long,
        server_name: long,
        tools: u32::MAX,
        before: some,
        after: long,
    });
    let deny_auth = Record::DenyAuth(deny_auth);
    let all = [admin, deny_auth, list, config, key, node, access, manifest];
    all.map(|record| encode_longest(long, &record))
}
