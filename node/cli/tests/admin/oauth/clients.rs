//! Single sign-on with the requests that real MCP clients are reported to send.

use base64ct::{Base64, Encoding as _};
use serde_json::{Value, json};

use tollbook_kit::browser::{encoded, query};
use tollbook_kit::http;
use tollbook_kit::issuer::word;
use tollbook_kit::mock::{self, RESULT};

use super::fixture::{CALLBACK, SsoFixture, VERIFIER};

/// Opens `address` in a browser and returns the query of the final redirect.
fn back_from(fixture: &SsoFixture, address: &str) -> Value {
    query(fixture.browser("ann").go(address, CALLBACK).header("location"))
}

#[test]
fn without_resource_the_server_is_the_only_one_or_that_of_the_scope_or_the_users_choice() {
    let fixture = SsoFixture::start(1, "");
    let opens = |back: &Value| {
        let tokens = fixture.redeem(back, &json!({}));
        ["shop", "wiki"].map(|server| fixture.call(server, &tokens).body == RESULT)
    };
    let wiki = mock::serve(|_| mock::response(200, "", RESULT));
    fixture.admin(&["server", "add", "wiki", "--url", &wiki]);
    let (url, without) = (&fixture.sso_urls[0], json!({ "resource": null }));
    for changes in [&without, &json!({ "resource": format!("{url}/") })] {
        let back = back_from(&fixture, &fixture.address("", changes));
        assert_eq!(opens(&back), [true, false]);
    }

    let rule = |server| json!({ "server": server, "policy": "all" });
    fixture.apply(&json!({ "grants": [rule("shop"), rule("wiki")] }));
    let refused = http::call(&fixture.at("/mcp/wiki"), "none");
    let scope = refused.header("www-authenticate").split('"').nth(3);
    let address = fixture.address("", &json!({ "resource": null, "scope": scope }));
    assert_eq!(opens(&back_from(&fixture, &address)), [false, true]);

    let (address, mut browser) = (fixture.address("", &without), fixture.browser("ann"));
    assert_eq!(back_from(&fixture, &address)["error_description"], "no server was chosen");
    let page = browser.send("GET", &address, "").body;
    assert!(page.contains(r#"<option value="wiki">"#), "{page}");
    let state = page.split_once(r#"name="state" value=""#).unwrap().1.split('"').next();
    let form = json!({ "state": state, "decision": "continue", "server": "wiki" });
    let onward = browser.send("POST", &fixture.at("/authorize"), &encoded(&form));
    let back = browser.go(onward.header("location"), CALLBACK);
    assert_eq!(opens(&query(back.header("location"))), [false, true]);

    // A second `resource` is accepted unless it names another server.
    let twice = |second: &str| {
        let second = encoded(&json!({ "resource": format!("{url}/mcp/{second}") }));
        back_from(&fixture, &format!("{}&{second}", fixture.address("shop", &json!({}))))
    };
    for same in ["shop", "shop/?client=codex"] {
        assert_eq!(opens(&twice(same)), [true, false]);
    }
    assert_eq!(twice("wiki")["error"], "invalid_target");
}

#[test]
fn a_long_state_comes_back_whole_and_leaves_no_cookie() {
    let fixture = SsoFixture::start(1, "");
    for (length, error) in [(8000, Value::Null), (12_000, json!("invalid_request"))] {
        let (state, mut browser) = ("s".repeat(length), fixture.browser("ann"));
        let back = browser.go(&fixture.address("shop", &json!({ "state": state })), CALLBACK);
        let back = query(back.header("location"));
        assert_eq!((word(&back["state"]), &back["error"]), (&*state, &error));
        assert!(browser.cookies.is_empty());
    }
}

#[test]
fn token_requests_may_name_the_client_in_a_header_and_may_be_json() {
    let fixture = SsoFixture::start(1, "");
    let ask = |headers: &str, body: &str| -> Value {
        http::send("POST", &fixture.at("/token"), headers, body).body.parse().unwrap()
    };
    let basic = |id: &str| {
        let both = Base64::encode_string(format!("{id}:").as_bytes());
        format!("Authorization: Basic {both}\r\n")
    };
    let code = &fixture.authorize("ann", "shop")["code"];
    let form =
        json!({ "grant_type": "authorization_code", "code": code, "code_verifier": VERIFIER });
    let other = basic(word(&fixture.register("Other", &[CALLBACK])["client_id"]));
    assert_eq!(ask(&other, &encoded(&form))["error"], "invalid_grant");
    assert_eq!(ask("", &encoded(&form))["error"], "invalid_request");
    let tokens = ask(&basic(&fixture.client), &encoded(&form));
    assert_eq!(tokens["scope"], "mcp mcp:shop");
    let form = json!({ "grant_type": "refresh_token", "refresh_token": tokens["refresh_token"] });
    assert_eq!(ask(&other, &encoded(&form))["error"], "invalid_grant");
    assert_eq!(fixture.call("shop", &ask("", &form.to_string())).body, RESULT);
}

#[test]
fn metadata_are_also_where_older_clients_look() {
    let fixture = SsoFixture::start(1, "");
    for (path, field) in [
        ("oauth-protected-resource", "resource"),
        ("oauth-authorization-server/mcp/shop", "issuer"),
    ] {
        let found = http::send("GET", &fixture.at(&format!("/.well-known/{path}")), "", "");
        assert_eq!(found.body.parse::<Value>().unwrap()[field], fixture.sso_urls[0]);
    }
}

#[test]
fn a_prefix_allows_paths_below_it_on_its_host_and_a_refused_address_is_named() {
    let fixture = SsoFixture::start(1, "");
    fixture.apply(&json!({ "redirects": ["https://chat.example/oauth/*"] }));
    for allowed in [
        "https://chat.example/oauth/Zq81",
        "https://www.cursor.com/agents/mcp/oauth/callback",
        "cursor://anysphere.cursor-mcp/oauth/user-shop/callback",
    ] {
        let id = &fixture.register("Agent", &[allowed])["client_id"];
        let own = json!({ "client_id": id, "redirect_uri": allowed });
        let back = fixture.browser("ann").go(&fixture.address("shop", &own), allowed);
        let tokens = fixture.redeem(&query(back.header("location")), &own);
        assert_eq!(fixture.call("shop", &tokens).body, RESULT);
    }
    for refused in [
        "https://chat.example/oauth/",
        "https://chat.example/oauth2/x",
        "https://chat.example/oauth/../share",
        "https://chat.example/oauth/%2E%2e/share",
        "https://chat.example/oauth/..;/share",
        "https://chat.example/oauth/x%2Fy",
        "https://chat.example/oauth/x?next=elsewhere",
        "https://chat.example:8443/oauth/x",
        "https://chat.example.other.example/oauth/x",
        "https://ann@chat.example/oauth/x",
        "http://chat.example/oauth/x",
    ] {
        let answer = fixture.register("Agent", &[refused]);
        assert_eq!(answer["error"], "invalid_redirect_uri", "{refused}");
    }
    // A rejected address is logged even if another address lets the registration succeed.
    fixture.register("Agent", &[CALLBACK, "https://hosted.example/back"]);
    assert!(fixture.nodes[0].log().contains("https://hosted.example/back"));
}

#[test]
fn the_public_address_may_have_a_path_which_a_proxy_removes_or_leaves() {
    let url = "http://127.0.0.1:9/tools/tollbook";
    let fixture = SsoFixture::start(1, &format!("url = \"{url}/\"\n"));
    let get = |path: &str| http::send("GET", &fixture.at(path), "", "");
    for (path, field, value) in [
        ("/.well-known/oauth-authorization-server/tools/tollbook", "issuer", ""),
        ("/tools/tollbook/.well-known/openid-configuration", "token_endpoint", "/token"),
        ("/.well-known/oauth-protected-resource/tools/tollbook/mcp/shop", "resource", "/mcp/shop"),
        ("/.well-known/oauth-protected-resource/mcp/shop", "resource", "/mcp/shop"),
    ] {
        assert_eq!(get(path).body.parse::<Value>().unwrap()[field], format!("{url}{value}"));
    }
    assert_eq!(get("/tools/tollbook2/me/").status(), 404);
    assert!(get("/tools/tollbook/me/").body.contains(r#"src="../console/me.js""#));

    let mut browser = fixture.browser("ann");
    let address = fixture.address("", &json!({ "resource": format!("{url}/mcp/shop") }));
    let page = browser.send("GET", &address, "");
    assert!(page.body.contains(r#"action="/tools/tollbook/authorize""#));
    let onward = browser.decide(&page, "continue");
    let answer = browser.send("GET", onward.header("location"), "");
    let path = answer.header("location").strip_prefix("http://127.0.0.1:9").unwrap();
    let back = query(browser.send("GET", &fixture.at(path), "").header("location"));
    assert_eq!(back["iss"], url);
    let tokens = fixture.redeem(&back, &json!({}));
    for path in ["/mcp/shop", "/tools/tollbook/mcp/shop"] {
        assert_eq!(http::call(&fixture.at(path), word(&tokens["access_token"])).body, RESULT);
    }
}
