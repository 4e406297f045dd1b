//! Validates `time_zone`, and conditions that read the caller or the time.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use jiff::tz::TimeZone;

use super::fields::{Checker, list, shortened};
use crate::finding::{code, nearest};
use crate::inputs::{WEEKDAYS, minute_of_day, time_zone};
use crate::json::{Kind, Value};
use crate::limits;
use crate::model::{Condition, Input, InputCheck, InputTest, Operator, Predicate};
use crate::path::{ARGUMENTS_ROOT, Path, PathStep};

const PATHS: [&str; 6] = [
    "user.name",
    "user.groups",
    "user.groups[*]",
    "user.claims.NAME",
    "time.weekday",
    "time.of_day",
];

/// The operators that can test an input.
fn operators(input: &Input) -> Vec<Operator> {
    use Operator as Op;
    let equality = [Op::Eq, Op::Neq, Op::In, Op::NotIn];
    let patterns = [Op::Regex, Op::NotRegex];
    let parts = [Op::Contains, Op::NotContains, Op::Exists];
    let order = [Op::Lt, Op::Lte, Op::Gt, Op::Gte];
    match input {
        Input::Name | Input::EachGroup => [&equality[..], &patterns, &parts].concat(),
        Input::Groups => parts.into(),
        Input::Claim(_) => [&equality[..], &patterns, &parts, &order, &[Op::Integer]].concat(),
        Input::Weekday => equality.into(),
        Input::TimeOfDay => order.into(),
    }
}

impl<'d> Checker<'d> {
    /// A zone that this build does not know is an error only in a new policy. A stored policy must
    /// still load, and its time is then unknown.
    pub(super) fn time_zone(&mut self, value: Value<'d>) -> Option<TimeZone> {
        self.has_time_zone = true;
        let name = self.text(value, "`time_zone`")?;
        let zone = time_zone(&name);
        if zone.is_none() && self.is_new {
            let message = format!("unknown time zone `{}`", shortened(&name));
            let help = "write an IANA name, such as `Europe/Berlin` or `UTC`".into();
            self.findings.error_with_help(code::INPUT, value, message, help);
        }
        zone
    }

    /// Whether this is the `path` of a condition on the caller or the time.
    pub(super) fn is_input_path(&self, path: Value<'d>) -> bool {
        let is_input = |text: &str| text.starts_with("user.") || text.starts_with("time.");
        self.path_root == ARGUMENTS_ROOT && path.as_str().is_some_and(|text| is_input(&text))
    }

