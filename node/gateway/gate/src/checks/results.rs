//! Asks external checks about a server's messages, and collects the decisions for the outcome.

use std::mem;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;

use tollbook_audit::limits::CHECKS_MAX;
use tollbook_policy::{Inspection, result_texts};
use tollbook_state::command::{CallId, CheckAnswer, CheckDecision, GrantId};

use super::{CheckCaller, CheckClient, CheckedData};

const NOT_CHECKED: &str = "The response could not be checked.";

/// The checks on the messages of one call.
#[derive(Debug)]
pub(crate) struct ResultChecker {
    client: Arc<CheckClient>,
    caller: CheckCaller,
    call: Option<CallId>,
    /// The different decisions since the last outcome, and their reasons.
    found: Mutex<(Vec<CheckDecision>, String)>,
}

/// Whose messages are inspected, and the client that their checks would be asked with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckScope<'a> {
    pub(crate) client: &'a Arc<CheckClient>,
    pub(crate) grant: GrantId,
    pub(crate) call: Option<CallId>,
}

/// One message, as the checks get it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedMessages<'a> {
    pub(crate) delivered: &'a [u8],
    /// For the checks of guardrails. `None` if it could not be filtered.
    pub(crate) before_team: Option<&'a [u8]>,
}

/// A rule that blocks a message.
#[derive(Debug)]
pub(crate) struct BlockingCheck {
    pub(crate) rule: String,
    /// What the client is told. It never has the check's reason, which may quote the message.
    pub(crate) message: String,
}

impl ResultChecker {
    pub(crate) fn new(CheckScope { client, grant, call }: CheckScope<'_>) -> Self {
        let caller = client.replica.read(|state| CheckCaller::of(state, &grant));
        Self { client: Arc::clone(client), caller, call, found: Mutex::default() }
    }

    /// Asks all checks at once. Returns the first rule whose check does not let the message pass.
    pub(crate) async fn blocking(
        &self,
        inspection: Inspection<'_>,
        tool: Option<&str>,
        messages: CheckedMessages<'_>,
    ) -> Option<BlockingCheck> {
        let rules = Vec::from_iter(inspection.checks());
        let request = |message| {
            let texts = result_texts(message)?;
            Some(self.caller.request(tool.unwrap_or("*"), CheckedData::Texts(&texts)))
        };
        let own = request(messages.delivered);
        let of_guardrails = messages.before_team.and_then(|message| {
            if std::ptr::eq(message, messages.delivered) { own.clone() } else { request(message) }
        });
        let Some((own, of_guardrails)) = own.zip(of_guardrails) else {
            let rule = rules.into_iter().next()?.rule;
            return Some(BlockingCheck { rule, message: NOT_CHECKED.to_owned() });
        };
        let asked = rules.iter().map(|rule| {
            let body = if rule.is_of_guardrail { &of_guardrails } else { &own };
            self.client.ask(rule.check, self.call, body.clone())
        });
        let responses = join_all(asked).await;
        let (decisions, reasons) = &mut *self.found.lock();
        for response in &responses {
            if decisions.len() < CHECKS_MAX && !decisions.contains(&response.decision) {
                decisions.push(response.decision.clone());
                response.add_reason_to(reasons);
            }
        }
        let (rule, response) =
            rules.into_iter().zip(responses).find(|(_, it)| !it.decision.passes())?;
        let message = match response.decision.answer {
            CheckAnswer::Deny => {
                rule.message.filter(|it| !it.trim().is_empty()).unwrap_or(&rule.rule)
            }
            CheckAnswer::Allow | CheckAnswer::Failed | CheckAnswer::NotAsked => NOT_CHECKED,
        };
        Some(BlockingCheck { message: message.to_owned(), rule: rule.rule })
    }

    pub(crate) fn take_found(&self) -> (Vec<CheckDecision>, String) {
        mem::take(&mut *self.found.lock())
    }
}
