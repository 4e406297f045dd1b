//! Nodes as processes, and the commands that set them up.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

use super::client::GrantAccess;
use super::{CHECK_EVERY, NODES, clock, http};
use crate::processes::HarnessError;

/// The timeout for a healthy node to become ready, or to stop gracefully.
const READY_OR_STOPPED_WITHIN: Duration = Duration::from_secs(60);
/// The timeout of one command, in seconds. A paused node never responds.
const COMMAND_S: &str = "15";

/// One node, whether its process runs or not.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
    pub(crate) data: String,
    pub(crate) admin: String,
    peer: String,
    /// The `tollbook` binary that the node runs.
    executable: Mutex<PathBuf>,
    /// Overrides `log.level`.
    log_level: Mutex<Option<&'static str>>,
    child: Mutex<Option<Child>>,
}

/// Ports that were free when they were chosen. A node keeps its ports across restarts.
#[derive(Debug)]
pub(crate) struct Ports {
    data: u16,
    admin: u16,
    pub(crate) peer: u16,
}

impl Ports {
    /// Chooses a set of ports for each node.
    pub(crate) fn free() -> std::io::Result<[Self; NODES]> {
        let mut held = Vec::new();
        let mut one = || {
            let data = TcpListener::bind("127.0.0.1:0")?;
            let admin = TcpListener::bind("127.0.0.1:0")?;
            let peer = UdpSocket::bind("127.0.0.1:0")?;
            let ports = Self {
                data: data.local_addr()?.port(),
                admin: admin.local_addr()?.port(),
                peer: peer.local_addr()?.port(),
            };
            held.push((data, admin, peer));
            Ok::<_, std::io::Error>(ports)
        };
        let ports = [one()?, one()?, one()?];
        // Held until all are chosen, so that none is chosen twice.
        drop(held);
        Ok(ports)
    }
}

fn name(place: usize) -> String {
    format!("node-{}", place + 1)
}

/// A node's data directory.
pub(crate) fn dir(home: &Path, place: usize) -> PathBuf {
    home.join(name(place))
}

