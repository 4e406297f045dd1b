//! The messages that a client receives while its call waits: progress, and the confirmation link as
//! a URL elicitation. The client's answer to the elicitation is discarded, whatever it says.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use uuid::Uuid;

use tollbook_mcp::edit::{JsonEdits, quoted};
use tollbook_mcp::methods::ELICIT;
use tollbook_mcp::{Era, Message, sse};
use tollbook_upstream::headers::of_stream;

use crate::answer::refusal::Refusal;
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::Call;
use crate::gateway::Gateway;
use crate::own_requests::CONFIRMATION;
use crate::sessions::hello::ClientHello;

const PROGRESS_EVERY_SECONDS: u64 = 5;

/// Tells a client about its waiting call.
pub(super) struct WaitNotices {
    /// The progress token as JSON, and the progress message.
    progress: Option<(String, String)>,
    /// The seconds that were left at the last progress notification.
    reported: u64,
    /// The `params` of the elicitation, if there is a link and the client takes URL elicitations.
    elicitation: Option<Value>,
    /// The ID of the elicitation. `None` in the modern era, where servers send no requests.
    id: Option<String>,
}

impl WaitNotices {
    pub(super) fn new(call: &Call, request: &str, link: Option<&str>) -> Self {
        let token = call.message().and_then(Message::progress_token);
        let message = match link {
            Some(link) => format!("Waiting for you to confirm this call at {link}"),
            None => format!("Waiting for the approval of request {request}"),
        };
        let hello = call.hello.clone().or_else(|| call.message().map(ClientHello::of));
        let takes_urls = hello.is_some_and(|it| it.capabilities().has_url_elicitation());
        let elicitation = link.filter(|_| takes_urls).map(|url| {
            let message = format!("Review this tool call in your browser (request {request}).");
            json!({"mode": "url", "url": url, "message": message})
        });
        let is_legacy = call.wire().era == Era::Legacy && call.takes_requests;
        Self {
            progress: token.map(|token| (token.to_owned(), message)),
            reported: u64::MAX,
            elicitation,
            id: is_legacy.then(|| format!("{CONFIRMATION}-{}", Uuid::from_bytes(call.id().0))),
        }
    }

    /// In the modern era, an elicitation is a result. The client shows the link, and then sends the
    /// call again by itself.
    pub(super) fn input_required(&self, call: &Call) -> Option<Reply> {
        let params = self.elicitation.as_ref().filter(|_| self.id.is_none())?;
        let result = json!({
            "resultType": "input_required",
            "inputRequests": {CONFIRMATION: {"method": ELICIT, "params": params}},
            "requestState": CONFIRMATION,
        });
        let id = call.message()?.id()?.token();
        let message = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#);
        Some(stream_head().body(sse::frame(message.as_bytes())))
    }

    /// Begins the response stream, which has keep-alive comments.
    pub(super) fn begin(&self, answer: &mut ResponseSender) {
        answer.begin(stream_head());
        if let (Some(Value::Object(mut params)), Some(id)) = (self.elicitation.clone(), &self.id) {
            params.insert("elicitationId".to_owned(), json!(id));
            send(answer, &json!({"jsonrpc": "2.0", "id": id, "method": ELICIT, "params": params}));
        }
    }

    /// Sends a progress notification if one is due. Progress must increase, and the server's own
    /// may follow and begin at 0. So this counts up through the negative seconds that are left.
    pub(super) fn report(&mut self, answer: &ResponseSender, left: Duration) {
        let left = left.as_secs() + 1;
        let is_due = left + PROGRESS_EVERY_SECONDS <= self.reported;
        let Some((token, message)) = self.progress.as_ref().filter(|_| is_due) else {
            return;
        };
        self.reported = left;
        let method = "notifications/progress";
        let message = quoted(message);
        let params = format!(r#""progressToken":{token},"progress":-{left},"message":{message}"#);
        let message = format!(r#"{{"jsonrpc":"2.0","method":"{method}","params":{{{params}}}}}"#);
        let event = sse::frame(message.as_bytes());
        // The filter restores a token that was replaced for an older server.
        answer.offer(match &answer.filter {
            Some(filter) => filter.events(&event),
            None => event.into(),
        });
    }

    /// Lets the client close its dialog, whether or not the user has answered it.
    pub(super) fn end(&self, answer: &ResponseSender, is_decided: bool) {
        let Some(id) = self.elicitation.as_ref().and(self.id.as_ref()) else {
            return;
        };
        let notify = |method: &str, key: &str| {
            send(answer, &json!({"jsonrpc": "2.0", "method": method, "params": {key: id}}));
        };
        if is_decided {
            notify("notifications/elicitation/complete", "elicitationId");
        }
        notify("notifications/cancelled", "requestId");
    }
}

fn stream_head() -> Reply {
    Reply { headers: of_stream(&HeaderMap::new()), ..Reply::empty(StatusCode::OK) }
}

fn send(answer: &ResponseSender, message: &Value) {
    answer.offer(sse::frame(message.to_string().as_bytes()).into());
}

/// Whether the client has sent the call again after [`WaitNotices::input_required`].
pub(super) fn answers_elicitation(call: &Call) -> bool {
    let state = call.message().and_then(|it| it.params()?.get("requestState"));
    call.tool().is_some() && state.is_some_and(|state| state.is_str(CONFIRMATION))
}

/// Restores the call that the approval request is for. The result is parsed and evaluated again.
pub(super) fn remove_answer(gateway: &Gateway, call: &mut Call) -> Result<(), Refusal> {
    let message = call.message().ok_or(Refusal::NotHanded)?;
    let mut edits = JsonEdits::of(message.json().text());
    let params = message.params().ok_or(Refusal::NotHanded)?;
    edits.remove(params, |key| matches!(key, "inputResponses" | "requestState"));
    let body = edits.finish().into_bytes();
    let message = gateway.readers.with_reader(|reader| reader.read(body));
    call.replace_message(message.map_err(|rejected| Refusal::Malformed(rejected.malformed))?);
    Ok(())
}
