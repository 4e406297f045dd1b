//! The result of evaluating a call or another message.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::external::CheckQuestion;
use crate::known::ValueTest;
use crate::limits::MARKS_PER_CALL;
use crate::marks::{CallMarks, MarkTest};
use crate::model::Ask;
use crate::schema::{Schema, SchemaViolation};

/// The policy's decision on one call.
#[derive(Debug)]
#[must_use]
pub enum Verdict {
    /// It may be forwarded once its charges are reserved.
    Allow(Permit),
    /// It is never forwarded.
    Deny(Cause),
}

/// Permission to forward one call, if the counters have room. Only this crate creates one, and it
/// cannot be copied, so each permit covers exactly one call.
#[derive(Debug)]
#[must_use]
pub struct Permit {
    pub(crate) charges: Vec<Charge>,
    pub(crate) deferred: Vec<Deferred>,
    pub(crate) marks: Vec<CallMarks>,
}

impl Permit {
    pub(crate) const fn new(charges: Vec<Charge>) -> Self {
        Self { charges, deferred: Vec::new(), marks: Vec::new() }
    }

    /// The rules that may still deny the call, in order. They are evaluated before the charges.
    pub fn deferred(&self) -> &[Deferred] {
        &self.deferred
    }

    pub(crate) fn has_room_for(&self, more: &CallMarks) -> bool {
        self.marks.iter().chain([more]).map(|it| it.values.len()).sum::<usize>() <= MARKS_PER_CALL
    }

    /// The marks that the call leaves if it is admitted.
    pub fn marks(&self) -> &[CallMarks] {
        &self.marks
    }

    /// The amounts to reserve, in order. The first exhausted limit denies the call.
    pub fn charges(&self) -> &[Charge] {
        &self.charges
    }
}

/// Charges `amount` to the limit of row `limit` of [`crate::Policy::limits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charge {
    /// Row of [`crate::Policy::limits`].
    pub limit: u32,
    /// `None` if the amount could not be read, in which case this limit denies the call.
    pub amount: Option<u64>,
}

/// Why a policy denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// `default: deny` and the tool is not listed; or a tool named `*`.
    Default,
    /// The tool is in `hide`.
    Hidden,
    /// A method other than `tools/call`.
    Method {
        /// Whether `methods.deny` lists the method. Otherwise it is denied by default.
        listed: bool,
    },
    /// The grant has no policy.
    NoPolicy,
    /// The tool is quarantined.
    Pin {
        /// Whether a different definition of the tool was accepted earlier.
        changed: bool,
    },
    /// The tool's `schema`.
    Schema {
        /// Row of [`crate::Policy::rules`].
        rule: u32,
        /// `None` if there is no schema to validate against.
        misfit: Option<SchemaViolation>,
    },
    /// A rule of the policy.
    Rule {
        /// Row of [`crate::Policy::rules`].
        rule: u32,
        /// The rule denies because servers could interpret the call differently.
        indeterminate: bool,
    },
}

/// A `deny_if` rule that the arguments alone do not decide, or a limit with `ask`. It is evaluated
/// at admission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deferred {
    /// The row of [`crate::Policy::rules`] that its denial names.
    pub rule: u32,
    /// Whether a condition on the arguments was indeterminate.
    pub indeterminate: bool,
    /// The rule matches if the owner has received at least these bytes under each of these labels.
    pub seen: Arc<[(String, u64)]>,
    /// The approval that lets a matching call pass, if any.
    pub ask: Option<Ask>,
    /// The rule matches only if one of these values is not known.
    pub values: Option<Box<ValueTest>>,
    /// The rule matches only if the call would exceed this row of [`crate::Policy::limits`].
    pub limit: Option<u32>,
    /// The rule matches only if one of these marks exists.
    pub marked: Option<Box<MarkTest>>,
    /// The rule matches unless this check allows the call. Without a decision, it denies.
    pub check: Option<Box<CheckQuestion>>,
}

impl Deferred {
    pub(crate) fn cause(&self) -> Cause {
        Cause::Rule { rule: self.rule, indeterminate: self.indeterminate }
    }
}

/// A tool's pinning state in its server's inventory.
#[derive(Clone, Copy, Debug)]
pub enum Pin<'s> {
    /// The tool may be called. Holds its pinned schema, if it has a usable one.
    Free(Option<&'s Schema>),
    /// The tool is quarantined until an administrator reviews it.
    Held {
        /// Whether a different definition of the tool was accepted earlier.
        changed: bool,
    },
    /// The server does not list it. It may be called only if the policy has an entry for it.
    Unlisted,
}

impl<'s> Pin<'s> {
    /// The schema that the tool's arguments are validated against.
    pub const fn schema(self) -> Option<&'s Schema> {
        match self {
            Self::Free(schema) => schema,
            Self::Held { .. } | Self::Unlisted => None,
        }
    }
}
