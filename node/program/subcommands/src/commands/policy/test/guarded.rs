//! Evaluates a test case under guardrails, with the gateway's own code, as a scenario does.

use std::sync::Arc;

use tollbook_policy::{Guardrail, load};
use tollbook_state::command::OnChange;

use crate::commands::policy::call::{CallEvaluation, MalformedCall, OfflineCall};
use crate::scenario::{ScenarioCallResult, ScenarioGateway};

/// The name of the policy, and of its grant and server. It is longer than a guardrail's can be.
const NAME: &str =
    "the policy of the test cases, with the one grant and the one server that they use";

/// The policy of a test file with its guardrails, and what one case's calls have used.
pub(super) struct GuardedPolicy(ScenarioGateway);

impl GuardedPolicy {
    /// `None` without guardrails. The text is that of a valid policy.
    pub(super) fn new(text: &str, guardrails: &[Guardrail]) -> Option<Self> {
        guardrails.first()?;
        let mut gateway = ScenarioGateway::default();
        for guardrail in guardrails {
            gateway.add_guardrail(&guardrail.name, Arc::clone(&guardrail.policy));
        }
        gateway.apply(NAME, Arc::new(load(text).ok()?));
        gateway.add_server(NAME, OnChange::Hold);
        gateway.add_grant(NAME, NAME, NAME, None);
        Some(Self(gateway))
    }

    pub(super) fn evaluate(&mut self, call: &OfflineCall) -> CallEvaluation {
        match self.0.call_with(NAME, &call.tool(), call.arguments(), Some(call.fields()), "{}") {
            Some(ScenarioCallResult::Allowed(_)) => CallEvaluation::allow(),
            Some(ScenarioCallResult::Denied(denial)) => CallEvaluation::of_denial(denial),
            Some(ScenarioCallResult::Unauthorised) | None => {
                MalformedCall::Inputs("the call exceeds the gateway's system limits").line()
            }
        }
    }
}
