//! Administering hooks servers, and the evidence of their calls.

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, run, stderr, stdout};

use crate::console::two_person_routes::{make_strict, submit};
use crate::injection::recheck::{IDENTITY, RECIPIENT};
use crate::oauth::fixture::SsoFixture;
use crate::tools::fixture::{Agent, ClusterFixture, message_in, tool};

/// A node with the hooks server `own`, and Ann's Claude Code under the policy `own`.
fn with_hooks(tools: &Value) -> (ClusterFixture, Agent) {
    let fixture = ClusterFixture::of(1, "");
    fixture.run("server add own --hooks", 0);
    let agent = fixture.agent("own", tools).to("hooks/claude-code");
    (fixture, agent)
}

/// Posts a hook message about the call `id`, and returns whether the gateway lets it pass.
fn hook(agent: &Agent, event: &str, (id, tool): (&str, &str)) -> bool {
    let input = match tool {
        "Bash" => json!({"command": "ls"}),
        "WebFetch" => json!({"url": "https://example.com/", "prompt": "Summarise"}),
        _ => json!({"file_path": "/project/notes"}),
    };
    let mut message = json!({
        "hook_event_name": event, "session_id": "talk", "cwd": "/project",
        "tool_use_id": id, "tool_name": tool, "tool_input": input,
    });
    match event {
        "PostToolUse" => message["tool_response"] = json!({"stdout": "the tool's output"}),
        "PostToolUseFailure" => message["error"] = json!("exit code 1"),
        _ => {}
    }
    message_in(&agent.send("POST", &message.to_string())) == json!({})
}

fn before(agent: &Agent, call: (&str, &str)) -> bool {
    hook(agent, "PreToolUse", call)
}

/// One field of each row of a JSON array.
fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

fn offline(line: &str) -> std::process::Output {
    run(&Vec::from_iter(line.split_whitespace()))
}

#[test]
fn a_hooks_server_shows_its_hook_urls_and_raises_no_warning() {
    let (fixture, _) = with_hooks(&json!({}));
    for line in [
        "server add two --hooks",
        "server set two --rename three",
        "server show own",
        "grant show own",
        "grant create bob --server own --policy own --user bob",
    ] {
        let said = fixture.run(line, 0);
        assert_has(&said, "/hooks/gemini-cli");
        assert!(!said.contains("/mcp/") && !said.contains("warning"), "{said}");
    }
    let ownerless = fixture.run("grant create job --server own --policy own", 0);
    assert_has(&ownerless, "--managed");
    assert_has(&ownerless, "has no owner");
    assert_has(&fixture.run("server tools own", 0), "shell");
    assert_has(&fixture.run("audit changes", 0), "transport: hooks");
    let diagnosis = stdout(&fixture.nodes[0].run(&["doctor"]));
    assert!(!diagnosis.is_empty() && !diagnosis.contains("`own`"), "{diagnosis}");
}

#[test]
fn a_rule_on_a_folder_covers_a_patch_after_cd_and_another_letter_case() {
    let in_secrets =
        json!({"path": "args.workspace_paths[*]", "op": "path_in", "value": ["secrets"]});
    let tools = json!({"write": {"deny_if": [{"conditions": [in_secrets]}]}});
    let fixture = ClusterFixture::of(1, "");
    fixture.run("server add own --hooks", 0);
    let codex = fixture.agent("own", &tools).to("hooks/codex");
    for (cwd, folder, passes) in [
        ("/project", "src", true),
        ("/project", "secrets", false),
        ("/project", "Secrets", false),
        ("/Users/ann/project", "Secrets", false),
    ] {
        let command = format!("cd {folder} && apply_patch <<'E'\n*** Add File: a\n+b\nE");
        let message = json!({
            "hook_event_name": "PreToolUse", "session_id": cwd, "cwd": cwd, "tool_use_id": folder,
            "tool_name": "Bash", "tool_input": {"command": command},
        });
        let response = message_in(&codex.send("POST", &message.to_string()));
        assert_eq!(response == json!({}), passes, "{message}: {response}");
    }
}

