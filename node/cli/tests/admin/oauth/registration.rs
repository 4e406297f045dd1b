//! Dynamic client registration at upstream issuers, and connections with a known expiry.

use std::sync::Arc;

use serde_json::{Value, json};

use tollbook_kit::issuer::{Issuer, SECRET};
use tollbook_kit::{assert_has, http, mock, text};

use super::fixture::{LOOPBACK, SsoFixture};
use super::providers::responds;

const YEAR_2100: u64 = 4_102_444_800;

#[test]
fn the_gateway_registers_with_a_method_that_the_issuer_takes_and_that_lasts() {
    let fixture = SsoFixture::start(1, "");
    let (basic, post, none) = ("client_secret_basic", "client_secret_post", "none");
    let date = Some("2100-01-01T00:00:00.000000Z");
    for (name, offered, refused, ends, chosen, expires) in [
        ("a", Value::Null, "", 0, basic, None),
        ("b", Value::Null, basic, 0, none, None),
        ("c", json!([post, none]), "", 0, post, None),
        ("d", json!([post, none]), "", YEAR_2100, none, None),
        ("e", json!([post, none]), none, YEAR_2100, post, date),
        ("f", json!([basic]), "", YEAR_2100, basic, date),
    ] {
        let metadata = json!({ "token_endpoint_auth_methods_supported": offered });
        let issuer = Issuer::start(json!({ "metadata": metadata }));
        issuer.state().front = Some(Arc::new(move |request, own| {
            if request.target() != "/register" {
                return own();
            }
            let method = &request.body.parse::<Value>().unwrap()["token_endpoint_auth_method"];
            let made = json!({
                "client_id": method, "client_secret": (method != none).then_some(SECRET),
                "client_secret_expires_at": ends,
            });
            let status = if method == refused { 400 } else { 201 };
            mock::response(status, "", &made.to_string())
        }));
        fixture.add(name, &issuer.server, &[]);
        let shown = fixture.admin(&["server", "connect-oauth", name, "--each-owner", LOOPBACK]);
        assert_eq!(shown["oauth"]["client_id"], chosen, "{name}");
        assert_eq!(shown["oauth"]["expires"].as_str(), expires, "{name}");
    }
}

#[test]
fn an_expiring_secret_is_announced_and_connecting_again_replaces_it() {
    let (fixture, issuer) = (SsoFixture::start(1, ""), Issuer::start(json!({})));
    fixture.add("s", &issuer.server, &[]);
    fixture.apply(&json!({ "grants": [{ "server": "s", "policy": "all" }] }));
    // The last run keeps the registration, and so its date, because a user has tokens.
    for (ends, year, is_near) in [(1, 1970, true), (YEAR_2100, 2100, false), (0, 2100, false)] {
        let made = json!({
            "client_id": "gate", "client_secret": SECRET, "client_secret_expires_at": ends,
        });
        responds(&issuer, "/register", 201, &made);
        let output = fixture.connect("s", &["--each-owner", LOOPBACK]);
        let warning = format!("secret of server `s` expires on {year}-01-01");
        assert_has(&text(&output.stderr), &warning);
        let doctor = fixture.nodes[0].run_with(&["doctor"], "");
        assert_eq!(text(&doctor.stdout).contains(&warning), is_near);
        let node = &fixture.nodes[0];
        let token = std::fs::read_to_string(node.dir.join("admin.token")).unwrap();
        let bearer = format!("Authorization: Bearer {}\r\n", token.trim());
        let metrics = http::send("GET", &(node.address("admin") + "/metrics"), &bearer, "");
        let line = format!("tokens_expiring{{kind=\"oauth\"}} {}", u8::from(is_near));
        assert_has(&metrics.body, &line);
        fixture.sign_in("ann", "s");
    }
}

#[test]
fn a_connection_without_a_refresh_token_says_that_it_will_end() {
    let (fixture, issuer) = (SsoFixture::start(1, ""), Issuer::start(json!({})));
    fixture.add("s", &issuer.server, &[]);
    for (tokens, ends) in [
        (json!({ "refresh_token": null }), true),
        (json!({ "refresh_token": null, "expires_in": null }), false),
        (json!({}), false),
    ] {
        issuer.state().habits = json!({ "tokens": tokens });
        let output = fixture.connect("s", &[LOOPBACK]);
        assert_eq!(text(&output.stderr).contains("no refresh token"), ends);
    }
}
