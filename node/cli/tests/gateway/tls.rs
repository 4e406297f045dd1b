//! TLS on the data and admin listeners, and the restrictions that apply without it.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use tollbook_kit::{Node, text, tollbook};

use crate::stdio_servers::Gateway;

/// A certificate for this machine in `gate.pem`, its key in `gate.key`, and a copy for clients.
pub(crate) fn certify(folder: &Path, copy: &str) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(folder.join("gate.key"), made.signing_key.serialize_pem()).unwrap();
    fs::write(folder.join("gate.pem"), made.cert.pem()).unwrap();
    fs::write(folder.join(copy), made.cert.pem()).unwrap();
}

#[test]
fn clients_are_shown_a_certificate_and_the_new_one_once_there_is_one() {
    let folder = TempDir::new().unwrap();
    certify(folder.path(), "one.pem");
    let at = |name: &str| folder.path().join(name);
    let (certificate, key) = (at("gate.pem"), at("gate.key"));
    let gateway = Gateway::with(&format!(
        "[tls]\ncertificate = \"{}\"\nkey = \"{}\"\n",
        certificate.display(),
        key.display()
    ));
    let mut client = gateway.connect("one", Some(&at("one.pem")));
    assert_eq!(client.begin()["result"]["serverInfo"]["name"], "sh");
    assert_eq!(client.text("say"), "hello");
    // A client that does not trust the certificate sends nothing.
    certify(folder.path(), "two.pem");
    let mut stranger = gateway.connect("two", Some(Path::new("/dev/null")));
    assert_eq!(stranger.begin()["error"]["code"], -31_006);
    let mut tries = 0;
    gateway.until("the new certificate", |gateway| {
        tries += 1;
        let mut client = gateway.connect(&format!("new-{tries}"), Some(&at("two.pem")));
        client.begin()["result"]["serverInfo"]["name"] == "sh"
    });
}

#[test]
fn a_node_takes_no_tokens_in_the_clear_from_other_machines() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("node");
    let ports = ["--admin", "127.0.0.1:0", "--peer", "127.0.0.1:0"];
    let made = tollbook()
        .args(["init", "--listen", "0.0.0.0:0", "--dir"])
        .arg(&dir)
        .args(ports)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    let served = tollbook().args(["serve", "--dir"]).arg(&dir).output().unwrap();
    assert_eq!(served.status.code(), Some(2));
    let said = text(&served.stderr);
    assert!(said.contains("error[TB-NODE-PLAIN]"), "{said}");
    assert!(said.contains("allow_plain_http_from_other_machines"), "{said}");
}

#[test]
fn the_admin_api_uses_tls_when_configured() {
    let folder = TempDir::new().unwrap();
    certify(folder.path(), "one.pem");
    let at = |name: &str| folder.path().join(name).display().to_string();
    let (certificate, key) = (at("gate.pem"), at("gate.key"));
    let node = Node::with(&format!(
        "[tls]\ncertificate = \"{certificate}\"\nkey = \"{key}\"\nadmin = true\n"
    ));
    // With `--dir`, the CLI knows the node's certificate and accepts it for any name.
    let added = node.json(&["server", "add", "s", "--url", "http://127.0.0.1:9/"]);
    assert_eq!(added["name"], "s");
    let run = fs::read_to_string(node.dir.join("run")).unwrap();
    let run: serde_json::Value = serde_json::from_str(&run).unwrap();
    let admin = run["admin"].as_str().unwrap();
    assert!(admin.starts_with("https://127.0.0.1:"), "{admin}");
    // With only `--addr`, the certificate must chain to the machine's trusted roots.
    let token = node.dir.join("admin.token");
    let mut list = tollbook();
    list.args(["server", "list", "--addr", admin, "--token-file"]).arg(token);
    let refused = list.output().unwrap();
    let said = text(&refused.stderr);
    assert!(said.contains("error[TB-CLIENT-TLS]"), "{said}");
    let served = list.env("SSL_CERT_FILE", at("one.pem")).output().unwrap();
    assert!(served.status.success(), "{}", text(&served.stderr));
}
