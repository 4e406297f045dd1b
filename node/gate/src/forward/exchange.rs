//! One exchange with an upstream server: sends the request and handles the start of the response.

mod attempt;
mod sent;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_ENCODING, CONTENT_TYPE, LOCATION, USER_AGENT};
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use tollbook_mcp::inspect::RpcResponse;
use tollbook_mcp::{Era, Id, reply};
use tollbook_policy::{MethodVerdict, Policy};
use tollbook_state::State;
use tollbook_state::command::Status;
use tollbook_upstream::clock::Moment;
use tollbook_upstream::headers::{BOTH_FORMS, EVENTS, Forms, PROTOCOL_VERSION, is_event_stream};
use tollbook_upstream::routes::Route;
use tollbook_upstream::{Broken, NotSent, Outgoing, ReplyBody, headers, with_causes};

use self::sent::SentParts;
use super::classify::JudgedReply;
use super::send::{authorize, route, send};
use super::stream::Ending;
use crate::answer::position::Position;
use crate::answer::refusal::{Asker, Refusal};
use crate::answer::reply::{Answer, JSON, Reply};
use crate::answer::upstream_error::{self, Ran, Trouble};
use crate::call::{Call, CallKind};
use crate::commitments::{Committer, ReplyEvidence};
use crate::gate::Gate;
use crate::grants::Grant;
use crate::inbound::SESSION_ID;
use crate::inspect::Inspector;
use crate::outage_check::note_unsent;
use crate::sessions::pending::RequestKey;
use crate::sessions::resumable::FollowedDebt;
use crate::sessions::session::Session;

/// How long to wait for the response to a request that its client has cancelled.
const CANCEL_WAIT: Duration = Duration::from_secs(2);
/// The audit log's `cause` for an in-flight call that a shutdown interrupts.
pub(super) const SHUTDOWN: &str = "shutdown";

/// One in-flight request, with the context that is needed to check its response.
pub(super) struct Exchange<'a> {
    pub(super) gate: &'a Arc<Gate>,
    pub(super) grant: &'a Grant,
    asker: Asker,
    /// The session, and whether its client can respond to the server's requests.
    session: Option<(Session, bool)>,
    /// True for an admitted call, or the resumption of one.
    pub(super) is_of_call: bool,
    /// Inspects that call's messages.
    pub(super) inspector: Option<Arc<Inspector>>,

    /// Lets the client cancel the request with a notification, in the legacy era.
    open: Option<Cancellable<'a>>,
    forms: Forms,
    /// Decides which requests of the server reach the client. None: none do.
    policy: Option<Arc<Policy>>,
    /// The deadline for the response if no progress is reported before it.
    pub(super) deadline: Moment,
    /// The deadline for the response, regardless of progress.
    pub(super) deadline_max: Moment,
    /// Commits to the response of an admitted call.
    pub(super) committer: Option<Committer>,
    /// The audit log position to add to the response.
    pub(super) position: Option<Box<Position>>,
    /// Set if the client may resume the stream to get the response.
    pub(super) follows: Option<FollowedDebt>,
    /// The client's self-reported name and source address, for records written during the exchange.
    pub(super) caller: (Option<HeaderValue>, Option<IpAddr>),
    pub(super) sent: SentParts,
}

/// The status and headers of an upstream response.
pub(super) struct ReplyHead {
    /// Status and headers for the client; no body yet.
    pub(super) reply: Reply,
    /// The session that the server opened.
    pub(super) session: Option<String>,
}

/// An upstream response, buffered or streamed.
pub(super) enum Came {
    /// A body that was read to its end.
    Whole { head: ReplyHead, body: Bytes },
    /// An event stream that has yet to be read.
    Stream { head: ReplyHead, body: ReplyBody },
}

/// A request that its client may still cancel with a notification.
struct Cancellable<'a> {
    gate: &'a Gate,
    key: RequestKey,
    called_off: CancellationToken,
}

