//! The cryptography behind TLS.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The algorithms of all listeners and outgoing connections.
#[expect(deprecated, reason = "`ring` has no post-quantum key exchange, as SECURITY.md says")]
#[must_use]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
