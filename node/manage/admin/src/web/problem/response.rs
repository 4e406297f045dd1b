//! Renders admin API errors as RFC 9457 problem details with a stable code.

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};

use tollbook_api::{PENDING_HEADER, Problem};
use tollbook_control::log_key_store::LogKeyError;
use tollbook_gate::known::ValueKeyError;
use tollbook_oauth::error::OAuthError;
use tollbook_raft::{ChangeError, CommitError};
use tollbook_state::ApprovalFailure;
use tollbook_upstream::routes::RouteError;
use tollbook_upstream::with_causes;

use super::{AccessRefusal, AdminApiError, SecretExposure};
use crate::servers::sandbox::StdioConflict;

impl AdminApiError {
    /// The field of a server's definition that this error is about.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other error is about one field")]
    pub(crate) fn server_field(&self) -> Option<&'static str> {
        let field = match self {
            Self::ServerInvalid(RouteError::Target(_))
            | Self::SecretExposure(SecretExposure::PlainHttp) => "url",
            Self::ServerInvalid(RouteError::Header(_)) => "headers",
            Self::ServerInvalid(RouteError::Network { .. }) => "networks",
            Self::ServerInvalid(RouteError::Ca(_)) => "ca",
            Self::ServerSandbox(StdioConflict::Timeout) => "timeout",
            Self::ServerSandbox(_) => "sandbox",
            _ => return None,
        };
        Some(field)
    }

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
            Self::Sealed(_) | Self::ValueKey(ValueKeyError::Sealed) => {
                ("TB-ADMIN-SEALED", S::SERVICE_UNAVAILABLE)
            }
            Self::TooOld { .. } => ("TB-ADMIN-TOO-OLD", S::CONFLICT),
            Self::Vault(_) | Self::ValueKey(ValueKeyError::NotStored) => {
                ("TB-ADMIN-VAULT", S::SERVICE_UNAVAILABLE)
            }
            Self::LogKey(LogKeyError::Name | LogKeyError::Place | LogKeyError::Reused) => {
                ("TB-ADMIN-LOG-KEY-CHOICE", S::BAD_REQUEST)
            }
            Self::LogKey(_) => ("TB-ADMIN-LOG-KEY", S::SERVICE_UNAVAILABLE),
            Self::AdminToken(_) => ("TB-ADMIN-TOKEN-ROTATION", S::SERVICE_UNAVAILABLE),
            Self::Reload(error) => (error.code(), S::BAD_REQUEST),
            Self::BackupNotSigned => ("TB-ADMIN-NOT-SIGNED", S::SERVICE_UNAVAILABLE),
            Self::BodyLate => ("TB-ADMIN-BODY-LATE", S::REQUEST_TIMEOUT),
            Self::AuditLogPartial => ("TB-ADMIN-BOOK-PARTIAL", S::SERVICE_UNAVAILABLE),
            Self::BodyTooLarge { .. } => ("TB-ADMIN-BODY-TOO-LARGE", S::PAYLOAD_TOO_LARGE),
            Self::CallUnknown | Self::DenialUnknown => ("TB-ADMIN-CALL-UNKNOWN", S::NOT_FOUND),
            Self::Change(error) => change(error),
            Self::Commit(error) => commit(error),
            Self::Conflict { .. } => ("TB-ADMIN-CONFLICT", S::CONFLICT),
            Self::Capture(_) => ("TB-ADMIN-CAPTURE", S::BAD_REQUEST),
            Self::Day => ("TB-ADMIN-DAY", S::BAD_REQUEST),
            Self::Expires { .. } | Self::GrantShortened { .. } => {
                ("TB-ADMIN-EXPIRES", S::BAD_REQUEST)
            }
            Self::Unmatched(_) => ("TB-ADMIN-UNMATCHED", S::UNPROCESSABLE_ENTITY),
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
            Self::Erasure(_) => ("TB-ADMIN-ERASURE", S::BAD_REQUEST),
            Self::UserAmbiguous { .. } => ("TB-ADMIN-USER-AMBIGUOUS", S::CONFLICT),
            Self::UsersMigrating => ("TB-ADMIN-USERS-MIGRATING", S::SERVICE_UNAVAILABLE),
            Self::NothingToErase(_) => ("TB-ADMIN-NOTHING-TO-ERASE", S::NOT_FOUND),
            Self::NothingToPrune => ("TB-ADMIN-NOTHING-TO-PRUNE", S::NOT_FOUND),
            Self::NotHandedOver { .. } => ("TB-CLUSTER-NOT-HANDED-OVER", S::SERVICE_UNAVAILABLE),
            Self::Overlap { .. } => ("TB-ADMIN-OVERLAP", S::BAD_REQUEST),
            Self::BindingCertificate(_) | Self::BindingNetwork(_) | Self::BindingEmpty => {
                ("TB-ADMIN-BINDING", S::BAD_REQUEST)
            }
            Self::Arguments(_) => ("TB-ADMIN-ARGUMENTS", S::BAD_REQUEST),
            Self::Owner => ("TB-ADMIN-OWNER", S::BAD_REQUEST),
            Self::GrantIsPart(_) | Self::GrantServers(_) => {
                ("TB-ADMIN-GRANT-SERVERS", S::BAD_REQUEST)
            }
            Self::GrantOfSignIns => ("TB-SIGN-IN-GRANT", S::CONFLICT),
            Self::OAuth(OAuthError::NoRules) | Self::SignInUnknown => {
                ("TB-SIGN-IN-UNKNOWN", S::NOT_FOUND)
            }
            Self::OAuth(error) if error.is_temporary() => {
                ("TB-OAUTH-LATER", S::SERVICE_UNAVAILABLE)
            }
            Self::OAuth(_) => ("TB-OAUTH", S::BAD_REQUEST),
            Self::OAuthServer | Self::OAuthUnknown => ("TB-OAUTH-SERVER", S::CONFLICT),
            Self::SsoOff | Self::TeamNeedsSso => ("TB-SIGN-IN-OFF", S::CONFLICT),
            Self::SignInRules(_) => ("TB-SIGN-IN-RULES", S::UNPROCESSABLE_ENTITY),
            Self::PathUnknown => ("TB-ADMIN-PATH", S::NOT_FOUND),
            Self::PolicyUnknown { .. } => ("TB-ADMIN-POLICY-UNKNOWN", S::NOT_FOUND),
            Self::ShadowUnknown { .. } => ("TB-ADMIN-SHADOW-UNKNOWN", S::NOT_FOUND),
            Self::NoAcceptedTools { .. } => ("TB-ADMIN-NO-TOOLS", S::CONFLICT),
            Self::Unwritable(_) => ("TB-POLICY-WRITE", S::CONFLICT),
            Self::PreconditionInvalid => ("TB-ADMIN-IF-MATCH", S::BAD_REQUEST),
            Self::PreconditionFailed { .. } | Self::AlreadyExists | Self::Changed => {
                ("TB-ADMIN-REVISION", S::PRECONDITION_FAILED)
            }
            Self::StdioOff => ("TB-ADMIN-PROGRAMS-OFF", S::CONFLICT),
            Self::StdioRefused(_) => ("TB-ADMIN-SANDBOX", S::CONFLICT),
            Self::Query { .. } => ("TB-ADMIN-QUERY", S::BAD_REQUEST),
            Self::ReadersBusy => ("TB-ADMIN-READERS", S::SERVICE_UNAVAILABLE),
            Self::Rejected(_) => ("TB-ADMIN-REJECTED", S::BAD_REQUEST),
            Self::PolicyInUse { .. } => ("TB-ADMIN-POLICY-IN-USE", S::CONFLICT),
            Self::ServerInUse { .. } => ("TB-ADMIN-SERVER-IN-USE", S::CONFLICT),
            Self::ServerInvalid(_) | Self::ServerSandbox(_) | Self::ServerShape => {
                ("TB-ADMIN-SERVER", S::BAD_REQUEST)
            }
            Self::HooksServer { .. } | Self::ServerKind => ("TB-ADMIN-HOOKS", S::BAD_REQUEST),
            Self::ServerNameTaken { .. } => ("TB-ADMIN-SERVER-TAKEN", S::CONFLICT),
            Self::ServerUnknown { .. } => ("TB-ADMIN-SERVER-UNKNOWN", S::NOT_FOUND),
            Self::Random => ("TB-ADMIN-RANDOM", S::SERVICE_UNAVAILABLE),
            Self::TokenMissing | Self::TokenUnknown | Self::TokenWrong(_) => {
                ("TB-ADMIN-TOKEN", S::UNAUTHORIZED)
            }
            Self::TypeUnsupported => ("TB-ADMIN-TYPE", S::UNSUPPORTED_MEDIA_TYPE),
            Self::Label => ("TB-ADMIN-LABEL", S::BAD_REQUEST),
            Self::User => ("TB-ADMIN-PERSON", S::BAD_REQUEST),
            Self::Reason => ("TB-ADMIN-REASON", S::BAD_REQUEST),
            Self::NoReviewer => ("TB-ADMIN-REVIEWER", S::FORBIDDEN),
            Self::RequestUnknown => ("TB-ADMIN-REQUEST-UNKNOWN", S::NOT_FOUND),
            Self::Team(_) => ("TB-ADMIN-TEAM", S::BAD_REQUEST),
            Self::TeamRule(_) => ("TB-ADMIN-TEAM", S::FORBIDDEN),
            Self::TeamUnknown(_) => ("TB-ADMIN-TEAM-UNKNOWN", S::NOT_FOUND),
            Self::Guardrail(_) => ("TB-ADMIN-GUARDRAIL", S::BAD_REQUEST),
            Self::CentralOnly
            | Self::NoAuditor { .. }
            | Self::NotForTeam
            | Self::TeamRole { .. }
            | Self::Role { .. } => ("TB-ADMIN-ROLE", S::FORBIDDEN),
            Self::RoleTaken { .. } => ("TB-ADMIN-ROLE-TAKEN", S::CONFLICT),
            Self::RoleUnknown { .. } => ("TB-ADMIN-ROLE-UNKNOWN", S::NOT_FOUND),
            Self::LinkUsed | Self::LinkLate | Self::LinkUnknown => {
                ("TB-ADMIN-LINK", S::UNAUTHORIZED)
            }
            Self::SessionOver | Self::OtherUser | Self::RoleOver => {
                ("TB-ADMIN-SESSION", S::UNAUTHORIZED)
            }
            Self::BreakGlass => ("TB-ADMIN-ROLE", S::FORBIDDEN),
            Self::RevisionUnknown => ("TB-ADMIN-REVISION-UNKNOWN", S::NOT_FOUND),
            Self::ReplayBusy => ("TB-ADMIN-READERS", S::SERVICE_UNAVAILABLE),
            Self::NoProof(_) => ("TB-ADMIN-PROOF", S::NOT_FOUND),
            Self::Range => ("TB-ADMIN-RANGE", S::RANGE_NOT_SATISFIABLE),
            Self::NotDecided(ApprovalFailure::Alone | ApprovalFailure::TooFew) => {
                ("TB-ADMIN-SECOND-PERSON", S::CONFLICT)
            }
            Self::TokenExpired => ("TB-ADMIN-TOKEN", S::UNAUTHORIZED),
            Self::ToolsChanged => ("TB-ADMIN-TOOLS-CHANGED", S::CONFLICT),
            Self::ToolUnknown { .. } => ("TB-ADMIN-TOOL-UNKNOWN", S::NOT_FOUND),
            Self::NotDecided(
                ApprovalFailure::NoRole
                | ApprovalFailure::Owner
                | ApprovalFailure::NotFresh
                | ApprovalFailure::NotNamed
                | ApprovalFailure::Marked
                | ApprovalFailure::NotCentral
                | ApprovalFailure::CentralRule
                | ApprovalFailure::OwnLock
                | ApprovalFailure::Locked
                | ApprovalFailure::Suspended
                | ApprovalFailure::Twice
                | ApprovalFailure::Author
                | ApprovalFailure::Limited,
            ) => ("TB-ADMIN-NOT-YOURS", S::FORBIDDEN),
            Self::NotDecided(
                ApprovalFailure::Refused | ApprovalFailure::Void | ApprovalFailure::Outdated,
            )
            | Self::RequestClosed(_) => ("TB-ADMIN-REQUEST-VOID", S::CONFLICT),
            Self::Pending(_) => ("TB-ADMIN-SECOND-PERSON", S::ACCEPTED),
            Self::Configuration(..) | Self::PlanTooLarge(_) | Self::Source => {
                ("TB-APPLY-INVALID", S::BAD_REQUEST)
            }
            Self::PruneAll => ("TB-APPLY-EMPTY", S::BAD_REQUEST),
            Self::PlanOutdated => ("TB-APPLY-OUTDATED", S::CONFLICT),
            Self::ApplyUnknown | Self::Unconfirmed(..) => {
                ("TB-ADMIN-UNKNOWN", S::SERVICE_UNAVAILABLE)
            }
            Self::ServerConfigShape | Self::SecretExposure(_) | Self::NotReviewable { .. } => {
                ("TB-ADMIN-SERVER", S::BAD_REQUEST)
            }
            Self::RoleServers | Self::TokenHash | Self::NoRoleToken | Self::NoLoginToken => {
                ("TB-ADMIN-ROLE-INVALID", S::BAD_REQUEST)
            }
            Self::RoleFromSso { .. } => ("TB-ADMIN-ROLE-TAKEN", S::CONFLICT),
            Self::TokenOfOther { .. } => ("TB-ADMIN-SECOND-PERSON", S::CONFLICT),
            Self::LoginOver | Self::AccountClosed => ("TB-ADMIN-SESSION", S::UNAUTHORIZED),
            Self::Access(AccessRefusal::Suspended | AccessRefusal::Locked) => {
                ("TB-ADMIN-SUSPENDED", S::FORBIDDEN)
            }
            Self::Access(AccessRefusal::Offboarded(_)) => ("TB-ADMIN-OFFBOARDED", S::CONFLICT),
            Self::Access(AccessRefusal::NeedsUser { .. } | AccessRefusal::IsolatedWithUser) => {
                ("TB-ADMIN-NEEDS-USER", S::BAD_REQUEST)
            }
            Self::Access(AccessRefusal::TeamCapture { .. }) => ("TB-ADMIN-TEAM", S::FORBIDDEN),
            Self::Scim(_) => ("TB-ADMIN-SCIM", S::BAD_REQUEST),
            Self::NoSsoRole => ("TB-ADMIN-ROLE", S::FORBIDDEN),
            Self::UserNameTaken { .. } => ("TB-ADMIN-OWNER-TAKEN", S::CONFLICT),
            Self::Destination(_) => ("TB-ADMIN-DESTINATION", S::BAD_REQUEST),
            Self::Check(_) => ("TB-ADMIN-CHECK", S::BAD_REQUEST),
            Self::CheckUnknown(_) => ("TB-ADMIN-CHECK-UNKNOWN", S::NOT_FOUND),
            Self::Issuer(_) => ("TB-ADMIN-ISSUER", S::BAD_REQUEST),
            Self::IssuerUnknown(_) => ("TB-ADMIN-ISSUER-UNKNOWN", S::NOT_FOUND),
            Self::DestinationUnknown(_) => ("TB-ADMIN-DESTINATION-UNKNOWN", S::NOT_FOUND),
            Self::DestinationTest(_) => ("TB-ADMIN-DESTINATION-TEST", S::UNPROCESSABLE_ENTITY),
            Self::Retention(_) | Self::Hold(_) => ("TB-ADMIN-RETENTION", S::BAD_REQUEST),
            Self::Lock(_) => ("TB-ADMIN-LOCK", S::BAD_REQUEST),
            Self::MarkNotLost(_) => ("TB-ADMIN-MARK-UNKNOWN", S::NOT_FOUND),
            Self::LockUnknown(_) => ("TB-ADMIN-LOCK-UNKNOWN", S::NOT_FOUND),
            Self::Set(_) | Self::SetValues(_) => ("TB-ADMIN-SET", S::BAD_REQUEST),
            Self::SetUnknown { .. } | Self::SetValueUnknown { .. } => {
                ("TB-ADMIN-SET-UNKNOWN", S::NOT_FOUND)
            }
            Self::HoldUnknown(_) => ("TB-ADMIN-HOLD-UNKNOWN", S::NOT_FOUND),
            Self::Held(_) => ("TB-ADMIN-HELD", S::CONFLICT),
            Self::NotExported(_) => ("TB-ADMIN-NOT-EXPORTED", S::CONFLICT),
            Self::Archive(_) => ("TB-ADMIN-ARCHIVE", S::INSUFFICIENT_STORAGE),
            Self::ArchiveRead(_) => ("TB-ADMIN-ARCHIVE-READ", S::SERVICE_UNAVAILABLE),
            Self::Utf8 => ("TB-ADMIN-UTF8", S::BAD_REQUEST),
        }
    }
}

