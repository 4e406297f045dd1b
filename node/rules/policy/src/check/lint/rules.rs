//! Warns about rules that never apply, always apply, or can be bypassed by omitting an argument.

use alloc::borrow::ToOwned as _;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::domain::{Domain, asked, is_cheap};
use super::guard::all_conditions;
use super::{LintedTool, Placed, conditions};
use crate::check::fields::{quoted, shortened};
use crate::digest::digest;
use crate::finding::{Findings, code};
use crate::json::Value;
use crate::model::{Condition, Predicate, Rule};
use crate::path::{Path, PathStep};

/// A tool with more rules than this is skipped.
const RULES_MAX: usize = 512;
/// Likewise for conditions, counting those under `*` too.
const CONDITIONS_MAX: usize = 1_024;
/// The budget of value bytes to compare with conditions, for a whole policy. Once it is spent, the
/// remaining tools are skipped.
const COMPARED_BYTES_MAX: usize = 16 << 20;

/// The remaining comparison budget, in bytes.
pub(super) struct Comparisons(usize);

impl Default for Comparisons {
    fn default() -> Self {
        Self(COMPARED_BYTES_MAX)
    }
}

impl Comparisons {
    /// Charges the budget for the rules of a tool and of `*`, and returns whether it sufficed.
    /// Assumes that each value in a condition is compared with all conditions on its path.
    fn take(&mut self, entry: &LintedTool<'_>, star: Option<&LintedTool<'_>>) -> bool {
        let rules = |entry: &LintedTool<'_>| entry.value.raw().len();
        let bytes = rules(entry) + star.map_or(0, rules);
        let mut on_path: BTreeMap<&str, usize> = BTreeMap::new();
        for part in star.into_iter().chain([entry]).flat_map(all_conditions) {
            *on_path.entry(&part.condition.read.path.text).or_default() += 1;
        }
        let most = on_path.into_values().max().unwrap_or(0);
        let left = self.0.checked_sub(bytes.saturating_mul(most + 1));
        self.0 = left.unwrap_or(0);
        left.is_some()
    }
}

/// Warns about rules that are never evaluated because the tool has a `deny`.
pub(super) fn beside_deny<'d>(findings: &mut Findings<'d>, entry: &LintedTool<'d>) {
    // Empty lists do not count as rules.
    let silent = [
        ("require", entry.require.is_empty()),
        ("deny_if", entry.tool.deny_if.is_empty()),
        ("results", entry.tool.results.is_empty()),
        ("limits", entry.limits.is_empty()),
        ("deny", true),
    ];
    let members = entry.value.entries().filter(|(key, _)| {
        let is_silent = |(name, is_empty): &(&str, bool)| *is_empty && key.is_str(name);
        !silent.iter().any(is_silent)
    });
    if let Some((key, _)) = members.into_iter().next() {
        let message = "every call of this tool is denied, so this is never evaluated";
        let help = "remove it, or remove `deny`";
        findings.warning(code::WARN_DENIED_TOOL, key, message, help);
    }
}

/// Warns about `sql` or `shell` as a denylist: one unlisted part makes the condition false.
pub(super) fn parsed_denylists<'d>(findings: &mut Findings<'d>, entry: &LintedTool<'d>) {
    let rules = entry.deny_if.iter().chain(&entry.deferred);
    for condition in rules.copied().flat_map(conditions) {
        if condition.read.parsed().is_some_and(|test| !test.is_negated) {
            let name = condition.read.operator.name();
            let message =
                format!("a call with anything that `{name}` does not list passes this rule");
            let help = format!("list what is allowed, and use `not_{name}` or a `require` rule");
            let place = condition.value.get("op").unwrap_or(condition.value);
            findings.warning(code::WARN_PARSED_DENYLIST, place, message, help);
        }
    }
}

