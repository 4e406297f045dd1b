//! Marks: chosen arguments that a call leaves behind, and that later calls test. The marks are in
//! the replicated state, so a test is completed at admission.

use core::ops::ControlFlow;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::amount::decimal_string;
use crate::constant::number;
use crate::detect::is_invisible;
use crate::fold::folded;
use crate::json::{Value, push_quoted};
use crate::limits::{MARK_VALUE_BYTES, MARKS_PER_CALL};
use crate::number::Decimal;
use crate::path::{Found, Path, PathEnd, PathStep, for_each, read, root};

/// How one value of a mark is compared. An agent that wants to evade a mark varies the spelling, so
/// each kind ignores what servers ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkKind {
    Account,
    Amount,
    Text,
}

impl MarkKind {
    pub const NAMED: [(&'static str, Self); 3] =
        [("account", Self::Account), ("amount", Self::Amount), ("text", Self::Text)];

    /// `None` if the value is not of this kind.
    fn normal_form(self, value: Value<'_>) -> Option<String> {
        let text = value.as_str().filter(|text| text.len() <= MARK_VALUE_BYTES);
        let digits = || Some(format!("{}", number(value)?.as_whole()?));
        match (self, text) {
            (_, Some(text)) => self.normalize(&text),
            (Self::Amount, None) => number(value).map(normal_amount),
            (Self::Account | Self::Text, None) => digits(),
        }
    }

    /// The form in which a text is compared. `None` if it is not of this kind.
    pub fn normalize(self, text: &str) -> Option<String> {
        match self {
            Self::Amount => decimal_string(text).map(normal_amount),
            Self::Account => {
                let letters = text.chars().filter(|c| !c.is_whitespace() && *c != '-');
                let normal = String::from_iter(letters).to_ascii_uppercase();
                normal.bytes().all(|byte| byte.is_ascii_alphanumeric()).then_some(normal)
            }
            Self::Text => {
                let visible = text.chars().filter(|c| c.is_whitespace() || !is_invisible(*c));
                let text = folded(&String::from_iter(visible));
                Some(Vec::from_iter(text.split_whitespace()).join(" "))
            }
        }
    }
}

fn normal_amount(amount: Decimal) -> String {
    let (is_negative, coefficient, exponent) = amount.parts();
    format!("{}{coefficient}e{exponent}", if is_negative { "-" } else { "" })
}

/// One entry of a policy's `marks`.
#[derive(Clone, Debug)]
pub(crate) struct MarkDefinition {
    pub(crate) name: String,
    pub(crate) kinds: Vec<MarkKind>,
    pub(crate) expires_seconds: u32,
}

/// A mark, and the arguments that make its values.
#[derive(Debug)]
pub(crate) struct MarkPlan {
    pub(crate) definition: MarkDefinition,
    /// One for each kind. Those with `[*]` agree up to their last `[*]`.
    pub(crate) paths: Box<[Path]>,
}

/// The marks of one name that a call leaves or tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallMarks {
    /// The row of [`crate::Policy::rules`] that a denial names.
    pub rule: u32,
    /// With its team, if the policy has one.
    pub name: String,
    /// Only in a test: the names that the mark had before its policy moved to another team.
    pub former_names: Vec<String>,
    pub expires_seconds: u32,
    /// Each in its normal form. Paths with `[*]` give one for each element.
    pub values: Vec<String>,
}

/// The `marked` of a rule. It is true if any of the marks exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkTest {
    pub marks: CallMarks,
    /// Only the marks of the caller's own user count.
    pub is_own: bool,
}

/// A mark that a policy also finds in the namespace that it had before a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerMark {
    pub name: String,
    /// `None` is the central namespace.
    pub namespace: Option<String>,
}

impl CallMarks {
    /// The texts whose keyed hashes are stored.
    pub fn hashed_texts(&self) -> impl Iterator<Item = String> {
        let names = core::iter::once(&self.name).chain(&self.former_names);
        names.flat_map(|name| self.values.iter().map(move |value| format!("{name}:{value}")))
    }
}

/// A path's steps up to its last `[*]`, and the rest.
pub(crate) fn split_at_array(path: &Path) -> (&[PathStep], &[PathStep]) {
    let last = path.steps.iter().rposition(|step| *step == PathStep::Every);
    path.steps.split_at(last.map_or(0, |at| at + 1))
}

impl MarkPlan {
    /// The steps that lead to the elements, each of which makes one mark.
    fn array(&self) -> &[PathStep] {
        let arrays = self.paths.iter().map(|path| split_at_array(path).0);
        arrays.max_by_key(|steps| steps.len()).unwrap_or_default()
    }

    /// Whether a call has more elements than it can leave marks.
    pub(crate) fn is_too_long(&self, arguments: Option<Value<'_>>) -> bool {
        let mut elements = 0;
        _ = for_each(root(arguments), self.array(), &mut |_| {
            elements += 1;
            ControlFlow::Continue(())
        });
        elements > MARKS_PER_CALL
    }

    /// `None` if a value cannot be read, or there are too many marks.
    pub(crate) fn read(&self, rule: u32, arguments: Option<Value<'_>>) -> Option<CallMarks> {
        let mut values = Vec::new();
        let mut add = |end| {
            let element = match end {
                PathEnd::At(Found::Value(element)) => Some(element),
                PathEnd::NoElements => return Some(()),
                PathEnd::At(Found::Absent) => None,
                PathEnd::At(Found::Indeterminate) => return None,
            };
            values.extend(Some(self.value(arguments, element)?).filter(|value| !value.is_empty()));
            (values.len() <= MARKS_PER_CALL).then_some(())
        };
        let all = for_each(root(arguments), self.array(), &mut |end| {
            add(end).map_or(ControlFlow::Break(()), ControlFlow::Continue)
        });
        let MarkDefinition { name, expires_seconds, .. } = &self.definition;
        all.is_continue().then(|| CallMarks {
            rule,
            name: name.clone(),
            former_names: Vec::new(),
            expires_seconds: *expires_seconds,
            values,
        })
    }

    /// The normal form of one mark; empty if all of its arguments are absent. An absent argument
    /// equals an empty one, because optional fields come in both forms.
    fn value(&self, arguments: Option<Value<'_>>, element: Option<Value<'_>>) -> Option<String> {
        let mut text = String::new();
        let mut has_value = false;
        for (path, kind) in self.paths.iter().zip(&self.definition.kinds) {
            let (array, rest) = split_at_array(path);
            let normal = match read(if array.is_empty() { arguments } else { element }, rest) {
                Found::Value(value) => kind.normal_form(value)?,
                Found::Absent => String::new(),
                Found::Indeterminate => return None,
            };
            has_value |= !normal.is_empty();
            push_quoted(&mut text, &normal);
        }
        Some(if has_value { text } else { String::new() })
    }
}
