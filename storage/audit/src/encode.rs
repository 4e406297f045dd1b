//! The canonical encoding of records: compact JSON, with fields in the order of the code below.
//!
//! Encoding cannot fail. A string over its limit is truncated at a character boundary and ends in
//! `…`. A list over its limit is truncated, and the number of omitted items follows as
//! `<name>_more`. Limits count encoded bytes, so the longest record is known in advance and stays
//! under `RECORD_BYTES_MAX`.

use alloc::vec::Vec;

use crate::hex;
use crate::limits::{
    ARGUMENT_KEY_BYTES_MAX, ARGUMENTS_MAX, CENSUS_MAX, CHUNK_BYTES_MAX, CLAIMS_BYTES_MAX,
    CLEAR_BYTES_MAX, CLEAR_MAX, CREDENTIALS_MAX, FIELD_BYTES_MAX, FIELDS_MAX, FINDS_MAX,
    GROUPS_BYTES_MAX, ID_BYTES_MAX, INTEGER_MAX, LOCAL_TIME_BYTES_MAX, MEMBERS_MAX, NAME_BYTES_MAX,
    POINTER_BYTES_MAX, RECORD_BYTES_MAX, RESERVATIONS_MAX, TEXT_BYTES_MAX, UNUSED_BYTES_MAX,
    UNUSED_MAX, WINDOW_BYTES_MAX,
};
use crate::limits::{CHECK_REASON_BYTES_MAX, CHECKS_MAX, MARKS_MAX, SHORT_BYTES_MAX};
use crate::limits::{GUARDRAIL_BYTES_MAX, GUARDRAILS_MAX};
use crate::record::RecordedChecks;
use crate::record::{
    Access, AdminRecord, Approval, BaselineRecord, CensusRecord, ClockRecord, Common, ConfigRecord,
    ConnectionRecord, DenyAuth, EraseRecord, GenesisRecord, IntentRecord, KeyRecord, ListRecord,
    Manifest, Member, NodeRecord, OutcomeRecord, PolicyRef, PruneRecord, Record, RecordVersion,
    RecordedDecision, RecordedPayload, RecordedWorkload, RefusedRecord, Reservation, SealRecord,
    SoftwareRecord, StateRecord, TextRecord,
};

/// Marks the end of a truncated string.
pub(crate) const CUT: &str = "…";

/// Whether a character is written as `\u` and four hex digits: the C0 and C1 controls, and
/// characters that break or reorder a line. This makes a record safe to print to a terminal.
pub(crate) const fn is_escaped(c: char) -> bool {
    matches!(
        c,
        '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}'
            | '\u{feff}'
    )
}

/// The length of a prefix of plain ASCII, which needs no escaping. Further bytes may be plain too.
/// Checks eight bytes at a time, because this dominates the cost of reading a record.
#[inline]
pub(crate) fn plain_prefix(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    const HIGH: u64 = u64::from_le_bytes([0x80; 8]);
    let mut length = 0;
    for eight in bytes.as_chunks::<8>().0 {
        let word = u64::from_le_bytes(*eight);
        // Each term sets the high bit of the ASCII bytes that it detects, by making them wrap below
        // zero or exceed 0x7f.
        let is = |byte: u8| (word ^ (ONES * u64::from(byte))).wrapping_sub(ONES);
        let control = word.wrapping_sub(ONES * 0x20);
        let delete = (word & !HIGH) + ONES;
        let marks = (is(b'"') | is(b'\\') | control | delete | word) & HIGH;
        if marks != 0 {
            // A borrow can mark bytes after the first special byte, but never before it.
            return length + usize::try_from(marks.trailing_zeros() / 8).unwrap_or(0);
        }
        length += 8;
    }
    length
}

