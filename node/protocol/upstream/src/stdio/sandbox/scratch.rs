//! Gives a stdio server the scratch space that ordinary programs expect: shared memory, terminals,
//! and a temporary directory with a short path.

use std::ffi::CString;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, mount};

use super::SandboxSpec;
use crate::stdio::folders::TEMPORARY;

const SHARED_MEMORY: &str = "/dev/shm";
const TERMINALS: &str = "/dev/pts";
/// Shared memory may take this fraction of the memory limit, in addition to it.
const SHARED_MEMORY_DIVISOR: usize = 4;

/// What a server may write to besides its folders, and what `TMPDIR` says.
pub(super) struct ScratchSpace {
    pub(super) writes: Vec<PathBuf>,
    /// Leads to the temporary directory in the server's home. Browsers bind a socket below it, and
    /// the path of a socket can have only 107 bytes.
    pub(super) temporary: PathBuf,
}

impl ScratchSpace {
    /// For a server without a mount namespace. The supervisor's working directory is the home.
    pub(super) fn without_mounts() -> Self {
        let home = PathBuf::from(format!("/proc/{}/cwd", std::process::id()));
        Self { writes: Vec::new(), temporary: home.join(TEMPORARY) }
    }

    /// Mounts private instances, as far as this system allows. No other server shares them.
    pub(super) fn mount(spec: &SandboxSpec) -> Self {
        let mut space = Self { writes: Vec::new(), temporary: spec.own.join(TEMPORARY) };
        let flags = MountFlags::NOSUID | MountFlags::NOEXEC;
        if mount("tollbook", TERMINALS, "devpts", flags, c"newinstance,ptmxmode=0666").is_ok() {
            space.writes.extend([TERMINALS, "/dev/ptmx"].map(PathBuf::from));
        }
        if !uses_shared_memory_of_host(spec) && mount_shared_memory(spec.memory) {
            space.writes.push(SHARED_MEMORY.into());
            // A link, because a file cannot be renamed from a second mount into the home.
            let link = Path::new(SHARED_MEMORY).join(TEMPORARY);
            if symlink(&space.temporary, &link).is_ok() {
                space.temporary = link;
            }
        }
        space
    }
}

fn uses_shared_memory_of_host(spec: &SandboxSpec) -> bool {
    let reads = spec.reads.iter().flatten().chain(&spec.directory);
    let folders = spec.writes.iter().chain(reads).chain([&spec.private]);
    let mut paths = folders.map(PathBuf::as_path).chain(spec.command.iter().map(Path::new));
    paths.any(|path| path.starts_with(SHARED_MEMORY))
}

fn mount_shared_memory(memory: usize) -> bool {
    // A size of 0 would mean no limit.
    let bytes = (memory / SHARED_MEMORY_DIVISOR).max(1);
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    CString::new(format!("mode=1777,size={bytes},nr_inodes=4096"))
        .is_ok_and(|options| mount("tollbook", SHARED_MEMORY, "tmpfs", flags, &*options).is_ok())
}
