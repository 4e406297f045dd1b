//! Authentication: resolves a bearer token to a grant.

use std::ops::Deref;
use std::sync::Arc;

use http::HeaderMap;
use http::header::AUTHORIZATION;
use smol_str::SmolStr;
use subtle::{Choice, ConstantTimeEq as _};

use crate::issuers::VerifiedJwt;
use tollbook_raft::Replica;
use tollbook_state::command::{
    GrantId, IssuerProof, Micros, SenderEvidence, ServerId, SignInId, SignedIn, TokenHash,
    Transport, Upstream, UserId,
};
use tollbook_state::{Grant as StoredGrant, Server, State};
use tollbook_tokens::jwt::{Claims, is_jwt};
use tollbook_upstream::stdio::{GATEWAY_GRANT, ProcessOwner};

use crate::answer::refusal::{Refusal, Unauthenticated};
use crate::inbound::Inbound;
use crate::limits::Party;
use crate::sender::{RequestSender, SenderFault};
use crate::token::{Token, TokenClass};

/// A snapshot of a grant that was active when its token was presented. Only this module creates
/// one.
#[derive(Clone, Debug)]
pub(crate) struct Grant(Arc<GrantSnapshot>);

impl Deref for Grant {
    type Target = GrantSnapshot;

    fn deref(&self) -> &GrantSnapshot {
        &self.0
    }
}

/// The content of a [`Grant`], which all steps of a request share.
#[derive(Debug)]
pub(crate) struct GrantSnapshot {
    /// The grant's public ID.
    pub(crate) id: GrantId,
    pub(crate) server: ServerId,
    pub(crate) revision: u64,
    /// The server's revision at the time of the snapshot.
    pub(crate) server_revision: u64,
    /// The grant's owner, if the server is a stdio server.
    user: Option<UserId>,
    /// Where the server is.
    pub(crate) upstream: Upstream,
    /// The name of the grant's policy. `None` denies everything.
    pub(crate) policy: Option<String>,
    /// Whether the gateway uses upstream OAuth for the server.
    pub(crate) is_connected: bool,
    /// Whose share of the node its calls use.
    pub(crate) party: Party,
    presented: Presented,
}

/// The credentials that a client has presented.
#[derive(Clone, Debug)]
struct Presented {
    token: PresentedToken,
    sender: RequestSender,
    /// An agent can read its hook token, so hooks and MCP endpoints never accept the same token.
    is_hook: bool,
}

#[derive(Clone, Debug)]
enum PresentedToken {
    /// An access token of this sign-in, with its expiry. Work that the token started may continue
    /// as long as the sign-in lasts.
    Access(SignedIn, Micros),
    /// Hash of a grant's own token.
    Token(TokenHash),
    /// A trusted issuer vouches for the caller. Work ends when that proof expires.
    Issued(Arc<VerifiedJwt>),
}

impl Grant {
    /// None if its server does not exist, or is not of the kind that the request is for.
    fn of(state: &State, grant: &StoredGrant, presented: &Presented) -> Option<Self> {
        let server = state
            .servers
            .get(&grant.server)
            .filter(|server| server.upstream.is_hooks() == presented.is_hook)?;
        Some(Self(Arc::new(GrantSnapshot {
            id: grant.id,
            server: grant.server,
            revision: grant.revision,
            server_revision: server.revision,
            user: process_user(state, server, &grant.id),
            upstream: server.upstream.clone(),
            policy: grant.policy.clone(),
            is_connected: state.connectors.get(&grant.server).is_some(),
            party: party_of(state, grant),
            presented: presented.clone(),
        })))
    }

    /// Whether [`Self::of`] would give the same snapshot now.
    fn is_current(&self, state: &State, grant: &StoredGrant) -> bool {
        // No `..`, so that a new field cannot be forgotten here.
        let GrantSnapshot {
            id,
            server,
            revision,
            server_revision,
            user,
            upstream,
            policy,
            is_connected,
            party,
            presented: _,
        } = &**self;
        (*id, *server, *revision, policy) == (grant.id, grant.server, grant.revision, &grant.policy)
            && *party == party_of(state, grant)
            && *is_connected == state.connectors.get(server).is_some()
            && state.servers.get(server).is_some_and(|now| {
                (now.revision, &now.upstream) == (*server_revision, upstream)
                    && *user == process_user(state, now, id)
            })
    }

    /// Represents all servers of a grant until a request is rewritten for one of them. It has no
    /// server and no policy, so it cannot admit a call.
    fn whole(state: &State, grant: &StoredGrant, presented: &Presented) -> Self {
        Self(Arc::new(GrantSnapshot {
            id: grant.id,
            server: ServerId::ALL,
            revision: grant.revision,
            server_revision: 0,
            user: None,
            upstream: Upstream::Http { url: String::new(), headers: Vec::new() },
            policy: None,
            is_connected: false,
            party: party_of(state, grant),
            presented: presented.clone(),
        }))
    }

