//! Routes requests to the node that owns their session; a client may send them to any node.
//!
//! A session at `/mcp/` or with a stdio server stays on one node until that node is lost. A task ID
//! or request state must reach the stdio process that issued it, and a resumed stream must reach
//! the node that handled the call.
//!
//! Such requests are forwarded whole over the peer connections, and the
//! owner evaluates, records and responds to them as if it had received them directly. A client's
//! response to a server request goes to the server from any node, once the node that relayed the
//! request confirms it. A cancellation goes to all nodes, since any may hold the call for approval.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, DATE, TRANSFER_ENCODING};
use http::{HeaderName, Method, Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite, join};
use tokio_util::io::StreamReader;
use tokio_util::sync::PollSender;
use uuid::Uuid;

use tollbook_mcp::inspect::{ServerMessage, inspect};
use tollbook_mcp::{Era, Message, Version};
use tollbook_raft::{Channel, NodeId, PeerRequestHandler};
use tollbook_state::command::{GrantId, Handle, ServerId};
use tollbook_upstream::headers::{LAST_EVENT_ID, PROTOCOL_VERSION, is_event_stream};

use crate::answer::refusal::{Refusal, RequesterInfo};
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::{self, Grant};
use crate::inbound::Inbound;
use crate::sessions::pending::RequestKey;
use crate::sessions::resumable::last_event;

/// The timeout for opening a stream to the owner, including dialling it if necessary.
const OWNER_CONNECTED_WITHIN: Duration = Duration::from_secs(2);
/// The first byte of an `OwnerQuery`, which distinguishes it from other requests between nodes.
pub const ASK: u8 = 4;
const VERSION: u32 = 1;
/// The timeout for the other nodes' responses to a query.
const OWNER_FOUND_WITHIN: Duration = Duration::from_secs(1);
/// The response of a node that knows the key. The other nodes respond with nothing.
const KNOWN: &[u8] = b"true";
/// The response to `Holds` of a node that does not hold the session, but could take it over.
const WILLING: &[u8] = b"false";

