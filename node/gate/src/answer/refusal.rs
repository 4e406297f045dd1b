//! The reasons for rejecting a request, and the single table that maps each reason to the response
//! that the client sees. The logs may record more detail than the client is shown.

use http::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};

use tollbook_mcp::headers::HeaderFault;
use tollbook_mcp::{Era, Id, Malformed, reply};
use tollbook_state::command::GrantId;
use tollbook_upstream::broker::NoToken;
use tollbook_upstream::headers::EVENTS;

use crate::answer::position::Position;
use crate::answer::reply::Reply;
use crate::answer::upstream_error::{Ran, Trouble};
use crate::sender::SenderFault;

const NOT_RUN: &str = "not run: another call in the batch was denied";
/// Seconds after which a refusal that time may heal is worth another try.
const RETRY_AFTER_S: u32 = 1;
/// Statuses that the legacy era is not shown. Some official clients end their whole session over
/// any but 2xx, and nobody reads why; 401 and 404 mean something like that, and stay.
const TOLD_IN_THE_MESSAGE: [u16; 5] = [400, 413, 429, 502, 503];

/// What a request is told that is refused before it is read: one sentence for who set up what
/// stands between, since nothing else says that it was the gate.
const HOST_UNKNOWN: &str =
    "This host name is not allowed. The gateway's operator can add it to `http.allowed_hosts`.";
const METHOD_NOT_ALLOWED: &str = "This endpoint expects MCP messages to be sent with POST.";
const ORIGIN_FORBIDDEN: &str =
    "This origin is not allowed. The gateway's operator can add it to `http.allowed_origins`.";
const PATH_UNKNOWN: &str =
    "No MCP server is available to you at this path. `tollbook grant show` prints the endpoint.";
const VERSION_UNSUPPORTED: &str = "The gateway requires HTTP/1.1, including from a reverse proxy \
                                   in front of it (nginx: `proxy_http_version 1.1;`).";

