//! Semantic diff of two policies. Two rules are equal if their canonical forms are, regardless of
//! position.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

pub use self::control::redacts_before_check;
use self::recorded::{newly_recorded, reads_same_of_caller};
use self::rules::{RuleStep, compare_limits, compare_rules};
use crate::digest::{DocumentPart, digest_of};
use crate::finding::{escaped, push_index, push_token};
use crate::json::Value;

mod capture;
mod control;
mod known;
mod marks;
mod recorded;
mod rules;

/// How a change affects decisions, assuming that the counters and everything else are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    /// The change can only allow more calls, or capture fewer payloads.
    Loosens,
    /// The change can only deny more calls.
    Tightens,
    /// The change may do either; the texts alone do not determine which.
    Changes,
    /// No decision depends on the change: messages, order, descriptions, or audit settings.
    Neutral,
}

impl Direction {
    pub fn name(self) -> &'static str {
        match self {
            Self::Loosens => "loosens",
            Self::Tightens => "tightens",
            Self::Changes => "changes",
            Self::Neutral => "neutral",
        }
    }

    fn reversed(self) -> Self {
        match self {
            Self::Loosens => Self::Tightens,
            Self::Tightens => Self::Loosens,
            Self::Changes | Self::Neutral => self,
        }
    }

    /// The combined direction of two changes.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Neutral, one) | (one, Self::Neutral) => one,
            (one, two) if one == two => one,
            (_, _) => Self::Changes,
        }
    }
}

/// One difference between two policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub direction: Direction,
    /// The affected tool, if any; `*` for the rules of all tools.
    pub tool: Option<String>,
    /// A JSON pointer (RFC 6901) into the old document. `None` for an addition.
    pub old: Option<String>,
    /// A JSON pointer (RFC 6901) into the new document. `None` for a removal.
    pub new: Option<String>,
    /// A human-readable description.
    pub text: String,
}

/// The changes from `old` to `new`, both of which must have passed [`crate::check`]. The result is
/// empty if and only if their digests are equal.
pub fn diff(old: Value<'_>, new: Value<'_>) -> Vec<Change> {
    if digest_of(DocumentPart::Document, old) == digest_of(DocumentPart::Document, new) {
        return Vec::new();
    }
    let mut changes = Changes::default();
    changes.default_action(old, new);
    changes.names(old, new, &HIDE);
    changes.tools(old, new);
    changes.names(old, new, &METHODS_ALLOW);
    changes.names(old, new, &METHODS_DENY);
    changes.capture(old, new);
    changes.auto_locks(old, new);
    changes.sets(old, new);
    changes.declared_marks(old, new);
    changes.time_zone(old, new);
    for (tool, what) in newly_recorded(old, new) {
        let text = format!("the audit log now records {what} in plain text");
        changes.add(Direction::Neutral, Some(&tool), (None, Some(pointer(&tool, "/limits"))), text);
    }
    for (name, part, text) in [
        ("audit", DocumentPart::Audit, "the audit settings for arguments change"),
        ("description", DocumentPart::Other, "the description changes"),
        ("generated", DocumentPart::Other, "the facts for `policy recommend` change"),
        ("$schema", DocumentPart::Other, "`$schema` changes"),
    ] {
        let digest = |value| digest_of(part, value);
        let one = old.get(name);
        let two = new.get(name);
        if one.map(digest) != two.map(digest) {
            let place = |value: Option<Value<'_>>| value.map(|_| format!("/{name}"));
            let text = format!("{text} to {}", value_or_none(two));
            changes.add(Direction::Neutral, None, (place(one), place(two)), text);
        }
    }
    if changes.all.is_empty() {
        let text = "only the order or an explicit default changes; no decision is affected";
        changes.add(Direction::Neutral, None, (None, None), text.into());
    }
    changes.all
}

/// Whether `new` provably takes access away from `old`, gives none, and records no more.
pub fn is_stricter<'d>(old: Value<'d>, new: Value<'d>) -> bool {
    let directions = BTreeSet::from_iter(diff(old, new).iter().map(|change| change.direction));
    let audit = |root: Value<'_>| root.get("audit").map(|it| digest_of(DocumentPart::Audit, it));
    directions.contains(&Direction::Tightens)
        && !directions.contains(&Direction::Loosens)
        && !directions.contains(&Direction::Changes)
        && audit(old) == audit(new)
        && newly_recorded(old, new).is_empty()
        && reads_same_of_caller(old, new)
}

