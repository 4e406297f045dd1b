//! Drives the lifecycle with seeded random events, and checks it from outside, against what users
//! and the operating system would see.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;

use tollbook_base::clock::{Clock, Moment};
use tollbook_commands::command::Handle;

use super::RequestPurpose::{Call, Open, Probe, Reopen, Routine};
use super::samples::{CALL_TIMEOUT, LIMITS, demand, tenant};
use super::{
    Assignment, ChildId, Demand, HANDLE_WAIT, HandleReport, Lifecycle, LifecycleEffect, RequestEnd,
    RequestPurpose, SessionInterest, StopReason, Tenant,
};
use crate::stdio::StdioFailure;

/// Each user has a client of each era. All users choose the same session ID.
const CLIENTS: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Step {
    Request(RequestPurpose),
    Finish(RequestEnd),
    /// The process responds with a question, and the client answers its last one.
    Ask,
    Answer,
    /// The client presents the newest handle of any client.
    Forge,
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
    /// Its last question, and the process that asked it.
    question: Option<(Handle, ChildId)>,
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
    worked: Moment,
    awaited_until: Moment,
}

struct Simulation {
    lifecycle: Lifecycle,
    is_stateless: bool,
    /// The process that has issued each handle, in their order.
    issued: Vec<(Handle, ChildId)>,
    now: Moment,
    clients: Vec<SimulatedClient>,
    running: BTreeMap<ChildId, SimulatedProcess>,
    retired: BTreeSet<ChildId>,
}

impl Simulation {
    fn new(is_stateless: bool) -> Self {
        let client = |at: u8| SimulatedClient {
            tenant: tenant(at / 2, at.is_multiple_of(2).then_some("same")),
            interests: Vec::new(),
            is_connected: false,
            has_failed_start: false,
            relies_on: None,
            question: None,
        };
        Self {
            lifecycle: Lifecycle::new(LIMITS),
            is_stateless,
            issued: Vec::new(),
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
            Step::Request(purpose) => self.request(at, purpose, None),
            Step::Ask => self.ask(at),
            Step::Answer => {
                let question = client.question.take();
                self.request(at, Call, question);
            }
            Step::Forge => self.request(at, Call, self.issued.last().copied()),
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
                let is_needed = self.has_reason(process) || self.is_listened_to(process);
                assert!(is_recent || is_needed, "outlived its reason: {process:?}");
            }
        }
    }

    fn request(
        &mut self,
        at: usize,
        mut purpose: RequestPurpose,
        round: Option<(Handle, ChildId)>,
    ) {
        let tenant = self.clients[at].tenant.clone();
        if !tenant.session.is_modern() {
            purpose = match self.lifecycle.serving(&tenant, self.now)[..] {
                [] if self.clients[at].is_connected => Reopen,
                [] => Open,
                _ if purpose == Probe => Routine,
                _ => purpose,
            };
        }
        let round = if purpose == Call { round } else { None };
        let handle = round.map(|(handle, _)| handle);
        let demand =
            Demand { is_stateless: self.is_stateless, handle, ..demand(purpose, self.now) };
        let assigned = self.lifecycle.assign(&tenant, demand, self.now);
        self.carry_out_effects(at);
        let is_own = |id: &ChildId| {
            !self.retired.contains(id) && self.running.get(id).is_some_and(|it| it.client == at)
        };
        let issuer = round.map(|(_, issuer)| issuer).filter(is_own);
        if let Some(issuer) = issuer {
            let is_served = matches!(assigned, Ok(Assignment::Running(id)) if id == issuer);
            assert!(is_served, "a round missed its process: {assigned:?}");
        } else if round.is_some() && !self.is_stateless {
            let is_refused = matches!(assigned, Err(StdioFailure::HandleGone { .. }));
            return assert!(is_refused, "a foreign or lost handle was passed on: {assigned:?}");
        }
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
                    worked: self.now,
                    awaited_until: self.now,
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
        if purpose == Call && !self.is_stateless {
            let former = self.clients[at].relies_on.replace(id);
            assert!(former.is_none_or(|former| former == id), "state was lost silently");
        }
    }

    fn check_refusal(&mut self, at: usize, failure: &StdioFailure) {
        if matches!(failure, StdioFailure::StateLost) {
            let client = &mut self.clients[at];
            let lost = client.relies_on.take().expect("a caller without state was refused");
            assert!(self.retired.contains(&lost));
        } else if matches!(failure, StdioFailure::Fails { .. }) {
            assert!(self.clients[at].has_failed_start, "refused for another's failure");
        } else {
            assert!(matches!(failure, StdioFailure::Full(_)), "{failure:?}");
            let needed = self.running.values().filter(|process| self.has_reason(process));
            assert_eq!(needed.count(), LIMITS.processes, "refused although a process was spare");
        }
    }

    fn ask(&mut self, at: usize) {
        let mut own = self.running.iter_mut().filter(|(_, process)| process.client == at);
        let busy = own.find(|(_, process)| !process.open.is_empty());
        let Some((&id, process)) = busy.filter(|(_, process)| process.open[0] == Call) else {
            return;
        };
        let handle = Handle::of(&self.issued.len().to_string());
        process.awaited_until = self.now.after(HANDLE_WAIT);
        self.issued.push((handle, id));
        self.clients[at].question = Some((handle, id));
        self.lifecycle.note_handle(id, HandleReport::Open(handle), self.now);
        self.finish(at, RequestEnd::Succeeded);
    }

    fn finish(&mut self, at: usize, end: RequestEnd) {
        let mut own = self.running.iter_mut().filter(|(_, process)| process.client == at);
        let Some((id, process)) = own.find(|(_, process)| !process.open.is_empty()) else {
            return;
        };
        let purpose = process.open.remove(0);
        process.active = self.now;
        if purpose == Call {
            process.worked = self.now;
        }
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

    fn is_listened_to(&self, process: &SimulatedProcess) -> bool {
        let interests = &self.clients[process.client].interests;
        process.was_called && !self.is_stateless && interests.contains(&SessionInterest::Listener)
    }

    /// Whether the process must keep its slot.
    fn has_reason(&self, process: &SimulatedProcess) -> bool {
        !process.open.is_empty()
            || process.abandoned_until.is_some_and(|until| self.now < until)
            || self.now < process.awaited_until
            || self.clients[process.client].interests.contains(&SessionInterest::Claim)
            || self.is_listened_to(process) && self.now < process.worked.after(LIMITS.idle)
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
                StopReason::Evicted => !self.has_reason(&process),
                StopReason::Idle => !self.has_reason(&process) && !self.is_listened_to(&process),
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
        self.step(0, Step::Wait(HANDLE_WAIT.as_secs()));
        assert!(self.running.is_empty(), "{:?}", self.running);
    }
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => select(vec![Probe, Routine, Call, Call]).prop_map(Step::Request),
        16 => Just(Step::Finish(RequestEnd::Succeeded)),
        4 => select(vec![RequestEnd::Failed, RequestEnd::Abandoned]).prop_map(Step::Finish),
        4 => select(vec![Step::Ask, Step::Ask, Step::Answer, Step::Forge]),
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
        is_stateless in any::<bool>(),
        day in prop::collection::vec((0..CLIENTS, steps()), 0..600),
    ) {
        let mut simulation = Simulation::new(is_stateless);
        for (client, step) in day {
            simulation.step(client, step);
        }
        simulation.end_of_day();
    }
}
