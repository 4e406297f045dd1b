//! Three nodes and two grants. A session or task works at every node for the grant that started it,
//! and at none for the other grant.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use crate::node::{Node, tollbook};

const MODE: &str = "\n[programs]\nmode = \"confined\"\n";
const META: &str = concat!(
    r#""_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","#,
    r#""io.modelcontextprotocol/clientCapabilities":{}}"#
);

/// A client's credentials for one grant.
struct GrantClient {
    path: String,
    token: String,
}

struct Answer {
    status: u16,
    head: String,
    body: String,
}

/// Three voters with stdio servers enabled.
fn three() -> Vec<Node> {
    let first = Node::with(MODE);
    let peer = first.json(&["cluster", "status"])["nodes"][0]["peer"].clone();
    let mut nodes = vec![first];
    for name in ["two", "three"] {
        let dir = nodes[0].dir.with_file_name(name);
        let token = dir.with_extension("token");
        fs::write(&token, nodes[0].run(&["cluster", "token"]).stdout).unwrap();
        let mut join = tollbook();
        join.args(["join", peer.as_str().unwrap(), "--name", name]);
        for listener in ["--listen", "--admin", "--peer"] {
            join.args([listener, "127.0.0.1:0"]);
        }
        join.arg("--token-file").arg(&token).arg("--dir").arg(&dir);
        let joined = join.output().unwrap();
        assert!(joined.status.success(), "{joined:?}");
        let file = dir.join("tollbook.toml");
        let written = fs::read_to_string(&file).unwrap();
        fs::write(&file, written + MODE).unwrap();
        nodes.push(Node::serve(&dir));
        nodes[0].json(&["cluster", "promote", name]);
    }
    nodes
}

/// An MCP server with sessions and tasks. It sees the gateway as its only client.
fn server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/mcp", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || drop(serve(stream)));
        }
    });
    url
}

fn serve(stream: TcpStream) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let (mut length, mut line) = (0, String::new());
        while line != "\r\n" {
            line.clear();
            if reader.read_line(&mut line)? == 0 {
                return Ok(());
            }
            let lower = line.to_ascii_lowercase();
            if let Some(value) = lower.strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body)?;
        let asked: Value = serde_json::from_slice(&body).unwrap_or_default();
        if asked["params"]["name"] == "ask" || asked["id"] == "a/b" || body.is_empty() {
            return ask_back(reader.get_mut(), &asked);
        }
        let result = match asked["method"].as_str().unwrap_or_default() {
            "initialize" => json!({ "protocolVersion": "2025-11-25" }),
            "tools/call" => json!({ "resultType": "task", "taskId": "t-1", "status": "working",
                "content": [] }),
            "tasks/get" => json!({ "resultType": "complete", "taskId": "t-1", "status": "done" }),
            _ => json!({}),
        };
        let text = json!({ "jsonrpc": "2.0", "id": asked["id"], "result": result }).to_string();
        let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nMcp-Session-Id: same";
        let length = text.len();
        write!(
            reader.get_mut(),
            "{head}\r\nContent-Length: {length}\r\n\r\n{text}"
        )?;
    }
}

