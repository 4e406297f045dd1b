//! `tollbook dev --dir`, started more than once.

use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;

use tollbook_kit::{Process, tollbook};

/// Starts `tollbook dev`, runs one command, and stops it. Returns the endpoint, token and output.
fn start(dir: &Path, command: &[&str]) -> (String, String, Value) {
    while_running(dir, &[], || ask(dir, command).unwrap())
}

/// A command's JSON output, or its error.
fn ask(dir: &Path, command: &[&str]) -> Result<Value, String> {
    let output =
        tollbook().args(command).args(["--output", "json", "--dir"]).arg(dir).output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
    }
    Ok(serde_json::from_slice(&output.stdout).unwrap())
}

fn while_running<T>(dir: &Path, flags: &[&str], work: impl FnOnce() -> T) -> (String, String, T) {
    let mut dev = tollbook();
    dev.args(["dev", "--dir"]).arg(dir).args(flags).env("XDG_CONFIG_HOME", "/dev/null");
    let mut dev = Process::spawn(dev.stderr(Stdio::null()));
    let (endpoint, token) = (dev.after("endpoint"), dev.after("token"));
    assert!(dev.after("Ctrl-C stops it").starts_with('.'));
    let answer = work();
    assert!(dev.terminate().success());
    (endpoint, token, answer)
}

#[test]
fn reused_ports_are_no_change_of_the_configuration() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("trial");
    for _ in 0..2 {
        let (_, _, health) = start(&dir, &["status"]);
        assert_eq!(health["findings"], Value::Array(Vec::new()));
    }
}

#[test]
fn a_restart_keeps_the_endpoint_and_token_when_possible() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("trial");
    let (endpoint, token, first) = start(&dir, &["grant", "show", "dev"]);
    let (again, same, second) = start(&dir, &["grant", "revoke", "dev"]);
    assert_eq!((&again, &same), (&endpoint, &token));
    assert_eq!(first["id"], second["id"]);
    assert_eq!(first["expires"], Value::Null);
    assert_eq!(second["revision"], first["revision"].as_u64().unwrap() + 1, "only revoked");

    let _taken = TcpListener::bind(endpoint.split('/').nth(2).unwrap()).unwrap();
    let (moved, new, third) = start(&dir, &["grant", "list"]);
    assert!(moved != endpoint && new != token);
    assert!(third.to_string().contains("\"live\""), "{third}");
}

fn require_two_users(dir: &Path) {
    for user in ["ann", "ben"] {
        ask(dir, &["role", "add", user, "--role=approver"]).unwrap();
    }
    ask(dir, &["two-person", "everything"]).unwrap();
}

#[test]
fn under_two_person_control_it_starts_without_changes_or_says_why_it_cannot() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("trial");
    let (_, token, ()) = while_running(&dir, &[], || require_two_users(&dir));
    let revoke = || ask(&dir, &["grant", "revoke", "dev"]).unwrap();
    let (_, same, revoked) = while_running(&dir, &["--sample-data"], revoke);
    assert_eq!(same, token);
    assert_eq!(revoked["expires"], Value::Null);

    let output = tollbook().args(["dev", "--dir"]).arg(&dir).output();
    let said = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(said.contains("needs two-person approval") && !said.contains("panicked"), "{said}");
}

#[test]
fn the_admin_token_approves_sample_calls_but_not_under_two_person_approval() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("trial");
    while_running(&dir, &["--sample-data"], || {
        let approve = |at: usize| {
            let all = ask(&dir, &["approval", "list"]).unwrap();
            ask(&dir, &["approval", "approve", all[at]["id"].as_str().unwrap()])
        };
        let approved = approve(0).unwrap();
        assert_eq!(approved["status"], "approved");
        assert_eq!(approved["approvers"][0], "tollbook-dev");
        assert_eq!(ask(&dir, &["approval", "list"]).unwrap()[0], approved);
        let roles = ask(&dir, &["role", "list"]).unwrap();
        assert_eq!(roles[0]["servers"][0], "payments");
        require_two_users(&dir);
        drop(ask(&dir, &["two-person", "never"]));
        // The other sample call, and the pending change of the setting.
        for at in [1, 2] {
            let refused = approve(at).unwrap_err();
            assert!(refused.contains("role"), "{refused}");
        }
    });
}
