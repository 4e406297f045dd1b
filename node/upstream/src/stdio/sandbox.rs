//! `tollbook confine`: runs a stdio server in a sandbox and supervises it.
//!
//! The server cannot see the node's data directory, except for its own subdirectory. It cannot
//! write outside the allowed paths, signal or trace outside processes, or gain privileges through
//! `exec`. The supervisor remains the parent of all descendants, even detached ones. It kills them
//! all when the server exits, when the node asks or is gone, when they exceed the memory or process
//! limit, and before they fill the disk that stores the audit log.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use landlock::{
    ABI, Access as _, AccessFs, CompatLevel, Compatible as _, PathBeneath, PathFd, Ruleset,
    RulesetAttr as _, RulesetCreatedAttr as _, RulesetError, Scope,
};
use rustix::fs::statvfs;
use rustix::param::page_size;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, WaitOptions, getppid, kill_process, set_child_subreaper,
    setrlimit, wait,
};
use tokio::signal::unix::{SignalKind, signal};

use super::hide_dir::hide;

/// The interval between checks of the server's resource usage.
const USAGE_CHECK_EVERY: Duration = Duration::from_millis(250);
/// How long the server gets to exit after `SIGTERM`.
const STDIO_ENDS_WITHIN: Duration = Duration::from_secs(2);
/// The most processes of one server, including itself.
const PROCESSES_MAX: usize = 256;
/// The most files that the server may have open.
const FILES_MAX: u64 = 4096;
/// The size limit for a file that the server writes.
const FILE_BYTES_MAX: u64 = 4 << 30;
/// The devices that every server may write to.
const DEVICES: [&str; 4] = ["/dev/null", "/dev/full", "/dev/zero", "/dev/tty"];

/// A stdio server's command and its sandbox settings.
#[derive(Debug)]
pub struct SandboxSpec {
    /// The server's own folder.
    pub own: PathBuf,
    /// The folder that the server must not see.
    pub private: PathBuf,
    /// The memory limit in bytes.
    pub memory: usize,
    /// Other folders that the server may write to.
    pub writes: Vec<PathBuf>,
    /// Gives the server all of this user's permissions.
    pub unconfined: bool,
    /// Only checks whether this system can hide the data directory.
    pub can_hide: bool,
    /// The executable and its arguments.
    pub command: Vec<String>,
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
    /// A writable folder would expose the data directory.
    #[error(
        "`{}` contains the node's data directory or is inside it; choose another path",
        path.display()
    )]
    Folder { path: PathBuf },
    /// Too little disk space is left for the audit log.
    #[error("the stdio server filled the disk that stores the audit log")]
    Disk,
    /// The `can_hide` check failed.
    #[error("this system does not allow hiding the data directory from a stdio server")]
    Hidden,
    /// The server exceeded its memory limit.
    #[error("the stdio server used more than {bytes} bytes of memory")]
    Memory {
        /// The limit.
        bytes: usize,
    },
    /// The server exceeded its process limit.
    #[error("the stdio server started more than {PROCESSES_MAX} processes")]
    Processes,
    /// The command does not exist or is not executable.
    #[error("cannot start `{}`; check the path and its permissions", command.display())]
    Command {
        command: PathBuf,
        source: std::io::Error,
    },
    /// A system call failed.
    #[error("cannot run the stdio server")]
    System(#[from] std::io::Error),
}

/// Runs and supervises the server until it ends.
pub fn sandbox(sandbox: &SandboxSpec) -> Result<(), SandboxError> {
    let (executable, arguments) = sandbox
        .command
        .split_first()
        .ok_or(std::io::ErrorKind::NotFound)
        .map_err(std::io::Error::from)?;
    let node = getppid();
    set_child_subreaper(Some(rustix::process::getpid())).map_err(std::io::Error::from)?;
    for (resource, most) in [
        (Resource::Core, 0),
        (Resource::Nofile, FILES_MAX),
        (Resource::Fsize, FILE_BYTES_MAX),
    ] {
        // This fails if a lower limit is already set, which is just as good.
        let limit = Rlimit {
            current: Some(most),
            maximum: Some(most),
        };
        setrlimit(resource, limit).unwrap_or_default();
    }
    if !sandbox.unconfined {
        for path in &sandbox.writes {
            // A path that does not exist exposes nothing.
            let real = path.canonicalize().unwrap_or_else(|_| path.clone());
            if sandbox.private.starts_with(&real) || real.starts_with(&sandbox.private) {
                return Err(SandboxError::Folder { path: path.clone() });
            }
        }
        let hidden = hide(&sandbox.private, &sandbox.own)?;
        if sandbox.can_hide {
            return hidden.then_some(()).ok_or(SandboxError::Hidden);
        }
        restrict(sandbox, hidden).map_err(SandboxError::Kernel)?;
    }
    let child = Command::new(executable).args(arguments).spawn();
    let child = child.map_err(|source| SandboxError::Command {
        command: executable.into(),
        source,
    })?;
    let child = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let child = child
        .ok_or(std::io::ErrorKind::NotFound)
        .map_err(std::io::Error::from)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let ended = look_after(child, node, sandbox).await;
        end_all(child).await;
        ended
    })
}

