//! No credential or key appears in a node's files or output.

use std::fs;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, http, mock, repository, stderr, text, tollbook};

use crate::secrets::hits;

/// Name, owner flags and value: a header that gets replaced, its replacement, a user's own
/// credential, one in a URL, and one in a stdio server's environment.
const KEPT: [(&str, &[&str], &str); 5] = [
    ("header", &[], "f0Rm\"er/8Hq2+zzLk41w"),
    ("header", &[], "hE4d\"er/Xw92+pqBn73d"),
    ("own", &["--user", "ann"], "0wN/ann+Tg61\"vvRc85m"),
    ("address", &[], "aDr/3ss&Jy07=ddMx29s"),
    ("variable", &[], "vAr/1ab+Uo54\"ssKe16f"),
];
const REFUSED: &str = "rEfu5edPl38nnGz60h";
/// One for the arguments of a call, and one that a server prints after a call.
const CARDS: [&str; 2] = ["4111111111111111", "5500005555555559"];
/// Each command that takes a text which can hold a key, with `KEY` for the key.
const LITERAL_KEYS: [&str; 14] = [
    "server|add|x|--url|https://h.invalid/mcp?api_key=KEY",
    "server|add|x|--url|https://ann:KEY@h.invalid/mcp",
    "server|add|x|--url|https://h.invalid/|--header|Authorization: text:Bearer KEY",
    "server|add|x|--url|https://h.invalid/|--header|Cookie: text:session=KEY",
    "server|add|x|--env|API_TOKEN: text:KEY|--stdio|--|/bin/true",
    "server|add|x|--stdio|--|/bin/true|--token|KEY",
    "server|add|x|--stdio|--|/bin/true|postgres://app:KEY@db/shop",
    "server|add|x|--url|https://h.invalid/|--header|Authorization=Bearer KEY",
    "server|add|x|--url|https://h.invalid/|--header|X-Key: stored:ghp_KEYKEY",
    "server|add|x|--env|API_TOKEN=KEY|--stdio|--|/bin/true",
    "server|set|web|--url|https://h.invalid/mcp?token=KEY",
    "check|add|x|--url|https://h.invalid/?token=KEY",
    "destination|add|x|--type|http|--url|https://h.invalid/?token=KEY",
    "destination|add|x|--type|splunk|--url|https://h.invalid/|--credential|Splunk KEY",
];

/// A server that succeeds once, then fails in each way that makes the gateway report an error.
fn server(heard: Arc<Mutex<Vec<String>>>) -> String {
    mock::serve(move |request| {
        let mut heard = heard.lock();
        heard.push(request.head.clone());
        match heard.len() {
            1 => mock::response(200, "", mock::RESULT),
            2 => mock::response(307, &format!("Location: /moved{}\r\n", request.target()), ""),
            3 => mock::response(401, "", &request.head),
            4 => mock::response(500, "", &request.head),
            5 => request.head.clone(),
            _ => String::new(),
        }
    })
}

#[test]
fn no_secret_appears_in_any_file_or_output() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    fs::create_dir(&archive).unwrap();
    let settings = format!(
        "[stdio]\nmode = \"unconfined\"\n[archive]\nurl = \"file://{}\"\ninterval = \"200ms\"",
        archive.display()
    );
    let mut node =
        Node::builder().captured().settings(&settings).create(home.path().join("node"), &["init"]);
    for (name, owner, value) in KEPT {
        let set = [&["credential", "set", name, "--from", "env:VALUE"], owner].concat();
        assert!(node.run_with(&set, value).status.success());
    }
    let header = format!("X-Key: {REFUSED}");
    for refused in [
        &["credential", "set", "x", "--from", "env:VALUE"][..],
        &["credential", "set", "x", "--from", REFUSED],
        &["credential", "set", "x", REFUSED],
        &["server", "add", "x", "--url", "http://127.0.0.1:1/", "--header", &header],
    ] {
        assert!(!node.run_with(refused, &format!("{REFUSED}\u{1}x")).status.success());
    }
    call_servers(&node);
    refuse_literal_keys(&node);
    crash_with_cards(&node);
    read_everything_as_a_reader(&node);

    let key_file = node.dir.join("keys/seal.key");
    let sealing = text(&fs::read(&key_file).unwrap());
    let recovery = tollbook().args(["seal", "recovery-key", "--dir"]).arg(&node.dir).output();
    let recovery = text(&recovery.unwrap().stdout);
    node.json(&["seal", "rotate"]);
    node.json(&["credential", "list"]);
    node.json(&["server", "list"]);
    node.json(&["user", "show", "ann"]);
    node.write_all();
    node.json(&["user", "remove", "ann"]);
    eventually(|| (!hits(&archive, &["crashing".to_owned()]).is_empty()).then_some(()));
    node.kill();

    let secrets = KEPT.iter().map(|kept| kept.2).chain([REFUSED, recovery.trim()]).chain(CARDS);
    for secret in secrets {
        let found = hits(home.path(), &[secret.to_owned()]);
        assert!(found.is_empty(), "{secret}: {found:?}");
    }
    assert_eq!(hits(home.path(), &[sealing.trim().to_owned()]), [key_file]);
}