/// Why a call was not carried out, or its result is not shown. One row each in `row`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The body did not come in time.
    BodyLate,
    /// The body is larger than `limits.body_bytes`.
    BodyTooLarge { limit: usize },
    /// `limits.calls` are on their way.
    Busy,
    /// The client has cancelled the request, and wants no answer.
    Cancelled,
    /// The machine's clock jumped against elapsed time.
    ClockJumped,
    /// The policy, or a limit, denies this `tools/call`.
    Denied {
        message: String,
        advice: String,
        position: Option<Box<Position>>,
    },
    /// Below the disk reserve.
    DiskFull,
    /// This node is stopping.
    Draining,
    /// The headers do not fit the message, or may not stand at all.
    HeaderFault(HeaderFault),
    /// A header that decides who asks, or for which host, stands twice.
    HeaderRepeated { name: &'static str },
    /// `Host` is not one of ours.
    HostUnknown,
    /// A tool that the policy hides.
    Hidden { tool: String },
    /// How long the body is, is said in two ways.
    LengthTwofold,
    /// What the upstream sent as a list of tools cannot be filtered, so it is not shown.
    ListUnreadable,
    /// The strict profile or the protocol refuses the message.
    Malformed(Malformed),
    /// The policy denies this method.
    MethodDenied { method: String, advice: String },
    /// Not a method of HTTP that this path knows in this era.
    MethodNotAllowed { allow: &'static str },
    /// A credential that the server needs is not kept, or does not open on this node.
    NoCredential,
    /// The call must be captured, and this node cannot encrypt payloads.
    NoPayloadKey,
    /// No quorum answered, or the ledger is full.
    NoQuorum,
    /// A request or a receipt must be signed, and this node has no key for that.
    NoSigningKey,
    /// The server wants a token of an issuer, and there is none.
    NoToken(NoToken),
    /// A task, or a request's state, that the server gave to another grant, or to none.
    NotHanded,
    /// Another call of the same batch is denied.
    NotRun,
    /// `Origin` is not one of ours.
    OriginForbidden,
    /// The grant's budget of refusals is spent.
    OverBudget,
    /// The intent was not committed, or could not be sent, within the admit deadline.
    PastAdmit,
    /// No such path.
    PathUnknown,
    /// A JSON-RPC response to a request that was not let through.
    ResponseUnasked,
    /// No such server, or not this grant's.
    ServerUnknown,
    /// No such session, or not this grant's.
    SessionUnknown,
    /// The revisions changed under the call too often.
    Stale,
    /// No, a bad, an expired or a revoked token.
    Unauthenticated(Unauthenticated),
    /// The server was sent the call, and has no answer that can be passed on.
    Unanswered(Trouble),
    /// Said in the place of a server that knows no HTTP: it did not hear of the message.
    Unheard { status: u16, text: &'static str },
    /// Nothing was sent, for a reason that only an operator can mend.
    Unsent { why: &'static str },
    /// No server of the grant has a tool, prompt or resource of this name.
    UnknownName { code: i32, text: String },
    /// The call may have run and nobody can say how it ended.
    Unsettled,
    /// As `Unanswered`, of what runs nothing and may be asked again.
    UpstreamBroken(Trouble),
    /// The upstream was not reached; nothing was sent.
    UpstreamDown,
    /// The upstream refused the gate itself: its credential, or its address.
    UpstreamRefused { status: u16 },
    /// Not HTTP/1.1.
    VersionUnsupported,
}

/// Why a token is not accepted. The client is told only about a fault of the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Unauthenticated {
    /// Past its expiry.
    Expired,
    /// Not of the form of a grant token.
    Malformed,
    /// No `Authorization` header.
    Missing,
    /// Not valid yet.
    NotYet,
    /// Revoked.
    Revoked,
    /// The sender lacks a proof. With the grant, if its token was valid.
    Sender(SenderFault, Option<GrantId>),
    /// No such grant, or not its secret.
    Unknown,
}

impl Unauthenticated {
    /// The word in the log.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Malformed => "malformed",
            Self::Missing => "missing",
            Self::NotYet => "not_yet",
            Self::Revoked => "revoked",
            Self::Sender(fault, _) => fault.reason(),
            Self::Unknown => "unknown",
        }
    }

    /// The grant whose valid token the wrong sender has presented.
    pub(crate) const fn grant(self) -> Option<GrantId> {
        if let Self::Sender(_, grant) = self {
            grant
        } else {
            None
        }
    }
}

/// Whom an answer is for: what of the request could be read.
#[derive(Clone, Debug)]
pub(crate) struct Asker {
    /// The request's JSON-RPC id; none where it could not be read.
    pub(crate) id: Option<Id>,
    /// How the request was made.
    pub(crate) era: Era,
    /// Whether an answer is waited for. Not with a notification, nor with a response.
    pub(crate) waits: bool,
}

impl Asker {
    /// Nothing could be read.
    pub(crate) const UNREAD: Self = Self {
        id: None,
        era: Era::Legacy,
        waits: true,
    };
}

impl Refusal {
    /// A method that an endpoint does not take in the legacy era.
    pub(crate) const NOT_IN_LEGACY: Self = Self::MethodNotAllowed {
        allow: "GET, POST, DELETE",
    };
    /// The modern era has one method.
    pub(crate) const NOT_IN_MODERN: Self = Self::MethodNotAllowed { allow: "POST" };
    /// A GET where the policy opens no stream of events.
    pub(crate) const NO_STREAM: Self = Self::MethodNotAllowed {
        allow: "POST, DELETE",
    };

    /// What the client gets.
    pub(crate) fn reply(&self, asker: &Asker) -> Reply {
        let reply = self.shown(asker);
        let is_told = TOLD_IN_THE_MESSAGE.contains(&reply.status.as_u16());
        match asker.era {
            Era::Legacy if is_told && !self.is_of_no_revision() => {}
            Era::Legacy | Era::Modern => return reply,
        }
        match (&asker.id, asker.waits) {
            (Some(_), _) => Reply {
                status: StatusCode::OK,
                ..reply
            },
            // Nobody reads an answer to it, but the session would end all the same.
            (None, false) => Reply::empty(StatusCode::ACCEPTED),
            (None, true) => reply,
        }
    }

