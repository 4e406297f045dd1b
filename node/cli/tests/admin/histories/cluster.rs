//! The nodes of one history, their administrators, and the mocks around them.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use tollbook_control::dir::Dir;
use tollbook_daemon::node::{ServingNode, StartOptions};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_kit::browser::{Browser, encoded, query};
use tollbook_kit::http::{self, Message};
use tollbook_kit::issuer::{Issuer, challenge, word};
use tollbook_kit::mock::{self, MockUpstream};
use tollbook_kit::{Node, retry};
use tollbook_state::State;

use super::calls::{TOOLS, is_refused_by_check};
use crate::oauth::fixture::{CALLBACK, VERIFIER, listener};
use crate::tools::fixture::{content, tool};

/// Probes are denied far more often than an honest agent's calls.
pub(super) const SETTINGS: &str =
    "\n[limits]\nrefusals_burst = 1000000\n[sso]\nlisten = \"127.0.0.1:0\"\n";
const DEFAULT_SETTINGS: &str = "\n[sso]\nlisten = \"127.0.0.1:0\"\n";

#[derive(Clone, Copy, Debug)]
pub(super) enum Deployment {
    /// A node in the test's process. Probes are predicted from its state, which is fast, and can
    /// look at a later time. Real calls between the changes check the predictions.
    InProcess,
    /// The same with the default limits, and without two-person approval.
    Defaults,
    /// Nodes of the binary. Every probe is a real call.
    Nodes(usize),
}

/// Who sends an admin request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Author {
    Centre,
    /// A second central administrator, who approves.
    Approver,
    /// A third central administrator, who is sometimes locked.
    Suspect,
    /// A central administrator, with `--team`.
    CentreFor(&'static str),
    AdministratorOf(&'static str),
}

impl Author {
    pub(super) const fn team(self) -> Option<&'static str> {
        match self {
            Self::Centre | Self::Approver | Self::Suspect => None,
            Self::CentreFor(team) | Self::AdministratorOf(team) => Some(team),
        }
    }

    const fn user(self) -> &'static str {
        match self {
            Self::Centre | Self::CentreFor(_) => "anna",
            Self::Approver => "ben",
            Self::Suspect => "olga",
            Self::AdministratorOf(team) => team,
        }
    }
}

struct Listeners {
    admin: String,
    data: String,
    sso: String,
}

pub(super) struct HistoryCluster {
    pub(super) runtime: Runtime,
    pub(super) in_process: Option<ServingNode>,
    /// The MCP servers, the external check and the destination.
    pub(super) mock: MockUpstream,
    pub(super) provider: Issuer,
    pub(super) scim_token: Token,
    pub(super) has_defaults: bool,
    /// The node that gets the requests.
    pub(super) at: usize,
    listeners: Vec<Listeners>,
    node_token: String,
    tokens: Vec<(&'static str, String)>,
    client: String,
    pub(super) nodes: Vec<Node>,
    _home: TempDir,
}

impl HistoryCluster {
    pub(super) fn start(deployment: Deployment, provider: &Issuer, more_settings: &str) -> Self {
        let has_defaults = matches!(deployment, Deployment::Defaults);
        let usual = if has_defaults { DEFAULT_SETTINGS } else { SETTINGS };
        let settings = format!("\n{more_settings}{usual}");
        let home = TempDir::new().unwrap();
        let runtime = Runtime::new().unwrap();
        let dir = home.path().join("n0");
        let mut in_process = None;
        let nodes = if let Deployment::Nodes(count) = deployment {
            let first = Node::builder().settings(&settings).create(dir, &["init"]);
            let settings = format!("{settings}url = \"{}\"\n", listener(&first));
            Node::builder().settings(&settings).cluster(first, count)
        } else {
            let node = Node::at(dir.clone());
            node.json(&[&["init"][..], &Node::LISTENERS].concat());
            let mut file = OpenOptions::new().append(true).open(dir.join("tollbook.toml")).unwrap();
            file.write_all(settings.as_bytes()).unwrap();
            let dir = Dir::open(&dir).unwrap();
            let start =
                ServingNode::start(dir.clone(), dir.config().unwrap(), StartOptions::default());
            in_process = Some(runtime.block_on(start).unwrap());
            vec![node]
        };
        let own_sso = in_process.as_ref().and_then(|it| Some(format!("http://{}", it.sso?)));
        let listeners = nodes.iter().map(|node| Listeners {
            admin: node.address("admin"),
            data: node.address("data"),
            sso: own_sso.clone().unwrap_or_else(|| listener(node)),
        });
        Self {
            mock: runtime.block_on(MockUpstream::start(respond)),
            runtime,
            in_process,
            provider: provider.clone(),
            scim_token: Token::generate(TokenClass::Scim).unwrap(),
            has_defaults,
            at: 0,
            listeners: listeners.collect(),
            node_token: nodes[0].token(),
            tokens: Vec::new(),
            client: String::new(),
            nodes,
            _home: home,
        }
    }

