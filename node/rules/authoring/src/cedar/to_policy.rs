//! Translates one Cedar expression into formulas over a policy's conditions.
#![expect(clippy::wildcard_enum_match_arm, reason = "all other forms have no counterpart")]

use serde_json::Value;

use super::formula::{Formula, opposite, value_from};
use super::parse::{CedarExpr, ExprForm};
use super::tags::{read_claim, tested_claim};
use super::{INTEGER_MAX, decimal_text, patterns, ten_thousandths};
use crate::document::field_path;

/// The largest whole number that Cedar's decimals hold.
const DECIMAL_MAX: i64 = 922_337_203_685_477;

/// Under which conditions an expression surely has a result. Cedar skips a policy whose
/// evaluation fails, so for a `forbid` it is enough that it is not true.
#[derive(Clone, Debug)]
pub(super) struct SureResults {
    pub(super) is_true: Formula,
    is_false: Formula,
    pub(super) is_not_true: Formula,
    is_not_false: Formula,
}

impl SureResults {
    pub(super) fn constant(truth: bool) -> Self {
        Self::exact(Formula::constant(truth), Formula::constant(!truth))
    }

    fn exact(is_true: Formula, is_false: Formula) -> Self {
        let is_not_true = is_false.clone();
        let is_not_false = is_true.clone();
        Self { is_true, is_false, is_not_true, is_not_false }
    }

    fn unknown() -> Self {
        Self::exact(Formula::constant(false), Formula::constant(false))
    }

    /// The results of a comparison. Its evaluation fails in Cedar if the argument is missing.
    fn comparison(path: &str, op: &'static str, value: &Value) -> Self {
        let other = opposite(op).unwrap_or(op);
        Self {
            is_true: Formula::holds(path, op, value),
            is_false: Formula::holds(path, other, value),
            is_not_true: Formula::fails(path, op, value),
            is_not_false: Formula::fails(path, other, value),
        }
    }

    /// The evaluation fails unless the argument also passes this test of its type.
    fn typed(self, test: &Formula) -> Self {
        Self { is_true: self.is_true.and(test), is_false: self.is_false.and(test), ..self }
    }

    fn not(self) -> Self {
        Self {
            is_true: self.is_false,
            is_false: self.is_true,
            is_not_true: self.is_not_false,
            is_not_false: self.is_not_true,
        }
    }

    /// `&&`, which evaluates the right side only if the left one is true.
    pub(super) fn and(self, right: &Self) -> Self {
        Self {
            is_false: self.is_false.or(&self.is_true.clone().and(&right.is_false)),
            is_true: self.is_true.and(&right.is_true),
            is_not_true: self.is_not_true.or(&right.is_not_true),
            is_not_false: self.is_not_false.and(&right.is_not_false),
        }
    }

    fn or(self, right: Self) -> Self {
        self.not().and(&right.not()).not()
    }
}

/// Decides a test of the principal, the action or the resource, if it can be decided.
pub(super) type ScopeTest<'a> = &'a dyn Fn(&CedarExpr) -> Option<bool>;

/// Translates an expression. Each part without a counterpart is added to `notes` with its offset.
pub(super) fn translate(
    expr: &CedarExpr,
    scope: ScopeTest<'_>,
    notes: &mut Vec<(usize, String)>,
) -> SureResults {
    let mut inner = |expr| translate(expr, scope, notes);
    let known = match &expr.form {
        ExprForm::Bool(truth) => Some(SureResults::constant(*truth)),
        ExprForm::Not(expr) => Some(inner(expr).not()),
        ExprForm::All(all) => Some(
            all.iter().fold(SureResults::constant(true), |so_far, one| so_far.and(&inner(one))),
        ),
        ExprForm::Any(all) => one_of(all).or_else(|| {
            Some(all.iter().fold(SureResults::constant(false), |so_far, one| so_far.or(inner(one))))
        }),
        ExprForm::If(parts) => {
            let [test, then, otherwise] = parts.each_ref().map(inner);
            Some(test.clone().and(&then).or(test.not().and(&otherwise)))
        }
        _ => scope(expr)
            .map(SureResults::constant)
            .or_else(|| test_of_tag(expr))
            .or_else(|| test_of_argument(expr)),
    };
    known.unwrap_or_else(|| {
        let mut what = "this expression";
        expr.each(&mut |part| match &part.form {
            ExprForm::Variable(name) if name == "principal" => {
                what = "a condition on the principal";
            }
            ExprForm::Other(other) => what = other,
            _ => {}
        });
        let advice = if what.ends_with("principal") {
            "; give each group of users its own policy"
        } else {
            ""
        };
        notes.push((
            expr.at,
            format!(
                "a policy cannot express {what}, so calls that depend on it are denied{advice}"
            ),
        ));
        SureResults::unknown()
    })
}

