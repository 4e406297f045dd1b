//! `tollbook confine`: runs a stdio server in a sandbox and supervises it.
//!
//! The server cannot see the node's data directory or secret files. It cannot write outside the
//! allowed paths, signal or trace outside processes, or gain privileges through `exec`. Its network
//! and what it reads are limited, unless its definition opens them. The supervisor confines itself
//! first, so it has no rights that the server could steal. It remains the parent of all
//! descendants, even detached ones. It kills them all when the server exits, when the node asks or
//! is gone, when they exceed the memory or process limit, and before they fill the disk that stores
//! the audit log.

mod code;
mod files;
mod mounts;
mod network;
mod scratch;
mod supervise;
mod syscalls;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use landlock::{AccessFs, RulesetError};
use rustix::process::{Pid, Resource, Rlimit, getpid, getppid, set_child_subreaper, setrlimit};

pub use self::code::is_code;
pub(super) use self::files::shared_folder;
pub use self::supervise::LimitExceeded;
pub(super) use self::supervise::{SIGNAL_EXIT_BASE, descendants};

use self::files::FileAccess;
use self::scratch::ScratchSpace;
use super::folders::TEMPORARY;
use super::install::{InstallError, InstalledCommand};

/// The most files that the server may have open.
const FILES_MAX: u64 = 4096;
/// The size limit for a file that the server writes.
const FILE_BYTES_MAX: u64 = 4 << 30;
/// The supervisor receives the server's variables with this prefix. Otherwise a variable such as
/// `LD_PRELOAD` would take effect before the sandbox does.
pub(super) const VARIABLE_PREFIX: &str = "TOLLBOOK_SERVER_";
const NO_RENAMES: &str = "before Linux 5.19, a sandboxed server cannot move files between \
    directories, which `uvx` and other installers need; upgrade the kernel";
/// Git fails if it may not read this file, which can hold credentials.
const GIT_SETTINGS: &str = "/etc/gitconfig";

/// A stdio server's command and its sandbox settings.
#[derive(Debug, Default)]
pub struct SandboxSpec {
    /// The server's home.
    pub own: PathBuf,
    /// The node's data directory, which the server must not see.
    pub private: PathBuf,
    /// The other files and folders that the server must not see.
    pub secrets: Vec<PathBuf>,
    /// The memory limit in bytes.
    pub memory: usize,
    /// Other folders that the server may write to.
    pub writes: Vec<PathBuf>,
    /// The folders that the server may read, if that is limited.
    pub reads: Option<Vec<PathBuf>>,
    /// Where the server starts, if not in its home. It may read this folder.
    pub directory: Option<PathBuf>,
    /// Whether the server does without the filter of system calls.
    pub has_unix_sockets: bool,
    /// The server's own network, if it has one.
    pub network: Option<NetworkSpec>,
    /// The folder in which the node installs the package that the command names.
    pub package: Option<PathBuf>,
    pub task: SandboxTask,
    /// The executable and its arguments.
    pub command: Vec<String>,
}

/// A network namespace whose only way out is the node's relay.
#[derive(Debug, Default)]
pub struct NetworkSpec {
    /// The name of the abstract socket at which the node waits for the namespace's sockets.
    pub relay: Option<String>,
    /// The TCP ports that the node relays.
    pub ports: Vec<u16>,
}

/// What `tollbook confine` does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SandboxTask {
    /// Runs the server in the sandbox.
    #[default]
    Run,
    /// Runs the server with all of this user's permissions.
    RunUnconfined,
    /// Only checks that this system can enforce the limits.
    Check,
    /// Only checks that this system can hide the data directory.
    CheckHiding,
}

