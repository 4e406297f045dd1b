//! Policy evaluation: computes the decision on one tool call.

use core::ops::ControlFlow;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use regex_automata::util::lazy::Lazy;

use crate::compile::{LimitPlan, OnlyPlan, Plan, Policy, RulePlan};
use crate::constant::has_only_exact_numbers;
use crate::edition::ConditionEdition;
use crate::inputs::CallInputs;
use crate::json::{Json, Kind, ProfileLimits, Value, parse};
use crate::known::ValueTest;
use crate::marks::MarkTest;
use crate::methods::MethodDecision;
use crate::model::RuleSubject;
use crate::model::{Amount, Condition, DefaultAction, Predicate, SchemaMode};
use crate::path::{Found, Path, PathStep, read, root};
use crate::path::{PathEnd, for_each};
use crate::schema::Schema;
use crate::similar::{could_pass, matches_respelled};
use crate::verdict::{Cause, Charge, Deferred, Permit, Pin, Verdict};
use crate::{constant, limits};

/// The three-valued result of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truth {
    True,
    False,
    /// Servers could interpret the tested value differently.
    Indeterminate,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

impl Policy {
    /// Decides one tool call. `arguments` are those that will be forwarded, or `None` if the call
    /// has none. Their document must meet the strict profile ([`crate::json::read`]).
    pub fn decide(&self, tool: &str, arguments: Option<Value<'_>>) -> Verdict {
        self.decide_pinned(tool, arguments, Pin::Free(None))
    }

    /// Like [`Self::decide`], for a tool whose pinning state is known.
    pub fn decide_pinned(&self, tool: &str, arguments: Option<Value<'_>>, pin: Pin<'_>) -> Verdict {
        self.decide_with(tool, arguments, pin, CallInputs::UNKNOWN)
    }

    /// Like [`Self::decide_pinned`], with what is known about the caller and the time.
    pub fn decide_with(
        &self,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
        inputs: &CallInputs,
    ) -> Verdict {
        // The entry `*` applies to all tools, so it never lists a tool named `*`.
        if tool == "*" {
            return Verdict::Deny(Cause::Default);
        }
        if self.hides(tool) {
            return Verdict::Deny(Cause::Hidden);
        }
        let own = self.plan(tool);
        if own.is_none() && self.default == DefaultAction::Deny {
            return Verdict::Deny(Cause::Default);
        }
        let schema = match pin {
            Pin::Free(schema) => schema,
            Pin::Held { changed } => return Verdict::Deny(Cause::Pin { changed }),
            Pin::Unlisted if own.is_some() => None,
            Pin::Unlisted => return Verdict::Deny(Cause::Pin { changed: false }),
        };
        if let Some(cause) = own.and_then(|plan| refused_outright(plan, arguments)) {
            return Verdict::Deny(cause);
        }
        let wanted = self.schema_of(own);
        if let Some(cause) = wanted.and_then(|wanted| unfit(wanted, schema, arguments)) {
            return Verdict::Deny(cause);
        }
        let plans = [own, Some(&self.star)];
        for plan in plans.into_iter().flatten() {
            if let Some(cause) = first_unmet(&plan.require, arguments, inputs) {
                return Verdict::Deny(cause);
            }
        }
        for plan in plans.into_iter().flatten() {
            if let Some(cause) = first_matching(&plan.deny_if, arguments, inputs) {
                return Verdict::Deny(cause);
            }
        }
        let mut permit = Permit::new(Vec::new());
        for limit in plans.into_iter().flatten().flat_map(|plan| &plan.limits) {
            match charge(limit, arguments, inputs) {
                Ok(charge) => permit.charges.extend(charge),
                Err(rule) => return Verdict::Deny(Cause::Rule { rule, indeterminate: true }),
            }
        }
        if self.controls_tools() {
            // `for_each` compiles the iterator chain to plain loops; `extend` does not.
            deferred(plans)
                .for_each(|rule| permit.deferred.extend(left_open(rule, arguments, inputs)));
            for (rule, mark) in plans.into_iter().flatten().flat_map(|plan| &plan.marks) {
                match mark.read(*rule, arguments).filter(|marks| permit.has_room_for(marks)) {
                    Some(marks) => permit.marks.push(marks),
                    None => return Verdict::Deny(Cause::Rule { rule: *rule, indeterminate: true }),
                }
            }
        }
        Verdict::Allow(permit)
    }

