//! Hides the node's data directory and secret files behind mounts in a private namespace. Landlock
//! alone has only allow rules, bound to the files that exist at startup, so a stdio server would
//! not see files that are created later in any folder above them. Read-only mounts protect the
//! modes, owners and times of files, which Landlock does not control.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatVfsMountFlags, StatxFlags, statx};
use rustix::mount::{
    MountFlags, MountPropagationFlags, mount, mount_bind, mount_bind_recursive, mount_change,
    mount_remount,
};
use rustix::process::{getgid, getuid};
use rustix::thread::UnshareFlags;

/// The mount options of an empty folder, which holds only mount points and a few small files.
const EMPTY: &CStr = c"mode=0755,size=4m,nr_inodes=2048";
/// The most entries of a folder that is rebuilt without its secrets.
const ENTRIES_MAX: usize = 512;
/// The options of a mount that a remount clears unless it repeats them.
const KEPT_OPTIONS: [(&str, MountFlags); 4] = [
    ("nodev", MountFlags::NODEV),
    ("noexec", MountFlags::NOEXEC),
    ("nosuid", MountFlags::NOSUID),
    ("nosymfollow", MountFlags::NOSYMFOLLOW),
];

/// The data directory, after an empty folder was mounted over it.
pub(super) struct CoveredFolder<'a> {
    path: &'a Path,
    /// The folder below the mount. It is closed before the server could use it.
    below: OwnedFd,
}

/// Enters a new mount namespace, and covers the data directory there. An error means that this
/// system does not permit that, and that no path has changed.
pub(super) fn enter(private: &Path) -> io::Result<CoveredFolder<'_>> {
    let user = getuid();
    let group = getgid();
    if user.is_root() {
        unshare(UnshareFlags::NEWNS)?;
    } else if is_restricted_by_apparmor() {
        return Err(io::ErrorKind::PermissionDenied.into());
    } else {
        // The user namespace maps this user and group to themselves.
        unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS)?;
        write("/proc/self/setgroups".as_ref(), "deny")?;
        write("/proc/self/uid_map".as_ref(), &format!("{user} {user} 1"))?;
        write("/proc/self/gid_map".as_ref(), &format!("{group} {group} 1"))?;
    }
    // Later mounts propagate into this namespace, but none propagate out of it.
    let flags = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    mount_change("/", flags)?;
    CoveredFolder::cover(private)
}

/// Ubuntu lets a program without a profile enter a user namespace, and then denies it everything
/// there. The server would be left without its user ID.
fn is_restricted_by_apparmor() -> bool {
    let has = |file, value| fs::read_to_string(file).is_ok_and(|text| text.trim() == value);
    has("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1")
        && has("/proc/self/attr/current", "unconfined")
}

impl<'a> CoveredFolder<'a> {
    fn cover(path: &'a Path) -> io::Result<Self> {
        let below = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        mount("tollbook", path, "tmpfs", flags, EMPTY)?;
        Ok(Self { path, below })
    }

    /// Makes one entry of the covered folder visible again.
    fn reveal(&self, path: &Path) -> io::Result<()> {
        let relative = path.strip_prefix(self.path).map_err(io::Error::other)?;
        let source = Path::new(&format!("/proc/self/fd/{}", self.below.as_raw_fd())).join(relative);
        let kind = source.symlink_metadata()?.file_type();
        if kind.is_symlink() {
            return symlink(source.read_link()?, path);
        }
        if kind.is_dir() {
            fs::create_dir_all(path)?;
        } else {
            File::create(path)?;
        }
        Ok(mount_bind_recursive(source, path)?)
    }

    /// Leaves only `kept` visible in the data directory.
    pub(super) fn hide_except<'p>(self, kept: impl Iterator<Item = &'p PathBuf>) -> io::Result<()> {
        for path in kept.filter(|path| *path != self.path) {
            self.reveal(path)?;
        }
        // Re-enter by path, because `..` from the old directory would lead to the hidden files.
        std::env::set_current_dir(std::env::current_dir()?)
    }
}

/// Hides each secret. The kernel drops a mount over a file when that file is replaced, as a renewed
/// key is. So the secret's folder is rebuilt without it, unless the server writes to that folder.
pub(super) fn hide_secrets(secrets: &BTreeSet<PathBuf>, writes: &[PathBuf]) -> io::Result<()> {
    let mut by_folder: BTreeMap<&Path, Vec<&PathBuf>> = BTreeMap::new();
    for secret in secrets {
        by_folder.entry(secret.parent().unwrap_or(secret)).or_default().push(secret);
    }
    for (folder, hidden) in by_folder {
        let is_writable = writes.iter().any(|it| folder.starts_with(it));
        let entries = fs::read_dir(folder).ok().map(|entries| {
            let paths = entries.flatten().map(|entry| entry.path());
            Vec::from_iter(paths.take(ENTRIES_MAX + 1))
        });
        match entries {
            Some(entries) if entries.len() <= ENTRIES_MAX && !is_writable && folder != "/" => {
                let covered = CoveredFolder::cover(folder)?;
                for entry in entries.iter().filter(|entry| !hidden.contains(entry)) {
                    unless_missing(covered.reveal(entry))?;
                }
            }
            Some(_) | None => {
                // A mount point cannot be renamed, so the server cannot move the secret to a path
                // that the next process would not hide.
                let is_movable =
                    |it: &&Path| writes.iter().any(|top| it.starts_with(top) && it != top);
                for step in folder.ancestors().take_while(is_movable) {
                    unless_missing(mount_bind_recursive(step, step).map_err(io::Error::from))?;
                }
                for secret in hidden {
                    if secret.is_dir() {
                        CoveredFolder::cover(secret)?;
                    } else if secret.exists() {
                        mount_bind("/dev/null", secret)?;
                        // The server must not change the device's mode through this path.
                        let flags = MountFlags::BIND | MountFlags::NOSUID | MountFlags::NOEXEC;
                        mount_remount(secret, flags | MountFlags::RDONLY, "")?;
                    }
                }
            }
        }
    }
    Ok(())
}

