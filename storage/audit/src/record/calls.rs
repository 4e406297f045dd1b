//! The records about calls and other requests of clients.

use super::declaration::{TextPair, fields};
use crate::decode::{FieldResult, Key, ReadFields as _, ReadItem, RecordCursor, RecordError};
use crate::decode::{ParsedPair, RecordString};
use crate::encode::{ItemLimits, RecordWriter, WriteFields as _, WriteItem, first_items};
use crate::limits::{
    ARGUMENT_KEY_BYTES_MAX, ARGUMENTS_MAX, CHECK_REASON_BYTES_MAX, CHECKS_MAX, CLAIMS_BYTES_MAX,
    CLEAR_BYTES_MAX, CLEAR_MAX, CREDENTIALS_MAX, FIELD_BYTES_MAX, FINDS_MAX, GROUPS_BYTES_MAX,
    GUARDRAIL_BYTES_MAX, GUARDRAILS_MAX, ID_BYTES_MAX, LOCAL_TIME_BYTES_MAX, MARKS_MAX,
    NAME_BYTES_MAX, POINTER_BYTES_MAX, RESERVATIONS_MAX, SHORT_BYTES_MAX, TEXT_BYTES_MAX,
    WINDOW_BYTES_MAX,
};

fields! {
    /// The decision on one call. If the call is allowed, this is recorded before it is forwarded.
    #[derive(Clone, Copy, Debug)]
    pub struct IntentRecord<'a> => ParsedIntent {
        /// The grant's own gapless counter over its `intent`, `outcome`, `list` and `refused`
        /// records: 1, 2, 3, …
        gs: integer,
        /// Public id of the grant.
        grant: text(ID_BYTES_MAX),
        /// The grant's name.
        label: text(NAME_BYTES_MAX),
        /// The grant's owner.
        owner: optional_text(NAME_BYTES_MAX),
        /// The name that the client reported; not verified.
        client: text(NAME_BYTES_MAX),
        /// Hash of the upstream session id, if there is one.
        session: optional_text(ID_BYTES_MAX),
        /// UUID of the server.
        server: text(ID_BYTES_MAX),
        /// The server's name at that time.
        server_name: text(NAME_BYTES_MAX),
        /// JSON-RPC method.
        method: text(NAME_BYTES_MAX),
        /// The tool of a `tools/call`; absent for other methods.
        tool: optional_text(NAME_BYTES_MAX),
        /// Hash of the pinned tool definition, where one is pinned.
        tool_definition: optional_text(ID_BYTES_MAX),
        /// Allow, or deny and why.
        verdict: decision,
        /// Absent: the grant has no policy.
        policy: optional_object<PolicyRef<'a>, ParsedPolicy<'a>>,
        /// Revision of the grant that it was decided under.
        grant_revision: integer,
        /// Revision of the server that it was decided under.
        server_revision: integer,
        /// Quota held for the call, in the policy's order.
        reservations: cut_list<Reservation<'a>, ParsedReservation<'a>>(RESERVATIONS_MAX, []),
        /// At most 64 top-level argument keys of at most 64 bytes each.
        argument_keys: list<&'a str, RecordString<'a>>(ARGUMENTS_MAX, [ARGUMENT_KEY_BYTES_MAX]),
        /// How many argument keys are not named above.
        argument_keys_more: count,
        /// (path, commitment): `args` for all of the arguments, `args.<key>` for one of them.
        commitments: list<TextPair<'a>, ParsedPair<'a>>(
            ARGUMENTS_MAX, [ARGUMENT_KEY_BYTES_MAX, ARGUMENT_KEY_BYTES_MAX]
        ),
        /// How many commitments are left out above.
        commitments_more: count,
        /// (path, JSON) of the arguments that the policy records in plain text.
        clear: cut_list<TextPair<'a>, ParsedPair<'a>>(
            CLEAR_MAX, [ARGUMENT_KEY_BYTES_MAX, CLEAR_BYTES_MAX]
        ),
        /// W3C trace context, where the client sent one.
        traceparent: optional_text(ID_BYTES_MAX),
        /// Hash of the JSON-RPC id token.
        rpc_id: optional_text(ID_BYTES_MAX),
    } from version 2 {
        /// The address of the client's connection, as the gateway saw it.
        from: optional_text(ID_BYTES_MAX),
        /// The earlier call that this one continues, after the server asked for more input. The
        /// earlier call's reservations cover both.
        resumes: optional_text(ID_BYTES_MAX),
        /// The sign-in whose token the call came with.
        sign_in: optional_text(ID_BYTES_MAX),
        /// The approval request that denied the call, or that let it pass.
        request: optional_text(WINDOW_BYTES_MAX),
        /// The captured arguments; absent if capture was off.
        payload: payload,
        /// The shadow policy's decision, if there is one.
        shadow: optional_group<ShadowDecision<'a>, ParsedShadow<'a>>,
        /// What the sender proved beyond its token.
        sender: optional_group<RecordedSender<'a>, ParsedSender<'a>>,
        /// Where the call belongs.
        context: group<RecordedContext<'a>, ParsedContext<'a>>,
    }
}

