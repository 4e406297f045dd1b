//! The test harness: applies each entry to a state and to a second replica, which must always
//! agree.

use std::collections::BTreeMap;

use serde_json::Value;

use tollbook_audit::{Frame, next_frame};
use tollbook_state::codec::encode_batch;
use tollbook_state::command::MAX_CLUSTER_VERSION;
use tollbook_state::command::{
    Batch, BatchId, CallId, Cause, Charge, Command, DIGESTS, DayKey, Decision, Element, Genesis,
    GrantId, GrantPut, Intent, Join, JoinTokenId, JoinTokenPut, LimitRow, Micros, Outcome,
    PolicyDigest, PolicyPut, RuleRow, Scope, ServerId, ServerPut, SignInId, Status, TokenHash,
    Upstream, Window,
};
use tollbook_state::{
    Account, Bound, Changed, CommandResult, Counter, CounterKey, DISK_ROWS, Effects, EntryMeta,
    Member, MemberRole, Membership, Payload, State, SystemLimit, limits,
};

/// 2026-11-24T10:00:00Z.
pub(crate) const START: u64 = 1_795_514_400_000_000;
pub(crate) const SECOND: u64 = 1_000_000;
pub(crate) const HOUR: u64 = 3600 * SECOND;
pub(crate) const GRANT: GrantId = GrantId(*b"grant0000001");
pub(crate) const SERVER: ServerId = ServerId([7; 16]);
pub(crate) const DIGEST: PolicyDigest = PolicyDigest([1; 32]);

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) state: State,
    twin: State,
    /// It is in no row, so each reloaded state gets it again.
    lowered_limit: Option<SystemLimit>,
    /// The rows that a store would hold.
    pub(crate) store: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The same, together with the rows that are not written yet.
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) frames: Vec<Frame>,
    /// The leader's clock.
    pub(crate) clock: u64,
    pub(crate) node: u32,
    pub(crate) boot: u64,
    sequences: BTreeMap<(u32, u64), u64>,
    log_index: u64,
    /// The Raft term of the next entry.
    pub(crate) term: u64,
}

fn write_to(store: &mut BTreeMap<Vec<u8>, Vec<u8>>, effects: &Effects) {
    for (key, value) in &effects.writes {
        match value {
            Some(value) => store.insert(key.clone(), value.clone()),
            None => store.remove(key),
        };
    }
}

impl World {
    /// Before the first entry.
    pub(crate) fn empty() -> Self {
        Self {
            state: State::new(),
            twin: State::new(),
            lowered_limit: None,
            store: BTreeMap::new(),
            rows: BTreeMap::new(),
            frames: Vec::new(),
            clock: START,
            node: 1,
            boot: 100,
            sequences: BTreeMap::new(),
            log_index: 0,
            term: 1,
        }
    }

    /// After genesis: one server, one policy `p` with these limits, one grant under it.
    pub(crate) fn with_limits(limits: Vec<LimitRow>) -> Self {
        let mut world = Self::empty();
        // The first leader's blank entry comes before the genesis command.
        world.entry(None, Payload::Blank);
        let results = world.run(vec![
            Command::Genesis(genesis()),
            Command::ServerPut(server_put()),
            Command::PolicyPut(policy_put(DIGEST, limits)),
            Command::GrantPut(grant_put()),
        ]);
        assert_eq!(results.len(), 4);
        for result in &results[1..] {
            assert_eq!(*result, CommandResult::Put { revision: 1, changed: true });
        }
        world
    }

    /// The newest cluster version, with one limit: `max` calls of the grant each hour.
    pub(crate) fn hourly(max: u64) -> Self {
        Self::of_first_version(max).raised_to(MAX_CLUSTER_VERSION)
    }

    pub(crate) fn newest() -> Self {
        Self::hourly(9)
    }

    /// Like `hourly`, in cluster version 1. A node still replays such entries.
    pub(crate) fn of_first_version(max: u64) -> Self {
        Self::with_limits(vec![limit("calls", Window::Hour, Scope::Grant, max)])
    }

    /// Like `hourly`, in the first cluster version that has a state digest.
    pub(crate) fn digesting() -> Self {
        Self::of_version(DIGESTS)
    }

    /// Like `hourly(9)`, in a cluster of this version whose only member is node 1.
    pub(crate) fn of_version(version: u16) -> Self {
        Self::of_first_version(9).raised_to(version)
    }

