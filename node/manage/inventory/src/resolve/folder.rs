//! Reads files as a stdio server sees them, with its mounts.
//!
//! The kernel would resolve an absolute link below `/proc/PID/root` from the node's own root, where
//! nothing is hidden. So every path is opened one name at a time, without following links or `..`.
//! `openat2` could do that too, but systemd's `RestrictSUIDSGID` disables it.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, readlinkat, statat};

use tollbook_audit::text_files;
use tollbook_base::clock::{Clock, Moment};

/// The most links in one path, as in Linux.
const LINKS_MAX: usize = 40;
/// The most entries in one folder.
const FOLDER_ENTRIES_MAX: usize = 50_000;
/// The size limit for a file that describes a package, such as `package.json` or `RECORD`.
const METADATA_BYTES_MAX: u64 = 8 << 20;

const FOLDER: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// An open folder. Paths start from it, even absolute ones. Every access fails after the deadline.
#[derive(Debug)]
pub(super) struct OpenFolder {
    fd: OwnedFd,
    deadline: Moment,
}

impl OpenFolder {
    pub(super) fn root_of(pid: u32, deadline: Moment) -> io::Result<Self> {
        let fd = rustix::fs::open(format!("/proc/{pid}/root"), FOLDER, Mode::empty())?;
        Ok(Self { fd, deadline })
    }

    pub(super) fn check_deadline(&self) -> io::Result<()> {
        if Clock::default().moment() < self.deadline {
            Ok(())
        } else {
            Err(io::ErrorKind::TimedOut.into())
        }
    }

    /// Opens a folder whose path has no links.
    pub(super) fn folder(&self, path: &Path) -> io::Result<Self> {
        self.check_deadline()?;
        let mut fd = self.fd.try_clone()?;
        for component in path.components() {
            match component {
                Component::Normal(name) => {
                    fd = openat(&fd, name, FOLDER | OFlags::NOFOLLOW, Mode::empty())?;
                }
                Component::RootDir | Component::CurDir => {}
                Component::ParentDir | Component::Prefix(_) => {
                    return Err(io::ErrorKind::InvalidInput.into());
                }
            }
        }
        let deadline = self.deadline;
        Ok(Self { fd, deadline })
    }

    fn parent_and_name<'p>(&self, path: &'p Path) -> io::Result<(OwnedFd, &'p OsStr)> {
        let (parent, name) =
            (path.parent().zip(path.file_name())).ok_or(io::ErrorKind::NotFound)?;
        Ok((self.folder(parent)?.fd, name))
    }

    /// Whether a path has no links, and leads to a regular file.
    pub(super) fn has_file(&self, path: &Path) -> bool {
        self.parent_and_name(path).is_ok_and(|(parent, name)| {
            let stat = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW);
            stat.is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::RegularFile)
        })
    }

    /// Opens a regular file whose path has no links. A FIFO in its place does not block.
    pub(super) fn open(&self, path: &Path) -> io::Result<File> {
        if !self.has_file(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let (parent, name) = self.parent_and_name(path)?;
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = File::from(openat(parent, name, flags, Mode::empty())?);
        if file.metadata()?.is_file() { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    /// The text of a file that describes a package.
    pub(super) fn text(&self, path: &Path) -> Option<String> {
        let mut bytes = Vec::new();
        let mut file = self.open(path).ok()?.take(METADATA_BYTES_MAX);
        file.read_to_end(&mut bytes).ok()?;
        (file.limit() > 0).then(|| text_files::decode_lossy(&bytes).into_owned())
    }

    /// The sorted names in a folder whose path has no links.
    pub(super) fn names(&self, path: &Path) -> io::Result<Vec<OsString>> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let folder = openat(self.folder(path)?.fd, ".", flags, Mode::empty())?;
        let mut names = Vec::new();
        for entry in Dir::new(folder)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if names.len() == FOLDER_ENTRIES_MAX {
                return Err(io::ErrorKind::FileTooLarge.into());
            } else if name != "." && name != ".." {
                names.push(name.to_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    /// The path of an existing file or folder without links, with this folder as the root.
    pub(super) fn real_path(&self, path: &Path) -> Option<PathBuf> {
        let reversed = |path: &Path| Vec::from_iter(path.iter().rev().map(OsStr::to_owned));
        let mut real = PathBuf::from("/");
        let mut rest = reversed(path);
        let mut links = 0;
        while let Some(name) = rest.pop() {
            if name == "/" {
                real = name.into();
            } else if name == ".." {
                real.pop();
            } else if name != "." {
                match readlinkat(self.folder(&real).ok()?.fd, &name, Vec::new()) {
                    Ok(target) if links < LINKS_MAX => {
                        links += 1;
                        rest.extend(reversed(OsString::from_vec(target.into_bytes()).as_ref()));
                    }
                    // It exists, and is not a link.
                    Err(rustix::io::Errno::INVAL) => real.push(name),
                    Ok(_) | Err(_) => return None,
                }
            }
        }
        Some(real)
    }
}
