//! Runs a node as a child process, with a temporary data directory.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

/// A node that serves until it is stopped or dropped.
pub(crate) struct Node {
    pub(crate) child: Child,
    pub(crate) stderr: BufReader<std::process::ChildStderr>,
    pub(crate) dir: PathBuf,
    _space: Option<TempDir>,
}

impl Node {
    pub(crate) fn start() -> Self {
        Self::with("")
    }

    /// Starts a node with `configuration` appended to its settings.
    pub(crate) fn with(configuration: &str) -> Self {
        let space = TempDir::new().unwrap();
        let dir = space.path().join("node");
        let made = tollbook()
            .args([
                "init",
                "--listen",
                "127.0.0.1:0",
                "--admin",
                "127.0.0.1:0",
                "--dir",
            ])
            .arg(&dir)
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
        let file = dir.join("tollbook.toml");
        let written = fs::read_to_string(&file).unwrap();
        fs::write(&file, written + configuration).unwrap();
        let mut node = Self::serve(&dir);
        node._space = Some(space);
        node
    }

    /// Starts a node on an existing data directory, which the caller owns.
    pub(crate) fn serve(dir: &Path) -> Self {
        let mut child = tollbook()
            .args(["serve", "--dir"])
            .arg(dir)
            .stderr(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let stderr = BufReader::new(child.stderr.take().unwrap());
        let mut node = Self {
            child,
            stderr,
            dir: dir.to_owned(),
            _space: None,
        };
        let mut said = String::new();
        while !said.contains("ready data=http") {
            let read = node.stderr.read_line(&mut said).unwrap();
            assert!(read > 0, "it ended before it served: {said}");
        }
        node
    }

    /// Runs a command against this node.
    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        tollbook()
            .args(arguments)
            .arg("--dir")
            .arg(&self.dir)
            .output()
            .unwrap()
    }

    /// The one JSON document that a command prints.
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let output = self.run(&[arguments, &["--output", "json"]].concat());
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Stops the node gracefully and waits for it to exit.
    pub(crate) fn stop(mut self) -> Self {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::TERM).unwrap();
        let mut rest = String::new();
        self.stderr.read_to_string(&mut rest).unwrap();
        let status = self.child.wait().unwrap();
        assert!(status.success(), "{status}: {rest}");
        self
    }

    /// Kills the process with SIGKILL. The data directory remains.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn admin(&self) -> String {
        let run: Value = serde_json::from_slice(&fs::read(self.dir.join("run")).unwrap()).unwrap();
        run.get("admin")
            .and_then(Value::as_str)
            .unwrap()
            .strip_prefix("http://")
            .unwrap()
            .to_owned()
    }

    pub(crate) fn token(&self) -> String {
        fs::read_to_string(self.dir.join("admin.token"))
            .unwrap()
            .trim()
            .to_owned()
    }

    /// Sends raw bytes to the admin API. Returns the response's status, headers and body.
    pub(crate) fn send(&self, request: impl AsRef<[u8]>) -> (u16, String, String) {
        let mut stream = TcpStream::connect(self.admin()).unwrap();
        stream.write_all(request.as_ref()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        (status, head.to_ascii_lowercase(), body.to_owned())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

pub(crate) fn tollbook() -> Command {
    let mut command = Command::new(crate::binary::path());
    for variable in ["TOLLBOOK_DIR", "TOLLBOOK_ADDR", "TOLLBOOK_TOKEN_FILE"] {
        command.env_remove(variable);
    }
    command.stdin(Stdio::null());
    command
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

pub(crate) fn policy(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../deploy/policies")
        .join(name);
    path.to_str().unwrap().to_owned()
}
