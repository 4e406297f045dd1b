//! Tracks the callers that wait for each batch. Results come only from applied entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use tollbook_state::command::{Batch, BatchId, Command};
use tollbook_state::{CommandResult, Receipts};

use crate::error::CommitError;

/// The channel for one command's result.
pub(crate) type ResultSender = oneshot::Sender<Result<CommandResult, CommitError>>;

/// The in-flight batches of this boot. Bounded by [`crate::limits::BATCHES_IN_FLIGHT_LIMIT`].
#[derive(Clone, Debug)]
pub(crate) struct Waiters {
    node: u32,
    boot: u64,
    batches: Arc<Mutex<BTreeMap<u64, PendingBatch>>>,
}

/// An in-flight batch.
#[derive(Debug)]
struct PendingBatch {
    /// Taken when the batch is applied here.
    commands: Option<Vec<Command>>,
    answers: Vec<ResultSender>,
    /// Dropped when the batch completes, with any result.
    _settled: oneshot::Sender<()>,
}

impl Waiters {
    pub(crate) fn new(node: u32, boot: u64) -> Self {
        Self { node, boot, batches: Arc::default() }
    }

    pub(crate) fn place(&self, sequence: u64) -> BatchId {
        BatchId { node: self.node, boot: self.boot, sequence }
    }

    /// Registers a batch. Call this before proposing, because it may be applied immediately. The
    /// returned channel closes when the batch completes.
    pub(crate) fn wait(
        &self,
        sequence: u64,
        commands: Vec<Command>,
        answers: Vec<ResultSender>,
    ) -> oneshot::Receiver<()> {
        let (settled, is_settled) = oneshot::channel();
        let waiting = PendingBatch { commands: Some(commands), answers, _settled: settled };
        let before = self.batches.lock().insert(sequence, waiting);
        assert!(before.is_none(), "a sequence number is used once");
        is_settled
    }

    /// The batch with this ID as it was proposed, if it is this boot's and still has waiters.
    pub(crate) fn take_proposed(&self, place: BatchId) -> Option<Batch> {
        let mut batches = self.batches.lock();
        let pending = batches.get_mut(&place.sequence)?;
        if !self.is_ours(place) {
            return None;
        }
        Some(Batch { place, commands: pending.commands.take()? })
    }

    /// Delivers the results of a batch's commands, if it is this boot's and still has waiters.
    pub(crate) fn deliver(&self, receipts: Receipts) {
        let Some(waiting) = self.take(receipts.place) else {
            return;
        };
        let mut results = receipts.results.into_iter().map(Ok);
        for answer in waiting.answers {
            let result = results.next().unwrap_or(Err(CommitError::Unknown));
            // The caller may be gone; the command has been applied regardless.
            drop(answer.send(result));
        }
    }

    /// Completes a batch that produced no results, because it was a duplicate or undecodable.
    pub(crate) fn give_up(&self, place: BatchId) {
        let waiting = self.take(place);
        waiting
            .into_iter()
            .flat_map(|waiting| waiting.answers)
            .for_each(|answer| fail(answer, CommitError::Unknown));
    }

    /// Fails a batch that has not been applied locally.
    pub(crate) fn fail(&self, sequence: u64, error: CommitError) {
        let waiting = self.batches.lock().remove(&sequence);
        waiting
            .into_iter()
            .flat_map(|waiting| waiting.answers)
            .for_each(|answer| fail(answer, error));
    }

    fn take(&self, place: BatchId) -> Option<PendingBatch> {
        if self.is_ours(place) { self.batches.lock().remove(&place.sequence) } else { None }
    }

    fn is_ours(&self, place: BatchId) -> bool {
        (place.node, place.boot) == (self.node, self.boot)
    }
}

pub(crate) fn fail(answer: ResultSender, error: CommitError) {
    drop(answer.send(Err(error)));
}
