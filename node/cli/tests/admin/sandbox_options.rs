//! Setting the sandbox options of a stdio server by command, through the API and from files.

use serde_json::{Value, json};

use tollbook_kit::{assert_has, text, tollbook};

use crate::tools::fixture::ClusterFixture;

const SANDBOXED: &str = "\n[stdio]\nmode = \"confined\"\n";
const ALL_FLAGS: &str = "--network api.example.com --network *.example.org:8443 \
    --private-network 10.0.0.0/8 --read /usr/share --home-per-user";

fn all_options() -> Value {
    json!({
        "network": ["api.example.com", "*.example.org:8443"],
        "private_networks": ["10.0.0.0/8"],
        "reads": ["/usr/share"],
        "home_per_user": true,
    })
}

/// Runs `server add WORDS --stdio -- COMMAND`, and returns its stderr. The tests' commands exit at
/// once, and connect to nothing.
#[track_caller]
fn add_command(fixture: &ClusterFixture, words: &str, command: &str, code: i32) -> String {
    let mut add = tollbook();
    add.args(["server", "add", "--stdio", "--dir"]);
    add.arg(&fixture.nodes[0].dir).args(words.split_whitespace());
    let output = add.arg("--").args(command.split(' ')).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
    text(&output.stderr)
}

#[track_caller]
fn add(fixture: &ClusterFixture, words: &str, code: i32) -> String {
    add_command(fixture, words, "true", code)
}

fn default_options() -> Value {
    json!({"observe": true, "reads": [], "home_per_user": true})
}

fn offline_options() -> Value {
    json!({"network": [], "reads": [], "home_per_user": true})
}

fn sandbox(fixture: &ClusterFixture) -> Value {
    fixture.json("server show s")["sandbox"].clone()
}

fn file_with(fixture: &ClusterFixture, sandbox: &str) -> String {
    let yaml = format!("servers:\n  s:\n    command: ['true']\n    {sandbox}\n");
    fixture.file("c.yaml", &yaml)
}

#[test]
fn server_set_changes_only_the_options_that_it_names() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    add(&fixture, &format!("s {ALL_FLAGS}"), 0);
    assert_eq!(sandbox(&fixture), all_options());
    let shown = fixture.run("server show s", 0);
    for value in ["api.example.com, *.example.org:8443", "10.0.0.0/8", "/usr/share", "per user"] {
        assert_has(&shown, value);
    }
    let mut wanted = all_options();
    let gone = Value::Null;
    for (flags, changes) in [
        ("--on-change note", json!({})),
        ("--network observe --read none", json!({"network": gone, "observe": true, "reads": []})),
        ("--shared-home", json!({"home_per_user": gone, "shared_home": true})),
        ("--network 192.0.2.1:5432 --network observe", json!({"network": ["192.0.2.1:5432"]})),
        ("--network none", json!({"network": [], "observe": gone})),
        ("--network any", json!({"network": ["any"], "private_networks": gone})),
        ("--read any --unix-sockets", json!({"reads": ["any"], "unix_sockets": true})),
        ("--directory /usr/share", json!({"directory": "/usr/share"})),
        (
            "--without network --without read",
            json!({"network": gone, "observe": true, "reads": []}),
        ),
        ("--without shared-home", json!({"home_per_user": true, "shared_home": gone})),
    ] {
        fixture.run(&format!("server set s {flags}"), 0);
        let fields = wanted.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        assert_eq!(sandbox(&fixture), wanted, "{flags}");
    }
}

#[test]
fn contradictory_or_invalid_options_are_rejected() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    for (flags, reason) in [
        ("--network 10.0.0.0/8", "--private-network"),
        ("--network none --network a.example", "cannot be combined"),
        ("--network none --network observe", "cannot be combined"),
        ("--read none --read /usr", "cannot be combined"),
        ("--network any --network a.example", "cannot be combined"),
        ("--network any --private-network 10.0.0.0/8", "under a network limit"),
        ("--timeout soon", "whole number of seconds"),
        ("--network https://a.example/", "https://a.example/"),
        ("--read docs", "absolute"),
    ] {
        assert_has(&add(&fixture, &format!("s {flags}"), 2), reason);
    }
    fixture.run("server add s --hooks --home-per-user", 2);
    assert_eq!(fixture.json("server list"), json!([]));
}