    /// Whether the answer is a message that names its request, if that can still be read.
    pub(crate) fn names_its_request(&self) -> bool {
        let status = self.shown(&Asker::UNREAD).status.as_u16();
        TOLD_IN_THE_MESSAGE.contains(&status) && *self != Self::LengthTwofold
    }

    /// Whether the request does not even say which revision's rules hold.
    fn is_of_no_revision(&self) -> bool {
        matches!(
            self,
            Self::HeaderFault(HeaderFault::VersionUnknown) | Self::LengthTwofold
        )
    }

    #[expect(
        clippy::too_many_lines,
        reason = "the one table of what a client is shown"
    )]
    fn shown(&self, asker: &Asker) -> Reply {
        let id = asker.id.as_ref();
        let later = |why| reply::unavailable(id, why, RETRY_AFTER_S).into();
        let plain = Reply::empty;
        let invalid = |status, text: &str| reply::error(status, id, -32_600, text, None).into();
        match self {
            Self::BodyLate => invalid(408, "timed out waiting for the request body"),
            Self::BodyTooLarge { limit } => invalid(413, &too_large(*limit)),
            Self::Busy => later("too many calls are in flight"),
            Self::Cancelled => plain(StatusCode::OK).with(CONTENT_TYPE, EVENTS),
            Self::ClockJumped => {
                later("this node's clock jumped, and the node is waiting for it to stabilize")
            }
            Self::Denied {
                message,
                advice,
                position,
            } => match id {
                Some(id) => denied(asker.era, id, [message, advice], position.as_deref()),
                None => plain(StatusCode::FORBIDDEN),
            },
            Self::DiskFull => later("the disk that stores the audit log is full"),
            Self::Draining => later("this node is stopping"),
            Self::HeaderFault(fault) => reply::header_fault(id, fault).into(),
            Self::HeaderRepeated { name } => {
                invalid(400, &format!("the header `{name}` must appear only once"))
            }
            Self::Hidden { tool } => match id {
                Some(id) => reply::unknown_tool(id, tool).into(),
                None => plain(StatusCode::NOT_FOUND),
            },
            Self::HostUnknown => Reply::text(StatusCode::FORBIDDEN, HOST_UNKNOWN),
            Self::LengthTwofold => {
                let reply: Reply = invalid(
                    400,
                    "the request specifies its body length in more than one way",
                );
                reply.with(CONNECTION, HeaderValue::from_static("close"))
            }
            Self::ListUnreadable => upstream(
                id,
                "its tool list cannot be parsed, so it was not passed on",
            ),
            Self::Malformed(malformed) => reply::malformed(&tollbook_mcp::RefusedBody {
                malformed: *malformed,
                id: asker.id.clone(),
                waits: asker.waits,
            })
            .into(),
            Self::MethodDenied { method, advice } => match id {
                Some(id) => reply::denied_list(asker.era, id, method)
                    .unwrap_or_else(|| reply::method_denied_with(id, method, advice))
                    .into(),
                None => plain(StatusCode::ACCEPTED),
            },
            Self::MethodNotAllowed { allow } => {
                Reply::text(StatusCode::METHOD_NOT_ALLOWED, METHOD_NOT_ALLOWED)
                    .with(ALLOW, HeaderValue::from_static(allow))
            }
            Self::NoCredential => later("the gateway is missing a credential for the server"),
            Self::NoPayloadKey => later("this node lacks the key to record the call's arguments"),
            Self::NoQuorum => later("the call could not be recorded in the audit log"),
            Self::NoSigningKey => later(
                "this node cannot create or decrypt the signing key; the gateway's operator can \
                 run `tollbook doctor`",
            ),
            Self::NoToken(why) => later(&why.0),
            Self::NotHanded => {
                let text = "this client was not issued that task or request state";
                reply::error(200, id, -32_602, text, None).into()
            }
            Self::NotRun => reply::error(200, id, reply::METHOD_DENIED, NOT_RUN, None).into(),
            Self::OriginForbidden => Reply::text(StatusCode::FORBIDDEN, ORIGIN_FORBIDDEN),
            Self::OverBudget => reply::too_many_refusals(id, RETRY_AFTER_S).into(),
            Self::PastAdmit => later("timed out before the call could be admitted"),
            Self::PathUnknown | Self::ServerUnknown => {
                Reply::text(StatusCode::NOT_FOUND, PATH_UNKNOWN)
            }
            Self::ResponseUnasked => invalid(400, "the server has no pending request with this ID"),
            Self::SessionUnknown => invalid(404, "no such session; initialize a new one"),
            Self::Stale => {
                later("the grant, policy or server changed while the call was being evaluated")
            }
            Self::Unauthenticated(Unauthenticated::Sender(fault, _)) => {
                let challenge = HeaderValue::try_from(fault.challenge());
                let challenge = challenge.unwrap_or(HeaderValue::from_static("Bearer"));
                Reply::text(StatusCode::UNAUTHORIZED, fault.advice())
                    .with(WWW_AUTHENTICATE, challenge)
            }
            Self::Unauthenticated(_) => plain(StatusCode::UNAUTHORIZED)
                .with(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")),
            Self::Unanswered(trouble) => unanswered(asker, trouble),
            Self::Unheard { status, text: "" } => {
                plain(StatusCode::from_u16(*status).unwrap_or(StatusCode::BAD_REQUEST))
            }
            // Clients that try the modern era first go by the status and by this code.
            Self::Unheard { status, text } => {
                let id = id.filter(|_| asker.era == Era::Legacy);
                reply::error(*status, id, -32_000, text, None).into()
            }
            Self::UnknownName { code, text } => reply::error(200, id, *code, text, None).into(),
            Self::Unsent { why } => upstream(id, &format!("{why}; nothing was sent to it")),
            Self::Unsettled => match id {
                Some(id) => reply::outcome_unknown(id).into(),
                None => plain(StatusCode::GATEWAY_TIMEOUT),
            },
            Self::UpstreamBroken(trouble) => broken(asker, trouble),
            Self::UpstreamDown => upstream(id, "it cannot be reached; nothing was sent to it"),
            Self::UpstreamRefused { status } => upstream(
                id,
                &format!(
                    "it rejected the gateway's request (status {status}); contact the gateway's \
                     operator"
                ),
            ),
            Self::VersionUnsupported => {
                Reply::text(StatusCode::HTTP_VERSION_NOT_SUPPORTED, VERSION_UNSUPPORTED)
            }
        }
    }

    /// Whether the policy denied the call, so that its intent is in the audit log.
    pub(crate) const fn is_denial(&self) -> bool {
        matches!(
            self,
            Self::Denied { .. } | Self::Hidden { .. } | Self::MethodDenied { .. }
        )
    }

    /// The word for this refusal in metrics and in aggregated records.
    pub(crate) fn label(&self) -> &'static str {
        match self {
            Self::BodyLate => "body_late",
            Self::BodyTooLarge { .. } => "body_too_large",
            Self::Busy => "busy",
            Self::Cancelled => "cancelled",
            Self::ClockJumped => "clock_jumped",
            Self::Denied { .. } => "denied",
            Self::DiskFull => "disk_full",
            Self::Draining => "draining",
            Self::HeaderFault(fault) => fault.label(),
            Self::HeaderRepeated { .. } => "header_repeated",
            Self::Hidden { .. } => "hidden",
            Self::HostUnknown => "host_unknown",
            Self::LengthTwofold => "length_twofold",
            Self::ListUnreadable => "list_unreadable",
            Self::Malformed(malformed) => malformed.kind.label(),
            Self::MethodDenied { .. } => "method_denied",
            Self::MethodNotAllowed { .. } => "method_not_allowed",
            Self::NoCredential => "no_credential",
            Self::NoPayloadKey => "no_payload_key",
            Self::NoQuorum => "no_quorum",
            Self::NoSigningKey => "no_signing_key",
            Self::NoToken(_) => "no_token",
            Self::NotHanded => "not_handed",
            Self::NotRun => "not_run",
            Self::OriginForbidden => "origin_forbidden",
            Self::OverBudget => "over_budget",
            Self::PastAdmit => "past_admit",
            Self::PathUnknown => "path_unknown",
            Self::ResponseUnasked => "response_unasked",
            Self::ServerUnknown => "server_unknown",
            Self::SessionUnknown => "session_unknown",
            Self::Stale => "stale",
            Self::Unauthenticated(_) => "unauthenticated",
            Self::Unanswered(_) => "unanswered",
            Self::Unheard { .. } => "unheard",
            Self::UnknownName { .. } => "unknown_name",
            Self::Unsent { .. } => "unsent",
            Self::Unsettled => "unsettled",
            Self::UpstreamBroken(_) => "upstream_broken",
            Self::UpstreamDown => "upstream_down",
            Self::UpstreamRefused { .. } => "upstream_refused",
            Self::VersionUnsupported => "version_unsupported",
        }
    }

    /// Whether this counts against the grant's budget of refusals.
    pub(crate) fn is_charged(&self) -> bool {
        matches!(
            self,
            Self::Denied { .. } | Self::Hidden { .. } | Self::MethodDenied { .. }
        ) || self.is_malformed()
    }

    /// Whether it is the message itself that was refused: recorded as a count, not one by one.
    pub(crate) fn is_malformed(&self) -> bool {
        matches!(
            self,
            Self::BodyLate
                | Self::BodyTooLarge { .. }
                | Self::HeaderFault(_)
                | Self::HeaderRepeated { .. }
                | Self::Malformed(_)
                | Self::NotHanded
                | Self::ResponseUnasked
                | Self::UnknownName { .. }
        )
    }
}

