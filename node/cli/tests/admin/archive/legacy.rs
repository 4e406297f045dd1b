//! An archive that version 1.1.0 wrote. After its last state, a team removed a credential, a grant
//! was revoked, a new server got a guardrail, and a user's requested access was replaced.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, code, run, stdout};

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/admin/earlier-archive");
/// It opens nothing but that archive.
const RECOVERY_KEY: &str = "tbr_e0WNdhIeB4FH_bBVMsebjymQcyminYlI8p8UXXaqU6xOi096Vzj";

#[test]
fn it_passes_only_if_its_age_is_allowed() {
    let mut words = vec!["archive", "verify", "--url", ARCHIVE, "--trust-included"];
    let stale = run(&words);
    assert_eq!(code(&stale), 4, "{stale:?}");
    assert_has(&stdout(&stale), "which is over a day ago");
    words.push("--allow-stale");
    let allowed = run(&words);
    assert_eq!(code(&allowed), 0, "{allowed:?}");
}

#[test]
fn its_changes_are_rebuilt_or_else_listed_and_locked() {
    let home = tempfile::tempdir().unwrap();
    let key = home.path().join("recovery.key");
    let file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&key);
    file.unwrap().write_all(RECOVERY_KEY.as_bytes()).unwrap();
    for (name, flags) in [("whole", &[][..]), ("recent", &["--recent"])] {
        let mut node = Node::at(home.path().join(name));
        let restore =
            ["archive", "restore", "--url", ARCHIVE, "--grants", "keep", "--trust-included"];
        let key = ["--recovery-key", key.to_str().unwrap()];
        let shown = node.json(&[&restore, &key[..], flags, &Node::LISTENERS].concat());
        assert_eq!(shown["not_restored"], json!([]));
        let missing = shown["missing_changes"].as_array().unwrap().iter();
        let locked = missing.filter(|change| change["disabled"] != Value::Null);
        let locked = Vec::from_iter(locked.map(|change| &change["action"]));
        assert_eq!(locked, ["guardrails_set", "grant_put"]);

        node.restart();
        assert_eq!(node.json(&["lock", "list"]).as_array().unwrap().len(), 3);
        let credentials = stdout(&node.run(&["credential", "list", "--team", "pay"]));
        assert!(credentials.contains("pay.new") && !credentials.contains("pay.old"));
        assert!(!stdout(&node.run(&["grant", "list"])).contains("agent"));
    }
}
