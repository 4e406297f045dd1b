//! The period in which a certificate is valid.

use std::time::Duration;

use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use tollbook_audit::Micros;

use super::{ClientIdentity, TlsFileFault, utc};

/// Fails if the certificate has expired, or is not valid yet.
pub fn check_dates(identity: &ClientIdentity, now: Micros) -> Result<(), TlsFileFault> {
    let (start, end) = identity.certificate().map(certificate_validity).unwrap_or_default();
    if (start..=end).contains(&(now.0 / 1_000_000)) {
        return Ok(());
    }
    Err(TlsFileFault::Dates(utc(start), utc(end)))
}

/// The start and end of a certificate's validity, in seconds since 1970. webpki has no accessor for
/// these dates, but reports them in its errors for a time outside that period.
#[must_use]
pub fn certificate_validity(certificate: &CertificateDer<'_>) -> (u64, u64) {
    let error_at = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let leaf = EndEntityCert::try_from(certificate).ok()?;
        let usage = KeyUsage::server_auth();
        leaf.verify_for_usage(&[], &[], &[], time, usage, None, None).err()
    };
    let start = match error_at(0) {
        Some(webpki::Error::CertNotValidYet { not_before, .. }) => not_before.as_secs(),
        Some(_) | None => 0,
    };
    let end = match error_at(u64::MAX) {
        Some(webpki::Error::CertExpired { not_after, .. }) => not_after.as_secs(),
        Some(_) | None => u64::MAX,
    };
    (start, end)
}
