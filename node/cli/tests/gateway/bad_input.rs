//! Table-driven tests of bad input (`data/bad_input.jsonl`). Some rows are valid calls, which show
//! that the harness itself works. An attack row's name starts with its ID in
//! `docs/internals/attacks.md`, whose letter is the category: P parser and framing, H header
//! against body, S policy, Q quota, A sessions and authentication, U otherwise unknown or
//! unreadable input.
//!
//! In a row, `<<…>>` is a placeholder: `<<x*3>>` is `xxx`, `<<hex:ff>>` is a byte, `<<at>>` marks
//! the offset that the error must name, and a word is one of the values of [`RowHarness::values`].

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_kit::http::META;
use tollbook_kit::mock::{MockUpstream, json as json_reply};
use tollbook_state::command::ServerId;

use crate::aggregate::EndpointStyle;
use crate::client::{Client, RawRequest, Response, legacy_call, modern_call};
use crate::fixture::Gateway;

const ROWS: &str = include_str!("data/bad_input.jsonl");
const POLICY: &str = include_str!("data/policy.json");

/// For requests that are rejected before parsing: the refusal, and part of its plain-text response.
const SAID: [(&str, &str); 8] = [
    ("Unauthenticated", "The gateway does not accept this token"),
    ("HostUnknown", "`http.allowed_hosts`"),
    ("MethodNotAllowed", "with POST"),
    ("OriginForbidden", "`http.allowed_origins`"),
    ("PathUnknown", "`tollbook grant show`"),
    ("ServerUnknown", "`tollbook grant show`"),
    ("VersionUnsupported", "`proxy_http_version 1.1;`"),
    ("the HTTP library", "request"),
];

/// Name prefixes of the cases for which the endpoints for all servers respond differently.
const ONLY_AT_OWN_ENDPOINT: [&str; 7] = [
    // Those endpoints have their own GET stream.
    "P18 GET",
    // `tools_call` adds one level of nesting.
    "passes: 64 levels",
    // These have a fixed path, name or length.
    "passes: a server by name",
    "A5 a name without a prefix",
    "passes: Mcp-Name in base64",
    "S8 a name with a Cyrillic letter in base64",
    "passes: P18 a body in two chunks",
];

/// One request and its exact response.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    /// The attack's name, and what this row does.
    case: String,
    /// A variant of `Refusal`, or `-` if the call passes.
    refusal: String,
    /// `legacy` or `modern`, which selects the default headers.
    #[serde(default)]
    era: String,
    /// The request line, if it is not a POST to the grant's endpoint.
    #[serde(default)]
    line: Option<String>,
    /// Headers that differ: a value, several values, or null for none.
    #[serde(default)]
    head: BTreeMap<String, Value>,
    /// The tool to call.
    #[serde(default)]
    tool: Option<String>,
    /// The call's arguments as JSON text.
    #[serde(default)]
    args: Option<String>,
    /// Replaces the whole body.
    #[serde(default)]
    body: Option<String>,
    /// Replaces the whole request.
    #[serde(default)]
    raw: Option<String>,
    status: u16,
    /// Code and message of a JSON-RPC error.
    #[serde(default)]
    error: Option<(i64, String)>,
    /// The error's data.
    #[serde(default)]
    data: Option<Value>,
    /// The response's ID. Defaults to 1.
    #[serde(default = "one")]
    id: Value,
    /// The text of a denied call's result.
    #[serde(default)]
    denied: Option<String>,
    /// The rule in the audit log, if the call was evaluated and denied.
    #[serde(default)]
    rule: Option<String>,
    /// The text of an allowed call's result.
    #[serde(default)]
    text: Option<String>,
    /// The whole body, if it is plain text that differs from the refusal's usual text.
    #[serde(default)]
    plain: String,
    /// Headers that the response must have.
    #[serde(default)]
    answer: BTreeMap<String, String>,
}

fn one() -> Value {
    json!(1)
}

/// A gateway with the grants, sessions and tokens that the rows refer to.
struct RowHarness {
    gateway: Gateway,
    way: EndpointStyle,
    grant: DevGrant,
    session: String,
    values: BTreeMap<&'static str, String>,
}

impl RowHarness {
    /// The rows' calls go to `server`, or to the sample server if it is `None`.
    async fn new(gateway: Gateway, server: Option<ServerId>, way: EndpointStyle) -> Self {
        let server = server.unwrap_or(gateway.trial.server);
        let mut grant = gateway.grant_for(server, POLICY).await;
        let mut other = gateway.grant_for(server, POLICY).await;
        way.point(&mut grant);
        way.point(&mut other);
        let leaver = gateway.grant_for(server, POLICY).await;
        gateway.trial.revoke(leaver.id).await.expect("a revocation");
        let elsewhere = gateway.server(gateway.trial.sample.address()).await;
        let away = gateway.grant_for(elsewhere, POLICY).await;
        let (session, foreign) =
            (gateway.initialize(&grant).await, gateway.initialize(&other).await);
        let values = Self::values(&gateway, &grant, &session, &[&other, &leaver, &away], foreign);
        Self { gateway, way, grant, session, values }
    }