impl Record<'_> {
    /// Appends the record's bytes to `out`: the same bytes on every replica, at most
    /// `RECORD_BYTES_MAX` of them, whatever the record holds.
    ///
    /// # Panics
    /// Never: the fields are cut to fit, which the tests show for every kind.
    pub fn encode(&self, common: &Common<'_>, out: &mut Vec<u8>) {
        let start = out.len();
        let mut writer = RecordWriter { out };
        writer.begin(self.kind(), common);
        match self {
            Self::Access(record) => access(&mut writer, *record),
            Self::Admin(record) => admin(&mut writer, record),
            Self::Approval(record) => approval(&mut writer, record),
            Self::Baseline(record) => baseline(&mut writer, record),
            Self::Census(record) => census(&mut writer, *record),
            Self::Clock(record) => clock(&mut writer, *record),
            Self::Config(record) => config(&mut writer, record),
            Self::Connection(record) => connection(&mut writer, record),
            Self::DenyAuth(record) => deny_auth(&mut writer, record),
            Self::Erase(record) => erase(&mut writer, *record),
            Self::Genesis(record) => genesis(&mut writer, record),
            Self::Intent(record) => fitting_intent(&mut writer, record, start),
            Self::Key(record) => key(&mut writer, record),
            Self::List(record) => list(&mut writer, record),
            Self::Manifest(record) => manifest(&mut writer, *record),
            Self::Node(record) => node(&mut writer, record),
            Self::Outcome(record) => outcome(&mut writer, record),
            Self::Prune(record) => prune(&mut writer, *record),
            Self::Refused(record) => refused(&mut writer, record),
            Self::Seal(record) => seal(&mut writer, record),
            Self::Software(record) => software(&mut writer, record),
            Self::State(record) => state(&mut writer, record),
            Self::Text(record) => text(&mut writer, record),
        }
        writer.out.push(b'}');
        assert!(out.len() - start <= RECORD_BYTES_MAX, "field limits add up to less");
    }

    /// The value of `k`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Access(_) => "access",
            Self::Admin(_) => "admin",
            Self::Approval(_) => "approval",
            Self::Baseline(_) => "baseline",
            Self::Census(_) => "census",
            Self::Clock(_) => "clock",
            Self::Config(_) => "config",
            Self::Connection(_) => "connection",
            Self::DenyAuth(_) => "deny_auth",
            Self::Erase(_) => "erase",
            Self::Genesis(_) => "genesis",
            Self::Intent(_) => "intent",
            Self::Key(_) => "key",
            Self::List(_) => "list",
            Self::Manifest(_) => "manifest",
            Self::Node(_) => "node",
            Self::Outcome(_) => "outcome",
            Self::Prune(_) => "prune",
            Self::Refused(_) => "refused",
            Self::Seal(_) => "seal",
            Self::Software(_) => "software",
            Self::State(_) => "state",
            Self::Text(_) => "text",
        }
    }
}

fn is_plain(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    text.bytes().fold(true, |is_plain, byte| {
        is_plain & matches!(byte, 0x20..0x7f) & (byte != b'"') & (byte != b'\\')
    })
}

/// Whether `text` fits a field of `limit` encoded bytes without truncation.
#[must_use]
pub fn fits(text: &str, limit: usize) -> bool {
    text.len() <= limit && quote(text).len() <= limit + 2
}

/// `text` as a JSON string, escaped as in a record but never truncated.
pub(crate) fn quote(text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + 2);
    RecordWriter { out: &mut out }.value_text(text, usize::MAX);
    out
}

fn access(w: &mut RecordWriter<'_>, record: Access<'_>) {
    w.text("actor", record.actor, NAME_BYTES_MAX);
    w.text("action", record.action, ID_BYTES_MAX);
    w.optional("query", record.query, TEXT_BYTES_MAX);
}

fn approval(w: &mut RecordWriter<'_>, record: &Approval<'_>) {
    w.text("grant", record.grant, ID_BYTES_MAX);
    w.text("request", record.request, WINDOW_BYTES_MAX);
    w.text("person", record.user, NAME_BYTES_MAX);
    w.text("decision", record.decision, ID_BYTES_MAX);
    w.optional("reason", record.reason, TEXT_BYTES_MAX);
    w.text("call_digest", record.call_digest, ID_BYTES_MAX);
    w.text("policy_digest", record.policy_digest, ID_BYTES_MAX);
    w.optional("tool_definition", record.tool_definition, ID_BYTES_MAX);
}

