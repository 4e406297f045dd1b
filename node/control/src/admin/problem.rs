//! Admin API errors, and their rendering as RFC 9457 problem details with a stable code.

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
    #[error("the cluster CA was not rotated on every node; run the command again")]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Reload(#[from] ReloadError),
    #[error(
        "no checkpoint covering the backup was signed in time; check `tollbook cluster status`, \
         then try again"
    )]
    BackupNotSigned,
    #[error("the time of the backup was not stored")]
    BackupTime(#[source] DirError),
    #[error("timed out waiting for the request body")]
    BodyLate,
    #[error("the capture setting was not changed: {0}")]
    Capture(&'static str),
    #[error("no credential is named `{name}`; see `tollbook credential list`")]
    CredentialUnknown { name: String },
    #[error("the credential was not stored")]
    CredentialValue(#[source] SecretError),
    #[error("no grant or credential belongs to a user named `{name}`")]
    OwnerUnknown { name: String },
    #[error("there is no recovery key yet; store a credential first")]
    NoVault,
    #[error(
        "the recovery key is shown only once; if it is lost, `tollbook seal rotate --leaked` \
         creates a new one"
    )]
    RecoveryShown,
    #[error("this node cannot decrypt the credentials; see `tollbook seal status`")]
    Sealed(#[source] VaultError),
    #[error(
        "node `{}` runs a version that is too old for this; upgrade it to this version, then try \
         again",
        node.as_deref().unwrap_or("?")
    )]
    TooOld { node: Option<String> },
    #[error("the data key for credentials was not rotated")]
    Vault(#[source] RotateError),
    #[error(
        "this node is still copying part of the audit log; use another node, or try again later"
    )]
    BookPartial,
    #[error("the request body exceeds the limit of {limit} bytes")]
    BodyTooLarge { limit: usize },
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error(
        "the change was not confirmed and may or may not have been applied; check, then try again"
    )]
    Commit(#[from] CommitError),
    #[error(
        "the object has changed and is now at revision {revision}; read it again, then repeat the \
         change"
    )]
    Conflict { revision: u64 },
    #[error(
        "`expires` cannot be `{found}`; give a future time within ten years, such as `90d` or \
         `2027-01-31T00:00:00Z`"
    )]
    Expires { found: String },
    #[error("{}", summary(.0))]
    Findings(Vec<Finding>),
    #[error("the cluster has reached its limit of {0}; remove some")]
    Full(Bound),
    #[error("grant `{name}` is permanently revoked; create a new grant")]
    GrantRevoked { name: String },
    #[error("an active grant is already named `{name}`; revoke it first, or choose another name")]
    GrantNameTaken { name: String },
    #[error(
        "no commitment key exists for this call: the grant has no such call, its policy records no \
         commitments, or the key for that day was erased"
    )]
    CallUnknown,
    #[error("give the day as YYYY-MM-DD in UTC, such as `2026-12-31`")]
    Day,
    #[error("no grant is named `{name}`; see `tollbook grant list`")]
    GrantUnknown { name: String },
    #[error(
        "the request's host name is not allowed on this listener; use an allowed name, or add it \
         to `[http] allowed_hosts`"
    )]
    HostUnknown,
    #[error(
        "there is nothing to erase for `{grant}` on {day}: it made no calls, or the key is already \
         erased"
    )]
    NothingToErase { grant: String, day: String },
    #[error(
        "there is nothing to prune: no closed audit log segment is that old, or it is already \
         pruned"
    )]
    NothingToPrune,
    #[error("the change returned an unexpected result; see the node's process log")]
    Internal,
    #[error("the request body is not valid for this route")]
    Json(#[source] serde_json::Error),
    #[error(
        "cannot read the audit log on this node; run `tollbook audit verify` on its data directory"
    )]
    Log,
    #[error("this route does not support that HTTP method")]
    MethodUnknown,
    #[error("`{name}` is not a valid {what} name; use 1 to 64 letters, digits, `.`, `-`, `_`")]
    Name { what: &'static str, name: String },
    #[error("web pages of this origin may not use the admin API; see `[http] allowed_origins`")]
    OriginForbidden,
    #[error(
        "`overlap` cannot be `{found}`; give a duration of at most 30 days, such as `1h` or `0s`"
    )]
    Overlap { found: String },
    #[error(
        "this node cannot admit new nodes because it cannot use its keys; restore `keys/` in its \
         data directory"
    )]
    NoAuthority(#[source] DirError),
    #[error("no node is named `{name}`; see `tollbook cluster status`")]
    NodeUnknown { name: String },
    #[error("no other voter is reachable to take over as leader; see `tollbook cluster status`")]
    NoOtherVoter,
    #[error(
        "node {node} was asked to become the leader but has not yet; see `tollbook cluster status`"
    )]
    NotHandedOver { node: NodeId },
    #[error(
        "a user name has 1 to 128 bytes in Unicode form NFC, no control or invisible characters \
         and no space at either end, and is not `shared`; type it again if it was pasted"
    )]
    Owner,
    #[error("this grant was created by single sign-on, so it has no token or expiry of its own")]
    GrantOfSignIns,
    #[error(transparent)]
    OAuth(#[from] OAuthError),
    #[error(
        "upstream OAuth needs a Streamable HTTP server with no `Authorization` header and no \
         credential in its URL; change the server, or run `tollbook server disconnect-oauth`"
    )]
    OAuthServer,
    #[error("upstream OAuth is not set up for this server")]
    OAuthUnknown,
    #[error("`{name}` was not removed and has never signed in, so there is nothing to allow")]
    OwnerNotBarred { name: String },
    #[error("this node has no SSO listener; set `sso.listen` and `sso.url`")]
    PeopleOff,
    #[error("this link was used already; if that was not you, tell an administrator")]
    LinkUsed,
    #[error("this link has expired; ask for a new one")]
    LinkLate,
    #[error("this link is incomplete, expired long ago, or was not issued here; ask for a new one")]
    LinkUnknown,
    #[error("your session has ended; sign in again")]
    SessionOver,
    #[error("your role was removed or its token was rotated; ask an administrator")]
    RoleOver,
    #[error("break-glass access needs the `admin.token` from a node's data directory")]
    BreakGlass,
    #[error(
        "the text of this revision is no longer stored; only the last 20 revisions are retained"
    )]
    RevisionUnknown,
    #[error("this node is already running a policy replay; try again in a few seconds")]
    RehearsalBusy,
    #[error(
        "no inclusion proof is available for this record; if it is new, try again after the next \
         checkpoint"
    )]
    NoProof(#[source] tollbook_audit::dir::ProveError),
    #[error("request a range of at most 4 MiB, such as `Range: bytes=0-1048575`")]
    Range,
    #[error(transparent)]
    SignInRules(#[from] RulesError),
    #[error("no sign-in has this id; see `tollbook sso list`")]
    SignInUnknown,
    #[error("no such path")]
    PathUnknown,
    #[error("no policy is named `{name}`; see `tollbook policy list`")]
    PolicyUnknown { name: String },
    #[error("`If-Match` must be `\"<revision>\"`; send the value of the `ETag` header")]
    PreconditionInvalid,
    #[error("the object is at revision {revision}, which does not match `If-Match`; read it again")]
    PreconditionFailed { revision: u64 },
    #[error(
        "stdio servers are disabled on this node; set `[stdio] mode = \"confined\"` in each node's \
         `tollbook.toml` and restart it"
    )]
    ProgramsOff,
    #[error("invalid query for this route: {reason}")]
    Query { reason: String },
    #[error("too many concurrent readers of the audit log; try again")]
    ReadersBusy,
    #[error("the change was rejected")]
    Rejected(#[source] Rejection),
    #[error("the policy is in use by grant `{first}` ({count} in total); revoke its grants first")]
    PolicyInUse { count: u64, first: String },
    #[error("the server is in use by grant `{first}` ({count} in total); revoke its grants first")]
    ServerInUse { count: u64, first: String },
    #[error("the server definition is invalid")]
    ServerInvalid(#[source] RouteError),
    #[error("another server is named `{name}`; choose another name")]
    ServerNameTaken { name: String },
    #[error("a server needs either `url` (with optional `headers`) or `program`, but not both")]
    ServerShape,
    #[error("no server is named `{name}`; see `tollbook server list`")]
    ServerUnknown { name: String },
    #[error("the operating system's random number generator failed; try again")]
    Random,
    #[error("no admin token; send `Authorization: Bearer tba_…`")]
    TokenMissing,
    #[error("the admin token is not valid on this node")]
    TokenUnknown,
    #[error("the admin token is not valid on this node")]
    TokenWrong(#[source] TokenError),
    #[error("the request body must be `application/json` in UTF-8, without a content encoding")]
    TypeUnsupported,
    #[error("the body is not UTF-8; save it as UTF-8")]
    Utf8,
    #[error(transparent)]
    NotDecided(NotDecided),
    #[error("a label must have 1 to 32 characters from `a-z 0-9 _ -`")]
    Label,
    #[error(
        "a user name has 1 to 128 bytes in Unicode form NFC, no control or invisible characters \
         and no space at either end, and is none that the gateway uses in its own records"
    )]
    Person,
    #[error("give a reason of 1 to 200 bytes; it is recorded in the audit log")]
    Reason,
    #[error(
        "no such approval request: it has expired, or its call has already been made; see \
         `tollbook approval list`"
    )]
    RequestUnknown,
    #[error(
        "reading arguments and results needs the role `auditor`, and yours is `{has}`; an \
         administrator assigns it with `tollbook role add USER --role auditor`"
    )]
    NoAuditor { has: &'static str },
    #[error("this needs the role `{needed}`, and yours is `{has}`; ask an administrator")]
    Role {
        needed: &'static str,
        has: &'static str,
    },
    #[error(
        "`{name}` already has a role and a token; see `tollbook role rotate` and `tollbook role \
         remove`"
    )]
    RoleTaken { name: String },
    #[error("`{name}` has no role; see `tollbook role list`")]
    RoleUnknown { name: String },
    #[error("your role has expired; an administrator can renew it with `tollbook role rotate`")]
    TokenExpired,
    #[error(
        "the hash does not match the server's current tools; review them again with `tollbook \
         server tools`"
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
                "the change returned the result of a different command; this is a bug"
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
            Self::Capture(_) => ("TB-ADMIN-CAPTURE", S::BAD_REQUEST),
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
            Self::NoAuditor { .. } | Self::Role { .. } => ("TB-ADMIN-ROLE", S::FORBIDDEN),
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
