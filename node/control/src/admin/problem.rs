//! Why an admin request is refused, and how that is told: RFC 9457 with a stable code.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use thiserror::Error;

use tollbook_gate::token::TokenError;
use tollbook_raft::{ChangeError, CommitError, NodeId};
use tollbook_state::{Bound, CommandResult, NotDecided, Rejection};
use tollbook_upstream::routes::RouteError;
use tollbook_upstream::secret::SecretError;
use tollbook_upstream::vault::VaultError;
use tollbook_upstream::with_causes;

use super::api::{Finding, Problem};
use crate::cluster::ca_rotation::AuthorityError;
use crate::dir::DirError;
use crate::oauth::error::OAuthError;
use crate::oauth::rules::RulesError;
use crate::reload::ReloadError;
use crate::vault::RotateError;

/// Why an admin request is refused.
#[derive(Debug, Error)]
pub(super) enum AdminRefusal {
    #[error("the certificates' authority was not changed everywhere; do it again")]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Reload(#[from] ReloadError),
    #[error(
        "no checkpoint over the backup was signed in time; check `tollbook cluster status`, then \
         try again"
    )]
    BackupNotSigned,
    #[error("the time of the backup was not stored")]
    BackupTime(#[source] DirError),
    #[error("the body did not come in time")]
    BodyLate,
    #[error("no such credential is kept: `{name}`; see `tollbook credential list`")]
    CredentialUnknown { name: String },
    #[error("that value is not kept")]
    CredentialValue(#[source] SecretError),
    #[error("nobody is named `{name}` by a grant or a credential")]
    OwnerUnknown { name: String },
    #[error("there is nothing to recover yet: set a credential first")]
    NoVault,
    #[error("the recovery key was shown before; a lost one is replaced with the keys")]
    RecoveryShown,
    #[error("this node cannot open the credentials; see `tollbook seal status`")]
    Sealed(#[source] VaultError),
    #[error(
        "the program of node `{}` is too old for this; start it with this version, then try again",
        node.as_deref().unwrap_or("?")
    )]
    TooOld { node: Option<String> },
    #[error("the credentials' key was not changed")]
    Vault(#[source] RotateError),
    #[error("this node lacks a part of the book, which is on its way; ask another, or try again")]
    BookPartial,
    #[error("the body is over the limit of {limit} bytes")]
    BodyTooLarge { limit: usize },
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error("nobody can say that the change was made; look, then try again")]
    Commit(#[from] CommitError),
    #[error(
        "it stands at revision {revision}, not at the one that the change was made on; look again"
    )]
    Conflict { revision: u64 },
    #[error(
        "`expires` cannot be `{found}`; give a time to come within ten years, as `90d` or \
         `2027-01-31T00:00:00Z`"
    )]
    Expires { found: String },
    #[error("{}", summary(.0))]
    Findings(Vec<Finding>),
    #[error("the cluster holds {0}, as many as it may; remove some")]
    Full(Bound),
    #[error("`{name}` is revoked for good; create another grant")]
    GrantRevoked { name: String },
    #[error("a live grant is named `{name}`; revoke it first, or choose another name")]
    GrantNameTaken { name: String },
    #[error(
        "nothing opens this call: no such call of this grant, a policy that keeps no commitments, \
         or its day was erased"
    )]
    CallUnknown,
    #[error("a day is written as 2026-12-31, in UTC")]
    Day,
    #[error("no grant is named `{name}`; see `tollbook grant list`")]
    GrantUnknown { name: String },
    #[error("this listener has another name; use that, or add it to `[http] allowed_hosts`")]
    HostUnknown,
    #[error("there is nothing to erase of `{grant}` on {day}: no calls, or it was done before")]
    NothingToErase { grant: String, day: String },
    #[error("no closed segment of the book is that old, or it was pruned before")]
    NothingToPrune,
    #[error("the change was answered in a way that does not belong to it; look at the node's log")]
    Internal,
    #[error("the body is not what this path takes")]
    Json(#[source] serde_json::Error),
    #[error("the book cannot be read on this node; run `tollbook audit verify` on its directory")]
    Log,
    #[error("this path does not know that method")]
    MethodUnknown,
    #[error("`{name}` cannot name a {what}; use 1 to 64 letters, digits, `.`, `-`, `_`")]
    Name { what: &'static str, name: String },
    #[error("web pages may not use the admin plane; see `[http] allowed_origins`")]
    OriginForbidden,
    #[error("`overlap` cannot be `{found}`; give a time of at most 30 days, as `1h`, or `0s`")]
    Overlap { found: String },
    #[error("this node cannot let others in; put `keys/` back as it was")]
    NoAuthority(#[source] DirError),
    #[error("no node is named `{name}`; see `tollbook cluster status`")]
    NodeUnknown { name: String },
    #[error("no other voter answers that could lead; see `tollbook cluster status`")]
    NoOtherVoter,
    #[error("node {node} was asked to lead and does not yet; see `tollbook cluster status`")]
    NotHandedOver { node: NodeId },
    #[error(
        "a user name has 1 to 128 bytes in Unicode form NFC, no control or invisible characters \
         and no space at either end, and is not `shared`; type it again if it was pasted"
    )]
    Owner,
    #[error("this grant is made by signing in, and has no token or end of its own")]
    GrantOfSignIns,
    #[error(transparent)]
    OAuth(#[from] OAuthError),
    #[error(
        "OAuth is for a server with Streamable HTTP, no `Authorization` header, and no credential \
         in its address; change the server, or run `tollbook server disconnect-oauth`"
    )]
    OAuthServer,
    #[error("the gate does not sign in at this server")]
    OAuthUnknown,
    #[error("`{name}` was not removed and has never signed in, so there is nothing to allow")]
    OwnerNotBarred { name: String },
    #[error("this node has no listener for people; set `people.listen` and `people.url`")]
    PeopleOff,
    #[error("this link was used already; if that was not you, tell an administrator")]
    LinkUsed,
    #[error("the time of this link is over; ask for a new one")]
    LinkLate,
    #[error("this link was not made here, is incomplete, or is very old; ask for a new one")]
    LinkUnknown,
    #[error("your session has ended; sign in again")]
    SessionOver,
    #[error("your role was removed, or has another token now; ask an administrator")]
    RoleOver,
    #[error("only a node's `admin.token` breaks the glass")]
    BreakGlass,
    #[error("the text of this revision is not kept; the last 20 are")]
    RevisionUnknown,
    #[error("this node is running a rehearsal already; try again in a few seconds")]
    RehearsalBusy,
    #[error("this record cannot be proved, or not before the next checkpoint")]
    NoProof(#[source] tollbook_audit::dir::ProveError),
    #[error("ask for a part of the file of at most 4 MiB, as `Range: bytes=0-1048575`")]
    Range,
    #[error(transparent)]
    SignInRules(#[from] RulesError),
    #[error("no sign-in has this id; see `tollbook sign-in list`")]
    SignInUnknown,
    #[error("no such path")]
    PathUnknown,
    #[error("no policy is named `{name}`; see `tollbook policy list`")]
    PolicyUnknown { name: String },
    #[error("`If-Match` is not `\"<revision>\"`; it is what `ETag` was")]
    PreconditionInvalid,
    #[error("it stands at revision {revision}, not at the one in `If-Match`; look again")]
    PreconditionFailed { revision: u64 },
    #[error(
        "this node runs no programs; set `[programs] mode = \"confined\"` in each node's \
         `tollbook.toml` and start it again"
    )]
    ProgramsOff,
    #[error("the query is not what this path takes: {reason}")]
    Query { reason: String },
    #[error("too many read the book at once; try again")]
    ReadersBusy,
    #[error("the change is refused")]
    Rejected(#[source] Rejection),
    #[error("{count} grants name the policy, the first is `{first}`; revoke them first")]
    PolicyInUse { count: u64, first: String },
    #[error("{count} grants point at the server, the first is `{first}`; revoke them first")]
    ServerInUse { count: u64, first: String },
    #[error("the server's definition cannot be used")]
    ServerInvalid(#[source] RouteError),
    #[error("another server is named `{name}`; choose another name")]
    ServerNameTaken { name: String },
    #[error("a server has either an `url` and `headers`, or a `program`")]
    ServerShape,
    #[error("no server is named `{name}`; see `tollbook server list`")]
    ServerUnknown { name: String },
    #[error("the system gives no random bytes; try again")]
    Random,
    #[error("no admin token; send `Authorization: Bearer tba_…`")]
    TokenMissing,
    #[error("not an admin token of this node")]
    TokenUnknown,
    #[error("not an admin token of this node")]
    TokenWrong(#[source] TokenError),
    #[error("the body must be `application/json` in UTF-8, without an encoding")]
    TypeUnsupported,
    #[error("the body is not UTF-8; save it as UTF-8")]
    Utf8,
    #[error(transparent)]
    NotDecided(NotDecided),
    #[error("a label has 1 to 32 of `a-z 0-9 _ -`")]
    Label,
    #[error(
        "a user name has 1 to 128 bytes in Unicode form NFC, no control or invisible characters \
         and no space at either end, and is none that the gateway uses in its own records"
    )]
    Person,
    #[error("give a reason of 1 to 200 bytes; it goes into the book")]
    Reason,
    #[error(
        "no such request: its time is over or its call has passed; see `tollbook approval list`"
    )]
    RequestUnknown,
    #[error("this needs the role `{needed}`, and yours is `{has}`; ask an administrator")]
    Role {
        needed: &'static str,
        has: &'static str,
    },
    #[error("`{name}` has a role and a token already; see `tollbook admin rotate` and `remove`")]
    RoleTaken { name: String },
    #[error("`{name}` has no role; see `tollbook admin list`")]
    RoleUnknown { name: String },
    #[error("your role has expired; an administrator renews it with `tollbook admin rotate`")]
    TokenExpired,
    #[error(
        "that is not the hash of the server's tools now; look again with `tollbook server tools`"
    )]
    ToolsChanged,
    #[error("the server lists no tool `{name}`; see `tollbook server tools`")]
    ToolUnknown { name: String },
}