/// Writes a `[name, number]` pair, with the name limited to `BYTES`.
fn counted<const BYTES: usize>(w: &mut RecordWriter<'_>, (name, number): &(&str, u64)) {
    w.out.push(b'[');
    w.value_text(name, BYTES);
    w.out.push(b',');
    w.value_integer(*number);
    w.out.push(b']');
}

fn census(w: &mut RecordWriter<'_>, record: CensusRecord<'_>) {
    w.array("grants", record.grants, CENSUS_MAX, counted::<ID_BYTES_MAX>);
    w.more("grants_more", excess(record.grants.len(), CENSUS_MAX));
    w.array("unused", record.unused, UNUSED_MAX, |w, grant| {
        w.value_text(grant, UNUSED_BYTES_MAX);
    });
}

fn erase(w: &mut RecordWriter<'_>, record: EraseRecord<'_>) {
    w.text("actor", record.actor, NAME_BYTES_MAX);
    w.text("grant", record.grant, ID_BYTES_MAX);
    w.integer("day", record.day.0);
}

fn manifest(w: &mut RecordWriter<'_>, record: Manifest<'_>) {
    w.text("server", record.server, ID_BYTES_MAX);
    w.text("server_name", record.server_name, NAME_BYTES_MAX);
    w.integer("tools", u64::from(record.tools));
    w.optional("before", record.before, ID_BYTES_MAX);
    w.text("after", record.after, ID_BYTES_MAX);
    if let Some(tool) = record.tool {
        w.text("tool", tool.name, NAME_BYTES_MAX);
        w.text("state", tool.state, WINDOW_BYTES_MAX);
        w.array("findings", tool.findings, FINDS_MAX, |w, finding| {
            w.value_text(finding, NAME_BYTES_MAX);
        });
    }
}

fn admin(w: &mut RecordWriter<'_>, record: &AdminRecord<'_>) {
    w.text("actor", record.actor, NAME_BYTES_MAX);
    w.text("action", record.action, ID_BYTES_MAX);
    w.text("target", record.target, NAME_BYTES_MAX);
    w.text("name", record.name, NAME_BYTES_MAX);
    w.integer("revision", record.revision);
    w.optional("before", record.before, ID_BYTES_MAX);
    w.optional("after", record.after, ID_BYTES_MAX);
    w.array("fields", record.fields, FIELDS_MAX, |w, (name, old, new)| {
        field(w, name, &[old, new]);
    });
}

fn baseline(w: &mut RecordWriter<'_>, record: &BaselineRecord<'_>) {
    w.text("object", record.object, ID_BYTES_MAX);
    w.text("target", record.target, NAME_BYTES_MAX);
    w.text("name", record.name, NAME_BYTES_MAX);
    w.integer("revision", record.revision);
    w.array("fields", record.fields, FIELDS_MAX, |w, (name, value)| {
        field(w, name, &[value]);
    });
}

fn field(w: &mut RecordWriter<'_>, name: &str, values: &[&str]) {
    w.out.push(b'[');
    w.value_text(name, ID_BYTES_MAX);
    for value in values {
        w.out.push(b',');
        w.value_text(value, FIELD_BYTES_MAX);
    }
    w.out.push(b']');
}

fn text(w: &mut RecordWriter<'_>, record: &TextRecord<'_>) {
    w.text("of", record.of, WINDOW_BYTES_MAX);
    w.text("digest", record.digest, ID_BYTES_MAX);
    w.integer("part", u64::from(record.part));
    w.integer("parts", u64::from(record.parts));
    w.text("chunk", record.chunk, CHUNK_BYTES_MAX);
}

fn clock(w: &mut RecordWriter<'_>, record: ClockRecord) {
    w.integer("stamp", record.stamp.0);
    w.boolean("accepted", record.accepted);
}

fn config(w: &mut RecordWriter<'_>, record: &ConfigRecord<'_>) {
    w.integer("epoch", u64::from(record.epoch));
    w.array("members", record.members, MEMBERS_MAX, |w, member| {
        let Member { node, role, key } = *member;
        w.out.push(b'[');
        w.value_integer(u64::from(node));
        w.out.push(b',');
        w.value_text(role, WINDOW_BYTES_MAX);
        w.out.push(b',');
        w.value_text(key, NAME_BYTES_MAX * 2);
        w.out.push(b']');
    });
    w.more("members_more", excess(record.members.len(), MEMBERS_MAX));
}

