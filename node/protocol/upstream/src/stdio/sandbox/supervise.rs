//! Supervises a running stdio server, and ends all of its processes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::fs::statvfs;
use rustix::param::page_size;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, getppid, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};

/// The interval between checks of the server's resource usage.
const USAGE_CHECK_EVERY: Duration = Duration::from_millis(250);
/// How long the server gets to exit after `SIGTERM`.
const STDIO_ENDS_WITHIN: Duration = Duration::from_secs(2);
/// The most processes of one server, including itself.
const PROCESSES_MAX: usize = 256;
/// The exit code for a server that the supervisor has stopped.
const STOPPED: u8 = 1;
/// As in a shell, a server that a signal has killed has this exit code plus the signal's number.
pub(in crate::stdio) const SIGNAL_EXIT_BASE: u8 = 128;

/// Why the supervisor stopped a server.
#[derive(Debug, thiserror::Error)]
pub enum LimitExceeded {
    /// Too little disk space is left for the audit log.
    #[error("the stdio server filled the disk that stores the audit log")]
    Disk,
    /// The server exceeded its memory limit.
    #[error("the stdio server used more than {bytes} bytes of memory")]
    Memory {
        /// The limit.
        bytes: usize,
    },
    /// The server exceeded its process limit.
    #[error("the stdio server started more than {PROCESSES_MAX} processes")]
    Processes,
    /// A system call failed, so the limits cannot be checked.
    #[error("cannot supervise the stdio server")]
    System(#[from] std::io::Error),
}

/// Waits until the server exits or must stop, and ends its processes. Returns its exit code.
/// `limits` are its memory limit and a folder on the disk that it must not fill.
pub(super) fn supervise(
    executable: Pid,
    node: Option<Pid>,
    limits: (usize, &Path),
) -> Result<u8, LimitExceeded> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let ended = look_after(executable, node, limits).await;
        end_all(executable).await;
        ended
    })
}

/// Returns when the server must stop or has exited. An error names the limit that it exceeded.
async fn look_after(
    executable: Pid,
    node: Option<Pid>,
    limits: (usize, &Path),
) -> Result<u8, LimitExceeded> {
    let (memory_max, own) = limits;
    let mut told = signal(SignalKind::terminate())?;
    let mut children = signal(SignalKind::child())?;
    let mut looks = tokio::time::interval(USAGE_CHECK_EVERY);
    loop {
        tokio::select! {
            _ = told.recv() => return Ok(STOPPED),
            _ = children.recv() => {}
            _ = looks.tick() => {
                let all = family(executable);
                if all.len() > PROCESSES_MAX {
                    return Err(LimitExceeded::Processes);
                }
                if all.iter().copied().map(memory).sum::<usize>() > memory_max {
                    return Err(LimitExceeded::Memory { bytes: memory_max });
                }
                if is_nearly_full(own) {
                    return Err(LimitExceeded::Disk);
                }
            }
        }
        if let Some(status) = reap(executable) {
            let by_signal = status.terminating_signal().map(|it| it + i32::from(SIGNAL_EXIT_BASE));
            let code = status.exit_status().or(by_signal);
            return Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(STOPPED));
        }
        // A different parent means that the node is gone, so the server is no longer needed.
        if getppid() != node {
            return Ok(STOPPED);
        }
    }
}

/// Reaps exited processes. Returns the server's status if it was among them.
fn reap(executable: Pid) -> Option<WaitStatus> {
    let mut ended = None;
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if pid == executable {
            ended = Some(status);
        }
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
        let signal = if begin.elapsed() < STDIO_ENDS_WITHIN { Signal::TERM } else { Signal::KILL };
        for pid in all {
            // An error means that the process is already gone.
            kill_process(pid, signal).unwrap_or_default();
        }
        // Allow time to react to `SIGTERM`. `SIGKILL` needs none.
        let pause =
            if signal == Signal::TERM { USAGE_CHECK_EVERY } else { Duration::from_millis(1) };
        tokio::time::sleep(pause).await;
    }
}

/// All descendants of this process. That includes detached ones, because this process is their
/// subreaper.
fn family(executable: Pid) -> Vec<Pid> {
    let mut all = descendants(getpid());
    // Some kernels do not list children, but still show the server's process.
    if all.is_empty()
        && fs::exists(format!("/proc/{}", executable.as_raw_nonzero())).unwrap_or(false)
    {
        all.push(executable);
    }
    all
}

/// The descendants of a process, each after its parent.
pub(in crate::stdio) fn descendants(ancestor: Pid) -> Vec<Pid> {
    let mut all = Vec::new();
    let mut parents = vec![ancestor];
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
    all
}

/// The resident memory of a process in bytes, without shared pages.
fn memory(pid: Pid) -> usize {
    let pages = fs::read_to_string(format!("/proc/{}/statm", pid.as_raw_nonzero()));
    let pages = pages.unwrap_or_default();
    let mut pages = pages.split(' ').map(|field| field.parse::<usize>().unwrap_or_default());
    let resident = pages.nth(1).unwrap_or_default();
    let shared = pages.next().unwrap_or_default();
    resident.saturating_sub(shared).saturating_mul(page_size())
}

/// Whether less than twice the node's default disk reserve is free. The node rejects calls below
/// its reserve, and a stdio server must not bring it there.
fn is_nearly_full(own: &Path) -> bool {
    let Ok(disk) = statvfs(own) else {
        return false;
    };
    let reserve = (disk.f_blocks / 20).saturating_mul(disk.f_frsize).min(1 << 30);
    disk.f_bavail.saturating_mul(disk.f_frsize) < reserve.saturating_mul(2)
}
