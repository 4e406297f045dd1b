//! Stdio servers and stdio clients: `tollbook connect` on one side of the gateway, and a shell
//! script on the other. The script also plays a malicious server.

use std::ffi::OsString;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use tollbook_kit::{Node, binary, tollbook};

/// The polling interval, and the number of polls before giving up.
const LOOK: Duration = Duration::from_millis(20);
const LOOKS_MAX: usize = 1500;
const MODE: &str = "\n[programs]\nmode = \"confined\"\nmemory = \"256MiB\"\n";

/// Denies the stream for server-initiated messages, which would add to the counted records.
const POLICY: &str = r#"{"version":"1","default":"allow","hide":["hidden"],
    "methods":{"deny":["subscriptions/*"]}}"#;

/// A node with the script as its server, and a grant that may call all but one tool.
pub(crate) struct Gateway {
    pub(crate) node: Node,
    /// A marker in the command line of every process that the script starts.
    word: String,
}

/// A client that started `tollbook connect` as its server.
pub(crate) struct Client {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
    next: u64,
}

impl Gateway {
    fn start() -> Self {
        Self::with("")
    }

    /// Starts a gateway with `configuration` appended to its settings.
    pub(crate) fn with(configuration: &str) -> Self {
        let node = Node::with(&format!("{MODE}{configuration}"));
        let run: Value = serde_json::from_slice(&fs::read(node.dir.join("run")).unwrap()).unwrap();
        let pid = run["pid"].to_string();
        let word = format!("left-behind-{pid}");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/gateway/data/server.sh");
        let dir = node.dir.to_str().unwrap();
        let script = script.to_str().unwrap();
        let command = ["--", "sh", script, dir, &pid, &word];
        // The script's own flags follow `--`, so the node's come first.
        let mut add = vec![
            "server",
            "add",
            "script",
            "--on-change=note",
            "--stdio",
            // The node's files must stay hidden even then.
            "--read=any",
            "--env",
            "KEY: env:HOME",
        ];
        add.extend(["--output", "json", "--dir", dir]);
        add.extend(command);
        let added = tollbook().args(&add).output().unwrap();
        assert!(added.status.success(), "{added:?}");
        let policy = node.dir.join("policy.json");
        fs::write(&policy, POLICY).unwrap();
        node.json(&["policy", "apply", "most", policy.to_str().unwrap()]);
        Self { node, word }
    }

    fn client(&self, name: &str) -> Client {
        let mut client = self.connect(name, None);
        client.begin();
        client
    }

    /// Starts a client with its own grant. If `roots` is given, it trusts only those certificates.
    pub(crate) fn connect(&self, name: &str, roots: Option<&Path>) -> Client {
        let grant =
            self.node.json(&["grant", "create", name, "--server", "script", "--policy", "most"]);
        let token = self.node.dir.join(format!("{name}.token"));
        fs::write(&token, grant["token"].as_str().unwrap()).unwrap();
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o600);
        fs::set_permissions(&token, mode).unwrap();
        let mut connect = tollbook();
        if let Some(roots) = roots {
            connect.env("SSL_CERT_FILE", roots);
        }
        let mut child = connect
            .args(["connect", grant["endpoint"].as_str().unwrap(), "--token-file"])
            .arg(token)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Client { stdin: child.stdin.take(), child, stdout, next: 0 }
    }

    /// The number of the script's processes that are still running.
    fn left(&self) -> usize {
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let holds = |line: Vec<u8>| String::from_utf8_lossy(&line).contains(&self.word);
        let lines = processes.filter_map(|process| fs::read(process.path().join("cmdline")).ok());
        lines.filter(|line| holds(line.clone())).count()
    }

    pub(crate) fn until(&self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        for _ in 0..LOOKS_MAX {
            if holds(self) {
                return;
            }
            std::thread::sleep(LOOK);
        }
        panic!("{what} did not come");
    }

    fn outcomes(&self) -> Vec<String> {
        let found = self.node.run(&["audit", "search", "--kind", "outcome", "--output", "jsonl"]);
        let lines = String::from_utf8(found.stdout).unwrap();
        let status = |line: &str| {
            let record: Value = serde_json::from_str(line).unwrap();
            record["status"].as_str().unwrap().to_owned()
        };
        lines.lines().map(status).collect()
    }
}

impl Client {
    /// Performs the handshake and returns the response to `initialize`.
    pub(crate) fn begin(&mut self) -> Value {
        let params = json!({ "protocolVersion": "2025-11-25", "capabilities": {},
            "clientInfo": { "name": "test", "version": "1" } });
        let begun = self.ask("initialize", &params);
        self.say(&json!({ "jsonrpc": "2.0", "method": "notifications/initialized" }));
        begun
    }