/// `grant` comes first, where a reader that does not know this kind expects it.
fn connection(w: &mut RecordWriter<'_>, record: &ConnectionRecord<'_>) {
    w.optional("grant", record.grant, ID_BYTES_MAX);
    w.optional("label", record.label, NAME_BYTES_MAX);
    w.optional("owner", record.owner, NAME_BYTES_MAX);
    w.text("server", record.server, ID_BYTES_MAX);
    w.optional("server_name", record.server_name, NAME_BYTES_MAX);
    w.optional("host", record.host, NAME_BYTES_MAX);
    if let Some(port) = record.port {
        w.integer("port", u64::from(port));
    }
    w.text("decision", record.decision, WINDOW_BYTES_MAX);
    w.text("reason", record.reason, ID_BYTES_MAX);
    w.integer("count", record.count);
}

fn deny_auth(w: &mut RecordWriter<'_>, record: &DenyAuth<'_>) {
    w.text("source", record.source, ID_BYTES_MAX);
    w.text("reason", record.reason, ID_BYTES_MAX);
    w.optional("grant", record.grant, ID_BYTES_MAX);
    w.integer("count", record.count);
    workload(w, record.workload);
}

fn genesis(w: &mut RecordWriter<'_>, record: &GenesisRecord<'_>) {
    w.text("origin", record.origin, TEXT_BYTES_MAX);
    w.text("log_key", record.log_key, TEXT_BYTES_MAX);
    members(w, record.members);
    w.text("software", record.software, NAME_BYTES_MAX);
    w.optional("prior", record.prior, TEXT_BYTES_MAX);
}

fn intent(w: &mut RecordWriter<'_>, record: &IntentRecord<'_>, arguments_max: usize) {
    w.integer("gs", record.gs);
    w.text("grant", record.grant, ID_BYTES_MAX);
    w.text("label", record.label, NAME_BYTES_MAX);
    w.optional("owner", record.owner, NAME_BYTES_MAX);
    w.text("client", record.client, NAME_BYTES_MAX);
    w.optional("session", record.session, ID_BYTES_MAX);
    w.text("server", record.server, ID_BYTES_MAX);
    w.text("server_name", record.server_name, NAME_BYTES_MAX);
    w.text("method", record.method, NAME_BYTES_MAX);
    w.optional("tool", record.tool, NAME_BYTES_MAX);
    w.optional("tool_definition", record.tool_definition, ID_BYTES_MAX);
    match record.verdict {
        RecordedDecision::Allow => w.text("verdict", "allow", ID_BYTES_MAX),
        RecordedDecision::Deny { rule, pointer, reason, message } => {
            w.text("verdict", "deny", ID_BYTES_MAX);
            w.text("rule", rule, POINTER_BYTES_MAX);
            w.optional("pointer", pointer, POINTER_BYTES_MAX);
            w.optional("reason", reason, ID_BYTES_MAX);
            w.optional("message", message, TEXT_BYTES_MAX);
        }
    }
    policy(w, record.policy);
    w.integer("grant_revision", record.grant_revision);
    w.integer("server_revision", record.server_revision);
    reservations(w, "reservations", "reservations_more", record.reservations);
    let keys = record.argument_keys;
    w.array("argument_keys", keys, arguments_max, |w, key| {
        w.value_text(key, ARGUMENT_KEY_BYTES_MAX);
    });
    let named = u64::from(record.argument_keys_more);
    w.more("argument_keys_more", named.saturating_add(excess(keys.len(), arguments_max)));
    let commitments = record.commitments;
    w.array("commitments", commitments, arguments_max, |w, (path, commitment)| {
        w.out.push(b'[');
        w.value_text(path, ARGUMENT_KEY_BYTES_MAX);
        w.out.push(b',');
        w.value_text(commitment, ARGUMENT_KEY_BYTES_MAX);
        w.out.push(b']');
    });
    w.more("commitments_more", excess(commitments.len(), arguments_max));
    w.array("clear", record.clear, CLEAR_MAX, |w, (path, value)| {
        w.out.push(b'[');
        w.value_text(path, ARGUMENT_KEY_BYTES_MAX);
        w.out.push(b',');
        w.value_text(value, CLEAR_BYTES_MAX);
        w.out.push(b']');
    });
    w.more("clear_more", excess(record.clear.len(), CLEAR_MAX));
    intent_context(w, record);
}

