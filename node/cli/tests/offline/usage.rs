//! `init`, help, usage errors, and commands whose node is not running.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::process::Stdio;

use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_kit::{code, run, stderr, stdout, tollbook};

#[test]
fn init_makes_a_directory_once() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("node");
    let dir = dir.to_str().unwrap();
    let made = run(&["init", "--dir", dir, "--origin", "acme.example", "--output", "json"]);
    assert_eq!(code(&made), 0, "{}", stderr(&made));
    let said: Value = serde_json::from_slice(&made.stdout).unwrap();
    let origin = said["origin"].as_str().unwrap();
    assert!(origin.starts_with("acme.example/tollbook/"), "{origin}");
    assert!(said["log_key"].as_str().unwrap().starts_with(&format!("{origin}+")));
    for name in ["tollbook.toml", "admin.token", "trust.policy", "keys", "db", "log"] {
        assert!(Path::new(dir).join(name).exists(), "{name}");
    }
    let token = Path::new(dir).join("admin.token");
    let secret = fs::read_to_string(&token).unwrap();
    assert!(secret.starts_with("tba_"));
    assert!(!stdout(&made).contains(secret.trim()));
    assert!(!stderr(&made).contains(secret.trim()));
    assert_eq!(fs::metadata(&token).unwrap().permissions().mode() & 0o777, 0o600);

    let again = run(&["init", "--dir", dir]);
    assert_eq!(code(&again), 2);
    assert!(stderr(&again).starts_with("error[TB-DIR-NOT-EMPTY]"), "{}", stderr(&again));
    assert_eq!(fs::read_to_string(&token).unwrap(), secret);
}

