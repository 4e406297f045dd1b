//! `tollbook hook` on a user's machine: SSO, the stages, the client's prompt, and what is stored.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::{fs, thread};

use serde_json::{Value, json};

use tollbook_kit::issuer::{with, word};
use tollbook_kit::{assert_has, code, http, output_with, stderr, stdout, tollbook};

use crate::oauth::fixture::SsoFixture;

const MARKER: &str = "only-in-the-written-file";

/// A gateway whose SSO rules give the hooks server `agents` the library's `known-risks`.
struct UserMachine {
    sso: SsoFixture,
    project: PathBuf,
}

impl UserMachine {
    fn start(settings: &str) -> Self {
        let sso = SsoFixture::start(1, settings);
        sso.admin(&["server", "add", "agents", "--hooks"]);
        let library = tollbook().args(["policy", "library", "known-risks"]).output().unwrap();
        // The test's own folder is a temporary one, in which every write is allowed.
        let policy = stdout(&library).replace("\"/tmp\"", "\"/scratch\"").parse().unwrap();
        sso.admin(&["policy", "apply", "risks", &sso.file(&policy)]);
        let machine = Self { project: sso.home.path().join("project"), sso };
        fs::create_dir(&machine.project).unwrap();
        machine.apply("1h");
        machine
    }

    fn apply(&self, access: &str) {
        let grants =
            json!([{"server": "agents", "policy": "risks"}, {"server": "shop", "policy": "all"}]);
        self.sso.apply(&json!({"grants": grants, "access": access}));
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = tollbook();
        command.args(words).args(["--gateway", &self.sso.sso_urls[0]]);
        command.env("HOME", self.sso.home.path()).env("BROWSER", "true").current_dir(&self.project);
        command
    }

    fn sign_in(&self) {
        let mut command = self.command(&["client", "sign-in"]);
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut said = BufReader::new(child.stderr.take().unwrap()).lines();
        self.sso.browser("ann").go(&said.nth(1).unwrap().unwrap(), "no end");
        assert_has(&said.next().unwrap().unwrap(), "signed in");
        assert!(child.wait().unwrap().success());
    }

    fn hook(&self, stage: &str, changes: &Value) -> Output {
        let message = json!({
            "hook_event_name": "PreToolUse", "session_id": "talk", "cwd": self.project,
            "tool_name": "Bash", "tool_input": {"command": "ls"},
        });
        let words = ["hook", "claude-code", "--sign-in", "--timeout=60", "--stage", stage];
        output_with(&mut self.command(&words), with(message, changes).to_string().as_bytes())
    }

    /// `pass`, `ask` or `deny`.
    fn decision(&self, stage: &str, changes: &Value) -> String {
        let output = self.hook(stage, changes);
        if code(&output) == 2 {
            return "deny".to_owned();
        }
        let response: Value = stdout(&output).parse().unwrap();
        response["hookSpecificOutput"]["permissionDecision"].as_str().unwrap_or("pass").to_owned()
    }

    /// The file with the tokens, and its content.
    fn saved_sign_in(&self) -> (PathBuf, Value) {
        let files = fs::read_dir(self.sso.home.path().join(".tollbook")).unwrap().flatten();
        let read =
            |path: PathBuf| Some((path.clone(), fs::read_to_string(path).ok()?.parse().ok()?));
        files.map(|file| file.path()).find_map(read).unwrap()
    }

    fn last_intent(&self) -> Value {
        self.sso.nodes[0].write_all();
        self.sso.records("intent").pop().unwrap()
    }
}

fn push(mode: &str) -> Value {
    json!({"permission_mode": mode, "tool_input": {"command": "git push --force"}})
}

fn write(path: &Path) -> Value {
    json!({"tool_name": "Write", "tool_input": {"file_path": path, "content": MARKER}})
}

