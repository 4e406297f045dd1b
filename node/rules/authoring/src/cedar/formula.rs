//! Logical formulas over a policy's conditions, in the form that a policy can hold: all clauses
//! must be met, and a clause is met if one of its tests is.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::document::{condition, push};

/// A formula with more clauses counts as false.
const CLAUSES_MAX: usize = 256;
const VALUE_FROM: &str = "value_from";

/// The operand that stands for the value of a claim. No other operand is an object.
pub(super) fn value_from(claim: &str) -> Value {
    json!({VALUE_FROM: claim})
}

/// Asserts that a condition is true, or that it is false. An indeterminate condition is neither.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SureTest {
    path: String,
    op: &'static str,
    /// The condition's value, as JSON text.
    value: String,
    holds: bool,
}

type Clause = BTreeSet<SureTest>;

/// A conjunction of clauses. A formula without clauses is true; an empty clause makes it false.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Formula {
    clauses: BTreeSet<Clause>,
    /// A part became too large and was replaced by false.
    pub(super) is_cut: bool,
}

impl Formula {
    pub(super) fn constant(truth: bool) -> Self {
        Self { clauses: (!truth).then(Clause::new).into_iter().collect(), is_cut: false }
    }

    fn of(test: SureTest) -> Self {
        Self { clauses: [[test].into()].into(), is_cut: false }
    }

    /// True if the argument is present and the condition is true.
    pub(super) fn holds(path: &str, op: &'static str, value: &Value) -> Self {
        let path = path.to_owned();
        let value = value.to_string();
        Self::of(SureTest { path, op, value, holds: true })
    }

    /// True if the condition is false, which includes a missing argument.
    pub(super) fn fails(path: &str, op: &'static str, value: &Value) -> Self {
        let path = path.to_owned();
        let value = value.to_string();
        Self::of(SureTest { path, op, value, holds: false })
    }

    pub(super) fn is_true(&self) -> bool {
        self.clauses.is_empty()
    }

    pub(super) fn is_false(&self) -> bool {
        self.clauses.first().is_some_and(Clause::is_empty)
    }

    fn cut() -> Self {
        Self { is_cut: true, ..Self::constant(false) }
    }

    /// Adds a clause, unless an existing clause is a subset of it or it is always met.
    fn add(&mut self, clause: Clause) {
        // Only for top-level paths: a deeper path is indeterminate if a parent is not an object.
        let is_always_met = clause.iter().any(|test| {
            test.op == "exists"
                && tollbook_policy::path_parts(&test.path).is_some_and(|it| it.len() == 1)
                && test.holds
                && clause.contains(&SureTest { holds: false, ..test.clone() })
        });
        if !is_always_met && !self.clauses.iter().any(|own| own.is_subset(&clause)) {
            self.clauses.retain(|own| !clause.is_subset(own));
            self.clauses.insert(clause);
        }
    }

    pub(super) fn and(mut self, other: &Self) -> Self {
        other.clauses.iter().for_each(|clause| self.add(clause.clone()));
        self.is_cut |= other.is_cut;
        if self.clauses.len() > CLAUSES_MAX { Self::cut() } else { self }
    }

    /// If the result would be too large, only this side is kept, which allows less.
    pub(super) fn or(self, other: &Self) -> Self {
        let longest = |of: &Self| of.clauses.iter().map(Clause::len).max().unwrap_or(0);
        let is_large = self.clauses.len() * other.clauses.len() > CLAUSES_MAX;
        if is_large || longest(&self) + longest(other) > CLAUSES_MAX {
            return Self { is_cut: true, ..self };
        }
        let mut all = Self { is_cut: self.is_cut || other.is_cut, ..Self::default() };
        for own in &self.clauses {
            other.clauses.iter().for_each(|clause| all.add(own | clause));
        }
        all
    }

    /// The `require` and `deny_if` rules of a formula that is not false; none if they are too many.
    pub(super) fn rules(&self) -> Option<Value> {
        let alone = self.clauses.iter().filter(|clause| clause.len() == 1).flatten();
        let mut required: Vec<&SureTest> = alone.filter(|test| test.holds).collect();
        let paths: Vec<&str> = required.iter().map(|test| &*test.path).collect();
        required.retain(|test| {
            test.op != "exists" || paths.iter().filter(|it| **it == test.path).count() == 1
        });
        let mut denials = Self::default();
        for clause in
            self.clauses.iter().filter(|it| it.len() > 1 || it.iter().all(|test| !test.holds))
        {
            let failures = clause.iter().map(|test| test.as_failures(paths.contains(&&*test.path)));
            denials = denials.and(&failures.fold(Self::constant(false), |all, one| all.or(&one)));
        }
        let mut entry = json!({});
        if !required.is_empty() {
            let conditions = Value::from_iter(required.iter().map(|test| test.condition()));
            push(&mut entry, "require", json!({"conditions": conditions}));
        }
        for clause in &denials.clauses {
            let conditions = Value::from_iter(clause.iter().map(SureTest::condition));
            push(&mut entry, "deny_if", json!({"conditions": conditions}));
        }
        (!denials.is_cut && !denials.is_false()).then_some(entry)
    }
}

impl SureTest {
    fn value(&self) -> Value {
        serde_json::from_str(&self.value).unwrap_or_default()
    }

    fn condition(&self) -> Value {
        let value = self.value();
        match value.get(VALUE_FROM) {
            Some(claim) => json!({"path": self.path, "op": self.op, VALUE_FROM: claim}),
            None => condition(&self.path, self.op, value),
        }
    }

    /// Rewrites this test using only conditions that must be false, since `deny_if` can express
    /// only those.
    fn as_failures(&self, is_required: bool) -> Formula {
        if !self.holds {
            return Formula::of(self.clone());
        }
        let present = match is_required {
            true => Formula::constant(true),
            false => Formula::fails(&self.path, "exists", &false.into()),
        };
        present.and(&match self.op {
            "exists" => Formula::constant(true),
            "integer" => Formula::fails(&self.path, "integer", &false.into()),
            op => opposite(op).map_or_else(
                || Formula::constant(false),
                |op| Formula::fails(&self.path, op, &self.value()),
            ),
        })
    }
}

/// The operator that is true for exactly those values of the right type for which this one is
/// false.
pub(super) fn opposite(op: &str) -> Option<&'static str> {
    let pairs = [
        ("eq", "neq"),
        ("lt", "gte"),
        ("gt", "lte"),
        ("in", "not_in"),
        ("regex", "not_regex"),
        ("contains", "not_contains"),
    ];
    let mut both_ways = pairs.into_iter().flat_map(|(one, two)| [(one, two), (two, one)]);
    both_ways.find_map(|(own, other)| (own == op).then_some(other))
}
