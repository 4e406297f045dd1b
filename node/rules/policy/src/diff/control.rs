//! Compares the tool control fields of two policies.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::{Changes, Direction, in_full, member, message_change, pointer};
use crate::check::ask_seconds;
use crate::constant::number;
use crate::digest::digest;
use crate::finding::escaped;
use crate::json::Value;
use crate::model::ApproverKind;

impl Changes {
    /// Compares the effective `schema` modes, since a tool's `match` overrides a `closed` under
    /// `*`.
    pub(super) fn schema(&mut self, tool: &str, old: Value<'_>, new: Value<'_>) {
        let word = |root: Value<'_>, tool| {
            member(root, tool, Some("schema")).map(|word| word.is_str("closed"))
        };
        if word(old, tool) == word(new, tool) {
            return;
        }
        let [before, after] = [old, new].map(|root| word(root, tool).or_else(|| word(root, "*")));
        let name = |closed| match closed {
            None => "unchecked",
            Some(false) => "`match`",
            Some(true) => "`closed`",
        };
        let places = [old, new].map(|root| word(root, tool).map(|_| pointer(tool, "/schema")));
        let text = format!("`schema`: {} becomes {}", name(before), name(after));
        let direction = stricter_if_greater(after.cmp(&before));
        self.add(direction, Some(tool), places.into(), text);
    }

    pub(super) fn wrap<'d>(&mut self, tool: &str, old: Value<'d>, new: Value<'d>) {
        let own = |root, tool| member(root, tool, Some("wrap"))?.as_bool();
        if own(old, tool) == own(new, tool) {
            return;
        }
        let [before, after] =
            [old, new].map(|root| own(root, tool).or_else(|| own(root, "*")) == Some(true));
        let places = [old, new].map(|root| own(root, tool).map(|_| pointer(tool, "/wrap")));
        let text = format!("`wrap`: {before} becomes {after}");
        self.add(stricter_if_greater(after.cmp(&before)), Some(tool), places.into(), text);
    }

    /// Compares `labels` or `results`. Adding an entry normally tightens the policy.
    pub(super) fn entries(&mut self, tool: &str, list: &str, old: Value<'_>, new: Value<'_>) {
        let [before, after] = [old, new]
            .map(|root| member(root, tool, Some(list)).into_iter().flat_map(Value::elements));
        let mut add = |direction, indexes: [Option<usize>; 2], text: &str| {
            let places = indexes.map(|index| Some(pointer(tool, &format!("/{list}/{}", index?))));
            self.add(direction, Some(tool), places.into(), format!("`{list}` {text}"));
        };
        let mut left: Vec<_> = after.enumerate().collect();
        let mut redactions = Vec::new();
        for (index, one) in before.enumerate() {
            let Some(at) = left.iter().position(|(_, two)| meaning(*two) == meaning(one)) else {
                add(
                    Direction::Loosens,
                    [Some(index), None],
                    &format!("dropped: {}", entry_text(one)),
                );
                continue;
            };
            let (other, two) = left.remove(at);
            if digest(one) != digest(two) {
                add(
                    Direction::Neutral,
                    [Some(index), Some(other)],
                    &format!("changes: {}", message_change(two)),
                );
            }
            redactions.extend(redacts(one).then_some(other));
        }
        let mut of_all = member(old, "*", Some(list)).into_iter().flat_map(Value::elements);
        let all_follow = tool != "*" && of_all.any(redacts);
        for (index, one) in left {
            // A redaction can remove part of the text that a later rule would have matched. Checks
            // come last, wherever their rules stand.
            let is_before = redacts(one)
                && (all_follow
                    || redactions.iter().any(|other| index < *other)
                    || checks_results_of(old, tool));
            // A check receives the result.
            let direction =
                if is_before || is_check(one) { Direction::Changes } else { Direction::Tightens };
            add(direction, [None, Some(index)], &format!("added: {}", entry_text(one)));
        }
        if !redactions.is_sorted() {
            add(Direction::Changes, [None, None], "redacts in a different order");
        }
    }
}

fn redacts(entry: Value<'_>) -> bool {
    entry.get("do").is_some_and(|word| word.is_str("redact"))
}

fn is_check(entry: Value<'_>) -> bool {
    entry.get("find").is_some_and(|find| find.is_str("check"))
}

/// Each rule of `results` in a policy, with its tool.
fn result_rules(root: Value<'_>) -> impl Iterator<Item = (Cow<'_, str>, Value<'_>)> {
    let tools = root.get("tools").into_iter().flat_map(Value::entries);
    tools.flat_map(|(tool, rules)| {
        let all = rules.get("results").into_iter().flat_map(Value::elements);
        all.map(move |rule| (tool.as_str().unwrap_or_default(), rule))
    })
}

/// Whether a check of the policy gets results that this tool's rules have filtered.
fn checks_results_of(root: Value<'_>, tool: &str) -> bool {
    result_rules(root).any(|(of, rule)| is_check(rule) && (of == tool || of == "*" || tool == "*"))
}

