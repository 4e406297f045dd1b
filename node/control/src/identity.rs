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

/// See the module.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) dir: Dir,
    /// The settings at the start. Those that a reload can change are in `active`.
    pub(crate) config: Config,
    /// The settings after the last reload.
    pub(crate) active: Mutex<ConfigLayers>,
    /// The way to peers, with the certificate that they are shown.
    pub(crate) quic: Arc<Quic>,
    /// Signs checkpoints.
    pub(crate) log_key: Arc<LogKey>,
    pub(crate) clock: Clock,
    /// Where peers reach it, over UDP.
    pub(crate) peer: SocketAddr,
    /// Held while what the node shows its peers is changed.
    pub(crate) changes: Mutex<()>,
    /// Bytes that were free on its disk at the last look.
    pub(crate) disk_free: Mutex<Option<u64>>,
    /// When a backup was last made from this node.
    pub(crate) last_backup: Mutex<Option<Micros>>,
    pub(crate) deliveries: Deliveries,
    /// When the node started.
    pub(crate) started: Micros,
}