/// Checks that this kernel can sandbox stdio servers. Restricts nothing.
pub fn check_landlock() -> Result<(), SandboxError> {
    let rules = required_rules().and_then(Ruleset::create);
    rules.map(drop).map_err(SandboxError::Kernel)
}

fn required_rules() -> Result<Ruleset, RulesetError> {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(ABI::V1))
}

/// Removes the rights that a server does not need from this process and its descendants. That
/// includes the right to mount, which could reveal the hidden directory.
fn restrict(sandbox: &SandboxSpec, hidden: bool) -> Result<(), RulesetError> {
    // Request the newest restrictions. Older kernels apply those that they support.
    let newest = ABI::V6;
    let rules = required_rules()?
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(newest))?
        .scope(Scope::Signal)?
        .scope(Scope::AbstractUnixSocket)?
        .create()?;
    let reads = if hidden {
        vec![PathBuf::from("/")]
    } else {
        beside(&sandbox.private)
    };
    let devices = DEVICES.iter().map(PathBuf::from);
    let writes = sandbox.writes.iter().cloned().chain(devices);
    let all = reads
        .into_iter()
        .map(|path| (path, AccessFs::from_read(newest)))
        .chain(
            writes
                .chain([sandbox.own.clone()])
                .map(|path| (path, AccessFs::from_all(newest))),
        );
    // A path that does not exist, or that this user cannot open, needs no rule.
    let rule = |(path, access): (PathBuf, _)| {
        let is_file = path.is_file() || DEVICES.iter().any(|device| path == Path::new(device));
        let folder = PathFd::new(path).ok()?;
        let access = if is_file {
            access & AccessFs::from_file(newest)
        } else {
            access
        };
        Some(Ok::<_, RulesetError>(PathBeneath::new(folder, access)))
    };
    rules.add_rules(all.filter_map(rule))?.restrict_self()?;
    Ok(())
}

/// Paths that cover everything except `private`: its siblings, and those of each of its ancestors.
/// Landlock has only allow rules.
fn beside(private: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for inner in private.ancestors() {
        let Some(outer) = inner.parent() else {
            break;
        };
        let entries = fs::read_dir(outer).into_iter().flatten().flatten();
        found.extend(
            entries
                .map(|entry| entry.path())
                .filter(|path| path != inner),
        );
    }
    found
}

/// The parent of the data directory, if it contains anything else. If the data directory cannot be
/// hidden, a server does not see files that are created there later.
pub(super) fn shared_folder(private: &Path) -> Option<&Path> {
    let outer = private.parent()?;
    let mut entries = fs::read_dir(outer).ok()?.flatten();
    let is_shared = entries.any(|entry| entry.path() != private);
    is_shared.then_some(outer)
}

/// Returns when the server must stop or has exited. An error names the limit that it exceeded.
async fn look_after(
    executable: Pid,
    node: Option<Pid>,
    sandbox: &SandboxSpec,
) -> Result<(), SandboxError> {
    let mut told = signal(SignalKind::terminate())?;
    let mut children = signal(SignalKind::child())?;
    let mut looks = tokio::time::interval(USAGE_CHECK_EVERY);
    loop {
        tokio::select! {
            _ = told.recv() => return Ok(()),
            _ = children.recv() => {}
            _ = looks.tick() => {
                let all = family(executable);
                if all.len() > PROCESSES_MAX {
                    return Err(SandboxError::Processes);
                }
                if all.iter().copied().map(memory).sum::<usize>() > sandbox.memory {
                    return Err(SandboxError::Memory { bytes: sandbox.memory });
                }
                if is_nearly_full(&sandbox.own) {
                    return Err(SandboxError::Disk);
                }
            }
        }
        // A different parent means that the node is gone, so the server is no longer needed.
        if reap(executable) || getppid() != node {
            return Ok(());
        }
    }
}

