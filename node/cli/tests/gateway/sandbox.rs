//! The homes, packages, secrets and limits of stdio servers. `tests/sandbox` has many more attempts
//! to get around the limits, and published servers.

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_kit::http::{mcp_headers, send};
use tollbook_kit::{Node, assert_has, binary, code, eventually, retry, stderr, stdout, tollbook};

const SERVER: &str = include_str!("data/shell-server.sh");
const SANDBOXED: &str = "\n[stdio]\nmode = \"confined\"\n";

/// A node, and a folder with the shell server.
struct Site {
    node: Node,
    space: TempDir,
}

/// A user's session with a shell server.
struct Shell {
    endpoint: String,
    headers: String,
}

impl Site {
    /// `@` in the settings stands for the folder.
    fn with(settings: &str, files: &[(&str, &str)]) -> Self {
        let space = TempDir::new().unwrap();
        let policy = r#"{"version":"1","default":"allow"}"#;
        let own = [("code/server.sh", SERVER), ("all.json", policy)];
        for (name, text) in own.iter().chain(files) {
            let path = space.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        }
        let settings = settings.replace('@', space.path().to_str().unwrap());
        let node = Node::with(&format!("{SANDBOXED}{settings}"));
        let site = Self { node, space };
        site.must("policy apply all @/all.json");
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.space.path().join(name)
    }

    /// Runs a command, in which `@/` stands for the folder.
    fn run(&self, line: &str) -> std::process::Output {
        let line = line.replace("@/", &format!("{}/", self.space.path().display()));
        let mut command = tollbook();
        command.env("TOLLBOOK_DIR", &self.node.dir);
        command.args(line.split(' ')).output().unwrap()
    }

    fn must(&self, line: &str) -> String {
        let output = self.run(line);
        assert_eq!(code(&output), 0, "{output:?}");
        stdout(&output) + &stderr(&output)
    }

    fn add(&self, name: &str, flags: &str) -> String {
        let flags = format!("--on-change=note {flags}");
        let flags = flags.trim_end();
        self.must(&format!("server add {name} --stdio {flags} -- bash @/code/server.sh"))
    }

    fn store_personal_keys(&self) {
        for user in ["ann", "ben"] {
            let set = ["credential", "set", "key", "--user", user, "--from", "env:VALUE"];
            let output = self.node.run_with(&set, "0123456789abcdef");
            assert_eq!(code(&output), 0, "{output:?}");
        }
    }

    fn shell(&self, server: &str, user: &str) -> Shell {
        let name = format!("{user}-{server}");
        let flags = ["--server", server, "--policy", "all", "--user", user];
        let grant = self.node.json(&[&["grant", "create", &name], &flags[..]].concat());
        let mut shell = Shell {
            endpoint: grant["endpoint"].as_str().unwrap().to_owned(),
            headers: mcp_headers(grant["token"].as_str().unwrap()),
        };
        shell.begin();
        shell
    }

    /// Each recorded connection as `OWNER HOST:PORT REASON`, with `-` for a missing field.
    fn connections(&self) -> Vec<String> {
        let found = self.run("audit search --kind connection --output jsonl");
        let line = |line: &str| {
            let record: Value = serde_json::from_str(line).unwrap();
            let [owner, host, port, reason] = ["owner", "host", "port", "reason"]
                .map(|name| record.get(name).map_or_else(|| "-".to_owned(), Value::to_string));
            format!("{owner} {host}:{port} {reason}").replace('"', "")
        };
        stdout(&found).lines().map(line).collect()
    }

    fn wait_for_connection(&self, wanted: &str) {
        retry(|| match self.connections() {
            all if all.iter().any(|it| it == wanted) => Ok(()),
            all => Err(format!("`{wanted}` is not among {all:?}")),
        });
    }
}