pub(super) async fn path_unknown() -> AdminRefusal {
    AdminRefusal::PathUnknown
}

pub(super) async fn method_unknown() -> AdminRefusal {
    AdminRefusal::MethodUnknown
}

/// The revision that a change made, and whether it changed anything; else why it was refused.
/// `name` is what was asked for, `unknown` what is said if there is no such thing, `held_to` the
/// revision that `If-Match` held the change to.
pub(super) fn put(
    result: CommandResult,
    name: &str,
    unknown: fn(String) -> AdminRefusal,
    held_to: Option<u64>,
) -> Result<(u64, bool), AdminRefusal> {
    match result {
        CommandResult::Put { revision, changed } => Ok((revision, changed)),
        CommandResult::Conflict { revision } => Err(match held_to {
            Some(_) => AdminRefusal::PreconditionFailed { revision },
            None => AdminRefusal::Conflict { revision },
        }),
        CommandResult::Full(bound) => Err(AdminRefusal::Full(bound)),
        CommandResult::InUse { grant, count } => {
            let first = grant.0.iter().copied().map(char::from).collect();
            Err(AdminRefusal::ServerInUse { count, first })
        }
        CommandResult::NameTaken { .. } => Err(AdminRefusal::ServerNameTaken {
            name: name.to_owned(),
        }),
        CommandResult::NotDecided(why) => Err(AdminRefusal::NotDecided(why)),
        CommandResult::NotFound => Err(unknown(name.to_owned())),
        CommandResult::Rejected(rejection) => Err(AdminRefusal::Rejected(rejection)),
        other @ (CommandResult::Admitted(_)
        | CommandResult::Denied(_)
        | CommandResult::JoinRefused(_)
        | CommandResult::Joined { .. }
        | CommandResult::LabelTaken { .. }
        | CommandResult::NotOpen
        | CommandResult::NotSpoken { .. }
        | CommandResult::NothingToSeal
        | CommandResult::Recorded { .. }
        | CommandResult::Sealed(_)
        | CommandResult::Settled { .. }
        | CommandResult::Stale
        | CommandResult::StartRefused { .. }
        | CommandResult::Unauthorised(_)) => {
            tracing::error!(
                ?other,
                "the state answered a change with another command's result; this is a bug"
            );
            Err(AdminRefusal::Internal)
        }
    }
}

