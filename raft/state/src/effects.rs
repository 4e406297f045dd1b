//! The effects of applying one Raft entry: changed rows, audit frames, and each command's result.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use thiserror::Error;

use crate::codec::CodecError;
use crate::command::{BatchId, CallId, Cause, GrantId, Micros, ServerId};
use crate::limits;
use tollbook_audit::frame::Frame;

/// A row to write, or to delete where there is no value.
pub type Write = (Vec<u8>, Option<Vec<u8>>);

/// Everything that one entry changes outside the state itself.
#[derive(Clone, Debug, PartialEq)]
pub struct Effects {
    /// The entry's time by the log.
    pub t: Micros,
    /// All rows that changed, ordered by row, always with the meta row: written together they are
    /// one atomic step.
    pub writes: Vec<Write>,
    /// Frames for the audit log, in order.
    pub frames: Vec<Frame>,
    /// The ciphertexts that the frames' records refer to: one write for each file, in order.
    pub payloads: Vec<PayloadWrite>,
    /// For the proposer. None for entries that carry no batch, that were applied before, or whose
    /// place cannot be read.
    pub receipts: Option<Receipts>,
    /// The entry's batch could not be read, or not be applied. On `UnknownVersion` the node must
    /// stop: a newer one has applied what this one skipped.
    pub rejected: Option<Rejection>,
    /// What may be signed once it is durable.
    pub sealed: Option<Sealed>,
    /// Objects that changed.
    pub changed: Changed,
}

/// Bytes to write to a payload file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadWrite {
    /// The file: the index of the first record whose payload is in it.
    pub file: u64,
    /// The offset, which is the file's length so far.
    pub at: u64,
    /// One or more ciphertexts.
    pub bytes: Vec<u8>,
}

/// What a batch came to.
#[derive(Clone, Debug, PartialEq)]
pub struct Receipts {
    /// Which batch.
    pub place: BatchId,
    /// One for each command, in order.
    pub results: Vec<CommandResult>,
}

/// What one command came to.
#[derive(Clone, Debug, PartialEq)]
pub enum CommandResult {
    /// All elements of the intent may be forwarded.
    Admitted(Vec<AdmittedCall>),
    /// The object stands at another revision than the change was made on (0: it does not exist),
    /// or is a grant that was revoked.
    Conflict {
        /// The object's revision.
        revision: u64,
    },
    /// At least one element is denied, so none may be forwarded.
    Denied(Vec<ElementResult>),
    /// A bound is reached. Nothing was recorded or charged.
    Full(Bound),
    /// A server that grants point at is not removed.
    InUse {
        /// The first grant that points at it.
        grant: GrantId,
        /// How many do.
        count: u64,
    },
    /// The node may not join.
    JoinRefused(JoinRefusal),
    /// The node may join under this id.
    Joined {
        /// Its id, which no node had before.
        node: u32,
    },
    /// Another grant that is not revoked has this label.
    LabelTaken {
        /// That grant.
        grant: GrantId,
    },
    /// Another server has this name.
    NameTaken {
        /// That server.
        server: ServerId,
    },
    /// A person's approval, refusal or review does not count.
    NotDecided(NotDecided),
    /// What the command names does not exist.
    NotFound,
    /// No such call is open, nor awaited late.
    NotOpen,
    /// A member's program does not know commands of that version.
    NotSpoken {
        /// The first such member.
        node: u32,
        /// The highest version that it knows; 0 where it never started.
        speaks: u16,
    },
    /// Nothing but seals since the last seal, so there is nothing to seal.
    NothingToSeal,
    /// The object stands at this revision now.
    Put {
        /// Its revision.
        revision: u64,
        /// False: it was so before, and no record was made.
        changed: bool,
    },
    /// Done, with `count` records from index `first` on.
    Recorded {
        /// Index of the first record.
        first: u64,
        /// How many.
        count: u64,
    },
    /// The command is not what a sound proposer sends. Nothing was recorded or charged.
    Rejected(Rejection),
    /// The log is sealed.
    Sealed(Sealed),
    /// Open calls were closed as `unknown`.
    Settled {
        /// How many.
        closed: u64,
        /// More of them wait for another `Settle`.
        more: bool,
    },
    /// The node is known to have started as often or more: its disk was set back, or copied. It
    /// must not serve.
    StartRefused {
        /// The newest start that is known.
        start: u64,
        /// Its boot.
        boot: u64,
    },
    /// Decided under revisions that are no longer in force. Nothing was recorded or charged.
    Stale,
    /// The grant is not live.
    Unauthorised(Unauthorised),
}

