//! The same generated calls at a server's own endpoint, at `/mcp/` and through `tools_call`.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use regex::Regex;
use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_kit::http::Message;
use tollbook_kit::mock::{MockAction, MockUpstream, json as json_reply};
use tollbook_mcp::names::shown_name;

use crate::client::{Client, RawRequest};
use crate::fixture::Gateway;

const POLICY: &str = include_str!("data/policy.json");
/// That policy's tools and one that it does not list, each with an argument that it checks.
const TOOLS: [(&str, &str); 9] = [
    ("echo", "text"),
    ("create_issue", "labels"),
    ("create_refund", "amount"),
    ("delete_channel", "channel"),
    ("http_request.get", "url"),
    ("list_charges", "name"),
    ("post_message", "channel"),
    ("scale_deployment", "replicas"),
    ("unnamed", "arguments"),
];
const VALUES: &str = r##"0|1|7|100|101|-1|1.0|1e2|1E-2|9007199254740993|"5"|null|true|[]|{ }
|["prod"]
|[ "a" , "pro\u0064" ]|"#bot-test"|"\u0023bot-test"|"https://docs.acme.com/a"|"http://evil.example"
|"é\n\"\\\ud83d\ude00"|{"name":"s_echo","arguments":{}}|{"a":1,"a":2}|"\ud800""##;

/// Calls per grant. Many more would exceed its budget of rejected requests.
const CALLS: usize = 400;

/// How a client reaches a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndpointStyle {
    Own,
    All,
    Search,
}

impl EndpointStyle {
    pub(crate) fn point(self, grant: &mut DevGrant) {
        let base = grant.endpoint.split_once("/mcp/").unwrap().0;
        match self {
            Self::Own => {}
            Self::All => grant.endpoint = format!("{base}/mcp/"),
            Self::Search => grant.endpoint = format!("{base}/mcp/~search/"),
        }
    }

