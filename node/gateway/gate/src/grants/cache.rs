//! The grants that requests have resolved since the configuration last changed.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::RwLock;
use smol_str::SmolStr;

use tollbook_raft::Replica;
use tollbook_state::command::ServerId;

use super::snapshot::{Grant, OwnedGrant, Validity};
use crate::inbound::Inbound;
use crate::issuers::VerifiedJwt;
use crate::token::Token;

/// With more, all are resolved again. Each takes a few kilobytes.
const GRANTS_MAX: usize = 16_384;

/// What a request has presented, and where. A wrong secret is as absent as an unknown ID.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RequestCredentials {
    token: TokenIdentity,
    address: Option<IpAddr>,
    server: Option<ServerId>,
    is_aggregate: bool,
    is_hook: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum TokenIdentity {
    Hash([u8; 32]),
    /// Where the verified JWT is in memory. The cached grant holds it, so no other is there.
    Verified(usize),
}

impl TokenIdentity {
    pub(super) fn of_token(token: &Token) -> Self {
        Self::Hash(token.hash().0)
    }

    pub(super) fn of_jwt(verified: &Arc<VerifiedJwt>) -> Self {
        Self::Verified(Arc::as_ptr(verified).addr())
    }
}

impl RequestCredentials {
    pub(super) fn new(token: TokenIdentity, inbound: &Inbound) -> Self {
        Self {
            token,
            address: inbound.from(),
            server: inbound.server,
            is_aggregate: inbound.aggregate.is_some(),
            is_hook: inbound.hook.is_some(),
        }
    }
}

/// Lets a call find its grant, and all that follows from it, without the state's lock.
pub(crate) struct GrantCache {
    pub(super) replica: Replica,
    known: RwLock<KnownGrants>,
}

#[derive(Default)]
struct KnownGrants {
    generation: u64,
    grants: HashMap<RequestCredentials, (OwnedGrant, Validity)>,
    servers: HashMap<SmolStr, ServerId>,
}

impl std::fmt::Debug for GrantCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GrantCache(..)")
    }
}

impl GrantCache {
    pub(crate) fn new(replica: Replica) -> Self {
        Self { replica, known: RwLock::default() }
    }

    pub(super) fn find(&self, key: &RequestCredentials, inbound: &Inbound) -> Option<Grant> {
        self.look_up(|known| {
            let (OwnedGrant { grant, .. }, validity) = known.grants.get(key)?;
            let is_valid = grant.presented.sender == inbound.sender
                && validity.holds(&self.replica, &inbound.sender);
            is_valid.then(|| grant.clone())
        })
    }

    /// `generation` must be from before the grant was read.
    pub(super) fn insert(
        &self,
        generation: u64,
        key: RequestCredentials,
        grant: OwnedGrant,
        validity: Validity,
    ) {
        self.change(generation, |known| drop(known.grants.insert(key, (grant, validity))));
    }

    pub(crate) fn server_named(&self, name: &str) -> Option<ServerId> {
        if let Some(server) = self.look_up(|known| known.servers.get(name).copied()) {
            return Some(server);
        }
        let generation = self.replica.generation();
        let server = self.replica.read(|state| Some(state.servers.by_name(name)?.id))?;
        self.change(generation, |known| _ = known.servers.insert(name.into(), server));
        Some(server)
    }

    /// Frees what no call can use any more, which may include a removed credential.
    pub(crate) fn forget_outdated(&self) {
        self.change(self.replica.generation(), |_| {});
    }

    fn look_up<T>(&self, find: impl FnOnce(&KnownGrants) -> Option<T>) -> Option<T> {
        let known = self.known.read();
        if known.generation == self.replica.generation() { find(&known) } else { None }
    }

    fn change(&self, generation: u64, change: impl FnOnce(&mut KnownGrants)) {
        let mut known = self.known.write();
        if generation < known.generation {
            return;
        }
        let is_outdated = generation > known.generation || known.grants.len() >= GRANTS_MAX;
        let empty = || KnownGrants { generation, ..KnownGrants::default() };
        let outdated = is_outdated.then(|| std::mem::replace(&mut *known, empty()));
        change(&mut known);
        // Other calls need not wait while the former grants are freed.
        drop(known);
        drop(outdated);
    }
}
