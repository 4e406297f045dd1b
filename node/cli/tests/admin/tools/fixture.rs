//! The main fixture: a cluster, scripted servers, agents, and users with roles.

use std::fs;
use std::io::Read as _;
use std::net::TcpStream;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_audit::dir::Records;
use tollbook_kit::http::{self, Message};
use tollbook_kit::{Node, mock, text};

pub(crate) struct ClusterFixture {
    pub(crate) nodes: Vec<Node>,
    pub(crate) home: TempDir,
}

/// A scripted server's responses, and the requests that it has received.
#[derive(Default)]
pub(crate) struct ScriptedUpstream {
    /// The pages of its tool list.
    pub(crate) pages: Vec<Value>,
    /// The raw HTTP response to all other requests.
    pub(crate) answer: String,
    pub(crate) instructions: String,
    pub(crate) heard: Vec<Message>,
}

/// A client with a grant.
#[derive(Clone)]
pub(crate) struct Agent {
    host: String,
    path: String,
    pub(crate) headers: String,
}

pub(crate) fn tool(name: &str, description: &str) -> Value {
    json!({"name": name, "description": description, "inputSchema": {"type": "object"}})
}

pub(crate) fn result(result: &Value) -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "result": result})
}

pub(crate) fn content(text: &str) -> Value {
    json!({"content": [{"type": "text", "text": text}]})
}

pub(crate) fn whole(message: &Value) -> String {
    mock::response(200, "", &message.to_string())
}

/// An SSE response whose event IDs count from 1.
pub(crate) fn events(messages: &[&Value]) -> String {
    let events = (1..).zip(messages).map(|(id, message)| format!("id: {id}\ndata: {message}\n\n"));
    mock::response(200, "", &events.collect::<String>()).replacen(
        "application/json",
        "text/event-stream",
        1,
    )
}

/// Tool rules that require approval for every call.
pub(crate) fn always_asks() -> Value {
    json!({"deny_if": [{"conditions": [{"path": "args", "op": "exists"}], "ask": "1h"}]})
}

/// The JSON body of a whole response.
pub(crate) fn message_in(answer: &str) -> Value {
    serde_json::from_str(answer.lines().last().unwrap()).expect(answer)
}

/// The request ID in a response that asks for approval.
pub(crate) fn request_in(answer: &str) -> String {
    let id =
        answer.split_once("[APPROVAL NEEDED] ").and_then(|(_, rest)| rest.split_once(" Request "));
    id.expect(answer).1.chars().take(6).collect()
}

impl ClusterFixture {
    pub(crate) fn of(size: usize, configuration: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let builder = Node::builder().captured().settings(configuration);
        let first = builder.create(home.path().join("n0"), &["init"]);
        let nodes = builder.cluster(first, size);
        Self { nodes, home }
    }

    pub(crate) fn file(&self, name: &str, text: &impl ToString) -> String {
        let file = self.home.path().join(name);
        fs::write(&file, text.to_string()).unwrap();
        file.to_str().unwrap().to_owned()
    }

    /// Runs a command, asserts its exit code, and returns its stdout and stderr.
    #[track_caller]
    pub(crate) fn run(&self, line: &str, code: i32) -> String {
        let output = self.nodes[0].run_with(&Vec::from_iter(line.split_whitespace()), "value");
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        text(&output.stdout) + &text(&output.stderr)
    }

    pub(crate) fn json(&self, line: &str) -> Value {
        self.nodes[0].json(&Vec::from_iter(line.split_whitespace()))
    }

    /// Starts and adds a scripted server. `words` are the server's name and flags.
    pub(crate) fn server(&self, words: &str, pages: &[Value]) -> Arc<Mutex<ScriptedUpstream>> {
        let script = Arc::new(Mutex::new(ScriptedUpstream {
            pages: pages.to_vec(),
            answer: whole(&result(&content("ran"))),
            ..ScriptedUpstream::default()
        }));
        let own = Arc::clone(&script);
        let url = mock::serve(move |request| own.lock().respond(request));
        self.run(&format!("server add {words} --url {url}/mcp"), 0);
        script
    }

    pub(crate) fn apply(&self, name: &str, tools: &Value) -> String {
        let file =
            self.file("policy.json", &json!({"version": "1", "default": "allow", "tools": tools}));
        self.run(&format!("policy apply {name} {file}"), 0)
    }

    /// An agent of `ann`, under a policy and a grant that are named like its server.
    pub(crate) fn agent(&self, name: &str, tools: &Value) -> Agent {
        self.apply(name, tools);
        self.granted(&format!("{name} --server {name} --policy {name} --user ann"))
    }

