//! Builds a data directory with as many files as a year at 1,000 calls per second leaves. Measures
//! a node's start and stop on it, and checks that the node still signs and prunes.
//!
//! The segments form a real audit log with one record per hour. Checkpoints are spaced as in a real
//! log, and the tiles are empty files.

#![expect(
    clippy::disallowed_methods,
    reason = "times are taken by the machine's clock, and scratch files need no durability"
)]

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use tempfile::TempDir;

use tollbook_audit::note::{Checkpoint, Note};
use tollbook_audit::{dir, layout};
use tollbook_control::config::Config;
use tollbook_control::dir::Dir;
use tollbook_raft::{Cluster, ClusterOptions, Peer};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, Genesis, MAX_CLUSTER_VERSION, Micros};
use tollbook_storage::{Paths, Rocks};

use crate::processes::{HarnessError, executable, tollbook};

const HOUR_US: u64 = 3_600_000_000;
const SOFTWARE: &str = "loadtest year";
/// The time limits that the node must meet.
const STARTS_WITHIN: Duration = Duration::from_secs(10);
const STOPS_WITHIN: Duration = Duration::from_secs(30);
/// How long the node may take to sign, and to delete the first old segment.
const SIGNS_AND_PRUNES_WITHIN: Duration = Duration::from_secs(60);

/// Starts a node on what a busy year leaves behind
#[derive(Args, Debug)]
pub(crate) struct Year {
    /// Segments of the book
    #[arg(long, default_value_t = 180_000)]
    segments: u64,
    /// Signed checkpoints: all of two days, and one an hour before
    #[arg(long, default_value_t = 181_000)]
    notes: u64,
    /// Tiles of the tree
    #[arg(long, default_value_t = 961_000)]
    tiles: u64,
    /// Make it there and leave it [default: a folder that is deleted]
    #[arg(long, value_name = "D")]
    dir: Option<PathBuf>,
}

pub(crate) fn run(year: &Year) -> Result<(), HarnessError> {
    let space = TempDir::new()?;
    let root = year.dir.clone().unwrap_or_else(|| space.path().join("node"));
    let begin = Instant::now();
    make(year, &root)?;
    println!(
        "made {} segments, {} checkpoints and {} tiles in {:.0?}",
        year.segments,
        year.notes,
        year.tiles,
        begin.elapsed()
    );
    let mut serving = Serving::start(&root)?;
    within("started", serving.started, STARTS_WITHIN)?;
    let at = root.to_string_lossy().into_owned();
    let before = newest(&root)?;
    let begin = Instant::now();
    tollbook(&["server", "add", "s", "--url", "http://127.0.0.1:9/", "--dir", &at])?;
    wait(|| Ok(newest(&root)? > before))?;
    println!("signed what came next after {:.1?}", begin.elapsed());
    let log = root.join("log");
    let begin = Instant::now();
    dir::prove(&log, &dir::RecordToProve::Index(before / 3)).map_err(HarnessError::of)?;
    println!("proved an old record in {:.1?}", begin.elapsed());
    // The midpoint of the log's time span.
    let middle = ago(year.segments / 2).map_err(HarnessError::of)?;
    tollbook(&["audit", "prune", "--before", &middle, "--yes", "--dir", &at])?;
    let begin = Instant::now();
    wait(|| Ok(!log.join(layout::SEGMENTS).join(layout::segment_name(0)).exists()))?;
    println!("let go of the first old segment after {:.1?}", begin.elapsed());
    std::thread::sleep(Duration::from_secs(5));
    let left = dir::segments(&log)?.len() as u64;
    println!("let go of {} segments in 5 s more", year.segments.saturating_sub(left));
    within("stopped", serving.stop()?, STOPS_WITHIN)?;
    let mut serving = Serving::start(&root)?;
    within("started again", serving.started, STARTS_WITHIN)?;
    within("stopped again", serving.stop()?, STOPS_WITHIN)
}

