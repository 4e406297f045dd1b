//! Hook messages, and what a policy sees of them.
#![cfg(test)]

use std::collections::BTreeSet;

use serde_json::{Value, json};

use tollbook_hooks::HookClient::{self, ClaudeCode, Codex, Cursor, GeminiCli};
use tollbook_hooks::{HookEvent, HookPhase, HookStatus, ReportOutline, TOOLS};

/// A call of `Bash` in `/w/app`, with some fields replaced.
fn event(client: HookClient, fields: &Value) -> HookEvent {
    let mut message = json!({
        "hook_event_name": client.before_event(), "session_id": "s", "cwd": "/w/app",
        "workspace_roots": ["/w/app"], "tool_name": "Bash", "tool_input": {"command": "ls"},
    });
    message.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    HookEvent::parse(client, message.to_string().as_bytes()).unwrap()
}

fn call(client: HookClient, tool: &str, input: &Value) -> HookEvent {
    event(client, &json!({"tool_name": tool, "tool_input": input}))
}

fn arguments(event: &HookEvent) -> Value {
    event.arguments(Some("/w"), None).parse().unwrap()
}

#[test]
fn every_row_maps_to_its_tool_and_arguments() {
    let mut tools = BTreeSet::new();
    let rows = include_str!("data/tools.txt").lines();
    for row in rows.filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let (sent, wanted) = row.split_once(" => ").unwrap();
        let sent = Vec::from_iter(sent.splitn(3, ' '));
        let (tool, wanted) = wanted.split_once(' ').unwrap();
        let mut wanted: Value = wanted.parse().unwrap();
        if wanted.is_array() {
            wanted = json!({"workspace_paths": wanted});
        }
        for name in sent[1].split('|') {
            let event =
                call(HookClient::from_name(sent[0]).unwrap(), name, &sent[2].parse().unwrap());
            assert_eq!((event.tool(), event.cwd.as_deref()), (tool, Some("/w/app")), "{row}");
            wanted["tool"] = name.into();
            for (key, value) in wanted.as_object().unwrap() {
                assert_eq!(arguments(&event)[key], *value, "{row}");
            }
        }
        tools.insert(tool);
    }
    assert_eq!(tools, TOOLS.into());
}

#[test]
fn a_tool_that_also_names_local_files_is_then_a_read_or_a_write() {
    let upload = json!({"action": "upload_asset", "file_path": ".credentials.json"});
    let several = json!({"action": "upload_asset", "file_paths": [7, "/etc/a"]});
    let download = json!({"action": "read_asset", "out_dir": "/etc"});
    for (client, name, input, tool, path) in [
        (ClaudeCode, "Projects", json!({"path": "a", "local_path": ".env"}), "read", "app/.env"),
        (ClaudeCode, "Artifact", upload, "read", "app/.credentials.json"),
        (ClaudeCode, "Artifact", several, "read", "/etc/a"),
        (ClaudeCode, "Artifact", download, "write", "/etc"),
        (ClaudeCode, "Workflow", json!({"scriptPath": "a.js"}), "read", "app/a.js"),
        (Cursor, "FetchMcpResource", json!({"download_path": "/etc/a"}), "write", "/etc/a"),
    ] {
        let mut event = call(client, name, &input);
        let first_key = event.pairing_key();
        assert!(event.turn_into_write(), "{input}");
        assert_eq!((event.tool(), &arguments(&event)["workspace_paths"]), (tool, &json!([path])));
        assert_ne!(event.pairing_key(), first_key);
    }
    assert!(!call(ClaudeCode, "Artifact", &json!({"action": "list"})).turn_into_write());
    assert!(!call(ClaudeCode, "Projects", &json!({"path": ".env"})).turn_into_write());
}

#[test]
fn no_path_is_relative_without_a_known_directory_and_workspace() {
    let mut read = json!({"tool_name": "Read", "tool_input": {"file_path": "a"}});
    let outside: Value = event(ClaudeCode, &read).arguments(None, None).parse().unwrap();
    assert_eq!(outside["workspace_paths"], json!(["/w/app/a"]));
    read["cwd"] = "~/w".into();
    let at_home = event(ClaudeCode, &read);
    assert_eq!(at_home.cwd, None);
    assert_eq!(arguments(&at_home)["workspace_paths"], json!(["unresolved:/~/w/a"]));
}