    /// Whether `tools/list` shows the tool.
    pub fn shows(&self, tool: &str) -> bool {
        let listed = self.default == DefaultAction::Allow || self.plan(tool).is_some();
        tool != "*" && listed && !self.hides(tool)
    }

    /// Whether the tool is shown, and not denied outright.
    pub(crate) fn offers(&self, tool: &str) -> bool {
        self.shows(tool) && self.plan(tool).is_none_or(|plan| plan.deny.is_none())
    }

    /// The decision on `resources/read` for the MCP Apps page that this tool names. Unless
    /// `methods` decides, the page is allowed with its tool.
    pub fn page(&self, tool: &str) -> MethodDecision {
        let decided = self.method("resources/read");
        if matches!(decided, MethodDecision::Deny(Cause::Method { listed: false }))
            && self.offers(tool)
        {
            return MethodDecision::Allow(Permit::new(Vec::new()));
        }
        decided
    }
}

/// Checks a tool's `deny`, then its `only`.
fn refused_outright(plan: &Plan, arguments: Option<Value<'_>>) -> Option<Cause> {
    if let Some(rule) = plan.deny {
        return Some(Cause::Rule { rule, indeterminate: false });
    }
    let only = plan.only.as_ref()?;
    stranger(only, arguments?).map(|_| Cause::Rule { rule: only.row, indeterminate: false })
}

