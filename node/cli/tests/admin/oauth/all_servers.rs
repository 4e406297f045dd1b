//! One sign-in for all of a user's servers.

use serde_json::{Value, json};

use tollbook_kit::http::{self, Message};
use tollbook_kit::issuer::{Issuer, word};
use tollbook_kit::mock;

use super::fixture::{LOOPBACK, SsoFixture};

fn call(fixture: &SsoFixture, path: &str, tokens: &Value, tool: &str) -> Message {
    let headers = format!(
        "Authorization: Bearer {}\r\nContent-Type: application/json\r\n",
        word(&tokens["access_token"])
    );
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool}});
    http::send("POST", &fixture.at(path), &headers, &body.to_string())
}

fn allow(fixture: &SsoFixture, servers: &[&str]) {
    let rule = |server| json!({"server": server, "policy": "all", "groups": ["staff"]});
    fixture.apply(&json!({"grants": Value::from_iter(servers.iter().map(rule))}));
}

#[test]
fn one_sign_in_opens_what_the_rules_allow_now() {
    let fixture = SsoFixture::start(3, "");
    let wiki = mock::serve(|_| mock::response(200, "", mock::RESULT));
    fixture.admin(&["server", "add", "wiki", "--url", &wiki]);
    let opens = |tokens: &Value| {
        ["shop_x", "wiki_x"].map(|tool| call(&fixture, "/mcp", tokens, tool).body == mock::RESULT)
    };
    let (mut tokens, of_shop) = (fixture.sign_in("ann", ""), fixture.sign_in("ann", "shop"));
    assert_eq!(opens(&tokens), [true, false]);
    assert_eq!(call(&fixture, "/mcp/~search", &tokens, "shop_x").body, mock::RESULT);
    assert_eq!(fixture.call("shop", &tokens).body, mock::RESULT);
    assert_eq!(fixture.call("wiki", &tokens).status(), 401);
    allow(&fixture, &["shop", "wiki"]);
    let of_shop = fixture.refresh(&of_shop);
    tokens = fixture.refresh(&tokens);
    assert_eq!([opens(&tokens), opens(&of_shop)], [[true, true], [true, false]]);
    for (servers, expected) in [(&["shop"][..], [true, false]), (&["wiki"], [false, true])] {
        allow(&fixture, servers);
        assert_eq!(opens(&tokens), [false, false]);
        tokens = fixture.refresh(&tokens);
        assert_eq!(opens(&tokens), expected);
    }
    assert!(fixture.records("intent").iter().all(|intent| intent["owner"] == "ann"));
    fixture.admin(&["user", "remove", "ann"]);
    assert_eq!(call(&fixture, "/mcp", &tokens, "wiki_x").status(), 401);
    fixture.finish(&[]);
}

#[test]
fn a_server_that_needs_the_users_account_says_where_to_connect_it() {
    let (fixture, issuer) = (SsoFixture::start(1, ""), Issuer::start(json!({})));
    fixture.admin(&["server", "add", "own", "--url", &issuer.server]);
    fixture.admin(&["server", "connect-oauth", "own", "--each-owner", LOOPBACK]);
    allow(&fixture, &["shop", "own"]);
    let (tokens, link) =
        (fixture.sign_in("ann", ""), format!("{}/connect/own", fixture.sso_urls[0]));
    for tool in ["own_x", "own_connect_account"] {
        let refused = call(&fixture, "/mcp", &tokens, tool);
        assert!(refused.status() == 200 && refused.body.contains(&link), "{refused:?}");
    }
    assert_eq!(call(&fixture, "/mcp", &tokens, "shop_x").body, mock::RESULT);
    assert_eq!(fixture.browser("ann").go(&link, "no end").status(), 200);
    call(&fixture, "/mcp", &tokens, "own_x");
    assert_eq!(issuer.state().ran, ["ann"]);
    fixture.finish(&[issuer]);
}

#[test]
fn new_rules_end_only_the_tokens_whose_access_changed() {
    let fixture = SsoFixture::start(1, "");
    let wiki = mock::serve(|_| mock::response(200, "", mock::RESULT));
    fixture.admin(&["server", "add", "wiki", "--url", &wiki]);
    let tokens = [fixture.sign_in("ann", ""), fixture.sign_in("ann", "shop")];
    let work = || {
        [call(&fixture, "/mcp", &tokens[0], "shop_x"), fixture.call("shop", &tokens[1])]
            .map(|it| it.status() == 200)
    };
    let shop = json!({"server": "shop", "policy": "all", "groups": ["staff"]});

    fixture.apply(
        &json!({"grants": [shop, {"server": "wiki", "policy": "all", "groups": ["legal"]}]}),
    );
    assert_eq!(work(), [true, true]);
    allow(&fixture, &["shop", "wiki"]);
    assert_eq!(work(), [false, true]);
    allow(&fixture, &["wiki"]);
    assert_eq!(work(), [false, false]);
    fixture.finish(&[]);
}
