//! The kinds of record and their fields. Each has a canonical encoding: compact JSON on one line,
//! with a fixed field order. `FORMAT.md` is the normative page.
//!
//! Only the replicated state machine creates records, while it applies an entry, so that every
//! replica writes the same bytes.

mod changes;
mod servers;

pub use self::changes::{BaselineRecord, TextRecord, summarize_fields};
pub use self::servers::{ConnectionRecord, RecordedPackage, SoftwareRecord};

pub use tollbook_text::Micros;

/// The version of the record format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordVersion {
    /// Exactly the original fields of each kind.
    #[default]
    One,
    /// A kind may have more fields than a reader knows.
    Two,
}

/// The fields that every record has.
#[derive(Clone, Copy, Debug)]
pub struct Common<'a> {
    pub version: RecordVersion,
    /// The call that this record is about, as UUID text; absent on records about no call.
    pub call: Option<&'a str>,
    /// The entry's time; equals `wall_us` of the frame.
    pub t: Micros,
    /// The node that proposed the entry; equals `node` of the frame.
    pub node: u32,
}

/// One record, before encoding. Any string or list is accepted: the encoder visibly truncates
/// values over their limit (see `limits`), so no content can make encoding fail.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "lives for one call of `encode`, on the stack")]
pub enum Record<'a> {
    Access(Access<'a>),
    Admin(AdminRecord<'a>),
    Approval(Approval<'a>),
    Baseline(BaselineRecord<'a>),
    Census(CensusRecord<'a>),
    Clock(ClockRecord),
    Config(ConfigRecord<'a>),
    Connection(ConnectionRecord<'a>),
    DenyAuth(DenyAuth<'a>),
    Erase(EraseRecord<'a>),
    Genesis(GenesisRecord<'a>),
    Intent(IntentRecord<'a>),
    Key(KeyRecord<'a>),
    List(ListRecord<'a>),
    Manifest(Manifest<'a>),
    Node(NodeRecord<'a>),
    Outcome(OutcomeRecord<'a>),
    Prune(PruneRecord<'a>),
    Refused(RefusedRecord<'a>),
    /// Created only by [`crate::Head::seal`].
    Seal(SealRecord<'a>),
    Software(SoftwareRecord<'a>),
    State(StateRecord<'a>),
    Text(TextRecord<'a>),
}

/// The first record, which identifies the log.
#[derive(Clone, Debug)]
pub struct GenesisRecord<'a> {
    /// C2SP origin line, `<name>/tollbook/<cluster uuid>`.
    pub origin: &'a str,
    /// C2SP verifier key of the log key (`name+hash+base64`).
    pub log_key: &'a str,
    /// (node id, C2SP verifier key of that node's cosigning key).
    pub members: &'a [(u32, &'a str)],
    /// The version of Tollbook that created the log.
    pub software: &'a str,
    /// Three-line body of the last note of the log that this one continues, after a restore.
    pub prior: Option<&'a str>,
}

/// The decision on one call. If the call is allowed, this is recorded before it is forwarded.
#[derive(Clone, Debug)]
pub struct IntentRecord<'a> {
    /// The grant's own gapless counter over its `intent`, `outcome`, `list` and `refused` records:
    /// 1, 2, 3, …
    pub gs: u64,
    /// Public id of the grant.
    pub grant: &'a str,
    /// The grant's name.
    pub label: &'a str,
    /// The grant's owner.
    pub owner: Option<&'a str>,
    /// The name that the client reported; not verified.
    pub client: &'a str,
    /// Hash of the upstream session id, if there is one.
    pub session: Option<&'a str>,
    /// UUID of the server.
    pub server: &'a str,
    /// The server's name at that time.
    pub server_name: &'a str,
    /// JSON-RPC method.
    pub method: &'a str,
    /// The tool of a `tools/call`; absent for other methods.
    pub tool: Option<&'a str>,
    /// Hash of the pinned tool definition, where one is pinned.
    pub tool_definition: Option<&'a str>,
    /// Allow, or deny and why.
    pub verdict: RecordedDecision<'a>,
    /// Absent: the grant has no policy.
    pub policy: Option<PolicyRef<'a>>,
    /// Revision of the grant that it was decided under.
    pub grant_revision: u64,
    /// Revision of the server that it was decided under.
    pub server_revision: u64,
    /// Quota held for the call, in the policy's order.
    pub reservations: &'a [Reservation<'a>],
    /// At most 64 top-level argument keys of at most 64 bytes each.
    pub argument_keys: &'a [&'a str],
    /// How many argument keys are not named above.
    pub argument_keys_more: u32,
    /// (path, commitment): `args` for all of the arguments, `args.<key>` for one of them.
    pub commitments: &'a [(&'a str, &'a str)],
    /// (path, JSON) of the arguments that the policy records in plain text.
    pub clear: &'a [(&'a str, &'a str)],
    /// W3C trace context, where the client sent one.
    pub traceparent: Option<&'a str>,
    /// Hash of the JSON-RPC id token.
    pub rpc_id: Option<&'a str>,
    /// The address of the client's connection, as the gateway saw it. From version 2 on.
    pub from: Option<&'a str>,
    /// The earlier call that this one continues, after the server asked for more input. The earlier
    /// call's reservations cover both. From version 2 on.
    pub resumes: Option<&'a str>,
    /// The sign-in whose token the call came with.
    pub sign_in: Option<&'a str>,
    /// The approval request that denied the call, or that let it pass.
    pub request: Option<&'a str>,
    /// The captured arguments; absent if capture was off.
    pub payload: Option<RecordedPayload<'a>>,
    /// The shadow policy's decision, if there is one. From version 2 on.
    pub shadow: Option<ShadowDecision<'a>>,
    /// What the sender proved beyond its token. From version 2 on.
    pub sender: Option<RecordedSender<'a>>,
    /// Where the call belongs. From version 2 on.
    pub context: RecordedContext<'a>,
}

/// The conversation and the task that a call belongs to, and how the gateway learned of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordedContext<'a> {
    /// As the client states it, or else the ID of the client's session.
    pub conversation: Option<&'a str>,
    /// The model's ID for the call, as the client states it.
    pub tool_call_id: Option<&'a str>,
    /// The call that started the task that this request is about.
    pub task_of: Option<&'a str>,
    /// `hook` if the client reported the call and enforced the decision itself.
    pub reported: Option<&'a str>,
    /// The stage of the rollout that the client claims.
    pub stage: Option<&'a str>,
    /// The earlier calls that the client says it could not report.
    pub unreported: u64,
    /// `client` if an approval was left to the client's prompt.
    pub prompt: Option<&'a str>,
    /// The team of the grant's policy, whose sets and counters the call uses.
    pub policy_team: Option<&'a str>,
    /// The name and the digest of each guardrail that applied.
    pub guardrails: &'a [(&'a str, &'a str)],
    /// The guardrail whose shadow was evaluated, if it was not that of the grant's policy.
    pub shadow_of: Option<&'a str>,
    /// Only under a policy with rules on the caller or the time.
    pub inputs: Option<RecordedInputs<'a>>,
    /// The caller, if a trusted issuer vouches for it.
    pub workload: Option<RecordedWorkload<'a>>,
    /// The ID of the marks' key, if the call left or tested any.
    pub mark_key: Option<&'a str>,
    /// The hash and the expiry of each mark that the call left.
    pub marks: &'a [(&'a str, u64)],
    pub checks: RecordedChecks<'a>,
}

/// What external checks said about a call or its response.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordedChecks<'a> {
    /// Each check's name and decision.
    pub decisions: &'a [(&'a str, &'a str)],
    /// The commitment to their reasons, and the ciphertext of those.
    pub reason: Option<(&'a [u8; 32], &'a [u8])>,
}

/// A caller that a trusted issuer vouches for.
#[derive(Clone, Copy, Debug)]
pub struct RecordedWorkload<'a> {
    /// The trusted issuer's name.
    pub issuer: &'a str,
    /// The `sub` claim.
    pub subject: &'a str,
}

/// The facts that a decision used, besides the call and the name of the grant's owner.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordedInputs<'a> {
    /// The owner's groups that the decision depends on, as a JSON array.
    pub groups: Option<&'a str>,
    /// RFC 3339, with the offset of the policy's time zone.
    pub local_time: Option<&'a str>,
    /// The commitment to the caller's claims, and their ciphertext.
    pub claims: Option<(&'a [u8; 32], &'a [u8])>,
}

/// The cause of the `detached` outcome that an allowed hook call gets at once.
pub const NOT_REPORTED_CAUSE: &str = "not_reported";
/// The cause of the late outcome that a client's hook reports.
pub const HOOK_CAUSE: &str = "hook";

/// How a call's sender was proven, and which key signs its receipt.
#[derive(Clone, Copy, Debug)]
pub struct RecordedSender<'a> {
    /// Any of `certificate`, `dpop` and `network`, joined by `+`.
    pub checks: Option<&'a str>,
    /// The subject or SPIFFE ID of the client certificate.
    pub certificate: Option<&'a str>,
    /// The JWK thumbprint of the client's key.
    pub dpop_key: Option<&'a str>,
    /// The JWK thumbprint of the gateway's key.
    pub receipt_key: Option<&'a str>,
}

/// The decision of a policy that is evaluated but not enforced. Its limits are not counted.
#[derive(Clone, Copy, Debug)]
pub struct ShadowDecision<'a> {
    /// `allow`, `deny`, `ask` or `unknown`.
    pub decision: &'a str,
    /// The rule behind any decision but `allow`.
    pub rule: Option<&'a str>,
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

/// The policy revision that decided.
#[derive(Clone, Copy, Debug)]
pub struct PolicyRef<'a> {
    pub name: &'a str,
    pub revision: u64,
    /// Hex of the policy digest.
    pub digest: &'a str,
}

/// Allow, or deny with the rule that says so.
#[derive(Clone, Copy, Debug)]
pub enum RecordedDecision<'a> {
    /// Forwarded, once the intent is committed.
    Allow,
    /// Never forwarded; no outcome follows.
    Deny {
        /// The human-readable rule path: `/tools/x/deny_if/args.amount-gt`, `/default`, `/hide/x`.
        rule: &'a str,
        /// RFC 6901 pointer into the policy document; absent where no place in it decided.
        pointer: Option<&'a str>,
        /// `indeterminate`, `limit`, …; absent for a plain match.
        reason: Option<&'a str>,
        /// The policy's `on_deny`.
        message: Option<&'a str>,
    },
}

/// Quota held for one call.
#[derive(Clone, Copy, Debug)]
pub struct Reservation<'a> {
    /// The policy's counter.
    pub counter: &'a str,
    /// `minute`, `hour`, `day` or `month`.
    pub window: &'a str,
    /// `grant`, `policy`, `server` or `owner`.
    pub scope: &'a str,
    /// Start of the window that was charged.
    pub window_start: Micros,
    pub amount: u64,
}

/// How an admitted call ended.
#[derive(Clone, Debug)]
pub struct OutcomeRecord<'a> {
    /// As in [`IntentRecord`].
    pub gs: u64,
    /// The grant of the intent.
    pub grant: &'a str,
    /// How the call ended: `ok`, `tool_error`, `rpc_error`, `timeout`, `upstream_down`,
    /// `not_sent`, `cancelled`, `detached`, `unknown`.
    pub status: &'a str,
    /// Why, where the status alone does not say: `node_start`, `shutdown`, `settle`.
    pub cause: Option<&'a str>,
    /// Bytes of the response's body.
    pub bytes: u64,
    /// From forwarding to the end, by the node's own clock.
    pub duration_us: u64,
    /// The quota that was refunded.
    pub refunds: &'a [Reservation<'a>],
    /// A real outcome that came after `unknown` or `detached`.
    pub late: bool,
    /// Commitment to the response, if there was one.
    pub result_commitment: Option<&'a str>,
    /// The name and version of each credential that the gateway sent.
    pub credentials: &'a [(&'a str, u64)],
    /// The result of response filtering.
    pub inspection: ReplyInspection<'a>,
    /// The captured response; absent if capture was off.
    pub payload: Option<RecordedPayload<'a>>,
}

/// The effect of a policy's `results` and `labels` on a response. From version 2 on.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplyInspection<'a> {
    /// `redacted` or `withheld`.
    pub inspected: Option<&'a str>,
    /// Each rule that matched, with its number of matches.
    pub finds: &'a [(&'a str, u64)],
    /// Commitment to the response that the client received instead of the original.
    pub delivered_commitment: Option<&'a str>,
    /// Each label, and the bytes added to its counter.
    pub seen: &'a [(&'a str, u64)],
    pub checks: RecordedChecks<'a>,
}

