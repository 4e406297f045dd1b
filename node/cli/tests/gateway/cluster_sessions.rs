//! Three nodes and two grants. A session or task works at every node for the grant that started it,
//! and at none for the other grant.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use tollbook_kit::http::{self, META, Message};
use tollbook_kit::mock::{self, MockAction, MockUpstream};
use tollbook_kit::{Node, tollbook};

const MODE: &str = "\n[programs]\nmode = \"confined\"\n";

/// A client's credentials for one grant.
struct GrantClient {
    path: String,
    token: String,
}

/// Three voters with stdio servers enabled.
fn three() -> Vec<Node> {
    let builder = Node::builder().settings(MODE);
    builder.cluster(builder.start(), 3)
}

/// An MCP server with sessions and tasks. It sees the gateway as its only client.
fn respond(request: &Message) -> MockAction {
    let asked = request.json();
    if asked["params"]["name"] == "ask" || asked["id"] == "a/b" || request.body.is_empty() {
        return ask_back(&asked);
    }
    let result = match asked["method"].as_str().unwrap_or_default() {
        "initialize" => json!({ "protocolVersion": "2025-11-25" }),
        "tools/call" => json!({ "resultType": "task", "taskId": "t-1", "status": "working",
            "content": [] }),
        "tasks/get" => json!({ "resultType": "complete", "taskId": "t-1", "status": "done" }),
        _ => json!({}),
    };
    let message = json!({ "jsonrpc": "2.0", "id": asked["id"], "result": result });
    mock::reply("200 OK", "Mcp-Session-Id: same\r\n", &message.to_string())
}

/// A tool that sends an elicitation and waits for the user's response, which arrives as a separate
/// request. A client that resumes the stream gets the final event again.
fn ask_back(asked: &Value) -> MockAction {
    static ANSWERED: (Mutex<u32>, Condvar) = (Mutex::new(0), Condvar::new());
    let answered = || ANSWERED.0.lock().unwrap_or_else(PoisonError::into_inner);
    if asked["id"] == "a/b" {
        *answered() += 1;
        ANSWERED.1.notify_all();
        let accepted = "HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
        return MockAction::SayAndClose(accepted.into());
    }
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n";
    let is_call = asked["method"] == "tools/call";
    let (feed, fed) = tokio::sync::mpsc::channel(3);
    std::thread::spawn(move || {
        let write = |text: &str| drop(feed.blocking_send(text.into()));
        write(head);
        if is_call {
            // Some servers escape the slash in an ID, and clients respond without the escape.
            let ask = r#"{"jsonrpc":"2.0","id":"a\/b","method":"elicitation/create","params":{}}"#;
            write(&format!("id: one\ndata: {ask}\n\n"));
            let patience = Duration::from_secs(20);
            let unanswered = |answered: &mut u32| *answered == 0;
            drop(ANSWERED.1.wait_timeout_while(answered(), patience, unanswered));
        }
        let result = json!({ "content": [], "answers": *answered() });
        let last = json!({ "jsonrpc": "2.0", "id": 1, "result": result });
        write(&format!("id: two\ndata: {last}\n\n"));
    });
    MockAction::Fed(fed)
}

impl GrantClient {
    fn new(node: &Node, name: &str, server: &str) -> Self {
        let create = ["grant", "create", name, "--server", server, "--policy", "all"];
        let made = node.json(&create);
        let endpoint = made["endpoint"].as_str().unwrap();
        let (_, path) = endpoint.split_once("/mcp/").unwrap();
        Self { path: format!("/mcp/{path}"), token: made["token"].as_str().unwrap().to_owned() }
    }

    fn ask(&self, node: &Node, method: &str, more: &str, body: &str) -> Message {
        Message::parse(&http::read_to_end(self.send(node, method, more, body)))
    }

    fn send(&self, node: &Node, method: &str, more: &str, body: &str) -> TcpStream {
        let url = node.address("data") + &self.path;
        http::begin(method, &url, &(http::mcp_headers(&self.token) + more), body)
    }

    /// Starts a session and returns its header line.
    fn begin(&self, node: &Node) -> String {
        let params = json!({ "protocolVersion": "2025-11-25", "capabilities": {},
            "clientInfo": { "name": "test", "version": "1" } });
        let hello = json!({ "jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params });
        // A node that has just started may not have a quorum yet. Retry, as a client is told to.
        let begun = (0..20)
            .map(|_| self.ask(node, "POST", "", &hello.to_string()))
            .find(|begun| {
                let later = begun.body.contains("-31003");
                if later {
                    sleep(Duration::from_secs(1));
                }
                !later
            })
            .expect("a quorum");
        let mut lines = begun.head.lines();
        let session = lines.find(|line| line.to_ascii_lowercase().starts_with("mcp-session-id:"));
        format!("{}\r\n", session.unwrap_or_else(|| panic!("{} {}", begun.head, begun.body)))
    }
}

fn call(tool: &str) -> String {
    let params = json!({ "name": tool, "arguments": {} });
    json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params }).to_string()
}

const PING: &str = r#"{"jsonrpc":"2.0","id":5,"method":"ping"}"#;

