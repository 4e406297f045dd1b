//! The admin API: `/api/v1/…`, `/healthz`, `/readyz` and `/metrics`. It has its own listener and
//! its own class of tokens.
//!
//! A change is acknowledged once it is on the disks of a quorum and has been applied on this node.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use tollbook_base::accept::next_connection;
use tollbook_base::clock::Moment;
use tollbook_control::admin_token::NodeAdminTokens;
use tollbook_control::audit_log::AuditLog;
use tollbook_control::cluster::status::NodeStatusProbe;
use tollbook_control::counts::Counts;
use tollbook_control::dir::DirError;
use tollbook_control::identity::Identity;
use tollbook_control::monitoring::Senders;
use tollbook_control::reload::Reloader;
use tollbook_control::replay::arguments::LegacyArgumentStore;
use tollbook_control::vault::Vault;
use tollbook_gate::gateway::Gateway;
use tollbook_gate::ingress::Tls;
use tollbook_identity::oauth::broker::TokenBroker;
use tollbook_raft::Members;

use self::console::sessions::ConsoleSessions;
use self::grants::my_access;
use self::roles::sso_roles;
use self::servers::oauth;
use crate::scope::ScopedReplica;

mod approvals;
mod audit;
mod change;
mod checks;
mod cluster;
pub mod console;
mod credentials;
mod declarative;
mod destinations;
mod grants;
mod guardrails;
mod issuers;
mod keys;
mod legal_holds;
mod locks;
mod policies;
mod reviews;
mod roles;
mod routes;
mod scope;
mod servers;
mod sets;
mod settings;
mod sso;
mod teams;
mod users;
mod web;

/// Maximum concurrent connections to the admin listener. A browser opens six.
const CONNECTIONS: usize = 256;
/// Maximum concurrent live views of calls.
const LIVE_VIEWS: usize = 128;

/// State shared by all admin API requests.
#[derive(Clone, Debug)]
struct AdminContext {
    replica: ScopedReplica,
    gateway: Arc<Gateway>,
    identity: Arc<Identity>,
    audit_log: Arc<AuditLog>,
    probe: Arc<NodeStatusProbe>,
    reloader: Arc<Reloader>,
    vault: Arc<Vault>,
    broker: Arc<TokenBroker>,
    senders: Arc<Senders>,
    checks: Arc<cluster::findings::SharedChecks>,
    connecting: Arc<oauth::PendingAuthorizations>,
    admins: Arc<NodeAdminTokens>,
    readers: Arc<audit::readers::LogReaders>,
    turns: Arc<web::turns::RequestTurns>,
    console: Arc<ConsoleParts>,
    /// Under `tollbook dev`, administrators also read payloads.
    is_dev: bool,
}

impl AdminContext {
    fn members(&self) -> &Members {
        self.audit_log.cluster.members()
    }
}

/// State that only the console's routes need.
#[derive(Debug)]
struct ConsoleParts {
    sessions: Arc<ConsoleSessions>,
    counts: Arc<Mutex<Counts>>,
    arguments: Arc<LegacyArgumentStore>,
    live_views: Arc<Semaphore>,
    replays: Arc<Semaphore>,
    /// For each reader of the audit log's files, the time until which no new access record is
    /// needed.
    noted: Mutex<HashMap<String, Moment>>,
}

/// The admin API of one node.
#[derive(Debug)]
pub struct AdminService(Arc<AdminContext>);

impl AdminService {
    pub fn new(
        audit_log: &Arc<AuditLog>,
        probe: &Arc<NodeStatusProbe>,
        broker: &Arc<TokenBroker>,
        reloader: &Arc<Reloader>,
        senders: &Arc<Senders>,
        arguments: &Arc<LegacyArgumentStore>,
        sessions: &Arc<ConsoleSessions>,
        is_dev: bool,
    ) -> Result<Self, DirError> {
        Ok(Self(Arc::new(AdminContext {
            replica: ScopedReplica::new(audit_log.cluster.replica().clone()),
            gateway: Arc::clone(&audit_log.gateway),
            identity: Arc::clone(&audit_log.identity),
            audit_log: Arc::clone(audit_log),
            probe: Arc::clone(probe),
            reloader: Arc::clone(reloader),
            vault: Arc::clone(&broker.store.vault),
            broker: Arc::clone(broker),
            senders: Arc::clone(senders),
            checks: Arc::default(),
            connecting: Arc::default(),
            admins: Arc::new(NodeAdminTokens::open(&audit_log.identity.dir)?),
            readers: Arc::new(audit::readers::LogReaders::new()),
            turns: Arc::new(web::turns::RequestTurns::new()),
            is_dev,
            console: Arc::new(ConsoleParts {
                sessions: Arc::clone(sessions),
                counts: Arc::clone(&senders.counts),
                arguments: Arc::clone(arguments),
                live_views: Arc::new(Semaphore::new(LIVE_VIEWS)),
                replays: Arc::new(Semaphore::new(1)),
                noted: Mutex::default(),
            }),
        })))
    }

    /// The "My access" routes of the SSO listener, where users manage their own grants.
    pub fn own_access(&self) -> Router {
        my_access::routes().with_state(Arc::clone(&self.0))
    }

    /// Answers requests until the node stops. Each connection is a task of the node.
    pub async fn run(self, listener: TcpListener) {
        let roles = sso_roles::keep_confirmed(Arc::clone(&self.0));
        tokio::join!(accept(self.0, listener), Box::pin(roles));
    }
}

async fn accept(context: Arc<AdminContext>, listener: TcpListener) {
    let gateway = Arc::clone(&context.gateway);
    let has_tls = context.identity.config.tls.admin;
    let router = routes::router(context);
    let free = Arc::new(Semaphore::new(CONNECTIONS));
    let stopping = &gateway.health.stopping;
    while let Some((stream, peer)) = stopping.run_until_cancelled(next_connection(&listener)).await
    {
        // Disable Nagle's algorithm, which would delay the short lines of streamed responses.
        drop(stream.set_nodelay(true));
        // A client that follows the log sends nothing, so only this shows that its machine is gone.
        tollbook_upstream::keep_alive(&stream);
        let Ok(permit) = Arc::clone(&free).try_acquire_owned() else {
            continue;
        };
        let gateway_of_task = Arc::clone(&gateway);
        let router = router.clone();
        gateway.tasks.spawn(async move {
            let tls = if has_tls { gateway_of_task.door.tls() } else { None };
            meet(&gateway_of_task, tls.as_ref(), router, stream, peer.ip()).await;
            drop(permit);
        });
    }
}

async fn meet(
    gateway: &Gateway,
    tls: Option<&Tls>,
    router: Router,
    stream: TcpStream,
    source: IpAddr,
) {
    let Some(tls) = tls else {
        return serve(gateway, router, stream, source).await;
    };
    match tokio::time::timeout(gateway.deadlines().head, tls.accept(stream)).await {
        Ok(Ok(stream)) => serve(gateway, router, stream, source).await,
        Ok(Err(error)) => {
            tracing::debug!(%error, "TLS handshake with an admin API client failed");
        }
        Err(_late) => {}
    }
}

/// Axum's own server has no time-outs, so hyper serves and axum only routes.
async fn serve<S>(gateway: &Gateway, router: Router, stream: S, source: IpAddr)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // A layer on the router would rebuild every route for each connection.
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(source));
        routes.call(request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(gateway.deadlines().head)
        .max_buf_size(gateway.limits.head_bytes)
        .max_headers(gateway.limits.headers)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = gateway.health.stopping.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an admin API connection failed");
    }
}