/// An approver's decision on one call. The record's `call` is its first attempt.
#[derive(Clone, Copy, Debug)]
pub struct Approval<'a> {
    /// Public id of the grant.
    pub grant: &'a str,
    /// Id of the request.
    pub request: &'a str,
    /// The approver.
    pub user: &'a str,
    /// `approve` or `refuse`.
    pub decision: &'a str,
    /// The reason for a rejection.
    pub reason: Option<&'a str>,
    /// Keyed digest of the call's parameters.
    pub call_digest: &'a str,
    /// Digest of the policy that required approval.
    pub policy_digest: &'a str,
    /// Hash of the tool's accepted definition.
    pub tool_definition: Option<&'a str>,
}

/// The one tool that a `manifest` is about. From version 2 on.
#[derive(Clone, Copy, Debug)]
pub struct ManifestTool<'a> {
    pub name: &'a str,
    /// `accepted`, `new`, `changed` or `reworded`.
    pub state: &'a str,
    /// Warnings about its definition.
    pub findings: &'a [&'a str],
}

/// A `tools/list` response that was filtered.
#[derive(Clone, Debug)]
pub struct ListRecord<'a> {
    /// As in [`IntentRecord`].
    pub gs: u64,
    /// Public id of the grant.
    pub grant: &'a str,
    /// UUID of the server.
    pub server: &'a str,
    /// The number of tools that the upstream server listed.
    pub offered: u32,
    /// How many of them the grant was shown.
    pub shown: u32,
    /// SHA-256 (hex) of the offered list.
    pub offered_hash: &'a str,
    /// SHA-256 (hex) of the shown list.
    pub shown_hash: &'a str,
    /// The policy that filtered it; absent: the grant has none.
    pub policy: Option<PolicyRef<'a>>,
    /// As in [`RecordedContext`]. From version 2 on.
    pub workload: Option<RecordedWorkload<'a>>,
}

