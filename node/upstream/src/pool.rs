//! The HTTP connection pool. A connection serves one request at a time, and returns to the pool
//! once the response has been read to the end.

mod decompress;
mod filter;
mod origin;
mod reply;

use std::collections::HashMap;
use std::fmt;
use std::future::poll_fn;
use std::mem;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HOST, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::rt::{Read, Write};
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use parking_lot::{Mutex, MutexGuard};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::TaskTracker;

pub(crate) use self::filter::BodyFilter;
pub(crate) use self::reply::Messages;
pub use self::reply::ReplyBody;

use tollbook_base::clock::{Clock, Moment};

use self::origin::{Idle, OriginPool, reap};
use super::connect::{ConnectRules, Late, UpstreamSocket, connect, tunnel};
use super::send_guard::{SendGuard, Shut};
use super::target::{Origin, Target};
use super::{ConnectFailure, NotSent, ResponseReadError, within};

/// The most connections to try for one request. Only the first may be a reused one.
const CONNECTIONS_TRIED_MAX: u32 = 3;
/// A request on another runtime's connection wakes a thread six times. After this many in a row
/// the connection is closed, so that the next one is opened where it is used.
const FOREIGN_USES_MAX: u32 = 16;
/// The timeout for a stdio server's connection. The server has its own, usually shorter one.
const TUNNEL_WITHIN: Duration = Duration::from_secs(60);

/// The limits and timeouts of a pool.
#[derive(Clone, Debug)]
pub struct PoolLimits {
    /// The timeout for opening a connection, including TLS.
    pub connect: Duration,
    /// Connections to one server, busy and idle. A stream holds its own until it ends.
    pub connections: usize,
    /// Idle connections to all servers together.
    pub idle_connections: usize,
    /// The size limit for a response's headers. At least 8192.
    pub head_bytes: usize,
    /// The idle timeout of a connection. Common servers close after 5 s, and a request that races
    /// with that may have run, so the pool closes earlier. If a server announces its own timeout
    /// (`Keep-Alive: timeout=…`), the pool closes a second before it.
    pub idle: Duration,
    /// The most servers that have connections at once.
    pub origins: usize,
    pub ways: ConnectRules,
}

impl Default for PoolLimits {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(3),
            connections: 256,
            idle_connections: 1024,
            head_bytes: 64 << 10,
            idle: Duration::from_secs(4),
            origins: 4096,
            ways: ConnectRules::default(),
        }
    }
}

/// One request. The pool replaces its `Host`, framing and hop-by-hop headers.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// `POST`, `GET` or `DELETE`.
    pub method: Method,
    pub headers: HeaderMap,
    /// Sent as it is, with its length.
    pub body: Bytes,
}

/// Connections to all servers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Pool {
    shared: Arc<PoolShared>,
}

#[derive(Debug)]
struct PoolShared {
    limits: PoolLimits,
    tls: Arc<ClientConfig>,
    tasks: TaskTracker,
    clock: Clock,
    lanes: Mutex<OriginPools>,
    idle_places: Arc<Semaphore>,
}

#[derive(Debug)]
enum OriginPools {
    Open(HashMap<Origin, Arc<OriginPool>>),
    Closed,
}

/// One connection; dropping it closes it.
#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    gateway: Arc<SendGuard>,
    /// The runtime that drives its socket.
    runtime: runtime::Id,
    /// The number of consecutive requests from other runtimes.
    foreign_uses: u32,
}

/// A connection in use. Returning it is [`Lease::finish`]; dropping it closes it.
#[derive(Debug)]
pub(crate) struct Lease {
    lane: Arc<OriginPool>,
    connection: Connection,
    permit: OwnedSemaphorePermit,
}

type PendingResponse = Pin<
    Box<dyn Future<Output = Result<Response<Incoming>, TrySendError<Request<Full<Bytes>>>>> + Send>,
>;

/// A request whose first byte was sent. Dropping it closes the connection; it may still have run.
pub struct SentRequest {
    answer: Arrival,
    lease: Lease,
    clock: Clock,
}

enum Arrival {
    Awaited(PendingResponse),
    Here(Result<Response<Incoming>, hyper::Error>),
}

