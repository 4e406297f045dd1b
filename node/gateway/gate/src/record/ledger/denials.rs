//! Turns the recorded denials of an intent into what their client is told.

use std::time::Duration;

use tollbook_state::command::{CallId, Cause, Command, NotCaptured, OwnerProof};
use tollbook_state::command::{LimitRow, split_row};
use tollbook_state::limits::GRANT_REQUESTS_BYTES;
use tollbook_state::{ApprovalRequest, Bound, Denial, DenialHint, DeniedBy, ElementResult, State};

use super::{AdmissionError, Ledger};
use crate::answer::denial::{self, COUNTED, UNKNOWN_VALUE_ADVICE};
use crate::answer::position::Position;
use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::decide::ruling::UnrecordedTexts;
use crate::grants::Grant;

/// A denied `tools/call`.
#[derive(Debug)]
pub(crate) struct DeniedCall {
    pub(crate) denial: Denial,
    /// The page on which the grant's owner can confirm the call.
    pub(crate) link: Option<String>,
    /// How long the call may be held for a decision.
    pub(crate) wait: Duration,
    /// The first attempt of the call, if its rules let the client confirm it.
    pub(crate) confirmable: Option<CallId>,
    hint: Option<String>,
    objection: Option<String>,
    position: Option<Position>,
}

impl DeniedCall {
    pub(crate) fn refusal(&self) -> Refusal {
        let mut advice =
            denial::advice(&self.denial, false, self.hint.as_deref(), self.link.as_deref());
        if let Some(objection) = &self.objection {
            advice = format!("Reason: {objection}. {advice}");
        }
        let position = self.position.clone().map(Box::new);
        if matches!(self.denial.by, DeniedBy::Lock(_)) {
            return Refusal::CallLocked { advice, position };
        }
        let message = denial::first_text(&self.denial);
        let is_pending = self.denial.reason == Some("ask") && self.denial.request.is_some();
        Refusal::Denied { message, advice, position, is_pending }
    }
}

impl Ledger {
    /// If the grant has used up its budget of recorded denials: counts and returns those of this
    /// intent. `None` if the intent must be committed, as every allowed one is.
    pub(super) fn counted_denials(
        &self,
        grant: &Grant,
        calls: &[&Call],
        intent: &Command,
    ) -> Option<Vec<ElementResult>> {
        if !self.refusals.is_over_budget(grant.id, self.clock.moment()) {
            return None;
        }
        let state = self.replica.copy();
        let mut elements = state.plain_denials(intent.clone(), self.replica.now())?;
        for (element, call) in elements.iter_mut().zip(calls) {
            if let ElementResult::Denied(denial) = element {
                let tool = call.tool();
                let name = tool.as_ref().map_or_else(|| call.method(), |tool| &tool.name);
                self.refusals.note_denial(grant.id, name, &denial.rule);
                denial.call = COUNTED;
            }
        }
        Some(elements)
    }

    /// `elements` and `texts` are in the order of `calls`. `texts` may be empty.
    pub(super) fn denied(
        &self,
        grant: &Grant,
        calls: &[&Call],
        elements: Vec<ElementResult>,
        texts: Vec<UnrecordedTexts>,
    ) -> AdmissionError {
        let mut texts = texts.into_iter();
        let mut refusals = Vec::with_capacity(calls.len());
        for (element, call) in elements.into_iter().zip(calls) {
            let mut own = texts.next().unwrap_or_default();
            let ElementResult::Denied(mut denial) = element else {
                refusals.push(Refusal::NotRun);
                continue;
            };
            if let Some((_, message)) = own.message.take().filter(|it| is_by_rule(&denial, it.0)) {
                denial.message = Some(message);
            }
            if denial.call != COUNTED {
                call.note_record(denial.index, denial.frame);
            }
            if let Some(timing) = &call.timing {
                self.replica.read(|state| {
                    timing.note_rule(&denial.rule, exhausted_limit(state, grant, &denial));
                });
            }
            let cause = DeniedBy::Policy(Cause::NotCaptured(NotCaptured::OverBudget));
            if denial.is_over_budget || denial.by == cause {
                self.uncaptured.add(NotCaptured::OverBudget, self.clock.wall());
            }
            refusals.push(match (denial.by, call.tool()) {
                (DeniedBy::Lock(_), None) => Refusal::Locked,
                (_, None) => Refusal::MethodDenied {
                    method: call.method().to_owned(),
                    advice: denial::advice(
                        &denial,
                        call.task().is_some(),
                        own.hint.as_deref(),
                        None,
                    ),
                },
                (DeniedBy::Policy(Cause::Hidden), Some(tool)) => {
                    Refusal::Hidden { tool: tool.name.to_string() }
                }
                (_, Some(_)) => match self.denied_call(grant, denial, own) {
                    denied if denied.wait.is_zero() && denied.confirmable.is_none() => {
                        denied.refusal()
                    }
                    // A call in a batch has no approval request, so this is the only call.
                    denied => return AdmissionError::Pending(Box::new(denied)),
                },
            });
        }
        AdmissionError::Each(refusals)
    }

