//! Misconfigured proxies and clients. In each case the client gets an explanation, and the process
//! log names the setting to change.

use rustix::process::{Signal, kill_process};
use tempfile::TempDir;

use tollbook_kit::{Node, http};

use crate::tls::certify;

/// Where clients connect, as `HOST:PORT`.
fn address(node: &Node) -> String {
    let added = node.json(&["server", "add", "any", "--url", "http://127.0.0.1:9/"]);
    let endpoint = added["endpoint"].as_str().unwrap();
    endpoint.split('/').nth(2).unwrap().to_owned()
}

#[test]
fn a_misconfigured_proxy_or_client_is_told_what_to_change() {
    let mut node = Node::start();
    let address = address(&node);
    let ask = |host: &str, more: &str| {
        format!("POST /mcp/x HTTP/1.1\r\nHost: {host}\r\n{more}Connection: close\r\n\r\n")
    };
    let long = format!("X-Long: {}\r\n", "x".repeat(200_000));
    for (request, told, noted) in [
        (
            ask("mcp.shelf.example:443", ""),
            "`http.allowed_hosts`",
            r#"set `http.allowed_hosts = ["mcp.shelf.example"]`"#,
        ),
        (
            ask("localhost", "Origin: https://shelf.example\r\n"),
            "`http.allowed_origins`",
            r#"set `http.allowed_origins = ["https://shelf.example"]`"#,
        ),
        (
            ask("localhost", "").replace("HTTP/1.1", "HTTP/1.0"),
            "`proxy_http_version 1.1;`",
            "`proxy_http_version 1.1;`",
        ),
        (
            ask("localhost", "").replace("/mcp/x", "/sse"),
            "`tollbook grant show`",
            "there is no endpoint at `/sse`",
        ),
        (ask("localhost", &long), "`limits.head_bytes`", "`limits.head_bytes`"),
        ("\u{16}\u{3}\u{1}\r\n\r\n".to_owned(), "HTTP/1.1", "`tls.certificate`"),
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_owned(), "", "HTTP/2"),
    ] {
        let answer = http::exchange(&address, &request);
        assert!(answer.contains(told), "{answer}");
        let line = node.next_log_line(noted);
        assert!(line.contains("WARN"), "{line}");
    }
}

#[test]
fn plain_http_on_a_port_with_tls_is_told_so() {
    let folder = TempDir::new().unwrap();
    certify(folder.path(), "one.pem");
    let at = |name: &str| folder.path().join(name).display().to_string();
    let (certificate, key) = (at("gate.pem"), at("gate.key"));
    let mut node =
        Node::with(&format!("[tls]\ncertificate = \"{certificate}\"\nkey = \"{key}\"\n"));
    let body = "x".repeat(1 << 20);
    let request = format!("POST / HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let answer = http::exchange(&address(&node), &request);
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    assert!(answer.contains("`https://`"), "{answer}");
    node.next_log_line("plain HTTP");
}

/// The signals for a closed terminal and for log rotation must not stop the node.
#[test]
fn sighup_and_sigusr1_do_not_stop_the_node() {
    let mut node = Node::start();
    let address = address(&node);
    for (signal, name) in [(Signal::HUP, "SIGHUP"), (Signal::USR1, "SIGUSR1")] {
        kill_process(node.pid(), signal).unwrap();
        node.next_log_line(name);
        assert!(http::exchange(&address, "GET /readyz HTTP/1.0\r\n\r\n").contains("ready\n"));
    }
    node.stop();
}
