//! Prepares the start of a stdio server: its home, package and relay, and the command line of its
//! supervisor.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::egress::{PendingRelay, RelayResources};
use super::folders::{StdioFolders, TEMPORARY, create_home};
use super::install::{Installation, PackageCommand, find_executable};
use super::output::last_lines;
use super::sandbox::{NetworkSpec, SandboxSpec, SandboxTask, VARIABLE_PREFIX, shared_folder};
use super::{ProcessOwner, StdioMode, StdioServer, StdioSettings, is_installer_setting};
use crate::secret::Reference;

/// The running binary, even if an upgrade has replaced its file.
const THIS_BINARY: &str = "/proc/self/exe";
/// The node's environment variables that a stdio server inherits.
const PASSED_ON: [&str; 4] = ["PATH", "LANG", "LC_ALL", "TZ"];
/// The machine's settings for `npm` and `uv`.
const INSTALLER_SETTINGS: [&str; 4] =
    ["/etc/npmrc", "/usr/etc/npmrc", "/usr/local/etc/npmrc", "/etc/uv"];
/// The timeout for installing a package.
const INSTALLED_WITHIN: Duration = Duration::from_secs(600);

/// Lists the files and folders with secrets, which no sandboxed server may read.
pub trait SecretFiles: fmt::Debug + Send + Sync {
    /// The paths that the node's settings name now.
    fn of_node(&self) -> Vec<PathBuf>;
    /// The paths that the definitions of servers name now.
    fn of_servers(&self) -> Vec<PathBuf>;
}

/// Starts the supervisors of this node.
#[derive(Debug)]
pub(super) struct Launcher {
    pub(super) settings: StdioSettings,
    pub(super) folders: StdioFolders,
    pub(super) relays: RelayResources,
    /// Cancelled when the node stops, which ends installations.
    pub(super) closed: CancellationToken,
    /// The data directory.
    private: PathBuf,
    secret_files: Arc<dyn SecretFiles>,
    tasks: TaskTracker,
}

/// A server's variables, and the secrets in them.
#[derive(Clone, Copy)]
pub(super) struct ServerVariables<'a> {
    pub(super) values: &'a [(&'a str, OsString)],
    pub(super) secrets: &'a [String],
}

impl ServerVariables<'_> {
    /// A command with the value of each of these variables in place of `{env:NAME}`. So a server
    /// that takes its key only as an argument can get it from the credential store.
    fn filled_into(self, command: &[String]) -> Vec<String> {
        let value_of = |name: &str| self.values.iter().rfind(|it| it.0 == name)?.1.to_str();
        let fill = |word: &String| {
            let mut pieces = word.split("{env:");
            let mut filled = pieces.next().unwrap_or_default().to_owned();
            for piece in pieces {
                match piece.split_once('}').and_then(|(name, rest)| Some([value_of(name)?, rest])) {
                    Some(replaced) => filled.extend(replaced),
                    None => filled.extend(["{env:", piece]),
                }
            }
            filled
        };
        command.iter().map(fill).collect()
    }
}

/// A supervisor that is ready to start.
pub(super) struct Supervisor {
    command: Command,
    relay: Option<PendingRelay>,
}

impl Supervisor {
    /// Starts it with pipes. Its network works until `ended` is cancelled.
    pub(super) fn spawn(mut self, ended: &CancellationToken) -> io::Result<tokio::process::Child> {
        let command = self.command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let process = command.stderr(Stdio::piped()).spawn()?;
        if let Some(relay) = self.relay {
            relay.start(process.id(), ended.clone());
        }
        Ok(process)
    }
}

/// Asks a supervisor to end. Not `SIGKILL`: it must live to stop the server's descendants.
pub(super) fn terminate(supervisor: &tokio::process::Child) {
    if let Some(pid) = supervisor.id().and_then(pid) {
        kill_process(pid, Signal::TERM).unwrap_or_default();
    }
}

pub(super) fn pid(id: u32) -> Option<Pid> {
    Pid::from_raw(i32::try_from(id).ok()?)
}

impl Launcher {
    pub(super) fn new(
        settings: StdioSettings,
        private: &Path,
        relays: RelayResources,
        secret_files: Arc<dyn SecretFiles>,
        tasks: TaskTracker,
    ) -> Self {
        let private = private.canonicalize().unwrap_or_else(|_| private.to_owned());
        if settings.mode == StdioMode::Sandboxed
            && let Some(folder) = shared_folder(&private)
            && !can_hide(&private)
        {
            let folder = folder.display();
            tracing::warn!(
                %folder,
                "stdio servers cannot see files that are created in this directory after they \
                 start; move the data directory into a parent directory that contains nothing else"
            );
        }
        Self {
            settings,
            folders: StdioFolders::new(&private),
            relays,
            closed: CancellationToken::new(),
            private,
            secret_files,
            tasks,
        }
    }

