//! Warns about response filters, data labels and approval rules that can never have an effect.

use alloc::collections::BTreeSet;
use alloc::format;

use super::{LintedTool, Placed, conditions, placed};
use crate::constant::number;
use crate::digest::digest;
use crate::finding::{Findings, code};
use crate::json::Value;
use crate::model::{Condition, Operator, Rule};

/// The budget of bytes to compare for a whole policy. Tools that exceed it skip the comparisons.
const COMPARED_BYTES_MAX: usize = 8 << 20;

pub(super) fn lint<'d>(
    findings: &mut Findings<'d>,
    entries: &[LintedTool<'d>],
    is_brought: &dyn Fn(&str) -> bool,
) {
    let star = entries.iter().find(|entry| entry.is_star());
    let labels = entries.iter().flat_map(|entry| &entry.tool.labels);
    let mut known: BTreeSet<&str> = labels.map(|label| &**label).collect();
    let mut left = COMPARED_BYTES_MAX;
    for entry in entries {
        if entry.deferred.is_empty() && entry.tool.results.is_empty() {
            continue;
        }
        for condition in entry.deferred.iter().copied().flat_map(conditions) {
            if let Some((label, _)) = condition.read.seen()
                && known.insert(label)
                && !is_brought(label)
            {
                let message = format!(
                    "no policy gives a result the label `{label}`, so its counter stays at 0"
                );
                let help = "add it to `labels` of the tools that return such data";
                findings.warning(code::WARN_NO_LABEL, condition.value, message, help);
            }
        }
        let star = if entry.is_star() { None } else { star };
        let both = star.into_iter().chain([entry]);
        let bytes: usize = both.clone().map(|one| one.value.raw().len()).sum();
        let parts: usize = both.clone().map(|one| one.conditions() + one.tool.results.len()).sum();
        let Some(rest) = left.checked_sub(bytes.saturating_mul(parts)) else {
            continue;
        };
        left = rest;
        for other in both {
            useless_asks(findings, entry, other);
            useless_redactions(findings, entry, other);
        }
    }
}

fn useless_asks<'d>(findings: &mut Findings<'d>, entry: &LintedTool<'d>, other: &LintedTool<'d>) {
    for asking in entry.deferred.iter().filter(|rule| rule.read.ask.is_some()) {
        let covers = |plain: &&Placed<'d, Rule>| {
            plain.read.ask.is_none()
                && plain.read.each.is_none()
                && plain.read.subject.is_none()
                && conditions(**plain)
                    .all(|wide| conditions(*asking).any(|narrow| implies(narrow, wide)))
        };
        if let Some(plain) = other.deny_if.iter().chain(&other.deferred).find(covers) {
            let line = findings.line_of(plain.value);
            let message = format!(
                "approval is never requested: the rule on line {line} denies these calls first"
            );
            let help = "narrow that rule, or remove this one";
            findings.warning(code::WARN_USELESS_ASK, asking.value, message, help);
        }
    }
}

/// Whether `wide` is certainly true whenever `narrow` is.
fn implies(narrow: Placed<'_, Condition>, wide: Placed<'_, Condition>) -> bool {
    use Operator::{Gt, Gte, In, Lt, Lte};
    let is_sum =
        |one: Placed<'_, Condition>| one.value.get("sum").and_then(Value::as_bool) == Some(true);
    if narrow.read.path.text != wide.read.path.text || is_sum(narrow) != is_sum(wide) {
        return false;
    }
    if narrow.read.input_test().is_some() || wide.read.input_test().is_some() {
        return digest(narrow.value) == digest(wide.value);
    }
    let one = narrow.value.get("value");
    let two = wide.value.get("value");
    let order = one.and_then(number).cmp(&two.and_then(number));
    match (narrow.read.operator, wide.read.operator) {
        (Gte, Gt) => order.is_gt(),
        (Gt | Gte, Gt | Gte) => order.is_ge(),
        (Lte, Lt) => order.is_lt(),
        (Lt | Lte, Lt | Lte) => order.is_le(),
        (In, In) => members(one).is_subset(&members(two)),
        (Operator::Eq, In) => one.is_some_and(|one| members(two).contains(&digest(one))),
        (first, second) => first == second && one.map(digest) == two.map(digest),
    }
}

fn useless_redactions<'d>(
    findings: &mut Findings<'d>,
    entry: &LintedTool<'d>,
    other: &LintedTool<'d>,
) {
    let rules = |of: &LintedTool<'d>, withholds: bool| {
        let all = placed(of.value, "results", &of.tool.results).into_iter();
        all.filter(move |rule| rule.read.withholds == withholds).map(|rule| rule.value)
    };
    let sought = |rule: Value<'_>| ["find", "value"].map(|key| rule.get(key).map(digest));
    for redact in rules(entry, false) {
        let covers = |withhold: &Value<'d>| {
            sought(*withhold) == sought(redact)
                && members(withhold.get("except")).is_subset(&members(redact.get("except")))
                && withhold.get("keep_links_of").is_none()
        };
        if let Some(withhold) = rules(other, true).find(covers) {
            let line = findings.line_of(withhold);
            let message = format!(
                "nothing is left to redact: the rule on line {line} blocks the whole response"
            );
            let help = "remove one of the two rules";
            findings.warning(code::WARN_USELESS_REDACT, redact, message, help);
        }
    }
}

fn members(list: Option<Value<'_>>) -> BTreeSet<[u8; 32]> {
    list.into_iter().flat_map(Value::elements).map(digest).collect()
}