impl IntentRecord<'_> {
    /// The record as it is written: with at most `limit` argument keys and commitments, and without
    /// a prompt for a denied call.
    pub(crate) fn with_arguments(&self, limit: usize) -> Self {
        let (argument_keys, more_keys) = first_items(self.argument_keys, limit);
        let (commitments, more_commitments) = first_items(self.commitments, limit);
        let is_allowed = matches!(self.verdict, RecordedDecision::Allow);
        let prompt = if is_allowed { self.context.prompt } else { None };
        Self {
            argument_keys,
            argument_keys_more: self.argument_keys_more.saturating_add(more_keys),
            commitments,
            commitments_more: self.commitments_more.saturating_add(more_commitments),
            context: RecordedContext { prompt, ..self.context },
            ..*self
        }
    }
}

/// Allow, or deny with the rule that says so.
#[derive(Clone, Copy, Debug)]
pub enum RecordedDecision<'a> {
    /// Forwarded, once the intent is committed.
    Allow,
    /// Never forwarded; no outcome follows.
    Deny(RecordedDenial<'a>),
}

fields! {
    /// Why a call was denied.
    #[derive(Clone, Copy, Debug)]
    pub struct RecordedDenial<'a> => ParsedDenial {
        /// The human-readable rule path: `/tools/x/deny_if/args.amount-gt`, `/default`, `/hide/x`.
        rule: text(POINTER_BYTES_MAX),
        /// RFC 6901 pointer into the policy document; absent where no place in it decided.
        pointer: optional_text(POINTER_BYTES_MAX),
        /// `indeterminate`, `limit`, …; absent for a plain match.
        reason: optional_text(ID_BYTES_MAX),
        /// The policy's `on_deny`.
        message: optional_text(TEXT_BYTES_MAX),
    }
}

