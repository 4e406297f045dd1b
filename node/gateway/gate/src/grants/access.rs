//! Decides whether a request's credentials open a grant.

use std::sync::Arc;

use http::HeaderMap;
use http::header::AUTHORIZATION;
use subtle::{Choice, ConstantTimeEq as _};

use tollbook_raft::Replica;
use tollbook_state::command::{GrantId, Micros, ServerId, SignInId, SignedIn, TokenHash};
use tollbook_state::{Grant as StoredGrant, State};
use tollbook_tokens::jwt::is_jwt;

use super::cache::{GrantCache, RequestCredentials, TokenIdentity};
use super::snapshot::{
    Grant, GrantPart, NO_TOKEN, Presented, PresentedToken, ResolvedGrant, Validity,
};
use crate::answer::refusal::{Refusal, Unauthenticated};
use crate::inbound::Inbound;
use crate::issuers::VerifiedJwt;
use crate::sender::{RequestSender, SenderFault};
use crate::token::{Token, TokenClass};

/// Compares in constant time, by words, because `subtle` hides each step from the optimiser.
fn is_same(one: &TokenHash, other: &TokenHash) -> Choice {
    let words = one.0.as_chunks().0.iter().zip(other.0.as_chunks().0);
    let differences = words.map(|(a, b)| u64::from_ne_bytes(*a) ^ u64::from_ne_bytes(*b));
    differences.fold(0, |all, difference| all | difference).ct_eq(&0)
}