    /// Prepares a server's supervisor, and starts to install its package if necessary.
    pub(super) fn prepare(
        &self,
        stdio: &StdioServer,
        holder: ProcessOwner,
        variables: ServerVariables<'_>,
    ) -> io::Result<Supervisor> {
        let mut spec = self.spec(stdio, self.folders.home(stdio, holder))?;
        let path = variables.values.iter().rfind(|(name, _)| *name == "PATH");
        let path = path.map(|it| it.1.clone()).or_else(|| std::env::var_os("PATH"));
        let of_project = stdio.directory.as_ref().map(|it| it.join("node_modules/.bin"));
        let is_on_machine = |package: &PackageCommand| {
            package.prefers_installed()
                && [path.as_deref(), of_project.as_deref().map(Path::as_os_str)]
                    .into_iter()
                    .any(|search| find_executable(package.target.as_ref(), search).is_some())
        };
        if let Some(package) = stdio.shared_package().filter(|it| !is_on_machine(it)) {
            let folder = self.folders.package(holder.server, &package);
            if let Some(installation) = Installation::begin(&folder)? {
                self.install(stdio, &package, installation, holder, variables)?;
            }
            spec.package = Some(folder);
        }
        let hosts = stdio.network.clone();
        let prepared = hosts.map(|hosts| self.relays.prepare(hosts, holder, variables.secrets));
        let relay;
        (relay, spec.network) = prepared.transpose()?.unzip();
        spec.command = variables.filled_into(&spec.command);
        let command = command(&spec, variables.values).into();
        Ok(Supervisor { command, relay })
    }

    /// Why this system cannot enforce a server's limits, if it cannot.
    pub(super) async fn check(&self, stdio: &StdioServer) -> Option<String> {
        if !stdio.is_limited() {
            return None;
        }
        let spec = match self.spec(stdio, self.folders.scratch()) {
            Ok(spec) => spec,
            Err(error) => return Some(error.to_string()),
        };
        let spec = SandboxSpec {
            network: stdio.network.as_ref().map(|_| NetworkSpec::default()),
            task: SandboxTask::Check,
            ..spec
        };
        let output = Command::from(command(&spec, &[])).stdin(Stdio::null()).output().await;
        match output {
            Ok(output) if output.status.success() => None,
            Ok(output) => Some(last_lines(&*output.stderr, &[]).await),
            Err(error) => Some(error.to_string()),
        }
    }

    /// The sandbox of a server, without its network and package. Creates the home.
    fn spec(&self, stdio: &StdioServer, own: PathBuf) -> io::Result<SandboxSpec> {
        create_home(&own)?;
        // A server gets the content of the files in its own definition anyway.
        let references = stdio.environment.iter().flat_map(|it| it.1.references());
        let known = Vec::from_iter(references.filter_map(Reference::path));
        let mut secrets = self.secret_files.of_servers();
        secrets.retain(|path| !known.contains(path));
        secrets.extend(self.secret_files.of_node());
        let task = match self.settings.mode {
            StdioMode::Sandboxed | StdioMode::Off => SandboxTask::Run,
            StdioMode::Unconfined => SandboxTask::RunUnconfined,
        };
        Ok(SandboxSpec {
            own,
            private: self.private.clone(),
            secrets,
            memory: self.settings.memory,
            writes: stdio.writes.clone(),
            reads: stdio.reads.clone(),
            directory: stdio.directory.clone(),
            has_unix_sockets: stdio.has_unix_sockets,
            network: None,
            package: None,
            task,
            command: stdio.command.clone(),
        })
    }

    /// Starts the installer. It continues if the client gives up, so that the next start is quick.
    fn install(
        &self,
        stdio: &StdioServer,
        package: &PackageCommand,
        installation: Installation,
        holder: ProcessOwner,
        variables: ServerVariables<'_>,
    ) -> io::Result<()> {
        self.folders.discard(&installation.files)?;
        let mut spec = self.spec(stdio, installation.files.clone())?;
        let values = variables.values.iter().filter(|it| is_installer_setting(it.0));
        let values = Vec::from_iter(values.cloned());
        let texts = || values.iter().filter_map(|it| it.1.to_str());
        // Settings name files such as CA certificates. The server's own folders stay closed.
        let files = texts().filter(|it| it.starts_with('/') && Path::new(it).is_file());
        let files = files.chain(INSTALLER_SETTINGS).map(PathBuf::from);
        spec.reads = stdio.is_limited().then(|| files.collect());
        (spec.writes, spec.command) = (Vec::new(), variables.filled_into(&package.installer()));
        spec.directory = None;
        spec.has_unix_sockets = false;
        let hosts = stdio.network.as_ref();
        let hosts = hosts.map(|hosts| hosts.with(&package.registries(texts())));
        let prepared =
            hosts.map(|it| self.relays.prepare(it, holder.of_gateway(), variables.secrets));
        let relay;
        (relay, spec.network) = prepared.transpose()?.unzip();
        let command = command(&spec, &values).into();
        let ended = CancellationToken::new();
        let installer = Supervisor { command, relay }.spawn(&ended)?;
        let closed = self.closed.clone();
        let folders = self.folders.clone();
        let secrets = variables.secrets.to_vec();
        self.tasks.spawn(async move {
            let result = wait_for_installer(installer, &secrets, &closed).await;
            ended.cancel();
            let finish = move || {
                // The downloads are no longer needed.
                folders.discard(&installation.files.join(TEMPORARY))?;
                installation.finish(&result)
            };
            if let Ok(Err(error)) = tokio::task::spawn_blocking(finish).await {
                tracing::warn!(%error, "cannot store the package of a stdio server");
            }
        });
        Ok(())
    }
}

