//! The admission steps for marks and external checks: hashes the marks of allowed calls, and asks
//! the checks that their rules name.

use std::time::Duration;

use futures_util::future::join_all;

use tollbook_state::command::SetHolder;

use super::policies::{BatchDecision, Policies};
use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::checks::{CheckCaller, CheckedData};
use crate::grants::Grant;

impl Policies {
    /// Hashes the marks that the calls leave or test. Also notes a rule whose marks a restore has
    /// lost: it cannot be evaluated, so it denies the call.
    pub(super) async fn hash_marks(
        &self,
        decided: &mut BatchDecision,
        within: Duration,
    ) -> Result<(), Refusal> {
        if decided.rulings.iter().any(|ruled| ruled.has_marks()) {
            let key = tokio::time::timeout(within, self.keys.obtain(SetHolder::Marks));
            let key = key.await.map_err(|_late| Refusal::PastAdmit)??;
            let lost = self.keys.replica.read(|state| {
                Vec::from_iter(
                    state.recovery.lost_marks(state.now()).map(|(name, _)| name.to_owned()),
                )
            });
            for ruled in &mut decided.rulings {
                ruled.hash_marks(&key);
                ruled.find_lost_mark(&lost);
            }
        }
        Ok(())
    }

    /// Asks all checks at once, unless the calls will be denied anyway. If that proves wrong,
    /// admission has them evaluated again.
    pub(super) async fn ask_checks(
        &self,
        grant: &Grant,
        calls: &[&Call],
        decided: &mut BatchDecision,
    ) {
        let replica = &self.keys.replica;
        let rulings = &decided.rulings;
        let resumes = calls.first().and_then(|call| call.resumes());
        if rulings.iter().all(|ruled| ruled.questions().is_empty())
            || grant.has_locked_call(replica, calls)
            || replica
                .read(|state| rulings.iter().any(|it| it.is_denied_in(state, &grant.id, resumes)))
        {
            return;
        }
        let caller = &replica.read(|state| CheckCaller::of(state, &grant.id));
        let of_calls = calls.iter().zip(rulings).map(|(call, ruled)| {
            let tool = call.tool();
            let tool = tool.as_ref().map_or("", |tool| &*tool.name);
            join_all(ruled.questions().iter().map(|question| {
                let body = caller.request(tool, CheckedData::Arguments(&question.arguments));
                self.checks.ask(&question.check, Some(call.id()), body)
            }))
        });
        let responses = join_all(Vec::from_iter(of_calls)).await;
        for ((call, ruled), responses) in calls.iter().zip(&mut decided.rulings).zip(responses) {
            let digest = || self.approvals.digest(grant, call);
            replica.read(|state| ruled.take_decisions(state, grant.id, digest, responses));
        }
    }
}