/// The optional fields at the end of an intent.
fn intent_context(w: &mut RecordWriter<'_>, record: &IntentRecord<'_>) {
    w.optional("traceparent", record.traceparent, ID_BYTES_MAX);
    w.optional("rpc_id", record.rpc_id, ID_BYTES_MAX);
    w.optional("from", record.from, ID_BYTES_MAX);
    w.optional("resumes", record.resumes, ID_BYTES_MAX);
    w.optional("sign_in", record.sign_in, ID_BYTES_MAX);
    w.optional("request", record.request, WINDOW_BYTES_MAX);
    payload(w, record.payload);
    if let Some(shadow) = record.shadow {
        w.text("shadow", shadow.decision, WINDOW_BYTES_MAX);
        w.optional("shadow_rule", shadow.rule, FIELD_BYTES_MAX);
    }
    if let Some(sender) = record.sender {
        w.optional("sender", sender.checks, ID_BYTES_MAX);
        w.optional("certificate", sender.certificate, FIELD_BYTES_MAX);
        w.optional("dpop_key", sender.dpop_key, ID_BYTES_MAX);
        w.optional("receipt_key", sender.receipt_key, ID_BYTES_MAX);
    }
    w.optional("conversation", record.context.conversation, ID_BYTES_MAX);
    w.optional("tool_call_id", record.context.tool_call_id, ID_BYTES_MAX);
    w.optional("task_of", record.context.task_of, ID_BYTES_MAX);
    w.optional("reported", record.context.reported, WINDOW_BYTES_MAX);
    w.optional("stage", record.context.stage, WINDOW_BYTES_MAX);
    w.more("unreported", record.context.unreported);
    let is_allowed = matches!(record.verdict, RecordedDecision::Allow);
    let prompt = if is_allowed { record.context.prompt } else { None };
    w.optional("prompt", prompt, WINDOW_BYTES_MAX);
    if let Some(inputs) = &record.context.inputs {
        w.optional("groups", inputs.groups, GROUPS_BYTES_MAX);
        w.optional("local_time", inputs.local_time, LOCAL_TIME_BYTES_MAX);
        if let Some((commitment, ciphertext)) = inputs.claims {
            w.text("claims_commitment", &hex(commitment), ID_BYTES_MAX);
            w.text("claims", &hex(ciphertext), CLAIMS_BYTES_MAX);
        }
    }
    workload(w, record.context.workload);
    w.optional("policy_team", record.context.policy_team, GUARDRAIL_BYTES_MAX);
    w.array("guardrails", record.context.guardrails, GUARDRAILS_MAX, |w, (name, digest)| {
        w.out.push(b'[');
        w.value_text(name, GUARDRAIL_BYTES_MAX);
        w.out.push(b',');
        w.value_text(digest, GUARDRAIL_BYTES_MAX);
        w.out.push(b']');
    });
    w.optional("shadow_of", record.context.shadow_of, GUARDRAIL_BYTES_MAX);
    w.optional("mark_key", record.context.mark_key, SHORT_BYTES_MAX);
    w.array("marks", record.context.marks, MARKS_MAX, counted::<SHORT_BYTES_MAX>);
    checks(w, record.context.checks);
}

fn checks(w: &mut RecordWriter<'_>, checks: RecordedChecks<'_>) {
    w.array("checks", checks.decisions, CHECKS_MAX, |w, (name, verdict)| {
        w.out.push(b'[');
        w.value_text(name, SHORT_BYTES_MAX);
        w.out.push(b',');
        w.value_text(verdict, WINDOW_BYTES_MAX);
        w.out.push(b']');
    });
    if let Some((commitment, ciphertext)) = checks.reason {
        w.text("check_reason_commitment", &hex(commitment), ID_BYTES_MAX);
        w.text("check_reason", &hex(ciphertext), CHECK_REASON_BYTES_MAX);
    }
}

