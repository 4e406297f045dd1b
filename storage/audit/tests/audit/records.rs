//! The record encoder: golden bytes per kind, hostile strings, the longest records, and the strict
//! reader over all of it.

use tollbook_audit::limits::{INTEGER_MAX, RECORD_BYTES_MAX};
use tollbook_audit::read::{IntentDecision, RecordError, RecordKind, RecordView};
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    Access, AdminRecord, CensusRecord, ClockRecord, ConfigRecord, DenyAuth, EraseRecord,
    GenesisRecord, IntentRecord, KeyRecord, ListRecord, Manifest, Member, NodeRecord,
    OutcomeRecord, PolicyRef, PruneRecord, RecordVersion, RecordedDecision, RefusedRecord,
    Reservation, SealRecord, StateRecord,
};
use tollbook_audit::{Common, Micros, Record};

const GOLDEN: &str = include_str!("golden/records.jsonl");
const CALL: &str = "01890a5d-ac96-774b-bcce-b302099a8057";

fn common(call: Option<&str>) -> Common<'_> {
    Common { version: RecordVersion::One, call, t: Micros(1_780_000_000_123_456), node: 3 }
}

fn encode(call: Option<&str>, record: &Record<'_>) -> String {
    let mut out = Vec::new();
    record.encode(&common(call), &mut out);
    String::from_utf8(out).expect("JSON is UTF-8")
}

pub(crate) const SERVER: &str = "9b2f1c1e-0000-4000-8000-0000000000aa";
const POLICY: PolicyRef<'_> = PolicyRef { name: "shop", revision: 4, digest: "aa11" };
pub(crate) const RESERVATION: Reservation<'_> = Reservation {
    counter: "refunds",
    window: "day",
    scope: "grant",
    window_start: Micros(1_779_926_400_000_000),
    amount: 250,
};

pub(crate) fn full_intent() -> IntentRecord<'static> {
    IntentRecord {
        request: None,
        payload: None,
        shadow: None,
        context: tollbook_audit::record::RecordedContext::default(),
        sender: None,
        gs: 7,
        grant: "Gr4nt0000001",
        label: "ci-bot",
        owner: Some("ops@acme.example"),
        client: "agent \"x\" 1.0",
        session: Some("00ff"),
        server: SERVER,
        server_name: "shop",
        method: "tools/call",
        tool: Some("refund"),
        tool_definition: Some("bb22"),
        verdict: RecordedDecision::Deny(RecordedDenial {
            rule: "/tools/refund/deny_if/args.amount-gt",
            pointer: Some("/tools/refund/deny_if/0"),
            reason: Some("indeterminate"),
            message: Some("Rückfrage\nnötig"),
        }),
        policy: Some(POLICY),
        grant_revision: 2,
        server_revision: 1,
        reservations: &[RESERVATION, RESERVATION],
        argument_keys: &["amount", "order\u{202e}"],
        argument_keys_more: 3,
        commitments_more: 0,
        commitments: &[("/amount", "cc33")],
        clear: &[],
        traceparent: Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"),
        rpc_id: Some("dd44"),
        from: None,
        resumes: None,
        sign_in: None,
    }
}

pub(crate) const OUTCOME: OutcomeRecord<'_> = OutcomeRecord {
    payload: None,
    inspection: tollbook_audit::record::ReplyInspection {
        inspected: None,
        finds: &[],
        delivered_commitment: None,
        seen: &[],
    },
    checks: tollbook_audit::record::RecordedChecks { decisions: &[], reason: None },
    gs: 8,
    grant: "Gr4nt0000001",
    status: "not_sent",
    cause: Some("settle"),
    bytes: INTEGER_MAX,
    duration_us: INTEGER_MAX + 1,
    refunds: &[RESERVATION],
    late: true,
    result_commitment: Some("ee55"),
    credentials: &[],
};

pub(crate) const ADMIN: AdminRecord<'_> = AdminRecord {
    actor: "init",
    action: "grant_put",
    target: "Gr4nt0000001",
    name: "ci-bot",
    revision: 1,
    before: Some("01"),
    after: Some("02"),
    fields: &[],
};

