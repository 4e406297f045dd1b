//! Policy test coverage: which rules decided a call, and how each condition evaluated.

use std::collections::BTreeMap;

use serde::Serialize;

use tollbook_policy::json::{ProfileLimits, Value, parse};
use tollbook_policy::{Policy, Trace, Truth};

/// Coverage by policy file.
pub(super) type Coverages = BTreeMap<std::path::PathBuf, Coverage>;

/// How the test cases exercised one policy's rules, in document order.
#[derive(Debug, Default, Serialize)]
pub(super) struct Coverage {
    pub(super) policy: String,
    pub(super) rules: Vec<DenyingRule>,
    pub(super) conditions: Vec<ConditionCoverage>,
}

/// Something that can deny: a name in `hide`, a `deny`, an `only`, a rule or a limit.
#[derive(Debug, Serialize)]
pub(super) struct DenyingRule {
    /// The rule's display name.
    pub(super) rule: String,
    /// Its JSON Pointer (RFC 6901).
    pub(super) pointer: String,
    /// Calls that it denied.
    pub(super) denied: u64,
}

/// How often one condition had each result.
#[derive(Debug, Serialize)]
pub(super) struct ConditionCoverage {
    pub(super) rule: String,
    pub(super) pointer: String,
    #[serde(rename = "true")]
    pub(super) held: u64,
    #[serde(rename = "false")]
    pub(super) failed: u64,
    pub(super) indeterminate: u64,
}

impl Coverage {
    /// The initial coverage of a policy, with all counts at zero.
    pub(super) fn new(name: String, text: &str, policy: &Policy) -> Self {
        let mut coverage = Self { policy: name, ..Self::default() };
        let json = parse(text.to_owned(), &ProfileLimits::CALL);
        let hide = json.iter().filter_map(|json| json.root().get("hide"));
        for (index, name) in hide.flat_map(Value::elements).enumerate() {
            let rule = format!("/hide/{}", name.as_str().unwrap_or_default());
            coverage.add(rule, format!("/hide/{index}"));
        }
        for row in policy.rules() {
            let rule = row.pointer.rsplit_once("/conditions/");
            if rule.is_some() {
                coverage.conditions.push(ConditionCoverage {
                    rule: row.rule.clone(),
                    pointer: row.pointer.clone(),
                    held: 0,
                    failed: 0,
                    indeterminate: 0,
                });
            }
            let pointer = rule.map_or(&*row.pointer, |(rule, _)| rule);
            // A rule is named after its first condition.
            if coverage.rules.last().is_none_or(|last| last.pointer != pointer) {
                coverage.add(row.rule.clone(), pointer.to_owned());
            }
        }
        // A limit that asks is among the rules too.
        for row in policy.limits().iter().filter(|row| !row.asks) {
            coverage.add(row.rule.clone(), row.pointer.clone());
        }
        coverage
    }

    fn add(&mut self, rule: String, pointer: String) {
        self.rules.push(DenyingRule { rule, pointer, denied: 0 });
    }

    /// Adds one call's trace to the counts.
    pub(super) fn count(&mut self, trace: &Trace<'_, '_>) {
        let mut at: BTreeMap<&str, Truth> = BTreeMap::new();
        for step in &trace.steps {
            for condition in step.rules.iter().flat_map(|rule| &rule.conditions) {
                at.insert(&condition.row.pointer, condition.truth);
            }
        }
        for evaluated in &mut self.conditions {
            match at.get(&*evaluated.pointer) {
                Some(Truth::True) => evaluated.held += 1,
                Some(Truth::False) => evaluated.failed += 1,
                Some(Truth::Indeterminate) => evaluated.indeterminate += 1,
                None => {}
            }
        }
        if let Some(denied) = &trace.denied {
            self.count_denial(&denied.rule, denied.pointer.as_deref());
        }
    }

    /// Counts the rule that has denied a call.
    pub(super) fn count_denial(&mut self, rule: &str, pointer: Option<&str>) {
        let pointer = pointer.unwrap_or_default();
        let of_rule = pointer.rsplit_once("/conditions/").map(|(rule, _)| rule);
        let decided = self.rules.iter_mut().find(|covered| match pointer {
            // A denial by `hide` points at the whole list, so match the entry by name.
            "/hide" => covered.rule == rule && covered.pointer.starts_with("/hide/"),
            _ => covered.pointer == pointer || Some(&*covered.pointer) == of_rule,
        });
        if let Some(covered) = decided {
            covered.denied += 1;
        }
    }

    /// The rules that denied no call.
    pub(super) fn missed(&self) -> impl Iterator<Item = &DenyingRule> {
        self.rules.iter().filter(|covered| covered.denied == 0)
    }

    /// Conditions that were evaluated, but were never true or always true.
    pub(super) fn one_sided(&self) -> impl Iterator<Item = &ConditionCoverage> {
        self.conditions.iter().filter(|evaluated| {
            let other = evaluated.failed + evaluated.indeterminate;
            (evaluated.held == 0) != (other == 0)
        })
    }
}
