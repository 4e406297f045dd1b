//! The relay: the only way out of a stdio server's network namespace.
//!
//! The supervisor hands the namespace's sockets to the node. The node answers name lookups, and
//! connects to an allowed host on the server's behalf, with the checks and the proxy of any other
//! outgoing connection. The relay passes bytes on unchanged, so TLS stays end to end.

mod counts;
mod dns;
mod hosts;

use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self as unix};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use rustix::net::sockopt::set_socket_linger;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use rustls::server::Acceptor;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{TcpListener, TcpStream, UdpSocket, UnixListener};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use tollbook_commands::command::{ConnectionReport, ConnectionResult};

pub use self::counts::ConnectionCounts;
pub(super) use self::hosts::HostList;
pub use self::hosts::HostListError;

use self::dns::Placeholders;
use self::hosts::{HTTPS, LOCALHOST, NAME_BYTES_MAX, is_name_byte};
use super::{ProcessOwner, sandbox::NetworkSpec};
use crate::{ConnectFailure, Pool};

/// The most open connections of one process, and of all processes together.
const PROCESS_CONNECTIONS_MAX: usize = 128;
const NODE_CONNECTIONS_MAX: usize = 2048;
/// The size limit for a DNS query.
const QUERY_BYTES_MAX: usize = 512;
/// The size limit for a TLS `ClientHello`.
const HELLO_BYTES_MAX: usize = 64 << 10;
/// The pause after `accept` fails, as it does without free descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long the relay still reads after its process has ended, to record its last attempts.
const LAST_ATTEMPTS_WAIT: Duration = Duration::from_millis(50);
/// Shorter secrets are mostly settings, and occur in ordinary host names.
const SECRET_BYTES_MIN: usize = 12;

/// What the relays of all processes share.
#[derive(Clone, Debug)]
pub(super) struct RelayResources {
    pool: Pool,
    tasks: TaskTracker,
    /// Relayed traffic must stay off the consensus thread.
    runtime: Handle,
    connections: Arc<Semaphore>,
    pub(super) counts: Arc<ConnectionCounts>,
}

/// A relay that waits for its supervisor to start.
#[derive(Debug)]
pub(super) struct PendingRelay {
    listener: unix::UnixListener,
    relay: Relay,
}

#[derive(Debug)]
struct Relay {
    shared: RelayResources,
    hosts: HostList,
    holder: ProcessOwner,
    /// The server's credentials in lower case, which it could put into a host name.
    secrets: Vec<String>,
    names: Mutex<Placeholders>,
    connections: Semaphore,
}

impl RelayResources {
    pub(super) fn new(pool: Pool, tasks: TaskTracker) -> Self {
        Self {
            pool,
            tasks,
            runtime: Handle::current(),
            connections: Arc::new(Semaphore::new(NODE_CONNECTIONS_MAX)),
            counts: Arc::default(),
        }
    }

    /// Prepares the relay of one process, and returns the settings for its supervisor.
    pub(super) fn prepare(
        &self,
        hosts: HostList,
        holder: ProcessOwner,
        secrets: &[String],
    ) -> io::Result<(PendingRelay, NetworkSpec)> {
        let name = format!("tollbook-{}", Uuid::new_v4().simple());
        let listener =
            unix::UnixListener::bind_addr(&unix::SocketAddr::from_abstract_name(&name)?)?;
        listener.set_nonblocking(true)?;
        let spec = NetworkSpec { relay: Some(name), ports: hosts.ports().into_iter().collect() };
        let secrets = secrets.iter().filter(|it| it.len() >= SECRET_BYTES_MIN);
        let relay = Relay {
            shared: self.clone(),
            hosts,
            holder,
            secrets: secrets.map(|it| it.to_ascii_lowercase()).collect(),
            names: Mutex::default(),
            connections: Semaphore::new(PROCESS_CONNECTIONS_MAX),
        };
        Ok((PendingRelay { listener, relay }, spec))
    }
}