pub(crate) const DENY_AUTH: DenyAuth<'_> = DenyAuth {
    source: "192.0.2.0/24",
    reason: "revoked",
    grant: Some("Gr4nt0000001"),
    count: 3,
    workload: None,
};

const GENESIS: GenesisRecord<'_> = GenesisRecord {
    origin: "acme.example/tollbook/1",
    log_key: "acme.example/tollbook/1+c74f20a3+AQ==",
    members: &[(1, "n1+00000000+BA=="), (2, "n2+00000000+BA==")],
    software: "0.1.0",
    prior: Some("old\n12\nroot\n"),
};

pub(crate) const LIST: ListRecord<'_> = ListRecord {
    workload: None,
    gs: 9,
    grant: "Gr4nt0000001",
    server: SERVER,
    offered: 12,
    shown: 4,
    offered_hash: "0f",
    shown_hash: "1f",
    policy: Some(POLICY),
};

pub(crate) const NODE: NodeRecord<'_> = NodeRecord {
    event: "start",
    boot: Some(0xfedc_ba98_7654_3210),
    software: Some("0.1.0"),
    start: Some(4),
    term: None,
    epoch: None,
};

const KEY: KeyRecord<'_> = KeyRecord {
    epoch: 3,
    actor: "0perat0r0001",
    former: "acme.example/tollbook/1+c74f20a3+AQ==",
    log_key: "acme.example/tollbook/1+11111111+AQ==",
    signatures: None,
};

pub(crate) const REFUSED: RefusedRecord<'_> =
    RefusedRecord { gs: 10, grant: "Gr4nt0000001", reason: "malformed", count: 51, denied: None };

const SEAL: SealRecord<'_> = SealRecord {
    chain: "ab",
    index: 10,
    frame: 9,
    term: 2,
    log_index: 40,
    config_epoch: 1,
    previous: Some("cd"),
    beacon: Some("ef"),
};

pub(crate) const STATE: StateRecord<'_> = StateRecord { digest: "a9" };

pub(crate) const ACCESS: Access<'_> =
    Access { actor: "0perat0r0001", action: "read", query: Some("grant=ci-bot") };

pub(crate) const ERASE: EraseRecord<'_> = EraseRecord {
    actor: "0perat0r0001",
    grant: "Gr4nt0000001",
    day: Micros(1_779_926_400_000_000),
};

pub(crate) const MANIFEST: Manifest<'_> = Manifest {
    tool: None,
    server: SERVER,
    server_name: "shop",
    tools: 12,
    before: Some("0e"),
    after: "0f",
};

pub(crate) const PRUNE: PruneRecord<'_> =
    PruneRecord { actor: "0perat0r0001", before: 0, objects: "0b" };

pub(crate) fn short_intent() -> IntentRecord<'static> {
    IntentRecord {
        owner: None,
        session: None,
        tool: None,
        tool_definition: None,
        verdict: RecordedDecision::Allow,
        policy: None,
        reservations: &[],
        argument_keys: &[],
        argument_keys_more: 0,
        commitments_more: 0,
        commitments: &[],
        clear: &[],
        traceparent: None,
        rpc_id: None,
        ..full_intent()
    }
}

