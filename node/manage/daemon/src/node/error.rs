//! Errors that prevent a node from starting.

use std::net::SocketAddr;

use tollbook_control::certificates::CertificateFault;
use tollbook_control::dir::DirError;
use tollbook_raft::{QuicError, StartError};
use tollbook_state::command::MAX_CLUSTER_VERSION;
use tollbook_storage::EngineError;

// The cluster version is stored as the format of the data directory.
const _: () = assert!(tollbook_storage::FORMAT == MAX_CLUSTER_VERSION as u32);

/// Why a node does not start. Nothing was served.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A listener's address cannot be bound.
    #[error(
        "cannot listen on `{address}`; another process is using it, or it is not an address of \
         this machine"
    )]
    Bind { address: String, source: std::io::Error },
    /// The machine's clock is far ahead of the audit log's time.
    #[error(
        "this machine's clock is {days} days ahead of the audit log's time; if the clock is right, \
         start once with --accept-clock"
    )]
    Clock {
        /// Clock skew in days.
        days: u64,
    },
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error("cannot open the node's storage")]
    Engine(#[from] EngineError),
    /// The audit log was created with another signing key.
    #[error(
        "`keys/log.key` is `{ours}`, but the audit log was created with `{log}`; restore that key"
    )]
    LogKey {
        /// Verifier key in the log.
        log: String,
        /// Verifier key of the file.
        ours: String,
    },
    /// The audit log's ID differs from the configured one.
    #[error("`{dir}` holds the audit log `{log}`, but its configuration says `{configured}`")]
    Origin {
        /// The directory.
        dir: String,
        /// The log ID in the audit log.
        log: String,
        /// The log ID in the configuration.
        configured: String,
    },
    /// The cluster version is newer than this binary supports.
    #[error(
        "the cluster is at version {cluster}, but this binary supports only version \
         {MAX_CLUSTER_VERSION}; start a newer version"
    )]
    Old {
        /// The cluster's version.
        cluster: u16,
    },
    /// The first entries were not committed.
    #[error("the node's first entry was not committed: {reason}")]
    Begin {
        /// The error or unexpected result.
        reason: String,
    },
    /// The system has no room for more threads.
    #[error("cannot start the threads that serve calls; raise the limit on processes")]
    Threads(#[source] std::io::Error),
    /// The peer transport failed.
    #[error(transparent)]
    Peers(#[from] QuicError),
    /// Remote administrators would send their tokens unencrypted.
    #[error(
        "the admin listener `{address}` accepts other machines without TLS; set `[tls] admin`, or \
         `[http] allow_plain_admin_from_other_machines` behind a proxy that has TLS"
    )]
    PlainAdmin { address: SocketAddr },
    /// Remote clients would send their tokens unencrypted.
    #[error(
        "`{address}` accepts other machines without TLS; give `[tls]` a certificate and a key, or \
         set `[http] allow_plain_http_from_other_machines` behind a proxy that has TLS"
    )]
    Plain {
        /// The listener's address.
        address: SocketAddr,
    },
    /// Consensus failed to start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A certificate, key or CA file cannot be used.
    #[error(transparent)]
    Tls(#[from] CertificateFault),
}
