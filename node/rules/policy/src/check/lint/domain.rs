//! Computes which values satisfy the conditions on one path. The model covers single values,
//! numeric bounds and types. For anything else the result is "unknown", which never causes a
//! warning.

use alloc::vec::Vec;

use super::Placed;
use crate::constant::Constant;
use crate::decide::evaluate_value;
use crate::json::{Kind, Value};
use crate::model::{Condition, Predicate};
use crate::number::Decimal;

/// The most conditions on one path that are analysed together.
const TESTS_MAX: usize = 16;
/// The most values of one `in` list that are analysed.
const VALUES_MAX: usize = 64;

/// A bit set of JSON types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KindSet(u8);

impl KindSet {
    const ALL: Self = Self(0x3f);
    const NONE: Self = Self(0);

    fn one(kind: Kind) -> Self {
        Self(1 << kind as u8)
    }

    fn of(values: impl Iterator<Item = Kind>) -> Self {
        values.fold(Self::NONE, |all, kind| Self(all.0 | Self::one(kind).0))
    }

    fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// The set of values that satisfy all the given conditions on one path.
pub(super) struct Domain<'d> {
    conditions: Vec<Placed<'d, Condition>>,
    /// The satisfying values, if an `eq` or `in` enumerates them.
    values: Option<Vec<Value<'d>>>,
}

impl<'d> Domain<'d> {
    /// Returns `None` if the conditions are too many or too expensive to analyse.
    pub(super) fn of(conditions: Vec<Placed<'d, Condition>>) -> Option<Self> {
        let cheap = conditions.iter().all(|one| is_cheap(&one.read.test));
        (cheap && conditions.len() <= TESTS_MAX)
            .then(|| Self { values: values(&conditions), conditions })
    }

    /// The first condition after which no satisfying value remains, if any.
    pub(super) fn emptied_by(&self) -> Option<Placed<'d, Condition>> {
        if !is_empty(&self.conditions) {
            return None;
        }
        (1..=self.conditions.len()).find_map(|count| {
            let conditions = self.conditions.get(..count)?;
            is_empty(conditions).then(|| conditions.last().copied())?
        })
    }

    /// The satisfying values, if an `eq` or `in` enumerates them.
    pub(super) fn values(&self) -> Option<&[Value<'d>]> {
        self.values.as_deref()
    }

    /// Whether `further` is false, and not indeterminate, for every value in the domain.
    pub(super) fn rules_out(&self, further: Placed<'d, Condition>) -> bool {
        if !is_cheap(&further.read.test) || self.conditions.is_empty() || is_empty(&self.conditions)
        {
            return false;
        }
        if let Some(values) = self.values() {
            let mut values = values.iter();
            return values.all(|value| asked(&further.read.test, *value) == Some(false));
        }
        let kinds = kinds(&self.conditions);
        let evaluated = evaluated_kinds(further);
        // A value of a type that `further` cannot evaluate would be denied as indeterminate.
        if kinds.and(evaluated) != kinds {
            return false;
        }
        let mut all = self.conditions.clone();
        all.push(further);
        match named(further) {
            Some(members) => {
                let left = |value: &Value<'d>| holds(&self.conditions, *value);
                members.len() <= VALUES_MAX && !members.iter().any(left)
            }
            None => crossed(&all),
        }
    }
}

/// Whether lints may evaluate the test repeatedly. Parsers, and patterns without a DFA, are too
/// slow for that. The caller and the time are not known here, and a sum is not a single value.
pub(super) fn is_cheap(test: &Predicate) -> bool {
    match test {
        Predicate::Matches(regex) => regex.has_dfa(),
        Predicate::Not(test) => is_cheap(test),
        Predicate::Amount(_) | Predicate::Parsed(_) | Predicate::Input(_) => false,
        Predicate::Contains(_)
        | Predicate::Equals(_)
        | Predicate::Exists(_)
        | Predicate::Greater(_)
        | Predicate::Less(_)
        | Predicate::MemberOf(_)
        | Predicate::Has(_)
        | Predicate::Integer(_)
        | Predicate::Seen(_)
        | Predicate::NotKnown(_)
        | Predicate::PathIn(_)
        | Predicate::UrlIn(_) => true,
    }
}

fn holds(conditions: &[Placed<'_, Condition>], value: Value<'_>) -> bool {
    let mut tests = conditions.iter().map(|one| &one.read.test);
    tests.all(|test| asked(test, value) == Some(true))
}

/// Evaluates a test on a value that is present. `None` means indeterminate.
pub(super) fn asked(test: &Predicate, value: Value<'_>) -> Option<bool> {
    if let Predicate::Exists(wanted) = test {
        return Some(*wanted);
    }
    evaluate_value(test, value)
}

/// Whether it is certain that no value satisfies all the conditions.
fn is_empty(conditions: &[Placed<'_, Condition>]) -> bool {
    let absent = |one: &Placed<'_, Condition>| matches!(one.read.test, Predicate::Exists(false));
    if conditions.iter().any(absent) {
        // Every other condition is false for an absent value.
        return conditions.iter().any(|one| !absent(one));
    }
    match values(conditions) {
        Some(values) => values.is_empty(),
        None => kinds(conditions) == KindSet::NONE || crossed(conditions),
    }
}

/// The values of the first `eq` or `in` that satisfy all the conditions.
fn values<'d>(conditions: &[Placed<'d, Condition>]) -> Option<Vec<Value<'d>>> {
    let named = conditions.iter().copied().find_map(named)?;
    if named.len() > VALUES_MAX {
        return None;
    }
    let left = named.into_iter().filter(|value| holds(conditions, *value));
    Some(left.collect())
}