    fn raised_to(mut self, version: u16) -> Self {
        self.membership(&members(&[1]));
        let results = self.run(vec![
            Command::NodeStart { software: String::new(), start: 1, speaks: version },
            Command::Version { version },
        ]);
        assert!(matches!(results[1], CommandResult::Put { changed: true, .. }));
        self
    }

    pub(crate) fn wait(&mut self, us: u64) {
        self.clock += us;
    }

    pub(crate) fn lower_limit(&mut self, bound: Bound, max: usize) {
        self.lowered_limit = Some(SystemLimit { bound, max });
        self.state.lower_limit(bound, max);
        self.twin.lower_limit(bound, max);
    }

    pub(crate) fn upgrade_to(&mut self, version: u16) {
        self.one(Command::NodeStart { software: String::new(), start: 2, speaks: version });
        self.one(Command::Version { version });
        assert_eq!(self.state.version(), version);
    }

    /// Applies commands that must all succeed.
    #[track_caller]
    pub(crate) fn accept(&mut self, commands: Vec<Command>) {
        for (result, command) in self.run(commands.clone()).iter().zip(commands) {
            let is_done =
                matches!(result, CommandResult::Put { .. } | CommandResult::Recorded { .. });
            assert!(is_done, "{result:?}: {command:?}");
        }
    }

    pub(crate) fn one(&mut self, command: Command) -> CommandResult {
        self.run(vec![command]).remove(0)
    }

    pub(crate) fn changed_by(&mut self, command: Command) -> Changed {
        let batch = Batch { place: self.next_place(), commands: vec![command] };
        self.batch(&encode_batch(&batch)).changed
    }

    /// Whether a command wakes a stream that uses `GRANT` through a sign-in.
    pub(crate) fn wakes_stream(&mut self, command: Command) -> bool {
        let basis = self.state.access_basis(GRANT, Some(SignInId([1; 12])), self.state.now());
        let changed = self.changed_by(command);
        basis.topics.iter().any(|topic| changed.includes(topic))
    }

    pub(crate) fn run(&mut self, commands: Vec<Command>) -> Vec<CommandResult> {
        let place = self.next_place();
        let bytes = encode_batch(&Batch { place, commands });
        let receipts = self.batch(&bytes).receipts.expect("a new batch has receipts");
        assert_eq!(receipts.place, place);
        receipts.results
    }

    pub(crate) fn next_place(&mut self) -> BatchId {
        let (node, boot) = (self.node, self.boot);
        let sequence = self.sequences.entry((node, boot)).or_default();
        *sequence += 1;
        BatchId { node, boot, sequence: *sequence }
    }

    pub(crate) fn batch(&mut self, bytes: &[u8]) -> Effects {
        self.clock += 1;
        self.entry(Some(Micros(self.clock)), Payload::Batch(bytes))
    }

    pub(crate) fn membership(&mut self, members: &Membership) -> Effects {
        self.entry(None, Payload::Membership(members))
    }

    /// Applies one entry, and checks the invariants that must hold after every entry.
    pub(crate) fn entry(&mut self, stamp: Option<Micros>, payload: Payload<'_>) -> Effects {
        let log_index = self.log_index;
        self.log_index += 1;
        let meta = EntryMeta { term: self.term, log_index, node: self.node, stamp };
        let before = self.state.now();
        let effects = self.state.apply(meta, payload.clone());
        assert_eq!(self.twin.apply(meta, payload), effects);
        assert!(effects.t > before, "the log's time moves on");
        self.write_rows(&effects);
        let mut next = self.state.head().map_or(0, tollbook_audit::Head::size);
        for frame in effects.frames.iter().rev() {
            next -= u64::from(frame.count);
            assert_eq!(frame.first_index, next);
        }
        self.frames.extend(effects.frames.iter().cloned());
        effects
    }

    fn write_rows(&mut self, effects: &Effects) {
        write_to(&mut self.store, effects);
        self.rows.clone_from(&self.store);
        if effects.writes.is_empty() {
            self.check_unwritten_rows();
            self.rows.retain(|key, _| key[0] == DISK_ROWS);
            self.rows.extend(self.state.stored());
        }
        let mut loaded =
            State::load(self.rows.clone().into_iter()).expect("what was written loads");
        assert_eq!(State::from_bytes(&self.state.to_bytes()).as_ref(), Ok(&loaded));
        if let Some(limit) = self.lowered_limit {
            loaded.lower_limit(limit.bound, limit.max);
        }
        assert_eq!(loaded, self.state);
        assert_eq!(loaded.digest(), self.state.digest());
        let stored: BTreeMap<_, _> = self.state.stored().collect();
        let mut rows = self.rows.clone();
        rows.retain(|key, _| key[0] != DISK_ROWS);
        assert_eq!(stored, rows);
    }