/// Like [`is_stricter`], and `new` shows no more tools.
///
/// A policy that names a tool lets it be called even if its server does not list it. So if the
/// result is `Some`, it holds only while the servers list the returned tools.
pub fn only_restricts<'d>(old: Value<'d>, new: Value<'d>) -> Option<Vec<String>> {
    let names = |root| {
        let tools = Value::get(root, "tools").into_iter().flat_map(Value::entries);
        tools.filter_map(|(name, rules)| Some((name.as_str()?.into_owned(), rules)))
    };
    let known = BTreeSet::from_iter(names(old).map(|(name, _)| name));
    // A denied tool that becomes visible shows its definition.
    let hidden = |root| BTreeSet::from_iter(HIDE.of(root).into_iter().map(|(_, name)| name));
    let was_hidden = hidden(old);
    let is_hidden = hidden(new);
    let appears = names(new).any(|(name, _)| {
        name != "*"
            && !is_hidden.contains(&*name)
            && (was_hidden.contains(&*name) || !(allows(old) || known.contains(&name)))
    });
    let named = names(new).filter(|(name, rules)| {
        name != "*" && !known.contains(name) && rules.get("deny").is_none()
    });
    (is_stricter(old, new) && !appears).then(|| named.map(|(name, _)| name).collect())
}

