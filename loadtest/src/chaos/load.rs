//! The load during faults: two grants with quotas at every node, and short-lived grants.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::client::{CallAnswer, Calls, GrantAccess};
use super::nodes::Node;
use super::now_us;
use super::seed::RandomStream;

/// The pause between calls of the grant that should have quota left at the end.
const STEADY_PAUSE: Duration = Duration::from_millis(400);
/// The pause between calls of the grant that should exhaust its quota.
const GREEDY_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a failed call, so that retries do not flood the node.
const REFUSED_PAUSE: Duration = Duration::from_millis(150);
/// The number of calls to each node after a revocation was acknowledged.
const CALLS_AFTER_REVOKE: usize = 5;
/// The timeout for a revocation to be acknowledged. Longer than any fault lasts.
const REVOKED_WITHIN: Duration = Duration::from_secs(40);

/// When each grant's revocation was acknowledged, in microseconds of the machine's clock.
pub(super) type Revoked = Mutex<BTreeMap<String, u64>>;

/// Calls with `holder` at one node until `stop`.
pub(super) fn limited(
    calls: &Calls,
    node: &Node,
    holder: &GrantAccess,
    steady: bool,
    stop: &AtomicBool,
) {
    let mut caller = calls.at(&node.data);
    while !stop.load(Ordering::Relaxed) {
        let pause = match caller.call(holder) {
            CallAnswer::Done if steady => STEADY_PAUSE,
            CallAnswer::Done => GREEDY_PAUSE,
            CallAnswer::Denied
            | CallAnswer::Nothing
            | CallAnswer::Refused(_)
            | CallAnswer::Unsettled => REFUSED_PAUSE,
        };
        std::thread::sleep(pause);
    }
}

/// Until `stop`: creates a grant, uses it at all nodes, revokes it under load, and keeps calling.
pub(super) fn churn_grants(
    calls: &Calls,
    nodes: &[Node],
    revoked: &Revoked,
    mut seed: RandomStream,
    stop: &AtomicBool,
) {
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        let Some(node) = nodes.get(seed.below(nodes.len())) else {
            return;
        };
        // The node may be faulty right now. Try another.
        let Ok(holder) = node.grant(&format!("guest-{number}"), "free") else {
            continue;
        };
        let enough = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for node in nodes {
                scope.spawn(|| limited(calls, node, &holder, false, &enough));
            }
            std::thread::sleep(Duration::from_millis(seed.between(50, 1_000)));
            if let Some(at) = revoke(nodes, &holder.label, &mut seed) {
                let mut revoked = revoked.lock();
                revoked.insert(holder.label.clone(), at);
                drop(revoked);
                for node in nodes {
                    let mut caller = calls.at(&node.data);
                    for _ in 0..CALLS_AFTER_REVOKE {
                        caller.call(&holder);
                    }
                }
            }
            enough.store(true, Ordering::Relaxed);
        });
    }
}

/// Revokes a grant, retrying at random nodes. Returns when the revocation was acknowledged.
fn revoke(nodes: &[Node], label: &str, seed: &mut RandomStream) -> Option<u64> {
    let end = Instant::now() + REVOKED_WITHIN;
    while Instant::now() < end {
        let node = nodes.get(seed.below(nodes.len()))?;
        if node.command(&["grant", "revoke", label]).is_ok() {
            return Some(now_us());
        }
    }
    None
}