fields! {
    /// The conversation and the task that a call belongs to, and how the gateway learned of it.
    #[derive(Clone, Copy, Debug, Default)]
    pub struct RecordedContext<'a> => ParsedContext {
        /// As the client states it, or else the ID of the client's session.
        conversation: optional_text(ID_BYTES_MAX),
        /// The model's ID for the call, as the client states it.
        tool_call_id: optional_text(ID_BYTES_MAX),
        /// The call that started the task that this request is about.
        task_of: optional_text(ID_BYTES_MAX),
        /// `hook` if the client reported the call and enforced the decision itself.
        reported: optional_text(WINDOW_BYTES_MAX),
        /// The stage of the rollout that the client claims.
        stage: optional_text(WINDOW_BYTES_MAX),
        /// The earlier calls that the client says it could not report.
        unreported: count,
        /// `client` if an approval was left to the client's prompt.
        prompt: optional_text(WINDOW_BYTES_MAX),
        /// Only under a policy with rules on the caller or the time.
        inputs: optional_group<RecordedInputs<'a>, ParsedInputs<'a>>,
        /// The caller, if a trusted issuer vouches for it.
        workload: optional_group<RecordedWorkload<'a>, ParsedWorkload<'a>>,
        /// The team of the grant's policy, whose sets and counters the call uses.
        policy_team: optional_text(GUARDRAIL_BYTES_MAX),
        /// The name and the digest of each guardrail that applied.
        guardrails: list<TextPair<'a>, ParsedPair<'a>>(
            GUARDRAILS_MAX, [GUARDRAIL_BYTES_MAX, GUARDRAIL_BYTES_MAX]
        ),
        /// The guardrail whose shadow was evaluated, if it was not that of the grant's policy.
        shadow_of: optional_text(GUARDRAIL_BYTES_MAX),
        /// The ID of the marks' key, if the call left or tested any.
        mark_key: optional_text(SHORT_BYTES_MAX),
        /// The hash and the expiry of each mark that the call left.
        marks: list<(&'a str, u64), (RecordString<'a>, u64)>(MARKS_MAX, [SHORT_BYTES_MAX]),
        checks: group<RecordedChecks<'a>, ParsedChecks<'a>>,
    }
}

fields! {
    /// What external checks said about a call or its response.
    #[derive(Clone, Copy, Debug, Default)]
    pub struct RecordedChecks<'a> => ParsedChecks {
        /// Each check's name and decision.
        decisions as "checks": list<TextPair<'a>, ParsedPair<'a>>(
            CHECKS_MAX, [SHORT_BYTES_MAX, WINDOW_BYTES_MAX]
        ),
        /// The commitment to their reasons, and the ciphertext of those.
        reason as "check_reason": sealed(CHECK_REASON_BYTES_MAX),
    }
}

fields! {
    /// A caller that a trusted issuer vouches for.
    #[derive(Clone, Copy, Debug)]
    pub struct RecordedWorkload<'a> => ParsedWorkload {
        /// The trusted issuer's name.
        issuer: group_text(ID_BYTES_MAX),
        /// The `sub` claim.
        subject: group_text(NAME_BYTES_MAX),
    }
}

fields! {
    /// The facts that a decision used, besides the call and the name of the grant's owner.
    #[derive(Clone, Copy, Debug, Default)]
    pub struct RecordedInputs<'a> => ParsedInputs {
        /// The owner's groups that the decision depends on, as a JSON array.
        groups: optional_text(GROUPS_BYTES_MAX),
        /// RFC 3339, with the offset of the policy's time zone.
        local_time: optional_text(LOCAL_TIME_BYTES_MAX),
        /// The commitment to the caller's claims, and their ciphertext.
        claims: sealed(CLAIMS_BYTES_MAX),
    }
}

/// The cause of the `detached` outcome that an allowed hook call gets at once.
pub const NOT_REPORTED_CAUSE: &str = "not_reported";

/// The cause of the late outcome that a client's hook reports.
pub const HOOK_CAUSE: &str = "hook";

fields! {
    /// How a call's sender was proven, and which key signs its receipt.
    #[derive(Clone, Copy, Debug)]
    pub struct RecordedSender<'a> => ParsedSender {
        /// Any of `certificate`, `dpop` and `network`, joined by `+`.
        checks as "sender": optional_text(ID_BYTES_MAX),
        /// The subject or SPIFFE ID of the client certificate.
        certificate: optional_text(FIELD_BYTES_MAX),
        /// The JWK thumbprint of the client's key.
        dpop_key: optional_text(ID_BYTES_MAX),
        /// The JWK thumbprint of the gateway's key.
        receipt_key: optional_text(ID_BYTES_MAX),
    }
}

fields! {
    /// The decision of a policy that is evaluated but not enforced. Its limits are not counted.
    #[derive(Clone, Copy, Debug)]
    pub struct ShadowDecision<'a> => ParsedShadow {
        /// `allow`, `deny`, `ask` or `unknown`.
        decision as "shadow": group_text(WINDOW_BYTES_MAX),
        /// The rule behind any decision but `allow`.
        rule as "shadow_rule": optional_text(FIELD_BYTES_MAX),
    }
}