impl<'a> Exchange<'a> {
    pub(super) async fn new(gate: &'a Arc<Gate>, grant: &'a Grant, call: &Call) -> Self {
        // Without a policy that compiles, no request of the server reaches the client.
        let policy = gate.policies.in_force(grant).await.ok().flatten();
        let client = if call.kind() == CallKind::Listen {
            HeaderValue::try_from(&*call.client()).ok()
        } else {
            call.headers().get(USER_AGENT).cloned()
        };
        let now = gate.clock.moment();
        let asker = Asker {
            era: call.wire().era,
            ..call.asker()
        };
        let open = call.session().zip(asker.id.as_ref());
        let open = open.map(|(session, id)| RequestKey::new(grant.id, session, id.meaning()));
        let open = open.map(|key| Cancellable::new(gate, key));
        Self {
            gate,
            grant,
            asker,
            open,
            forms: Forms::taken(call.headers()),
            session: call.session().map(|it| (it.clone(), call.takes_requests)),
            is_of_call: false,
            inspector: None,
            policy: policy.map(|(_, policy)| policy),
            deadline: now.after(gate.deadlines().call),
            deadline_max: now.after(gate.deadlines().longest_call()),
            committer: None,
            position: None,
            follows: None,
            caller: (client, call.from()),
            sent: SentParts::of(call),
        }
    }

    /// The policy that was active when the exchange began.
    pub(super) fn policy(&self) -> Option<&Arc<Policy>> {
        self.policy.as_ref()
    }

    pub(super) fn id(&self) -> Option<&Id> {
        self.asker.id.as_ref()
    }

    pub(super) fn session(&self) -> Option<&Session> {
        self.session.as_ref().map(|(session, _)| session)
    }

    pub(super) fn era(&self) -> Era {
        self.asker.era
    }

    /// Whether a response belongs to this request. An error without an ID does: the server could
    /// not parse the request, and this exchange has no other.
    pub(super) fn answers(&self, response: &RpcResponse) -> bool {
        match (&response.id, &self.asker.id) {
            (None, _) => true,
            (Some(_), Some(ours)) => response.is_for(ours),
            (Some(_), None) => false,
        }
    }

    /// Ends the exchange with `answer`. Blocks a response that makes a request of the client which
    /// the policy does not allow.
    pub(super) fn end(
        &self,
        answer: RpcResponse,
        raw: impl Into<Bytes>,
        evidence: ReplyEvidence,
    ) -> Ending {
        if let Some(denied) = self.denied(&answer.asks) {
            // On a stream other than the call's own, only the response has the ID.
            let id = answer.id.as_ref().or(self.asker.id.as_ref());
            return Ending::Withheld {
                reply: reply::answer_denied(id, denied).into(),
            };
        }
        Ending::Final {
            answer,
            raw: raw.into(),
            evidence,
        }
    }

    /// The data that the outcome records about the call's response.
    pub(super) fn commit(&self, message: &[u8]) -> ReplyEvidence {
        ReplyEvidence::of(self.committer.as_ref(), message)
    }

