//! A node's TLS identity: the certificate that it presents to peers, and the CAs that it trusts.

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use zeroize::Zeroizing;

use tollbook_audit::Micros;

use super::key::{PeerKey, bounded};
use super::trust::{CaCertificate, ConnectionEnd, check, expires, is_for, pem};
use super::{AUTHORITIES_LIMIT, CertError, PEM_BYTES_LIMIT, name_of, node_of};
use crate::types::NodeId;

/// A node's key, its certificate, and the CAs that it trusts: one, or two during a CA rotation.
/// Complete and consistent by construction, but it may have expired.
#[derive(Debug)]
pub struct PeerIdentity {
    cluster: [u8; 16],
    node: NodeId,
    key: PeerKey,
    certificate: CertificateDer<'static>,
    trusted: Vec<CaCertificate>,
    expires: Micros,
}

impl PeerIdentity {
    /// Validates the parts of an identity and combines them.
    ///
    /// # Errors
    /// When the certificate does not match the node or the key, or is not signed by one of
    /// `trusted`; when `trusted` is empty or has more than two CAs.
    pub fn new(
        cluster: [u8; 16],
        node: NodeId,
        key: PeerKey,
        certificate: &[u8],
        trusted: Vec<CaCertificate>,
    ) -> Result<Self, CertError> {
        if trusted.is_empty() || trusted.len() > AUTHORITIES_LIMIT {
            let count = trusted.len();
            return Err(CertError::Authorities { count });
        }
        let certificate = CertificateDer::from(certificate.to_vec());
        let (named_cluster, named_node) = node_of(&certificate)?;
        if (named_cluster, named_node) != (cluster, node) {
            return Err(CertError::AnotherNode {
                named: name_of(&named_cluster, named_node),
                wanted: name_of(&cluster, node),
            });
        }
        if !is_for(&certificate, key.signs())? {
            return Err(CertError::ForeignKey);
        }
        let expires = expires(&certificate)?;
        // Verify as of the expiry time, so that a node with an expired certificate can still start
        // and report the problem.
        let last = std::time::Duration::from_micros(expires.0);
        for role in [ConnectionEnd::Dialer, ConnectionEnd::Listener] {
            let last = UnixTime::since_unix_epoch(last);
            check(&trusted, &certificate, role, last)?;
        }
        Ok(Self { cluster, node, key, certificate, trusted, expires })
    }

    /// Parses the output of [`Self::to_pem`].
    ///
    /// # Errors
    /// As [`Self::new`], and when the text is malformed.
    pub fn from_pem(cluster: [u8; 16], node: NodeId, text: &str) -> Result<Self, CertError> {
        bounded("keys and certificates", text.len(), PEM_BYTES_LIMIT)?;
        let wanted = "certificate";
        let mut certificates = Vec::new();
        for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
            certificates.push(certificate.map_err(|_| CertError::Pem { wanted })?);
        }
        let Some((own, trusted)) = certificates.split_first() else {
            return Err(CertError::Pem { wanted });
        };
        let trusted =
            trusted.iter().map(|der| CaCertificate::from_der(der)).collect::<Result<_, _>>()?;
        Self::new(cluster, node, PeerKey::from_pem(text)?, own, trusted)
    }

    /// The key, certificate and trusted CAs in PEM format. Store this in a file that only the
    /// node's user can read.
    #[must_use]
    pub fn to_pem(&self) -> Zeroizing<String> {
        let key = self.key.to_pem();
        let authorities = self.trusted.iter().map(CaCertificate::to_pem);
        let public: Vec<_> = std::iter::once(pem(&self.certificate)).chain(authorities).collect();
        // Preallocate: a reallocation would leave copies of the key in memory.
        let public = public.concat();
        let mut text = Zeroizing::new(String::with_capacity(key.len() + public.len()));
        text.push_str(&key);
        text.push_str(&public);
        text
    }

    /// A copy with a new certificate or new trusted CAs, for a renewal or either step of a CA
    /// rotation.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn renewed(
        &self,
        certificate: &[u8],
        trusted: Vec<CaCertificate>,
    ) -> Result<Self, CertError> {
        let key = self.key.copied()?;
        Self::new(self.cluster, self.node, key, certificate, trusted)
    }

    /// When the certificate expires.
    #[must_use]
    pub const fn expires(&self) -> Micros {
        self.expires
    }

    #[must_use]
    pub const fn cluster(&self) -> [u8; 16] {
        self.cluster
    }

    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }

    #[must_use]
    pub const fn key(&self) -> &PeerKey {
        &self.key
    }

    /// The node's certificate in DER.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    #[must_use]
    pub fn trusted(&self) -> &[CaCertificate] {
        &self.trusted
    }

    /// The chain to present: the node's certificate, then the trusted CAs, so that a joining node
    /// can find the CA by its fingerprint.
    pub(crate) fn chain(&self) -> Vec<CertificateDer<'static>> {
        let authorities = self.trusted.iter().map(|trusted| trusted.der.clone());
        std::iter::once(self.certificate.clone()).chain(authorities).collect()
    }
}