    fn say(&mut self, message: &Value) {
        let stdin = self.stdin.as_mut().unwrap();
        writeln!(stdin, "{message}").unwrap();
    }

    fn ask(&mut self, method: &str, params: &Value) -> Value {
        self.next += 1;
        let id = self.next;
        self.say(&json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params }));
        loop {
            let mut line = String::new();
            assert!(self.stdout.read_line(&mut line).unwrap() > 0, "no answer to {method}");
            let answer: Value = serde_json::from_str(&line).unwrap();
            if answer["id"] == id {
                return answer;
            }
        }
    }

    fn call(&mut self, tool: &str) -> Value {
        self.ask("tools/call", &json!({ "name": tool, "arguments": {} }))
    }

    pub(crate) fn text(&mut self, tool: &str) -> String {
        let answer = self.call(tool);
        let text = answer["result"]["content"][0]["text"].as_str();
        text.unwrap_or_else(|| panic!("{answer}")).to_owned()
    }

    /// Closes stdin, as clients do, and waits for a clean exit.
    fn leave(mut self) {
        self.stdin = None;
        assert!(self.child.wait().unwrap().success());
    }
}

#[test]
fn a_stdio_client_reaches_a_stdio_server_through_the_gateway() {
    let gateway = Gateway::start();
    let mut client = gateway.client("one");
    let list = client.ask("tools/list", &json!({}));
    let names: Vec<_> = list["result"]["tools"].as_array().unwrap().iter().collect();
    assert_eq!((names.len(), &names[0]["name"]), (1, &json!("say")));
    assert_eq!(client.text("say"), "hello");
    let hidden = client.call("hidden");
    assert_eq!(hidden["error"]["code"], -32_602, "{hidden}");
    // Server output that is not a valid message for any client is ignored.
    assert_eq!(client.text("rubbish"), "clean");
    // Each grant has its own process, which ends when its client disconnects.
    let mut other = gateway.client("two");
    assert_eq!(other.text("say"), "hello");
    client.leave();
    other.leave();
    gateway.until("the end of both", |gateway| gateway.left() == 0);
    assert_eq!(gateway.outcomes(), ["ok"; 3]);
    verified(gateway.node);
}

/// Imitates trying a server from a shell, with a pipe that delivers all input and then closes.
#[test]
fn a_client_that_writes_all_at_once_and_goes_gets_all_answers() {
    let gateway = Gateway::start();
    let mut client = gateway.connect("one", None);
    let params = json!({ "protocolVersion": "2025-11-25", "capabilities": {},
        "clientInfo": { "name": "test", "version": "1" } });
    let ask = |id: u64, method: &str, params: &Value| {
        json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params }).to_string()
    };
    let mut lines = vec![ask(0, "initialize", &params)];
    lines.push(r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#.to_owned());
    lines.push(ask(1, "tools/list", &json!({})));
    let call = json!({ "name": "say", "arguments": {} });
    lines.extend((2..6).map(|id| ask(id, "tools/call", &call)));
    // Windows style: a byte order mark, CRLF, and no final line ending.
    let all = format!("\u{feff}{}", lines.join("\r\n"));
    let mut stdin = client.stdin.take().unwrap();
    stdin.write_all(all.as_bytes()).unwrap();
    drop(stdin);
    let answers = client.stdout.by_ref().lines();
    let answers = answers.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    let mut answers: Vec<Value> = answers.collect();
    answers.sort_by_key(|answer| answer["id"].as_u64());
    let ids: Vec<_> = answers.iter().map(|answer| answer["id"].as_u64()).collect();
    assert_eq!(ids, (0..6).map(Some).collect::<Vec<_>>(), "{answers:?}");
    let failed = |answer: &&Value| answer.get("result").is_none();
    assert_eq!(answers.iter().find(failed), None);
    assert!(client.child.wait().unwrap().success());
    assert_eq!(gateway.outcomes(), ["ok"; 4]);
    verified(gateway.node);
}

/// Without a response, a stdio server would consider the session dead.
#[test]
fn a_stdio_servers_request_is_answered_when_no_client_listens() {
    let gateway = Gateway::start();
    let mut client = gateway.client("one");
    assert_eq!(client.text("asks"), "will ask");
    assert_eq!(client.text("heard"), "alive denied");
    client.leave();
    verified(gateway.node);
}

