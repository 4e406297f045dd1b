//! Detaches a call from its connection when necessary. A call normally runs in its connection's
//! task, which saves a spawn and a channel. Its execution and its audit records must not depend on
//! the client, so it moves to its own task if the client disconnects or the response starts early.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, CatchUnwind};
use http::Response;
use tokio_util::task::TaskTracker;

use crate::answer::reply::{AnswerBody, Pending};

/// An in-flight call, which may panic. If it is dropped unfinished, it continues as a task.
struct RunningCall<'t> {
    call: Option<CatchUnwind<AssertUnwindSafe<BoxFuture<'static, ()>>>>,
    tasks: &'t TaskTracker,
}

impl RunningCall<'_> {
    fn advance(&mut self, context: &mut Context<'_>) {
        // A panic ends only this call, not the connection, and drops the call's resources.
        self.call.take_if(|call| call.poll_unpin(context).is_ready());
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        if let Some(call) = self.call.take() {
            self.tasks.spawn(call.map(drop));
        }
    }
}

/// Polls `call` until `pending` has the response, or its headers. `None` if the call panicked
/// before it responded.
pub(super) async fn carry(
    tasks: &TaskTracker,
    call: BoxFuture<'static, ()>,
    pending: Pending,
) -> Option<Response<AnswerBody>> {
    let call = Some(AssertUnwindSafe(call).catch_unwind());
    let mut carried = RunningCall { call, tasks };
    let mut response = pin!(pending.response());
    poll_fn(|context| {
        // The response is polled after the call anyway. If the call woke it, the whole connection
        // would be polled once more for nothing.
        if let ready @ Poll::Ready(_) =
            response.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return ready;
        }
        carried.advance(context);
        response.as_mut().poll(context)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use http::StatusCode;
    use tokio::sync::oneshot;

    use super::*;
    use crate::answer::reply::{Reply, ResponseSender};

    #[tokio::test]
    async fn a_call_whose_client_hangs_up_goes_on_to_its_end() {
        let tasks = TaskTracker::new();
        let ran = oneshot::channel::<()>();
        let end = oneshot::channel();
        let (answer, pending) = ResponseSender::pair();
        let call = Box::pin(async move {
            drop(ran.1.await);
            answer.finish(Reply::empty(StatusCode::OK)).await;
            end.0.send("recorded").expect("somebody waits for it");
        });
        {
            let mut carried = pin!(carry(&tasks, call, pending));
            assert!(futures_util::poll!(&mut carried).is_pending());
        }
        drop(ran.0);
        assert_eq!(end.1.await, Ok("recorded"));
    }

    #[test]
    fn a_call_that_responds_does_not_wake_its_own_connection() {
        struct Wakes(AtomicUsize);
        impl Wake for Wakes {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let tasks = TaskTracker::new();
        let wakes = Arc::new(Wakes(AtomicUsize::new(0)));
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let (record, recorded) = oneshot::channel::<()>();
        let (answer, pending) = ResponseSender::pair();
        let call = Box::pin(async move {
            drop(recorded.await);
            answer.finish(Reply::empty(StatusCode::OK)).await;
        });
        let mut carried = pin!(carry(&tasks, call, pending));
        assert!(carried.as_mut().poll(&mut context).is_pending());
        drop(record);
        assert!(matches!(carried.poll(&mut context), Poll::Ready(Some(_))));
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1, "only the record wakes it");
    }

    #[tokio::test]
    async fn a_call_that_panics_gives_no_answer_and_ends_nothing_else() {
        let tasks = TaskTracker::new();
        let (answer, pending) = ResponseSender::pair();
        let call = Box::pin(async move {
            let _answer = answer;
            assert!(std::hint::black_box(false), "a bug");
        });
        assert!(carry(&tasks, call, pending).await.is_none());
        assert!(tasks.is_empty());
    }
}