/// Why a stdio server was not started, or was stopped.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// The kernel lacks Landlock, or has it disabled.
    #[error(
        "this kernel cannot sandbox stdio servers; use a kernel with Landlock (Linux 5.13 or \
         later), or set `[stdio] mode = \"unconfined\"`"
    )]
    Kernel(#[source] RulesetError),
    /// The server failed, on a kernel on which many do.
    #[error("the stdio server failed; {NO_RENAMES}")]
    OldKernel,
    /// A writable folder would expose the data directory.
    #[error(
        "`{}` contains the node's data directory or is inside it; choose another path",
        path.display()
    )]
    Folder { path: PathBuf },
    /// Without mounts, a secret inside a writable folder cannot be hidden.
    #[error(
        "this system cannot hide the secret file `{}` inside a writable directory; move the file",
        path.display()
    )]
    Secret { path: PathBuf },
    /// The server needs a private mount, and cannot have one.
    #[error("this system does not allow hiding the data directory from a stdio server")]
    Hidden(#[source] io::Error),
    /// The network namespace cannot be set up.
    #[error(
        "this system cannot limit the server's network; allow user, mount and network namespaces \
         and netlink sockets, as the systemd drop-in and the AppArmor and seccomp profiles in \
         `share/doc/tollbook/examples` do, or open the network with `--network any`"
    )]
    Network(#[source] io::Error),
    /// The seccomp filter cannot be installed.
    #[error(
        "this system cannot filter the server's system calls; allow `seccomp` and `capset` in the \
         service unit or the container's security profile"
    )]
    Syscalls(#[source] io::Error),
    /// The server's package is not installed.
    #[error(transparent)]
    Package(#[from] InstallError),
    /// The server exceeded a limit.
    #[error(transparent)]
    Stopped(#[from] LimitExceeded),
    /// The working directory is missing.
    #[error("the server's directory `{}` does not exist on this node; create it", path.display())]
    Directory { path: PathBuf },
    /// The command does not exist or is not executable.
    #[error("cannot start `{}`; check the path and its permissions", command.display())]
    Command { command: PathBuf, source: io::Error },
    /// A system call failed.
    #[error("cannot run the stdio server")]
    System(#[from] io::Error),
}

/// What the supervisor starts.
struct SandboxedCommand {
    executable: PathBuf,
    arguments: Vec<String>,
    environment: BTreeMap<OsString, OsString>,
    /// The files of the installed package, which the server may only read.
    package: Option<PathBuf>,
}

/// Runs and supervises the server until it ends. Returns its exit code.
pub fn sandbox(spec: &SandboxSpec) -> Result<u8, SandboxError> {
    let node = getppid();
    if let Some(path) = spec.directory.as_ref().filter(|path| !path.is_dir()) {
        return Err(SandboxError::Directory { path: path.clone() });
    }
    let mut command = server_command(spec)?;
    set_child_subreaper(Some(getpid())).map_err(io::Error::from)?;
    for (resource, most) in
        [(Resource::Core, 0), (Resource::Nofile, FILES_MAX), (Resource::Fsize, FILE_BYTES_MAX)]
    {
        // This fails if a lower limit is already set, which is just as good.
        let limit = Rlimit { current: Some(most), maximum: Some(most) };
        setrlimit(resource, limit).unwrap_or_default();
    }
    let scratch = match spec.task {
        SandboxTask::Run => restrict(spec, &command)?,
        SandboxTask::RunUnconfined => ScratchSpace::without_mounts(),
        SandboxTask::Check | SandboxTask::CheckHiding => {
            return restrict(spec, &command).map(|_| 0);
        }
    };
    adapt_environment(spec, scratch.temporary, &mut command.environment);
    let directory = spec.directory.as_ref().unwrap_or(&spec.own);
    let child = Command::new(&command.executable)
        .current_dir(directory)
        .args(&command.arguments)
        .env_clear()
        .envs(&command.environment)
        .spawn();
    let child =
        child.map_err(|source| SandboxError::Command { command: command.executable, source })?;
    let child = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let child = child.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    let code = supervise::supervise(child, node, (spec.memory, &spec.own))?;
    if code != 0 && spec.task == SandboxTask::Run && sandbox_gap().is_some() {
        return Err(SandboxError::OldKernel);
    }
    Ok(code)
}

/// Values that the server's definition sets stay as they are.
fn adapt_environment(
    spec: &SandboxSpec,
    temporary: PathBuf,
    environment: &mut BTreeMap<OsString, OsString>,
) {
    let default = spec.own.join(TEMPORARY);
    if let Some(path) = environment.get_mut(OsStr::new("TMPDIR")).filter(|path| **path == default) {
        *path = temporary.into();
    }
    let has_git_settings = |folder: &PathBuf| Path::new(GIT_SETTINGS).starts_with(folder);
    if spec.reads.as_ref().is_some_and(|reads| !reads.iter().any(has_git_settings)) {
        environment.entry("GIT_CONFIG_NOSYSTEM".into()).or_insert_with(|| "1".into());
    }
}

/// What ordinary servers cannot do in the sandbox of this kernel, if it has one.
pub fn sandbox_gap() -> Option<&'static str> {
    (files::check().is_ok() && !files::controls(AccessFs::Refer)).then_some(NO_RENAMES)
}

/// Checks that this kernel can sandbox stdio servers. Restricts nothing.
pub fn check_landlock() -> Result<(), SandboxError> {
    files::check().map_err(SandboxError::Kernel)
}

/// Waits for the server's package, if the node installs one.
fn server_command(spec: &SandboxSpec) -> Result<SandboxedCommand, SandboxError> {
    let (executable, arguments) =
        spec.command.split_first().ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    let mut environment = BTreeMap::new();
    let mut own = Vec::new();
    for (name, value) in std::env::vars_os() {
        match name.as_bytes().strip_prefix(VARIABLE_PREFIX.as_bytes()) {
            Some(name) => own.push((OsStr::from_bytes(name).to_owned(), value)),
            None => drop(environment.insert(name, value)),
        }
    }
    environment.extend(own);
    let Some(folder) = &spec.package else {
        let directory = if executable.contains('/') { spec.directory.as_ref() } else { None };
        return Ok(SandboxedCommand {
            executable: directory.map_or_else(|| executable.into(), |it| it.join(executable)),
            arguments: arguments.to_vec(),
            environment,
            package: None,
        });
    };
    let installed = InstalledCommand::wait_for(folder, &spec.command)?;
    let search = environment.entry("PATH".into()).or_default();
    let others = std::env::split_paths(search);
    let first = installed.executable.parent().map(PathBuf::from);
    *search = std::env::join_paths(first.into_iter().chain(others)).map_err(io::Error::other)?;
    Ok(SandboxedCommand {
        executable: installed.executable,
        arguments: installed.arguments,
        environment,
        package: Some(installed.files),
    })
}

/// Restricts this process and its future descendants. A limit that cannot be enforced is an error.
fn restrict(spec: &SandboxSpec, command: &SandboxedCommand) -> Result<ScratchSpace, SandboxError> {
    let is_limited = spec.reads.is_some() || spec.network.is_some();
    let mut writes = vec![spec.own.clone()];
    for path in &spec.writes {
        // A path that does not exist exposes nothing.
        let real = path.canonicalize().unwrap_or_else(|_| path.clone());
        if spec.private.starts_with(&real) || real.starts_with(&spec.private) {
            return Err(SandboxError::Folder { path: path.clone() });
        }
        if !(is_limited && files::is_inside(path, &spec.writes)) {
            writes.push(real);
        }
    }
    let secrets = files::secret_paths(&spec.secrets, &spec.private);
    let package = Vec::from_iter(command.package.clone());
    let mut reads = Vec::new();
    match &spec.reads {
        None => reads.push("/".into()),
        Some(listed) => {
            let listed = listed.iter().chain(&spec.directory);
            reads.extend(listed.filter(|it| !files::is_inside(it, &spec.writes)).cloned());
            let directory = spec.directory.as_ref().unwrap_or(&spec.own);
            reads.extend(code::needed_by(command, directory, &writes));
        }
    }
    let mut visible = Vec::new();
    let mut scratch = ScratchSpace::without_mounts();
    match mounts::enter(&spec.private) {
        Ok(data) => {
            mounts::hide_secrets(&secrets, &writes)?;
            data.hide_except(package.iter().chain([&spec.own]))?;
            package.iter().try_for_each(|it| mounts::make_read_only(it))?;
            scratch = ScratchSpace::mount(spec);
            if let Some(network) = &spec.network {
                network::isolate(network, &spec.private).map_err(SandboxError::Network)?;
            }
            mounts::make_rest_read_only(&writes, &scratch.writes)?;
        }
        Err(error) if spec.network.is_some() => return Err(SandboxError::Network(error)),
        Err(error) if spec.task == SandboxTask::CheckHiding => {
            return Err(SandboxError::Hidden(error));
        }
        Err(_) => {
            if let Some(path) = secrets.iter().find(|it| files::is_inside(it, &writes)) {
                return Err(SandboxError::Secret { path: path.clone() });
            }
            visible.extend(secrets.into_iter().chain([spec.private.clone()]));
        }
    }
    writes.append(&mut scratch.writes);
    let access = FileAccess { reads, package, writes, denied: visible };
    access.enforce().map_err(SandboxError::Kernel)?;
    if is_limited {
        syscalls::drop_capabilities().map_err(SandboxError::Syscalls)?;
    }
    if is_limited && !spec.has_unix_sockets {
        syscalls::restrict().map_err(SandboxError::Syscalls)?;
    }
    if !files::controls(AccessFs::Truncate) {
        syscalls::deny_truncation().map_err(SandboxError::Syscalls)?;
    }
    Ok(scratch)
}
