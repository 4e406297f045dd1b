//! Publishes the topics that applied entries have changed.
//!
//! Publishing wakes every subscriber on the consensus thread, so feeds are for a node's few
//! background tasks. One of them passes the changes on to the clients' streams.

use std::sync::Arc;

use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{broadcast, watch};

use tollbook_state::{Changed, Topic};

/// A subscriber that is more changes behind than this is told that anything may have changed.
const QUEUED_CHANGES_MAX: usize = 1024;

/// The sending side of all feeds. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct ChangePublisher {
    changes: broadcast::Sender<Arc<Changed>>,
    locks: watch::Sender<()>,
}

impl ChangePublisher {
    pub(crate) fn new() -> Self {
        Self { changes: broadcast::Sender::new(QUEUED_CHANGES_MAX), locks: watch::Sender::new(()) }
    }

    pub(crate) fn publish(&self, changed: Changed) {
        if changed.includes(&Topic::Locks) {
            self.locks.send_replace(());
        }
        // This fails only if there is no subscriber.
        drop(self.changes.send(Arc::new(changed)));
    }

    pub(crate) fn subscribe(&self, is_wanted: fn(&Topic) -> bool) -> ChangeFeed {
        ChangeFeed { changes: self.changes.subscribe(), is_wanted }
    }

    pub(crate) fn locks(&self) -> watch::Receiver<()> {
        self.locks.subscribe()
    }
}

/// A subscription to some topics, and always to [`Topic::All`].
#[derive(Debug)]
pub struct ChangeFeed {
    changes: broadcast::Receiver<Arc<Changed>>,
    is_wanted: fn(&Topic) -> bool,
}

impl ChangeFeed {
    /// Waits until a wanted topic changes, and returns all that have. Cancelling it loses nothing.
    pub async fn next(&mut self) -> Changed {
        let mut wanted = Changed::default();
        while wanted.is_empty() {
            match self.changes.recv().await {
                Ok(changed) => self.add_wanted(&changed, &mut wanted),
                Err(RecvError::Lagged(_)) => wanted = Changed::all(),
                Err(RecvError::Closed) => std::future::pending().await,
            }
        }
        self.add_queued(&mut wanted);
        wanted
    }

    /// Adds the wanted topics that have changed already, without waiting.
    pub fn add_queued(&mut self, wanted: &mut Changed) {
        for _ in 0..QUEUED_CHANGES_MAX {
            match self.changes.try_recv() {
                Ok(changed) => self.add_wanted(&changed, wanted),
                Err(TryRecvError::Lagged(_)) => *wanted = Changed::all(),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }

    fn add_wanted(&self, changed: &Changed, wanted: &mut Changed) {
        let is_wanted = |topic: &&Topic| **topic == Topic::All || (self.is_wanted)(topic);
        wanted.extend(changed.topics().filter(is_wanted).cloned());
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn only(topic: Topic) -> Changed {
        let mut changed = Changed::default();
        changed.extend([topic]);
        changed
    }

    #[test]
    fn a_feed_has_only_its_topics_unless_it_falls_behind() {
        let publisher = ChangePublisher::new();
        let mut feed = publisher.subscribe(|topic| *topic == Topic::Vault);
        publisher.publish(only(Topic::Cluster));
        assert_eq!(feed.next().now_or_never(), None);
        publisher.publish(only(Topic::Vault));
        assert_eq!(feed.next().now_or_never(), Some(only(Topic::Vault)));
        for _ in 0..=QUEUED_CHANGES_MAX {
            publisher.publish(only(Topic::Cluster));
        }
        assert_eq!(feed.next().now_or_never(), Some(Changed::all()));
    }
}
