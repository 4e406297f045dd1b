//! The file modes that Kubernetes gives to volumes and Secrets.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tollbook_kit::{assert_has, code, output_of, stderr};

use crate::machine::Machine;

fn chmod(change: &str, path: &str) {
    assert_eq!(
        code(&output_of(Command::new("chmod").args(["-R", change, path]))),
        0
    );
}

#[test]
fn a_node_removes_group_access_but_refuses_keys_that_every_user_can_read() {
    let mut machine = Machine::serving("");
    machine.stop();
    chmod("ug+rwX", &machine.path("data"));
    machine.start();
    machine.await_healthy();
    assert_has(&machine.log(), "removed group access");
    let modes = ["", "keys", "keys/log.key", "keys/seal.key", "admin.token"].map(|name| {
        let found = fs::metadata(machine.dir().join(name)).unwrap();
        found.permissions().mode() & 0o7777
    });
    assert_eq!(modes, [0o700, 0o700, 0o600, 0o600, 0o600]);
    machine.stop();

    chmod("ug+rwX", &machine.path("data"));
    let unconfirmed = machine.run("recover --from-survivor");
    assert_has(&stderr(&unconfirmed), "type the log ID");

    chmod("644", &machine.path("data/keys/log.key"));
    assert_has(
        &stderr(&output_of(&mut machine.serve())),
        "error[TB-DIR-MODE]",
    );
}

#[test]
fn a_supplied_seal_key_may_be_readable_by_its_group_only() {
    let mut machine = Machine::serving("");
    assert_eq!(code(&machine.run("seal recovery-key")), 0);
    machine.stop();
    let key = machine.path("seal.key");
    fs::rename(machine.path("data/keys/seal.key"), &key).unwrap();
    machine.configure(&format!("[seal]\nkey = \"file:{key}\"\n"));
    chmod("644", &key);
    machine.start();
    assert_has(&machine.log(), "defaultMode: 0440");
    machine.stop();
    chmod("440", &key);
    machine.start();
    machine.await_healthy();
    assert!(!machine.log().contains("cannot use the key-encryption key"));
}
