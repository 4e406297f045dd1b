//! The code that a process runs, before it is hashed.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::folder::OpenFolder;
use super::hash;
use crate::package::{Ecosystem, Package, executable_name};

/// A package on disk.
pub(super) struct InstalledPackage {
    pub(super) ecosystem: Ecosystem,
    pub(super) name: String,
    pub(super) version: Option<String>,
    /// The real path of the folder that `files` are relative to.
    pub(super) base: PathBuf,
    pub(super) files: PackageFiles,
}

pub(super) enum PackageFiles {
    /// A file, or a folder with everything in it.
    Below(PathBuf),
    Listed(Vec<PathBuf>),
}

pub(super) enum ServerCode {
    /// A package, and the real path of the script in it that was started.
    Package(InstalledPackage, PathBuf),
    /// The real path of a script that belongs to no package.
    Script(PathBuf),
    /// The executable of a process, and its path.
    Binary(u32, PathBuf),
}

impl ServerCode {
    pub(super) fn hashed(self, root: &OpenFolder) -> io::Result<Package> {
        let (path, file) = match self {
            Self::Package(package, script) => {
                // For a package that is too large or unreadable, the script is all that is known.
                return (package.hashed(root)).or_else(|_| Self::Script(script).hashed(root));
            }
            Self::Script(path) => {
                let file = root.open(&path)?;
                (path, file)
            }
            // This is the file that runs, even if its path now leads to another.
            Self::Binary(pid, path) => (path, File::open(format!("/proc/{pid}/exe"))?),
        };
        Ok(Package {
            ecosystem: Ecosystem::Executable,
            name: executable_name(&path.file_name().unwrap_or_default().to_string_lossy()),
            version: None,
            sha256: hash::of_file(root, &file)?,
        })
    }

    pub(super) fn package_name(&self) -> Option<&str> {
        match self {
            Self::Package(package, _) => Some(&package.name),
            Self::Script(_) | Self::Binary(..) => None,
        }
    }
}

impl InstalledPackage {
    fn hashed(self, root: &OpenFolder) -> io::Result<Package> {
        let base = root.folder(&self.base)?;
        let files = match self.files {
            PackageFiles::Below(start) => hash::files_below(&base, &start)?,
            PackageFiles::Listed(mut files) => {
                let is_own = |path: &Path| !hash::is_excluded(path) && path.is_relative();
                files.retain(|path| is_own(path) && base.has_file(path));
                files
            }
        };
        base.check_deadline()?;
        if files.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(Package {
            ecosystem: self.ecosystem,
            name: self.name,
            version: self.version,
            sha256: hash::of_files(&base, files)?,
        })
    }
}
