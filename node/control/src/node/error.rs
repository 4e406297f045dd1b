//! Errors that prevent a node from starting.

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
    #[error(
        "cannot listen on `{address}`; another process is using it, or it is not an address of \
         this machine"
    )]
    Bind {
        /// Which.
        address: String,
        /// Why.
        source: std::io::Error,
    },
    /// The machine's clock is far from the log's.
    #[error(
        "this machine's clock is {days} days ahead of the audit log's time; if the clock is right, \
         start once with --accept-clock"
    )]
    Clock {
        /// How far.
        days: u64,
    },
    /// The directory.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The storage.
    #[error("cannot open the node's storage")]
    Engine(#[from] EngineError),
    /// The log was begun with another signing key.
    #[error(
        "`keys/log.key` is `{ours}`, but the audit log was created with `{log}`; restore that key"
    )]
    LogKey {
        /// Verifier key in the log.
        log: String,
        /// Verifier key of the file.
        ours: String,
    },
    /// The log begins with another name than the configuration has.
    #[error("`{dir}` holds the audit log `{log}`, but its configuration says `{configured}`")]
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
        "the cluster is at version {cluster}, but this binary supports only version {SPEAKS}; \
         start a newer version"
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
        "`{address}` accepts other machines without TLS; give `[tls]` a certificate and a key, or \
         set `[http] allow_plain_http_from_other_machines` behind a proxy that has TLS"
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
