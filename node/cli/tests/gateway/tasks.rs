//! Task notifications from a server. Each is evaluated and recorded like the response to a
//! `tasks/get` for that task.

use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_kit::http::{META, Message};
use tollbook_kit::mock::{MockAction, MockUpstream, events, json as answer};

use crate::client::{RawRequest, Response};
use crate::fixture::{ALLOW, Gateway};

/// A server on which each call creates a task with the tool's name. Listeners, and callers of
/// `news`, get notifications about all tasks.
async fn server() -> MockUpstream {
    let asks = json!({ "a": { "method": "elicitation/create", "params": {} } });
    let error = json!({ "code": -32042, "data": { "elicitations": [] } });
    let news = [
        json!({ "taskId": "done", "status": "completed", "result": { "content": ["salary"] } }),
        json!({ "taskId": "asks", "status": "input_required", "inputRequests": asks }),
        json!({ "taskId": "failed", "status": "failed", "error": error }),
    ];
    let news = news.map(|task| {
        let told = json!({ "jsonrpc": "2.0", "method": "notifications/tasks", "params": task });
        format!("data: {told}\n\n")
    });
    let end = json!({ "jsonrpc": "2.0", "id": 1, "result": { "resultType": "complete" } });
    let told = format!("{}data: {end}\n\n", news.concat());
    MockUpstream::start(move |heard: &Message| {
        let message: Value = serde_json::from_str(&heard.body).unwrap_or_default();
        let name = &message["params"]["name"];
        if message["method"] != "tools/call" || name == "news" {
            return MockAction::Say(events(&told));
        }
        let task = json!({ "resultType": "task", "taskId": name, "status": "working" });
        let made = json!({ "jsonrpc": "2.0", "id": 1, "result": task });
        MockAction::Say(answer(&made.to_string()))
    })
    .await
}

async fn listen(gateway: &Gateway, grant: &DevGrant, tasks: &[&str]) -> Response {
    let (method, tasks) = ("subscriptions/listen", json!(tasks));
    let params = format!(r#"{{"notifications":{{"taskIds":{tasks}}},{META}}}"#);
    let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
    gateway.ask(&RawRequest::modern(grant, method, None, body)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_notification_is_evaluated_like_tasks_get() {
    let gateway = Gateway::start().await;
    let server = server().await;
    let at = gateway.server(server.address).await;
    let may_ask = r#"{"version":"1","default":"allow","methods":{"allow":["elicitation/create"]}}"#;
    let not_tasks = r#"{"version":"1","default":"allow","methods":{"deny":["tasks/*"]}}"#;
    for (policy, passes) in
        [(ALLOW, &["done"][..]), (may_ask, &["done", "asks", "failed"]), (not_tasks, &[])]
    {
        let (mine, theirs) =
            (gateway.grant_for(at, policy).await, gateway.grant_for(at, policy).await);
        for task in ["done", "asks", "failed"] {
            let made = gateway.ask(&RawRequest::call(&mine, task, "{}")).await;
            assert_eq!(made.json()["result"]["taskId"], task, "{}", made.text());
        }
        let refused = listen(&gateway, &theirs, &["done"]).await;
        assert_eq!(refused.json()["error"]["code"], -32_602, "{}", refused.text());
        // The second stream carries task notifications that the client did not ask for.
        for told in [
            listen(&gateway, &mine, &["done", "asks", "failed"]).await,
            gateway.ask(&RawRequest::call(&mine, "news", "{}")).await,
        ] {
            let told = told.text();
            for task in ["done", "asks", "failed"] {
                let is_told = told.contains(&format!(r#""taskId":"{task}""#));
                assert_eq!(is_told, passes.contains(&task), "{policy}: {task}: {told}");
            }
        }
        let asked = gateway.records("intent");
        let asked = asked.iter().filter(|intent| intent["method"] == "tasks/get");
        let of_mine = asked.filter(|intent| intent["grant"] == mine.token.id_text());
        assert_eq!(of_mine.count(), 2 * passes.len(), "{policy}");
        // Another grant gets none of them, although the server sends them to all clients.
        let told = gateway.ask(&RawRequest::call(&theirs, "news", "{}")).await.text();
        assert!(!told.contains("taskId"), "{told}");
    }
    gateway.stop().await;
}