/// Whether `new` has a redaction that `old` lacks, and that can hide something from an external
/// check of `other`, which is a policy of the same calls.
pub fn redacts_before_check(old: Option<Value<'_>>, new: Value<'_>, other: Value<'_>) -> bool {
    let is_old = |tool: &str, rule| {
        let mut all = old.into_iter().flat_map(result_rules);
        all.any(|(of, known)| of == tool && meaning(known) == meaning(rule))
    };
    result_rules(new).any(|(tool, rule)| {
        redacts(rule) && checks_results_of(other, &tool) && !is_old(&tool, rule)
    })
}

/// A label, or the fields of a rule except its message.
fn parts(entry: Value<'_>) -> impl Iterator<Item = Value<'_>> {
    let members = ["do", "find", "value", "except", "keep_last", "keep_links_of"]
        .into_iter()
        .filter_map(move |key| entry.get(key));
    members.chain(entry.chars().map(|_| entry))
}

fn meaning(entry: Value<'_>) -> Vec<[u8; 32]> {
    parts(entry).map(digest).collect()
}

fn entry_text(entry: Value<'_>) -> String {
    let words = parts(entry).map(|part| match part.as_str() {
        Some(text) => escaped(&text),
        None if part.is_empty() => in_full(part),
        None => format!("except {}", in_full(part)),
    });
    format!("`{}`", Vec::from_iter(words).join(" "))
}

fn stricter_if_greater(order: Ordering) -> Direction {
    match order {
        Ordering::Greater => Direction::Tightens,
        Ordering::Equal => Direction::Neutral,
        Ordering::Less => Direction::Loosens,
    }
}

fn approvers(rule: Value<'_>) -> u64 {
    rule.get("approvers")
        .or_else(|| rule.get("people"))
        .and_then(|count| number(count)?.as_whole())
        .unwrap_or(1)
}

fn approver_kind(rule: Value<'_>) -> ApproverKind {
    let is_word = |word| rule.get("approvers").is_some_and(|it| it.is_str(word));
    if is_word("client") {
        ApproverKind::Client
    } else if !is_word("owner") {
        ApproverKind::OtherUser
    } else if rule.get("reauthenticate").and_then(Value::as_bool) == Some(false) {
        ApproverKind::SignedInOwner
    } else {
        ApproverKind::ReauthenticatedOwner
    }
}

/// Who approves, and the time limits.
fn approval_details(rule: Value<'_>, period: Value<'_>) -> String {
    let owner = match approver_kind(rule) {
        ApproverKind::Client => " (the agent's client may confirm)",
        ApproverKind::SignedInOwner => " (the owner may confirm without authenticating again)",
        ApproverKind::ReauthenticatedOwner => " (the owner may confirm)",
        ApproverKind::OtherUser => "",
    };
    let wait = rule.get("wait").map(|time| format!(" with a wait of {}", time.raw()));
    let named = rule.get("approved_by").map(|list| format!(" by {}", in_full(list)));
    let [named, wait] = [named, wait].map(Option::unwrap_or_default);
    format!("{}{named}{owner} within {}{wait}", approvers(rule), period.raw())
}

/// Compares two values of `approved_by`. Without one, every approver counts.
fn compare_named(old: Option<Value<'_>>, new: Option<Value<'_>>) -> Direction {
    let (Some(old), Some(new)) = (old, new) else {
        return stricter_if_greater(new.is_some().cmp(&old.is_some()));
    };
    let names = |list: Value<'_>| -> BTreeSet<_> {
        let of = |key| list.get(key).into_iter().flat_map(Value::elements).map(move |it| (key, it));
        of("users").chain(of("groups")).map(|(key, name)| (key, digest(name))).collect()
    };
    let before = names(old);
    let after = names(new);
    let only = |differs: bool, direction| if differs { direction } else { Direction::Neutral };
    // Another destination can hide requests from those who should see them.
    only(old.get("notify").map(digest) != new.get("notify").map(digest), Direction::Changes)
        .and(only(!after.is_subset(&before), Direction::Loosens))
        .and(only(!before.is_subset(&after), Direction::Tightens))
}

pub(super) fn approval_terms(rule: Value<'_>, period: Value<'_>) -> String {
    format!("required approvals: {}", approval_details(rule, period))
}

/// The change in two rules' approval requirements, if any.
pub(super) fn compare_ask(one: Value<'_>, two: Value<'_>) -> Option<(Direction, String)> {
    match (one.get("ask"), two.get("ask")) {
        (None, None) => None,
        (None, Some(new)) => Some((
            Direction::Loosens,
            format!("an approver can now allow the call ({})", approval_terms(two, new)),
        )),
        (Some(_), None) => Some((Direction::Tightens, "the call can no longer be approved".into())),
        (Some(old), Some(new)) => {
            let before = (approver_kind(one), approvers(one));
            let after = (approver_kind(two), approvers(two));
            let is_same_wait = one.get("wait").map(digest) == two.get("wait").map(digest);
            let time = stricter_if_greater(ask_seconds(old).cmp(&ask_seconds(new)));
            let text = format!("{}, was {}", approval_terms(two, new), approval_details(one, old));
            let named = compare_named(one.get("approved_by"), two.get("approved_by"));
            let is_same = before == after && is_same_wait && digest(old) == digest(new);
            (!is_same || named != Direction::Neutral)
                .then(|| (time.and(stricter_if_greater(after.cmp(&before))).and(named), text))
        }
    }
}
