//! Assertions, receipts and network bindings on running nodes.

use base64ct::{Base64UrlUnpadded, Encoding as _};
use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually, http};
use tollbook_upstream::jws::{JwsKey, sha256_hex};

use crate::tools::fixture::{ClusterFixture, content, events, result, tool, whole};

const CALL: &str = r#"{"jsonrpc":"2.0", "id":1,"method":"tools/call","params":{"name":"a"}}"#;

/// The header or the claims of a token.
fn part(token: &str, at: usize) -> Value {
    let bytes = Base64UrlUnpadded::decode_vec(token.split('.').nth(at).unwrap());
    serde_json::from_slice(&bytes.unwrap()).unwrap()
}

fn await_rejection(fixture: &ClusterFixture, reason: &str) -> Value {
    eventually(|| fixture.records("deny_auth").into_iter().find(|it| it["reason"] == reason))
}

fn published_keys(fixture: &ClusterFixture, node: usize) -> Vec<Value> {
    let url = fixture.nodes[node].address("data") + "/.well-known/jwks.json";
    let all: Value = http::send("GET", &url, "", "").body.parse().unwrap();
    assert!(!all.to_string().contains(r#""d""#));
    Vec::from_iter(all["keys"].as_array().unwrap().iter().map(|it| it["kid"].clone()))
}

#[test]
fn every_node_signs_the_exact_request_with_a_key_that_all_nodes_publish() {
    let fixture = ClusterFixture::of(3, "");
    let server = fixture.server("s --sign-requests", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    let published = |node| published_keys(&fixture, node);
    let assertion = |node: usize| {
        assert_has(&agent.at(&fixture.nodes[node]).send("POST", CALL), "ran");
        let heard = server.lock().heard.pop().unwrap();
        heard.header("tollbook-assertion").to_owned()
    };
    let (first, url) = (published(0), fixture.json("server show s")["url"].clone());
    for node in 0..3 {
        let token = assertion(node);
        let claims = part(&token, 1);
        let intent = eventually(|| fixture.records("intent").into_iter().nth(node));
        assert_eq!([part(&token, 0)["kid"].clone()], *published((node + 1) % 3));
        assert_eq!(
            ["aud", "sub", "grant", "user", "call", "htm", "body_sha256"].map(|it| &claims[it]),
            [
                &url,
                &intent["grant"],
                &json!("s"),
                &json!("ann"),
                &intent["call"],
                &json!("POST"),
                &json!(sha256_hex(CALL.as_bytes()))
            ]
        );
        assert_eq!(claims["iss"], fixture.json("signing-key list")["issuer"]);
        let tail = format!("audit tail --from {} --output jsonl", claims["record"]);
        assert_has(fixture.run(&tail, 0).lines().next().unwrap(), "\"intent\"");
    }
    fixture.run("signing-key rotate", 0);
    fixture.run("signing-key rotate --overlap 1s", 0);
    let both = published(2);
    assert_eq!((both.len(), &both[0]), (2, &first[0]));
    eventually(|| (part(&assertion(1), 0)["kid"] == both[1]).then_some(()));
    assert_eq!(published(0), both);
    for line in ["signing-key rotate --overlap 0s", "seal rotate --leaked"] {
        let before = published(1);
        fixture.run(line, 0);
        assert_eq!([part(&assertion(2), 0)["kid"].clone()], *published(1));
        assert!(!before.contains(&published(1)[0]));
    }
    assert_eq!(fixture.json("credential list"), json!([]));
    assert_has(
        &agent.with("Tollbook-Assertion: x").send("POST", CALL),
        "only the gateway may send",
    );
    await_rejection(&fixture, "client_assertion");
    fixture.run("server set s --pass-header Tollbook-Assertion", 2);
    assert_has(&fixture.run("server set s --transport sse", 2), "Streamable HTTP");
    assert_eq!(fixture.json("server set s --rename s")["sign_requests"], true);
    fixture.run("server set s --without sign-requests", 0);
    assert_eq!(assertion(0), "");
}

/// `Refusal::NoSigningKey`
#[test]
fn a_node_that_cannot_sign_forwards_nothing_unsigned() {
    let mut fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s --sign-requests", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    fixture.run("audit capture none --retention 1d --yes", 0);
    assert_has(&agent.send("POST", CALL), "ran");
    fixture.nodes[0].kill();
    std::fs::remove_file(fixture.nodes[0].dir.join("keys/seal.key")).unwrap();
    server.lock().heard.clear();
    fixture.nodes[0].restart();
    let answer = agent.at(&fixture.nodes[0]).send("POST", CALL);
    assert_has(&answer, "cannot create or decrypt the signing key");
    assert!(server.lock().heard.is_empty());
}

#[test]
fn a_bound_token_works_only_from_its_networks_at_every_node_and_endpoint() {
    let fixture = ClusterFixture::of(3, "\n[http]\ntrusted_proxies = [\"127.0.0.1\"]\n");
    fixture.server("s", &[json!([tool("a", "")])]);
    fixture.server("t", &[json!([tool("a", "")])]);
    fixture.apply("p", &json!({}));
    let agent = fixture.granted("g --server s --server t --policy p --network 192.0.2.0/24");
    for node in &fixture.nodes {
        for (path, name) in [("mcp/s/", "a"), ("mcp/t/", "a"), ("mcp/", "t_a")] {
            let call = |header| agent.at(node).to(path).with(header).call(name, &json!({}));
            assert_has(&call("X-Forwarded-For: 198.51.100.1, 192.0.2.1"), "ran");
            for forged in [
                "X-Forwarded-For: 192.0.2.1, 198.51.100.1",
                "X-Forwarded-For: 192.0.2.1, unknown",
                "X-Real-IP: 192.0.2.1",
                "Tollbook-Passed-From: 192.0.2.1",
            ] {
                assert_has(&call(forged), "bound to other networks");
            }
        }
    }
    let intent = fixture.last("intent");
    assert_eq!([&intent["sender"], &intent["from"]], ["network", "192.0.2.1"]);
    assert_eq!(await_rejection(&fixture, "network")["grant"], fixture.json("grant show g")["id"]);
    let folder = fixture.home.path().join("exported.yaml");
    let exported = fixture.nodes[0].run_with(&["export"], "").stdout;
    std::fs::write(&folder, &exported).unwrap();
    assert_has(str::from_utf8(&exported).unwrap(), "192.0.2.0/24");
    fixture.run("grant unbind g", 0);
    assert_has(&agent.call("a", &json!({})), "ran");
    assert_has(&fixture.run(&format!("apply {}", folder.display()), 0), "binding of grant");
    assert_has(&agent.call("a", &json!({})), "bound to other networks");
    assert_has(&fixture.run("grant bind g --network 10/8", 2), "prefix");
    fixture.run("grant bind g", 2);
    fixture.run("audit verify", 0);
}

fn check_receipt(
    fixture: &ClusterFixture,
    [response, request, export]: [&str; 3],
    code: i32,
) -> String {
    let home = fixture.home.path().display();
    let last = response.lines().rfind(|line| line.contains("jsonrpc")).unwrap();
    let files = [
        ("receipt", response),
        ("request", request),
        ("response", last.trim_start_matches("data: ")),
    ];
    let [receipt, request, response] = files.map(|(name, text)| fixture.file(name, &text));
    fixture.run(
        &format!(
            "audit check-receipt {receipt} {home}/{export} --request {request} \
            --response {response} --trust-included"
        ),
        code,
    )
}

#[test]
fn a_receipt_is_valid_only_for_its_call_its_bytes_and_its_key() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("a", ""), tool("no", "")])]);
    let plain = fixture.agent("s", &json!({"no": {"deny": "no"}}));
    assert!(!plain.send("POST", CALL).contains("tollbook-receipt"));
    let (agent, ran) = (plain.with("Tollbook-Receipt: true"), result(&content("ran")));
    let mut exchanges = Vec::new();
    for (path, name, answer) in [
        ("mcp/s/", "a", whole(&ran)),
        ("mcp/s/", "no", whole(&ran)),
        ("mcp/", "s_a", whole(&ran)),
        ("mcp/s/", "a", events(&[&ran])),
        ("mcp/", "s_a", events(&[&ran])),
    ] {
        server.lock().answer = answer;
        let request = CALL.replace(r#""a""#, &json!(name).to_string());
        exchanges.push((agent.to(path).send("POST", &request), request));
    }
    let (dir, home) = (fixture.nodes[0].dir.display(), fixture.home.path().display());
    let check = |response: &str, request: &str, export: &str, code| {
        check_receipt(&fixture, [response, request, export], code)
    };
    // The key need not exist any more.
    fixture.run("signing-key rotate --overlap 0s", 0);
    fixture.run(&format!("backup create {home}/backup"), 0);
    fixture.run(&format!("audit export {dir} {home}/partial --grant s"), 0);
    for (response, request) in &exchanges {
        for export in ["backup", "partial"] {
            assert_has(&check(response, request, export, 0), "matches");
        }
        assert_has(&check(response, &request.replace(' ', ""), "backup", 3), "not the request");
        assert_has(
            &check(&response.replace("2.0", "2.1"), request, "backup", 3),
            "not the response",
        );
    }
    let (response, request) = &exchanges[0];
    let token = response.lines().find_map(|line| line.strip_prefix("tollbook-receipt: ")).unwrap();
    let other = JwsKey::parse(&JwsKey::generate().unwrap()).unwrap();
    let forged = other.sign_with_key("tollbook-receipt+jwt", &part(token, 1)).unwrap();
    assert_has(&check(&response.replace(token, &forged), request, "partial", 3), "is forged");
    let shortened = response.replace(token, token.split_at(token.len() - 2).0);
    assert_has(&check(&shortened, request, "backup", 3), "signature");
    server.lock().answer = whole(&ran);
    assert_has(
        &check(&agent.send("POST", CALL), CALL, "partial", 4),
        "use an export that has this call",
    );
    assert_has(&check(&plain.send("POST", CALL), CALL, "backup", 4), "has no receipt");
}
