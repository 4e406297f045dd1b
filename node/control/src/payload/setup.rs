//! Turns capture on in a new cluster, and creates the payload secret before a call needs it.

use std::sync::Arc;
use std::time::Duration;

use tollbook_gate::gate::Gate;
use tollbook_state::command::{CaptureLevel, CaptureSetting, Command, PAYLOADS};
use tollbook_state::{GATE_ACTOR, State};

use crate::cluster::membership;
use crate::config::Config;
use crate::vault::{RotateError, Vault};
use crate::version::SOFTWARE;

const CHECK_EVERY: Duration = Duration::from_secs(5);

/// See the module.
pub(crate) struct CaptureSetup {
    vault: Arc<Vault>,
    gate: Arc<Gate>,
    /// This node has just created the cluster.
    is_new: bool,
    captures_for_replay: bool,
}

impl CaptureSetup {
    /// Call it once the node's start is recorded, and before the cluster's version is raised.
    pub(crate) fn new(vault: &Arc<Vault>, gate: &Arc<Gate>, config: &Config) -> Self {
        Self {
            vault: Arc::clone(vault),
            gate: Arc::clone(gate),
            is_new: membership::begins(config) && gate.replica.read(is_new),
            captures_for_replay: config.rehearsal.keep.is_some(),
        }
    }

    /// Does what can be done before the node announces itself. A cluster with several members is
    /// left to [`Self::watch`], because a start must not wait for them.
    pub(crate) async fn begin(&self) {
        if self.gate.members.status().members.len() == 1
            && let Err(error) = self.step().await
        {
            tracing::debug!(%error, "payload capture is not set up yet");
        }
    }

    /// Runs until there is a secret, or the node stops.
    pub(crate) async fn watch(self) {
        let (health, mut has_warned) = (&self.gate.health, false);
        while self.gate.replica.read(State::payload_generation).is_none() {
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
        let Gate {
            replica, members, ..
        } = &*self.gate;
        if replica.read(State::version) < PAYLOADS {
            return Ok(());
        }
        if self.is_new && !replica.read(State::has_capture_setting) {
            let put = Command::CapturePut {
                actor: GATE_ACTOR.to_owned(),
                setting: CaptureSetting::NEW_CLUSTER,
            };
            replica.commit(&put).await?;
        }
        let is_on = || {
            replica.read(State::capture).level > CaptureLevel::None
                || self.gate.any_policy_captures()
        };
        if self.captures_for_replay || (members.status().leads && is_on()) {
            self.vault.begin_payloads(members, GATE_ACTOR).await?;
        }
        Ok(())
    }
}

/// Neither upgraded nor restored. It also holds if the first start was interrupted.
fn is_new(state: &State) -> bool {
    let genesis = state.genesis();
    genesis.is_some_and(|genesis| genesis.software == SOFTWARE && genesis.prior.is_none())
        && (state.version() == 1 || state.servers().next().is_none())
}