    /// Sends the requests of `work` to a node that was restored from this cluster.
    pub(super) fn at_restored<T>(&mut self, node: &Node, work: impl FnOnce(&mut Self) -> T) -> T {
        let [admin, data] = ["admin", "data"].map(|name| node.address(name));
        let restored = vec![Listeners { admin, data, sso: listener(node) }];
        let listeners = mem::replace(&mut self.listeners, restored);
        let at = mem::take(&mut self.at);
        let client = mem::take(&mut self.client);
        let result = work(self);
        self.listeners = listeners;
        self.at = at;
        self.client = client;
        result
    }

    /// `None` unless the node is in this process.
    pub(super) fn read_state<T>(&self, look: impl FnOnce(&State) -> T) -> Option<T> {
        Some(self.in_process.as_ref()?.node.gateway.replica.read(look))
    }

    pub(super) fn size(&self) -> usize {
        self.listeners.len()
    }

    /// Creates the central administrators, or with a team that team's.
    pub(super) fn add_administrator(&mut self, author: Author) {
        let mut role = json!({"person": author.user(), "role": "administrator"});
        if let Some(team) = author.team() {
            role["role"] = "member".into();
            role["further_roles"] = json!([format!("administrator@{team}")]);
        }
        let added = self.send_with(&self.node_token, "", "POST admins", &role.to_string());
        assert_eq!(added.status(), 201, "{added:?}");
        self.tokens.push((author.user(), word(&added.json()["token"]).to_owned()));
    }

    /// `route` is a method and a path.
    pub(super) fn send(&self, author: Author, route: &str, body: &str) -> Message {
        let (_, token) = self.tokens.iter().find(|(user, _)| *user == author.user()).unwrap();
        let team = author.team().map(|team| format!("Tollbook-Team: {team}\r\n"));
        self.send_with(token, &team.unwrap_or_default(), route, body)
    }

    fn send_with(&self, token: &str, headers: &str, route: &str, body: &str) -> Message {
        let (method, path) = route.split_once(' ').unwrap();
        let url = format!("{}/api/v1/{path}", self.listeners[self.at].admin);
        let headers = format!("{headers}{}", http::mcp_headers(token));
        http::send(method, &url, &headers, body)
    }

    pub(super) fn get(&self, author: Author, path: &str) -> Value {
        self.send(author, &format!("GET {path}"), "").json()
    }

    /// Waits until the cluster serves again after a change of its leader.
    pub(super) fn wait_until_ready(&self) {
        for node in &self.listeners {
            retry(|| {
                let ready = http::send("GET", &format!("{}/readyz", node.admin), "", "");
                (ready.status() == 200).then_some(()).ok_or(ready.body)
            });
        }
    }

    pub(super) fn endpoint(&self, token: &str, server: &str) -> String {
        let node = &self.listeners[self.at];
        let is_of_sso = token.starts_with(TokenClass::Access.prefix());
        format!("{}/mcp/{server}", if is_of_sso { &node.sso } else { &node.data })
    }

    pub(super) fn sso_url(&self, path: &str) -> String {
        format!("{}{path}", self.listeners[self.at].sso)
    }

