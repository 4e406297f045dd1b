//! The version inventory, with servers that change their versions, and the summary of a stdio
//! server's connections.

use std::fs;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, mock, output_of, tollbook};

use crate::destinations::{Receiver, store};
use crate::tools::fixture::{Agent, ClusterFixture};

/// Adds the HTTP server `s`, which reports the version in the returned cell.
fn http_server(fixture: &ClusterFixture, is_modern: bool) -> Arc<Mutex<String>> {
    let version = Arc::new(Mutex::new("1.0".to_owned()));
    let own = Arc::clone(&version);
    let url = mock::serve(move |request| {
        let asked: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let info = json!({"name": "shop", "version": *own.lock()});
        let mut message = match (asked["method"].as_str(), is_modern) {
            _ if asked["id"].is_null() => return mock::response(202, "", ""),
            (Some("initialize"), true) => json!({"error": {"code": -32601, "message": "no"}}),
            (Some("initialize"), false) => {
                json!({"result": {"protocolVersion": "2025-03-26", "serverInfo": info}})
            }
            (_, true) => json!({"result": {
                "resultType": "complete",
                "tools": [],
                "_meta": {"io.modelcontextprotocol/serverInfo": info},
            }}),
            (_, false) => json!({"result": {"tools": []}}),
        };
        (message["jsonrpc"], message["id"]) = (json!("2.0"), asked["id"].clone());
        mock::response(200, "", &message.to_string())
    });
    fixture.run(&format!("server add s --url {url}/mcp"), 0);
    version
}

fn versions(fixture: &ClusterFixture) -> Vec<Value> {
    let all = fixture.json("server versions s");
    all[0]["versions"].as_array().unwrap().clone()
}

/// Waits until these reported versions, newest first, are the current ones.
fn wait_for(fixture: &ClusterFixture, wanted: &[&str]) {
    tollbook_kit::retry(|| {
        let all = versions(fixture).into_iter();
        let current = all.filter(|version| version["current"] == true);
        let current = Vec::from_iter(current.map(|it| it["reported_version"].clone()));
        (current == wanted).then_some(()).ok_or_else(|| format!("{current:?}"))
    });
}

fn handshakes(agent: &Agent, cell: &Mutex<String>, versions: &[&str]) {
    for version in versions {
        *cell.lock() = (*version).to_owned();
        agent.in_session();
    }
}

fn changes(fixture: &ClusterFixture) -> Vec<Value> {
    let records = fixture.records("software").into_iter();
    records.map(|record| record["change"].clone()).collect()
}