#[test]
fn a_windows_path_resolves_unless_it_may_name_another_file() {
    let rows = include_str!("data/windows.txt").lines();
    for row in rows.filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let (path, wanted) = row.split_once(" => ").unwrap();
        let read =
            json!({"cwd": r"C:\Shop", "tool_name": "Read", "tool_input": {"file_path": path}});
        let read = event(ClaudeCode, &read);
        let seen: Value = read.arguments(read.cwd.as_deref(), None).parse().unwrap();
        assert_eq!(seen["workspace"], "/drive-c/Shop");
        assert_eq!(seen["workspace_paths"], Value::from_iter(wanted.split(' ')), "{row}");
    }
}

#[test]
fn powershell_is_never_read_as_bash_with_a_known_directory() {
    let on_windows = json!({"cwd": r"C:\w"});
    assert_eq!(event(ClaudeCode, &on_windows).tool(), "shell");
    let mut of_codex = event(Codex, &on_windows);
    let mut of_claude = call(ClaudeCode, "PowerShell", &json!({"command": "ls"}));
    assert_eq!([of_codex.tool(), of_claude.tool()], ["powershell"; 2]);
    of_codex.without_powershell();
    of_claude.without_powershell();
    assert_eq!([of_codex.tool(), of_claude.tool()], ["shell", "unknown"]);
    assert_eq!(
        (&arguments(&of_codex)["cwd"], of_codex.cwd),
        (&json!("unresolved:/drive-c/w"), None)
    );
}

#[test]
fn a_calls_directory_does_not_become_the_workspace() {
    let message = event(Codex, &json!({"cwd": "/"})).with_machine("linux", Some("/w"), &[]);
    let relayed = HookEvent::parse(Codex, message.as_bytes()).unwrap();
    assert_eq!(relayed.cwd.as_deref(), Some("/w"));
    assert_eq!(arguments(&relayed)["cwd"], "/");
    assert_eq!(relayed.with_machine("linux", Some("/other"), &[]), message);
}

#[test]
fn too_many_paths_end_in_an_unresolved_one() {
    let patch = call(Codex, "apply_patch", &json!({"command": "*** Add File: a\n".repeat(5_000)}));
    let glob = call(ClaudeCode, "Glob", &json!({"pattern": "{a,b}".repeat(500)}));
    for (event, count) in [(patch, 1_001), (glob, 1)] {
        let paths = arguments(&event)["paths"].as_array().unwrap().clone();
        assert_eq!(paths.len(), count);
        assert!(paths[count - 1].as_str().unwrap().starts_with("unresolved:/"));
    }
}

