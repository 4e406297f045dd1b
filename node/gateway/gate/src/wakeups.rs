//! Lets idle streams sleep. Each stream names its triggers, and one task wakes the streams whose
//! triggers have fired. That task runs on the call threads, so that it never delays consensus.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;

use tollbook_base::clock::{Clock, Moment};
use tollbook_raft::Replica;
use tollbook_state::{Micros, State, Topic};

/// The clocks are polled, because a timer would miss a jump of the wall clock.
const CLOCKS_READ_EVERY: Duration = Duration::from_millis(250);
/// How many sleepers are woken before calls get a turn.
const WOKEN_AT_ONCE: usize = 32;

/// A reason to wake a sleeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trigger {
    At(Moment),
    /// A time of the wall clock or the Raft log, whichever reaches it first.
    Expiry(Micros),
    /// A change of the subject with this hash. A collision only causes a needless check.
    Change(u64),
}

impl Trigger {
    /// A change of a [`Topic`], or of a subject for which this node calls [`Wakeups::announce`].
    pub(crate) fn on(subject: &impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        subject.hash(&mut hasher);
        Self::Change(hasher.finish())
    }
}

/// Sleepers by their IDs.
type Alarms = BTreeMap<u64, Arc<Notify>>;

/// The sleepers of a node.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    /// By trigger and the sleeper's ID.
    sleepers: Mutex<BTreeMap<(Trigger, u64), Arc<Notify>>>,
    next_id: AtomicU64,
    announced: Mutex<BTreeSet<Trigger>>,
    has_announced: Notify,
}

impl Wakeups {
    /// Has the sleepers of a subject woken. Call it after the change is visible.
    pub(crate) fn announce(&self, subject: &impl Hash) {
        self.announced.lock().insert(Trigger::on(subject));
        self.has_announced.notify_one();
    }

    /// Wakes sleepers until it is cancelled.
    pub(crate) async fn run(&self, replica: &Replica, clock: Clock) {
        let mut changes = replica.changes(|_| true);
        // A stream may have opened before that subscription.
        self.announce(&Topic::All);
        let mut ticks = tokio::time::interval(CLOCKS_READ_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Sleepers are woken in rounds, so that repeated changes starve none of them.
        let mut round = Alarms::new();
        let mut next_round = Alarms::new();
        loop {
            tokio::select! {
                changed = changes.next() => {
                    for topic in changed.topics() {
                        self.fire(Trigger::on(topic), &mut next_round);
                    }
                }
                () = self.has_announced.notified() => {
                    let announced = std::mem::take(&mut *self.announced.lock());
                    for trigger in announced {
                        self.fire(trigger, &mut next_round);
                    }
                }
                _ = ticks.tick() => {
                    let wall = replica.now().max(replica.read(State::now));
                    next_round.extend(self.take_due(clock.moment(), wall));
                }
                () = std::future::ready(()), if !round.is_empty() || !next_round.is_empty() => {}
            }
            if round.is_empty() {
                round = std::mem::take(&mut next_round);
            }
            for (_, alarm) in std::iter::from_fn(|| round.pop_first()).take(WOKEN_AT_ONCE) {
                alarm.notify_one();
            }
            tokio::task::yield_now().await;
        }
    }

    /// Wakes a few sleepers at once, so that a revocation does not wait behind a change for all.
    /// Adds the others to `later`.
    fn fire(&self, trigger: Trigger, later: &mut Alarms) {
        let sleepers = self.sleepers.lock();
        let found = sleepers.range((trigger, 0)..=(trigger, u64::MAX));
        let found = Vec::from_iter(found.map(|((_, id), alarm)| (*id, Arc::clone(alarm))));
        drop(sleepers);
        let mut found = found.into_iter();
        found.by_ref().take(WOKEN_AT_ONCE).for_each(|(_, alarm)| alarm.notify_one());
        later.extend(found);
    }

    fn take_due(&self, now: Moment, wall: Micros) -> Vec<(u64, Arc<Notify>)> {
        let mut sleepers = self.sleepers.lock();
        let passed = ..=(Trigger::At(now), u64::MAX);
        let mut due = Vec::from_iter(sleepers.extract_if(passed, |_, _| true));
        let expired = (Trigger::Expiry(Micros(0)), 0)..=(Trigger::Expiry(wall), u64::MAX);
        due.extend(sleepers.extract_if(expired, |_, _| true));
        due.into_iter().map(|((_, id), alarm)| (id, alarm)).collect()
    }
}

/// One stream's place among the sleepers.
#[derive(Debug)]
pub(crate) struct Sleeper<'a> {
    wakeups: &'a Wakeups,
    id: u64,
    alarm: Arc<Notify>,
    /// In order.
    triggers: Vec<Trigger>,
}

