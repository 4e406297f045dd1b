//! Checks the client certificates that Tollbook presents to other servers.

use tollbook_gate::gateway::Gateway;
use tollbook_state::Micros;
use tollbook_upstream::secret::{Reference, SecretError};
use tollbook_upstream::tls::check_dates;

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
