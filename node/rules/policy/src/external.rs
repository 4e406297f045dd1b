//! External checks: which check a rule names, and the arguments that it sends. The gateway asks the
//! check, so the rule is completed there.

use alloc::boxed::Box;
use alloc::string::String;

use crate::json::Value;
use crate::partial_value::PartialValue;
use crate::path::{Found, Path, read};

/// The `refused_by` of a rule.
#[derive(Debug)]
pub(crate) struct CheckPlan {
    pub(crate) name: String,
    /// These have only keys.
    pub(crate) send: Box<[Path]>,
}

/// What a rule asks an external check. The rule matches unless the check allows the call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckQuestion {
    pub check: String,
    /// A JSON object with only the arguments that the rule lists, as the call has them.
    pub arguments: String,
}

impl CheckPlan {
    /// `None` if servers could disagree about an argument.
    pub(crate) fn question(&self, arguments: Option<Value<'_>>) -> Option<CheckQuestion> {
        let mut sent = PartialValue::default();
        for path in &self.send {
            match read(arguments, &path.steps) {
                Found::Value(value) => sent.set(&path.steps, value.raw()),
                Found::Absent => {}
                Found::Indeterminate => return None,
            }
        }
        let mut question = CheckQuestion { check: self.name.clone(), arguments: String::new() };
        sent.write(&mut question.arguments);
        Some(question)
    }
}
