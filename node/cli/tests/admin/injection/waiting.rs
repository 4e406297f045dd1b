//! Calls that the gateway holds until they are approved, and the link with which users confirm.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use base64ct::{Base64UrlUnpadded, Encoding as _};
use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_kit::{assert_has, eventually, http, mock};

use super::confirmation::MyAccess;
use crate::oauth::fixture::SsoFixture;
use crate::tools::fixture::{
    Agent, ClusterFixture, ScriptedUpstream, content, events, request_in, result, tool, whole,
};

/// The path of each kind of endpoint, with the tool's name there.
pub(super) const ENDPOINTS: [(&str, &str); 2] = [("mcp/s/", "a"), ("mcp/", "s_a")];

/// The messages of a response, as they arrive.
pub(super) struct Stream {
    reader: BufReader<TcpStream>,
    text: String,
}

impl Stream {
    pub(super) fn of(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self { reader: BufReader::new(stream), text: String::new() }
    }

    /// The last message, or `null` if no more follow.
    pub(super) fn end(&mut self) -> String {
        self.last().unwrap_or_default().to_string()
    }
}

impl Iterator for Stream {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        (&mut self.reader).lines().map(Result::unwrap).find_map(|line| {
            self.text.extend([&line, "\n"]);
            Some(line.strip_prefix("data: ")?.parse().unwrap())
        })
    }
}

/// A server `s` whose tool `a` has the given rules, an agent, and an approver.
struct Waiting {
    cluster: ClusterFixture,
    server: Arc<Mutex<ScriptedUpstream>>,
    agent: Agent,
    approver: String,
}

impl Waiting {
    fn new(nodes: usize, settings: &str, rules: &Value) -> Self {
        let cluster = ClusterFixture::of(nodes, settings);
        Self {
            server: cluster.server("s", &[json!([tool("a", ""), tool("free", "")])]),
            agent: cluster.agent("s", &json!({"a": rules})),
            approver: cluster.user("bob", "approver").1,
            cluster,
        }
    }

    fn decide(&self, words: &str, id: &str) {
        let line = format!("approval {words} {id} {}", self.approver);
        let words = Vec::from_iter(line.split(' '));
        // This node may not have applied the request yet.
        eventually(|| self.cluster.nodes[0].run_with(&words, "").status.success().then_some(()));
    }

    fn runs(&self) -> usize {
        let heard = &self.server.lock().heard;
        heard.iter().filter(|it| it.body.contains("tools/call")).count()
    }

    fn until_none_waits(&self) {
        for node in 0..self.cluster.nodes.len() {
            eventually(|| {
                let metrics =
                    self.cluster.api(node, &self.cluster.nodes[node].token(), "GET /metrics", "");
                metrics.body.contains("tollbook_calls_waiting 0").then_some(())
            });
        }
    }

    fn require_known_values(&self, rule: Value) {
        let conditions = json!({"conditions": [
            {"path": "args.to", "op": "exists"},
            {"path": "args.to", "op": "not_known", "value": ["ids"]},
        ]});
        let policy = json!({
            "version": "1", "default": "allow", "sets": {"ids": {"kind": "id"}},
            "tools": {"a": {"deny_if": [tollbook_kit::issuer::with(rule, &conditions)]}},
        });
        let file = self.cluster.file("known.json", &policy);
        self.cluster.run(&format!("policy apply s {file}"), 0);
    }
}

fn waits(time: &str) -> Value {
    json!({"deny_if": [{"ask": "1h", "wait": time}]})
}

pub(super) fn call(tool: &str, to: &str) -> Value {
    let params = json!({"name": tool, "arguments": {"to": to}, "_meta": {"progressToken": "p"}});
    json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params})
}

/// Makes a call that is held. Returns the rest of its response, and its approval request.
fn hold(agent: &Agent, tool: &str, to: &str) -> (Stream, String) {
    let mut stream = Stream::of(agent.begin("POST", &call(tool, to).to_string()).unwrap());
    let progress = stream.next().unwrap_or_else(|| panic!("{}", stream.text))["params"].take();
    assert_eq!(progress["progressToken"], "p");
    assert!(progress["progress"].as_i64().unwrap() < 0);
    (stream, word(&progress["message"]).rsplit(' ').next().unwrap().into())
}

