//! No credential or key appears in a node's files or output.

use std::fs;
use std::sync::Arc;

use parking_lot::Mutex;

use tollbook_kit::{Node, http, mock, text, tollbook};

use crate::secrets::hits;

/// Name, owner flags and value: a header that gets replaced, its replacement, a user's own
/// credential, one in a URL, and one in a stdio server's environment.
const KEPT: [(&str, &[&str], &str); 5] = [
    ("header", &[], "f0Rm\"er/8Hq2+zzLk41w"),
    ("header", &[], "hE4d\"er/Xw92+pqBn73d"),
    ("own", &["--owner", "ann"], "0wN/ann+Tg61\"vvRc85m"),
    ("address", &[], "aDr/3ss&Jy07=ddMx29s"),
    ("variable", &[], "vAr/1ab+Uo54\"ssKe16f"),
];
const REFUSED: &str = "rEfu5edPl38nnGz60h";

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
    let executables = "\n[programs]\nmode = \"unconfined\"\n";
    let mut node = Node::builder()
        .captured()
        .settings(executables)
        .create(home.path().join("node"), &["init"]);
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

    let key_file = node.dir.join("keys/seal.key");
    let sealing = text(&fs::read(&key_file).unwrap());
    let recovery = tollbook().args(["seal", "recovery-key", "--dir"]).arg(&node.dir).output();
    let recovery = text(&recovery.unwrap().stdout);
    node.json(&["seal", "rotate"]);
    node.json(&["credential", "list"]);
    node.json(&["server", "list"]);
    node.json(&["owner", "show", "ann"]);
    node.write_all();
    node.json(&["owner", "remove", "ann"]);
    node.kill();

    let secrets = KEPT.iter().map(|kept| kept.2).chain([REFUSED, recovery.trim()]);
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
        let grant = node.json(&[
            "grant",
            "create",
            server,
            "--server",
            server,
            "--policy=p",
            "--owner=ann",
        ]);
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