    /// The sign-in through which the grant is used, and the expiry of the presented access token.
    pub(crate) fn sign_in(&self) -> Option<(SignedIn, Micros)> {
        match self.presented.token {
            PresentedToken::Access(under, until) => Some((under, until)),
            PresentedToken::Token(_) | PresentedToken::Issued(_) => None,
        }
    }

    /// When the presented token and the client certificate expire.
    pub(crate) fn credential_expiries(&self) -> impl Iterator<Item = Micros> {
        let token = match &self.presented.token {
            PresentedToken::Access(_, until) => Some(*until),
            PresentedToken::Issued(verified) => Some(verified.proof.until),
            PresentedToken::Token(_) => None,
        };
        token.into_iter().chain(self.presented.sender.certificate_expiry())
    }

    /// The claims of the caller's JWT.
    pub(crate) fn claims(&self) -> Option<&Claims> {
        match &self.presented.token {
            PresentedToken::Issued(verified) => Some(&verified.claims),
            PresentedToken::Access(..) | PresentedToken::Token(_) => None,
        }
    }

    /// The issuer that vouches for the caller, and the caller's subject.
    pub(crate) fn issuer_proof(&self) -> Option<&IssuerProof> {
        match &self.presented.token {
            PresentedToken::Issued(verified) => Some(&verified.proof),
            PresentedToken::Access(..) | PresentedToken::Token(_) => None,
        }
    }

    /// The evidence about the sender, beyond the token, for the audit log.
    pub(crate) fn evidence(&self, state: &State) -> SenderEvidence {
        let holder = state.parent_of(&self.id).map_or(self.id, |parent| parent.id);
        self.presented.sender.evidence(state.senders.binding(&holder))
    }

    /// Whether this represents the gateway itself rather than a client.
    pub(crate) fn is_own(&self) -> bool {
        self.revision == 0
    }

    /// The key under which a process or stream of the server is held for this grant.
    pub(crate) fn holder(&self) -> ProcessOwner {
        ProcessOwner {
            grant: self.id,
            server: self.server,
            revision: self.server_revision,
            user: self.user,
        }
    }

    /// Whether the server's process or stream is node-local, so that a session stays on its first
    /// node.
    pub(crate) fn is_served_here(&self) -> bool {
        self.upstream.url().is_none() || self.upstream.transport() == Transport::Events
    }
}

/// The dummy hash that is compared for an unknown ID. No token hashes to it.
const NO_TOKEN: TokenHash = TokenHash([0; 32]);

/// Compares in constant time, by words, because `subtle` hides each step from the optimiser.
fn is_same(one: &TokenHash, other: &TokenHash) -> Choice {
    let words = one.0.as_chunks().0.iter().zip(other.0.as_chunks().0);
    let differences = words.map(|(a, b)| u64::from_ne_bytes(*a) ^ u64::from_ne_bytes(*b));
    differences.fold(0, |all, difference| all | difference).ct_eq(&0)
}

fn party_of(state: &State, grant: &StoredGrant) -> Party {
    let holder = state.token_holder(grant);
    let user = state.acting_user(holder);
    let user = user.and_then(|_| state.directory.grant_history(&holder.id)?.user);
    user.map_or(Party::Grant(holder.id), Party::User)
}

/// The user whose home a stdio server's process gets. Other servers need no lookup.
pub(crate) fn process_user(state: &State, server: &Server, grant: &GrantId) -> Option<UserId> {
    server.upstream.stdio()?;
    if let Some(grant) = state.grants.get(grant) {
        state.acting_user(grant)?;
    }
    state.directory.grant_history(grant)?.user
}

/// The grant for the gateway's own requests to a server. It has no policy, so it cannot admit a
/// call.
pub(crate) fn own(state: &State, id: ServerId) -> Option<Grant> {
    let server = state.servers.get(&id)?;
    let is_connected = state.connectors.get(&id).is_some();
    if server.upstream.is_hooks() {
        return None;
    }
    // A server's OAuth tokens are looked up through a grant.
    let any = || {
        state
            .grants
            .on_server(id)
            .filter(|grant| grant.revoked_at.is_none())
            .find(|grant| !state.is_grant_suspended(&grant.id))
    };
    Some(Grant(Arc::new(GrantSnapshot {
        id: if is_connected { any()?.id } else { GATEWAY_GRANT },
        server: id,
        revision: 0,
        server_revision: server.revision,
        user: None,
        upstream: server.upstream.clone(),
        policy: None,
        is_connected,
        party: Party::Grant(GATEWAY_GRANT),
        presented: Presented {
            token: PresentedToken::Token(NO_TOKEN),
            sender: RequestSender::default(),
            is_hook: false,
        },
    })))
}

