//! Sessions of legacy clients.

use std::collections::{HashMap, VecDeque};

use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use super::LegacyVersion;

/// The most open sessions. Beyond this the oldest is evicted, since many clients never end theirs.
const SESSIONS_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct SampleSessions {
    open: Mutex<OpenSessions>,
}

#[derive(Debug, Default)]
struct OpenSessions {
    versions: HashMap<Uuid, LegacyVersion>,
    order: VecDeque<Uuid>,
}

impl SampleSessions {
    pub(super) fn start(&self, version: LegacyVersion) -> Uuid {
        let id = Uuid::new_v4();
        let mut open = self.lock();
        open.versions.insert(id, version);
        open.order.push_back(id);
        if open.order.len() > SESSIONS_MAX
            && let Some(oldest) = open.order.pop_front()
        {
            open.versions.remove(&oldest);
        }
        id
    }

    pub(super) fn version(&self, id: &Uuid) -> Option<LegacyVersion> {
        self.lock().versions.get(id).copied()
    }

    /// Ends a session, and returns whether it existed.
    pub(super) fn end(&self, id: &Uuid) -> bool {
        // Its ID stays in `order` until it is evicted.
        self.lock().versions.remove(id).is_some()
    }

    fn lock(&self) -> MutexGuard<'_, OpenSessions> {
        self.open.lock()
    }
}