/// A few words for the process log, where a result was not the expected one.
impl fmt::Display for CommandResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full(bound) => return write!(f, "the limit of {bound} is reached"),
            Self::NotDecided(why) => return why.fmt(f),
            Self::Rejected(rejection) => return rejection.fmt(f),
            Self::NotSpoken { node, speaks } => {
                return write!(f, "node {node} supports only version {speaks}");
            }
            Self::Admitted(_) => "the call was allowed",
            Self::Conflict { .. } | Self::Stale => "something has changed meanwhile",
            Self::Denied(_) => "the call was denied",
            Self::InUse { .. } => "a grant still uses it",
            Self::JoinRefused(_) => "the node may not join",
            Self::Joined { .. } => "the node has joined",
            Self::LabelTaken { .. } | Self::NameTaken { .. } => "the name is taken",
            Self::NotFound => "not found",
            Self::NotOpen => "the call has already ended",
            Self::NothingToSeal => "there is nothing to sign",
            Self::Put { .. } | Self::Recorded { .. } | Self::Sealed(_) | Self::Settled { .. } => {
                "it was applied"
            }
            Self::StartRefused { .. } => "the node's start was rejected",
            Self::Unauthorised(_) => "the grant is not valid",
        })
    }
}

impl From<Rejection> for CommandResult {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

/// Why a person's decision does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotDecided {
    /// A change is its approver's own.
    #[error("you cannot approve your own change; ask another approver")]
    Author,
    /// A change does not wait any more.
    #[error("the change was already decided, or its target has changed since; propose it again")]
    Outdated,
    /// A change came without the approval that it needs.
    #[error("this change requires two-person approval; repeat it to request approval")]
    Alone,
    /// Changes could no longer be approved.
    #[error("two-person approval requires at least two approvers; see `tollbook role add`")]
    TooFew,
    /// The person is no approver.
    #[error("only a user with the role `approver` can approve or reject; see `tollbook role add`")]
    NoRole,
    /// The approver is limited to other servers.
    #[error("your role is limited to the calls of other servers; ask another approver")]
    Limited,
    /// The person owns the grant.
    #[error("you cannot decide on your own calls or label counters; ask another approver")]
    Owner,
    /// Somebody has refused.
    #[error("the request was rejected, and stays rejected until it expires")]
    Refused,
    /// The person has approved before.
    #[error("you have already approved this request; each approver counts once")]
    Twice,
    /// See [`crate::ApprovalStatus::Void`].
    #[error(
        "the request is void: its policy, tool or grant has changed, or its arguments were \
         erased; the next attempt is evaluated again"
    )]
    Void,
}

/// A call that may be forwarded once, within its deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdmittedCall {
    /// Its id.
    pub call: CallId,
    /// When, by the log.
    pub t: Micros,
    /// Index of its intent record.
    pub index: u64,
    /// Hash of the frame that holds the record.
    pub frame: [u8; 32],
}

/// What became of one element of a denied intent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ElementResult {
    /// Denied itself.
    Denied(Denial),
    /// Not denied, and not run because another element was.
    NotRun(CallId),
}

/// All that an answer to a denied call needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// Its id.
    pub call: CallId,
    /// When, by the log.
    pub t: Micros,
    /// Index of its intent record.
    pub index: u64,
    /// Hash of the frame that holds the record.
    pub frame: [u8; 32],
    /// What decided.
    pub by: DeniedBy,
    /// The pointer that people read.
    pub rule: String,
    /// RFC 6901 pointer into the policy, where a place in it decided.
    pub pointer: Option<String>,
    /// A word such as `indeterminate`, `limit` or `ask`; none for a plain match.
    pub reason: Option<&'static str>,
    /// The policy's `on_deny`.
    pub message: Option<String>,
    /// The request for approval that it waits for or that was refused, and when that ends.
    pub request: Option<(String, Micros)>,
    /// What else its agent can act on.
    pub hint: Option<DenialHint>,
}