#[test]
fn a_held_call_runs_as_a_new_attempt_once_another_node_approves() {
    let fixture = Waiting::new(3, "", &waits("5m"));
    let params = json!({"progressToken": "p", "progress": 0});
    let progress = json!({"jsonrpc": "2.0", "method": "notifications/progress", "params": params});
    let ran = result(&content("ran"));
    for (path, tool) in ENDPOINTS {
        let agent = fixture.agent.to(path).in_session().at(&fixture.cluster.nodes[2]);
        for (answer, end) in [
            (whole(&ran), vec![ran.clone()]),
            (events(&[&progress, &ran]), vec![progress.clone(), ran.clone()]),
        ] {
            fixture.server.lock().answer = answer;
            let before = fixture.runs();
            let (stream, id) = hold(&agent, tool, "x");
            assert_eq!(fixture.runs(), before);
            fixture.decide("approve", &id);
            let messages = Vec::from_iter(stream);
            assert!(messages.ends_with(&end), "{messages:?}");
            assert_eq!(fixture.runs(), before + 1);
            let [denied, allowed]: [Value; 2] = eventually(|| {
                let mut intents = fixture.cluster.records("intent");
                intents.retain(|intent| intent["request"] == id);
                intents.try_into().ok()
            });
            assert_eq!([&denied["verdict"], &allowed["verdict"]], ["deny", "allow"]);
            assert_ne!(denied["call"], allowed["call"]);
        }
    }
}