#[test]
fn a_built_in_tool_can_be_locked_by_its_name() {
    let (fixture, agent) = with_hooks(&json!({}));
    fixture.server("shop", &[json!([tool("a", "")])]);
    assert_has(
        &fixture.run("lock add --server own --tool shel --reason r", 2),
        "did you mean `shell`",
    );
    fixture.run("lock add --tool shell --reason r", 0);
    assert!(!before(&agent, ("1", "Bash")) && before(&agent, ("2", "Read")));
}

#[test]
fn commands_refuse_what_cannot_apply_to_a_hooks_server() {
    let (fixture, _) = with_hooks(&json!({}));
    fixture.server("shop", &[json!([])]);
    fixture.agent("shop", &json!({}));
    for (line, reason) in [
        ("server add two --hooks --sign-requests", "cannot be used"),
        ("server set own --url http://127.0.0.1:1/", "has no URL"),
        ("server set own --header X:text:1", "has no URL"),
        ("server set own --on-change hold", "has no URL"),
        ("server connect-oauth own", "no upstream OAuth"),
        ("server accept own --hash 00", "need no review"),
        ("grant create g --server own --server shop", "only server"),
        ("grant create g --server shop --server own", "only server"),
        ("grant add-server own shop", "only server"),
        ("grant add-server shop own", "only server"),
        ("grant remove-server own own", "revoke the grant"),
    ] {
        assert_has(&fixture.run(line, 2), reason);
    }
    let body = r#"{"name": "shop", "hooks": true}"#;
    let changed = fixture.api(0, &fixture.token(), "PUT servers/shop", body);
    assert_eq!(changed.json()["code"], "TB-ADMIN-HOOKS");
}

#[test]
fn a_hook_grant_never_gets_a_policy_that_cannot_apply() {
    let (fixture, _) = with_hooks(&json!({"fetch": {"labels": ["web"], "wrap": false}}));
    for (field, value) in [
        ("results", json!([{"find": "secrets", "do": "redact"}])),
        ("wrap", json!(true)),
        ("schema", json!("match")),
        ("remember", json!([{"set": "to", "rows": "result", "field": "row.to"}])),
    ] {
        let policy = json!({
            "version": "1", "sets": {"to": {"kind": "email"}},
            "tools": {"fetch": {"labels": ["web"], field: value}},
        });
        let file = fixture.file("p.json", &policy);
        fixture.run(&format!("policy apply other {file}"), 0);
        for line in [
            &format!("policy apply own {file}"),
            "grant set own --policy other",
            "grant create g --server own --policy other",
        ] {
            assert_has(&fixture.run(line, 2), &format!("cannot use `{field}`"));
        }
    }
}

#[test]
fn files_refuse_what_cannot_apply_to_a_hooks_server() {
    let (fixture, _) = with_hooks(&json!({}));
    fixture.server("shop", &[json!([])]);
    let wraps = "{document: {version: '1', tools: {fetch: {labels: [web], wrap: true}}}}";
    let new = "servers: {new: {hooks: true}}";
    let grant = "grants: {g: {server: new, policy: p}}";
    for (text, reason) in [
        ("servers: {new: {hooks: true, command: [x]}}", "has no URL"),
        ("servers: {own: {hooks: true, tools: {}}}", "pinned tools"),
        ("servers: {own: {url: 'http://127.0.0.1:1'}}", "to or from"),
        ("servers: {shop: {hooks: true}}", "to or from"),
        ("grants: {g: {servers: {own: {}, shop: {}}}}", "only server"),
        (&format!("{new}\ngrants: {{g: {{servers: {{new: {{}}}}}}}}"), "only server"),
        (&format!("policies: {{own: {wraps}}}"), "cannot use `wrap`"),
        (&format!("{new}\n{grant}\npolicies: {{p: {wraps}}}"), "cannot use `wrap`"),
    ] {
        let file = fixture.file("c.yaml", &text);
        assert_has(&fixture.run(&format!("apply {file}"), 2), reason);
    }
}

#[test]
fn a_hook_token_does_not_survive_when_files_give_its_grant_other_servers() {
    let (fixture, agent) = with_hooks(&json!({}));
    fixture.server("shop", &[json!([])]);
    let text = "grants: {own: {owner: ann, policy: own, servers: {shop: {}}}}";
    fixture.run(&format!("apply {}", fixture.file("c.yaml", &text)), 0);
    assert_has(&agent.to("mcp/").list(), "HTTP/1.1 401");
}

