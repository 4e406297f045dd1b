//! Proofs of possession at the token endpoint (RFC 9449, section 5).

use base64ct::{Base64UrlUnpadded, Encoding as _};
use http::{HeaderMap, Method};

use tollbook_gate::sender::{SenderFault, VerifiedProof};
use tollbook_state::CommandResult;
use tollbook_state::command::{SenderCommand, SignInId};
use tollbook_upstream::headers::DPOP;

use super::AuthorizationServer;
use super::rejected::Rejected;
use crate::oauth::dpop;
use crate::oauth::store::is_applied;

/// Replaces the PKCE challenge of a code that is bound to a key with `dpop_jkt` (section 10). It is
/// not a SHA-256 hash, so no verifier alone matches it.
pub(super) fn bound_challenge(challenge: &str, key: &str) -> String {
    let both = format!("{challenge} {key}");
    let hash = blake3::derive_key("tollbook sign-in bound code 1", both.as_bytes());
    Base64UrlUnpadded::encode_string(&hash)
}

impl AuthorizationServer {
    /// The thumbprint of the key whose possession a token request has proven. `sign_in` is the
    /// sign-in being refreshed, which stays bound to its original key, or unbound.
    pub(super) async fn proven_key(
        &self,
        headers: &HeaderMap,
        sign_in: Option<SignInId>,
    ) -> Result<Option<String>, Rejected> {
        let replica = &self.broker.store.replica;
        let is_required = self.broker.sso.require_dpop;
        let bound = match sign_in {
            Some(id) => {
                self.catch_up().await?;
                replica.read(|state| state.senders.sign_in_key(&id).map(str::to_owned))
            }
            None => None,
        };
        let is_wanted = sign_in.is_none() && self.offers_dpop() && headers.contains_key(DPOP);
        if bound.is_none() && !is_wanted {
            // With `invalid_grant`, a client whose sign-in is older than the setting signs in
            // again.
            let error = sign_in.map_or("invalid_dpop_proof", |_| "invalid_grant");
            let missing = Rejected::bad(error, SenderFault::ProofMissing.advice());
            return if is_required { Err(missing) } else { Ok(None) };
        }
        let url = self.broker.url("/token");
        let checked =
            dpop::verify(headers, &Method::POST, &url, None, replica.now()).and_then(|proof| {
                let is_its = bound.is_none_or(|key| key == proof.key);
                is_its.then_some(proof).ok_or(SenderFault::ProofKey)
            });
        let VerifiedProof { key, used } = checked.map_err(|fault| self.reject(fault))?;
        let result = self.broker.store.commit(SenderCommand::UseProof(used)).await?;
        if let CommandResult::Conflict { .. } = result {
            return Err(self.reject(SenderFault::ProofReplayed));
        }
        is_applied(&result)?;
        Ok(Some(key))
    }

    fn reject(&self, fault: SenderFault) -> Rejected {
        self.probe.gateway.note_unproven(fault);
        Rejected::bad("invalid_dpop_proof", fault.advice())
    }
}
