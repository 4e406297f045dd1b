//! The secrets in one-time links, codes and cookies, and the digests that identify them in the
//! state.

use std::time::Duration;

use tollbook_base::times::after;
use tollbook_state::command::{Micros, Ticket, TicketHolder, TokenHash};

use tollbook_oauth::random::random_text;

/// What a secret gives access to. It is hashed with the secret, so a secret has only one purpose.
#[derive(Clone, Copy, Debug)]
pub enum TicketPurpose<'a> {
    /// The console, for the browser that has the verifier of this PKCE challenge.
    Console(&'a str),
    /// "My access", with a PKCE challenge. The link for a grant has an empty challenge.
    Access(&'a str),
    /// `tollbook login`, with a PKCE challenge.
    Login(&'a str),
    /// A session cookie.
    Session,
    /// One confirmation of a call. The text identifies the session, the call and the choice.
    Confirmation(&'a str),
    /// Nothing: the ticket marks an authentication of this account as used.
    UsedAuthentication(&'a str),
}

impl TicketPurpose<'_> {
    pub fn hash(self, secret: &str) -> TokenHash {
        let (context, challenge) = match self {
            Self::Console(challenge) => ("tollbook console code 1", challenge),
            Self::Access(challenge) => ("tollbook access code 1", challenge),
            Self::Login(challenge) => ("tollbook login code 1", challenge),
            Self::Session => ("tollbook session 1", ""),
            Self::Confirmation(binding) => ("tollbook confirmation code 1", binding),
            Self::UsedAuthentication(account) => ("tollbook used authentication 1", account),
        };
        TokenHash(
            *blake3::keyed_hash(
                &blake3::derive_key(context, challenge.as_bytes()),
                secret.as_bytes(),
            )
            .as_bytes(),
        )
    }

    /// A new secret and its ticket.
    pub fn draw(self, holder: TicketHolder, now: Micros, life: Duration) -> (String, Ticket) {
        let secret = random_text();
        let hash = self.hash(&secret);
        (secret, Ticket { hash, holder, until: after(now, life), is_used: false })
    }
}