    /// An access token for all servers, if the user may sign in.
    pub(super) fn sign_in(&mut self, user: &str, groups: &[&str]) -> Option<String> {
        if self.client.is_empty() {
            let wish = json!({"client_name": "Agent", "redirect_uris": [CALLBACK]}).to_string();
            let client = http::send("POST", &self.sso_url("/register"), "", &wish).json();
            word(&client["client_id"]).clone_into(&mut self.client);
        }
        let code = self.authorize(&mut self.browser(user, groups), &self.client, CALLBACK)?;
        let form = json!({
            "grant_type": "authorization_code", "code": code, "client_id": self.client,
            "code_verifier": VERIFIER, "redirect_uri": CALLBACK,
        });
        let tokens = http::send("POST", &self.sso_url("/token"), "", &encoded(&form)).json();
        tokens["access_token"].as_str().map(str::to_owned)
    }

    /// Requests the first access that My access offers the user. Returns whether there is any.
    pub(super) fn request_access(&self, user: &str, groups: &[&str]) -> Option<()> {
        let origin = &self.listeners[0].sso;
        let mut browser = self.browser(user, groups);
        let code = self.authorize(&mut browser, "my-access", &format!("{origin}/me/"))?;
        let headers = format!("Origin: {origin}\r\nContent-Type: application/json\r\n");
        let mut send = |method, path, body: String| {
            browser.send_with(method, &format!("{origin}/me/{path}"), &headers, &body)
        };
        send("POST", "session", json!({"code": code, "verifier": VERIFIER}).to_string());
        let offer = send("GET", "requests", String::new()).json().get(0)?.clone();
        let asked = json!({
            "server": offer["server"], "policy": offer["policy"], "duration": "1d", "reason": "r",
        });
        (send("POST", "requests", asked.to_string()).status() == 200).then_some(())
    }

    fn browser(&self, user: &str, groups: &[&str]) -> Browser {
        // Like some real providers, it leaves out an empty list.
        let claim = (!groups.is_empty()).then_some(groups);
        self.provider.state().habits = json!({"claims": {"groups": claim}});
        Browser::new(user, &Vec::from_iter(self.listeners.iter().map(|it| it.sso.clone())))
    }

    fn authorize(&self, browser: &mut Browser, client: &str, back: &str) -> Option<Value> {
        let public = &self.listeners[0].sso;
        let asked = json!({
            "response_type": "code", "client_id": client, "redirect_uri": back, "state": "s",
            "code_challenge": challenge(VERIFIER), "code_challenge_method": "S256",
            "resource": format!("{public}/mcp/"),
        });
        let end =
            browser.go(&format!("{public}/authorize?{}", encoded(&asked)), &format!("{back}?"));
        query(end.header("location")).get("code").cloned()
    }
}

impl Drop for HistoryCluster {
    fn drop(&mut self) {
        if let Some(node) = self.in_process.take() {
            self.runtime.block_on(node.stop());
        }
    }
}

/// A tool returns its argument `text`. The tool `extra` changes with every list.
fn respond(request: &Message) -> mock::MockAction {
    static LISTS: AtomicU64 = AtomicU64::new(0);
    if request.target() == "/check" {
        let decision = json!({"decision": !is_refused_by_check(&request.body)});
        return mock::reply("200 OK", "", &decision.to_string());
    }
    let asked = request.json();
    let result = match word(&asked["method"]) {
        _ if asked["id"].is_null() => return mock::reply("202 Accepted", "", ""),
        "initialize" => json!({"protocolVersion": "2025-03-26", "capabilities": {"tools": {}}}),
        "tools/list" => {
            let extra = tool("extra", &LISTS.fetch_add(1, Ordering::Relaxed).to_string());
            let tools = TOOLS.iter().map(|name| tool(name, "")).chain([extra]);
            json!({"tools": Vec::from_iter(tools)})
        }
        _ => content(&format!("done {}", word(&asked["params"]["arguments"]["text"]))),
    };
    let message = json!({"jsonrpc": "2.0", "id": asked["id"], "result": result});
    mock::reply("200 OK", "", &message.to_string())
}
