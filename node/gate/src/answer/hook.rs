//! Responses to the hooks of AI clients. Some clients run a tool after an HTTP error or an empty
//! response, so every response but a pass becomes the client's own form of a denial.

use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::Value;

use tollbook_hooks::HookClient;

use super::reply::{AnswerBody, Reply};

/// An explicit `allow` would also skip the client's own permission prompt.
const PASS: &str = "{}";

pub(crate) fn pass() -> Reply {
    Reply::json(StatusCode::OK, PASS)
}

/// Converts what an MCP client would have been told.
pub(crate) async fn for_client(
    client: HookClient,
    response: Response<AnswerBody>,
) -> Response<AnswerBody> {
    let Ok(body) = response.into_body().collect().await;
    let body = body.to_bytes();
    if body == PASS {
        return pass().into();
    }
    let json: Value = serde_json::from_slice(&body).unwrap_or_default();
    let reason = if let Some(texts) = json.pointer("/result/content").and_then(Value::as_array) {
        Vec::from_iter(texts.iter().filter_map(|it| it.get("text")?.as_str())).join(" ")
    } else {
        let message = json.pointer("/error/message").and_then(Value::as_str);
        let message = message.or_else(|| str::from_utf8(&body).ok()).filter(|it| !it.is_empty());
        let message = message.map_or("the gateway is busy or not ready; try again", str::trim);
        format!("Tollbook blocked this call: {message}")
    };
    Reply::json(StatusCode::OK, client.denial(&reason)).into()
}