/// A record's entry for a payload that was to be captured. From version 2 on.
#[derive(Clone, Copy, Debug)]
pub enum RecordedPayload<'a> {
    /// `payload`: where its ciphertext is.
    Stored(PayloadRef),
    /// `payload_missing`: why it was not stored.
    Missing(&'a str),
}

/// Locates a payload's ciphertext, and lets a reader without a key check it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PayloadRef {
    /// Names the file: the index of the first record whose payload is in it.
    pub file: u64,
    /// The offset in that file.
    pub at: u64,
    pub bytes: u32,
    /// The first 16 bytes of its BLAKE3 hash.
    pub hash: [u8; 16],
}

impl PayloadRef {
    /// The reference to a ciphertext at this offset of this file.
    #[must_use]
    pub fn new(file: u64, at: u64, ciphertext: &[u8]) -> Self {
        let hash = blake3::hash(ciphertext);
        Self {
            file,
            at,
            bytes: u32::try_from(ciphertext.len()).unwrap_or(u32::MAX),
            hash: hash.as_bytes().first_chunk().copied().unwrap_or_default(),
        }
    }

    /// Whether these are the bytes that it refers to.
    #[must_use]
    pub fn matches(&self, ciphertext: &[u8]) -> bool {
        *self == Self::new(self.file, self.at, ciphertext)
    }
}

fields! {
    /// The policy revision that decided.
    #[derive(Clone, Copy, Debug)]
    pub struct PolicyRef<'a> => ParsedPolicy {
        name: text(NAME_BYTES_MAX),
        revision: integer,
        /// Hex of the policy digest.
        digest: text(ID_BYTES_MAX),
    }
}

fields! {
    /// Quota held for one call.
    #[derive(Clone, Copy, Debug)]
    pub struct Reservation<'a> => ParsedReservation {
        /// The policy's counter.
        counter: text(ID_BYTES_MAX),
        /// `minute`, `hour`, `day` or `month`.
        window: text(WINDOW_BYTES_MAX),
        /// `grant`, `policy`, `server` or `owner`.
        scope: text(WINDOW_BYTES_MAX),
        /// Start of the window that was charged.
        window_start: time,
        amount: integer,
    }
}

fields! {
    /// How an admitted call ended.
    #[derive(Clone, Copy, Debug)]
    pub struct OutcomeRecord<'a> => ParsedOutcome {
        /// As in [`IntentRecord`].
        gs: integer,
        /// The grant of the intent.
        grant: text(ID_BYTES_MAX),
        /// How the call ended: `ok`, `tool_error`, `rpc_error`, `timeout`, `upstream_down`,
        /// `not_sent`, `cancelled`, `detached`, `unknown`.
        status: text(ID_BYTES_MAX),
        /// Why, where the status alone does not say: `node_start`, `shutdown`, `settle`.
        cause: optional_text(ID_BYTES_MAX),
        /// Bytes of the response's body.
        bytes: integer,
        /// From forwarding to the end, by the node's own clock.
        duration_us: integer,
        /// The quota that was refunded.
        refunds: cut_list<Reservation<'a>, ParsedReservation<'a>>(RESERVATIONS_MAX, []),
        /// A real outcome that came after `unknown` or `detached`.
        late: flag,
        /// Commitment to the response, if there was one.
        result_commitment: optional_text(ID_BYTES_MAX),
    } from version 2 {
        /// The name and version of each credential that the gateway sent.
        credentials: cut_list<(&'a str, u64), (RecordString<'a>, u64)>(
            CREDENTIALS_MAX, [NAME_BYTES_MAX]
        ),
        /// The result of response filtering.
        inspection: group<ReplyInspection<'a>, ParsedInspection<'a>>,
        /// The captured response; absent if capture was off.
        payload: payload,
        /// What external checks said about the response.
        checks: group<RecordedChecks<'a>, ParsedChecks<'a>>,
    }
}

