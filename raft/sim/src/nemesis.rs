//! Fault injection: which faults occur, and when.

use tollbook_storage::Crash;

use crate::members::{self, MembershipNemesis};
use crate::plan::Fault;
use crate::world::{Machine, MembershipStanding, World};

/// Injects faults at random intervals.
#[derive(Debug)]
pub(crate) struct Nemesis {
    next_us: u64,
    /// When the current network partition heals.
    repairs_us: u64,
    pub(crate) members: MembershipNemesis,
}

impl Nemesis {
    pub(crate) fn new() -> Self {
        Self { next_us: 3_000_000, repairs_us: 0, members: MembershipNemesis::default() }
    }

    pub(crate) fn strike(&mut self, world: &mut World) {
        self.members.tend(world);
        if self.repairs_us > 0 && self.repairs_us <= world.now_us {
            self.repairs_us = 0;
            world.trace.note(0, format_args!("all ways are whole"));
            world.net.repair();
        }
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + world.rng.between(50_000, world.plan.between_us);
        let faults = world.plan.faults.clone();
        let nodes: Vec<u64> = world.machines.keys().copied().collect();
        let (Some(fault), Some(node)) =
            (world.rng.pick(&faults).copied(), world.rng.pick(&nodes).copied())
        else {
            return;
        };
        match fault {
            Fault::Clocks => clocks(world, node),
            Fault::Crashes => crashes(world, node),
            Fault::Disks => disks(world, node),
            Fault::Members => self.members.change(world, node),
            Fault::Network => self.network(world, node, &nodes),
            Fault::Pauses => pauses(world, node),
        }
    }

    fn network(&mut self, world: &mut World, node: u64, nodes: &[u64]) {
        let kind = world.rng.below(5);
        if kind == 4 {
            world.trace.note(node, format_args!("its streams break"));
            return world.net.break_streams(node);
        }
        for other in nodes.iter().filter(|other| **other != node) {
            let (out, back) = match kind {
                0 => (true, true),
                1 => (true, false),
                2 => (false, true),
                // Swizzle-clog: each direction of each link is cut independently.
                _ => (world.rng.chance(500), world.rng.chance(500)),
            };
            world.net.cut(node, *other, out);
            world.net.cut(*other, node, back);
        }
        let us = match world.rng.below(12) {
            // Longer than the commit timeout.
            0 => world.rng.between(15_000_000, 25_000_000),
            _ => world.rng.between(100_000, 6_000_000),
        };
        self.repairs_us = world.now_us + us;
        world.trace.note(node, format_args!("its ways are cut ({kind})"));
    }
}

fn clocks(world: &mut World, node: u64) {
    let by_us = match world.rng.below(4) {
        0 => -i64::try_from(world.rng.below(120_000_000)).unwrap_or(0),
        1 => i64::try_from(world.rng.below(4_000_000)).unwrap_or(0),
        _ => i64::try_from(world.rng.below(90_000_000)).unwrap_or(0),
    };
    if let Some(machine) = world.machines.get(&node) {
        world.trace.note(node, format_args!("its clock jumps by {by_us} us"));
        machine.clocks.jump(by_us);
    }
}

fn crashes(world: &mut World, node: u64) {
    // Occasionally crash all nodes at once.
    let all = world.rng.chance(100);
    let nodes: Vec<u64> = if all { world.machines.keys().copied().collect() } else { vec![node] };
    for node in nodes {
        let crash = if world.rng.chance(600) {
            Crash::Power { seed: world.rng.next() }
        } else {
            Crash::Process
        };
        let away_us = match world.rng.below(10) {
            0 => world.rng.between(5_000_000, 15_000_000),
            _ => world.rng.between(1000, 3_000_000),
        };
        world.trace.note(node, format_args!("dies: {crash:?}"));
        world.kill(node, crash, away_us);
        rots(world, node);
        loses_payloads(world, node);
    }
}

