//! Membership faults: new machines are added and promoted, and others are removed permanently.

use std::collections::BTreeSet;

use tollbook_raft::MemberChange;
use tollbook_state::State;

use crate::gateway::Gateway;
use crate::world::{Machine, MembershipStanding, World};

/// The minimum number of members, and the maximum number of machines in a run.
const KEEP: usize = 3;
const MACHINES: u64 = 8;
/// Interval between checks of joining and removed members.
const TEND_US: u64 = 300_000;

/// Tracks membership changes in progress.
#[derive(Debug, Default)]
pub(crate) struct MembershipNemesis {
    joining: BTreeSet<u64>,
    next_us: u64,
}

impl MembershipNemesis {
    /// Adds a machine, removes `node`, or transfers leadership to it.
    pub(crate) fn change(&mut self, world: &mut World, node: u64) {
        match world.rng.below(3) {
            0 => transfer(world, node),
            1 => self.join(world),
            _ => remove(world, node),
        }
    }

    fn join(&mut self, world: &mut World) {
        let node = world.machines.keys().last().map_or(1, |last| last + 1);
        if node > MACHINES {
            return;
        }
        world.trace.note(node, format_args!("is to join"));
        world.add_machine(node);
        self.joining.insert(node);
    }

    /// Advances pending joins, and retires the machines that have been removed.
    pub(crate) fn tend(&mut self, world: &mut World) {
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + TEND_US;
        let gateways = serving(world);
        let machines: Vec<u64> = world.machines.keys().copied().collect();
        for node in machines {
            let number = u32::try_from(node).unwrap_or(0);
            let removed = |state: &State| state.cluster.is_removed(number);
            if gateways.iter().any(|gateway| gateway.cluster.read(removed)) {
                self.joining.remove(&node);
                world.retire(node);
            }
        }
        let joining: Vec<u64> = self.joining.iter().copied().collect();
        for node in joining {
            let members = gateways.first().map(|gateway| gateway.cluster.status().members);
            let member = members.and_then(|members| members.get(&node).cloned());
            if member.is_some_and(|member| member.voter) {
                self.joining.remove(&node);
            } else if let Some(gateway) = world.rng.pick(&gateways).cloned() {
                world.spawn(gateway.node, async move {
                    gateway.advance_to_voter(node).await;
                });
            }
        }
    }

    /// Whether no join is in progress.
    pub(crate) fn settled(&self) -> bool {
        self.joining.is_empty()
    }
}

fn transfer(world: &mut World, node: u64) {
    let gateways = serving(world);
    if let Some(gateway) = world.rng.pick(&gateways).cloned() {
        world.trace.note(node, format_args!("is to lead"));
        world.spawn(gateway.node, async move {
            gateway.change(MemberChange::Transfer { node }).await;
        });
    }
}

fn remove(world: &mut World, node: u64) {
    let gateways = serving(world);
    let is_in = |machine: &&Machine| machine.standing == MembershipStanding::In;
    let staying = world.machines.values().filter(is_in).count();
    let Some(gateway) = world.rng.pick(&gateways).cloned() else {
        return;
    };
    // If another disk has corruption that may still be undetected, all other nodes are needed.
    let others_rot =
        world.machines.iter().any(|(other, machine)| machine.damaged && *other != node);
    // As `cluster remove` does, it refuses to remove the last node that has all the data.
    let has_all = |(_, machine): &(&u64, &Machine)| is_in(machine) && machine.has_all_data();
    let mut complete = world.machines.iter().filter(has_all).map(|(id, _)| *id);
    let is_last_copy = (complete.next(), complete.next()) == (Some(node), None);
    let Some(machine) = world.machines.get_mut(&node) else {
        return;
    };
    if is_last_copy || others_rot || staying <= KEEP || machine.standing != MembershipStanding::In {
        return;
    }
    // Node 1 initializes the cluster's state, and no other node would finish that.
    if node == 1 && !gateway.is_initialized_for_run() {
        return;
    }
    machine.standing = MembershipStanding::Leaving;
    world.trace.note(node, format_args!("is to be removed"));
    world.spawn(gateway.node, async move {
        gateway.change(MemberChange::Remove { node }).await;
    });
}

pub(crate) fn serving(world: &World) -> Vec<Gateway> {
    world
        .machines
        .values()
        .filter(|machine| {
            machine.standing != MembershipStanding::Out && machine.stands_until_us.is_none()
        })
        .filter_map(|machine| machine.process.as_ref()?.watch.gateway())
        .collect()
}
