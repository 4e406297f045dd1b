//! Operations on the servers of a grant.

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{Command, GrantId, NewPart, PartCommand, ServerId};
use tollbook_state::{Grant, State, default_prefix, is_prefix, limits};

use crate::change::checks;
use crate::servers::hooks;
use crate::web::problem::AdminApiError;

/// A server for a grant. Server and policy may be added by the same change set.
#[derive(Clone, Copy)]
pub(crate) struct PartTerms<'a> {
    pub(crate) server: ServerId,
    pub(crate) name: &'a str,
    pub(crate) policy: Option<&'a str>,
    pub(crate) prefix: Option<&'a str>,
}

impl PartTerms<'_> {
    pub(crate) fn prefix(&self) -> String {
        self.prefix.map_or_else(|| default_prefix(self.name).into(), str::to_owned)
    }
}

/// Tracks a grant's servers as they will be after the commands built so far.
pub(crate) struct PartPlan<'a> {
    actor: &'a str,
    grant: GrantId,
    owner: Option<String>,
    taken: Vec<(String, ServerId)>,
}

impl<'a> PartPlan<'a> {
    pub(crate) fn of(state: &State, actor: &'a str, grant: &Grant) -> Self {
        let parts = state.parts_of(grant);
        let taken = parts.map(|(prefix, part)| (prefix.into(), part.server)).collect();
        Self { actor, grant: grant.id, owner: grant.owner.clone(), taken }
    }

    /// For a grant that the same change set creates, with `first` as its own server.
    pub(crate) fn of_new(
        actor: &'a str,
        grant: GrantId,
        owner: Option<&str>,
        first: Option<&PartTerms<'_>>,
    ) -> Self {
        let taken = first.map(|first| (default_prefix(first.name).into(), first.server));
        Self { actor, grant, owner: owner.map(str::to_owned), taken: taken.into_iter().collect() }
    }

    pub(crate) fn add(
        &mut self,
        state: &State,
        terms: &PartTerms<'_>,
    ) -> Result<Command, AdminApiError> {
        if self.taken.iter().any(|(_, server)| *server == terms.server) {
            return Err(refused(format!("it has the server `{}` already", terms.name)));
        }
        if self.taken.len() >= limits::GRANT_SERVERS {
            return Err(refused("a grant can have at most 256 servers".to_owned()));
        }
        self.put(state, new_id()?, terms)
    }

    /// Gives the grant's own server another prefix.
    pub(crate) fn rename_own(
        &mut self,
        state: &State,
        terms: &PartTerms<'_>,
    ) -> Result<Command, AdminApiError> {
        self.taken.retain(|(_, server)| *server != terms.server);
        self.put(state, self.grant, terms)
    }

    fn put(
        &mut self,
        state: &State,
        id: GrantId,
        terms: &PartTerms<'_>,
    ) -> Result<Command, AdminApiError> {
        // A hooks server is alone in its grant, so it can only be the first.
        let first = self.taken.first().map(|(_, server)| *server);
        for server in first.into_iter().chain([terms.server]) {
            hooks::refuse(state, server, hooks::ONLY_SERVER)?;
        }
        let prefix = terms.prefix();
        if !is_prefix(&prefix) {
            return Err(refused(format!(
                "`{}` cannot be a prefix; use up to 16 lower-case letters, digits and `-`, \
                 starting with a letter, and not `tools`",
                checks::shortened(&prefix)
            )));
        }
        if self.taken.iter().any(|(taken, _)| *taken == prefix) {
            return Err(refused(format!(
                "another of its servers has the prefix `{prefix}`; choose one for `{}` with \
                 `tollbook grant add-server --prefix`, or with `prefix` in the files",
                terms.name
            )));
        }
        self.taken.push((prefix.clone(), terms.server));
        let actor = self.actor.to_owned();
        let owner = self.owner.clone();
        let part = NewPart { id, server: terms.server, policy: terms.policy.map(str::to_owned) };
        Ok(PartCommand::Add { actor, grant: self.grant, owner, part, prefix }.into())
    }

    pub(crate) fn remove(
        &mut self,
        state: &State,
        server: ServerId,
    ) -> Result<Command, AdminApiError> {
        hooks::refuse(state, server, "its grants cannot lose it; revoke the grant instead")?;
        if self.taken.extract_if(.., |(_, one)| *one == server).count() == 0 {
            return Err(refused(
                "it does not have this server; see `tollbook grant show`".to_owned(),
            ));
        }
        let actor = self.actor.to_owned();
        let grant = self.grant;
        Ok(PartCommand::Remove { actor, grant, server }.into())
    }
}

fn new_id() -> Result<GrantId, AdminApiError> {
    let token = Token::generate(TokenClass::Grant).map_err(|_| AdminApiError::Random)?;
    Ok(GrantId(token.id()))
}

const fn refused(why: String) -> AdminApiError {
    AdminApiError::GrantServers(why)
}
