//! Node readiness: whether this node accepts calls, and if not, why.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use tollbook_raft::{Members, Replica};
use tollbook_state::MemberRole;
use tollbook_state::Server;
use tollbook_state::command::ServerId;
use tollbook_upstream::clock::Stamps;

use crate::answer::refusal::Refusal;

/// How long a quorum's last word counts.
const QUORUM_HEARD: Duration = Duration::from_secs(5);
/// Entries that a node may lack of what the leader has applied, and still get calls.
const LAG: u64 = 1_000;

/// What a node is to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PartInCluster {
    /// Gets entries and has no vote, or is not heard of yet.
    Learner,
    /// Was a member and is none.
    Removed,
    /// Has a vote.
    Voter,
}

/// See the module.
#[derive(Debug)]
pub struct Health {
    node: u32,
    replica: Replica,
    members: Members,
    stamps: Arc<Stamps>,
    /// The node stops: it takes nothing new.
    pub stopping: CancellationToken,
    /// The stop waits no longer for the calls that are still on their way.
    pub(crate) cut: CancellationToken,
    /// Less than the disk's reserve is free.
    disk_low: AtomicBool,
    /// The node stopped itself.
    failed: AtomicBool,
    /// It takes no new calls, but serves on.
    drained: AtomicBool,
    /// A policy in force does not compile here.
    policy_broken: AtomicBool,
    /// There are credentials that this node cannot open.
    sealed: AtomicBool,
    /// How far the leader has applied, as it last said; 0 where this node leads, or nobody says so.
    leader_applied: AtomicU64,
    /// Why servers gave this node no list of their tools, each with the server's revision.
    list_failures: Mutex<BTreeMap<ServerId, (u64, String)>>,
}

impl Health {
    /// Of node `node`, which is well.
    pub fn new(node: u32, replica: Replica, members: Members, stamps: Arc<Stamps>) -> Self {
        Self {
            node,
            replica,
            members,
            stamps,
            stopping: CancellationToken::new(),
            cut: CancellationToken::new(),
            list_failures: Mutex::default(),
            disk_low: AtomicBool::new(false),
            failed: AtomicBool::new(false),
            drained: AtomicBool::new(false),
            policy_broken: AtomicBool::new(false),
            sealed: AtomicBool::new(false),
            leader_applied: AtomicU64::new(0),
        }
    }

    /// Why the server, as it is defined now, last gave this node no list of its tools.
    pub fn list_failure(&self, server: &Server) -> Option<String> {
        let failures = self.list_failures.lock();
        let (revision, why) = failures.get(&server.id)?;
        (*revision == server.revision).then(|| format!("server `{}` {why}", server.name))
    }

    /// Remembers a failure with the server's revision; none: a list has come.
    pub(crate) fn set_list_failure(&self, server: ServerId, failure: Option<(u64, String)>) {
        let Some(failure) = failure else {
            self.list_failures.lock().remove(&server);
            return;
        };
        self.replica.read(|state| {
            let mut failures = self.list_failures.lock();
            failures.insert(server, failure);
            failures.retain(|server, _| state.server(server).is_some());
        });
    }

    /// Waits so long. True: the node stops, and so does whoever looks after it.
    pub async fn stops_within(&self, pause: Duration) -> bool {
        let pause = tokio::time::sleep(pause);
        self.stopping.run_until_cancelled(pause).await.is_none()
    }

    /// Refuses where this node has no vote: it may lack what was decided.
    pub(crate) fn check_vote(&self) -> Result<(), Refusal> {
        if self.part() == PartInCluster::Voter {
            Ok(())
        } else {
            Err(Refusal::NoQuorum)
        }
    }

    /// Notes whether a policy in force does not compile here.
    pub(crate) fn set_policy_broken(&self, broken: bool) {
        self.policy_broken.store(broken, Ordering::Relaxed);
    }

    /// Refuses what is new while the node stops, or once it is drained.
    pub(crate) fn check_open(&self) -> Result<(), Refusal> {
        if self.stopping.is_cancelled() || self.drained.load(Ordering::Relaxed) {
            Err(Refusal::Draining)
        } else {
            Ok(())
        }
    }

