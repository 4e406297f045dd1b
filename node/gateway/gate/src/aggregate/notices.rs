//! Routes the client messages that get no response: notifications, and responses to servers'
//! requests.

use std::sync::Arc;

use tollbook_mcp::Message;
use tollbook_mcp::edit::{self, JsonEdits};

use super::client::{AggregateClient, Rewritten};
use super::relay::unprefixed;
use super::servers;
use crate::answer::refusal::Refusal;
use crate::answer::reply::ResponseSender;
use crate::sessions::merged::ServerSession;
use crate::sessions::pending::RequestKey;

const ROOTS_CHANGED: &str = "notifications/roots/list_changed";

pub(super) async fn route(
    client: &AggregateClient,
    message: &Message,
    answer: &mut ResponseSender,
) -> Result<Rewritten, Refusal> {
    let text = message.json().text();
    let mut edits = JsonEdits::of(text);
    let open: Vec<_> = client.session.iter().flat_map(|it| it.open_servers()).collect();
    // Puts the server's own ID or token back, and finds that server.
    let mut restore = |path: &[&'static str]| {
        let given = edit::string(text, path)?;
        let (prefix, own) = unprefixed(&given)?;
        edits.change(path, |_| own.to_owned());
        open.iter().find(|server| server.part.prefix == prefix)
    };
    let server = match message.method() {
        None => restore(&["id"]),
        Some("notifications/progress") => restore(&["params", "progressToken"]),
        Some("notifications/cancelled") => {
            open.iter().find(|server| has_call(client, server, message))
        }
        Some(ROOTS_CHANGED) => {
            servers::tell_all(client, ROOTS_CHANGED, None, |_| true).await;
            None
        }
        Some(_) => None,
    };
    match server.and_then(|server| client.current(server)) {
        Some(part) => servers::send_on(client, part, edits.finish(), None, answer).await,
        None => Ok(Rewritten::accepted()),
    }
}

/// Whether the request that the message cancels is in flight at this server.
fn has_call(client: &AggregateClient, server: &Arc<ServerSession>, message: &Message) -> bool {
    let session = server.opened.get().and_then(|opened| opened.session.as_ref());
    session.zip(message.cancelled()).is_some_and(|(session, id)| {
        let key = RequestKey::new(server.part.grant.id, session, id.meaning());
        client.gateway.sessions.in_flight.cancellable(&key).is_some()
    })
}
