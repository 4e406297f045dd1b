//! The interface through which calls obtain upstream OAuth tokens, which are refreshed at the
//! issuer.

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;

use tollbook_commands::command::SignInId;

use crate::secret::StoredCredential;
#[cfg(feature = "stdio")]
use crate::stdio::ProcessOwner;

/// Why a call has no token for its server. The message is for the client, and has no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoToken(pub String);

/// Obtains and renews tokens. Each future ends within 15 s, and may be dropped at any time.
#[cfg(feature = "stdio")]
pub trait Broker: fmt::Debug + Send + Sync {
    /// Returns once the server can be called: its OAuth token is ready, if it uses one, and so
    /// is an exchanged token for each of these audiences.
    fn prepare<'a>(
        &'a self,
        caller: ProcessOwner,
        audiences: Vec<&'a str>,
    ) -> BoxFuture<'a, Result<(), NoToken>>;

    /// The current `Authorization` value for the server at `url`.
    fn bearer(&self, caller: ProcessOwner, url: &str) -> Result<StoredCredential, NoToken>;

    /// Replaces an `Authorization` value that the server has rejected. Returns true once there is a
    /// new one, or false if none is available now.
    fn replace<'a>(
        &'a self,
        caller: ProcessOwner,
        refused: &'a StoredCredential,
    ) -> BoxFuture<'a, Result<bool, NoToken>>;

    /// The stored claims of an SSO user that the SSO rules let policies read. `None` if unknown.
    fn user_claims(&self, owner: &str) -> Option<serde_json::Map<String, serde_json::Value>>;

    /// Checks that the identity provider and the rules still admit a sign-in that is not being
    /// refreshed. If they do, returns the time until the next check is due.
    fn confirm(&self, sign_in: SignInId) -> BoxFuture<'_, Option<Duration>>;
}