impl Pool {
    /// A pool without connections. Each connection's driver runs on `tasks`.
    pub fn new(
        limits: PoolLimits,
        tls: Arc<ClientConfig>,
        tasks: TaskTracker,
        clock: Clock,
    ) -> Self {
        let lanes = Mutex::new(OriginPools::Open(HashMap::new()));
        Self {
            shared: Arc::new(PoolShared {
                idle_places: Arc::new(Semaphore::new(limits.idle_connections)),
                limits,
                tls,
                tasks,
                clock,
                lanes,
            }),
        }
    }

    /// The connection limit for each server.
    pub fn connections(&self) -> usize {
        self.shared.limits.connections
    }

    /// Sends a request. Nothing is sent if the first byte cannot go out before `admit`.
    ///
    /// If a connection fails before any byte is sent, the request moves to another one. Nothing
    /// else is ever retried. Not cancel safe: if this future is dropped, it is unknown whether the
    /// request was sent, so run it in a task.
    pub async fn send(
        &self,
        target: &Target,
        outgoing: Outgoing,
        admit: Moment,
    ) -> Result<SentRequest, NotSent> {
        let shared = &*self.shared;
        if shared.clock.moment() >= admit {
            return Err(NotSent::DeadlinePassed);
        }
        let mut request = writable(target, outgoing);
        let lane = shared.lane(target.origin())?;
        let mut permit = lane.permit(shared, admit).await?;
        for tried in 0..CONNECTIONS_TRIED_MAX {
            let kept = if tried == 0 { lane.take_idle(admit).await } else { None };
            let connection = match kept {
                Some(connection) => connection,
                // Boxed: TLS makes it large, and it is the rare case.
                None => Box::pin(shared.dial(target, &lane, admit)).await?,
            };
            let lease = Lease { lane: Arc::clone(&lane), connection, permit };
            // The original is sent: it has room for the header that hyper adds.
            let spare = request.clone();
            match offer(lease, mem::replace(&mut request, spare), shared.clock, admit).await {
                Offered::Sent(sent) => return Ok(sent),
                Offered::Late => return Err(NotSent::DeadlinePassed),
                Offered::Unsent(lease) => permit = lease.permit,
            }
            if shared.clock.moment() >= admit {
                return Err(NotSent::DeadlinePassed);
            }
        }
        Err(NotSent::HandedBack { connections: CONNECTIONS_TRIED_MAX })
    }

    /// Opens a connection, with its TLS handshake, and closes it again without sending a request.
    pub async fn probe(&self, target: &Target) -> Result<(), ConnectFailure> {
        let PoolShared { limits, tls, clock, .. } = &*self.shared;
        let (guard, after) = (SendGuard::new(*clock), limits.connect);
        let deadline = clock.moment().after(after);
        match connect(target.origin(), tls, &limits.ways, guard, *clock, deadline).await {
            Ok(_socket) => Ok(()),
            Err(Late::No(failure)) => Err(failure),
            Err(Late::Yes) => Err(ConnectFailure::TimedOut { after }),
        }
    }

    /// Opens a plain connection outside the pool, on behalf of a stdio server.
    pub(crate) async fn open_tunnel(
        &self,
        host: &str,
        port: u16,
        networks: &[IpNet],
    ) -> Result<TcpStream, ConnectFailure> {
        let (ways, clock, after) = (&self.shared.limits.ways, self.shared.clock, TUNNEL_WITHIN);
        let deadline = clock.moment().after(after);
        let opening = tunnel((host, port), networks, ways, clock, deadline);
        let opened = within(clock, deadline, opening).await;
        opened.unwrap_or(Err(ConnectFailure::TimedOut { after }))
    }

    /// Closes idle connections and opens no new ones. In-flight requests continue, and their
    /// connections close afterwards.
    pub fn close(&self) {
        let lanes = mem::replace(&mut *self.shared.lanes(), OriginPools::Closed);
        if let OriginPools::Open(lanes) = lanes {
            for lane in lanes.values() {
                lane.permits.close();
                lane.idle().clear();
            }
        }
    }
}

