//! Why a request is not authenticated.

use tollbook_state::Unauthorised;
use tollbook_state::command::GrantId;
use tollbook_tokens::fault::JwtFault;

use crate::sender::SenderFault;

/// The reason why a token is not accepted. The client is told only about a `Jwt` or `Sender`
/// fault, or a suspension.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Unauthenticated {
    Expired,
    /// With the issuer's name and the subject, if the signature is valid.
    Jwt(JwtFault, Option<Box<(String, String)>>),
    /// Not in the format of a grant token.
    Malformed,
    /// No `Authorization` header.
    Missing,
    /// Not valid yet.
    NotYet,
    Revoked,
    /// The sender lacks a required proof. Includes the grant if the token was valid.
    Sender(SenderFault, Option<GrantId>),
    /// The token is valid, but its user is suspended.
    Suspended(GrantId),
    /// No such grant, or the wrong secret.
    Unknown,
}

impl Unauthenticated {
    /// The state machine's reason for not admitting a request of this grant.
    pub(crate) const fn of(reason: Unauthorised, grant: GrantId) -> Self {
        match reason {
            Unauthorised::Expired => Self::Expired,
            Unauthorised::NotYetValid => Self::NotYet,
            Unauthorised::Revoked => Self::Revoked,
            Unauthorised::Suspended => Self::Suspended(grant),
            Unauthorised::Unknown => Self::Unknown,
        }
    }

    /// The reason as it is logged.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Jwt(fault, _) => fault.reason(),
            Self::Malformed => "malformed",
            Self::Missing => "missing",
            Self::NotYet => "not_yet",
            Self::Revoked => "revoked",
            Self::Sender(fault, _) => fault.reason(),
            Self::Suspended(_) => "suspended",
            Self::Unknown => "unknown",
        }
    }

    /// The grant, if its valid token was presented.
    pub(crate) const fn grant(&self) -> Option<GrantId> {
        if let Self::Sender(_, grant) = *self {
            grant
        } else if let Self::Suspended(grant) = *self {
            Some(grant)
        } else {
            None
        }
    }
}