fn set_up(node: &Node) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/gateway/data/server.sh");
    let dir = node.dir.to_str().unwrap();
    let add = ["server", "add", "script", "--stdio", "--dir", dir, "--", "sh"];
    let mut add_script = tollbook();
    add_script.args(add).arg(script).args([dir, "1", "left-behind"]);
    let added = add_script.output().unwrap();
    assert!(added.status.success(), "{added:?}");
    let url = MockUpstream::spawn(respond).url() + "/mcp";
    node.json(&["server", "add", "http", "--url", &url]);
    let policy = node.dir.join("all.json");
    let all = r#"{"version":"1","default":"allow","methods":{"allow":["elicitation/create"]}}"#;
    fs::write(&policy, all).unwrap();
    node.json(&["policy", "apply", "all", policy.to_str().unwrap()]);
}

#[test]
fn a_session_works_on_every_node_and_only_for_its_grant() {
    let mut nodes = three();
    set_up(&nodes[0]);
    let mut begun = Vec::new();
    for (server, word) in [("script", "hello"), ("http", "working")] {
        let mine = GrantClient::new(&nodes[0], &format!("{server}-one"), server);
        let theirs = GrantClient::new(&nodes[0], &format!("{server}-two"), server);
        let session = mine.begin(&nodes[0]);
        for node in &nodes {
            let said = mine.ask(node, "POST", &session, &call("say"));
            assert!(said.body.contains(word), "{server}: {} {}", said.head, said.body);
            let last = format!("{session}Last-Event-ID: 1\r\n");
            for (method, more, body) in [
                ("POST", &session, PING.to_owned()),
                ("POST", &session, call("say")),
                ("GET", &session, String::new()),
                ("GET", &last, String::new()),
                ("DELETE", &session, String::new()),
            ] {
                let stolen = theirs.ask(node, method, more, &body);
                assert_eq!(stolen.status(), 404, "{server}: {method}: {}", stolen.body);
            }
        }
        begun.push((mine, session));
    }
    // `Refusal::Unheard`: nothing is sent to a stdio server before a session has started.
    let unheard = begun[0].0.ask(&nodes[0], "POST", "", &call("say"));
    assert_eq!(unheard.status(), 200, "{}", unheard.body);
    assert!(unheard.body.contains("Server not initialized"));
    // Another node starts the stdio server again, so both sessions outlive their node.
    nodes[0].kill();
    let [(executable, moved), (http, kept)] = &begun[..] else {
        panic!("two sessions");
    };
    let pinged = executable.ask(&nodes[1], "POST", moved, PING);
    assert_eq!(pinged.status(), 200, "{}", pinged.body);
    assert_eq!(http.ask(&nodes[1], "POST", kept, PING).status(), 200);
    let refused = executable.ask(&nodes[1], "POST", moved, &call("say"));
    assert!(refused.body.contains("[STATE LOST]"), "{}", refused.body);
    let said = executable.ask(&nodes[2], "POST", moved, &call("say"));
    assert!(said.body.contains("hello"), "{} {}", said.head, said.body);
}

#[test]
fn task_ownership_is_enforced_on_every_node() {
    let nodes = three();
    set_up(&nodes[0]);
    let [mine, theirs] = ["one", "two"].map(|name| GrantClient::new(&nodes[0], name, "http"));
    let ask = |holder: &GrantClient, node: &Node, method: &str, name: &str, key: &str| {
        let params = format!(r#"{{"{key}":"{name}",{META}}}"#);
        let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
        let headers = format!(
            "MCP-Protocol-Version: 2026-07-28\r\nMcp-Method: {method}\r\nMcp-Name: {name}\r\n"
        );
        holder.ask(node, "POST", &headers, &body).body
    };
    let made = ask(&mine, &nodes[0], "tools/call", "slow", "name");
    assert!(made.contains(r#""taskId":"t-1""#), "{made}");
    // The task is immediately available at every node.
    for node in nodes.iter().rev() {
        let got = ask(&mine, node, "tasks/get", "t-1", "taskId");
        assert!(got.contains(r#""status":"done""#), "{got}");
        let stolen = ask(&theirs, node, "tasks/get", "t-1", "taskId");
        assert!(stolen.contains("-32602"), "{stolen}");
    }
}

#[test]
fn an_elicitation_response_reaches_its_call_from_every_node() {
    let nodes = three();
    set_up(&nodes[0]);
    let mine = GrantClient::new(&nodes[0], "asked", "http");
    let theirs = GrantClient::new(&nodes[0], "other", "http");
    let session = mine.begin(&nodes[0]);
    let mut reader = BufReader::new(mine.send(&nodes[0], "POST", &session, &call("ask")));
    let mut told = String::new();
    while !told.contains("elicitation/create") {
        assert!(reader.read_line(&mut told).unwrap() > 0, "{told}");
    }
    let accept = r#"{"jsonrpc":"2.0","id":"a/b","result":{"action":"accept"}}"#;
    // The server gives every session the same id.
    let foreign = theirs.begin(&nodes[1]);
    assert_eq!(theirs.ask(&nodes[1], "POST", &foreign, accept).status(), 202);
    // All responses are accepted, but the server only gets the one that it asked for, once.
    for node in [&nodes[1], &nodes[2], &nodes[0]] {
        let answered = mine.ask(node, "POST", &session, accept);
        assert_eq!(answered.status(), 202, "{}", answered.body);
    }
    reader.read_to_string(&mut told).unwrap();
    assert!(told.contains(r#""answers":1"#), "{told}");
    // A client whose connection broke can also resume at any node.
    let last = format!("{session}Last-Event-ID: one\r\n");
    for node in &nodes {
        let again = mine.ask(node, "GET", &last, "");
        assert!(again.body.contains(r#""answers":1"#), "{} {}", again.head, again.body);
    }
}