    fn input(&mut self, value: Value<'d>, what: &str) -> Option<Input> {
        let text = self.text(value, what)?;
        let length = text.len();
        let most = limits::PATH_BYTES;
        if !self.within(length, most, code::PATH_LIMIT, value, "a path") {
            return None;
        }
        let input = match &*text {
            "user.name" => Some(Input::Name),
            "user.groups" => Some(Input::Groups),
            "user.groups[*]" => Some(Input::EachGroup),
            "time.weekday" => Some(Input::Weekday),
            "time.of_day" => Some(Input::TimeOfDay),
            other => Path::parse_from("user.claims", other)
                .ok()
                .map(|path| Input::Claim(path.steps))
                .filter(|input| input.claim().is_some()),
        };
        if input.is_none() {
            let shown = shortened(&text);
            let message = format!("`{shown}` is not a path to the caller or the time");
            let help = match nearest(&text, &PATHS) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("these paths are {}", list(&PATHS)),
            };
            self.findings.error_with_help(code::INPUT, value, message, help);
        }
        input
    }

    /// Validates a condition whose `path` is an input.
    pub(super) fn input_condition(
        &mut self,
        condition: Value<'d>,
        path: Value<'d>,
        operator: Operator,
        in_deny_if: bool,
    ) -> Option<Condition> {
        let input = self.input(path, "a path")?;
        let text = path.as_str()?;
        if matches!(input, Input::Weekday | Input::TimeOfDay) && !self.has_time_zone {
            let message = format!("`{text}` needs the policy's `time_zone`");
            let help = "add an IANA name beside `version`, such as `\"time_zone\": \"UTC\"`";
            self.findings.error_with_help(code::INPUT, path, message, help.into());
        }
        let allowed = operators(&input);
        if !allowed.contains(&operator) {
            let message = format!("`{}` cannot test `{}`", operator.name(), shortened(&text));
            let names = Vec::from_iter(allowed.into_iter().map(Operator::name));
            let help = format!("its operators are {}", list(&names));
            let place = condition.get("op").unwrap_or(condition);
            self.findings.error_with_help(code::INPUT, place, message, help);
            return None;
        }
        let operand = condition.get("value").filter(|it| !it.is_null());
        let (check, is_negated) = if let (Input::TimeOfDay, Some(operand)) = (&input, operand) {
            self.time_of_day(operator, operand)?
        } else {
            let test = self.predicate(condition, operand, operator, None)?;
            if let Some(operand) = operand
                && operator != Operator::Exists
            {
                self.check_input_operand(&input, operator, operand);
            }
            (InputCheck::Passes(test), false)
        };
        Some(Condition {
            path: Path { text: text.into(), steps: Box::default() },
            operator,
            test: Predicate::Input(Box::new(InputTest {
                input,
                check,
                is_negated,
                needs_all: !in_deny_if,
            })),
        })
    }

    fn time_of_day(&mut self, operator: Operator, value: Value<'d>) -> Option<(InputCheck, bool)> {
        let minute = value.as_str().and_then(|text| minute_of_day(&text));
        let fault = "a time of day must be written as `HH:MM`, from `00:00` to `24:00`";
        let minute = self.or_error(minute, code::INPUT, value, fault)?;
        let end = minute + u16::from(matches!(operator, Operator::Lte | Operator::Gt));
        let is_negated = matches!(operator, Operator::Gt | Operator::Gte);
        Some((InputCheck::Before(end), is_negated))
    }

    /// Rejects a constant that the input can never have, with which a `deny_if` would do nothing.
    fn check_input_operand(&mut self, input: &Input, operator: Operator, operand: Value<'d>) {
        let is_list = matches!(operator, Operator::In | Operator::NotIn);
        let is_pattern = matches!(operator, Operator::Regex | Operator::NotRegex);
        let values =
            if is_list { Vec::from_iter(operand.elements()) } else { Vec::from([operand]) };
        for value in values {
            let text = value.as_str().unwrap_or_default();
            let fault: String = match input {
                Input::Claim(_) => continue,
                Input::Weekday if !WEEKDAYS.contains(&&*text) => {
                    format!("the weekdays are {}", list(&WEEKDAYS))
                }
                _ if value.kind() != Kind::String => "names and groups are strings".into(),
                Input::Name if !is_pattern && text.to_ascii_lowercase() != text => {
                    "`user.name` is in lower case, so write this value in lower case too".into()
                }
                Input::Name
                | Input::Groups
                | Input::EachGroup
                | Input::Weekday
                | Input::TimeOfDay => continue,
            };
            self.findings.error(code::INPUT, value, fault);
        }
    }

    /// Validates the `value_from` of a condition.
    pub(super) fn value_from(
        &mut self,
        condition: Value<'d>,
        from: Value<'d>,
        operator: Operator,
    ) -> Option<Predicate> {
        let input = self.input(from, "`value_from`")?;
        let is_list = matches!(operator, Operator::In | Operator::NotIn);
        let on_input = condition.get("path").is_some_and(|it| self.is_input_path(it));
        let fault = match &input {
            _ if condition.get("value").is_some() => {
                "a condition can have `value` or `value_from`, but not both"
            }
            _ if on_input || self.path_root != ARGUMENTS_ROOT => {
                "`value_from` needs a `path` that begins with `args`"
            }
            _ if !is_list && !matches!(operator, Operator::Eq | Operator::Neq) => {
                "`value_from` works only with `eq`, `neq`, `in` and `not_in`"
            }
            Input::Groups if !is_list => "`user.groups` is a list, so use `in` or `not_in`",
            Input::Name if is_list => "`user.name` is not a list, so use `eq` or `neq`",
            Input::Claim(steps) if steps.contains(&PathStep::Every) => {
                "`value_from` cannot contain `[*]`; use `in` with the claim itself"
            }
            Input::EachGroup | Input::Weekday | Input::TimeOfDay => {
                "`value_from` must be `user.name`, `user.groups` or `user.claims.NAME`"
            }
            Input::Name | Input::Groups | Input::Claim(_) => {
                return Some(Predicate::Input(Box::new(InputTest {
                    input,
                    check: match is_list {
                        true => InputCheck::HasArgument,
                        false => InputCheck::EqualsArgument,
                    },
                    is_negated: matches!(operator, Operator::Neq | Operator::NotIn),
                    needs_all: false,
                })));
            }
        };
        self.or_error(None, code::INPUT, from, fault)
    }
}