/// A tool that sends an elicitation and waits for the user's response, which arrives as a separate
/// request. A client that resumes the stream gets the final event again.
fn ask_back(stream: &mut TcpStream, asked: &Value) -> std::io::Result<()> {
    static ANSWERED: (Mutex<u32>, Condvar) = (Mutex::new(0), Condvar::new());
    let answered = || ANSWERED.0.lock().unwrap_or_else(PoisonError::into_inner);
    if asked["id"] == "a/b" {
        *answered() += 1;
        ANSWERED.1.notify_all();
        return stream
            .write_all(b"HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    }
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n";
    stream.write_all(head.as_bytes())?;
    if asked["method"] == "tools/call" {
        // Some servers escape the slash in an ID, and clients respond without the escape.
        let ask = r#"{"jsonrpc":"2.0","id":"a\/b","method":"elicitation/create","params":{}}"#;
        write!(stream, "id: one\ndata: {ask}\n\n")?;
        let patience = Duration::from_secs(20);
        let unanswered = |answered: &mut u32| *answered == 0;
        drop(
            ANSWERED
                .1
                .wait_timeout_while(answered(), patience, unanswered),
        );
    }
    let result = json!({ "content": [], "answers": *answered() });
    let last = json!({ "jsonrpc": "2.0", "id": 1, "result": result });
    write!(stream, "id: two\ndata: {last}\n\n")
}

impl GrantClient {
    fn new(node: &Node, name: &str, server: &str) -> Self {
        let create = [
            "grant", "create", name, "--server", server, "--policy", "all",
        ];
        let made = node.json(&create);
        let endpoint = made["endpoint"].as_str().unwrap();
        let (_, path) = endpoint.split_once("/mcp/").unwrap();
        Self {
            path: format!("/mcp/{path}"),
            token: made["token"].as_str().unwrap().to_owned(),
        }
    }

    fn ask(&self, node: &Node, method: &str, more: &str, body: &str) -> Answer {
        let mut answer = String::new();
        let mut stream = self.send(node, method, more, body);
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        Answer {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    fn send(&self, node: &Node, method: &str, more: &str, body: &str) -> TcpStream {
        let run: Value = serde_json::from_slice(&fs::read(node.dir.join("run")).unwrap()).unwrap();
        let host = run["data"].as_str().unwrap().trim_start_matches("http://");
        let mut stream = TcpStream::connect(host).unwrap();
        let Self { path, token } = self;
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n\
             Content-Type: application/json\r\nAccept: application/json, text/event-stream\r\n\
             Connection: close\r\n{more}Content-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        stream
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
        format!(
            "{}\r\n",
            session.unwrap_or_else(|| panic!("{} {}", begun.head, begun.body))
        )
    }
}

fn call(tool: &str) -> String {
    let params = json!({ "name": tool, "arguments": {} });
    json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params }).to_string()
}

const PING: &str = r#"{"jsonrpc":"2.0","id":5,"method":"ping"}"#;

fn set_up(node: &Node) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli_node/server.sh");
    let dir = node.dir.to_str().unwrap();
    let add = [
        "server", "add", "script", "--stdio", "--dir", dir, "--", "sh",
    ];
    let mut add_script = tollbook();
    add_script
        .args(add)
        .arg(script)
        .args([dir, "1", "left-behind"]);
    let added = add_script.output().unwrap();
    assert!(added.status.success(), "{added:?}");
    node.json(&["server", "add", "http", "--url", &server()]);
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
            assert!(
                said.body.contains(word),
                "{server}: {} {}",
                said.head,
                said.body
            );
            let last = format!("{session}Last-Event-ID: 1\r\n");
            for (method, more, body) in [
                ("POST", &session, PING.to_owned()),
                ("POST", &session, call("say")),
                ("GET", &session, String::new()),
                ("GET", &last, String::new()),
                ("DELETE", &session, String::new()),
            ] {
                let stolen = theirs.ask(node, method, more, &body);
                assert_eq!(stolen.status, 404, "{server}: {method}: {}", stolen.body);
            }
        }
        begun.push((mine, session));
    }
    // `Refusal::Unheard`: nothing is sent to a stdio server before a session has started.
    let unheard = begun[0].0.ask(&nodes[0], "POST", "", &call("say"));
    assert_eq!(unheard.status, 200, "{}", unheard.body);
    assert!(unheard.body.contains("Server not initialized"));
    // A stdio server and its sessions end with their node. HTTP sessions continue.
    nodes[0].kill();
    let [(executable, lost), (http, kept)] = &begun[..] else {
        panic!("two sessions");
    };
    let gone = executable.ask(&nodes[1], "POST", lost, PING);
    assert_eq!(gone.status, 404, "{}", gone.body);
    assert_eq!(http.ask(&nodes[1], "POST", kept, PING).status, 200);
    let renewed = executable.begin(&nodes[1]);
    let said = executable.ask(&nodes[2], "POST", &renewed, &call("say"));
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
    assert_eq!(theirs.ask(&nodes[1], "POST", &foreign, accept).status, 202);
    // All responses are accepted, but the server only gets the one that it asked for, once.
    for node in [&nodes[1], &nodes[2], &nodes[0]] {
        let answered = mine.ask(node, "POST", &session, accept);
        assert_eq!(answered.status, 202, "{}", answered.body);
    }
    reader.read_to_string(&mut told).unwrap();
    assert!(told.contains(r#""answers":1"#), "{told}");
    // A client whose connection broke can also resume at any node.
    let last = format!("{session}Last-Event-ID: one\r\n");
    for node in &nodes {
        let again = mine.ask(node, "GET", &last, "");
        assert!(
            again.body.contains(r#""answers":1"#),
            "{} {}",
            again.head,
            again.body
        );
    }
}
