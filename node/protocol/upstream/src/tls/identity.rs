//! The client certificate that a connection presents.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::files::{self, TlsFileError, TlsFileFault};

/// A certificate chain with its private key. Cheap to clone.
#[derive(Clone)]
pub struct ClientIdentity {
    /// The hash of the certificates. Only equal identities share connections.
    digest: blake3::Hash,
    certified: Arc<CertifiedKey>,
}

impl ClientIdentity {
    /// Reads PEM text that has the certificate, then its chain, and the key.
    pub fn parse(pem: &[u8]) -> Result<Self, TlsFileFault> {
        Self::of(&files::certificate_blocks(pem)?, pem)
    }

    /// Reads two PEM files, which can be the same. Blocks.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, TlsFileError> {
        let chain = files::read(certificate, files::certificate_blocks)?;
        files::read(key, |key| Self::of(&chain, key))
    }

    fn of(chain: &str, key: &[u8]) -> Result<Self, TlsFileFault> {
        let certificates = files::certificates(chain)?;
        let key = files::private_key(key)?;
        let provider = super::provider::crypto_provider();
        let certified = CertifiedKey::from_der(certificates, key, &provider);
        Ok(Self {
            digest: blake3::hash(chain.as_bytes()),
            certified: Arc::new(certified.map_err(|_| TlsFileFault::KeyMismatch)?),
        })
    }

    /// The first certificate of the chain.
    #[must_use]
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.certified.cert.first()
    }

    /// A copy of `config` that presents this identity.
    #[must_use]
    pub fn added_to(&self, config: &ClientConfig) -> Arc<ClientConfig> {
        let mut config = config.clone();
        let resolver = SingleCertAndKey::from(Arc::clone(&self.certified));
        config.client_auth_cert_resolver = Arc::new(resolver);
        // A resumed session keeps the identity that it began with, which may be another one.
        config.resumption = Resumption::disabled();
        Arc::new(config)
    }
}

impl PartialEq for ClientIdentity {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl Eq for ClientIdentity {}

impl Hash for ClientIdentity {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

impl fmt::Debug for ClientIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientIdentity({})", self.digest)
    }
}