#[test]
fn a_stdio_server_cannot_access_the_nodes_files_or_signal_it() {
    let gateway = Gateway::start();
    let mut client = gateway.client("one");
    assert_eq!(client.text("reads"), "no no no yes", "of the node: nothing");
    assert_eq!(client.text("writes"), "no no yes yes", "but its own folder");
    assert_eq!(client.text("signals"), "no yes");
    let names = client.text("environment");
    let names: Vec<_> = names.split_whitespace().collect();
    assert!(names.contains(&"KEY") && names.contains(&"HOME"), "{names:?}");
    let known = "HOME KEY LANG LC_ALL OLDPWD PATH PWD PYTHONHASHSEED SHLVL TMPDIR TZ _";
    assert!(names.iter().all(|name| known.split(' ').any(|it| it == *name)), "{names:?}");
    client.leave();
    verified(gateway.node);
}

/// Covers files that an editor replaces on saving, and folders that are created later.
#[test]
fn a_running_stdio_server_sees_new_files_next_to_the_data_directory() {
    let gateway = Gateway::start();
    let mut client = gateway.client("one");
    assert_eq!(client.text("say"), "hello");
    let beside = gateway.node.dir.parent().unwrap().join("beside");
    fs::create_dir(&beside).unwrap();
    fs::write(beside.join("new"), "seen").unwrap();
    assert_eq!(client.text("beside"), "seen no no", "and still not the node's");
    client.leave();
    verified(gateway.node);
}

/// A process inside a sandbox cannot mount, so nesting simulates a system that forbids mounts.
#[test]
fn where_the_nodes_directory_cannot_be_hidden_it_cannot_be_read_either() {
    let space = tempfile::TempDir::new().unwrap();
    let home = space.path().canonicalize().unwrap();
    fs::write(home.join("other"), "plain").unwrap();
    let sandbox = |node: &str| {
        let node = home.join(node);
        fs::create_dir_all(node.join("own")).unwrap();
        fs::write(node.join("key"), "secret").unwrap();
        let mut words = ["confine", "--memory", "1000000000", "--own"].map(OsString::from).to_vec();
        words.extend([node.join("own").into(), "--private".into(), node.into(), "--".into()]);
        words
    };
    let script = "cat $0/other $0/inner/key $0/outer/key";
    let mut outer = tollbook();
    outer.args(sandbox("outer")).arg(binary());
    outer.args(sandbox("inner")).args(["sh", "-c", script]).arg(&home);
    let ended = outer.output().unwrap();
    assert_eq!(String::from_utf8_lossy(&ended.stdout), "plain", "{ended:?}");
}

#[test]
fn a_stdio_server_that_detaches_and_ignores_signals_is_fully_killed() {
    let mut gateway = Gateway::start();
    let mut client = gateway.client("one");
    assert_eq!(client.text("forks"), "forked");
    gateway.until("its processes", |gateway| gateway.left() >= 3);
    // Revoking the grant ends every process that was started for it.
    gateway.node.json(&["grant", "revoke", "one"]);
    gateway.until("their end", |gateway| gateway.left() == 0);
    drop(client);
    // So does killing the node.
    let mut client = gateway.client("two");
    assert_eq!(client.text("forks"), "forked");
    gateway.until("its processes", |gateway| gateway.left() >= 3);
    gateway.node.kill();
    gateway.until("their end", |gateway| gateway.left() == 0);
}

#[test]
fn a_lock_stops_stdio_processes_unless_it_names_a_tool() {
    let gateway = Gateway::start();
    let mut client = gateway.client("one");
    assert_eq!(client.text("forks"), "forked");
    gateway.until("its processes", |gateway| gateway.left() >= 3);
    let lock = ["lock", "add", "--reason", "r", "--grant", "one"];
    gateway.node.json(&[&lock[..], &["--tool", "forks", "--unlisted"]].concat());
    assert!(client.text("forks").starts_with("[LOCKED]"));
    assert!(gateway.left() >= 3);
    gateway.node.json(&lock);
    gateway.until("their end", |gateway| gateway.left() == 0);
    for lock in gateway.node.json(&["lock", "list"]).as_array().unwrap() {
        gateway.node.json(&["lock", "remove", lock["id"].as_str().unwrap()]);
    }
    assert!(client.text("forks").starts_with("[STATE LOST]"));
    assert_eq!(client.text("forks"), "forked");
}

