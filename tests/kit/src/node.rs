//! Nodes and clusters that run as child processes.
//!
//! A node's process log is the file `NAME.log` next to its data directory `NAME`.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Pid;
use serde_json::Value;
use tempfile::TempDir;

use crate::command::{output_of, terminate, tollbook};
use crate::http::{self, Message};
use crate::wait::retry_for;

const ANY_PORT: &str = "127.0.0.1:0";
/// The timeout for a line of the process log. A start can be slow on a busy machine.
const LOG_TIMEOUT: Duration = Duration::from_secs(300);

/// Creates and starts nodes that listen on free loopback ports.
#[derive(Clone, Debug, Default)]
pub struct NodeBuilder {
    settings: String,
    is_captured: bool,
}

impl NodeBuilder {
    /// Sets the text that is appended to each node's `tollbook.toml`.
    pub fn settings(mut self, settings: &str) -> Self {
        settings.clone_into(&mut self.settings);
        self
    }

    /// Captures all that the nodes reveal, for a search for secrets: the process log is at trace
    /// level, and the output of commands is saved in `NAME.said`. Commands find such a node by
    /// `TOLLBOOK_DIR` instead of `--dir`, so that commands without that flag work too.
    pub fn captured(mut self) -> Self {
        self.is_captured = true;
        self
    }

    /// Starts a single node in a temporary directory.
    pub fn start(&self) -> Node {
        let home = TempDir::new().unwrap();
        let mut node = self.stopped(home.path().join("node"));
        node.home = Some(Arc::new(home));
        node.json(&["init", "--listen", ANY_PORT, "--admin", ANY_PORT]);
        self.launch(node)
    }

    /// Starts a node in `dir`, which `command` creates: `init`, `join` or `backup restore`.
    pub fn create(&self, dir: PathBuf, command: &[&str]) -> Node {
        let node = self.stopped(dir);
        node.json(&[command, &Node::LISTENERS].concat());
        self.launch(node)
    }

    /// Starts a node next to `member`, as a new voter of its cluster.
    pub fn voter(&self, member: &Node, name: &str) -> Node {
        let mut node = self.stopped(member.join(name));
        node.home.clone_from(&member.home);
        let node = self.launch(node);
        member.json(&["cluster", "promote", name]);
        node
    }

    /// Adds the voters `n1`, `n2` and so on to `first`, until the cluster has `size` nodes.
    pub fn cluster(&self, first: Node, size: usize) -> Vec<Node> {
        let mut nodes = vec![first];
        for number in 1..size {
            nodes.push(self.voter(&nodes[0], &format!("n{number}")));
        }
        nodes
    }

    fn stopped(&self, dir: PathBuf) -> Node {
        let mut node = Node::at(dir);
        node.is_captured = self.is_captured;
        node
    }

    fn launch(&self, mut node: Node) -> Node {
        let mut file = appended(&node.dir.join("tollbook.toml"));
        file.write_all(self.settings.as_bytes()).unwrap();
        node.restart();
        node
    }
}

/// A data directory and the process that serves it, if any. The process is killed on drop.
#[derive(Debug)]
pub struct Node {
    pub dir: PathBuf,
    child: Option<Child>,
    is_captured: bool,
    /// The length of the process log when the latest process started.
    log_start: usize,
    /// How much of the process log `next_log_line` has consumed.
    log_read: usize,
    home: Option<Arc<TempDir>>,
}

