//! Tests of the endpoints that combine all of a grant's servers, on real nodes.

mod apps;
mod grants;
mod lists;
mod search;
mod sessions;
mod streams;

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually, mock};

use crate::tools::fixture::{Agent, ClusterFixture, content, message_in, result, tool};

const ALL: &str = "mcp/";
const SEARCH: &str = "mcp/~search/";

/// The servers `shop` and `wiki`, each with the tool `x`, and the policy `open`.
fn fixture(nodes: usize) -> ClusterFixture {
    let fixture = ClusterFixture::of(nodes, "");
    for name in ["shop", "wiki"] {
        fixture.server(name, &[json!([tool("x", "Does x.")])]);
    }
    fixture.apply("open", &json!({}));
    fixture
}

fn listed(agent: &Agent) -> Vec<String> {
    let answer = message_in(&agent.list());
    let tools = answer["result"]["tools"].as_array();
    let tools = tools.unwrap_or_else(|| panic!("{answer}")).iter();
    tools.map(|tool| tool["name"].as_str().unwrap().into()).collect()
}

/// Waits until a checkpoint signs all calls, and `audit recheck` confirms them.
fn assert_rechecks(fixture: &ClusterFixture) {
    let node = &fixture.nodes[0];
    eventually(|| {
        node.run_with(&["audit", "recheck", node.dir.to_str()?], "").status.success().then_some(())
    });
}

fn runs(agent: &Agent, tool: &str, arguments: &Value) -> bool {
    agent.call(tool, arguments).contains(r#""text":"ran""#)
}

#[test]
fn a_bad_name_or_a_session_of_another_grant_reaches_no_server() {
    let fixture = fixture(1);
    let both = "--server shop --server wiki --policy open";
    let [ann, bob] = ["ann", "bob"].map(|name| fixture.granted(&format!("{name} {both}")).to(ALL));
    for name in ["x", "mail_x", "shop_", "_x", "SHOP_x", "tools_find", "shop_x--00000000"] {
        assert_has(&ann.call(name, &json!({})), &format!("Unknown tool: {name}"));
    }
    for (arguments, why) in [
        (r#"{"name":"tools_call","arguments":{"name":"shop_x"}}"#, "Unknown tool: tools_call"),
        (r#"{"name":"shop_x","name":"wiki_x"}"#, "a key that its object already has"),
        (r#"{"name":"shop_x","Name":"wiki_x"}"#, r#""error""#),
        (r#"{"name":"shop_x","arguments":"{\"a\":1,\"a\":2}"}"#, r#""error""#),
        (r#"{"name":"shop_x","arguments":"{},\"name\":\"y\""}"#, r#""error""#),
        (r#"{"name":"shop_x","arguments":[]}"#, r#""error""#),
        (r#"{"arguments":{}}"#, r#""error""#),
    ] {
        let params = format!(r#"{{"name":"tools_call","arguments":{arguments}}}"#);
        let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
        assert_has(&ann.to(SEARCH).send("POST", &body), why);
    }
    let in_session = ann.in_session();
    let stolen = bob.with(in_session.headers.lines().last().unwrap());
    for agent in [stolen, in_session.to("mcp/shop/"), ann.to("mcp/shop/").in_session().to(ALL)] {
        assert_has(&agent.call("shop_x", &json!({})), "HTTP/1.1 404");
    }
    assert_eq!(fixture.records("intent"), [] as [Value; 0]);
    assert!(runs(&in_session, "shop_x", &json!({})));
}

#[test]
fn clients_on_three_nodes_share_one_limit_in_all_three_ways_and_none_passes_after_revoking() {
    let fixture = fixture(3);
    let limit = json!({"counter": "n", "window": "month", "scope": "grant", "max": 50});
    fixture.apply("fifty", &json!({"x": {"limits": [limit]}}));
    let agent = fixture.granted("ann --server shop=open --server wiki=fifty");
    let call = |client: usize, server: &str| {
        let (agent, name) = (agent.at(&fixture.nodes[client / 3 % 3]), format!("{server}_x"));
        match client % 3 {
            0 => runs(&agent.to(&format!("mcp/{server}/")), "x", &json!({})),
            1 => runs(&agent.to(ALL), &name, &json!({})),
            _ => runs(&agent.to(SEARCH), "tools_call", &json!({"name": name})),
        }
    };
    let count = |work: &(dyn Fn(usize) -> usize + Sync), meanwhile: &dyn Fn()| {
        std::thread::scope(|scope| {
            let clients = Vec::from_iter((0..64).map(|client| scope.spawn(move || work(client))));
            meanwhile();
            clients.into_iter().map(|client| client.join().unwrap()).sum::<usize>()
        })
    };
    assert!((0..9).all(|client| call(client, "shop")));
    assert_eq!(count(&|client| (0..3).filter(|_| call(client, "wiki")).count(), &|| {}), 50);

    fixture.run("grant set ann --server wiki --policy open", 0);
    let is_revoked = AtomicBool::new(false);
    let after_revoking = |client| {
        while !is_revoked.load(Ordering::SeqCst) {
            call(client, "wiki");
        }
        ["shop", "wiki"].into_iter().filter(|server| call(client, server)).count()
    };
    let revoke = || {
        let output = fixture.nodes[0].run_with(&["grant", "revoke", "ann"], "");
        is_revoked.store(true, Ordering::SeqCst);
        assert!(output.status.success(), "{output:?}");
    };
    assert_eq!(count(&after_revoking, &revoke), 0);
}

#[test]
fn a_grant_that_was_resolved_earlier_stops_when_it_expires() {
    let fixture = fixture(1);
    let agent = fixture.granted("ann --policy open --server shop --expires 1h");
    // No admission checks a ping, and no entry is applied when the time is up.
    let pings = |path: &str| agent.to(path).ask("ping", &json!({})).starts_with("HTTP/1.1 200");
    assert!(pings(ALL) && pings("mcp/shop/"));
    fixture.run("grant extend ann --expires 3s", 0);
    eventually(|| (!pings(ALL) && !pings("mcp/shop/")).then_some(()));
}

#[test]
fn a_large_result_gets_its_labels_however_its_server_frames_it() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("x", "")])]);
    let agent = fixture.agent("s", &json!({"x": {"labels": ["private"]}})).to(ALL);
    let mut message = result(&content(&"a \"long\" text ".repeat(900)));
    let sent = message.to_string();
    message["result"]["_meta"] = json!({"tollbook/labels": ["private"]});
    for (kind, body) in [
        ("application/json", sent.clone()),
        ("text/event-stream", format!("event: message\r\ndata: {sent}\r\n\r\n")),
        ("text/event-stream", format!("data:{sent}\nid: 7\n\n")),
        ("text/event-stream", format!("data: {}\n\n", sent.replacen(',', ",\ndata: ", 1))),
    ] {
        server.lock().answer = mock::response(200, "", &body).replacen("application/json", kind, 1);
        let answer = agent.call("s_x", &json!({}));
        let (_, delivered) = answer.split_once("\r\n\r\n").unwrap();
        let data = delivered.lines().filter_map(|line| line.strip_prefix("data:"));
        let data = if kind == "application/json" { delivered.to_owned() } else { data.collect() };
        assert_eq!(serde_json::from_str::<Value>(&data).unwrap(), message, "{body:.40}");
        assert_eq!(delivered.contains("id: s:7"), body.contains("id: 7"));
    }
}
