//! The library's rules for arguments: other spellings of a guarded value, and ordinary values.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use tollbook_authoring::library::LibraryEntry;
use tollbook_policy::{Policy, check};

use crate::counters::Counters;
use crate::facts::release_tools;
use crate::{decision, stored};

fn policy(name: &str, read_only: bool) -> Policy {
    let entry = LibraryEntry::all().iter().find(|it| it.name == name);
    check(&entry.unwrap().policy(read_only).unwrap().policy).unwrap()
}

/// Each row has a decision, and the values that get it, separated by `|`.
fn assert_decisions(policy: &Policy, (tool, argument): (&str, &str), rows: &[(&str, &str)]) {
    for (wanted, values) in rows {
        for value in values.split('|') {
            let arguments = json!({argument: value}).to_string();
            let found = decision(policy, &mut Counters::new(), tool, &arguments);
            assert_eq!(found, *wanted, "{tool} {arguments}");
        }
    }
}

#[test]
fn every_rule_names_tools_and_arguments_of_its_release() {
    // Playwright and Notion accept these without declaring them.
    let undeclared = ["_meta", "archived", "erase_content", "in_trash", "is_archived"];
    for entry in LibraryEntry::all() {
        let tools = release_tools(entry);
        let file = stored(&format!("library/{}.json", entry.name));
        let file: Value = serde_json::from_str(&file).unwrap();
        for (name, listed) in file["destinations"].as_object().into_iter().flatten() {
            let tool = tools.iter().find(|it| it["name"] == *name).unwrap();
            let names = |all: &Value| {
                let names = all.as_object().unwrap().keys().map(|it| it.replace("[*]", ""));
                BTreeSet::from_iter(names.filter(|it| !undeclared.contains(&it.as_str())))
            };
            assert_eq!(names(listed), names(&tool["inputSchema"]["properties"]));
        }
        let rules = file["rules"].as_array().into_iter().flatten();
        for (path, names) in rules.flat_map(|rule| rule["arguments"].as_object().unwrap()) {
            let argument = path.split(['.', '[']).next().unwrap();
            for name in names.as_array().unwrap() {
                let tool = tools.iter().find(|it| it["name"] == *name);
                let declared = tool.unwrap()["inputSchema"]["properties"].get(argument);
                assert!(declared.is_some() || undeclared.contains(&argument), "{name} {path}");
            }
        }
    }
}

#[test]
fn no_spelling_of_the_main_branch_or_a_pipeline_passes() {
    let branches = [
        ("allow", "fix/typo|release/1.2.x|maintenance|ann/main|größe|deps/@types/node"),
        ("ask", "main|master|refs/heads/main|heads/main|HEAD|"),
        ("deny", "main#|main?a|./main|a/../main|m%61in|ma\tin|main |main\n|main/|/main"),
    ];
    let paths = [
        ("allow", "a.md|./a.md|docs/Über uns.md|app/[...id]/(a)/+page.ts|.github/a.yml"),
        ("ask", ".github/workflows/a.yml|/.github/actions/a/b|.gitlab-ci.yml |.github"),
    ];
    let disguised = ".github\\workflows\\a|.github/./workflows/a|.github//workflows/a|\
        %2egithub/workflows/a|.git\nhub/workflows/a|../pulls/1/merge|a?branch=main|a/.. ";
    for (name, path, wanted) in [("github", "path", "deny"), ("gitlab", "file_path", "ask")] {
        let (policy, tool) = (policy(name, false), "create_or_update_file");
        assert_decisions(&policy, (tool, "branch"), &branches);
        assert_decisions(&policy, (tool, "branch"), &[("allow", "fix/#12")]);
        assert_decisions(&policy, (tool, path), &paths);
        assert_decisions(&policy, (tool, path), &[(wanted, disguised)]);
    }
    let github = policy("github", false);
    assert_decisions(&github, ("push_files", "branch"), &branches);
    assert_decisions(&github, ("push_files", "branch"), &[("deny", "main#1")]);
    let folders = [("allow", "|/|.|src/|C%23/a.cs"), ("deny", "..|a/../../keys|%2e%2e")];
    assert_decisions(&github, ("get_file_contents", "path"), &folders);
    let repos = [("allow", ".github|next.js|a_b-c"), ("deny", ".|..|a/b|a#|a%2fb")];
    assert_decisions(&github, ("get_issue", "repo"), &repos);
}

