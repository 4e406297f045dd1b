//! What a node is put together from: the way to peers, consensus on its disk, its own names.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::num::NonZero;
use std::sync::Arc;

use http::Uri;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use tollbook_audit::layout;
use tollbook_gate::door::{Door, Tls};
use tollbook_gate::gate::{Build, Gate, GateParts};
use tollbook_gate::health::Health;
use tollbook_gate::inbound::OwnNames;
use tollbook_gate::listen::{self, Lane, PeopleDoor, Spread};
use tollbook_gate::request;
use tollbook_gate::sessions::Sessions;
use tollbook_gate::sessions::session::SessionKey;
use tollbook_raft::{Cluster, ClusterOptions, FatalFailure, JoinHook, Quic, QuicSettings};
use tollbook_storage::{Paths, Rocks};
use tollbook_upstream::broker::Broker;
use tollbook_upstream::clock::Stamps;
use tollbook_upstream::program::Means;
use tollbook_upstream::routes::Servers;
use tollbook_upstream::secret::{CredentialStore, Secrets};
use tollbook_upstream::{ConnectRules, Pool, PoolLimits, trust};

use super::{NodeError, StartOptions};
use crate::cluster::membership;
use crate::config::{Config, People, SealConfig};
use crate::dir::Dir;
use crate::identity::Identity;
use crate::oauth::broker::TokenBroker;
use crate::oauth::fetch::Fetcher;
use crate::oauth::store::TokenStore;
use crate::rehearsal::kept::KeptArguments;
use crate::vault::Vault;
use crate::version::{COMMIT, VERSION};

/// Binds the address for peers. With port 0 it is another one at each start, and members are told.
pub(super) async fn bind_peers(
    dir: &Dir,
    config: &Config,
    start: &StartOptions,
    join: JoinHook,
) -> Result<Arc<Quic>, NodeError> {
    let clock = start.clock;
    dir.make_node_key(&config.node.name)?;
    dir.make_peer_keys(config, clock.wall())?;
    let address = config.listen.peer.to_string();
    let listen = tokio::net::lookup_host(&address)
        .await
        .and_then(|mut found| found.next().ok_or_else(|| ErrorKind::NotFound.into()));
    let listen = listen.map_err(|source| NodeError::Bind { address, source })?;
    let settings = QuicSettings {
        listen,
        identity: dir.peer_identity(config)?,
        clock: Arc::new(move || clock.wall()),
        on_join: Some(join),
    };
    Ok(Quic::bind(settings)?)
}

pub(crate) fn options(
    dir: &Dir,
    config: &Config,
    start: &StartOptions,
    stamps: &Arc<Stamps>,
) -> Result<ClusterOptions, NodeError> {
    let mut boot = [0; 8];
    getrandom::fill(&mut boot).map_err(|error| NodeError::Begin {
        reason: error.to_string(),
    })?;
    let boot = u64::from_le_bytes(boot);
    let stamps = Arc::clone(stamps);
    let mut options = ClusterOptions::new(config.node.id, boot, Arc::new(move || stamps.stamp()));
    options.cluster.clone_from(&config.cluster.origin);
    options.begins = membership::begins(config);
    options.max_signed = dir.max_signed()?.map(|signed| tollbook_raft::MaxSigned {
        size: signed.size,
        root: signed.root,
    });
    options.on_frames.clone_from(&start.on_frames);
    let marked = dir.clone();
    options.on_failure = Arc::new(move |failure| {
        if matches!(failure, FatalFailure::RolledBack { .. })
            && let Err(error) = marked.mark_rolled_back(&failure.to_string())
        {
            tracing::error!(%error, "the directory is not marked as rolled back");
        }
        // At once, and without a backtrace: the log line that says why is written by then.
        std::process::abort()
    });
    Ok(options)
}

/// Where log, state and book are.
pub(crate) fn paths(dir: &Dir) -> Paths {
    Paths {
        database: dir.db(),
        segments: dir.log().join(layout::SEGMENTS),
    }
}

pub(super) async fn open_cluster(
    dir: &Dir,
    options: ClusterOptions,
    seal: &SealConfig,
) -> Result<(Arc<Cluster>, Arc<Vault>), NodeError> {
    let paths = paths(dir);
    let engine = tokio::task::spawn_blocking(move || Rocks::open(&paths)).await;
    let engine = engine.map_err(|error| NodeError::Begin {
        reason: error.to_string(),
    })??;
    let cluster = Cluster::start(options, engine).await?;
    let vault = Vault::new(cluster.replica().clone(), dir.clone(), seal);
    Ok((Arc::new(cluster), Arc::new(vault)))
}

/// Loopback names, the listener's own address, the one that clients are told, and what the
/// configuration adds.
pub(super) fn names(config: &Config, data: SocketAddr) -> OwnNames {
    let mut hosts: Vec<String> = ["localhost", "127.0.0.1", "::1"]
        .map(str::to_owned)
        .to_vec();
    if !data.ip().is_unspecified() {
        hosts.push(data.ip().to_string());
    }
    hosts.push(
        config
            .listen
            .data
            .host()
            .trim_matches(['[', ']'])
            .to_ascii_lowercase(),
    );
    let without_port = |host: &str| {
        let name = host.rsplit_once(':').map_or(host, |(name, port)| {
            if port.bytes().all(|byte| byte.is_ascii_digit()) {
                name
            } else {
                host
            }
        });
        name.trim_matches(['[', ']']).to_ascii_lowercase()
    };
    let public = config.http.public_url.iter();
    let public = public.filter_map(|url| Some(url.parse::<Uri>().ok()?.host()?.to_owned()));
    let allowed = config.http.allowed_hosts.iter().cloned();
    hosts.extend(allowed.chain(public).map(|host| without_port(&host)));
    OwnNames {
        hosts,
        origins: config.http.allowed_origins.clone(),
    }
}

