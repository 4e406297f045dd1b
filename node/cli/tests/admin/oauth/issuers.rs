//! Upstream OAuth with issuers that behave as real ones are reported to.

use std::sync::Arc;

use serde_json::{Value, json};

use tollbook_kit::browser::{encoded, form};
use tollbook_kit::issuer::Issuer;
use tollbook_kit::mock::{self, RESULT};
use tollbook_kit::text;

use super::fixture::{LOOPBACK, SsoFixture};
use super::providers::responds;
use super::servers::connected;

/// Checks that a call succeeds, both before and after the access token expires.
fn calls_and_renews(fixture: &SsoFixture, issuer: &Issuer, grant: &Value) {
    assert_eq!(fixture.call_by(grant).body, RESULT);
    issuer.state().access.clear();
    assert_eq!(fixture.call_by(grant).body, RESULT);
}

#[test]
fn deviations_with_a_clear_meaning_are_accepted() {
    let fixture = SsoFixture::start(1, "");
    let all = [
        json!({ "metadata": { "issuer": "URL/" } }),
        json!({ "resource": { "authorization_servers": ["URL/"] } }),
        json!({ "resource": { "authorization_servers": "URL", "scopes_supported": "b a" },
                "wants": { "scope": "a b" } }),
        json!({ "metadata": { "authorization_response_iss_parameter_supported": "true" } }),
        json!({ "metadata": { "authorization_endpoint": "URL/authorize?resource=x&tenant=t" },
                "wants": { "tenant": "t" } }),
        json!({ "tokens": { "token_type": null, "expires_in": "3599.5", "id_token": false } }),
        json!({ "tokens": { "token_type": "bot", "scope": ["a"], "error": "" } }),
    ];
    for (number, habits) in all.into_iter().enumerate() {
        let (issuer, grant) = connected(&fixture, &format!("s{number}"), habits);
        calls_and_renews(&fixture, &issuer, &grant);
    }
    for (name, is_form) in [("form", true), ("nested", false)] {
        let (issuer, grant) =
            connected(&fixture, name, json!({ "tokens": { "expires_in": "60" } }));
        issuer.state().front = Some(Arc::new(move |_, own| {
            let tokens: Value = own().split_once("\r\n\r\n").unwrap().1.parse().unwrap();
            let nested = json!({ "ok": true, "authed_user": tokens }).to_string();
            mock::response(200, "", &if is_form { encoded(&tokens) } else { nested })
        }));
        calls_and_renews(&fixture, &issuer, &grant);
    }
}

#[test]
fn client_credentials_are_sent_where_the_issuer_expects_them() {
    let fixture = SsoFixture::start(1, "");
    // Imitates the Python MCP SDK (without and with support for `Authorization`) and Okta.
    for (name, method, wants_id, code) in [
        ("old", "client_secret_post", true, "invalid_request"),
        ("new", "client_secret_basic", true, "unauthorized_client"),
        ("okta", "client_secret_basic", false, "invalid_request"),
    ] {
        let methods = json!([method, "client_secret_basic"]);
        let metadata = json!({ "token_endpoint_auth_methods_supported": methods });
        let issuer = Issuer::start(json!({ "metadata": metadata }));
        issuer.state().front = Some(Arc::new(move |request, own| {
            let has_id = form(&request.body)["client_id"].is_string();
            let refusal = json!({ "error": code, "error_description": "about client_id" });
            if request.target() == "/token" && has_id != wants_id {
                mock::response(400, "", &refusal.to_string())
            } else {
                own()
            }
        }));
        let grant = fixture.add(name, &issuer.server, &[]);
        let app = [LOOPBACK, "--client-id=gate", "--client-secret=env:SECRET"];
        let output = fixture.connect(name, &app);
        assert!(output.status.success(), "{name}: {output:?}");
        calls_and_renews(&fixture, &issuer, &grant);
    }
}

#[test]
fn dex_and_the_python_sdk_sign_the_gateway_out_in_their_own_words() {
    let fixture = SsoFixture::start(1, "");
    for code in ["invalid_request", "unauthorized_client"] {
        let (issuer, grant) = connected(&fixture, code, json!({}));
        issuer.state().access.clear();
        responds(&issuer, "/token", 400, &json!({ "error": code }));
        assert!(fixture.call_by(&grant).body.contains("connect-oauth"));
        let shown = fixture.admin(&["server", "show", code]);
        assert_eq!(shown["oauth"]["status"], "signed_out");
    }
}