/// For schema validation, a call without arguments counts as an empty object.
#[inline]
pub(crate) fn or_empty(arguments: Option<Value<'_>>) -> Value<'_> {
    static EMPTY: Lazy<Json> =
        Lazy::new(|| parse("{}".into(), &ProfileLimits::CALL).expect("it is JSON"));
    arguments.filter(|all| !all.is_null()).unwrap_or_else(|| Lazy::get(&EMPTY).root())
}

/// Validates the arguments against a tool's `schema`, and returns the cause if they fail.
pub(crate) fn unfit(
    schema_rule: (u32, SchemaMode),
    schema: Option<&Schema>,
    arguments: Option<Value<'_>>,
) -> Option<Cause> {
    let (rule, mode) = schema_rule;
    let arguments = or_empty(arguments);
    let misfit = match (schema, mode) {
        (None, _) => None,
        (Some(schema), SchemaMode::Match) => Some(schema.validate(arguments).err()?),
        (Some(schema), SchemaMode::Closed) => Some(schema.validate_closed(arguments).err()?),
    };
    Some(Cause::Schema { rule, misfit })
}

/// The second and third passes of `deny_if`: rules with `seen`, then rules with `ask`.
pub(crate) fn deferred(plans: [Option<&Plan>; 2]) -> impl Iterator<Item = &RulePlan> {
    let all = plans.into_iter().flatten().flat_map(|plan| &plan.deferred);
    all.clone().filter(|rule| rule.ask.is_none()).chain(all.filter(|rule| rule.ask.is_some()))
}

pub(crate) fn left_open(
    plan: &RulePlan,
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Option<Deferred> {
    let Cause::Rule { rule, indeterminate } =
        first_matching(core::slice::from_ref(plan), arguments, inputs)?
    else {
        return None;
    };
    let values = plan.value_test.and_then(|_| value_test(plan, arguments, inputs));
    if values.as_ref().is_some_and(|test| test.values.is_empty()) {
        return None;
    }
    let seen = Arc::clone(&plan.seen);
    let ask = plan.ask;
    let limit = plan.limit;
    let open =
        Deferred { rule, indeterminate, seen, ask, values, limit, marked: None, check: None };
    match plan.subject.as_deref() {
        Some(subject) if !indeterminate => with_subject(open, subject, arguments),
        _ => Some(open),
    }
}

/// `None` if the call has no value for the rule's mark.
fn with_subject(
    mut open: Deferred,
    subject: &RuleSubject,
    arguments: Option<Value<'_>>,
) -> Option<Deferred> {
    match subject {
        RuleSubject::Mark(plan, is_own) => {
            let marks = plan.read(open.rule, arguments);
            if marks.as_ref().is_some_and(|it| it.values.is_empty()) {
                return None;
            }
            open.marked = marks.map(|marks| Box::new(MarkTest { marks, is_own: *is_own }));
        }
        RuleSubject::Check(plan) => open.check = plan.question(arguments).map(Box::new),
    }
    open.indeterminate = open.marked.is_none() && open.check.is_none();
    Some(open)
}

/// The values that a rule's `not_known` tests. With `each`, only those of matching elements.
pub(crate) fn value_test(
    rule: &RulePlan,
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Option<Box<ValueTest>> {
    let condition = rule.conditions.get(rule.value_test?)?;
    let mut test = Box::new(ValueTest {
        path: String::from(&*condition.path.text),
        sets: Arc::clone(condition.sets()?),
        values: Vec::new(),
    });
    match steps_in_element(rule, condition) {
        Some(steps) => matching_elements(rule, arguments, inputs, &mut |element, _| {
            for_each_value(element, steps, &mut |value| test.add(value));
        }),
        None => {
            for_each_value(root(arguments), &condition.path.steps, &mut |value| test.add(value));
        }
    }
    Some(test)
}

/// The rest of a condition's path, if it begins with the rule's `each`.
pub(crate) fn steps_in_element<'c>(
    rule: &RulePlan,
    condition: &'c Condition,
) -> Option<&'c [PathStep]> {
    condition.path.steps.strip_prefix(&*rule.each.as_ref()?.steps)
}

/// Visits the elements of a rule's `each` for which none of their conditions is false, with the row
/// of the first indeterminate condition.
pub(crate) fn matching_elements<'d>(
    rule: &RulePlan,
    arguments: Option<Value<'d>>,
    inputs: &CallInputs,
    visit: &mut dyn FnMut(Found<'d>, Option<u32>),
) {
    let Some(each) = &rule.each else { return };
    // A missing array has no elements, whereas a `null` in an array is an absent element.
    let array = each.steps.split_last().map_or(&[][..], |(_, array)| array);
    let oversized = Vec::from_iter(rule.conditions.iter().filter(|it| is_oversized(it, arguments)));
    let mut test = |end| {
        if let PathEnd::At(element) = end {
            let truth = |condition: &Condition| {
                steps_in_element(rule, condition).map_or(Truth::True, |steps| {
                    if oversized.iter().any(|it| core::ptr::eq(*it, condition)) {
                        return Truth::Indeterminate;
                    }
                    holds_below(&condition.test, element, steps, inputs)
                })
            };
            if let Some(doubtful) = unless_false(rule, truth) {
                visit(element, doubtful);
            }
        }
        ControlFlow::Continue(())
    };
    _ = for_each(root(arguments), array, &mut |end| match end {
        PathEnd::NoElements | PathEnd::At(Found::Absent) => ControlFlow::Continue(()),
        PathEnd::At(array) => for_each(array, &[PathStep::Every], &mut test),
    });
}

/// `None` if a condition is false. Otherwise the row of the first indeterminate one, if any.
#[inline]
fn unless_false(rule: &RulePlan, truth: impl Fn(&Condition) -> Truth) -> Option<Option<u32>> {
    let mut doubtful = None;
    for (row, condition) in (rule.row..).zip(&rule.conditions) {
        match truth(condition) {
            Truth::True => {}
            Truth::False => return None,
            Truth::Indeterminate => {
                doubtful.get_or_insert(row);
            }
        }
    }
    Some(doubtful)
}

/// The first argument that an `only` does not list.
pub(crate) fn stranger<'d>(only: &OnlyPlan, arguments: Value<'d>) -> Option<Value<'d>> {
    let mut keys = arguments.entries().map(|(key, _)| key);
    keys.find(|key| !only.keys.iter().any(|allowed| key.is_str(allowed)))
}

