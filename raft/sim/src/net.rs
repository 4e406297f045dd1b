//! The simulated network, with delays, losses, and one-way or two-way partitions. As the transport
//! interface promises, it never delivers a message twice or to the wrong node.
//!
//! Processes run one after another, in time slices no longer than the minimum latency. A message
//! therefore arrives in a later slice, in an order that the seed determines.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use tollbook_raft::{
    Addressee, CHANNEL_MESSAGES, Channel, LinkError, NodeId, PeerMessageHandler, PeerTransport,
    Urgency,
};

use crate::rng::Rng;
use crate::trace::Trace;

/// The length of a time slice, which is also the minimum latency.
pub(crate) const SLICE_US: u64 = 1000;

/// Network conditions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NetworkConditions {
    /// Maximum usual one-way latency.
    pub(crate) latency_us: u64,
    /// Messages per thousand that take up to a hundred times as long.
    pub(crate) slow: u64,
    /// Requests and responses per thousand that are lost.
    pub(crate) lost: u64,
    /// Stream messages per thousand at which the stream breaks.
    pub(crate) broken: u64,
}

impl NetworkConditions {
    /// The conditions after the last fault.
    pub(crate) const FAIR: Self = Self { latency_us: 2000, slow: 0, lost: 0, broken: 0 };
}

/// The network. Clones share their state.
#[derive(Clone)]
pub(crate) struct Net {
    fabric: Arc<Mutex<Fabric>>,
}

struct Fabric {
    now_us: u64,
    next: u64,
    rng: Rng,
    trace: Trace,
    weather: NetworkConditions,
    /// Directed links that are partitioned.
    cut: BTreeSet<(NodeId, NodeId)>,
    events: BTreeMap<(u64, u64), Event>,
    listeners: BTreeMap<NodeId, Listener>,
    streams: BTreeMap<u64, Stream>,
    /// Response channels of lost messages, held open so that their senders time out.
    lost: Vec<oneshot::Sender<Result<Bytes, LinkError>>>,
}

/// A process that accepts messages.
#[derive(Clone)]
struct Listener {
    service: Arc<dyn PeerMessageHandler>,
    on: Handle,
}

type AnswerSender = oneshot::Sender<Result<Bytes, LinkError>>;
type ChannelSender = oneshot::Sender<Result<Channel, LinkError>>;

enum Event {
    Request {
        way: (NodeId, NodeId),
        message: Bytes,
        answer: AnswerSender,
    },
    Answer {
        way: (NodeId, NodeId),
        message: Result<Bytes, LinkError>,
        answer: AnswerSender,
    },
    Open {
        way: (NodeId, NodeId),
        opened: ChannelSender,
        by: Handle,
    },
    Opened {
        way: (NodeId, NodeId),
        channel: Channel,
        opened: ChannelSender,
    },
    /// Messages of one direction of a stream are due.
    Due {
        stream: u64,
        lane: usize,
    },
    /// A stream breaks.
    Break {
        stream: u64,
    },
}

/// Both directions of a stream. Lane 0 carries the messages of the node that opened it.
struct Stream {
    ends: (NodeId, NodeId),
    lanes: [Lane; 2],
    broken: CancellationToken,
}

struct Lane {
    way: (NodeId, NodeId),
    to: Option<mpsc::Sender<Bytes>>,
    /// Delivery times and messages. `None` marks the end of the sender's messages.
    queue: VecDeque<(u64, Option<Bytes>)>,
    last_us: u64,
    room: Arc<Semaphore>,
}

impl Net {
    pub(crate) fn new(rng: Rng, trace: Trace) -> Self {
        let fabric = Fabric {
            now_us: 0,
            next: 0,
            rng,
            trace,
            weather: NetworkConditions::FAIR,
            cut: BTreeSet::new(),
            events: BTreeMap::new(),
            listeners: BTreeMap::new(),
            streams: BTreeMap::new(),
            lost: Vec::new(),
        };
        Self { fabric: Arc::new(Mutex::new(fabric)) }
    }

    /// The transport for one process.
    pub(crate) fn transport(&self, node: NodeId) -> Arc<dyn PeerTransport> {
        Arc::new(SimTransport { node, net: self.clone() })
    }

    pub(crate) fn weather(&self, weather: NetworkConditions) {
        self.fabric.lock().weather = weather;
    }

