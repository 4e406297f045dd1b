//! Turns payload capture on in a new cluster. Creates the secret from which the keys that encrypt
//! calls' arguments and results are derived, before a call needs it.

use std::sync::Arc;
use std::time::Duration;

use tollbook_gate::gateway::Gateway;
use tollbook_state::command::{CaptureLevel, CaptureSetting, Command};
use tollbook_state::{GATEWAY_ACTOR, State};

use super::day_key_encryption;
use crate::cluster::membership;
use crate::config::Config;
use crate::vault::{RotateError, Vault};
use crate::version;

const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Sets up payload capture at startup.
#[derive(Debug)]
pub struct CaptureSetup {
    vault: Arc<Vault>,
    gateway: Arc<Gateway>,
    /// This node has just created the cluster.
    is_new: bool,
    /// This node's `replay.retention`.
    replay_retention: Option<Duration>,
}

impl CaptureSetup {
    /// Call it once the node's start is recorded, and before the cluster's version is raised.
    pub fn new(vault: &Arc<Vault>, gateway: &Arc<Gateway>, config: &Config) -> Self {
        Self {
            vault: Arc::clone(vault),
            gateway: Arc::clone(gateway),
            is_new: membership::begins(config) && gateway.replica.read(is_new),
            replay_retention: config.replay.keep,
        }
    }

    /// Sets up a single-node cluster before the node announces itself. A cluster with several
    /// members is left to [`Self::watch`], because startup must not wait for them.
    pub async fn begin(&self) {
        if self.gateway.members.status().members.len() == 1
            && let Err(error) = self.step().await
        {
            tracing::debug!(%error, "payload capture is not set up yet");
        }
    }

    /// Sets up capture and encrypts day keys, until the node stops.
    pub async fn watch(self) {
        let sealing = day_key_encryption::watch(Arc::clone(&self.vault), Arc::clone(&self.gateway));
        tokio::join!(Box::pin(self.wait_for_secret()), sealing);
    }

    async fn wait_for_secret(&self) {
        let health = &self.gateway.health;
        let mut has_warned = false;
        while self.gateway.replica.read(|state| state.credentials.payload_generation()).is_none() {
            if let Some(Err(error)) = health.stopping.run_until_cancelled(self.step()).await
                && !std::mem::replace(&mut has_warned, true)
            {
                let error: &dyn std::error::Error = &error;
                tracing::warn!(error, "cannot create the key for payload capture yet");
            }
            if health.stops_within(CHECK_EVERY).await {
                return;
            }
        }
    }

    async fn step(&self) -> Result<(), RotateError> {
        let Gateway { replica, members, .. } = &*self.gateway;

        if let Some(setting) = replica.read(|state| self.first_setting(state)) {
            let put = Command::CapturePut { actor: GATEWAY_ACTOR.to_owned(), setting };
            replica.commit(&put).await?;
        }
        let is_on = || {
            replica.read(State::capture).level > CaptureLevel::None
                || self.gateway.any_policy_captures()
        };
        if self.replay_retention.is_some() || (members.status().leads && is_on()) {
            self.vault.begin_payloads(members, GATEWAY_ACTOR).await?;
        }
        Ok(())
    }

    /// The initial setting to commit; `None` if the cluster has one, or keeps the default.
    fn first_setting(&self, state: &State) -> Option<CaptureSetting> {
        if state.settings.has_capture_setting() {
            None
        } else if self.is_new {
            Some(CaptureSetting::new_cluster(state.version()))
        } else {
            let retention = self.replay_retention?;
            (!began_here(state)).then(|| for_replay(retention, state.version()))
        }
    }
}

/// The setting of an upgraded cluster that stored arguments for replay. It retains them as long as
/// it did before, and not for the default period.
fn for_replay(retention: Duration, version: u16) -> CaptureSetting {
    CaptureSetting {
        retention_us: retention.as_secs().max(1).saturating_mul(1_000_000),
        ..CaptureSetting::off(version)
    }
}

/// Whether this release created the cluster, and not from a backup.
fn began_here(state: &State) -> bool {
    let genesis = state.cluster.genesis();
    genesis
        .is_some_and(|genesis| genesis.software == version::software() && genesis.prior.is_none())
}

/// Whether the cluster is neither upgraded nor restored. Also true if the first start was
/// interrupted.
fn is_new(state: &State) -> bool {
    began_here(state) && (state.version() == 1 || state.servers.iter().next().is_none())
}

#[cfg(test)]
mod tests {
    use tollbook_state::command::RELEASE_1_2;

    use super::{CaptureLevel, Duration, for_replay};

    #[test]
    fn an_upgraded_cluster_keeps_its_replay_retention_and_captures_no_more() {
        let setting = for_replay(Duration::from_hours(1), RELEASE_1_2);
        assert_eq!(setting.level, CaptureLevel::None);
        assert_eq!(setting.retention_us, 3_600_000_000);
    }
}
