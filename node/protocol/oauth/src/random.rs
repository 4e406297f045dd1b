//! Random text for states, nonces and session secrets.

use oauth2::CsrfToken;

/// 192 random bits, as text that is safe in a URL and in a cookie name.
#[must_use]
pub fn random_text() -> String {
    CsrfToken::new_random_len(24).into_secret()
}
