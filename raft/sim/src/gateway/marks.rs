//! A client that repeats a few payments, each of which is denied while it has a mark.

use std::time::Duration;

use tokio::time::sleep;

use tollbook_state::command::{
    AdmissionControls, CallId, Command, DeferredRule, HolderKey, IntentField, KnownCommand,
    LeftMarks, MarkUse, RELEASE_1_1, RuleFacts, SealedDayKey, SetHolder, TestedMarks, ValueHash,
};
use tollbook_state::{CommandResult, State};

use super::Gateway;
use crate::rng::Rng;
use crate::workload::{self, PAYMENTS};

const MARK_SECONDS: u32 = 2;
const KEY: HolderKey =
    HolderKey { id: [1; 16], sealed: SealedDayKey { generation: 1, bytes: [2; 32] } };

impl Gateway {
    pub(super) async fn pay(self, mut rng: Rng) {
        loop {
            sleep(Duration::from_millis(rng.between(1, 400))).await;
            if self.cluster.read(State::version) < RELEASE_1_1 {
                continue;
            }
            if self.cluster.read(|state| state.known.holder_key(SetHolder::Marks)).is_none() {
                drop(self.commit(&KnownCommand::KeyPut(SetHolder::Marks, KEY).into()).await);
            }
            let (call, Some(payment)) = (self.numbers.call(), rng.pick(&PAYMENTS)) else {
                continue;
            };
            let Some(intent) = self.cluster.read(|state| intent(state, call, *payment)) else {
                continue;
            };
            if let Some(Ok(CommandResult::Admitted(_))) = self.commit(&intent).await {
                let is_sent = rng.chance(700);
                if is_sent {
                    self.history.sent(call, self.trace.now_us());
                }
                let outcome = if is_sent {
                    workload::outcome(call, &mut rng)
                } else {
                    workload::not_sent(call)
                };
                drop(self.commit(&outcome).await);
            }
        }
    }
}

fn intent(state: &State, call: CallId, payment: (&str, ValueHash)) -> Option<Command> {
    let (tool, hash) = payment;
    let rule =
        DeferredRule { rule: 0, indeterminate: false, seen: [].into_iter().collect(), ask: None };
    let controls = AdmissionControls { open: [rule].into(), ..AdmissionControls::default() };
    let Command::IntentControlled(asked, _, controls) =
        workload::controlled_intent(state, call, tool, controls)?
    else {
        return None;
    };
    let marks = MarkUse {
        key: KEY.id,
        left: vec![LeftMarks { rule: 0, seconds: MARK_SECONDS, hashes: vec![hash] }],
        tested: vec![TestedMarks { rule: 0, is_own: false, hashes: vec![hash] }],
    };
    let facts = Box::new(RuleFacts { marks: Some(marks), ..RuleFacts::default() });
    Some(Command::IntentWith(
        asked,
        vec![IntentField::Controls(controls), IntentField::Facts(call, facts)],
    ))
}
