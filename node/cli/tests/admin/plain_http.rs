//! A credential or a token crosses the network unencrypted only if its object or command says so.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tollbook_kit::{Node, assert_has, assert_refused, mock, run, stderr};

/// A mock's URL in a spelling that counts as another machine, and the number of its requests.
fn remote_server() -> (String, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let url = mock::serve(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        mock::response(200, "", mock::RESULT)
    });
    (url.replace("127.0.0.1", "127.1") + "/mcp", requests)
}

#[test]
fn a_server_gets_no_credential_over_plain_http_unless_it_says_so() {
    let node = Node::start();
    let (url, requests) = remote_server();
    assert!(
        node.run_with(&["credential", "set", "k", "--from", "env:VALUE"], "v").status.success()
    );
    let with_key = format!("{url}?key={{stored:k}}");
    for flags in [
        &["--url", &url, "--header", "Authorization: Bearer {stored:k}"][..],
        &["--url", &url, "--header", "Authorization: own:k"],
        &["--url", &url, "--pass-header", "X-Token"],
        &["--url", &url, "--sign-requests"],
        &["--url", &with_key],
    ] {
        let refused = node.run(&[&["server", "add", "s"], flags].concat());
        assert_has(&stderr(&refused), "`--plain-http`");
    }
    assert_eq!(requests.load(Ordering::Relaxed), 0);

    let set = |flags: &[&str]| node.run(&[&["server", "set", "s"], flags].concat());
    node.json(&["server", "add", "s", "--url", &url]);
    assert_has(&stderr(&node.run(&["server", "connect-oauth", "s"])), "`--plain-http`");
    assert!(!set(&["--header", "X-Key: stored:k"]).status.success());
    assert!(set(&["--header", "X-Key: stored:k", "--plain-http"]).status.success());
    assert!(set(&["--on-change", "text"]).status.success());
    assert_eq!(node.json(&["server", "show", "s"])["plain_http"], true);
    assert!(!set(&["--without", "plain-http"]).status.success());
    assert!(!set(&["--url", &remote_server().0]).status.success());

    let file = node.dir.with_file_name("servers.yaml");
    let apply = |more: &str| {
        let server =
            format!("servers:\n  s:\n    url: {url}\n    headers: {{X-Key: 'stored:k'}}\n");
        fs::write(&file, server + more).unwrap();
        node.run(&["apply", file.to_str().unwrap()])
    };
    assert_has(&stderr(&apply("")), "`plain_http: true`");
    assert!(apply("    plain_http: true\n").status.success());
}

#[test]
fn no_command_sends_a_token_to_another_machine_without_tls() {
    let node = Node::start();
    let admin = node.dir.join("admin.token");
    let admin = admin.to_str().unwrap();
    node.json(&["server", "add", "s", "--hooks"]);
    let grant = node.json(&["grant", "create", "g", "--server", "s"]);
    let token = node.dir.with_file_name("g.token");
    fs::copy(admin, &token).unwrap();
    fs::write(&token, grant["token"].as_str().unwrap()).unwrap();
    let token = token.to_str().unwrap();
    // No name under `.invalid` resolves.
    let url = "http://gateway.invalid:7300";
    for command in [
        &["status", "--addr", url, "--token-file", admin][..],
        &["audit", "export", "out", "--addr", url, "--token-file", admin],
        &["login", "--addr", url],
        &["connect", url, "--token-file", token],
        &["call", "--gateway", url, "--token-file", token],
        &["load", "run", url, "--tool", "t", "--token-file", token],
    ] {
        assert_refused(&run(command), 2, "TB-CLIENT-PLAIN-HTTP");
    }
    // This address reaches the node, but is no loopback address.
    let own = node.address("admin").replace("127.0.0.1", "0.0.0.0");
    let status = ["status", "--addr", &own, "--token-file", admin];
    assert_refused(&run(&status), 2, "TB-CLIENT-PLAIN-HTTP");
    let allowed = run(&[&status[..], &["--allow-plain-http"]].concat());
    assert!(!stderr(&allowed).contains("PLAIN-HTTP"), "{allowed:?}");
}

#[test]
fn allowing_plain_http_for_clients_does_not_open_the_admin_listener() {
    let node = Node::with("[http]\nallow_plain_http_from_other_machines = true").stop();
    let mut serve = node.serve_command();
    let refused = serve.env("TOLLBOOK_LISTEN_ADMIN", "0.0.0.0:0").output().unwrap();
    assert_refused(&refused, 2, "TB-NODE-PLAIN");
    assert_has(&stderr(&refused), "allow_plain_admin_from_other_machines");
}
