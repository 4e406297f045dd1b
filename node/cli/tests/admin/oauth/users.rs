//! Users sign in, refresh their tokens and lose access.

mod renames;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use tollbook_kit::browser::query;
use tollbook_kit::http::{self, Message};
use tollbook_kit::issuer::word;
use tollbook_kit::mock::{self, RESULT};
use tollbook_kit::{Node, tollbook};

use super::fixture::{ALWAYS_ASKS, CALLBACK, SsoFixture, listener};

#[test]
fn each_known_client_signs_in_with_another_node_at_each_step_and_all_share_one_grant() {
    let fixture = SsoFixture::start(3, "");
    let (url, refused) = (&fixture.sso_urls[0], http::call(&fixture.at("/mcp/shop/"), "none"));
    let metadata = refused.header("www-authenticate").split('"').nth(1).unwrap();
    let resource: Value = http::send("GET", metadata, "", "").body.parse().unwrap();
    assert_eq!(resource["resource"], format!("{url}/mcp/shop/"));
    assert_eq!(resource["authorization_servers"], json!([url]));

    let cursor = "cursor://anysphere.cursor-mcp/oauth/callback";
    let code = ["http://127.0.0.1:33418/", "https://vscode.dev/redirect", "https://other.example/"];

    for (registered, asked) in [
        (&["http://localhost/callback"][..], "http://localhost:51234/callback"),
        (&[CALLBACK, cursor], cursor),
        (&code, "http://127.0.0.1:9/"),
        (&code, code[1]),
    ] {
        let id = &fixture.register("Agent", registered)["client_id"];
        let own = json!({ "client_id": id, "redirect_uri": asked, "scope": "mcp other" });
        let back = fixture.browser("ann").go(&fixture.address("shop/", &own), asked);
        let back = query(back.header("location"));
        assert_eq!((word(&back["iss"]), word(&back["state"])), (&**url, "of the client"));
        let tokens = fixture.redeem(&back, &own);
        assert!((3590..=3600).contains(&tokens["expires_in"].as_u64().unwrap()), "{tokens}");
        for _ in &fixture.nodes {
            assert_eq!(fixture.call("shop", &tokens).body, RESULT);
        }
    }
    let (grants, sign_ins) =
        (fixture.admin(&["grant", "list"]), fixture.admin(&["sso", "list", "--user=ann"]));
    assert_eq!(grants.as_array().unwrap().len(), 1);
    assert_eq!(grants[0]["name"], format!("shop-{}", word(&grants[0]["id"])));
    let intent = fixture.records("intent").remove(0);
    assert_eq!((&intent["sign_in"], word(&intent["owner"])), (&sign_ins[0]["id"], "ann"));

    fixture.finish(&[]);
}

#[test]
fn each_token_opens_its_own_listener_and_its_own_server_and_nothing_else() {
    let fixture = SsoFixture::start(1, "");
    let (last, grants) = (fixture.sign_in("ann", "shop"), fixture.admin(&["grant", "list"]));
    let other = fixture.add("other", &fixture.provider.server, &[]);
    assert_eq!(fixture.call("other", &last).status(), 401);
    assert_eq!(http::call(&fixture.at("/mcp/other"), word(&other["token"])).status(), 401);
    assert_eq!(http::call(&fixture.at("/mcp/shop"), word(&last["refresh_token"])).status(), 401);
    assert_eq!(http::call(word(&grants[0]["endpoint"]), word(&last["access_token"])).status(), 401);
    let at_data = fixture.nodes[0].address("data") + "/.well-known/oauth-authorization-server";
    assert_eq!(http::send("GET", &at_data, "", "").status(), 404);
    let rotated = fixture.nodes[0].run_with(&["grant", "rotate", word(&grants[0]["id"])], "");
    assert_eq!(rotated.status.code(), Some(6));
    fixture.finish(&[]);
}

#[test]
fn concurrent_refreshes_agree_and_a_stale_token_ends_the_sign_in() {
    let fixture = SsoFixture::start(3, "requests_per_second = 100000");
    let first = fixture.sign_in("ann", "shop");
    let mut tokens = first.clone();
    for _ in 0..tollbook_kit::cases(50, 1000) {
        let all = std::thread::scope(|scope| {
            [(); 5]
                .map(|()| scope.spawn(|| fixture.refresh(&tokens)))
                .map(|one| one.join().unwrap())
        });
        for name in ["access_token", "refresh_token"] {
            assert!(
                all.iter().all(|one| one[name] == all[0][name] && one[name] != tokens[name]),
                "{all:?}"
            );
        }
        [tokens, ..] = all;
    }
    // A client that has missed two refreshes gets the newest tokens.
    let newest = fixture.refresh(&fixture.refresh(&tokens));
    assert_eq!(fixture.refresh(&tokens)["refresh_token"], newest["refresh_token"]);
    assert_eq!((fixture.call("shop", &newest).status(), fixture.provider.renewals()), (200, 0));
    assert_eq!(fixture.refresh(&first)["error"], "invalid_grant");
    assert_eq!(fixture.call("shop", &newest).status(), 401);
}