    /// Refuses what would be recorded while the node stops, while the disk is nearly full, or while
    /// the machine's clock stands far from where the log's stamps went on.
    pub(crate) fn check_writable(&self) -> Result<(), Refusal> {
        self.check_open()?;
        if self.disk_low.load(Ordering::Relaxed) {
            return Err(Refusal::DiskFull);
        }
        if self.stamps.has_jumped() {
            Err(Refusal::ClockJumped)
        } else {
            Ok(())
        }
    }

    /// Whether this node has heard from a quorum lately.
    pub fn has_quorum(&self) -> bool {
        self.check_quorum().is_ok()
    }

    /// Refuses what passes unrecorded where this node has not heard from a quorum lately.
    pub(crate) fn check_quorum(&self) -> Result<(), Refusal> {
        let status = self.members.status();
        let mut voters = status.members.iter().filter(|(_, member)| member.voter);
        // Nobody else's word counts, so nobody's is waited for.
        let alone = voters.all(|(node, _)| *node == status.node) && status.leads;
        if alone || status.quorum.is_some_and(|ago| ago < QUORUM_HEARD) {
            Ok(())
        } else {
            Err(Refusal::NoQuorum)
        }
    }

    /// What this node is to its cluster, as far as it has applied.
    fn part(&self) -> PartInCluster {
        let me = self.node;
        self.replica.read(|state| {
            let member = state.members().nodes.iter().find(|m| m.node == me);
            match member.map(|member| member.role) {
                Some(MemberRole::Voter) => PartInCluster::Voter,
                None if state.is_removed(me) => PartInCluster::Removed,
                Some(MemberRole::Learner) | None => PartInCluster::Learner,
            }
        })
    }

    /// Takes no new calls until the node is started again.
    pub fn drain(&self) {
        self.drained.store(true, Ordering::Relaxed);
    }

    /// Notes how far the leader has applied; 0: this node leads, or nobody says so.
    pub fn set_leader_applied(&self, index: u64) {
        self.leader_applied.store(index, Ordering::Relaxed);
    }

    /// Notes whether there are credentials that this node cannot open.
    pub fn set_sealed(&self, sealed: bool) {
        self.sealed.store(sealed, Ordering::Relaxed);
    }

    /// Notes whether the disk is nearly full.
    pub fn set_disk_low(&self, low: bool) {
        if self.disk_low.swap(low, Ordering::Relaxed) != low {
            if low {
                tracing::warn!("the disk is nearly full; calls are rejected until space is freed");
            } else {
                tracing::info!("the disk has free space again; accepting calls");
            }
        }
    }

    /// Stops serving after an error that must not be gone on with.
    pub fn fail(&self, error: &dyn std::error::Error) {
        tracing::error!(%error, "the node stops serving");
        self.failed.store(true, Ordering::Relaxed);
        self.stopping.cancel();
    }

    /// Whether the disk's free space is below its reserve.
    pub fn is_disk_low(&self) -> bool {
        self.disk_low.load(Ordering::Relaxed)
    }

    /// Why this node should get no calls; empty where it should.
    pub fn unready(&self) -> Vec<&'static str> {
        let mut reasons = Vec::new();
        if self.failed.load(Ordering::Relaxed) {
            reasons.push("failed");
        }
        if self.check_open().is_err() {
            reasons.push("draining");
        }
        if self.disk_low.load(Ordering::Relaxed) {
            reasons.push("disk_full");
        }
        if self.stamps.has_jumped() {
            reasons.push("clock");
        }
        if self.policy_broken.load(Ordering::Relaxed) {
            reasons.push("policy");
        }
        if self.sealed.load(Ordering::Relaxed) {
            reasons.push("sealed");
        }
        if self.check_quorum().is_err() {
            reasons.push("no_quorum");
        }
        match self.part() {
            PartInCluster::Learner => reasons.push("learner"),
            PartInCluster::Removed => reasons.push("removed"),
            PartInCluster::Voter => {}
        }
        let applied = self.replica.applied().borrow().index;
        if applied.saturating_add(LAG) < self.leader_applied.load(Ordering::Relaxed) {
            reasons.push("catching_up");
        }
        reasons
    }

    /// Whether the node stopped itself after an error.
    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Relaxed)
    }
}
