//! Validates a policy's `auto_lock` section.

use alloc::format;
use alloc::vec::Vec;

use super::control::ask_seconds;
use super::fields::Checker;
use crate::auto_lock::{AutoLock, LockTrigger};
use crate::constant::number;
use crate::finding::code;
use crate::json::Value;
use crate::limits::{AUTO_LOCKS, LOCK_DENIALS};

const RULE: &str = "a rule of `auto_lock`";

impl<'d> Checker<'d> {
    pub(super) fn auto_locks(&mut self, value: Value<'d>) -> Vec<AutoLock> {
        let rules = self.list(value, "`auto_lock`");
        if rules.len() > AUTO_LOCKS {
            let message = format!("`auto_lock` is over its limit of {AUTO_LOCKS} rules");
            self.findings.error(code::AUTO_LOCK, value, message);
        }
        (0..).zip(rules).filter_map(|(index, rule)| self.auto_lock(index, rule)).collect()
    }

    fn auto_lock(&mut self, index: u32, rule: Value<'d>) -> Option<AutoLock> {
        let known = ["denials", "within", "tools", "lock", "for"];
        let [denials, within, tools, lock, time] = self.fields(rule, RULE, known)?;
        for name in ["lock", "for"].into_iter().filter(|name| rule.get(name).is_none()) {
            self.missing(rule, RULE, name);
        }
        let targets = [("grant", false), ("user", true)];
        let locks_user = lock.and_then(|it| self.word(it, "`lock`", code::AUTO_LOCK, &targets));
        let seconds = time.and_then(|time| self.lock_duration(time, "for"));
        let trigger = match (denials, within, tools) {
            (Some(denials), Some(within), None) => {
                let count = number(denials).and_then(|it| u32::try_from(it.as_whole()?).ok());
                let count = count.filter(|count| (1..=LOCK_DENIALS).contains(count));
                let fault = format!("`denials` must be a whole number from 1 to {LOCK_DENIALS}");
                let count = self.or_error(count, code::AUTO_LOCK, denials, &fault);
                let seconds = self.lock_duration(within, "within")?;
                LockTrigger::Denials { count: count?, seconds }
            }
            (None, None, Some(tools)) => {
                self.filled_list(tools, "`tools`").first()?;
                let names = self.names(tools, "`tools`");
                for (place, _) in names.iter().filter(|(_, name)| **name == *"*") {
                    let message = "`auto_lock` does not accept the wildcard `*`; name each tool";
                    self.findings.error(code::STAR, *place, message.into());
                }
                LockTrigger::Tools(names.into_iter().map(|(_, name)| name).collect())
            }
            _ => {
                let fault = format!("{RULE} needs either `denials` and `within`, or `tools`");
                return self.or_error(None, code::AUTO_LOCK, rule, &fault);
            }
        };
        Some(AutoLock { index, trigger, locks_user: locks_user?, seconds: seconds? })
    }

    fn lock_duration(&mut self, time: Value<'d>, name: &str) -> Option<u32> {
        let fault = format!("`{name}` must be a duration from \"1m\" to \"7d\", such as \"4h\"");
        self.or_error(ask_seconds(time), code::AUTO_LOCK, time, &fault)
    }
}