    /// Partitions or restores the link from `from` to `to`.
    pub(crate) fn cut(&self, from: NodeId, to: NodeId, cut: bool) {
        let mut fabric = self.fabric.lock();
        if cut {
            fabric.cut.insert((from, to));
        } else {
            fabric.cut.remove(&(from, to));
        }
    }

    /// Heals all partitions.
    pub(crate) fn repair(&self) {
        self.fabric.lock().cut.clear();
    }

    /// Removes a dead process. Its streams break after a random delay.
    pub(crate) fn died(&self, node: NodeId) {
        let mut fabric = self.fabric.lock();
        // Dropped when the lock is released: it may hold senders into this network.
        let listener = fabric.listeners.remove(&node);
        fabric.break_streams(node);
        drop(fabric);
        drop(listener);
    }

    /// Ends the simulation. Listeners hold references to this network, so this breaks a cycle.
    pub(crate) fn end(&self) {
        let mut fabric = self.fabric.lock();
        let listeners = std::mem::take(&mut fabric.listeners);
        let events = std::mem::take(&mut fabric.events);
        let streams = std::mem::take(&mut fabric.streams);
        let lost = std::mem::take(&mut fabric.lost);
        drop(fabric);
        drop((listeners, events, streams, lost));
    }

    /// Breaks all streams of a node, each after a random delay.
    pub(crate) fn break_streams(&self, node: NodeId) {
        self.fabric.lock().break_streams(node);
    }

    /// Delivers the events that are due.
    pub(crate) fn advance(&self, now_us: u64) {
        self.fabric.lock().now_us = now_us;
        loop {
            let mut fabric = self.fabric.lock();
            let Some((&at, _)) = fabric.events.first_key_value() else {
                return;
            };
            if at.0 > now_us {
                return;
            }
            if let Some(event) = fabric.events.remove(&at) {
                self.deliver(&mut fabric, event);
            }
        }
    }

    fn deliver(&self, fabric: &mut Fabric, event: Event) {
        match event {
            Event::Request { way, message, answer } => self.request(fabric, way, message, answer),
            Event::Answer { way, message, answer } => {
                if fabric.cut.contains(&way) {
                    fabric.lost.push(answer);
                } else {
                    if let Ok(message) = &message {
                        fabric.trace.delivered(way, message);
                    }
                    // The caller may be gone.
                    drop(answer.send(message));
                }
            }
            Event::Open { way, opened, by } => self.open(fabric, way, opened, &by),
            Event::Opened { way, channel, opened } => {
                let up = !fabric.cut.contains(&way);
                if up {
                    drop(opened.send(Ok(channel)));
                }
            }
            Event::Due { stream, lane } => fabric.due(stream, lane),
            Event::Break { stream } => {
                if let Some(stream) = fabric.streams.remove(&stream) {
                    fabric
                        .trace
                        .note(stream.ends.0, format_args!("stream to n{} breaks", stream.ends.1));
                    stream.broken.cancel();
                }
            }
        }
    }

    fn request(
        &self,
        fabric: &mut Fabric,
        way: (NodeId, NodeId),
        message: Bytes,
        answer: AnswerSender,
    ) {
        if fabric.cut.contains(&way) {
            // The request is either retransmitted or lost.
            if fabric.rng.chance(500) {
                let event = Event::Request { way, message, answer };
                let again = fabric.rng.between(20_000, 200_000);
                fabric.after(again, event);
            } else {
                fabric.lost.push(answer);
            }
            return;
        }
        let Some(listener) = fabric.listeners.get(&way.1).cloned() else {
            if fabric.rng.chance(500) {
                let error = unreachable(way.1);
                fabric.send(Event::Answer { way: (way.1, way.0), message: Err(error), answer });
            } else {
                fabric.lost.push(answer);
            }
            return;
        };
        fabric.trace.delivered(way, &message);
        let net = self.clone();
        drop(listener.on.clone().spawn(async move {
            let message = listener.service.call(way.0, message).await;
            let mut fabric = net.fabric.lock();
            let lost = fabric.is_lost();
            let message = if lost { Err(broken(way.1)) } else { Ok(message) };
            // A lost response causes either a timeout or a broken connection.
            if lost && fabric.rng.chance(500) {
                fabric.lost.push(answer);
            } else {
                fabric.send(Event::Answer { way: (way.1, way.0), message, answer });
            }
        }));
    }