/// If nearly all of an intent's fields are at their limits, they exceed a record that begins at
/// `start`. It then has only its first argument key, and the commitment to all arguments.
fn fitting_intent(w: &mut RecordWriter<'_>, record: &IntentRecord<'_>, start: usize) {
    let fields = w.out.len();
    intent(w, record, ARGUMENTS_MAX);
    if w.out.len() - start >= RECORD_BYTES_MAX {
        w.out.truncate(fields);
        intent(w, record, 1);
    }
}

fn workload(w: &mut RecordWriter<'_>, workload: Option<RecordedWorkload<'_>>) {
    if let Some(workload) = workload {
        w.text("issuer", workload.issuer, ID_BYTES_MAX);
        w.text("subject", workload.subject, NAME_BYTES_MAX);
    }
}

fn payload(w: &mut RecordWriter<'_>, payload: Option<RecordedPayload<'_>>) {
    match payload {
        Some(RecordedPayload::Stored(stored)) => {
            w.key("payload");
            w.out.extend_from_slice(b"{\"file\":");
            w.value_integer(stored.file);
            w.integer("at", stored.at);
            w.integer("bytes", u64::from(stored.bytes));
            let mut digits = [0; 32];
            let hash = base16ct::lower::encode_str(&stored.hash, &mut digits);
            w.text("hash", hash.unwrap_or_default(), ID_BYTES_MAX);
            w.out.push(b'}');
        }
        Some(RecordedPayload::Missing(why)) => w.text("payload_missing", why, WINDOW_BYTES_MAX),
        None => {}
    }
}

fn key(w: &mut RecordWriter<'_>, record: &KeyRecord<'_>) {
    w.integer("epoch", u64::from(record.epoch));
    w.text("actor", record.actor, NAME_BYTES_MAX);
    w.text("former", record.former, TEXT_BYTES_MAX);
    w.text("log_key", record.log_key, TEXT_BYTES_MAX);
    w.optional("signatures", record.signatures, TEXT_BYTES_MAX);
}

fn list(w: &mut RecordWriter<'_>, record: &ListRecord<'_>) {
    w.integer("gs", record.gs);
    w.text("grant", record.grant, ID_BYTES_MAX);
    w.text("server", record.server, ID_BYTES_MAX);
    w.integer("offered", u64::from(record.offered));
    w.integer("shown", u64::from(record.shown));
    w.text("offered_hash", record.offered_hash, ID_BYTES_MAX);
    w.text("shown_hash", record.shown_hash, ID_BYTES_MAX);
    policy(w, record.policy);
    workload(w, record.workload);
}

fn node(w: &mut RecordWriter<'_>, record: &NodeRecord<'_>) {
    w.text("event", record.event, ID_BYTES_MAX);
    if let Some(boot) = record.boot {
        // A 64-bit id, not a quantity: always a string, so that no reader rounds it.
        w.text("boot", &hex(&boot.to_be_bytes()), ID_BYTES_MAX);
    }
    w.optional("software", record.software, NAME_BYTES_MAX);
    for (name, number) in
        [("start", record.start), ("term", record.term), ("epoch", record.epoch.map(u64::from))]
    {
        if let Some(number) = number {
            w.integer(name, number);
        }
    }
}

fn outcome(w: &mut RecordWriter<'_>, record: &OutcomeRecord<'_>) {
    w.integer("gs", record.gs);
    w.text("grant", record.grant, ID_BYTES_MAX);
    w.text("status", record.status, ID_BYTES_MAX);
    w.optional("cause", record.cause, ID_BYTES_MAX);
    w.integer("bytes", record.bytes);
    w.integer("duration_us", record.duration_us);
    reservations(w, "refunds", "refunds_more", record.refunds);
    if record.late {
        w.boolean("late", true);
    }
    w.optional("result_commitment", record.result_commitment, ID_BYTES_MAX);
    w.array("credentials", record.credentials, CREDENTIALS_MAX, counted::<NAME_BYTES_MAX>);
    let more = excess(record.credentials.len(), CREDENTIALS_MAX);
    w.more("credentials_more", more);
    let of = record.inspection;
    w.optional("inspected", of.inspected, WINDOW_BYTES_MAX);
    w.array("finds", of.finds, FINDS_MAX, counted::<{ NAME_BYTES_MAX * 2 }>);
    w.optional("delivered_commitment", of.delivered_commitment, ID_BYTES_MAX);
    w.array("seen", of.seen, FINDS_MAX, counted::<ID_BYTES_MAX>);
    payload(w, record.payload);
    checks(w, of.checks);
}

