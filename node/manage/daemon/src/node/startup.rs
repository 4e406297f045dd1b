//! The Raft entries that a node commits before it serves: the audit log's first entry if there is
//! none, and the record of its start.

use std::time::Duration;

use tollbook_control::cluster::membership;
use tollbook_control::identity::Identity;
use tollbook_control::version;
use tollbook_raft::{Cluster, CommitError};
use tollbook_state::command::{Command, Genesis, MAX_CLUSTER_VERSION, Micros};
use tollbook_state::{CommandResult, Rejection};

use super::{NodeError, StartOptions};

/// How often startup logs what it is waiting for.
const SAID_EVERY: Duration = Duration::from_secs(5);

/// Commits a node's first entries at startup.
pub(super) struct StartupSequence<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) identity: &'a Identity,
    pub(super) start: &'a StartOptions,
    /// The directory's start counter.
    pub(super) started: u64,
}

impl StartupSequence<'_> {
    /// Creates the audit log if there is none, and records this start, which closes the calls that
    /// earlier runs of this node left open. A member of a larger cluster waits here for its peers.
    pub(super) async fn run(&self) -> Result<(), NodeError> {
        // A single node has applied its whole Raft log by now. A node with peers may not have.
        let is_alone =
            membership::begins(&self.identity.config) && self.cluster.status().members.len() <= 1;
        if !is_alone {
            self.await_log().await?;
        }
        let (known, now) = self.cluster.read(|state| {
            let origin = state.cluster.genesis().map(|genesis| genesis.origin.clone());
            (origin, state.now())
        });
        let configured = self.identity.config.cluster.origin.clone();
        if let Some(log) = known {
            if log != configured {
                let dir = self.identity.dir.root().display().to_string();
                return Err(NodeError::Origin { dir, log, configured });
            }
            if is_alone {
                self.check_log_key()?;
            }
            self.check_clock(now, self.start.accept_clock)?;
        } else {
            let node_key = self.identity.dir.node_key()?.verifier().to_string();
            let genesis = Genesis {
                origin: configured,
                members: vec![(self.identity.config.node.id, node_key)],
                log_key: self.identity.dir.log_key()?.verifier().to_string(),
                software: version::software(),
                prior: None,
            };
            self.first(Command::Genesis(genesis)).await?;
            tracing::info!(log = self.identity.config.cluster.origin, "created the audit log");
        }
        if self.start.accept_clock {
            self.first(Command::ClockAccept { actor: "start".to_owned() }).await?;
        }
        self.first(Command::NodeStart {
            software: version::software(),
            start: self.started,
            speaks: MAX_CLUSTER_VERSION,
        })
        .await?;
        // Only now has a member applied the changes of the key.
        self.check_log_key()
    }

    /// Rejects a key file from another log. After a rotation, the file may be any earlier key, and
    /// the node replaces it.
    fn check_log_key(&self) -> Result<(), NodeError> {
        let first = self.cluster.read(|state| {
            let key = state.cluster.log_key().map(str::to_owned);
            if state.cluster.log_key_changes().is_empty() { key } else { None }
        });
        let ours = self.identity.log_keys.in_file().map(|key| key.to_string());
        match first.zip(ours) {
            Some((log, ours)) if log != ours => Err(NodeError::LogKey { log, ours }),
            Some(_) | None => Ok(()),
        }
    }

    /// Waits until the audit log's first entry has arrived from the other members.
    async fn await_log(&self) -> Result<(), NodeError> {
        let mut applied = self.cluster.applied();
        while self.cluster.read(|state| state.cluster.genesis().is_none()) {
            tokio::select! {
                changed = applied.changed() => if changed.is_err() {
                    return Err(NodeError::Begin {
                        reason: "the node stopped".to_owned(),
                    });
                },
                () = tokio::time::sleep(SAID_EVERY) => {
                    tracing::warn!("waiting for another member to respond");
                }
            }
        }
        Ok(())
    }

    /// Commits one of the first entries, and retries until there is a quorum.
    async fn first(&self, command: Command) -> Result<(), NodeError> {
        loop {
            let reason = match self.cluster.commit(&command).await {
                Ok(CommandResult::Recorded { .. }) => return Ok(()),
                // Retrying is safe: a start whose receipt was lost is not recorded twice.
                Err(error @ (CommitError::NoLeader | CommitError::Unknown)) => {
                    tracing::warn!(%error, "the cluster has no quorum yet; waiting for one");
                    continue;
                }
                Ok(CommandResult::Rejected(Rejection::Speaks { cluster })) => {
                    return Err(NodeError::Old { cluster });
                }
                Ok(other) => other.to_string(),
                Err(error) => error.to_string(),
            };
            return Err(NodeError::Begin { reason });
        }
    }

    /// One entry stamped far in the future would permanently freeze every window and expire every
    /// grant. So an operator must confirm a clock that jumped ahead between two starts.
    fn check_clock(&self, log: Micros, accepted: bool) -> Result<(), NodeError> {
        const DAY_US: u64 = 86_400_000_000;
        let days = self.identity.clock.wall().0.saturating_sub(log.0) / DAY_US;
        if days > 90 && !accepted { Err(NodeError::Clock { days }) } else { Ok(()) }
    }
}