/// A list of names whose order does not matter.
struct NameSet {
    path: [&'static str; 2],
    pointer: &'static str,
    added: (Direction, &'static str),
    dropped: (Direction, &'static str),
}

const HIDE: NameSet = NameSet {
    path: ["hide", ""],
    pointer: "/hide",
    added: (Direction::Tightens, "hidden"),
    dropped: (Direction::Loosens, "no longer hidden"),
};
const METHODS_ALLOW: NameSet = NameSet {
    path: ["methods", "allow"],
    pointer: "/methods/allow",
    added: (Direction::Loosens, "is added to the allowed methods"),
    dropped: (Direction::Tightens, "is removed from the allowed methods"),
};
const METHODS_DENY: NameSet = NameSet {
    path: ["methods", "deny"],
    pointer: "/methods/deny",
    added: (Direction::Tightens, "is added to the denied methods"),
    dropped: (Direction::Loosens, "is removed from the denied methods"),
};

impl NameSet {
    fn of<'d>(&self, root: Value<'d>) -> Vec<(usize, Cow<'d, str>)> {
        let [first, second] = self.path;
        let list = root.get(first);
        let list =
            if second.is_empty() { list } else { list.and_then(|section| section.get(second)) };
        let names = list.into_iter().flat_map(Value::elements);
        let names = names.filter_map(Value::as_str);
        names.enumerate().collect()
    }
}

#[derive(Default)]
struct Changes {
    all: Vec<Change>,
}

impl Changes {
    fn add(
        &mut self,
        direction: Direction,
        tool: Option<&str>,
        both: (Option<String>, Option<String>),
        text: String,
    ) {
        let (old, new) = both;
        self.all.push(Change { direction, tool: tool.map(String::from), old, new, text });
    }

    fn default_action(&mut self, old: Value<'_>, new: Value<'_>) {
        let place = |root: Value<'_>| root.get("default").map(|_| "/default".into());
        let (direction, text) = match (allows(old), allows(new)) {
            (false, true) => (Direction::Loosens, "deny becomes allow"),
            (true, false) => (Direction::Tightens, "allow becomes deny"),
            (true, true) | (false, false) => return,
        };
        let text = format!("{text} for unlisted tools and methods");
        self.add(direction, None, (place(old), place(new)), text);
    }

    /// Another zone moves every rule on the time, which allows some calls and denies others.
    fn time_zone(&mut self, old: Value<'_>, new: Value<'_>) {
        let zones = [old, new].map(|root| root.get("time_zone"));
        let [before, after] = zones.map(|zone| zone.and_then(Value::as_str));
        if before != after {
            // A policy without a zone has no rule on the time.
            let direction = match before.and(after) {
                Some(_) => Direction::Changes,
                None => Direction::Neutral,
            };
            let places = zones.map(|zone| zone.map(|_| String::from("/time_zone")));
            let text = format!("`time_zone` becomes {}", value_or_none(new.get("time_zone")));
            self.add(direction, None, places.into(), text);
        }
    }

    /// A changed rule of `auto_lock` counts as one that is dropped and one that is added.
    fn auto_locks(&mut self, old: Value<'_>, new: Value<'_>) {
        let [before, after] = [old, new].map(|root| {
            let rules = root.get("auto_lock").into_iter().flat_map(Value::elements);
            Vec::from_iter(rules.map(|rule| (digest_of(DocumentPart::Other, rule), in_full(rule))))
        });
        let missing = |these: &[([u8; 32], String)], others: &[([u8; 32], String)]| {
            let rules = these.iter().enumerate();
            let rules = rules.filter(|(_, (digest, _))| others.iter().all(|(it, _)| it != digest));
            Vec::from_iter(
                rules.map(|(at, (_, text))| (Some(format!("/auto_lock/{at}")), text.clone())),
            )
        };
        for (place, rule) in missing(&before, &after) {
            self.add(
                Direction::Loosens,
                None,
                (place, None),
                format!("`auto_lock` dropped: `{rule}`"),
            );
        }
        // Locked calls are not counted, so a short lock can keep a longer one from being placed.
        let direction = if before.is_empty() { Direction::Tightens } else { Direction::Changes };
        for (place, rule) in missing(&after, &before) {
            self.add(direction, None, (None, place), format!("`auto_lock` added: `{rule}`"));
        }
    }

    fn names(&mut self, old: Value<'_>, new: Value<'_>, names: &NameSet) {
        let before = names.of(old);
        let after = names.of(new);
        let place = |index: usize| {
            let mut pointer = String::from(names.pointer);
            push_index(&mut pointer, index);
            Some(pointer)
        };
        let both = [&before, &after].map(|names| names.iter().map(|(_, name)| name));
        let [known, kept] = both.map(BTreeSet::from_iter);
        for (index, name) in before.iter().filter(|(_, name)| !kept.contains(name)) {
            self.name(name, new, names, names.dropped, (place(*index), None));
        }
        for (index, name) in after.iter().filter(|(_, name)| !known.contains(name)) {
            self.name(name, old, names, names.added, (None, place(*index)));
        }
    }

    /// Records one added or removed name; `other` is the document that lacks it.
    fn name(
        &mut self,
        name: &str,
        other: Value<'_>,
        names: &NameSet,
        change: (Direction, &str),
        places: (Option<String>, Option<String>),
    ) {
        let (direction, what) = change;
        if names.path != HIDE.path {
            let text = format!("`{}` {what}", escaped(name));
            return self.add(direction, None, places, text);
        }
        // If the tool is denied even when it is not hidden, hiding it affects no decision.
        let entry = member(other, name, None);
        let unlisted = entry.is_none() && !allows(other);
        if unlisted || entry.is_some_and(|entry| entry.get("deny").is_some()) {
            let text = format!("{what}; every call is denied either way");
            self.add(Direction::Neutral, Some(name), places, text);
        } else if direction == Direction::Loosens {
            let text = format!("{what}, {}", rules_of(other, name));
            self.add(direction, Some(name), places, text);
        } else {
            self.add(direction, Some(name), places, what.into());
        }
    }

    fn tools(&mut self, old: Value<'_>, new: Value<'_>) {
        let hidden = |root| HIDE.of(root).into_iter().map(|(_, name)| name);
        let before: BTreeSet<_> = hidden(old).collect();
        let after: BTreeSet<_> = hidden(new).collect();
        let names: BTreeSet<String> = tool_names(old).chain(tool_names(new)).collect();
        for name in &names {
            let tool =
                |root: Value<'_>| root.get("tools").is_some_and(|all| all.get(name).is_some());
            let start = self.all.len();
            match (tool(old), tool(new)) {
                (false, true) if name != "*" => self.listed(name, old, new),
                (true, false) if name != "*" => self.unlisted(name, old, new),
                (_, _) => self.tool(name, old, new),
            }
            if before.contains(&**name) && after.contains(&**name) {
                self.moot(start, "the tool is hidden before and after");
            }
        }
    }

    /// Marks the changes from index `start` on as neutral.
    fn moot(&mut self, start: usize, why: &str) {
        for change in self.all.iter_mut().skip(start) {
            change.direction = Direction::Neutral;
            change.text = format!("{} ({why})", change.text);
        }
    }

    fn listed(&mut self, name: &str, old: Value<'_>, new: Value<'_>) {
        let place = (None, Some(pointer(name, "")));
        let entry = member(new, name, None);
        if allows(old) {
            let text = "listed; it was allowed by default".into();
            self.add(Direction::Neutral, Some(name), place, text);
            self.tool(name, old, new);
        } else if entry.is_some_and(|entry| entry.get("deny").is_some()) {
            let text = "listed, and every call denied: it is visible now".into();
            self.add(Direction::Neutral, Some(name), place, text);
        } else {
            let text = format!("newly allowed, {}", rules_of(new, name));
            self.add(Direction::Loosens, Some(name), place, text);
        }
    }

    fn unlisted(&mut self, name: &str, old: Value<'_>, new: Value<'_>) {
        let place = (Some(pointer(name, "")), None);
        let entry = member(old, name, None);
        if allows(new) {
            let text = "no longer listed; it is allowed by default".into();
            self.add(Direction::Neutral, Some(name), place, text);
            self.tool(name, old, new);
        } else if entry.is_some_and(|entry| entry.get("deny").is_some()) {
            let text = "no longer listed; every call was denied already".into();
            self.add(Direction::Neutral, Some(name), place, text);
        } else {
            let text = "no longer listed: every call is denied".into();
            self.add(Direction::Tightens, Some(name), place, text);
        }
    }

    /// Compares a tool's rules. An unlisted tool counts as having none.
    fn tool(&mut self, name: &str, old: Value<'_>, new: Value<'_>) {
        let both = |what| (member(old, name, Some(what)), member(new, name, Some(what)));
        let places = |(one, two): (Option<Value<'_>>, Option<Value<'_>>), what: &str| {
            let place = |value: Option<Value<'_>>| value.map(|_| pointer(name, what));
            (place(one), place(two))
        };
        let deny = both("deny");
        let place = places(deny, "/deny");
        match deny {
            (None, Some(_)) => {
                let text = "`deny` added: every call is denied".into();
                self.add(Direction::Tightens, Some(name), place, text);
            }
            (Some(_), None) => {
                let text = format!("`deny` dropped: allowed, {}", rules_of(new, name));
                self.add(Direction::Loosens, Some(name), place, text);
            }
            (Some(one), Some(two)) if one.as_str() != two.as_str() => {
                let text = format!("the message of `deny` changes to `{}`", in_full(two));
                self.add(Direction::Neutral, Some(name), place, text);
            }
            (Some(_), Some(_)) | (None, None) => {}
        }
        let start = self.all.len();
        self.only(name, both("only"), places(both("only"), "/only"));
        self.schema(name, old, new);
        self.entries(name, "labels", old, new);
        self.entries(name, "results", old, new);
        self.wrap(name, old, new);
        self.trusted_fields(name, old, new);
        self.left_marks(name, old, new);
        for step in [RuleStep::Require, RuleStep::DenyIf] {
            let at = pointer(name, &format!("/{}", step.name()));
            let (one, two) = both(step.name());
            self.all.extend(compare_rules(step, name, &at, one, two));
        }
        let (one, two) = both("limits");
        let at = pointer(name, "/limits");
        self.all.extend(compare_limits(name, &at, one, two));
        if let (Some(_), Some(_)) = deny {
            self.moot(start, "`deny` denies every call before and after");
        }
    }

    fn only(
        &mut self,
        name: &str,
        both: (Option<Value<'_>>, Option<Value<'_>>),
        place: (Option<String>, Option<String>),
    ) {
        let (old, new) = both;
        let set = |list: Value<'_>| -> BTreeSet<String> {
            let names = list.elements().filter_map(Value::as_str);
            names.map(|name| name.to_string()).collect()
        };
        match (old, new) {
            (None, Some(new)) => {
                let text = format!("`only` added: arguments outside `{}` are denied", in_full(new));
                self.add(Direction::Tightens, Some(name), place, text);
            }
            (Some(_), None) => {
                let text = "`only` dropped: any argument is allowed".into();
                self.add(Direction::Loosens, Some(name), place, text);
            }
            (Some(old), Some(new)) => {
                let before = set(old);
                let after = set(new);
                for gone in before.difference(&after) {
                    let text = format!("argument `{}` is no longer allowed", escaped(gone));
                    self.add(Direction::Tightens, Some(name), place.clone(), text);
                }
                for come in after.difference(&before) {
                    let text = format!("argument `{}` is now allowed", escaped(come));
                    self.add(Direction::Loosens, Some(name), place.clone(), text);
                }
            }
            (None, None) => {}
        }
    }
}

/// Whether the policy's `default` is `allow`.
fn allows(root: Value<'_>) -> bool {
    root.get("default").is_some_and(|default| default.is_str("allow"))
}

fn tool_names(root: Value<'_>) -> impl Iterator<Item = String> {
    let tools = root.get("tools").into_iter().flat_map(Value::entries);
    tools.filter_map(|(name, _)| name.as_str().map(Cow::into_owned))
}

/// A tool's entry, or the named field of it.
fn member<'d>(root: Value<'d>, tool: &str, name: Option<&str>) -> Option<Value<'d>> {
    let entry = root.get("tools")?.get(tool)?;
    match name {
        Some(name) => entry.get(name),
        None => Some(entry),
    }
}

fn pointer(tool: &str, rest: &str) -> String {
    let mut pointer = String::from("/tools");
    push_token(&mut pointer, tool);
    pointer + rest
}

/// The rules that a tool's calls must pass once the tool is allowed.
fn rules_of(root: Value<'_>, tool: &str) -> String {
    match member(root, tool, None).filter(|entry| !entry.is_empty()) {
        Some(entry) => format!("under `{}`", in_full(entry)),
        None => "with no rules of its own".into(),
    }
}

fn value_or_none(value: Option<Value<'_>>) -> String {
    value.map_or_else(|| "none".into(), |value| format!("`{}`", in_full(value)))
}

fn message_change(new_rule: Value<'_>) -> String {
    format!("a different message: {}", value_or_none(new_rule.get("on_deny")))
}

/// Formats a value in full on one line.
fn in_full(value: Value<'_>) -> String {
    escaped(&Vec::from_iter(value.raw().lines().map(str::trim)).join(" "))
}
