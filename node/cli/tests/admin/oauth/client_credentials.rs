//! The client credentials flow, for clients that are trusted issuers.

use serde_json::{Value, json};

use tollbook_base::clock::Clock;
use tollbook_kit::browser::encoded;
use tollbook_kit::issuer::{with, word};
use tollbook_kit::mock::{self, RESULT};
use tollbook_kit::{Node, assert_has, eventually, http};
use tollbook_oauth::random::random_text;
use tollbook_upstream::jws::JwsKey;

use super::dpop::{CALL, new_key, proof};
use super::fixture::{SsoFixture, listener};

pub(super) fn now_seconds() -> u64 {
    Clock::default().wall().0 / 1_000_000
}

/// The parameters that authenticate the client `robot`, with these changes to the claims.
pub(super) fn authentication(url: &str, key: &JwsKey, changes: &Value) -> Value {
    let claims = json!({
        "iss": "robot", "sub": "robot", "aud": url, "jti": random_text(),
        "iat": now_seconds(), "exp": now_seconds() + 300,
    });
    json!({
        "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
        "client_assertion": key.sign(&with(claims, changes)),
    })
}

/// Registers the client `robot` with a new key. `more` are further flags.
pub(super) fn add_client(node: &Node, more: &[&str]) -> JwsKey {
    let (key, file) = (new_key(), node.dir.with_extension("jwks"));
    std::fs::write(&file, json!({ "keys": [key.published()] }).to_string()).unwrap();
    let add = ["issuer", "add", "robot", "--use=client", "--issuer=robot"];
    let (url, file) = (listener(node), file.to_str().unwrap());
    node.json(&[&add[..], &["--audience", &url, "--jwks-file", file], more].concat());
    key
}

/// Gives the client `robot` the grant `nightly` for `shop`. `more` are further flags of the grant.
fn add_robot(node: &Node, more: &[&str]) -> JwsKey {
    let create = ["grant", "create", "nightly", "--issuer=robot"];
    node.json(&[&create[..], &["--server=shop", "--policy=all"], more].concat());
    add_client(node, &["--subject=robot", "--grant=nightly"])
}

pub(super) fn token_request(url: &str, headers: &str, form: &Value) -> Value {
    http::send("POST", url, headers, &encoded(form)).json()
}

fn form(url: &str, key: &JwsKey, changes: &Value) -> Value {
    let grant_type = json!({ "grant_type": "client_credentials" });
    with(authentication(url, key, changes), &grant_type)
}

fn ask(fixture: &SsoFixture, key: &JwsKey, more: &Value) -> Value {
    let form = with(form(&fixture.sso_urls[0], key, &json!({})), more);
    token_request(&fixture.at("/token"), "", &form)
}

pub(super) fn metadata(url: &str) -> Value {
    let url = format!("{url}/.well-known/oauth-authorization-server");
    http::send("GET", &url, "", "").json()
}

#[track_caller]
pub(super) fn assert_refused(response: &Value, error: &str, why: &str) {
    assert_eq!(response["error"], error, "{why}: {response}");
    assert_has(word(&response["error_description"]), why);
}

#[track_caller]
pub(super) fn assert_ends(fixture: &SsoFixture, tokens: &Value) {
    for _ in &fixture.nodes {
        assert_eq!(fixture.call("shop", tokens).status(), 401);
    }
}

pub(super) fn intents(fixture: &SsoFixture, count: usize) -> Vec<Value> {
    eventually(|| Some(fixture.records("intent")).filter(|all| all.len() >= count))
}