    /// Whether the policy allows the client to use this method.
    pub(super) fn opens(&self, method: &str) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|policy| matches!(policy.method(method), MethodVerdict::Allow(_)))
    }

    /// The first of these requests of the server that may not reach the client.
    pub(super) fn denied<'m>(&self, asks: &'m [String]) -> Option<&'m str> {
        let denied = asks.iter().find(|method| !self.lets_through(method));
        denied.map(String::as_str)
    }

    /// Whether a request of the server may reach the client.
    pub(super) fn lets_through(&self, method: &str) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|policy| matches!(policy.server_request(method), MethodVerdict::Allow(_)))
    }

    /// Remembers a server request that is forwarded to the client. Returns false if the client
    /// cannot respond, because no session ties a response to the request.
    pub(super) fn remember(&self, id: &Id) -> bool {
        let Some((session, true)) = &self.session else {
            return false;
        };
        let key = RequestKey::new(self.grant.id, session, id.meaning());
        self.gate.sessions.asked.put(key, ());
        true
    }

    /// The response formats that the client accepts.
    pub(super) fn forms(&self) -> Forms {
        self.forms
    }

    /// Returns some seconds after the client has cancelled its request.
    pub(super) async fn called_off(&self) {
        match &self.open {
            Some(open) => open.called_off.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Sends the call and waits for the response. Nothing is sent if the first byte cannot go out
    /// before `send_by`. In the modern era, a client disconnect cancels the call.
    pub(super) async fn send(
        &self,
        mut call: Call,
        send_by: Moment,
        answer: &Answer,
    ) -> Result<Came, JudgedReply> {
        if let Some(refusal) = call.unsendable.take() {
            return Err(JudgedReply::unsent(
                Status::UpstreamDown,
                "no_session",
                *refusal,
            ));
        }
        let hangs_up = self.asker.era == Era::Modern || call.is_get();
        let headers = self.headers(&mut call);
        let (method, body) = self.sent.take_body(call, &self.gate.readers);
        let outgoing = Outgoing {
            method,
            headers,
            body,
        };
        // Pinned here, because `select!` would move it.
        let exchange = pin!(self.round_trip(outgoing, send_by));
        tokio::select! {
            biased;
            came = exchange => came,
            () = answer.gone(), if hangs_up => Err(JudgedReply::cancelled()),
            () = self.called_off() => Err(JudgedReply::cancelled()),
            // The drain period has ended, so the outcome is unknown.
            () = self.gate.health.cut.cancelled() => Err(JudgedReply::cut()),
        }
    }

    /// The upstream request's headers. They accept both JSON and events, whatever the client
    /// accepts, because the gateway converts the response.
    fn headers(&self, call: &mut Call) -> HeaderMap {
        let mut headers = call.take_headers();
        if call.is_get() {
            headers.insert(ACCEPT, EVENTS);
            // Resuming a call that this node does not know would bypass its tool's rules.
            let inspects = self
                .policy
                .as_ref()
                .is_some_and(|policy| policy.controls_tools());
            if inspects && !self.is_of_call {
                headers.remove(headers::LAST_EVENT_ID);
            }
        } else if call.message().is_some() {
            headers.insert(ACCEPT, BOTH_FORMS);
            headers.insert(CONTENT_TYPE, JSON);
        }
        if let Some(session) = self.session() {
            if let Ok(id) = HeaderValue::try_from(&session.upstream_id) {
                headers.insert(SESSION_ID, id);
            }
            if !headers.contains_key(PROTOCOL_VERSION)
                && !session.protocol.is_empty()
                && let Ok(protocol) = HeaderValue::try_from(&session.protocol)
            {
                headers.insert(PROTOCOL_VERSION, protocol);
            }
        }
        headers
    }

    async fn round_trip(&self, outgoing: Outgoing, send_by: Moment) -> Result<Came, JudgedReply> {
        let route = route(self.gate, self.grant).map_err(|error| {
            tracing::error!(%error, server = self.server(), "cannot call a server");
            JudgedReply::unsent(Status::NotSent, "definition", Refusal::UpstreamDown)
        })?;
        let is_get = outgoing.method == Method::GET;
        let response = if self.grant.is_connected {
            Box::pin(self.attempt_connected(&route, outgoing, send_by)).await
        } else {
            self.attempt(&route, outgoing, send_by, None).await
        };
        let (parts, body) = response?.into_parts();
        self.gate.ledger.outages.succeed(self.grant.server);
        let status = parts.status;
        // For a GET, the client is told only that the stream did not open.
        if let Some(fault) = self.refused(&parts, &route)
            && !is_get
        {
            body.read_on(&self.gate.tasks);
            return Err(fault);
        }
        let kind = parts.headers.get(CONTENT_TYPE);
        let is_stream = status.is_success() && kind.is_some_and(is_event_stream);
        let encoding = encoding(&parts.headers).filter(|_| status.is_success());
        if let Some(encoding) = encoding {
            body.read_on(&self.gate.tasks);
            return Err(self.fault(Trouble::Encoded { encoding }));
        }
        let session = parts.headers.get(SESSION_ID);
        let session = session.and_then(|id| id.to_str().ok());
        let head = |headers| ReplyHead {
            reply: Reply {
                status,
                headers,
                body: Bytes::new(),
            },
            session: session.map(str::to_owned),
        };
        if is_stream && (is_get || self.asker.id.is_some()) {
            let mut head = head(headers::of_stream(&parts.headers));
            head.reply.status = StatusCode::OK;
            return Ok(Came::Stream { head, body });
        }
        let head = head(headers::of_message(&parts.headers));
        if self.asker.id.is_none() {
            // The body is not needed, and might never end.
            body.read_on(&self.gate.tasks);
            let body = Bytes::new();
            return Ok(Came::Whole { head, body });
        }
        let limit = self.gate.limits.reply_bytes;
        let body = match body.whole(limit, self.deadline).await {
            Ok(body) => without_mark(body),
            // The error status is enough.
            Err(_broken) if !status.is_success() => Bytes::new(),
            Err(broken) => return Err(self.fault(self.trouble_of(&broken))),
        };
        let body = self.described(&body).map_or(body, Bytes::from);
        Ok(Came::Whole { head, body })
    }

    /// Classifies redirects and authentication failures, for which the body does not matter.
    fn refused(&self, parts: &Parts, route: &Route) -> Option<JudgedReply> {
        let status = parts.status.as_u16();
        match status {
            301 | 302 | 303 | 307 | 308 => {
                let to = parts.headers.get(LOCATION);
                let to = to.and_then(|to| route.redirected(to.to_str().ok()?));
                let name = self.server();
                Some(self.fault(Trouble::Moved { status, to, name }))
            }
            401 | 403 | 407 => {
                // The gateway's credential or configuration is wrong. The client cannot fix that.
                tracing::warn!(
                    status,
                    server = self.server(),
                    "a server rejected the gateway's credential"
                );
                Some(JudgedReply {
                    // A 403 may come from the tool itself, after it has partly run.
                    never_reached: status != 403 && self.is_of_call,
                    cause: Some(upstream_error::http(status)),
                    ..JudgedReply::new(Status::RpcError, Err(Refusal::UpstreamRefused { status }))
                })
            }
            _ => None,
        }
    }

    /// Writes the failure of a sent request to the process log, and returns it.
    pub(super) fn note(&self, trouble: Trouble) -> Trouble {
        tracing::warn!(
            server = self.server(),
            "cannot forward the server's response: {trouble}"
        );
        trouble
    }

    fn fault(&self, trouble: Trouble) -> JudgedReply {
        let trouble = self.note(trouble);
        JudgedReply {
            never_reached: trouble.ran() == Ran::No,
            bytes: trouble.bytes(),
            ..trouble.into()
        }
    }

    /// Converts a transport error that interrupted a response.
    pub(super) fn trouble_of(&self, broken: &Broken) -> Trouble {
        tracing::debug!(
            reason = %with_causes(broken), server = self.server(),
            "a response was interrupted"
        );
        match broken {
            Broken::Closed(_) | Broken::Connection(_) => Trouble::Cut,
            Broken::Ended => Trouble::Ended,
            Broken::Malformed(_) => Trouble::unreadable("something other than HTTP/1.1"),
            Broken::TimedOut => Trouble::late(self.gate.deadlines().call),
            Broken::TooLarge { limit, bytes } => Trouble::too_large(*limit, *bytes),
            Broken::Undecodable(_) => Trouble::unreadable("corrupt compressed data"),
            Broken::Upgraded => Trouble::unreadable("a switch to another protocol"),
        }
    }

    /// Responds in the background to a server request that will not reach the client, so that the
    /// tool does not hang. A ping succeeds, and all other methods get an error.
    pub(super) fn answer_server(&self, id: &Id, method: &str) {
        let Ok(route) = route(self.gate, self.grant) else {
            return;
        };
        let body = match method {
            "ping" => format!(r#"{{"jsonrpc":"2.0","id":{},"result":{{}}}}"#, id.token()).into(),
            _ => reply::method_denied(id, method).body.into(),
        };
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, JSON);
        headers.insert(ACCEPT, BOTH_FORMS);
        if let Some(session) = self.session() {
            if let Ok(id) = HeaderValue::try_from(&session.upstream_id) {
                headers.insert(SESSION_ID, id);
            }
            if let Ok(protocol) = HeaderValue::try_from(&session.protocol) {
                headers.insert(PROTOCOL_VERSION, protocol);
            }
        }
        let Ok(place) = Arc::clone(&self.gate.places.answers).try_acquire_owned() else {
            // Drop the response if the server sends requests faster than it accepts responses.
            return;
        };
        let (gate, grant) = (Arc::clone(self.gate), self.grant.clone());
        self.gate.tasks.spawn(async move {
            let _place = place;
            let send_by = gate.clock.moment().after(gate.deadlines().admit);
            let mut outgoing = Outgoing {
                method: Method::POST,
                headers,
                body,
            };
            if authorize(&gate, &grant, &mut outgoing).is_err() {
                return;
            }
            let (unrecorded, mut carried) = ((outgoing, None), Vec::new());
            let sent = send(&gate, &grant, &route, unrecorded, send_by, &mut carried).await;
            if let Ok(sent) = sent {
                let answered = sent.response(send_by).await;
                tracing::debug!(
                    ok = answered.is_ok(),
                    "the gateway responded to a server's request on behalf of the client"
                );
                if let Ok(answered) = answered {
                    answered.into_body().read_on(&gate.tasks);
                }
            }
        });
    }

    /// The server's name, or its ID if it no longer exists.
    pub(super) fn server(&self) -> String {
        let id = self.grant.server;
        let name = |state: &State| state.server(&id).map(|server| server.name.clone());
        let name = self.gate.replica.read(name);
        name.unwrap_or_else(|| uuid::Uuid::from_bytes(id.0).to_string())
    }

    fn not_sent(&self, reason: &NotSent) -> JudgedReply {
        note_unsent(self.gate, self.grant, reason, self.sent.record.is_some());
        let why = with_causes(reason);
        tracing::info!(reason = %why, server = self.server(), "a call was not sent");
        let not_sent = |cause, refusal| JudgedReply::unsent(Status::NotSent, cause, refusal);
        let lacks = |cause, why| not_sent(cause, Refusal::Unsent { why });
        match reason {
            NotSent::Closed => not_sent(SHUTDOWN, Refusal::Draining),
            NotSent::DeadlinePassed => not_sent("deadlines.admit", Refusal::PastAdmit),
            NotSent::PoolFull { .. } | NotSent::TooManyOrigins { .. } => {
                not_sent("limits.upstream_connections", Refusal::Busy)
            }
            NotSent::NoSession => not_sent("no_session", Refusal::SessionUnknown),
            NotSent::Refused { status, text } => {
                let (status, text) = (*status, *text);
                not_sent("no_session", Refusal::Unheard { status, text })
            }
            NotSent::Connect(_) => {
                JudgedReply::unsent(Status::UpstreamDown, "no_connection", Refusal::UpstreamDown)
            }
            NotSent::HandedBack { .. } => lacks("no_connection", "it closes every connection"),
            NotSent::NoSigningKey => not_sent("no_signing_key", Refusal::NoSigningKey),
            NotSent::NoStream => lacks("no_stream", "it does not open an event stream"),
            NotSent::NoToken(why) => not_sent("no_token", Refusal::NoToken(why.clone())),
            NotSent::Program(_) => not_sent("program", Refusal::UpstreamDown),
            NotSent::Secret(_) => lacks(
                "no_credential",
                "the gateway is missing a credential for it",
            ),
        }
    }
}

impl<'a> Cancellable<'a> {
    fn new(gate: &'a Gate, key: RequestKey) -> Self {
        let called_off = CancellationToken::new();
        gate.sessions
            .called_off
            .put(key.clone(), called_off.clone());
        Self {
            gate,
            key,
            called_off,
        }
    }
}

impl Drop for Cancellable<'_> {
    /// Only cleanup: the oldest entries are evicted anyway.
    fn drop(&mut self) {
        drop(self.gate.sessions.called_off.take(&self.key));
    }
}