fn within(what: &str, took: Duration, most: Duration) -> Result<(), HarnessError> {
    println!("{what} in {took:.1?}, of {most:.0?}");
    if took <= most {
        Ok(())
    } else {
        Err(HarnessError::new(format!("the node has not {what} in time")))
    }
}

fn wait(mut holds: impl FnMut() -> Result<bool, HarnessError>) -> Result<(), HarnessError> {
    let begin = Instant::now();
    while !holds()? {
        if begin.elapsed() > SIGNS_AND_PRUNES_WITHIN {
            return Err(HarnessError::new("the node does not do it in time".into()));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Size of the newest checkpoint.
fn newest(root: &Path) -> Result<u64, HarnessError> {
    let bytes = fs::read(root.join("log").join(layout::CHECKPOINT))?;
    let note = Note::parse(&bytes).map_err(HarnessError::of)?;
    let checkpoint = Checkpoint::parse(note.unverified_text()).map_err(HarnessError::of)?;
    Ok(checkpoint.size)
}

/// The date `hours` hours ago, in the format that the commands accept.
fn ago(hours: u64) -> Result<String, HarnessError> {
    let day = format!("{hours} hours ago");
    let date = Process::new("date").args(["-u", "-d", &day, "+%Y-%m-%d"]).output()?;
    Ok(String::from_utf8_lossy(&date.stdout).trim().to_owned())
}

/// A node as a process.
struct Serving {
    child: Child,
    started: Duration,
}

impl Serving {
    fn start(root: &Path) -> Result<Self, HarnessError> {
        let begin = Instant::now();
        let mut child = Process::new(executable()?)
            .args(["serve", "--dir"])
            .arg(root)
            .stderr(Stdio::piped())
            .spawn()?;
        let stderr = child.stderr.take().ok_or_else(|| HarnessError::new("no stderr".into()))?;
        let mut stderr = BufReader::new(stderr);
        let mut line = String::new();
        while !line.starts_with("ready ") {
            line.clear();
            if stderr.read_line(&mut line)? == 0 {
                return Err(HarnessError::new("tollbook serve ended before it was ready".into()));
            }
        }
        let started = begin.elapsed();
        // Keep draining stderr, so that the node never blocks on its process log.
        std::thread::spawn(move || stderr.read_to_end(&mut Vec::new()));
        Ok(Self { child, started })
    }

    fn stop(&mut self) -> Result<Duration, HarnessError> {
        let begin = Instant::now();
        let pid = self.child.id().to_string();
        Process::new("kill").args(["-TERM", &pid]).status()?;
        let ended = self.child.wait()?;
        if ended.success() {
            Ok(begin.elapsed())
        } else {
            Err(HarnessError::new(format!("tollbook serve ended with {ended}")))
        }
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        // The process has already exited after `stop`, unless the run was aborted.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn make(year: &Year, root: &Path) -> Result<(), HarnessError> {
    let at = root.to_string_lossy().into_owned();
    let any = "127.0.0.1:0";
    tollbook(&["init", "--dir", &at, "--listen", any, "--admin", any, "--peer", any])?;
    let dir = Dir::open(root).map_err(HarnessError::of)?;
    let config = dir.config().map_err(HarnessError::of)?;
    // Each segment is synced, which is free on a tmpfs.
    let memory = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new_in(root))?;
    let paths = Paths { database: dir.db(), segments: memory.path().join(layout::SEGMENTS) };
    let runtime = tokio::runtime::Runtime::new()?;
    let sizes = runtime.block_on(fill(year, &dir, &config, &paths))?;
    drop(runtime);
    let segments = dir.log().join(layout::SEGMENTS);
    fs::create_dir_all(&segments)?;
    for entry in fs::read_dir(&paths.segments)? {
        let entry = entry?;
        fs::copy(entry.path(), segments.join(entry.file_name()))?;
    }
    put_notes(year, &dir, &sizes)?;
    for tile in 0..year.tiles {
        // Use a path that does not collide with the log's real tiles.
        let folder = dir.log().join(format!("tile/1/x900/x{:03}", tile / 1000));
        if tile % 1000 == 0 {
            fs::create_dir_all(&folder)?;
        }
        File::create(folder.join(format!("{:03}", tile % 1000)))?;
    }
    Ok(())
}

/// Writes an audit log of `year.segments` segments, the newest an hour old. Returns its
/// checkpoints.
async fn fill(
    year: &Year,
    dir: &Dir,
    config: &Config,
    paths: &Paths,
) -> Result<Vec<Checkpoint>, HarnessError> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now =
        u64::try_from(now.map_err(HarnessError::of)?.as_micros()).map_err(HarnessError::of)?;
    let clock = Arc::new(AtomicU64::new(now - (year.segments + 1) * HOUR_US));
    let stamps = Arc::clone(&clock);
    let stamp = Arc::new(move || Micros(stamps.load(Ordering::Relaxed)));
    let mut options = ClusterOptions::new(config.node.id, 1, stamp);
    options.cluster.clone_from(&config.cluster.origin);
    options.start = dir.next_start().map_err(HarnessError::of)?;
    let key = dir.node_key().map_err(HarnessError::of)?;
    let key = key.verifier().to_string();
    options.peer =
        Peer { name: config.node.name.clone(), verifier_key: key.clone(), ..Peer::default() };
    let log_key = dir.log_key().map_err(HarnessError::of)?;
    let begin = [
        Command::Genesis(Genesis {
            origin: config.cluster.origin.clone(),
            log_key: log_key.verifier().to_string(),
            members: vec![(config.node.id, key)],
            software: SOFTWARE.into(),
            prior: None,
        }),
        Command::NodeStart {
            software: SOFTWARE.into(),
            start: options.start,
            speaks: MAX_CLUSTER_VERSION,
        },
        Command::Version { version: MAX_CLUSTER_VERSION },
    ];
    let engine = Rocks::open(paths).map_err(HarnessError::of)?;
    let cluster = Cluster::start(options, engine).await.map_err(HarnessError::of)?;
    for command in &begin {
        cluster.commit(command).await.map_err(HarnessError::of)?;
    }
    let access =
        Command::Access { actor: SOFTWARE.into(), action: "read".into(), query: String::new() };
    let mut checkpoints = Vec::new();
    for _ in 1..year.segments {
        clock.fetch_add(HOUR_US, Ordering::Relaxed);
        let read = cluster.commit(&access);
        let sealed = cluster.commit(&Command::Seal);
        read.await.map_err(HarnessError::of)?;
        if let CommandResult::Sealed(sealed) = sealed.await.map_err(HarnessError::of)? {
            checkpoints.push(Checkpoint {
                origin: config.cluster.origin.clone(),
                size: sealed.size,
                root: sealed.root,
            });
        }
    }
    cluster.shutdown().await;
    Ok(checkpoints)
}

/// Writes the newest checkpoints, dated one per second for the last two days and one per hour
/// before that.
fn put_notes(year: &Year, dir: &Dir, checkpoints: &[Checkpoint]) -> Result<(), HarnessError> {
    const SECONDS: u64 = 48 * 3600 - 60;
    let key = dir.log_key().map_err(HarnessError::of)?;
    let folder = dir.log().join(layout::CHECKPOINTS);
    fs::create_dir_all(&folder)?;
    let now = SystemTime::now();
    for (age, checkpoint) in (0..year.notes).zip(checkpoints.iter().rev()) {
        let note = key.sign(checkpoint);
        let path = folder.join(layout::note_name(checkpoint.size));
        fs::write(&path, &note)?;
        let age = age.min(SECONDS) + age.saturating_sub(SECONDS) * 3600;
        File::options().write(true).open(&path)?.set_modified(now - Duration::from_secs(age))?;
        if checkpoint.size == checkpoints.last().map_or(0, |newest| newest.size) {
            dir.keep_note(checkpoint.size, &note).map_err(HarnessError::of)?;
        }
    }
    Ok(())
}