fields! {
    /// The effect of a policy's `results` and `labels` on a response.
    #[derive(Clone, Copy, Debug, Default)]
    pub struct ReplyInspection<'a> => ParsedInspection {
        /// `redacted` or `withheld`.
        inspected: optional_text(WINDOW_BYTES_MAX),
        /// Each rule that matched, with its number of matches.
        finds: list<(&'a str, u64), (RecordString<'a>, u64)>(FINDS_MAX, [2 * NAME_BYTES_MAX]),
        /// Commitment to the response that the client received instead of the original.
        delivered_commitment: optional_text(ID_BYTES_MAX),
        /// Each label, and the bytes added to its counter.
        seen: list<(&'a str, u64), (RecordString<'a>, u64)>(FINDS_MAX, [ID_BYTES_MAX]),
    }
}

fields! {
    /// An approver's decision on one call. The record's `call` is its first attempt.
    #[derive(Clone, Copy, Debug)]
    pub struct Approval<'a> => ParsedApproval {
        /// Public id of the grant.
        grant: text(ID_BYTES_MAX),
        /// Id of the request.
        request: text(WINDOW_BYTES_MAX),
        /// The approver.
        user as "person": text(NAME_BYTES_MAX),
        /// `approve` or `refuse`.
        decision: text(ID_BYTES_MAX),
        /// The reason for a rejection.
        reason: optional_text(TEXT_BYTES_MAX),
        /// Keyed digest of the call's parameters.
        call_digest: text(ID_BYTES_MAX),
        /// Digest of the policy that required approval.
        policy_digest: text(ID_BYTES_MAX),
        /// Hash of the tool's accepted definition.
        tool_definition: optional_text(ID_BYTES_MAX),
    }
}

fields! {
    /// A `tools/list` response that was filtered.
    #[derive(Clone, Copy, Debug)]
    pub struct ListRecord<'a> => ParsedList {
        /// As in [`IntentRecord`].
        gs: integer,
        /// Public id of the grant.
        grant: text(ID_BYTES_MAX),
        /// UUID of the server.
        server: text(ID_BYTES_MAX),
        /// The number of tools that the upstream server listed.
        offered: small,
        /// How many of them the grant was shown.
        shown: small,
        /// SHA-256 (hex) of the offered list.
        offered_hash: text(ID_BYTES_MAX),
        /// SHA-256 (hex) of the shown list.
        shown_hash: text(ID_BYTES_MAX),
        /// The policy that filtered it; absent: the grant has none.
        policy: optional_object<PolicyRef<'a>, ParsedPolicy<'a>>,
    } from version 2 {
        /// As in [`RecordedContext`].
        workload: optional_group<RecordedWorkload<'a>, ParsedWorkload<'a>>,
    }
}

fields! {
    /// A count of the rejected requests of one grant and reason within one second.
    #[derive(Clone, Copy, Debug)]
    pub struct RefusedRecord<'a> => ParsedRefusals {
        /// As in [`IntentRecord`].
        gs: integer,
        /// Public id of the grant.
        grant: text(ID_BYTES_MAX),
        reason: text(ID_BYTES_MAX),
        count: integer,
    } from version 2 {
        denied: optional_group<DeniedCalls<'a>, ParsedDeniedCalls<'a>>,
    }
}

fields! {
    /// The denied calls that a `refused` record counts.
    #[derive(Clone, Copy, Debug)]
    pub struct DeniedCalls<'a> => ParsedDeniedCalls {
        /// Their tool or method.
        tool: group_text(NAME_BYTES_MAX),
        /// The rule that denied them.
        rule: group_text(TEXT_BYTES_MAX),
    }
}

fields! {
    /// A count of the failed authentications of one source and reason within one second.
    #[derive(Clone, Copy, Debug)]
    pub struct DenyAuth<'a> => ParsedDenyAuth {
        /// `/24` or `/48` of the peer, or `other`.
        source: text(ID_BYTES_MAX),
        reason: text(ID_BYTES_MAX),
        /// Public id of the grant, where the token named one that exists.
        grant: optional_text(ID_BYTES_MAX),
        count: integer,
    } from version 2 {
        /// The caller, if a trusted issuer has signed the rejected token.
        workload: optional_group<RecordedWorkload<'a>, ParsedWorkload<'a>>,
    }
}

