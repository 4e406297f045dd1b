//! What a client has said about itself. Its session ID carries this, so that every node can name
//! the client in the audit log, and can open its upstream sessions again.

use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};

use tollbook_audit::hex;
use tollbook_mcp::{ClientCapabilities, Message};

use crate::own_requests::own_info;

/// Of longer capabilities, only those that affect tool lists are kept.
const CAPABILITIES_BYTES_MAX: usize = 1024;

/// A client's own statement. None of it is verified.
#[derive(Debug, Default)]
pub(crate) struct ClientHello {
    /// Random, and the same at all servers of the session. `None` without a session.
    pub(crate) id: Option<[u8; 8]>,
    /// `name/version`.
    pub(crate) label: Option<String>,
    /// A JSON object, or empty.
    capabilities: String,
    known: OnceLock<ClientCapabilities>,
}

impl ClientHello {
    /// Reads an `initialize`, or any request of the modern era.
    pub(crate) fn of(message: &Message) -> Arc<Self> {
        let capabilities = match message.client_capabilities().unwrap_or_default() {
            long if long.len() > CAPABILITIES_BYTES_MAX => {
                ClientCapabilities::of(long).json().to_string()
            }
            short => short.to_owned(),
        };
        let id = (message.method() == Some("initialize")).then(|| getrandom::u64().ok()).flatten();
        Arc::new(Self {
            id: id.map(u64::to_be_bytes),
            label: message.client_label(),
            capabilities,
            known: OnceLock::new(),
        })
    }

    pub(crate) fn capabilities(&self) -> ClientCapabilities {
        *self.known.get_or_init(|| ClientCapabilities::of(&self.capabilities))
    }

    /// Stands in for the conversation of a client that names none.
    pub(crate) fn conversation(&self) -> Option<String> {
        Some(["session-", &hex(&self.id?)].concat())
    }

    /// The `params` of an `initialize` like the client's own.
    pub(crate) fn greeting(&self, protocol: &str) -> String {
        let info = self.label.as_deref().map_or_else(own_info, |label| {
            let (name, version) = label.rsplit_once('/').unwrap_or((label, ""));
            json!({"name": name, "version": version})
        });
        let capabilities: Value = self.capabilities.parse().unwrap_or_else(|_| json!({}));
        json!({"protocolVersion": protocol, "capabilities": capabilities, "clientInfo": info})
            .to_string()
    }

    /// ID (8) ‖ label (u8 length ‖ text) ‖ capabilities.
    pub(super) fn to_bytes(&self) -> Option<Vec<u8>> {
        let label = self.label.as_deref().unwrap_or_default();
        Some(
            [
                &self.id?[..],
                &[u8::try_from(label.len()).ok()?],
                label.as_bytes(),
                self.capabilities.as_bytes(),
            ]
            .concat(),
        )
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Arc<Self>> {
        let (id, rest) = bytes.split_first_chunk()?;
        let (length, rest) = rest.split_first()?;
        let (label, capabilities) =
            str::from_utf8(rest).ok()?.split_at_checked(usize::from(*length))?;
        Some(Arc::new(Self {
            id: Some(*id),
            label: (!label.is_empty()).then(|| label.to_owned()),
            capabilities: capabilities.to_owned(),
            known: OnceLock::new(),
        }))
    }
}
