//! `tollbook dev -- COMMAND` and `tollbook call`, as a new user runs them.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use tollbook_kit::{
    Process, assert_has, assert_refused, binary, code, output_of, repository, stderr, stdout,
    tollbook,
};

/// A user's directory, with a server's script and a folder for its notes.
struct Desk(TempDir);

impl Desk {
    fn new() -> Self {
        let desk = Self(TempDir::new().unwrap());
        let script = repository("node/cli/tests/gateway/data/notes.sh");
        fs::copy(script, desk.0.path().join("notes.sh")).unwrap();
        fs::create_dir(desk.0.path().join("notes")).unwrap();
        desk
    }

    fn command(&self, line: &str) -> Command {
        let mut command = tollbook();
        command.args(line.split(' ')).current_dir(self.0.path());
        command.env("XDG_CONFIG_HOME", self.0.path().join("config"));
        command
    }

    fn run(&self, line: &str) -> Output {
        output_of(&mut self.command(line))
    }

    /// Returns once it has printed its instructions, and also returns the token.
    fn dev(&self, rest: &str) -> (Process, String) {
        let mut dev = Process::spawn(self.command(&format!("dev{rest}")).stderr(Stdio::null()));
        let token = dev.after("token");
        dev.after("Ctrl-C");
        (dev, token)
    }
}