/// The JWT that a request carries as its bearer token. The SSO listener accepts none.
pub(crate) fn bearer_jwt(inbound: &Inbound) -> Option<&[u8]> {
    let value = inbound.headers.get(AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked("bearer ".len())?;
    let is_bearer_jwt = is_jwt(token) && scheme.eq_ignore_ascii_case(b"bearer ");
    (is_bearer_jwt && !inbound.sso_listener).then_some(token)
}

/// The grant that a token of the gateway names, and what the token proves.
fn own_token(
    replica: &Replica,
    inbound: &Inbound,
) -> Result<(GrantId, PresentedToken), Unauthenticated> {
    let sender = &inbound.sender;
    let proof = inbound.proof.map_err(|fault| Unauthenticated::Sender(fault, None));
    let token = proof.and_then(|_| presented(&inbound.headers, sender))?;
    // Each listener accepts its own class of tokens. A forwarding peer has already checked that.
    let takes_access = inbound.sso_listener || inbound.source.is_none();
    if token.class() == TokenClass::Grant && !inbound.sso_listener {
        Ok((GrantId(token.id()), PresentedToken::Token(token.hash())))
    } else if token.class() == TokenClass::Access && takes_access {
        signed_in(replica, &token, sender)
    } else {
        Err(Unauthenticated::Malformed)
    }
}

/// The grant whose token the request carries, if it is active: its part for the server that the
/// path names, or the whole grant. An unknown ID and a wrong secret take the same code path and the
/// same time. `verified` takes the place of a token of the gateway.
pub(crate) fn authenticate(
    replica: &Replica,
    inbound: &Inbound,
    verified: Option<Arc<VerifiedJwt>>,
) -> Result<Grant, Refusal> {
    let found = match verified {
        Some(verified) => {
            let id = verified.grant.ok_or(Unauthenticated::Unknown);
            id.map(|id| (id, PresentedToken::Issued(verified)))
        }
        None => own_token(replica, inbound),
    };
    let (id, token) = found.map_err(Refusal::Unauthenticated)?;
    let sender = inbound.sender.clone();
    let is_hook = inbound.hook.is_some();
    let presented = &Presented { token, sender, is_hook };
    let grant = live(replica, id, presented, |state, grant| match inbound.server {
        Some(server) if server == grant.server => Grant::of(state, grant, presented),
        _ if is_hook => Grant::of(state, grant, presented),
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
    })?;
    // In OAuth, a token for another resource is invalid. A 401 makes the client get the right one.
    grant.ok_or(if inbound.sso_listener {
        Refusal::Unauthenticated(Unauthenticated::Unknown)
    } else if is_hook {
        Refusal::HookTokenNeeded
    } else {
        Refusal::ServerUnknown
    })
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
    let now = live(replica, grant.id, &grant.presented, |state, now| {
        if grant.is_current(state, now) {
            return Some(grant.clone());
        }
        Grant::of(state, now, &grant.presented)
    })?;
    let now = now.filter(|now| now.server == grant.server);
    now.ok_or(Refusal::ServerUnknown)
}

/// One server of a grant.
#[derive(Clone, Debug)]
pub(crate) struct GrantPart {
    pub(crate) prefix: SmolStr,
    pub(crate) grant: Grant,
}

/// The servers that a grant has now, ordered by prefix, if it is still active.
pub(crate) fn parts(replica: &Replica, whole: &Grant) -> Result<Vec<GrantPart>, Refusal> {
    live(replica, whole.id, &whole.presented, |state, grant| {
        let closed = closed_servers(state, &whole.presented);
        let parts = state.parts_of(grant).filter(|(_, part)| !closed.contains(&part.server));
        let parts = parts.filter_map(|(prefix, part)| {
            let grant = Grant::of(state, part, &whole.presented)?;
            Some(GrantPart { prefix: prefix.into(), grant })
        });
        parts.collect()
    })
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
    live(replica, whole.id, &whole.presented, |state, grant| {
        let grant = Grant::of(state, state.part_named(grant, prefix)?, &whole.presented)?;
        Some(GrantPart { prefix: prefix.into(), grant })
    })
}

/// Reads the grant with this ID, if the presented credentials are valid for it and it is active.
/// Whatever this depends on must be among `stream_access::triggers`.
fn live<T>(
    replica: &Replica,
    id: GrantId,
    presented: &Presented,
    read: impl FnOnce(&State, &StoredGrant) -> T,
) -> Result<T, Refusal> {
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
        let holder = holder.map_or(id, |holder| holder.id);
        let checked = presented.sender.check(state.senders.binding(&holder), now);
        checked.map_err(|fault| Unauthenticated::Sender(fault, Some(holder)))?;
        if state.is_grant_suspended(&id) {
            return Err(Unauthenticated::Suspended(holder));
        }
        Ok(read(state, grant))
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
