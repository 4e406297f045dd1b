//! The steps between a policy's decision and the ledger, as types. Each step exists only on the
//! result of the one before, and the ledger takes only the result of the last. A step decides
//! itself whether a call needs it, so the pipeline has no condition that could skip one.

use std::marker::PhantomData;
use std::time::Duration;

use tollbook_base::clock::{Clock, Moment};

use super::policies::{BatchDecision, Policies};
use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::grants::Grant;

/// Calls on their way to admission, which have passed every step up to `Passed`.
pub(crate) struct Candidates<'a, Passed> {
    policies: &'a Policies,
    grant: &'a Grant,
    calls: &'a [&'a Call],
    decided: BatchDecision,
    passed: PhantomData<Passed>,
}

pub(crate) enum PolicyEvaluated {}
pub(crate) enum HandlesChecked {}
pub(crate) enum TasksFound {}
pub(crate) enum ValuesLookedUp {}
pub(crate) enum ValuesNoted {}
pub(crate) enum MarksHashed {}
pub(crate) enum ChecksAsked {}
pub(crate) enum ApprovalsPrepared {}

impl<'a, Passed> Candidates<'a, Passed> {
    fn advance<Next>(self) -> Candidates<'a, Next> {
        let Self { policies, grant, calls, decided, passed: _ } = self;
        Candidates { policies, grant, calls, decided, passed: PhantomData }
    }
}

impl<'a> Candidates<'a, PolicyEvaluated> {
    pub(crate) async fn evaluate(
        policies: &'a Policies,
        grant: &'a Grant,
        calls: &'a [&'a Call],
        within: Duration,
    ) -> Result<Self, Refusal> {
        let decided = policies.decide(grant, calls, within).await?;
        Ok(Self { policies, grant, calls, decided, passed: PhantomData })
    }

    pub(crate) fn are_all_allowed(&self) -> bool {
        self.decided.allows_all()
    }

    pub(crate) async fn check_handles(self) -> Result<Candidates<'a, HandlesChecked>, Refusal> {
        self.policies.check_handle_ownership(self.grant, self.calls, &self.decided).await?;
        Ok(self.advance())
    }
}

impl<'a> Candidates<'a, HandlesChecked> {
    pub(crate) async fn find_tasks(mut self) -> Result<Candidates<'a, TasksFound>, Refusal> {
        self.policies.find_tasks(self.grant, self.calls, &mut self.decided).await?;
        Ok(self.advance())
    }
}

impl<'a> Candidates<'a, TasksFound> {
    pub(crate) fn look_up_values(mut self) -> Result<Candidates<'a, ValuesLookedUp>, Refusal> {
        self.policies.look_up_values(self.grant, self.calls, &mut self.decided)?;
        Ok(self.advance())
    }
}

impl<'a> Candidates<'a, ValuesLookedUp> {
    pub(crate) async fn note_supplied_values(
        mut self,
        clock: &Clock,
        deadline: Moment,
    ) -> Result<Candidates<'a, ValuesNoted>, Refusal> {
        if self.policies.any_learns_values() && self.decided.allows_all() {
            let left = deadline.left(clock.moment());
            Box::pin(self.policies.note_supplied(self.grant, self.calls, &mut self.decided, left))
                .await?;
        }
        Ok(self.advance())
    }
}

impl<'a> Candidates<'a, ValuesNoted> {
    pub(crate) async fn hash_marks(
        mut self,
        clock: &Clock,
        deadline: Moment,
    ) -> Result<Candidates<'a, MarksHashed>, Refusal> {
        if self.decided.has_marks_or_checks() {
            let left = deadline.left(clock.moment());
            Box::pin(self.policies.hash_marks(&mut self.decided, left)).await?;
        }
        Ok(self.advance())
    }
}

impl<'a> Candidates<'a, MarksHashed> {
    /// Each check has a timeout of its own, so the deadline moves by the time that they take.
    pub(crate) async fn ask_checks(
        mut self,
        clock: &Clock,
        deadline: &mut Moment,
    ) -> Candidates<'a, ChecksAsked> {
        if self.decided.has_marks_or_checks() {
            let left = deadline.left(clock.moment());
            Box::pin(self.policies.ask_checks(self.grant, self.calls, &mut self.decided)).await;
            *deadline = clock.moment().after(left);
        }
        self.advance()
    }
}

impl<'a> Candidates<'a, ChecksAsked> {
    pub(crate) fn prepare_approvals(
        mut self,
    ) -> Result<Candidates<'a, ApprovalsPrepared>, Refusal> {
        self.policies.prepare_approvals(self.grant, self.calls, &mut self.decided)?;
        Ok(self.advance())
    }
}

impl<'a> Candidates<'a, ApprovalsPrepared> {
    pub(crate) fn into_parts(self) -> (&'a Grant, &'a [&'a Call], BatchDecision) {
        (self.grant, self.calls, self.decided)
    }
}
