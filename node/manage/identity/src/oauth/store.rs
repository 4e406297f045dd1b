//! Stores OAuth tokens as encrypted credentials of the cluster, and commits OAuth commands to the
//! Raft log.

use std::sync::Arc;
use std::time::Duration;

use zeroize::Zeroizing;

use tollbook_control::vault::Vault;
use tollbook_raft::{CommitError, Replica};
use tollbook_state::command::{Command, CredentialPut, CredentialVersion, OAuthCommand, ServerId};
use tollbook_state::{
    CommandResult, GATEWAY_ACTOR, Micros, PROVIDER_TOKENS, State, Unauthorised, limits,
    server_tokens,
};
use tollbook_upstream::secret::Reference;

use tollbook_oauth::client::Tokens;
use tollbook_oauth::error::OAuthError;

/// The timeout for one commit; longer than an election.
const COMMIT_WITHIN: Duration = Duration::from_secs(5);
/// Attempts to change a row that other requests are changing concurrently.
const TRIES: usize = 16;

/// Identifies a set of stored tokens.
#[derive(Clone, Debug)]
pub enum TokenSlot {
    /// A user's tokens from the identity provider.
    Provider(String),
    /// Tokens for a server: a user's own, or shared ones if `None`.
    Server(ServerId, Option<String>),
}

impl TokenSlot {
    pub(super) fn owner(&self) -> Option<&str> {
        match self {
            Self::Provider(owner) => Some(owner),
            Self::Server(_, owner) => owner.as_deref(),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Provider(_) => PROVIDER_TOKENS.to_owned(),
            Self::Server(server, _) => server_tokens(server),
        }
    }
}

/// One stored version of a set of tokens.
#[derive(Clone, Debug)]
pub(crate) struct StoredTokens {
    pub(crate) at: CredentialVersion,
    pub(super) tokens: Tokens,
}

/// Reads and commits OAuth tokens, which are stored as encrypted credentials.
#[derive(Debug)]
pub struct TokenStore {
    pub replica: Replica,
    pub vault: Arc<Vault>,
}

impl TokenStore {
    /// The time by this node's clock, or the replicated time if that is later.
    pub fn now(&self) -> Micros {
        self.replica.read(State::now).max(self.replica.now())
    }

    /// `None` if no account was connected, or the issuer has invalidated the tokens.
    pub(crate) fn tokens(&self, slot: &TokenSlot) -> Result<Option<StoredTokens>, OAuthError> {
        let reference = Reference::Stored(slot.name());
        let found = self
            .vault
            .open(&reference, |state| state.credential(slot.owner(), reference.name()))?;
        let Some((id, kept)) = found else {
            return Ok(None);
        };
        let tokens = serde_json::from_slice(kept.value.as_bytes());
        let tokens = tokens.map_err(|_| OAuthError::Unreadable { what: "stored tokens" })?;
        Ok(Some(StoredTokens { at: CredentialVersion { id, version: kept.version }, tokens }))
    }

    /// The value of a shared credential.
    pub(super) fn secret(&self, reference: &Reference) -> Result<Option<String>, OAuthError> {
        let found = self.vault.open(reference, |state| state.credential(None, reference.name()))?;
        let line = found.map(|(_, kept)| kept.value.into_line(reference)).transpose()?;
        Ok(line.map(|line| String::from_utf8_lossy(line.as_bytes()).into_owned()))
    }

    /// Encrypts tokens as the successor of the version `after`, or as a new credential.
    pub fn seal(
        &self,
        slot: &TokenSlot,
        tokens: &Tokens,
        after: Option<CredentialVersion>,
    ) -> Result<CredentialPut, OAuthError> {
        let json = Zeroizing::new(serde_json::to_vec(tokens).unwrap_or_default());
        if json.len() > limits::TOKENS_BYTES {
            return Err(OAuthError::TokensTooLarge);
        }
        let put = self.vault.seal(GATEWAY_ACTOR, &slot.name(), slot.owner(), &json, after)?;
        let most = self.replica.read(|state| state.sealed_bytes_max(&put.name));
        (put.sealed.len() <= most).then_some(put).ok_or(OAuthError::TokensTooLarge)
    }

    /// Encrypts tokens from a browser sign-in, to replace any that are stored now.
    pub(crate) fn seal_replacing_current(
        &self,
        slot: &TokenSlot,
        tokens: &Tokens,
    ) -> Result<CredentialPut, OAuthError> {
        let after = self.vault.version(&slot.name(), slot.owner());
        let mut tokens = tokens.clone();
        if let (TokenSlot::Provider(_), Ok(Some(old))) = (slot, self.tokens(slot)) {
            // Some providers issue a refresh token only the first time. The account is the same.
            tokens.refresh = tokens.refresh.or(old.tokens.refresh);
            if let Some((new, old)) = tokens.groups_source.as_mut().zip(old.tokens.groups_source) {
                new.is_renewed |= old.is_renewed && old.claim == new.claim;
            }
        }
        self.seal(slot, &tokens, after)
    }

    pub async fn commit(&self, command: impl Into<Command>) -> Result<CommandResult, OAuthError> {
        let commit = tokio::time::timeout(COMMIT_WITHIN, self.replica.commit(&command.into()));
        Ok(commit.await.unwrap_or(Err(CommitError::Unknown))?)
    }

    /// Commits the command that `make` builds, and rebuilds it after a conflict, up to `TRIES`
    /// times.
    pub async fn apply(
        &self,
        make: impl Fn() -> Result<OAuthCommand, OAuthError>,
    ) -> Result<(), OAuthError> {
        for _ in 0..TRIES {
            if is_applied(&self.commit(make()?).await?)? {
                return Ok(());
            }
        }
        Err(OAuthError::Changed)
    }
}

/// Returns false after a conflict with another change. The command can then be rebuilt and retried.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other result is a refusal")]
pub(crate) fn is_applied(result: &CommandResult) -> Result<bool, OAuthError> {
    match result {
        CommandResult::Put { .. } | CommandResult::Recorded { .. } => Ok(true),
        CommandResult::Conflict { .. } | CommandResult::Stale => Ok(false),
        CommandResult::Full(bound) => Err(OAuthError::Full(*bound)),
        CommandResult::Rejected(rejection) => Err(OAuthError::Rejected(*rejection)),
        CommandResult::Unauthorised(Unauthorised::Unknown) => Err(OAuthError::OtherAccount),
        CommandResult::Unauthorised(Unauthorised::Suspended) => Err(OAuthError::Suspended),
        CommandResult::Unauthorised(_) => Err(OAuthError::Barred),
        _ => Err(OAuthError::Changed),
    }
}