fn prune(w: &mut RecordWriter<'_>, record: PruneRecord<'_>) {
    w.text("actor", record.actor, NAME_BYTES_MAX);
    w.integer("before", record.before);
    w.text("objects", record.objects, ID_BYTES_MAX);
}

fn refused(w: &mut RecordWriter<'_>, record: &RefusedRecord<'_>) {
    w.integer("gs", record.gs);
    w.text("grant", record.grant, ID_BYTES_MAX);
    w.text("reason", record.reason, ID_BYTES_MAX);
    w.integer("count", record.count);
    if let Some([tool, rule]) = record.denied {
        w.text("tool", tool, NAME_BYTES_MAX);
        w.text("rule", rule, TEXT_BYTES_MAX);
    }
}

fn seal(w: &mut RecordWriter<'_>, record: &SealRecord<'_>) {
    w.text("chain", record.chain, ID_BYTES_MAX);
    w.integer("index", record.index);
    w.integer("frame", record.frame);
    w.integer("term", record.term);
    w.integer("log_index", record.log_index);
    w.integer("config_epoch", u64::from(record.config_epoch));
    w.optional("previous", record.previous, ID_BYTES_MAX);
    w.optional("beacon", record.beacon, ID_BYTES_MAX);
}

fn software(w: &mut RecordWriter<'_>, record: &SoftwareRecord<'_>) {
    w.text("server", record.server, ID_BYTES_MAX);
    w.text("server_name", record.server_name, NAME_BYTES_MAX);
    w.text("change", record.change, WINDOW_BYTES_MAX);
    w.optional("reported_name", record.reported_name, NAME_BYTES_MAX);
    w.optional("reported_version", record.reported_version, NAME_BYTES_MAX);
    if let Some(package) = record.package {
        w.text("ecosystem", package.ecosystem, WINDOW_BYTES_MAX);
        w.text("package", package.name, NAME_BYTES_MAX);
        w.optional("package_version", package.version, NAME_BYTES_MAX);
        w.text("sha256", package.sha256, ID_BYTES_MAX);
    }
    w.optional("previous", record.previous, TEXT_BYTES_MAX);
    w.more("skipped", record.skipped);
}

fn state(w: &mut RecordWriter<'_>, record: &StateRecord<'_>) {
    w.text("digest", record.digest, ID_BYTES_MAX);
}

fn policy(w: &mut RecordWriter<'_>, policy: Option<PolicyRef<'_>>) {
    let Some(policy) = policy else { return };
    w.key("policy");
    w.out.extend_from_slice(b"{\"name\":");
    w.value_text(policy.name, NAME_BYTES_MAX);
    w.integer("revision", policy.revision);
    w.text("digest", policy.digest, ID_BYTES_MAX);
    w.out.push(b'}');
}

fn members(w: &mut RecordWriter<'_>, members: &[(u32, &str)]) {
    w.array("members", members, MEMBERS_MAX, |w, (node, text)| {
        w.out.push(b'[');
        w.value_integer(u64::from(*node));
        w.out.push(b',');
        w.value_text(text, NAME_BYTES_MAX * 2);
        w.out.push(b']');
    });
    w.more("members_more", excess(members.len(), MEMBERS_MAX));
}

fn reservations(w: &mut RecordWriter<'_>, name: &str, more: &str, items: &[Reservation<'_>]) {
    w.array(name, items, RESERVATIONS_MAX, |w, item| {
        w.out.extend_from_slice(b"{\"counter\":");
        w.value_text(item.counter, ID_BYTES_MAX);
        w.text("window", item.window, WINDOW_BYTES_MAX);
        w.text("scope", item.scope, WINDOW_BYTES_MAX);
        w.integer("window_start", item.window_start.0);
        w.integer("amount", item.amount);
        w.out.push(b'}');
    });
    w.more(more, excess(items.len(), RESERVATIONS_MAX));
}