/// Makes a mount read-only. Landlock would still allow changes of its files' modes.
pub(super) fn make_read_only(path: &Path) -> io::Result<()> {
    // A user namespace may not clear these flags.
    let present = rustix::fs::statvfs(path)?.f_flag;
    let mut flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
    flags.set(MountFlags::NOEXEC, present.contains(StatVfsMountFlags::NOEXEC));
    Ok(mount_remount(path, flags, "")?)
}

/// Makes all files read-only, except those in `writes` and in the mounts at `scratch`.
pub(super) fn make_rest_read_only(writes: &[PathBuf], scratch: &[PathBuf]) -> io::Result<()> {
    // The table of mounts has canonical paths.
    let real = |paths: &[PathBuf]| -> BTreeSet<PathBuf> {
        paths.iter().filter_map(|path| path.canonicalize().ok()).collect()
    };
    let writes = real(writes);
    let scratch = real(scratch);
    // A file cannot be renamed from one mount to another, so only the outermost folders get one.
    let is_nested = |path: &PathBuf| writes.iter().any(|top| path.starts_with(top) && path != top);
    for path in writes.iter().filter(|path| !is_nested(path)) {
        mount_bind_recursive(path, path)?;
    }
    let table = fs::read("/proc/self/mountinfo")?;
    for entry in table.split(|byte| *byte == b'\n').filter_map(MountEntry::parse) {
        let is_writable = writes.iter().chain(&scratch).any(|it| entry.path.starts_with(it));
        if is_writable || entry.has("ro") || !entry.is_reachable() {
            continue;
        }
        let mut flags = MountFlags::BIND | MountFlags::RDONLY;
        for (option, flag) in KEPT_OPTIONS {
            flags.set(flag, entry.has(option));
        }
        let remounted = mount_remount(&entry.path, flags, "").map_err(io::Error::from);
        unless_missing(remounted).map_err(|error| {
            let path = entry.path.display();
            io::Error::other(format!(
                "cannot make `{path}` read-only in the sandbox: {error}; allow remounts in the \
                 service unit or the container's security profile"
            ))
        })?;
    }
    // The former directory is on the mount below, which may now be read-only.
    std::env::set_current_dir(std::env::current_dir()?)
}

/// A line of `/proc/self/mountinfo`.
struct MountEntry<'a> {
    id: u64,
    path: PathBuf,
    options: &'a str,
}

impl<'a> MountEntry<'a> {
    fn parse(line: &'a [u8]) -> Option<Self> {
        let mut fields = line.split(|byte| *byte == b' ');
        let id = str::from_utf8(fields.next()?).ok()?.parse().ok()?;
        // Each backslash is followed by a byte's three octal digits.
        let mut pieces = fields.nth(3)?.split(|byte| *byte == b'\\');
        let mut path = pieces.next()?.to_vec();
        for piece in pieces {
            let (digits, rest) = piece.split_at_checked(3)?;
            path.push(u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()?);
            path.extend_from_slice(rest);
        }
        let options = str::from_utf8(fields.next()?).ok()?;
        Some(Self { id, path: OsString::from_vec(path).into(), options })
    }

    fn has(&self, option: &str) -> bool {
        self.options.split(',').any(|it| it == option)
    }

    /// False if another mount covers it, or this user cannot get there.
    fn is_reachable(&self) -> bool {
        // Neither start an automount, nor wait for a file server.
        let flags = AtFlags::NO_AUTOMOUNT | AtFlags::STATX_DONT_SYNC;
        statx(CWD, &self.path, flags, StatxFlags::MNT_ID).is_ok_and(|it| it.stx_mnt_id == self.id)
    }
}

/// Shows `text` in place of a system file. The text is stored in the covered data directory.
pub(super) fn replace_file(file: &Path, text: &str, private: &Path) -> io::Result<()> {
    let source = private.join(file.file_name().unwrap_or_default());
    write(&source, text)?;
    unless_missing(mount_bind(source, file).map_err(io::Error::from))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[expect(
    deprecated,
    reason = "the new name is unsafe for shared tables of files, which this leaves alone"
)]
pub(super) fn unshare(namespaces: UnshareFlags) -> io::Result<()> {
    Ok(rustix::thread::unshare(namespaces)?)
}

#[expect(
    clippy::disallowed_methods,
    reason = "settings of the kernel and files in memory: nothing to make durable"
)]
fn write(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)
}