/// All values that satisfy the condition, if it is an `eq` or `in`.
fn named<'d>(condition: Placed<'d, Condition>) -> Option<Vec<Value<'d>>> {
    let operand = condition.value.get("value")?;
    match &condition.read.test {
        Predicate::Equals(_) => Some([operand].into()),
        Predicate::MemberOf(_) => Some(operand.elements().collect()),
        Predicate::Contains(_)
        | Predicate::Amount(_)
        | Predicate::Exists(_)
        | Predicate::Greater(_)
        | Predicate::Less(_)
        | Predicate::Matches(_)
        | Predicate::Not(_)
        | Predicate::Has(_)
        | Predicate::Integer(_)
        | Predicate::Seen(_)
        | Predicate::NotKnown(_)
        | Predicate::Parsed(_)
        | Predicate::Input(_)
        | Predicate::PathIn(_)
        | Predicate::UrlIn(_) => None,
    }
}

/// The types that all the conditions can evaluate.
fn kinds(conditions: &[Placed<'_, Condition>]) -> KindSet {
    conditions.iter().fold(KindSet::ALL, |kinds, one| kinds.and(evaluated_kinds(*one)))
}

/// The types that a condition can evaluate. They are the same for a test and its negation.
fn evaluated_kinds(condition: Placed<'_, Condition>) -> KindSet {
    let operand = condition.value.get("value");
    let mut test = &condition.read.test;
    if let Predicate::Not(inner) = test {
        test = inner;
    }
    match test {
        Predicate::Contains(Constant::Text(_)) => {
            KindSet::of([Kind::String, Kind::Array].into_iter())
        }
        Predicate::Contains(_) => KindSet::one(Kind::Array),
        Predicate::Equals(constant) => KindSet::one(constant.kind()),
        Predicate::Exists(_)
        | Predicate::Has(_)
        | Predicate::Seen(_)
        | Predicate::NotKnown(_)
        | Predicate::Parsed(_)
        | Predicate::Input(_)
        | Predicate::Amount(_)
        | Predicate::Not(_) => KindSet::ALL,
        Predicate::Greater(_) | Predicate::Less(_) | Predicate::Integer(_) => {
            KindSet::one(Kind::Number)
        }
        Predicate::Matches(_) | Predicate::PathIn(_) | Predicate::UrlIn(_) => {
            KindSet::one(Kind::String)
        }
        Predicate::MemberOf(_) => {
            let members = operand.into_iter().flat_map(Value::elements);
            KindSet::of(members.map(Value::kind))
        }
    }
}

/// A bound, and whether it is inclusive.
type RangeEnd = (Decimal, bool);

/// Whether the lower and upper bounds leave an empty range.
fn crossed(conditions: &[Placed<'_, Condition>]) -> bool {
    let mut lower: Option<RangeEnd> = None;
    let mut upper: Option<RangeEnd> = None;
    for condition in conditions {
        let (bound, is_lower) = match &condition.read.test {
            Predicate::Greater(bound) => ((*bound, false), true),
            Predicate::Less(bound) => ((*bound, false), false),
            Predicate::Not(test) => match &**test {
                Predicate::Less(bound) => ((*bound, true), true),
                Predicate::Greater(bound) => ((*bound, true), false),
                Predicate::Contains(_)
                | Predicate::Amount(_)
                | Predicate::Equals(_)
                | Predicate::Exists(_)
                | Predicate::Matches(_)
                | Predicate::MemberOf(_)
                | Predicate::Not(_)
                | Predicate::Has(_)
                | Predicate::Integer(_)
                | Predicate::Seen(_)
                | Predicate::NotKnown(_)
                | Predicate::Parsed(_)
                | Predicate::Input(_)
                | Predicate::PathIn(_)
                | Predicate::UrlIn(_) => continue,
            },
            Predicate::Contains(_)
            | Predicate::Amount(_)
            | Predicate::Equals(_)
            | Predicate::Exists(_)
            | Predicate::Matches(_)
            | Predicate::MemberOf(_)
            | Predicate::Has(_)
            | Predicate::Integer(_)
            | Predicate::Seen(_)
            | Predicate::NotKnown(_)
            | Predicate::Parsed(_)
            | Predicate::Input(_)
            | Predicate::PathIn(_)
            | Predicate::UrlIn(_) => continue,
        };
        let side = if is_lower { &mut lower } else { &mut upper };
        let tighter = side.is_none_or(|(own, within)| {
            let further = if is_lower { bound.0 > own } else { bound.0 < own };
            further || (bound.0 == own && within && !bound.1)
        });
        if tighter {
            *side = Some(bound);
        }
    }
    let (Some((low, low_within)), Some((high, high_within))) = (lower, upper) else {
        return false;
    };
    low > high || (low == high && !(low_within && high_within))
}
