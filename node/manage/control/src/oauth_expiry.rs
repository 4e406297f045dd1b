//! Reads the expiry of an upstream OAuth connection from the state.

use serde::Deserialize;

use tollbook_oauth::expiry::ConnectionExpiry;
use tollbook_state::State;
use tollbook_state::command::ServerId;

/// The one field of a connector's settings that is read here.
#[derive(Deserialize)]
struct StoredExpiry {
    expiry: Option<ConnectionExpiry>,
}

/// When a server's connection expires, if that is known.
pub fn connection_expiry(state: &State, server: &ServerId) -> Option<ConnectionExpiry> {
    let settings = &state.connectors.get(server)?.settings;
    serde_json::from_str::<StoredExpiry>(settings).ok()?.expiry
}
