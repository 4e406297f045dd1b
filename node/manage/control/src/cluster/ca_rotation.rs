//! Rotates the cluster CA without a restart, in three steps: every member trusts the new CA as well
//! as the old one; every member gets a certificate from the new CA; every member drops the old CA.
//!
//! No step begins before all members have completed the previous one, so all members trust each
//! other at all times. Each step is idempotent. An interrupted rotation leaves `keys/ca.next.pem`,
//! and the next attempt continues with that CA.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use zeroize::Zeroizing;

use tollbook_raft::{
    Authority, CERTIFICATE_LIFE, CaCertificate, CertError, Fingerprint, LinkError, Members, NodeId,
    PeerRequestHandler, QuicError, cluster_id,
};

use crate::cluster::rpc::marked;
use crate::dir::DirError;
use crate::identity::Identity;

/// The first byte of CA rotation messages, which selects their handler.
pub const ASK: u8 = 3;
const VERSION: u32 = 1;
/// The timeout for one step on a member, which writes two small files.
const STEP_ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// The steps of a rotation, in order.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AuthorityStep {
    Trust,
    Use,
    Forget,
}

#[derive(Serialize, Deserialize)]
struct AuthorityMessage<'a> {
    v: u32,
    step: AuthorityStep,
    /// The new CA in PEM, with its private key, because every member can admit nodes.
    authority: Cow<'a, str>,
}

#[derive(Serialize, Deserialize)]
struct StepDone {
    v: u32,
    refused: Option<String>,
}

/// Why the CA was not rotated, or not on every member.
#[derive(Debug, Error)]
pub enum AuthorityError {
    #[error("cannot create a certificate")]
    Certificate(#[from] CertError),
    #[error(transparent)]
    Dir(#[from] DirError),
    /// Another node has started a rotation with a different CA.
    #[error(
        "another cluster CA rotation is in progress; run the command again on the node where it \
         began"
    )]
    Pending,
    /// The peer transport rejected the new certificate.
    #[error("cannot use the certificate")]
    Peers(#[from] QuicError),
    /// A member reported an error.
    #[error("node {node} did not complete the CA rotation step: {reason}")]
    Refused { node: NodeId, reason: String },
    /// A member did not respond. All members must complete each step, or one would be locked out.
    #[error("node {node} is not responding; try again when it is back, or remove it")]
    Silent { node: NodeId, source: LinkError },
}

/// Gives all members certificates from a new CA. Safe to repeat.
pub async fn renew(identity: &Identity, members: &Members) -> Result<Fingerprint, AuthorityError> {
    let authority = next(identity)?;
    let text = authority.to_pem();
    for step in [AuthorityStep::Trust, AuthorityStep::Use, AuthorityStep::Forget] {
        let status = members.status();
        for member in status.members.into_keys() {
            if member == status.node {
                take(identity, step, &text)?;
            } else {
                ask(members, member, step, &text).await?;
            }
        }
    }
    Ok(authority.certificate().fingerprint())
}

/// Returns the CA of an interrupted rotation, or else generates a new one.
fn next(identity: &Identity) -> Result<Authority, AuthorityError> {
    let origin = &identity.config.cluster.origin;
    if let Some(begun) = identity.dir.next_authority(origin)? {
        return Ok(begun);
    }
    let made = Authority::generate(cluster_id(origin), identity.clock.wall())?;
    identity.dir.store_next_cluster_ca(&made.to_pem())?;
    Ok(made)
}

async fn ask(
    members: &Members,
    member: NodeId,
    step: AuthorityStep,
    text: &str,
) -> Result<(), AuthorityError> {
    let message = AuthorityMessage { v: VERSION, step, authority: Cow::Borrowed(text) };
    let message = Zeroizing::new(serde_json::to_vec(&message).unwrap_or_default());
    let answer = members.ask(member, marked(ASK, &message), STEP_ANSWERED_WITHIN).await;
    let answer = answer.map_err(|source| AuthorityError::Silent { node: member, source })?;
    let refused = |reason: String| AuthorityError::Refused { node: member, reason };
    match serde_json::from_slice(&answer) {
        Ok(StepDone { refused: None, .. }) => Ok(()),
        Ok(StepDone { refused: Some(reason), .. }) => Err(refused(reason)),
        Err(_) => Err(refused("its version does not support this".to_owned())),
    }
}

/// The handler for other members' rotation requests.
pub fn hook(identity: Arc<Identity>) -> PeerRequestHandler {
    Arc::new(move |from, message| {
        let identity = Arc::clone(&identity);
        Box::pin(async move {
            // Each step writes to disk.
            let answered = tokio::task::spawn_blocking(move || answer(&identity, from, &message));
            answered.await.unwrap_or_default()
        })
    })
}

fn answer(identity: &Identity, from: NodeId, message: &[u8]) -> Bytes {
    let Ok(AuthorityMessage { v: VERSION, step, authority }) = serde_json::from_slice(message)
    else {
        return Bytes::new();
    };
    let authority = Zeroizing::new(authority.into_owned());
    let taken = take(identity, step, &authority);
    match &taken {
        Ok(()) => tracing::info!(from, ?step, "rotating the cluster CA"),
        Err(error) => tracing::error!(from, ?step, %error,
            "cannot rotate the cluster CA on this node"),
    }
    let answer = StepDone { v: VERSION, refused: taken.err().map(|error| error.to_string()) };
    serde_json::to_vec(&answer).unwrap_or_default().into()
}

/// Performs one step on this node. Durable on return. Blocks.
fn take(identity: &Identity, step: AuthorityStep, text: &str) -> Result<(), AuthorityError> {
    let (dir, origin) = (&identity.dir, &identity.config.cluster.origin);
    let authority = Authority::from_pem(cluster_id(origin), text)?;
    let new = authority.certificate();
    let is_new = |other: &CaCertificate| other.fingerprint() == new.fingerprint();
    let _one_at_a_time = identity.changes.lock();
    let used = dir.authority(origin)?;
    let begun = dir.next_authority(origin)?;
    if begun.is_some_and(|begun| !is_new(begun.certificate())) {
        return Err(AuthorityError::Pending);
    }
    let shown = identity.quic.identity();
    let mut trusted = shown.trusted().to_vec();
    let mut certificate = shown.certificate().to_vec();
    match step {
        AuthorityStep::Trust => {
            if !trusted.iter().any(is_new) {
                trusted = vec![used.certificate().clone(), new.clone()];
            }
            dir.store_next_cluster_ca(text)?;
        }
        AuthorityStep::Use => {
            let key = shown.key().proved();
            let now = identity.clock.wall();
            certificate = authority.issue(shown.node(), &key, now, CERTIFICATE_LIFE)?.to_vec();
        }
        AuthorityStep::Forget => trusted.retain(is_new),
    }
    let renewed = shown.renewed(&certificate, trusted)?;
    // After a crash between these writes, all peers still trust this node, and the step is
    // repeated.
    dir.store_peer_identity(&renewed)?;
    identity.quic.set_identity(renewed)?;
    match step {
        AuthorityStep::Trust => {}
        AuthorityStep::Use => dir.store_cluster_ca(text)?,
        AuthorityStep::Forget => dir.remove_next_cluster_ca()?,
    }
    Ok(())
}
