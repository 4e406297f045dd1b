//! A tmpfs for each node, which can be shrunk to simulate a full disk.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::processes::HarnessError;

/// Far more than a run writes.
const ROOM_BYTES: u64 = 4 << 30;

/// A tmpfs mounted on a node's data directory.
#[derive(Debug)]
pub(super) struct Disk(PathBuf);

impl Disk {
    /// Mounts the file system. Returns `None` if mounting is not permitted.
    pub(super) fn mount(dir: &Path) -> Result<Option<Self>, HarnessError> {
        std::fs::create_dir(dir)?;
        let options = format!("size={ROOM_BYTES},mode=0700");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tollbook-chaos"])
            .arg(dir)
            .output()?;
        Ok(mounted.status.success().then(|| Self(dir.to_owned())))
    }

    /// Shrinks the disk so that its free space is `thousandths` / 1000 of its used space.
    pub(super) fn leave(&self, thousandths: u64) -> Result<(), HarnessError> {
        // Retry: the node keeps writing, and a tmpfs cannot shrink below its contents.
        let sized = || {
            let held = rustix::fs::statvfs(&self.0).ok()?;
            let bytes = (held.f_blocks - held.f_bfree) * held.f_frsize;
            self.resize(bytes + bytes / 1000 * thousandths).ok()
        };
        let sized = (0..TRIES).find_map(|_| sized());
        sized.ok_or_else(|| HarnessError::new(format!("{} cannot be filled", self.0.display())))
    }

    /// Restores the full size.
    pub(super) fn free(&self) -> Result<(), HarnessError> {
        self.resize(ROOM_BYTES)
    }

    fn resize(&self, bytes: u64) -> Result<(), HarnessError> {
        let options = format!("remount,size={bytes}");
        run(Command::new("mount").args(["-o", &options]).arg(&self.0))
    }

    /// Unmounts the disk and leaves its contents at the mount point, for debugging a failed run.
    pub(super) fn keep(self) -> Result<(), HarnessError> {
        let kept = self.0.with_extension("kept");
        run(Command::new("cp").arg("-a").args([&self.0, &kept]))?;
        let dir = self.0.clone();
        drop(self);
        std::fs::remove_dir(&dir)?;
        std::fs::rename(kept, dir)?;
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmount lazily, since a process that is still exiting may have files open.
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

/// Attempts to shrink the disk.
const TRIES: usize = 20;

fn run(command: &mut Command) -> Result<(), HarnessError> {
    let done = command.output()?;
    if done.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&done.stderr).trim().to_owned();
    Err(HarnessError::new(format!("{command:?}: {why}")))
}
