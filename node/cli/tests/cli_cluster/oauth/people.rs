//! Users sign in, refresh their tokens and lose access.

mod renames;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use super::browser::query;
use super::company::{ALWAYS_ASKS, CALLBACK, Company, listener};
use super::issuer::word;
use crate::node::tollbook;
use crate::watched::Watched;
use crate::web::{self, Message, RESULT};

#[test]
fn each_known_client_signs_in_with_another_node_at_each_step_and_all_share_one_grant() {
    let company = Company::start(3, "");
    let (url, refused) = (
        &company.people[0],
        web::call(&company.at("/mcp/shop/"), "none"),
    );
    let metadata = refused
        .header("www-authenticate")
        .split('"')
        .nth(1)
        .unwrap();
    let resource: Value = web::send("GET", metadata, "", "").body.parse().unwrap();
    assert_eq!(resource["resource"], format!("{url}/mcp/shop/"));
    assert_eq!(resource["authorization_servers"], json!([url]));

    let cursor = "cursor://anysphere.cursor-mcp/oauth/callback";
    let code = [
        "http://127.0.0.1:33418/",
        "https://vscode.dev/redirect",
        "https://other.example/",
    ];

    for (registered, asked) in [
        (
            &["http://localhost/callback"][..],
            "http://localhost:51234/callback",
        ),
        (&[CALLBACK, cursor], cursor),
        (&code, "http://127.0.0.1:9/"),
        (&code, code[1]),
    ] {
        let id = &company.register("Agent", registered)["client_id"];
        let own = json!({ "client_id": id, "redirect_uri": asked, "scope": "mcp other" });
        let back = company
            .browser("ann")
            .go(&company.address("shop/", &own), asked);
        let back = query(back.header("location"));
        assert_eq!(
            (word(&back["iss"]), word(&back["state"])),
            (&**url, "of the client")
        );
        let tokens = company.redeem(&back, &own);
        assert!(
            (3590..=3600).contains(&tokens["expires_in"].as_u64().unwrap()),
            "{tokens}"
        );
        for _ in &company.nodes {
            assert_eq!(company.call("shop", &tokens).body, RESULT);
        }
    }
    let (grants, sign_ins) = (
        company.admin(&["grant", "list"]),
        company.admin(&["sign-in", "list", "--owner=ann"]),
    );
    assert_eq!(grants.as_array().unwrap().len(), 1);
    assert_eq!(
        grants[0]["name"],
        format!("shop-{}", word(&grants[0]["id"]))
    );
    let intent = company.records("intent").remove(0);
    assert_eq!(
        (&intent["sign_in"], word(&intent["owner"])),
        (&sign_ins[0]["id"], "ann")
    );

    company.finish(&[]);
}

#[test]
fn each_token_opens_its_own_listener_and_its_own_server_and_nothing_else() {
    let company = Company::start(1, "");
    let (last, grants) = (
        company.sign_in("ann", "shop"),
        company.admin(&["grant", "list"]),
    );
    let other = company.add("other", &company.provider.server, &[]);
    assert_eq!(company.call("other", &last).status(), 401);
    assert_eq!(
        web::call(&company.at("/mcp/other"), word(&other["token"])).status(),
        401
    );
    assert_eq!(
        web::call(&company.at("/mcp/shop"), word(&last["refresh_token"])).status(),
        401
    );
    assert_eq!(
        web::call(word(&grants[0]["endpoint"]), word(&last["access_token"])).status(),
        401
    );
    let at_data = company.nodes[0].address("data") + "/.well-known/oauth-authorization-server";
    assert_eq!(web::send("GET", &at_data, "", "").status(), 404);
    let rotated = company.nodes[0].run_with(&["grant", "rotate", word(&grants[0]["id"])], "");
    assert_eq!(rotated.status.code(), Some(6));
    company.finish(&[]);
}

#[test]
fn five_refresh_one_token_at_once_a_thousand_times_and_a_late_copy_ends_the_sign_in() {
    let company = Company::start(3, "requests_per_second = 100000");
    let first = company.sign_in("ann", "shop");
    let mut tokens = first.clone();
    for _ in 0..1000 {
        let all = std::thread::scope(|scope| {
            [(); 5]
                .map(|()| scope.spawn(|| company.refresh(&tokens)))
                .map(|one| one.join().unwrap())
        });
        for name in ["access_token", "refresh_token"] {
            assert!(
                all.iter()
                    .all(|one| one[name] == all[0][name] && one[name] != tokens[name]),
                "{all:?}"
            );
        }
        [tokens, ..] = all;
    }
    // A client that has missed two refreshes gets the newest tokens.
    let newest = company.refresh(&company.refresh(&tokens));
    assert_eq!(
        company.refresh(&tokens)["refresh_token"],
        newest["refresh_token"]
    );
    assert_eq!(
        (
            company.call("shop", &newest).status(),
            company.provider.renewals()
        ),
        (200, 0)
    );
    assert_eq!(company.refresh(&first)["error"], "invalid_grant");
    assert_eq!(company.call("shop", &newest).status(), 401);
}