/// Reaps exited processes. Returns whether the server itself was among them.
fn reap(executable: Pid) -> bool {
    let mut ended = false;
    while let Ok(Some((pid, _status))) = wait(WaitOptions::NOHANG) {
        ended |= pid == executable;
    }
    ended
}

/// Stops the server and all of its descendants.
async fn end_all(executable: Pid) {
    let begin = tokio::time::Instant::now();
    loop {
        reap(executable);
        let all = family(executable);
        if all.is_empty() {
            return;
        }
        let signal = if begin.elapsed() < STDIO_ENDS_WITHIN {
            Signal::TERM
        } else {
            Signal::KILL
        };
        for pid in all {
            // An error means that the process is already gone.
            kill_process(pid, signal).unwrap_or_default();
        }
        // Allow time to react to `SIGTERM`. `SIGKILL` needs none.
        let pause = if signal == Signal::TERM {
            USAGE_CHECK_EVERY
        } else {
            Duration::from_millis(1)
        };
        tokio::time::sleep(pause).await;
    }
}

/// All descendants of this process. That includes detached ones, because this process is their
/// subreaper.
fn family(executable: Pid) -> Vec<Pid> {
    let mut all = Vec::new();
    let mut parents = vec![rustix::process::getpid()];
    while let Some(parent) = parents.pop() {
        let tasks = fs::read_dir(format!("/proc/{}/task", parent.as_raw_nonzero()));
        for task in tasks.into_iter().flatten().flatten() {
            let children = fs::read_to_string(task.path().join("children")).unwrap_or_default();
            for pid in children.split_ascii_whitespace().flat_map(str::parse) {
                if let Some(pid) = Pid::from_raw(pid) {
                    all.push(pid);
                    parents.push(pid);
                }
            }
        }
    }
    // Some kernels do not list children, but still show the server's process.
    if all.is_empty()
        && fs::exists(format!("/proc/{}", executable.as_raw_nonzero())).unwrap_or(false)
    {
        all.push(executable);
    }
    all
}

/// The resident memory of a process in bytes, without shared pages.
fn memory(pid: Pid) -> usize {
    let pages = fs::read_to_string(format!("/proc/{}/statm", pid.as_raw_nonzero()));
    let pages = pages.unwrap_or_default();
    let mut pages = pages
        .split(' ')
        .map(|field| field.parse::<usize>().unwrap_or_default());
    let (resident, shared) = (
        pages.nth(1).unwrap_or_default(),
        pages.next().unwrap_or_default(),
    );
    resident.saturating_sub(shared).saturating_mul(page_size())
}

/// Whether less than twice the node's default disk reserve is free. The node rejects calls below
/// its reserve, and a stdio server must not bring it there.
fn is_nearly_full(own: &Path) -> bool {
    let Ok(disk) = statvfs(own) else {
        return false;
    };
    let reserve = (disk.f_blocks / 20)
        .saturating_mul(disk.f_frsize)
        .min(1 << 30);
    disk.f_bavail.saturating_mul(disk.f_frsize) < reserve.saturating_mul(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readable_paths_exclude_only_the_private_folder_and_its_ancestors() {
        let home = tempfile::tempdir().expect("a folder");
        let private = home.path().join("one/node");
        for folder in ["one/node/keys", "one/other", "two"] {
            fs::create_dir_all(home.path().join(folder)).expect("a folder");
        }
        let found = beside(&private);
        for seen in [
            home.path().join("one/other"),
            home.path().join("two"),
            "/proc".into(),
        ] {
            assert!(found.contains(&seen), "{}", seen.display());
        }
        let hides = |path: &PathBuf| private.starts_with(path) || path.starts_with(&private);
        assert!(!found.iter().any(hides));
        assert_eq!(shared_folder(&private), private.parent());
        assert_eq!(shared_folder(&private.join("keys")), None);
    }
}
