//! Replaces the audit log's signing key. A majority of the voters first stores or tests the new
//! key, and one Raft entry then changes it. A crash before that entry leaves the former key active.

use std::sync::Arc;

use zeroize::Zeroizing;

use tollbook_audit::key_change::{SignedKeyChange, statement};
use tollbook_audit::note::LogKey;
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, LogKeyRotation};
use tollbook_upstream::with_causes;

use super::peers::{self, LogKeyRequest};
use crate::audit_log::AuditLog;
use crate::log_key_store::{self, LogKeyError, LogKeyRef};

/// What an administrator has asked for.
#[derive(Debug)]
pub struct KeyReplacement {
    pub actor: String,
    /// The former key is lost or has leaked, so it does not sign the change.
    pub is_leaked: bool,
    /// The name of the new key in the seal plugin; `None` generates a key file.
    pub plugin_key: Option<String>,
}

/// Replaces the key. The caller must have caught up with the leader.
pub async fn rotate(audit_log: &AuditLog, asked: KeyReplacement) -> Result<(), LogKeyError> {
    let keys = &audit_log.identity.log_keys;
    let (former, epoch) = audit_log.cluster.read(|state| {
        let epoch = state.config_epoch().saturating_add(1);
        (log_key_store::current(state), epoch)
    });
    let former = former.ok_or(LogKeyError::Missing)?;
    let (new, request) = prepare(audit_log, epoch, asked.plugin_key).await?;
    peers::prepare_all(audit_log.cluster.members(), &request).await?;
    let text = statement(epoch, &former.key, &new.key);
    let signature = keys.sign(&new, &text).await?;
    let former_signature = if asked.is_leaked {
        None
    } else {
        let signed = keys.sign(&former, &text).await;
        Some(signed.map_err(|error| LogKeyError::Former(Box::new(error)))?)
    };

    let change =
        SignedKeyChange::new(epoch, &former.key, former_signature.as_ref(), &new.key, &signature);
    let command = Command::LogKeyRotate(Box::new(LogKeyRotation {
        actor: asked.actor,
        signatures: change.ok_or(LogKeyError::Reused)?.to_text(),
        plugin_key: new.plugin_key,
    }));
    let result = audit_log.cluster.commit(&command).await?;
    if !matches!(result, CommandResult::Recorded { count: 1.., .. }) {
        return Err(LogKeyError::Changed);
    }
    // The background task retries this, and does it after a crash.
    if let Err(error) = peers::follow_state(audit_log).await {
        tracing::warn!(error = %with_causes(&error), "cannot update `keys/log.key` yet");
    }
    Ok(())
}

/// Makes the new key usable on this node. Returns it, and the request that does so on the others.
async fn prepare(
    audit_log: &AuditLog,
    epoch: u32,
    plugin_key: Option<String>,
) -> Result<(LogKeyRef, LogKeyRequest), LogKeyError> {
    let identity = &audit_log.identity;
    let origin = &identity.config.cluster.origin;
    let Some(name) = plugin_key.clone() else {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *seed).map_err(|_| LogKeyError::Random)?;
        let made = LogKey::from_seed(origin, &seed).map_err(|_| LogKeyError::Random)?;
        let key = made.verifier();
        let private = made.to_secret_text().to_string();
        peers::store(Arc::clone(identity), epoch, made).await?;
        let request = LogKeyRequest::Store { epoch, private };
        return Ok((LogKeyRef { key, plugin_key }, request));
    };
    let key = identity.log_keys.plugin_key(origin, &name).await?;
    let text = key.to_string();
    if audit_log.cluster.read(|state| state.cluster.has_had_log_key(&text)) {
        return Err(LogKeyError::Reused);
    }
    let new = LogKeyRef { key, plugin_key };
    identity.log_keys.test(&new).await?;
    let request = LogKeyRequest::Test { key: text, plugin_key: name };
    Ok((new, request))
}