/// Lints one tool's rules, and charges the comparisons to `left`.
pub(super) fn lint<'d>(
    findings: &mut Findings<'d>,
    entry: &LintedTool<'d>,
    star: Option<&LintedTool<'d>>,
    left: &mut Comparisons,
) {
    let rules = entry.require.len() + entry.deny_if.len();
    let conditions_all = entry.conditions() + star.map_or(0, LintedTool::conditions);
    if rules > RULES_MAX || conditions_all > CONDITIONS_MAX {
        return;
    }
    if !left.take(entry, star) {
        return;
    }
    let star_rules = star.map(|star| star.require.as_slice()).unwrap_or_default();
    let mut required: BTreeMap<&str, Vec<Placed<'d, Condition>>> = BTreeMap::new();
    for rule in star_rules.iter().chain(&entry.require) {
        for condition in conditions(*rule) {
            let path = &*condition.read.path.text;
            required.entry(path).or_default().push(condition);
        }
    }
    let domains: BTreeMap<&str, Domain<'d>> = required
        .into_iter()
        .filter_map(|(path, conditions)| Some((path, Domain::of(conditions)?)))
        .collect();
    impossible(findings, entry, &domains);
    let mut silent = same(findings, &entry.require, "has the same requirement");
    silent.extend(same(findings, &entry.deny_if, "denies the same calls"));
    for rule in &entry.deny_if {
        if !silent.contains(&rule.value.offset()) && idle(findings, *rule, &domains) {
            silent.push(rule.value.offset());
        }
    }
    let asking = entry.deferred.iter().filter(|rule| !rule.read.reads_seen());
    let heard = entry.deny_if.iter().chain(asking).copied();
    let heard = heard.filter(|rule| !silent.contains(&rule.value.offset()));
    if !entry.is_star() {
        unguarded(findings, heard, entry, star_rules);
    }
}

/// Warns about paths for which no value passes, so that every call is denied.
fn impossible<'d>(
    findings: &mut Findings<'d>,
    entry: &LintedTool<'d>,
    domains: &BTreeMap<&str, Domain<'d>>,
) {
    let whose = match entry.is_star() {
        true => "every call of every tool".to_owned(),
        false => format!("every call of {}", quoted(&entry.tool.name)),
    };
    for (path, domain) in domains {
        if let Some(last) = domain.emptied_by() {
            let path = shortened(path);
            let message = format!(
                "no value satisfies this and the other conditions on `{path}`: {whose} is denied"
            );
            let help = "all conditions of all `require` rules must hold at once; for \
                        alternatives, use one `in`, or one pattern with `|`";
            findings.warning(code::WARN_ALWAYS, place_of(last), message, help);
            continue;
        }
        if path.contains("[*]") {
            continue;
        }
        let Some(values) = domain.values().filter(|values| !values.is_empty()) else {
            continue;
        };
        let only_here = |rule: &&Placed<'d, Rule>| {
            let mut conditions = rule.read.conditions.iter();
            conditions.all(|one| *one.path.text == **path && is_cheap(&one.test))
        };
        let rules: Vec<&Placed<'d, Rule>> = entry.deny_if.iter().filter(only_here).collect();
        let denies = |rule: &&Placed<'d, Rule>, value: Value<'d>| {
            let mut conditions = rule.read.conditions.iter();
            conditions.all(|one| asked(&one.test, value) != Some(false))
        };
        let denied = |value: &Value<'d>| rules.iter().any(|rule| denies(rule, *value));
        if values.iter().all(denied)
            && let Some(last) = rules.last()
        {
            let message = format!(
                "`deny_if` denies every value of `{}` that `require` allows: {whose} is denied",
                shortened(path)
            );
            let help = "remove one of the two rules, or hide the tool";
            findings.warning(code::WARN_ALWAYS, last.value, message, help);
        }
    }
}