#[test]
fn the_receipt_of_a_held_call_is_for_the_attempt_that_ran() {
    let fixture = Waiting::new(1, "", &waits("5m"));
    let (mut stream, id) = hold(&fixture.agent.with("Tollbook-Receipt: true"), "a", "x");
    fixture.decide("approve", &id);
    assert_has(&stream.end(), r#""ran""#);
    let (_, receipt) = stream.text.split_once(": tollbook-receipt ").unwrap();
    let claims = Base64UrlUnpadded::decode_vec(receipt.split('.').nth(1).unwrap()).unwrap();
    let claims: Value = serde_json::from_slice(&claims).unwrap();
    assert_eq!(claims["call"], fixture.cluster.last("outcome")["call"]);
}

#[test]
fn a_call_that_is_cancelled_or_abandoned_at_any_node_is_never_forwarded() {
    let fixture = Waiting::new(3, "", &waits("5m"));
    let nodes = &fixture.cluster.nodes;
    let cancel =
        json!({"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": 1}})
            .to_string();
    for (path, tool) in ENDPOINTS {
        let agent = fixture.agent.to(path).in_session().at(&nodes[1]);
        let (mut stream, id) = hold(&agent, tool, path);
        assert_has(&agent.at(&nodes[2]).send("POST", &cancel), "HTTP/1.1 202");
        fixture.decide("approve", &id);
        assert!(stream.all(|message| message["id"].is_null()));

        let (stream, id) = hold(&agent, tool, tool);
        drop(stream);
        fixture.until_none_waits();
        fixture.decide("approve", &id);
    }
    assert_eq!(fixture.runs(), 0);

    let (mut stream, id) = hold(&fixture.agent.in_session(), "a", "of another session");
    fixture.agent.in_session().send("POST", &cancel);
    fixture.decide("approve", &id);
    assert_has(&stream.end(), r#""ran""#);
}

#[test]
fn identical_held_calls_run_once_even_if_their_value_is_remembered() {
    let fixture = Waiting::new(3, "", &json!({}));
    fixture.require_known_values(json!({"ask": "1h", "wait": "5m"}));
    for (round, words) in (1..).zip(["approve", "approve --remember"]) {
        let held = [0, 0, 1, 2]
            .map(|node| hold(&fixture.agent.at(&fixture.cluster.nodes[node]), "a", words));
        fixture.decide(words, &held[0].1);
        let answers = held.map(|(mut stream, _)| stream.end());
        let told = answers.iter().filter(|it| it.contains("An identical call has used"));
        assert_eq!((told.count(), fixture.runs()), (3, round), "{answers:?}");
    }
}

#[test]
fn a_wait_that_ends_without_an_approval_says_why() {
    let fixture = Waiting::new(1, "", &waits("1s"));
    let (cluster, agent) = (&fixture.cluster, &fixture.agent);
    let answer = agent.call("a", &json!({}));
    assert_has(&answer, "text/event-stream");
    assert_has(&answer, "[APPROVAL NEEDED]");
    assert!(!answer.contains("progress"), "{answer}");

    cluster.apply("s", &json!({"a": waits("5m")}));
    let (mut stream, id) = hold(agent, "a", "rejected");
    fixture.decide("reject --reason=No.", &id);
    assert_has(&stream.end(), "An approver rejected this call");
    let (mut stream, _) = hold(agent, "a", "void");
    cluster.apply("s", &json!({"a": waits("6m")}));
    assert_has(&stream.end(), "the access has changed");
    for (grant, command, text) in [
        ("g1", "lock add --grant g1 --reason Test.", "[LOCKED]"),
        ("g2", "grant revoke g2", "the access has changed"),
        ("g3", "cluster drain", "[APPROVAL NEEDED]"),
    ] {
        let agent = cluster.granted(&format!("{grant} --server s --policy s"));
        let (mut stream, _) = hold(&agent.to("mcp/"), "s_a", "x");
        cluster.run(command, 0);
        assert_has(&stream.end(), text);
    }
    assert_eq!(fixture.runs(), 0);
}

#[test]
fn waiting_calls_are_bounded_and_hold_no_quota() {
    let mut rules = waits("5m");
    rules["limits"] = json!([{"counter": "n", "window": "month", "scope": "grant", "max": 1}]);
    let fixture = Waiting::new(1, "[limits]\ncalls = 40\n", &rules);
    let other = fixture.cluster.granted("other --server s --policy s");
    request_in(&other.with("Accept: application/json").call("a", &json!({})));
    let mut held = Vec::new();
    for (agent, room) in [(&fixture.agent, 8), (&other, 2)] {
        held.extend((0..room).map(|number| hold(agent, "a", &number.to_string())));
        request_in(&agent.call("a", &json!({})));
        assert_has(&agent.call("free", &json!({})), r#""ran""#);
    }
    assert_has(&fixture.cluster.metrics(), "tollbook_calls_waiting 10");
    for (at, text) in [(7, r#""ran""#), (0, "would exceed")] {
        fixture.decide("approve", &held[at].1);
        assert_has(&held[at].0.end(), text);
    }
}

#[test]
fn the_denial_of_an_unknown_value_does_not_suggest_other_arguments() {
    let fixture = Waiting::new(1, "", &json!({}));
    fixture.require_known_values(json!({}));
    assert_has(&fixture.agent.call("a", &json!({"to": "x"})), "Do not try another form of it.");
}

/// SSO with the user `ann`, and a server `s` of the legacy era or of both, which echoes its calls.
/// Returns a token for that server.
pub(super) fn with_sso(rule: &Value, is_modern: bool) -> (SsoFixture, String) {
    let fixture = SsoFixture::start(1, "");
    let url = mock::serve(move |request| {
        let asked: Value = request.body.parse().unwrap_or_default();
        let result = match word(&asked["method"]) {
            "server/discover" if !is_modern => return mock::response(400, "", ""),
            "tools/call" => json!({"content": [], "structuredContent": asked["params"]}),
            _ => json!({"protocolVersion": "2025-11-25", "tools": [tool("a", "")]}),
        };
        whole(&json!({"jsonrpc": "2.0", "id": asked["id"], "result": result}))
    });
    fixture.admin(&["server", "add", "s", "--url", &url]);
    let policy = json!({"version": "1", "default": "allow", "tools": {"a": {"deny_if": [rule]}}});
    fixture.admin(&["policy", "apply", "s", &fixture.file(&policy)]);
    let grant = fixture.admin(&["grant", "create", "g", "--server=s", "--policy=s", "--user=ann"]);
    (fixture, word(&grant["token"]).into())
}

fn asks_owner() -> Value {
    json!({"ask": "1h", "approvers": "owner", "wait": "5m"})
}

fn request_of<'a>(fixture: &SsoFixture, elicitation: &'a Value) -> &'a str {
    assert_eq!(
        [&elicitation["method"], &elicitation["params"]["mode"]],
        ["elicitation/create", "url"]
    );
    let page = format!("{}/me/#/confirm/", fixture.sso_urls[0]);
    word(&elicitation["params"]["url"]).strip_prefix(&page).unwrap()
}

#[test]
fn the_response_has_the_link_only_if_the_owner_can_confirm() {
    for (approvers, has_link) in [(json!("owner"), true), (json!(1), false)] {
        let (fixture, token) = with_sso(&json!({"ask": "1h", "approvers": approvers}), true);
        let url = fixture.nodes[0].address("data") + "/mcp/s/";
        let texts = || {
            let answer =
                http::send("POST", &url, &http::mcp_headers(&token), &call("a", "x").to_string())
                    .json();
            [0, 1].map(|at| word(&answer["result"]["content"][at]["text"]).to_owned())
        };
        let before = texts();
        fixture.sign_in("ann", "shop");
        let after = texts();
        let link = format!(" {}/me/#/confirm/{} ", fixture.sso_urls[0], request_in(&before[0]));
        assert_eq!(before[0], after[0]);
        assert_eq!([before, after].map(|it| it[1].contains(&link)), [false, has_link]);
    }
}

#[test]
fn a_session_gets_the_link_as_a_request_whose_answer_confirms_nothing() {
    let (fixture, token) = with_sso(&asks_owner(), false);
    let mut user = MyAccess::sign_in(&fixture, "ann");
    for (path, tool) in ENDPOINTS {
        let url = format!("{}/{path}", fixture.nodes[0].address("data"));
        let begin = |elicitation: Value| {
            let capabilities = json!({"elicitation": elicitation});
            let params = json!({"protocolVersion": "2025-11-25", "capabilities": capabilities});
            let hello =
                json!({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params});
            let headers = http::mcp_headers(&token);
            let opened = http::send("POST", &url, &headers, &hello.to_string());
            let headers =
                format!("{headers}Mcp-Session-Id: {}\r\n", opened.header("mcp-session-id"));
            (
                Stream::of(http::begin("POST", &url, &headers, &call(tool, path).to_string())),
                headers,
            )
        };
        let (mut stream, headers) = begin(json!({"url": {}}));
        let elicitation = stream.next().unwrap();
        let id = request_of(&fixture, &elicitation);
        let progress = begin(json!({"form": {}})).0.next().unwrap();
        assert_eq!(progress["method"], "notifications/progress");
        assert_has(word(&progress["params"]["message"]), word(&elicitation["params"]["url"]));
        let accept =
            json!({"jsonrpc": "2.0", "id": elicitation["id"], "result": {"action": "accept"}});
        assert_eq!(http::send("POST", &url, &headers, &accept.to_string()).status(), 202);
        assert_eq!(fixture.admin(&["approval", "show", id])["status"], "waiting");
        user.confirm(id, false);
        assert_has(&stream.end(), "structuredContent");
        assert_has(&stream.text, "notifications/elicitation/complete");
    }
}

#[test]
fn a_stateless_client_gets_the_link_as_an_input_round_that_no_server_sees() {
    for ((path, tool), is_modern) in
        [(ENDPOINTS[0], true), (ENDPOINTS[1], true), (ENDPOINTS[1], false)]
    {
        let (fixture, token) = with_sso(&asks_owner(), is_modern);
        let mut user = MyAccess::sign_in(&fixture, "ann");
        let url = format!("{}/{path}", fixture.nodes[0].address("data"));
        let send = |call: &Value| {
            Stream::of(http::begin(
                "POST",
                &url,
                &http::call_headers(&token, tool),
                &call.to_string(),
            ))
        };
        let mut call = call(tool, "x");
        let meta = &mut call["params"]["_meta"];
        meta["io.modelcontextprotocol/protocolVersion"] = json!("2026-07-28");
        meta["io.modelcontextprotocol/clientCapabilities"] = json!({"elicitation": {"url": {}}});
        let round = send(&call).next().unwrap()["result"].take();
        assert_eq!(round["resultType"], "input_required");
        let (key, elicitation) = round["inputRequests"].as_object().unwrap().iter().next().unwrap();
        call["params"]["inputResponses"] = json!({key: {"action": "accept"}});
        call["params"]["requestState"] = round["requestState"].clone();
        let mut stream = send(&call);
        assert_eq!(stream.next().unwrap()["params"]["progressToken"], "p");
        user.confirm(request_of(&fixture, elicitation), false);
        let answer = stream.last().unwrap();
        assert_eq!(answer["id"], 1);
        let received = answer["result"]["structuredContent"].as_object().unwrap();
        assert_eq!((received.len(), &received["arguments"]), (3, &json!({"to": "x"})));
    }
}