    /// Opens a stream. Each end is pumped by a task in its own process.
    fn open(&self, fabric: &mut Fabric, way: (NodeId, NodeId), opened: ChannelSender, by: &Handle) {
        if fabric.cut.contains(&way) {
            return;
        }
        let back = (way.1, way.0);
        let Some(listener) = fabric.listeners.get(&way.1).cloned() else {
            return;
        };
        fabric.next += 1;
        let id = fabric.next;
        let broken = CancellationToken::new();
        let (here, there, lanes) = channels(way);
        fabric.streams.insert(id, Stream { ends: way, lanes, broken: broken.clone() });
        drop(by.spawn(self.clone().pump(id, 0, here.1, broken.clone())));
        drop(listener.on.spawn(self.clone().pump(id, 1, there.1, broken)));
        let on = listener.on.clone();
        drop(on.spawn(async move { listener.service.open(way.0, there.0).await }));
        fabric.send(Event::Opened { way: back, channel: here.0, opened });
    }

    /// Queues the messages of one end until it closes or the stream breaks.
    async fn pump(
        self,
        stream: u64,
        lane: usize,
        mut from: mpsc::Receiver<Bytes>,
        broken: CancellationToken,
    ) {
        loop {
            let message = tokio::select! {
                biased;
                () = broken.cancelled() => return,
                message = from.recv() => message,
            };
            let room = self.fabric.lock().room(stream, lane);
            let Some(room) = room else { return };
            if message.is_some() {
                tokio::select! {
                    biased;
                    () = broken.cancelled() => return,
                    permit = room.acquire() => match permit {
                        Ok(permit) => permit.forget(),
                        Err(_) => return,
                    },
                }
            }
            let ended = message.is_none();
            self.fabric.lock().queue(stream, lane, message);
            if ended {
                return;
            }
        }
    }
}

type StreamEnd = (Channel, mpsc::Receiver<Bytes>);

/// Creates both ends of a stream, each with the receiver of its outgoing messages, and the lanes.
fn channels(way: (NodeId, NodeId)) -> (StreamEnd, StreamEnd, [Lane; 2]) {
    let (here_send, here_out) = mpsc::channel(CHANNEL_MESSAGES);
    let (here_in, here_receive) = mpsc::channel(CHANNEL_MESSAGES);
    let (there_send, there_out) = mpsc::channel(CHANNEL_MESSAGES);
    let (there_in, there_receive) = mpsc::channel(CHANNEL_MESSAGES);
    let here = Channel { send: here_send, receive: here_receive };
    let there = Channel { send: there_send, receive: there_receive };
    let lanes = [Lane::new(way, there_in), Lane::new((way.1, way.0), here_in)];
    ((here, here_out), (there, there_out), lanes)
}

impl Lane {
    fn new(way: (NodeId, NodeId), to: mpsc::Sender<Bytes>) -> Self {
        Self {
            way,
            to: Some(to),
            queue: VecDeque::new(),
            last_us: 0,
            room: Arc::new(Semaphore::new(CHANNEL_MESSAGES)),
        }
    }
}

impl Fabric {
    fn is_lost(&mut self) -> bool {
        let lost = self.weather.lost;
        self.rng.chance(lost)
    }

    /// Draws a one-way latency.
    fn latency(&mut self) -> u64 {
        let NetworkConditions { latency_us, slow, .. } = self.weather;
        let usual = self.rng.between(SLICE_US, latency_us.max(SLICE_US));
        if self.rng.chance(slow) { usual * self.rng.between(2, 100) } else { usual }
    }

    fn send(&mut self, event: Event) {
        let latency = self.latency();
        self.after(latency, event);
    }

    fn after(&mut self, us: u64, event: Event) {
        self.next += 1;
        let at = (self.now_us + us, self.next);
        self.events.insert(at, event);
    }

    fn room(&self, stream: u64, lane: usize) -> Option<Arc<Semaphore>> {
        let lane = self.streams.get(&stream)?.lanes.get(lane)?;
        Some(Arc::clone(&lane.room))
    }

    /// Queues a message. Messages of one lane are never reordered.
    fn queue(&mut self, id: u64, lane: usize, message: Option<Bytes>) {
        let broken = self.weather.broken;
        if self.rng.chance(broken) {
            self.send(Event::Break { stream: id });
        }
        let latency = self.latency();
        let now_us = self.now_us;
        let Some(way) = self.streams.get_mut(&id).and_then(|s| s.lanes.get_mut(lane)) else {
            return;
        };
        way.last_us = way.last_us.max(now_us + latency);
        way.queue.push_back((way.last_us, message));
        let after = way.last_us - now_us;
        self.after(after, Event::Due { stream: id, lane });
    }

