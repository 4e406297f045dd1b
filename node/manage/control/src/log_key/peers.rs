//! Sends the audit log's private key between members, over their authenticated connections.
//!
//! A request is the byte [`ASK`] followed by a JSON object, and its response is a JSON object.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use tollbook_audit::note::{LogKey, VerifierKey};
use tollbook_raft::{Members, NodeId, PeerRequestHandler};
use tollbook_state::Topic;
use tollbook_upstream::with_causes;

use crate::audit_log::AuditLog;
use crate::cluster::rpc::marked;
use crate::identity::Identity;
use crate::log_key_store::{self, LogKeyError, LogKeyRef};

/// The first byte of these requests, which selects their handler.
pub const ASK: u8 = 8;
/// Longer than one run of the seal plugin may take.
const PLUGIN_TESTED_WITHIN: Duration = Duration::from_secs(12);
/// The timeout for a member to read or write a small file.
const KEY_SENT_WITHIN: Duration = Duration::from_secs(3);
/// The minimum interval between checks of the key files, and between requests for a missing key.
const KEY_CHECK_EVERY: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum LogKeyRequest {
    /// Asks for the private half of a verifier key.
    Fetch { key: String },
    /// Asks to store a private key whose change would begin this epoch.
    Store { epoch: u32, private: String },
    /// Asks to check that the seal plugin signs with a key.
    Test { key: String, plugin_key: String },
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LogKeyResponse {
    Done,
    Key(String),
    Refused(String),
}

/// The handler for other members' requests.
pub fn hook(identity: Arc<Identity>, members: Members) -> PeerRequestHandler {
    Arc::new(move |from, message| {
        let identity = Arc::clone(&identity);
        // A removed node keeps a valid certificate for a while.
        let is_member = members.status().members.contains_key(&from);
        Box::pin(async move {
            let answer = match serde_json::from_slice(&message) {
                Ok(request) if is_member => answer(identity, request).await,
                Ok(_) => Err("it does not know the sender as a member".to_owned()),
                Err(_) => Err("it cannot read the request".to_owned()),
            };
            let answer = answer.unwrap_or_else(LogKeyResponse::Refused);
            serde_json::to_vec(&answer).unwrap_or_default().into()
        })
    })
}

async fn answer(identity: Arc<Identity>, request: LogKeyRequest) -> Result<LogKeyResponse, String> {
    let parse = |key: &str| VerifierKey::parse(key).map_err(|error| error.to_string());
    let done = match request {
        LogKeyRequest::Fetch { key } => {
            let key = identity.log_keys.private(&parse(&key)?);
            let key = key.ok_or("it does not have that key")?;
            return Ok(LogKeyResponse::Key(key.to_secret_text().to_string()));
        }
        LogKeyRequest::Store { epoch, private } => {
            let key = LogKey::parse(&Zeroizing::new(private));
            store(identity, epoch, key.map_err(|error| error.to_string())?).await
        }
        LogKeyRequest::Test { key, plugin_key } => {
            let key = parse(&key)?;
            let plugin_key = Some(plugin_key);
            identity.log_keys.test(&LogKeyRef { key, plugin_key }).await
        }
    };
    done.map_err(|error| with_causes(&error))?;
    Ok(LogKeyResponse::Done)
}

pub(super) async fn store(
    identity: Arc<Identity>,
    epoch: u32,
    key: LogKey,
) -> Result<(), LogKeyError> {
    let stored = tokio::task::spawn_blocking(move || identity.log_keys.add(epoch, key)).await;
    Ok(stored.map_err(|_stopped| LogKeyError::Missing)??)
}

/// `None` if the member does not respond.
async fn ask(members: &Members, node: NodeId, request: &LogKeyRequest) -> Option<LogKeyResponse> {
    let within = match request {
        LogKeyRequest::Test { .. } => PLUGIN_TESTED_WITHIN,
        LogKeyRequest::Fetch { .. } | LogKeyRequest::Store { .. } => KEY_SENT_WITHIN,
    };
    let message = Zeroizing::new(serde_json::to_vec(request).ok()?);
    let answer = members.ask(node, marked(ASK, &message), within).await;
    serde_json::from_slice(&answer.ok()?).ok()
}

/// Sends a request that this node has carried out to all other members. None may refuse it, and a
/// majority of the voters must confirm it, so that the key survives whatever the log survives.
pub(super) async fn prepare_all(
    members: &Members,
    request: &LogKeyRequest,
) -> Result<(), LogKeyError> {
    let status = members.status();
    let own = status.node;
    let answers = status.members.keys().map(|node| async move {
        if *node == own {
            return Some(LogKeyResponse::Done);
        }
        ask(members, *node, request).await
    });
    let mut voters = 0_usize;
    let mut confirmed = 0_usize;
    for ((node, member), answer) in status.members.iter().zip(join_all(answers).await) {
        voters += usize::from(member.voter);
        match answer {
            Some(LogKeyResponse::Done) => confirmed += usize::from(member.voter),
            Some(LogKeyResponse::Refused(reason)) => {
                let node = *node;
                return Err(LogKeyError::Refused { node, reason });
            }
            Some(LogKeyResponse::Key(_)) | None => {}
        }
    }
    let is_majority = confirmed > voters / 2;
    if is_majority { Ok(()) } else { Err(LogKeyError::Quorum) }
}

/// Keeps this node's key files in step with the state, until the node stops. A node that missed a
/// rotation fetches the key from a member. Must start after the node has caught up.
pub async fn keep_current(audit_log: Arc<AuditLog>) {
    let mut changes = audit_log.cluster.replica().changes(|topic| *topic == Topic::Cluster);
    let health = &audit_log.gateway.health;
    let mut has_warned = false;
    loop {
        let followed = follow_state(&audit_log);
        match health.stopping.run_until_cancelled(followed).await {
            None => return,
            Some(Err(error)) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(error = %with_causes(&error), "cannot update `keys/log.key`");
                }
            }
            Some(Ok(())) => {
                has_warned = false;
                if health.stopping.run_until_cancelled(changes.next()).await.is_none() {
                    return;
                }
            }
        }
        if health.stops_within(KEY_CHECK_EVERY).await {
            return;
        }
    }
}