#[test]
fn a_client_token_works_at_every_node_until_its_rule_issuer_or_grant_goes() {
    let fixture = SsoFixture::start(3, "");
    let (key, usual) = (add_robot(&fixture.nodes[0], &[]), json!({}));
    let once = form(&fixture.sso_urls[0], &key, &usual);
    let tokens = token_request(&format!("{}/token", fixture.sso_urls[0]), "", &once);
    assert_eq!(tokens["token_type"], "Bearer", "{tokens}");
    assert_eq!(tokens["refresh_token"], Value::Null);
    assert!((890..=900).contains(&tokens["expires_in"].as_u64().unwrap()));
    let token = word(&tokens["access_token"]);
    fixture.provider.state().secrets.push(token.to_owned());
    for node in &fixture.nodes {
        assert_eq!(fixture.call("shop", &tokens).body, RESULT);
        let again = token_request(&format!("{}/token", listener(node)), "", &once);
        assert_refused(&again, "invalid_client", "used before");
        let data = format!("{}/mcp/shop", node.address("data"));
        assert_eq!(http::call(&data, token).status(), 401);
    }
    let altered = json!({ "access_token": token.replacen("tbk_", "tbk_AAAA", 1) });
    assert_ends(&fixture, &altered);
    let intent = &intents(&fixture, 3)[0];
    assert_eq!([&intent["issuer"], &intent["subject"]], ["robot"; 2]);

    let rule = ["--subject=robot", "--grant=nightly"];
    fixture.admin(&["issuer", "set", "robot", "--remove-subject=robot"]);
    assert_ends(&fixture, &tokens);
    assert_refused(&ask(&fixture, &key, &usual), "unauthorized_client", "rule");
    fixture.admin(&[&["issuer", "set", "robot"][..], &rule].concat());
    assert_ends(&fixture, &tokens);

    let tokens = ask(&fixture, &key, &usual);
    assert_eq!(fixture.call("shop", &tokens).body, RESULT);
    fixture.admin(&["issuer", "remove", "robot"]);
    assert_ends(&fixture, &tokens);
    let key = add_client(&fixture.nodes[0], &rule);
    assert_ends(&fixture, &tokens);

    let tokens = ask(&fixture, &key, &usual);
    assert_eq!(fixture.call("shop", &tokens).body, RESULT);
    fixture.admin(&["grant", "revoke", "nightly"]);
    assert_ends(&fixture, &tokens);
    assert_refused(&ask(&fixture, &key, &usual), "invalid_client", "revoked");
    fixture.finish(&[]);
}

#[test]
fn a_bad_assertion_is_refused_with_its_reason() {
    let fixture = SsoFixture::start(1, "");
    let (key, url) = (add_robot(&fixture.nodes[0], &[]), &fixture.sso_urls[0]);
    for (changes, why) in [
        (json!({ "aud": "https://other.example" }), "audience"),
        (json!({ "aud": [url, "https://other.example"] }), "only `aud`"),
        (json!({ "iss": "other" }), "not trusted"),
        (json!({ "sub": "other" }), "needs a trusted issuer"),
        (json!({ "exp": 1000 }), "expired"),
        (json!({ "exp": now_seconds() + 7200 }), "max_lifetime"),
        (json!({ "nbf": now_seconds() + 200 }), "future"),
        (json!({ "jti": null }), "`jti`"),
    ] {
        let response = token_request(&fixture.at("/token"), "", &form(url, &key, &changes));
        assert_refused(&response, "invalid_client", why);
    }
    let response = ask(&fixture, &new_key(), &json!({}));
    assert_refused(&response, "invalid_client", "does not publish");
    let secret = json!({ "client_assertion": null, "client_id": "robot", "client_secret": "s" });
    assert_refused(&ask(&fixture, &key, &secret), "invalid_client", "secrets");
    let other = json!({ "client_id": "other" });
    assert_refused(&ask(&fixture, &key, &other), "invalid_client", "`sub`");
}