/// A query that is sent to all other nodes at once.
#[derive(Debug, Serialize, Deserialize)]
struct OwnerQuery {
    v: u32,
    ask: OwnerQuestion,
    grant: [u8; 12],
    session: [u8; 16],
    id: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OwnerQuestion {
    /// Did the node forward a server request with this ID? If so, it now forgets the request.
    Asked,
    /// Does the node know the call whose stream had this event?
    Owed,
    /// Does the node hold this session?
    Holds,
    /// The client has cancelled this call, which may be waiting for approval on the node.
    Cancelled,
    /// Has one of the node's processes issued the handle in `session` to this grant?
    Issued,
}

/// Hop-by-hop headers, which are not forwarded.
const HOP: [HeaderName; 4] = [CONNECTION, CONTENT_LENGTH, DATE, TRANSFER_ENCODING];

/// The other node that may have to handle a request.
#[derive(Debug)]
enum RoutingTarget {
    /// Whichever node holds the session that began on this node.
    Holder(u32, RequestKey),
    /// The node that handled the call whose stream had this event, and which its client now
    /// resumes.
    Follower(RequestKey),
}

/// The other node that a request is for, if it is not for this one.
pub(crate) async fn owning_node(
    gateway: &Gateway,
    grant: &Grant,
    inbound: &Inbound,
) -> Option<u32> {
    let sought = sought(gateway, grant, inbound)?;
    find(gateway, sought).await
}

/// The other node whose process has issued the task ID or request state of a call. In the legacy
/// era, the session has led the call there already.
pub(crate) async fn issuer(
    gateway: &Gateway,
    grant: &Grant,
    inbound: &Inbound,
    call: &Call,
) -> Option<u32> {
    if call.wire().era == Era::Legacy || inbound.source.is_none() {
        return None;
    }
    let handle = *call.handles().first()?;
    let has_processes = match inbound.aggregate {
        Some(_) => {
            let parts = grants::parts(&gateway.replica, grant).ok()?;
            parts.iter().any(|part| part.grant.is_served_here())
        }
        None => grant.is_served_here(),
    };
    if !has_processes || has_issued(gateway, grant.id, handle) {
        return None;
    }
    let key = RequestKey { grant: grant.id, session: handle.0, id: Vec::new() };
    let node = Box::pin(who_knows(gateway, OwnerQuestion::Issued, &key)).await?;
    u32::try_from(node).ok()
}

/// Whether a process on this node has issued a handle to a grant, or to one of its parts.
fn has_issued(gateway: &Gateway, grant: GrantId, handle: Handle) -> bool {
    let owners = gateway.servers.issuers(handle);
    gateway.replica.read(|state| {
        let is_part = |part| state.parent_of(part).is_some_and(|parent| parent.id == grant);
        owners.iter().any(|owner| owner.grant == grant || is_part(&owner.grant))
    })
}

/// Describes the node to look for, if the request is not for this node.
fn sought(gateway: &Gateway, grant: &Grant, inbound: &Inbound) -> Option<RoutingTarget> {
    // Never forward a request twice, or one for a session without an owner would loop.
    inbound.source?;
    let version = inbound.header(&PROTOCOL_VERSION).and_then(Version::of);
    // The modern era has no sessions.
    if version.is_some_and(|version| version.era() == Era::Modern) {
        return None;
    }
    let session = inbound.session.as_ref()?.upstream.as_ref()?;
    if let Some(owner) = session.owner {
        let key = RequestKey::new(grant.id, session, "");
        return gateway
            .sessions
            .held
            .find(&key)
            .is_none()
            .then_some(RoutingTarget::Holder(owner, key));
    }
    let last = inbound.headers.get(LAST_EVENT_ID);
    let last = if inbound.method == Method::GET { last } else { None };
    let last = last_event(grant.id, session, last)?;
    let is_known = gateway.sessions.owed.after(&last).is_some();
    (!is_known).then_some(RoutingTarget::Follower(last))
}

/// Resolves `sought` to a node, if there is one.
async fn find(gateway: &Gateway, sought: RoutingTarget) -> Option<u32> {
    match sought {
        RoutingTarget::Holder(first, session) => Box::pin(holder(gateway, first, &session)).await,
        RoutingTarget::Follower(last) => {
            let known = who_knows(gateway, OwnerQuestion::Owed, &last).await;
            known.and_then(|known| u32::try_from(known).ok())
        }
    }
}

/// The other node that holds a session. If none does, all nodes choose the same one to take it
/// over: the node where it began, or else the one with the lowest ID.
async fn holder(gateway: &Gateway, first: u32, session: &RequestKey) -> Option<u32> {
    let mut answers = ask_all(gateway, OwnerQuestion::Holds, session)?;
    let own = gateway.sessions.node;
    let mut willing = vec![own];
    while let Some((node, answer)) = answers.next().await {
        let node = u32::try_from(node).ok();
        if answer == KNOWN {
            return node;
        }
        if answer == WILLING {
            willing.extend(node);
        }
    }
    willing.into_iter().min_by_key(|node| (*node != first, *node)).filter(|node| *node != own)
}

/// Whether another node forwarded this server request. Returns true at most once for each.
pub(crate) async fn was_asked(gateway: &Gateway, question: &RequestKey) -> bool {
    who_knows(gateway, OwnerQuestion::Asked, question).await.is_some()
}

/// Identifies a client's request by its JSON-RPC ID, in the same way at all servers of its grant.
pub(crate) fn waiting_key(gateway: &Gateway, grant: &Grant, call: &Call, id: String) -> RequestKey {
    let parent = gateway.replica.read(|state| Some(state.parent_of(&grant.id)?.id));
    RequestKey {
        grant: parent.unwrap_or(grant.id),
        session: call.client_session().unwrap_or_default(),
        id: id.into(),
    }
}

/// If the message cancels a call or ends a session, ends the calls that wait for approval: on this
/// node at once, and on the others when the result is awaited.
pub(crate) fn cancel_waiting<'g>(
    gateway: &'g Gateway,
    grant: &Grant,
    call: &Call,
) -> impl Future<Output = ()> + use<'g> {
    let id = call.message().and_then(Message::cancelled).map(|id| id.meaning());
    let id = id.or_else(|| call.ends_session().then(String::new));
    let key = id.map(|id| waiting_key(gateway, grant, call, id));
    if let Some(key) = &key {
        gateway.sessions.waiting.cancel(key, gateway.clock.moment());
    }
    // A server itself rejects the calls of a session that has ended.
    let may_be_elsewhere =
        !call.ends_session() && call.session().is_none_or(|session| session.owner.is_none());
    async move {
        if let Some(key) = key
            && may_be_elsewhere
        {
            let _turn = gateway.places.cancellations.acquire().await;
            who_knows(gateway, OwnerQuestion::Cancelled, &key).await;
        }
    }
}

/// Ends the wait for the client's dialog with this ID, on whichever node its call waits.
pub(crate) async fn end_waiting(gateway: &Gateway, grant: &Grant, call: &Call, dialog: String) {
    let key = waiting_key(gateway, grant, call, dialog);
    gateway.sessions.waiting.cancel(&key, gateway.clock.moment());
    let _turn = gateway.places.cancellations.acquire().await;
    who_knows(gateway, OwnerQuestion::Cancelled, &key).await;
}

