//! Decides when the aggregate endpoint opens a server's GET stream again. Notifications are lost
//! while it is closed, but each attempt costs audit records.

use std::time::Duration;

use tollbook_base::clock::Moment;

/// The time between attempts at a server that keeps ending its stream. A stream that ends sooner
/// than this is short-lived.
const PAUSE: Duration = Duration::from_secs(5);
/// How many short-lived streams in a row are reopened without a pause.
const SHORT_LIVED_MAX: u8 = 3;

/// The GET stream of one session with a server.
#[derive(Debug)]
pub(crate) struct ServerStream {
    /// When to open it. `None` while it is open, or if the server or the policy offers none.
    due: Option<Moment>,
    began: Moment,
    short_lived: u8,
    /// The current attempt follows the end of a stream without a pause.
    is_immediate: bool,
}

impl ServerStream {
    pub(crate) fn new(now: Moment) -> Self {
        Self { due: Some(now), began: now, short_lived: 0, is_immediate: false }
    }

    pub(crate) const fn due(&self) -> Option<Moment> {
        self.due
    }

    pub(crate) fn is_due(&self, now: Moment) -> bool {
        self.due.is_some_and(|due| self.is_immediate || due <= now)
    }

    /// Returns whether the caller is to open the stream. It then calls `end` or `refuse`.
    pub(crate) fn begin(&mut self, now: Moment) -> bool {
        let is_due = self.is_due(now);
        if is_due {
            (self.due, self.began) = (None, now);
        }
        is_due
    }

    /// The stream has ended, or could not be opened for a temporary reason.
    pub(crate) fn end(&mut self, now: Moment) {
        let is_short_lived = now < self.began.after(PAUSE);
        self.short_lived = if is_short_lived { self.short_lived.saturating_add(1) } else { 0 };
        self.is_immediate = self.short_lived <= SHORT_LIVED_MAX;
        self.due = Some(if self.is_immediate { now } else { now.after(PAUSE) });
    }

    /// The request was rejected. That is not final directly after a stream: the server may be
    /// restarting, or may allow only one stream and not yet know that the last one is closed.
    pub(crate) fn refuse(&mut self, now: Moment) {
        self.due = std::mem::take(&mut self.is_immediate).then(|| now.after(PAUSE));
    }
}

#[cfg(test)]
mod tests {
    use tollbook_base::clock::Clock;

    use super::*;

    #[test]
    fn only_a_server_that_keeps_ending_its_stream_causes_a_pause() {
        let now = Clock::default().moment();
        let mut stream = ServerStream::new(now);
        for _ in 0..=SHORT_LIVED_MAX {
            assert!(stream.begin(now));
            assert!(!stream.begin(now.after(PAUSE)), "it is already open");
            stream.end(now);
        }
        assert!(!stream.begin(now.after(PAUSE / 2)));
        assert!(stream.begin(now.after(PAUSE)));
        stream.end(now.after(PAUSE * 2));
        assert!(stream.begin(now.after(PAUSE * 2)));
    }

    #[test]
    fn a_rejection_is_final_unless_it_directly_follows_a_stream() {
        let now = Clock::default().moment();
        let mut stream = ServerStream::new(now);
        assert!(stream.begin(now));
        stream.refuse(now);
        assert!(!stream.is_due(now.after(PAUSE)));

        let mut stream = ServerStream::new(now);
        assert!(stream.begin(now));
        stream.end(now);
        assert!(stream.begin(now));
        stream.refuse(now);
        assert!(!stream.is_due(now));
        assert!(stream.begin(now.after(PAUSE)));
        stream.refuse(now.after(PAUSE));
        assert!(!stream.is_due(now.after(PAUSE * 10)));
    }
}
