//! The last phase of a run: a cluster that looks healthy must survive the loss of any one voter.
//!
//! Before that, one machine is reverted to an earlier copy of its disk, or a change of the voters
//! is interrupted. Both can leave every node running, while the cluster depends on particular ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tollbook_raft::{MemberChange, MemberStatus};
use tollbook_state::command::Command;
use tollbook_storage::Crash;

use crate::gateway::{Gateway, peer};
use crate::invariants::Violation;
use crate::members::serving;
use crate::net::NetworkConditions;
use crate::world::{MembershipStanding, World};

/// Longer than the timeout of a membership change's entry.
const STALL_US: u64 = 5_000_000;
/// The time in which a cluster must deal with a fault by itself.
const SETTLE_US: u64 = 3_000_000;
/// The time in which a starting node hears from the leader.
const START_US: u64 = 1_000_000;
/// The time in which the other voters must commit again.
const FAILOVER_US: u64 = 10_000_000;
/// A change of the voters has ended after about this many messages and syncs.
const CHANGE_STEPS: u64 = 4;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    if healthy_voters(world).is_none() {
        return Ok(());
    }
    world.end_clients();
    match world.rng.below(3) {
        0 => revert(world),
        1 => interrupt_promotion(world),
        _ => interrupt_removal(world),
    }
    run_for(world, STALL_US + SETTLE_US);
    // A real node is not ready until its start is recorded, whereas a simulated one serves at once.
    if run_until(world, START_US, |world| healthy_voters(world).is_none()) {
        return world.violation().map_or(Ok(()), Err);
    }
    let voters = healthy_voters(world).unwrap_or_default();
    for stopped in voters.iter().copied() {
        world.trace.note(stopped, format_args!("is stopped in a healthy cluster"));
        world.crash_and_schedule_restart(stopped, Crash::Process, Some(u64::MAX));
        if !commits(world) {
            let what = format!(
                "voters {voters:?} looked healthy, but nothing was committed without node {stopped}"
            );
            return Err(Violation { invariant: "tolerance", what });
        }
        world.crash_and_schedule_restart(stopped, Crash::Process, Some(world.now_us));
        if !run_until(world, FAILOVER_US, |world| healthy_voters(world).is_some()) {
            break;
        }
    }
    world.violation().map_or(Ok(()), Err)
}

/// The voters, if there are at least three, and each runs and follows the same leader.
fn healthy_voters(world: &World) -> Option<Vec<u64>> {
    let gateways = serving(world);
    let status = leader(&gateways)?;
    let voters = status.members.iter().filter(|(_, member)| member.voter).map(|(id, _)| *id);
    let voters = Vec::from_iter(voters);
    let follows = |voter: &u64| {
        let gateway = gateways.iter().find(|gateway| gateway.node == *voter);
        gateway.is_some_and(|gateway| gateway.cluster.status().leader == Some(status.node))
    };
    (voters.len() >= 3 && voters.iter().all(follows)).then_some(voters)
}

fn leader(gateways: &[Gateway]) -> Option<MemberStatus> {
    let statuses = gateways.iter().map(|gateway| gateway.cluster.status());
    statuses.filter(|status| status.leads).max_by_key(|status| status.term)
}

fn any_voter(world: &mut World) -> u64 {
    let voters = healthy_voters(world).unwrap_or_default();
    world.rng.pick(&voters).copied().unwrap_or(1)
}

fn revert(world: &mut World) {
    let node = any_voter(world);
    let Some(copy) = world.machines.get(&node).map(|machine| machine.disk.copy()) else {
        return;
    };
    commits(world);
    // Every other voter has what this one forgets. Otherwise only an archive could show the loss.
    run_for(world, 1_000_000);
    world.trace.note(node, format_args!("is reverted to an earlier copy of its disk"));
    if let Some(machine) = world.machines.get_mut(&node) {
        drop(machine.process.take());
        machine.disk = copy;
        machine.damaged = true;
    }
    world.crash_and_schedule_restart(node, Crash::Process, None);
}

fn interrupt_promotion(world: &mut World) {
    let node = world.machines.keys().last().map_or(1, |last| last + 1);
    world.add_machine(node);
    request(world, MemberChange::AddLearner { node, peer: peer(node) });
    run_for(world, SETTLE_US);
    interrupt(world, MemberChange::Promote { node });
}

fn interrupt_removal(world: &mut World) {
    let node = any_voter(world);
    if let Some(machine) = world.machines.get_mut(&node) {
        machine.standing = MembershipStanding::Leaving;
    }
    interrupt(world, MemberChange::Remove { node });
}

/// Stalls or kills a voter at a random step of the change. No one repeats the request.
fn interrupt(world: &mut World, change: MemberChange) {
    let victim = any_voter(world);
    request(world, change);
    let delay_us =
        world.rng.below(CHANGE_STEPS * (NetworkConditions::FAIR.latency_us + world.plan.sync_us));
    run_for(world, delay_us);
    world.trace.note(victim, format_args!("interrupts the change"));
    if world.rng.chance(500) {
        let away_us = world.rng.below(STALL_US);
        world.kill(victim, Crash::Process, away_us);
    } else if let Some(machine) = world.machines.get_mut(&victim) {
        machine.stands_until_us = Some(world.now_us + STALL_US);
    }
}

fn request(world: &World, change: MemberChange) {
    let gateways = serving(world);
    let leader = leader(&gateways).map(|status| status.node);
    if let Some(gateway) = gateways.into_iter().find(|gateway| Some(gateway.node) == leader) {
        world.spawn(gateway.node, async move { gateway.change(change).await });
    }
}

/// Whether any running node gets an entry committed in time.
fn commits(world: &mut World) -> bool {
    let is_committed = Arc::new(AtomicBool::new(false));
    for gateway in serving(world) {
        let is_committed = Arc::clone(&is_committed);
        world.spawn(gateway.node, async move {
            while !is_committed.load(Ordering::Relaxed) {
                if gateway.cluster.commit(&Command::Seal).await.is_ok() {
                    is_committed.store(true, Ordering::Relaxed);
                }
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        });
    }
    run_until(world, FAILOVER_US, |_| is_committed.load(Ordering::Relaxed))
}

fn run_for(world: &mut World, us: u64) {
    run_until(world, us, |_| false);
}

fn run_until(world: &mut World, most_us: u64, is_done: impl Fn(&World) -> bool) -> bool {
    let deadline = world.now_us + most_us;
    while world.now_us < deadline {
        world.slice();
        if is_done(world) {
            return true;
        }
    }
    false
}
