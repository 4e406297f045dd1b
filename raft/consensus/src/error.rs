//! The errors that callers of this crate handle.

use crate::fatal::FatalFailure;

pub use tollbook_state::errors::CommitError;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The audit log has frames that no Raft entry produces.
    #[error(
        "the audit log has {audit_log} frames, but the Raft log accounts for {log}: the Raft log \
         has lost entries; restore a backup with `tollbook backup restore`"
    )]
    AuditLogAhead {
        /// Frames in the segments.
        audit_log: u64,
        /// Frames that the state and the Raft log account for.
        log: u64,
    },
    /// The audit log lacks frames that the durable state counts.
    #[error(
        "the audit log has {audit_log} frames, but the state expects {state}: segments are lost or \
         damaged; restore a backup with `tollbook backup restore`"
    )]
    AuditLogBehind {
        /// Frames in the segments.
        audit_log: u64,
        /// Frames that the state counts.
        state: u64,
    },
    /// The audit log's frame at the state's head does not match the state.
    #[error(
        "frame {frame_no} of the audit log does not match the state; restore a backup with \
         `tollbook backup restore`"
    )]
    AuditLogDiffers { frame_no: u64 },
    /// openraft failed to start.
    #[error("cannot start consensus")]
    Consensus { source: Box<dyn std::error::Error + Send + Sync> },
    /// Storage failed or is inconsistent.
    #[error(transparent)]
    Failure(#[from] FatalFailure),
    /// The state's rows cannot be read.
    #[error("cannot read the stored state")]
    Load { source: Box<dyn std::error::Error + Send + Sync> },
    /// The data directory belongs to another node.
    #[error("this data directory does not belong to node {node}; correct `node.id`")]
    NotMember {
        /// The configured node ID.
        node: u32,
    },
    /// The audit log is shorter than a checkpoint that this node signed.
    #[error(
        "this node signed {signed} records, but its audit log has {records}: the Raft log has \
         lost entries; restore a backup with `tollbook backup restore`"
    )]
    SignedAhead {
        /// Size of the newest checkpoint that it signed.
        signed: u64,
        /// Records in its audit log.
        records: u64,
    },
    /// The audit log's records differ from those that this node signed.
    #[error(
        "the {size} records that this node signed differ from those in its audit log; keep both \
         as evidence, and restore a backup with `tollbook backup restore`"
    )]
    SignedDiffers {
        /// The tree size at which they differ.
        size: u64,
    },
    #[error("cannot start a thread")]
    Thread { source: std::io::Error },
}