/// What the state knows about a denial, beyond its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DenialHint {
    /// The limit's window ends then.
    ResetsAt(Micros),
    /// The rule matched because of what the user has received.
    Seen,
    /// This request for the same tool is approved, for other arguments.
    OtherApproved(Box<str>),
    /// The message of the approver who rejected the call.
    Rejected(Box<str>),
}

/// Who denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeniedBy {
    /// This row of the policy's limits.
    Limit(u32),
    /// The policy itself.
    Policy(Cause),
}

/// Why a grant may not call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unauthorised {
    /// Its time is over.
    Expired,
    /// Its time has not begun.
    NotYetValid,
    /// It was revoked.
    Revoked,
    /// There is none.
    Unknown,
}

impl Unauthorised {
    /// As records spell it.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::NotYetValid => "not_yet_valid",
            Self::Revoked => "revoked",
            Self::Unknown => "unknown",
        }
    }
}

/// Why a node may not join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinRefusal {
    /// The token's time is over.
    Expired,
    /// Another node has this verifier key.
    KeyTaken {
        /// That node.
        node: u32,
    },
    /// Another node has this name.
    NameTaken {
        /// That node.
        node: u32,
    },
    /// There is no such token, or it expired long ago.
    Unknown,
    /// Another node joined with the token, or this one did and was removed since.
    Used {
        /// That node.
        node: u32,
    },
    /// A token of this id, but not this one.
    WrongHash,
}

/// Which bound is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// `limits::COUNTERS`.
    Counters,
    /// `limits::CREDENTIALS`.
    Credentials,
    /// `limits::CREDENTIALS_BYTES`.
    CredentialsBytes,
    /// `limits::DAY_KEYS`.
    DayKeys,
    /// `limits::DESTINATIONS`.
    Destinations,
    /// `limits::LEGAL_HOLDS`.
    LegalHolds,
    /// `limits::GRANT_SERVERS`.
    GrantServers,
    /// `limits::GRANTS`.
    Grants,
    /// `limits::JOIN_TOKENS`.
    JoinTokens,
    /// `limits::STARTS`, or no node id is left.
    Nodes,
    /// `limits::OPEN`.
    Open,
    /// `limits::OPEN_PER_GRANT`.
    OpenPerGrant,
    /// `limits::OWNER_LABELS`.
    OwnerLabels,
    /// As many as `limits::GRANTS`.
    OwnersWithSums,
    /// Changes that wait for a second person.
    Changes,
    /// One-time links and sessions of people.
    Tickets,
    /// `limits::STAFF`.
    Staff,
    /// `limits::POLICIES`.
    Policies,
    /// `limits::SERVERS`.
    Servers,
    /// `limits::ALL_GROUPS_BYTES`.
    Groups,
    /// `limits::PEOPLE`.
    People,
    /// `limits::SIGN_INS`.
    SignIns,
    /// `limits::TOKEN_ROWS`.
    TokenRows,
    /// `limits::TOKEN_ROWS_BYTES`.
    TokenRowsBytes,
    /// `limits::USED_PROOFS`.
    UsedProofs,
}

/// How many of what there may be: `262144 grants`.
impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (limit, what) = self.limit();
        write!(f, "{limit} {what}")
    }
}

impl Bound {
    /// How many there may be, and of what.
    pub(crate) fn limit(self) -> (usize, &'static str) {
        match self {
            Self::Counters => (limits::COUNTERS, "quota counters"),
            Self::Credentials => (limits::CREDENTIALS, "credentials"),
            Self::CredentialsBytes => (limits::CREDENTIALS_BYTES, "bytes of encrypted credentials"),
            Self::DayKeys => (limits::DAY_KEYS, "day keys"),
            Self::Destinations => (limits::DESTINATIONS, "destinations"),
            Self::LegalHolds => (limits::LEGAL_HOLDS, "legal holds"),
            Self::GrantServers => (limits::GRANT_SERVERS, "servers of one grant"),
            Self::Grants => (limits::GRANTS, "grants"),
            Self::JoinTokens => (limits::JOIN_TOKENS, "join tokens"),
            Self::Nodes => (limits::STARTS, "nodes"),
            Self::Open => (limits::OPEN, "open calls"),
            Self::OpenPerGrant => (limits::OPEN_PER_GRANT, "open calls of one grant"),
            Self::OwnerLabels => (limits::OWNER_LABELS, "labels of one owner"),
            Self::OwnersWithSums => (limits::GRANTS, "users with label counters"),
            Self::Changes => (limits::CHANGES, "changes pending two-person approval"),
            Self::Tickets => (limits::TICKETS, "open links and sessions"),
            Self::Staff => (limits::STAFF, "users with roles"),
            Self::Policies => (limits::POLICIES, "policies"),
            Self::Servers => (limits::SERVERS, "servers"),
            Self::Groups => (limits::ALL_GROUPS_BYTES, "bytes of SSO group names"),
            Self::People => (limits::PEOPLE, "SSO users"),
            Self::SignIns => (limits::SIGN_INS, "sign-ins"),
            Self::UsedProofs => (limits::USED_PROOFS, "recent DPoP proofs"),
            Self::TokenRows => (limits::TOKEN_ROWS, "sets of OAuth tokens"),
            Self::TokenRowsBytes => (limits::TOKEN_ROWS_BYTES, "bytes of OAuth tokens"),
        }
    }
}

