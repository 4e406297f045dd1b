//! Nodes that run as processes of this binary in a temporary directory, and are set up with the
//! ordinary commands. The demo and load tests use them.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio_util::task::TaskTracker;

use tollbook_control::dir::write_atomically;

/// The timeout for a node's start. A healthy one needs a fraction of it.
const READY_WITHIN: Duration = Duration::from_secs(30);
const ANY_PORT: &str = "127.0.0.1:0";

/// Gets each command line before it runs.
pub(crate) type CommandPrinter<'p> = &'p mut (dyn FnMut(&str) + Send);

/// The nodes, which are killed and deleted when this is dropped.
pub(crate) struct LocalNodes {
    pub(crate) running: Vec<LocalNode>,
    executable: PathBuf,
    /// The nodes' settings, as environment variables.
    settings: &'static [(&'static str, &'static str)],
    home: TempDir,
}

/// A running node process.
pub(crate) struct LocalNode {
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
    /// The URL of its listener for MCP clients.
    pub(crate) data: String,
    peer: String,
    pub(crate) child: Child,
}

impl LocalNodes {
    /// `purpose` is a part of the directory's name.
    pub(crate) fn new(
        purpose: &str,
        settings: &'static [(&'static str, &'static str)],
    ) -> io::Result<Self> {
        let home = TempDir::with_prefix(format!("tollbook-{purpose}-"))?;
        Ok(Self { running: Vec::new(), executable: std::env::current_exe()?, settings, home })
    }

    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// Initializes one node, then joins the others and promotes them to voters.
    pub(crate) async fn start(
        &mut self,
        nodes: u32,
        log_id: &str,
        show: CommandPrinter<'_>,
    ) -> io::Result<()> {
        let listeners = ["--listen", ANY_PORT, "--admin", ANY_PORT];
        let first_dir = self.home().join("node-1");
        let init = [&["init"][..], &listeners, &["--peer", ANY_PORT, "--origin", log_id]].concat();
        self.run_shown(&init, &first_dir, show).await?;
        self.serve("node-1").await?;
        let peer = self.first()?.peer.clone();
        for name in (2..=nodes).map(|number| format!("node-{number}")) {
            let token = self.run_shown(&["cluster", "token"], &first_dir, show).await?;
            let token_file = self.write(&format!("{name}.token"), &token)?;
            let join = ["join", &peer, "--name", &name, "--token-file", &token_file];
            self.run_shown(&[&join[..], &listeners].concat(), &self.home().join(&name), show)
                .await?;
            self.serve(&name).await?;
            self.run_shown(&["cluster", "promote", &name], &first_dir, show).await?;
        }
        Ok(())
    }

    pub(crate) fn first(&self) -> io::Result<&LocalNode> {
        self.running.first().ok_or_else(|| io::Error::other("no node is running"))
    }

    /// Writes a private file into the directory, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> io::Result<String> {
        let path = self.home().join(name);
        write_atomically(&path, text.as_bytes(), 0o600).map_err(io::Error::other)?;
        Ok(path.display().to_string())
    }

    /// Starts the node with this name, and waits until it serves.
    pub(crate) async fn serve(&mut self, name: &str) -> io::Result<()> {
        let dir = self.home().join(name);
        let mut command = self.command(&["serve"], &dir);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let log = child.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut lines = BufReader::new(log).lines();
        let ready = tokio::time::timeout(READY_WITHIN, async {
            let mut last = String::new();
            while let Some(line) = lines.next_line().await? {
                if let Some(addresses) = line.strip_prefix("ready ") {
                    return Ok(addresses.to_owned());
                }
                last = line;
            }
            Err(io::Error::other(format!("{name} did not start: {last}")))
        });
        let late = |_| io::Error::other(format!("{name} was not ready in time"));
        let ready = ready.await.map_err(late)??;
        // Drain the rest of its stderr, so that the node never blocks on a full pipe.
        TaskTracker::new().spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        let address = |key: &str| {
            let found = ready.split(' ').find_map(|address| address.strip_prefix(key));
            found.unwrap_or_default().to_owned()
        };
        let name = name.to_owned();
        self.running.push(LocalNode {
            name,
            dir,
            data: address("data="),
            peer: address("peer="),
            child,
        });
        Ok(())
    }

    /// Like [`Self::run`], and shows the command first.
    pub(crate) async fn run_shown(
        &self,
        words: &[&str],
        dir: &Path,
        show: CommandPrinter<'_>,
    ) -> io::Result<String> {
        let shown = words.join(" ").replace(&format!("{}/", self.home().display()), "");
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        show(&format!("  $ tollbook {shown} --dir {name}"));
        self.run(words, dir).await
    }

    /// Runs a command on the node in `dir`, and returns its output.
    pub(crate) async fn run(&self, words: &[&str], dir: &Path) -> io::Result<String> {
        let done = self.command(words, dir).output().await?;
        if done.status.success() {
            return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
        }
        let said = String::from_utf8_lossy(&done.stderr);
        Err(io::Error::other(format!("`tollbook {}`: {}", words.join(" "), said.trim_end())))
    }

    fn command(&self, words: &[&str], dir: &Path) -> Command {
        let mut command = Command::new(&self.executable);
        // The user's own settings could lead these nodes to a real cluster or archive.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"TOLLBOOK_") {
                command.env_remove(name);
            }
        }
        command.envs(self.settings.iter().copied());
        command.args(words).arg("--dir").arg(dir).stdin(Stdio::null()).kill_on_drop(true);
        // Ctrl-C must reach only this process, which first finishes its calls.
        command.process_group(0);
        command
    }

    /// Kills the nodes, and deletes their data once none can write any more.
    pub(crate) async fn remove(mut self) {
        for node in &mut self.running {
            drop(node.child.kill().await);
        }
    }
}
