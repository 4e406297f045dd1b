//! Task notifications from a server. Each is evaluated and recorded like the response to a
//! `tasks/get` for that task.

use serde_json::{Value, json};

use tollbook::dev_gateway::Granted;

use crate::client::{Ask, META, Response};
use crate::gate::{ALLOW, Gate};
use crate::upstream::{Act, Fake, Heard, events, json as answer};

/// A server on which each call creates a task with the tool's name. Listeners, and callers of
/// `news`, get notifications about all tasks.
async fn server() -> Fake {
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
    Fake::start(move |heard: &Heard| {
        let message: Value = serde_json::from_str(&heard.body).unwrap_or_default();
        let name = &message["params"]["name"];
        if message["method"] != "tools/call" || name == "news" {
            return Act::Say(events(&told));
        }
        let task = json!({ "resultType": "task", "taskId": name, "status": "working" });
        let made = json!({ "jsonrpc": "2.0", "id": 1, "result": task });
        Act::Say(answer(&made.to_string()))
    })
    .await
}

async fn listen(gate: &Gate, grant: &Granted, tasks: &[&str]) -> Response {
    let (method, tasks) = ("subscriptions/listen", json!(tasks));
    let params = format!(r#"{{"notifications":{{"taskIds":{tasks}}},{META}}}"#);
    let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
    gate.ask(&Ask::modern(grant, method, None, body)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_a_server_tells_of_passes_as_the_answer_to_a_question_for_it() {
    let gate = Gate::start().await;
    let server = server().await;
    let at = gate.server(server.address).await;
    let may_ask = r#"{"version":"1","default":"allow","methods":{"allow":["elicitation/create"]}}"#;
    let not_tasks = r#"{"version":"1","default":"allow","methods":{"deny":["tasks/*"]}}"#;
    for (policy, passes) in [
        (ALLOW, &["done"][..]),
        (may_ask, &["done", "asks", "failed"]),
        (not_tasks, &[]),
    ] {
        let (mine, theirs) = (
            gate.grant_for(at, policy).await,
            gate.grant_for(at, policy).await,
        );
        for task in ["done", "asks", "failed"] {
            let made = gate.ask(&Ask::call(&mine, task, "{}")).await;
            assert_eq!(made.json()["result"]["taskId"], task, "{}", made.text());
        }
        let refused = listen(&gate, &theirs, &["done"]).await;
        assert_eq!(
            refused.json()["error"]["code"],
            -32_602,
            "{}",
            refused.text()
        );
        // The second stream carries task notifications that the client did not ask for.
        for told in [
            listen(&gate, &mine, &["done", "asks", "failed"]).await,
            gate.ask(&Ask::call(&mine, "news", "{}")).await,
        ] {
            let told = told.text();
            for task in ["done", "asks", "failed"] {
                let is_told = told.contains(&format!(r#""taskId":"{task}""#));
                assert_eq!(is_told, passes.contains(&task), "{policy}: {task}: {told}");
            }
        }
        let asked = gate.records("intent");
        let asked = asked
            .iter()
            .filter(|intent| intent["method"] == "tasks/get");
        let of_mine = asked.filter(|intent| intent["grant"] == mine.token.id_text());
        assert_eq!(of_mine.count(), 2 * passes.len(), "{policy}");
        // Another grant gets none of them, although the server sends them to all clients.
        let told = gate.ask(&Ask::call(&theirs, "news", "{}")).await.text();
        assert!(!told.contains("taskId"), "{told}");
    }
    gate.stop().await;
}
