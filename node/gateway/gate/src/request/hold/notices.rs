//! The messages that a client receives while its call waits: progress, and an elicitation with
//! either a form or the confirmation link. The answer to a link is discarded, whatever it says.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use uuid::Uuid;

use tollbook_mcp::edit::{JsonEdits, quoted};
use tollbook_mcp::methods::ELICIT;
use tollbook_mcp::{ClientCapabilities, Era, Message, sse};
use tollbook_upstream::headers::of_stream;

use crate::answer::refusal::Refusal;
use crate::answer::reply::{Reply, ResponseSender};
use crate::call::Call;
use crate::client_dialog::ClientDialog;
use crate::gateway::Gateway;
use crate::own_requests::CONFIRMATION;
use crate::record::ledger::DeniedCall;
use crate::session_id::hello::ClientHello;

const PROGRESS_EVERY_SECONDS: u64 = 5;

/// Tells a client about its waiting call.
pub(super) struct WaitNotices {
    /// The progress token as JSON, and the progress message.
    progress: Option<(String, String)>,
    /// The seconds that were left at the last progress notification.
    reported: u64,
    /// The `params` of the elicitation, if the client takes that kind.
    elicitation: Option<Value>,
    /// The ID of the dialog, if the elicitation is a form.
    pub(super) dialog: Option<String>,
    /// The ID of the elicitation. `None` in the modern era, where servers send no requests.
    id: Option<String>,
}

impl WaitNotices {
    pub(super) fn new(call: &Call, denied: &DeniedCall) -> Self {
        let request = denied.denial.request.as_ref().map_or("", |(id, _)| id);
        let link = denied.link.as_deref();
        let token = call.message().and_then(Message::progress_token);
        let hello = call.hello.clone().or_else(|| call.message().map(ClientHello::of));
        let capabilities = hello.map(|it| it.capabilities());
        let takes_urls = capabilities.is_some_and(ClientCapabilities::has_url_elicitation);
        let takes_forms = capabilities.is_some_and(ClientCapabilities::has_form_elicitation);
        let dialog = if takes_forms { ClientDialog::of(call, denied) } else { None };
        let (dialog, form) = dialog.map(|it| (it.id, it.params)).unzip();
        let message = match link {
            _ if dialog.is_some() => "Waiting for you to confirm this call".to_owned(),
            Some(link) => format!("Waiting for you to confirm this call at {link}"),
            None => format!("Waiting for the approval of request {request}"),
        };
        let of_link = if takes_urls {
            link.map(|url| {
                let message = format!("Review this tool call in your browser (request {request}).");
                json!({"mode": "url", "url": url, "message": message})
            })
        } else {
            None
        };
        let is_legacy = call.wire().era == Era::Legacy && call.takes_requests;
        let own_id = || format!("{CONFIRMATION}-{}", Uuid::from_bytes(call.id().0));
        Self {
            progress: token.map(|token| (token.to_owned(), message)),
            reported: u64::MAX,
            elicitation: form.or(of_link),
            id: is_legacy.then(|| dialog.clone().unwrap_or_else(own_id)),
            dialog,
        }
    }

    /// In the modern era, an elicitation is a result. The client shows it, and then sends the
    /// call again by itself.
    pub(super) fn input_required(&self, call: &Call) -> Option<Reply> {
        let mut params = self.elicitation.clone()?;
        if self.id.is_some() {
            return None;
        }
        if let (Value::Object(params), None) = (&mut params, &self.dialog) {
            // This era has no such field, but Copilot CLI cannot parse a link without it.
            let id = Uuid::from_bytes(call.id().0);
            params.insert("elicitationId".to_owned(), json!(format!("{CONFIRMATION}-{id}")));
        }
        let result = json!({
            "resultType": "input_required",
            "inputRequests": {CONFIRMATION: {"method": ELICIT, "params": params}},
            "requestState": self.dialog.as_deref().unwrap_or(CONFIRMATION),
        });
        let id = call.message()?.id()?.token();
        let message = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#);
        Some(stream_head().body(sse::frame(message.as_bytes())))
    }

    /// Begins the response stream, which has keep-alive comments.
    pub(super) fn begin(&self, answer: &mut ResponseSender) {
        answer.begin(stream_head());
        if let (Some(Value::Object(mut params)), Some(id)) = (self.elicitation.clone(), &self.id) {
            if self.dialog.is_none() {
                params.insert("elicitationId".to_owned(), json!(id));
            }
            send(answer, &json!({"jsonrpc": "2.0", "id": id, "method": ELICIT, "params": params}));
        }
    }

    /// Sends a progress notification if one is due. Progress must increase, and the server's own
    /// may follow and begin at 0. So this counts up through the negative seconds that are left.
    pub(super) fn report(&mut self, answer: &ResponseSender, left: Duration) {
        let left = left.as_secs() + 1;
        let is_due = left + PROGRESS_EVERY_SECONDS <= self.reported;
        let Some((token, message)) = self.progress.as_ref() else {
            return;
        };
        if !is_due {
            return;
        }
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
        if is_decided && self.dialog.is_none() {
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
    call.tool().is_some()
        && state.and_then(|it| it.as_str()).is_some_and(|it| it.starts_with(CONFIRMATION))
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
