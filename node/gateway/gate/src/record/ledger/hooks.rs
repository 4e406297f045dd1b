//! Records the ends of calls that AI clients run themselves, and what links their hook requests.

use tollbook_audit::commitment::commit;
use tollbook_audit::execution::OutcomeCause;
use tollbook_audit::hex;
use tollbook_mcp::ToolCall;
use tollbook_policy::PolicyStack;
use tollbook_state::command::{
    Command, Handle, HookFact, HookFactKind, HookKey, InspectionSummary, Label, Labels,
    OutcomeField, SetHolder, Status,
};

use super::{Admitted, CallOutcome, Ledger};
use crate::answer::refusal::Refusal;
use crate::call::HookCallIdentity;
use crate::commitments::{ReplyEvidence, WantedEvidence};
use crate::grants::Grant;

/// How long a client's second question about an allowed call counts as the same call.
const REPEAT_WITHIN_US: u64 = 10_000_000;

impl Ledger {
    pub(crate) async fn put_fact(
        &self,
        key: HookKey,
        fact: Option<HookFact>,
    ) -> Result<(), Refusal> {
        let put = Command::HookPut(key, fact);
        self.put(&put).await.map_err(|_| Refusal::NoQuorum)
    }

    fn fact(&self, key: &HookKey) -> Option<HookFact> {
        self.replica.read(|state| state.hooks.fact(key).cloned())
    }

    /// The session's first directory, if `cwd` is at or below it.
    pub(crate) async fn workspace<'c>(
        &self,
        grant: &Grant,
        session: &str,
        cwd: &'c str,
        secret: &[u8; 32],
    ) -> Result<Option<&'c str>, Refusal> {
        let key =
            HookKey::new(HookFactKind::Workspace, SetHolder::Grant(grant.id), session.as_bytes());
        let hash_of =
            |path: &str| Handle::of(&hex(&commit(secret, format!("{session}\0{path}").as_bytes())));
        if self.fact(&key).is_none() {
            let bytes = u32::try_from(cwd.len()).unwrap_or(u32::MAX);
            let hash = hash_of(cwd);
            self.put_fact(key, Some(HookFact::Workspace { bytes, hash })).await?;
        }
        // Another node may have stored an earlier directory first.
        let Some(HookFact::Workspace { bytes, hash }) = self.fact(&key) else {
            return Err(Refusal::Stale);
        };
        Ok(cwd.split_at_checked(bytes as usize).and_then(|(first, rest)| {
            let is_above = rest.is_empty() || rest.starts_with('/') || first.ends_with('/');
            (is_above && hash_of(first) == hash).then_some(first)
        }))
    }

    /// Whether this very call was allowed a moment ago, and has not been reported since.
    pub(crate) fn was_just_allowed(&self, asked: &HookCallIdentity) -> bool {
        let now = self.replica.now();
        self.replica.read(|state| {
            state.unreported_call(&asked.key).is_some_and(|(call, since)| {
                now.0.saturating_sub(since.0) < REPEAT_WITHIN_US
                    && state.hooks.fact(&asked.key) == Some(&HookFact::Call(call, asked.arguments))
            })
        })
    }

    /// Closes an admitted call as not reported, so that it holds no slot while its client runs it.
    pub(crate) async fn leave_to_client(
        &self,
        grant: &Grant,
        admitted: Admitted,
        HookCallIdentity { key, arguments }: HookCallIdentity,
    ) -> Result<(), Refusal> {
        let mut outcome = CallOutcome::new(Status::Detached, OutcomeCause::NotReported);
        let stored = self.put_fact(key, Some(HookFact::Call(admitted.call, arguments)));
        let (stored, recorded) =
            tokio::join!(stored, self.record_outcome(grant, admitted, &mut outcome));
        // The client is then told not to run the call, so its outcome is not in doubt.
        stored.and(recorded).map_err(|_| Refusal::NoQuorum)
    }

    /// Records a reported result as the late outcome of its call. The agent can forge a report,
    /// so the result only adds to label counters, and never to a set of known values.
    pub(crate) async fn record_reported(
        &self,
        grant: &Grant,
        key: HookKey,
        policy: Option<&PolicyStack>,
        tool: &str,
        status: Status,
        result: &str,
    ) -> Result<(), Refusal> {
        let mut labels = Labels::new();
        let bytes = result.len() as u64;
        if let Some(policy) = policy {
            labels.extend(policy.inspection(Some(tool)).labels().map(Label::new));
        }
        // Another node may have answered the hook before the call a moment ago.
        self.replica.catch_up().await.map_err(|_| Refusal::NoQuorum)?;
        let Some((call, since)) = self.replica.read(|state| state.unreported_call(&key)) else {
            self.count_refusal(grant, "hook_unmatched");
            if labels.is_empty() {
                return Ok(());
            }
            return self.record_seen(grant, labels, bytes).await;
        };
        let tool = ToolCall { name: tool.into(), arguments: None };
        let wanted = WantedEvidence::of_call(policy, Some(&tool));
        let within = self.deadlines.get().outcome;
        let committer = self.committers.of_call(grant, call, &wanted, within).await?;
        let mut outcome = CallOutcome {
            bytes,
            duration_us: self.replica.now().0.saturating_sub(since.0),
            evidence: ReplyEvidence::of(committer.as_ref(), result.as_bytes()),
            ..CallOutcome::new(status, OutcomeCause::Hook)
        };
        let seen = InspectionSummary { labels, text_bytes: bytes, ..InspectionSummary::default() };
        let recorded = self.record_ending(
            grant,
            call,
            &mut outcome,
            vec![OutcomeField::Inspected(seen)],
            None,
        );
        tokio::join!(recorded, self.put_fact(key, None)).0.map(drop)
    }
}
