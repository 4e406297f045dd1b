//! Cluster membership changes, as carried out by the leader.
//!
//! A change of the voters has two entries. The first makes the configuration joint, so that it
//! needs a majority of both the former and the new voters. Any leader that finds it writes the
//! second, so a change that has begun ends even if its request does not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::instant::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition, RaftMetrics};

use tollbook_state::planted::{self, Bug};
use tollbook_storage::Engine;

use crate::peers::Peers;
use crate::state_machine::ConsensusCore;
use crate::types::{EntryPayload, NodeId, Peer, RaftMembership, StoredMembership, TypeConfig};
use crate::wire::{ChangeError, MemberChange};

/// Commits a membership change and waits until it is applied locally. Fails unless this node is the
/// leader.
pub(crate) async fn apply<E: Engine>(
    raft: &ConsensusCore<E>,
    peers: &Peers,
    change: MemberChange,
) -> Result<(), ChangeError> {
    if !raft.is_leader() {
        let leader = raft.metrics().borrow_watched().current_leader;
        return Err(ChangeError::NotLeader { leader });
    }
    // Only the result of an earlier attempt shows what is left to do.
    let is_transfer = matches!(change, MemberChange::Transfer { .. });
    if !is_transfer && !is_settled(&raft.metrics().borrow_watched()) {
        return Err(ChangeError::Busy);
    }
    match change {
        MemberChange::Remove { node } if peers.is_removed(node) => return Ok(()),
        MemberChange::AddLearner { node, .. } if peers.is_removed(node) => {
            let reason = format!("node {node} was removed; ids are not given twice");
            return Err(ChangeError::Impossible { reason });
        }
        MemberChange::AddLearner { .. }
        | MemberChange::Promote { .. }
        | MemberChange::Remove { .. }
        | MemberChange::Transfer { .. } => check(raft, &change)?,
    }
    let members = match change {
        MemberChange::AddLearner { node, peer } => {
            let known = is_member(raft, node);
            if known {
                ChangeMembers::SetNodes(BTreeMap::from([(node, peer)]))
            } else {
                ChangeMembers::AddNodes(BTreeMap::from([(node, peer)]))
            }
        }
        MemberChange::Promote { node } => {
            return change_voters(raft, |voters| voters.insert(node)).await;
        }
        MemberChange::Remove { node } if raft.voter_ids().any(|voter| voter == node) => {
            return change_voters(raft, |voters| voters.remove(&node)).await;
        }
        MemberChange::Remove { node } => ChangeMembers::RemoveNodes(BTreeSet::from([node])),
        // openraft would reject proposals until the transfer times out, and then hold an election.
        MemberChange::Transfer { node } if raft.metrics().borrow_watched().id == node => {
            return Ok(());
        }
        MemberChange::Transfer { node } => {
            let asked = raft.trigger().transfer_leader(node).await;
            return asked.map_err(|_| ChangeError::NoLeader);
        }
    };
    commit(raft.change_membership(members, true)).await
}

/// While this node leads, finishes the changes that were interrupted between their two entries.
/// Runs until it is dropped.
pub(crate) async fn finish_interrupted<E: Engine>(raft: ConsensusCore<E>) {
    loop {
        tokio::time::sleep(JOINT_CHECK_EVERY).await;
        if raft.is_leader()
            && !planted::is(Bug::StayJoint)
            && let Err(error) = leave_joint(&raft).await
        {
            tracing::debug!(%error, "a membership change is not finished yet");
        }
    }
}

/// Whether the newest membership is applied, and not joint.
fn is_settled(metrics: &RaftMetrics<TypeConfig>) -> bool {
    let stored = &metrics.membership_config;
    stored.membership().get_joint_config().len() <= 1 && metrics.last_applied >= *stored.log_id()
}

/// If the configuration is joint, commits its new voters. A former voter is then no member.
async fn leave_joint<E: Engine>(raft: &ConsensusCore<E>) -> Result<(), ChangeError> {
    let stored = Arc::clone(&raft.metrics().borrow_watched().membership_config);
    let [former, .., new] = stored.membership().get_joint_config().as_slice() else {
        return Ok(());
    };
    let stays = |id: &NodeId| new.contains(id) || !former.contains(id);
    let nodes = stored.membership().nodes().filter(|(id, _)| stays(id));
    let nodes = nodes.map(|(id, peer)| (*id, peer.clone())).collect();
    append(raft, &stored, vec![new.clone()], nodes).await
}

/// openraft would change one voter in a single step, so that one node of two could remove the
/// other. `edit` returns whether it has changed the voters.
async fn change_voters<E: Engine>(
    raft: &ConsensusCore<E>,
    edit: impl FnOnce(&mut BTreeSet<NodeId>) -> bool,
) -> Result<(), ChangeError> {
    let stored = Arc::clone(&raft.metrics().borrow_watched().membership_config);
    let present = stored.membership().get_joint_config().last().cloned().unwrap_or_default();
    let mut new = present.clone();
    if !edit(&mut new) {
        return Ok(());
    }
    let nodes = stored.membership().nodes().map(|(id, peer)| (*id, peer.clone()));
    append(raft, &stored, vec![present, new], nodes.collect()).await?;
    // openraft publishes its metrics after its responses.
    let wait = raft.wait(Some(CHANGE_COMMITTED_WITHIN));
    let shown = wait.metrics(|it| it.membership_config != stored, "the joint configuration");
    shown.await.map_err(|_| ChangeError::Unknown)?;
    // `finish_interrupted` may be first, so only the result counts.
    drop(leave_joint(raft).await);
    let settled = wait.metrics(is_settled, "the new voters").await;
    settled.map(drop).map_err(|_| ChangeError::Unknown)
}

