//! Warnings about the policy as a whole: tools and arguments that no rule covers, and confusable
//! tool names.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::LintedTool;
use crate::check::fields::{quoted, shortened};
use crate::finding::{Findings, Severity, code, nearest};
use crate::fold::folded;
use crate::json::Value;
use crate::model::{DefaultAction, Document};
use crate::path::PathStep;

/// With more tool names than this, the search for misspellings is skipped.
const NAMES_MAX: usize = 64;

pub(super) fn lint<'d>(
    findings: &mut Findings<'d>,
    root: Value<'d>,
    document: &Document,
    entries: &[LintedTool<'d>],
    hidden: &BTreeSet<&str>,
) {
    if document.default == DefaultAction::Allow {
        default_allow(findings, root, entries);
    }
    unseen_arguments(findings, entries, hidden);
    names(findings, root);
}

/// Warns about `default: allow`, once per policy.
fn default_allow<'d>(findings: &mut Findings<'d>, root: Value<'d>, entries: &[LintedTool<'d>]) {
    let star = entries.iter().find(|entry| entry.is_star());
    if star.is_some_and(|star| !star.require.is_empty()) {
        return;
    }
    let place = root.get("default").unwrap_or(root);
    let asks = |entry: &LintedTool<'d>| {
        !entry.require.is_empty() || entry.tool.deny.is_some() || entry.tool.only.is_some()
    };
    let denies = entries.iter().any(|entry| !entry.deny_if.is_empty());
    if denies && !entries.iter().any(asks) {
        let message = "the policy has no `require` rules: every call that no `deny_if` matches \
                       is allowed";
        let help = "describe the allowed calls under `require`, and set `\"default\": \"deny\"`, \
                    unless this is a guardrail";
        findings.warning(code::WARN_NOTHING_REQUIRED, place, message, help);
        return;
    }
    let message = "tools that are not listed here are allowed without rules, including tools \
                   that the server adds later";
    let help = "list the intended tools, with `{}` for those without rules, and set \
                `\"default\": \"deny\"`, unless this is a guardrail";
    findings.warning(code::WARN_DEFAULT_ALLOW, place, message, help);
}

/// An argument that many servers accept in addition to, or instead of, the given one.
fn beside(argument: &str) -> Option<&'static str> {
    Some(match argument {
        "amount" => "currency",
        "channel" => "channel_id",
        "command" => "cwd",
        "file" => "path",
        "namespace" => "all_namespaces",
        "path" => "paths",
        "project" => "project_id",
        "recipient" | "to" => "bcc",
        "repo" => "repository",
        "url" => "redirect_url",
        "user" => "user_id",
        _ => return None,
    })
}

/// Warns, once per policy, that a checked argument has related arguments that no rule checks.
fn unseen_arguments<'d>(
    findings: &mut Findings<'d>,
    entries: &[LintedTool<'d>],
    hidden: &BTreeSet<&str>,
) {
    let open = entries
        .iter()
        .filter(|entry| entry.tool.only.is_none() && entry.is_reached(hidden) && !entry.is_star());
    let mut found = open.filter_map(|entry| {
        let conditions = entry.require.iter().flat_map(|rule| &rule.read.conditions);
        let mut keys = conditions.filter_map(|one| match one.path.steps.first() {
            Some(PathStep::Key { exact, .. }) => Some(&**exact),
            Some(PathStep::Index(_) | PathStep::Every) | None => None,
        });
        keys.find_map(|key| Some((entry, key, beside(key)?)))
    });
    let Some((entry, key, neighbour)) = found.next() else {
        return;
    };
    let more = match found.count() {
        0 => String::new(),
        1 => " (also applies to 1 other tool)".into(),
        count => format!(" (also applies to {count} other tools)"),
    };
    let message = format!(
        "{} checks `{key}` but allows arguments that no rule checks, such as `{neighbour}`{more}",
        quoted(&entry.tool.name)
    );
    let help = format!("list all allowed arguments: `\"only\": [\"{key}\", …]`");
    findings.warning(code::WARN_UNSEEN_ARGUMENTS, entry.name, message, help);
}

/// Warns about tool names, including hidden ones, that resemble each other or contain deceptive
/// characters.
fn names<'d>(findings: &mut Findings<'d>, root: Value<'d>) {
    let listed = root.get("tools").into_iter().flat_map(Value::entries);
    let hidden = root.get("hide").into_iter().flat_map(Value::elements);
    let mut seen: BTreeMap<String, (Cow<'d, str>, Value<'d>)> = BTreeMap::new();
    for place in listed.map(|(key, _)| key).chain(hidden) {
        if findings.is_full(Severity::Warning) {
            return;
        }
        let Some(name) = place.as_str() else {
            continue;
        };
        if let Some(oddity) = odd(&name) {
            let message = format!("the name {} {oddity}", quoted(&name));
            let help = "tool names are compared exactly; copy the name from `tools/list`";
            findings.warning(code::WARN_ALIKE, place, message, help);
        }
        match seen.get(&skeleton(&name)) {
            Some((other, first)) if *other != name => {
                let line = findings.line_of(*first);
                let name = quoted(&name);
                let other = quoted(other);
                let message =
                    format!("{name} looks like {other} on line {line}, but is a different name");
                let help = "tool names are compared exactly; correct the name if it is misspelt";
                findings.warning(code::WARN_ALIKE, place, message, help);
            }
            Some(_) => {}
            None => {
                seen.insert(skeleton(&name), (name, place));
            }
        }
    }
    misspelt(findings, root);
}

/// Warns about names in `audit.tools` that are not in `tools` but resemble a name there.
fn misspelt<'d>(findings: &mut Findings<'d>, root: Value<'d>) {
    let tools = root.get("tools");
    let names: Vec<Cow<'d, str>> =
        tools.into_iter().flat_map(Value::entries).filter_map(|(key, _)| key.as_str()).collect();
    let known: Vec<&str> = names.iter().map(Cow::as_ref).collect();
    let audit = root.get("audit").and_then(|audit| audit.get("tools"));
    let Some(audit) = audit.filter(|audit| audit.len() + known.len() <= NAMES_MAX) else {
        return;
    };
    for (place, _) in audit.entries() {
        let name = place.as_str().unwrap_or_default();
        let long = name.chars().count() > 4;
        if long
            && !known.contains(&&*name)
            && let Some(near) = nearest(&name, &known)
        {
            let message = format!("the policy has no tool named {}", quoted(&name));
            let help = format!("did you mean `{}`?", shortened(near));
            findings.warning(code::WARN_ALIKE, place, message, help);
        }
    }
}

/// Reduces a name to its folded letters and digits, so that look-alike names compare equal.
fn skeleton(name: &str) -> String {
    folded(name).chars().filter(|c| c.is_alphanumeric()).collect()
}

/// Describes a problem in a name that is invisible to a reader.
fn odd(name: &str) -> Option<&'static str> {
    let unseen = |c: char| {
        c.is_control()
            || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
            || matches!(c, '\u{2060}'..='\u{2069}' | '\u{feff}')
    };
    if name.trim() != name {
        return Some("begins or ends with white space");
    }
    if name.contains(unseen) {
        return Some("has an invisible character");
    }
    let ascii = name.chars().any(|c| c.is_ascii_alphabetic());
    let other = name.chars().any(|c| c.is_alphabetic() && !c.is_ascii());
    (ascii && other).then_some("mixes letters that look alike in several scripts")
}