/// The first condition of `require` that does not hold.
fn first_unmet(
    rules: &[RulePlan],
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Option<Cause> {
    for rule in rules {
        for (row, condition) in (rule.row..).zip(&rule.conditions) {
            if !holds_throughout(condition, arguments, inputs) {
                return Some(Cause::Rule { rule: row, indeterminate: false });
            }
        }
    }
    None
}

/// The first `deny_if` rule that matches or is indeterminate.
fn first_matching(
    rules: &[RulePlan],
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Option<Cause> {
    rules.iter().find_map(|rule| {
        let mut doubtful =
            unless_false(rule, |condition| holds_somewhere(condition, arguments, inputs))?;
        if rule.each.is_some() {
            let mut matches = false;
            matching_elements(rule, arguments, inputs, &mut |_, row| {
                (matches, doubtful) = (true, doubtful.or(row));
            });
            if !matches {
                return None;
            }
        }
        let (rule, indeterminate) = doubtful.map_or((rule.row, false), |row| (row, true));
        Some(Cause::Rule { rule, indeterminate })
    })
}

/// `None` if the limit does not apply to the call. The error is the row of a condition that cannot
/// be evaluated.
#[inline]
pub(crate) fn charge(
    limit: &LimitPlan,
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Result<Option<Charge>, u32> {
    let mut doubtful = None;
    for (row, condition) in &limit.conditions {
        match selects_call(condition, arguments, inputs) {
            Truth::True => {}
            Truth::False => return Ok(None),
            Truth::Indeterminate => doubtful = doubtful.or(Some(*row)),
        }
    }
    doubtful.map_or_else(|| Ok(Some(amount_of(limit, arguments))), Err)
}

/// For a limit. The server chooses the value of a missing argument, and a batch is charged whole,
/// so neither a missing value nor elements that disagree say whether the limit applies.
fn selects_call(condition: &Condition, arguments: Option<Value<'_>>, inputs: &CallInputs) -> Truth {
    let mut truth = None;
    _ = for_each(root(arguments), &condition.path.steps, &mut |end| {
        let own = match (end, &condition.test) {
            (PathEnd::NoElements, _) => return ControlFlow::Continue(()),
            (PathEnd::At(found), test @ Predicate::Exists(_)) => evaluate(test, found, inputs),
            (PathEnd::At(Found::Value(value)), test) => selects_value(test, value, inputs),
            (PathEnd::At(Found::Absent | Found::Indeterminate), _) => Truth::Indeterminate,
        };
        truth = Some(if truth.is_none_or(|all| all == own) { own } else { Truth::Indeterminate });
        ControlFlow::Continue(())
    });
    truth.unwrap_or(Truth::Indeterminate)
}

fn selects_value(test: &Predicate, value: Value<'_>, inputs: &CallInputs) -> Truth {
    let truth = restricts(test, Found::Value(value), inputs);
    if truth == Truth::False && inputs.edition >= ConditionEdition::Fourth {
        return matches_respelled(test, value).map_or(Truth::Indeterminate, Truth::from);
    }
    truth
}

fn amount_of(limit: &LimitPlan, arguments: Option<Value<'_>>) -> Charge {
    let amount = match &limit.amount {
        Amount::Fixed(amount) => Some(*amount),
        Amount::From(path) => match read(arguments, &path.steps) {
            Found::Value(value) => {
                constant::number(value).and_then(|amount| amount.in_units(limit.decimals))
            }
            Found::Absent | Found::Indeterminate => None,
        },
        Amount::Read(path, reading) => match read(arguments, &path.steps) {
            Found::Value(value) => reading.read(value).and_then(|it| it.in_units(limit.decimals)),
            Found::Absent | Found::Indeterminate => None,
        },
        Amount::Bytes(path) => match read(arguments, &path.steps) {
            // Records do not tell empty arguments from absent ones, so both cost nothing.
            Found::Value(all) if path.steps.is_empty() && all.is_empty() => Some(0),
            Found::Value(value) => Some(value.raw().len() as u64),
            Found::Absent => Some(0),
            Found::Indeterminate => None,
        },
    };
    Charge { limit: limit.row, amount }
}

/// For `require`: whether the path selects at least one value, and the test is true for all.
#[inline]
pub(crate) fn holds_throughout(
    condition: &Condition,
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> bool {
    let Condition { path: Path { steps, .. }, test, .. } = condition;
    if !condition.path.has_every() {
        return permits(test, read(arguments, steps), inputs) == Truth::True;
    }
    if is_oversized(condition, arguments) {
        return false;
    }
    let all_true = for_each(root(arguments), steps, &mut |end| match end {
        PathEnd::NoElements => ControlFlow::Break(()),
        PathEnd::At(found) if permits(test, found, inputs) == Truth::True => {
            ControlFlow::Continue(())
        }
        PathEnd::At(_) => ControlFlow::Break(()),
    });
    all_true.is_continue()
}

/// For `deny_if`: true if true for any element, otherwise indeterminate if any element is.
pub(crate) fn holds_somewhere(
    condition: &Condition,
    arguments: Option<Value<'_>>,
    inputs: &CallInputs,
) -> Truth {
    let Condition { path: Path { steps, .. }, test, .. } = condition;
    if !condition.path.has_every() {
        return restricts(test, read(arguments, steps), inputs);
    }
    if is_oversized(condition, arguments) {
        return Truth::Indeterminate;
    }
    holds_below(test, root(arguments), steps, inputs)
}

/// Whether the `[*]` path of a `sql` or `shell` condition selects too much to parse. The parsers
/// limit each text, and this limits their sum.
#[inline]
pub(crate) fn is_oversized(condition: &Condition, arguments: Option<Value<'_>>) -> bool {
    condition.parsed().is_some() && selects_too_much(&condition.path, arguments)
}

#[cold]
#[inline(never)]
fn selects_too_much(path: &Path, arguments: Option<Value<'_>>) -> bool {
    let mut values = 0;
    let mut bytes = 0;
    let mut add = |end| {
        if let PathEnd::At(Found::Value(value)) = end {
            values += 1;
            bytes += value.strings().map(|text| text.len()).sum::<usize>();
        }
        match values > limits::PARSED_VALUES || bytes > limits::PARSED_BYTES {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    };
    path.has_every() && for_each(root(arguments), &path.steps, &mut add).is_break()
}

fn holds_below(
    test: &Predicate,
    from: Found<'_>,
    steps: &[PathStep],
    inputs: &CallInputs,
) -> Truth {
    let mut truth = Truth::False;
    let all_not_true = for_each(from, steps, &mut |end| {
        let PathEnd::At(found) = end else {
            return ControlFlow::Continue(());
        };
        match restricts(test, found, inputs) {
            Truth::True => return ControlFlow::Break(()),
            Truth::Indeterminate => truth = Truth::Indeterminate,
            Truth::False => {}
        }
        ControlFlow::Continue(())
    });
    if all_not_true.is_break() { Truth::True } else { truth }
}

/// Evaluates a test of `deny_if` or of a limit. It is true for what a server could take for a
/// match.
#[inline]
pub(crate) fn restricts(test: &Predicate, found: Found<'_>, inputs: &CallInputs) -> Truth {
    match evaluate(test, found, inputs) {
        Truth::False if is_near_miss(test, found, inputs) => Truth::True,
        truth @ (Truth::True | Truth::False | Truth::Indeterminate) => truth,
    }
}

/// Evaluates a test of `require`. A negated one is a denylist, as if it were under `deny_if`.
#[inline]
pub(crate) fn permits(test: &Predicate, found: Found<'_>, inputs: &CallInputs) -> Truth {
    match (evaluate(test, found, inputs), test) {
        (Truth::True, Predicate::Not(listed)) if is_near_miss(listed, found, inputs) => {
            Truth::False
        }
        (truth, _) => truth,
    }
}

fn is_near_miss(test: &Predicate, found: Found<'_>, inputs: &CallInputs) -> bool {
    inputs.edition >= ConditionEdition::Fourth
        && matches!(found, Found::Value(value) if could_pass(test, value))
}

/// Evaluates a test on the result of a path lookup.
pub(crate) fn evaluate(test: &Predicate, found: Found<'_>, inputs: &CallInputs) -> Truth {
    match (test, found) {
        (_, Found::Indeterminate) => Truth::Indeterminate,
        (Predicate::Input(test), _) => test.evaluate(found, inputs),
        (Predicate::Exists(wanted), Found::Absent) => Truth::from(!wanted),
        (Predicate::Exists(wanted), Found::Value(_)) => Truth::from(*wanted),
        // `seen` does not depend on the arguments; it is evaluated at admission.
        (Predicate::Seen(_), Found::Absent) => Truth::True,
        // Records do not tell absent arguments from empty ones, so both must decide alike.
        (Predicate::Parsed(test), Found::Absent) if test.is_on_root => Truth::Indeterminate,
        (_, Found::Absent) => Truth::False,
        (Predicate::Parsed(test), Found::Value(value)) => {
            test.holds(value, inputs.edition).map_or(Truth::Indeterminate, Truth::from)
        }
        (Predicate::Has(test), Found::Value(value)) => {
            Truth::from(!inputs.ruled_out.has(test.detector) && test.holds(value, inputs.edition))
        }
        (_, Found::Value(value)) => {
            evaluate_value(test, value).map_or(Truth::Indeterminate, Truth::from)
        }
    }
}

/// Evaluates a test on a value. `None` means indeterminate.
pub(crate) fn evaluate_value(test: &Predicate, value: Value<'_>) -> Option<bool> {
    match test {
        Predicate::Not(test) => evaluate_value(test, value).map(|holds| !holds),
        Predicate::Equals(constant) => {
            let same_type = constant.kind() == value.kind();
            (same_type && has_only_exact_numbers(value)).then(|| constant.equals(value))
        }
        Predicate::Greater(bound) => constant::number(value).map(|number| number > *bound),
        Predicate::Less(bound) => constant::number(value).map(|number| number < *bound),
        Predicate::Integer(wanted) => {
            constant::number(value).map(|number| number.is_integer() == *wanted)
        }
        Predicate::Amount(test) => test.holds(value),
        Predicate::MemberOf(members) => members.has(value),
        Predicate::Contains(constant) => contains(constant, value),
        Predicate::Matches(regex) => {
            let text = value.as_str()?;
            let searched = text.len() <= limits::REGEX_TEXT_BYTES;
            searched.then(|| regex.is_match(&text)).flatten()
        }
        // An overlong text is indeterminate, so that padding cannot bypass a `deny_if`.
        Predicate::UrlIn(places) => {
            let text = value.as_str()?;
            (text.len() <= limits::URL_OR_PATH_BYTES).then(|| places.have(&text))
        }
        Predicate::PathIn(directories) => {
            let text = value.as_str()?;
            (text.len() <= limits::URL_OR_PATH_BYTES).then(|| directories.have(&text))
        }
        Predicate::Parsed(test) => test.holds(value, ConditionEdition::default()),
        // Only claims and lints get here, and keep their first meaning.
        Predicate::Has(test) => Some(test.holds(value, ConditionEdition::First)),
        Predicate::Seen(_) | Predicate::NotKnown(_) => Some(true),
        Predicate::Exists(_) | Predicate::Input(_) => None,
    }
}

fn contains(wanted: &constant::Constant, value: Value<'_>) -> Option<bool> {
    match (wanted, value.kind()) {
        (constant::Constant::Text(wanted), Kind::String) => {
            Some(value.as_str()?.contains(&**wanted))
        }
        (_, Kind::Array) => has_only_exact_numbers(value)
            .then(|| value.elements().any(|element| wanted.equals(element))),
        (_, Kind::Null | Kind::Bool | Kind::Number | Kind::String | Kind::Object) => None,
    }
}

/// Visits each value at a path, or its elements if it has any. An indeterminate one is `None`.
pub(crate) fn for_each_value<'d>(
    from: Found<'d>,
    steps: &[PathStep],
    visit: &mut dyn FnMut(Option<Value<'d>>) -> ControlFlow<()>,
) {
    _ = for_each(from, steps, &mut |end| match end {
        PathEnd::NoElements | PathEnd::At(Found::Absent) => ControlFlow::Continue(()),
        PathEnd::At(Found::Indeterminate) => visit(None),
        PathEnd::At(Found::Value(list)) if list.kind() == Kind::Array && !list.is_empty() => {
            list.elements().map(Some).try_for_each(&mut *visit)
        }
        PathEnd::At(Found::Value(value)) => visit(Some(value)),
    });
}
