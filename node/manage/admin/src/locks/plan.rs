//! Mentions locks in a plan. Configuration files neither place nor remove them.

use crate::declarative::plan::Planner;

/// The most locks that a plan names.
const NAMED_MAX: usize = 10;

impl Planner<'_> {
    pub(crate) fn mention_locks(&mut self) {
        let state = self.state;
        let now = self.context.now;
        let effective = || state.effective_locks(now);
        for lock in effective().take(NAMED_MAX) {
            let id = lock.terms.id;
            let title = state.lock_title(&lock.terms.target);
            self.warn(format!("lock {id} ({title}) stays in place while its target exists"));
        }
        let more = effective().skip(NAMED_MAX).count();
        if more > 0 {
            self.warn(format!("more locks stay in place ({more}); see `tollbook lock list`"));
        }
    }
}