#[test]
fn a_sign_in_ends_by_a_second_use_by_its_client_and_by_an_administrator() {
    let company = Company::start(1, r#"refresh_overlap = "1ms""#);
    for way in ["code", "refresh token", "client", "administrator"] {
        let back = company.authorize("ann", "shop");
        let tokens = company.redeem(&back, &json!({}));
        assert_eq!(company.call("shop", &tokens).status(), 200);
        let id = &company.admin(&["sign-in", "list"])[0]["id"];
        match way {
            "code" => company.redeem(&back, &json!({})),
            "client" => company.post("/revoke", &json!({ "token": tokens["access_token"] })),
            "administrator" => company.admin(&["sign-in", "end", word(id)]),
            _ => {
                company.refresh(&tokens);
                sleep(Duration::from_millis(2));
                company.refresh(&tokens)
            }
        };
        assert_eq!(company.call("shop", &tokens).status(), 401);
        assert_eq!(company.refresh(&tokens)["error"], "invalid_grant");
    }
    assert_eq!(
        ["sign_in_reused", "sign_in_end"].map(|how| company.records(how).len()),
        [2, 2]
    );
    company.finish(&[]);
}

#[test]
fn each_refresh_applies_the_rules_to_the_groups_of_now() {
    let company = Company::start(1, ALWAYS_ASKS);
    let mut tokens = company.sign_in("ann", "shop");
    company.apply(&json!({}));
    assert_eq!(company.call("shop", &tokens).body, RESULT);
    company.apply(&json!({ "grants": [
        { "server": "shop", "policy": "all", "groups": [] },
        { "server": "shop", "policy": "none", "groups": ["staff"] },
        { "server": "shop", "policy": "all", "groups": ["staff", "support"] },
    ] }));
    assert_eq!(company.call("shop", &tokens).status(), 401);
    tokens = company.refresh(&tokens);
    assert!(company.call("shop", &tokens).body.contains("POLICY DENIED"));
    company.provider.books().habits = json!({ "claims": { "groups": "support" } });
    company.admin(&["seal", "rotate"]);
    tokens = company.refresh(&tokens);
    assert_eq!(company.call("shop", &tokens).body, RESULT);
    company.provider.books().habits = json!({ "claims": { "groups": null } });
    assert_eq!(company.refresh(&tokens)["error"], "invalid_grant");
    let back = company.authorize("ann", "shop");
    assert!(
        back["error"] == "access_denied" && word(&back["error_description"]).contains("`shop`"),
        "{back}"
    );
    company.finish(&[]);
}

#[test]
fn a_silent_provider_keeps_people_out_only_after_the_grace_and_ends_no_sign_in() {
    let company = Company::start(1, ALWAYS_ASKS);
    let tokens = company.sign_in("ann", "shop");
    company.provider.books().front = Some(Arc::new(|_, _| web::response(503, "", "")));
    let tokens = company.refresh(&tokens);
    assert_eq!(company.call("shop", &tokens).status(), 200);
    company.apply(&json!({ "grace": "1ms" }));
    assert_eq!(company.refresh(&tokens)["error"], "temporarily_unavailable");
    company.provider.books().front = None;
    // Wait out the backoff after one failure.
    sleep(Duration::from_millis(1100));
    assert_eq!(
        company.call("shop", &company.refresh(&tokens)).status(),
        200
    );
}

#[test]
fn a_name_stays_with_its_account_and_who_was_cut_off_stays_out_also_after_a_restore() {
    let mut company = Company::start(1, "");
    let is_out =
        |company: &Company, person| company.authorize(person, "shop")["error"] == "access_denied";
    let [ann, bob, _] = ["ann", "bob", "eve"].map(|person| company.sign_in(person, "shop"));
    let grant = &company.admin(&["owner", "show", "bob"])["grants"][0];
    company.admin(&["grant", "revoke", word(&grant["id"])]);
    assert_eq!(
        company.admin(&["owner", "remove", "ann"])["not_revoked"],
        json!({})
    );
    assert!(
        company
            .provider
            .books()
            .refresh
            .values()
            .all(|(person, _)| person != "ann")
    );
    assert_eq!(
        [&ann, &bob].map(|tokens| company.call("shop", tokens).status()),
        [401, 401]
    );
    assert!(is_out(&company, "ann") && is_out(&company, "bob"));

    let (old, people) = (&company.nodes[0], "\n[people]\nlisten = \"127.0.0.1:0\"\n");
    old.write_all();
    let (backup, key) = (
        old.dir.with_extension("backup"),
        old.dir.join("keys/seal.key"),
    );
    let restore = [
        "backup",
        "restore",
        backup.to_str().unwrap(),
        "--grants=drop",
        "--seal-key",
        key.to_str().unwrap(),
    ];
    company.nodes = vec![Watched::start(
        company.home.path().join("new"),
        &restore,
        people,
    )];
    company.people = vec![listener(&company.nodes[0])];
    company.client = word(&company.register("Agent", &[CALLBACK])["client_id"]).to_owned();

    company.provider.books().habits = json!({ "claims": { "email": "another-name" } });
    assert!(is_out(&company, "ann") && is_out(&company, "bob"));
    company.provider.books().habits = json!({ "claims": { "sub": "another-account" } });
    assert!(is_out(&company, "eve") && is_out(&company, "ann"));
    company.admin(&["owner", "allow", "ann"]);
    company.sign_in("ann", "shop");
    company.provider.books().habits = json!({});
    company.admin(&["owner", "allow", "bob"]);
    for person in ["bob", "eve"] {
        assert_eq!(
            company
                .call("shop", &company.sign_in(person, "shop"))
                .status(),
            200
        );
    }
    company.finish(&[]);
}

#[test]
fn a_stream_outlasts_its_access_token_and_ends_with_the_account() {
    let company = Company::start(1, "access_max = \"3s\"\naccount_check = \"1s\"");
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    company.admin(&[
        "server",
        "set",
        "shop",
        "--url",
        &format!("http://{}/", server.local_addr().unwrap()),
    ]);
    let tokens = company.sign_in("ann", "shop");
    let headers = format!(
        "Authorization: Bearer {}\r\nAccept: text/event-stream\r\n",
        word(&tokens["access_token"])
    );
    // The gateway has requested the tool list. Leave that connection unanswered.
    let _of_inventory = server.accept().unwrap();
    let (send, accepted) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || send.send(server.accept().unwrap().0));
    let mut stream = web::begin("GET", &company.at("/mcp/shop"), &headers, "");
    let mut upstream = accepted.recv_timeout(Duration::from_secs(30)).unwrap();
    Message::read(&upstream).unwrap();
    write!(
        upstream,
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
    )
    .unwrap();
    assert_eq!(Message::read(&stream).unwrap().status(), 200);
    sleep(Duration::from_millis(4500));
    assert_eq!(company.call("shop", &tokens).status(), 401);
    write!(upstream, ": still here\n\n").unwrap();
    assert!(
        BufReader::new(&stream)
            .lines()
            .any(|line| line.unwrap() == ": still here")
    );
    company.provider.books().closed.insert("ann".to_owned());
    // Shorter than the keep-alive interval.
    stream
        .set_read_timeout(Some(Duration::from_secs(14)))
        .unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(company.records("sign_in_closed").len(), 1);
}