/// Warns about rules that an earlier rule makes redundant, and returns their offsets.
fn same<'d>(findings: &mut Findings<'d>, rules: &[Placed<'d, Rule>], what: &str) -> Vec<usize> {
    let mut seen: BTreeMap<[u8; 32], Value<'d>> = BTreeMap::new();
    let mut alone: BTreeMap<[u8; 32], Value<'d>> = BTreeMap::new();
    let mut silent = Vec::new();
    for rule in rules {
        let Some(list) = rule.value.get("conditions") else {
            continue;
        };
        if rule.read.each.is_some() {
            continue;
        }
        let whole = digest(list);
        let parts = || list.elements().map(digest);
        let narrower = || parts().find_map(|part| alone.get(&part).copied());
        let is_deny = what.starts_with("denies");
        let earlier = seen.get(&whole).copied();
        let earlier = earlier.or_else(|| is_deny.then(narrower).flatten());
        match earlier {
            Some(earlier) => {
                let line = findings.line_of(earlier);
                let message = format!("the rule has no effect: the rule on line {line} {what}");
                let help = "remove it, or correct it if it was meant to differ";
                findings.warning(code::WARN_NEVER, rule.value, message, help);
                silent.push(rule.value.offset());
            }
            None => {
                seen.insert(whole, rule.value);
                if list.len() == 1 {
                    alone.extend(parts().map(|part| (part, rule.value)));
                }
            }
        }
    }
    silent
}

/// Warns about a `deny_if` that no call can match, either at all or after passing `require`.
fn idle<'d>(
    findings: &mut Findings<'d>,
    rule: Placed<'d, Rule>,
    domains: &BTreeMap<&str, Domain<'d>>,
) -> bool {
    let ruled_out = conditions(rule).find(|condition| {
        let domain = domains.get(&*condition.read.path.text);
        domain.is_some_and(|domain| domain.rules_out(*condition))
    });
    if let Some(condition) = ruled_out {
        let path = shortened(&condition.read.path.text);
        let message = format!(
            "the rule never denies: `require` already denies every value of `{path}` that it \
             matches"
        );
        let help = "remove it, or widen `require`";
        findings.warning(code::WARN_NEVER, place_of(condition), message, help);
        return true;
    }
    let mut by_path: BTreeMap<&str, Vec<Placed<'d, Condition>>> = BTreeMap::new();
    for condition in conditions(rule) {
        let path = &*condition.read.path.text;
        // With `[*]`, each condition may be true for a different element.
        if !path.contains("[*]") {
            by_path.entry(path).or_default().push(condition);
        }
    }
    for (path, conditions) in by_path {
        let Some(last) = Domain::of(conditions).and_then(|domain| domain.emptied_by()) else {
            continue;
        };
        let message = format!(
            "no value of `{}` makes all conditions of the rule true: it denies only calls that \
             it cannot evaluate",
            shortened(path)
        );
        let help = "all conditions of a rule must be true at once; split it into two rules if \
                    either should deny";
        findings.warning(code::WARN_NEVER, place_of(last), message, help);
        return true;
    }
    false
}