/// A count of the rejected requests of one grant and reason within one second.
#[derive(Clone, Debug)]
pub struct RefusedRecord<'a> {
    /// As in [`IntentRecord`].
    pub gs: u64,
    /// Public id of the grant.
    pub grant: &'a str,
    pub reason: &'a str,
    pub count: u64,
    /// For denied calls: their tool or method, and the rule that denied them.
    pub denied: Option<[&'a str; 2]>,
}

/// A count of the failed authentications of one source and reason within one second.
#[derive(Clone, Debug)]
pub struct DenyAuth<'a> {
    /// `/24` or `/48` of the peer, or `other`.
    pub source: &'a str,
    pub reason: &'a str,
    /// Public id of the grant, where the token named one that exists.
    pub grant: Option<&'a str>,
    pub count: u64,
    /// The caller, if a trusted issuer has signed the rejected token.
    pub workload: Option<RecordedWorkload<'a>>,
}

/// A change to a grant, policy, server or join token, or another administrative action.
#[derive(Clone, Debug)]
pub struct AdminRecord<'a> {
    /// The administrator's name, the public ID of an admin token, or an internal actor such as
    /// `init`.
    pub actor: &'a str,
    /// `grant_put`, `grant_revoke`, `grant_rotate`, `join`, `policy_put`, `server_put`, …
    pub action: &'a str,
    /// The ID of the changed object.
    pub target: &'a str,
    /// Its name or label.
    pub name: &'a str,
    /// Its revision after the change.
    pub revision: u64,
    /// Hex digest of the object before; absent where it did not exist.
    pub before: Option<&'a str>,
    /// Hex digest of the object after; absent where it is gone.
    pub after: Option<&'a str>,
    /// The name, old value and new value of each of the object's fields. An empty value is not
    /// set. From version 2 on.
    pub fields: &'a [(&'a str, &'a str, &'a str)],
}