/// The `verdict` of an intent.
#[derive(Clone, Debug)]
pub enum ParsedDecision<'a> {
    Allow,
    Deny(ParsedDenial<'a>),
}

/// Where a payload is, or why it was not stored. It has neither if capture was off.
#[derive(Clone, Debug)]
pub struct ParsedPayload<'a> {
    pub stored: Option<PayloadRef>,
    pub missing: Option<RecordString<'a>>,
}

impl<'a> ReadItem<'a> for ParsedReservation<'a> {
    fn read_item(cursor: &mut RecordCursor<'a>) -> Option<Self> {
        cursor.declared_object()
    }
}

impl WriteItem for Reservation<'_> {
    fn write_item(&self, writer: &mut RecordWriter<'_>, _: &mut ItemLimits<'_>) {
        writer.value_object(self);
    }
}

/// The types of field that only the records of calls have.
impl RecordWriter<'_> {
    pub(crate) fn decision(&mut self, key: &str, decision: RecordedDecision<'_>) {
        match decision {
            RecordedDecision::Allow => self.text(key, "allow", ID_BYTES_MAX),
            RecordedDecision::Deny(denial) => {
                self.text(key, "deny", ID_BYTES_MAX);
                denial.write(self);
            }
        }
    }

    pub(crate) fn payload(
        &mut self,
        [key, missing_key]: [&str; 2],
        payload: Option<RecordedPayload<'_>>,
    ) {
        match payload {
            Some(RecordedPayload::Stored(stored)) => {
                self.key(key);
                self.out.extend_from_slice(b"{\"file\":");
                self.value_integer(stored.file);
                self.integer("at", stored.at);
                self.small("bytes", stored.bytes);
                let mut digits = [0; 32];
                let hash = base16ct::lower::encode_str(&stored.hash, &mut digits);
                self.text("hash", hash.unwrap_or_default(), ID_BYTES_MAX);
                self.out.push(b'}');
            }
            Some(RecordedPayload::Missing(why)) => self.text(missing_key, why, WINDOW_BYTES_MAX),
            None => {}
        }
    }
}

impl<'a> RecordCursor<'a> {
    #[inline(always)]
    pub(crate) fn decision(&mut self, key: Key) -> FieldResult<ParsedDecision<'a>> {
        let at = self.at();
        match self.raw_text(key)?.raw() {
            "allow" => Ok(ParsedDecision::Allow),
            "deny" => {
                self.add_known_fields(ParsedDenial::is_field);
                ParsedDenial::read(self).map(ParsedDecision::Deny)
            }
            _ => Err(RecordError::Field { name: key, at }),
        }
    }

    #[inline(always)]
    pub(crate) fn payload(
        &mut self,
        [key, missing_key]: [Key; 2],
    ) -> FieldResult<ParsedPayload<'a>> {
        let is_field = |name: &str| matches!(name, "file" | "at" | "bytes" | "hash");
        Ok(ParsedPayload {
            stored: self.optional(key, |it| it.value_object(is_field, Self::payload_reference))?,
            missing: self.optional(missing_key, RecordString::read_item)?,
        })
    }

    fn payload_reference(&mut self) -> Option<PayloadRef> {
        let file = self.integer("file").ok()?;
        let at = self.integer("at").ok()?;
        let bytes = self.small("bytes").ok()?;
        // Verifiers accept any string as a hash. Unless it is 32 hex digits, it matches nothing.
        let mut hash = [0; 16];
        let decoded = base16ct::lower::decode(self.raw_text("hash").ok()?.raw(), &mut hash);
        if decoded.map(<[u8]>::len) != Ok(16) {
            hash = [0; 16];
        }
        Some(PayloadRef { file, at, bytes, hash })
    }
}