    fn denied_call(&self, grant: &Grant, denial: Denial, texts: UnrecordedTexts) -> DeniedCall {
        let objection = texts.objections.into_iter().find(|(row, _)| is_by_rule(&denial, *row));
        let at_limit = self.replica.read(|state| reached_limit(state, &denial));
        if let Some(reason) = &at_limit {
            tracing::warn!("denied a call: {reason}");
        }
        self.replica.read(|state| {
            let pending = if denial.reason == Some("ask") { denial.request.as_ref() } else { None };
            let request = pending.and_then(|(id, _)| state.requests.get(id));
            let wait_seconds = request.map_or(0, |request| request.options.wait_seconds);
            let of_values =
                || tests_values(state, grant, &denial)?.then(|| UNKNOWN_VALUE_ADVICE.to_owned());
            DeniedCall {
                link: request.and_then(|request| self.confirmation_link(state, request)),
                wait: Duration::from_secs(wait_seconds.into()),
                confirmable: request
                    .filter(|request| request.options.owner == Some(OwnerProof::Client))
                    .map(|request| request.call),
                hint: texts.hint.or_else(of_values),
                objection: at_limit.or_else(|| objection.map(|(_, text)| text)),
                position: self
                    .position(denial.call, denial.index, denial.frame)
                    .filter(|it| it.call != COUNTED),
                denial,
            }
        })
    }

    pub(crate) fn confirmation_link(
        &self,
        state: &State,
        request: &ApprovalRequest,
    ) -> Option<String> {
        request.options.owner?;
        state.sso_rules.get()?;
        let owner = state.grants.get(&request.grant)?.owner.as_deref()?;
        state.sso_user(owner).filter(|user| !user.removed)?;
        let url = self.sso_url.as_deref()?.trim_end_matches('/');
        Some(format!("{url}/me/#/confirm/{}", request.id))
    }
}

fn is_by_rule(denial: &Denial, row: u32) -> bool {
    matches!(denial.by, DeniedBy::Policy(Cause::Rule { rule, .. }) if rule == row)
}

/// The policy's limit that denied a call because its window has no room left.
fn exhausted_limit<'s>(state: &'s State, grant: &Grant, denial: &Denial) -> Option<&'s LimitRow> {
    let (DeniedBy::Limit(row), Some(DenialHint::ResetsAt(_))) = (denial.by, &denial.hint) else {
        return None;
    };
    let (limit, ..) = state.stack(grant.server, grant.policy.as_deref()).limit(row)?;
    Some(limit)
}

/// Names the system limit that caused a denial, if one did.
fn reached_limit(state: &State, denial: &Denial) -> Option<String> {
    let limit = match denial.reason? {
        "marks_full" => state.limit(Bound::MarksOfUser).to_string(),
        "too_many" if state.is_full(Bound::Requests) => state.limit(Bound::Requests).to_string(),
        "too_many" if state.count(Bound::RequestsBytes) >= state.large_requests_bytes_max() => {
            state.limit(Bound::RequestsBytes).to_string()
        }
        "too_many" => format!(
            "{} pending requests or {GRANT_REQUESTS_BYTES} bytes of one grant",
            state.waiting_per_grant()
        ),
        _ => return None,
    };
    Some(format!("the gateway has no room within its limit of {limit}"))
}

/// If a rule denied the call outright: whether one of its conditions is `not_known`.
fn tests_values(state: &State, grant: &Grant, denial: &Denial) -> Option<bool> {
    let (DeniedBy::Policy(Cause::Rule { rule, .. }), None) = (denial.by, denial.reason) else {
        return None;
    };
    // A matching rule is reported by its first condition. The rows of its other conditions follow.
    let conditions = denial.pointer.as_deref()?.strip_suffix('0')?;
    let (layer, rule) = split_row(rule);
    let rows = &state.stack(grant.server, grant.policy.as_deref()).layer(layer)?.0.rules;
    let rows = rows.get(usize::try_from(rule).ok()?..)?.iter();
    let mut own = rows.take_while(|row| row.pointer.starts_with(conditions));
    Some(conditions.ends_with("/conditions/") && own.any(|row| row.rule.ends_with("-not_known")))
}
