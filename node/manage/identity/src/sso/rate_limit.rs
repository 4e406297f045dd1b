//! A rate limiter that allows a number of requests per second, and a burst of the same size.

use std::time::Duration;

use http::StatusCode;
use parking_lot::Mutex;

use tollbook_base::clock::{Clock, Moment};

use super::rejected::Rejected;

const SECOND: Duration = Duration::from_secs(1);

pub(super) struct RateLimit {
    clock: Clock,
    /// The share of a second that one request uses up.
    each: Duration,
    /// The time up to which earlier requests have used the budget.
    used: Mutex<Moment>,
}

impl RateLimit {
    pub(super) fn new(per_second: u32, clock: Clock) -> Self {
        Self { clock, each: SECOND / per_second.max(1), used: Mutex::new(clock.moment()) }
    }

    pub(super) fn take(&self) -> Result<(), Rejected> {
        let mut used = self.used.lock();
        let now = self.clock.moment();
        let next = now.max(*used).after(self.each);
        if next.left(now) > SECOND {
            return Err(Rejected::new(
                StatusCode::TOO_MANY_REQUESTS,
                "temporarily_unavailable",
                "too many requests; try again",
            ));
        }
        *used = next;
        Ok(())
    }
}
