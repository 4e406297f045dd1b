//! Evaluates a condition that reads the caller or the time.

use core::ops::ControlFlow;

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::constant::Constant;
use crate::decide::{Truth, evaluate_value};
use crate::edition::ConditionEdition;
use crate::fold::{are_similar, folded, folds_to, plain_chars};
use crate::inputs::CallInputs;
use crate::json::{Kind, ProfileLimits, Value, parse_syntax, push_quoted};
use crate::model::{Input, InputCheck, InputTest, Predicate};
use crate::path::{Found, Path, read, root};
use crate::path::{PathEnd, for_each};

impl InputTest {
    /// Whether this compares an argument with the input.
    pub(crate) fn reads_argument(&self) -> bool {
        matches!(self.check, InputCheck::EqualsArgument | InputCheck::HasArgument)
    }

    pub(crate) fn is_known(&self, inputs: &CallInputs) -> bool {
        match &self.input {
            Input::Name => inputs.name.is_some(),
            Input::Groups | Input::EachGroup => inputs.groups.is_some(),
            Input::Weekday | Input::TimeOfDay => inputs.time.is_some(),
            Input::Claim(steps) => for_each(root(claims(inputs)), steps, &mut |end| match end {
                PathEnd::At(Found::Absent) => ControlFlow::Break(()),
                PathEnd::At(_) | PathEnd::NoElements => ControlFlow::Continue(()),
            })
            .is_continue(),
        }
    }

    /// `argument` matters only with `value_from`.
    #[cold]
    #[inline(never)]
    pub(crate) fn evaluate(&self, argument: Found<'_>, inputs: &CallInputs) -> Truth {
        let holds = match (&self.check, argument) {
            (InputCheck::Passes(test), _) => self.passes(test, inputs),
            (InputCheck::Before(end), _) => inputs.time.map(|time| time.minute_of_day() < *end),
            (_, Found::Absent) if self.is_known(inputs) => return Truth::False,
            (_, Found::Absent | Found::Indeterminate) => None,
            (_, Found::Value(value)) => {
                self.texts(inputs).and_then(|all| is_among(value, &all, inputs.edition))
            }
        };
        holds.map_or(Truth::Indeterminate, |holds| Truth::from(holds != self.is_negated))
    }

    fn passes(&self, test: &Predicate, inputs: &CallInputs) -> Option<bool> {
        match &self.input {
            Input::Name => text_passes(test, &inputs.name.as_ref()?.to_ascii_lowercase()),
            Input::Weekday => text_passes(test, inputs.time?.weekday()?),
            Input::TimeOfDay => None,
            Input::Groups => has_group(test, inputs.groups.as_ref()?),
            Input::EachGroup => {
                let groups = inputs.groups.as_ref()?.iter();
                self.combine(groups.map(|group| text_passes(test, group)).collect())
            }
            Input::Claim(steps) => {
                let mut results = Vec::new();
                _ = for_each(root(claims(inputs)), steps, &mut |end| {
                    results.push(match end {
                        PathEnd::NoElements => Some(false),
                        PathEnd::At(Found::Value(value)) => value_passes(test, value),
                        PathEnd::At(Found::Absent | Found::Indeterminate) => None,
                    });
                    ControlFlow::Continue(())
                });
                self.combine(results)
            }
        }
    }

    /// The result over all elements of a path. As for arguments, no elements give false.
    fn combine(&self, results: Vec<Option<bool>>) -> Option<bool> {
        let deciding = !self.needs_all;
        if results.contains(&Some(deciding)) {
            return Some(deciding);
        }
        let all: Vec<bool> = results.into_iter().collect::<Option<_>>()?;
        Some(self.needs_all && !all.is_empty())
    }

