//! Checks the client certificates that Tollbook presents to other servers.

use tollbook_gate::gateway::Gateway;
use tollbook_gate::ingress::certificate_validity;
use tollbook_state::Micros;
use tollbook_upstream::secret::{Reference, SecretError};
use tollbook_upstream::tls::{ClientIdentity, TlsFileFault, utc};

/// Fails if the certificate has expired, or is not valid yet.
pub fn check_dates(identity: &ClientIdentity, now: Micros) -> Result<(), TlsFileFault> {
    let (start, end) = identity.certificate().map(certificate_validity).unwrap_or_default();
    if (start..=end).contains(&(now.0 / 1_000_000)) {
        return Ok(());
    }
    Err(TlsFileFault::Dates(utc(start), utc(end)))
}

/// Why the credential `stored:NAME` is not a valid client certificate at this time. A missing
/// credential is checked when it is set, and a sealed node is reported elsewhere.
pub fn stored_fault(gateway: &Gateway, reference: &str, time: Micros) -> Option<SecretError> {
    let reference = Reference::parse(reference).ok()?;
    match gateway.servers.client_identity(&reference) {
        Ok(identity) => {
            let fault = check_dates(&identity, time).err()?;
            Some(SecretError::Certificate(reference.name().to_owned(), fault))
        }
        Err(error) => matches!(error, SecretError::Certificate(..)).then_some(error),
    }
}
