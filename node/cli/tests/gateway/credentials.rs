//! Stored credentials: which one each call uses, from when, and that their values stay secret.

use std::sync::Arc;

use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_control::dir::{Dir, read_token};
use tollbook_gate::token::TokenClass;
use tollbook_kit::mock::MockUpstream;
use tollbook_state::command::{Command, CredentialId, CredentialPut, VaultCommand};
use tollbook_state::sealed_by;

use crate::client::{Client, RawRequest, Response};
use crate::fixture::{ALLOW, Gateway};

const ANSWER: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[],"isError":false}}"#;

/// A server that accepts any call.
async fn server() -> MockUpstream {
    let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: ";
    MockUpstream::saying(format!("{head}{}\r\n\r\n{ANSWER}", ANSWER.len())).await
}

async fn admin(gateway: &Gateway, method: &str, path: &str, body: &Value) -> Response {
    let file = Dir::at(gateway.node_dir()).admin_token_file();
    let token = read_token(&file, TokenClass::Admin).unwrap();
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let request = format!(
        "{method} /api/v1/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        token.expose(),
        body.len()
    );
    let mut client = Client::connect(gateway.trial.running.admin).await;
    client.send(request.as_bytes()).await;
    client.response().await.unwrap()
}

async fn done(gateway: &Gateway, method: &str, path: &str, body: &Value) -> Value {
    let response = admin(gateway, method, path, body).await;
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    serde_json::from_str(&response.text()).unwrap()
}

/// Adds a server with these headers and returns a grant for it.
async fn grant(
    gateway: &Gateway,
    server: &MockUpstream,
    headers: Value,
    owner: Option<&str>,
) -> DevGrant {
    let name = format!("s{}", gateway.size());
    let url = format!("http://{}/mcp", server.address);
    let new = json!({ "name": name, "url": url, "headers": headers });
    done(gateway, "POST", "servers", &new).await;
    gateway.trial.apply(&name, ALLOW).await.unwrap();
    let new = json!({ "name": name, "server": name, "policy": name, "owner": owner });
    let made = done(gateway, "POST", "grants", &new).await;
    let token = tollbook_gate::token::Token::parse(made["token"].as_str().unwrap()).unwrap();
    DevGrant {
        id: tollbook_state::command::GrantId(token.id()),
        token,
        endpoint: made["endpoint"].as_str().unwrap().to_owned(),
    }
}

fn bearer() -> Value {
    json!([{ "name": "Authorization", "from": "Bearer {stored:key}" }])
}