/// What clients are shown. Without it only this machine's may come, unless somebody sees to that.
pub(super) fn tls(
    config: &Config,
    data: SocketAddr,
    admin: SocketAddr,
) -> Result<Option<Tls>, NodeError> {
    let tls = match (&config.tls.certificate, &config.tls.key) {
        (Some(certificate), Some(key)) => Some(Tls::read(certificate, key)?),
        _ => None,
    };
    let plain = [(data, tls.is_none()), (admin, !config.tls.admin)];
    let open = plain
        .into_iter()
        .find(|(address, is_plain)| *is_plain && !address.ip().is_loopback());
    match open {
        Some((address, _)) if !config.http.plain_from_others => Err(NodeError::Plain { address }),
        Some(_) | None => Ok(tls),
    }
}

/// How clients reach the data plane.
pub(super) fn base_url(config: &Config, data: SocketAddr, has_tls: bool) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    let own = || format!("{scheme}://{data}");
    config.http.public_url.clone().unwrap_or_else(own)
}

/// What judges and forwards calls, and what gets the tokens for them.
pub(super) fn gate(
    cluster: &Cluster,
    (identity, vault, people): (&Identity, &Arc<Vault>, People),
    stamps: &Arc<Stamps>,
    (door, session_key): (Door, SessionKey),
    own_ports: Vec<u16>,
    arguments: &Arc<KeptArguments>,
) -> (Arc<Gate>, Arc<TokenBroker>) {
    let Identity {
        config, dir, clock, ..
    } = identity;
    let (replica, members) = (cluster.replica().clone(), cluster.members().clone());
    let stamps = Arc::clone(stamps);
    let health = Health::new(config.node.id, replica.clone(), members.clone(), stamps);
    let tasks = TaskTracker::new();
    let limits = PoolLimits {
        connect: config.deadlines.connect,
        connections: config.limits.upstream_connections,
        ways: ConnectRules {
            own_ports,
            proxy: config.upstream.proxy.as_ref().map(ToString::to_string),
        },
        ..PoolLimits::default()
    };
    let (trust, secrets) = (trust(), Secrets::new(*clock, dir.root()));
    let store = TokenStore {
        replica: replica.clone(),
        vault: Arc::clone(vault),
    };
    let fetcher = Fetcher::new(&trust, limits.ways.clone(), *clock);
    let broker = TokenBroker::new(store, fetcher, people, secrets.clone(), tasks.clone());
    let means = Means {
        secrets: secrets.kept_by(Arc::clone(&broker) as Arc<dyn CredentialStore>),
        pool: Pool::new(limits, trust.config, tasks.clone(), *clock),
        clock: *clock,
        tasks: tasks.clone(),
    };
    let told = config.http.record_in_answers;
    let gate = request::gate(GateParts {
        build: Build {
            version: VERSION,
            commit: COMMIT,
        },
        sealer: Arc::clone(vault) as _,
        keeper: config.rehearsal.keep.map(|_| Arc::clone(arguments) as _),
        replica,
        members,
        health: Arc::new(health),
        servers: Servers::new(
            config.programs.clone(),
            config.limits.reply_bytes,
            dir.root(),
            means,
            Arc::clone(&broker) as Arc<dyn Broker>,
        ),
        sessions: Sessions::new(config.node.id, session_key),
        door,
        limits: config.limits.clone(),
        deadlines: config.deadlines.clone(),
        clock: *clock,
        tasks,
        told: told.then(|| config.cluster.origin.as_str().into()),
    });
    (gate, broker)
}

/// Where calls come in.
pub(super) type Listeners = Vec<(TcpListener, Option<Arc<PeopleDoor>>)>;

/// Serves clients: on the thread of consensus, or on one of their own if somebody is told of frames
/// there and may hold it up.
pub(super) fn take_calls(
    gate: &Arc<Gate>,
    listeners: Listeners,
    (cluster, start): (&Cluster, &StartOptions),
    background: &TaskTracker,
) -> Result<Lane, NodeError> {
    let failed = |source| NodeError::Bind {
        address: gate.door.base_url.clone(),
        source,
    };

    // Two cores are busy with one thread of connections, and that of consensus.
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let spread = || Spread {
        stay: if cores > 2 { 16 } else { 256 },
        elsewhere: Handle::current(),
    };
    let lane = if start.on_frames.is_none() {
        Lane::on(cluster.thread().clone())
    } else {
        Lane::start().map_err(failed)?
    };
    for (listener, people) in listeners {
        let listener = listener.into_std().map_err(failed)?;
        background.spawn_on(
            listen::run(Arc::clone(gate), listener, spread(), people),
            lane.thread(),
        );
    }
    Ok(lane)
}