impl<'a> Sleeper<'a> {
    /// The first sleep ends at once. Any holder of `alarm` can also wake the sleeper.
    pub(crate) fn new(wakeups: &'a Wakeups, alarm: Arc<Notify>) -> Self {
        alarm.notify_one();
        let id = wakeups.next_id.fetch_add(1, Ordering::Relaxed);
        Self { wakeups, id, alarm, triggers: Vec::new() }
    }

    /// Replaces the triggers. A new subject may have changed since the caller looked at it, so the
    /// next sleep then ends at once.
    pub(crate) fn wake_on(&mut self, mut triggers: Vec<Trigger>) {
        triggers.push(Trigger::on(&Topic::All));
        triggers.sort_unstable();
        // Only the earliest time of each clock matters.
        triggers.dedup_by(|later, earlier| match (*earlier, *later) {
            (Trigger::At(_), Trigger::At(_)) | (Trigger::Expiry(_), Trigger::Expiry(_)) => true,
            _ => earlier == later,
        });
        let mut sleepers = self.wakeups.sleepers.lock();
        for old in self.triggers.iter().filter(|old| triggers.binary_search(old).is_err()) {
            sleepers.remove(&(*old, self.id));
        }
        for trigger in &triggers {
            if let Trigger::Change(_) = trigger {
                if self.triggers.binary_search(trigger).is_ok() {
                    continue;
                }
                self.alarm.notify_one();
            }
            sleepers.insert((*trigger, self.id), Arc::clone(&self.alarm));
        }
        self.triggers = triggers;
    }

    /// Returns once a trigger has fired since the last sleep. Cancelling it loses nothing.
    pub(crate) async fn sleep(&self) {
        self.alarm.notified().await;
    }
}

impl Drop for Sleeper<'_> {
    fn drop(&mut self) {
        let mut sleepers = self.wakeups.sleepers.lock();
        for trigger in &self.triggers {
            sleepers.remove(&(*trigger, self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn is_woken(sleeper: &Sleeper<'_>) -> bool {
        sleeper.sleep().now_or_never().is_some()
    }

    #[test]
    fn a_sleeper_wakes_only_for_its_own_subjects_and_once_for_a_new_one() {
        let wakeups = Wakeups::default();
        let mut sleeper = Sleeper::new(&wakeups, Arc::default());
        assert!(is_woken(&sleeper));
        for is_new in [true, false] {
            sleeper.wake_on(vec![Trigger::on(&Topic::Vault)]);
            assert_eq!(is_woken(&sleeper), is_new);
        }
        for (topic, wakes) in [(Topic::Cluster, false), (Topic::Vault, true), (Topic::All, true)] {
            wakeups.fire(Trigger::on(&topic), &mut Alarms::new());
            assert_eq!(is_woken(&sleeper), wakes, "{topic:?}");
        }
        drop(sleeper);
        assert!(wakeups.sleepers.lock().is_empty());
    }

    #[test]
    fn the_earliest_time_of_each_clock_is_due_once() {
        let wakeups = Wakeups::default();
        let now = Clock::default().moment();
        let later = now.after(Duration::from_secs(1));
        let mut sleeper = Sleeper::new(&wakeups, Arc::default());
        let expiry = |time| Trigger::Expiry(Micros(time));
        sleeper.wake_on(vec![expiry(9), Trigger::At(later), expiry(5)]);
        for (moment, wall, due) in [(now, 4, 0), (now, 5, 1), (later, 5, 1), (later, 9, 0)] {
            assert_eq!(wakeups.take_due(moment, Micros(wall)).len(), due);
        }
    }
}
