//! The HTTP headers that the bridge sends with each message.

use std::time::Duration;

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use tollbook_upstream::headers::{PROTOCOL_VERSION, SESSION_ID};
use tollbook_upstream::{Outgoing, ReplyBody};

use super::{Bridge, REPLY_WITHIN, RelayFault, RelaySession};

/// The timeout for sending a request.
const SEND_WITHIN: Duration = Duration::from_secs(30);

impl Bridge {
    /// Sends a request with the token. A gateway that rejects the token has not processed the
    /// request, so it is retried once if SSO can provide a new token.
    pub(super) async fn send(
        &self,
        method: Method,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<(Parts, ReplyBody), RelayFault> {
        // Do not open a browser only to end a session.
        let mut sign_in = if method == Method::DELETE { None } else { self.sign_in.as_ref() };
        let mut outgoing = Outgoing { method, headers, body };
        loop {
            let token = self.token.lock().current();
            let now = self.clock.moment();
            token.add_to(&mut outgoing.headers, &outgoing.method, &self.target);
            let sent =
                self.pool.send(&self.target, outgoing.clone(), now.after(SEND_WITHIN)).await?;
            let response = sent.response(now.after(REPLY_WITHIN)).await?;
            let Some(sign_in) = sign_in.take() else {
                return Ok(response.into_parts());
            };
            if response.status() != StatusCode::UNAUTHORIZED {
                return Ok(response.into_parts());
            }
            let next = Box::pin(sign_in.bearer(Some(&token.authorization))).await?;
            *self.token.lock() = next;
        }
    }

    pub(super) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();

        let RelaySession { id, protocol, .. } = self.session().clone();
        for (name, value) in [(SESSION_ID, id), (PROTOCOL_VERSION, protocol)] {
            if let Some(Ok(value)) = value.map(HeaderValue::try_from) {
                headers.insert(name, value);
            }
        }
        headers
    }
}
