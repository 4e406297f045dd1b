//! Servers behind a load balancer that keeps a session on one replica with a cookie.

use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use tollbook_kit::{assert_has, mock};

use crate::tools::fixture::{ClusterFixture, content, result, tool};

#[test]
fn each_session_returns_its_own_cookies_and_clients_never_see_them() {
    let fixture = ClusterFixture::of(1, "");
    let sessions = AtomicU32::new(0);
    let url = mock::serve(move |request| {
        let asked: Value = request.body.parse().unwrap_or_default();
        let header = |name| request.find_header(name).unwrap_or("none");
        let is_sticky = header("cookie") == format!("LB={}", header("mcp-session-id"));
        let (mut answer, mut headers) =
            (result(&content(&format!("sticky={is_sticky}"))), String::new());
        if asked["method"] == "initialize" {
            assert_eq!(header("cookie"), "none");
            let id = sessions.fetch_add(1, Ordering::SeqCst);
            headers = format!("Mcp-Session-Id: {id}\r\nSet-Cookie: LB={id}; Path=/\r\n");
            let extensions = json!({"io.modelcontextprotocol/skills": {}, "com.example/own": {}});
            let capabilities = json!({"tools": {}, "extensions": extensions});
            answer =
                result(&json!({"protocolVersion": "2025-03-26", "capabilities": capabilities}));
        } else if asked["method"] == "tools/list" {
            answer = result(&json!({"tools": [tool("x", "")]}));
        } else if asked["method"] != "tools/call" {
            return mock::response(if asked["id"].is_null() { 202 } else { 400 }, "", "");
        }
        answer["id"] = asked["id"].clone();
        mock::response(200, &headers, &answer.to_string())
    });
    fixture.run(&format!("server add s --url {url}/mcp"), 0);
    let agent = fixture.agent("s", &json!({}));
    let opened = agent.ask("initialize", &json!({"protocolVersion": "2025-03-26"}));
    assert!(!opened.contains("LB=") && !opened.contains("skills"), "{opened}");
    assert_has(&opened, "com.example/own");
    for (path, name) in [("mcp/s/", "x"), ("mcp/", "s_x")] {
        for session in [(); 2].map(|()| agent.to(path).in_session()) {
            assert_has(&session.call(name, &json!({})), "sticky=true");
        }
    }
}
