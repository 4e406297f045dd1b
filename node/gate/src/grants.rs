//! Authentication: resolves a bearer token to a grant.

use http::HeaderMap;
use http::header::AUTHORIZATION;
use subtle::ConstantTimeEq as _;

use tollbook_raft::Replica;
use tollbook_state::command::{
    GrantId, Micros, ServerId, SignInId, SignedIn, TokenHash, Transport, Upstream,
};
use tollbook_upstream::stdio::ProcessOwner;

use crate::answer::refusal::{Refusal, Unauthenticated};
use crate::inbound::Inbound;
use crate::token::{Token, TokenClass};

/// A grant whose token was presented and found live, as it stood then. Only this module makes one.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    /// Public handle.
    pub(crate) id: GrantId,
    /// The server that it is for.
    pub(crate) server: ServerId,
    /// Which revision of the grant this is.
    pub(crate) revision: u64,
    /// Which revision of its server was seen with it.
    pub(crate) server_revision: u64,
    /// Where the server is.
    pub(crate) upstream: Upstream,
    /// Name of its policy; none denies all.
    pub(crate) policy: Option<String>,
    /// Whether the gate signs in at its server.
    pub(crate) is_connected: bool,
    presented: Presented,
}

/// What a client has shown.
#[derive(Clone, Copy, Debug)]
enum Presented {
    /// An access token of this sign-in, valid until then. What it began lasts with the sign-in.
    Access(SignedIn, Micros),
    /// Hash of a grant's own token.
    Token(TokenHash),
}

impl Grant {
    /// The sign-in that it is used by, and when the access token that was shown ends.
    pub(crate) fn sign_in(&self) -> Option<(SignedIn, Micros)> {
        match self.presented {
            Presented::Access(under, until) => Some((under, until)),
            Presented::Token(_) => None,
        }
    }

    /// For whom its server keeps a process or a stream.
    pub(crate) fn holder(&self) -> ProcessOwner {
        ProcessOwner {
            grant: self.id,
            server: self.server,
            revision: self.server_revision,
        }
    }

    /// Whether each node has the server for itself, so that a session stays where it began.
    pub(crate) fn is_served_here(&self) -> bool {
        self.upstream.url().is_none() || self.upstream.transport() == Transport::Events
    }
}

/// What an unknown id is compared with. No token hashes to it.
const NOBODY: TokenHash = TokenHash([0; 32]);

/// The id under which the gate itself asks a server. No token has it.
pub(crate) const OWN: GrantId = GrantId([0; 12]);

/// What the gate itself asks a server under. It has no policy, so no call could be admitted by it.
pub(crate) fn own(state: &tollbook_state::State, id: ServerId) -> Option<Grant> {
    let (server, is_connected) = (state.server(&id)?, state.connector(&id).is_some());
    // The tokens of a connection are found by way of a grant.
    let any = || {
        state
            .grants()
            .find(|grant| grant.server == id && grant.revoked_at.is_none())
    };
    Some(Grant {
        id: if is_connected { any()?.id } else { OWN },
        server: id,
        revision: 0,
        server_revision: server.revision,
        upstream: server.upstream.clone(),
        policy: None,
        is_connected,
        presented: Presented::Token(NOBODY),
    })
}

/// The grant whose token the request carries, if it is live and for the server that the path names.
/// An unknown id and a wrong secret take the same way and the same time.
pub(crate) fn authenticate(replica: &Replica, inbound: &Inbound) -> Result<Grant, Refusal> {
    let token = presented(&inbound.headers).map_err(Refusal::Unauthenticated)?;
    // Each listener has its own tokens. A peer that passes a request on has seen to that.
    let takes_access = inbound.of_people || inbound.source.is_none();
    let found = if token.class() == TokenClass::Grant && !inbound.of_people {
        Ok((GrantId(token.id()), Presented::Token(token.hash())))
    } else if token.class() == TokenClass::Access && takes_access {
        signed_in(replica, &token)
    } else {
        Err(Unauthenticated::Malformed)
    };
    let (id, presented) = found.map_err(Refusal::Unauthenticated)?;
    let grant = live(replica, id, presented)?;
    let grant = grant.filter(|grant| inbound.server == Some(grant.server));
    // In OAuth a token for another resource is no token: the client then asks for the right one.
    grant.ok_or(if inbound.of_people {
        Refusal::Unauthenticated(Unauthenticated::Unknown)
    } else {
        Refusal::ServerUnknown
    })
}