/// Commits a membership, unless another than `present` has come first.
async fn append<E: Engine>(
    raft: &ConsensusCore<E>,
    present: &StoredMembership,
    voters: Vec<BTreeSet<NodeId>>,
    nodes: BTreeMap<NodeId, Peer>,
) -> Result<(), ChangeError> {
    let membership = RaftMembership::new(voters, nodes)
        .map_err(|error| ChangeError::Impossible { reason: error.to_string() })?;
    let last_membership_log_id = *present.log_id();
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
    commit(raft.append_membership(membership, EntryPayload::Blank, [unchanged])).await
}

async fn commit<T>(
    entry: impl Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
) -> Result<(), ChangeError> {
    match tokio::time::timeout(CHANGE_COMMITTED_WITHIN, entry).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(RaftError::APIError(error))) => Err(refused(&error)),
        Ok(Err(RaftError::Fatal(_))) | Err(_) => Err(ChangeError::Unknown),
    }
}

fn refused(error: &ClientWriteError<TypeConfig>) -> ChangeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            ChangeError::NotLeader { leader: forward.leader_id }
        }
        // A new leader accepts changes once its first entry is committed.
        ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        ) => ChangeError::Busy,
        ClientWriteError::ChangeMembershipError(error) => {
            ChangeError::Impossible { reason: error.to_string() }
        }
        // Another change came first.
        ClientWriteError::PreconditionFailed(_) => ChangeError::Busy,
        ClientWriteError::LogEntryDiscarded(_) => ChangeError::Unknown,
    }
}

/// Rejects a harmful change before anything is proposed.
fn check<E: Engine>(raft: &ConsensusCore<E>, change: &MemberChange) -> Result<(), ChangeError> {
    let impossible = |reason: String| Err(ChangeError::Impossible { reason });
    let voters: BTreeSet<NodeId> = raft.voter_ids().collect();
    match *change {
        MemberChange::AddLearner { .. } => Ok(()),
        MemberChange::Promote { node } if !is_member(raft, node) => {
            impossible(format!("node {node} is no member"))
        }
        MemberChange::Promote { node } if !is_caught_up(raft, node) => impossible(format!(
            "node {node} has not caught up; as a voter it would stop the cluster"
        )),
        MemberChange::Promote { .. } => Ok(()),
        MemberChange::Remove { node } if !is_member(raft, node) => {
            impossible(format!("node {node} is no member"))
        }
        MemberChange::Remove { node } if voters == BTreeSet::from([node]) => {
            impossible(format!("node {node} is the only voter"))
        }
        MemberChange::Remove { node } if !has_quorum_without(raft, &voters, node) => {
            impossible(format!("without node {node} the voters that answer are no majority"))
        }
        MemberChange::Remove { .. } => Ok(()),
        MemberChange::Transfer { node } if !voters.contains(&node) => {
            impossible(format!("node {node} is no voter"))
        }
        MemberChange::Transfer { .. } => Ok(()),
    }
}

fn is_member<E: Engine>(raft: &ConsensusCore<E>, node: NodeId) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    membership.get_node(&node).is_some()
}

/// Timeout for each entry of a change. A leader that has lost its quorum would wait forever.
const CHANGE_COMMITTED_WITHIN: Duration = Duration::from_secs(4);
/// How often a leader looks for a joint configuration.
const JOINT_CHECK_EVERY: Duration = Duration::from_millis(500);
/// How many entries a learner may lag behind and still be promoted.
const LEARNER_LAG_ENTRIES: u64 = 1000;

fn is_caught_up<E: Engine>(raft: &ConsensusCore<E>, node: NodeId) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let matched = metrics
        .replication
        .as_ref()
        .and_then(|replication| replication.get(&node).copied().flatten());
    let last = metrics.last_log_index.unwrap_or(0);
    matched.is_some_and(|matched| matched.index.saturating_add(LEARNER_LAG_ENTRIES) >= last)
}

/// Whether enough voters respond to remove `node`. The change needs a majority of all voters, and
/// later entries need a majority of the remaining ones.
fn has_quorum_without<E: Engine>(
    raft: &ConsensusCore<E>,
    voters: &BTreeSet<NodeId>,
    node: NodeId,
) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let answers = |voter: &NodeId| {
        *voter == metrics.id
            || metrics.heartbeat.as_ref().is_some_and(|beats| {
                let beat = beats.get(voter).copied().flatten();
                beat.is_some_and(|beat| beat.elapsed() < VOTER_HEARD_WITHIN)
            })
    };
    let answering: BTreeSet<NodeId> = voters.iter().copied().filter(answers).collect();
    let rest = voters.iter().filter(|voter| **voter != node).count();
    let of_rest = answering.iter().filter(|voter| **voter != node).count();
    answering.len() > voters.len() / 2 && of_rest > rest / 2
}

/// A voter counts as responding if it was heard from within this time, which is several heartbeats.
const VOTER_HEARD_WITHIN: Duration = Duration::from_secs(2);
