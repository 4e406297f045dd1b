//! A handle to one stdio process or HTTP+SSE stream: its input, and the routing of its output.

use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use tollbook_base::clock::Clock;
use tollbook_mcp::Era;

use super::lifecycle::{ChildId, StopReason, Tenant};
use super::routing::{Routing, SessionStreams};
use super::transport::InputChannel;

/// The timeout for writing the gateway's own messages, such as a cancellation or a response.
const TRY_SEND_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Child {
    pub(super) id: ChildId,
    pub(super) tenant: Tenant,
    /// For the process log.
    pub(super) server_name: String,
    pub(super) input: InputChannel,
    pub(super) routing: Mutex<Routing>,
    /// Cancelled when the lifecycle stops it.
    pub(super) stopped: CancellationToken,
    pub(super) stop_reason: OnceLock<StopReason>,
    /// Cancelled once nothing is left of it.
    pub(super) gone: CancellationToken,
    /// The process ID of a stdio server's supervisor.
    pub(super) supervisor: OnceLock<Option<u32>>,
    pub(super) clock: Clock,
}

impl Child {
    pub(super) fn new(id: ChildId, tenant: Tenant, server_name: &str, clock: Clock) -> Self {
        let era = if tenant.session.is_modern() { Era::Modern } else { Era::Legacy };
        Self {
            id,
            server_name: server_name.to_owned(),
            input: InputChannel::new(tenant.is_stream),
            tenant,
            routing: Mutex::new(Routing::new(era)),
            stopped: CancellationToken::new(),
            stop_reason: OnceLock::new(),
            gone: CancellationToken::new(),
            supervisor: OnceLock::new(),
            clock,
        }
    }

    /// Ends its open requests, and tells its task to end it.
    pub(super) fn stop(&self, reason: StopReason) {
        self.stop_reason.get_or_init(|| reason);
        self.routing.lock().end();
        self.stopped.cancel();
        self.input.close();
    }

    /// Sends the server a message without waiting for it to be written.
    pub(super) fn try_send(&self, body: &[u8]) {
        self.input.try_send(&[body], self.clock.moment().after(TRY_SEND_WITHIN));
    }

    pub(super) fn ping(&self) {
        let request = self.routing.lock().ping();
        self.try_send(request.as_bytes());
    }

    /// Only a courtesy to the server. The call's outcome is decided elsewhere.
    pub(super) fn cancel(&self, number: u64) {
        let params = format!(r#"{{"requestId":{number}}}"#);
        let cancelled =
            format!(r#"{{"jsonrpc":"2.0","method":"notifications/cancelled","params":{params}}}"#);
        self.try_send(cancelled.as_bytes());
    }

    /// Continues streams that were opened before this process.
    pub(super) fn adopt(&self, listeners: SessionStreams) {
        let requests = self.routing.lock().adopt(listeners);
        if !requests.is_empty() {
            self.input.try_send(&requests, self.clock.moment().after(TRY_SEND_WITHIN));
        }
    }
}
