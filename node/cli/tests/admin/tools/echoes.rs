//! When a server echoes its credential, it reaches neither a client nor a file.

use serde_json::json;

use tollbook_kit::{assert_has, mock};

use super::fixture::{ClusterFixture, content, events, result, tool, whole};
use crate::secrets::hits;

const KEY: &str = "c4nary/Zk20+qpW81";

#[test]
fn a_credential_that_a_server_repeats_is_removed_everywhere() {
    let mut fixture = ClusterFixture::of(1, "");
    let set = ["credential", "set", "key", "--from", "env:VALUE"];
    assert!(fixture.nodes[0].run_with(&set, KEY).status.success());
    let tools = [json!([tool("a", &format!("Uses the key {KEY}."))])];
    let server = fixture.server("s --header X-Api-Key:stored:key", &tools);
    let agent = fixture.agent("s", &json!({})).in_session();
    let got = |answer: String| {
        assert_has(&answer, "[credential removed by the gateway");
        assert!(!answer.contains("Zk20"), "{answer}");
    };
    got(agent.list());
    let error = json!({"jsonrpc": "2.0", "id": 1, "error": {"code": 1, "message": KEY}});
    let log = json!({"jsonrpc": "2.0", "method": "notifications/message", "params": {"data": KEY}});
    let nested = result(&content(&json!({"key": KEY}).to_string().replace('/', r"\/")));
    let header = format!("Cache-Control: key={KEY}\r\n");
    for answer in [
        mock::response(400, "", &error.to_string()),
        whole(&nested),
        mock::response(200, &header, &result(&content("ran")).to_string()),
        events(&[&log, &result(&content("ran"))]),
    ] {
        server.lock().answer = answer;
        got(agent.call("a", &json!({})));
        got(agent.ask("resources/read", &json!({"uri": "x:y"})));
    }
    got(agent.with("Accept: text/event-stream").send("GET", ""));
    assert_has(&server.lock().heard[0].head, KEY);
    fixture.nodes[0].write_all();
    fixture.nodes[0].kill();
    let found = hits(fixture.home.path(), &[KEY.to_owned()]);
    assert!(found.is_empty(), "{found:?}");
}