#[test]
fn init_writes_the_addresses_that_it_was_given() {
    let space = TempDir::new().unwrap();
    let dir = space.path().to_str().unwrap();
    let made = run(&[
        "init",
        "--dir",
        dir,
        "--listen",
        "0.0.0.0:0",
        "--admin",
        "[::1]:1",
        "--peer",
        "h:2",
        "--advertise-peer",
        "node-1.example:2",
    ]);
    assert_eq!(code(&made), 0, "{}", stderr(&made));
    let text = fs::read_to_string(space.path().join("tollbook.toml")).unwrap();
    for line in [
        "data = \"0.0.0.0:0\"",
        "admin = \"[::1]:1\"",
        "peer = \"h:2\"",
        "advertise_peer = \"node-1.example:2\"",
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
}

/// (arguments, exit code, a part of stderr)
const WRONG: &[(&[&str], i32, &str)] = &[
    (&[], 2, "Usage: tollbook"),
    (&["sevre"], 2, "tip: some similar subcommands exist: 'user', 'server', 'serve'"),
    (&["--nope"], 2, "error[TB-USAGE]: unexpected argument '--nope'"),
    (&["init"], 2, "error[TB-USAGE]"),
    (&["init", "--dir", "/tmp/x", "--listen", "7300"], 2, "expected HOST:PORT"),
    (&["init", "--dir", "/tmp/x", "--listen", "a:99999"], 2, "expected HOST:PORT"),
    (&["init", "--dir", "/dev/null/x"], 1, "error[TB-DIR-IO]"),
    (&["init", "--dir", "/tmp/never-made", "--origin", "a b"], 2, "error[TB-USAGE]"),
    (&["init", "--dir", "/tmp/never-made", "--origin", ""], 2, "error[TB-USAGE]"),
    (&["serve"], 2, "error[TB-USAGE]"),
    (&["serve", "--dir", "/nowhere"], 2, "error[TB-DIR-MISSING]"),
    (&["grant", "list", "--addr", "http://127.0.0.1:1"], 2, "error[TB-CLIENT-NO-TOKEN]"),
    (&["grant", "list", "--addr", "127.0.0.1:1", "--token-file", "/x"], 2, "TB-CLIENT-ADDRESS"),
    (&["grant", "list", "--addr", "ftp://h:1", "--token-file", "/x"], 2, "TB-CLIENT-ADDRESS"),
    (&["grant", "list", "--addr", "http://h:1/x", "--token-file", "/x"], 2, "TB-CLIENT-ADDRESS"),
    (&["grant", "list", "--dir", "/nowhere"], 2, "error[TB-CONFIG-READ]"),
    (&["grant", "create", "x"], 2, "--server"),
    (&["server", "add", "x"], 2, "--url"),
    (&["server", "add", "x", "--url", "http://h/", "--header", "secret"], 2, "Name: file:PATH"),
    (&["policy", "check"], 2, "error[TB-USAGE]"),
    (&["policy", "check", "/nowhere.json"], 1, "error[TB-FILE-READ]"),
    (&["policy", "eval", "--policy", "/nowhere.json", "--call", "-"], 1, "error[TB-FILE-READ]"),
    (&["audit", "verify"], 2, "error[TB-USAGE]"),
    (&["audit", "prove", "/nowhere"], 2, "error[TB-USAGE]"),
    (&["audit", "search", "--decision", "maybe", "--dir", "/x"], 2, "possible values: allow, deny"),
    (&["audit", "tail", "--lines", "-1", "--dir", "/x"], 2, "error[TB-USAGE]"),
];

#[test]
fn a_wrong_command_line_says_so_and_does_nothing() {
    for (arguments, exit, part) in WRONG {
        let output = run(arguments);
        assert_eq!(code(&output), *exit, "{arguments:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(part), "{arguments:?}: {}", stderr(&output));
        assert!(output.stdout.is_empty(), "{arguments:?}");
    }
    assert!(!Path::new("/tmp/never-made").exists());
}

#[test]
fn help_and_version_are_printed_to_stdout() {
    for arguments in [
        &["--help"][..],
        &["help"],
        &["grant", "create", "--help"],
        &["policy", "eval", "--help"],
        &["audit", "verify", "--help"],
        &["--version"],
        &["version"],
    ] {
        let output = run(arguments);
        assert_eq!(code(&output), 0, "{arguments:?}");
        assert!(!output.stdout.is_empty(), "{arguments:?}");
        assert!(output.stderr.is_empty(), "{arguments:?}");
        let widest = stdout(&output).lines().map(|line| line.chars().count()).max();
        assert!(widest <= Some(100), "{arguments:?} {widest:?}");
    }
    let json: Value =
        serde_json::from_slice(&run(&["version", "--output", "json"]).stdout).unwrap();
    let version = env!("CARGO_PKG_VERSION");
    let commit = tollbook_kit::commit();
    let expected = json!({ "name": "tollbook", "version": version, "commit": commit });
    assert_eq!(json, expected);
    for arguments in [["version"], ["--version"]] {
        let expected = format!("tollbook {version} ({commit})\n");
        assert_eq!(stdout(&run(&arguments)), expected);
    }
}

#[test]
fn a_linked_binary_reports_the_commit_that_is_stamped_into_it() {
    let space = TempDir::new().unwrap();
    let copy = space.path().join("tollbook");
    // Another process copies it, so that no child of this one inherits the file open for writing.
    assert!(Command::new("cp").arg(tollbook_kit::binary()).arg(&copy).status().unwrap().success());
    let full_hash = "0123456789abcdef0123456789abcdef01234567";
    for (given, reported) in [(full_hash, "0123456789ab"), ("1a2b3c4-dirty", "1a2b3c4")] {
        let mut stamp = Command::new(tollbook_kit::repository("deploy/packages/stamp"));
        assert!(stamp.arg(&copy).env("TOLLBOOK_COMMIT", given).status().unwrap().success());
        let expected = format!("tollbook {} ({reported})\n", env!("CARGO_PKG_VERSION"));
        assert_eq!(stdout(&Command::new(&copy).arg("version").output().unwrap()), expected);
    }
}

#[test]
fn a_directory_without_an_audit_log_cannot_be_verified() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("node");
    let dir = dir.to_str().unwrap();
    assert_eq!(code(&run(&["init", "--dir", dir])), 0);
    for place in [dir, "/nowhere"] {
        let output = run(&["audit", "verify", place, "--json"]);
        assert_eq!(code(&output), 4, "{place}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(report["verdict"], "unreadable", "{report}");
    }
}

#[test]
fn a_node_that_does_not_run_is_never_sent_the_token() {
    let space = TempDir::new().unwrap();
    let dir = space.path().join("node");
    let dir = dir.to_str().unwrap();
    assert_eq!(code(&run(&["init", "--dir", dir, "--admin", "127.0.0.1:0"])), 0);
    let refused = || {
        let output = run(&["grant", "list", "--dir", dir]);
        assert_eq!(code(&output), 1, "{}", stderr(&output));
        let said = stderr(&output);
        assert!(said.starts_with("error[TB-CLIENT-NOT-RUNNING]"), "{said}");
    };
    refused();
    // Simulate a node that was killed, and whose port another process now uses.
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut gone = tollbook().arg("version").stdout(Stdio::null()).spawn().unwrap();
    gone.wait().unwrap();
    let admin = format!("http://{}", other.local_addr().unwrap());
    let left = json!({ "data": "http://127.0.0.1:1", "admin": admin, "pid": gone.id() });
    fs::write(space.path().join("node/run"), left.to_string()).unwrap();
    refused();
    other.set_nonblocking(true).unwrap();
    assert!(other.accept().is_err());
}