impl PoolShared {
    fn lanes(&self) -> MutexGuard<'_, OriginPools> {
        self.lanes.lock()
    }

    fn lane(&self, origin: &Origin) -> Result<Arc<OriginPool>, NotSent> {
        let mut lanes = self.lanes();
        let OriginPools::Open(lanes) = &mut *lanes else {
            return Err(NotSent::Closed);
        };
        if let Some(lane) = lanes.get(origin) {
            return Ok(Arc::clone(lane));
        }
        if lanes.len() >= self.limits.origins {
            // Evict only the origins that are not in use and have no idle connection.
            lanes.retain(|_origin, lane| Arc::strong_count(lane) > 1 || !lane.idle().is_empty());
        }
        if lanes.len() >= self.limits.origins {
            return Err(NotSent::TooManyOrigins { origins: self.limits.origins });
        }
        let lane = Arc::new(OriginPool::new(self));
        lanes.insert(origin.clone(), Arc::clone(&lane));
        Ok(lane)
    }

    async fn dial(
        &self,
        target: &Target,
        lane: &Arc<OriginPool>,
        admit: Moment,
    ) -> Result<Connection, NotSent> {
        lane.check_health(self.limits.connect)?;
        let now = self.clock.moment();
        let deadline = admit.min(now.after(self.limits.connect));
        let gateway = SendGuard::new(self.clock);
        let wire = connect(
            target.origin(),
            &self.tls,
            &self.limits.ways,
            Arc::clone(&gateway),
            self.clock,
            deadline,
        );
        let wire = wire.await;
        // A call that has spent most of its time in this node says nothing about the server.
        if !matches!(wire, Err(Late::Yes)) || deadline.left(now) >= self.limits.connect / 3 {
            lane.note_health(wire.is_ok());
        }
        let sender = match wire {
            Ok(UpstreamSocket::Plain(wire)) => self.drive(TokioIo::new(wire), lane).await,
            Ok(UpstreamSocket::Tls(wire)) => self.drive(TokioIo::new(wire), lane).await,
            Err(Late::No(failure)) => return Err(NotSent::Connect(failure)),
            Err(Late::Yes) if deadline == admit => return Err(NotSent::DeadlinePassed),
            Err(Late::Yes) => {
                let after = self.limits.connect;
                return Err(NotSent::Connect(ConnectFailure::TimedOut { after }));
            }
        };
        match sender {
            Ok(sender) => {
                Ok(Connection { sender, gateway, runtime: Handle::current().id(), foreign_uses: 0 })
            }
            Err(_never_polled) => Err(NotSent::HandedBack { connections: 1 }),
        }
    }

    async fn drive<W>(
        &self,
        wire: W,
        lane: &Arc<OriginPool>,
    ) -> Result<SendRequest<Full<Bytes>>, hyper::Error>
    where
        W: Read + Write + Unpin + Send + 'static,
    {
        let mut builder = Builder::new();
        builder.max_buf_size(self.limits.head_bytes);
        let (sender, connection) = builder.handshake(wire).await?;
        // A weak reference, or the drivers would keep the origin alive after the pool is gone.
        let lane = Arc::downgrade(lane);
        let period = self.limits.idle;
        self.tasks.spawn(async move {
            let mut connection = pin!(connection);
            loop {
                match tokio::time::timeout(period, connection.as_mut()).await {
                    Ok(Ok(())) => return,
                    Ok(Err(error)) => {
                        tracing::debug!(%error, "an upstream connection ended");
                        return;
                    }
                    // Every driver reaps for the whole origin, so no reaper task must be stopped.
                    Err(_elapsed) => reap(&lane),
                }
            }
        });
        Ok(sender)
    }
}

impl Lease {
    /// Returns the connection to the pool, after the response was read to its end.
    pub(crate) fn finish(self, server_limit: Option<Duration>) {
        let Self { lane, connection, permit } = self;
        let keep = server_limit.map_or(lane.idle_limit, |limit| limit.min(lane.idle_limit));
        let is_closed = connection.sender.is_closed() || lane.permits.is_closed();
        if keep.is_zero() || is_closed || connection.foreign_uses >= FOREIGN_USES_MAX {
            return;
        }
        let Ok(place) = Arc::clone(&lane.idle_places).try_acquire_owned() else {
            return;
        };
        connection.gateway.disarm();
        let until = lane.clock.moment().after(keep);
        lane.idle().push(Idle { connection, until, _place: place });
        // If the pool was closed meanwhile, this connection would otherwise be left behind.
        if lane.permits.is_closed() {
            lane.idle().clear();
        }
        // Release after the push, or the next holder would find none idle and open one too many.
        drop(permit);
    }
}