/// The sign-in of an access token whose time is not over.
fn signed_in(replica: &Replica, token: &Token) -> Result<(GrantId, Presented), Unauthenticated> {
    let (id, hash, wall) = (SignInId(token.id()), token.hash(), replica.now());
    replica.read(|state| {
        let sign_in = state.sign_in(&id).ok_or(Unauthenticated::Unknown)?;
        let pair = sign_in
            .tokens
            .iter()
            .rfind(|pair| pair.access.0.ct_eq(&hash.0).into());
        let pair = pair.ok_or(Unauthenticated::Unknown)?;
        if wall.max(state.now()) >= pair.until {
            return Err(Unauthenticated::Expired);
        }
        let rules = pair.rules;
        Ok((
            sign_in.grant,
            Presented::Access(SignedIn { id, rules }, pair.until),
        ))
    })
}

/// The same grant as it stands now, with its server: for what is not held against both at
/// admission, and for deciding again. A token that a rotation has ended meanwhile opens nothing
/// more.
pub(crate) fn refresh(replica: &Replica, grant: &Grant) -> Result<Grant, Refusal> {
    let now = live(replica, grant.id, grant.presented)?;
    let now = now.filter(|now| now.server == grant.server);
    now.ok_or(Refusal::ServerUnknown)
}

/// The grant of this id, if what was shown opens it, if it is live, and if its server exists.
fn live(replica: &Replica, id: GrantId, presented: Presented) -> Result<Option<Grant>, Refusal> {
    let wall = replica.now();
    let found = replica.read(|state| {
        let grant = state.grant(&id);
        // The later of both clocks: the log's own decides at admission anyway.
        let now = wall.max(state.now());
        let stored = grant.map_or(NOBODY, |grant| grant.token);
        let former = grant.and_then(|grant| grant.former_at(now));
        let opens = match presented {
            Presented::Access(under, _) => state.is_signed_in(under, &id, now),
            // Both are compared, whatever the first comparison comes to.
            Presented::Token(token) => {
                (token.0.ct_eq(&stored.0) | token.0.ct_eq(&former.unwrap_or(NOBODY).0)).into()
            }
        };
        let grant = grant.filter(|_| opens).ok_or(Unauthenticated::Unknown)?;
        if grant.revoked_at.is_some() {
            return Err(Unauthenticated::Revoked);
        }
        if grant.expires.is_some_and(|expires| now >= expires) {
            return Err(Unauthenticated::Expired);
        }
        if grant.not_before.is_some_and(|from| now < from) {
            return Err(Unauthenticated::NotYet);
        }
        let server = state.server(&grant.server).map(|server| Grant {
            id: grant.id,
            server: grant.server,
            revision: grant.revision,
            server_revision: server.revision,
            upstream: server.upstream.clone(),
            policy: grant.policy.clone(),
            is_connected: state.connector(&grant.server).is_some(),
            presented,
        });
        Ok(server)
    });
    found.map_err(Refusal::Unauthenticated)
}

fn presented(headers: &HeaderMap) -> Result<Token, Unauthenticated> {
    let value = headers.get(AUTHORIZATION).ok_or(Unauthenticated::Missing)?;
    let text = value.to_str().map_err(|_| Unauthenticated::Malformed)?;
    let (scheme, token) = text.split_once(' ').ok_or(Unauthenticated::Malformed)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(Unauthenticated::Malformed);
    }
    Token::parse(token.trim()).map_err(|_| Unauthenticated::Malformed)
}