#[test]
fn an_http_server_has_networks_and_no_sandbox() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    fixture.server("web --network 127.0.0.0/8", &[json!([])]);
    let web = fixture.json("server show web");
    assert_eq!(web["networks"], json!(["127.0.0.0/8"]));
    assert_has(&fixture.run("server set web --read none", 2), "only a stdio server");
    add(&fixture, &format!("s {ALL_FLAGS}"), 0);
    let url = web["url"].as_str().unwrap();
    let changed = fixture.json(&format!("server set s --url {url} --network 127.0.0.0/8"));
    assert_eq!(changed["networks"], web["networks"]);
    assert_eq!(changed["sandbox"], Value::Null);
}

#[test]
fn a_request_without_sandbox_keeps_the_limits() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    add(&fixture, &format!("s {ALL_FLAGS}"), 0);
    let stdio = json!({"command": ["true"], "environment": [], "writes": []});
    assert_eq!(fixture.json("server show s")["program"], stdio);
    let put = |body: &Value| fixture.api(0, &fixture.token(), "PUT servers/s", &body.to_string());
    let mut body = json!({"name": "s", "program": {"command": ["true", "again"]}});
    assert_eq!(put(&body).json()["sandbox"], all_options());
    body["sandbox"] = json!({"reads": null});
    assert_has(&put(&body).body, "has no value");
    assert_eq!(sandbox(&fixture), all_options());
    body["sandbox"] = json!({});
    assert_eq!(put(&body).status(), 200);
    assert_eq!(sandbox(&fixture), default_options());
}

#[test]
fn exported_options_apply_to_another_cluster() {
    let [source, target] = [(); 2].map(|()| ClusterFixture::of(1, SANDBOXED));
    add(&source, &format!("s {ALL_FLAGS}"), 0);
    add(&source, "offline --network none --read none", 0);
    add(&source, "observed --network observe", 0);
    add(&source, "open --network any --read any --shared-home --unix-sockets --timeout 9s", 0);
    let export = |fixture: &ClusterFixture| text(&fixture.nodes[0].run(&["export"]).stdout);
    let file = source.file("all.yaml", &export(&source));
    assert_has(&source.run(&format!("plan {file}"), 0), "no changes");
    target.run(&format!("apply {file}"), 0);
    assert_eq!(export(&target), export(&source));
    assert_eq!(sandbox(&target), all_options());
    for (name, wanted) in [("offline", offline_options()), ("observed", default_options())] {
        assert_eq!(target.json(&format!("server show {name}"))["sandbox"], wanted);
    }
}

#[test]
fn a_limit_without_a_value_in_a_file_is_an_error() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    let file = file_with(&fixture, "sandbox: {network: none, reads: none}");
    fixture.run(&format!("apply {file}"), 0);
    for (yaml, reason) in [
        ("sandbox:\n      reads:\n        # - /srv", "has no value"),
        ("sandbox: {network: null}", "has no value"),
        ("sandbox:\n      # network: none", "expected fields"),
        ("sandbox: {network: a.example}", "expected a list"),
        ("sandbox: {network: [*.a.example]}", "put quotes around"),
        ("sandbox: {network: [observe]}", "observe: true"),
        ("sandbox: {network: none, observe: true}", "cannot be combined"),
        ("sandbox: {read: [/srv]}", "unknown field"),
    ] {
        let said = fixture.run(&format!("apply {}", file_with(&fixture, yaml)), 2);
        assert_has(&said, reason);
        assert_has(&said, "c.yaml:");
    }
    assert_eq!(sandbox(&fixture), offline_options());
    let plan = fixture.run(&format!("plan {}", file_with(&fixture, "")), 3);
    assert_has(&plan, "(widens access)");
    assert_has(&plan, "sandbox.network: none -> public hosts");
}

