//! The conditions that choose rows and calls.

use std::cmp::Ordering;

use regex_automata::meta::Regex;
use serde_json::Value;

use tollbook_policy::MarkKind;

use crate::amounts::ExactAmount;

#[derive(Clone, Debug)]
enum FilterTest {
    Contains(String),
    Exists,
    In(Vec<String>),
    Matches(Regex),
    /// A bound, and how an amount must compare with it.
    Order(i128, Ordering),
}

/// One condition on a column, or on a value of a call.
#[derive(Clone, Debug)]
pub(super) struct FilterCondition<Subject> {
    pub(super) subject: Subject,
    test: FilterTest,
    is_negated: bool,
}

/// Letter case and spacing must not take a row out of the test.
fn folded(text: &str) -> String {
    MarkKind::Text.normalize(text).unwrap_or_default()
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(folded(text)),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Array(_) | Value::Null | Value::Object(_) => None,
    }
}

pub(super) fn pattern(text: &str) -> Result<Regex, String> {
    Regex::new(text).map_err(|error| {
        let error = error.syntax_error().map_or_else(|| error.to_string(), ToString::to_string);
        format!("`{text}` is no valid pattern: {}", error.lines().next_back().unwrap_or_default())
    })
}

impl<Subject> FilterCondition<Subject> {
    pub(super) fn new(subject: Subject, op: &str, value: &Value) -> Result<Self, String> {
        let order = |order| {
            let bound = ExactAmount::of_call(&value.as_number()?.to_string())?.units()?;
            Some(FilterTest::Order(bound, order))
        };
        let (test, wanted) = match op {
            "eq" | "neq" if value.is_number() => (order(Ordering::Equal), "a smaller number"),
            "eq" | "neq" => (text_of(value).map(|text| FilterTest::In(vec![text])), "a text"),
            "in" | "not_in" => {
                let texts = value.as_array().and_then(|all| all.iter().map(text_of).collect());
                (texts.map(FilterTest::In), "a list of texts")
            }
            "contains" | "not_contains" => (text_of(value).map(FilterTest::Contains), "a text"),
            "regex" | "not_regex" => {
                (value.as_str().map(pattern).transpose()?.map(FilterTest::Matches), "a pattern")
            }
            "gt" | "lte" => (order(Ordering::Greater), "a number"),
            "lt" | "gte" => (order(Ordering::Less), "a number"),
            "exists" => {
                let is_valid = value.is_null() || value.is_boolean();
                (is_valid.then_some(FilterTest::Exists), "`true` or `false`")
            }
            _ => {
                return Err(format!(
                    "`{op}` is no operator; use `eq`, `neq`, `in`, `not_in`, `contains`, \
                     `not_contains`, `regex`, `not_regex`, `gt`, `gte`, `lt`, `lte` or `exists`"
                ));
            }
        };
        let is_negated = op.starts_with("not_")
            || matches!(op, "neq" | "lte" | "gte")
            || (op == "exists" && *value == false);
        let test = test.ok_or_else(|| format!("the `value` of `{op}` must be {wanted}"))?;
        Ok(Self { subject, test, is_negated })
    }

    pub(super) const fn is_numeric(&self) -> bool {
        matches!(self.test, FilterTest::Order(..))
    }

    pub(super) const fn tests_presence(&self) -> bool {
        matches!(self.test, FilterTest::Exists)
    }

    /// The values that the condition chooses, and that none of the texts has.
    pub(super) fn unused_values<'t>(&self, texts: impl Iterator<Item = &'t str>) -> Vec<&String> {
        let (FilterTest::In(values), false) = (&self.test, self.is_negated) else {
            return Vec::new();
        };
        let mut unused = Vec::from_iter(values.iter().filter(|value| !value.is_empty()));
        for text in texts.map(folded) {
            unused.retain(|value| **value != text);
            if unused.is_empty() {
                break;
            }
        }
        unused
    }

    /// `None` if the condition needs an amount, and `amount` finds none in the text.
    pub(super) fn holds(
        &self,
        text: &str,
        amount: impl FnOnce(&str) -> Option<ExactAmount>,
    ) -> Option<bool> {
        let holds = match &self.test {
            FilterTest::Contains(part) => folded(text).contains(part),
            FilterTest::Exists => !text.is_empty(),
            FilterTest::In(texts) => texts.contains(&folded(text)),
            FilterTest::Matches(pattern) => pattern.is_match(text),
            FilterTest::Order(bound, order) => amount(text)?.units()?.cmp(bound) == *order,
        };
        Some(holds != self.is_negated)
    }
}

/// False if any condition is. Otherwise the first one that cannot be evaluated is the error.
pub(super) fn all_hold(
    results: impl Iterator<Item = Result<bool, String>>,
) -> Result<bool, String> {
    let mut all = Ok(true);
    for result in results {
        if result == Ok(false) {
            return result;
        }
        all = all.and(result);
    }
    all
}