impl PendingRelay {
    /// Relays for the supervisor with this process ID until `ended` is cancelled.
    pub(super) fn start(self, supervisor: Option<u32>, ended: CancellationToken) {
        let Self { listener, relay } = self;
        let RelayResources { tasks, runtime, .. } = relay.shared.clone();
        let relaying = async move {
            let sockets = receive(listener, supervisor, relay.hosts.ports().len() + 2).await?;
            Arc::new(relay).run(sockets).await
        };
        let task = async move {
            let over = async {
                ended.cancelled().await;
                tokio::time::sleep(LAST_ATTEMPTS_WAIT).await;
            };
            tokio::select! {
                Err(error) = relaying => tracing::warn!(%error, "a stdio server has no network"),
                () = over => {}
            }
        };
        tasks.spawn_on(task, &runtime);
    }
}

/// Receives the sockets of a network namespace. Any local process can connect, so the peer is
/// checked.
async fn receive(
    listener: unix::UnixListener,
    supervisor: Option<u32>,
    count: usize,
) -> io::Result<Vec<OwnedFd>> {
    let listener = UnixListener::from_std(listener)?;
    let channel = loop {
        let (channel, _) = listener.accept().await?;
        let peer = channel.peer_cred()?.pid().map(i32::unsigned_abs);
        if peer.is_some() && peer == supervisor {
            break channel;
        }
    };
    let read = || {
        let mut space = vec![MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(count))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let flags = RecvFlags::CMSG_CLOEXEC;
        rustix::net::recvmsg(&channel, &mut [IoSliceMut::new(&mut byte)], &mut control, flags)?;
        let mut sockets = Vec::new();
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(received) = message {
                sockets.extend(received);
            }
        }
        Ok(sockets)
    };
    channel.async_io(Interest::READABLE, read).await
}

impl Relay {
    /// `sockets` are the DNS socket, the socket that sees refused connections, and the listeners.
    async fn run(self: Arc<Self>, sockets: Vec<OwnedFd>) -> io::Result<()> {
        for socket in &sockets {
            rustix::io::ioctl_fionbio(socket, true)?;
        }
        let mut sockets = sockets.into_iter();
        let (Some(dns), Some(refusals)) = (sockets.next(), sockets.next()) else {
            // The supervisor has failed, and reports why.
            return Ok(());
        };
        let dns = UdpSocket::from_std(dns.into())?;
        let refusals = UdpSocket::from_std(refusals.into())?;
        let listeners = sockets.map(|socket| TcpListener::from_std(socket.into()));
        let listeners = listeners.collect::<io::Result<Vec<_>>>()?;
        let accepting = join_all(listeners.into_iter().map(|it| self.accept(it)));
        let accepting = async { Ok(accepting.await) };
        tokio::try_join!(self.answer(dns), self.note_refusals(refusals), accepting).map(drop)
    }

    async fn answer(&self, socket: UdpSocket) -> io::Result<()> {
        // Programs look up the machine's name when they start, without connecting to it.
        let machine = tokio::fs::read_to_string("/proc/sys/kernel/hostname").await;
        let machine = machine.unwrap_or_default().trim().to_ascii_lowercase();
        let resolve = |name: &str| {
            if self.hosts.allows(name, None) {
                let address = self.names.lock().address_of(name);
                if address.is_none() {
                    self.note(name, None, ConnectionResult::TooMany);
                }
                address
            } else if name == machine {
                Some(Ipv4Addr::LOCALHOST)
            } else {
                self.note(name, None, ConnectionResult::NotListed);
                None
            }
        };
        let mut query = [0; QUERY_BYTES_MAX];
        loop {
            let (length, from) = socket.recv_from(&mut query).await?;
            if let Some(response) = dns::respond(query.get(..length).unwrap_or_default(), resolve) {
                // The resolver asks again.
                drop(socket.send_to(&response, from).await);
            }
        }
    }

    /// Records the connections to ports without a listener, which the kernel has refused.
    async fn note_refusals(&self, socket: UdpSocket) -> io::Result<()> {
        loop {
            // The refusal comes from the address and port that the server wanted. Its IP header
            // has no options.
            let mut packet = [0; 22];
            socket.recv(&mut packet).await?;
            let [.., a, b, c, d, _, _, _, _, high, low] = packet;
            let host = self.names.lock().host_at([a, b, c, d].into());
            let port = u16::from_be_bytes([high, low]);
            self.note(&host, Some(port), ConnectionResult::NotListed);
        }
    }

