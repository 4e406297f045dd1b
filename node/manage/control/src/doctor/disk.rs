//! Checks of the data directory's disk, and of the age of the last backup. All block.

use std::fs;
use std::io::{self, Write as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tollbook_audit::layout;
use tollbook_base::clock::Clock;
use tollbook_base::units::approximate_size;
use tollbook_state::Micros;

use super::DAY_SECONDS;
use crate::config::Config;
use crate::dir::Dir;
use tollbook_api::Diagnosis;

/// Each call waits for two syncs.
const SYNC_MILLIS_MAX: u64 = 50;
const SYNCS: usize = 7;
/// The audit log's growth is averaged over this many days.
const GROWTH_DAYS: u64 = 7;
const DAYS_LEFT_MIN: u64 = 14;
/// Long enough for a weekly backup to cause no warning.
const BACKUP_DAYS_MAX: u64 = 8;

fn seconds_ago(time: SystemTime, now: Micros) -> u64 {
    let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Duration::from_micros(now.0).saturating_sub(time).as_secs()
}

/// The session key is written once, when the directory is created.
fn age_seconds(dir: &Dir, now: Micros) -> Option<u64> {
    let created = fs::metadata(dir.root().join("keys/session.key")).ok()?.modified();
    Some(seconds_ago(created.ok()?, now))
}

pub(super) fn check_latency(dir: &Dir) -> Option<Diagnosis> {
    let measure = || {
        let mut file = tempfile::tempfile_in(dir.root())?;
        let clock = Clock::default();
        let mut micros = [0; SYNCS];
        for took in &mut micros {
            file.write_all(&[0; 4096])?;
            let start = clock.moment();
            file.sync_data()?;
            *took = clock.moment().micros_since(start);
        }
        micros.sort_unstable();
        Ok::<_, io::Error>(micros[SYNCS / 2] / 1000)
    };
    match measure() {
        Ok(millis) if millis <= SYNC_MILLIS_MAX => None,
        Ok(millis) => Some(Diagnosis::warning(
            "disk_latency",
            format!(
                "a disk sync takes {millis} ms, and each call waits for two; move the data \
                 directory to a local SSD that nothing else keeps busy"
            ),
        )),
        Err(error) => Some(Diagnosis::error(
            "data_directory",
            format!("cannot write to the data directory: {error}; check its owner and its mount"),
        )),
    }
}

pub(super) fn check_space(dir: &Dir, config: &Config, now: Micros) -> Option<Diagnosis> {
    let disk = match rustix::fs::statvfs(dir.root()) {
        Ok(disk) => disk,
        Err(error) => {
            let message = format!("cannot read the free disk space: {error}; check the mount");
            return Some(Diagnosis::error("disk_space", message));
        }
    };
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    let free = bytes(disk.f_bavail);
    let reserve = config.limits.reserve_of(bytes(disk.f_blocks));
    let remedy = "enlarge the disk, or delete old records with `tollbook audit prune`";
    let Some(usable) = free.checked_sub(reserve) else {
        let free = approximate_size(free);
        let reserve = approximate_size(reserve);
        let message = format!(
            "{free} are free, less than `limits.disk_reserve` ({reserve}), so calls are refused; \
             {remedy}"
        );
        return Some(Diagnosis::error("disk_space", message));
    };
    let daily = daily_growth(dir, now);
    let days = usable.checked_div(daily).filter(|days| *days < DAYS_LEFT_MIN)?;
    let unit = if days == 1 { "day" } else { "days" };
    let message = format!(
        "the disk is full in about {days} {unit}: {} are usable, and the audit log grows by {} a \
         day; {remedy}",
        approximate_size(usable),
        approximate_size(daily)
    );
    Some(Diagnosis::warning("disk_space", message))
}

/// Averaged over at least one day, so that a short load test does not count as the usual rate.
fn daily_growth(dir: &Dir, now: Micros) -> u64 {
    let window = GROWTH_DAYS * DAY_SECONDS;
    let folders =
        [layout::SEGMENTS, layout::PAYLOADS].map(|name| fs::read_dir(dir.log().join(name)));
    let recent = folders.into_iter().flatten().flatten().filter_map(|entry| {
        let file = entry.ok()?.metadata().ok()?;
        (seconds_ago(file.modified().ok()?, now) <= window).then_some(file.len())
    });
    let days = age_seconds(dir, now).map_or(GROWTH_DAYS, |age| age / DAY_SECONDS);
    recent.fold(0, u64::saturating_add) / days.clamp(1, GROWTH_DAYS)
}

/// `last_us` is the newest backup of any node that answers.
pub(super) fn check_backup(dir: &Dir, last_us: Option<u64>, now: Micros) -> Option<Diagnosis> {
    let (seconds, problem) = match last_us {
        Some(last) => (now.0.saturating_sub(last) / 1_000_000, "the last backup"),
        None => (age_seconds(dir, now)?, "no backup is recorded, and this node"),
    };
    let days = seconds / DAY_SECONDS;
    let message = format!("{problem} is {days} days old; schedule `tollbook backup create`");
    (days >= BACKUP_DAYS_MAX).then(|| Diagnosis::warning("backup", message))
}