#[test]
fn a_client_token_stays_within_its_resource_and_its_grant() {
    let fixture = SsoFixture::start(1, "");
    let server = mock::serve(|_| mock::response(200, "", RESULT));
    for name in ["notes", "bank"] {
        fixture.admin(&["server", "add", name, "--url", &server]);
    }
    let key = add_robot(&fixture.nodes[0], &["--server=notes"]);
    let resource = |path: &str| json!({ "resource": format!("{}{path}", fixture.sso_urls[0]) });
    let statuses = |more: &Value| {
        let tokens = ask(&fixture, &key, more);
        ["shop", "notes", "bank"].map(|server| fixture.call(server, &tokens).status())
    };
    assert_eq!(statuses(&resource("/mcp")), [200, 200, 401]);
    assert_eq!(statuses(&resource("/mcp/shop")), [200, 401, 401]);
    assert_eq!(statuses(&json!({ "scope": "mcp:notes" })), [401, 200, 401]);
    let narrow = ask(&fixture, &key, &resource("/mcp/shop"));
    assert_eq!(fixture.call("", &narrow).status(), 401);
    for (more, error, why) in [
        (resource("/mcp/bank"), "invalid_target", "does not have"),
        (resource("/mcp/absent"), "invalid_target", "one server"),
        (json!({ "scope": "mcp:absent" }), "invalid_scope", "one server"),
    ] {
        assert_refused(&ask(&fixture, &key, &more), error, why);
    }
}

#[test]
fn a_client_token_keeps_the_bindings_of_its_grant() {
    let fixture = SsoFixture::start(1, "");
    let key = add_robot(&fixture.nodes[0], &["--network=192.0.2.0/24"]);
    let refused = fixture.call("shop", &ask(&fixture, &key, &json!({})));
    assert_eq!(refused.status(), 401);
    assert_has(&refused.body, "bound to other networks");
}

#[test]
fn with_require_dpop_a_client_token_needs_its_key() {
    let fixture = SsoFixture::start(1, "require_dpop = true");
    let (key, own, usual) = (add_robot(&fixture.nodes[0], &[]), new_key(), json!({}));
    assert_eq!(ask(&fixture, &key, &usual)["error"], "invalid_dpop_proof");
    let tokens = token_request(
        &fixture.at("/token"),
        &proof(&fixture, &own, "/token", None),
        &form(&fixture.sso_urls[0], &key, &usual),
    );
    assert_eq!(tokens["token_type"], "DPoP", "{tokens}");
    let token = word(&tokens["access_token"]);
    let call = |proof: &str| {
        let headers =
            format!("Authorization: DPoP {token}\r\nContent-Type: application/json\r\n{proof}");
        http::send("POST", &fixture.at("/mcp/shop"), &headers, CALL).status()
    };
    let [once, foreign] = [&own, &key].map(|key| proof(&fixture, key, "/mcp/shop", Some(token)));
    assert_eq!([call(&once), call(&once), call(&foreign)], [200, 401, 401]);
    assert_ends(&fixture, &tokens);
}

#[test]
fn the_flow_needs_no_sso_rules_and_is_advertised_once_a_client_has_a_grant() {
    let node = Node::with("\n[sso]\nlisten = \"127.0.0.1:0\"\naccess_max = \"3s\"\n");
    let (url, policy) = (listener(&node), node.dir.with_extension("policy"));
    std::fs::write(&policy, r#"{"version": "1", "default": "allow"}"#).unwrap();
    node.json(&["policy", "apply", "all", policy.to_str().unwrap()]);
    let server = mock::serve(|_| mock::response(200, "", RESULT));
    node.json(&["server", "add", "shop", "--url", &server]);
    assert!(!metadata(&url).to_string().contains("client_credentials"));
    let (key, offered) = (add_robot(&node, &[]), metadata(&url));
    assert_eq!(offered["grant_types_supported"][2], "client_credentials");
    let methods = &offered["token_endpoint_auth_methods_supported"];
    assert_eq!(methods[1], "private_key_jwt");
    let tokens = token_request(&format!("{url}/token"), "", &form(&url, &key, &json!({})));
    let call = || http::call(&format!("{url}/mcp/shop"), word(&tokens["access_token"]));
    assert_eq!(call().body, RESULT);
    eventually(|| (call().status() == 401).then_some(()));
}
