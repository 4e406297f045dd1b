//! Keeps what servers say about themselves. Their versions go to the inventory, without delaying a
//! client.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use tollbook_mcp::ServerInfo;
use tollbook_mcp::skills::SKILLS_EXTENSION;
use tollbook_state::State;
use tollbook_state::command::ServerId;
use tollbook_state::limits::SOFTWARE_TEXT_BYTES;
use tollbook_upstream::stdio::ProcessOwner;

/// Further handshakes are dropped, and a later one reports the same.
const HANDSHAKES_MAX: usize = 1024;
const FLUSH_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub enum HandshakeEvent {
    Seen(ProcessOwner, ServerInfo),
    /// To be dropped once all earlier events have been handled.
    Flush(oneshot::Sender<()>),
}

#[derive(Debug, Default)]
pub struct Handshakes {
    subscriber: OnceLock<mpsc::Sender<HandshakeEvent>>,
    /// The extensions that each server has declared to the gateway, and that do not always pass.
    blocked_extensions: Mutex<BTreeMap<ServerId, Vec<String>>>,
}

impl Handshakes {
    /// Only the first subscriber gets events.
    pub fn subscribe(&self) -> mpsc::Receiver<HandshakeEvent> {
        let (sender, receiver) = mpsc::channel(HANDSHAKES_MAX);
        drop(self.subscriber.set(sender));
        receiver
    }

    /// `response` answers `initialize`, or a request of the modern era that is no call.
    pub(crate) fn note(&self, holder: ProcessOwner, response: &[u8]) {
        if let Some(info) = ServerInfo::of(response, SOFTWARE_TEXT_BYTES) {
            self.send(HandshakeEvent::Seen(holder, info));
        }
    }

    pub(crate) fn note_blocked(&self, state: &State, server: ServerId, mut names: Vec<String>) {
        names.retain(|name| name.len() <= SOFTWARE_TEXT_BYTES);
        let mut blocked = self.blocked_extensions.lock();
        blocked.insert(server, names);
        blocked.retain(|server, names| !names.is_empty() && state.servers.get(server).is_some());
    }

    /// What a server offers that clients do not get, as far as this node has asked it.
    pub fn extension_warnings(&self, server: ServerId) -> Vec<String> {
        let blocked = self.blocked_extensions.lock();
        blocked.get(&server).into_iter().flatten().map(|name| not_passed_on(name)).collect()
    }

    /// Waits briefly until the handshakes so far are in the inventory.
    pub(crate) async fn flush(&self) {
        let (sender, dropped) = oneshot::channel();
        self.send(HandshakeEvent::Flush(sender));
        drop(tokio::time::timeout(FLUSH_WITHIN, dropped).await);
    }

    fn send(&self, event: HandshakeEvent) {
        drop(self.subscriber.get().map(|sender| sender.try_send(event)));
    }
}

fn not_passed_on(extension: &str) -> String {
    if extension == SKILLS_EXTENSION {
        return "the server offers skills, which clients get only at its own endpoint, and only if \
                their policy's `methods.allow` has `skills/*` and `resources/read`"
            .to_owned();
    }
    let extension = extension.escape_debug();
    format!("the server offers the extension `{extension}`, which the gateway does not pass on")
}
