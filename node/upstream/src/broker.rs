//! The interface through which calls obtain upstream OAuth tokens, which are refreshed at the
//! issuer.

use std::fmt;

use futures_util::future::BoxFuture;

use tollbook_state::command::{GrantId, SignInId};

use crate::secret::StoredCredential;

/// Why a call has no token for its server, in words for its client. They hold no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoToken(pub String);

/// Obtains and renews tokens. Each future ends within 15 s, and may be dropped at any time.
pub trait Broker: fmt::Debug + Send + Sync {
    /// Returns once the grant's server can be called: with the token of its connection, if it has
    /// one, and with one that was exchanged for each of these audiences.
    fn prepare<'a>(
        &'a self,
        grant: GrantId,
        audiences: Vec<&'a str>,
    ) -> BoxFuture<'a, Result<(), NoToken>>;

    /// The `Authorization` of the connection to the grant's server at `url`, as of now.
    fn bearer(&self, grant: GrantId, url: &str) -> Result<StoredCredential, NoToken>;

    /// The server has refused this value of `Authorization`. Returns once there is another one;
    /// false: none is to be had now.
    fn replace<'a>(
        &'a self,
        grant: GrantId,
        refused: &'a StoredCredential,
    ) -> BoxFuture<'a, Result<bool, NoToken>>;

    /// Whether provider and rules still admit a sign-in whose client does not refresh it.
    fn confirm(&self, sign_in: SignInId) -> BoxFuture<'_, bool>;
}
