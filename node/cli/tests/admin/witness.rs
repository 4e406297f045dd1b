//! Tests of the witness's HTTP protocol, C2SP `tlog-witness`.

use std::fs;
use std::path::Path;
use std::process::Command;

use sha2::{Digest as _, Sha256};

use tollbook_kit::http::{self, Message};
use tollbook_kit::{Node, Process, binary, text, tollbook};

/// A witness process, killed on drop.
struct Witness {
    _process: Process,
    address: String,
}

impl Witness {
    fn start(dir: &Path, trust: &Path) -> Self {
        let mut command = tollbook();
        command.args(["audit", "witness", "--listen", "127.0.0.1:0", "--trust"]).arg(trust).args([
            "--key",
            "witness.key",
            "--kept",
            "witnessed.note",
        ]);
        let mut process = Process::spawn(command.current_dir(dir));
        let address = process.line().strip_prefix("http://").unwrap().to_owned();
        Self { _process: process, address }
    }

    /// Posts to `/add-checkpoint` and returns the status and body.
    fn ask(&self, request: &str) -> (u16, String) {
        self.send("POST /add-checkpoint", request)
    }

    /// The latest checkpoint that the witness signed for the log ID `origin`.
    fn newest(&self, origin: &str) -> (u16, String) {
        let hash: String =
            Sha256::digest(origin).iter().map(|byte| format!("{byte:02x}")).collect();
        self.send(&format!("GET /{hash}/checkpoint"), "")
    }

    fn send(&self, line: &str, body: &str) -> (u16, String) {
        let head = format!("{line} HTTP/1.1\r\nHost: w\r\nConnection: close\r\n");
        let length = body.len();
        let request = format!("{head}Content-Length: {length}\r\n\r\n{body}");
        let response = Message::parse(&http::exchange(&self.address, request));
        (response.status(), response.body)
    }
}

/// A command for `tollbook-verify`, which is next to the `tollbook` binary.
fn verifier() -> Command {
    Command::new(binary().with_file_name("tollbook-verify"))
}

#[test]
fn a_witness_cosigns_a_checkpoint_with_a_valid_consistency_proof() {
    let node = Node::start().stop();
    let (dir, trust) = (&node.dir, node.dir.join("trust.policy"));
    let made = verifier()
        .args(["witness", "--new", "w.example", "--key", "witness.key"])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    let consistency = |known: &[&str]| {
        let mut asked = tollbook();
        let asked = asked.args(["audit", "consistency", "."]).args(known);
        let asked = asked.current_dir(dir).output().unwrap();
        assert!(asked.status.success(), "{asked:?}");
        text(&asked.stdout)
    };
    let witness = Witness::start(dir, &trust);
    let first = consistency(&[]);
    assert_eq!(witness.ask("what?").0, 400);
    assert_eq!(witness.ask(&first.replacen("old 0", "old 9999", 1)).0, 400);
    assert_eq!(witness.ask(&first.replace("\n\u{2014} ", "\n\u{2014} x")).0, 403);
    // An unknown log gets 404, regardless of who signed its checkpoint.
    let origin = first.lines().nth(2).unwrap();
    assert_eq!(witness.ask(&first.replacen(origin, "other.example", 1)).0, 404);
    assert_eq!(witness.ask(&first.replace(origin, "other.example")).0, 404);
    assert_eq!(witness.newest(origin).0, 404);
    let (status, line) = witness.ask(&first);
    assert_eq!(status, 200, "{line}");
    assert!(line.starts_with("\u{2014} w.example ") && line.lines().count() == 1);
    let size = first.lines().nth(3).unwrap();
    assert_eq!(witness.ask(&first), (409, format!("{size}\n")));
    assert_eq!(witness.ask(&consistency(&["witnessed.note"])).0, 200);
    let kept = fs::read_to_string(dir.join("witnessed.note")).unwrap();
    assert_eq!(witness.newest(origin), (200, kept));
    assert_eq!(witness.newest("other.example").0, 404);

    // The log grows, and its operator requests a cosignature with `audit attach`.
    let node = Node::serve(dir).stop();
    let policy = text(&made.stdout) + &fs::read_to_string(&trust).unwrap();
    fs::write(dir.join("with.policy"), policy).unwrap();
    let url = format!("http://{}", witness.address);
    let attach = |trust: &str| {
        let mut attach = tollbook();
        let attach = attach.args(["audit", "attach", ".", &url, "--trust", trust]);
        attach.current_dir(&node.dir).output().unwrap()
    };
    let without = attach("trust.policy");
    assert!(!without.status.success(), "it names no witness: {without:?}");
    let attached = attach("with.policy");
    assert!(attached.status.success(), "{attached:?}");
    let note = consistency(&[]);
    assert!(note.contains("\u{2014} w.example "), "{note}");
    // A malformed or wrong consistency proof is rejected, but is not evidence of a fork.
    let grown = consistency(&["witnessed.note"]).replacen('\n', "\nAAAA\n", 1);
    assert_eq!(witness.ask(&grown).0, 400);
    let hash = "A".repeat(43);
    let grown = consistency(&["witnessed.note"]).replacen('\n', &format!("\n{hash}=\n"), 1);
    assert_eq!(witness.ask(&grown).0, 422);
}

/// Starts and stops a node, which appends records that are unique to this copy of the log.
fn go_on(dir: &Path) {
    drop(Node::serve(dir).stop());
}

#[test]
fn attaching_a_forked_log_reports_the_fork() {
    let node = Node::start().stop();
    let dir = &node.dir;
    let made = verifier()
        .args(["witness", "--new", "w.example", "--key", "witness.key"])
        .current_dir(dir)
        .output()
        .unwrap();
    let trust = fs::read_to_string(dir.join("trust.policy")).unwrap();
    fs::write(dir.join("with.policy"), text(&made.stdout) + &trust).unwrap();
    let copy = dir.with_extension("copy");
    let copied = Command::new("cp").arg("-r").arg(dir).arg(&copy).status();
    assert!(copied.unwrap().success());
    go_on(dir);
    go_on(&copy);
    go_on(&copy);

    let witness = Witness::start(dir, &dir.join("trust.policy"));
    let url = format!("http://{}", witness.address);
    let attach = |of: &Path| {
        let mut attach = tollbook();
        attach.args(["audit", "attach", "."]).arg(&url);
        attach.args(["--trust", "with.policy"]).current_dir(of);
        attach.output().unwrap()
    };
    assert!(attach(dir).status.success());
    let forked = attach(&copy);
    let said = text(&forked.stderr);
    assert_eq!(forked.status.code(), Some(3), "{said}");
    assert!(said.contains("two histories"), "{said}");
    assert!(!said.contains("try again"), "{said}");
    // A log that is shorter than the witnessed checkpoint is an old or truncated copy.
    go_on(dir);
    go_on(dir);
    go_on(dir);
    assert!(attach(dir).status.success());
    let short = attach(&copy);
    assert_eq!(short.status.code(), Some(4), "{short:?}");
    assert!(text(&short.stderr).contains("copy is out of date"), "{short:?}");
    fs::remove_dir_all(copy).unwrap();
}
