//! Managing a grant with several servers.

use serde_json::json;

use tollbook_kit::assert_has;

use super::{ALL, fixture, listed, runs};
use crate::tools::fixture::{ClusterFixture, tool};

#[test]
fn servers_are_added_and_removed_without_a_new_token() {
    let fixture = fixture(1);
    let agent = fixture.granted("ann --server shop --policy open").to(ALL).in_session();
    assert_eq!(listed(&agent), ["shop_x"]);
    fixture.run("grant add-server ann wiki --policy open --prefix docs", 0);
    assert_eq!(listed(&agent), ["docs_x", "shop_x"]);
    assert!(runs(&agent, "docs_x", &json!({})) && runs(&agent, "shop_x", &json!({})));
    assert_has(&fixture.run("grant show ann", 0), "ready");
    for grant in ["ann", fixture.json("grant show ann")["id"].as_str().unwrap()] {
        for command in ["calls", "search"] {
            let calls = fixture.run(&format!("audit {command} --grant {grant} --output jsonl"), 0);
            assert!(calls.contains(r#""wiki""#) && calls.contains(r#""shop""#), "{calls}");
        }
    }
    fixture.run("grant remove-server ann shop", 0);
    assert_eq!(listed(&agent), ["docs_x"]);
    assert!(runs(&agent, "docs_x", &json!({})));
    assert_has(&agent.call("shop_x", &json!({})), "Unknown tool");
    fixture.run("grant revoke ann", 0);
    assert_has(&agent.call("docs_x", &json!({})), "HTTP/1.1 401");
}

#[test]
fn bad_input_is_refused_and_changes_nothing() {
    let fixture = fixture(1);
    fixture.granted("ann --server shop --policy open");
    let (before, records) = (fixture.run("export", 0), fixture.records("admin"));
    for (line, why) in [
        ("create bob --server shop --server shop", "has the server `shop` already"),
        ("create bob --server shop --server none", "none"),
        ("create bob --server shop --server wiki=none", "none"),
        ("add-server ann shop", "has the server `shop` already"),
        ("add-server ann wiki --prefix shop", "has the prefix `shop`"),
        ("add-server ann wiki --prefix tools", "cannot be a prefix"),
        ("add-server ann wiki --prefix a_b", "cannot be a prefix"),
        ("remove-server ann wiki", "does not have this server"),
    ] {
        let words = Vec::from_iter(["grant"].into_iter().chain(line.split(' ')));
        let output = fixture.nodes[0].run_with(&words, "");
        assert!(!output.status.success(), "{line}");
        assert_has(&String::from_utf8_lossy(&output.stderr), why);
    }
    assert_eq!((fixture.run("export", 0), fixture.records("admin")), (before, records));
}

#[test]
fn a_grant_has_at_most_256_servers() {
    let fixture = ClusterFixture::of(1, "");
    let names = Vec::from_iter((0..257).map(|number| format!("s{number}")));
    let servers = names.iter().map(|name| (name.clone(), json!({"url": "http://127.0.0.1:9/"})));
    let file = json!({"servers": serde_json::Map::from_iter(servers)});
    fixture.run(&format!("apply {}", fixture.file("c.json", &file)), 0);
    let create = format!("grant create ann --server {}", names.join(" --server "));
    assert_has(&fixture.run(&create, 2), "at most 256 servers");
    fixture.run(create.trim_end_matches(" --server s256"), 0);
    assert_has(&fixture.run("grant add-server ann s256", 2), "at most 256 servers");
}

#[test]
fn apply_changes_the_servers_and_export_gives_them_back() {
    let fixture = fixture(1);
    fixture.server("mail", &[json!([tool("x", "")])]);
    let agent = fixture.granted("ann --server shop --policy open").to(ALL);
    for (servers, tools) in [
        ("{shop: {}, wiki: {prefix: docs}}", &["docs_x", "shop_x"][..]),
        ("{shop: {prefix: docs}, wiki: {prefix: shop}}", &["docs_x", "shop_x"]),
        ("{mail: {}, wiki: {}}", &["mail_x", "wiki_x"]),
        ("{shop: {}}", &["shop_x"]),
    ] {
        let text = format!("grants: {{ann: {{policy: open, servers: {servers}}}}}");
        fixture.run(&format!("apply {}", fixture.file("c.yaml", &text)), 0);
        assert_eq!(listed(&agent), tools, "{servers}");
        let (exported, records) =
            (fixture.nodes[0].run_with(&["export"], ""), fixture.records("admin"));
        let exported = fixture.file("all.yaml", &String::from_utf8_lossy(&exported.stdout));
        fixture.run(&format!("apply {exported} --prune"), 0);
        assert_eq!(fixture.records("admin"), records, "{servers}");
    }
}