fn call_servers(node: &Node) {
    let heard = Arc::default();
    let url = server(Arc::clone(&heard)) + "/{stored:address}/mcp?key={stored:address}";
    let headers = ["--header=X-All: Key {stored:header}", "--header=X-Own: own:own"];
    node.json(&[&["server", "add", "web", "--url", &url][..], &headers].concat());
    // A failing stdio server often prints its configuration.
    let executable = ["--stdio", "--", "/bin/sh", "-c", "echo \"bad key $KEY\" >&2"];
    node.json(
        &[&["server", "add", "program", "--env=KEY: stored:variable"][..], &executable].concat(),
    );
    let policy = node.dir.with_extension("json");
    fs::write(&policy, r#"{"version":"1","default":"allow"}"#).unwrap();
    node.json(&["policy", "apply", "p", policy.to_str().unwrap()]);
    for server in ["web", "program"] {
        let grant =
            node.json(&["grant", "create", server, "--server", server, "--policy=p", "--user=ann"]);
        let [endpoint, token] = ["endpoint", "token"].map(|key| grant[key].as_str().unwrap());
        for _ in 0..6 {
            let answer = http::call(endpoint, token);
            node.note((answer.head + &answer.body).as_bytes());
        }
    }
    let heard = heard.lock();
    assert_eq!(heard.len(), 6);
    for sent in [KEPT[1].2, KEPT[2].2, "aDr%2F3ss%26Jy07%3DddMx29s"] {
        assert!(heard[0].contains(sent), "{heard:?}");
    }
}

fn refuse_literal_keys(node: &Node) {
    for line in LITERAL_KEYS {
        let line = line.replace("KEY", REFUSED);
        let refused = node.run(&Vec::from_iter(line.split('|')));
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    }
    let file = tempfile::Builder::new().suffix(".yaml").tempfile().unwrap();
    let url = format!("https://h.invalid/?api_key={REFUSED}");
    fs::write(&file, json!({"servers": {"x": {"url": url}}}).to_string()).unwrap();
    let refused = node.run(&["apply", file.path().to_str().unwrap()]);
    assert_has(&stderr(&refused), "contains a secret");
}

/// The server gets its key as an argument. At a tool call it prints that, the call and another
/// card's number, and exits.
fn crash_with_cards(node: &Node) {
    let (start, end) = CARDS[1].split_at(8);
    let script = format!(
        r#"while read -r line; do
          case $line in *tools/call*) echo "$0 $line {start}""{end}" >&2; exit 1 ;; esac
          id=$(echo "$line" | sed -n 's/.*"id":\([^,}}]*\).*/\1/p')
          [ -z "$id" ] || echo '{{"jsonrpc":"2.0","id":'"$id"',"result":{{"resultType":"complete",
            "supportedVersions":["2026-07-28"],"capabilities":{{}},"tools":[]}}}}' | tr -d '\n'
          echo
        done"#
    );
    let add = ["server", "add", "crashing", "--env=KEY: stored:variable", "--on-change=note"];
    node.json(&[&add[..], &["--stdio", "--", "/bin/sh", "-c", &script, "got {env:KEY}"]].concat());
    let grant = node.json(&["grant", "create", "c", "--server=crashing", "--policy=p"]);
    let [endpoint, token] = ["endpoint", "token"].map(|key| grant[key].as_str().unwrap());
    let meta = json!({"io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientCapabilities": {}});
    let params = json!({"name": "pay", "arguments": {"card": CARDS[0]}, "_meta": meta});
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params});
    let answer = http::send("POST", endpoint, &http::call_headers(token, "pay"), &call.to_string());
    node.note(answer.body.as_bytes());
    // An auditor can read them, so they were there to leak.
    let auditor = role_token(node, "auditor");
    let exits = eventually(|| {
        let exits = request(node, &auditor, "POST", "/api/v1/servers/crashing/stderr");
        exits.contains(CARDS[0]).then_some(exits)
    });
    assert_has(&exits, CARDS[1]);
    assert!(exits.contains("got ") && !exits.contains("{env:KEY}"), "{exits}");
}

fn role_token(node: &Node, role: &str) -> String {
    node.json(&["role", "add", role, "--role", role])["token"].as_str().unwrap().to_owned()
}

fn request(node: &Node, token: &str, method: &str, path: &str) -> String {
    let headers = format!("Authorization: Bearer {token}\r\nContent-Type: application/json\r\n");
    let body = if method == "GET" { "" } else { "{}" };
    http::send(method, &(node.address("admin") + path), &headers, body).body
}

/// Every route of the API that needs no further input, for each object.
fn read_everything_as_a_reader(node: &Node) {
    let token = role_token(node, "reader");
    let api = fs::read_to_string(repository("node/manage/admin/openapi.json")).unwrap();
    let api: Value = api.parse().unwrap();
    let mut all = String::new();
    for (path, methods) in api["paths"].as_object().unwrap() {
        let names = if path.contains("{name}") { "web program crashing header p c" } else { "-" };
        for path in names.split(' ').map(|name| path.replace("{name}", name)) {
            for method in ["get", "post"].into_iter().filter(|it| methods.get(it).is_some()) {
                if !path.contains('{') {
                    all += &request(node, &token, &method.to_uppercase(), &path);
                }
            }
        }
    }
    assert_has(&all, "{stored:address}");
    node.note(all.as_bytes());
}
