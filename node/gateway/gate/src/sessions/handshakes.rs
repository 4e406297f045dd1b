//! Passes what servers say about themselves to the version inventory, without delaying a client.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use tollbook_mcp::ServerInfo;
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
pub struct Handshakes(OnceLock<mpsc::Sender<HandshakeEvent>>);

impl Handshakes {
    /// Only the first subscriber gets events.
    pub fn subscribe(&self) -> mpsc::Receiver<HandshakeEvent> {
        let (sender, receiver) = mpsc::channel(HANDSHAKES_MAX);
        drop(self.0.set(sender));
        receiver
    }

    /// `response` answers `initialize`, or a request of the modern era that is no call.
    pub(crate) fn note(&self, holder: ProcessOwner, response: &[u8]) {
        if let Some(info) = ServerInfo::of(response, SOFTWARE_TEXT_BYTES) {
            self.send(HandshakeEvent::Seen(holder, info));
        }
    }

    /// Waits briefly until the handshakes so far are in the inventory.
    pub(crate) async fn flush(&self) {
        let (sender, dropped) = oneshot::channel();
        self.send(HandshakeEvent::Flush(sender));
        drop(tokio::time::timeout(FLUSH_WITHIN, dropped).await);
    }

    fn send(&self, event: HandshakeEvent) {
        drop(self.0.get().map(|sender| sender.try_send(event)));
    }
}