async fn call(gateway: &Gateway, grant: &DevGrant) -> u16 {
    let call = RawRequest::call(grant, "echo", r#"{"message":"hi"}"#);
    gateway.ask(&call).await.status
}

fn last_key(server: &MockUpstream) -> String {
    let heard = server.heard();
    let last = heard.last().expect("somebody has called");
    last.find_header("authorization").unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_credential_value_is_used_at_once_and_never_exposed() {
    let gateway = Gateway::start().await;
    let server = server().await;
    let grant = grant(&gateway, &server, bearer(), None).await;
    // `Refusal::NoCredential`: nothing is recorded, charged or sent without it.
    let before = gateway.records("intent").len();
    assert_eq!(call(&gateway, &grant).await, 503);
    assert_eq!((gateway.records("intent").len(), server.heard().len()), (before, 0));
    for (version, value) in [(1, "canary-one-5f3a"), (2, "canary-two-9c1b")] {
        let value = json!({ "value": value });
        let set = done(&gateway, "PUT", "credentials/key", &value).await;
        assert_eq!(set["version"], version);
        assert_eq!(call(&gateway, &grant).await, 200);
        let wanted = format!("Bearer {}", value["value"].as_str().unwrap());
        assert_eq!(last_key(&server), wanted);
        let outcomes = gateway.records("outcome");
        let told = &outcomes.last().unwrap()["credentials"];
        assert_eq!(told, &json!([["key", version]]));
    }
    let listed = done(&gateway, "GET", "credentials", &Value::Null).await;
    let metrics = gateway.metrics().await;
    gateway
        .stop_and(|directory| {
            let mut places = vec![("answers", format!("{listed}{metrics}").into_bytes())];
            for file in files(directory) {
                places.push(("files", std::fs::read(file).unwrap()));
            }
            for (place, bytes) in places {
                let found = bytes.windows(7).any(|part| part == b"canary-");
                assert!(!found, "{place}");
            }
        })
        .await;
}

fn files(folder: &std::path::Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let all = paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] });
    all.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_credentials_are_per_user_and_are_removed_with_the_user() {
    let gateway = Gateway::start().await;
    let server = server().await;
    let own = || json!([{ "name": "Authorization", "from": "own:key" }]);
    let ann = grant(&gateway, &server, own(), Some("ann")).await;
    let bob = grant(&gateway, &server, own(), Some("bob")).await;
    let unknown = grant(&gateway, &server, own(), None).await;
    let value = |value: &str| json!({ "value": value });
    done(&gateway, "PUT", "credentials/key", &value("everybodys")).await;
    done(&gateway, "PUT", "credentials/key?owner=ann", &value("anns")).await;
    assert_eq!(call(&gateway, &ann).await, 200);
    assert_eq!(last_key(&server), "anns");
    // Other grants do not fall back to the shared credential or to another user's.
    assert_eq!(call(&gateway, &bob).await, 503);
    assert_eq!(call(&gateway, &unknown).await, 503);
    let shown = done(&gateway, "GET", "owners/ann", &Value::Null).await;
    assert_eq!(shown["credentials"][0]["name"], "key");
    let removed = done(&gateway, "DELETE", "owners/ann", &Value::Null).await;
    assert_eq!((&removed["grants"], &removed["credentials"]), (&json!(1), &json!(1)));
    assert_eq!(call(&gateway, &ann).await, 401);
    assert_eq!(admin(&gateway, "DELETE", "owners/ann", &Value::Null).await.status, 404);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_rotation_reencrypts_all_credentials_without_failing_calls() {
    let gateway = Arc::new(Gateway::start().await);
    let server = server().await;
    let grant = grant(&gateway, &server, bearer(), None).await;
    for at in 0..150 {
        let name = format!("credentials/c{at}");
        done(&gateway, "PUT", &name, &json!({ "value": format!("v{at}") })).await;
    }
    done(&gateway, "PUT", "credentials/key", &json!({ "value": "stays" })).await;
    let rotated = done(&gateway, "POST", "seal/rotate", &json!({})).await;
    assert_eq!(rotated["opens"], true);
    loop {
        assert_eq!(call(&gateway, &grant).await, 200);
        assert_eq!(last_key(&server), "Bearer stays");
        let status = done(&gateway, "GET", "seal", &Value::Null).await;
        if status["keys"] == json!([2]) {
            break;
        }
    }
    let first = done(&gateway, "POST", "seal/recovery-key", &json!({})).await;
    // The recovery key can be fetched again until an administrator confirms that it is saved.
    let again = done(&gateway, "POST", "seal/recovery-key", &json!({})).await;
    assert_eq!(first, again);
    done(&gateway, "DELETE", "seal/recovery-key", &Value::Null).await;
    let refused = admin(&gateway, "POST", "seal/recovery-key", &json!({})).await;
    assert_eq!(refused.status, 409);
    Arc::into_inner(gateway).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_swapped_or_truncated_ciphertext_is_not_sent_and_does_not_block_others() {
    let gateway = Gateway::start().await;
    let server = server().await;
    let grant = grant(&gateway, &server, bearer(), None).await;
    done(&gateway, "PUT", "credentials/other", &json!({ "value": "v" })).await;
    let replica = gateway.trial.running.node.cluster.replica().clone();
    let other = || replica.read(|state| state.credential(None, "other").unwrap().sealed.clone());
    for (expected, sealed) in [(0, other()), (1, other()[..40].to_vec())] {
        let put = CredentialPut {
            actor: "test".into(),
            credential: CredentialId([0; 16]),
            name: "key".into(),
            owner: None,
            sealed,
            expected,
        };
        let put = Command::Vault(VaultCommand::CredentialPut(put));
        replica.commit(&put).await.unwrap();
        let shown = done(&gateway, "GET", "credentials/key", &Value::Null).await;
        assert_eq!(shown["version"], expected + 1);
        assert_eq!(call(&gateway, &grant).await, 503);
    }
    assert_eq!(server.heard().len(), 0);

    let keys = async || done(&gateway, "GET", "seal", &Value::Null).await["keys"].take();
    let rotation = async {
        done(&gateway, "POST", "seal/rotate", &json!({})).await;
        while sealed_by(&other()) != Some(2) {
            assert_eq!(keys().await, json!([1, 2]));
        }
        done(&gateway, "PUT", "credentials/key", &json!({ "value": "w" })).await;
        while keys().await != json!([2]) {}
    };
    let within = std::time::Duration::from_secs(60);
    tokio::time::timeout(within, Box::pin(rotation)).await.unwrap();
    assert_eq!(call(&gateway, &grant).await, 200);
    drop(replica);
    gateway.stop().await;
}