impl Shell {
    fn begin(&mut self) {
        let params = json!({ "protocolVersion": "2025-11-25", "capabilities": {},
            "clientInfo": { "name": "test", "version": "1" } });
        let body = json!({ "jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params });
        let response = send("POST", &self.endpoint, &self.headers, &body.to_string());
        assert_eq!(response.json()["result"]["serverInfo"]["name"], "shell", "{response:?}");
        let session = response.header("mcp-session-id");
        self.headers = format!("{}Mcp-Session-Id: {session}\r\n", self.headers);
    }

    fn run(&self, line: &str) -> String {
        let params = json!({ "name": "run", "arguments": { "line": line } });
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
        let response = send("POST", &self.endpoint, &self.headers, &body.to_string()).json();
        let text = response["result"]["content"][0]["text"].as_str();
        text.unwrap_or_else(|| panic!("{response}")).to_owned()
    }

    fn read(&self, path: &Path) -> String {
        self.run(&format!("cat {}", path.display()))
    }
}

#[test]
fn each_user_has_a_home_unless_the_server_shares_one() {
    let site = Site::with("", &[]);
    site.store_personal_keys();
    for (server, flags, is_shared) in [
        ("shared", "--shared-home", true),
        ("separate", "", false),
        ("personal", "--shared-home --env=KEY:own:key", false),
    ] {
        site.add(server, flags);
        let (ann, ben) = (site.shell(server, "ann"), site.shell(server, "ben"));
        let note = ann.run("echo private >note; realpath note");
        let wanted = if is_shared { "private" } else { "failed" };
        assert_eq!(ben.run("cat ~/note"), wanted, "{server}");
        assert_eq!(ben.read(note.as_ref()), wanted, "{server}");
    }
}

#[test]
fn a_home_follows_its_user_and_outlives_the_user_or_the_server_if_it_has_files() {
    let site = Site::with("", &[]);
    site.add("notes", "--home-per-user");
    let (ann, ben) = (site.shell("notes", "ann"), site.shell("notes", "ben"));
    let [of_ann, of_ben] = [&ann, &ben].map(|it| PathBuf::from(it.run("echo $HOME")));
    ann.run("echo the only copy >note");
    site.must("user rename ben benjamin");
    assert_eq!(Path::new(&ben.run("echo $HOME")), of_ben);
    site.must("user remove ann");
    eventually(|| (!of_ann.exists()).then_some(()));
    assert!(of_ben.exists());
    site.must("grant revoke ben-notes");
    site.must("server remove notes");
    eventually(|| (!of_ben.parent().unwrap().exists()).then_some(()));
    let kept = fs::read_dir(site.node.dir.join("programs/kept")).unwrap();
    let notes = kept.map(|home| fs::read_to_string(home.unwrap().path().join("note")).unwrap());
    assert_eq!(Vec::from_iter(notes), ["the only copy\n"]);
    assert_has(&stderr(&site.run("doctor")), "programs/kept");
}

#[test]
fn a_secret_file_stays_hidden_when_it_is_replaced_and_its_neighbours_stay_readable() {
    let files =
        [("etc/proxy", "user:old"), ("etc/plain", "plain"), ("work/keys/token", "of-another")];
    let site = Site::with(
        "[upstream]\nproxy = \"127.0.0.1:9\"\nproxy_credentials = \"file:@/etc/proxy\"\n",
        &files,
    );
    site.add("other", "--env=TOKEN:file:@/work/keys/token");
    site.add("files", "--write=@/work --read=any");
    let shell = site.shell("files", "ann");
    assert_eq!(shell.read(&site.path("etc/proxy")), "failed");
    assert_eq!(shell.read(&site.path("etc/plain")), "plain");
    assert_eq!(shell.read(&site.path("work/keys/token")), "");
    let work = site.path("work").display().to_string();
    assert_eq!(shell.run(&format!("mv {work}/keys {work}/moved")), "failed");
    fs::write(site.path("etc/proxy.new"), "user:new").unwrap();
    assert_eq!(shell.read(&site.path("etc/proxy.new")), "failed");
    fs::rename(site.path("etc/proxy.new"), site.path("etc/proxy")).unwrap();
    assert_eq!(shell.read(&site.path("etc/proxy")), "failed");
}

#[test]
fn a_package_is_installed_once_without_personal_credentials_and_cannot_be_changed() {
    let npm = r#"#!/bin/bash
        mkdir -p node_modules/.bin node_modules/tool
        echo '{"dependencies":{"tool":"1.0.0"}}' >package.json
        echo '{"name":"tool","bin":{"start":"start.sh"}}' >node_modules/tool/package.json
        install "$(dirname "$0")/server.sh" node_modules/tool/start.sh
        ln -s ../tool/start.sh node_modules/.bin/start
        echo "${!#} key=$KEY $RANDOM$RANDOM" >node_modules/installed"#;
    let site = Site::with("", &[("bin/npm", npm), ("bin/server.sh", SERVER)]);
    site.store_personal_keys();
    site.must(
        "server add tool --stdio --env=KEY:own:key --on-change=note -- @/bin/npx -y tool@1.0.0",
    );
    let (ann, ben) = (site.shell("tool", "ann"), site.shell("tool", "ben"));
    let modules = "$(dirname $(which start))/..";
    let installed = ann.run(&format!("cat {modules}/installed"));
    assert!(installed.starts_with("tool@1.0.0 key= "), "{installed}");
    assert_eq!(ann.run(&format!("echo changed >{modules}/installed")), "failed");
    assert_eq!(ann.run("chmod 0 $(which start)"), "failed");
    assert_eq!(ben.run(&format!("cat {modules}/installed")), installed);
}

#[test]
fn a_server_changes_modes_and_times_only_where_it_may_write() {
    let site = Site::with("", &[("open/a", ""), ("closed/a", ""), ("work/a", "")]);
    site.add("files", "--read=@/open --write=@/work");
    let shell = site.shell("files", "ann");
    for (name, wanted, mode) in
        [("open/a", "failed", 0o700), ("closed/a", "failed", 0o700), ("work/a", "", 0o644)]
    {
        let path = site.path(name);
        for command in ["chmod 644", "touch -c"] {
            assert_eq!(shell.run(&format!("{command} {}", path.display())), wanted, "{name}");
        }
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, mode, "{name}");
    }
    assert_eq!(shell.run("touch ~/a $TMPDIR/a && chmod 600 ~/a $TMPDIR/a"), "");
}

#[test]
fn a_failed_installation_is_explained() {
    let site = Site::with("", &[("bin/npm", "#!/bin/sh\necho no such package >&2; exit 1")]);
    let added = site.must("server add tool --stdio --home-per-user -- @/bin/npx -y tool@1.0.0");
    assert_has(&added, "the installer failed: no such package");
}

#[test]
fn observed_hosts_are_recorded_and_only_listed_ones_are_reached_afterwards() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            drop(stream.unwrap().write_all(b"welcome"));
        }
    });
    let site = Site::with("", &[("keys/token", "Secret-0123456789")]);
    let flags = format!("--network=localhost:{port} --env=KEY:file:@/keys/token");
    site.add("api", &format!("{flags} --network=observe"));
    let dial = |host: &str| format!("cat </dev/tcp/{host}/{port}");
    assert_eq!(site.shell("api", "ann").run(&dial("localhost")), "welcome");
    site.wait_for_connection(&format!("ann localhost:{port} observed"));

    site.add("closed", "");
    assert_eq!(site.shell("closed", "ann").run(&dial("localhost")), "failed");

    site.must(&format!("server set api {flags}"));
    let shell = site.shell("api", "ben");
    assert_eq!(shell.run(&dial("localhost")), "welcome");
    assert_eq!(shell.run(&dial("$KEY.other.test")), "failed");
    site.wait_for_connection("ben ?.other.test:- not_listed");
}