    /// Checks that the next entry could bring the store up to date.
    fn check_unwritten_rows(&self) {
        let mut state = self.state.clone();
        let mut store = self.store.clone();
        let meta =
            EntryMeta { term: self.term, log_index: self.log_index, node: self.node, stamp: None };
        write_to(&mut store, &state.apply(meta, Payload::Blank));
        store.retain(|key, _| key[0] != DISK_ROWS);
        assert_eq!(store, state.stored().collect());
    }

    /// Has all rows written, and goes on with the state that they load as.
    pub(crate) fn restart(&mut self) {
        self.entry(None, Payload::Blank);
        self.state = State::load(self.store.clone().into_iter()).expect("what was written loads");
    }

    /// Gives the grant a day key for each of the first `count` days since the Unix epoch.
    pub(crate) fn day_keys(&mut self, count: usize) {
        let (grant, key) = (GRANT, DayKey([9; 32]));
        let days = 0..u32::try_from(count).unwrap();
        let puts: Vec<Command> = days.map(|day| Command::DayKeyPut { grant, day, key }).collect();
        for some in puts.chunks(limits::BATCH_COMMANDS) {
            self.run(some.to_vec());
        }
    }

    /// All records so far.
    pub(crate) fn records(&self) -> Vec<Value> {
        let mut records = Vec::new();
        for frame in &self.frames {
            let view = next_frame(&frame.bytes).expect("a good frame").expect("a whole frame");
            for record in view.records() {
                assert!(record.len() <= 32_768);
                records.push(serde_json::from_slice(record).expect("a record is JSON"));
            }
        }
        records
    }

    pub(crate) fn of_kind(&self, kind: &str) -> Vec<Value> {
        self.records().into_iter().filter(|record| record["k"] == kind).collect()
    }

    pub(crate) fn last(&self) -> Value {
        self.records().pop().expect("there are records")
    }

    /// Checks that each grant, policy and server matches its latest `admin` record, and that none
    /// is missing. A backup's objects are verified against its audit log in the same way.
    pub(crate) fn check_objects(&self) {
        let mut recorded = BTreeMap::new();
        for record in self.of_kind("admin") {
            let text = |field: &str| record[field].as_str().map(str::to_owned);
            let action = text("action").expect("each has an action");
            let kind = action.split('_').next().unwrap_or_default().to_owned();
            if ["grant", "policy", "server"].contains(&kind.as_str()) {
                recorded.insert((kind, text("target")), text("after"));
            }
        }
        recorded.retain(|_, after| after.is_some());
        let held = self.state.object_digests();
        let held = held.map(|(kind, id, digest)| {
            let digest = tollbook_audit::hex(&digest);
            ((kind.to_owned(), Some(id)), Some(digest))
        });
        assert_eq!(held.collect::<BTreeMap<_, _>>(), recorded);
    }

    /// The total used amount of all counters.
    pub(crate) fn used(&self) -> u64 {
        self.state.counters.iter().map(|(_, used)| used).sum()
    }

    /// Proposes one call, and expects it to be admitted.
    pub(crate) fn admit(&mut self, call: u8, charges: Vec<Charge>) -> CallId {
        let result = self.one(Command::Intent(intent(vec![allow(call, charges)])));
        let CommandResult::Admitted(calls) = result else {
            panic!("not admitted: {result:?}");
        };
        calls[0].call
    }
}

/// A membership in which these nodes are voters, each with its own name and key.
pub(crate) fn members(nodes: &[u32]) -> Membership {
    let member = |node: &u32| Member {
        node: *node,
        role: MemberRole::Voter,
        name: format!("n{node}"),
        key: format!("n{node}+00000000+AAAA"),
    };
    Membership { nodes: nodes.iter().map(member).collect() }
}

pub(crate) fn node_start(start: u64) -> Command {
    Command::NodeStart { software: "tollbook 0.1.0".into(), start, speaks: 1 }
}

/// A join token that is valid for an hour from `START`.
pub(crate) fn join_token(id: u8) -> JoinTokenPut {
    JoinTokenPut {
        actor: "admin".into(),
        id: JoinTokenId([b'a' + id; 12]),
        hash: TokenHash([id; 32]),
        expires: Micros(START + HOUR),
    }
}