#[test]
fn a_client_is_known_by_its_document_only_from_a_named_host() {
    let company = Company::start(1, "");
    let id = web::serve(|request| {
        let id = format!("http://{}/client", request.header("host"));
        let document = json!({ "client_id": id, "redirect_uris": ["http://localhost/callback"] });
        web::response(200, "", &document.to_string())
    }) + "/client";
    let go = |id: &str| {
        company.browser("ann").go(
            &company.address("shop", &json!({ "client_id": id })),
            CALLBACK,
        )
    };
    assert!(go(&id).body.contains("client_documents"));
    company.apply(&json!({ "client_documents": ["127.0.0.1"] }));
    assert_eq!(go(&format!("{id}-of-another")).status(), 401);
    let tokens = company.redeem(
        &query(go(&id).header("location")),
        &json!({ "client_id": id }),
    );
    assert_eq!(company.call("shop", &tokens).body, RESULT);
}

#[test]
fn connect_opens_the_browser_once_and_then_refreshes_by_itself() {
    let (company, home) = (Company::start(1, ""), tempfile::tempdir().unwrap());
    for (round, access) in ["2h", "3h"].into_iter().enumerate() {
        let mut command = tollbook();
        command
            .args(["connect", &company.at("/mcp/shop"), "--sign-in"])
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
            company
                .browser("ann")
                .go(&said.nth(1).unwrap().unwrap(), "no end");
        }
        let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x"}}"#;
        writeln!(child.stdin.take().unwrap(), "{call}").unwrap();
        assert_eq!(said.next().transpose().unwrap(), None);
        assert_eq!(
            child.wait_with_output().unwrap().stdout,
            format!("{RESULT}\n").as_bytes()
        );
        // Changing the rules invalidates the saved access token.
        company.apply(&json!({ "access": access }));
    }
    assert_eq!(company.records("sign_in").len(), 1);
}