/// An administrator read or exported records. Each access has one record.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// As in [`AdminRecord`].
    pub actor: &'a str,
    /// `read`, `disclose` or `backup`.
    pub action: &'a str,
    /// The query; absent if everything was requested.
    pub query: Option<&'a str>,
}

/// The record counts of the grants that have had a record since the last census.
#[derive(Clone, Copy, Debug)]
pub struct CensusRecord<'a> {
    /// (public id of the grant, `gs` of its newest record).
    pub grants: &'a [(&'a str, u64)],
    /// Grants that were asked about and have no numbered record. Only in version 2.
    pub unused: &'a [&'a str],
}

/// The day key of a grant was destroyed, so its commitments can no longer be verified.
#[derive(Clone, Copy, Debug)]
pub struct EraseRecord<'a> {
    /// As in [`AdminRecord`].
    pub actor: &'a str,
    /// Public id of the grant.
    pub grant: &'a str,
    /// The day's first microsecond, UTC.
    pub day: Micros,
}

/// A server's list of tools has changed.
#[derive(Clone, Copy, Debug)]
pub struct Manifest<'a> {
    /// UUID of the server.
    pub server: &'a str,
    pub server_name: &'a str,
    /// The number of tools that it lists.
    pub tools: u32,
    /// SHA-256 (hex) of the list before; absent for the first.
    pub before: Option<&'a str>,
    /// SHA-256 (hex) of the list.
    pub after: &'a str,
    /// With a tool, the hashes are those of its accepted and its listed definition.
    pub tool: Option<ManifestTool<'a>>,
}

