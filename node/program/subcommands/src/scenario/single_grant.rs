//! A scenario in which one grant makes all calls at the same instant, and nobody approves any.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollbook_audit::commitment::{MARK, value_hash};
use tollbook_gate::decide::tools::{CompiledTool, PinnedTool};
use tollbook_policy::json::Value;
use tollbook_policy::{CallInputs, CallerUsage, Guardrail, LimitRow, Policy, SetDefinition};
use tollbook_state::command::{GrantId, Label, OnChange, SetHolder, ToolCommand, ValueHash};
use tollbook_state::{Denial, DeniedBy, Grant, StoredLock};

use super::{ScenarioCallResult, ScenarioGateway, id_of};

/// The name of the policy, and of its grant and server. It is longer than a guardrail's can be.
const NAME: &str =
    "the policy of the test cases, with the one grant and the one server that they use";

/// A policy with its guardrails, and what its calls have used so far.
#[derive(Debug)]
pub struct SingleGrantGateway {
    gateway: ScenarioGateway,
    policy: Arc<Policy>,
    /// The caller and the time of the next call.
    pub inputs: CallInputs,
    /// The values that were added to each set. The state has only their hashes.
    known: BTreeSet<(String, String)>,
    marks_key: [u8; 32],
}

impl SingleGrantGateway {
    pub fn new(policy: Arc<Policy>, guardrails: &[Guardrail]) -> Self {
        let mut gateway = ScenarioGateway::default();
        for guardrail in guardrails {
            gateway.add_guardrail(&guardrail.name, Arc::clone(&guardrail.policy));
        }
        gateway.apply(NAME, Arc::clone(&policy));
        gateway.add_server(NAME, OnChange::Hold);
        gateway.add_grant(NAME, NAME, NAME, None);
        let marks_key = *gateway.key(SetHolder::Marks).hashing_key();
        Self { gateway, policy, inputs: CallInputs::default(), known: BTreeSet::new(), marks_key }
    }

    fn grant(&self) -> Option<&Grant> {
        self.gateway.state.grants.get(&GrantId(id_of(NAME)))
    }

    /// Adds to a label's counter.
    pub fn add_seen(&mut self, label: &str, bytes: u64) {
        let labels = [Label::new(label)].into_iter().collect();
        self.gateway.change(ToolCommand::Seen { grant: GrantId(id_of(NAME)), labels, bytes });
    }

    /// Adds a value to one of the policy's sets. The error says what is wrong.
    pub fn add_known(&mut self, set: &SetDefinition, value: &str) -> Result<(), String> {
        self.gateway.add_value(NAME, &set.name, value)?;
        self.known.extend(set.kind.normalize(value).map(|normal| (set.name.clone(), normal)));
        Ok(())
    }

    /// Makes a call, whose result is empty. `None` if it exceeds a system limit.
    pub fn call(
        &mut self,
        tool: &str,
        arguments: Option<Value<'_>>,
        compiled: Option<Arc<CompiledTool>>,
    ) -> Option<ScenarioCallResult> {
        let grant = self.grant()?.clone();
        let (state, _) = self.gateway.state.pin(grant.server, tool);
        let pinned = PinnedTool { state, hash: None, compiled };
        let mut result =
            self.gateway.admit(&grant, tool, arguments, &pinned, &self.inputs, "{}")?;
        if let ScenarioCallResult::Denied(denial) = &mut result {
            self.restate(denial);
        }
        Some(result)
    }

    /// States a denial in the policy's terms, without what only this gateway's state explains.
    fn restate(&self, denial: &mut Denial) {
        // Real requests are decided or expire, so their number says nothing about the policy.
        if denial.reason == Some("too_many") {
            denial.reason = Some("ask");
        }
        if let DeniedBy::Lock(id) = denial.by
            && let Some(rule) =
                self.gateway.state.locks.get(id).and_then(StoredLock::auto_lock_rule)
        {
            rule.clone_into(&mut denial.rule);
            denial.pointer =
                rule.find("/auto_lock/").and_then(|at| rule.get(at..)).map(String::from);
        }
        denial.message.take_if(|message| message.is_empty());
    }
}

impl CallerUsage for SingleGrantGateway {
    fn inputs(&self) -> &CallInputs {
        &self.inputs
    }

    fn used(&self, limit: &LimitRow) -> u64 {
        let row = self.policy.limits().iter().position(|own| std::ptr::eq(own, limit));
        let used = |(grant, row)| self.gateway.state.usage(grant, self.gateway.now).nth(row);
        self.grant().zip(row).and_then(used).map_or(0, |(_, used)| used)
    }

    fn seen(&self, label: &str) -> u64 {
        let state = &self.gateway.state;
        self.grant().map_or(0, |grant| state.label_total(&state.account_of(grant), label))
    }

    fn is_known(&self, set: &SetDefinition, value: &str) -> bool {
        self.known.contains(&(set.name.clone(), value.to_owned()))
    }

    fn has_mark(&self, text: &str) -> bool {
        let hash = ValueHash(value_hash(&self.marks_key, MARK, text));
        self.gateway.state.calls_marking(hash, None).next().is_some()
    }
}