/// The path of an expression below `context.input`.
fn path_of(expr: &CedarExpr) -> Option<String> {
    let ExprForm::Field(object, key) = &expr.form else {
        return None;
    };
    if object.is_variable("context") {
        return (key == "input").then(|| "args".to_owned());
    }
    Some(field_path(&path_of(object)?, key))
}

fn argument_of(expr: &CedarExpr) -> Option<String> {
    path_of(expr).filter(|path| path != "args")
}

fn scalar(expr: &CedarExpr) -> Option<Value> {
    match &expr.form {
        ExprForm::Bool(truth) => Some((*truth).into()),
        ExprForm::Long(number) if number.unsigned_abs() <= INTEGER_MAX.unsigned_abs() => {
            Some((*number).into())
        }
        ExprForm::Text(text) => Some(text.as_str().into()),
        _ => None,
    }
}

fn scalars(expr: &CedarExpr) -> Option<Vec<Value>> {
    let ExprForm::Set(all) = &expr.form else {
        return None;
    };
    all.iter().map(scalar).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

/// `x == a || x == b` as one list.
fn one_of(all: &[CedarExpr]) -> Option<SureResults> {
    let equality = |expr: &CedarExpr| match &expr.form {
        ExprForm::Apply(sign, both) if sign == "==" => {
            let left = both.first()?;
            let value = scalar(both.last()?)?;
            let claim = if value.is_string() { read_claim(left) } else { None };
            Some((claim.or_else(|| argument_of(left))?, value))
        }
        _ => None,
    };
    let (paths, values): (Vec<_>, Vec<_>) = all.iter().map(equality).collect::<Option<_>>()?;
    let path = paths.first().filter(|first| paths.iter().all(|path| path == *first))?;
    Some(SureResults::comparison(path, "in", &values.into()))
}

/// A missing claim is indeterminate, so no formula here is met by a caller who lacks it.
fn test_of_tag(expr: &CedarExpr) -> Option<SureResults> {
    if let Some(claim) = tested_claim(expr) {
        let there = Formula::holds(&claim, "exists", &true.into());
        return Some(SureResults::exact(there, Formula::constant(false)));
    }
    match &expr.form {
        ExprForm::Like(text, parts) => {
            let claim = read_claim(text)?;
            let pattern = patterns::regex_of(parts);
            Some(SureResults::comparison(&claim, "regex", &pattern.into()))
        }
        ExprForm::Apply(name, operands) => match (&**name, &operands[..]) {
            ("contains", [set, tag]) => {
                let texts = scalars(set).filter(|all| all.iter().all(Value::is_string))?;
                Some(SureResults::comparison(&read_claim(tag)?, "in", &texts.into()))
            }
            ("==" | "!=", [left, right]) => {
                let op = if name == "==" { "eq" } else { "neq" };
                let on_left = read_claim(left).map(|claim| (claim, right));
                let (claim, other) = on_left.or_else(|| Some((read_claim(right)?, left)))?;
                Some(match argument_of(other) {
                    Some(path) => SureResults::comparison(&path, op, &value_from(&claim)),
                    None => SureResults::comparison(
                        &claim,
                        op,
                        &scalar(other).filter(Value::is_string)?,
                    ),
                })
            }
            _ => None,
        },
        _ => None,
    }
}

fn test_of_argument(expr: &CedarExpr) -> Option<SureResults> {
    match &expr.form {
        ExprForm::Field(..) => {
            Some(SureResults::comparison(&argument_of(expr)?, "eq", &true.into()))
        }
        ExprForm::Has(object, keys) => has(object, keys),
        ExprForm::Like(text, parts) => {
            let path = argument_of(text)?;
            Some(SureResults::comparison(&path, "regex", &patterns::regex_of(parts).into()))
        }
        ExprForm::Apply(name, operands) => match &operands[..] {
            [set] if name == "isEmpty" => {
                let path = argument_of(set)?;
                let each = format!("{path}[*]");
                let there = Formula::holds(&path, "exists", &true.into());
                let none = [true, false].map(|it| Formula::fails(&each, "exists", &it.into()));
                let is_empty = none.iter().fold(there, Formula::and);
                Some(SureResults::exact(is_empty, Formula::constant(false)))
            }
            [left, right] => relation(name, left, right),
            _ => None,
        },
        _ => None,
    }
}

fn has(object: &CedarExpr, keys: &[String]) -> Option<SureResults> {
    let (mut path, keys) = match keys.split_first()? {
        (first, rest) if object.is_variable("context") && first == "input" => {
            ("args".to_owned(), rest)
        }
        _ => (path_of(object)?, keys),
    };
    // A missing object makes the evaluation fail, and does not make it false.
    let object = match &*path {
        "args" => Formula::constant(true),
        path => Formula::holds(path, "exists", &true.into()),
    };
    if keys.is_empty() {
        return Some(SureResults::constant(true));
    }
    keys.iter().for_each(|key| path = field_path(&path, key));
    let [there, missing] =
        [Formula::holds, Formula::fails].map(|test| test(&path, "exists", &true.into()));
    let results = SureResults::exact(there, missing);
    Some(SureResults { is_false: results.is_false.and(&object), ..results })
}

fn relation(name: &str, left: &CedarExpr, right: &CedarExpr) -> Option<SureResults> {
    if matches!(name, "contains" | "containsAll" | "containsAny") {
        return membership(name, left, right);
    }
    // Each Cedar operator, with the policy operator for an argument on its left and on its right.
    let operators = [
        ("==", "eq", "eq"),
        ("!=", "neq", "neq"),
        ("<", "lt", "gt"),
        ("<=", "lte", "gte"),
        (">", "gt", "lt"),
        (">=", "gte", "lte"),
        ("lessThan", "lt", "gt"),
        ("lessThanOrEqual", "lte", "gte"),
        ("greaterThan", "gt", "lt"),
        ("greaterThanOrEqual", "gte", "lte"),
    ];
    let (_, op, mirrored) = operators.into_iter().find(|(sign, ..)| *sign == name)?;
    let on_left = argument_of(left).map(|path| (path, op, right));
    let (path, op, constant) = on_left.or_else(|| Some((argument_of(right)?, mirrored, left)))?;
    if name.starts_with(char::is_alphabetic) {
        return decimal_comparison(&path, op, constant);
    }
    let value = scalar(constant)?;
    let results = SureResults::comparison(&path, op, &value);
    match op {
        "eq" | "neq" => Some(results),
        _ => value
            .is_number()
            .then(|| results.typed(&Formula::holds(&path, "integer", &true.into()))),
    }
}

/// Cedar sees a number truncated to four decimals, so a bound may move by one such step.
fn decimal_comparison(path: &str, op: &'static str, constant: &CedarExpr) -> Option<SureResults> {
    let ExprForm::Apply(function, operands) = &constant.form else {
        return None;
    };
    let [CedarExpr { form: ExprForm::Text(text), .. }] = &operands[..] else {
        return None;
    };
    let is_plain =
        text.contains('.') && text.bytes().all(|it| it.is_ascii_digit() || b"-.".contains(&it));
    let bound = ten_thousandths(text)?;
    if function != "decimal()" || !is_plain {
        return None;
    }
    // More digits would be lost in the conversion to a floating-point number.
    if bound.unsigned_abs() >= 10_u64.pow(15) - 1 {
        return None;
    }
    let (op, bound) = match op {
        "lt" if bound <= 0 => ("lte", bound - 1),
        "gt" if bound >= 0 => ("gte", bound + 1),
        "lte" if bound >= 0 => ("lt", bound + 1),
        "gte" if bound <= 0 => ("gt", bound - 1),
        _ => (op, bound),
    };
    let bound = serde_json::from_str(&decimal_text(bound)).ok()?;
    let results = SureResults::comparison(path, op, &bound);
    // A number beyond Cedar's range is no decimal there, so the evaluation fails.
    let mut ends = [("gte", -DECIMAL_MAX), ("lte", DECIMAL_MAX)];
    if op.starts_with("gt") {
        ends.reverse();
    }
    let [if_true, if_false] = ends.map(|(op, end)| Formula::holds(path, op, &end.into()));
    Some(SureResults {
        is_true: results.is_true.and(&if_true),
        is_false: results.is_false.and(&if_false),
        ..results
    })
}

fn membership(name: &str, left: &CedarExpr, right: &CedarExpr) -> Option<SureResults> {
    // `contains` also finds a part of a string, where Cedar fails. With `[*]` it must be an array.
    let is_array = |path: &str| Formula::fails(&format!("{path}[*]"), "exists", &false.into());
    let element = |path: &str, value: &Value| {
        SureResults::comparison(path, "contains", value).typed(&is_array(path))
    };
    if let Some(path) = argument_of(left) {
        let values = if name == "contains" { vec![scalar(right)?] } else { scalars(right)? };
        let join = |all: SureResults, one| {
            if name == "containsAny" { all.or(one) } else { all.and(&one) }
        };
        return values.iter().map(|value| element(&path, value)).reduce(join);
    }
    let values = scalars(left)?;
    let path = argument_of(right)?;
    match name {
        "contains" => Some(SureResults::comparison(&path, "in", &values.into())),
        "containsAny" => values.iter().map(|value| element(&path, value)).reduce(SureResults::or),
        _ => {
            let listed = Formula::fails(&format!("{path}[*]"), "not_in", &values.into())
                .and(&is_array(&path));
            let is_true = listed.clone().and(&Formula::holds(&path, "exists", &true.into()));
            Some(SureResults { is_true, is_not_false: listed, ..SureResults::unknown() })
        }
    }
}