/// Index of the first record that a command made; else why it was refused.
pub(super) fn recorded(result: CommandResult) -> Result<u64, AdminRefusal> {
    if let CommandResult::Recorded { first, .. } = result {
        return Ok(first);
    }
    put(result, "", |_| AdminRefusal::Internal, None).and(Err(AdminRefusal::Internal))
}

impl AdminRefusal {
    #[expect(clippy::too_many_lines, reason = "the one table of codes")]
    fn code_and_status(&self) -> (&'static str, StatusCode) {
        use StatusCode as S;
        match self {
            Self::Authority(_) => ("TB-CLUSTER-AUTHORITY", S::SERVICE_UNAVAILABLE),
            Self::CredentialUnknown { .. } => ("TB-ADMIN-CREDENTIAL-UNKNOWN", S::NOT_FOUND),
            Self::CredentialValue(_) => ("TB-ADMIN-CREDENTIAL", S::BAD_REQUEST),
            Self::OwnerNotBarred { .. } | Self::OwnerUnknown { .. } => {
                ("TB-ADMIN-OWNER-UNKNOWN", S::NOT_FOUND)
            }
            Self::NoVault => ("TB-ADMIN-NO-VAULT", S::NOT_FOUND),
            Self::RecoveryShown => ("TB-ADMIN-RECOVERY-SHOWN", S::CONFLICT),
            Self::Sealed(_) => ("TB-ADMIN-SEALED", S::SERVICE_UNAVAILABLE),
            Self::TooOld { .. } => ("TB-ADMIN-TOO-OLD", S::CONFLICT),
            Self::Vault(_) => ("TB-ADMIN-VAULT", S::SERVICE_UNAVAILABLE),
            Self::Reload(error) => (error.code(), S::BAD_REQUEST),
            Self::BackupNotSigned => ("TB-ADMIN-NOT-SIGNED", S::SERVICE_UNAVAILABLE),
            Self::BodyLate => ("TB-ADMIN-BODY-LATE", S::REQUEST_TIMEOUT),
            Self::BookPartial => ("TB-ADMIN-BOOK-PARTIAL", S::SERVICE_UNAVAILABLE),
            Self::BodyTooLarge { .. } => ("TB-ADMIN-BODY-TOO-LARGE", S::PAYLOAD_TOO_LARGE),
            Self::CallUnknown => ("TB-ADMIN-CALL-UNKNOWN", S::NOT_FOUND),
            Self::Change(error) => change(error),
            Self::Commit(error) => commit(error),
            Self::Conflict { .. } => ("TB-ADMIN-CONFLICT", S::CONFLICT),
            Self::Day => ("TB-ADMIN-DAY", S::BAD_REQUEST),
            Self::Expires { .. } => ("TB-ADMIN-EXPIRES", S::BAD_REQUEST),
            Self::Findings(_) => ("TB-ADMIN-POLICY", S::UNPROCESSABLE_ENTITY),
            Self::Full(_) => ("TB-ADMIN-FULL", S::INSUFFICIENT_STORAGE),
            Self::GrantNameTaken { .. } => ("TB-ADMIN-GRANT-TAKEN", S::CONFLICT),
            Self::GrantRevoked { .. } => ("TB-ADMIN-GRANT-REVOKED", S::CONFLICT),
            Self::GrantUnknown { .. } => ("TB-ADMIN-GRANT-UNKNOWN", S::NOT_FOUND),
            Self::HostUnknown => ("TB-ADMIN-HOST", S::FORBIDDEN),
            Self::BackupTime(_) | Self::Internal => ("TB-ADMIN-INTERNAL", S::INTERNAL_SERVER_ERROR),
            Self::Json(_) => ("TB-ADMIN-JSON", S::BAD_REQUEST),
            Self::Log => ("TB-ADMIN-LOG", S::INTERNAL_SERVER_ERROR),
            Self::MethodUnknown => ("TB-ADMIN-METHOD", S::METHOD_NOT_ALLOWED),
            Self::Name { .. } => ("TB-ADMIN-NAME", S::BAD_REQUEST),
            Self::OriginForbidden => ("TB-ADMIN-ORIGIN", S::FORBIDDEN),
            Self::NoAuthority(_) => ("TB-CLUSTER-NO-AUTHORITY", S::INTERNAL_SERVER_ERROR),
            Self::NodeUnknown { .. } => ("TB-CLUSTER-NODE-UNKNOWN", S::NOT_FOUND),
            Self::NoOtherVoter => ("TB-CLUSTER-NO-VOTER", S::CONFLICT),
            Self::NothingToErase { .. } => ("TB-ADMIN-NOTHING-TO-ERASE", S::NOT_FOUND),
            Self::NothingToPrune => ("TB-ADMIN-NOTHING-TO-PRUNE", S::NOT_FOUND),
            Self::NotHandedOver { .. } => ("TB-CLUSTER-NOT-HANDED-OVER", S::SERVICE_UNAVAILABLE),
            Self::Overlap { .. } => ("TB-ADMIN-OVERLAP", S::BAD_REQUEST),
            Self::Owner => ("TB-ADMIN-OWNER", S::BAD_REQUEST),
            Self::GrantOfSignIns => ("TB-SIGN-IN-GRANT", S::CONFLICT),
            Self::OAuth(OAuthError::NoRules) | Self::SignInUnknown => {
                ("TB-SIGN-IN-UNKNOWN", S::NOT_FOUND)
            }
            Self::OAuth(error) if error.is_temporary() => {
                ("TB-OAUTH-LATER", S::SERVICE_UNAVAILABLE)
            }
            Self::OAuth(_) => ("TB-OAUTH", S::BAD_REQUEST),
            Self::OAuthServer | Self::OAuthUnknown => ("TB-OAUTH-SERVER", S::CONFLICT),
            Self::PeopleOff => ("TB-SIGN-IN-OFF", S::CONFLICT),
            Self::SignInRules(_) => ("TB-SIGN-IN-RULES", S::UNPROCESSABLE_ENTITY),
            Self::PathUnknown => ("TB-ADMIN-PATH", S::NOT_FOUND),
            Self::PolicyUnknown { .. } => ("TB-ADMIN-POLICY-UNKNOWN", S::NOT_FOUND),
            Self::PreconditionInvalid => ("TB-ADMIN-IF-MATCH", S::BAD_REQUEST),
            Self::PreconditionFailed { .. } => ("TB-ADMIN-REVISION", S::PRECONDITION_FAILED),
            Self::ProgramsOff => ("TB-ADMIN-PROGRAMS-OFF", S::CONFLICT),
            Self::Query { .. } => ("TB-ADMIN-QUERY", S::BAD_REQUEST),
            Self::ReadersBusy => ("TB-ADMIN-READERS", S::SERVICE_UNAVAILABLE),
            Self::Rejected(_) => ("TB-ADMIN-REJECTED", S::BAD_REQUEST),
            Self::PolicyInUse { .. } => ("TB-ADMIN-POLICY-IN-USE", S::CONFLICT),
            Self::ServerInUse { .. } => ("TB-ADMIN-SERVER-IN-USE", S::CONFLICT),
            Self::ServerInvalid(_) | Self::ServerShape => ("TB-ADMIN-SERVER", S::BAD_REQUEST),
            Self::ServerNameTaken { .. } => ("TB-ADMIN-SERVER-TAKEN", S::CONFLICT),
            Self::ServerUnknown { .. } => ("TB-ADMIN-SERVER-UNKNOWN", S::NOT_FOUND),
            Self::Random => ("TB-ADMIN-RANDOM", S::SERVICE_UNAVAILABLE),
            Self::TokenMissing | Self::TokenUnknown | Self::TokenWrong(_) => {
                ("TB-ADMIN-TOKEN", S::UNAUTHORIZED)
            }
            Self::TypeUnsupported => ("TB-ADMIN-TYPE", S::UNSUPPORTED_MEDIA_TYPE),
            Self::Label => ("TB-ADMIN-LABEL", S::BAD_REQUEST),
            Self::Person => ("TB-ADMIN-PERSON", S::BAD_REQUEST),
            Self::Reason => ("TB-ADMIN-REASON", S::BAD_REQUEST),
            Self::RequestUnknown => ("TB-ADMIN-REQUEST-UNKNOWN", S::NOT_FOUND),
            Self::Role { .. } => ("TB-ADMIN-ROLE", S::FORBIDDEN),
            Self::RoleTaken { .. } => ("TB-ADMIN-ROLE-TAKEN", S::CONFLICT),
            Self::RoleUnknown { .. } => ("TB-ADMIN-ROLE-UNKNOWN", S::NOT_FOUND),
            Self::LinkUsed | Self::LinkLate | Self::LinkUnknown => {
                ("TB-ADMIN-LINK", S::UNAUTHORIZED)
            }
            Self::SessionOver | Self::RoleOver => ("TB-ADMIN-SESSION", S::UNAUTHORIZED),
            Self::BreakGlass => ("TB-ADMIN-ROLE", S::FORBIDDEN),
            Self::RevisionUnknown => ("TB-ADMIN-REVISION-UNKNOWN", S::NOT_FOUND),
            Self::RehearsalBusy => ("TB-ADMIN-READERS", S::SERVICE_UNAVAILABLE),
            Self::NoProof(_) => ("TB-ADMIN-PROOF", S::NOT_FOUND),
            Self::Range => ("TB-ADMIN-RANGE", S::RANGE_NOT_SATISFIABLE),
            Self::NotDecided(NotDecided::Alone | NotDecided::TooFew) => {
                ("TB-ADMIN-SECOND-PERSON", S::CONFLICT)
            }
            Self::TokenExpired => ("TB-ADMIN-TOKEN", S::UNAUTHORIZED),
            Self::ToolsChanged => ("TB-ADMIN-TOOLS-CHANGED", S::CONFLICT),
            Self::ToolUnknown { .. } => ("TB-ADMIN-TOOL-UNKNOWN", S::NOT_FOUND),
            Self::NotDecided(
                NotDecided::NoRole | NotDecided::Owner | NotDecided::Twice | NotDecided::Author,
            ) => ("TB-ADMIN-NOT-YOURS", S::FORBIDDEN),
            Self::NotDecided(NotDecided::Refused | NotDecided::Void | NotDecided::Outdated) => {
                ("TB-ADMIN-REQUEST-VOID", S::CONFLICT)
            }
            Self::Utf8 => ("TB-ADMIN-UTF8", S::BAD_REQUEST),
        }
    }
}