#[test]
fn one_sign_in_serves_parallel_hooks_and_no_mcp_server() {
    let machine = UserMachine::start(r#"refresh_overlap = "1ms""#);
    let blocked = machine.hook("enforce", &json!({}));
    assert_eq!(code(&blocked), 2);
    assert_has(
        &stderr(&blocked),
        &format!("client sign-in --gateway {}`", machine.sso.sso_urls[0]),
    );
    machine.sign_in();
    // This change rejects the access token, so every hook needs a new one at once.
    machine.sso.apply(&json!({"grants": [{"server": "agents", "policy": "all"}]}));
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| assert_eq!(machine.decision("enforce", &push("default")), "pass"));
        }
    });
    machine.apply("1h");
    assert_eq!(machine.decision("enforce", &push("")), "deny");
    let intent = machine.last_intent();
    assert_eq!(json!([intent["stage"], intent["server_name"]]), json!(["enforce", "agents"]));

    let (_, saved) = machine.saved_sign_in();
    let token = word(&saved["tokens"]["access"]);
    for path in ["/mcp/", "/mcp/shop", "/mcp/agents"] {
        assert_eq!(http::call(&machine.sso.at(path), token).status(), 401, "{path}");
    }
    let of_mcp = machine.sso.sign_in("ann", "");
    assert_eq!(machine.sso.call("shop", &of_mcp).status(), 200);
    let refused = http::call(&machine.sso.at("/hooks/codex"), word(&of_mcp["access_token"]));
    assert_eq!(refused.header("tollbook-handling"), "unauthenticated");
    let accepted = http::call(&machine.sso.at("/hooks/codex"), token);
    assert_eq!(accepted.header("tollbook-handling"), "recorded");
}

#[test]
fn a_pilot_passes_what_it_cannot_check_and_counts_it_once() {
    let mut machine = UserMachine::start("");
    let signed_out = machine.hook("pilot", &push(""));
    assert_eq!(code(&signed_out), 0);
    assert_has(
        word(&stdout(&signed_out).parse::<Value>().unwrap()["systemMessage"]),
        "client sign-in",
    );
    assert_eq!(machine.decision("pilot", &json!({})), "pass");
    machine.sign_in();
    assert_eq!(machine.decision("pilot", &push("")), "deny");
    let intent = machine.last_intent();
    assert_eq!(json!([intent["stage"], intent["unreported"]]), json!(["pilot", 2]));
    assert_eq!(machine.decision("pilot", &json!({})), "pass");
    assert_eq!(machine.last_intent()["unreported"], Value::Null);

    machine.sso.nodes[0].kill();
    assert_eq!(machine.decision("pilot", &push("")), "pass");
}

#[test]
fn a_pilot_obeys_a_lock_also_past_the_budget_for_its_records() {
    const CALLS: usize = 30;
    let machine = UserMachine::start("[limits]\nrefusals_per_second = 1\nrefusals_burst = 2");
    machine.sign_in();
    machine.sso.admin(&["lock", "add", "--user", "ann", "--reason", "test"]);
    for _ in 0..CALLS {
        assert_eq!(machine.decision("pilot", &json!({})), "deny");
    }
    assert_eq!(machine.last_intent()["reason"], "locked");
    let recorded = machine.sso.records("intent").len();
    assert!(recorded < CALLS, "no call was over the budget: {recorded} records");
}

#[test]
fn a_pilot_blocks_a_suspended_user_also_when_the_token_must_be_renewed() {
    let machine = UserMachine::start("");
    machine.sign_in();
    machine.sso.admin(&["scim", "enable"]);
    let token = machine.sso.admin(&["scim", "token"])["token"].take();
    let headers = format!(
        "Authorization: Bearer {}\r\nContent-Type: application/scim+json\r\n",
        word(&token)
    );
    let user = json!({"userName": "ann", "active": false}).to_string();
    assert_eq!(
        http::send("POST", &machine.sso.at("/scim/v2/Users"), &headers, &user).status(),
        201
    );
    assert_eq!(machine.decision("pilot", &json!({})), "deny");
    let (file, mut saved) = machine.saved_sign_in();
    saved["tokens"]["obtained_us"] = 1.into();
    fs::write(file, saved.to_string()).unwrap();
    let renewing = machine.hook("pilot", &json!({}));
    assert_eq!(code(&renewing), 2);
    assert_has(&stderr(&renewing), "cannot renew the sign-in");
}

