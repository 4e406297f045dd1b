//! Timeouts that cost nothing unless the work has to wait. Most steps of a call end at once, and
//! need neither a timer nor the time.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::task::coop::unconstrained;
use tokio::time::{Sleep, sleep};

use crate::clock::{Clock, Moment};

/// The work did not end in time.
#[derive(Debug, PartialEq, Eq)]
pub struct TimedOut;

#[derive(Clone, Copy, Debug)]
enum TimeLimit {
    Until(Clock, Moment),
    For(Duration),
}

pin_project! {
    /// Work with a time limit. Its timer is set when the work first waits.
    #[derive(Debug)]
    #[must_use = "futures do nothing unless they are awaited"]
    pub struct Within<F> {
        #[pin]
        work: F,
        limit: TimeLimit,
        #[pin]
        timer: Option<Sleep>,
    }
}

/// Runs `work` for at most `limit`, counted from when it first waits.
pub fn timeout<F: Future>(limit: Duration, work: F) -> Within<F> {
    Within { work, limit: TimeLimit::For(limit), timer: None }
}

impl Clock {
    /// Runs `work` until `deadline` at most. It is polled once even if that has passed.
    pub fn within<F: Future>(self, deadline: Moment, work: F) -> Within<F> {
        Within { work, limit: TimeLimit::Until(self, deadline), timer: None }
    }
}

impl<F: Future> Future for Within<F> {
    type Output = Result<F::Output, TimedOut>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.work.poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => poll_timer(this.timer, *this.limit, context).map(|()| Err(TimedOut)),
        }
    }
}

fn poll_timer(
    mut timer: Pin<&mut Option<Sleep>>,
    limit: TimeLimit,
    context: &mut Context<'_>,
) -> Poll<()> {
    if timer.is_none() {
        timer.set(Some(sleep(match limit {
            TimeLimit::Until(clock, deadline) => deadline.left(clock.moment()),
            TimeLimit::For(duration) => duration,
        })));
    }
    // Work that always uses up its task's turn must not keep the timer from being noticed.
    timer.as_pin_mut().map_or(Poll::Pending, |timer| pin!(unconstrained(timer)).poll(context))
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::task::coop::consume_budget;
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn work_that_ends_at_once_needs_no_runtime() {
        let mut context = Context::from_waker(std::task::Waker::noop());
        let polled = pin!(timeout(Duration::ZERO, async { 7 })).poll(&mut context);
        assert_eq!(polled, Poll::Ready(Ok(7)));
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_waits_ends_at_its_limit() {
        let began = Instant::now();
        let limit = Duration::from_secs(30);
        assert_eq!(timeout(limit, pending::<()>()).await, Err(TimedOut));
        assert_eq!(began.elapsed(), limit);
    }

    #[tokio::test]
    async fn work_that_is_always_busy_ends_at_its_deadline() {
        let busy = async {
            loop {
                consume_budget().await;
            }
        };
        let clock = Clock::default();
        let deadline = clock.moment().after(Duration::from_millis(5));
        assert_eq!(clock.within(deadline, busy).await, Err::<(), _>(TimedOut));
    }
}
