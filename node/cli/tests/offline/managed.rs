//! `client config --managed` and `client check --managed`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::{TempDir, tempdir};

use tollbook_hooks::HookClient;
use tollbook_kit::{assert_has, assert_refused, code, output_of, stderr, stdout, tollbook};

const GATEWAY: &str = "--gateway=https://gateway.example:7300/mcp/";
const CLAUDE: &str = "claude-code/managed-settings.d/50-tollbook.json";
const CODEX: &str = "codex/requirements.toml";
const GEMINI: &str = "gemini-cli/settings.json";

fn config(root: &TempDir, flags: &[&str]) -> Output {
    output_of(
        tollbook().args(["client", "config", "--managed", "--out"]).arg(root.path()).args(flags),
    )
}

fn check(root: &TempDir, flags: &[&str]) -> Output {
    output_of(tollbook().args(["client", "check", "--managed"]).arg(root.path()).args(flags))
}

fn written(flags: &[&str]) -> TempDir {
    let root = tempdir().unwrap();
    let output = config(&root, flags);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    root
}

fn assert_reported(root: &TempDir, finding: &str) {
    let output = check(root, &["--gateway=gateway.example"]);
    assert_has(&stdout(&output), finding);
    assert_eq!(code(&output), if finding.is_empty() { 0 } else { 3 }, "{}", stdout(&output));
}

#[test]
fn the_generated_files_pass_the_check() {
    for (flags, kind) in [
        (&[GATEWAY][..], "\"http\""),
        (&[GATEWAY, "--command-hook", "--ca-file=/ca.pem"], "--ca-file /ca.pem"),
        (&["--gateway=https://[fd00::1]:7300"], "\"command\""),
    ] {
        let root = written(flags);
        assert_has(&fs::read_to_string(root.path().join(CLAUDE)).unwrap(), kind);
        let output = check(&root, &flags[..1]);
        assert_eq!((code(&output), &*stdout(&output)), (0, ""));
        assert_eq!(code(&check(&root, &["--gateway=other.example"])), 3);
    }
}

#[test]
fn every_weakening_edit_is_reported_and_no_other() {
    let root = written(&[GATEWAY]);
    let rows = fs::read_to_string(crate::data("managed_edits.txt")).unwrap();
    for row in rows.lines().filter(|row| !row.starts_with('#')) {
        let row = Vec::from_iter(row.split('|').map(str::trim));
        let file = root.path().join(if row[0] == "claude" { CLAUDE } else { row[0] });
        let text = fs::read_to_string(&file).unwrap();
        assert_has(&text, row[1]);
        fs::write(&file, text.replace(row[1], row[2])).unwrap();
        assert_reported(&root, row[3]);
        fs::write(&file, text).unwrap();
    }
}