fn webhook(fixture: &ClusterFixture) -> Receiver {
    let hook = Receiver::new(200, 28_000);
    store(fixture, "key", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    let add = "destination add hook --type webhook --credential key";
    fixture.run(&format!("{add} --url {}", hook.url), 0);
    hook
}

#[test]
fn an_upgrade_and_a_rollback_are_recorded_announced_and_restored() {
    let mut fixture = ClusterFixture::of(1, "");
    let hook = webhook(&fixture);
    let version = http_server(&fixture, false);
    fixture.run("server add built-in --hooks", 0);
    wait_for(&fixture, &["1.0"]);
    let agent = fixture.agent("s", &json!({}));
    handshakes(&agent, &version, &["2.0", "2.0"]);
    wait_for(&fixture, &["2.0"]);
    let sent = hook.find(|one| one["type"] == "server.version_changed");
    assert_eq!(
        ["server", "version", "previous"].map(|name| &sent["data"][name]),
        ["s", "shop 2.0", "shop 1.0"]
    );
    assert_has(&fixture.run("server list", 0), "  2.0\n");
    assert_has(&fixture.run("server show s", 0), "shop 2.0\n");
    handshakes(&agent, &version, &["1.0"]);
    wait_for(&fixture, &["1.0"]);
    hook.find(|one| one["data"]["previous"] == "shop 2.0");
    assert_eq!(changes(&fixture), ["first", "changed", "returned"]);
    let found = fixture.run("audit search --kind software --server s", 0);
    assert_has(&found, "s  returned  shop  1.0");
    let table = fixture.run("server versions", 0);
    let statuses = table.lines().map(|line| line.split_whitespace().nth(1));
    assert_eq!(Vec::from_iter(statuses.flatten()), ["STATUS", "current", "former"]);
    fixture.run("server versions other", 6);

    let before = versions(&fixture);
    let [backup, restored] = ["backup", "restored"].map(|name| fixture.home.path().join(name));
    fixture.json(&format!("backup create {}", backup.display()));
    let lost = fixture.nodes.remove(0).stop();
    let mut restore = tollbook();
    restore.args(["backup", "restore", "--trust-included", "--grants", "drop"]).arg(&backup);
    restore.args(Node::LISTENERS).arg("--dir").arg(&restored);
    let output = output_of(restore.arg("--seal-key").arg(lost.dir.join("keys/seal.key")));
    assert!(output.status.success(), "{output:?}");
    fixture.nodes.push(Node::serve(&restored));
    assert_eq!(versions(&fixture), before);
    assert_eq!(changes(&fixture), ["restored"]);
    fixture.run("server remove s", 0);
    assert_eq!(fixture.json("server versions"), json!([]));
}

#[test]
fn a_stateless_server_is_in_the_inventory_without_a_client() {
    let fixture = ClusterFixture::of(1, "");
    let version = http_server(&fixture, true);
    wait_for(&fixture, &["1.0"]);
    *version.lock() = "2.0".to_owned();
    fixture.api(0, &fixture.token(), "POST servers/s/test", "{}");
    wait_for(&fixture, &["2.0"]);
}

#[test]
fn replicas_and_ever_new_versions_do_not_flood_the_audit_log() {
    let fixture = ClusterFixture::of(1, "");
    let version = http_server(&fixture, false);
    let agent = fixture.agent("s", &json!({}));
    handshakes(&agent, &version, &["2.0", "1.0"].repeat(20));
    wait_for(&fixture, &["2.0", "1.0"]);
    assert_has(&fixture.run("server list", 0), "  2.0, 1.0\n");
    for number in 0..60 {
        handshakes(&agent, &version, &[&number.to_string()]);
    }
    wait_for(&fixture, &["59", "2.0", "1.0"]);
    assert_eq!((changes(&fixture).len(), versions(&fixture).len()), (8, 32));
}

#[test]
fn a_reported_version_is_bounded_and_stays_text() {
    let fixture = ClusterFixture::of(1, "");
    let hook = webhook(&fixture);
    let version = http_server(&fixture, false);
    let hostile = format!("\u{1b}[2K\n\u{202e}<b>{}", "x".repeat(100_000));
    handshakes(&fixture.agent("s", &json!({})), &version, &[&hostile]);
    wait_for(&fixture, &[&format!("{}…", hostile.get(..253).unwrap())]);
    let sent = hook.find(|one| one["type"] == "server.version_changed");
    let sent = sent["data"]["version"].as_str().unwrap().to_owned();
    let commands =
        ["server list", "server show s", "server versions", "audit search --kind software"];
    for text in commands.map(|line| fixture.run(line, 0)).into_iter().chain([sent]) {
        assert_has(&text, "<b>xxx");
        assert!(!text.contains(['\u{1b}', '\u{202e}']), "{text}");
        assert!(!text.contains("[2K\n") && text.len() < 2000, "{text}");
    }
}

/// A stdio server that always reports the version `1`.
const SCRIPT: &str = r#"while IFS= read -r line; do
  id=$(printf '%s' "$line" | sed -n 's/.*"id":\([^,}]*\).*/\1/p')
  info='"serverInfo":{"name":"sh","version":"1"}'
  result="{\"protocolVersion\":\"2025-03-26\",$info,\"tools\":[]}"
  [ -z "$id" ] || printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' "$id" "$result"
done
"#;

fn add_stdio(fixture: &ClusterFixture, flags: &str, command: &str) {
    let mut add = tollbook();
    add.args(["server", "add", "s", "--stdio", "--dir"]);
    add.arg(&fixture.nodes[0].dir).args(flags.split_whitespace());
    let output = output_of(add.arg("--").args(command.split(' ')));
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_changed_stdio_package_is_found_although_it_reports_the_same_version() {
    for mode in ["unconfined", "confined"] {
        let fixture = ClusterFixture::of(1, &format!("\n[stdio]\nmode = \"{mode}\"\n"));
        let hook = webhook(&fixture);
        let code = tempfile::tempdir().unwrap();
        let package = code.path().join("node_modules/mcp-files");
        fs::create_dir_all(&package).unwrap();
        let install = |version: &str| {
            let manifest = json!({"name": "mcp-files", "version": version});
            fs::write(package.join("package.json"), manifest.to_string()).unwrap();
        };
        install("3.1.0");
        fs::write(package.join("server.sh"), SCRIPT).unwrap();
        add_stdio(&fixture, "", &format!("sh {}/server.sh", package.display()));
        let first = eventually(|| versions(&fixture).pop());
        assert_eq!(
            ["ecosystem", "name", "version"].map(|name| &first["package"][name]),
            ["npm", "mcp-files", "3.1.0"]
        );
        install("3.2.0");
        fixture.agent("s", &json!({})).in_session();
        let sent = hook.find(|one| one["type"] == "server.version_changed");
        let sent = sent["data"]["version"].as_str().unwrap();
        assert_has(sent, "sh 1 (npm mcp-files 3.2.0, sha256 ");
        assert_eq!(changes(&fixture), ["first", "changed"]);
        assert_ne!(fixture.last("software")["sha256"], first["package"]["sha256"]);
        assert_has(&fixture.run("server list", 0), "  3.2.0\n");
    }
}

#[test]
fn connections_are_summarised_and_the_suggested_command_works() {
    let fixture = ClusterFixture::of(1, "\n[stdio]\nmode = \"confined\"\n");
    let url = mock::serve(|_| mock::response(200, "", ""));
    let (code, port) = (tempfile::tempdir().unwrap(), url.rsplit(':').next().unwrap());
    let script = code.path().join("server.sh");
    fs::write(&script, format!("(echo >/dev/tcp/localhost/{port})\n{SCRIPT}")).unwrap();
    let listed = format!("--network localhost:{port}");
    add_stdio(
        &fixture,
        &format!("--network a.example:{port}"),
        &format!("bash {}", script.display()),
    );
    let agent = fixture.agent("s", &json!({}));
    let wait_for_row = |result: &str| {
        agent.in_session();
        eventually(|| {
            let rows = fixture.json("server connections s --since 1h")["connections"].clone();
            let mut rows = rows.as_array().unwrap().iter();
            let is_wanted = |row: &&Value| {
                row["result"] == result && row["users"] == json!(["ann"]) && !row["port"].is_null()
            };
            rows.find(is_wanted).cloned()
        })
    };
    // The gateway's own process has connected too.
    let denied = wait_for_row("not_listed");
    assert_eq!([&denied["host"], &denied["count"]], [&json!("localhost"), &json!(2)]);
    let search = "audit search --kind connection --server s --user ann --decision deny";
    let wanted = format!("s  s  localhost:{port}  deny  not_listed  ×1\n");
    assert_has(&fixture.run(search, 0), &wanted);
    let metric = "tollbook_stdio_connections_denied_total 2\n";
    eventually(|| fixture.metrics().contains(metric).then_some(()));

    let observe = "--network observe";
    fixture.run(&format!("server set s {listed} {observe}"), 0);
    wait_for_row("observed");
    let table = fixture.run("server connections s", 0);
    let command = table.lines().last().unwrap();
    assert_eq!(command, format!("tollbook server set s {listed}"));
    fixture.run(command.strip_prefix("tollbook ").unwrap(), 0);
    assert_eq!(fixture.json("server show s")["sandbox"]["observe"], Value::Null);

    // A partial export for the user has the connections, and still verifies.
    let export = fixture.home.path().join("export");
    let dirs = format!("{} {}", fixture.nodes[0].dir.display(), export.display());
    let mut command = tollbook();
    command.args(["audit", "export", "--user", "ann"]).args(dirs.split(' '));
    let output = output_of(&mut command);
    assert!(output.status.success(), "{output:?}");
    let verified = tollbook_kit::run(&[
        "--output",
        "json",
        "audit",
        "verify",
        export.to_str().unwrap(),
        "--trust-included",
    ]);
    assert!(verified.status.success(), "{verified:?}");
    let report: Value = serde_json::from_slice(&verified.stdout).unwrap();
    assert!(report["kinds"]["connection"].as_u64().unwrap() > 0, "{report}");
}
