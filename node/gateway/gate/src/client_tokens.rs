//! Authenticates the access tokens of the client credentials flow.

use std::sync::Arc;

use http::header::AUTHORIZATION;

use crate::issuers::VerifiedJwt;
use tollbook_raft::Replica;
use tollbook_tokens::client_token::{CLIENT_TOKEN_PREFIX, ClientTokenKey};

use crate::answer::refusal::Unauthenticated;
use crate::inbound::Inbound;
use crate::sender::SenderFault;

/// The scheme and text of such a token, if the request has one and came to the SSO listener. A
/// forwarding peer has already checked the listener.
#[inline]
pub(crate) fn presented(inbound: &Inbound) -> Option<(&str, &str)> {
    if !inbound.sso_listener && inbound.source.is_some() {
        return None;
    }
    let (scheme, text) = inbound.header(&AUTHORIZATION)?.split_once(' ')?;
    Some((scheme, text.trim())).filter(|(_, text)| text.starts_with(CLIENT_TOKEN_PREFIX))
}

/// The client that a token stands for. Its expiry, issuer and grant are checked with the grant.
pub(crate) fn verify(
    replica: &Replica,
    key: &ClientTokenKey,
    inbound: &Inbound,
    token: (&str, &str),
) -> Result<Arc<VerifiedJwt>, Unauthenticated> {
    let (scheme, text) = token;
    let proven = inbound.sender.dpop_key();
    inbound.proof.map_err(|fault| Unauthenticated::Sender(fault, None))?;
    if !scheme.eq_ignore_ascii_case(proven.map_or("bearer", |_| "dpop")) {
        return Err(Unauthenticated::Malformed);
    }
    let (token, entry) = key.verify(text).ok_or(Unauthenticated::Unknown)?;
    if entry.until <= replica.now() {
        return Err(Unauthenticated::Expired);
    }
    let is_for_endpoint = token.server.is_none() || token.server == inbound.server;
    if !is_for_endpoint || !replica.read(|state| state.senders.has_used_proof(&entry)) {
        return Err(Unauthenticated::Unknown);
    }
    if token.key.as_deref() != proven {
        let fault = proven.map_or(SenderFault::ProofMissing, |_| SenderFault::ProofKey);
        return Err(Unauthenticated::Sender(fault, Some(token.grant)));
    }
    Ok(Arc::new(VerifiedJwt {
        proof: token.proof,
        grant: Some(token.grant),
        // A client signs its own assertions, so their claims must not reach a policy.
        claims: Arc::default(),
    }))
}