#[test]
fn an_sso_rule_gives_a_hooks_server_only_a_policy_that_can_apply() {
    let fixture = SsoFixture::start(1, "");
    fixture.admin(&["server", "add", "own", "--hooks"]);
    let wrapping = json!({"version": "1", "tools": {"fetch": {"labels": ["web"], "wrap": true}}});
    fixture.admin(&["policy", "apply", "wraps", &fixture.file(&wrapping)]);
    let grants = |policy| json!({"grants": [{"server": "own", "policy": policy}]});
    let (node, rules) = (&fixture.nodes[0], fixture.rules(&grants("wraps")));
    fixture.apply(&grants("all"));
    for refused in [
        node.run(&["sso", "apply", &fixture.file(&rules)]),
        node.run(&["apply", &fixture.file(&json!({"sso": rules}))]),
        node.run(&["policy", "apply", "all", &fixture.file(&wrapping)]),
    ] {
        assert_has(&(stdout(&refused) + &stderr(&refused)), "cannot use `wrap`");
    }
    fixture.admin(&["apply", &fixture.file(&json!({"sso": fixture.rules(&grants("none"))}))]);
}

#[test]
fn an_exported_hooks_server_applies_to_another_cluster() {
    let (source, _) = with_hooks(&json!({}));
    let exported = source.json("export");
    assert_eq!(exported["servers"], json!({"own": {"hooks": true}}));
    let (target, file) = (ClusterFixture::of(1, ""), source.file("all.json", &exported));
    assert_has(&target.json(&format!("apply {file}")).to_string(), "/hooks/");
    assert_eq!(target.json("export"), exported);
    target.run(&format!("plan {file} --prune"), 0);
}

#[test]
fn an_approver_sees_that_a_new_server_is_a_hooks_server() {
    let fixture = ClusterFixture::of(1, "");
    let ([root, bob, _], _) = make_strict(&fixture);
    let (_, request) = submit(&fixture, &format!("server add own --hooks {root}"));
    assert_eq!(fixture.json("server list"), json!([]));
    assert_has(&fixture.run(&format!("approval show {request} {bob}"), 0), "hooks: true");
    fixture.run(&format!("approval approve {request} {bob}"), 0);
    assert_eq!(fixture.json("server show own")["hooks"], true);
}

#[test]
fn a_restored_node_answers_hooks_under_the_same_policy() {
    let (fixture, agent) = with_hooks(&json!({"read": {"deny": "No."}}));
    assert!(before(&agent, ("1", "Bash")));
    let home = fixture.home.path().display();
    fixture.run(&format!("backup create {home}/backup"), 0);
    let restored = offline(&format!(
        "backup restore {home}/backup --dir {home}/new --grants keep --listen 127.0.0.1:0 --admin \
         127.0.0.1:0 --peer 127.0.0.1:0 --seal-key {home}/n0/keys/seal.key --trust-included"
    ));
    assert!(restored.status.success(), "{restored:?}");
    let node = Node::serve_restored(&fixture.home.path().join("new"));
    assert_eq!(node.json(&["export"]), fixture.json("export"));
    let agent = agent.at(&node);
    assert!(before(&agent, ("2", "Bash")) && !before(&agent, ("3", "Read")));
}

