//! An export to a syslog server that requires a client certificate.

use std::fs::{self, Permissions};
use std::io::Read as _;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use rustls::{ServerConnection, StreamOwned};
use serde_json::json;

use tollbook_kit::{assert_has, code, retry, stderr, stdout};

use crate::operations::certificates::Ca;
use crate::operations::fixture::PackagedNode;

/// Returns the server's URL, and the text of each connection that it has admitted.
fn serve(ca: &Ca) -> (String, mpsc::Receiver<String>) {
    let config = ca.issue(&["127.0.0.1"], 30).server_config(Some(ca));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("tls://{}", listener.local_addr().unwrap());
    let (sender, received) = mpsc::channel();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            let (sender, mut text) = (sender.clone(), String::new());
            std::thread::spawn(move || {
                let mut stream = StreamOwned::new(connection, socket);
                stream.read_to_string(&mut text).ok()?;
                sender.send(text).ok()
            });
        }
    });
    (url, received)
}

#[test]
fn events_wait_until_the_client_certificate_is_accepted() {
    let (node, ca) = (PackagedNode::serving(""), Ca::new("ca"));
    let ((url, received), ca_file) = (serve(&ca), node.write("ca.pem", ca.pem()));
    let store = |pem: String| {
        let file = node.write("client.pem", pem);
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        node.run(&format!("credential set client --from file:{file}"))
    };
    let add = format!(
        "destination add siem --type syslog --url {url} --receiver-ca-file {ca_file} \
         --credential client"
    );
    let siem = json!({"type": "syslog", "url": url, "credential": "client"});
    let file = node.write("all.json", json!({"destinations": {"siem": siem}}).to_string());
    let unusable = [ca.pem(), ca.issue_client("expired", -1)];
    for pem in unusable.clone() {
        store(pem);
        for command in [&add, &format!("apply {file}")] {
            assert_has(&stderr(&node.run(command)), "must hold a client certificate");
        }
    }
    store(Ca::new("other").issue_client("gateway", 30));
    assert_eq!(code(&node.run(&add)), 0);
    retry(|| {
        let list = stdout(&node.run("destination list"));
        list.contains("client certificate").then_some(()).ok_or(list)
    });
    assert_eq!(node.json("destination list")[0]["next_record"], 0);
    for pem in unusable {
        assert_has(&stderr(&store(pem)), "must hold a client certificate");
    }
    assert_eq!(code(&store(ca.issue_client("gateway", 30))), 0);
    let first = received.recv_timeout(Duration::from_secs(60)).unwrap();
    assert_has(&first, r#""event":"log_start","index":0"#);
}