    /// The values of the placeholders that rows may use.
    fn values(
        gateway: &Gateway,
        grant: &DevGrant,
        session: &str,
        [other, leaver, away]: &[&DevGrant; 3],
        foreign: String,
    ) -> BTreeMap<&'static str, String> {
        let path = |grant: &DevGrant| {
            let rest = grant.endpoint.strip_prefix("http://").expect("an http URL");
            format!("/{}", rest.split_once('/').expect("a path").1)
        };
        let secret = |class| Token::generate(class).expect("randomness").expose().to_owned();
        let token = grant.token.expose();
        let mut forged = session.to_owned();
        let last = if forged.pop() == Some('A') { 'B' } else { 'A' };
        forged.push(last);
        // Change one character of the secret, which the token's checksum detects.
        let damaged = |(at, letter)| match (at, letter) {
            (20, 'a') => 'b',
            (20, _) => 'a',
            (_, letter) => letter,
        };
        let damaged: String = token.chars().enumerate().map(damaged).collect();
        BTreeMap::from([
            ("away", path(away)),
            ("damaged", damaged),
            ("admin", secret(TokenClass::Admin)),
            ("foreign", foreign),
            ("forged", forged),
            ("host", gateway.address().to_string()),
            ("meta", META.to_owned()),
            ("other", other.token.expose().to_owned()),
            ("path", path(grant)),
            ("revoked", leaver.token.expose().to_owned()),
            ("session", session.to_owned()),
            ("stranger", secret(TokenClass::Grant)),
            ("token", token.to_owned()),
            ("uuid", path(grant).trim_matches('/').trim_start_matches("mcp/").to_owned()),
        ])
    }

    /// Expands a row's placeholders. Returns the bytes and the offset of `<<at>>`.
    fn expand(&self, text: &str) -> (Vec<u8>, Option<usize>) {
        let (mut bytes, mut place) = (Vec::new(), None);
        let mut parts = text.split("<<");
        bytes.extend_from_slice(parts.next().unwrap_or_default().as_bytes());
        for part in parts {
            let (word, rest) = part.split_once(">>").expect("`<<` is closed");
            if word == "at" {
                place = Some(bytes.len());
            } else if let Some(hex) = word.strip_prefix("hex:") {
                for pair in hex.as_bytes().chunks(2) {
                    let pair = std::str::from_utf8(pair).expect("hex digits");
                    bytes.push(u8::from_str_radix(pair, 16).expect("hex digits"));
                }
            } else if let Some((repeated, times)) = word.rsplit_once('*') {
                let times = times.parse().expect("how often");
                bytes.extend_from_slice(repeated.repeat(times).as_bytes());
            } else {
                let value = self.values.get(word).unwrap_or_else(|| panic!("no value `{word}`"));
                bytes.extend_from_slice(value.as_bytes());
            }
            bytes.extend_from_slice(rest.as_bytes());
        }
        (bytes, place)
    }

    fn text(&self, text: &str) -> String {
        String::from_utf8(self.expand(text).0).expect("text")
    }

    /// Adds the server's prefix to the tool name in a request, if this endpoint needs it.
    fn renamed(&self, text: &str) -> String {
        let prefix = if self.way == EndpointStyle::Own { "" } else { "sample_" };
        text.replacen(r#""name":""#, &format!(r#""name":"{prefix}"#), 1)
    }

    /// The row's request, and the offset in its body that the error must name.
    fn request(&self, row: &Row) -> (Vec<u8>, Option<usize>) {
        if let Some(raw) = &row.raw {
            return self.expand(&self.renamed(raw));
        }
        let modern = match row.era.as_str() {
            "modern" => true,
            "legacy" => false,
            other => panic!("{}: no era `{other}`", row.case),
        };
        let tool = self.text(row.tool.as_deref().unwrap_or("echo"));
        let arguments = self.text(row.args.as_deref().unwrap_or(r#"{"text":"hi"}"#));
        // A row's own body is not wrapped in `tools_call`.
        let way = if row.body.is_some() && self.way == EndpointStyle::Search {
            EndpointStyle::All
        } else {
            self.way
        };
        let (tool, arguments) = way.call("sample", &tool, &arguments);
        let (body, place) = match &row.body {
            Some(body) => self.expand(&self.renamed(body)),
            None if modern => (modern_call(&tool, &arguments).into_bytes(), None),
            None => (legacy_call(&tool, &arguments).into_bytes(), None),
        };
        let mut ask = if modern {
            RawRequest::modern(&self.grant, "tools/call", Some(&tool), body)
        } else {
            RawRequest::legacy(&self.grant, Some(&self.session), body)
        };
        if let Some(line) = &row.line {
            ask.line = self.text(line);
        }
        for (name, value) in &row.head {
            ask = ask.without(name);
            let several =
                value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
            for value in several.iter().filter_map(Value::as_str) {
                ask = ask.add(name, &self.text(value));
            }
        }
        (ask.bytes(), place)
    }

    /// The expected JSON body of the response, or `None` if the row specifies none.
    fn answer(&self, row: &Row, place: Option<usize>) -> Option<Value> {
        if let Some((code, message)) = &row.error {
            let mut message = self.text(message);
            if let Some(at) = place {
                message = format!("{message} (at byte {at})");
            }
            let mut error = json!({ "code": code, "message": message });
            if let Some(data) = &row.data {
                error["data"] = data.clone();
            }
            return Some(json!({ "jsonrpc": "2.0", "id": row.id, "error": error }));
        }
        let (text, is_error) = match (&row.denied, &row.text) {
            (Some(denied), _) => (format!("[POLICY DENIED] {denied}"), true),
            (None, Some(text)) => (self.text(text), false),
            (None, None) => return None,
        };
        let content = json!([{ "type": "text", "text": text }]);
        let mut result = json!({ "content": content, "isError": is_error });
        if row.era == "modern" {
            result["resultType"] = json!("complete");
            if !is_error {
                let version = env!("CARGO_PKG_VERSION");
                let info = json!({ "name": "tollbook-sample", "version": version });
                result["_meta"] = json!({ "io.modelcontextprotocol/serverInfo": info });
            }
        }
        Some(json!({ "jsonrpc": "2.0", "id": row.id, "result": result }))
    }

    async fn play(&self, row: &Row) -> Vec<String> {
        let (from, before) = (self.gateway.size(), self.gateway.trial.sample.total());
        let (request, place) = self.request(row);
        let mut client = Client::connect(self.gateway.address()).await;
        client.send(&request).await;
        let mut wrong = Vec::new();
        let Some(response) = response(&mut client, row).await else {
            return vec!["the connection was closed without an answer".to_owned()];
        };
        let reached = self.gateway.trial.sample.total() - before;
        if response.status != row.status {
            wrong.push(format!("status {}, not {}", response.status, row.status));
        }
        let wanted = self.answer(row, place);
        let same = match &wanted {
            // Names and positions in the message differ.
            Some(wanted) if self.way != EndpointStyle::Own && row.error.is_some() => {
                response.json()["error"]["code"] == wanted["error"]["code"]
            }
            Some(wanted) => without_advice(row, response.json()) == *wanted,
            None if !row.plain.is_empty() => response.text() == row.plain,
            None => match said(row) {
                Some(said) => response.text().contains(said),
                None => response.body.is_empty(),
            },
        };
        if !same {
            let wanted = wanted.map_or_else(String::new, |wanted| wanted.to_string());
            wrong.push(format!("body   {}\n    wanted {wanted}", response.text()));
        }
        wrong.extend(wrong_headers(row, &response));
        if reached != u64::from(row.refusal == "-") {
            wrong.push(format!("{reached} calls reached the server"));
        }
        let intents = self.gateway.records_from(from);
        let intents: Vec<_> = intents.iter().filter(|record| record["k"] == "intent").collect();
        let rules: Vec<_> = intents.iter().map(|intent| intent["rule"].as_str()).collect();
        let wanted = match (&row.rule, row.refusal.as_str()) {
            (Some(rule), _) => vec![Some(rule.as_str())],
            (None, "-") => vec![None],
            (None, _) => Vec::new(),
        };
        if rules != wanted {
            wrong.push(format!("rules in the book {rules:?}, not {wanted:?}"));
        }
        wrong
    }
}

/// Asserts that a denial states the decision and has advice with its call ID, and removes both.
fn without_advice(row: &Row, mut answer: Value) -> Value {
    let advice = match row.refusal.as_str() {
        "Denied" if answer["result"].is_object() => {
            let meta = answer["result"].as_object_mut().unwrap().remove("_meta");
            let is_input_round = row.case.starts_with("S10 an answer to input");
            let execution = if is_input_round { "may_have_run" } else { "did_not_run" };
            assert_eq!(meta, Some(crate::answers::stated("deny", execution)));
            answer["result"]["content"].as_array_mut().unwrap().pop().unwrap()["text"].take()
        }
        "MethodDenied" if answer["error"].is_object() => {
            answer["error"].as_object_mut().unwrap().remove("data").unwrap()
        }
        _ => return answer,
    };
    assert!(advice.as_str().unwrap().contains(". Call ID: "), "{advice}");
    answer
}

/// The expected text of the response, if it is plain text.
fn said(row: &Row) -> Option<&'static str> {
    let (_, said) = SAID.iter().find(|(refusal, _)| *refusal == row.refusal)?;
    (!is_head(row)).then_some(*said)
}

/// A response to HEAD has a `Content-Length` but no body.
fn is_head(row: &Row) -> bool {
    let line = row.line.as_deref().unwrap_or_default();
    line.starts_with("HEAD ")
}

async fn response(client: &mut Client, row: &Row) -> Option<Response> {
    if is_head(row) { client.head().await } else { client.response().await }
}

fn wrong_headers(row: &Row, response: &Response) -> Vec<String> {
    let mut wrong = Vec::new();
    for (name, value) in &row.answer {
        if response.header(name) != Some(value) {
            wrong.push(format!("header {name} is {:?}, not {value:?}", response.header(name)));
        }
    }
    // A page of another origin must not be able to read a rejection.
    if row.refusal != "-" && response.header("access-control-allow-origin").is_some() {
        wrong.push("an answer that other origins may read".to_owned());
    }
    wrong
}

fn rows() -> Vec<Row> {
    let lines = ROWS.lines().filter(|line| !line.is_empty());
    lines
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_row_gets_exactly_its_answer_and_only_what_passes_reaches_the_server() {
    play_rows(EndpointStyle::Own, rows()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_get_the_same_answers_at_the_endpoints_for_all_servers() {
    for way in [EndpointStyle::All, EndpointStyle::Search] {
        let mut rows = rows();
        rows.retain(|row| !ONLY_AT_OWN_ENDPOINT.iter().any(|case| row.case.starts_with(case)));
        play_rows(way, rows).await;
    }
}

async fn play_rows(way: EndpointStyle, rows: Vec<Row>) {
    let place = RowHarness::new(Gateway::start().await, None, way).await;
    let mut wrong = Vec::new();
    for row in &rows {
        let faults = place.play(row).await;
        if !faults.is_empty() {
            wrong.push(format!("{}:\n    {}", row.case, faults.join("\n    ")));
        }
    }
    assert!(
        wrong.is_empty(),
        "{way:?}, {} of {} rows:\n{}",
        wrong.len(),
        rows.len(),
        wrong.join("\n")
    );
    let refused = rows.iter().filter(|row| row.refusal != "-").count();
    assert!(refused >= 90, "{refused} rows are refused");
    // The gateway still works after all rows.
    let (tool, arguments) = way.call("sample", "echo", r#"{"text":"on"}"#);
    let response = place.gateway.ask(&RawRequest::call(&place.grant, &tool, &arguments)).await;
    assert_eq!(response.seen(), "on");
    place.gateway.stop().await;
}

/// The sample server only counts calls. This server records every request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_at_all_of_a_refused_request_reaches_the_server() {
    let init = r#"{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":"2025-11-25"}}"#;
    let answer = String::from_utf8(json_reply(init)).expect("text");
    let server =
        MockUpstream::saying(answer.replacen("\r\n", "\r\nMcp-Session-Id: s\r\n", 1)).await;
    let gateway = Gateway::start().await;
    let id = gateway.server(server.address).await;
    let place = RowHarness::new(gateway, Some(id), EndpointStyle::Own).await;
    let initialized = server.heard().len();
    assert_eq!(initialized, 2);
    // Skip rows that need used quota, since no call passes here.
    let spent = |row: &&Row| row.case.starts_with("Q4") || row.case == "Q1 one more than there is";
    let rows = rows();
    let refused = rows.iter().filter(|row| row.refusal != "-" && !spent(row));
    for row in refused {
        let (request, _place) = place.request(row);
        let mut client = Client::connect(place.gateway.address()).await;
        client.send(&request).await;
        let response = response(&mut client, row).await.expect("an answer");
        assert_eq!(response.status, row.status, "{}", row.case);
        let heard = server.heard().split_off(initialized);
        assert!(heard.is_empty(), "{}: {heard:?}", row.case);
    }
    // As a control, a valid call does reach the server.
    let passes = rows.iter().find(|row| row.refusal == "-").expect("a row that passes");
    let mut client = Client::connect(place.gateway.address()).await;
    client.send(&place.request(passes).0).await;
    client.response().await.expect("an answer");
    assert_eq!(server.heard().len(), initialized + 1);
    place.gateway.stop().await;
}

#[test]
fn every_row_has_a_name_of_its_own() {
    let mut names: Vec<String> = rows().into_iter().map(|row| row.case).collect();
    let count = names.len();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), count);
}
