//! The processes under load: the sample server and a single gateway node.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use tempfile::{NamedTempFile, TempDir};
use tokio_util::task::TaskTracker;

use crate::drive::{self, ALLOWED_TOOL, DENIED_TOOL, ResponseCounts, Target};
use crate::reconcile;

/// Allows the load's calls, after evaluating one rule and charging one counter.
pub(crate) const POLICY: &str = r#"{
  "version": "1",
  "default": "deny",
  "tools": {
    "create_refund": {
      "deny_if": [ { "conditions": [ { "path": "args.amount", "op": "gt", "value": 100 } ] } ],
      "limits": [
        { "counter": "refunds", "window": "day", "scope": "grant", "max": 9000000000 }
      ]
    }
  }
}"#;

/// A failure of the load test or of one of its processes.
#[derive(Debug)]
pub(crate) struct HarnessError(String);

impl HarnessError {
    /// Wraps another error's message.
    pub(crate) fn of(error: impl std::fmt::Display) -> Self {
        Self(error.to_string())
    }

    pub(crate) const fn new(why: String) -> Self {
        Self(why)
    }
}

impl std::fmt::Display for HarnessError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<std::io::Error> for HarnessError {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

/// The sample MCP server as a process.
pub(crate) struct Upstream {
    child: Child,
    stdout: Mutex<BufReader<ChildStdout>>,
    pub(crate) address: String,
}

/// A node as a process, with one server, policy and grant.
pub(crate) struct Gateway {
    child: Child,
    dir: TempDir,
    endpoint: String,
    token: String,
    answers: Arc<ResponseCounts>,
}

/// The totals in a report of `tollbook load`.
#[derive(Deserialize)]
pub(crate) struct LoadTotals {
    #[serde(rename = "right")]
    pub(crate) calls: u64,
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
}

impl LoadTotals {
    pub(crate) fn per_second(&self) -> u64 {
        whole(self.per_second)
    }

    pub(crate) fn p50_us(&self) -> u64 {
        whole(self.p50_ms * 1e3)
    }

    pub(crate) fn p99_us(&self) -> u64 {
        whole(self.p99_ms * 1e3)
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "rates and latencies are small and positive"
)]
const fn whole(figure: f64) -> u64 {
    figure as u64
}

impl Upstream {
    pub(crate) fn start() -> Result<Self, HarnessError> {
        let mut child = Command::new(std::env::current_exe()?)
            .arg("upstream")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        let stdout = child.stdout.take().ok_or_else(|| HarnessError("no stdout".into()))?;
        let mut stdout = BufReader::new(stdout);
        stdout.read_line(&mut line)?;
        Ok(Self { child, stdout: Mutex::new(stdout), address: line.trim().to_owned() })
    }