    /// The name and the arguments that the client sends for a tool.
    pub(crate) fn call(self, prefix: &str, tool: &str, arguments: &str) -> (String, String) {
        // Only a listed tool has a shortened name.
        let shown = if TOOLS.iter().any(|(name, _)| *name == tool) {
            shown_name(prefix, tool)
        } else {
            format!("{prefix}_{tool}")
        };
        match self {
            Self::Own => (tool.into(), arguments.into()),
            Self::All => (shown, arguments.into()),
            Self::Search => (
                "tools_call".into(),
                format!(r#"{{"name":{},"arguments":{arguments}}}"#, Value::from(shown)),
            ),
        }
    }
}

/// Generates a tool, its arguments, and whether the call uses MCP 2026-07-28.
fn generated(number: usize) -> (&'static str, String, bool) {
    let pick = |salt: u8, of: usize| {
        let mut hasher = DefaultHasher::new();
        (number, salt).hash(&mut hasher);
        usize::try_from(hasher.finish() >> 32).unwrap() % of
    };
    let values = Vec::from_iter(VALUES.split('|'));
    let [one, other] = [0, 1].map(|salt| values[pick(salt, values.len())]);
    let (tool, key) = TOOLS[pick(2, TOOLS.len())];
    let arguments = match pick(3, 8) {
        0 => "{}".to_owned(),
        1 => format!("{{ \"{key}\" :\t{one} }}"),
        2 => format!(r#"{{"{}":{one}}}"#, key.to_uppercase()),
        3 => format!(r#"{{"n{number}":{other},"{key}":{one}}}"#),
        _ => format!(r#"{{"{key}":{one}}}"#),
    };
    (tool, arguments, pick(4, 2) == 0)
}

fn respond(heard: &Message) -> MockAction {
    let asked: Value = serde_json::from_str(&heard.body).unwrap_or_default();
    let tools = TOOLS.map(|(name, _)| json!({"name": name, "inputSchema": {"type": "object"}}));
    let result = match asked["method"].as_str() {
        _ if asked["id"].is_null() => {
            return MockAction::Say(b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n".to_vec());
        }
        Some("initialize") => json!({"protocolVersion": "2025-11-25"}),
        Some("tools/list") => json!({"tools": tools}),
        _ => json!({"content": [{"type": "text", "text": heard.body.len().to_string()}]}),
    };
    let message = json!({"jsonrpc": "2.0", "id": asked["id"], "result": result});
    let reply = String::from_utf8(json_reply(&message.to_string())).unwrap();
    MockAction::Say(reply.replacen("\r\n", "\r\nMcp-Session-Id: s\r\n", 1).into())
}

/// What the client read, what the server received, and what was recorded.
async fn observe(
    gateway: &Gateway,
    server: &MockUpstream,
    grant: &DevGrant,
    way: EndpointStyle,
    round: usize,
) -> [Vec<String>; 3] {
    let varying = Regex::new(r"Call ID: [\w-]+|\(at byte \d+\)").unwrap();
    let (session, mut client) =
        (gateway.initialize(grant).await, Client::connect(gateway.address()).await);
    let list = r#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#;
    client.ask(&RawRequest::legacy(grant, Some(&session), list)).await;
    let (records, heard, mut read) = (gateway.size(), server.heard().len(), Vec::new());
    for (tool, arguments, is_modern) in (round * CALLS..).take(CALLS).map(generated) {
        let (name, arguments) = way.call("s", tool, &arguments);
        let ask = if is_modern {
            RawRequest::call(grant, &name, &arguments)
        } else {
            RawRequest::legacy_call(grant, Some(&session), &name, &arguments)
        };
        let response = client.ask(&ask).await;
        let text = response.text().replace("Unknown tool: s_", "Unknown tool: ");
        read.push(format!("{} {}", response.status, varying.replace_all(&text, "")));
    }
    let heard = server.heard().into_iter().skip(heard).filter(|it| it.body.contains("tools/call"));
    let heard = heard.map(|it| {
        let mut head = Vec::from_iter(it.head.lines());
        head.sort_unstable();
        format!("{head:?} {}", it.body)
    });
    let records = gateway.records_from(records).into_iter();
    let records = records.filter(|it| it["k"] == "intent" || it["k"] == "outcome").map(comparable);
    [read, heard.collect(), records.collect()]
}

/// Removes the fields that differ between runs: times, positions, IDs and salted commitments.
fn comparable(mut record: Value) -> String {
    let own = "t gs call intent grant label session rpc_id duration_us commitments payload
        result_commitment conversation";
    // The commitments' paths and the payload's size must still match.
    let paths = record["commitments"].as_array().into_iter().flatten().map(|pair| pair[0].clone());
    record["kept"] = json!([Value::from_iter(paths), record["payload"]["bytes"]]);
    for key in own.split_whitespace() {
        record.get_mut(key).map(Value::take);
    }
    record.to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_three_ways_give_the_same_responses_bytes_at_the_server_and_records() {
    let (gateway, server) = (Gateway::start().await, MockUpstream::start(respond).await);
    let url = format!("http://{}/mcp", server.address);
    let id = gateway.trial.put_server("s", url).await.unwrap();
    gateway.trial.apply("p", POLICY).await.unwrap();
    let rounds = std::env::var_os("TOLLBOOK_CHAOS").map_or(1, |_| 25);
    for round in 0..rounds {
        let mut own = None;
        for way in [EndpointStyle::Own, EndpointStyle::All, EndpointStyle::Search] {
            let mut grant =
                gateway.trial.grant(&format!("{way:?}{round}"), id, Some("p")).await.unwrap();
            way.point(&mut grant);
            let seen = observe(&gateway, &server, &grant, way, round).await;
            let [calls, sent, records] = seen.each_ref().map(Vec::len);
            println!("{way:?}: {calls} calls, {sent} sent to the server, {records} records");
            assert!(sent > calls / 10 && sent < calls / 2 && records > calls);
            for (expected, found) in own.get_or_insert_with(|| seen.clone()).iter().zip(&seen) {
                assert_eq!(
                    expected.iter().zip(found).find(|(one, other)| one != other),
                    None,
                    "{way:?}"
                );
                assert_eq!(expected.len(), found.len(), "{way:?}");
            }
        }
    }
    gateway.stop().await;
}
