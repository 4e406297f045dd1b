//! Installs the package of an `npx` or `uvx` command once, for all users of a server.
//!
//! The installer runs in a sandbox of its own, without personal credentials or the server's
//! folders. The server's processes then start the installed executable, and can only read it.
//!
//! A package's folder has the installer's home, `files`, and the file `status`. The node locks
//! `status` while it installs, and supervisors wait for that lock.

mod runner;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

pub(super) use self::runner::{PackageCommand, is_runner};

const FILES: &str = "files";
const STATUS: &str = "status";
/// The status of a complete installation. Any other text says why it failed.
const INSTALLED: &str = "installed";

/// Why a server's package cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// The installer failed.
    #[error("cannot install the server's package: {0}")]
    Failed(String),
    /// The package lacks the executable.
    #[error(
        "the installed package has no executable for this command; name one, as in \
         `npx --package PACKAGE EXECUTABLE` or `uvx --from PACKAGE EXECUTABLE`"
    )]
    Executable,
    /// The package's folder cannot be read.
    #[error("cannot read the server's installed package")]
    Unreadable(#[from] io::Error),
}

/// What to start in place of an `npx` or `uvx` command.
pub(super) struct InstalledCommand {
    pub(super) executable: PathBuf,
    pub(super) arguments: Vec<String>,
    /// The folder with the package and its dependencies.
    pub(super) files: PathBuf,
}

impl InstalledCommand {
    /// Blocks while the node installs the package.
    pub(super) fn wait_for(folder: &Path, command: &[String]) -> Result<Self, InstallError> {
        let mut status = File::open(folder.join(STATUS))?;
        status.lock_shared()?;
        let mut text = String::new();
        status.read_to_string(&mut text)?;
        match &*text {
            INSTALLED => {}
            "" => {
                return Err(InstallError::Failed("it was interrupted; try again".to_owned()));
            }
            _ => return Err(InstallError::Failed(text)),
        }
        let files = folder.join(FILES);
        let command = PackageCommand::parse(command).ok_or(InstallError::Executable)?;
        let executable = command.executable(&files).filter(|it| it.is_file());
        Ok(Self {
            executable: executable.ok_or(InstallError::Executable)?,
            arguments: command.arguments,
            files,
        })
    }
}

/// The exclusive right to install a package.
#[derive(Debug)]
pub(super) struct Installation {
    status: File,
    /// The installer's home.
    pub(super) files: PathBuf,
}

impl Installation {
    /// `None` if the package is installed, or is being installed.
    pub(super) fn begin(folder: &Path) -> io::Result<Option<Self>> {
        fs::create_dir_all(folder)?;
        let mut options = File::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let mut status = options.open(folder.join(STATUS))?;
        match status.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => return Ok(None),
            Err(fs::TryLockError::Error(error)) => return Err(error),
        }
        let mut text = String::new();
        status.read_to_string(&mut text)?;
        if text == INSTALLED {
            return Ok(None);
        }
        status.set_len(0)?;
        let files = folder.join(FILES);
        Ok(Some(Self { status, files }))
    }

    /// Stores the result, and lets the supervisors continue. Blocks.
    pub(super) fn finish(self, result: &Result<(), String>) -> io::Result<()> {
        if result.is_ok() {
            // A crash leaves no status or complete files, and without a status the node installs
            // the package again.
            rustix::fs::syncfs(&self.status)?;
        }
        let text = result.as_ref().err().map_or(INSTALLED, String::as_str);
        self.status.write_all_at(text.as_bytes(), 0)
    }
}

/// Finds an executable as `exec` does, in the folders of `search` unless the name has a slash.
pub(super) fn find_executable(name: &Path, search: Option<&OsStr>) -> Option<PathBuf> {
    if name.components().count() > 1 {
        return Some(name.to_owned());
    }
    let mut candidates = std::env::split_paths(search?).map(|folder| folder.join(name));
    candidates.find(|candidate| candidate.is_file())
}