/// Authorises nodes to delete old records. They retain the hashes that prove the rest.
#[derive(Clone, Copy, Debug)]
pub struct PruneRecord<'a> {
    /// As in [`AdminRecord`].
    pub actor: &'a str,
    /// Index of the first record that is retained.
    pub before: u64,
    /// Hex digest of all grants, policies and servers, which the pruned records described.
    pub objects: &'a str,
}

/// Raft membership.
#[derive(Clone, Debug)]
pub struct ConfigRecord<'a> {
    /// `config_epoch` of the frames from this one on.
    pub epoch: u32,
    /// The members from here on.
    pub members: &'a [Member<'a>],
}

/// One member as a `config` record names it.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// The node ID.
    pub node: u32,
    /// `voter` or `learner`.
    pub role: &'a str,
    /// C2SP verifier key of its cosigning key.
    pub key: &'a str,
}

/// The log key changed. Checkpoints after this record are signed by the new key.
#[derive(Clone, Copy, Debug)]
pub struct KeyRecord<'a> {
    /// `config_epoch` of the frames from this one on.
    pub epoch: u32,
    /// As in [`AdminRecord`].
    pub actor: &'a str,
    /// C2SP verifier key of the log key until here.
    pub former: &'a str,
    /// C2SP verifier key of the log key from here on.
    pub log_key: &'a str,
    /// The text of a [`SignedKeyChange`](crate::key_change::SignedKeyChange).
    pub signatures: Option<&'a str>,
}

/// A node lifecycle event. `FORMAT.md` lists the fields of each event.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeRecord<'a> {
    /// `start`, `stop`, `refused`, `lead` or `recovered`.
    pub event: &'a str,
    /// Random for each process start; written as 16 hex digits.
    pub boot: Option<u64>,
    /// The version of Tollbook.
    pub software: Option<&'a str>,
    /// The number of this start of the data directory, from 1.
    pub start: Option<u64>,
    /// The term that the node leads.
    pub term: Option<u64>,
    /// `config_epoch` of the frames from this one on.
    pub epoch: Option<u32>,
}

/// A timestamp was more than a second behind the log's clock, which was paused instead of going
/// back; or an operator accepted a clock jump.
#[derive(Clone, Copy, Debug)]
pub struct ClockRecord {
    /// The timestamp from the proposer's or leader's clock.
    pub stamp: Micros,
    /// Whether an operator accepted the jump. If not, the clock was paused.
    pub accepted: bool,
}

/// The last leaf of a checkpoint, alone in its frame. It puts the frame headers before it under
/// the signed root.
#[derive(Clone, Debug)]
pub struct SealRecord<'a> {
    /// Hex of the chain head before this frame (its own `prev_frame_hash`).
    pub chain: &'a str,
    /// Its own index, which is `first_index`.
    pub index: u64,
    /// `frame_no`
    pub frame: u64,
    pub term: u64,
    pub log_index: u64,
    pub config_epoch: u32,
    /// Hex SHA-256 of the three-line body of the previous note; absent for the first.
    pub previous: Option<&'a str>,
    /// Hash of the newest externally cosigned checkpoint.
    pub beacon: Option<&'a str>,
}

/// A digest of the replicated state, written right before a seal. A node whose state has diverged
/// therefore computes a different root.
#[derive(Clone, Debug)]
pub struct StateRecord<'a> {
    /// Hex; only nodes can compute it.
    pub digest: &'a str,
}