#[test]
fn copies_of_credentials_are_denied_and_examples_are_not() {
    let rows = [
        ("deny", ".env|a/.env.bak|.env~|.env.private|.env.test|.env_old|#.env#|prod.env"),
        ("deny", ".ENV.|.env::$DATA|C:.env|ENV~1|.env.example/../.env|.envrc.local"),
        ("deny", "id_rsa.bak|id_ed25519_work|tls.key.old|.npmrc~|/proc/self/environ"),
        ("allow", ".env.example|.env.local.sample|.env.template|.env.dist|example.env"),
        ("allow", "env.rs|.environment|id_rsa.pub|.dockerignore|api.key.ts|vite.env.d.ts"),
    ];
    for name in ["filesystem", "desktop-commander"] {
        assert_decisions(&policy(name, false), ("read_file", "path"), &rows);
    }
}

#[test]
fn a_quick_action_does_not_merge_without_approval() {
    let rows = [
        ("ask", "/merge|a\r\n/MERGE \r\nb|/mer\rge|\r/approve|/move other/project"),
        ("allow", "/label ~bug|/close\r\nDone|Type /merge there|/tmp is full|/merge_requests"),
    ];
    assert_decisions(&policy("gitlab", false), ("create_note", "body"), &rows);
}

#[test]
fn a_read_only_policy_denies_an_argument_that_writes_a_file() {
    for (name, place) in [
        ("playwright", ("browser_console_messages", "filename")),
        ("chrome-devtools", ("lighthouse_audit", "outputDirPath")),
    ] {
        assert_decisions(&policy(name, false), place, &[("ask", "src")]);
        assert_decisions(&policy(name, true), place, &[("deny", "src")]);
    }
}

#[test]
fn an_edit_or_an_argument_that_sends_needs_approval_only_after_reading() {
    let (draft, url) = ("draft_gmail_message", r#"{"attachments":[{"url":"https://a.example"}]}"#);
    for (name, tool, arguments, wanted) in [
        ("gitlab", "update_issue_note", "{}", "ask"),
        ("gitlab", "publish_draft_note", "{}", "ask"),
        ("google-workspace", draft, url, "ask"),
        ("google-workspace", draft, r#"{"attachments":[{"content":"AA=="}]}"#, "allow"),
    ] {
        let (policy, mut counters) = (policy(name, false), Counters::new());
        assert_eq!(decision(&policy, &mut counters, tool, arguments), "allow");
        counters.add_seen("untrusted".into(), 1);
        assert_eq!(decision(&policy, &mut counters, tool, arguments), wanted);
    }
}

#[test]
fn a_command_names_a_package_alone_with_a_version_or_in_a_path() {
    for (command, wanted) in [
        ("npx -y @brave/brave-search-mcp-server@2.1.4", Some("brave")),
        ("uvx --from=mcp-server-time==2026.10.19 serve", Some("time")),
        ("/opt/venv/bin/mcp-server-git --repository /src/tavily-mcp", Some("git")),
        ("node /opt/node_modules/tavily-mcp/build/index.js", Some("tavily")),
        ("npx mcp-server-github", None),
        ("npx my-tavily-mcp", None),
        ("npx @another/tavily-mcp", None),
    ] {
        let words = Vec::from_iter(command.split(' ').map(str::to_owned));
        let found = LibraryEntry::of_command(&words).map(|entry| entry.name.as_str());
        assert_eq!(found, wanted, "{command}");
    }
}

#[test]
fn unknown_hosts_are_not_taken_for_no_network() {
    let hint = |package| LibraryEntry::of_package(package).unwrap().sandbox_hint();
    assert!(hint("mcp-server-fetch").contains("reaches public hosts,"));
    assert!(hint("mcp-server-time").contains("reaches no host,"));
    assert!(hint("airtable-mcp-server").contains("api.airtable.com, content.airtable.com"));
}
