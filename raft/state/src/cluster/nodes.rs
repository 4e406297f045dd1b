//! Node starts and stops, and the cluster version that all nodes support.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::Record;
use tollbook_audit::actions::AdminAction;
use tollbook_audit::record::NodeRecord;

use super::genesis::too_large;
use crate::audit::admin_records::AdminChange;
use crate::audit::entry::{BatchProposer, Entry};
use crate::command::{APPROVAL_TERMS, DIGESTS, PAYLOADS, RELEASE_1_2, RELEASE_2_0, USER_IDS};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::rows::NodeBoot;
use crate::topics::Topic;
use crate::users::names::USER_KEYS;
use crate::{State, limits};

impl BatchProposer {
    /// Builds the start record of the proposing node.
    pub(crate) fn start(self, software: String, start: u64, speaks: u16) -> NodeBoot {
        NodeBoot { node: self.node, start, boot: self.boot, software, speaks, refused: Vec::new() }
    }
}

impl State {
    pub(crate) fn node_start(&mut self, entry: &mut Entry, mut new: NodeBoot) -> CommandResult {
        if let Err(rejection) = self.check_start(&new) {
            return CommandResult::Rejected(rejection);
        }
        let first = self.next_index(entry);
        if let Some(known) = self.cluster.starts.get(&new.node) {
            if (new.start, new.boot) == (known.start, known.boot) {
                return CommandResult::Recorded { first, count: 0 };
            }
            if new.start <= known.start {
                return self.start_refused(entry, &new);
            }
            new.refused.clone_from(&known.refused);
        } else if !self.room_for_start(entry) {
            return self.full(Bound::Nodes);
        }
        let by = BatchProposer { node: new.node, boot: new.boot };
        self.start_record(entry, "start", &new);
        self.cluster.starts.insert(entry, new.node, new);
        self.close_earlier_boots(entry, by);
        self.recorded_since(entry, first)
    }

    pub(crate) fn node_stop(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        software: &str,
    ) -> CommandResult {
        let first = self.next_index(entry);
        self.close_boot(entry, by);
        let record = Record::Node(NodeRecord {
            event: "stop",
            boot: Some(by.boot),
            software: Some(software),
            ..NodeRecord::default()
        });
        self.write(entry, None, &record);
        self.recorded_since(entry, first)
    }

    fn check_start(&self, new: &NodeBoot) -> Result<(), Rejection> {
        too_large("software", new.software.len(), limits::NAME_BYTES)?;
        if new.start == 0 {
            return Err(Rejection::Start);
        }
        let cluster = self.version();
        if new.speaks < cluster {
            return Err(Rejection::Speaks { cluster });
        }
        Ok(())
    }

    /// Rejects a start, and records that once per boot, so that a retrying node cannot fill the
    /// audit log.
    fn start_refused(&mut self, entry: &mut Entry, new: &NodeBoot) -> CommandResult {
        let mut known = self.cluster.starts.get(&new.node).expect("it is known, above").clone();
        let start = known.start;
        let boot = known.boot;
        if !known.refused.contains(&new.boot) {
            if known.refused.len() >= limits::BOOTS_PER_NODE {
                known.refused.remove(0);
            }
            known.refused.push(new.boot);
            self.cluster.starts.insert(entry, new.node, known);
            self.start_record(entry, "refused", new);
        }
        CommandResult::StartRefused { start, boot }
    }

    fn start_record(&self, entry: &mut Entry, event: &str, new: &NodeBoot) {
        let record = Record::Node(NodeRecord {
            event,
            boot: Some(new.boot),
            software: Some(&new.software),
            start: Some(new.start),
            ..NodeRecord::default()
        });
        self.write(entry, None, &record);
    }

    /// Makes room for a start record by evicting the non-member with the lowest ID, which is the
    /// oldest.
    fn room_for_start(&mut self, entry: &mut Entry) -> bool {
        if !self.is_full(Bound::Nodes) {
            return true;
        }
        let members = &self.cluster.row.members.nodes;
        let is_member = |node: &u32| members.iter().any(|member| member.node == *node);
        let Some(node) = self.cluster.starts.keys().copied().find(|node| !is_member(node)) else {
            return false;
        };
        self.cluster.starts.remove(entry, &node);
        true
    }

    pub(crate) fn raise_version(
        &mut self,
        entry: &mut Entry,
        by: BatchProposer,
        version: u16,
    ) -> CommandResult {
        let current = self.version();
        if version <= current {
            return CommandResult::Put { revision: u64::from(current), changed: false };
        }
        let members = &self.cluster.row.members.nodes;
        if members.is_empty() {
            return CommandResult::NotFound;
        }
        for member in members {
            let node = member.node;
            let speaks = self.cluster.starts.get(&node).map_or(0, |start| start.speaks);
            if speaks < version {
                return CommandResult::NotSpoken { node, speaks };
            }
        }
        if version >= DIGESTS && self.written.is_none() {
            // Seed the running digest with the whole state, to detect nodes that have already
            // diverged.
            self.written = Some(self.digest());
        }
        self.cluster.row.get_mut(entry).version = version;
        entry.changed.insert(Topic::All);
        if current < USER_KEYS && version >= USER_KEYS {
            self.migrate_user_accounts(entry);
        }
        if current < APPROVAL_TERMS && version >= APPROVAL_TERMS {
            self.migrate_requests(entry);
        }
        let reaches = |step| current < step && version >= step;
        if reaches(USER_IDS) {
            self.migrate_user_ids(entry);
        }
        if reaches(RELEASE_1_2) {
            self.migrate_managed(entry);
            self.migrate_pending_changes(entry);
        }
        let revision = u64::from(version);
        let change = AdminChange {
            actor: &format!("node {}", by.node),
            action: AdminAction::Version,
            target: "log",
            name: "",
            revision,
            before: None,
            after: None,
        };
        let side = |version: u16| crate::audit::describe::single("version", format!("{version}"));
        self.described_change(entry, &(side(current), side(version)), &change);
        if reaches(RELEASE_2_0) {
            self.leave_former_defaults(entry);
        }
        if reaches(PAYLOADS) || reaches(USER_IDS) {
            self.baseline_after_upgrade(entry);
        }
        CommandResult::Put { revision, changed: true }
    }
}
