//! Opens a data directory's Raft log and state without a running node, for recovery commands.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tollbook_base::clock::Timestamper;
use tollbook_control::cluster::membership;
use tollbook_control::config::Config;
use tollbook_control::dir::{Dir, Lock};
use tollbook_control::version;
use tollbook_raft::{Cluster, Committing};
use tollbook_state::command::{
    Command, LockCommand, LockId, LockSource, LockTarget, LockTerms, MAX_CLUSTER_VERSION,
};
use tollbook_state::{CommandResult, State};
use tollbook_storage::Rocks;

use crate::node::{NodeError, StartOptions, options, paths};

/// Locks a data directory and opens its storage.
pub fn storage(dir: &Dir) -> Result<(Rocks, Lock), NodeError> {
    let lock = dir.lock()?;
    dir.check_undiverged()?;
    dir.check_not_rolled_back()?;
    Ok((Rocks::open(&paths(dir))?, lock))
}

/// A single-voter cluster without listeners, peers or clients, for offline commands.
#[derive(Debug)]
pub struct OfflineCluster {
    cluster: Cluster,
    /// The directory's start counter.
    pub(crate) started: u64,
    _lock: Lock,
}

impl OfflineCluster {
    /// Starts the node, and returns once it is the leader. Empty storage creates a single-node
    /// cluster. If the disk fails, `tell` is called with the reason before the process aborts.
    pub async fn start(
        dir: &Dir,
        config: &Config,
        store: (Rocks, Lock),
        tell: fn(&str),
    ) -> Result<Self, NodeError> {
        let (engine, lock) = store;
        let start = StartOptions::default();
        let stamps = Arc::new(Timestamper::new(start.clock));
        let mut options = options(dir, config, &start, &stamps)?;
        options.begins = true;
        options.start = dir.next_start()?;
        // Used only if the configured port is 0. The node then publishes its real address when it
        // serves.
        let unbound = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        options.peer = membership::peer(dir, config, unbound)?;
        options.on_failure = Arc::new(move |failure| {
            tell(&format!("{failure}; check the disk, then try again"));
            std::process::abort()
        });
        let started = options.start;
        let cluster = Cluster::start(options, engine).await?;
        Ok(Self { cluster, started, _lock: lock })
    }

    /// Commits these in order, many at a time; the results are in the same order.
    pub async fn commit(&self, commands: &[Command]) -> Result<Vec<CommandResult>, NodeError> {
        /// Stays within the limit of pending commands.
        const AT_ONCE: usize = 1024;
        let mut results = Vec::with_capacity(commands.len());
        for some in commands.chunks(AT_ONCE) {
            let committing: Vec<Committing> =
                some.iter().map(|one| self.cluster.commit(one)).collect();
            for result in committing {
                let failed = |error: tollbook_raft::CommitError| NodeError::Begin {
                    reason: error.to_string(),
                };
                results.push(result.await.map_err(failed)?);
            }
        }
        Ok(results)
    }

    /// A copy of the state.
    pub fn state(&self) -> State {
        self.cluster.read(State::clone)
    }

    /// Raises the cluster version, which the lost nodes may have kept low.
    pub async fn raise_version(&self) -> Result<(), NodeError> {
        let version = MAX_CLUSTER_VERSION;
        if self.cluster.read(State::version) < version {
            let software = version::software();
            let start = Command::NodeStart { software, start: self.started, speaks: version };
            self.commit(&[start, Command::Version { version }]).await?;
        }
        Ok(())
    }

    /// Locks all calls until an administrator removes the lock.
    pub async fn lock_all(&self, actor: &str, reason: &str) -> Result<(), NodeError> {
        let free_id =
            |state: &State| (0..=u32::MAX).map(LockId).find(|id| state.locks.get(*id).is_none());
        let terms = LockTerms {
            id: self.cluster.read(free_id).unwrap_or(LockId(0)),
            target: LockTarget::default(),
            reason: reason.to_owned(),
            source: LockSource::Recovery,
            author: actor.to_owned(),
            until: None,
        };
        let lock = LockCommand::Add { actor: actor.to_owned(), terms };
        match self.commit(&[lock.into()]).await?.as_slice() {
            [CommandResult::Put { .. }] => Ok(()),
            other => {
                Err(NodeError::Begin { reason: format!("the lock was not placed: {other:?}") })
            }
        }
    }

    /// Flushes everything and releases the directory.
    pub async fn close(self) {
        self.cluster.shutdown().await;
    }
}
