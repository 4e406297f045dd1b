//! The parameters of a run, drawn from its seed and the allowed kinds of faults.

use std::time::Duration;

use tollbook_raft::FlushPolicy;
use tollbook_raft::limits::LOG_ROTATE_EVERY;

use crate::net::NetworkConditions;
use crate::rng::Rng;

/// The kinds of faults. Some can be disabled to investigate a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Wall clocks jump, and run fast or slow.
    Clocks,
    /// Processes die and machines lose their power.
    Crashes,
    /// Disks stall, fill up, fail to sync, and corrupt data.
    Disks,
    /// Members join, leave, and transfer leadership.
    Members,
    /// Messages are delayed or lost, links are partitioned, and streams break.
    Network,
    /// Processes are paused.
    Pauses,
}

impl Fault {
    pub const ALL: [Self; 6] =
        [Self::Clocks, Self::Crashes, Self::Disks, Self::Members, Self::Network, Self::Pauses];

    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Clocks => "clocks",
            Self::Crashes => "crashes",
            Self::Disks => "disks",
            Self::Members => "members",
            Self::Network => "network",
            Self::Pauses => "pauses",
        }
    }
}

/// The options of a run other than its seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The initial number of nodes. Drawn from the seed if `None`.
    pub nodes: Option<u64>,
    /// The kinds of faults that may be injected.
    pub faults: Vec<Fault>,
}

impl Default for Setting {
    fn default() -> Self {
        Self { nodes: None, faults: Fault::ALL.to_vec() }
    }
}

/// The parameters drawn from a run's seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) nodes: u64,
    pub(crate) faults: Vec<Fault>,
    /// How long faults are injected.
    pub(crate) faults_us: u64,
    /// Maximum time between two faults.
    pub(crate) between_us: u64,
    pub(crate) clients: u64,
    pub(crate) weather: NetworkConditions,
    pub(crate) drift_ppm: u64,
    pub(crate) skew_us: u64,
    pub(crate) flush_entries: u64,
    pub(crate) keep_entries: u64,
    /// A sync takes up to this long.
    pub(crate) sync_us: u64,
    /// Interval between rotations of the Raft log. `None` keeps the default, which is longer than a
    /// run.
    pub(crate) rotate_us: Option<u64>,
}

impl Plan {
    /// When nodes flush their state and purge their Raft log.
    pub(crate) fn replay(&self) -> FlushPolicy {
        FlushPolicy {
            bytes: u64::MAX,
            entries: self.flush_entries,
            keep: self.keep_entries,
            held: if self.flush_entries.is_multiple_of(2) { 3 } else { 0 },
            rotate_every: self.rotate_us.map_or(LOG_ROTATE_EVERY, Duration::from_micros),
        }
    }

    pub(crate) fn draw(setting: &Setting, rng: &mut Rng) -> Self {
        let drawn = if rng.chance(250) { 5 } else { 3 };
        let allowed = |fault| setting.faults.contains(&fault);
        // Each run leaves some kinds out, so that one does not hide another.
        let mut faults = Vec::from(Fault::ALL);
        faults.retain(|_| rng.chance(700));
        let network = faults.contains(&Fault::Network) && allowed(Fault::Network);
        let clocks = faults.contains(&Fault::Clocks) && allowed(Fault::Clocks);
        let weather = NetworkConditions {
            latency_us: rng.between(1000, 20_000),
            slow: rng.below(30),
            lost: rng.below(50),
            broken: rng.below(4),
        };
        let quiet = NetworkConditions { latency_us: weather.latency_us, ..NetworkConditions::FAIR };
        Self {
            nodes: setting.nodes.unwrap_or(drawn),
            faults: faults.into_iter().filter(|fault| allowed(*fault)).collect(),
            faults_us: rng.between(8_000_000, 25_000_000),
            between_us: rng.between(300_000, 4_000_000),
            clients: rng.between(1, 3),
            weather: if network { weather } else { quiet },
            drift_ppm: if clocks { 20_000 } else { 0 },
            skew_us: if clocks { 4_000_000 } else { 0 },
            flush_entries: rng.between(5, 300),
            keep_entries: if rng.chance(500) { rng.between(1, 200) } else { 100_000 },
            sync_us: rng.between(0, 8000),
            rotate_us: rng.chance(400).then(|| rng.between(50_000, 2_000_000)),
        }
    }
}
