//! What a call counts and leaves behind even if the policy denies it. An auditor tests calls that
//! have run.

use alloc::vec::Vec;

use crate::compile::{LimitPlan, Plan, Policy};
use crate::decide::charge;
use crate::inputs::CallInputs;
use crate::json::Value;
use crate::marks::CallMarks;
use crate::verdict::Charge;

/// The effects of a call on later ones.
#[derive(Debug, Default)]
pub struct CallEffects {
    pub charges: Vec<Charge>,
    pub marks: Vec<CallMarks>,
    /// The marks whose values cannot be read.
    pub unread_marks: Vec<CallMarks>,
}

impl Policy {
    pub(crate) fn plans_of(&self, tool: &str) -> impl Iterator<Item = &Plan> {
        self.plan(tool).into_iter().chain([&self.star])
    }

    /// Whether any rule can deny a call of this tool, or ask for its approval.
    pub fn restricts(&self, tool: &str) -> bool {
        let has_rules = |plan: &Plan| {
            let counts = [&plan.require, &plan.deny_if, &plan.deferred].map(|rules| rules.len());
            counts != [0; 3] || !plan.limits.is_empty() || plan.only.is_some()
        };
        !self.offers(tool) || self.needs_schema(tool) || self.plans_of(tool).any(has_rules)
    }

    /// Whether the policy has rules for this tool's results.
    pub fn filters_results(&self, tool: &str) -> bool {
        self.plans_of(tool).any(|plan| !plan.results.is_empty())
    }

    /// Whether the policy gives this label to the results of any tool.
    pub fn assigns_label(&self, label: &str) -> bool {
        self.plans().any(|plan| plan.labels.iter().any(|own| own == label))
    }

    /// `arguments` is `None` if they are unknown.
    pub fn effects(&self, tool: &str, arguments: Option<Value<'_>>) -> CallEffects {
        let limits = self.plans_of(tool).flat_map(|plan| &plan.limits);
        let charge_of = |limit: &LimitPlan| {
            let unknown = Some(Charge { limit: limit.row, amount: None });
            charge(limit, arguments, CallInputs::UNKNOWN).unwrap_or(unknown)
        };
        let charges = match arguments {
            Some(_) => limits.filter_map(charge_of).collect(),
            None => self.possible_charges(tool),
        };
        let mut effects = CallEffects { charges, ..CallEffects::default() };
        for (rule, mark) in self.plans_of(tool).flat_map(|plan| &plan.marks) {
            match arguments.and_then(|_| mark.read(*rule, arguments)) {
                Some(marks) => effects.marks.push(marks),
                None => effects.unread_marks.extend(mark.read(*rule, None)),
            }
        }
        effects
    }
}