#[test]
fn a_sign_in_ends_by_a_second_use_by_its_client_and_by_an_administrator() {
    let fixture = SsoFixture::start(1, r#"refresh_overlap = "1ms""#);
    for way in ["code", "refresh token", "client", "administrator"] {
        let back = fixture.authorize("ann", "shop");
        let tokens = fixture.redeem(&back, &json!({}));
        assert_eq!(fixture.call("shop", &tokens).status(), 200);
        let id = &fixture.admin(&["sso", "list"])[0]["id"];
        match way {
            "code" => fixture.redeem(&back, &json!({})),
            "client" => fixture.post("/revoke", &json!({ "token": tokens["access_token"] })),
            "administrator" => fixture.admin(&["sso", "end", word(id)]),
            _ => {
                fixture.refresh(&tokens);
                sleep(Duration::from_millis(2));
                fixture.refresh(&tokens)
            }
        };
        assert_eq!(fixture.call("shop", &tokens).status(), 401);
        assert_eq!(fixture.refresh(&tokens)["error"], "invalid_grant");
    }
    assert_eq!(["sign_in_reused", "sign_in_end"].map(|how| fixture.records(how).len()), [2, 2]);
    fixture.finish(&[]);
}

#[test]
fn each_refresh_applies_the_rules_to_the_current_groups() {
    let fixture = SsoFixture::start(1, ALWAYS_ASKS);
    let mut tokens = fixture.sign_in("ann", "shop");
    fixture.apply(&json!({}));
    assert_eq!(fixture.call("shop", &tokens).body, RESULT);
    fixture.apply(&json!({ "grants": [
        { "server": "shop", "policy": "all", "groups": [] },
        { "server": "shop", "policy": "none", "groups": ["staff"] },
        { "server": "shop", "policy": "all", "groups": ["staff", "support"] },
    ] }));
    assert_eq!(fixture.call("shop", &tokens).status(), 401);
    tokens = fixture.refresh(&tokens);
    assert!(fixture.call("shop", &tokens).body.contains("POLICY DENIED"));
    fixture.provider.state().habits = json!({ "claims": { "groups": "support" } });
    fixture.admin(&["seal", "rotate"]);
    tokens = fixture.refresh(&tokens);
    assert_eq!(fixture.call("shop", &tokens).body, RESULT);
    fixture.provider.state().habits = json!({ "claims": { "groups": null } });
    assert_eq!(fixture.refresh(&tokens)["error"], "invalid_grant");
    let back = fixture.authorize("ann", "shop");
    assert!(
        back["error"] == "access_denied" && word(&back["error_description"]).contains("`shop`"),
        "{back}"
    );
    fixture.finish(&[]);
}

#[test]
fn a_provider_outage_blocks_users_only_after_the_grace_and_ends_no_sign_in() {
    let fixture = SsoFixture::start(1, ALWAYS_ASKS);
    let tokens = fixture.sign_in("ann", "shop");
    fixture.provider.state().front = Some(Arc::new(|_, _| mock::response(503, "", "")));
    let tokens = fixture.refresh(&tokens);
    assert_eq!(fixture.call("shop", &tokens).status(), 200);
    fixture.apply(&json!({ "grace": "1ms" }));
    assert_eq!(fixture.refresh(&tokens)["error"], "temporarily_unavailable");
    fixture.provider.state().front = None;
    // Wait out the backoff after one failure.
    sleep(Duration::from_millis(1100));
    assert_eq!(fixture.call("shop", &fixture.refresh(&tokens)).status(), 200);
}

#[test]
fn name_bindings_and_blocked_users_survive_a_restore() {
    let mut fixture = SsoFixture::start(1, "");
    let is_out =
        |fixture: &SsoFixture, user| fixture.authorize(user, "shop")["error"] == "access_denied";
    let [ann, bob, _] = ["ann", "bob", "eve"].map(|user| fixture.sign_in(user, "shop"));
    let grant = &fixture.admin(&["user", "show", "bob"])["grants"][0];
    fixture.admin(&["grant", "revoke", word(&grant["id"])]);
    assert_eq!(fixture.admin(&["user", "remove", "ann"])["not_revoked"], json!({}));
    assert!(fixture.provider.state().refresh.values().all(|(user, _)| user != "ann"));
    assert_eq!([&ann, &bob].map(|tokens| fixture.call("shop", tokens).status()), [401, 401]);
    assert!(is_out(&fixture, "ann") && is_out(&fixture, "bob"));

    let (old, sso_urls) = (&fixture.nodes[0], "\n[people]\nlisten = \"127.0.0.1:0\"\n");
    old.write_all();
    let (backup, key) = (old.dir.with_extension("backup"), old.dir.join("keys/seal.key"));
    let restore = [
        "backup",
        "restore",
        backup.to_str().unwrap(),
        "--grants=drop",
        "--trust-included",
        "--seal-key",
        key.to_str().unwrap(),
    ];
    fixture.nodes = vec![
        Node::builder()
            .captured()
            .settings(sso_urls)
            .create(fixture.home.path().join("new"), &restore),
    ];
    fixture.sso_urls = vec![listener(&fixture.nodes[0])];
    fixture.client = word(&fixture.register("Agent", &[CALLBACK])["client_id"]).to_owned();

    fixture.provider.state().habits = json!({ "claims": { "email": "another-name" } });
    assert!(is_out(&fixture, "ann") && is_out(&fixture, "bob"));
    fixture.provider.state().habits = json!({ "claims": { "sub": "another-account" } });
    assert!(is_out(&fixture, "eve") && is_out(&fixture, "ann"));
    fixture.admin(&["user", "allow", "ann"]);
    fixture.sign_in("ann", "shop");
    fixture.provider.state().habits = json!({});
    fixture.admin(&["user", "allow", "bob"]);
    for user in ["bob", "eve"] {
        assert_eq!(fixture.call("shop", &fixture.sign_in(user, "shop")).status(), 200);
    }
    fixture.finish(&[]);
}

#[test]
fn a_stream_outlasts_its_access_token_and_ends_with_the_account() {
    let fixture = SsoFixture::start(1, "access_max = \"3s\"\naccount_check = \"1s\"");
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    fixture.admin(&[
        "server",
        "set",
        "shop",
        "--url",
        &format!("http://{}/", server.local_addr().unwrap()),
    ]);
    let tokens = fixture.sign_in("ann", "shop");
    let headers = format!(
        "Authorization: Bearer {}\r\nAccept: text/event-stream\r\n",
        word(&tokens["access_token"])
    );
    // The gateway has requested the tool list. Leave that connection unanswered.
    let _of_inventory = server.accept().unwrap();
    let (send, accepted) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || send.send(server.accept().unwrap().0));
    let mut stream = http::begin("GET", &fixture.at("/mcp/shop"), &headers, "");
    let mut upstream = accepted.recv_timeout(Duration::from_secs(30)).unwrap();
    Message::read(&upstream).unwrap();
    write!(upstream, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n").unwrap();
    assert_eq!(Message::read(&stream).unwrap().status(), 200);
    sleep(Duration::from_millis(4500));
    assert_eq!(fixture.call("shop", &tokens).status(), 401);
    write!(upstream, ": still here\n\n").unwrap();
    assert!(BufReader::new(&stream).lines().any(|line| line.unwrap() == ": still here"));
    fixture.provider.state().closed.insert("ann".to_owned());
    // Shorter than the keep-alive interval.
    stream.set_read_timeout(Some(Duration::from_secs(14))).unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(fixture.records("sign_in_closed").len(), 1);
}

#[test]
fn a_client_is_known_by_its_document_only_from_a_named_host() {
    let fixture = SsoFixture::start(1, "");
    let id = mock::serve(|request| {
        let id = format!("http://{}/client", request.header("host"));
        let document = json!({ "client_id": id, "redirect_uris": ["http://localhost/callback"] });
        mock::response(200, "", &document.to_string())
    }) + "/client";
    let go = |id: &str| {
        fixture.browser("ann").go(&fixture.address("shop", &json!({ "client_id": id })), CALLBACK)
    };
    assert!(go(&id).body.contains("client_documents"));
    fixture.apply(&json!({ "client_documents": ["127.0.0.1"] }));
    assert_eq!(go(&format!("{id}-of-another")).status(), 401);
    let tokens = fixture.redeem(&query(go(&id).header("location")), &json!({ "client_id": id }));
    assert_eq!(fixture.call("shop", &tokens).body, RESULT);
}

#[test]
fn connect_opens_the_browser_once_and_then_refreshes_by_itself() {
    let (fixture, home) = (SsoFixture::start(1, ""), tempfile::tempdir().unwrap());
    for (round, access) in ["2h", "3h"].into_iter().enumerate() {
        let mut command = tollbook();
        command
            .args(["connect", &fixture.at("/mcp/shop"), "--sign-in"])
            .env("HOME", home.path())
            .env("BROWSER", "true");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut said = BufReader::new(child.stderr.take().unwrap()).lines();
        if round == 0 {
            fixture.browser("ann").go(&said.nth(1).unwrap().unwrap(), "no end");
        }
        let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x"}}"#;
        writeln!(child.stdin.take().unwrap(), "{call}").unwrap();
        assert_eq!(said.next().transpose().unwrap(), None);
        assert_eq!(child.wait_with_output().unwrap().stdout, format!("{RESULT}\n").as_bytes());
        // Changing the rules invalidates the saved access token.
        fixture.apply(&json!({ "access": access }));
    }
    assert_eq!(fixture.records("sign_in").len(), 1);
}
