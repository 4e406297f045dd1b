//! Drives the lifecycle with seeded random events, and checks it from outside, against what users
//! and the operating system would see.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;

use tollbook_base::clock::{Clock, Moment};
use tollbook_commands::command::Statefulness::{self, Stateful, Stateless};

use super::RequestPurpose::{Call, Open, Probe, Reopen, Routine};
use super::samples::{CALL_TIMEOUT, LIMITS, demand, tenant};
use super::{
    Assignment, ChildId, Lifecycle, LifecycleEffect, RequestEnd, RequestPurpose, SessionInterest,
    StopReason, Tenant,
};
use crate::stdio::StdioFailure;

/// Each user has a client of each era. All users choose the same session ID.
const CLIENTS: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Step {
    Request(RequestPurpose),
    Finish(RequestEnd),
    Toggle(SessionInterest),
    Crash,
    Disconnect,
    ReplaceKey,
    Wait(u64),
}

#[derive(Debug)]
struct SimulatedClient {
    tenant: Tenant,
    interests: Vec<SessionInterest>,
    is_connected: bool,
    has_failed_start: bool,
    /// The process of its last tool call, until the client is told that it is gone.
    relies_on: Option<ChildId>,
}

#[derive(Debug)]
struct SimulatedProcess {
    client: usize,
    tenant: Tenant,
    open: Vec<RequestPurpose>,
    has_responded: bool,
    was_called: bool,
    /// The deadline of a request that was abandoned since its last response.
    abandoned_until: Option<Moment>,
    active: Moment,
}

struct Simulation {
    lifecycle: Lifecycle,
    now: Moment,
    clients: Vec<SimulatedClient>,
    running: BTreeMap<ChildId, SimulatedProcess>,
    retired: BTreeSet<ChildId>,
}

impl Simulation {
    fn new(statefulness: Option<Statefulness>) -> Self {
        let client = |at: u8| SimulatedClient {
            tenant: Tenant {
                statefulness,
                ..tenant(at / 2, at.is_multiple_of(2).then_some("same"))
            },
            interests: Vec::new(),
            is_connected: false,
            has_failed_start: false,
            relies_on: None,
        };
        Self {
            lifecycle: Lifecycle::new(LIMITS),
            now: Clock::default().moment(),
            clients: (0..).map(client).take(CLIENTS).collect(),
            running: BTreeMap::new(),
            retired: BTreeSet::new(),
        }
    }

    fn step(&mut self, at: usize, step: Step) {
        self.now = self.now.after(Duration::from_millis(1));
        let client = &mut self.clients[at];
        let mut own = self.running.iter_mut().filter(|(_, process)| process.client == at);
        match step {
            Step::Request(purpose) => self.request(at, purpose),
            Step::Finish(end) => self.finish(at, end),
            Step::Toggle(interest) if client.interests.contains(&interest) => {
                client.interests.retain(|other| *other != interest);
                own.for_each(|(_, process)| process.active = self.now);
                self.lifecycle.release(&client.tenant.session, interest, self.now);
            }
            Step::Toggle(interest) => {
                client.interests.push(interest);
                self.lifecycle.hold(&client.tenant.session, interest);
            }
            Step::Crash => {
                if let Some((id, process)) = own.next() {
                    client.has_failed_start |= !process.has_responded;
                    self.lifecycle.exit(*id, self.now);
                }
            }
            Step::Disconnect => {
                client.is_connected = false;
                client.relies_on = None;
                self.lifecycle.end_session(&client.tenant.session, self.now);
            }
            Step::ReplaceKey => {
                client.tenant.credentials[0].1 += 1;
                client.has_failed_start = false;
            }
            Step::Wait(seconds) => {
                self.now = self.now.after(Duration::from_secs(seconds));
                self.lifecycle.tick(self.now);
            }
        }
        self.carry_out_effects(at);
        assert!(self.running.len() <= LIMITS.processes);
        for process in self.running.values() {
            let was_useful = process.has_responded || process.was_called;
            assert!(was_useful || !process.open.is_empty(), "left behind: {process:?}");
            if matches!(step, Step::Wait(_)) {
                let is_recent = self.now < process.active.after(LIMITS.idle);
                assert!(is_recent || self.has_reason(process), "outlived its reason: {process:?}");
            }
        }
    }

    fn request(&mut self, at: usize, mut purpose: RequestPurpose) {
        let tenant = self.clients[at].tenant.clone();
        if !tenant.session.is_modern() {
            purpose = match self.lifecycle.serving(&tenant, self.now)[..] {
                [] if self.clients[at].is_connected => Reopen,
                [] => Open,
                _ if purpose == Probe => Routine,
                _ => purpose,
            };
        }
        let assigned = self.lifecycle.assign(&tenant, demand(purpose, self.now), self.now);
        self.carry_out_effects(at);
        let id = match assigned {
            Ok(Assignment::Running(id)) => id,
            Ok(Assignment::Start { id, .. }) => {
                let process = SimulatedProcess {
                    client: at,
                    tenant: tenant.clone(),
                    open: Vec::new(),
                    has_responded: false,
                    was_called: false,
                    abandoned_until: None,
                    active: self.now,
                };
                self.running.insert(id, process);
                id
            }
            Ok(Assignment::Wait) => panic!("the request may not wait"),
            Err(failure) => return self.check_refusal(at, &failure),
        };
        let process = self.running.get_mut(&id).expect("the process runs");
        assert_eq!(process.tenant, tenant, "the process of another user or key");
        assert!(!self.retired.contains(&id));
        process.open.push(purpose);
        process.was_called |= purpose == Call;
        if purpose == Call && tenant.statefulness == Some(Stateful) {
            let former = self.clients[at].relies_on.replace(id);
            assert!(former.is_none_or(|former| former == id), "state was lost silently");
        }
    }

