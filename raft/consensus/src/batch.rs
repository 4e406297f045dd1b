//! Group commit: while earlier entries are in flight, waiting commands are batched into one Raft
//! entry, so that they share one sync.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use tollbook_state::codec::encode_batch_of;
use tollbook_state::command::Command;
use tollbook_state::{CommandResult, Rejection, codec};
use tollbook_storage::Engine;

use crate::error::CommitError;
use crate::forward::LeaderRoute;
use crate::limits::{
    BATCH_BYTES_LIMIT, BATCH_COMMANDS_LIMIT, BATCH_DEDUP_WINDOW, BATCH_WAIT_LIMIT, BATCH_YIELDS,
    BATCHES_IN_FLIGHT_LIMIT, COMMAND_BYTES_LIMIT, QUEUED_BYTES_LIMIT, QUEUED_COMMANDS_LIMIT,
    SMALL_COMMAND_BYTES,
};
use crate::stats::{StatCounters, add};
use crate::waiters::{ResultSender, Waiters, fail};

/// A command that is waiting to be batched.
#[derive(Debug)]
pub(crate) struct Queued {
    command: Command,
    /// Its size in an entry.
    bytes: usize,
    answer: ResultSender,
    /// Where its proposer runs, and with it others that may be about to add commands.
    runtime: Option<Handle>,
    /// A large command's share of the queue's bytes, until it is proposed.
    _room: Option<OwnedSemaphorePermit>,
}

/// The sending side of the command queue.
#[derive(Clone, Debug)]
pub(crate) struct CommandQueue {
    queue: mpsc::Sender<Queued>,
    /// Bytes that large commands may still take. A command stays queued after its call has timed
    /// out, so the limit on calls does not bound them.
    room: Arc<Semaphore>,
    counters: Arc<StatCounters>,
}

/// A command that is being committed. Dropping this future does not cancel the commit.
#[derive(Debug)]
#[must_use = "what the command came to is known only to who awaits it"]
pub struct Committing {
    answer: Result<oneshot::Receiver<Result<CommandResult, CommitError>>, CommitError>,
}

impl Committing {
    /// A command that is rejected without being proposed.
    pub(crate) fn rejected(rejection: Rejection) -> Self {
        let (answer, answered) = oneshot::channel();
        drop(answer.send(Ok(CommandResult::Rejected(rejection))));
        Self { answer: Ok(answered) }
    }
}

impl Future for Committing {
    type Output = Result<CommandResult, CommitError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.answer {
            Err(refused) => Poll::Ready(Err(*refused)),
            // The sender is dropped if the node stops while the batch is in flight.
            Ok(answer) => Pin::new(answer)
                .poll(context)
                .map(|answer| answer.unwrap_or(Err(CommitError::Unknown))),
        }
    }
}

impl CommandQueue {
    pub(crate) fn new(counters: Arc<StatCounters>) -> (Self, mpsc::Receiver<Queued>) {
        let (queue, queued) = mpsc::channel(QUEUED_COMMANDS_LIMIT);
        let room = Arc::new(Semaphore::new(QUEUED_BYTES_LIMIT));
        (Self { queue, room, counters }, queued)
    }

    /// Queues the command. Fails if it is too large, or the queue is full or closed.
    pub(crate) fn commit(&self, command: Command) -> Committing {
        let (answer, answered) = oneshot::channel();
        let bytes = codec::command_bytes(&command);
        if bytes > COMMAND_BYTES_LIMIT {
            let refused = CommitError::TooLarge { bytes, limit: COMMAND_BYTES_LIMIT };
            return Committing { answer: Err(refused) };
        }
        let queued = self.push(command, bytes, answer);
        if queued.is_err() {
            add(&self.counters.refused, 1);
        }
        Committing { answer: queued.map(|()| answered) }
    }

    fn push(
        &self,
        command: Command,
        bytes: usize,
        answer: ResultSender,
    ) -> Result<(), CommitError> {
        let room = if bytes > SMALL_COMMAND_BYTES {
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            let taken = Arc::clone(&self.room).try_acquire_many_owned(bytes);
            Some(taken.map_err(|_| CommitError::QueueFull)?)
        } else {
            None
        };
        let runtime = Handle::try_current().ok();
        let queued = Queued { command, bytes, answer, runtime, _room: room };
        self.queue.try_send(queued).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => CommitError::QueueFull,
            mpsc::error::TrySendError::Closed(_) => CommitError::Stopping,
        })
    }
}