    /// Delivers the messages that have arrived, while the receiver has room.
    fn due(&mut self, id: u64, lane: usize) {
        let now_us = self.now_us;
        let Some(way) = self.streams.get_mut(&id).and_then(|s| s.lanes.get_mut(lane)) else {
            return;
        };
        // During a partition, messages wait for retransmission. The stream breaks if it lasts.
        if self.cut.contains(&way.way) {
            let waited = way.queue.front().map_or(0, |(at, _)| now_us.saturating_sub(*at));
            let event = if waited > 3_000_000 {
                Event::Break { stream: id }
            } else {
                Event::Due { stream: id, lane }
            };
            let again = self.rng.between(20_000, 100_000);
            return self.after(again, event);
        }
        while let Some((at, message)) = way.queue.pop_front() {
            if at > now_us {
                way.queue.push_front((at, message));
                return;
            }
            let Some(message) = message else {
                way.to = None;
                return;
            };
            self.trace.delivered(way.way, &message);
            let sent = way.to.as_ref().map(|to| to.try_send(message));
            match sent {
                Some(Err(mpsc::error::TrySendError::Full(message))) => {
                    way.queue.push_front((at, Some(message)));
                    return self.after(SLICE_US, Event::Due { stream: id, lane });
                }
                Some(Ok(()) | Err(mpsc::error::TrySendError::Closed(_))) | None => {
                    way.room.add_permits(1);
                }
            }
        }
    }

    fn break_streams(&mut self, node: NodeId) {
        let of_node: Vec<u64> = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.ends.0 == node || stream.ends.1 == node)
            .map(|(id, _)| *id)
            .collect();
        for stream in of_node {
            let after = self.rng.between(SLICE_US, 3_000_000);
            self.after(after, Event::Break { stream });
        }
        self.lost.retain(|answer| !answer.is_closed());
    }
}

/// One process's end of the network.
struct SimTransport {
    node: NodeId,
    net: Net,
}

impl PeerTransport for SimTransport {
    fn serve(&self, service: Arc<dyn PeerMessageHandler>) {
        let listener = Listener { service, on: Handle::current() };
        let before = self.net.fabric.lock().listeners.insert(self.node, listener);
        drop(before);
    }

    fn call(
        &self,
        to: Addressee,
        message: Bytes,
        _urgency: Urgency,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, LinkError>> {
        let net = self.net.clone();
        let way = (self.node, to.node);
        Box::pin(async move {
            let (answer, answered) = oneshot::channel();
            {
                let mut fabric = net.fabric.lock();
                if fabric.is_lost() {
                    fabric.lost.push(answer);
                } else {
                    fabric.send(Event::Request { way, message, answer });
                }
            }
            match timeout(within, answered).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) => Err(broken(way.1)),
                Err(_) => Err(LinkError::Late { node: way.1 }),
            }
        })
    }

    fn open(
        &self,
        to: Addressee,
        _urgency: Urgency,
        within: Duration,
    ) -> BoxFuture<'static, Result<Channel, LinkError>> {
        let net = self.net.clone();
        let way = (self.node, to.node);
        Box::pin(async move {
            let (opened, answered) = oneshot::channel();
            let by = Handle::current();
            net.fabric.lock().send(Event::Open { way, opened, by });
            match timeout(within, answered).await {
                Ok(Ok(channel)) => channel,
                Ok(Err(_)) | Err(_) => Err(LinkError::Late { node: way.1 }),
            }
        })
    }

    /// Half of the hosts report a dead process. So does a firewall that cuts a link by rejecting
    /// packets, although the process is alive.
    fn is_port_closed(&self, to: Addressee) -> BoxFuture<'static, bool> {
        let fabric = self.net.fabric.lock();
        let is_cut = fabric.cut.contains(&(self.node, to.node));
        let is_dead = !fabric.listeners.contains_key(&to.node);
        Box::pin(std::future::ready((is_cut || is_dead) && to.node % 2 == 1))
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        let net = self.net.clone();
        let node = self.node;
        Box::pin(async move { net.died(node) })
    }
}

fn unreachable(node: NodeId) -> LinkError {
    LinkError::Unreachable {
        node,
        address: format!("n{node}"),
        reason: "no process listens there".into(),
    }
}

fn broken(node: NodeId) -> LinkError {
    LinkError::Broken { node, reason: "the connection broke".into() }
}
