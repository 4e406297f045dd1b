//! The kinds of record, their fields, and the one encoding of each: compact JSON, one line, fixed
//! field order. `FORMAT.md` is the normative page.
//!
//! Records are made by the replicated state at apply and nowhere else, so that every replica
//! writes the same bytes.

mod changes;

pub use self::changes::{BaselineRecord, TextRecord, summarize_fields};

/// Microseconds since the Unix epoch, UTC. On the log's own clock, which never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Micros(pub u64);

/// Which form a record has: what a reader must know to read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordVersion {
    /// Exactly the fields that its kind had at first.
    #[default]
    One,
    /// A kind may have more fields than a reader knows.
    Two,
}

/// What every record carries.
#[derive(Clone, Copy, Debug)]
pub struct Common<'a> {
    /// Its form.
    pub version: RecordVersion,
    /// The call that this record is about, as UUID text; absent on records about no call.
    pub call: Option<&'a str>,
    /// The entry's time; equals `wall_us` of the frame.
    pub t: Micros,
    /// The node that proposed the entry; equals `node` of the frame.
    pub node: u32,
}

/// One record, before encoding. The maker may pass any string and any list: what is over its
/// limit (`limits`) is cut by the encoder, visibly, so that no content can make a record fail.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "lives for one call of `encode`, on the stack"
)]
pub enum Record<'a> {
    /// `access`
    Access(Access<'a>),
    /// `admin`
    Admin(AdminRecord<'a>),
    /// `approval`
    Approval(Approval<'a>),
    /// `baseline`
    Baseline(BaselineRecord<'a>),
    /// `census`
    Census(CensusRecord<'a>),
    /// `clock`
    Clock(ClockRecord),
    /// `config`
    Config(ConfigRecord<'a>),
    /// `deny_auth`
    DenyAuth(DenyAuth<'a>),
    /// `erase`
    Erase(EraseRecord<'a>),
    /// `genesis`
    Genesis(GenesisRecord<'a>),
    /// `intent`
    Intent(IntentRecord<'a>),
    /// `key`
    Key(KeyRecord<'a>),
    /// `list`
    List(ListRecord<'a>),
    /// `manifest`
    Manifest(Manifest<'a>),
    /// `node`
    Node(NodeRecord<'a>),
    /// `outcome`
    Outcome(OutcomeRecord<'a>),
    /// `prune`
    Prune(PruneRecord<'a>),
    /// `refused`
    Refused(RefusedRecord<'a>),
    /// `seal`; made by [`crate::Head::seal`] and nobody else.
    Seal(SealRecord<'a>),
    /// `state`
    State(StateRecord<'a>),
    /// `text`
    Text(TextRecord<'a>),
}

/// Leaf 0: which log this is.
#[derive(Clone, Debug)]
pub struct GenesisRecord<'a> {
    /// C2SP origin line, `<name>/tollbook/<cluster uuid>`.
    pub origin: &'a str,
    /// C2SP verifier key of the log key (`name+hash+base64`).
    pub log_key: &'a str,
    /// (node id, C2SP verifier key of that node's cosigning key).
    pub members: &'a [(u32, &'a str)],
    /// Version of the program that made it.
    pub software: &'a str,
    /// Three-line body of the last note of the log that this one continues, after a restore.
    pub prior: Option<&'a str>,
}

/// The decision on one call, made before the upstream hears of it (allow) or in its stead (deny).
#[derive(Clone, Debug)]
pub struct IntentRecord<'a> {
    /// The grant's own gapless counter over its `intent`, `outcome`, `list` and `refused` records:
    /// 1, 2, 3, …
    pub gs: u64,
    /// Public id of the grant.
    pub grant: &'a str,
    /// The grant's label.
    pub label: &'a str,
    /// Whom the grant belongs to.
    pub owner: Option<&'a str>,
    /// What the client calls itself; a label, never believed.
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
    pub verdict: Verdict<'a>,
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
    /// (path, JSON) of the arguments whose values the policy wants here.
    pub clear: &'a [(&'a str, &'a str)],
    /// W3C trace context, where the client sent one.
    pub traceparent: Option<&'a str>,
    /// Hash of the JSON-RPC id token.
    pub rpc_id: Option<&'a str>,
    /// The address that the client's connection came from, as the gate saw it. From version 2 on.
    pub from: Option<&'a str>,
    /// The call that the server had asked back about, and that this one goes on with: what that one
    /// reserved holds for both. From version 2 on.
    pub resumes: Option<&'a str>,
    /// The sign-in whose token the call came with.
    pub sign_in: Option<&'a str>,
    /// The request for approval that denies it, or that it passes by.
    pub request: Option<&'a str>,
    /// The captured arguments; absent if capture was off.
    pub payload: Option<RecordedPayload<'a>>,
    /// What the shadow policy decided, if there is one. From version 2 on.
    pub shadow: Option<ShadowVerdict<'a>>,
    /// What the sender proved beyond its token. From version 2 on.
    pub sender: Option<RecordedSender<'a>>,
}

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
pub struct ShadowVerdict<'a> {
    /// `allow`, `deny`, `ask` or `unknown`.
    pub decision: &'a str,
    /// The rule behind any decision but `allow`.
    pub rule: Option<&'a str>,
}

/// What a record says about a payload that was to be captured. From version 2 on.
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
    /// The length.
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

/// Which revision of which policy decided.
#[derive(Clone, Copy, Debug)]
pub struct PolicyRef<'a> {
    /// The policy's name.
    pub name: &'a str,
    /// Its revision.
    pub revision: u64,
    /// Hex of the policy digest.
    pub digest: &'a str,
}

/// Allow, or deny with the rule that says so.
#[derive(Clone, Copy, Debug)]
pub enum Verdict<'a> {
    /// Forwarded, once the intent is committed.
    Allow,
    /// Never forwarded; no outcome follows.
    Deny {
        /// The pointer that people read: `/tools/x/deny_if/args.amount-gt`, `/default`, `/hide/x`.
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
    /// Begin of the window that was charged.
    pub window_start: Micros,
    /// How much.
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
    /// Bytes of the reply's body.
    pub bytes: u64,
    /// From forwarding to the end, by the node's own clock.
    pub duration_us: u64,
    /// What was given back.
    pub refunds: &'a [Reservation<'a>],
    /// A real outcome that came after `unknown` or `detached`.
    pub late: bool,
    /// Commitment to the reply, where one came.
    pub result_commitment: Option<&'a str>,
    /// Credentials that the gate sent along: name and version of each.
    pub credentials: &'a [(&'a str, u64)],
    /// What the policy made of the reply.
    pub inspection: ReplyInspection<'a>,
    /// The captured reply; absent if capture was off.
    pub payload: Option<RecordedPayload<'a>>,
}

/// What a policy's `results` and `labels` made of a reply. From version 2 on.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplyInspection<'a> {
    /// `redacted` or `withheld`.
    pub inspected: Option<&'a str>,
    /// Each rule that found something, and how often.
    pub finds: &'a [(&'a str, u64)],
    /// Commitment to what the client got in place of the reply.
    pub delivered_commitment: Option<&'a str>,
    /// Each label, and the bytes of text that its sum gained.
    pub seen: &'a [(&'a str, u64)],
}

/// A person decided on one call. The record's `call` is its first attempt.
#[derive(Clone, Copy, Debug)]
pub struct Approval<'a> {
    /// Public id of the grant.
    pub grant: &'a str,
    /// Id of the request.
    pub request: &'a str,
    /// Who decided.
    pub person: &'a str,
    /// `approve` or `refuse`.
    pub decision: &'a str,
    /// Why it was refused.
    pub reason: Option<&'a str>,
    /// Keyed digest of the call's parameters.
    pub call_digest: &'a str,
    /// Digest of the policy that asked.
    pub policy_digest: &'a str,
    /// Hash of the tool's accepted definition.
    pub tool_definition: Option<&'a str>,
}

/// The one tool that a `manifest` is about. From version 2 on.
#[derive(Clone, Copy, Debug)]
pub struct ManifestTool<'a> {
    /// Its name.
    pub name: &'a str,
    /// `accepted`, `new`, `changed` or `reworded`.
    pub state: &'a str,
    /// What is odd about its definition.
    pub findings: &'a [&'a str],
}

/// A `tools/list` reply that was filtered.
#[derive(Clone, Debug)]
pub struct ListRecord<'a> {
    /// As in [`IntentRecord`].
    pub gs: u64,
    /// Public id of the grant.
    pub grant: &'a str,
    /// UUID of the server.
    pub server: &'a str,
    /// Tools that the upstream named.
    pub offered: u32,
    /// How many of them the grant was shown.
    pub shown: u32,
    /// SHA-256 (hex) of the offered list.
    pub offered_hash: &'a str,
    /// SHA-256 (hex) of the shown list.
    pub shown_hash: &'a str,
    /// The policy that filtered it; absent: the grant has none.
    pub policy: Option<PolicyRef<'a>>,
}

/// Refusals of one grant and reason within one second, counted.
#[derive(Clone, Debug)]
pub struct RefusedRecord<'a> {
    /// As in [`IntentRecord`].
    pub gs: u64,
    /// Public id of the grant.
    pub grant: &'a str,
    /// Why they were refused.
    pub reason: &'a str,
    /// How many.
    pub count: u64,
}

