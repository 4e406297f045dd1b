//! Compares the rules and limits of one tool in two policies.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::control::{approval_terms, compare_ask};
use super::known::with_remembering;
use super::{Change, Direction, in_full, message_change, value_or_none};
use crate::check::shortened;
use crate::constant::number;
use crate::digest::{DocumentPart, digest, digest_of};
use crate::finding::escaped;
use crate::json::{Kind, Value};
use crate::number::NumberReading;

/// The fields of a rule that test more than its conditions.
const SUBJECTS: [&str; 2] = ["marked", "refused_by"];

/// A step whose rules have conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RuleStep {
    Require,
    DenyIf,
}

impl RuleStep {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Require => "require",
            Self::DenyIf => "deny_if",
        }
    }

    /// The direction of a change that makes a condition in this step true more often.
    fn grown(self) -> Direction {
        match self {
            Self::Require => Direction::Loosens,
            Self::DenyIf => Direction::Tightens,
        }
    }
}

type Pair<'o, 'n> = ((usize, Value<'o>), (usize, Value<'n>));

/// The elements of two lists: matched pairs, and the unmatched rest of each list.
struct Paired<'o, 'n> {
    pairs: Vec<Pair<'o, 'n>>,
    old: Vec<(usize, Value<'o>)>,
    new: Vec<(usize, Value<'n>)>,
}

impl<'o, 'n> Paired<'o, 'n> {
    fn of(old: Option<Value<'o>>, new: Option<Value<'n>>) -> Self {
        let mut paired = Self {
            pairs: Vec::new(),
            old: old.into_iter().flat_map(Value::elements).enumerate().collect(),
            new: new.into_iter().flat_map(Value::elements).enumerate().collect(),
        };
        // Conditions and limits have no field with an alias, so they can be hashed like rules.
        paired.pair(|value| vec![digest_of(DocumentPart::Rule, value).to_vec()]);
        paired
    }

    /// Pairs up unmatched elements that have a key in common, earliest first.
    fn pair(&mut self, keys: impl Fn(Value<'_>) -> Vec<Vec<u8>>) {
        let mut by_key: BTreeMap<Vec<u8>, BTreeSet<usize>> = BTreeMap::new();
        for (place, (_, value)) in self.new.iter().enumerate() {
            for key in keys(*value) {
                by_key.entry(key).or_default().insert(place);
            }
        }
        let mut left = Vec::new();
        let mut taken = BTreeSet::new();
        for (index, one) in self.old.drain(..) {
            let all = keys(one);
            let first = all.iter().filter_map(|key| by_key.get(key)?.first());
            let Some(place) = first.min().copied() else {
                left.push((index, one));
                continue;
            };
            if let Some((other, two)) = self.new.get(place).copied() {
                for key in keys(two) {
                    by_key.entry(key).or_default().remove(&place);
                }
                taken.insert(place);
                self.pairs.push(((index, one), (other, two)));
            }
        }
        self.old = left;
        let mut place = 0_usize..;
        self.new.retain(|_| place.next().is_none_or(|place| !taken.contains(&place)));
    }

    fn is_in_order(&self) -> bool {
        self.pairs.is_sorted_by_key(|(_, (index, _))| *index)
    }
}

/// Compares the rules of one step.
pub(super) fn compare_rules(
    step: RuleStep,
    tool: &str,
    at: &str,
    old: Option<Value<'_>>,
    new: Option<Value<'_>>,
) -> Vec<Change> {
    let mut paired = Paired::of(old, new);
    let mut changes = Vec::new();
    let mut add = |direction, (old, new): (Option<usize>, Option<usize>), text| {
        let place = |index: Option<usize>| index.map(|index| format!("{at}/{index}"));
        changes.push(Change {
            direction,
            tool: Some(tool.into()),
            old: place(old),
            new: place(new),
            text,
        });
    };
    let name = step.name();
    let in_order = paired.is_in_order();
    paired.pairs.clear();
    paired.pair(asked);
    for ((old, one), (new, two)) in &paired.pairs {
        let (direction, text) = compare_rule(step, *one, *two);
        add(direction, (Some(*old), Some(*new)), format!("`{name}` changes: {text}"));
    }
    for (index, rule) in &paired.old {
        // Without the rule, the calls that it denied may pass.
        let text = format!("`{name}` dropped: {}", rule_text(*rule));
        add(Direction::Loosens, (Some(*index), None), text);
    }
    for (index, rule) in &paired.new {
        let text = format!("`{name}` added: {}", rule_text(*rule));
        add(
            with_sending(with_remembering(Direction::Tightens, *rule), *rule),
            (None, Some(*index)),
            text,
        );
    }
    if !in_order {
        let text = format!("the order of `{name}` changes: a denial may name a different rule");
        add(Direction::Neutral, (None, None), text);
    }
    changes
}

/// A rule with `refused_by` sends arguments out of the gateway, so matching more calls is not only
/// stricter.
fn with_sending(direction: Direction, rule: Value<'_>) -> Direction {
    let sends_more = direction == Direction::Tightens && rule.get("refused_by").is_some();
    if sends_more { Direction::Changes } else { direction }
}

pub(super) fn conditions_of(rule: Value<'_>) -> impl Iterator<Item = Value<'_>> {
    rule.get("conditions").into_iter().flat_map(Value::elements)
}

/// The keys for pairing similar rules: the path and operator of each condition.
fn asked(rule: Value<'_>) -> Vec<Vec<u8>> {
    let always = rule.get("conditions").is_none().then(Vec::new);
    conditions_of(rule).flat_map(asks).chain(always).collect()
}

fn asks(condition: Value<'_>) -> Vec<Vec<u8>> {
    vec![parts(condition, &["path", "op", "as", "sum"])]
}

fn counted(limit: Value<'_>) -> Vec<Vec<u8>> {
    vec![parts(limit, &["counter", "window", "scope", "decimals"])]
}

/// The concatenated digests of the named fields.
fn parts(value: Value<'_>, names: &[&str]) -> Vec<u8> {
    let members = names.iter().filter_map(|name| value.get(name));
    members.flat_map(digest).collect()
}

/// Compares two rules that were paired as similar.
fn compare_rule(step: RuleStep, one: Value<'_>, two: Value<'_>) -> (Direction, String) {
    let mut paired = Paired::of(one.get("conditions"), two.get("conditions"));
    let in_order = paired.is_in_order();
    paired.pairs.clear();
    paired.pair(asks);
    let mut direction = Direction::Neutral;
    let mut told = Vec::new();
    // An indeterminate rule denies a call that a matching rule only holds for approval. So an edit
    // that makes such a rule indeterminate more or less often works in both directions.
    let both_ask = one.get("ask").is_some() && two.get("ask").is_some();
    let unless_asking = |direction| match direction {
        Direction::Loosens | Direction::Tightens if both_ask => Direction::Changes,
        Direction::Loosens | Direction::Tightens | Direction::Changes | Direction::Neutral => {
            direction
        }
    };
    for ((_, one), (_, two)) in &paired.pairs {
        let towards = compare_value(step, *one, *two);
        // One element that is true outweighs another that is indeterminate.
        let path = one.get("path").and_then(Value::as_str).unwrap_or_default();
        direction =
            direction.and(if path.contains("[*]") { unless_asking(towards) } else { towards });
        told.push(change_text(*one, *two));
    }
    // With one condition fewer, the others together are true more often.
    for (_, condition) in &paired.old {
        direction = direction.and(unless_asking(step.grown()));
        told.push(format!("without {}", condition_text(*condition)));
    }
    for (_, condition) in &paired.new {
        direction = direction.and(unless_asking(step.grown().reversed()));
        told.push(format!("with {}", condition_text(*condition)));
    }
    if one.get("each").map(digest) != two.get("each").map(digest) {
        direction = Direction::Changes;
        told.push(format!("`each` becomes {}", value_or_none(two.get("each"))));
    }
    for field in
        SUBJECTS.into_iter().filter(|it| one.get(it).map(digest) != two.get(it).map(digest))
    {
        direction = Direction::Changes;
        told.push(format!("`{field}` becomes {}", value_or_none(two.get(field))));
    }
    direction = with_sending(with_remembering(direction, two), two);
    if let Some((towards, text)) = compare_ask(one, two) {
        direction = direction.and(towards);
        told.push(text);
    }
    if one.get("on_deny").map(digest) != two.get("on_deny").map(digest) {
        told.push(message_change(two));
    }
    if !in_order {
        told.push("a different order of conditions".into());
    }
    (direction, told.join("; "))
}

/// Compares two conditions that have the same path and operator but different values.
fn compare_value(step: RuleStep, one: Value<'_>, two: Value<'_>) -> Direction {
    let op = one.get("op").and_then(Value::as_str).unwrap_or_default();
    let old = one.get("value");
    let new = two.get("value");
    if &*op == "exists" {
        let wanted = |value: Option<Value<'_>>| value.and_then(Value::as_bool).unwrap_or(true);
        let same = wanted(old) == wanted(new);
        return if same { Direction::Neutral } else { Direction::Changes };
    }
    let (Some(old), Some(new)) = (old, new) else {
        return Direction::Changes;
    };
    let order = match &*op {
        "lt" | "lte" => compare_numbers(new, old),
        "gt" | "gte" => compare_numbers(old, new),
        "path_in" | "url_in" => compare_sets(new, old),
        // A value whose type does not occur in the list is indeterminate, so changing the types
        // affects more than membership.
        "in" | "not_in" if kinds(old) != kinds(new) => None,
        "in" => compare_sets(new, old),
        "not_in" | "not_path_in" | "not_url_in" => compare_sets(old, new),
        _ => None,
    };
    match order {
        Some(Ordering::Greater) => step.grown(),
        Some(Ordering::Less) => step.grown().reversed(),
        Some(Ordering::Equal) => Direction::Neutral,
        None => Direction::Changes,
    }
}

fn compare_numbers(one: Value<'_>, two: Value<'_>) -> Option<Ordering> {
    // Times of day are written as `HH:MM`, so they sort as text.
    let times = one.as_str().zip(two.as_str());
    times.map(|(one, two)| one.cmp(&two)).or_else(|| Some(number(one)?.cmp(&number(two)?)))
}

/// Orders two lists by set inclusion.
fn compare_sets(one: Value<'_>, two: Value<'_>) -> Option<Ordering> {
    let set = |list: Value<'_>| list.elements().map(digest).collect::<BTreeSet<_>>();
    let one = set(one);
    let two = set(two);
    match (one.is_subset(&two), two.is_subset(&one)) {
        (true, true) => Some(Ordering::Equal),
        (true, false) => Some(Ordering::Less),
        (false, true) => Some(Ordering::Greater),
        (false, false) => None,
    }
}

fn kinds(list: Value<'_>) -> BTreeSet<Kind> {
    list.elements().map(Value::kind).collect()
}

/// Compares a tool's limits. Limits are paired if they charge the same counter.
pub(super) fn compare_limits(
    tool: &str,
    at: &str,
    old: Option<Value<'_>>,
    new: Option<Value<'_>>,
) -> Vec<Change> {
    let mut paired = Paired::of(old, new);
    let in_order = paired.is_in_order();
    paired.pairs.clear();
    paired.pair(counted);
    let mut changes = Vec::new();
    let mut add = |direction, (old, new): (Option<usize>, Option<usize>), text| {
        let place = |index: Option<usize>| index.map(|index| format!("{at}/{index}"));
        changes.push(Change {
            direction,
            tool: Some(tool.into()),
            old: place(old),
            new: place(new),
            text,
        });
    };
    for ((old, one), (new, two)) in &paired.pairs {
        let (direction, text) = compare_limit(*one, *two);
        let text = format!("limit {} changes: {text}", limit_text(*one));
        add(direction, (Some(*old), Some(*new)), text);
    }
    for (index, limit) in &paired.old {
        let text = format!("limit dropped: {}", limit_text(*limit));
        add(Direction::Loosens, (Some(*index), None), text);
    }
    for (index, limit) in &paired.new {
        let text = format!("limit added: {}", limit_text(*limit));
        add(Direction::Tightens, (None, Some(*index)), text);
    }
    if !in_order {
        let text = "the order of `limits` changes: a denial may name a different limit".into();
        add(Direction::Neutral, (None, None), text);
    }
    changes
}

fn compare_limit(one: Value<'_>, two: Value<'_>) -> (Direction, String) {
    let mut direction = Direction::Neutral;
    let mut told = vec![];
    let both = |name| (one.get(name), two.get(name));
    if let (Some(old), Some(new)) = both("max")
        && let Some(order) = compare_numbers(new, old)
        && order != Ordering::Equal
    {
        let (word, towards) = if order == Ordering::Greater {
            ("raised", Direction::Loosens)
        } else {
            ("lowered", Direction::Tightens)
        };
        direction = direction.and(towards);
        told.push(format!("max {word} from {} to {}", old.raw(), new.raw()));
    }
    if let Some((towards, text)) = compare_ask(one, two) {
        direction = direction.and(towards);
        told.push(text);
    }
    // A call without the argument is denied, so even one condition fewer works both ways.
    if parts(one, &["conditions"]) != parts(two, &["conditions"]) {
        direction = Direction::Changes;
        let calls = limited_calls(two).map(|text| format!("applies only if {text}"));
        told.push(calls.unwrap_or_else(|| "applies to every call".into()));
    }
    let (from, to) = both("increment_from");
    let bytes = both("increment_bytes");
    if parts(one, &["as", "sum"]) != parts(two, &["as", "sum"])
        || from.map(digest) != to.map(digest)
        || bytes.0.map(digest) != bytes.1.map(digest)
    {
        direction = direction.and(Direction::Changes);
        let what = |limit| increment_text(limit).unwrap_or_else(|| "1".into());
        told.push(format!("charged by {}, not by {}", what(two), what(one)));
    }
    let (old, new) = both("increment");
    let amount = |increment: Option<Value<'_>>| match increment {
        Some(increment) => number(increment),
        None => NumberReading::of("1").exact(),
    };
    if let (None, None, Some(before), Some(after)) = (from, to, amount(old), amount(new))
        && before != after
    {
        let more = after > before;
        direction = direction.and(if more { Direction::Tightens } else { Direction::Loosens });
        told.push(format!(
            "increment from {} to {}",
            old.map_or("1", Value::raw),
            new.map_or("1", Value::raw)
        ));
    }
    if one.get("on_deny").map(digest) != two.get("on_deny").map(digest) {
        told.push(message_change(two));
    }
    if told.is_empty() {
        told.push("written differently".into());
    }
    (direction, told.join("; "))
}

fn limit_text(limit: Value<'_>) -> String {
    let text = |name| limit.get(name).and_then(Value::as_str).unwrap_or_default();
    let counter = escaped(&text("counter"));
    let max = limit.get("max").map_or("", Value::raw);
    let charged = increment_text(limit).map_or_else(String::new, |by| format!(", charged by {by}"));
    let decimals = limit.get("decimals").map(|it| format!(", to {} decimals", it.raw()));
    let decimals = decimals.unwrap_or_default();
    let approval = approval_text(limit);
    let calls = limited_calls(limit).map(|text| format!(", if {text}")).unwrap_or_default();
    format!(
        "`{counter}` per {}, by {}, at most {max}{charged}{decimals}{calls}{approval}",
        text("window"),
        text("scope")
    )
}

/// A limit's conditions, if it has any.
pub(super) fn limited_calls(limit: Value<'_>) -> Option<String> {
    let conditions = Vec::from_iter(conditions_of(limit).map(condition_text));
    (!conditions.is_empty()).then(|| conditions.join(" and "))
}

/// What each call adds to a limit's counter, unless it is the default of 1.
fn increment_text(limit: Value<'_>) -> Option<String> {
    if let Some(path) = limit.get("increment_bytes").and_then(Value::as_str) {
        return Some(format!("the bytes of `{}`", escaped(&path)));
    }
    match limit.get("increment_from").and_then(Value::as_str) {
        Some(path) => Some(format!("`{}`{}", escaped(&path), reading_text(limit))),
        None => limit.get("increment").map(in_full),
    }
}

fn rule_text(rule: Value<'_>) -> String {
    let subjects =
        SUBJECTS.iter().filter_map(|it| Some(format!("`{it}` `{}`", in_full(rule.get(it)?))));
    let conditions: Vec<String> = conditions_of(rule).map(condition_text).chain(subjects).collect();
    let calls = match rule.get("each") {
        Some(each) => format!("{} in one element of {}", conditions.join(" and "), in_full(each)),
        None if conditions.is_empty() => "every call".into(),
        None => conditions.join(" and "),
    };
    calls + &approval_text(rule)
}

/// How a condition or a limit reads its amount, unless as one number.
fn reading_text(object: Value<'_>) -> &'static str {
    match (object.get("as").is_some(), object.get("sum").and_then(Value::as_bool) == Some(true)) {
        (true, true) => " as a sum of decimal strings",
        (true, false) => " as a decimal string",
        (false, true) => " as a sum",
        (false, false) => "",
    }
}

fn approval_text(rule: Value<'_>) -> String {
    let terms = rule.get("ask").map(|period| approval_terms(rule, period));
    terms.map(|terms| format!(", unless approved ({terms})")).unwrap_or_default()
}

/// A reviewer must see what changes, also in values that are too long to show as a whole.
fn change_text(one: Value<'_>, two: Value<'_>) -> String {
    let [old, new] = [one, two].map(|it| condition_with(it, |value| shortened(value.raw())));
    let text = format!("{old} becomes {new}");
    let values = one.get("value").zip(two.get("value"));
    let Some((old, new)) = values else {
        return text;
    };
    if !text.contains('…') {
        return text;
    }
    let op = one.get("op").and_then(Value::as_str).unwrap_or_default();
    let is_parsed = matches!(&*op, "sql" | "not_sql" | "shell" | "not_shell");
    let members = |value: Value<'_>| -> ShownParts {
        if is_parsed {
            return listed_by_field(value);
        }
        let single = (value.kind() != Kind::Array).then_some(value);
        let all = value.elements().chain(single);
        all.map(|it| (digest(it).into(), format!("`{}`", escaped(it.raw())))).collect()
    };
    let old = members(old);
    let new = members(new);
    let only = |these: &ShownParts, others: &ShownParts| {
        let own = these.iter().filter(|(key, _)| !others.contains_key(*key));
        let own = Vec::from_iter(own.map(|(_, text)| &**text)).join(", ");
        if own.is_empty() { "nothing".into() } else { own }
    };
    format!("{text}, which adds {} and removes {}", only(&new, &old), only(&old, &new))
}

/// The parts of a value, by their digests.
type ShownParts = BTreeMap<Vec<u8>, String>;

/// Each entry of each list in the `value` of `sql` or `shell`, and its other fields.
fn listed_by_field(value: Value<'_>) -> ShownParts {
    let mut parts = ShownParts::new();
    for (key, field) in value.entries() {
        let name = escaped(&key.as_str().unwrap_or_default());
        let whole = field.elements().next().is_none().then_some(field);
        for part in field.elements().chain(whole) {
            let text = format!("`{}` in `{name}`", escaped(part.raw()));
            parts.insert([digest(key), digest(part)].concat(), text);
        }
    }
    parts
}

fn condition_text(condition: Value<'_>) -> String {
    condition_with(condition, in_full)
}

fn condition_with(condition: Value<'_>, value_text: fn(Value<'_>) -> String) -> String {
    let text = |name| condition.get(name).and_then(Value::as_str).unwrap_or_default();
    let asked = escaped(&format!("{} {}", text("path"), text("op")));
    match condition.get("value") {
        Some(value) => format!("`{asked} {}`{}", value_text(value), reading_text(condition)),
        None if condition.get("value_from").is_some() => {
            format!("`{asked} {}`", escaped(&text("value_from")))
        }
        None => format!("`{asked}`"),
    }
}
