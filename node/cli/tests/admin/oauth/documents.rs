//! Clients that are identified by a client metadata document.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_base::clock::Clock;
use tollbook_kit::issuer::{with, word};
use tollbook_kit::{assert_has, http, mock};
use tollbook_oauth::random::random_text;
use tollbook_upstream::jws::JwsKey;

use super::dpop::new_key;
use super::fixture::{CALLBACK, SsoFixture};

/// Serves a metadata document with `headers` as the fixture's client. Returns its mutable fields.
pub(super) fn publish(
    fixture: &mut SsoFixture,
    headers: &'static str,
    fields: Value,
) -> Arc<Mutex<Value>> {
    let fields = Arc::new(Mutex::new(fields));
    let served = Arc::clone(&fields);
    fixture.client = mock::serve(move |request| {
        let id = format!("http://{}/client", request.header("host"));
        let usual = json!({ "client_id": id, "redirect_uris": [CALLBACK] });
        mock::response(200, headers, &with(usual, &served.lock()).to_string())
    }) + "/client";
    fields
}

fn start() -> SsoFixture {
    let fixture = SsoFixture::start(1, "");
    fixture.apply(&json!({ "client_documents": ["127.0.0.1"] }));
    fixture
}

fn consent_page(fixture: &SsoFixture) -> String {
    http::send("GET", &fixture.address("shop", &json!({})), "", "").body
}

#[test]
fn the_consent_page_has_the_documents_host_and_is_as_fresh_as_its_headers_ask() {
    let mut fixture = start();
    assert!(!consent_page(&fixture).contains("published by"));
    for (headers, name) in [
        ("", "Old"),
        ("Cache-Control: public, max-age=900\r\nExpires: 0\r\n", "Old"),
        ("Expires: Fri, 01 Jan 2100 00:00:00 GMT\r\n", "Old"),
        ("Cache-Control: No-Store\r\n", "New"),
        ("Cache-Control: max-age=900, no-cache\r\n", "New"),
        ("Cache-Control: max-age=900\r\nAge: 900\r\n", "New"),
        ("Cache-Control: max-age=soon\r\n", "New"),
        ("Expires: Sat, 01 Jan 2000 00:00:00 GMT\r\n", "New"),
    ] {
        let fields = publish(&mut fixture, headers, json!({ "client_name": "Old" }));
        assert_has(&consent_page(&fixture), "by</dt><dd><bdi>127.0.0.1<");
        fields.lock()["client_name"] = "New".into();
        assert_has(&consent_page(&fixture), &format!("<bdi>{name}<"));
    }
}

/// The parameters of a client assertion, with these changes to its claims.
fn assertion(fixture: &SsoFixture, key: &JwsKey, changes: &Value) -> Value {
    let claims = json!({
        "iss": fixture.client, "sub": fixture.client, "aud": fixture.sso_urls[0],
        "exp": Clock::default().wall().0 / 1_000_000 + 300, "jti": random_text(),
    });
    json!({
        "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
        "client_assertion": key.sign(&with(claims, changes)),
    })
}

fn confidential(key: &JwsKey) -> Value {
    json!({
        "token_endpoint_auth_method": "private_key_jwt",
        "jwks": { "keys": [key.published()] },
    })
}

