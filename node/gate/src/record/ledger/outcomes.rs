//! Records a call's outcome, and what the server issued to the grant. Both are committed on a
//! quorum before the client receives them.

use tollbook_raft::Replica;
use tollbook_state::command::{
    CallId, Command, HANDLES, Handle, LASTING, Labels, Outcome, PolicyDigest, Status, TaskOrigin,
    ToolCommand,
};
use tollbook_state::{CommandResult, State};

use super::{Admitted, Ended, Ledger};
use crate::answer::refusal::Refusal;
use crate::decide::grants::Grant;
use crate::inspect::Inspector;

impl Ledger {
    /// Commits the outcome. On an error the result must be withheld: the call may have run, and
    /// no quorum says so. Whether it is recorded later or closed as `unknown`, the book shows it.
    pub(crate) async fn record_outcome(
        &self,
        grant: &Grant,
        admitted: Admitted,
        ended: &Ended,
    ) -> Result<(), Refusal> {
        let asks = ended.handed.asks.then(|| {
            let state = ended.handed.handles.last();
            state.copied().unwrap_or(admitted.again)
        });
        self.record_ending(
            grant,
            admitted.call,
            ended,
            asks,
            admitted.inspector.as_deref(),
        )
        .await
    }

    /// The same for a call that was recorded as `detached`, whose answer came on another stream.
    pub(crate) async fn record_late(
        &self,
        grant: &Grant,
        call: CallId,
        ended: &Ended,
        inspector: Option<&Inspector>,
    ) -> Result<(), Refusal> {
        self.record_ending(grant, call, ended, None, inspector)
            .await
    }

    async fn record_ending(
        &self,
        grant: &Grant,
        call: CallId,
        ended: &Ended,
        asks: Option<Handle>,
        inspector: Option<&Inspector>,
    ) -> Result<(), Refusal> {
        if let Some((inspector, handle)) = inspector.zip(ended.handed.handles.first()) {
            Box::pin(self.remember_task(grant, *handle, inspector)).await?;
        }
        self.remember_handed(grant, &ended.handed.handles).await?;
        let outcome = Outcome {
            call,
            status: ended.status,
            never_reached: ended.never_reached,
            bytes: ended.bytes,
            duration_us: ended.duration_us,
            result_commitment: ended.commitment,
        };
        let commit = self.replica.commit(&match inspector {
            None => self.outcome(outcome, ended, asks),
            Some(inspector) => Command::OutcomeInspected {
                outcome,
                cause: ended.cause.as_ref().map(ToString::to_string),
                asks,
                credentials: ended.credentials.clone(),
                inspected: inspector.take_found(),
            },
        });
        match tokio::time::timeout(self.deadlines.get().outcome, commit).await {
            Ok(Ok(CommandResult::Recorded { .. })) => Ok(()),
            Ok(Ok(other)) => {
                tracing::warn!(?other, "an outcome was not recorded");
                Err(Refusal::Unsettled)
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "an outcome was not committed");
                Err(Refusal::Unsettled)
            }
            Err(_late) => Err(Refusal::Unsettled),
        }
    }

    /// The command, with what made the outcome so, or what the server asks back, once all members
    /// know such commands.
    fn outcome(&self, outcome: Outcome, ended: &Ended, asks: Option<Handle>) -> Command {
        let known = || self.replica.read(State::version) >= LASTING;
        // There are none in an older cluster.
        if !ended.credentials.is_empty() {
            return Command::OutcomeSent {
                outcome,
                cause: ended.cause.as_ref().map(ToString::to_string),
                asks,
                credentials: ended.credentials.clone(),
            };
        }
        match (asks, &ended.cause) {
            (Some(asks), _) if known() => Command::OutcomeAsks { outcome, asks },
            (None, Some(cause)) if known() => Command::OutcomeCause {
                outcome,
                cause: cause.to_string(),
            },
            (Some(_) | None, _) => Command::Outcome(outcome),
        }
    }

    /// Counts labelled text. Only after that may the grant's client get it.
    pub(crate) async fn record_seen(
        &self,
        grant: &Grant,
        labels: Labels,
        bytes: u64,
    ) -> Result<(), Refusal> {
        let seen = ToolCommand::Seen {
            grant: grant.id,
            labels,
            bytes,
        };
        self.put(&seen.into()).await
    }

    /// Remembers what judges a task, before its grant can ask for it.
    async fn remember_task(
        &self,
        grant: &Grant,
        handle: Handle,
        inspector: &Inspector,
    ) -> Result<(), Refusal> {
        let origin = TaskOrigin {
            grant: grant.id,
            handle,
            tool: inspector.tool.as_deref().map(str::to_owned),
            policy: PolicyDigest(inspector.policy.digest()),
        };
        let (is_known, has_text) = self.replica.read(|state| {
            (
                state.task_origin(grant.id, handle) == Some(&origin),
                state.task_policy(&origin.policy).is_some(),
            )
        });
        if is_known && has_text {
            return Ok(());
        }
        let text = inspector
            .policy
            .source()
            .filter(|_| !has_text)
            .map(str::to_owned);
        self.put(&ToolCommand::TaskPut(origin, text).into()).await
    }

    /// Remembers what a server gave to the grant, before the grant has it.
    async fn remember_handed(&self, grant: &Grant, handed: &[Handle]) -> Result<(), Refusal> {
        let new: Vec<Handle> = self.replica.read(|state| {
            let is_new = |handle: &&Handle| !state.was_handed(&grant.id, handle);
            let known = state.version() >= HANDLES;
            let new = handed.iter().filter(is_new).copied();
            new.filter(|_| known).collect()
        });
        if new.is_empty() {
            return Ok(());
        }
        let put = Command::HandlesPut {
            grant: grant.id,
            handles: new,
        };
        self.put(&put).await
    }

    async fn put(&self, command: &Command) -> Result<(), Refusal> {
        let commit = self.replica.commit(command);
        match tokio::time::timeout(self.deadlines.get().outcome, commit).await {
            Ok(Ok(CommandResult::Put { .. })) => Ok(()),
            Ok(Ok(_) | Err(_)) | Err(_) => Err(Refusal::Unsettled),
        }
    }
}

/// Nothing was sent: the reservation goes back.
pub(super) async fn give_back(replica: &Replica, call: CallId, inspector: Option<&Inspector>) {
    let outcome = Outcome {
        call,
        status: Status::NotSent,
        never_reached: true,
        bytes: 0,
        duration_us: 0,
        result_commitment: None,
    };
    let command = match inspector.map(Inspector::take_found) {
        None => Command::Outcome(outcome),
        Some(inspected) => Command::OutcomeInspected {
            outcome,
            cause: None,
            asks: None,
            credentials: Vec::new(),
            inspected,
        },
    };
    let result = replica.commit(&command).await;
    if let Err(error) = result {
        // It stays open and is closed as `unknown` after its deadline; the quota is kept.
        tracing::warn!(%error, "the outcome of an unsent call was not recorded");
    }
}
