//! Restoring in a container that has no shell.

use std::fs::{self, File};
use std::process::{Command, Output};

use tollbook_kit::{assert_has, code, output_of, stderr, stdout};

use super::fixture::{PackagedNode, SECRET, free_ports, tollbook};

/// A node with the credential `api`, its `backup` and its `recovery.key`.
fn backed_up() -> PackagedNode {
    let old = PackagedNode::serving("");
    let value = old.write("value", "a-secret-value");
    let stored = output_of(
        tollbook()
            .args(["credential", "set", "api", "--from", "-"])
            .env("TOLLBOOK_DIR", old.dir())
            .stdin(File::open(value).unwrap()),
    );
    assert_eq!(code(&stored), 0, "{stored:?}");
    old.write("recovery.key", stdout(&old.run("seal recovery-key")));
    assert_eq!(code(&old.run(&format!("backup create {}", old.path("backup")))), 0);
    old
}

/// Pipes `tar -c ARGUMENTS`, run in the old node's folder, into a restore of the new node.
fn restore(old: &PackagedNode, arguments: &[&str], new: &PackagedNode) -> Output {
    let (archive, temporary) = (old.path("backup.tar"), new.path("tmp"));
    let mut tar = Command::new("tar");
    tar.current_dir(old.path("")).args(["-cf", &archive]);
    assert_eq!(code(&output_of(tar.args(arguments))), 0);
    fs::create_dir(&temporary).unwrap();
    let restored = output_of(
        tollbook()
            .args(["backup", "restore", "-", "--grants", "keep", "--trust-included"])
            .args(["--recovery-key", &old.path("recovery.key")])
            .env("TOLLBOOK_DIR", new.dir())
            .env("TOLLBOOK_CONFIG", new.path("site.toml"))
            .env("TMPDIR", &temporary)
            .stdin(File::open(archive).unwrap()),
    );
    fs::remove_dir(temporary).expect("the unpacked backup is removed");
    restored
}

#[test]
fn a_piped_backup_becomes_the_configured_node_and_the_others_join_it() {
    let (old, ports) = (backed_up(), free_ports(2));
    let [mut first, mut second] = [0, 1].map(|at| PackagedNode::member(at, &ports, SECRET));
    first.spawn(|serve| {
        serve.arg("--maintenance");
    });
    first.await_log("maintenance mode");
    assert!(!first.dir().exists());
    let restored = restore(&old, &["-C", "backup", "."], &first);
    assert_eq!(code(&restored), 0, "{restored:?}");
    let own = fs::read_to_string(first.path("data/tollbook.toml")).unwrap();
    assert_has(&own, "name = \"n0\"");
    assert_has(&own, &format!("advertise_peer = \"127.0.0.1:{}\"", ports[0]));
    first.stop();
    first.start();
    second.start();
    second.await_healthy();
    assert_eq!(code(&second.run("credential show api")), 0);
}

#[test]
fn an_archive_must_hold_one_backup_and_only_plain_files() {
    let (old, new) = (backed_up(), PackagedNode::new());
    std::os::unix::fs::symlink("backup", old.path("link")).unwrap();
    let wrong: [(&[&str], &str); 5] = [
        (&["--gzip", "backup"], "uncompressed tar archive"),
        (&["value"], "stdin has 0 backups"),
        (&["-h", "--hard-dereference", "backup", "link"], "stdin has 2 backups"),
        (&["backup", "link"], "has a link"),
        (&["-P", "backup/../value"], "a path with `..`"),
    ];
    for (arguments, error) in wrong {
        assert_has(&stderr(&restore(&old, arguments, &new)), error);
        assert!(!new.dir().exists());
    }
    let nested = restore(&old, &["-P", &old.path("backup")], &new);
    assert_eq!(code(&nested), 0, "{nested:?}");
}

#[test]
fn a_restore_encrypts_with_the_seal_key_that_the_node_will_use() {
    let (old, mut new) = (backed_up(), PackagedNode::new());
    let key = old.path("data/keys/seal.key");
    new.configure(&format!("[seal]\nkey = \"file:{key}\"\n"));
    assert_eq!(code(&restore(&old, &["backup"], &new)), 0);
    assert!(!new.dir().join("keys/seal.key").exists());
    new.start();
    assert_has(&stdout(&new.run("seal recovery-key")), "tbr_");
}
