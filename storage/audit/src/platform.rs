//! The file operations that differ between Unix and Windows, for the verifier and the desktop
//! client. Windows has no modes: a new file gets the access list of its folder.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io;
#[cfg(unix)]
pub use std::os::unix::fs::FileExt;
#[cfg(unix)]
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;

/// Reads at an offset, as on Unix, but also moves the file's cursor.
#[cfg(windows)]
pub trait FileExt {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize>;

    fn read_exact_at(&self, mut bytes: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = self.read_at(bytes, offset)?;
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            bytes = bytes.get_mut(count..).unwrap_or_default();
            offset += count as u64;
        }
        Ok(())
    }
}

#[cfg(windows)]
impl FileExt for File {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        std::os::windows::fs::FileExt::seek_read(self, bytes, offset)
    }
}

/// Creates a folder and its missing parents, for their owner only.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.recursive(true).create(path)
}

/// Options for writing a file that only its owner can read, if it is new.
#[must_use]
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    #[cfg(unix)]
    options.mode(0o600);
    options.write(true);
    options
}

pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    cfg_select! {
        unix => std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)),
        _ => {
            let _ = (path, mode);
            Ok(())
        }
    }
}

/// What only Unix says about a file.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnixStatus {
    pub mode: u32,
    pub owner: u32,
    pub inode: u64,
    /// The seconds and nanoseconds of the last change, which a user cannot set.
    pub changed: (i64, i64),
}

impl UnixStatus {
    /// `None` on Windows.
    #[must_use]
    pub fn of(file: &Metadata) -> Option<Self> {
        cfg_select! {
            unix => {
                let changed = (file.ctime(), file.ctime_nsec());
                Some(Self { mode: file.mode(), owner: file.uid(), inode: file.ino(), changed })
            }
            _ => {
                let _ = file;
                None
            }
        }
    }
}

/// Makes the names in a folder durable. Windows cannot sync a folder, and journals names itself.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    if cfg!(windows) { Ok(()) } else { File::open(folder)?.sync_all() }
}
