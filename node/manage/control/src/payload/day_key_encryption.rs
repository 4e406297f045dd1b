//! Encrypts the day keys that are stored as plaintext: after an upgrade, after the restore of an
//! older backup, and in a cluster that had no payload secret yet.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use tollbook_gate::day_keys;
use tollbook_gate::gateway::Gateway;
use tollbook_raft::Members;
use tollbook_state::command::Command;
use tollbook_state::{GATEWAY_ACTOR, State, limits};
use tollbook_upstream::vault::VaultError;

use crate::vault::{RotateError, Vault};

const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Encrypts plaintext day keys while this node is the leader. Runs until the node stops.
pub async fn watch(vault: Arc<Vault>, gateway: Arc<Gateway>) {
    let health = &gateway.health;
    let mut has_warned = false;
    loop {
        let sealing = Box::pin(seal_all(&vault, &gateway.members));
        if gateway.members.status().leads
            && let Some(Err(error)) = health.stopping.run_until_cancelled(sealing).await
            && !std::mem::replace(&mut has_warned, true)
        {
            let error: &dyn std::error::Error = &error;
            tracing::warn!(error, "cannot seal the day keys yet; retrying");
        }
        if health.stops_within(CHECK_EVERY).await {
            return;
        }
    }
}

/// Encrypts all plaintext day keys, creating the payload secret if needed. Several nodes may do
/// this concurrently.
pub async fn seal_all(vault: &Vault, members: &Members) -> Result<(), RotateError> {
    let replica = vault.replica();
    let next =
        |state: &State| Vec::from_iter(state.day_keys.iter_plain().take(limits::DAY_KEYS_PUT));
    while let plain = replica.read(next)
        && !plain.is_empty()
    {
        let generation = vault.begin_payloads(members, GATEWAY_ACTOR).await?;
        let secret = vault.payload_secret(generation).ok_or(VaultError::Closed)?;
        let puts = plain.chunk_by(|one, other| one.0 == other.0).filter_map(|keys| {
            let grant = keys.first()?.0;
            let sealed = keys.iter().map(|(_, day, key)| {
                let sealed = key.map(|key| day_keys::seal(&secret, grant, *day, &key));
                // The state ignores the value for an erased day.
                (*day, sealed.unwrap_or_default())
            });
            Some(replica.commit(&Command::SealedKeysPut {
                grant,
                keys: sealed.collect(),
                replaces: true,
            }))
        });
        let puts: Vec<_> = puts.collect();
        try_join_all(puts).await?;
    }
    Ok(())
}