/// The JWT that a request carries as its bearer token. The SSO listener accepts none.
pub(crate) fn bearer_jwt(inbound: &Inbound) -> Option<&[u8]> {
    let value = inbound.headers.get(AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked("bearer ".len())?;
    let is_bearer_jwt = is_jwt(token) && scheme.eq_ignore_ascii_case(b"bearer ");
    (is_bearer_jwt && !inbound.sso_listener).then_some(token)
}

/// The request's token of the gateway, if its listener takes such tokens.
fn own_token(inbound: &Inbound) -> Result<Token, Unauthenticated> {
    let proof = inbound.proof.map_err(|fault| Unauthenticated::Sender(fault, None));
    let token = proof.and_then(|_| presented(&inbound.headers, &inbound.sender))?;
    // Each listener accepts its own class of tokens. A forwarding peer has already checked that.
    let takes_access = inbound.sso_listener || inbound.source.is_none();
    let is_taken = (token.class() == TokenClass::Grant && !inbound.sso_listener)
        || (token.class() == TokenClass::Access && takes_access);
    if is_taken { Ok(token) } else { Err(Unauthenticated::Malformed) }
}

/// The grant whose token the request carries, if it is active: its part for the server that the
/// path names, or the whole grant. An unknown ID and a wrong secret take the same code path and the
/// same time. `verified` takes the place of a token of the gateway.
pub(crate) fn authenticate(
    cache: &GrantCache,
    inbound: &Inbound,
    verified: Option<Arc<VerifiedJwt>>,
) -> Result<Grant, Refusal> {
    let replica = &cache.replica;
    let generation = replica.generation();
    let (key, found) = if let Some(verified) = verified {
        let key = RequestCredentials::new(TokenIdentity::of_jwt(&verified), inbound);
        if let Some(grant) = cache.find(&key, inbound) {
            return Ok(grant);
        }
        let id = verified.grant.ok_or(Unauthenticated::Unknown);
        (key, id.map(|id| (id, PresentedToken::Issued(verified))))
    } else {
        let token = own_token(inbound).map_err(Refusal::Unauthenticated)?;
        let key = RequestCredentials::new(TokenIdentity::of_token(&token), inbound);
        if let Some(grant) = cache.find(&key, inbound) {
            return Ok(grant);
        }
        if token.class() == TokenClass::Access {
            (key, signed_in(replica, &token, &inbound.sender))
        } else {
            (key, Ok((GrantId(token.id()), PresentedToken::Token(token.hash()))))
        }
    };
    let (id, token) = found.map_err(Refusal::Unauthenticated)?;
    let sender = inbound.sender.clone();
    let is_hook = inbound.hook.is_some();
    let presented = &Presented { token, sender, is_hook };
    let (owned, mut validity) = live(replica, id, presented, |state, grant| {
        Some(for_endpoint(state, grant, presented, inbound)?.into_owned(replica, state))
    })?;
    // In OAuth, a token for another resource is invalid. A 401 makes the client get the right one.
    let owned = owned.ok_or(if inbound.sso_listener {
        Refusal::Unauthenticated(Unauthenticated::Unknown)
    } else if is_hook {
        Refusal::HookTokenNeeded
    } else {
        Refusal::ServerUnknown
    })?;
    // Work may outlast an access token, but no new request may.
    if let PresentedToken::Access(_, until) = presented.token {
        validity.period.end = validity.period.end.min(until);
    }
    let grant = owned.grant.clone();
    cache.insert(generation, key, owned, validity);
    Ok(grant)
}

/// The grant's part for the server that the path names, or the whole grant.
fn for_endpoint(
    state: &State,
    grant: &StoredGrant,
    presented: &Presented,
    inbound: &Inbound,
) -> Option<Grant> {
    match inbound.server {
        Some(server) if server == grant.server => Grant::of(state, grant, presented),
        _ if presented.is_hook => Grant::of(state, grant, presented),
        _ if state.servers.get(&grant.server).is_some_and(|it| it.upstream.is_hooks()) => None,
        None => inbound.aggregate.map(|_| Grant::whole(state, grant, presented)),
        Some(server) => {
            let (_, part) = state.parts_of(grant).find(|(_, part)| part.server == server)?;
            if closed_servers(state, presented).contains(&server) {
                None
            } else {
                Grant::of(state, part, presented)
            }
        }
    }
}

/// Whether an earlier check of the grant's token still holds.
fn is_still_open(replica: &Replica, grant: &Grant, resolved: Option<&ResolvedGrant>) -> bool {
    let validity = resolved.and_then(|it| it.validity.get());
    validity.is_some_and(|it| it.holds(replica, &grant.presented.sender))
}

/// The sign-in of an access token that has not expired.
fn signed_in(
    replica: &Replica,
    token: &Token,
    sender: &RequestSender,
) -> Result<(GrantId, PresentedToken), Unauthenticated> {
    let id = SignInId(token.id());
    let hash = token.hash();
    let wall = replica.now();
    replica.read(|state| {
        let sign_in = state.sign_ins.get(&id).ok_or(Unauthenticated::Unknown)?;
        let pair = sign_in.tokens.iter().rfind(|pair| is_same(&pair.access, &hash).into());
        let pair = pair.ok_or(Unauthenticated::Unknown)?;
        if wall.max(state.now()) >= pair.until {
            return Err(Unauthenticated::Expired);
        }
        if state.senders.sign_in_key(&id) != sender.dpop_key() {
            let fault =
                sender.dpop_key().map_or(SenderFault::ProofMissing, |_| SenderFault::ProofKey);
            return Err(Unauthenticated::Sender(fault, Some(sign_in.grant)));
        }
        let rules = pair.rules;
        Ok((sign_in.grant, PresentedToken::Access(SignedIn { id, rules }, pair.until)))
    })
}

/// Reloads a grant and its server, for requests that admission does not check, and for evaluating a
/// call again. Fails if a rotation has invalidated the token meanwhile.
pub(crate) fn refresh(replica: &Replica, grant: &Grant) -> Result<Grant, Refusal> {
    let resolved = grant.resolved(replica);
    if is_still_open(replica, grant, resolved.as_deref()) {
        return Ok(grant.clone());
    }
    let (now, validity) = live(replica, grant.id, &grant.presented, |state, now| {
        if grant.is_current(state, now) {
            return Some(grant.clone());
        }
        Grant::of(state, now, &grant.presented)
    })?;
    let now = now.filter(|now| now.server == grant.server).ok_or(Refusal::ServerUnknown)?;
    if let Some(resolved) = resolved {
        resolved.validity.get_or_init(|| validity);
    }
    Ok(now)
}

/// The servers that a grant has now, ordered by prefix, if it is still active.
pub(crate) fn parts(replica: &Replica, whole: &Grant) -> Result<Vec<GrantPart>, Refusal> {
    let (parts, _) = live(replica, whole.id, &whole.presented, |state, grant| {
        let closed = closed_servers(state, &whole.presented);
        let parts = state.parts_of(grant).filter(|(_, part)| !closed.contains(&part.server));
        let parts = parts.filter_map(|(prefix, part)| {
            let grant = Grant::of(state, part, &whole.presented)?;
            Some(GrantPart { prefix: prefix.into(), grant })
        });
        parts.collect()
    })?;
    Ok(parts)
}

/// The servers that an SSO token no longer opens, although its grant still has them.
fn closed_servers(state: &State, presented: &Presented) -> Vec<ServerId> {
    match &presented.token {
        PresentedToken::Access(under, _) => state.servers_closed_to(*under),
        PresentedToken::Issued(_) | PresentedToken::Token(_) => Vec::new(),
    }
}

/// The grant's part that has this prefix.
pub(crate) fn part(
    replica: &Replica,
    whole: &Grant,
    prefix: &str,
) -> Result<Option<GrantPart>, Refusal> {
    let named = |grant: &Grant| GrantPart { prefix: prefix.into(), grant: grant.clone() };
    let resolved = whole.resolved(replica);
    if is_still_open(replica, whole, resolved.as_deref())
        && let Some(resolved) = &resolved
        && let Some(known) = resolved.parts.lock().get(prefix)
    {
        return Ok(Some(named(&known.grant)));
    }
    let (owned, validity) = live(replica, whole.id, &whole.presented, |state, grant| {
        let part = Grant::of(state, state.part_named(grant, prefix)?, &whole.presented)?;
        Some(part.into_owned(replica, state))
    })?;
    let part = owned.as_ref().map(|owned| named(&owned.grant));
    if let Some((resolved, owned)) = resolved.zip(owned) {
        resolved.validity.get_or_init(|| validity);
        resolved.parts.lock().insert(prefix.into(), owned);
    }
    Ok(part)
}

/// Reads the grant with this ID, if the presented credentials are valid for it and it is active.
/// Whatever this depends on must be among `stream_access::triggers`, and every time that it
/// compares must be in the [`Validity`] that it returns.
fn live<T>(
    replica: &Replica,
    id: GrantId,
    presented: &Presented,
    read: impl FnOnce(&State, &StoredGrant) -> T,
) -> Result<(T, Validity), Refusal> {
    let wall = replica.now();
    let found = replica.read(|state| {
        let grant = state.grants.get(&id);
        // Use the later of the wall clock and Raft log time, which decides at admission anyway.
        let now = wall.max(state.now());
        let holder = grant.map(|grant| state.token_holder(grant));
        let stored = holder.map_or(NO_TOKEN, |grant| grant.token);
        let former = holder.and_then(|grant| grant.former_at(now));
        let opens = match &presented.token {
            PresentedToken::Access(under, _) => state.is_signed_in(*under, &id, now),
            PresentedToken::Issued(verified) => {
                let grant = grant.ok_or(Unauthenticated::Unknown)?;
                let checked = state.check_proof(&verified.proof, grant, now);
                checked.map_err(|reason| Unauthenticated::of(reason, id))?;
                true
            }
            // Compare both hashes without short-circuiting.
            PresentedToken::Token(token) => {
                (is_same(token, &stored) | is_same(token, &former.unwrap_or(NO_TOKEN))).into()
            }
        };
        let grant = if opens { grant } else { None };
        let grant = grant.ok_or(Unauthenticated::Unknown)?;
        if grant.revoked_at.is_some() {
            return Err(Unauthenticated::Revoked);
        }
        if grant.expires.is_some_and(|expires| now >= expires) {
            return Err(Unauthenticated::Expired);
        }
        if grant.not_before.is_some_and(|from| now < from) {
            return Err(Unauthenticated::NotYet);
        }
        let token_ends = match &presented.token {
            PresentedToken::Access(under, _) => state.sign_ins.get(&under.id).map(|it| it.ends),
            PresentedToken::Issued(verified) => Some(verified.proof.until),
            PresentedToken::Token(token) if is_same(token, &stored).into() => None,
            PresentedToken::Token(_) => holder.and_then(|it| it.former).map(|it| it.until),
        };
        let ends = grant.expires.into_iter().chain(token_ends).min().unwrap_or(Micros(u64::MAX));
        let holder = holder.map_or(id, |holder| holder.id);
        let binding = state.senders.binding(&holder);
        let checked = presented.sender.check(binding, now);
        checked.map_err(|fault| Unauthenticated::Sender(fault, Some(holder)))?;
        if state.is_grant_suspended(&id) {
            return Err(Unauthenticated::Suspended(holder));
        }
        let period = grant.not_before.unwrap_or(Micros(0))..ends;
        Ok((read(state, grant), Validity { period, binding: binding.cloned() }))
    });
    found.map_err(Refusal::Unauthenticated)
}

fn presented(headers: &HeaderMap, sender: &RequestSender) -> Result<Token, Unauthenticated> {
    let value = headers.get(AUTHORIZATION).ok_or(Unauthenticated::Missing)?;
    let text = value.to_str().map_err(|_| Unauthenticated::Malformed)?;
    let (scheme, token) = text.split_once(' ').ok_or(Unauthenticated::Malformed)?;
    if !scheme.eq_ignore_ascii_case(sender.dpop_key().map_or("bearer", |_| "dpop")) {
        return Err(Unauthenticated::Malformed);
    }
    Token::parse(token.trim()).map_err(|_| Unauthenticated::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_that_differ_in_any_bit_are_not_the_same() {
        let hash = TokenHash([0x5a; 32]);
        assert!(bool::from(is_same(&hash, &hash)));
        for bit in 0..256 {
            let mut other = hash;
            other.0[bit / 8] ^= 1 << (bit % 8);
            assert!(!bool::from(is_same(&hash, &other)), "{bit}");
        }
    }
}
