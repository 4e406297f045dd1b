//! What the audit log records of a call under several policies. A guardrail can only add to it, and
//! adds only what it states.

use super::PolicyStack;
use crate::audit::{AuditLevel, Capture, CaptureRule};
use crate::json::Value;
use crate::limits::LARGE_BYTES_PER_DAY;

impl PolicyStack {
    /// The highest level that a policy states for this tool.
    pub fn audit_level(&self, tool: &str) -> AuditLevel {
        let stated = self.guardrails().iter().filter_map(|it| {
            let audit = &it.policy.audit;
            // A payload is bound to its record by a commitment.
            let needed = at_least(it.policy.capture(Some(tool))).map(|_| AuditLevel::Commit);
            audit.of_tool(tool).level.or(audit.fields.level).max(needed)
        });
        stated.fold(self.own.audit_level(tool), AuditLevel::max)
    }

    /// What is captured of a tool's calls; without a tool, of the other methods.
    pub fn capture(&self, tool: Option<&str>) -> CaptureRule {
        let mut rule = self.own.capture(tool);
        for more in self.guardrails().iter().map(|it| it.policy.capture(tool)) {
            rule.at_least = rule.at_least.max(at_least(more));
            rule.required |= more.required;
        }
        rule.omits &= rule.at_least.is_none();
        rule
    }

    /// The values that any policy has recorded in plain text, those of the guardrails first.
    pub fn audit_shown<'d>(
        &self,
        arguments: Option<Value<'d>>,
    ) -> impl Iterator<Item = (&str, Value<'d>)> {
        let policies = self.guardrails().iter().map(|it| &it.policy).chain([&self.own]);
        policies.flat_map(move |it| it.audit_shown(arguments))
    }

    /// The bytes that the payloads of one grant's denied calls may take in a day.
    pub fn denied_bytes_per_day(&self) -> u64 {
        let stated = self.guardrails().iter().filter_map(|it| it.policy.audit.denied_bytes);
        stated.fold(self.own.denied_bytes_per_day(), u64::max)
    }

    /// The bytes that the large payloads of one grant's other calls may take in a day. Beyond them
    /// calls are denied, so a guardrail can only lower it.
    pub fn large_bytes_per_day(&self) -> u64 {
        let stated = self.guardrails().iter().filter_map(|it| it.policy.audit.large_bytes);
        stated.fold(self.own.audit.large_bytes.unwrap_or(LARGE_BYTES_PER_DAY), u64::min)
    }
}

fn at_least(rule: CaptureRule) -> Option<Capture> {
    let stated = rule.capture.filter(|it| *it > Capture::None);
    stated.or_else(|| rule.required.then_some(Capture::Arguments))
}
