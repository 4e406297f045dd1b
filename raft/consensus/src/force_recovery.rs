//! Forced recovery from a single node after a cluster has permanently lost its quorum.
//!
//! A member cannot decide this itself, because lost nodes look the same as unreachable ones. So an
//! operator requests it, and an entry that no leader proposed is appended to the node's Raft log,
//! making this node the only member. Raft uses a log's newest membership immediately, so the node
//! elects itself and commits everything in its log.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_state::State;
use tollbook_storage::{Engine, MetaKey};

use crate::codec::{self, AppliedMark};
use crate::error::StartError;
use crate::fatal::FatalFailure;
use crate::limits::READ_BYTES_LIMIT;
use crate::state_machine::load;
use crate::types::{EntryPayload, LeaderId, LogEntry, LogId, NodeId, Peer, RaftMembership, Vote};

/// The stored data of a node whose cluster is lost. Inspecting it changes nothing.
#[derive(Debug)]
pub struct Survivor {
    /// The members that recovery will remove, with their names.
    pub others: BTreeMap<NodeId, String>,
    /// The durable state. The Raft log may have later entries.
    pub state: State,
    node: NodeId,
    me: Peer,
    log: SurvivorLogEnd,
}

/// The latest log ID, membership and term on disk.
#[derive(Debug, Default)]
struct SurvivorLogEnd {
    last: Option<LogId>,
    membership: Option<RaftMembership>,
    term: u64,
}

impl Survivor {
    /// Inspects a node's storage. Fails if it has no Raft log, or belongs to another node.
    pub fn of<E: Engine>(engine: &E, node: u32) -> Result<Self, StartError> {
        let mark = engine.applied().map_err(FatalFailure::from)?;
        let mark = mark.map(|applied| codec::decode_mark(&applied.mark));
        let mark = mark.transpose().map_err(FatalFailure::from)?;
        let state = load(mark.as_ref(), engine)?;
        let log = SurvivorLogEnd::read(engine, mark)?;
        let node = NodeId::from(node);
        let members = log.membership.iter().flat_map(RaftMembership::nodes);
        let mut others = BTreeMap::new();
        let mut me = None;
        for (id, peer) in members {
            if *id == node {
                me = Some(peer.clone());
            } else {
                others.insert(*id, peer.name.clone());
            }
        }
        let not_member = || StartError::NotMember { node: u32::try_from(node).unwrap_or_default() };
        Ok(Self { others, state, node, me: me.ok_or_else(not_member)?, log })
    }

    /// Makes the node the only member. Durable on return; safe to repeat.
    pub fn go_on<E: Engine>(self, engine: &E) -> Result<(), StartError> {
        let Self { node, me, log, .. } = self;
        let leader_id = LeaderId { term: log.term.saturating_add(1), node_id: node };
        let nodes = BTreeMap::from([(node, me)]);
        let membership = RaftMembership::new(vec![BTreeSet::from([node])], nodes);
        let membership =
            membership.map_err(|error| StartError::Consensus { source: Box::new(error) })?;
        let index = log.last.map_or(0, |last| last.index.saturating_add(1));
        let entry = LogEntry {
            log_id: LogId { leader_id, index },
            payload: EntryPayload::Membership(membership),
        };
        let vote = Vote { leader_id, committed: false };
        // A crash before the sync leaves the Raft log unchanged, possibly with a higher term.
        engine
            .put_meta(MetaKey::Vote, &codec::encode_vote(&vote))
            .and_then(|()| engine.append_log(index, &[codec::encode_entry_parts(&entry)]))
            .and_then(|()| engine.sync())
            .map_err(FatalFailure::from)?;
        Ok(())
    }
}

impl SurvivorLogEnd {
    /// Starts from the applied state's mark, then scans the whole Raft log once.
    fn read<E: Engine>(engine: &E, mark: Option<AppliedMark>) -> Result<Self, StartError> {
        let mut end = Self::default();
        if let Some(AppliedMark { applied, membership }) = mark {
            end.last = Some(applied);
            end.membership = Some(membership.membership().clone());
        }
        let vote = engine.meta(MetaKey::Vote).map_err(FatalFailure::from)?;
        if let Some(vote) = vote {
            end.term = codec::decode_vote(&vote).map_err(FatalFailure::from)?.leader_id.term;
        }
        let purged = engine.meta(MetaKey::Purged).map_err(FatalFailure::from)?;
        if let Some(purged) = purged {
            let purged = codec::decode_log_id(&purged).map_err(FatalFailure::from)?;
            end.last = end.last.max(purged);
        }
        let Some((first, last)) = engine.log_range() else {
            return Ok(end);
        };
        let mut next = first;
        while next <= last {
            let rows = engine.read_log(next..last.saturating_add(1), READ_BYTES_LIMIT);
            for (index, row) in rows.map_err(FatalFailure::from)? {
                let LogEntry { log_id, payload } =
                    codec::decode_entry(index, &row).map_err(FatalFailure::from)?;
                end.last = end.last.max(Some(log_id));
                if let EntryPayload::Membership(membership) = payload {
                    end.membership = Some(membership);
                }
                next = index.saturating_add(1);
            }
        }
        end.term = end.term.max(end.last.map_or(0, |last| last.leader_id.term));
        Ok(end)
    }
}
