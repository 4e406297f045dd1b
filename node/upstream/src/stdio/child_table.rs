//! The running stdio servers and event streams, with their limits and the backoff of failing ones.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tollbook_base::clock::Moment;
use tollbook_commands::command::ServerId;

use super::child::Child;
use super::{ProcessOwner, StdioFailure};

/// The longest backoff for a server that exits before it responds.
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The most processes of one grant, so that no grant can take all slots.
const OF_ONE_GRANT_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct ChildTable {
    pub(super) running: Vec<Arc<Child>>,
    /// The backoff of servers that exit before they respond, by server and revision.
    pub(super) failing: HashMap<(ServerId, u64), Failing>,
    pub(super) closed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Failing {
    pub(super) times: u32,
    pub(super) until: Moment,
}

impl ChildTable {
    /// At a limit, stops the longest idle server of the same kind, because the new client needs the
    /// slot more.
    pub(super) fn make_room(
        &mut self,
        holder: ProcessOwner,
        is_alike: impl Fn(&Child) -> bool,
        processes: usize,
    ) -> Result<(), StdioFailure> {
        let alike = |child: &&Arc<Child>| is_alike(child);
        let theirs = |child: &&Arc<Child>| child.holder.grant == holder.grant;
        let all = || self.running.iter().filter(alike);
        let of_one = all().filter(theirs).count() >= OF_ONE_GRANT_MAX;
        if !of_one && all().count() < processes {
            return Ok(());
        }
        let idle = |child: &Arc<Child>| Some((child.idle_since()?, Arc::clone(child)));
        let may_go = all().filter(|child| !of_one || theirs(child));
        let oldest = may_go.filter_map(idle).min_by_key(|(since, _)| *since);
        let Some((_, oldest)) = oldest else {
            return Err(StdioFailure::Full { processes });
        };
        oldest.end.cancel();
        self.running.retain(|child| !Arc::ptr_eq(child, &oldest));
        Ok(())
    }

    /// Removes the servers that have ended, and updates the backoff of those that keep failing.
    pub(super) fn forget_ended(&mut self, now: Moment) {
        let Self { running, failing, .. } = self;
        running.retain(|child| {
            if !child.end.is_cancelled() {
                return true;
            }
            let stdio = (child.holder.server, child.holder.revision);
            if child.has_failed() {
                let times = failing.get(&stdio).map_or(1, |f| f.times.saturating_add(1));
                let wait = Duration::from_secs(1_u64 << times.min(6)).min(RESTART_PAUSE_MAX);
                let until = now.after(wait);
                failing.insert(stdio, Failing { times, until });
            } else {
                failing.remove(&stdio);
            }
            false
        });
        // Forget the failures of a server that is no longer being called.
        failing.retain(|_, failing| failing.until.after(RESTART_PAUSE_MAX) > now);
    }
}
