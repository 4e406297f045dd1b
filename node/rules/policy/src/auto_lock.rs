//! A policy's `auto_lock` section: rules that lock a grant or its user for a while.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// One rule of `auto_lock`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoLock {
    /// The rule's position in the list.
    pub index: u32,
    pub trigger: LockTrigger,
    /// Whether the lock is on the grant's user, and not only on the grant.
    pub locks_user: bool,
    /// How long the lock lasts.
    pub seconds: u32,
}

/// What sets off an automatic lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockTrigger {
    /// This many of the policy's denials within a sliding window.
    Denials { count: u32, seconds: u32 },
    /// The first call of one of these tools, which is denied too.
    Tools(Vec<Box<str>>),
}

impl AutoLock {
    /// The rule's name, which is also its JSON pointer.
    pub fn name(&self) -> String {
        format!("/auto_lock/{}", self.index)
    }

    /// Whether a call of this tool sets the rule off at once.
    pub fn names(&self, tool: &str) -> bool {
        matches!(&self.trigger, LockTrigger::Tools(tools) if tools.iter().any(|it| **it == *tool))
    }
}

/// Counts one grant's denials in a test or a replay. A node counts them in the replicated state.
#[derive(Clone, Debug, Default)]
pub struct DenialWindows {
    /// For each rule, the times of the denials in its window, in microseconds.
    times: BTreeMap<u32, Vec<u64>>,
}

impl DenialWindows {
    /// Counts a denial at the time `now_us`, and returns the rules that it sets off.
    pub fn count<'r>(&mut self, rules: &'r [AutoLock], now_us: u64) -> Vec<&'r AutoLock> {
        let is_reached = |rule: &&AutoLock| {
            let LockTrigger::Denials { count, seconds } = rule.trigger else {
                return false;
            };
            let times = self.times.entry(rule.index).or_default();
            times.retain(|time| now_us.saturating_sub(*time) < u64::from(seconds) * 1_000_000);
            times.push(now_us);
            times.len() >= count as usize && self.times.remove(&rule.index).is_some()
        };
        rules.iter().filter(is_reached).collect()
    }
}
