//! Sends a Raft snapshot in each direction between two releases.
//!
//! A node purges its Raft log within seconds once the payloads in it have expired. With a short
//! retention, a follower that was stopped for a while can therefore only catch up by a snapshot.

use std::time::{Duration, Instant};

use crate::cluster::CHECK_EVERY;
use crate::cluster::nodes::{self, Node};
use crate::processes::HarnessError;

/// Enables the two messages below. No release has a metric or a message of its own for snapshots.
pub(super) const LOG_LEVEL: &str =
    "info,openraft::core::sm::worker=info,openraft::replication::snapshot_transmitter=info";
const SENT: &str = "finished sending full_snapshot";
const INSTALLED: &str = "Done install complete snapshot";

/// How long the follower is stopped, in each attempt. A leader retains entries for a silent member
/// for 10 seconds, and purges every 5.
const OUTAGES: [Duration; 3] =
    [Duration::from_secs(20), Duration::from_secs(30), Duration::from_secs(45)];
/// How long after the follower is ready both messages may take to appear.
const LOGGED_WITHIN: Duration = Duration::from_secs(15);
const LEADS_WITHIN: Duration = Duration::from_secs(30);
/// Longer than an election, which another request for the transfer would disturb.
const TRANSFER_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The two ends of a snapshot transfer.
#[derive(Clone, Copy)]
struct Direction<'n> {
    leader: &'n Node,
    follower: &'n Node,
}

/// Needs calls that go on meanwhile, and a cluster in which only the first node is upgraded. Each
/// node that starts must log at [`LOG_LEVEL`].
pub(super) fn exchange(nodes: &[Node]) -> Result<(), HarnessError> {
    let [new, old, _] = nodes else {
        return Err(HarnessError::of("sending snapshots needs three nodes"));
    };
    old.command(&["audit", "capture", "all", "--retention=1s", "--yes"])?;
    // In this order, the old node has restarted with the log level before it sends.
    send(nodes, Direction { leader: new, follower: old })?;
    println!("{} (old) installed a snapshot from {} (new)", old.name, new.name);
    send(nodes, Direction { leader: old, follower: new })?;
    println!("{} (new) installed a snapshot from {} (old)", new.name, old.name);
    old.command(&["audit", "capture", "--retention=90d"]).map(drop)
}

fn send(nodes: &[Node], direction: Direction<'_>) -> Result<(), HarnessError> {
    let Direction { leader, follower } = direction;
    for outage in OUTAGES {
        make_leader(nodes, leader)?;
        follower.command(&["cluster", "drain"])?;
        follower.signal("-TERM")?;
        if let Some(unclean) = follower.wait()? {
            return Err(HarnessError::new(unclean));
        }
        std::thread::sleep(outage);
        let sent = leader.times_logged(SENT)?;
        let installed = follower.times_logged(INSTALLED)?;
        follower.serve_ready()?;
        let end = Instant::now() + LOGGED_WITHIN;
        while Instant::now() < end {
            // Both are needed: after an election, the third node may have been the sender.
            if leader.times_logged(SENT)? > sent && follower.times_logged(INSTALLED)? > installed {
                return Ok(());
            }
            std::thread::sleep(CHECK_EVERY);
        }
        println!("no snapshot from {} after an outage of {} s", leader.name, outage.as_secs());
    }
    Err(HarnessError::new(format!("{} installed no snapshot from {}", follower.name, leader.name)))
}

fn make_leader(nodes: &[Node], wanted: &Node) -> Result<(), HarnessError> {
    let end = Instant::now() + LEADS_WITHIN;
    let place = nodes.iter().position(|node| node.name == wanted.name);
    while nodes::leader(nodes) != place {
        // A transfer fails while its target is catching up.
        let transferred = wanted.command(&["cluster", "transfer", "--to", &wanted.name]);
        if Instant::now() > end {
            transferred?;
            return Err(HarnessError::new(format!("{} did not become the leader", wanted.name)));
        }
        std::thread::sleep(TRANSFER_RETRY_PAUSE);
    }
    Ok(())
}
