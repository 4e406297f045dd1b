//! `tollbook serve`: the node of a directory, until it is told to stop.

use std::fs::File;
use std::io::{IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::EnvFilter;

use tollbook_control::config::{Config, LogFormat};
use tollbook_control::dir::{Dir, DirError};
use tollbook_control::node::{NodeError, Running, StartOptions};
use tollbook_upstream::clock::Clock;

/// What `tollbook serve` was asked for, beside the directory.
#[derive(Clone, Debug, Default)]
pub struct Serve {
    /// Go on though the machine's clock is far from the log's.
    pub accept_clock: bool,
    /// Write a line for each frame to this file or FIFO as it is applied.
    pub frames_to: Option<PathBuf>,
}

/// Why a node ended other than in good order.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The directory.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The file for frames.
    #[error("cannot open `{path}` for the hashes of frames")]
    FramesTo {
        /// The file.
        path: String,
        /// Why.
        source: std::io::Error,
    },
    /// It stopped itself; the log line before says why.
    #[error("the node stopped itself after an error")]
    Failed,
    /// It did not start.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// No signal handler.
    #[error("cannot listen for signals")]
    Signal(#[source] std::io::Error),
}

/// Serves until SIGTERM or SIGINT, then stops in good order.
pub async fn run(dir: &Path, serve: Serve) -> Result<(), ServeError> {
    let dir = Dir::open(dir)?;
    let config = dir.config()?;
    log_to_stderr(&config);
    keep_memory_private();
    let mut stop = StopSignal::new().map_err(ServeError::Signal)?;
    let passing = Passing::new().map_err(ServeError::Signal)?;
    let mut start = StartOptions {
        clock: Clock::default(),
        accept_clock: serve.accept_clock,
        on_frames: None,
    };
    if let Some(path) = serve.frames_to {
        start.on_frames = Some(report_frames(&path)?);
    }
    let running = tokio::select! {
        running = Running::start(dir, config, start) => running?,
        // Nothing was served yet; what was replayed is replayed again at the next start.
        () = stop.wait() => return Ok(()),
    };
    let node = Arc::clone(&running.node);
    say(&format!(
        "ready data={} admin={} peer={}",
        node.base_url(),
        node.admin_url(running.admin),
        running.peer
    ));
    let stopping = &node.gate.health.stopping;
    node.gate.tasks.spawn(passing.note(stopping.clone()));
    tokio::select! {
        () = stop.wait() => say("stopping: no new calls; those on their way may end"),
        // It failed, or consensus ended.
        () = stopping.cancelled() => {}
        () = node.cluster.ended() => {}
    }
    running.stop().await;
    if node.gate.health.has_failed() {
        Err(ServeError::Failed)
    } else {
        Ok(())
    }
}

/// SIGTERM and SIGINT, and for what runs in a terminal that the terminal was closed.
#[derive(Debug)]
pub struct StopSignal {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl StopSignal {
    /// From now on these signals ask for an orderly stop.
    pub fn new() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: None,
        })
    }

    /// The same, and the end of the terminal too.
    pub fn in_terminal() -> std::io::Result<Self> {
        Ok(Self {
            hangup: Some(signal(SignalKind::hangup())?),
            ..Self::new()?
        })
    }

    /// Until one comes.
    pub async fn wait(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            _ = hangup => {}
        }
    }
}

/// Signals that mean something to other servers, and would end this one: a closed terminal, logs
/// that were rotated.
#[derive(Debug)]
struct Passing([Signal; 3]);

impl Passing {
    /// From now on they end nothing.
    fn new() -> std::io::Result<Self> {
        Ok(Self([
            signal(SignalKind::hangup())?,
            signal(SignalKind::user_defined1())?,
            signal(SignalKind::user_defined2())?,
        ]))
    }

    /// Notes each in the log.
    async fn note(self, stopping: CancellationToken) {
        let Self([mut hangup, mut one, mut two]) = self;
        loop {
            let name = tokio::select! {
                _ = hangup.recv() => "SIGHUP",
                _ = one.recv() => "SIGUSR1",
                _ = two.recv() => "SIGUSR2",
                () = stopping.cancelled() => return,
            };
            tracing::info!("{name} changes nothing here; SIGTERM stops the node");
        }
    }
}

/// A line for each frame: number, first record, hash. For comparing the book with what was applied
/// from outside; a reader that stops reading stops the node.
fn report_frames(path: &Path) -> Result<tollbook_raft::FrameHook, ServeError> {
    let file = File::options().append(true).create(true).open(path);
    let file = file.map_err(|source| ServeError::FramesTo {
        path: path.display().to_string(),
        source,
    })?;
    let file = Mutex::new(file);
    Ok(Arc::new(move |_entry, frames| {
        let mut lines = String::new();
        for frame in frames {
            let hash = tollbook_audit::hex(&frame.hash);
            lines.push_str(&format!(
                "{} {} {hash}\n",
                frame.frame_no, frame.first_index
            ));
        }
        let mut file = file.lock();
        if let Err(error) = file.write_all(lines.as_bytes()) {
            tracing::warn!(%error, "the hash of a frame was not written");
        }
    }))
}

/// `tollbook_node` is the name by which settings may know what stands in four crates.
fn by_crate(filter: &str) -> String {
    const CRATES: [&str; 4] = [
        "tollbook::",
        "tollbook_control",
        "tollbook_gate",
        "tollbook_upstream",
    ];
    let each = |directive: &str| match directive.trim().strip_prefix("tollbook_node=") {
        Some(level) => CRATES.map(|name| format!("{name}={level}")).join(","),
        None => directive.to_owned(),
    };
    filter.split(',').map(each).collect::<Vec<_>>().join(",")
}

fn log_to_stderr(config: &Config) {
    let filter = EnvFilter::try_new(by_crate(&config.log.level));
    let filter = filter.unwrap_or_else(|_| EnvFilter::new("info"));
    let writer = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    let set = match config.log.format {
        LogFormat::Json => writer.json().try_init(),
        LogFormat::Text => writer.try_init(),
    };
    if set.is_err() {
        say("a log writer was set before; it goes on");
    }
}

/// No core dump and no debugger of another user: the process holds tokens and keys.
fn keep_memory_private() {
    let none = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    let limited = setrlimit(Resource::Core, none);
    let hidden = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    if limited.is_err() || hidden.is_err() {
        tracing::warn!("core dumps could not be switched off");
    }
}

#[expect(
    clippy::print_stderr,
    reason = "what `serve` promises on stderr, log or no log"
)]
fn say(line: &str) {
    eprintln!("{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_the_whole_node_holds_for_each_of_its_crates() {
        assert_eq!(by_crate("info"), "info");
        assert_eq!(
            by_crate("warn,tollbook_node=debug,hyper=info"),
            "warn,tollbook::=debug,tollbook_control=debug,tollbook_gate=debug,\
             tollbook_upstream=debug,hyper=info"
        );
    }
}