/// Handles a legacy-era cancellation of a request in the same session. The server should no longer
/// respond, but gets a short grace period in case it already has.
pub(super) fn call_off(gate: &Arc<Gate>, grant: &Grant, session: Option<&Session>, id: &Id) {
    // Without a session, neither the gateway nor the server can tell whose request this ID means.
    let key = session.map(|session| RequestKey::new(grant.id, session, id.meaning()));
    let Some(called_off) = key.and_then(|key| gate.sessions.called_off.take(&key)) else {
        return;
    };
    let cut = gate.health.cut.clone();
    gate.tasks.spawn(async move {
        let moment = tokio::time::sleep(CANCEL_WAIT);
        cut.run_until_cancelled(moment).await.unwrap_or_default();
        called_off.cancel();
    });
}

/// The protocol version that the server chose in its response to `initialize`.
pub(super) fn negotiated(answer: &[u8]) -> Option<String> {
    /// No other field is parsed, because a server's instructions may not be valid text.
    #[derive(Deserialize)]
    struct Initialized {
        result: Settled,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Settled {
        protocol_version: String,
    }
    let answer: Initialized = serde_json::from_slice(answer).ok()?;
    Some(answer.result.protocol_version)
}

/// The body's content encoding, sanitized for display. `None` if it is not encoded.
fn encoding(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(CONTENT_ENCODING)?.as_bytes();
    let named = String::from_utf8_lossy(value).trim().to_ascii_lowercase();
    let is_plain = named.is_empty() || named == "identity";
    (!is_plain).then(|| upstream_error::word(&named))
}

/// Strips a byte order mark, which some servers send and many JSON parsers reject.
fn without_mark(body: Bytes) -> Bytes {
    match body.strip_prefix(b"\xef\xbb\xbf") {
        Some(rest) => body.slice_ref(rest),
        None => body,
    }
}
