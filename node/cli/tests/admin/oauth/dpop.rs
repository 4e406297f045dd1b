//! Tokens that are bound to a client's key (RFC 9449).

use ::http::Method;
use serde_json::{Value, json};

use tollbook_base::clock::Clock;
use tollbook_kit::browser::{encoded, query};
use tollbook_kit::issuer::word;
use tollbook_kit::mock::RESULT;
use tollbook_kit::{assert_has, eventually, http};
use tollbook_oauth::dpop::prove;
use tollbook_upstream::jws::JwsKey;

use super::fixture::{CALLBACK, SsoFixture, VERIFIER};

pub(super) const CALL: &str =
    r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"a"}}"#;

pub(super) fn new_key() -> JwsKey {
    JwsKey::parse(&JwsKey::generate().unwrap()).unwrap()
}

/// The header line.
pub(super) fn proof(fixture: &SsoFixture, key: &JwsKey, path: &str, token: Option<&str>) -> String {
    let url = format!("{}{path}", fixture.sso_urls[0]);
    let proof = prove(key, &Method::POST, &url, token, Clock::default().wall());
    format!("DPoP: {}\r\n", proof.unwrap().to_str().unwrap())
}

fn ask_for_tokens(fixture: &SsoFixture, proof: &str, form: &Value) -> Value {
    http::send("POST", &fixture.at("/token"), proof, &encoded(form)).body.parse().unwrap()
}

fn sign_in(fixture: &SsoFixture, proof: &str) -> Value {
    let form = json!({
        "grant_type": "authorization_code", "client_id": fixture.client,
        "code": fixture.authorize("ann", "shop")["code"], "code_verifier": VERIFIER,
    });
    ask_for_tokens(fixture, proof, &form)
}

#[test]
fn a_bound_token_needs_its_key_and_each_proof_works_once_in_the_whole_cluster() {
    let (fixture, key, thief) = (SsoFixture::start(3, "dpop = true"), new_key(), new_key());
    let first = proof(&fixture, &key, "/token", None);
    let tokens = sign_in(&fixture, &first);
    assert_eq!(tokens["token_type"], "DPoP", "{tokens}");
    let token = word(&tokens["access_token"]);
    let call = |proof: &str| {
        let headers =
            format!("Authorization: DPoP {token}\r\nContent-Type: application/json\r\n{proof}");
        http::send("POST", &fixture.at("/mcp/shop"), &headers, CALL).body
    };
    let once = proof(&fixture, &key, "/mcp/shop", Some(token));
    let bodies = std::thread::scope(|scope| {
        [(); 12].map(|()| scope.spawn(|| call(&once))).map(|it| it.join().unwrap())
    });
    let count = |part| bodies.iter().filter(|body| body.contains(part)).count();
    assert_eq!([count(RESULT), count("used before")], [1, 11], "{bodies:?}");
    let intent = eventually(|| fixture.records("intent").pop());
    assert_eq!([&intent["sender"], &intent["dpop_key"]], ["dpop", key.id()]);
    for _ in &fixture.nodes {
        assert_has(&fixture.call("shop", &tokens).body, "proof is required");
    }
    for (header, reason) in [
        (String::new(), "dpop_missing"),
        (once, "dpop_replayed"),
        (proof(&fixture, &thief, "/mcp/shop", Some(token)), "dpop_key"),
        (proof(&fixture, &key, "/mcp/", Some(token)), "dpop_target"),
        ("DPoP: a.b.c\r\n".to_owned(), "dpop_invalid"),
    ] {
        assert_has(&call(&header), "DPoP proof");
        eventually(|| fixture.records("deny_auth").into_iter().find(|it| it["reason"] == reason));
    }
    let form = json!({"grant_type": "refresh_token", "refresh_token": tokens["refresh_token"]});
    for header in [String::new(), first, proof(&fixture, &thief, "/token", None)] {
        assert_eq!(ask_for_tokens(&fixture, &header, &form)["error"], "invalid_dpop_proof");
    }
    let next = ask_for_tokens(&fixture, &proof(&fixture, &key, "/token", None), &form);
    assert_eq!(next["token_type"], "DPoP", "{next}");
    assert_eq!(fixture.call("shop", &fixture.sign_in("bob", "shop")).body, RESULT);
}

#[test]
fn proofs_are_ignored_by_default_and_can_be_required() {
    let fixture = SsoFixture::start(1, "");
    let tokens = sign_in(&fixture, &proof(&fixture, &new_key(), "/token", None));
    assert_eq!(tokens["token_type"], "Bearer", "{tokens}");
    let fixture = SsoFixture::start(1, "require_dpop = true");
    assert_eq!(sign_in(&fixture, "")["error"], "invalid_dpop_proof");
    let refused = http::call(&fixture.at("/mcp/shop"), "tbo_any");
    let challenges = refused.headers("www-authenticate");
    assert_has(challenges[0], "resource_metadata=");
    assert_has(challenges[1], "DPoP error=");
}

#[test]
fn a_code_that_names_a_key_is_redeemed_only_with_that_key() {
    let (fixture, key) = (SsoFixture::start(1, "dpop = true"), new_key());
    let address = fixture.address("shop", &json!({ "dpop_jkt": key.id() }));
    let back = fixture.browser("ann").go(&address, CALLBACK);
    let form = json!({
        "grant_type": "authorization_code", "client_id": fixture.client,
        "code": query(back.header("location"))["code"], "code_verifier": VERIFIER,
    });
    let redeem = |key| ask_for_tokens(&fixture, &proof(&fixture, key, "/token", None), &form);
    let other = new_key();
    assert_eq!(ask_for_tokens(&fixture, "", &form)["error"], "invalid_grant");
    assert_eq!(redeem(&other)["error"], "invalid_grant");
    assert_eq!(redeem(&key)["token_type"], "DPoP");
    assert_has(word(&redeem(&key)["error_description"]), "used before");
}
