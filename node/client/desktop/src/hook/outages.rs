//! What one hook process tells later ones about calls that it could not report.
//!
//! The files are in `~/.tollbook`. If they cannot be written, the call passes and is not counted.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use url::Url;

use tollbook_audit::platform::create_private_folder;
use tollbook_base::clock::Clock;
use tollbook_connect::connect::sign_in::user_file;

/// How long a gateway that did not answer in time is left alone, so that few calls wait for it.
const PAUSE: Duration = Duration::from_secs(15);

/// The files for one gateway.
pub(super) struct OutageFiles {
    gateway: String,
}

/// The calls that the gateway has not heard of. Only one process at a time holds them.
pub(super) struct UnreportedCalls {
    pub(super) count: u64,
    total: u64,
    /// Has the number of calls that were reported, and is locked.
    reported: File,
}

impl OutageFiles {
    pub(super) fn of(gateway: &Url) -> Self {
        Self { gateway: gateway.to_string() }
    }

    fn path(&self, extension: &str) -> Option<PathBuf> {
        Some(user_file("unreported", &self.gateway)?.with_extension(extension))
    }

    /// Appends one byte for the call, which parallel processes can do without a lock.
    pub(super) fn count_call(&self) {
        let file =
            self.created("calls").map(|it| File::options().create(true).append(true).open(it));
        drop(file.map(|file| file?.write_all(b".")));
    }

    fn created(&self, extension: &str) -> Option<PathBuf> {
        self.path(extension)
            .filter(|path| path.parent().is_some_and(|it| create_private_folder(it).is_ok()))
    }

    /// `None` if there are none, or another process is reporting them.
    pub(super) fn unreported(&self) -> Option<UnreportedCalls> {
        let calls = self.path("calls").filter(|it| it.exists())?;
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let mut reported = options.open(self.path("reported")?).ok()?;
        reported.try_lock().ok()?;
        let total = fs::metadata(calls).ok()?.len();
        let mut before = [0; 8];
        let before = reported.read_exact(&mut before).map_or(0, |()| u64::from_le_bytes(before));
        // The list is shorter if its user has deleted it.
        let count = total.checked_sub(before).unwrap_or(total);
        (count > 0).then_some(UnreportedCalls { count, total, reported })
    }

    pub(super) fn pause(&self) {
        let now = Clock::default().wall().0;
        drop(self.created("paused").map(|path| write!(File::create(path)?, "{now}")));
    }

    pub(super) fn is_paused(&self) -> bool {
        let since =
            self.path("paused").and_then(|path| fs::read_to_string(path).ok()?.parse().ok());
        let elapsed = since.and_then(|since| Clock::default().wall().0.checked_sub(since));
        elapsed.is_some_and(|elapsed| Duration::from_micros(elapsed) < PAUSE)
    }
}

impl UnreportedCalls {
    /// If this fails, or the process ends first, the calls are counted a second time.
    pub(super) fn mark_reported(mut self) {
        drop(
            self.reported
                .rewind()
                .and_then(|()| self.reported.write_all(&self.total.to_le_bytes())),
        );
    }
}
