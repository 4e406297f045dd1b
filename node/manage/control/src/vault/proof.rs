//! Checks that every member can decrypt a new data key before it is used.
//!
//! A request is the byte [`ASK`] followed by a JSON object, and its response is a JSON object. The
//! request may carry the key-encryption key for a cluster that had none.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use tollbook_audit::{unhex, unhex_all};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::{Members, NodeId, PeerRequestHandler};
use tollbook_state::command::VaultId;
use tollbook_upstream::vault::{DataKey, VaultError};

use super::{RotateError, Vault};
use crate::cluster::rpc::marked;

/// The first byte of key challenges, which selects their handler.
pub const ASK: u8 = 5;
const VERSION: u32 = 1;
/// The timeout for a member to write a small file and respond.
const PROOF_ANSWERED_WITHIN: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
struct KeyChallenge {
    v: u32,
    vault: String,
    /// The data key's number.
    number: u32,
    wrapped: String,
    nonce: String,
    /// The key-encryption key, for members that lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seal_key: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct KeyProof {
    v: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proof: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refused: Option<String>,
}

/// The handler for other members' key challenges.
pub fn hook(vault: Arc<Vault>) -> PeerRequestHandler {
    Arc::new(move |_from, message| {
        let vault = Arc::clone(&vault);
        Box::pin(async move {
            let (proof, refused) = match vault.prove(&message).await {
                Ok(proof) => (Some(tollbook_audit::hex(&proof)), None),
                Err(refused) => (None, Some(refused)),
            };
            let proof = KeyProof { v: VERSION, proof, refused };
            serde_json::to_vec(&proof).unwrap_or_default().into()
        })
    })
}

impl Vault {
    /// Stores the key-encryption key if it is new, unwraps the data key, and returns the proof.
    async fn prove(&self, message: &[u8]) -> Result<[u8; 32], String> {
        let question: KeyChallenge = serde_json::from_slice(message).map_err(|_| "unreadable")?;
        let read = || {
            let nonce = unhex(&question.nonce)?;
            let vault = VaultId(unhex_all(&question.vault)?.try_into().ok()?);
            Some((nonce, vault, unhex_all(&question.wrapped)?))
        };
        let (nonce, vault, wrapped) = read().ok_or("unreadable")?;
        let handed_on = question.seal_key.map(Zeroizing::new);
        // A node with `[seal] key` uses only the configured key.
        if let Some(text) = handed_on
            && self.keys.are_self_managed()
        {
            let key =
                Token::parse_as(TokenClass::Seal, &text).map_err(|error| error.to_string())?;
            self.keys.take(key).map_err(|error| told(&error))?;
        }
        let key = match self.keys.unwrap(&vault, &wrapped) {
            Some(key) => key,
            None => match self.keys.unwrap_with_plugin(question.number, &wrapped).await {
                Some(opened) => opened.map_err(|error| told(&error))?,
                None => return Err("its key-encryption key does not decrypt it".to_owned()),
            },
        };
        // Cache the key now, so that no call waits for the seal plugin once the key is in use.
        self.remember(&wrapped, &key);
        Ok(key.prove(&nonce))
    }
}

/// Formats an error with its causes, to send to another node.
fn told(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

/// Asks all other members to prove that they can unwrap a data key.
pub(super) async fn ask_all(
    members: &Members,
    vault: &VaultId,
    wrapped: &[u8],
    key: &DataKey,
    seal_key: Option<&Token>,
) -> Result<(), RotateError> {
    let mut nonce = [0; 32];
    getrandom::fill(&mut nonce).map_err(|_| VaultError::Random)?;
    let question = KeyChallenge {
        v: VERSION,
        vault: tollbook_audit::hex(&vault.0),
        number: key.number,
        wrapped: tollbook_audit::hex(wrapped),
        nonce: tollbook_audit::hex(&nonce),
        seal_key: seal_key.map(|key| key.expose().to_owned()),
    };
    let question = Zeroizing::new(serde_json::to_vec(&question).unwrap_or_default());
    let wanted = tollbook_audit::hex(&key.prove(&nonce));
    let status = members.status();
    // Include learners, because one may start serving before the next check.
    for member in status.members.into_keys().filter(|id| *id != status.node) {
        let answer = members.ask(member, marked(ASK, &question), PROOF_ANSWERED_WITHIN).await;
        let answer = answer.map_err(|source| RotateError::Silent { node: member, source })?;
        check(member, &answer, &wanted)?;
    }
    Ok(())
}

fn check(node: NodeId, answer: &Bytes, wanted: &str) -> Result<(), RotateError> {
    let refused = |reason: String| RotateError::Refused { node, reason };
    match serde_json::from_slice(answer) {
        Ok(KeyProof { proof: Some(proof), .. }) if proof == wanted => Ok(()),
        Ok(KeyProof { refused: Some(reason), .. }) => Err(refused(reason)),
        Ok(_) => Err(refused("it has a different key".to_owned())),
        Err(_) => Err(refused("its version does not support this".to_owned())),
    }
}
