//! An in-memory gateway without disk, network or clock, for the calls of
//! `tollbook policy test`, `eval` and `diff`. It runs the same policy code and state machine as a
//! node, so results match those of real calls.

mod single_grant;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest, Sha256};

use tollbook_policy::json::{ProfileLimits, Value, parse};
use tollbook_policy::{Delivery, Inspection, Policy, call_digest};
use tollbook_state::command::{
    Batch, BatchId, CallId, CallReview, Command, Element, ExactCall, Genesis, GrantId, GrantPut,
    InspectionSummary, Intent, IntentField, KnownCommand, Label, MAX_CLUSTER_VERSION, Micros,
    OnChange, Outcome, OwnerProof, RoleAssignment, ServerId, ServerPut, StaffRole, Status,
    TokenHash, ToolCommand, Upstream,
};
use tollbook_state::{
    ApprovalFailure, CommandResult, Denial, ElementResult, EntryMeta, Grant, Member, MemberRole,
    Membership, Payload, State, codec,
};

use tollbook_gate::checks::CheckResponse;
use tollbook_gate::decide::approvals::shown_parts;
use tollbook_gate::decide::policies::policy_put;
use tollbook_gate::decide::ruling::CallDecision;
use tollbook_gate::decide::tools::{CompiledTool, PinnedTool};
use tollbook_gate::inventory::{Difference, ListedTool, PageExtent};
use tollbook_gate::known::NewValue;
use tollbook_policy::CallInputs;
use tollbook_policy::{Guardrail, PolicyStack};
use tollbook_state::command::{
    AppliedStack, CheckAnswer, CheckDecision, GuardrailScope, PolicyDigest, SetHolder, TeamCommand,
};

pub use self::single_grant::SingleGrantGateway;

/// 2026-01-01, 00:00 UTC.
const START: Micros = Micros(1_767_225_600_000_000);
const ACTOR: &str = "story";

/// An in-memory gateway for scenarios. Servers, grants and policies are identified by name.
#[derive(Debug)]
pub struct ScenarioGateway {
    state: State,
    policies: BTreeMap<String, Arc<Policy>>,
    /// The values that were not known, for each call that needed approval.
    new_values: BTreeMap<CallId, Vec<NewValue>>,
    entries: u64,
    now: Micros,
}

/// The result of a call in a scenario.
#[derive(Debug)]
pub enum ScenarioCallResult {
    /// The call ran. A redaction is the message `{"result": …}`.
    Allowed(Delivery),
    /// A rule denied it.
    Denied(Denial),
    /// Its grant is revoked.
    Unauthorised,
}

/// The result of a step that is not a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The step took effect.
    Done,
    /// The step's target is void, expired or unknown.
    Void,
    /// This user may not perform the step.
    NotAllowed,
}

/// A decision on an approval request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScenarioDecision {
    Approve,
    ApproveAndRemember,
    Reject,
}

fn id_of<const N: usize>(name: &str) -> [u8; N] {
    Sha256::digest(name).first_chunk().copied().unwrap_or([0; N])
}

impl Default for ScenarioGateway {
    fn default() -> Self {
        let mut stage = Self {
            state: State::new(),
            policies: BTreeMap::new(),
            new_values: BTreeMap::new(),
            entries: 1,
            now: START,
        };
        let nodes = vec![Member {
            node: 1,
            role: MemberRole::Voter,
            name: ACTOR.into(),
            key: ACTOR.into(),
        }];
        stage.state.apply(stage.meta(), Payload::Membership(&Membership { nodes }));
        stage.commit(Command::Genesis(Genesis {
            origin: ACTOR.into(),
            log_key: ACTOR.into(),
            members: Vec::new(),
            software: ACTOR.into(),
            prior: None,
        }));
        stage.commit(Command::NodeStart {
            software: ACTOR.into(),
            start: 1,
            speaks: MAX_CLUSTER_VERSION,
        });
        stage.commit(Command::Version { version: MAX_CLUSTER_VERSION });
        stage
    }
}

impl ScenarioGateway {
    fn meta(&self) -> EntryMeta {
        EntryMeta { term: 1, log_index: self.entries, node: 1, stamp: Some(self.now) }
    }

    fn commit(&mut self, command: Command) -> Option<CommandResult> {
        self.entries += 1;
        let place = BatchId { node: 1, boot: 1, sequence: self.entries };
        let batch = codec::encode_batch(&Batch { place, commands: vec![command] });
        let effects = self.state.apply(self.meta(), Payload::Batch(&batch));
        self.now = effects.t;
        effects.receipts?.results.pop()
    }