/// One of each kind, each with all of its fields, and the shortest of those that can be shorter.
fn samples() -> Vec<String> {
    let short_outcome = OutcomeRecord {
        status: "ok",
        cause: None,
        refunds: &[],
        late: false,
        result_commitment: None,
        credentials: &[],
        ..OUTCOME
    };
    let clock = ClockRecord { stamp: Micros(5), accepted: true };
    let member = |node, role| Member { node, role, key: "n+00000000+BA==" };
    let members = &[member(1, "voter"), member(7, "learner")];
    let stop = NodeRecord { event: "stop", start: None, ..NODE };
    let lead = NodeRecord { event: "lead", term: Some(5), ..NodeRecord::default() };
    let recovered =
        NodeRecord { event: "recovered", boot: NODE.boot, epoch: Some(8), ..NodeRecord::default() };
    let config = ConfigRecord { epoch: 2, members };
    let census = CensusRecord {
        unused: &[],
        grants: &[("Gr4nt0000001", 10), ("Gr4nt0000002", INTEGER_MAX + 1)],
    };
    let shown = IntentRecord { clear: &[("args.repo", "\"acme/site\"")], ..short_intent() };
    vec![
        encode(None, &Record::Access(ACCESS)),
        encode(None, &Record::Admin(ADMIN)),
        encode(None, &Record::Census(census)),
        encode(None, &Record::Clock(clock)),
        encode(None, &Record::Config(config)),
        encode(None, &Record::DenyAuth(DENY_AUTH)),
        encode(None, &Record::Erase(ERASE)),
        encode(None, &Record::Genesis(GENESIS)),
        encode(Some(CALL), &Record::Intent(full_intent())),
        encode(Some(CALL), &Record::Intent(short_intent())),
        encode(Some(CALL), &Record::Intent(shown)),
        encode(None, &Record::Key(KEY)),
        encode(None, &Record::List(LIST)),
        encode(None, &Record::Manifest(MANIFEST)),
        encode(None, &Record::Node(NODE)),
        encode(None, &Record::Node(stop)),
        encode(None, &Record::Node(lead)),
        encode(None, &Record::Node(recovered)),
        encode(Some(CALL), &Record::Outcome(OUTCOME)),
        encode(Some(CALL), &Record::Outcome(short_outcome)),
        encode(None, &Record::Prune(PRUNE)),
        encode(None, &Record::Refused(REFUSED)),
        encode(None, &Record::Seal(SEAL)),
        encode(None, &Record::State(STATE)),
    ]
}

#[test]
fn every_kind_has_its_golden_bytes() {
    let golden: Vec<&str> = GOLDEN.lines().collect();
    assert_eq!(samples(), golden, "a change of these bytes forks every log that exists");
}