    /// How many calls of `tool` have reached the server.
    fn calls(&self, tool: &str) -> Result<u64, HarnessError> {
        let stdin = self.child.stdin.as_ref();
        let mut stdin = stdin.ok_or_else(|| HarnessError("no stdin".into()))?;
        writeln!(stdin, "{tool}")?;
        let mut line = String::new();
        self.stdout.lock().read_line(&mut line)?;
        line.trim().parse().map_err(HarnessError::of)
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        // Errors do not matter, since the process holds no data.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Gateway {
    pub(crate) fn start(upstream: &Upstream) -> Result<Self, HarnessError> {
        Self::start_with(TempDir::new()?, upstream, &[])
    }

    /// Starts a node with its data directory inside `dir`, and `settings` as environment variables.
    pub(crate) fn start_with(
        dir: TempDir,
        upstream: &Upstream,
        settings: &[(&str, &str)],
    ) -> Result<Self, HarnessError> {
        let node = dir.path().join("node");
        let at = node.to_string_lossy().into_owned();
        tollbook(&["init", "--dir", &at, "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"])?;
        let mut child = measured(&executable()?)
            .args(["serve", "--dir", &at])
            .envs(settings.iter().copied())
            .stderr(Stdio::piped())
            .spawn()?;
        let stderr = child.stderr.take().ok_or_else(|| HarnessError("no stderr".into()))?;
        let mut stderr = BufReader::new(stderr);
        let mut line = String::new();
        while !line.starts_with("ready ") {
            line.clear();
            if stderr.read_line(&mut line)? == 0 {
                return Err(HarnessError("tollbook serve ended before it was ready".into()));
            }
        }
        // Keep draining stderr, so that the node never blocks on its process log.
        std::thread::spawn(move || stderr.read_to_end(&mut Vec::new()));
        let url = format!("http://{}/mcp", upstream.address);
        tollbook(&["server", "add", "sample", "--url", &url, "--dir", &at])?;
        let (endpoint, token) = grant(dir.path(), ("load", "refunds"), POLICY)?;
        Ok(Self { child, dir, endpoint, token, answers: Arc::default() })
    }

    /// Runs a command against this node and returns its stdout.
    pub(crate) fn command(&self, words: &[&str]) -> Result<String, HarnessError> {
        let node = self.dir.path().join("node");
        tollbook(&[words, &["--dir", &node.to_string_lossy()]].concat())
    }

    /// Replaces the policy.
    pub(crate) fn apply(&self, policy: &str) -> Result<(), HarnessError> {
        apply(self.dir.path(), "refunds", policy)
    }

    /// Creates another grant with its own policy, and returns a target for it.
    pub(crate) fn target_under(&self, name: &str, policy: &str) -> Result<Target, HarnessError> {
        let (_, token) = grant(self.dir.path(), (name, name), policy)?;
        Ok(self.target(&token, ALLOWED_TOOL))
    }

    fn target(&self, token: &str, tool: &str) -> Target {
        Target::new(&self.endpoint, token, tool, Arc::clone(&self.answers))
    }

    /// Runs `tollbook load` with `flags` for `time`, and sends denied calls meanwhile. Fails if a
    /// call of the load fails.
    pub(crate) fn load(
        &self,
        flags: &[&str],
        body_bytes: Option<usize>,
        time: Duration,
    ) -> Result<LoadTotals, HarnessError> {
        let mut token = NamedTempFile::new()?;
        let mut arguments = NamedTempFile::new()?;
        token.write_all(self.token.as_bytes())?;
        arguments.write_all(drive::arguments(body_bytes).as_bytes())?;
        let options = [
            format!("--token-file={}", token.path().display()),
            format!("--arguments=@{}", arguments.path().display()),
            format!("--tool={ALLOWED_TOOL}"),
            format!("--for={}ms", time.as_millis()),
        ];
        let mut words = vec!["load", "run", &self.endpoint, "--output=json"];
        // A rate that is not sustained is a figure, and no error.
        words.extend(["--threshold=failed<=0", "--threshold=rejected<=0"]);
        words.extend(options.iter().map(String::as_str));
        words.extend(flags);
        let denied = self.target(&self.token, DENIED_TOOL);
        let report = drive::with_denials(&denied, || tollbook(&words))?;
        let report: serde_json::Value = report.parse().map_err(HarnessError::of)?;
        let totals = report.pointer("/endpoints/0/total");
        let totals = totals.ok_or_else(|| HarnessError::of("the load report has no totals"))?;
        let totals = LoadTotals::deserialize(totals).map_err(HarnessError::of)?;
        // `tollbook load` makes one trial call before the run.
        self.answers.allowed.fetch_add(totals.calls + 1, Ordering::Relaxed);
        Ok(totals)
    }

    /// The p99 latency in microseconds of 1,000 calls per second on 16 connections.
    pub(crate) fn steady_p99_us(&self, time: Duration) -> Result<u64, HarnessError> {
        let totals = self.load(&["--rate=1000", "--connections=16"], None, time)?;
        Ok(totals.p99_us())
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Stops the node gracefully, verifies its audit log, and compares the log with what the
    /// clients and the server saw. If this fails, the measurements are invalid.
    pub(crate) fn stop_and_verify(mut self, upstream: &Upstream) -> Result<(), HarnessError> {
        let pid = self.child.id().to_string();
        let stopped = Command::new("kill").args(["-TERM", &pid]).status()?;
        let ended = self.child.wait()?;
        if !stopped.success() || !ended.success() {
            return Err(HarnessError(format!("tollbook serve ended with {ended}")));
        }
        let node = self.dir.path().join("node");
        tollbook(&["audit", "verify", &node.to_string_lossy()])?;
        let agreed = reconcile::check(&node, &self.answers, upstream.calls(DENIED_TOOL)?);
        println!("the audit log is valid: {}", agreed.map_err(HarnessError)?);
        Ok(())
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        // The process has already exited after `stop_and_verify`, unless the run was aborted.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Applies a policy and creates a grant for it. `names` is (grant, policy). Returns the grant's
/// endpoint and token.
fn grant(home: &Path, names: (&str, &str), policy: &str) -> Result<(String, String), HarnessError> {
    apply(home, names.1, policy)?;
    let node = home.join("node").to_string_lossy().into_owned();
    let made = tollbook(&[
        "grant", "create", names.0, "--server", "sample", "--policy", names.1, "--output", "json",
        "--dir", &node,
    ])?;
    let made: serde_json::Value = serde_json::from_str(&made).map_err(HarnessError::of)?;
    let text = |key: &str| {
        let text = made.get(key).and_then(serde_json::Value::as_str);
        text.unwrap_or_default().to_owned()
    };
    Ok((text("endpoint"), text("token")))
}

/// Applies a policy to the node in `home`.
fn apply(home: &Path, name: &str, policy: &str) -> Result<(), HarnessError> {
    let file = home.join("policy.json");
    let node = home.join("node");
    #[expect(clippy::disallowed_methods, reason = "a scratch file needs no durability")]
    std::fs::write(&file, policy)?;
    let [file, node] = [file, node].map(|path| path.to_string_lossy().into_owned());
    tollbook(&["policy", "apply", name, &file, "--dir", &node]).map(drop)
}

/// Runs the sample server until its parent ends it. For each tool's name on stdin it prints how
/// often that tool was called.
pub(crate) fn serve_upstream() -> Result<(), HarnessError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let sample = tollbook_load::sample::Sample::start(listener, &TaskTracker::new())?;
        println!("{}", sample.address());
        for tool in std::io::stdin().lines() {
            println!("{}", sample.calls(&tool?));
        }
        std::future::pending::<()>().await;
        Ok(())
    })
}

/// The `tollbook` binary next to this executable.
pub(crate) fn executable() -> Result<PathBuf, HarnessError> {
    let beside = std::env::current_exe()?.with_file_name("tollbook");
    if beside.exists() {
        Ok(beside)
    } else {
        Err(HarnessError(format!("{} is missing; run `make build`", beside.display())))
    }
}

/// The core that is reserved for the measured process, if any.
static MEASURED_ON: OnceLock<usize> = OnceLock::new();

/// Pins measured processes that start from now on to `core`.
pub(crate) fn measure_on(core: usize) {
    MEASURED_ON.get_or_init(|| core);
}

/// A command for a measured process, pinned to the reserved core if there is one.
pub(crate) fn measured(executable: &Path) -> Command {
    let Some(core) = MEASURED_ON.get() else {
        return Command::new(executable);
    };
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", &core.to_string()]).arg(executable);
    command
}

/// Finds an executable to compare with: where `.ci/unpack` puts it, or else in `PATH`.
pub(crate) fn unpacked(executable: &str) -> Option<PathBuf> {
    let exe = std::env::current_exe().ok()?;
    let cache = exe.ancestors().nth(3).map(|cache| cache.join(executable));
    let cached = cache.into_iter();
    let cached = cached.flat_map(|cache| ["usr/bin", "usr/sbin"].map(|folder| cache.join(folder)));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let places = cached.chain(std::env::split_paths(&path));
    places.map(|folder| folder.join(executable)).find(|at| at.is_file())
}

/// Runs `tollbook` and returns its stdout.
pub(crate) fn tollbook(arguments: &[&str]) -> Result<String, HarnessError> {
    let done = Command::new(executable()?).args(arguments).output()?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned());
    }
    let why = String::from_utf8_lossy(&done.stderr).trim().to_owned();
    Err(HarnessError(format!("tollbook {}: {why}", arguments.join(" "))))
}