/// The first other node to respond that it knows the key.
async fn who_knows(gateway: &Gateway, ask: OwnerQuestion, key: &RequestKey) -> Option<NodeId> {
    let mut answers = ask_all(gateway, ask, key)?;
    while let Some((node, answer)) = answers.next().await {
        if answer == KNOWN {
            return Some(node);
        }
    }
    None
}

/// The other nodes' responses, as they arrive. That of an unreachable node is empty.
fn ask_all(
    gateway: &Gateway,
    ask: OwnerQuestion,
    key: &RequestKey,
) -> Option<FuturesUnordered<impl Future<Output = (NodeId, Bytes)>>> {
    let message = OwnerQuery {
        v: VERSION,
        ask,
        grant: key.grant.0,
        session: key.session,
        id: key.id.clone(),
    };
    let message = Bytes::from([&[ASK], &serde_json::to_vec(&message).ok()?[..]].concat());
    let asked = gateway.members.others().into_iter().map(|other| {
        let asked = gateway.members.ask(other, message.clone(), OWNER_FOUND_WITHIN);
        async move { (other, asked.await.unwrap_or_default()) }
    });
    Some(asked.collect())
}

/// The handler for other nodes' queries.
pub fn answers(gateway: Arc<Gateway>) -> PeerRequestHandler {
    Arc::new(move |_from, message| {
        let word = answer(&gateway, &message);
        Box::pin(std::future::ready(Bytes::from_static(word)))
    })
}

fn answer(gateway: &Gateway, message: &[u8]) -> &'static [u8] {
    let Ok(OwnerQuery { v: VERSION, ask, grant, session, id }) = serde_json::from_slice(message)
    else {
        return b"";
    };
    let grant = GrantId(grant);
    let key = RequestKey { grant, session, id };
    let health = &gateway.health;
    let is_known = match ask {
        OwnerQuestion::Asked => gateway.sessions.asked.take(&key).is_some(),
        OwnerQuestion::Owed => gateway.sessions.owed.after(&key).is_some(),
        OwnerQuestion::Issued => has_issued(gateway, grant, Handle(session)),
        OwnerQuestion::Holds if health.check_open().and_then(|()| health.check_vote()).is_err() => {
            false
        }
        OwnerQuestion::Holds if gateway.sessions.held.find(&key).is_some() => true,
        OwnerQuestion::Holds => return WILLING,
        OwnerQuestion::Cancelled => {
            gateway.sessions.waiting.cancel(&key, gateway.clock.moment());
            false
        }
    };
    if is_known { KNOWN } else { b"" }
}

/// Forwards a request to its owner, and relays the response. `read` has its body if that was read.
pub(crate) async fn pass_on(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    owner: u32,
    mut inbound: Inbound,
    read: Option<&Call>,
    mut answer: ResponseSender,
) {
    let is_stream = inbound.method == Method::GET;
    let continues_call = (is_stream && inbound.headers.contains_key(LAST_EVENT_ID))
        || read.is_some_and(|call| call.asker().continues_call);
    let mut asker = RequesterInfo::UNREAD;
    let passed = async {
        let place = Arc::clone(&gateway.places.passed_on).try_acquire_owned();
        let Ok(_place) = place else {
            let deadlines = gateway.deadlines();
            asker.continues_call = inbound.sender(&gateway.limits, &deadlines).await.continues_call;
            return Err(Refusal::Busy);
        };
        let request = whole(gateway, grant, inbound, read, &mut asker).await?;
        let response = send_to_node(gateway, owner, request).await?;
        give(gateway, response, &mut answer).await
    };
    let passed = tokio::select! {
        passed = passed => passed,
        () = gateway.health.cut.cancelled() => Err(Refusal::Unsettled),
        // Nothing is lost, because the client reopens the stream on another node.
        () = gateway.health.stopping.cancelled(), if is_stream => {
            Ok(Reply::empty(http::StatusCode::OK))
        }
    };
    let reply = passed.unwrap_or_else(|refusal| {
        gateway.metrics.refused(&refusal);
        asker.continues_call |= continues_call;
        answer.shape(refusal.reply(&asker))
    });
    drop(tokio::time::timeout(gateway.deadlines().body, answer.finish(reply)).await);
}