#[test]
fn version_2_intents_encode_their_version_and_client_context() {
    let intent = IntentRecord {
        from: Some("192.0.2.7"),
        resumes: Some(CALL),
        sign_in: Some("S1gn1n000001"),
        ..short_intent()
    };
    let mut out = Vec::new();
    let common = Common { version: RecordVersion::Two, ..common(Some(CALL)) };
    Record::Intent(intent).encode(&common, &mut out);
    let text = String::from_utf8(out).expect("JSON is UTF-8");
    assert!(text.starts_with(r#"{"v":2,"k":"intent","call":"01890a5d-"#), "{text}");
    let end = format!(r#","from":"192.0.2.7","resumes":"{CALL}","sign_in":"S1gn1n000001"}}"#);
    assert!(text.ends_with(&end), "{text}");
}

#[test]
fn every_kind_is_among_the_golden_and_is_read_back() {
    let mut seen = Vec::new();
    for line in GOLDEN.lines() {
        let view = RecordView::parse(line.as_bytes()).expect(line);
        assert_eq!(view.t, Micros(1_780_000_000_123_456));
        assert_eq!(view.node, 3);
        seen.push(view.kind);
    }
    seen.dedup();
    // The golden log `tools` covers approvals; `changes` and `sandbox` cover the other kinds.
    let of_version_1 = RecordKind::ALL.into_iter().filter(|kind| {
        !["approval", "baseline", "connection", "software", "text"].contains(&kind.name())
    });
    assert_eq!(seen, Vec::from_iter(of_version_1));
}

#[test]
fn the_fields_that_matter_are_read_as_they_were_written() {
    let lines: Vec<&str> = GOLDEN.lines().collect();
    let intent = RecordView::parse(lines[8].as_bytes()).expect("an intent");
    assert_eq!(intent.call.map(|text| text.raw()), Some(CALL));
    assert_eq!(intent.gs, Some(7));
    assert_eq!(intent.verdict, Some(IntentDecision::Deny));
    let outcome = RecordView::parse(lines[18].as_bytes()).expect("an outcome");
    assert!(outcome.late);
    assert_eq!(outcome.status.map(|text| text.raw()), Some("not_sent"));
    let genesis =
        RecordView::parse(lines[7].as_bytes()).expect("genesis").genesis.expect("its fields");
    assert_eq!(
        genesis.prior.map(|text| text.decode().into_owned()),
        Some("old\n12\nroot\n".into())
    );
    let seal = RecordView::parse(lines[22].as_bytes()).expect("a seal").seal.expect("its fields");
    assert_eq!((seal.index, seal.frame, seal.term, seal.log_index), (10, 9, 2, 40));
    let begun: Vec<_> =
        lines.iter().filter_map(|line| RecordView::parse(line.as_bytes()).unwrap().epoch).collect();
    assert_eq!(begun, [2, 3, 8], "config, key, recovered");
    let lead = RecordView::parse(lines[16].as_bytes()).expect("who leads");
    assert_eq!(lead.term, Some(5));
    let key = RecordView::parse(lines[11].as_bytes()).expect("a key").key;
    let key = key.expect("its fields");
    assert_eq!((key.former.raw(), key.log_key.raw()), (KEY.former, KEY.log_key));
}

#[test]
fn a_node_record_must_have_exactly_the_fields_of_its_event() {
    let node =
        |event, node: NodeRecord<'_>| encode(None, &Record::Node(NodeRecord { event, ..node }));
    let bare = NodeRecord::default();
    let (lead, recovered) = ("lead", "recovered");
    for (text, name) in [
        (node("start", NodeRecord { start: None, ..NODE }), "start"),
        (node("refused", NodeRecord { start: None, ..NODE }), "start"),
        (node("stop", bare), "boot"),
        (node(lead, bare), "term"),
        (node(lead, NodeRecord { boot: Some(1), term: Some(1), ..bare }), "term"),
        (node(recovered, bare), "boot"),
        (node(recovered, NodeRecord { boot: Some(1), ..bare }), "epoch"),
    ] {
        let error = RecordView::parse(text.as_bytes()).expect_err("a field is missing");
        assert!(matches!(error, RecordError::Field { name: found, .. } if found == name), "{text}");
    }
    let text = node("stop", NODE);
    let error = RecordView::parse(text.as_bytes()).expect_err("one more field");
    assert!(matches!(error, RecordError::Trailing { .. }), "{error}");
}

#[test]
fn a_cut_record_is_never_read() {
    for line in GOLDEN.lines() {
        for length in 0..line.len() {
            assert!(RecordView::parse(&line.as_bytes()[..length]).is_err(), "{length} of {line}");
        }
    }
}

#[test]
fn no_byte_outside_the_texts_of_a_record_can_be_dropped_or_doubled() {
    for line in GOLDEN.lines() {
        let good = line.as_bytes();
        let texts = quoted_parts(line);
        for at in 0..good.len() {
            // A change inside a string or a number is still a valid record; only the hash detects
            // it.
            let inside = texts.iter().any(|(from, to)| *from < at && at < *to);
            if inside || good[at].is_ascii_digit() {
                continue;
            }
            let mut dropped = good.to_vec();
            dropped.remove(at);
            assert!(RecordView::parse(&dropped).is_err(), "dropped {at} of {line}");
            let mut doubled = good.to_vec();
            doubled.insert(at, good[at]);
            assert!(RecordView::parse(&doubled).is_err(), "doubled {at} of {line}");
        }
        assert!(RecordView::parse(&[good, b" "].concat()).is_err());
    }
}

/// Where the strings of a line are.
fn quoted_parts(line: &str) -> Vec<(usize, usize)> {
    let mut parts = Vec::new();
    let mut open = None;
    let mut escaped = false;
    for (at, byte) in line.bytes().enumerate() {
        if open.is_some() && byte == b'\\' && !escaped {
            escaped = true;
            continue;
        }
        if byte == b'"' && !escaped {
            open = open.map_or(Some(at), |from| {
                parts.push((from, at));
                None
            });
        }
        escaped = false;
    }
    parts
}

#[test]
fn non_canonical_records_are_rejected() {
    let seal = encode(None, &Record::Seal(SEAL));
    let field = |name| Err(name);
    let refused = |text: &str| match RecordView::parse(text.as_bytes()) {
        Err(RecordError::Field { name, .. }) => field(name),
        other => other.map(|_| ()).map_err(|_| "another error"),
    };
    for (from, to, name) in [
        ("\"index\":10", "\"index\":10,\"index\":10", "frame"),
        ("\"index\":10", "\"index\":010", "index"),
        ("\"index\":10", "\"index\":1e1", "frame"),
        ("\"index\":10", "\"index\":-10", "index"),
        ("\"index\":10", "\"index\":\"10\"", "index"),
        ("\"index\":10", "\"index\":9007199254740992", "index"),
        ("\"index\":10", "\"index\":99999999999999999999", "index"),
        ("\"index\":10", "\"index\":null", "index"),
        ("\"config_epoch\":1", "\"config_epoch\":4294967296", "config_epoch"),
        ("\"node\":3", "\"node\":4294967296", "node"),
        ("\"chain\":\"ab\"", "\"chain\":7", "chain"),
        ("\"chain\":\"ab\"", "\"chain\":\"a\\u0062\"", "chain"),
        ("\"chain\":\"ab\"", "\"chain\":\"a\\n\"", "chain"),
        ("\"chain\":\"ab\"", "\"chain\":\"a\\u000A\"", "chain"),
        ("\"chain\":\"ab\"", "\"chain\":\"a\\ud800\"", "chain"),
        ("\"chain\":\"ab\"", "\"chain\":\"a\u{202e}\"", "chain"),
        ("\"chain\":\"ab\"", "\"chain\":\"a\nb\"", "chain"),
        ("\"chain\":\"ab\",", "", "chain"),
        ("\"t\":", "\"T\":", "t"),
    ] {
        assert!(seal.contains(from));
        assert_eq!(refused(&seal.replace(from, to)), Err(name), "{to}");
    }
    for (from, to, error) in [
        ("\"v\":1", "\"v\":3", RecordError::Version),
        ("\"k\":\"seal\"", "\"k\":\"sael\"", RecordError::Kind),
        ("{\"v\"", "[\"v\"", RecordError::Syntax),
    ] {
        assert_eq!(RecordView::parse(seal.replace(from, to).as_bytes()), Err(error));
    }
    assert_eq!(RecordView::parse(b"{\"v\":1,\"k\":\"\xff\""), Err(RecordError::Syntax));
    let long = vec![b' '; RECORD_BYTES_MAX + 1];
    assert_eq!(RecordView::parse(&long), Err(RecordError::Syntax));
}

#[test]
fn controls_and_line_tricks_are_escaped_and_all_else_is_raw() {
    let hostile = "a\0\u{1b}[31m\u{7f}\u{85}\u{2028}\u{202e}\u{2066}\u{feff}\"\\/é日\u{1f600}";
    let node = Record::Node(NodeRecord {
        event: hostile,
        boot: Some(0),
        software: Some(""),
        ..NodeRecord::default()
    });
    let text = encode(None, &node);
    let expected =
        "a\\u0000\\u001b[31m\\u007f\\u0085\\u2028\\u202e\\u2066\\ufeff\\\"\\\\/é日\u{1f600}";
    assert!(text.contains(&format!("\"event\":\"{expected}\",")), "{text}");
    assert!(RecordView::parse(text.as_bytes()).is_ok());
}

#[test]
fn a_text_at_its_limit_is_whole_and_one_byte_more_is_cut_at_a_character() {
    let event = |text: &str| {
        let encoded = encode(
            None,
            &Record::Node(NodeRecord {
                event: text,
                boot: Some(0),
                software: Some(""),
                ..NodeRecord::default()
            }),
        );
        let (_, rest) = encoded.split_once("\"event\":\"").expect("the field");
        rest.split_once("\",\"boot\"").expect("the next field").0.to_owned()
    };
    let whole = "é".repeat(64);
    assert_eq!(event(&whole), whole);
    assert_eq!(event(&format!("{whole}x")), format!("{}…", "é".repeat(62)));
    // Escapes count at their encoded length, and are never split.
    let escapes = "\n".repeat(21);
    assert_eq!(event(&format!("{escapes}xx")), format!("{}xx", "\\u000a".repeat(21)));
    assert_eq!(event(&format!("{escapes}xxx")), format!("{}…", "\\u000a".repeat(20)));
    assert_eq!(event(&"\n".repeat(100_000)), format!("{}…", "\\u000a".repeat(20)));
}