enum Offered {
    Late,
    Sent(SentRequest),
    Unsent(Lease),
}

/// Gives the request to one connection, and waits until its first byte is sent or never will be.
async fn offer(
    mut lease: Lease,
    request: Request<Full<Bytes>>,
    clock: Clock,
    admit: Moment,
) -> Offered {
    lease.connection.gateway.arm(admit);
    let mut exchange: PendingResponse = Box::pin(lease.connection.sender.try_send_request(request));
    let mut answer = None;
    let decided = poll_fn(|cx| {
        // The response may be ready in the same poll as the first byte. Never poll it after that.
        if let Poll::Ready(result) = exchange.as_mut().poll(cx) {
            answer = Some(result);
            return Poll::Ready(());
        }
        // A request that races with the end of its connection can stay in hyper's queue until the
        // sender is dropped, because tokio's channel promises no more. So detect the end here. The
        // send guard knows for certain whether a byte was sent.
        if let Poll::Ready(Err(_ended)) = lease.connection.sender.poll_ready(cx) {
            return Poll::Ready(());
        }
        lease.connection.gateway.poll_decided(cx)
    });
    let late = within(clock, admit, decided).await.is_err();
    if poll_fn(|cx| lease.connection.gateway.poll_shut(cx)).await == Shut::Sent {
        let answer = match answer {
            Some(result) => Arrival::Here(result.map_err(TrySendError::into_error)),
            None => Arrival::Awaited(exchange),
        };
        return Offered::Sent(SentRequest { answer, lease, clock });
    }
    if late || clock.moment() >= admit { Offered::Late } else { Offered::Unsent(lease) }
}

/// Builds the request for the wire. Only the pool sets framing, `Host` and hop-by-hop headers.
fn writable(target: &Target, outgoing: Outgoing) -> Request<Full<Bytes>> {
    let Outgoing { method, mut headers, body } = outgoing;
    for name in [CONNECTION, CONTENT_LENGTH, EXPECT, TE, TRAILER, TRANSFER_ENCODING, UPGRADE] {
        headers.remove(name);
    }
    headers.insert(HOST, target.host_header().clone());
    let mut request = Request::new(Full::new(body));
    *request.method_mut() = method;
    *request.uri_mut() = Uri::from(target.path().clone());
    *request.headers_mut() = headers;
    request
}

impl SentRequest {
    /// Waits for the response headers until `deadline`, after which the connection is dropped.
    pub async fn response(
        self,
        deadline: Moment,
    ) -> Result<Response<ReplyBody>, ResponseReadError> {
        let Self { answer, lease, clock } = self;
        let response = match answer {
            Arrival::Here(result) => result?,
            Arrival::Awaited(exchange) => match within(clock, deadline, exchange).await {
                Ok(result) => result.map_err(TrySendError::into_error)?,
                Err(_passed) => return Err(ResponseReadError::TimedOut),
            },
        };
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return Err(ResponseReadError::Upgraded);
        }
        let server_limit = server_idle_limit(response.headers());
        let response = response.map(|body| ReplyBody::new(body, lease, server_limit, clock));
        Ok(decompress::decompressed(response))
    }
}

impl fmt::Debug for SentRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SentRequest").field("lease", &self.lease).finish_non_exhaustive()
    }
}

/// One second less than the idle timeout that the server announces in `Keep-Alive: timeout=5`.
fn server_idle_limit(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("keep-alive")?.to_str().ok()?;
    let seconds = text.split(',').find_map(|part| {
        let (name, value) = part.split_once('=')?;
        let named = name.trim().eq_ignore_ascii_case("timeout");
        named.then(|| value.trim().parse::<u32>().ok()).flatten()
    })?;
    Some(Duration::from_secs(u64::from(seconds.saturating_sub(1))))
}