fn excess(count: usize, limit: usize) -> u64 {
    u64::try_from(count.saturating_sub(limit)).unwrap_or(u64::MAX)
}

struct RecordWriter<'o> {
    out: &'o mut Vec<u8>,
}

impl RecordWriter<'_> {
    fn begin(&mut self, kind: &str, common: &Common<'_>) {
        let version = match common.version {
            RecordVersion::One => b'1',
            RecordVersion::Two => b'2',
        };
        self.out.extend_from_slice(b"{\"v\":");
        self.out.push(version);
        self.out.extend_from_slice(b",\"k\":\"");
        self.out.extend_from_slice(kind.as_bytes());
        self.out.push(b'"');
        self.optional("call", common.call, ID_BYTES_MAX);
        self.integer("t", common.t.0);
        self.integer("node", u64::from(common.node));
    }

    /// Inlined with its callers, so that a constant name is stored without a call to copy it.
    #[inline]
    fn key(&mut self, name: &str) {
        self.out.extend_from_slice(b",\"");
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    fn boolean(&mut self, name: &str, value: bool) {
        self.key(name);
        self.out.extend_from_slice(if value { b"true" } else { b"false" });
    }

    #[inline]
    fn integer(&mut self, name: &str, value: u64) {
        self.key(name);
        self.value_integer(value);
    }

    #[inline]
    fn text(&mut self, name: &str, value: &str, limit: usize) {
        self.key(name);
        self.value_text(value, limit);
    }

    #[inline]
    fn optional(&mut self, name: &str, value: Option<&str>, limit: usize) {
        if let Some(value) = value {
            self.text(name, value, limit);
        }
    }

    /// Writes the number of items omitted from a list, unless it is zero.
    fn more(&mut self, name: &str, count: u64) {
        if count > 0 {
            self.integer(name, count);
        }
    }

    /// Writes the first `limit` items. An empty list is omitted.
    fn array<T>(&mut self, name: &str, items: &[T], limit: usize, item: fn(&mut Self, &T)) {
        if items.is_empty() {
            return;
        }
        self.key(name);
        for (at, value) in items.iter().take(limit).enumerate() {
            self.out.push(if at == 0 { b'[' } else { b',' });
            item(self, value);
        }
        self.out.push(b']');
    }

    fn value_integer(&mut self, value: u64) {
        let quoted = value > INTEGER_MAX;
        if quoted {
            self.out.push(b'"');
        }
        let mut digits = [0; 20];
        let mut rest = value;
        let mut used = 0;
        for digit in digits.iter_mut().rev() {
            *digit = b'0' + u8::try_from(rest % 10).unwrap_or(0);
            rest /= 10;
            used += 1;
            if rest == 0 {
                break;
            }
        }
        self.out.extend_from_slice(digits.split_at(digits.len() - used).1);
        if quoted {
            self.out.push(b'"');
        }
    }

    /// `limit` counts the bytes between the quotes.
    fn value_text(&mut self, value: &str, limit: usize) {
        self.out.push(b'"');
        if value.len() <= limit && is_plain(value) {
            self.out.extend_from_slice(value.as_bytes());
            self.out.push(b'"');
            return;
        }
        let start = self.out.len();
        let mut fits = start;
        for c in value.chars() {
            if self.out.len() - start <= limit.saturating_sub(CUT.len()) {
                fits = self.out.len();
            }
            self.put_char(c);
            if self.out.len() - start > limit {
                self.out.truncate(fits);
                self.out.extend_from_slice(CUT.as_bytes());
                break;
            }
        }
        self.out.push(b'"');
    }

    fn put_char(&mut self, c: char) {
        if c == '"' || c == '\\' {
            self.out.push(b'\\');
            self.out.push(if c == '"' { b'"' } else { b'\\' });
        } else if is_escaped(c) {
            self.out.extend_from_slice(b"\\u");
            let mut units = [0; 2];
            for unit in c.encode_utf16(&mut units) {
                self.out.extend_from_slice(hex(&unit.to_be_bytes()).as_bytes());
            }
        } else {
            self.out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
}