pub(crate) fn join(id: u8, name: &str) -> Join {
    let JoinTokenPut { id, hash, .. } = join_token(id);
    Join {
        id,
        hash,
        name: name.into(),
        peer_address: "192.0.2.7:7302".into(),
        data_address: "192.0.2.7:7300".into(),
        verifier_key: format!("{name}+00000000+AAAA"),
        certificate: [6; 32],
    }
}

/// The grant's counter of the first hour, as `World::hourly` charges one.
pub(crate) fn counter(name: &str, used: u64) -> Counter {
    Counter {
        key: CounterKey {
            end: Micros(START + HOUR),
            start: Micros(START),
            window: Window::Hour,
            account: Account::Grant(GRANT),
            counter: name.into(),
        },
        used,
    }
}

pub(crate) fn genesis() -> Genesis {
    Genesis {
        origin: "example.com/tollbook/0".into(),
        log_key: "example.com/tollbook/0+00000000+AAAA".into(),
        members: vec![(1, "node1+00000000+AAAA".into())],
        software: "tollbook 0.1.0".into(),
        prior: None,
    }
}

pub(crate) fn server_put() -> ServerPut {
    ServerPut {
        actor: "admin".into(),
        server: SERVER,
        name: "chat".into(),
        upstream: Upstream::Http {
            url: "http://127.0.0.1:9/mcp".into(),
            headers: vec![("Authorization".into(), "env:CHAT_TOKEN".into())],
        },
        expected: 0,
    }
}

pub(crate) fn policy_put(digest: PolicyDigest, limits: Vec<LimitRow>) -> PolicyPut {
    PolicyPut {
        actor: "admin".into(),
        name: "p".into(),
        digest,
        text: r#"{"version":"1"}"#.into(),
        rules: vec![RuleRow {
            rule: "/tools/post/require/args.channel-in".into(),
            pointer: "/tools/post/require/0/conditions/0".into(),
            message: Some("only bot channels".into()),
        }],
        limits,
        expected: None,
    }
}

pub(crate) fn grant_put() -> GrantPut {
    GrantPut {
        actor: "admin".into(),
        grant: GRANT,
        label: "ci-bot".into(),
        owner: Some("ann".into()),
        server: SERVER,
        policy: Some("p".into()),
        token: TokenHash([9; 32]),
        not_before: None,
        expires: None,
        expected: 0,
    }
}

pub(crate) fn limit(counter: &str, window: Window, scope: Scope, max: u64) -> LimitRow {
    LimitRow {
        rule: format!("/tools/post/limits/{counter}"),
        pointer: "/tools/post/limits/0".into(),
        message: Some(format!("{counter} are spent")),
        counter: counter.into(),
        window,
        scope,
        max,
    }
}

pub(crate) fn intent(elements: Vec<Element>) -> Intent {
    Intent {
        grant: GRANT,
        server: SERVER,
        grant_revision: 1,
        server_revision: 1,
        policy: Some(DIGEST),
        client: "test 1".into(),
        session: Some([5; 16]),
        elements,
    }
}

pub(crate) fn call(id: u8) -> CallId {
    CallId([id; 16])
}

pub(crate) fn charge(limit: u32, amount: u64) -> Charge {
    Charge { limit, amount: Some(amount) }
}

pub(crate) fn allow(id: u8, charges: Vec<Charge>) -> Element {
    element(id, Decision::Allow { charges })
}

pub(crate) fn deny(id: u8, cause: Cause) -> Element {
    element(id, Decision::Deny(cause))
}

pub(crate) fn element(id: u8, decision: Decision) -> Element {
    Element {
        call: call(id),
        method: "tools/call".into(),
        tool: Some("post".into()),
        tool_definition: None,
        decision,
        argument_keys: vec!["channel".into(), "text".into()],
        argument_keys_more: 0,
        commitments: Vec::new(),
        traceparent: None,
        rpc_id: Some([3; 32]),
    }
}

pub(crate) fn outcome(call: CallId, status: Status, never_reached: bool) -> Command {
    Command::Outcome(Outcome { never_reached, ..ended(call, status) })
}

pub(crate) fn ended(call: CallId, status: Status) -> Outcome {
    Outcome {
        call,
        status,
        never_reached: false,
        bytes: 120,
        duration_us: 4000,
        result_commitment: None,
    }
}

pub(crate) fn outcome_cause(call: CallId, cause: &str) -> Command {
    let outcome = ended(call, Status::RpcError);
    let cause = cause.to_owned();
    Command::OutcomeCause { outcome, cause }
}

pub(crate) const RECORDED: fn(&CommandResult) -> bool =
    |result| matches!(result, CommandResult::Recorded { count: 1, .. });
