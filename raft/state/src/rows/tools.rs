//! The tool control rows that no single command carries.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::codec::{CodecError, decode, encode};
use crate::command::ValueHash;
use crate::command::{
    CallId, GrantId, Micros, NamedApprovers, OwnerProof, PolicyDigest, ServerId, ToolHashes,
};
use crate::times::micros;

/// A request to approve one call. It is stored until the call has run or the request expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalRequest {
    pub id: String,
    pub grant: GrantId,
    /// The ID of the call's first attempt.
    pub call: CallId,
    pub tool: String,
    /// The digest of the call's parameters.
    pub digest: [u8; 32],
    /// The policy that requires the approval.
    pub policy: PolicyDigest,
    /// Hash of the tool's accepted definition.
    pub definition: Option<[u8; 32]>,
    /// The rows of the rules that require approval.
    pub rules: Vec<u32>,
    /// The number of approvals needed.
    pub approver_count: u8,
    /// When the call was first attempted.
    #[serde(with = "micros")]
    pub asked: Micros,
    /// When the request expires.
    #[serde(with = "micros")]
    pub until: Micros,
    /// The users who have approved so far.
    pub approvers: Vec<String>,
    pub status: ApprovalStatus,
    /// The encrypted parameters, as in [`crate::command::ExactCall::Sealed`]. Empty once the
    /// request is no longer pending.
    pub parts: Vec<Vec<u8>>,
    /// None below [`crate::command::APPROVAL_TERMS`]. In the row it follows all other fields.
    #[serde(skip)]
    pub terms: Option<ApprovalTerms>,
    /// In the row it follows `terms`, unless it is the default.
    #[serde(skip)]
    pub options: ApprovalOptions,
    /// One for each rule that names its approvers. In the row they follow `options`, if any exist.
    #[serde(skip)]
    pub named: Vec<NamedVotes>,
    /// Whoever has left one of these marks cannot approve. In the row they follow `named`, if any
    /// exist.
    #[serde(skip)]
    pub barred: Vec<ValueHash>,
    /// Set once a request with input has used the approval; `digest` is then that request's. In the
    /// row it follows `barred`.
    #[serde(skip)]
    pub digest_without_input: Option<[u8; 32]>,
}

/// The fields of an approval request from [`crate::command::KNOWN_VALUES`] on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalOptions {
    /// How the grant's owner can confirm the call; `None` if only another user can approve it.
    pub owner: Option<OwnerProof>,
    /// How long the gateway holds an attempt of the call for a decision.
    pub wait_seconds: u16,
    /// All approvers so far chose to remember the call's new values.
    pub remembers: bool,
}

/// The approvers that a rule names, and those who were among them when they approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedVotes {
    pub list: NamedApprovers,
    pub votes: Vec<String>,
}

/// The further fields of an approval request, from [`crate::command::APPROVAL_TERMS`] on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalTerms {
    /// Digest of where, and as whom, the call would run.
    pub target: [u8; 32],
    /// The call that is using the approval. It is in flight, or its server has asked for input.
    pub used_by: Option<CallId>,
    /// The message for the agent from the approver who rejected the request, or why it is void.
    pub message: Option<String>,
}

impl ApprovalRequest {
    pub(crate) fn to_row(&self) -> Vec<u8> {
        match &self.terms {
            Some(terms) if let Some(digest) = self.digest_without_input => {
                encode(&(self, terms, self.options, &self.named, &self.barred, digest))
            }
            Some(terms) if !self.barred.is_empty() => {
                encode(&(self, terms, self.options, &self.named, &self.barred))
            }
            Some(terms) if !self.named.is_empty() => {
                encode(&(self, terms, self.options, &self.named))
            }
            Some(terms) if self.options != ApprovalOptions::default() => {
                encode(&(self, terms, self.options))
            }
            Some(terms) => encode(&(self, terms)),
            None => encode(self),
        }
    }

    pub(crate) fn from_row(row: &[u8]) -> Result<Self, CodecError> {
        let with_terms = |(request, terms)| Self { terms: Some(terms), ..request };
        let with_options = |(rest, options)| Self { options, ..with_terms(rest) };
        let with_named = |(rest, named)| Self { named, ..with_options(rest) };
        let with_barred = |(rest, barred)| Self { barred, ..with_named(rest) };
        let with_digest =
            |(rest, digest)| Self { digest_without_input: Some(digest), ..with_barred(rest) };
        decode(row)
            .or_else(|_trailing| decode(row).map(with_terms))
            .or_else(|_trailing| decode(row).map(with_options))
            .or_else(|_trailing| decode(row).map(with_named))
            .or_else(|_trailing| decode(row).map(with_barred))
            .or_else(|_trailing| decode(row).map(with_digest))
    }
}

/// The status of an approval request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApprovalStatus {
    /// More approvals are needed.
    Waiting,
    /// The call is allowed once.
    Approved,
    /// The call is denied until the request expires.
    Refused,
    /// Something that the request depends on has changed. The next attempt is evaluated again.
    Void,
}

impl ApprovalStatus {
    /// The name of the status.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Approved => "approved",
            Self::Refused => "refused",
            Self::Void => "void",
        }
    }
}

/// The text of a policy under which tasks were started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskPolicy {
    pub(crate) digest: PolicyDigest,
    pub(crate) text: String,
    #[serde(with = "micros")]
    pub(crate) kept: Micros,
}

/// The tool hashes that were set in advance for a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PinnedHashes {
    pub(crate) server: ServerId,
    pub(crate) hashes: ToolHashes,
}

/// What a role has beyond [`crate::command::Staff`]. Only a limited or SSO role has this row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoleTerms {
    pub(crate) user: String,
    pub(crate) servers: Vec<String>,
    pub(crate) is_from_sso: bool,
}