/// Failed authentications of one source and reason within one second, counted.
#[derive(Clone, Debug)]
pub struct DenyAuth<'a> {
    /// `/24` or `/48` of the peer, or `other`.
    pub source: &'a str,
    /// Why they failed.
    pub reason: &'a str,
    /// Public id of the grant, where the token named one that exists.
    pub grant: Option<&'a str>,
    /// How many.
    pub count: u64,
}

/// A change of a grant, policy, server or join token, or an administrator's act.
#[derive(Clone, Debug)]
pub struct AdminRecord<'a> {
    /// Who: the public id of the admin token, or `init`.
    pub actor: &'a str,
    /// `grant_put`, `grant_revoke`, `grant_rotate`, `join`, `policy_put`, `server_put`, …
    pub action: &'a str,
    /// Id of what was changed.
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

/// Somebody read or exported records: one record a reading.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// Who: the public id of the admin token.
    pub actor: &'a str,
    /// `read`, `disclose` or `backup`.
    pub action: &'a str,
    /// What was asked for; absent: all.
    pub query: Option<&'a str>,
}

/// How many records grants have: those that have had one since the last census.
#[derive(Clone, Copy, Debug)]
pub struct CensusRecord<'a> {
    /// (public id of the grant, `gs` of its newest record).
    pub grants: &'a [(&'a str, u64)],
    /// Grants that were asked about and have no numbered record. Only in version 2.
    pub unused: &'a [&'a str],
}

