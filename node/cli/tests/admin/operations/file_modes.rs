//! The file modes that Kubernetes gives to volumes and Secrets.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tollbook_kit::{assert_has, code, output_of, stderr};

use super::fixture::PackagedNode;

fn chmod(change: &str, path: &str) {
    assert_eq!(code(&output_of(Command::new("chmod").args(["-R", change, path]))), 0);
}

#[test]
fn a_node_removes_group_access_but_refuses_keys_that_every_user_can_read() {
    let mut node = PackagedNode::serving("");
    node.stop();
    chmod("ug+rwX", &node.path("data"));
    node.start();
    node.await_healthy();
    assert_has(&node.log(), "removed group access");
    let modes = ["", "keys", "keys/log.key", "keys/seal.key", "admin.token"].map(|name| {
        let found = fs::metadata(node.dir().join(name)).unwrap();
        found.permissions().mode() & 0o7777
    });
    assert_eq!(modes, [0o700, 0o700, 0o600, 0o600, 0o600]);
    node.stop();

    chmod("ug+rwX", &node.path("data"));
    let unconfirmed = node.run("recover --from-survivor");
    assert_has(&stderr(&unconfirmed), "type the log ID");

    chmod("644", &node.path("data/keys/log.key"));
    assert_has(&stderr(&output_of(&mut node.serve())), "error[TB-DIR-MODE]");
}

#[test]
fn a_supplied_seal_key_may_be_readable_by_its_group_only() {
    let mut node = PackagedNode::serving("");
    assert_eq!(code(&node.run("seal recovery-key")), 0);
    node.stop();
    let key = node.path("seal.key");
    fs::rename(node.path("data/keys/seal.key"), &key).unwrap();
    node.configure(&format!("[seal]\nkey = \"file:{key}\"\n"));
    chmod("644", &key);
    node.start();
    assert_has(&node.log(), "defaultMode: 0440");
    node.stop();
    chmod("440", &key);
    node.start();
    node.await_healthy();
    assert!(!node.log().contains("cannot use the key-encryption key"));
}