    fn change(&mut self, command: impl Into<Command>) -> Effect {
        match self.commit(command.into()) {
            Some(CommandResult::Put { .. } | CommandResult::Recorded { .. }) => Effect::Done,
            Some(
                CommandResult::NotFound
                | CommandResult::NotDecided(ApprovalFailure::Void | ApprovalFailure::Refused),
            ) => Effect::Void,
            Some(_) | None => Effect::NotAllowed,
        }
    }

    /// Advances the clock.
    pub fn wait(&mut self, time: Duration) {
        self.now.0 = self.now.0.saturating_add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    /// Applies a policy.
    pub fn apply(&mut self, name: &str, policy: Arc<Policy>) -> Effect {
        let put = policy_put(ACTOR, name, "", &policy);
        self.policies.insert(name.to_owned(), policy);
        self.change(Command::PolicyPut(put))
    }

    /// Applies a policy, and attaches it to all servers as a guardrail.
    pub fn add_guardrail(&mut self, name: &str, policy: Arc<Policy>) -> Effect {
        self.apply(name, policy);
        let scopes = [GuardrailScope::All].into();
        self.change(TeamCommand::GuardrailAttach {
            actor: ACTOR.into(),
            policy: name.into(),
            scopes,
        })
    }

    /// The policy of this name with the server's guardrails.
    fn stack(&self, server: ServerId, name: &str) -> Option<PolicyStack> {
        let guardrails = self.state.guardrails_on(server).into_iter().map(|stored| {
            let policy = Arc::clone(self.policies.get(&stored.name)?);
            Some(Guardrail { name: stored.name.clone(), policy })
        });
        let guardrails = guardrails.collect::<Option<_>>()?;
        Some(PolicyStack::new(Arc::clone(self.policies.get(name)?), None, guardrails))
    }

    /// Adds a server, unless there is one of this name.
    pub fn add_server(&mut self, name: &str, on_change: OnChange) {
        let upstream = Upstream::Http { url: String::new(), headers: Vec::new() };
        let put = ServerPut {
            actor: ACTOR.into(),
            server: ServerId(id_of(name)),
            name: name.into(),
            upstream,
            expected: 0,
        };
        self.change(ToolCommand::ServerPut(put, on_change));
    }

    /// Adds a grant.
    pub fn add_grant(
        &mut self,
        name: &str,
        server: &str,
        policy: &str,
        owner: Option<&str>,
    ) -> Effect {
        self.change(Command::GrantPut(GrantPut {
            actor: ACTOR.into(),
            grant: GrantId(id_of(name)),
            label: name.into(),
            owner: owner.map(str::to_owned),
            server: ServerId(id_of(server)),
            policy: Some(policy.into()),
            token: TokenHash(id_of(name)),
            not_before: None,
            expires: None,
            expected: 0,
        }))
    }

    pub fn revoke(&mut self, name: &str) -> Effect {
        self.change(Command::GrantRevoke {
            actor: ACTOR.into(),
            grant: GrantId(id_of(name)),
            expected: None,
        })
    }

    /// Records `tools` as the complete tool list of a server.
    pub fn list(&mut self, server: &str, tools: Value<'_>) -> Effect {
        let server = ServerId(id_of(server));
        let mut page: Vec<_> =
            tools.elements().filter_map(|tool| ListedTool::read(tool.raw().into())).collect();
        for tool in &mut page {
            let stored = tool.candidates(&self.state, server);
            tool.adopt(stored, true);
        }
        let difference = Difference::of(&self.state, server, &page, PageExtent::WHOLE, None);
        difference.map_or(Effect::Done, |difference| self.change(difference.into_command()))
    }

    /// Accepts one tool as it is listed, or all.
    pub fn accept(&mut self, server: &str, tool: Option<&str>) -> Effect {
        let server = ServerId(id_of(server));
        self.change(ToolCommand::Accept {
            actor: ACTOR.into(),
            server,
            hash: self.state.tools.inventory_hash(server),
            tools: tool.into_iter().map(str::to_owned).collect(),
        })
    }

    /// An approver, or the grant's owner, decides on a request.
    pub fn decide(&mut self, request: &str, user: &str, decision: ScenarioDecision) -> Effect {
        let staff = RoleAssignment {
            user: user.into(),
            role: StaffRole::Approver,
            token: TokenHash(id_of(user)),
            expires: Micros(u64::MAX),
        };
        self.change(ToolCommand::RolePut { actor: ACTOR.into(), staff, replaces: None });
        let Some(request) = self.state.requests.get(request).cloned() else {
            return Effect::Void;
        };
        let owner = self.state.grants.get(&request.grant).and_then(|grant| grant.owner.as_deref());
        let confirms = request.options.owner.is_some() && self.state.is_owned_by(owner, user);
        let key = if decision == ScenarioDecision::ApproveAndRemember {
            self.key_of(&request.grant)
        } else {
            None
        };
        let new = key.zip(self.new_values.get(&request.call));
        self.change(KnownCommand::Decide(CallReview {
            user: user.into(),
            request: request.id,
            owner: confirms.then_some(OwnerProof::Fresh),
            rejects: decision == ScenarioDecision::Reject,
            reason: None,
            remember: new.map(|(key, new)| key.remembered(new, self.now)).unwrap_or_default(),
        }))
    }

    /// Resets a label counter of an owner, or of a grant that has no owner.
    pub fn review(&mut self, owner: &str, label: &str, user: &str) -> Effect {
        let Some(account) = self.state.account_named(owner) else {
            return Effect::Void;
        };
        self.change(ToolCommand::Review {
            actor: user.into(),
            account,
            label: label.into(),
            reason: String::new(),
        })
    }

    /// Makes a call to which the server responds with `result`. `None` if the call cannot be made,
    /// such as at a system limit.
    pub fn call(
        &mut self,
        grant: &str,
        tool: &str,
        arguments: Option<Value<'_>>,
        result: &str,
    ) -> Option<ScenarioCallResult> {
        self.call_with(grant, tool, arguments, None, result)
    }

    /// Like [`Self::call`]. `given` can have the fields `user` and `time`, which replace the
    /// grant's owner and the scenario's clock in the policy's rules, and the decisions in `checks`.
    pub fn call_with(
        &mut self,
        grant: &str,
        tool: &str,
        arguments: Option<Value<'_>>,
        given: Option<Value<'_>>,
        result: &str,
    ) -> Option<ScenarioCallResult> {
        let grant = self.state.grants.get(&GrantId(id_of(grant)))?.clone();
        let policy = self.stack(grant.server, grant.policy.as_ref()?)?;
        let given = given.map(|given| policy.own().given_inputs(given));
        let mut inputs = given.transpose().ok()?.unwrap_or_default();
        inputs.name = inputs.name.or_else(|| grant.owner.clone());
        inputs.time = inputs.time.or_else(|| policy.local_time(self.now.0));
        let (state, accepted) = self.state.pin(grant.server, tool);
        let pinned = PinnedTool {
            state,
            hash: accepted.map(|one| one.hash),
            compiled: accepted.and_then(|one| Some(Arc::new(CompiledTool::new(one.text.clone()?)))),
        };
        self.admit(&grant, tool, arguments, &pinned, &inputs, result)
    }

    /// Decides a call and commits its intent. If it is allowed, the server responds with `result`.
    fn admit(
        &mut self,
        grant: &Grant,
        tool: &str,
        arguments: Option<Value<'_>>,
        pinned: &PinnedTool,
        inputs: &CallInputs,
        result: &str,
    ) -> Option<ScenarioCallResult> {
        let name = grant.policy.as_ref()?;
        let policy = self.stack(grant.server, name)?;
        let mut ruled = CallDecision::of_tool(&policy, tool, arguments, pinned, inputs);
        // A scenario stores no records, so use the message that the agent is told.
        if let Some((_, message)) = ruled.unrecorded.take().and_then(|it| it.message) {
            ruled.controls().message = Some(message);
        }
        ruled.hash_marks(&self.key(SetHolder::Marks));
        let call = CallId(u128::from(self.entries).to_be_bytes());
        let fields =
            self.intent_fields(grant.id, call, &policy, tool, arguments, inputs, &mut ruled)?;
        let element = Element {
            call,
            method: "tools/call".into(),
            tool: Some(tool.into()),
            tool_definition: pinned.hash,
            decision: ruled.into_decision(),
            argument_keys: Vec::new(),
            argument_keys_more: 0,
            commitments: Vec::new(),
            traceparent: None,
            rpc_id: None,
        };
        let intent = Intent {
            grant: grant.id,
            server: grant.server,
            grant_revision: grant.revision,
            server_revision: self.state.servers.get(&grant.server)?.revision,
            policy: Some(self.state.policies.get(name)?.digest),
            client: ACTOR.into(),
            session: None,
            elements: vec![element],
        };
        match self.commit(Command::IntentWith(intent.into(), fields)) {
            Some(CommandResult::Admitted(_)) => {
                let response = format!(r#"{{"result":{result}}}"#);
                let delivery = self.answer(call, policy.inspection(Some(tool)), &response, inputs);
                self.learn(grant.id, call, &policy, tool, response, &delivery);
                Some(ScenarioCallResult::Allowed(delivery))
            }
            Some(CommandResult::Denied(mut all)) => match all.pop()? {
                ElementResult::Denied(denial) => Some(ScenarioCallResult::Denied(denial)),
                ElementResult::NotRun(_) => None,
            },
            Some(CommandResult::Unauthorised(_)) => Some(ScenarioCallResult::Unauthorised),
            Some(_) | None => None,
        }
    }

    fn intent_fields(
        &mut self,
        grant: GrantId,
        call: CallId,
        policy: &PolicyStack,
        tool: &str,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
        ruled: &mut CallDecision,
    ) -> Option<Vec<IntentField>> {
        let member = arguments.map(|all| format!(r#""arguments":{}"#, all.raw()));
        let params =
            parse(format!("{{{}}}", member.unwrap_or_default()), &ProfileLimits::CALL).ok()?;
        let digest = Sha256::new_with_prefix(call_digest(params.root()))
            .chain_update(tool)
            .finalize()
            .into();
        let used = self.value_use(grant, ruled, arguments, digest);
        let responses =
            ruled.questions().iter().map(|it| given_response(&it.check, inputs)).collect();
        ruled.take_decisions(&self.state, grant, || Some(digest), responses);
        let new = ruled.asks(&self.state, &grant).unwrap_or_default();
        let mut controls = ruled.controls().clone();
        controls.labels = policy.inspection(Some(tool)).labels().map(Label::new).collect();
        // No approver reads the arguments in a scenario, so they are not stored.
        let exact = shown_parts(params.root(), &[], &new, self.state.approval_bytes_max())
            .map(|_| ExactCall::Sealed { digest, parts: Vec::new() });
        controls.exact = exact.or(Some(ExactCall::TooLarge));
        self.new_values.insert(call, new);
        let locks = ruled.auto_locks(policy, call, tool).map(IntentField::AutoLock);
        let own = [IntentField::Controls(vec![controls]), IntentField::Values(Box::new(used))];
        let guardrails = policy.guardrails().iter().map(|it| PolicyDigest(it.policy.digest()));
        let denials = vec![(call, ruled.denied_by.0)];
        let stack = AppliedStack { team: None, guardrails: guardrails.collect(), denials };
        let stack = IntentField::Stack(Box::new(stack));
        Some(locks.chain(ruled.option_fields(call)).chain(own).chain([stack]).collect())
    }

    fn answer(
        &mut self,
        call: CallId,
        inspection: Inspection<'_>,
        response: &str,
        inputs: &CallInputs,
    ) -> Delivery {
        let mut examined = inspection.examine(response.as_bytes());
        if let Some(rule) =
            inspection.checks().find(|it| inputs.decision_of(it.check) != Some(true))
        {
            let reason = rule.message.map_or(rule.rule, str::to_owned);
            (examined.delivery, examined.text_bytes) = (Delivery::Withheld(reason), 0);
        }
        let outcome = Outcome {
            call,
            status: Status::Ok,
            never_reached: false,
            bytes: 0,
            duration_us: 0,
            result_commitment: None,
        };
        let inspected = InspectionSummary {
            labels: inspection.labels().map(Label::new).collect(),
            text_bytes: examined.text_bytes,
            ..InspectionSummary::default()
        };
        self.commit(Command::OutcomeInspected {
            outcome,
            cause: None,
            asks: None,
            credentials: Vec::new(),
            inspected,
        });
        examined.delivery
    }
}

/// The decision that a test gives for a check. Without one, the check fails.
fn given_response(check: &str, inputs: &CallInputs) -> CheckResponse {
    let answer = match inputs.decision_of(check) {
        Some(true) => CheckAnswer::Allow,
        Some(false) => CheckAnswer::Deny,
        None => CheckAnswer::Failed,
    };
    CheckResponse {
        decision: CheckDecision { check: check.to_owned(), answer, ..CheckDecision::default() },
        reason: None,
    }
}