/// An error has the installer's last lines on stderr.
async fn wait_for_installer(
    mut installer: tokio::process::Child,
    secrets: &[String],
    closed: &CancellationToken,
) -> Result<(), String> {
    let stdout = installer.stdout.take();
    let stderr = installer.stderr.take();
    let (mut stdout, stderr) = stdout.zip(stderr).ok_or("it has no output")?;
    drop(installer.stdin.take());
    let output = async {
        let mut sink = tokio::io::sink();
        let discarded = tokio::io::copy(&mut stdout, &mut sink);
        let (_, lines) = tokio::join!(discarded, last_lines(stderr, secrets));
        (lines, installer.wait().await)
    };
    let output = closed.run_until_cancelled(tokio::time::timeout(INSTALLED_WITHIN, output));
    let failure = match output.await {
        Some(Ok((_, Ok(status)))) if status.success() => return Ok(()),
        Some(Ok((lines, _))) => return Err(format!("the installer failed: {lines}")),
        Some(Err(_)) => format!("it took more than {} s", INSTALLED_WITHIN.as_secs()),
        None => "the node stopped".to_owned(),
    };
    terminate(&installer);
    drop(installer.wait().await);
    Err(failure)
}

/// The command line of `tollbook confine`. Of the node's environment it inherits `PASSED_ON`.
fn command(spec: &SandboxSpec, variables: &[(&str, OsString)]) -> std::process::Command {
    let mut command = std::process::Command::new(THIS_BINARY);
    command.env_clear().current_dir(&spec.own).arg("confine");
    for name in PASSED_ON {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }
    command.env("HOME", &spec.own).env("TMPDIR", spec.own.join(TEMPORARY));
    // Python lists a set in another order in each process, which would change a pinned tool.
    command.env("PYTHONHASHSEED", "0");
    for (name, value) in variables {
        command.env(format!("{VARIABLE_PREFIX}{name}"), value);
    }
    let mut option = |name: &str, value: &dyn AsRef<OsStr>| {
        command.arg(name).arg(value);
    };
    option("--own", &spec.own);
    option("--private", &spec.private);
    option("--memory", &spec.memory.to_string());
    spec.secrets.iter().for_each(|path| option("--secret", path));
    spec.writes.iter().for_each(|path| option("--write", path));
    spec.reads.iter().flatten().for_each(|path| option("--read", path));
    spec.directory.iter().for_each(|path| option("--directory", path));
    spec.package.iter().for_each(|path| option("--package", path));
    if let Some(NetworkSpec { relay, ports }) = &spec.network {
        relay.iter().for_each(|name| option("--relay", name));
        ports.iter().for_each(|port| option("--port", &port.to_string()));
    }
    command.args(spec.has_unix_sockets.then_some("--unix-sockets"));
    command.args(spec.reads.as_ref().map(|_| "--limit-reads"));
    command.args(spec.network.as_ref().map(|_| "--limit-network"));
    command.args(match spec.task {
        SandboxTask::Run => None,
        SandboxTask::RunUnconfined => Some("--unconfined"),
        SandboxTask::Check => Some("--check"),
        SandboxTask::CheckHiding => Some("--can-hide"),
    });
    command.arg("--").args(&spec.command);
    command
}

/// Whether this system lets `tollbook confine` hide the data directory.
fn can_hide(private: &Path) -> bool {
    passes_check(private, None)
}

/// Whether this system lets a stdio server have a network of its own. Blocks.
pub fn can_limit_network(data_directory: &Path) -> bool {
    let private = data_directory.canonicalize();
    private.is_ok_and(|private| passes_check(&private, Some(NetworkSpec::default())))
}

fn passes_check(private: &Path, network: Option<NetworkSpec>) -> bool {
    let spec = SandboxSpec {
        own: private.to_owned(),
        private: private.to_owned(),
        network,
        task: SandboxTask::CheckHiding,
        command: vec!["true".to_owned()],
        ..SandboxSpec::default()
    };
    let output = command(&spec, &[]).stdin(Stdio::null()).output();
    output.is_ok_and(|output| output.status.success())
}
