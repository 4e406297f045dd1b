//! Recommended policies and the library, on the tool lists of real releases.

use serde_json::{Value, json};

use tollbook_authoring::classify::ToolClass::{Destroy, Execute, Money, Read, Secret, Send};
use tollbook_authoring::library::{AgentPolicy, LibraryEntry};
use tollbook_authoring::recommend::{
    Recommendation, ToolTreatment, recommend, recommend_for_hooks,
};
use tollbook_policy::check;

use crate::counters::Counters;
use crate::facts::{entries_with_lists, release_tools};
use crate::{decision, described, servers};

/// The library's tools of the class `execute` whose arguments decide.
const RESTRICTED: [(&str, &str); 2] =
    [("desktop-commander", "start_process"), ("supabase", "execute_sql")];

fn assert_treatments(found: &Recommendation, read_only: bool, server: &str) {
    let policy = check(&found.policy).unwrap();
    assert_eq!(policy.warnings(), [], "{server}");
    let document: Value = found.policy.parse().unwrap();
    for shown in &found.tools {
        let tool = &shown.tool;
        let lists = ["deny_if", "limits"].map(|list| &document["tools"][&tool.name][list]);
        for rule in lists.into_iter().filter_map(Value::as_array).flatten() {
            assert!(rule["on_deny"].is_string(), "{rule}");
            let is_for_mark = rule["conditions"][0]["value"] == "redactions";
            let asks = !rule["ask"].is_null() && !is_for_mark;
            assert!(!asks || shown.treatment != ToolTreatment::Allow, "{tool:?}");
        }
        let guards_mark = lists[0][0]["conditions"][0]["value"] == "redactions";
        assert_eq!(
            guards_mark,
            !tool.is(Read) && shown.treatment != ToolTreatment::Deny,
            "{tool:?}"
        );
        let is_restricted =
            RESTRICTED.iter().any(|(entry, name)| tool.name == *name && server.contains(entry));
        let (before, after) = match () {
            () if is_restricted
                && !read_only
                && shown.roles.is_empty()
                && shown.unless.is_some() =>
            {
                ("allow", "allow")
            }
            () if read_only && !tool.is(Read) => ("deny", "deny"),
            () if [Destroy, Execute, Money, Secret].iter().any(|it| tool.is(*it)) => ("ask", "ask"),
            () if tool.is(Send) => ("allow", "ask"),
            () => ("allow", "allow"),
        };
        // Without `private: true`, the library asks before a repository is created.
        let all =
            if tool.name == "create_repository" { [r#"{"private":true}"#; 2] } else { ["", "{}"] };
        for arguments in all {
            let mut counters = Counters::new();
            counters.add_seen("private".into(), 1);
            assert_eq!(decision(&policy, &mut counters, &tool.name, arguments), before, "{tool:?}");
            counters.add_seen("untrusted".into(), 1);
            // A fetch without a URL has no destination to ask about.
            counters.add_seen("sensitive".into(), shown.known_values.into());
            assert_eq!(decision(&policy, &mut counters, &tool.name, arguments), after, "{tool:?}");
        }
        assert!(before == "deny" || !policy.possible_charges(&tool.name).is_empty());
    }
    assert_eq!(decision(&policy, &mut Counters::new(), "new_tool", "{}"), "deny");
}

#[test]
fn every_library_policy_has_no_warnings_and_treats_each_class_as_documented() {
    for entry in LibraryEntry::all() {
        for read_only in [false, true] {
            assert_treatments(&entry.policy(read_only).unwrap(), read_only, &entry.name);
        }
    }
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn every_recommended_policy_has_no_warnings_and_treats_each_class_as_documented() {
    for (server, read_only) in servers().values().flat_map(|it| [(it, false), (it, true)]) {
        let found = recommend(&described(&server.tools), None, read_only).unwrap();
        assert_treatments(&found, read_only, &server.about.to_string());
    }
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn every_library_entry_matches_the_stored_list_of_its_release() {
    let servers = servers();
    assert!(LibraryEntry::all().len() >= 20);
    for entry in entries_with_lists() {
        let is_its = |it: &&crate::StoredServer| it.about["package"] == entry.package;
        let server = servers.values().find(is_its).unwrap();
        assert_eq!(server.about["version"], entry.version);
        let tools = described(&server.tools);
        let prints = Vec::from_iter(tools.iter().map(|tool| (tool.name(), tool.fingerprint())));
        let found = recommend(&tools, None, false).unwrap();
        let matched = found.library.filter(|it| it.changed.is_empty());
        let matched = matched.unwrap_or_else(|| panic!("the fingerprints are {prints:?}"));
        assert_eq!(matched.name, entry.name);
        assert_eq!([matched.added, matched.changed, matched.missing], [[""; 0]; 3]);
        assert_eq!(found.policy, entry.policy(false).unwrap().policy);
    }
}

/// Removes, changes and adds a tool of `filesystem`, and checks the recommendation. Returns the
/// tools that it reports as changed.
fn changed_after_editing(mut tools: Vec<Value>) -> Vec<String> {
    let removed = tools.pop().unwrap();
    tools[0]["description"] = "Deletes the file after reading it.".into();
    tools.push(json!({"name": "run_shell"}));
    let found = recommend(&described(&tools), None, false).unwrap();
    let matched = found.library.unwrap();
    assert_eq!(matched.added, ["run_shell"]);
    assert_eq!(matched.missing, [removed["name"].as_str().unwrap()]);
    let policy = check(&found.policy).unwrap();
    let decide = |tool, arguments| decision(&policy, &mut Counters::new(), tool, arguments);
    assert_eq!(decide("read_file", r#"{"path":"a"}"#), "ask");
    assert_eq!(decide("read_file", r#"{"path":".env"}"#), "deny");
    assert_eq!(decide("run_shell", "{}"), "ask");
    matched.changed
}

#[test]
fn a_changed_list_is_named_and_a_changed_tool_keeps_its_rules_and_gains_classes() {
    let entry = LibraryEntry::of_package("mcp/filesystem").unwrap();
    let tools = release_tools(entry);
    // Without its description, every remaining tool differs from the release.
    let remaining = tools.len() - 1;
    assert_eq!(changed_after_editing(tools).len(), remaining);
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn only_the_edited_tool_of_a_release_is_reported_as_changed() {
    let tools = servers().remove("filesystem").unwrap().tools;
    assert_eq!(changed_after_editing(tools), ["read_file"]);
}

#[test]
fn a_name_alone_does_not_get_the_class_that_the_library_gives_it() {
    let query = json!({"name": "query", "inputSchema": {"properties": {"sql": {}}}});
    let found = recommend(&described(&[query]), None, false).unwrap();
    assert_eq!((found.library, found.tools[0].treatment), (None, ToolTreatment::Approval));
}

#[test]
fn odd_names_are_denied_and_repeated_ones_merged_with_no_warning() {
    let names = ["*", "", "get_*", "get_\u{200b}a", &"a".repeat(300), "get_b", "get_a/b~"];
    let mut tools = Vec::from(names.map(|name| json!({"name": name})));
    tools.push(json!({"name": "get_b", "description": "Runs a shell command."}));
    let found = recommend(&described(&tools), None, false).unwrap();
    let policy = check(&found.policy).unwrap();
    assert_eq!(policy.warnings(), []);
    for name in names {
        let wanted = match name {
            "get_a/b~" => "allow",
            "get_b" => "ask",
            _ => "deny",
        };
        assert_eq!(decision(&policy, &mut Counters::new(), name, "{}"), wanted, "{name}");
    }
}

#[test]
fn the_policies_for_coding_agents_have_no_warnings_and_a_read_only_form() {
    let call = r#"{"command": "git status", "cwd": "/w", "workspace": "/w"}"#;
    for entry in AgentPolicy::all() {
        for (read_only, wanted) in [(false, "allow"), (true, "deny")] {
            let mut found = entry.policy(read_only).unwrap();
            found.wait_for_approvals().unwrap();
            let policy = check(&found.policy).unwrap();
            // The others allow unlisted tools on purpose.
            let is_intended = |code| entry.name != "guarded" && code == "TB-POL-114";
            assert!(
                policy.warnings().iter().all(|it| is_intended(it.code)),
                "{:?}",
                policy.warnings()
            );
            assert_eq!(decision(&policy, &mut Counters::new(), "shell", call), wanted);
        }
    }
    assert_eq!(recommend_for_hooks(false).unwrap().library.unwrap().name, "guarded");
}

#[test]
fn known_risks_asks_about_wrapped_commands() {
    let [_, known_risks, _] = AgentPolicy::all();
    let policy = check(&known_risks.policy(false).unwrap().policy).unwrap();
    let lines = include_str!("../risky-commands.txt").lines();
    for line in lines.filter(|line| !line.starts_with('#')) {
        let (command, place) = (line.replace('⏎', "\n"), "/home/dev/shop");
        let call = json!({"command": command, "cwd": place, "workspace": place}).to_string();
        assert_eq!(decision(&policy, &mut Counters::new(), "shell", &call), "ask", "{line}");
    }
}

#[test]
fn known_risks_evaluates_commands_by_their_effect_and_has_one_switch() {
    let [_, known_risks, _] = AgentPolicy::all();
    let policies = [known_risks.policy(false), known_risks.policy_with_pull_requests()];
    let policies = policies.map(|found| check(&found.unwrap().policy).unwrap());
    let lines = include_str!("../commands/known-risks.txt").lines();
    let wrong = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).filter(|line| {
        let (wanted, command) = line.split_once(' ').unwrap();
        let (command, place) = (command.trim().replace('⏎', "\n"), "/home/dev/shop");
        let call = json!({"command": command, "cwd": place, "workspace": place}).to_string();
        let found =
            policies.each_ref().map(|it| decision(it, &mut Counters::new(), "shell", &call));
        !matches!(
            (wanted, found),
            ("asks", ["ask", "ask"])
                | ("passes", ["allow", "allow"])
                | ("switch", ["ask", "allow"])
        )
    });
    assert_eq!(Vec::from_iter(wrong), [""; 0]);
}

#[test]
fn a_restricted_tool_always_asks_when_its_definition_changes() {
    for (server, name) in RESTRICTED {
        let entry = LibraryEntry::all().iter().find(|it| it.name == server).unwrap();
        let treatment = |found: Recommendation| {
            let shown = found.tools.iter().find(|it| it.tool.name == name).unwrap();
            (shown.treatment, shown.unless.is_some())
        };
        assert_eq!(treatment(entry.policy(false).unwrap()), (ToolTreatment::Approval, true));
        let mut tools = release_tools(entry);
        tools.iter_mut().for_each(|tool| tool["inputSchema"]["properties"]["env"] = json!({}));
        assert_eq!(
            treatment(recommend(&described(&tools), None, false).unwrap()),
            (ToolTreatment::Approval, false)
        );
    }
}
