//! A task ID or request state that a server issues is bound to the grant that received it. The
//! server cannot tell grants apart, since it only sees the gateway.

use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_kit::http::META;
use tollbook_kit::mock::{MockAction, MockUpstream, json as answer};

use crate::client::{RawRequest, Response};
use crate::fixture::{ALLOW, Gateway};

async fn ask(
    gateway: &Gateway,
    grant: &DevGrant,
    method: &str,
    name: &str,
    more: &str,
) -> Response {
    let params = format!("{{{more},{META}}}");
    let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
    gateway.ask(&RawRequest::modern(grant, method, Some(name), body)).await
}

fn code(response: &Response) -> Value {
    response.json()["error"]["code"].clone()
}

/// `Refusal::NotHanded`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_and_request_states_are_bound_to_their_grant() {
    let gateway = Gateway::start().await;
    let server = MockUpstream::start(|heard| {
        let result = if heard.body.contains("tasks/get") {
            json!({ "resultType": "complete", "taskId": "t-1", "status": "working" })
        } else if heard.body.contains(r#""name":"slow""#) {
            json!({ "resultType": "task", "taskId": "t-1", "status": "working" })
        } else if heard.body.contains("requestState") {
            json!({ "resultType": "complete", "content": [] })
        } else {
            json!({ "resultType": "input_required", "requestState": "s-1", "inputRequests": {} })
        };
        let message = json!({ "jsonrpc": "2.0", "id": 1, "result": result });
        MockAction::Say(answer(&message.to_string()))
    })
    .await;
    let at = gateway.server(server.address).await;
    let (one, other) = (gateway.grant_for(at, ALLOW).await, gateway.grant_for(at, ALLOW).await);
    let task = r#""taskId":"t-1""#;
    // No grant has received this task yet.
    assert_eq!(code(&ask(&gateway, &one, "tasks/get", "t-1", task).await), -32_602);
    let made = ask(&gateway, &one, "tools/call", "slow", r#""name":"slow""#).await;
    assert_eq!(made.json()["result"]["taskId"], "t-1", "{}", made.text());
    let got = ask(&gateway, &one, "tasks/get", "t-1", task).await;
    assert_eq!(got.json()["result"]["status"], "working", "{}", got.text());
    let heard = server.heard().len();
    assert_eq!(code(&ask(&gateway, &other, "tasks/get", "t-1", task).await), -32_602);
    assert_eq!(code(&ask(&gateway, &other, "tasks/cancel", "t-1", task).await), -32_602);

    let wants = ask(&gateway, &one, "tools/call", "ask", r#""name":"ask""#).await;
    assert_eq!(wants.json()["result"]["requestState"], "s-1", "{}", wants.text());
    let retry = r#""name":"ask","requestState":"s-1","inputResponses":{}"#;
    let stolen = ask(&gateway, &other, "tools/call", "ask", retry).await;
    assert_eq!(code(&stolen), -32_602, "{}", stolen.text());
    assert_eq!(server.heard().len(), heard + 1, "only the call that asked");
    let done = ask(&gateway, &one, "tools/call", "ask", retry).await;
    assert_eq!(done.json()["result"]["resultType"], "complete", "{}", done.text());
    // `tasks/list` would reveal every grant's tasks.
    let list = r#"{"jsonrpc":"2.0","id":1,"method":"tasks/list"}"#;
    let listed = gateway.ask(&RawRequest::legacy(&one, None, list)).await;
    assert_eq!(code(&listed), -32_602, "{}", listed.text());
    gateway.stop().await;
}

/// Tested with and without a `requestState`. Without one, the retry is matched by its content.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_requires_more_input_is_charged_once() {
    const ONCE: &str = r#"{"version":"1","default":"deny","tools":{"pay":{"limits":[
        {"counter":"n","window":"month","scope":"grant","max":1,"on_deny":"Spent."}]}}}"#;
    let gateway = Gateway::start().await;
    for state in ["", r#""requestState":"s-1","#] {
        let server = MockUpstream::start(move |heard| {
            let result = if heard.body.contains("inputResponses") {
                r#""resultType":"complete","content":[]"#.to_owned()
            } else {
                format!(r#""resultType":"input_required",{state}"inputRequests":{{}}"#)
            };
            let message = format!(r#"{{"jsonrpc":"2.0","id":1,"result":{{{result}}}}}"#);
            MockAction::Say(answer(&message))
        })
        .await;
        let at = gateway.server(server.address).await;
        let grant = gateway.grant_for(at, ONCE).await;
        let call = r#""name":"pay","arguments":{"amount":5}"#;
        let asked = ask(&gateway, &grant, "tools/call", "pay", call).await;
        let kind = asked.json()["result"]["resultType"].clone();
        assert_eq!(kind, "input_required", "{}", asked.text());
        let again = format!(r#"{state}"inputResponses":{{}},{call}"#);
        let done = ask(&gateway, &grant, "tools/call", "pay", &again).await;
        let kind = done.json()["result"]["resultType"].clone();
        assert_eq!((&kind, server.heard().len()), (&json!("complete"), 2), "{}", done.text());
        let intents = gateway.records("intent");
        let [.., first, second] = intents.as_slice() else {
            panic!("two intents: {intents:?}");
        };
        assert_eq!(second["resumes"], first["call"]);
        assert_eq!(second["from"], "127.0.0.1");
        // Sending the same input again counts as a new call.
        let more = ask(&gateway, &grant, "tools/call", "pay", &again).await;
        assert_eq!(more.seen(), "[POLICY DENIED] Spent.");
    }
    gateway.stop().await;
}