impl IntoResponse for AdminApiError {
    fn into_response(self) -> Response {
        let (code, status) = self.code_and_status();
        if let Self::Pending(pending) = self {
            return (status, [(PENDING_HEADER, pending.request.clone())], Json(pending))
                .into_response();
        }
        let detail = with_causes(&self);
        let problem = Problem {
            kind: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or_default().to_owned(),
            status: status.as_u16(),
            code: code.to_owned(),
            detail,
            field: self.server_field().map(str::to_owned),
            issued: if let Self::Unconfirmed(_, issued) = &self {
                Some(*issued.clone())
            } else {
                None
            },
            findings: if let Self::Findings(findings)
            | Self::Unmatched(super::UnmatchedRule { findings, .. })
            | Self::Configuration(_, findings)
            | Self::SetValues(findings) = self
            {
                findings
            } else {
                Vec::new()
            },
        };
        let body = serde_json::to_vec(&problem).unwrap_or_default();
        let mut response = (status, body).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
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
        ChangeError::Unknown => ("TB-ADMIN-UNKNOWN", StatusCode::SERVICE_UNAVAILABLE),
        ChangeError::NoLeader | ChangeError::NotLeader { .. } => {
            ("TB-CLUSTER-NO-LEADER", StatusCode::SERVICE_UNAVAILABLE)
        }
    }
}