/// Warns about a `deny_if` on an optional path: a call that omits the argument passes.
fn unguarded<'d>(
    findings: &mut Findings<'d>,
    rules: impl Iterator<Item = Placed<'d, Rule>>,
    entry: &LintedTool<'d>,
    star: &[Placed<'d, Rule>],
) {
    let asked: Vec<&Path> = entry
        .require
        .iter()
        .chain(star)
        .flat_map(|rule| &rule.read.conditions)
        .filter(|one| !matches!(one.test, Predicate::Exists(false)))
        .map(|one| &one.path)
        .collect();
    // A rule that denies a call without the argument, or asks for approval, is a guard too.
    let denied: Vec<&Path> = entry
        .deny_if
        .iter()
        .chain(&entry.deferred)
        .filter(|rule| rule.read.conditions.len() == 1)
        .flat_map(|rule| &rule.read.conditions)
        .filter(|one| matches!(one.test, Predicate::Exists(false)))
        .map(|one| &one.path)
        .collect();
    let guarded = |path: &Path| asked.iter().chain(&denied).any(|asked| reaches(asked, path));
    let mut open: BTreeMap<&str, (Placed<'d, Condition>, usize, bool)> = BTreeMap::new();
    for rule in rules {
        let mut own = conditions(rule).filter(|one| !one.read.is_on_input()).peekable();
        let Some(first) = own.peek().copied() else {
            continue;
        };
        let asks = own.any(|one| {
            matches!(
                one.read.test,
                Predicate::Exists(_) | Predicate::Has(_) | Predicate::NotKnown(_)
            ) || guarded(&one.read.path)
                || one.read.parsed().is_some_and(|test| test.is_on_root)
        });
        if !asks {
            let known = open.entry(&first.read.path.text).or_insert((first, 0, false));
            known.2 |= rule.read.is_deferred();
            known.1 += 1;
        }
    }
    for (path, (condition, count, asks)) in open {
        let path = shortened(path);
        let rules = match count {
            1 => "this rule".to_owned(),
            count => format!("this rule and {} more", count - 1),
        };
        let message = format!("a call without `{path}` passes {rules}");
        let help = instead(condition, &path, asks);
        findings.warning(code::WARN_UNGUARDED, place_of(condition), message, help);
    }
}

/// The location to report for a condition: its `path`, which fits on one line.
fn place_of<'d>(condition: Placed<'d, Condition>) -> Value<'d> {
    condition.value.get("path").unwrap_or(condition.value)
}

/// Whether a call that has `asked` has `path` too, down to its first `[*]`.
fn reaches(asked: &Path, path: &Path) -> bool {
    let until_every = path.steps.iter().take_while(|step| !matches!(step, PathStep::Every));
    let wanted: Vec<&PathStep> = until_every.collect();
    let asked_steps = asked.steps.iter();
    wanted.len() <= asked.steps.len() && wanted.iter().zip(asked_steps).all(|(a, b)| **a == *b)
}

/// Suggests the negated condition under `require`, or `exists` if the operator has no negation.
/// An approval rule must stay where it is, because `require` can only deny.
fn instead(condition: Placed<'_, Condition>, path: &str, asks: bool) -> String {
    use crate::model::Operator as Op;
    let opposite = match condition.read.operator {
        _ if asks => None,
        Op::Gt => Some("lte"),
        Op::Gte => Some("lt"),
        Op::Lt => Some("gte"),
        Op::Lte => Some("gt"),
        Op::Eq => Some("neq"),
        Op::Neq => Some("eq"),
        Op::In => Some("not_in"),
        Op::NotIn => Some("in"),
        Op::Contains => Some("not_contains"),
        Op::NotContains => Some("contains"),
        Op::Regex => Some("not_regex"),
        Op::NotRegex => Some("regex"),
        Op::NotUrlIn => Some("url_in"),
        Op::NotPathIn => Some("path_in"),
        Op::NotSql => Some("sql"),
        Op::NotShell => Some("shell"),
        Op::Exists
        | Op::Has
        | Op::NotKnown
        | Op::Integer
        | Op::PathIn
        | Op::UrlIn
        | Op::Sql
        | Op::Shell => None,
    };
    let raw = condition.value.get("value").map(Value::raw);
    let short = raw.filter(|raw| raw.len() <= 40 && !raw.contains('\n'));
    let path = path.replace('"', "\\\"");
    match (opposite, short) {
        (Some(opposite), Some(raw)) => format!(
            "move it to `require`, where a missing argument fails: {{\"path\": \"{path}\", \
             \"op\": \"{opposite}\", \"value\": {raw}}}"
        ),
        (Some(opposite), None) => {
            format!("move it to `require` with `{opposite}`, where a missing argument fails")
        }
        (None, _) => format!("add a `require` with {{\"path\": \"{path}\", \"op\": \"exists\"}}"),
    }
}