    /// An agent at the first server's own endpoint. `words` are the grant's name and flags.
    pub(crate) fn granted(&self, words: &str) -> Agent {
        let grant = self.json(&format!("grant create {words}"));
        let [endpoint, token] = ["endpoint", "token"].map(|key| grant[key].as_str().unwrap());
        let (host, path) = endpoint.strip_prefix("http://").unwrap().split_once('/').unwrap();
        Agent {
            host: host.into(),
            path: path.into(),
            headers: format!("Authorization: Bearer {token}\r\n"),
        }
    }

    /// Assigns a role to a user. Returns the token, and the flag that passes it to commands.
    pub(crate) fn user(&self, name: &str, role: &str) -> (String, String) {
        let token = self.json(&format!("role add {name} --role {role}"))["token"]
            .as_str()
            .unwrap()
            .to_owned();
        let flag = format!("--token-file={}", self.file(name, &token));
        (token, flag)
    }

    /// Sends a request to a node's admin API. `route` is a method and a path.
    pub(crate) fn api(&self, node: usize, token: &str, route: &str, body: &str) -> Message {
        let (method, path) = route.split_once(' ').unwrap();
        let base =
            self.nodes[node].address("admin") + if path.starts_with('/') { "" } else { "/api/v1/" };
        let headers =
            format!("Authorization: Bearer {token}\r\nContent-Type: application/json\r\n");
        http::send(method, &(base + path), &headers, body)
    }

    pub(crate) fn token(&self) -> String {
        self.nodes[0].token()
    }

    pub(crate) fn metrics(&self) -> String {
        self.api(0, &self.token(), "GET /metrics", "").body
    }

    pub(crate) fn records(&self, kind: &str) -> Vec<Value> {
        let all = Records::open(&self.nodes[0].dir, 0).unwrap();
        let all = all.map(|record| serde_json::from_slice::<Value>(&record.unwrap().1).unwrap());
        all.filter(|record| record["k"] == kind).collect()
    }

    pub(crate) fn last(&self, kind: &str) -> Value {
        self.records(kind).pop().unwrap()
    }
}

impl ScriptedUpstream {
    fn respond(&mut self, request: &Message) -> String {
        let asked: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let result = match asked["method"].as_str() {
            Some("initialize") => {
                json!({"protocolVersion": "2025-03-26", "instructions": self.instructions})
            }
            Some("tools/list") => {
                let page: usize =
                    asked["params"]["cursor"].as_str().map_or(0, |page| page.parse().unwrap());
                let next = (page + 1 < self.pages.len()).then(|| (page + 1).to_string());
                json!({"tools": self.pages[page], "nextCursor": next})
            }
            _ if asked["id"].is_null() && !request.head.starts_with("GET") => {
                return mock::response(202, "", "");
            }
            _ => {
                self.heard.push(request.clone());
                return self.answer.clone();
            }
        };
        let message = json!({"jsonrpc": "2.0", "id": asked["id"], "result": result});
        mock::response(200, "Mcp-Session-Id: s\r\n", &message.to_string())
    }
}

impl Agent {
    pub(crate) fn at(&self, node: &Node) -> Self {
        Self { host: node.address("data").replace("http://", ""), ..self.clone() }
    }

    pub(crate) fn to(&self, path: &str) -> Self {
        Self { path: path.into(), ..self.clone() }
    }

    pub(crate) fn with(&self, header: &str) -> Self {
        Self { headers: format!("{}{header}\r\n", self.headers), ..self.clone() }
    }

    pub(crate) fn in_session(&self) -> Self {
        let answer = self.ask("initialize", &json!({"protocolVersion": "2025-03-26"}));
        self.with(answer.lines().find(|line| line.starts_with("mcp-session-id")).expect(&answer))
    }

    /// Returns the raw response, or as much of it as arrived before the node died.
    pub(crate) fn send(&self, method: &str, body: &str) -> String {
        let mut response = String::new();
        drop(self.begin(method, body).and_then(|mut stream| stream.read_to_string(&mut response)));
        response
    }

    pub(crate) fn begin(&self, method: &str, body: &str) -> std::io::Result<TcpStream> {
        let url = format!("http://{}/{}", self.host, self.path);
        let headers = format!("{}Content-Type: application/json\r\n", self.headers);
        http::try_begin(method, &url, &headers, body)
    }

    pub(crate) fn ask(&self, method: &str, params: &Value) -> String {
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        self.send("POST", &request.to_string())
    }

    pub(crate) fn call(&self, tool: &str, arguments: &Value) -> String {
        self.ask("tools/call", &json!({"name": tool, "arguments": arguments}))
    }

    pub(crate) fn list(&self) -> String {
        self.ask("tools/list", &json!({}))
    }
}