    /// The strings that `value_from` compares an argument with. `None` if the input is unknown, or
    /// has another type.
    fn texts<'i>(&self, inputs: &'i CallInputs) -> Option<Vec<Cow<'i, str>>> {
        match &self.input {
            Input::Name => {
                let name = inputs.name.as_deref()?;
                Some(vec![name.into(), name.to_ascii_lowercase().into()])
            }
            Input::Groups => Some(inputs.groups.as_ref()?.iter().map(Cow::from).collect()),
            Input::Claim(steps) => {
                let Found::Value(claim) = read(claims(inputs), steps) else {
                    return None;
                };
                if matches!(self.check, InputCheck::HasArgument) && claim.kind() == Kind::Array {
                    claim.elements().map(Value::as_str).collect()
                } else {
                    Some(vec![claim.as_str()?])
                }
            }
            Input::EachGroup | Input::Weekday | Input::TimeOfDay => None,
        }
    }

    /// Adds the groups that determine this condition's result. Adding any other groups of the
    /// caller to them does not change it.
    pub(crate) fn add_deciding_groups<'g>(
        &self,
        arguments: Option<Value<'_>>,
        path: &Path,
        groups: &'g [String],
        deciding: &mut BTreeSet<&'g str>,
    ) {
        let all = || groups.iter().map(String::as_str);
        match (&self.input, &self.check) {
            (Input::Groups, InputCheck::Passes(test)) => {
                deciding.extend(all().find(|group| Some(*group) == named_group(test)));
            }
            (Input::EachGroup, InputCheck::Passes(test)) => {
                let giving = |result| all().find(|group| text_passes(test, group) == result);
                let found = giving(Some(!self.needs_all)).or_else(|| giving(None));
                deciding.extend(found.or_else(|| if self.needs_all { all().next() } else { None }));
            }
            (Input::Groups, _) => {
                let mut sent = BTreeSet::new();
                _ = for_each(root(arguments), &path.steps, &mut |end| {
                    if let PathEnd::At(Found::Value(value)) = end {
                        sent.extend(
                            value.as_str().map(|text| String::from_iter(plain_chars(&text))),
                        );
                    }
                    ControlFlow::Continue(())
                });
                deciding.extend(
                    all().filter(|group| sent.contains(&String::from_iter(plain_chars(group)))),
                );
            }
            _ => {}
        }
    }
}

fn claims(inputs: &CallInputs) -> Option<Value<'_>> {
    Some(inputs.claims.as_ref()?.root())
}

/// A string that differs only in case, form or spaces is indeterminate, because some servers
/// take it for the same account and others do not.
fn is_among(
    argument: Value<'_>,
    texts: &[Cow<'_, str>],
    edition: ConditionEdition,
) -> Option<bool> {
    let sent = argument.as_str()?;
    if texts.contains(&sent) {
        return Some(true);
    }
    let is_alike = |text: &Cow<'_, str>| {
        if edition >= ConditionEdition::Fourth {
            are_similar(&sent, text)
        } else if sent.is_ascii() && text.is_ascii() {
            sent.eq_ignore_ascii_case(text)
        } else {
            folds_to(argument, &folded(text))
        }
    };
    (!texts.iter().any(is_alike)).then_some(false)
}

/// The group of a `contains` or `not_contains`.
fn named_group(test: &Predicate) -> Option<&str> {
    if let Predicate::Not(test) = test {
        named_group(test)
    } else if let Predicate::Contains(Constant::Text(group)) = test {
        Some(group)
    } else {
        None
    }
}

fn has_group(test: &Predicate, groups: &[String]) -> Option<bool> {
    if let Predicate::Exists(wanted) = test {
        return Some(*wanted);
    }
    let wanted = named_group(test)?;
    Some(groups.iter().any(|group| group == wanted) != matches!(test, Predicate::Not(_)))
}

fn value_passes(test: &Predicate, value: Value<'_>) -> Option<bool> {
    if let Predicate::Exists(wanted) = test {
        return Some(*wanted);
    }
    evaluate_value(test, value)
}

fn text_passes(test: &Predicate, text: &str) -> Option<bool> {
    let mut quoted = String::new();
    push_quoted(&mut quoted, text);
    let json = parse_syntax(quoted, &ProfileLimits::CALL).ok()?;
    value_passes(test, json.root())
}