/// What is wrong with a batch or a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    /// A change set has a command that is unknown, or is no change.
    #[error("the change set contains a command that it cannot have")]
    ChangeSet,
    /// A decision that its policy cannot have made: an allow without policy, `no_policy` with one.
    #[error("the decision does not match the policy that it names")]
    Decision,
    /// A call id that is in use.
    #[error("the call id is in use")]
    DuplicateCall,
    /// An intent of no elements.
    #[error("the intent has no elements")]
    Empty,
    /// A token that expires at once, or too late.
    #[error("the token's expiry is in the past or too far in the future")]
    Expires,
    /// The log has begun.
    #[error("the audit log is already initialized")]
    Genesis,
    /// It would delete what a legal hold covers.
    #[error("a legal hold covers these records; see `tollbook audit hold list`")]
    Held,
    /// It would delete records that an export still needs.
    #[error("an export has not received these records yet; see `tollbook destination list`")]
    NotExported,
    /// A text that must be one line is empty or holds a control character.
    #[error("a single-line text is empty or contains a control character")]
    Line,
    /// A limit's `max` that no counter may reach.
    #[error("a limit's max is over {}", crate::limits::AMOUNT_MAX)]
    Max,
    /// The log has not begun.
    #[error("the audit log is not initialized yet")]
    NoGenesis,
    /// A row that the policy's tables do not have.
    #[error("row {row} is not in the policy's tables")]
    Row {
        /// Its number.
        row: u32,
    },
    /// Sequence numbers begin at 1.
    #[error("the batch has the number 0; the first of a node is 1")]
    Sequence,
    /// A program that knows less than what the cluster's commands are.
    #[error("the cluster is at version {cluster}, which this binary does not support")]
    Speaks {
        /// The cluster's version.
        cluster: u16,
    },
    /// Starts are counted from 1.
    #[error("the node counts this start as 0; its first is 1")]
    Start,
    /// More or longer than a named limit allows.
    #[error("`{what}` is over its limit of {limit}")]
    TooLarge {
        /// What.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// The batch does not decode.
    #[error("the batch cannot be read")]
    Undecodable(#[source] CodecError),
    /// A command that not every member knows. The whole batch is passed over: a member that does
    /// not know the command cannot read any of it.
    #[error(
        "the command requires cluster version {command}, but the cluster is at version {cluster}"
    )]
    Version {
        /// The command's version.
        command: u16,
        /// The cluster's.
        cluster: u16,
    },
}

/// A size of the log and the root of its tree there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// Records, the seal included.
    pub size: u64,
    /// RFC 6962 root over them.
    pub root: [u8; 32],
    /// The three lines that are signed.
    pub body: Vec<u8>,
}

/// Objects that an entry changed, each named once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// Made, changed, or revoked.
    pub grants: Vec<GrantId>,
    /// A new revision is in force.
    pub policies: Vec<String>,
    /// Made, changed, or removed.
    pub servers: Vec<ServerId>,
    /// The log's key changed.
    pub log_key: bool,
    /// The membership changed.
    pub members: bool,
    /// Credentials or the keys that seal them changed.
    pub vault: bool,
}

impl Changed {
    /// Nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.grants.is_empty()
            && self.policies.is_empty()
            && self.servers.is_empty()
            && !self.members
            && !self.log_key
            && !self.vault
    }
}
