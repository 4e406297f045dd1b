//! Pauses the starts of an owner whose process keeps exiting before its first result.

use std::collections::BTreeMap;
use std::time::Duration;

use tollbook_base::clock::Moment;

use super::terms::Tenant;
use crate::stdio::{ProcessOwner, StdioFailure};

const START_PAUSE_MAX: Duration = Duration::from_secs(60);

/// All that can make one start fail where another succeeds.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StartConditions {
    owner: ProcessOwner,
    credentials: Vec<(String, u64)>,
    /// Some older servers exit at a request of the modern era.
    is_modern: bool,
}

#[derive(Debug)]
struct StartPause {
    failures: u32,
    until: Moment,
}

#[derive(Debug, Default)]
pub(super) struct StartBackoff(BTreeMap<StartConditions, StartPause>);

impl StartConditions {
    fn of(tenant: &Tenant) -> Self {
        Self {
            owner: tenant.owner,
            credentials: tenant.credentials.clone(),
            is_modern: tenant.session.is_modern(),
        }
    }
}

impl StartBackoff {
    pub(super) fn check(&self, tenant: &Tenant, now: Moment) -> Result<(), StdioFailure> {
        match self.0.get(&StartConditions::of(tenant)).filter(|pause| now < pause.until) {
            Some(pause) => {
                Err(StdioFailure::Fails { times: pause.failures, left: pause.until.left(now) })
            }
            None => Ok(()),
        }
    }

    pub(super) fn fail(&mut self, tenant: &Tenant, now: Moment) {
        let first = StartPause { failures: 0, until: now };
        let pause = self.0.entry(StartConditions::of(tenant)).or_insert(first);
        // Processes that were started together count as one failure.
        if pause.until <= now {
            pause.failures = pause.failures.saturating_add(1);
            let length = Duration::from_secs(1 << pause.failures.min(6));
            pause.until = now.after(length.min(START_PAUSE_MAX));
        }
    }

    pub(super) fn succeed(&mut self, tenant: &Tenant) {
        self.0.remove(&StartConditions::of(tenant));
    }

    /// Forgets the failures of these owners, and of those that have stopped trying.
    pub(super) fn forget(&mut self, is_selected: impl Fn(&ProcessOwner) -> bool, now: Moment) {
        self.0.retain(|conditions, pause| {
            now < pause.until.after(START_PAUSE_MAX) && !is_selected(&conditions.owner)
        });
    }
}