/// Batches and proposes commands until `stop` is cancelled and the queue is drained.
pub(crate) struct Proposer<E: Engine> {
    pub(crate) way: LeaderRoute<E>,
    pub(crate) queued: mpsc::Receiver<Queued>,
    pub(crate) waiters: Waiters,
    pub(crate) counters: Arc<StatCounters>,
    pub(crate) stop: CancellationToken,
}

/// Proposed batches that have not yet been applied or abandoned.
type InFlight = FuturesUnordered<BoxFuture<'static, (u64, Result<(), CommitError>)>>;

/// The next batch. `next` holds the first command that did not fit.
#[derive(Debug, Default)]
struct BatchBuilder {
    commands: Vec<Queued>,
    bytes: usize,
    next: Option<Queued>,
}

impl BatchBuilder {
    fn push(&mut self, queued: Queued) {
        assert!(!self.is_full(), "a full batch takes no more");
        let bytes = self.bytes + queued.bytes;
        if self.commands.is_empty() || bytes <= BATCH_BYTES_LIMIT {
            self.bytes = bytes;
            self.commands.push(queued);
        } else {
            self.next = Some(queued);
        }
    }

    fn is_full(&self) -> bool {
        self.next.is_some() || self.commands.len() >= BATCH_COMMANDS_LIMIT
    }

    /// Lets the tasks that are ready add their commands, because fewer and larger entries are
    /// cheaper. It queues up behind them, on their own threads. If one of those threads is idle,
    /// this returns at once.
    async fn wait_for_ready_tasks(&self) {
        let Some(runtime) = self.commands.last().and_then(|newest| newest.runtime.as_ref()) else {
            return;
        };
        let turns = async {
            for _ in 0..BATCH_YIELDS {
                tokio::task::yield_now().await;
            }
        };
        if runtime.id() == Handle::current().id() {
            return turns.await;
        }
        drop(tokio::time::timeout(BATCH_WAIT_LIMIT, runtime.spawn(turns)).await);
    }

    fn take(&mut self) -> Vec<Queued> {
        let next = self.next.take();
        self.bytes = 0;
        let batch = std::mem::take(&mut self.commands);
        next.into_iter().for_each(|next| self.push(next));
        batch
    }
}

impl<E: Engine> Proposer<E> {
    /// One batch is in flight while the next is collected. Only full batches are proposed
    /// concurrently, because more and smaller entries would wait for more syncs.
    pub(crate) async fn run(mut self) {
        let mut in_flight = InFlight::new();
        let mut unsettled = BTreeSet::new();
        let mut gathering = BatchBuilder::default();
        let mut sequence: u64 = 0;
        let mut open = true;
        let mut may_wait = false;
        let mut stopped = std::pin::pin!(self.stop.clone().cancelled_owned());
        while open || !in_flight.is_empty() || !gathering.commands.is_empty() {
            while !gathering.is_full()
                && let Ok(next) = self.queued.try_recv()
            {
                gathering.push(next);
            }
            let room = if gathering.is_full() { BATCHES_IN_FLIGHT_LIMIT } else { 1 };
            let oldest = unsettled.first().copied().unwrap_or(sequence);
            let told_apart = sequence.saturating_sub(oldest) + 1 < BATCH_DEDUP_WINDOW;
            if !gathering.commands.is_empty() && in_flight.len() < room && told_apart {
                if std::mem::take(&mut may_wait) && !gathering.is_full() {
                    gathering.wait_for_ready_tasks().await;
                    continue;
                }
                // Commands that arrive singly are those of a lone call, which must never wait.
                may_wait = gathering.commands.len() > 1;
                sequence += 1;
                unsettled.insert(sequence);
                in_flight.push(self.propose(sequence, gathering.take()));
                continue;
            }
            tokio::select! {
                biased;
                Some((sequence, result)) = in_flight.next() => {
                    unsettled.remove(&sequence);
                    if let Err(error) = result {
                        self.waiters.fail(sequence, error);
                    }
                }
                () = &mut stopped, if open && !self.queued.is_closed() => {
                    self.queued.close();
                }
                next = self.queued.recv(), if open && !gathering.is_full() => match next {
                    Some(next) => gathering.push(next),
                    None => open = false,
                },
            }
        }
    }