impl IntoResponse for AdminRefusal {
    fn into_response(self) -> Response {
        let (code, status) = self.code_and_status();
        let detail = with_causes(&self);
        let problem = Problem {
            kind: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or_default().to_owned(),
            status: status.as_u16(),
            code: code.to_owned(),
            detail,
            findings: if let Self::Findings(findings) = self {
                findings
            } else {
                Vec::new()
            },
        };
        let body = serde_json::to_vec(&problem).unwrap_or_default();
        let mut response = (status, body).into_response();
        let headers = response.headers_mut();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/problem+json"),
        );
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

fn commit(error: &CommitError) -> (&'static str, StatusCode) {
    match error {
        CommitError::NoLeader => ("TB-ADMIN-NOT-LEADER", StatusCode::SERVICE_UNAVAILABLE),
        CommitError::QueueFull => ("TB-ADMIN-QUEUE", StatusCode::SERVICE_UNAVAILABLE),
        CommitError::Stopping => ("TB-ADMIN-STOPPING", StatusCode::SERVICE_UNAVAILABLE),
        CommitError::TooLarge { .. } => ("TB-ADMIN-TOO-LARGE", StatusCode::PAYLOAD_TOO_LARGE),
        CommitError::Unknown => ("TB-ADMIN-UNKNOWN", StatusCode::SERVICE_UNAVAILABLE),
    }
}

fn change(error: &ChangeError) -> (&'static str, StatusCode) {
    match error {
        ChangeError::Impossible { .. } => ("TB-CLUSTER-IMPOSSIBLE", StatusCode::CONFLICT),
        ChangeError::Busy => ("TB-CLUSTER-BUSY", StatusCode::SERVICE_UNAVAILABLE),
        ChangeError::NoLeader | ChangeError::NotLeader { .. } => {
            ("TB-CLUSTER-NO-LEADER", StatusCode::SERVICE_UNAVAILABLE)
        }
    }
}

fn summary(findings: &[Finding]) -> String {
    let first = findings.first().map(|first| {
        format!(
            ", the first at line {}, column {}: {}",
            first.line, first.column, first.message
        )
    });
    format!(
        "the policy has errors{}; see `tollbook policy check`",
        first.unwrap_or_default()
    )
}