#[test]
fn a_stdio_server_is_protected_in_one_step() {
    let desk = Desk::new();
    let (mut dev, _) = desk.dev(" -- bash notes.sh ./notes");
    assert_has(&stdout(&desk.run("call")), "get_note");
    assert_eq!(stdout(&desk.run("call get_note id=7")), "milk\n");
    assert_has(&dev.line(), "allowed   get_note");

    assert_refused(&desk.run("call delete_note id=7"), 75, "TB-CALL-PENDING");
    assert_has(&dev.line(), "asks      delete_note");
    assert_has(&dev.line(), r#"arguments: {"id":7}"#);
    assert_has(&stdout(&desk.run("approval list")), "delete_note");
    let approve = dev.line();
    assert_eq!(code(&desk.run(approve.split_once("tollbook ").unwrap().1)), 0);
    assert_eq!(code(&desk.run("call delete_note id=7")), 0);
    assert_has(&dev.line(), "allowed   delete_note");

    assert_refused(&desk.run("call create_note"), 1, "TB-CALL-FAILED");
    assert_has(&[dev.line(), dev.line(), dev.line()].concat(), "in the project, add `--write /");
    assert!(!desk.0.path().join("notes/note").exists());
    assert_refused(&desk.run("call get_crash"), 4, "TB-CALL-UNKNOWN");
    assert_has(&stderr(&desk.run("call get_notes")), "did you mean `get_note`?");
    assert!(dev.terminate().success());
    assert_refused(&desk.run("call"), 2, "TB-CLIENT-NO-NODE");
}

#[test]
fn a_restart_keeps_the_token_and_the_limits() {
    let desk = Desk::new();
    let (dev, token) = desk.dev(" --dir gateway --read notes -- bash notes.sh ./notes");
    assert!(dev.terminate().success());
    let (dev, same) = desk.dev(" --dir gateway --write notes -- bash notes.sh ./notes");
    assert_eq!(same, token);
    assert_has(&stdout(&desk.run("server show notes --dir gateway --output json")), r#""reads":["#);
    assert_eq!(code(&desk.run("call create_note")), 0);
    assert!(desk.0.path().join("notes/note").exists());
    assert!(dev.terminate().success());
}

#[test]
fn a_directory_remembers_its_servers_under_one_token_and_exports_only_those() {
    let desk = Desk::new();
    let (sample, _) = desk.dev(" --dir gateway");
    let added = desk.run("server add other --stdio -- true");
    assert_has(&stderr(&added), "TB-ADMIN-PROGRAMS-OFF");
    assert!(sample.terminate().success());

    let (dev, token) = desk.dev(" --dir gateway -- bash notes.sh ./notes");
    assert!(dev.terminate().success());
    let (dev, same) = desk.dev(" --dir gateway --server memos -- bash notes.sh ./notes");
    assert_eq!(same, token);
    assert!(dev.terminate().success());

    let (mut dev, same) = desk.dev(" --dir gateway");
    assert_eq!(same, token);
    assert_eq!(stdout(&desk.run("call notes_get_note id=7")), "milk\n");
    assert_has(&dev.line(), "allowed   notes get_note");
    assert_eq!(stdout(&desk.run("call get_note id=7 --server memos")), "milk\n");
    let pending = stderr(&desk.run("call memos_delete_note"));
    let request = pending.split("Request ").nth(1).unwrap().split(' ').next().unwrap();
    assert_eq!(code(&desk.run(&format!("approval approve {request}"))), 0);

    let exported: Value = serde_json::from_slice(&desk.run("export --output json").stdout).unwrap();
    for section in ["servers", "policies"] {
        assert_eq!(
            Vec::from_iter(exported[section].as_object().unwrap().keys()),
            ["memos", "notes"]
        );
    }
    for own in ["/grants", "/roles", "/settings/capture"] {
        assert_eq!(exported.pointer(own), None, "{exported}");
    }
}

#[test]
fn calls_share_a_session_until_the_next_start() {
    let desk = Desk::new();
    for _ in 0..2 {
        let (dev, _) = desk.dev(" --dir gateway -- bash notes.sh ./notes");
        assert_eq!(["1\n", "2\n"], [(); 2].map(|()| stdout(&desk.run("call get_count"))));
        assert!(dev.terminate().success());
    }
}

#[test]
fn an_http_server_is_protected_and_each_end_of_a_call_has_its_exit_code() {
    let desk = Desk::new();
    let (sample, _) = desk.dev(" --dir sample");
    assert_has(&stdout(&desk.run("call create_refund charge_id=ch_105 amount=50")), "succeeded");
    let denied = desk.run("call create_refund charge_id=ch_105 amount=500000 --output json");
    assert_eq!(code(&denied), 3);
    assert_has(&stdout(&denied), r#""isError":true"#);
    let error: Value = serde_json::from_str(stderr(&denied).lines().last().unwrap()).unwrap();
    assert_eq!(error["error"]["code"], "TB-CALL-DENIED");
    assert_refused(&desk.run("call --server nothing"), 6, "TB-CALL-NOT-FOUND");

    let shown = stdout(&desk.run("server show sample --dir sample --output json"));
    let url = serde_json::from_str::<Value>(&shown).unwrap()["url"].as_str().unwrap().to_owned();
    let (_dev, _) = desk.dev(&format!(" {url} --server shop --dir gateway --read-only"));
    assert_has(&stderr(&desk.run("call list_charges")), "several `tollbook dev` are running");
    assert_eq!(code(&desk.run("call list_charges --dir gateway")), 0);
    assert_refused(&desk.run("call create_refund amount=1 --dir gateway"), 3, "TB-CALL-DENIED");
    assert!(sample.terminate().success());
    for _ in 0..3 {
        assert_refused(&desk.run("call list_charges"), 75, "TB-CALL-NOT-SENT");
    }
    assert_has(&stdout(&desk.run("status --dir gateway")), "server `shop` is failing");
    assert_eq!(code(&desk.run("grant revoke dev --dir gateway")), 0);
    assert_refused(&desk.run("call list_charges"), 5, "TB-CALL-TOKEN");
}

#[test]
fn a_start_that_cannot_work_ends_with_its_cause() {
    let desk = Desk::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    fs::write(desk.0.path().join("fails.sh"), "echo 'API_KEY is required' >&2; exit 1").unwrap();
    fs::write(desk.0.path().join("mkdir.sh"), r#"echo "Permission denied: '/opt/a'" >&2"#).unwrap();
    for (line, cause) in [
        ("dev -- bash mkdir.sh --db /opt/a/b/c.db", "add `--write /opt/a/b`"),
        ("dev -- no-such-command", "no-such-command"),
        ("dev -- bash fails.sh", "API_KEY is required"),
        ("dev --env NOT_SET_ANYWHERE -- true", "`NOT_SET_ANYWHERE` is not set"),
        ("dev --read missing -- true", "`missing` does not exist"),
        ("dev --write notes.sh/below -- true", "cannot create `notes.sh/below`"),
        ("dev --write new/folder -- true", "created `new/folder`"),
        ("dev http://127.0.0.1:1/mcp", "runs at this URL"),
        ("dev npx", "put `--` before a command"),
        (&format!("dev --port {port} -- bash notes.sh"), "TB-NODE-BIND"),
    ] {
        let output = desk.run(line);
        assert_ne!(code(&output), 0, "{line}");
        assert_has(&stderr(&output), cause);
    }
}

/// A process inside a sandbox cannot mount, so nesting simulates a system that forbids namespaces.
#[test]
fn without_namespaces_the_network_is_not_opened_unasked() {
    let desk = Desk::new();
    let outer = TempDir::new().unwrap();
    let private = outer.path().canonicalize().unwrap();
    fs::create_dir(private.join("own")).unwrap();
    let line = format!(
        "confine --memory=4000000000 --own={private}/own --private={private} --write={work} \
         --directory={work} -- {binary} dev --dir gateway -- true",
        private = private.display(),
        work = desk.0.path().display(),
        binary = binary().display(),
    );
    let refused = desk.run(&line);
    assert_ne!(code(&refused), 0);
    assert_has(&stderr(&refused), "or pass `--network any`");
}

#[test]
fn lists_are_filtered_and_errors_come_as_json_too() {
    let desk = Desk::new();
    let (_dev, _) = desk.dev(" --dir gateway");
    let run = |line: &str| desk.run(&format!("{line} --dir gateway --output json"));
    assert_eq!(code(&run("grant create bot --server sample --user Anna")), 0);
    for (filter, count) in
        [("--server sample", 2), ("--user anna", 1), ("--status live", 2), ("--status revoked", 0)]
    {
        let grants: Vec<Value> =
            serde_json::from_slice(&run(&format!("grant list {filter}")).stdout).unwrap();
        assert_eq!(grants.len(), count, "{filter}");
    }
    for (line, exit, error_code) in [
        ("grant list --server nothing", 6, "TB-ADMIN-SERVER-UNKNOWN"),
        ("guardrail show nothing", 6, "TB-ADMIN-GUARDRAIL"),
        ("grant list --nothing", 2, "TB-USAGE"),
    ] {
        let output = run(line);
        assert_refused(&output, exit, error_code);
        let json: Value = serde_json::from_str(stderr(&output).lines().last().unwrap()).unwrap();
        assert_eq!(json["error"]["code"], error_code);
        assert_eq!(json["error"]["exit"], exit);
    }
}