#[test]
fn a_changed_format_is_a_call_of_the_unknown_tool() {
    for field in ["hook_event_name", "tool_name", "tool_input"] {
        let event = event(Codex, &json!({field: 7}));
        assert_eq!((event.phase, event.tool()), (HookPhase::Before, "unknown"), "{field}");
    }
    let renamed = HookEvent::parse(Codex, br#"{"call":"ls"}"#).unwrap();
    assert_eq!(arguments(&renamed)["input"], json!({"call": "ls"}));
}

#[test]
fn an_ambiguous_message_is_an_error_that_names_the_cause() {
    let deep = "[".repeat(100_000);
    for (message, cause) in [
        (&b"[]"[..], "not a JSON object"),
        (b"{}{}", "not valid"),
        (br#"{"a":"\ud83d"}"#, "surrogate"),
        (b"{\"a\":\"\xff\"}", "UTF-8"),
        (br#"{"tool_input":{"command":"ls","command":"rm"}}"#, "already has"),
        (br#"{"hook_event_name":"PostToolUse","hook_event_name":"x"}"#, "already has"),
        (deep.as_bytes(), "nested"),
    ] {
        let error = HookEvent::parse(Codex, message).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn an_outcome_has_its_status_and_any_result() {
    use HookStatus::{Cancelled, Failed, Ok};
    for (client, name, key, result, status) in [
        (Codex, "PostToolUse", "tool_response", r#""\\ud83d \ud83d\ude00 \ud83e""#, Ok),
        (Codex, "PostToolUse", "tool_response", r#"{"isError":true}"#, Failed),
        (ClaudeCode, "PostToolUse", "tool_response", r#"{"interrupted":true}"#, Cancelled),
        (ClaudeCode, "PostToolUseFailure", "error", r#""Exit code 1""#, Failed),
        (GeminiCli, "AfterTool", "tool_response", r#"{"error":{}}"#, Failed),
    ] {
        let message = format!(r#"{{"hook_event_name":"{name}","{key}":{result}}}"#);
        let event = HookEvent::parse(client, message.as_bytes()).unwrap();
        let result = &*result.replace("d83e", "fffd");
        assert_eq!((event.phase, event.result()), (HookPhase::After(status), result));
    }
}

#[test]
fn only_the_messages_of_one_call_share_a_pairing_key() {
    let key = |fields| event(Codex, &fields).pairing_key();
    let before = key(json!({}));
    assert_eq!(before, key(json!({"hook_event_name": "PostToolUse", "tool_response": ""})));
    assert_ne!(before, key(json!({"session_id": "other"})));
    assert_ne!(before, key(json!({"tool_input": {"command": "pwd"}})));
    let with_id = key(json!({"tool_use_id": "1"}));
    assert_eq!(with_id, key(json!({"tool_use_id": "1", "cwd": "/after/cd"})));
    assert_ne!(with_id, key(json!({"tool_use_id": "2"})));
}

#[test]
fn only_the_managed_entrys_calls_are_skipped() {
    let is_skipped = |client, tool, server| {
        let fields = json!({
            "tool_name": tool, "tool_input": {"server": server}, "mcp_server": {"name": server},
        });
        event(client, &fields).is_managed_mcp("own")
    };
    assert!(is_skipped(ClaudeCode, "mcp__own__pay", "own"));
    assert!(is_skipped(Codex, "mcp__own__pay", ""));
    assert!(is_skipped(Codex, "read_mcp_resource", "own"));
    assert!(!is_skipped(Codex, "read_mcp_resource", "other"));
    assert!(!is_skipped(Codex, "mcp__own2__pay", ""));
    assert!(!is_skipped(ClaudeCode, "mcp__own__x__pay", "own__x"));
    assert!(!is_skipped(ClaudeCode, "Bash", "own"));
    assert!(!is_skipped(GeminiCli, "mcp__own__pay", "own"));
}

#[test]
fn a_worktree_inside_the_first_directory_is_the_workspace() {
    for (cwd, workspace) in [
        ("/w/.claude/worktrees/a", "/w/.claude/worktrees/a"),
        ("/w/.claude/worktrees/a/src", "/w/.claude/worktrees/a"),
        ("/w/.claude/worktrees", "/w"),
        ("/x/.claude/worktrees/a", "/w"),
    ] {
        assert_eq!(arguments(&event(ClaudeCode, &json!({"cwd": cwd})))["workspace"], workspace);
    }
}

#[test]
fn only_a_command_that_is_nothing_but_a_patch_loses_its_text() {
    let outline = |command: &str| {
        let mut event = call(Codex, "Bash", &json!({"command": command}));
        event.without_patch_text();
        arguments(&event)["command"].take()
    };
    let patch = "apply_patch <<'E'\n*** Add File: a\n+secret\nE";
    assert_eq!(outline(&format!("{patch}\n")), "apply_patch <<'E'\n*** Add File: a\nE");
    assert_eq!(
        outline(&format!("cd a && {patch}")),
        "cd a && apply_patch <<'E'\n*** Add File: a\nE"
    );
    for other in [
        format!("cd a | sh && {patch}"),
        format!("{patch}\nrm a"),
        format!("{patch}\nrm a\nE"),
        format!("cd /; {patch}"),
        patch.replace("'E'", "E"),
        patch.replace("'E'", "'E' | sh"),
        "apply_patch <<'E'; sh <<'E'\nrm a\nE'; sh <<'E".to_owned(),
    ] {
        assert_eq!(outline(&other), other);
    }
}

/// The tool, and the paths that a policy sees in the session's first directory.
fn seen(event: &HookEvent) -> (&'static str, Value) {
    let mut arguments: Value = event.arguments(event.cwd.as_deref(), None).parse().unwrap();
    (event.tool(), arguments["workspace_paths"].take())
}

#[test]
fn cursor_keeps_its_tools_with_any_roots() {
    for (roots, path, wanted) in [
        (json!(["/c:/app"]), r"c:\app\a", "a"),
        (json!(["/c:/app"]), "/c:/other/a", "/drive-c/other/a"),
        (json!([]), "/home/ann/a", "/home/ann/a"),
        (json!([]), r"c:\a", "/drive-c/a"),
        (json!([]), "a", "unresolved:/a"),
        (json!(["/one", "/two"]), "/two/a", "a"),
        (json!(["/one", "/two"]), "/three/a", "/three/a"),
    ] {
        let fields = json!({
            "cwd": null, "workspace_roots": roots, "tool_name": "Read",
            "tool_input": {"file_path": path},
        });
        assert_eq!(seen(&event(Cursor, &fields)), ("read", json!([wanted])), "{fields}");
    }
}

#[test]
fn a_command_is_powershell_if_a_path_or_the_hook_says_windows() {
    for (key, value, wanted) in [
        ("workspace_roots", json!(["/c:/app"]), "powershell"),
        ("transcript_path", json!(r"C:\a.jsonl"), "powershell"),
        ("hook_platform", json!("windows"), "powershell"),
        ("hook_platform", json!("macos"), "shell"),
    ] {
        let mut fields = json!({"cwd": null, "workspace_roots": [], "tool_name": "Shell"});
        fields[key] = value;
        assert_eq!(event(Cursor, &fields).tool(), wanted, "{fields}");
    }
}

#[test]
fn on_macos_a_path_also_has_the_spelling_of_the_policy() {
    let input = json!({"file_path": "/users/ann/App/Secrets/A"});
    let mut read = event(
        ClaudeCode,
        &json!({"cwd": "/Users/ann/app", "tool_name": "Read", "tool_input": input}),
    );
    assert!(read.has_paths_in_any_case());
    read.list_spellings_of(["secrets", "Secrets", "secret", ""].map(str::to_owned).into());
    assert_eq!(seen(&read).1, json!(["Secrets/A", "secrets/A"]));
    assert!(!call(ClaudeCode, "Read", &input).has_paths_in_any_case());
}

#[test]
fn a_patch_that_codex_does_not_report_again_is_a_write_too() {
    let patch = "apply_patch <<'E'\n*** Add File: a\n+text\nE";
    for (command, wanted) in [
        (patch.to_owned(), None),
        ("grep apply_patch notes".to_owned(), None),
        (format!("cd src && {patch}"), Some("src/a")),
        (format!("cd /etc && {patch}"), Some("/etc/a")),
        (format!("cd \"$HOME\"; {patch}"), Some("unresolved:/a")),
    ] {
        let mut event = call(Codex, "Bash", &json!({"command": command}));
        let found = event.turn_into_write().then(|| seen(&event));
        assert_eq!(found, wanted.map(|path| ("write", json!([path]))), "{command}");
    }
}

#[test]
fn an_outline_has_the_tool_and_the_size_of_a_result_but_never_a_call() {
    let result = json!({"stdout": "a\"},\\".repeat(50_000), "more": [{"error": 1}]});
    for (name, command, expected) in [
        ("PostToolUse", "a".repeat(100_000), Some("shell")),
        ("PostToolUse", "\u{1}".repeat(100_000), Some("shell")),
        ("PreToolUse", "ls".to_owned(), None),
    ] {
        let message = json!({
            "hook_event_name": name, "cwd": "/w/app", "tool_name": "Bash",
            "tool_input": {"command": command}, "tool_response": result, "tool_use_id": "1",
        });
        let mut outline = ReportOutline::default();
        for piece in message.to_string().as_bytes().chunks(7) {
            outline.push(piece);
        }
        let found = outline.report(ClaudeCode).map(|(report, bytes)| (report.tool(), bytes));
        assert_eq!(found, expected.map(|tool| (tool, result.to_string().len() as u64)));
    }
}