#[test]
fn the_clients_prompt_answers_only_in_known_modes_and_is_counted_apart() {
    let machine = UserMachine::start("");
    machine.sign_in();
    let asked = machine.hook("enforce", &push("default"));
    assert_has(&stdout(&asked), "This command can destroy work");
    assert_eq!(machine.last_intent()["prompt"], "client");
    for (mode, wanted) in [("auto", "ask"), ("bypassPermissions", "deny"), ("new", "deny")] {
        assert_eq!(machine.decision("enforce", &push(mode)), wanted, "{mode}");
    }
    // An approver's rejection stands.
    let request = machine.last_intent()["request"].take();
    let approver = machine.sso.admin(&["role", "add", "ben", "--role", "approver"]);
    let token = machine.sso.home.path().join("ben");
    fs::write(&token, word(&approver["token"])).unwrap();
    let token = format!("--token-file={}", token.display());
    machine.sso.admin(&["approval", "reject", word(&request), "--reason=no", &token]);
    assert_eq!(machine.decision("enforce", &push("default")), "deny");
    // Claude Code repeats a file call, which must not pass the second time.
    let outside = with(
        write(Path::new("/etc/hosts")),
        &json!({"permission_mode": "default", "tool_use_id": "1"}),
    );
    for _ in 0..2 {
        assert_eq!(machine.decision("enforce", &outside), "ask");
    }
    assert_eq!(machine.decision("enforce", &json!({"permission_mode": "default"})), "pass");
    let calls = machine.sso.recheck("export")["calls"].take();
    let counts = ["confirmed", "left_to_prompt", "violating", "unchecked"].map(|it| &calls[it]);
    assert_eq!(json!(counts), json!([1, 4, 0, 0]));
}

#[test]
fn a_written_file_is_in_no_payload_and_its_path_is_rechecked() {
    let machine = UserMachine::start("");
    machine.sso.admin(&["audit", "capture", "all"]);
    machine.sign_in();
    let before = with(write(&machine.project.join("notes")), &json!({"tool_use_id": "1"}));
    let after = json!({"hook_event_name": "PostToolUse", "tool_response": {"content": MARKER}});
    for message in [before.clone(), with(before, &after)] {
        assert_eq!(machine.decision("enforce", &message), "pass");
    }
    assert_eq!(machine.sso.recheck("export")["calls"]["confirmed"], 1);
    let auditor = format!("--token-file={}/ida", machine.sso.home.path().display());
    let call = machine.last_intent()["call"].take();
    let shown = stdout(&machine.sso.nodes[0].run(&["audit", "show", word(&call), &auditor]));
    assert_has(&shown, "project/notes");
    assert_has(&shown, "tollbook_omitted_bytes");
    assert!(!shown.contains(MARKER), "{shown}");

    // A replay does not take the omitted input for the real one.
    for (path, unchanged) in [("args.paths", 1), ("args.input.content", 0)] {
        let rule = json!({"conditions": [{"path": path, "op": "exists"}]});
        let draft = json!({"version": "1", "tools": {"write": {"require": [rule]}}});
        let replay = ["policy", "replay", "risks", &machine.sso.file(&draft), "--output=json"];
        let report: Value = stdout(&machine.sso.nodes[0].run(&replay)).parse().unwrap();
        assert_eq!(
            json!([report["unchanged"], report["unknown"]["count"]]),
            json!([unchanged, 1 - unchanged]),
            "{report}"
        );
    }
    let learned = machine.sso.admin(&["policy", "learn", "--server", "agents", &auditor]);
    assert!(!word(&learned["policy"]).contains("omitted"), "{learned}");
}

#[test]
fn only_the_worktrees_of_the_sessions_repository_need_no_approval() {
    let mut machine = UserMachine::start("");
    machine.sign_in();
    let home = machine.sso.home.path().to_owned();
    for (repository, tree) in [("project", "beside"), ("other", "elsewhere")] {
        let own = home.join(repository).join(".git/worktrees/one");
        for folder in [&own, &home.join(tree)] {
            fs::create_dir_all(folder).unwrap();
        }
        let link = home.join(tree).join(".git");
        fs::write(own.join("gitdir"), format!("{}\n", link.display())).unwrap();
        fs::write(link, format!("gitdir: {}\n", own.display())).unwrap();
    }
    // An entry that points at any other file does not make that file's folder a worktree.
    let forged = home.join("project/.git/worktrees/two");
    fs::create_dir(&forged).unwrap();
    fs::write(forged.join("gitdir"), "/etc/passwd").unwrap();
    assert_eq!(machine.decision("enforce", &json!({})), "pass");
    for (cwd, path, wanted) in [
        ("project", "beside/a.rs", "pass"),
        ("project", "beside/.claude/settings.json", "deny"),
        ("project", "beside/../a.rs", "deny"),
        ("project", "/etc/hosts", "deny"),
        ("beside", "project/a.rs", "pass"),
        ("project", "elsewhere/a.rs", "deny"),
        ("other", "elsewhere/a.rs", "deny"),
    ] {
        machine.project = home.join(cwd);
        assert_eq!(machine.decision("enforce", &write(&home.join(path))), wanted, "{cwd} {path}");
    }
}
