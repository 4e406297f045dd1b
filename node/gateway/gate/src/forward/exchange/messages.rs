//! Messages that the gateway sends to a server in the background, in its client's place.

use std::sync::Arc;

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use tokio::sync::OwnedSemaphorePermit;

use tollbook_mcp::{Id, reply};
use tollbook_upstream::Outgoing;
use tollbook_upstream::headers::{BOTH_FORMS, PROTOCOL_VERSION};

use super::Exchange;
use crate::answer::reply::JSON;
use crate::forward::send::{SendTerms, authorize, route, send};

impl Exchange<'_> {
    /// Responds to a server request that will not reach the client, so that the tool does not
    /// hang. A ping succeeds, and all other methods get an error.
    pub(in crate::forward) fn answer_server(&self, id: &Id, method: &str) {
        let body = match method {
            "ping" => format!(r#"{{"jsonrpc":"2.0","id":{},"result":{{}}}}"#, id.token()).into(),
            _ => reply::method_denied(id, method).body.into(),
        };
        // Drop the response if the server sends requests faster than it accepts responses.
        if let Ok(place) = Arc::clone(&self.gateway.places.answers).try_acquire_owned() {
            self.tell_server(body, Some(place));
        }
    }

    /// Whether a lock matches the request now.
    pub(in crate::forward) fn is_locked(&self) -> bool {
        self.grant.is_locked(&self.gateway.replica, self.sent.tool.as_deref())
    }

    pub(in crate::forward) fn cancel_at_server(&self) {
        // Without a session, the ID could be that of another client's request.
        if let Some((id, _)) = self.id().zip(self.session()) {
            let method = "notifications/cancelled";
            let id = id.token();
            let body =
                format!(r#"{{"jsonrpc":"2.0","method":"{method}","params":{{"requestId":{id}}}}}"#);
            self.tell_server(body.into(), None);
        }
    }

    fn tell_server(&self, body: bytes::Bytes, place: Option<OwnedSemaphorePermit>) {
        let Ok(route) = route(self.gateway, self.grant) else {
            return;
        };
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, JSON);
        headers.insert(ACCEPT, BOTH_FORMS);
        if let Some(session) = self.session() {
            session.add_to(&mut headers);
            if let Ok(protocol) = HeaderValue::try_from(&*session.protocol) {
                headers.insert(PROTOCOL_VERSION, protocol);
            }
        }
        let gateway = Arc::clone(self.gateway);
        let grant = self.grant.clone();
        self.gateway.tasks.spawn(async move {
            let _place = place;
            let received = gateway.clock.moment();
            let send_by = received.after(gateway.deadlines().admit);
            let mut outgoing = Outgoing { method: Method::POST, headers, body };
            if authorize(&gateway, &grant, &mut outgoing).is_err() {
                return;
            }
            let terms =
                SendTerms { record: None, handle: None, received, send_by, deadline: send_by };
            let sent = send(&gateway, &grant, &route, outgoing, terms, &mut Vec::new()).await;
            if let Ok(sent) = sent {
                let answered = sent.response(send_by).await;
                tracing::debug!(
                    ok = answered.is_ok(),
                    "the gateway sent a message to a server on behalf of the client"
                );
                if let Ok(answered) = answered {
                    answered.into_body().read_on(&gateway.tasks);
                }
            }
        });
    }
}