#[test]
fn a_call_is_listed_and_counted_once_under_its_newest_outcome() {
    let (fixture, agent) = with_hooks(&json!({"read": {"deny": "No."}}));
    fixture.run("audit capture all", 0);
    assert!(["1", "2", "3"].iter().all(|id| before(&agent, (id, "Bash"))));
    assert!(!before(&agent, ("4", "Read")));
    hook(&agent, "PostToolUseFailure", ("3", "Bash"));
    hook(&agent, "PostToolUse", ("1", "Bash"));
    let counts = eventually(|| {
        let counts = fixture.api(0, &fixture.token(), "GET counts?by=outcome", "").json();
        let outcomes = json!(["denied", "not_reported", "ok", "tool_error"]);
        (column(&counts["rows"], "outcome") == outcomes).then_some(counts)
    });
    assert_eq!(counts["total"], 4);

    let (_, auditor) = fixture.user("ida", "auditor");
    let calls = fixture.json(&format!("audit calls --conversation talk --results {auditor}"));
    assert_eq!(column(&calls, "outcome"), json!(["ok", "not_reported", "tool_error", null]));
    assert_eq!(column(&calls, "reported"), json!(vec!["hook"; 4]));
    assert_has(&calls[0]["result"].to_string(), "the tool's output");
    for (outcome, ids) in
        [("not_reported", json!(["2"])), ("ok", json!(["1"])), ("detached", json!([]))]
    {
        let found = fixture.json(&format!("audit calls --outcome {outcome}"));
        assert_eq!(column(&found, "tool_call_id"), ids);
    }
    let shown = fixture.run(&format!("audit show {}", calls[1]["call"].as_str().unwrap()), 0);
    assert_has(&shown, "not reported: the call may have run");
    assert_has(&shown, "the client enforced the decision");
}

#[test]
fn exports_of_hook_calls_verify_strictly_and_pass_a_recheck() {
    let after_reading = json!([{"path": "seen.web", "op": "gte", "value": 10}]);
    let (fixture, agent) = with_hooks(&json!({
        "fetch": {"labels": ["web"]},
        "shell": {"deny_if": [{"conditions": after_reading, "ask": "1h"}]},
    }));
    fixture.run("audit capture all", 0);
    let [approver, auditor] =
        [("ben", "approver"), ("ida", "auditor")].map(|(name, role)| fixture.user(name, role).1);
    for call in [("1", "Read"), ("2", "WebFetch"), ("3", "Bash")] {
        assert!(before(&agent, call));
    }
    hook(&agent, "PostToolUse", ("2", "WebFetch"));
    assert!(!before(&agent, ("4", "Bash")));
    let request = fixture.last("intent")["request"].take();
    fixture.run(&format!("approval approve {} {approver}", request.as_str().unwrap()), 0);
    assert!(before(&agent, ("5", "Bash")) && !before(&agent, ("6", "Bash")));

    let (home, key) = (fixture.home.path().display(), fixture.file("key", &IDENTITY));
    let recheck = |name: &str, filter: &str| {
        eventually(|| {
            offline(&format!("audit verify {home}/n0 --strict")).status.success().then_some(())
        });
        let exported = offline(&format!(
            "audit export {home}/n0 {home}/{name} {filter} --payloads --recipient {RECIPIENT} \
             {auditor}"
        ));
        assert!(exported.status.success(), "{exported:?}");
        let report = offline(&format!("audit recheck {home}/{name} -i {key} --output json"));
        let report: Value = stdout(&report).parse().unwrap();
        assert_eq!(report["calls"]["violating"], 0, "{report}");
        json!([report["calls"]["confirmed"], column(&report["not_checked"], "reason")])
    };
    assert_eq!(recheck("all", ""), json!([4, []]));
    // The approval matters only because of the bytes on the late outcome.
    assert_eq!(recheck("part", "--user ann"), json!([2, ["labels", "approver_roles"]]));
}

#[test]
fn a_policy_is_learned_replayed_and_shadowed_on_hook_calls() {
    let (fixture, agent) = with_hooks(&json!({}));
    assert!(before(&agent, ("1", "Bash")) && before(&agent, ("2", "Bash")));
    hook(&agent, "PostToolUse", ("1", "Bash"));
    let (_, auditor) = fixture.user("ida", "auditor");
    let learned = fixture.json(&format!("policy learn --server own --ask {auditor}"));
    assert_eq!(learned["calls"], 2);
    let file = fixture.file("learned.json", &learned["policy"].as_str().unwrap());
    assert_eq!(fixture.json(&format!("policy replay own {file}"))["unchanged"], 2);
    fixture.run(&format!("policy apply own {file} --shadow"), 0);
    assert!(before(&agent, ("3", "Bash")) && before(&agent, ("4", "Read")));
    let changes = &fixture.json("policy shadow own")["changes"];
    assert_eq!(
        [column(changes, "tool"), column(changes, "shadow")],
        [json!(["read"]), json!(["ask"])]
    );
    fixture.run("policy shadow own --enforce", 0);
    assert!(!before(&agent, ("5", "Read")));
}
