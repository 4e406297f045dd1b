//! Bad input is rejected with a reason, and nothing is stored. The cases are in `refusals.json`.

use std::fs;
use std::process::Output;
use std::sync::Arc;

use serde_json::{Value, json};

use tollbook_kit::browser::query;
use tollbook_kit::issuer::{Issuer, word};
use tollbook_kit::{Node, http, text, tollbook};

use super::fixture::{CALLBACK, LOOPBACK, SsoFixture};

fn cases(kind: &str) -> Vec<Value> {
    let all: Value = include_str!("refusals.json").parse().unwrap();
    all[kind].as_array().unwrap().clone()
}

fn refused(output: &Output, why: &str) {
    assert!(!output.status.success() && text(&output.stderr).contains(why), "{why}: {output:?}");
}

#[test]
fn wrong_requests_of_clients_and_wrong_answers_of_the_provider_store_nothing() {
    let fixture = SsoFixture::start(1, "requests_per_second = 100000");
    let before = fixture.records("admin");
    for case in cases("requests") {
        let answer = fixture.browser("ann").send("GET", &fixture.address("shop", &case[0]), "");
        let back = query(answer.header("location"));
        assert_eq!(back["error"].as_str().unwrap_or("page"), case[1], "{case}");
        assert!(
            (answer.body + word(&back["error_description"])).contains(word(&case[2])),
            "{case}"
        );
    }
    let twice = fixture.address("shop", &json!({})) + "&redirect_uri=x";
    assert_eq!(http::send("GET", &twice, "", "").status(), 400);
    assert_eq!(fixture.register("x", &["https://other.example/"])["error"], "invalid_redirect_uri");
    assert_eq!(fixture.register("x", &[CALLBACK; 120])["error"], "invalid_client_metadata");
    for case in cases("providers") {
        fixture.provider.state().habits = case[0].clone();
        let back = fixture.authorize("ann", "shop");
        assert!(
            back["error"] == "access_denied"
                && word(&back["error_description"]).contains(word(&case[1])),
            "{case}: {back}"
        );
    }
    assert_eq!(fixture.records("admin"), before);

    // A failed attempt does not consume the code.
    fixture.provider.state().habits = json!({});
    let back = fixture.authorize("ann", "shop");
    for case in cases("codes") {
        assert_eq!(fixture.redeem(&back, &case[0])["error"], case[1], "{case}");
    }
    assert_eq!(fixture.redeem(&back, &json!({}))["token_type"], "Bearer");
    fixture.finish(&[]);
}

#[test]
fn consent_counts_once_and_in_its_own_browser_only() {
    let fixture = SsoFixture::start(1, "");
    let id = &fixture.register("<b>\u{202e}x\"", &[CALLBACK])["client_id"];
    let address = fixture.address("shop", &json!({ "client_id": id }));
    let (mut own, mut other) = (fixture.browser("ann"), fixture.browser("bob"));
    let pages: Vec<_> = (0..9).map(|_| own.send("GET", &address, "")).collect();
    assert_eq!(own.cookies.len(), 8);
    let page = &pages[1];
    assert!(
        page.body.contains("<bdi>&lt;b&gt;x&quot;</bdi>")
            && page.body.contains("an application on this computer")
    );
    assert!(page.header("content-security-policy").contains("frame-ancestors 'none'"));
    assert!(page.header("set-cookie").ends_with("; Path=/; HttpOnly; SameSite=Lax"));

    other.send("GET", &address, "");
    assert_eq!(other.decide(page, "continue").status(), 400);
    assert_eq!(query(own.decide(&pages[2], "cancel").header("location"))["error"], "access_denied");
    let onward = own.decide(page, "continue");
    assert_eq!(own.decide(page, "continue").status(), 400);
    let answer = own.send("GET", onward.header("location"), "");
    let answer = answer.header("location");
    assert_eq!(other.send("GET", answer, "").status(), 400);
    let mixed_up = own.clone().send("GET", &answer.replace("/signed-in", "/connected"), "");
    assert_eq!(query(mixed_up.header("location"))["error"], "invalid_request");
    assert!(query(own.send("GET", answer, "").header("location"))["code"].is_string());
    assert_eq!(own.send("GET", answer, "").status(), 400);
}

#[test]
fn an_anonymous_flood_is_rate_limited_and_does_not_block_refreshes() {
    let fixture = SsoFixture::start(1, "requests_per_second = 10");
    let tokens = fixture.sign_in("ann", "shop");
    let mut answers = (0..1000).map(|_| http::send("POST", &fixture.at("/register"), "", "{}"));
    assert_eq!(answers.find(|answer| answer.status() == 429).unwrap().header("retry-after"), "1");
    assert_eq!(fixture.refresh(&tokens)["token_type"], "Bearer");
}

#[test]
fn invalid_rules_change_nothing_and_valid_ones_load_from_utf16() {
    let fixture = SsoFixture::start(1, "");
    for case in cases("rules") {
        let file = fixture.file(&fixture.rules(&case[0]));
        refused(&fixture.nodes[0].run_with(&["sso", "apply", &file], ""), word(&case[1]));
    }
    let (file, saved) =
        (fixture.file(&Value::Null), format!("\u{feff}{:#}\r\n", fixture.rules(&json!({}))));
    fs::write(&file, saved.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    assert_eq!(fixture.admin(&["sso", "apply", &file])["revision"], 1);
    refused(&Node::start().run(&["sso", "apply", &file]), "`sso.listen`");
    for (group, exit, line) in [("staff", 0, "/grants/0"), ("Staff", 3, "-")] {
        let tried = tollbook()
            .args(["sso", "test", &file, "--user=ann", "--group", group])
            .output()
            .unwrap();
        assert!(
            tried.status.code() == Some(exit) && text(&tried.stdout).trim().ends_with(line),
            "{tried:?}"
        );
    }
    fixture.finish(&[]);
}

#[test]
fn a_wrong_issuer_connects_nothing() {
    let (fixture, issuer) = (SsoFixture::start(1, ""), Issuer::start(json!({})));
    fixture.add("s", &issuer.server, &[]);
    let (before, flags) = (fixture.records("admin"), [LOOPBACK, "--headless"]);
    for case in cases("issuers") {
        issuer.state().habits = case[0].clone();
        refused(&fixture.connect("s", &flags), word(&case[1]));
    }
    issuer.state().habits = json!({});
    refused(&fixture.connect("s", &[]), "must be `https`");
    refused(&fixture.connect("s", &[LOOPBACK, "--parameter=state=x"]), "set by the gateway");
    // Both by IP address and by host name.
    for host in ["https://127.0.0.1", "https://localhost"] {
        refused(
            &fixture.connect("s", &["--issuer", &issuer.url.replace("http://127.0.0.1", host)]),
            "private address",
        );
    }
    issuer.state().front =
        Some(Arc::new(|_, _| format!("HTTP/1.1 200 OK\r\n\r\n{}", " ".repeat(1 << 20))));
    refused(&fixture.connect("s", &flags), "larger than 524288 bytes");
    assert_eq!(fixture.records("admin"), before);

    // The `state` of a completed connection cannot be replayed.
    issuer.state().front = None;
    let first = fixture.connect("s", &flags);
    assert!(first.status.success(), "{first:?}");
    let state = &query(text(&first.stderr).lines().nth(1).unwrap())["state"];
    issuer.state().habits = json!({ "answer": { "state": state } });
    refused(&fixture.connect("s", &flags), "`state`");
    fixture.finish(&[issuer]);
}