#[test]
fn missing_overridden_and_writable_files_are_reported() {
    let root = written(&[GATEWAY, "--for=claude-code"]);
    assert_reported(&root, "requirements.toml:1: error[unmanaged]: the file is missing");
    let own = root.path().join(CLAUDE);
    fs::rename(&own, root.path().join("claude-code/managed-settings.json")).unwrap();
    assert_eq!(code(&check(&root, &[GATEWAY, "--for=claude-code"])), 0);
    fs::write(own.with_file_name("90-debug.json"), r#"{"disableAllHooks": true}"#).unwrap();
    assert_reported(&root, "disableAllHooks");
    fs::set_permissions(own.parent().unwrap(), Permissions::from_mode(0o1777)).unwrap();
    assert_reported(&root, "managed-settings.d:1: error[unmanaged]: other users can change");
}

#[test]
fn other_settings_are_replaced_only_with_force() {
    let root = written(&[GATEWAY, "--for=gemini"]);
    assert_has(&stdout(&config(&root, &[GATEWAY, "--for=gemini"])), "unchanged");
    fs::write(root.path().join(GEMINI), "{\"ui\": {}}").unwrap();
    assert_refused(&config(&root, &[GATEWAY]), 6, "TB-MANAGED");
    assert_eq!(fs::read_to_string(root.path().join(GEMINI)).unwrap(), "{\"ui\": {}}");
    assert!(!root.path().join(CODEX).exists());
    assert_has(&stdout(&config(&root, &[GATEWAY, "--force"])), "replaced");
    assert_reported(&root, "");
}

#[test]
fn an_unsafe_url_or_path_is_refused() {
    for flags in [
        &["--gateway=http://gateway.example"][..],
        &["--gateway=https://user:password@gateway.example"],
        &["--gateway=https://gateway.example/$HOME"],
        &[GATEWAY, "--binary=tollbook"],
        &[GATEWAY, "--binary=/opt/it's/tollbook"],
        &[GATEWAY, "--system=windows", "--binary=/opt/tollbook"],
        &[GATEWAY, "--system=windows", r"--ca-file=C:\it’s\$HOME.pem"],
    ] {
        assert_refused(&config(&tempdir().unwrap(), flags), 2, "TB-USAGE");
    }
}

#[test]
fn a_hook_that_runs_another_executable_is_reported() {
    for (binary, exit) in [("--binary=/opt/tollbook-1", 0), ("--binary=/tollbook/true", 3)] {
        let root = written(&[GATEWAY, binary]);
        assert_eq!(code(&check(&root, &[GATEWAY])), exit, "{binary}");
    }
}

#[test]
fn a_missing_or_crashing_binary_blocks_a_call_but_fails_no_outcome() {
    for binary in ["--binary=/no/such/tollbook", "--binary=/bin/false"] {
        let root = written(&[GATEWAY, binary]);
        let settings: Value =
            fs::read_to_string(root.path().join(GEMINI)).unwrap().parse().unwrap();
        let run = |event: &str| {
            let command = settings["hooks"][event][0]["hooks"][0]["command"].as_str().unwrap();
            output_of(Command::new("sh").args(["-c", command]))
        };
        assert_eq!((code(&run("BeforeTool")), code(&run("AfterTool"))), (2, 0));
        assert_has(&stderr(&run("BeforeTool")), "Tollbook blocked this call");
    }
}

#[test]
fn the_files_of_every_system_and_stage_pass_their_check_and_a_pilots_fail_the_default() {
    let clients = HookClient::ALL.map(|client| format!("--for={}", client.name()));
    for system in ["--system=linux", "--system=macos", "--system=windows"] {
        for (stage, exit) in [("--stage=pilot", 3), ("--stage=enforce", 0)] {
            let mut flags = Vec::from_iter(clients.iter().map(String::as_str));
            flags.extend([GATEWAY, system]);
            let root = written(&[&flags[..], &[stage, "--sign-in"]].concat());
            let output = check(&root, &[&flags[..], &[stage]].concat());
            assert_eq!((code(&output), &*stdout(&output)), (0, ""), "{system} {stage}");
            for client in &clients {
                let output = check(&root, &[GATEWAY, system, client]);
                assert_eq!(code(&output), exit, "{system} {stage} {client}");
            }
            let tokens = output_of(Command::new("grep").args(["-r", "TOKEN"]).arg(root.path()));
            assert_eq!(stdout(&tokens), "");
        }
    }
}

#[test]
fn a_pilot_turns_nothing_off_and_blocks_only_if_the_binary_says_so() {
    let folder = tempdir().unwrap();
    let binary = folder.path().join("tollbook");
    let root = written(&[GATEWAY, "--stage=pilot", &format!("--binary={}", binary.display())]);
    let limits = "(?i)managed_?hooks_?only|allowed|tty|identity|onFailure|managed-server";
    let found = output_of(Command::new("grep").args(["-rP", limits]).arg(root.path()));
    assert_eq!((code(&found), &*stdout(&found)), (1, ""));
    assert!(!root.path().join("claude-code/managed-mcp.json").exists());
    let settings: Value = fs::read_to_string(root.path().join(GEMINI)).unwrap().parse().unwrap();
    let command = settings["hooks"]["BeforeTool"][0]["hooks"][0]["command"].as_str().unwrap();
    let run = || code(&output_of(Command::new("sh").args(["-c", command])));
    assert_eq!(run(), 0);
    for (script, exit) in [("exit 2", 2), ("kill -9 $$", 0)] {
        fs::write(&binary, script).unwrap();
        fs::set_permissions(&binary, Permissions::from_mode(0o755)).unwrap();
        assert_eq!(run(), exit, "{script}");
    }
}