/// Corrupts durable data, rarely and on at most one machine per run. The others must be able to
/// continue without it, so this needs no membership change in progress and at least three voters.
/// Node 1 is spared until it has initialized the cluster's state.
fn rots(world: &mut World, node: u64) {
    let allowed = world.plan.faults.contains(&Fault::Disks) && world.plan.nodes > 2;
    let one = world.machines.values().any(|machine| machine.damaged);
    if !allowed || one || !world.rng.chance(40) {
        return;
    }
    let is_out = |machine: &&Machine| machine.standing == MembershipStanding::Out;
    let machines = world.machines.len() - world.machines.values().filter(is_out).count();
    let settled = members::serving(world).iter().any(|gateway| {
        let members = gateway.cluster.status().members;
        let voters = members.values().filter(|member| member.voter).count();
        let founded = node != 1 || gateway.is_initialized_for_run();
        founded && voters > 2 && voters == members.len() && voters == machines
    });
    if !settled {
        return;
    }
    let seed = world.rng.next();
    if let Some(machine) = world.machines.get_mut(&node)
        && machine.process.is_none()
    {
        machine.damaged = true;
        machine.disk.rot(seed);
        world.witness.rots(node);
        world.trace.note(node, format_args!("its disk rots"));
    }
}

/// Deletes, truncates or changes a stopped machine's payload file. Only if two other members have
/// it durably, so that it can be repaired even if one of them is removed or corrupted.
fn loses_payloads(world: &mut World, node: u64) {
    let Some(machine) = world.machines.get(&node) else {
        return;
    };
    let Some((file, bytes)) = machine.disk.durable_payloads().pop_first() else {
        return;
    };
    let has_copy = |(other, machine): &(&u64, &Machine)| {
        let copy = machine.disk.durable_payloads().remove(&file);
        **other != node
            && machine.standing == MembershipStanding::In
            && !machine.damaged
            && copy.is_some_and(|copy| copy.starts_with(&bytes))
    };
    if !world.plan.faults.contains(&Fault::Disks)
        || machine.process.is_some()
        || world.machines.iter().filter(has_copy).count() < 2
    {
        return;
    }
    let at = usize::try_from(world.rng.below(bytes.len() as u64 + 1)).unwrap_or(0);
    let kind = world.rng.below(3);
    machine.disk.edit_payloads(|files| match kind {
        0 => drop(files.remove(&file)),
        1 => files.entry(file).or_default().truncate(at),
        _ => {
            let rest = files.entry(file).or_default().iter_mut().skip(at);
            rest.take(500).for_each(|byte| *byte ^= 1);
        }
    });
    world.trace.note(node, format_args!("loses payloads ({kind})"));
}

fn disks(world: &mut World, node: u64) {
    let kind = world.rng.below(4);
    let steps = world.rng.between(1, 40);
    let Some(machine) = world.machines.get_mut(&node) else {
        return;
    };
    if machine.process.is_none() {
        return;
    }
    let what = match kind {
        _ if machine.disk.is_full() => {
            machine.disk.fill(false);
            "has room again"
        }
        0 => {
            machine.excused = true;
            machine.disk.fail_at(steps);
            "loses its power in a write"
        }
        1 => {
            machine.excused = true;
            machine.disk.fail_sync();
            "fails to sync"
        }
        2 => {
            machine.excused = true;
            machine.disk.fill(true);
            "runs full"
        }
        _ => {
            let us = world.rng.between(50_000, 2_000_000);
            machine.disk.stall(us);
            "stalls in a sync"
        }
    };
    world.trace.note(node, format_args!("its disk {what}"));
}

fn pauses(world: &mut World, node: u64) {
    let until = world.now_us + world.rng.between(10_000, 4_000_000);
    if let Some(machine) = world.machines.get_mut(&node)
        && machine.process.is_some()
    {
        machine.stands_until_us = Some(until);
        world.trace.note(node, format_args!("stands still until {} ms", until / 1000));
    }
}
