//! Why a node does not start.

use std::net::SocketAddr;

use tollbook_raft::{QuicError, StartError};
use tollbook_state::command::SPEAKS;
use tollbook_storage::EngineError;

use crate::certificates::CertificateFault;
use crate::dir::DirError;

/// Why a node does not start. Nothing was served.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A listener's address cannot be had.
    #[error("cannot listen on `{address}`; another process has it, or it is not this machine's")]
    Bind {
        /// Which.
        address: String,
        /// Why.
        source: std::io::Error,
    },
    /// The machine's clock is far from the log's.
    #[error(
        "this machine's clock is {days} days past the log's time; if it is right, start once \
         with --accept-clock"
    )]
    Clock {
        /// How far.
        days: u64,
    },
    /// The directory.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The storage.
    #[error("the node's storage does not open")]
    Engine(#[from] EngineError),
    /// The log was begun with another signing key.
    #[error("`keys/log.key` is `{ours}`, but the log was begun with `{log}`; put that key back")]
    LogKey {
        /// Verifier key in the log.
        log: String,
        /// Verifier key of the file.
        ours: String,
    },
    /// The log begins with another name than the configuration has.
    #[error("`{dir}` holds the log `{log}`, but its configuration says `{configured}`")]
    Origin {
        /// The directory.
        dir: String,
        /// Origin of the log.
        log: String,
        /// Origin in the configuration.
        configured: String,
    },
    /// The cluster has gone on to what this program does not know.
    #[error(
        "the cluster has version {cluster}, this program knows {SPEAKS}; start a newer version"
    )]
    Old {
        /// The cluster's version.
        cluster: u16,
    },
    /// The first entries were not committed.
    #[error("the node's first entry was not committed: {reason}")]
    Begin {
        /// What came instead.
        reason: String,
    },
    /// The way to peers.
    #[error(transparent)]
    Peers(#[from] QuicError),
    /// Clients of other machines would send their tokens for all to read.
    #[error(
        "`{address}` takes calls from other machines without TLS; give `[tls]` a certificate and a \
         key, or set `[http] allow_plain_http_from_other_machines` behind something that has them"
    )]
    Plain {
        /// The data plane's address.
        address: SocketAddr,
    },
    /// Consensus.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A certificate, key or CA file.
    #[error(transparent)]
    Tls(#[from] CertificateFault),
}
