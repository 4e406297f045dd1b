//! The admin API: `/api/v1/…`, `/healthz`, `/readyz` and `/metrics`. It has its own listener and
//! its own class of tokens.
//!
//! A change is acknowledged once it is on the disks of a quorum and has been applied on this node.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use tollbook_gate::gate::Gate;
use tollbook_gate::ingress::Tls;
use tollbook_gate::listen::next_connection;
use tollbook_raft::{Members, Replica};
use tollbook_upstream::clock::Moment;

use self::sessions::ConsoleSessions;
use crate::audit_log::Book;
use crate::cluster::status::Probe;
use crate::counts::Counts;
use crate::dir::{AdminHashes, DirError};
use crate::identity::Identity;
use crate::monitoring::Senders;
use crate::oauth::broker::TokenBroker;
use crate::reload::Reloader;
use crate::replay::arguments::KeptArguments;
use crate::vault::Vault;

pub mod api;
mod approvals;
mod audit;
mod audit_files;
mod backup;
mod calls;
mod capture;
mod census;
mod changes;
mod client_config;
mod cluster;
mod console;
mod counts;
mod credentials;
mod declarative;
mod destinations;
mod drafts;
mod evidence;
mod grants;
mod guard;
mod health;
mod log_search;
mod login;
mod managed;
mod my_access;
mod named_change;
mod oauth;
mod openapi;
mod operate;
mod operations;
mod policies;
mod problem;
pub mod respond;
mod retention;
mod role_assignments;
mod route;
mod routes;
mod seal;
mod servers;
pub(crate) mod sessions;
mod shadows;
mod sign_in;
mod signing_keys;
mod sso_roles;
mod static_files;
mod submit;
mod tools;
mod trace;
mod usage;
mod users;

/// Maximum concurrent connections to the admin listener. A browser opens six.
const CONNECTIONS: usize = 256;
/// Maximum concurrent live views of calls.
const LIVE_VIEWS: usize = 128;
/// Maximum concurrent readers of the audit log. Each holds a file and a buffer.
const READERS: usize = 8;

/// State shared by all admin API requests.
#[derive(Debug)]
struct Plane {
    replica: Replica,
    members: Members,
    gate: Arc<Gate>,
    identity: Arc<Identity>,
    book: Arc<Book>,
    probe: Arc<Probe>,
    reloader: Arc<Reloader>,
    vault: Arc<Vault>,
    broker: Arc<TokenBroker>,
    senders: Arc<Senders>,
    connecting: oauth::Connecting,
    admins: AdminHashes,
    readers: Arc<Semaphore>,
    /// Held while a copy of the configuration is in use.
    planning: Arc<Semaphore>,
    console: ConsoleParts,
    /// Under `tollbook dev`, administrators also read payloads.
    is_dev: bool,
}

/// State that only the console's routes need.
#[derive(Debug)]
struct ConsoleParts {
    sessions: Arc<ConsoleSessions>,
    counts: Arc<Mutex<Counts>>,
    arguments: Arc<KeptArguments>,
    live_views: Arc<Semaphore>,
    rehearsals: Arc<Semaphore>,
    /// For each reader of the audit log's files, the time until which no new access record is
    /// needed.
    noted: Mutex<HashMap<String, Moment>>,
}

/// The admin API of one node.
#[derive(Debug)]
pub(crate) struct AdminService(Arc<Plane>);

impl AdminService {
    pub(crate) fn new(
        book: &Arc<Book>,
        probe: &Arc<Probe>,
        broker: &Arc<TokenBroker>,
        reloader: &Arc<Reloader>,
        (senders, arguments, sessions): (&Arc<Senders>, &Arc<KeptArguments>, &Arc<ConsoleSessions>),
        is_dev: bool,
    ) -> Result<Self, DirError> {
        Ok(Self(Arc::new(Plane {
            replica: book.cluster.replica().clone(),
            members: book.cluster.members().clone(),
            gate: Arc::clone(&book.gate),
            identity: Arc::clone(&book.identity),
            book: Arc::clone(book),
            probe: Arc::clone(probe),
            reloader: Arc::clone(reloader),
            vault: Arc::clone(&broker.store.vault),
            broker: Arc::clone(broker),
            senders: Arc::clone(senders),
            connecting: oauth::Connecting::default(),
            admins: book.identity.dir.admin_hashes()?,
            readers: Arc::new(Semaphore::new(READERS)),
            planning: Arc::new(Semaphore::new(1)),
            is_dev,
            console: ConsoleParts {
                sessions: Arc::clone(sessions),
                counts: Arc::clone(&senders.counts),
                arguments: Arc::clone(arguments),
                live_views: Arc::new(Semaphore::new(LIVE_VIEWS)),
                rehearsals: Arc::new(Semaphore::new(1)),
                noted: Mutex::default(),
            },
        })))
    }

    /// The "My access" routes of the SSO listener, where users manage their own grants.
    pub(crate) fn own_access(&self) -> Router {
        my_access::routes().with_state(Arc::clone(&self.0))
    }

    /// Answers requests until the node stops. Each connection is a task of the node.
    pub(crate) async fn run(self, listener: TcpListener) {
        let roles = sso_roles::keep_confirmed(Arc::clone(&self.0));
        tokio::join!(accept(self.0, listener), Box::pin(roles));
    }
}

async fn accept(plane: Arc<Plane>, listener: TcpListener) {
    let (gate, has_tls) = (Arc::clone(&plane.gate), plane.identity.config.tls.admin);
    let router = routes::router(plane);
    let free = Arc::new(Semaphore::new(CONNECTIONS));
    let stopping = &gate.health.stopping;
    while let Some((stream, peer)) = stopping
        .run_until_cancelled(next_connection(&listener))
        .await
    {
        // Disable Nagle's algorithm, which would delay the short lines of streamed responses.
        drop(stream.set_nodelay(true));
        let Ok(permit) = Arc::clone(&free).try_acquire_owned() else {
            continue;
        };
        let (gate_of_task, router) = (Arc::clone(&gate), router.clone());
        gate.tasks.spawn(async move {
            let tls = gate_of_task.door.tls().filter(|_| has_tls);
            meet(&gate_of_task, tls.as_ref(), router, stream, peer.ip()).await;
            drop(permit);
        });
    }
}

async fn meet(gate: &Gate, tls: Option<&Tls>, router: Router, stream: TcpStream, source: IpAddr) {
    let Some(tls) = tls else {
        return serve(gate, router, stream, source).await;
    };
    match tokio::time::timeout(gate.deadlines().head, tls.accept(stream)).await {
        Ok(Ok(stream)) => serve(gate, router, stream, source).await,
        Ok(Err(error)) => {
            tracing::debug!(%error, "TLS handshake with an admin API client failed");
        }
        Err(_late) => {}
    }
}

/// Axum's own server has no time-outs, so hyper serves and axum only routes.
async fn serve<S>(gate: &Gate, router: Router, stream: S, source: IpAddr)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service = TowerToHyperService::new(router.layer(Extension(ConnectInfo(source))));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(gate.deadlines().head)
        .max_buf_size(gate.limits.head_bytes)
        .max_headers(gate.limits.headers)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = gate.health.stopping.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an admin API connection failed");
    }
}
