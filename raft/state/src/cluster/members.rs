//! Cluster membership, the leader and the audit log's signing key. Each change writes an audit
//! record.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::Record;
use tollbook_audit::actions::AdminAction;
use tollbook_audit::record::{ConfigRecord, KeyRecord, Member, NodeRecord};

use super::genesis::{line, too_large};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::{BatchProposer, Entry};
use crate::cluster::table::ClusterTables;
use crate::effects::{CommandResult, Rejection};
use crate::rows::{LeaderTerm, MemberRole, Membership};
use crate::{State, limits};

impl ClusterTables {
    /// Remembers the IDs of removed members. IDs are never reused, so these nodes cannot return.
    fn remember_removed(&mut self, entry: &mut Entry, members: &Membership) {
        let cluster = self.row.get_mut(entry);
        let gone = cluster.members.nodes.iter().map(|member| member.node);
        for node in gone.filter(|node| !members.nodes.iter().any(|member| member.node == *node)) {
            cluster.removed.insert(node);
            // Peers ignore a removed node, so its start count is no longer needed.
            self.starts.remove(entry, &node);
        }
        for member in &members.nodes {
            cluster.removed.remove(&member.node);
            cluster.highest = cluster.highest.max(member.node);
        }
        while cluster.removed.len() > limits::REMOVED {
            let lowest = cluster.removed.pop_first().unwrap_or_default();
            cluster.removed_below = lowest.saturating_add(1);
        }
    }
}

impl State {
    pub(crate) fn membership(&mut self, entry: &mut Entry, members: &Membership) {
        // A joint configuration and the uniform one that follows it may have the same nodes.
        if self.cluster.row.members == *members {
            return;
        }
        self.cluster.remember_removed(entry, members);
        self.cluster.row.get_mut(entry).members = members.clone();
        if self.head.is_none() {
            return;
        }
        let named: Vec<Member<'_>> = members
            .nodes
            .iter()
            .map(|member| Member {
                node: member.node,
                role: match member.role {
                    MemberRole::Learner => "learner",
                    MemberRole::Voter => "voter",
                },
                key: &member.key,
            })
            .collect();
        let record =
            Record::Config(ConfigRecord { epoch: self.begin_epoch(entry), members: &named });
        self.write(entry, None, &record);
    }

    /// Starts a new epoch. Earlier records stay in the old epoch's frames, so the record that
    /// explains the new epoch is its first.
    pub(super) fn begin_epoch(&mut self, entry: &mut Entry) -> u32 {
        self.close_frames(entry);
        self.meta.epoch = self.meta.epoch.saturating_add(1);
        self.meta.epoch
    }

    /// Records a change of leader. Called for a blank entry, which is a new leader's first.
    pub(crate) fn record_leader(&mut self, entry: &mut Entry) {
        let lead = Some(LeaderTerm { term: entry.meta.term, node: entry.meta.node });
        if self.cluster.row.lead >= lead {
            return;
        }
        self.cluster.row.get_mut(entry).lead = lead;
        if self.head.is_some() {
            let record = Record::Node(NodeRecord {
                event: "lead",
                term: Some(entry.meta.term),
                ..NodeRecord::default()
            });
            self.write(entry, None, &record);
        }
    }

    pub(crate) fn recover(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        actor: &str,
        reason: &str,
    ) -> CommandResult {
        let checked = too_large("actor", actor.len(), limits::NAME_BYTES)
            .and_then(|()| too_large("reason", reason.len(), limits::NAME_BYTES))
            .and_then(|()| line(reason));
        if let Err(rejection) = checked {
            return CommandResult::Rejected(rejection);
        }
        let epoch = self.begin_epoch(entry);
        let first = self.next_index(entry);
        let record = Record::Node(NodeRecord {
            event: "recovered",
            boot: Some(by.boot),
            epoch: Some(epoch),
            ..NodeRecord::default()
        });
        self.write(entry, None, &record);
        let event = AdminEvent { actor, action: AdminAction::Recover, target: "log", name: reason };
        self.plain_record(entry, event);
        self.recorded_since(entry, first)
    }

    /// The same key again changes nothing.
    pub(crate) fn key_change(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        log_key: String,
    ) -> CommandResult {
        if let Err(rejection) = check_key(actor, &log_key) {
            return CommandResult::Rejected(rejection);
        }
        let former = self.cluster.row.log_key.clone().unwrap_or_default();
        if former == log_key {
            let first = self.next_index(entry);
            return CommandResult::Recorded { first, count: 0 };
        }
        let epoch = self.begin_epoch(entry);
        let record = Record::Key(KeyRecord {
            epoch,
            actor,
            former: &former,
            log_key: &log_key,
            signatures: None,
        });
        let first = self.write(entry, None, &record);
        self.cluster.row.get_mut(entry).log_key = Some(log_key);
        CommandResult::Recorded { first, count: 1 }
    }
}

fn check_key(actor: &str, log_key: &str) -> Result<(), Rejection> {
    too_large("actor", actor.len(), limits::NAME_BYTES)?;
    too_large("log_key", log_key.len(), limits::GENESIS_TEXT_BYTES)?;
    line(log_key)
}