    fn propose(
        &self,
        sequence: u64,
        batch: Vec<Queued>,
    ) -> BoxFuture<'static, (u64, Result<(), CommitError>)> {
        let bytes = batch.iter().map(|queued| queued.bytes).sum();
        let (commands, answers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|queued| (queued.command, queued.answer)).unzip();
        add(&self.counters.commands, commands.len() as u64);
        add(&self.counters.batches, 1);
        let batch = encode_batch_of(self.waiters.place(sequence), &commands, bytes).into();
        let settled = self.waiters.wait(sequence, commands, answers);
        let driven = self.way.clone().drive(batch, settled, self.stop.clone());
        Box::pin(async move { (sequence, driven.await) })
    }
}

impl<E: Engine> Drop for Proposer<E> {
    /// Runs when the runtime shuts down. Callers with batches in flight see their channels close.
    /// Commands still in the queue were never proposed.
    fn drop(&mut self) {
        self.queued.close();
        while let Ok(queued) = self.queued.try_recv() {
            fail(queued.answer, CommitError::Stopping);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn queued(bytes: usize) -> Queued {
        Queued {
            command: Command::Seal,
            bytes,
            answer: oneshot::channel().0,
            runtime: None,
            _room: None,
        }
    }

    #[test]
    fn large_commands_are_limited_by_their_bytes_and_leave_room_for_small_ones() {
        let (queue, mut waiting) = CommandQueue::new(Arc::default());
        let push = |bytes: usize| queue.push(Command::Seal, bytes, oneshot::channel().0);
        for _ in 0..QUEUED_BYTES_LIMIT / COMMAND_BYTES_LIMIT {
            assert_eq!(push(COMMAND_BYTES_LIMIT), Ok(()));
        }
        assert_eq!(push(SMALL_COMMAND_BYTES + 1), Err(CommitError::QueueFull));
        assert_eq!(push(SMALL_COMMAND_BYTES), Ok(()));
        drop(waiting.try_recv().unwrap());
        assert_eq!(push(COMMAND_BYTES_LIMIT), Ok(()));
    }

    fn batch_from(runtime: &Handle) -> BatchBuilder {
        let mut gathering = BatchBuilder::default();
        gathering.push(Queued { runtime: Some(runtime.clone()), ..queued(1) });
        gathering
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_only_briefly_for_threads_that_do_not_get_to_it() {
        // Nothing drives this runtime.
        let stalled = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let began = tokio::time::Instant::now();
        batch_from(stalled.handle()).wait_for_ready_tasks().await;
        assert_eq!(began.elapsed(), BATCH_WAIT_LIMIT);
        stalled.shutdown_background();
    }

    #[tokio::test]
    async fn a_batch_waits_for_the_tasks_that_are_ready() {
        let (queue, waiting) = CommandQueue::new(Arc::default());
        Handle::current().spawn(async move { drop(queue.commit(Command::Seal)) });
        batch_from(&Handle::current()).wait_for_ready_tasks().await;
        assert_eq!(waiting.len(), 1);
    }

    proptest! {
        /// All commands are batched in order. Only a batch of one command may exceed the byte
        /// limit.
        #[test]
        fn batches_keep_to_their_limits_and_the_order(
            sizes in prop::collection::vec(
                prop_oneof![9 => 1usize..500, 1 => 1usize..BATCH_BYTES_LIMIT * 2],
                1..900,
            ),
        ) {
            let mut gathering = BatchBuilder::default();
            let mut batches: Vec<Vec<usize>> = Vec::new();
            let mut waiting = sizes.iter().copied().map(queued);
            loop {
                while !gathering.is_full() && let Some(next) = waiting.next() {
                    gathering.push(next);
                }
                let batch = gathering.take();
                if batch.is_empty() {
                    break;
                }
                batches.push(batch.iter().map(|queued| queued.bytes).collect());
            }
            for batch in &batches {
                let bytes: usize = batch.iter().sum();
                prop_assert!(batch.len() <= BATCH_COMMANDS_LIMIT);
                prop_assert!(bytes <= BATCH_BYTES_LIMIT || batch.len() == 1);
            }
            // No batch had room for the first command of the next batch.
            for pair in batches.windows(2) {
                let bytes = pair[0].iter().sum::<usize>() + pair[1][0];
                prop_assert!(pair[0].len() == BATCH_COMMANDS_LIMIT || bytes > BATCH_BYTES_LIMIT);
            }
            prop_assert_eq!(batches.concat(), sizes);
        }
    }
}
