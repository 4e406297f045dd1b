//! The cluster's own rows: its members and version, its nodes' starts, and the audit log's
//! identity.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::command::Micros;
use crate::rows::encoding::raw_key;
use crate::rows::{
    AuditLogOrigin, ClusterRow, DefaultRow, Membership, NodeBoot, OptionalRow, Rows, row, table,
};
use crate::times::micros;
use crate::topics::Topic;

/// A change of the audit log's signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogKeyChange {
    /// The index of its `key` record. The new key signs the checkpoints that cover that record.
    pub index: u64,
    #[serde(with = "micros")]
    pub time: Micros,
    pub actor: String,
    /// The retired verifier key.
    pub former: String,
    /// The new verifier key.
    pub log_key: String,
    /// Whether the former key has signed the change.
    pub is_planned: bool,
    /// As in the record.
    pub signatures: String,
    /// The name by which the seal plugin knows the new key; `None` for a key in a file.
    pub plugin_key: Option<String>,
}

/// The members, the cluster version and the audit log's keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterTables {
    pub(super) row: DefaultRow<row::Cluster>,
    pub(super) origin: OptionalRow<row::Origin>,
    pub(super) starts: Rows<row::Start>,
    pub(super) key_changes: DefaultRow<row::LogKeyChanges>,
}

table! {
    Cluster: () => ClusterRow, in cluster.row;
    key: b"k" + raw_key;
    codec: value(|_| ());
    kind: Cluster;
    archive: WriteOnce;
    topics: |_, _, changed| changed.insert(Topic::Cluster);
}

table! {
    Origin: () => AuditLogOrigin, in cluster.origin;
    key: b"g" + raw_key;
    codec: value(|_| ());
    kind: Cluster;
    archive: WriteOnce;
    topics: |_, _, changed| changed.insert(Topic::Cluster);
}

table! {
    Start: u32 => NodeBoot, in cluster.starts;
    key: b"l" + raw_key;
    codec: value(|start| start.node);
    kind: Cluster;
    archive: WriteOnce;
}

table! {
    LogKeyChanges: () => Vec<LogKeyChange>, in cluster.key_changes;
    key: b"!" + raw_key;
    codec: value(|_| ());
    kind: Cluster;
    archive: WriteOnce;
    topics: |_, _, changed| changed.insert(Topic::Cluster);
}

impl ClusterTables {
    pub(crate) fn version(&self) -> u16 {
        self.row.version
    }

    /// The names of the members whose last start was with a release that lacks this version.
    #[must_use]
    pub fn members_below(&self, version: u16) -> Vec<String> {
        let speaks = |node| self.starts.get(&node).map_or(0, |start| start.speaks);
        let old = self.row.members.nodes.iter().filter(|member| speaks(member.node) < version);
        old.map(|member| member.name.clone()).collect()
    }

    /// What a team's view has.
    pub(crate) fn without_key_changes(&self) -> Self {
        Self { key_changes: DefaultRow::default(), ..self.clone() }
    }

    /// The members, as the newest membership entry has them.
    #[must_use]
    pub fn members(&self) -> &Membership {
        &self.row.members
    }

    /// The highest node ID ever assigned, which is the number of nodes ever admitted.
    #[must_use]
    pub fn highest_node(&self) -> u32 {
        self.row.highest
    }

    /// Whether this node ID belongs to a former member. IDs are never reused, so a peer that
    /// presents it must not be trusted.
    #[must_use]
    pub fn is_removed(&self, node: u32) -> bool {
        let is_member = self.row.members.nodes.iter().any(|m| m.node == node);
        !is_member && (node < self.row.removed_below || self.row.removed.contains(&node))
    }

    /// The start count and boot ID of a node's latest start; `None` if it has never started, or was
    /// removed.
    #[must_use]
    pub fn last_boot(&self, node: u32) -> Option<(u64, u64)> {
        self.last_start(node).map(|start| (start.start, start.boot))
    }

    /// The node's latest start record.
    #[must_use]
    pub fn last_start(&self, node: u32) -> Option<&NodeBoot> {
        self.starts.get(&node)
    }

    /// The C2SP verifier key of the audit log's signing key; `None` before genesis.
    #[must_use]
    pub fn log_key(&self) -> Option<&str> {
        self.row.log_key.as_deref()
    }

    /// The audit log's identity, from its first record; `None` before genesis.
    #[must_use]
    pub fn genesis(&self) -> Option<&AuditLogOrigin> {
        self.origin.as_ref()
    }
}
