//! This node's identity: its data directory and keys, its configuration, and its peer certificate.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use tollbook_audit::note::LogKey;
use tollbook_raft::Quic;
use tollbook_state::Micros;
use tollbook_upstream::clock::Clock;

use crate::config::{Config, ConfigLayers};
use crate::deliveries::Deliveries;
use crate::dir::Dir;

/// This node's directory, keys, configuration and peer transport.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) dir: Dir,
    /// The settings at the start. Those that a reload can change are in `active`.
    pub(crate) config: Config,
    /// The settings after the last reload.
    pub(crate) active: Mutex<ConfigLayers>,
    /// The peer transport, with this node's peer certificate.
    pub(crate) quic: Arc<Quic>,
    /// Signs checkpoints.
    pub(crate) log_key: Arc<LogKey>,
    pub(crate) clock: Clock,
    /// The UDP address for peers.
    pub(crate) peer: SocketAddr,
    /// Held while the node's peer certificate or trusted CAs are changed.
    pub(crate) changes: Mutex<()>,
    /// Free bytes on the disk at the last check.
    pub(crate) disk_free: Mutex<Option<u64>>,
    /// When a backup was last made from this node.
    pub(crate) last_backup: Mutex<Option<Micros>>,
    pub(crate) deliveries: Deliveries,
    /// When the node started.
    pub(crate) started: Micros,
}
