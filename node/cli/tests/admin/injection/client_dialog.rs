//! Calls that their user confirms in the client's own dialog.

use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_kit::{assert_has, http};

use super::waiting::{ENDPOINTS, Stream, call, with_sso};

const PENDING: &str = "[APPROVAL NEEDED]";

fn asks_in_client() -> Value {
    json!({"ask": "1h", "approvers": "client", "on_deny": "This cannot be undone."})
}

fn accepts(content: &Value) -> Value {
    json!({"action": "accept", "content": content})
}

/// Each kind of answer, and what the agent then gets. The last one runs the call.
fn answers() -> [(Value, &'static str); 6] {
    let run = json!({"decision": "Run this call"});
    [
        (json!({"action": "decline", "content": run}), PENDING),
        (json!({"action": "cancel"}), PENDING),
        (json!({"action": "accept"}), PENDING),
        (accepts(&json!({})), PENDING),
        (accepts(&json!({"decision": "Do not run"})), "rejected this call"),
        (accepts(&run), "structuredContent"),
    ]
}

fn assert_is_form(elicitation: &Value) {
    let params = &elicitation["params"];
    assert_eq!(elicitation["method"], "elicitation/create");
    assert_has(word(&params["message"]), "This cannot be undone.");
    assert_eq!(params["requestedSchema"]["required"], json!(["decision"]));
    assert!(params["requestedSchema"]["properties"]["decision"]["default"].is_null());
}

/// The headers of a new session whose client has these capabilities.
fn session(url: &str, token: &str, capabilities: &Value) -> String {
    let params = json!({"protocolVersion": "2025-11-25", "capabilities": capabilities});
    let hello = json!({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params});
    let headers = http::mcp_headers(token);
    let opened = http::send("POST", url, &headers, &hello.to_string());
    format!("{headers}Mcp-Session-Id: {}\r\n", opened.header("mcp-session-id"))
}

#[test]
fn a_session_continues_the_call_only_after_the_users_choice() {
    let (fixture, token) = with_sso(&asks_in_client(), false);
    for (path, tool) in ENDPOINTS {
        let url = format!("{}/{path}", fixture.nodes[0].address("data"));
        // Long capabilities are stored in a shorter form.
        let long = json!({"elicitation": {"url": {}}, "experimental": {"x".repeat(2000): {}}});
        for capabilities in [json!({}), json!({"elicitation": {"url": {}}}), long] {
            let without_forms = session(&url, &token, &capabilities);
            let response = http::send("POST", &url, &without_forms, &call(tool, path).to_string());
            assert_has(&response.body, PENDING);
            assert!(!response.body.contains("requestedSchema"));
        }

        let headers = session(&url, &token, &json!({"elicitation": {}}));
        for (answer, result) in answers() {
            let call = call(tool, &format!("{path} {answer}")).to_string();
            let mut stream = Stream::of(http::begin("POST", &url, &headers, &call));
            let elicitation = stream.next().unwrap();
            assert_is_form(&elicitation);
            let response = json!({"jsonrpc": "2.0", "id": elicitation["id"], "result": answer});
            assert_eq!(http::send("POST", &url, &headers, &response.to_string()).status(), 202);
            assert_has(&stream.end(), result);
        }
    }
    let approvals = fixture.records("approval");
    assert_eq!((approvals.len(), &approvals[1]["reason"]), (4, &json!("confirmed in the client")));
    assert_eq!(fixture.recheck("all")["calls"]["confirmed"], 2);
}

#[test]
fn a_stateless_client_answers_in_its_next_round() {
    let (fixture, token) = with_sso(&asks_in_client(), true);
    for (path, tool) in ENDPOINTS {
        let url = format!("{}/{path}", fixture.nodes[0].address("data"));
        let headers = http::call_headers(&token, tool);
        let send = |call: &Value| http::send("POST", &url, &headers, &call.to_string()).body;
        for (answer, result) in answers() {
            let mut call = call(tool, &format!("{path} {answer}"));
            let meta = &mut call["params"]["_meta"];
            meta["io.modelcontextprotocol/protocolVersion"] = json!("2026-07-28");
            meta["io.modelcontextprotocol/clientCapabilities"] =
                json!({"elicitation": {"form": {}}});
            let mut stream = Stream::of(http::begin("POST", &url, &headers, &call.to_string()));
            let round = stream.next().unwrap()["result"].take();
            let (key, form) = round["inputRequests"].as_object().unwrap().iter().next().unwrap();
            assert_is_form(form);
            call["params"]["inputResponses"] = json!({key: answer});
            call["params"]["requestState"] = round["requestState"].clone();
            assert_has(&send(&call), result);
            // The answer covers one run.
            assert!(!send(&call).contains("structuredContent"));
        }
    }
}

#[test]
fn the_client_cannot_confirm_if_another_matching_rule_does_not_allow_it() {
    let (fixture, token) = with_sso(&asks_in_client(), false);
    let rules = json!({"deny_if": [asks_in_client(), {"ask": "1h", "approvers": "owner"}]});
    let policy = json!({"version": "1", "tools": {"a": rules}});
    fixture.admin(&["policy", "apply", "s", &fixture.file(&policy)]);
    let url = fixture.nodes[0].address("data") + "/mcp/s/";
    let headers = session(&url, &token, &json!({"elicitation": {}}));
    let call = call("a", "x").to_string();
    assert_has(&http::send("POST", &url, &headers, &call).body, PENDING);

    let request = fixture.admin(&["approval", "list"])[0].take();
    let first_attempt = word(&request["call"]).replace('-', "");
    let id = format!("tollbook-confirmation:{}:{first_attempt}:0", word(&request["id"]));
    let [.., (answer, _)] = answers();
    let response = json!({"jsonrpc": "2.0", "id": id, "result": answer});
    http::send("POST", &url, &headers, &response.to_string());
    assert_eq!(fixture.admin(&["approval", "list"])[0]["status"], "waiting");
}