/// Buffers the whole request, so that its ID is known even if the owner does not respond.
async fn whole(
    gateway: &Gateway,
    grant: &Grant,
    mut inbound: Inbound,
    read: Option<&Call>,
    asker: &mut RequesterInfo,
) -> Result<Request<Full<Bytes>>, Refusal> {
    let body = match read.and_then(Call::message) {
        Some(message) => Ok(Bytes::copy_from_slice(message.json().text().as_bytes())),
        None => {
            inbound
                .take_body(
                    gateway.limits.body_bytes,
                    gateway.places.capacity.body_memory(grant.party),
                    gateway.deadlines().body,
                )
                .await
        }
    };
    let body = match body {
        Ok(body) => body,
        Err(refusal) => {
            *asker = inbound.sender(&gateway.limits, &gateway.deadlines()).await;
            return Err(refusal);
        }
    };
    asker.era = inbound.era();
    match inspect(&body) {
        ServerMessage::Request { id, method } => {
            asker.id = Some(id);
            asker.continues_call = method.starts_with("tasks/");
        }
        ServerMessage::Notification { .. } | ServerMessage::Response(_) => asker.waits = false,
        ServerMessage::Invalid(_) => {}
    }
    let of_server = |server: ServerId| format!("/mcp/{}/", Uuid::from_bytes(server.0));
    let path = inbound.aggregate.map(|all| all.path().to_owned());
    let path = path.or_else(|| inbound.server.map(of_server));
    let path = path.ok_or(Refusal::ServerUnknown)?;
    let mut request = Request::new(Full::new(body));
    *request.method_mut() = inbound.method;
    *request.uri_mut() = path.try_into().map_err(|_| Refusal::ServerUnknown)?;
    *request.headers_mut() = inbound.headers;
    for name in HOP {
        request.headers_mut().remove(name);
    }
    inbound.sender.pass_on(request.headers_mut());
    Ok(request)
}

async fn send_to_node(
    gateway: &Gateway,
    owner: u32,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, Refusal> {
    let channel = gateway.members.connect(owner.into(), OWNER_CONNECTED_WITHIN).await;
    // Any node can take over the session, so the client need not initialize again.
    let channel = channel.map_err(|error| {
        tracing::info!(%error, "the node that owns a session is not responding");
        Refusal::Draining
    })?;
    // From here on the request may have arrived.
    let lost = |error: hyper::Error| {
        tracing::warn!(
            %error, owner,
            "the node that owns a session did not respond to a forwarded request"
        );
        Refusal::Unsettled
    };
    let opened = http1::handshake(TokioIo::new(connection(channel))).await;
    let (mut sender, connection) = opened.map_err(lost)?;
    // The task ends with the response body, or when its reader is dropped.
    gateway.tasks.spawn(async move { connection.await.unwrap_or_default() });
    let deadlines = &gateway.deadlines();
    let patience = deadlines.admit + deadlines.longest_call() + deadlines.outcome;
    match tokio::time::timeout(patience, sender.send_request(request)).await {
        Ok(response) => response.map_err(lost),
        Err(_late) => Err(Refusal::Unsettled),
    }
}

/// Relays events as they arrive, and any other response once it is complete.
async fn give(
    gateway: &Gateway,
    response: Response<Incoming>,
    answer: &mut ResponseSender,
) -> Result<Reply, Refusal> {
    let (parts, mut body) = response.into_parts();
    let mut reply = Reply::empty(parts.status);
    reply.headers = parts.headers;
    for name in HOP {
        reply.headers.remove(name);
    }
    if !reply.headers.get(CONTENT_TYPE).is_some_and(is_event_stream) {
        // The owner has applied the same limit, except for the gateway's own additions.
        let limit = gateway.limits.reply_bytes.saturating_mul(2);
        let whole = Limited::new(body, limit).collect().await;
        let whole = whole.map_err(|_broken| Refusal::Unsettled)?;
        return Ok(reply.body(whole.to_bytes()));
    }
    answer.begin(reply);
    loop {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            () = answer.gone() => break,
        };
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|_broken| Refusal::Unsettled)?;
        if let Ok(data) = frame.into_data()
            && !answer.chunk(data).await
        {
            break;
        }
    }
    Ok(Reply::empty(parts.status))
}

/// Adapts a peer's channel to the byte stream that hyper needs.
pub(crate) fn connection(channel: Channel) -> impl AsyncRead + AsyncWrite + Unpin + Send + 'static {
    let Channel { send, mut receive } = channel;
    let received = stream::poll_fn(move |context| {
        let next = receive.poll_recv(context);
        next.map(|next| next.map(Ok::<_, io::Error>))
    });
    join(StreamReader::new(received), ChannelWriter(PollSender::new(send)))
}

/// A writer that sends each write as one message.
struct ChannelWriter(PollSender<Bytes>);

impl AsyncWrite for ChannelWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
        ready!(self.0.poll_reserve(context)).map_err(gone)?;
        let sent = self.0.send_item(Bytes::copy_from_slice(bytes));
        Poll::Ready(sent.map(|()| bytes.len()).map_err(gone))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.close();
        Poll::Ready(Ok(()))
    }
}