/// Gets the current key if it is missing, and deletes the keys that are retired.
pub(super) async fn follow_state(audit_log: &AuditLog) -> Result<(), LogKeyError> {
    let identity = Arc::clone(&audit_log.identity);
    let current = audit_log.cluster.read(log_key_store::current);
    let is_missing = |identity: &Identity, current: &LogKeyRef| {
        current.plugin_key.is_none() && identity.log_keys.private(&current.key).is_none()
    };
    let mut result = Ok(());
    if let Some(current) = current.filter(|current| is_missing(&identity, current)) {
        result = match fetch(audit_log.cluster.members(), &current.key).await {
            Some(key) => store(Arc::clone(&identity), 0, key).await,
            None => Err(LogKeyError::Missing),
        };
    }
    let replica = audit_log.cluster.replica().clone();
    let settled = tokio::task::spawn_blocking(move || identity.log_keys.settle(&replica)).await;
    settled.map_err(|_stopped| LogKeyError::Missing)??;
    result
}

async fn fetch(members: &Members, key: &VerifierKey) -> Option<LogKey> {
    let status = members.status();
    let request = LogKeyRequest::Fetch { key: key.to_string() };
    for node in status.members.keys().filter(|node| **node != status.node) {
        if let Some(LogKeyResponse::Key(text)) = ask(members, *node, &request).await
            && let Ok(private) = LogKey::parse(&Zeroizing::new(text))
            && private.verifier() == *key
        {
            return Some(private);
        }
    }
    None
}
