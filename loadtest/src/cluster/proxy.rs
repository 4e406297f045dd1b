//! A UDP proxy that injects network faults. Each node advertises one of the proxy's sockets, so all
//! traffic between nodes passes through it.
//!
//! A datagram from node `a` to node `b` arrives at `b`'s proxy socket and leaves from `a`'s, so
//! that each node sees the others at their advertised addresses.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::NODES;
use super::seed::RandomStream;

/// The most queued datagrams. Further ones are dropped, as on a congested link.
const QUEUE_MAX: usize = 16_384;
/// How often the threads check whether to stop.
const STOP_CHECK_EVERY: Duration = Duration::from_millis(100);
const DATAGRAM_BYTES_MAX: usize = 65_536;

/// The faults on one direction of the link between two nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    pub(crate) cut: bool,
    /// The percentage of datagrams to drop.
    pub(crate) loss: u64,
    /// The percentage of datagrams to duplicate.
    pub(crate) duplicate: u64,
    /// The percentage of datagrams to delay by up to 50 ms, so that later ones overtake them.
    pub(crate) reorder: u64,
    pub(crate) delay_us: u64,
}

/// The proxy's traffic counters.
#[derive(Debug, Default)]
pub(crate) struct ProxyCounters {
    pub(crate) datagrams: AtomicU64,
    pub(crate) dropped: AtomicU64,
}

/// A queued datagram: due time, sequence number (to break ties), source, destination and bytes.
type Waiting = Reverse<(Instant, u64, usize, usize, Vec<u8>)>;

struct Shared {
    sockets: Vec<UdpSocket>,
    /// Ports at which the nodes themselves listen.
    nodes: [u16; NODES],
    links: Mutex<[[Link; NODES]; NODES]>,
    waiting: Mutex<(u64, BinaryHeap<Waiting>)>,
    more: Condvar,
    stop: AtomicBool,
    passed: ProxyCounters,
}

/// The proxy. Dropping it stops its threads.
pub(crate) struct Proxy(Arc<Shared>);

impl Proxy {
    /// Starts a proxy in front of the nodes whose peer ports are `nodes`.
    pub(crate) fn start(nodes: [u16; NODES], seed: u64) -> std::io::Result<Self> {
        let mut sockets = Vec::with_capacity(NODES);
        for _ in 0..NODES {
            let socket = UdpSocket::bind("127.0.0.1:0")?;
            socket.set_read_timeout(Some(STOP_CHECK_EVERY))?;
            sockets.push(socket);
        }
        let shared = Arc::new(Shared {
            sockets,
            nodes,
            links: Mutex::default(),
            waiting: Mutex::default(),
            more: Condvar::new(),
            stop: AtomicBool::new(false),
            passed: ProxyCounters::default(),
        });
        for to in 0..NODES {
            let shared = Arc::clone(&shared);
            let seed = RandomStream::stream(seed, 100 + u64::try_from(to).unwrap_or_default());
            std::thread::spawn(move || shared.receive(to, seed));
        }
        let sender = Arc::clone(&shared);
        std::thread::spawn(move || sender.send());
        Ok(Self(shared))
    }

    /// The address that `node` must advertise.
    pub(crate) fn advertised(&self, node: usize) -> std::io::Result<String> {
        let socket = self.0.sockets.get(node);
        let socket = socket.ok_or(std::io::ErrorKind::NotFound)?;
        Ok(socket.local_addr()?.to_string())
    }

    /// Sets the faults for traffic from `from` to `to`.
    pub(crate) fn set(&self, from: usize, to: usize, link: Link) {
        let mut links = self.0.links.lock();
        if let Some(at) = links.get_mut(from).and_then(|row| row.get_mut(to)) {
            *at = link;
        }
    }

    /// Clears all faults.
    pub(crate) fn heal(&self) {
        *self.0.links.lock() = Default::default();
    }

    pub(crate) fn passed(&self) -> &ProxyCounters {
        &self.0.passed
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::Relaxed);
        self.0.more.notify_all();
    }
}

impl Shared {
    fn receive(&self, to: usize, mut seed: RandomStream) {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        let Some(socket) = self.sockets.get(to) else {
            return;
        };
        while !self.stop.load(Ordering::Relaxed) {
            // An earlier send to a node that is down shows up as an error here.
            let Ok((length, source)) = socket.recv_from(&mut buffer) else {
                continue;
            };
            let from = self.nodes.iter().position(|port| *port == source.port());
            if let (Some(from), Some(bytes)) = (from, buffer.get(..length)) {
                self.pass(from, to, bytes, &mut seed);
            }
        }
    }

    fn pass(&self, from: usize, to: usize, bytes: &[u8], seed: &mut RandomStream) {
        self.passed.datagrams.fetch_add(1, Ordering::Relaxed);
        let link =
            self.links.lock().get(from).and_then(|row| row.get(to).copied()).unwrap_or_default();
        let lost = seed.chance(link.loss);
        let copies = if seed.chance(link.duplicate) { 2 } else { 1 };
        if link.cut || lost {
            self.passed.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        for _ in 0..copies {
            let held = if seed.chance(link.reorder) { seed.between(1_000, 50_000) } else { 0 };
            let due = Instant::now() + Duration::from_micros(link.delay_us + held);
            let mut waiting = self.waiting.lock();
            let (number, queue) = &mut *waiting;
            if queue.len() >= QUEUE_MAX {
                self.passed.dropped.fetch_add(1, Ordering::Relaxed);
                return;
            }
            *number += 1;
            queue.push(Reverse((due, *number, from, to, bytes.to_vec())));
            drop(waiting);
            self.more.notify_one();
        }
    }

    fn send(&self) {
        let mut waiting = self.waiting.lock();
        while !self.stop.load(Ordering::Relaxed) {
            let now = Instant::now();
            let due = waiting.1.peek().map(|Reverse(first)| first.0);
            match due {
                Some(due) if due <= now => {
                    let Some(Reverse((_, _, from, to, bytes))) = waiting.1.pop() else {
                        continue;
                    };
                    drop(waiting);
                    if let (Some(socket), Some(port)) = (self.sockets.get(from), self.nodes.get(to))
                    {
                        // If the node is down, the datagram is lost, as intended.
                        drop(socket.send_to(&bytes, ("127.0.0.1", *port)));
                    }
                    waiting = self.waiting.lock();
                }
                due => {
                    let rest = due.map_or(STOP_CHECK_EVERY, |due| due - now).min(STOP_CHECK_EVERY);
                    self.more.wait_for(&mut waiting, rest);
                }
            }
        }
    }
}