#[test]
fn an_approver_sees_every_option() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    add(&fixture, &format!("s {ALL_FLAGS}"), 0);
    let [(_, ann), (_, bob)] = ["ann", "bob"].map(|name| fixture.user(name, "administrator"));
    fixture.run("two-person everything", 0);
    let set = format!("server set s --network b.example --network observe --read any {ann}");
    let id = String::from_iter(fixture.run(&set, 75).chars().take(10));
    let request = fixture.run(&format!("approval show {id} {bob}"), 0);
    for line in [
        r#"sandbox.network: ["api.example.com","*.example.org:8443"] -> ["b.example"]"#,
        "sandbox.observe: (none) -> true",
        r#"sandbox.reads: ["/usr/share"] -> any"#,
        r#"unchanged sandbox.private_networks: ["10.0.0.0/8"]"#,
        "unchanged sandbox.home_per_user: true",
    ] {
        assert_has(&request, line);
    }
    assert_eq!(sandbox(&fixture), all_options());
    fixture.run(&format!("approval approve {id} {bob}"), 0);
    assert_eq!(sandbox(&fixture)["network"], json!(["b.example"]));
}

#[test]
fn a_server_that_the_node_would_not_run_is_refused() {
    let strict = ClusterFixture::of(1, &format!("{SANDBOXED}strict = true\n"));
    let said = add(&strict, "s --network none --read any", 6);
    assert_has(&said, "TB-ADMIN-SANDBOX");
    assert_has(&said, "--read");
    assert_has(&strict.run(&format!("plan {}", file_with(&strict, "")), 2), "strict");
    add(&strict, "s --network none", 0);
    for opening in ["--read any", "--network any", "--shared-home", "--unix-sockets"] {
        assert_has(&strict.run(&format!("server set s {opening}"), 6), "TB-ADMIN-SANDBOX");
    }
    let unconfined = ClusterFixture::of(1, "\n[stdio]\nmode = \"unconfined\"\n");
    assert_has(&add(&unconfined, "s --network none", 6), "without a sandbox");
}

#[test]
fn commands_say_where_the_homes_of_a_removed_user_or_server_go() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    add(&fixture, "s --shared-home", 0);
    for user in ["ann", "bob"] {
        fixture.run(&format!("grant create {user} --server s --user {user}"), 0);
    }
    assert!(!fixture.run("user remove bob", 0).contains("homes"));
    fixture.run("server set s --home-per-user", 0);
    assert_has(&fixture.run("user remove ann", 0), "programs/kept");
    assert_has(&fixture.run("server remove s", 0), "programs/kept");
    add(&fixture, "s --shared-home --env KEY:own:key", 0);
    assert_eq!(fixture.json("server show s")["separate_homes"], true);
}

#[test]
fn a_known_package_gets_the_hosts_of_its_library_entry() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    add_command(&fixture, "s", "true -y tavily-mcp@0.2.22", 0);
    assert_eq!(sandbox(&fixture)["network"], json!(["api.tavily.com"]));
    assert_eq!(fixture.json("server show s")["state"], "stateless");
    assert_eq!(fixture.json("server set s --without stateless")["state"], "stateful");
    let library = tollbook().args(["policy", "library", "tavily"]).output();
    assert_has(&text(&library.unwrap().stderr), "reaches api.tavily.com");
}

#[test]
fn settings_that_cannot_work_get_a_warning() {
    let fixture = ClusterFixture::of(1, SANDBOXED);
    let memory = "true -y @modelcontextprotocol/server-memory";
    assert_has(&add_command(&fixture, "memory", memory, 0), "--env 'MEMORY_FILE_PATH: text:");
    let browser = "true -y @playwright/mcp";
    assert_has(&add_command(&fixture, "browser", browser, 0), "needs Unix sockets");
    assert_has(&add(&fixture, "slow --timeout 23h", 0), "raise `timeouts.call_max`");
}