/// Starts a cluster from one binary. The first node initializes it, and the others join and are
/// promoted to voters. Each node advertises the address that `advertised` returns for its index.
pub(crate) fn start(
    home: &Path,
    ports: &[Ports],
    executable: &Path,
    advertised: impl Fn(usize) -> std::io::Result<String>,
) -> Result<Vec<Node>, HarnessError> {
    let mut nodes: Vec<Node> = Vec::new();
    for (place, ports) in ports.iter().enumerate() {
        let node = make(home, place, nodes.first(), ports, executable, &advertised(place)?)?;
        node.serve_ready()?;
        if let Some(first) = nodes.first() {
            first.command(&["cluster", "promote", &node.name])?;
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// Creates a node's data directory, by `init` or by joining the cluster of `first`. Does not start
/// the process.
pub(crate) fn make(
    home: &Path,
    place: usize,
    first: Option<&Node>,
    ports: &Ports,
    executable: &Path,
    advertised: &str,
) -> Result<Node, HarnessError> {
    let at = |port: u16| format!("127.0.0.1:{port}");
    let name = name(place);
    let node = Node {
        dir: dir(home, place),
        data: at(ports.data),
        admin: at(ports.admin),
        peer: at(ports.peer),
        name: name.clone(),
        executable: Mutex::new(executable.to_owned()),
        log_level: Mutex::new(None),
        child: Mutex::new(None),
    };
    let listens = ["--listen", &node.data, "--admin", &node.admin];
    let peers = ["--peer", &node.peer, "--advertise-peer", advertised];
    if let Some(first) = first {
        let token = first.command(&["cluster", "token"])?;
        let file = home.join(format!("{name}.token"));
        scratch(&file, &token)?;
        let file = file.to_string_lossy();
        let join = ["join", &first.peer, "--name", &name, "--token-file", &file];
        node.command(&[&join[..], &listens, &peers].concat())?;
    } else {
        let init = ["init", "--origin", "loadtest"];
        node.command(&[&init[..], &listens, &peers].concat())?;
    }
    Ok(node)
}

/// The index of the leader, according to the first node that responds.
pub(crate) fn leader(nodes: &[Node]) -> Option<usize> {
    let status = nodes.iter().find_map(|node| {
        let status = node.command(&["cluster", "status", "--output", "json"]);
        serde_json::from_str::<Value>(&status.ok()?).ok()
    })?;
    let leader = status.get("leader")?.as_u64()?;
    let of_leader = status
        .get("nodes")?
        .as_array()?
        .iter()
        .find(|node| node.get("id").and_then(Value::as_u64) == Some(leader))?;
    let name = of_leader.get("name")?.as_str()?;
    nodes.iter().position(|node| node.name == name)
}

impl Node {
    /// Starts the process, and returns when it is ready.
    pub(crate) fn serve_ready(&self) -> Result<(), HarnessError> {
        let late = |_| HarnessError::new(format!("{} was not ready in time", self.name));
        self.serve()?.recv_timeout(READY_OR_STOPPED_WITHIN).map_err(late)
    }

    /// Sets the binary that the node runs from its next start.
    pub(crate) fn change_stdio(&self, executable: &Path) {
        executable.clone_into(&mut self.executable.lock());
    }

    /// Sets the filter of the process log from the node's next start.
    pub(crate) fn change_log_level(&self, level: &'static str) {
        *self.log_level.lock() = Some(level);
    }

    /// How often `text` is in the process log, over all starts.
    pub(crate) fn times_logged(&self, text: &str) -> std::io::Result<usize> {
        let log = std::fs::read(self.dir.with_extension("log"))?;
        Ok(String::from_utf8_lossy(&log).matches(text).count())
    }

    fn executable(&self) -> PathBuf {
        self.executable.lock().clone()
    }

    /// Starts the process. The channel signals readiness. The process log is written next to the
    /// data directory.
    pub(crate) fn serve(&self) -> Result<Receiver<()>, HarnessError> {
        let log_level = *self.log_level.lock();
        let mut child = Command::new(self.executable())
            .args(["serve", "--dir"])
            .arg(&self.dir)
            .envs(clock::environment(&self.dir))
            .envs(log_level.map(|level| ("TOLLBOOK_LOG_LEVEL", level)))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let said = child.stderr.take();
        let said = said.ok_or_else(|| HarnessError::new("no stderr".into()))?;
        let log = self.dir.with_extension("log");
        let mut log = File::options().create(true).append(true).open(log)?;
        let (tell, ready) = sync_channel(1);
        std::thread::spawn(move || {
            for line in BufReader::new(said).lines().map_while(Result::ok) {
                if line.starts_with("ready ") {
                    // The receiver may be gone, since not every caller waits for a restart.
                    tell.try_send(()).ok();
                }
                drop(writeln!(log, "{line}"));
            }
        });
        if let Some(before) = self.child().replace(child) {
            clock::clean_up(before.id());
        }
        Ok(ready)
    }

    /// Sends SIGKILL and waits for the process.
    pub(crate) fn kill(&self) -> Result<(), HarnessError> {
        if let Some(mut child) = self.child().take() {
            child.kill()?;
            child.wait()?;
            clock::clean_up(child.id());
        }
        Ok(())
    }

    /// Sends a signal by its name.
    pub(crate) fn signal(&self, signal: &str) -> Result<(), HarnessError> {
        // The PID of an exited process may have been reused.
        if let Some(child) = &mut *self.child()
            && child.try_wait()?.is_none()
        {
            let pid = child.id().to_string();
            Command::new("kill").args([signal, &pid]).status()?;
        }
        Ok(())
    }

    /// The PID, if the process was started and has not been stopped.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child().as_ref().map(Child::id)
    }

    /// Describes the exit, if the process has exited unexpectedly.
    pub(crate) fn ended(&self) -> Option<String> {
        let mut child = self.child();
        let status = child.as_mut()?.try_wait().ok()??;
        Some(format!("{} ended by itself: {status}", self.name))
    }

    /// The body of `/readyz`, which says why the node is not ready. Empty if the node does not
    /// respond.
    pub(crate) fn unready(&self) -> String {
        http::get(&self.admin, "/readyz").unwrap_or_default()
    }

    /// Waits for the process to exit after SIGTERM. Returns a description if the exit was not
    /// clean.
    pub(crate) fn wait(&self) -> Result<Option<String>, HarnessError> {
        let Some(mut child) = self.child().take() else {
            return Ok(None);
        };
        let end = Instant::now() + READY_OR_STOPPED_WITHIN;
        while Instant::now() < end {
            if let Some(status) = child.try_wait()? {
                let bad = format!("{} ended with {status}", self.name);
                return Ok((!status.success()).then_some(bad));
            }
            std::thread::sleep(CHECK_EVERY);
        }
        child.kill()?;
        child.wait()?;
        Ok(Some(format!("{} did not end after SIGTERM", self.name)))
    }

    /// Creates a grant for the witness server.
    pub(crate) fn grant(&self, label: &str, policy: &str) -> Result<GrantAccess, HarnessError> {
        self.grant_for(label, "witness", policy)
    }

    /// Creates a grant for `server`.
    pub(crate) fn grant_for(
        &self,
        label: &str,
        server: &str,
        policy: &str,
    ) -> Result<GrantAccess, HarnessError> {
        self.create_grant(label, &["--server", server, "--policy", policy])
    }

    /// Creates a grant with these flags of `grant create`.
    pub(crate) fn create_grant(
        &self,
        label: &str,
        flags: &[&str],
    ) -> Result<GrantAccess, HarnessError> {
        let made =
            self.command(&[&["grant", "create", label, "--output", "json"], flags].concat())?;
        let made: Value = serde_json::from_str(&made).unwrap_or_default();
        let text = |key: &str| made.get(key).and_then(Value::as_str).unwrap_or_default();
        let token = text("token").to_owned();
        Ok(GrantAccess::new(label.to_owned(), text("endpoint"), token))
    }

    /// Runs `tollbook` on this node's data directory.
    pub(crate) fn command(&self, words: &[&str]) -> Result<String, HarnessError> {
        let done = Command::new("timeout")
            .arg(COMMAND_S)
            .arg(self.executable())
            .args(words)
            .arg("--dir")
            .arg(&self.dir)
            .stdin(Stdio::null())
            .output()?;
        if done.status.success() {
            return Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned());
        }
        let why = String::from_utf8_lossy(&done.stderr).trim().to_owned();
        let words = words.join(" ");
        Err(HarnessError::new(format!("{}: tollbook {words}: {why}", self.name)))
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Only has an effect if the run was aborted. Otherwise the process has already exited.
        drop(self.kill());
    }
}

/// Writes a temporary file, without syncing it.
pub(crate) fn scratch(file: &Path, text: &str) -> std::io::Result<()> {
    std::fs::write(file, text)
}