#[test]
fn a_confidential_client_needs_a_new_assertion_for_each_request() {
    let (mut fixture, key, other, usual) = (start(), new_key(), new_key(), json!({}));
    let fields = publish(&mut fixture, "", confidential(&key));
    let back = fixture.authorize("ann", "shop");
    assert_eq!(fixture.redeem(&back, &usual)["error"], "invalid_client");
    for (signer, changes, why) in [
        (&other, json!({}), "not signed by any"),
        (&key, json!({ "aud": "other" }), "another audience"),
        (&key, json!({ "aud": null }), "another audience"),
        (&key, json!({ "iss": "other" }), "different issuer"),
        (&key, json!({ "sub": "other" }), "`sub`"),
        (&key, json!({ "exp": 1000 }), "expired"),
        (&key, json!({ "exp": 1_u64 << 40 }), "within one hour"),
        (&key, json!({ "jti": null }), "`jti`"),
    ] {
        let refused = fixture.redeem(&back, &assertion(&fixture, signer, &changes));
        assert_has(word(&refused["error_description"]), why);
    }
    let first = assertion(&fixture, &key, &usual);
    let tokens = fixture.redeem(&back, &first);
    assert_eq!(fixture.refresh(&tokens)["error"], "invalid_client");
    let without_id = |path: &str, mut form: Value| {
        form["client_id"] = Value::Null;
        form["grant_type"] = "refresh_token".into();
        form["refresh_token"] = tokens["refresh_token"].clone();
        form["token"] = tokens["refresh_token"].clone();
        fixture.post(path, &form)
    };
    assert_eq!(without_id("/token", json!({}))["error"], "invalid_grant");
    assert_has(&without_id("/token", first).to_string(), "used before");
    without_id("/revoke", json!({}));
    assert_eq!(fixture.call("shop", &tokens).body, mock::RESULT);

    // A new key works although the document is cached.
    let set = json!({ "keys": [other.published()] }).to_string();
    fields.lock()["jwks_uri"] = mock::serve(move |_| mock::response(200, "", &set)).into();
    let next = without_id("/token", assertion(&fixture, &other, &usual));
    assert_eq!(fixture.call("shop", &next).body, mock::RESULT);
    without_id("/revoke", assertion(&fixture, &other, &usual));
    assert_eq!(fixture.call("shop", &next).status(), 401);
}

#[test]
fn a_client_that_is_no_longer_public_cannot_refresh_without_its_id_or_in_an_outage() {
    let mut fixture = start();
    let state = Arc::new(Mutex::new((200, json!({}))));
    let served = Arc::clone(&state);
    fixture.client = mock::serve(move |request| {
        let id = format!("http://{}/client", request.header("host"));
        let usual = json!({ "client_id": id, "redirect_uris": [CALLBACK] });
        let (status, fields) = served.lock().clone();
        mock::response(status, "Cache-Control: no-store\r\n", &with(usual, &fields).to_string())
    }) + "/client";
    let first = fixture.sign_in("ann", "shop");
    *state.lock() = (503, json!({}));
    let tokens = fixture.refresh(&first);
    assert_eq!(fixture.call("shop", &tokens).body, mock::RESULT);

    let without_id = json!({
        "client_id": null, "grant_type": "refresh_token", "refresh_token": tokens["refresh_token"],
    });
    for changed in [(404, json!({})), (200, confidential(&new_key()))] {
        *state.lock() = changed;
        assert_eq!(fixture.refresh(&tokens)["error"], "invalid_client");
        assert_eq!(fixture.post("/token", &without_id)["error"], "invalid_request");
        *state.lock() = (503, json!({}));
        assert_eq!(fixture.refresh(&tokens)["error"], "temporarily_unavailable");
    }
}

#[test]
fn a_document_with_any_credential_is_not_taken_for_a_public_client() {
    let (mut fixture, key, method) = (start(), new_key(), "token_endpoint_auth_method");
    let fields = publish(&mut fixture, "Cache-Control: no-store\r\n", json!({}));
    let tokens = fixture.refresh(&fixture.sign_in("ann", "shop"));
    let methods = "token_endpoint_auth_methods_supported";
    let unlisted = fixture.provider.url.replace("127.0.0.1", "localhost");
    for (changes, why) in [
        (json!({ method: "client_secret_basic" }), "cannot authenticate"),
        (json!({ method: "tls_client_auth" }), "cannot authenticate"),
        (json!({ method: ["none"] }), "cannot authenticate"),
        (json!({ "client_secret": "s" }), "cannot authenticate"),
        (json!({ method: "private_key_jwt" }), "must publish a key"),
        (json!({ methods: ["private_key_jwt"] }), "must publish a key"),
        (json!({ "jwks_uri": unlisted }), "client_documents"),
    ] {
        *fields.lock() = changes;
        assert_has(&consent_page(&fixture), why);
        assert_eq!(fixture.refresh(&tokens)["error"], "invalid_client");
    }
    *fields.lock() = confidential(&key);
    assert_eq!(fixture.refresh(&tokens)["error"], "invalid_client");
    let back = fixture.authorize("ann", "shop");
    *fields.lock() = json!({ method: "none" });
    assert_eq!(fixture.redeem(&back, &json!({}))["error"], "invalid_grant");
}