    fn check_refusal(&mut self, at: usize, failure: &StdioFailure) {
        if matches!(failure, StdioFailure::StateLost) {
            let client = &mut self.clients[at];
            assert_eq!(client.tenant.statefulness, Some(Stateful));
            assert!(client.relies_on.take().is_none_or(|id| self.retired.contains(&id)));
        } else if matches!(failure, StdioFailure::Fails { .. }) {
            assert!(self.clients[at].has_failed_start, "refused for another's failure");
        } else {
            assert!(matches!(failure, StdioFailure::Full(_)), "{failure:?}");
            let needed = self.running.values().filter(|process| self.has_reason(process));
            assert_eq!(needed.count(), LIMITS.processes, "refused although a process was spare");
        }
    }

    fn finish(&mut self, at: usize, end: RequestEnd) {
        let mut own = self.running.iter_mut().filter(|(_, process)| process.client == at);
        let Some((id, process)) = own.find(|(_, process)| !process.open.is_empty()) else {
            return;
        };
        let purpose = process.open.remove(0);
        process.active = self.now;
        if end == RequestEnd::Abandoned {
            process.abandoned_until.get_or_insert_with(|| self.now.after(CALL_TIMEOUT));
        } else {
            let is_result = end == RequestEnd::Succeeded;
            process.abandoned_until = None;
            process.has_responded |= is_result;
            self.clients[at].is_connected |= is_result;
            self.lifecycle.hear(*id, is_result);
        }
        self.lifecycle.finish(*id, purpose, end, self.now);
    }

    fn has_reason(&self, process: &SimulatedProcess) -> bool {
        let interests = &self.clients[process.client].interests;
        let has_state = process.was_called && process.tenant.statefulness != Some(Stateless);
        !process.open.is_empty()
            || process.abandoned_until.is_some_and(|until| self.now < until)
            || interests.contains(&SessionInterest::Claim)
            || has_state && interests.contains(&SessionInterest::Listener)
    }

    /// `actor` is the client whose step caused the effects.
    fn carry_out_effects(&mut self, actor: usize) {
        for effect in self.lifecycle.take_effects() {
            if let LifecycleEffect::Retire(id) = effect {
                self.retired.insert(id);
            }
            let LifecycleEffect::Stop(id, reason) = effect else {
                continue;
            };
            let process = self.running.remove(&id).expect("it is stopped once");
            let is_justified = match reason {
                StopReason::Closed | StopReason::Exited => process.client == actor,
                StopReason::Idle | StopReason::Evicted => !self.has_reason(&process),
                StopReason::Unused => process.open.is_empty() && !process.was_called,
                StopReason::Hung | StopReason::Changed => process.open.is_empty(),
                StopReason::Administrator | StopReason::Node => false,
            };
            assert!(is_justified, "stopped as {reason:?}: {process:?}");
            self.lifecycle.remove(id, self.now);
        }
    }

    /// All clients leave without a word.
    fn end_of_day(&mut self) {
        for at in 0..CLIENTS {
            for interest in self.clients[at].interests.clone() {
                self.step(at, Step::Toggle(interest));
            }
        }
        while let Some(busy) = self.running.values().find(|process| !process.open.is_empty()) {
            self.step(busy.client, Step::Finish(RequestEnd::Abandoned));
        }
        self.step(0, Step::Wait(LIMITS.idle.as_secs()));
        assert!(self.running.is_empty(), "{:?}", self.running);
    }
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => select(vec![Probe, Routine, Call, Call]).prop_map(Step::Request),
        16 => Just(Step::Finish(RequestEnd::Succeeded)),
        4 => select(vec![RequestEnd::Failed, RequestEnd::Abandoned]).prop_map(Step::Finish),
        3 => Just(Step::Toggle(SessionInterest::Listener)),
        1 => Just(Step::Toggle(SessionInterest::Claim)),
        2 => Just(Step::Crash),
        1 => select(vec![Step::Disconnect, Step::ReplaceKey]),
        2 => select(vec![1, 10, 70, 700]).prop_map(Step::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn no_process_outlives_its_reason_and_no_user_harms_another(
        statefulness in select(vec![None, Some(Stateless), Some(Stateful)]),
        day in prop::collection::vec((0..CLIENTS, steps()), 0..600),
    ) {
        let mut simulation = Simulation::new(statefulness);
        for (client, step) in day {
            simulation.step(client, step);
        }
        simulation.end_of_day();
    }
}
