//! Limits the connection attempts to a server that is down, so that not every call waits for one.

use std::time::Duration;

use tollbook_base::clock::Moment;

use crate::ConnectFailure;

/// The consecutive failures after which attempts are limited.
const FAILURES_BEFORE_PAUSE: u32 = 5;
/// The pause between the starts of two attempts. It does not grow, and does not wait for an attempt
/// that hangs, because either would prolong an outage.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// The recent connection attempts to one server.
#[derive(Debug, Default)]
pub(super) struct Reachability {
    failures: u32,
    next_attempt: Option<Moment>,
    last_success: Option<Moment>,
}

impl Reachability {
    /// Fails if the server is down and another attempt has just begun.
    pub(super) fn begin_attempt(&mut self, now: Moment) -> Result<(), ConnectFailure> {
        if self.failures >= FAILURES_BEFORE_PAUSE && Some(now) < self.next_attempt {
            return Err(ConnectFailure::Resting { failures: self.failures });
        }
        self.next_attempt = Some(now.after(RECONNECT_PAUSE));
        Ok(())
    }

    pub(super) fn succeed(&mut self, now: Moment) {
        self.failures = 0;
        self.last_success = Some(now);
    }

    pub(super) fn fail(&mut self, began: Moment) {
        // Attempts that began during an outage can time out after its end.
        if Some(began) >= self.last_success {
            self.failures = self.failures.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use tollbook_base::clock::Clock;

    use super::*;

    #[test]
    fn an_outage_ends_with_the_next_attempt_however_many_have_failed() {
        let start = Clock::default().moment();
        let at = |millis| start.after(Duration::from_millis(millis));
        let mut server = Reachability::default();
        for _ in 0..100 {
            server.begin_attempt(start).unwrap();
        }
        for _ in 0..50 {
            server.fail(start);
        }
        for millis in [500, 1000, 1500] {
            server.begin_attempt(at(millis - 1)).unwrap_err();
            server.begin_attempt(at(millis)).unwrap();
        }
        server.succeed(at(1501));
        for _ in 0..50 {
            server.fail(start);
            server.begin_attempt(at(1502)).unwrap();
        }
    }
}
