//! Hides the node's data directory from `tollbook confine` and its descendants by mounting an empty
//! directory over it. Landlock alone only has allow rules, bound to the files that exist at
//! startup, so a stdio server would not see files created next to the data directory later.

use std::ffi::CStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind, mount_change};
use rustix::process::{getgid, getuid};
use rustix::thread::UnshareFlags;

/// The mount options of the empty folder, which holds only the path to the server's own folder.
const EMPTY: &CStr = c"mode=0755,size=64k,nr_inodes=16";

/// Hides `private`, except for `own` inside it. Returns false if this system does not permit that,
/// in which case nothing has changed. Afterwards, a stdio server may read whatever this process can
/// reach by path.
pub(super) fn hide(private: &Path, own: &Path) -> io::Result<bool> {
    if enter().is_err() {
        return Ok(false);
    }
    // Open it before the mount covers it, and close it before the server could use it.
    let kept = File::open(own)?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    if mount("tollbook", private, "tmpfs", flags, EMPTY).is_err() {
        return Ok(false);
    }
    fs::create_dir_all(own)?;
    mount_bind(format!("/proc/self/fd/{}", kept.as_raw_fd()), own)?;
    drop(kept);
    // Re-enter by path, because `..` from the old directory would lead to the hidden files.
    std::env::set_current_dir(std::env::current_dir()?)?;
    Ok(true)
}

/// Enters a new mount namespace. Without root, that needs a user namespace, which maps this user
/// and group to themselves.
fn enter() -> io::Result<()> {
    let (user, group) = (getuid(), getgid());
    #[expect(
        deprecated,
        reason = "the new name is unsafe for shared tables of files, which this leaves alone"
    )]
    let unshare = rustix::thread::unshare;
    if user.is_root() {
        unshare(UnshareFlags::NEWNS)?;
    } else {
        unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS)?;
        write("/proc/self/setgroups", "deny")?;
        write("/proc/self/uid_map", &format!("{user} {user} 1"))?;
        write("/proc/self/gid_map", &format!("{group} {group} 1"))?;
    }
    // Later mounts propagate into this namespace, but none propagate out of it.
    let flags = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    Ok(mount_change("/", flags)?)
}

#[expect(
    clippy::disallowed_methods,
    reason = "settings of the kernel: nothing to make durable"
)]
fn write(path: &str, text: &str) -> io::Result<()> {
    fs::write(path, text)
}