fn too_large(limit: usize) -> String {
    format!(
        "the request body is too large: the limit is {limit} bytes. Send less, or ask the \
         gateway's operator to raise `limits.body_bytes`"
    )
}

fn denied(era: Era, id: &Id, texts: [&str; 2], position: Option<&Position>) -> Reply {
    let denied: Reply = reply::tool_error_of(era, id, &texts).into();
    match position.and_then(|position| position.tell(&denied.body)) {
        Some(told) => denied.body(told),
        None => denied,
    }
}

/// What became of a call that the server was sent.
fn unanswered(asker: &Asker, trouble: &Trouble) -> Reply {
    let code = match trouble.ran() {
        Ran::No => reply::UPSTREAM,
        Ran::Perhaps | Ran::Yes => reply::UNANSWERED,
    };
    // Without an id nobody reads a message.
    let status = if asker.id.is_some() { 200 } else { 504 };
    told(asker, trouble, status, (code, &trouble.of_call()))
}

/// The same for what may be asked again.
fn broken(asker: &Asker, trouble: &Trouble) -> Reply {
    told(asker, trouble, 502, (reply::UPSTREAM, &trouble.to_string()))
}

fn told(asker: &Asker, trouble: &Trouble, status: u16, said: (i32, &str)) -> Reply {
    let (id, (code, text)) = (asker.id.as_ref(), said);
    let shown = trouble.shown_status().filter(|_| asker.era == Era::Modern);
    let made = reply::error(shown.unwrap_or(status), id, code, text, None);
    let retry_after_s = trouble.retry_after_s();
    let made = reply::JsonReply {
        retry_after_s,
        ..made
    };
    made.into()
}

/// The server's fault, and nothing ran.
fn upstream(id: Option<&Id>, why: &str) -> Reply {
    reply::error(
        502,
        id,
        reply::UPSTREAM,
        &format!("the server: {why}"),
        None,
    )
    .into()
}

impl From<reply::JsonReply> for Reply {
    fn from(made: reply::JsonReply) -> Self {
        let status = StatusCode::from_u16(made.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let shown = Self::json(status, made.body);
        match made.retry_after_s {
            Some(seconds) => shown.with(RETRY_AFTER, HeaderValue::from(seconds)),
            None => shown,
        }
    }
}

/// The JSON 404 of `/.well-known/oauth-*`: a client that finds OAuth there drops its static token.
pub(crate) fn no_oauth() -> Reply {
    Reply::json(StatusCode::NOT_FOUND, &br#"{"error":"not_found"}"#[..])
}

/// Headers of the answer to every request.
pub(crate) fn common_headers(headers: &mut HeaderMap) {
    headers.insert(
        http::header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
}