    async fn accept(self: &Arc<Self>, listener: TcpListener) {
        // Dropping the set closes the connections.
        let mut connections = JoinSet::new();
        loop {
            let Ok((inside, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            while connections.try_join_next().is_some() {}
            if let Ok(SocketAddr::V4(to)) = inside.local_addr() {
                connections.spawn(Arc::clone(self).relay(inside, to));
            }
        }
    }

    async fn relay(self: Arc<Self>, mut inside: TcpStream, to: SocketAddrV4) {
        let host = self.names.lock().host_at(*to.ip());
        let port = to.port();
        if self.pass_on(&mut inside, &host, port).await.is_err() {
            // A reset tells the server that the connection failed, and did not just end.
            set_socket_linger(&inside, Some(Duration::ZERO)).unwrap_or_default();
        }
    }

    async fn pass_on(&self, inside: &mut TcpStream, host: &str, port: u16) -> io::Result<()> {
        let deny = |host: &str, result| {
            self.note(host, Some(port), result);
            Err(io::ErrorKind::PermissionDenied.into())
        };
        if !self.hosts.allows(host, Some(port)) {
            return deny(host, ConnectionResult::NotListed);
        }
        let slots = (self.connections.try_acquire(), self.shared.connections.try_acquire());
        let (Ok(_own), Ok(_shared)) = slots else {
            return deny(host, ConnectionResult::TooMany);
        };
        let mut hello = Vec::new();
        if port == HTTPS && !self.hosts.observes && host.parse::<Ipv4Addr>().is_err() {
            // Hosts share addresses, so the name in the handshake must be allowed too.
            match requested_name(inside, &mut hello).await? {
                Some(name) if self.hosts.allows(&name, Some(port)) => {}
                other => {
                    return deny(other.as_deref().unwrap_or(host), ConnectionResult::NotListed);
                }
            }
        }
        let networks = &self.hosts.private_networks(host, port);
        // On the node, `localhost` may also mean `::1`, or nothing at all.
        let target = if host == LOCALHOST { "127.0.0.1" } else { host };
        let outside = match self.shared.pool.open_tunnel(target, port, networks).await {
            Err(ConnectFailure::AddressForbidden { .. }) => {
                return deny(host, ConnectionResult::PrivateAddress);
            }
            Err(ConnectFailure::Ourselves) => return deny(host, ConnectionResult::OwnAddress),
            other => other,
        };
        if self.hosts.observes {
            self.note(host, Some(port), ConnectionResult::Observed);
        }
        let mut outside = outside.map_err(io::Error::other)?;
        inside.set_nodelay(true)?;
        outside.write_all(&hello).await?;
        tokio::io::copy_bidirectional(inside, &mut outside).await.map(drop)
    }

    /// Counts an attempt. The server chose the name, so only harmless text is kept of it.
    fn note(&self, host: &str, port: Option<u16>, result: ConnectionResult) {
        let hide = |host: String, secret: &String| host.replace(secret, "?");
        let host = self.secrets.iter().fold(host.to_owned(), hide);
        let shown = |byte| {
            if is_name_byte(byte) || byte == b'.' { char::from(byte) } else { '?' }
        };
        self.shared.counts.add(ConnectionReport {
            server: self.holder.server,
            grant: self.holder.client_grant(),
            host: host.bytes().take(NAME_BYTES_MAX).map(shown).collect(),
            port,
            result,
            count: 1,
        });
    }
}

/// Reads a TLS `ClientHello` into `hello`, and returns the server name in it, if it is one.
async fn requested_name(inside: &mut TcpStream, hello: &mut Vec<u8>) -> io::Result<Option<String>> {
    let mut acceptor = Acceptor::default();
    let mut chunk = vec![0; 2048];
    while hello.len() < HELLO_BYTES_MAX {
        let length = inside.read(&mut chunk).await?;
        let mut unread = chunk.get(..length).unwrap_or_default();
        if unread.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        hello.extend(unread);
        while !unread.is_empty() {
            acceptor.read_tls(&mut unread)?;
            match acceptor.accept() {
                Ok(None) => {}
                Ok(Some(accepted)) => {
                    return Ok(accepted.client_hello().server_name().map(str::to_ascii_lowercase));
                }
                Err(_) => return Ok(None),
            }
        }
    }
    Ok(None)
}