/// The key of a grant's day was destroyed: its commitments say nothing to anybody any more.
#[derive(Clone, Copy, Debug)]
pub struct EraseRecord<'a> {
    /// Who: the public id of the admin token.
    pub actor: &'a str,
    /// Public id of the grant.
    pub grant: &'a str,
    /// The day's first microsecond, UTC.
    pub day: Micros,
}

/// A server names other tools than it did.
#[derive(Clone, Copy, Debug)]
pub struct Manifest<'a> {
    /// UUID of the server.
    pub server: &'a str,
    /// Its name.
    pub server_name: &'a str,
    /// How many tools it names.
    pub tools: u32,
    /// SHA-256 (hex) of the list before; absent for the first.
    pub before: Option<&'a str>,
    /// SHA-256 (hex) of the list.
    pub after: &'a str,
    /// With a tool, the hashes are those of its accepted and its listed definition.
    pub tool: Option<ManifestTool<'a>>,
}

/// Old records may be gone from here on: nodes delete them, and keep what vouches for them.
#[derive(Clone, Copy, Debug)]
pub struct PruneRecord<'a> {
    /// Who: the public id of the admin token.
    pub actor: &'a str,
    /// Index of the first record that stays.
    pub before: u64,
    /// Hex digest of all grants, policies and servers, of which the records that go told.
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
    /// Its id.
    pub node: u32,
    /// `voter` or `learner`.
    pub role: &'a str,
    /// C2SP verifier key of its cosigning key.
    pub key: &'a str,
}

/// The log's key changed. Notes above this record are signed by the other key.
#[derive(Clone, Copy, Debug)]
pub struct KeyRecord<'a> {
    /// `config_epoch` of the frames from this one on.
    pub epoch: u32,
    /// Who: the public id of the admin token.
    pub actor: &'a str,
    /// C2SP verifier key of the log key until here.
    pub former: &'a str,
    /// C2SP verifier key of the log key from here on.
    pub log_key: &'a str,
}

/// What befell a node. Which fields stand beside the event, `FORMAT.md` says for each.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeRecord<'a> {
    /// `start`, `stop`, `refused`, `lead` or `recovered`.
    pub event: &'a str,
    /// Random per start of the program; written as 16 hex digits.
    pub boot: Option<u64>,
    /// Version of the program.
    pub software: Option<&'a str>,
    /// Which start of the node's directory it is: 1, 2, 3, …
    pub start: Option<u64>,
    /// The term that the node leads.
    pub term: Option<u64>,
    /// `config_epoch` of the frames from this one on.
    pub epoch: Option<u32>,
}

/// The log's clock was held above a stamp that lay more than a second behind it, or a jump was
/// accepted by an operator.
#[derive(Clone, Copy, Debug)]
pub struct ClockRecord {
    /// What the proposer's or leader's clock said.
    pub stamp: Micros,
    /// An operator accepted the jump; else the clock was held.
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
    /// `term`
    pub term: u64,
    /// `log_index`
    pub log_index: u64,
    /// `config_epoch`
    pub config_epoch: u32,
    /// Hex SHA-256 of the three-line body of the previous note; absent for the first.
    pub previous: Option<&'a str>,
    /// Hash of the newest note cosigned from outside.
    pub beacon: Option<&'a str>,
}

/// What the replicated state came to, right before a seal. A node whose state is another makes
/// another root with it.
#[derive(Clone, Debug)]
pub struct StateRecord<'a> {
    /// Hex; only nodes can compute it.
    pub digest: &'a str,
}