impl Node {
    /// The flags that put all listeners on free loopback ports.
    pub const LISTENERS: [&str; 6] =
        ["--listen", ANY_PORT, "--admin", ANY_PORT, "--peer", ANY_PORT];

    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }

    /// Starts a single node with the default settings.
    pub fn start() -> Self {
        Self::builder().start()
    }

    /// Starts a single node with additional settings.
    pub fn with(settings: &str) -> Self {
        Self::builder().settings(settings).start()
    }

    /// Starts a node on an existing data directory, which the caller owns.
    pub fn serve(dir: &Path) -> Self {
        let mut node = Self::at(dir.to_owned());
        node.restart();
        node
    }

    /// Starts a restored node, and removes the locks that the restore has placed.
    pub fn serve_restored(dir: &Path) -> Self {
        let node = Self::serve(dir);
        node.remove_recovery_locks();
        node
    }

    pub fn remove_recovery_locks(&self) {
        let locks = self.json(&["lock", "list"]);
        for lock in locks.as_array().unwrap().iter().filter(|lock| lock["source"] == "recovery") {
            self.json(&["lock", "remove", lock["id"].as_str().unwrap()]);
        }
    }

    /// A node that is not running. The caller owns its data directory, which need not exist yet.
    pub fn at(dir: PathBuf) -> Self {
        Self { dir, child: None, is_captured: false, log_start: 0, log_read: 0, home: None }
    }

    /// The `serve` command for this node.
    pub fn serve_command(&self) -> Command {
        let mut command = tollbook();
        command.args(["serve", "--dir"]).arg(&self.dir);
        if self.is_captured {
            command.env("TOLLBOOK_LOG_LEVEL", "info,tollbook=trace");
        }
        command
    }

    /// Kills the node's process, if any, and starts `command` in its place without waiting.
    pub fn spawn(&mut self, command: &mut Command) {
        self.kill();
        command.stderr(appended(&self.dir.with_extension("log")));
        self.log_start = self.log_from(0).len();
        self.log_read = self.log_start;
        self.child = Some(command.stdout(Stdio::null()).spawn().unwrap());
    }

    /// Like [`Self::spawn`], but waits until the node is ready.
    pub fn restart_as(&mut self, command: &mut Command) {
        self.spawn(command);
        self.next_log_line("ready data=http");
    }

    /// Starts the node's process again, and waits until the node is ready.
    pub fn restart(&mut self) {
        self.restart_as(&mut self.serve_command());
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(self.child.as_ref().unwrap())
    }

    /// Stops the process gracefully, and asserts that it exits successfully.
    pub fn terminate(&mut self) {
        let status = terminate(&mut self.child.take().unwrap());
        assert!(status.success(), "{status}: {}", self.latest_log());
    }

    /// Like [`Self::terminate`], and returns the node, whose data directory remains.
    pub fn stop(mut self) -> Self {
        self.terminate();
        self
    }

    /// Kills the process with SIGKILL, if it runs. The data directory remains.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            drop(child.kill());
            drop(child.wait());
        }
    }

    /// The process log of all starts.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&self.log_from(0)).into_owned()
    }

    /// The process log of the latest start.
    pub fn latest_log(&self) -> String {
        String::from_utf8_lossy(&self.log_from(self.log_start)).into_owned()
    }

    /// Consumes the process log up to the next line that contains `part`, and returns that line.
    pub fn next_log_line(&mut self, part: &str) -> String {
        retry_for(LOG_TIMEOUT, || {
            let exit = self.child.as_mut().unwrap().try_wait().unwrap();
            let unread = self.log_from(self.log_read);
            let lines = unread.split_inclusive(|byte| *byte == b'\n');
            for line in lines.filter(|line| line.ends_with(b"\n")) {
                self.log_read += line.len();
                let line = String::from_utf8_lossy(line);
                if line.contains(part) {
                    return Ok(line.into_owned());
                }
            }
            let why = format!("no `{part}` in: {}", self.latest_log());
            assert_eq!(exit, None, "the node ended with {why}");
            Err(why)
        })
    }

    fn log_from(&self, offset: usize) -> Vec<u8> {
        let mut log = fs::read(self.dir.with_extension("log")).unwrap();
        log.split_off(offset)
    }

    /// Runs a command against this node.
    pub fn run(&self, arguments: &[&str]) -> Output {
        self.run_with(arguments, "")
    }

    /// Runs a command against this node, with the environment variable `VALUE` set to `value`.
    pub fn run_with(&self, arguments: &[&str], value: &str) -> Output {
        let mut command = tollbook();
        command.args(arguments).env("VALUE", value);
        if self.is_captured {
            command.env("TOLLBOOK_DIR", &self.dir);
        } else {
            command.arg("--dir").arg(&self.dir);
        }
        let output = output_of(&mut command);
        self.note(&[&output.stdout[..], &output.stderr].concat());
        output
    }

    /// Runs a command that must succeed, and returns the JSON document that it prints.
    pub fn json(&self, arguments: &[&str]) -> Value {
        let output = self.run(&[&["--output", "json"], arguments].concat());
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Saves output of a captured node, so that a search for secrets covers it.
    pub fn note(&self, output: &[u8]) {
        if self.is_captured {
            let mut file = appended(&self.dir.with_extension("said"));
            file.write_all(output).unwrap();
        }
    }

    /// Adds the node's metrics and the backup `NAME.backup` to the captured files.
    pub fn write_all(&self) {
        let bearer = format!("Authorization: Bearer {}\r\n", self.token());
        let metrics = http::send("GET", &(self.address("admin") + "/metrics"), &bearer, "");
        assert_eq!(metrics.status(), 200);
        self.note(metrics.body.as_bytes());
        let backup = self.dir.with_extension("backup");
        self.json(&["backup", "create", backup.to_str().unwrap()]);
    }

    /// Joins a new member to the cluster without starting it. Returns its data directory, which is
    /// next to this node's.
    pub fn join(&self, name: &str) -> PathBuf {
        let token = self.json(&["cluster", "token"]);
        let [file, dir] = ["join.token", name].map(|name| self.dir.with_file_name(name));
        fs::write(&file, token["token"].as_str().unwrap()).unwrap();
        let mut join = tollbook();
        join.args(["join", token["peer"].as_str().unwrap(), "--name", name]);
        join.args(Self::LISTENERS).arg("--token-file").arg(file);
        let joined = output_of(join.arg("--dir").arg(&dir));
        self.note(&[&joined.stdout[..], &joined.stderr].concat());
        assert!(joined.status.success(), "{joined:?}");
        dir
    }

    /// The URL of the listener `data` or `admin`, or the `HOST:PORT` of `peer`.
    pub fn address(&self, listener: &str) -> String {
        let run: Value = serde_json::from_slice(&fs::read(self.dir.join("run")).unwrap()).unwrap();
        run[listener].as_str().unwrap().to_owned()
    }

    /// The `HOST:PORT` of the admin API, which must be without TLS.
    pub fn admin(&self) -> String {
        let url = self.address("admin");
        url.strip_prefix("http://").unwrap().to_owned()
    }

    /// The node's own admin token.
    pub fn token(&self) -> String {
        let token = fs::read_to_string(self.dir.join("admin.token")).unwrap();
        token.trim().to_owned()
    }

    /// Sends raw bytes to the admin API. Returns the status, the lower-case headers and the body.
    pub fn send(&self, request: impl AsRef<[u8]>) -> (u16, String, String) {
        let response = Message::parse(&http::exchange(&self.admin(), request));
        let head = response.head.to_ascii_lowercase();
        (response.status(), head, response.body)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

fn appended(file: &Path) -> File {
    let opened = File::options().create(true).append(true).open(file);
    opened.unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}
