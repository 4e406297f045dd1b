//! One sign-in for all of a user's servers.

use serde_json::{Value, json};

use super::company::{Company, LOOPBACK};
use super::issuer::{Issuer, word};
use crate::web::{self, Message};

fn call(company: &Company, path: &str, tokens: &Value, tool: &str) -> Message {
    let headers = format!(
        "Authorization: Bearer {}\r\nContent-Type: application/json\r\n",
        word(&tokens["access_token"])
    );
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool}});
    web::send("POST", &company.at(path), &headers, &body.to_string())
}

fn allow(company: &Company, servers: &[&str]) {
    let rule = |server| json!({"server": server, "policy": "all", "groups": ["staff"]});
    company.apply(&json!({"grants": Value::from_iter(servers.iter().map(rule))}));
}

#[test]
fn one_sign_in_opens_what_the_rules_allow_now() {
    let company = Company::start(3, "");
    let wiki = web::serve(|_| web::response(200, "", web::RESULT));
    company.admin(&["server", "add", "wiki", "--url", &wiki]);
    let opens = |tokens: &Value| {
        ["shop_x", "wiki_x"].map(|tool| call(&company, "/mcp", tokens, tool).body == web::RESULT)
    };
    let (mut tokens, of_shop) = (company.sign_in("ann", ""), company.sign_in("ann", "shop"));
    assert_eq!(opens(&tokens), [true, false]);
    assert_eq!(
        call(&company, "/mcp/~search", &tokens, "shop_x").body,
        web::RESULT
    );
    assert_eq!(company.call("shop", &tokens).body, web::RESULT);
    assert_eq!(company.call("wiki", &tokens).status(), 401);
    allow(&company, &["shop", "wiki"]);
    let of_shop = company.refresh(&of_shop);
    tokens = company.refresh(&tokens);
    assert_eq!(
        [opens(&tokens), opens(&of_shop)],
        [[true, true], [true, false]]
    );
    for (servers, expected) in [(&["shop"][..], [true, false]), (&["wiki"], [false, true])] {
        allow(&company, servers);
        assert_eq!(opens(&tokens), [false, false]);
        tokens = company.refresh(&tokens);
        assert_eq!(opens(&tokens), expected);
    }
    assert!(
        company
            .records("intent")
            .iter()
            .all(|intent| intent["owner"] == "ann")
    );
    company.admin(&["user", "remove", "ann"]);
    assert_eq!(call(&company, "/mcp", &tokens, "wiki_x").status(), 401);
    company.finish(&[]);
}

#[test]
fn a_server_that_needs_the_users_account_says_where_to_connect_it() {
    let (company, issuer) = (Company::start(1, ""), Issuer::start(json!({})));
    company.admin(&["server", "add", "own", "--url", &issuer.server]);
    company.admin(&["server", "connect-oauth", "own", "--each-owner", LOOPBACK]);
    allow(&company, &["shop", "own"]);
    let (tokens, link) = (
        company.sign_in("ann", ""),
        format!("{}/connect/own", company.people[0]),
    );
    for tool in ["own_x", "own_connect_account"] {
        let refused = call(&company, "/mcp", &tokens, tool);
        assert!(
            refused.status() == 200 && refused.body.contains(&link),
            "{refused:?}"
        );
    }
    assert_eq!(call(&company, "/mcp", &tokens, "shop_x").body, web::RESULT);
    assert_eq!(company.browser("ann").go(&link, "no end").status(), 200);
    call(&company, "/mcp", &tokens, "own_x");
    assert_eq!(issuer.books().ran, ["ann"]);
    company.finish(&[issuer]);
}