#[test]
fn a_stdio_servers_crash_is_reported_and_recorded() {
    let gateway = Gateway::start();
    let mut client = gateway.client("one");
    for tool in ["dies", "eats"] {
        let answer = client.call(tool);
        assert_eq!(answer["error"]["code"], -31_007, "{tool}: {answer}");
        assert!(client.text("say").starts_with("[STATE LOST]"));
        // The next call reaches a new process, which the gateway has initialized.
        assert_eq!(client.text("say"), "hello", "after `{tool}`");
    }
    assert_eq!(gateway.outcomes(), ["upstream_down", "not_sent", "ok"].repeat(2));
    client.leave();
    verified(gateway.node);
}

#[test]
fn no_stdio_server_gets_write_access_to_the_data_directory() {
    let node = Node::start();
    let dir = node.dir.canonicalize().unwrap();
    let keys = dir.join("keys");
    for (folder, exit) in [(Path::new("/"), 1), (&dir, 1), (&keys, 1), (Path::new("/nowhere"), 0)] {
        let mut sandbox = tollbook();
        sandbox.args(["confine", "--memory", "1000000000", "--own"]);
        sandbox.arg(dir.join("log")).arg("--private").arg(&dir);
        sandbox.arg("--write").arg(folder).args(["--", "true"]);
        let ended = sandbox.output().unwrap();
        assert_eq!(ended.status.code(), Some(exit), "{folder:?}: {ended:?}");
    }
}

/// Uses a small tmpfs in a private mount namespace, so that other tests are not affected.
#[test]
fn a_stdio_server_that_fills_the_audit_logs_disk_is_killed() {
    let space = tempfile::TempDir::new().unwrap();
    let fill = "while :; do cat /dev/zero >\"$0/own/fill\"; done";
    let script = format!(
        "mount -t tmpfs -o size=64m small \"$0\" && mkdir \"$0/own\" && exec \"$1\" confine \
         --memory 1000000000 --own \"$0/own\" --private \"$0\" -- sh -c '{fill}' \"$0\""
    );
    let ended = std::process::Command::new("unshare")
        .args(["--map-root-user", "--mount", "sh", "-c", &script])
        .arg(space.path())
        .arg(binary())
        .output()
        .unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(1), "{said}");
    assert!(said.contains("filled the disk that stores the audit log"), "{said}");
}

#[test]
fn stdio_servers_are_disabled_by_default() {
    let node = Node::start();
    let dir = node.dir.to_str().unwrap();
    let add = ["server", "add", "s", "--stdio", "--dir", dir, "--", "sh"];
    let refused = tollbook().args(add).output().unwrap();
    assert_eq!(refused.status.code(), Some(6));
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains("error[TB-ADMIN-PROGRAMS-OFF]"), "{said}");
    assert!(said.contains("[stdio] mode"), "{said}");
}

#[test]
fn a_credential_of_several_lines_reaches_a_stdio_server_and_not_the_process_log() {
    let mut node = Node::with(MODE);
    let dir = node.dir.to_str().unwrap().to_owned();
    let file = node.dir.with_file_name("key");
    fs::write(&file, "first-made-up-line\n  second-made-up-line\n").unwrap();
    let from = format!("file:{}", file.display());
    node.json(&["credential", "set", "key", "--from", &from]);
    let script = r#"echo "$(echo "$KEY" | wc -l) lines: $KEY" >&2"#;
    let add = ["server", "add", "script", "--stdio", "--env", "KEY: stored:key", "--dir", &dir];
    let added = tollbook().args(add).args(["--", "sh", "-c", script]).output();
    assert!(added.unwrap().status.success());
    let policy = node.dir.join("policy.json");
    fs::write(&policy, POLICY).unwrap();
    node.json(&["policy", "apply", "most", policy.to_str().unwrap()]);

    // A credential that is used in a header must be a single line.
    let header = "Authorization: stored:sent";
    node.json(&["server", "add", "web", "--url", "http://127.0.0.1:9/mcp", "--header", header]);
    let refused = node.run(&["credential", "set", "sent", "--from", &from]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("line break"));

    let gateway = Gateway { node, word: String::new() };
    let mut client = gateway.connect("one", None);
    client.ask("initialize", &json!({ "protocolVersion": "2025-11-25", "capabilities": {} }));
    client.leave();
    node = gateway.node;
    let ended = node.next_log_line("2 lines");
    assert!(ended.contains("2 lines: *** |   ***"), "{ended}");
}

fn verified(node: Node) {
    let node = node.stop();
    let verified = tollbook().args(["audit", "verify"]).arg(&node.dir).output().unwrap();
    assert!(verified.status.success(), "{verified:?}");
}
