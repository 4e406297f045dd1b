//! Moves the keys that an earlier release stored in servers' definitions into the credential store.

use std::sync::Arc;
use std::time::Duration;

use tollbook_gate::gateway::Gateway;
use tollbook_state::command::{Command, ServerPut};
use tollbook_state::{CommandResult, GATEWAY_ACTOR, Server, State};
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::{Reference, SecretValue};

use super::{ExtractedKey, extract};
use crate::vault::{RotateError, Vault};

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Moves keys while this node leads and is unsealed. No change can add one, so it ends when none
/// is left.
pub async fn watch(vault: Arc<Vault>, gateway: Arc<Gateway>) {
    let health = &gateway.health;
    let mut has_warned = false;
    loop {
        let state = gateway.replica.copy();
        // Thousands of servers take too long for the thread that Raft runs on.
        let next = tokio::task::spawn_blocking(move || next_move(&state)).await;
        let Ok(Some((put, keys))) = next else {
            return;
        };
        if gateway.members.status().leads {
            let moving = Box::pin(commit(&vault, &gateway, put, &keys));
            let reason = match health.stopping.run_until_cancelled(moving).await {
                None => return,
                Some(Ok(CommandResult::Put { .. })) => continue,
                Some(Ok(refusal)) => refusal.to_string(),
                Some(Err(error)) => error.to_string(),
            };
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(reason, "cannot move a server's keys into the credential store yet");
            }
        }
        if health.stops_within(CHECK_EVERY).await {
            return;
        }
    }
}

fn next_move(state: &State) -> Option<(ServerPut, Vec<ExtractedKey>)> {
    state.servers.iter().find_map(|server| planned_move(state, server))
}

/// `None` unless the server has keys, and would work as before without them.
fn planned_move(state: &State, server: &Server) -> Option<(ServerPut, Vec<ExtractedKey>)> {
    let mut upstream = server.upstream.clone();
    let keys = extract(&server.name, &mut upstream, |name| state.credential(None, name).is_some());
    let is_storable = |key: &ExtractedKey| {
        let stored = SecretValue::parse(key.value.as_bytes(), &Reference::Stored(String::new()));
        stored.is_ok_and(|stored| stored.as_bytes() == key.value.as_bytes())
    };
    // An OAuth connection is for one URL.
    let ends_oauth =
        state.connectors.get(&server.id).is_some() && upstream.url() != server.upstream.url();
    if keys.is_empty()
        || ends_oauth
        || !keys.iter().all(is_storable)
        || Route::new(&upstream).is_err()
    {
        return None;
    }
    let put = ServerPut {
        actor: GATEWAY_ACTOR.to_owned(),
        server: server.id,
        name: server.name.clone(),
        upstream,
        expected: server.revision,
    };
    Some((put, keys))
}

async fn commit(
    vault: &Vault,
    gateway: &Gateway,
    put: ServerPut,
    keys: &[ExtractedKey],
) -> Result<CommandResult, RotateError> {
    vault.begin_data_key(&gateway.members, GATEWAY_ACTOR).await?;
    let seal = |key: &ExtractedKey| {
        vault.seal(GATEWAY_ACTOR, &key.credential, None, key.value.as_bytes(), None)
    };
    let credentials = keys.iter().map(seal).collect::<Result<_, _>>()?;
    Ok(gateway.replica.commit(&Command::ServerKeysMove(Box::new(put), credentials)).await?)
}
