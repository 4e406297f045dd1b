//! Timeouts that cost nothing unless the work has to wait. Most steps of a call end at once, and
//! need neither a timer nor the time. Those that wait can share one timer.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::clock::{Clock, Moment};

/// Stands for a limit that is too long to add to the present time.
const NEVER: Duration = Duration::from_hours(24 * 365 * 30);

/// The work did not end in time.
#[derive(Debug, PartialEq, Eq)]
pub struct TimedOut;

#[derive(Clone, Copy, Debug)]
enum TimeLimit {
    Until(Clock, Moment),
    For(Duration),
    /// Either of them, once the work has waited.
    Running(Instant),
}

/// Wakes a task no later than any deadline that was polled since it last fired.
#[derive(Debug, Default)]
struct Alarm(Option<Pin<Box<Sleep>>>);

#[derive(Debug)]
struct SharedAlarm {
    task: Waker,
    alarm: Alarm,
}

tokio::task_local! {
    static SHARED: RefCell<SharedAlarm>;
}

pin_project! {
    /// Work with a time limit. Its timer is set when the work first waits.
    #[derive(Debug)]
    #[must_use = "futures do nothing unless they are awaited"]
    pub struct Within<F> {
        #[pin]
        work: F,
        limit: TimeLimit,
        own_alarm: Alarm,
    }
}

/// Runs `work` for at most `limit`, counted from when it first waits.
pub fn timeout<F: Future>(limit: Duration, work: F) -> Within<F> {
    Within { work, limit: TimeLimit::For(limit), own_alarm: Alarm::default() }
}

impl Clock {
    /// Runs `work` until `deadline` at most. It is polled once even if that has passed.
    pub fn within<F: Future>(self, deadline: Moment, work: F) -> Within<F> {
        Within { work, limit: TimeLimit::Until(self, deadline), own_alarm: Alarm::default() }
    }
}

/// Lets all timeouts in `work` share one timer. It is moved only to an earlier deadline, or after
/// it has fired, so a series of short waits sets no timer at all.
pub async fn with_one_timer<F: Future + Unpin>(mut work: F) -> F::Output {
    let shared = SharedAlarm { task: Waker::noop().clone(), alarm: Alarm::default() };
    let polled = poll_fn(|context| {
        SHARED.with(|shared| shared.borrow_mut().task.clone_from(context.waker()));
        Pin::new(&mut work).poll(context)
    });
    SHARED.scope(RefCell::new(shared), polled).await
}

impl<F: Future> Future for Within<F> {
    type Output = Result<F::Output, TimedOut>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.work.poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => poll_limit(this.limit, this.own_alarm, context).map(Err),
        }
    }
}

fn poll_limit(
    limit: &mut TimeLimit,
    own_alarm: &mut Alarm,
    context: &mut Context<'_>,
) -> Poll<TimedOut> {
    let after = |duration: Duration| Instant::now() + duration.min(NEVER);
    let deadline = match *limit {
        TimeLimit::Until(clock, deadline) => after(deadline.left(clock.moment())),
        TimeLimit::For(duration) => after(duration),
        TimeLimit::Running(deadline) => deadline,
    };
    *limit = TimeLimit::Running(deadline);
    let by_shared = SHARED.try_with(|shared| {
        let SharedAlarm { task, alarm } = &mut *shared.borrow_mut();
        // A future with a waker of its own, as in `FuturesUnordered`, is not polled with its task.
        task.will_wake(context.waker()).then(|| alarm.poll(deadline, context))
    });
    match by_shared {
        Ok(Some(Poll::Ready(timed_out))) => {
            // The task's other timeouts must set the alarm again.
            context.waker().wake_by_ref();
            Poll::Ready(timed_out)
        }
        Ok(Some(Poll::Pending)) => Poll::Pending,
        Ok(None) | Err(_) => own_alarm.poll(deadline, context),
    }
}

impl Alarm {
    fn poll(&mut self, deadline: Instant, context: &mut Context<'_>) -> Poll<TimedOut> {
        let sleep = self.0.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() > deadline {
            sleep.as_mut().reset(deadline);
        }
        loop {
            // Work that always uses up its task's turn must not keep the timer from being noticed.
            ready!(pin!(unconstrained(sleep.as_mut())).poll(context));
            if sleep.deadline() == deadline {
                return Poll::Ready(TimedOut);
            }
            sleep.as_mut().reset(deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::task::coop::consume_budget;

    use super::*;

    #[test]
    fn work_that_ends_at_once_needs_no_runtime() {
        let mut context = Context::from_waker(Waker::noop());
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

    /// When a wait that never ends times out, in whole seconds after `began`.
    async fn timed_out_after(began: Instant, seconds: u64) -> u64 {
        let result = timeout(Duration::from_secs(seconds), pending::<()>()).await;
        assert_eq!(result, Err(TimedOut));
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn timeouts_that_share_a_timer_each_end_at_their_own_deadline() {
        for limits in [[9, 5, 7], [5, 7, 9], [7, 7, 3], [0, 4, 0]] {
            let began = Instant::now();
            let all = async {
                // A wait that ends early leaves the timer set.
                let brief = tokio::time::sleep(Duration::from_millis(1));
                assert_eq!(timeout(Duration::from_secs(2), brief).await, Ok(()));
                let [first, second, third] = limits.map(|it| timed_out_after(began, it));
                <[u64; 3]>::from(tokio::join!(biased; first, second, third))
            };
            assert_eq!(with_one_timer(pin!(all)).await, limits);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_still_ends_after_it_has_moved_to_another_task() {
        let mut waiting = Box::pin(timed_out_after(Instant::now(), 5));
        let cut_short = timeout(Duration::from_secs(1), &mut waiting);
        assert_eq!(with_one_timer(pin!(cut_short)).await, Err(TimedOut));
        assert_eq!(tokio::runtime::Handle::current().spawn(waiting).await.unwrap(), 5);
    }
}
