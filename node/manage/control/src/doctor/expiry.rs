//! Checks for expiring credentials with which the gateway authenticates to upstream servers.

use tollbook_gate::gateway::Gateway;

use crate::client_certificates::stored_fault;
use crate::oauth_expiry::connection_expiry;
use tollbook_api::Diagnosis;

pub(super) fn check(gateway: &Gateway) -> Vec<Diagnosis> {
    let now = gateway.clock.wall();
    let mut found = Vec::new();
    let servers: Vec<_> = gateway.replica.read(|state| state.servers.iter().cloned().collect());
    for server in servers {
        let expiry = gateway.replica.read(|state| connection_expiry(state, &server.id));
        if let Some(expiry) = expiry.filter(|expiry| expiry.is_near(now)) {
            found.push(Diagnosis::warning("upstream", expiry.warning(&server.name)));
        }
        let certificate = server.upstream.client_certificate();
        if let Some(fault) = certificate.and_then(|it| stored_fault(gateway, it, now)) {
            let message = format!("server `{}`: {fault}", server.name);
            found.push(Diagnosis::error("upstream", message));
        }
    }
    found
}
