//! Finds the locks that a draft policy's `auto_lock` would have placed.

use std::collections::HashMap;

use tollbook_audit::read::IntentView;
use tollbook_policy::{AutoLock, DenialWindows, Policy};
use tollbook_state::UserKey;

#[derive(Debug, Default)]
pub(super) struct LockReplay {
    denials: HashMap<LockedParty, DenialWindows>,
    /// The end of each lock, and its rule.
    locks: HashMap<LockedParty, (u64, String)>,
    pub(super) placed: u64,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum LockedParty {
    /// By name, which the parts of a grant share up to the slash.
    Grant(String),
    User(String),
}

fn party(call: &IntentView<'_>, locks_user: bool) -> LockedParty {
    match call.owner.as_deref() {
        Some(user) if locks_user => LockedParty::User(UserKey::of(user).into()),
        _ => LockedParty::Grant(call.label.split('/').next().unwrap_or_default().to_owned()),
    }
}

impl LockReplay {
    /// The rule of the lock that denies this call: a real one, or one of the draft.
    pub(super) fn denies(&mut self, draft: &Policy, call: &IntentView<'_>) -> Option<String> {
        if call.reason() == Some("locked") {
            return call.rule().map(String::from);
        }
        if draft.auto_locks().is_empty() {
            return None;
        }
        self.active(call).or_else(|| {
            let tool = call.tool.as_deref()?;
            for rule in draft.auto_locks().iter().filter(|rule| rule.names(tool)) {
                self.place(rule, call);
            }
            self.active(call)
        })
    }

    /// Counts a call that a rule of the draft denies.
    pub(super) fn count(&mut self, draft: &Policy, call: &IntentView<'_>) {
        if call.tool.is_some() && !draft.auto_locks().is_empty() {
            let denials = self.denials.entry(party(call, false)).or_default();
            for rule in denials.count(draft.auto_locks(), call.t) {
                self.place(rule, call);
            }
        }
    }

    fn active(&self, call: &IntentView<'_>) -> Option<String> {
        let locks = [true, false].map(|locks_user| self.locks.get(&party(call, locks_user)));
        let active = locks.into_iter().flatten().find(|(until, _)| call.t < *until);
        active.map(|(_, rule)| rule.clone())
    }

    fn place(&mut self, rule: &AutoLock, call: &IntentView<'_>) {
        let until = call.t.saturating_add(u64::from(rule.seconds) * 1_000_000);
        let lock = self.locks.entry(party(call, rule.locks_user)).or_default();
        if lock.0 < until {
            *lock = (until, rule.name());
        }
        self.placed += 1;
    }
}
