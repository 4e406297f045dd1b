//! The cluster CA, which issues node certificates.

use std::fmt;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber, date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

use tollbook_audit::Micros;

use super::key::{PeerKey, ProvedKey};
use super::trust::{CaCertificate, is_for};
use super::{AUTHORITY_LIFE, BACKDATE, CertError, name_of};
use crate::types::NodeId;

/// The latest time that a certificate can contain: the end of the year 9999.
const LAST_SECOND: u64 = 253_402_300_799;

/// The cluster CA, which signs node certificates. Its holder can impersonate any node.
pub struct Authority {
    cluster: [u8; 16],
    key: PeerKey,
    certificate: CaCertificate,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority")
            .field("certificate", &self.certificate.fingerprint())
            .finish_non_exhaustive()
    }
}

impl Authority {
    /// Generates a cluster CA that is valid for [`AUTHORITY_LIFE`].
    ///
    /// # Errors
    /// When the system has no randomness, or `now` is out of range for a certificate.
    pub fn generate(cluster: [u8; 16], now: Micros) -> Result<Self, CertError> {
        let key = PeerKey::generate()?;
        let ends = seconds(now, AUTHORITY_LIFE)?;
        let mut params = params(now, ends, subject(&cluster, &key))?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let signed = params.self_signed(key.signs())?;
        let certificate = CaCertificate::from_der(signed.der())?;
        Ok(Self { cluster, key, certificate })
    }

    /// Parses the output of [`Self::to_pem`]. The caller supplies the cluster ID.
    ///
    /// # Errors
    /// When the text lacks a key or a certificate, or they do not belong together or to `cluster`.
    pub fn from_pem(cluster: [u8; 16], text: &str) -> Result<Self, CertError> {
        let key = PeerKey::from_pem(text)?;
        let certificate = CaCertificate::from_pem(text)?;
        if !is_for(&certificate.der, key.signs())? {
            return Err(CertError::ForeignKey);
        }
        let authority = Self { cluster, key, certificate };
        // The subject, which contains the cluster ID, is derived from the key for each issued
        // certificate. A CA certificate with another subject would not match their issuer.
        let probe = authority.issue(1, &authority.key.proved(), Micros(0), BACKDATE)?;
        let issued = webpki::EndEntityCert::try_from(&probe)?;
        let own = webpki::EndEntityCert::try_from(&authority.certificate.der)?;
        if issued.issuer() != own.subject() {
            return Err(CertError::ForeignKey);
        }
        Ok(authority)
    }

    /// The private key and the certificate in PEM format.
    #[must_use]
    pub fn to_pem(&self) -> Zeroizing<String> {
        let key = self.key.to_pem();
        let certificate = self.certificate.to_pem();
        // Preallocate: a reallocation would leave copies of the key in memory.
        let mut text = Zeroizing::new(String::with_capacity(key.len() + certificate.len()));
        text.push_str(&key);
        text.push_str(&certificate);
        text
    }

    /// The CA certificate that nodes trust.
    #[must_use]
    pub const fn certificate(&self) -> &CaCertificate {
        &self.certificate
    }

    /// Issues a node certificate in DER. It is valid from an hour before `now` until `life` after
    /// `now`, or until the CA expires if that is earlier.
    ///
    /// # Errors
    /// When the node ID is invalid, or the validity period is out of range.
    pub fn issue(
        &self,
        node: NodeId,
        key: &ProvedKey,
        now: Micros,
        life: Duration,
    ) -> Result<CertificateDer<'static>, CertError> {
        if node == 0 || u32::try_from(node).is_err() {
            return Err(CertError::NodeId { node });
        }
        let own_end = self.certificate.expires()?.0 / 1_000_000;
        let ends = seconds(now, life)?.min(own_end);
        let mut subject = DistinguishedName::new();
        subject.push(DnType::CommonName, format!("node-{node}"));
        let mut params = params(now, ends, subject)?;
        let name = name_of(&self.cluster, node);
        params.subject_alt_names = vec![SanType::DnsName(name.try_into()?)];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let mut issuer = CertificateParams::default();
        issuer.distinguished_name = self::subject(&self.cluster, &self.key);
        issuer.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let issuer = Issuer::new(issuer, self.key.signs());
        Ok(params.signed_by(key, &issuer)?.into())
    }
}

/// Includes a hash of the key, so that two CAs of one cluster have different subjects.
fn subject(cluster: &[u8; 16], key: &PeerKey) -> DistinguishedName {
    let cluster = u128::from_be_bytes(*cluster);
    let hash = blake3::hash(key.signs().der_bytes()).to_hex();
    let short: String = hash.chars().take(16).collect();
    let mut subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, format!("{cluster:032x}"));
    subject.push(DnType::CommonName, format!("tollbook authority {short}"));
    subject
}

fn params(
    now: Micros,
    ends: u64,
    subject: DistinguishedName,
) -> Result<CertificateParams, CertError> {
    let begins = (now.0 / 1_000_000).saturating_sub(BACKDATE.as_secs());
    if begins > ends || ends > LAST_SECOND {
        return Err(CertError::Time);
    }
    let mut serial = [0; 16];
    super::provider::crypto_provider()
        .secure_random
        .fill(&mut serial)
        .map_err(|_| rcgen::Error::RingUnspecified)?;
    // Make the serial number positive and 16 bytes long.
    serial[0] = serial[0] & 0x7f | 0x40;
    let epoch = date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.not_before = epoch + Duration::from_secs(begins);
    params.not_after = epoch + Duration::from_secs(ends);
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.distinguished_name = subject;
    Ok(params)
}

fn seconds(now: Micros, life: Duration) -> Result<u64, CertError> {
    (now.0 / 1_000_000).checked_add(life.as_secs()).ok_or(CertError::Time)
}