#[test]
fn a_read_limit_also_stops_symbolic_links_and_the_servers_variables_skip_its_supervisor() {
    let site = Site::with("", &[("open/a", "open"), ("closed/a", "closed")]);
    std::os::unix::fs::symlink(site.path("closed/a"), site.path("open/link")).unwrap();
    site.add("files", "--read=@/open");
    site.add("traced", "--env=LD_DEBUG:text:libs --env=LD_DEBUG_OUTPUT:text:@/closed/log");
    let shell = site.shell("files", "ann");
    for (name, wanted) in [("open/a", "open"), ("closed/a", "failed"), ("open/link", "failed")] {
        assert_eq!(shell.read(&site.path(name)), wanted, "{name}");
    }
    assert_eq!(fs::read_dir(site.path("closed")).unwrap().count(), 1);
}

#[test]
fn a_strict_node_runs_no_server_without_limits() {
    let mut site = Site::with("", &[]);
    site.add("open", "");
    let mut serve = site.node.serve_command();
    site.node.restart_as(serve.env("TOLLBOOK_STDIO_STRICT", "true"));
    assert_has(&stdout(&site.run("doctor")), "requires limits for all stdio servers");
    let observing = site.run("server add new --stdio --network=observe --read=none -- true");
    assert_ne!(code(&observing), 0);
    assert_has(&stderr(&observing), "use `--network` with hosts or `none`");
    site.must("server set open --network=none");
    assert_eq!(site.shell("open", "ann").run("echo runs"), "runs");
}

/// A process inside a sandbox cannot mount, so nesting simulates a system that forbids mounts.
#[test]
fn without_mounts_secrets_stay_hidden_and_a_network_limit_stops_the_start() {
    let space = TempDir::new().unwrap();
    let root = space.path().canonicalize().unwrap();
    for folder in ["outer/own", "inner/own", "etc"] {
        fs::create_dir_all(root.join(folder)).unwrap();
    }
    for name in ["secret", "plain"] {
        fs::write(root.join("etc").join(name), name).unwrap();
    }
    let nested = |flags: &str| {
        let words_for =
            |node| format!("confine --memory=1000000000 --own=@/{node}/own --private=@/{node}");
        let (outer, inner) = (words_for("outer"), words_for("inner"));
        let line = format!(
            "{outer} -- {} {inner} {flags} -- cat @/etc/secret @/etc/plain",
            binary().display()
        );
        let words = line.split(' ').map(|word| word.replace("@/", &format!("{}/", root.display())));
        tollbook().args(words).output().unwrap()
    };
    assert_eq!(stdout(&nested("--secret=@/etc/secret")), "plain");
    for (flags, cause) in [
        ("--limit-network", "cannot limit the server's network"),
        ("--secret=@/etc/secret --write=@/etc", "cannot hide the secret file"),
    ] {
        let refused = nested(flags);
        assert_eq!(stdout(&refused), "");
        assert_has(&stderr(&refused), cause);
    }
}
