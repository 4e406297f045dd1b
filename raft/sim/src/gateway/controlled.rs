//! A client whose calls have labels, read `seen` or need approval, and their approvers.

use std::time::Duration;

use tokio::time::sleep;

use tollbook_state::command::{
    Account, AdmissionControls, Command, DeferredRule, ExactCall, InspectionSummary, Micros,
    RoleAssignment, StaffRole, TOOL_CONTROL, TokenHash, ToolCommand,
};
use tollbook_state::{ApprovalStatus, CommandResult, State};

use super::Gateway;
use crate::rng::Rng;
use crate::workload::{self, APPROVER_COUNT, LABEL, LAST_GRANT, SEEN_LIMIT};

impl Gateway {
    /// Uses the last grant, which is never changed, without using its quota.
    pub(super) async fn controlled_client(self, mut rng: Rng) {
        loop {
            sleep(Duration::from_millis(rng.between(1, 700))).await;
            if self.cluster.read(State::version) < TOOL_CONTROL {
                continue;
            }
            let rule = |seen: Vec<_>, ask| {
                [DeferredRule { rule: 0, indeterminate: false, seen: seen.into(), ask }].into()
            };
            let mut controls = AdmissionControls::default();
            let tool = match rng.below(10) {
                0..=1 => {
                    controls.labels.push(LABEL.into());
                    "read"
                }
                2..=3 => {
                    controls.open = rule(vec![(LABEL.into(), SEEN_LIMIT)], None);
                    "send"
                }
                4..=6 => {
                    controls.open = rule(Vec::new(), Some((10, APPROVER_COUNT)));
                    controls.exact = Some(ExactCall::Sealed { digest: [1; 32], parts: Vec::new() });
                    "refund"
                }
                _ => {
                    let decision = self.cluster.read(|state| decision(state, &mut rng));
                    drop(self.commit(&decision.into()).await);
                    continue;
                }
            };
            self.controlled_call(tool, controls, &mut rng).await;
        }
    }

    async fn controlled_call(&self, tool: &str, controls: AdmissionControls, rng: &mut Rng) {
        let call = self.numbers.call();
        let labels = controls.labels.clone();
        let Some(intent) =
            self.cluster.read(|state| workload::controlled_intent(state, call, tool, controls))
        else {
            return;
        };
        if let Some(Ok(CommandResult::Admitted(_))) = self.commit(&intent).await
            && let Command::Outcome(outcome) = workload::outcome(call, rng)
        {
            self.history.sent(call, self.trace.now_us());
            let text_bytes = if outcome.never_reached { 0 } else { rng.between(1, SEEN_LIMIT) };
            let inspected =
                InspectionSummary { labels, text_bytes, ..InspectionSummary::default() };
            let outcome = Command::OutcomeInspected {
                outcome,
                cause: None,
                asks: None,
                credentials: Vec::new(),
                inspected,
            };
            drop(self.commit(&outcome).await);
        }
    }
}

/// An approver's next command, based on this node's state.
fn decision(state: &State, rng: &mut Rng) -> ToolCommand {
    let number = u8::try_from(rng.below(3)).expect("it is below 3");
    let user = format!("approver-{number}");
    if state.role_assignment_of(&user).is_none() {
        let staff = RoleAssignment {
            user,
            role: StaffRole::Approver,
            // No two users may have the same token.
            token: TokenHash([number; 32]),
            expires: Micros(u64::MAX),
        };
        return ToolCommand::RolePut { actor: "sim".into(), staff, replaces: None };
    }
    // A change of the server voids requests, which stay stored until they expire.
    match state.requests.iter().find(|request| request.status != ApprovalStatus::Void) {
        Some(request) => ToolCommand::Decide {
            user,
            request: request.id.clone(),
            refusal: rng.chance(30).then(|| "no".into()),
        },
        None => ToolCommand::Review {
            actor: user,
            account: Account::Ownerless(LAST_GRANT),
            label: LABEL.into(),
            reason: "looked".into(),
        },
    }
}
