//! Validates the rules that name an external check.

use alloc::format;
use alloc::string::String;

use super::control::is_label;
use super::fields::Checker;
use crate::code;
use crate::external::CheckPlan;
use crate::json::Value;
use crate::limits::{CHECKS_PER_CALL, LABEL_BYTES};
use crate::model::{Find, RuleSubject, ToolRules};
use crate::path::PathStep;

impl<'d> Checker<'d> {
    pub(super) fn check_name(&mut self, value: Value<'d>) -> Option<String> {
        self.controls_tools = true;
        let name = Some(self.text(value, "a check's name")?).filter(|name| is_label(name));
        let fault = format!("a check's name has 1 to {LABEL_BYTES} characters from `a-z 0-9 _ -`");
        self.or_error(name.map(String::from), code::CHECK, value, &fault)
    }

    pub(super) fn refused_by(&mut self, value: Value<'d>) -> Option<CheckPlan> {
        let [name, send] = self.fields(value, "`refused_by`", ["check", "send"])?;
        self.require_fields(value, "`refused_by`", &["check", "send"]);
        let name = self.check_name(name?);
        let send = self.list(send?, "`send`").into_iter().map(|text| {
            let path = Some(self.path(text)?);
            let is_key = |step: &PathStep| matches!(step, PathStep::Key { .. });
            let fault = "a path in `send` has only keys; send an array as a whole";
            self.or_error(path.filter(|it| it.steps.iter().all(is_key)), code::CHECK, text, fault)
        });
        Some(CheckPlan { send: send.collect::<Option<_>>()?, name: name? })
    }

    /// Checks that no call or response needs more decisions than an audit record can list.
    pub(super) fn check_decision_counts(&mut self, entries: Value<'d>, tools: &[ToolRules]) {
        let star = tools.iter().find(|tool| *tool.name == *"*");
        for ((name, _), tool) in entries.entries().zip(tools) {
            let star = if *tool.name == *"*" { None } else { star };
            let both = star.into_iter().chain([tool]);
            let subjects =
                both.clone().flat_map(|it| &it.deny_if).filter_map(|it| it.subject.as_deref());
            let of_call = subjects.filter(|it| matches!(it, RuleSubject::Check(_))).count();
            let finds = both.flat_map(|it| &it.results).map(|rule| &rule.find);
            if of_call.max(finds.filter(|it| matches!(it, Find::Check(_))).count())
                > CHECKS_PER_CALL
            {
                let message =
                    format!("more than {CHECKS_PER_CALL} checks would apply to one call or result");
                self.findings.error(code::CHECK, name, message);
            }
        }
    }
}