#[test]
fn a_registration_is_kept_only_while_users_need_it_and_the_issuer_knows_it() {
    let (fixture, issuer) = (SsoFixture::start(1, ""), Issuer::start(json!({})));
    fixture.add("s", &issuer.server, &[]);
    fixture.apply(&json!({ "grants": [{ "server": "s", "policy": "all" }] }));
    let client_after_connecting = |has_forgotten: bool| {
        issuer.state().front = Some(Arc::new(move |request, own| match request.target() {
            "/register" => mock::response(201, "", r#"{"client_id":"new"}"#),
            "/token" if has_forgotten => mock::response(401, "", r#"{"error":"invalid_client"}"#),
            _ => own(),
        }));
        let shown = fixture.admin(&["server", "connect-oauth", "s", "--each-owner", LOOPBACK]);
        issuer.state().front = None;
        shown["oauth"]["client_id"].clone()
    };
    fixture.admin(&["server", "connect-oauth", "s", "--each-owner", LOOPBACK]);
    assert_eq!(client_after_connecting(false), "new");
    fixture.admin(&["server", "connect-oauth", "s", "--each-owner", LOOPBACK]);
    let tokens = fixture.sign_in("ann", "s");
    assert_eq!(client_after_connecting(false), "gate");
    assert_eq!(fixture.call("s", &tokens).body, RESULT);
    assert_eq!(client_after_connecting(true), "new");
}

#[test]
fn the_issuer_gets_the_redirect_address_exactly_as_it_is_given() {
    let fixture = SsoFixture::start(1, "");
    for (name, address) in [
        ("local", "http://localhost:8910/oauth/callback"),
        ("hosted", "https://tools.example/callback"),
    ] {
        let issuer = Issuer::start(json!({ "wants": { "redirect_uri": address } }));
        let grant = fixture.add(name, &issuer.server, &[]);
        let output = fixture.connect(name, &[LOOPBACK, "--headless", "--redirect", address]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(fixture.call_by(&grant).body, RESULT);
    }
    for (address, why) in [
        ("https://tools.example/callback", "--headless"),
        ("http://tools.example/callback", "`https`"),
    ] {
        let output = fixture.connect("hosted", &[LOOPBACK, "--redirect", address]);
        assert!(text(&output.stderr).contains(why), "{output:?}");
    }
}

#[test]
fn a_service_account_gets_its_tokens_without_a_browser() {
    let fixture = SsoFixture::start(1, "");
    let issuer = Issuer::start(json!({
        "metadata": { "authorization_endpoint": null, "code_challenge_methods_supported": null },
        "resource": { "scopes_supported": ["openid", "stock"] },
        "tokens": { "refresh_token": null },
    }));
    let grant = fixture.add("s", &issuer.server, &[]);
    let app = [LOOPBACK, "--client-id=gate", "--client-secret=env:SECRET"];
    let refused = fixture.connect("s", &app);
    assert!(text(&refused.stderr).contains("`--client-credentials`"), "{refused:?}");
    let more = ["--client-credentials", "--parameter=audience=stock-api"];
    let output = fixture.connect("s", &[&app[..], &more].concat());
    assert!(output.status.success(), "{output:?}");
    calls_and_renews(&fixture, &issuer, &grant);
    assert_eq!(issuer.state().ran, ["app for stock"; 2]);
    assert_eq!(issuer.state().asked[1]["audience"], "stock-api");

    // Tokens that have just replaced rejected ones are not renewed again, so start with new ones.
    assert!(fixture.connect("s", &[&app[..], &more].concat()).status.success());
    issuer.state().access.clear();
    responds(&issuer, "/token", 401, &json!({ "error": "invalid_client" }));
    // A service account has no refresh token to lose, so one rejection does not sign it out.
    let refused = fixture.call_by(&grant).body;
    assert!(refused.contains("try again later"), "{refused}");
    assert!(fixture.nodes[0].log().contains("invalid_client"));
    fixture.finish(&[issuer]);
}

#[test]
fn offline_access_is_requested_with_consent_unless_the_administrator_sets_the_prompt() {
    let (fixture, offline) = (SsoFixture::start(1, ""), "--scope=offline_access");
    for (name, query, flags, prompt) in [
        ("found", "", vec![], Some("consent")),
        ("given", "", vec![offline], Some("consent")),
        ("online", "", vec!["--scope=a"], None),
        ("joined", "?prompt=login", vec![], Some("login consent")),
        ("set", "", vec!["--parameter=prompt=login"], Some("login")),
        ("off", "", vec!["--parameter=prompt="], None),
    ] {
        let issuer = Issuer::start(json!({
            "metadata": {
                "authorization_endpoint": format!("URL/authorize{query}"),
                "scopes_supported": ["a", "offline_access"],
            },
            "resource": { "scopes_supported": ["a"] },
            "wants": { "prompt": prompt },
        }));
        fixture.add(name, &issuer.server, &[]);
        let output = fixture.connect(name, &[&[LOOPBACK], &flags[..]].concat());
        assert!(output.status.success(), "{name}: {output:?}");
    }
}
