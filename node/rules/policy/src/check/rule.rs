//! Validates a tool's rules and limits.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use super::fields::{Checker, shortened};
use crate::compile::counter_name;
use crate::constant::number;
use crate::finding::code;
use crate::json::Value;
use crate::limits;
use crate::model::RuleSubject;
use crate::model::{Amount, Condition, Limit, Predicate, Rule, Scope, ToolRules, Window};
use crate::number::{INTEGER_MAX, NumberReading};
use crate::path::{Path, PathStep};

/// A tool's name, its JSON entry, and the JSON value of each of its limits.
pub(super) type Charged<'d> = (Box<str>, Value<'d>, Vec<Value<'d>>);

impl<'d> Checker<'d> {
    /// Validates one entry of `tools`. Returns its rules, with the name unset, and the JSON value
    /// of each limit.
    pub(super) fn tool(&mut self, value: Value<'d>, is_star: bool) -> (ToolRules, Vec<Value<'d>>) {
        let known = [
            "require", "deny_if", "limits", "deny", "only", "schema", "results", "labels", "wrap",
            "remember", "mark",
        ];
        let Some([basic @ .., wrap, remember, mark]) = self.fields(value, "a tool", known) else {
            return (ToolRules::default(), Vec::new());
        };
        let [require, deny_if, limits, deny, only, schema, results, labels] = basic;
        for (member, name) in [(deny, "deny"), (only, "only"), (remember, "remember")] {
            if let Some(member) = member
                && is_star
            {
                let message = format!("`{name}` cannot be used under `*`");
                let help = "add it to each tool that it applies to".into();
                self.findings.error_with_help(code::STAR, member, message, help);
            }
        }
        if wrap.is_some() {
            self.needs_known_values();
        }
        let mut places = Vec::new();
        let tool = ToolRules {
            name: Box::default(),
            schema: schema.and_then(|word| self.schema(word)),
            results: results.map(|list| self.results(list)).unwrap_or_default(),
            labels: labels.map(|list| self.labels(list)).unwrap_or_default(),
            wrap: self.flag(wrap, "`wrap`"),
            remember: remember.map(|list| self.remember(list)).unwrap_or_default(),
            marks: mark.map(|list| self.left_marks(list)).unwrap_or_default(),
            deny: deny.and_then(|deny| self.message(deny, "`deny`")),
            only: only
                .map(|only| self.names(only, "`only`").into_iter().map(|(_, name)| name).collect()),
            require: require.map(|list| self.rules(list, "`require`")).unwrap_or_default(),
            deny_if: deny_if.map(|list| self.rules(list, "`deny_if`")).unwrap_or_default(),
            limits: limits.map(|list| self.limits(list, &mut places)).unwrap_or_default(),
        };
        (tool, places)
    }

    fn rules(&mut self, value: Value<'d>, what: &str) -> Vec<Rule> {
        let in_deny_if = what == "`deny_if`";
        let mut rules = Vec::new();
        for element in self.list(value, what) {
            self.rules += 1;
            if self.rules == limits::RULES + 1 {
                let message =
                    format!("the policy has more than the maximum of {} rules", limits::RULES);
                self.findings.error(code::RULES_LIMIT, element, message);
            }
            rules.extend(self.rule(element, in_deny_if));
        }
        rules
    }

    fn rule(&mut self, value: Value<'d>, in_deny_if: bool) -> Option<Rule> {
        let known = [
            "conditions",
            "on_deny",
            "ask",
            "approvers",
            "people",
            "each",
            "reauthenticate",
            "wait",
            "approved_by",
            "marked",
            "refused_by",
        ];
        let [listed, on_deny, ask, approvers, count, each, fresh, wait, named, subjects @ ..] =
            self.fields(value, "a rule", known)?;
        match (value.get("conditions").or(subjects[0]).or(subjects[1]), ask) {
            (None, None) => self.missing(value, "a rule", "conditions"),
            (None, Some(_)) => self.needs_known_values(),
            (Some(_), _) => {}
        }
        let listed = listed.map(|list| self.filled_list(list, "`conditions`")).unwrap_or_default();
        let approvers = self.approvers(approvers, count);
        let ask = self.ask(ask, approvers, [fresh, wait, named], in_deny_if);
        let mut conditions =
            Vec::from_iter(listed.iter().filter_map(|it| self.condition(*it, in_deny_if)));
        for condition in &mut conditions {
            if let Predicate::Parsed(test) = &mut condition.test {
                test.asks = ask.is_some();
            }
        }
        if conditions.iter().filter_map(Condition::sets).count() > 1 {
            let message = "a rule can have only one `not_known` condition".into();
            let help = "write one rule for each argument, or list several sets in `value`".into();
            self.findings.error_with_help(code::SET, value, message, help);
        }
        let each = if conditions.len() == listed.len() { each } else { None };
        let is_alone =
            in_deny_if && each.is_none() && conditions.iter().all(|it| it.sets().is_none());
        Some(Rule {
            subject: self.subject(subjects, is_alone).map(Box::new),
            each: each.and_then(|each| self.each(each, &conditions, in_deny_if)),
            ask,
            conditions,
            on_deny: on_deny.and_then(|message| self.message(message, "`on_deny`")),
        })
    }

    /// A rule's `marked` or `refused_by`. `fits` says whether the rest of the rule allows one.
    fn subject(
        &mut self,
        [marked, check]: [Option<Value<'d>>; 2],
        fits: bool,
    ) -> Option<RuleSubject> {
        let place = marked.or(check)?;
        let fault = "`marked` and `refused_by` belong in a `deny_if` rule, without each other, \
                     `each` or `not_known`";
        let code = if marked.is_some() { code::MARK } else { code::CHECK };
        self.require(fits && marked.and(check).is_none(), code, place, fault)?;
        match marked {
            Some(marked) => {
                self.marked(marked).map(|(plan, is_own)| RuleSubject::Mark(plan, is_own))
            }
            None => self.refused_by(place).map(RuleSubject::Check),
        }
    }

    fn each(
        &mut self,
        value: Value<'d>,
        conditions: &[Condition],
        in_deny_if: bool,
    ) -> Option<Box<Path>> {
        self.needs_known_values();
        let each = self.path(value)?;
        let fault = if !in_deny_if {
            "`each` can only be used in a `deny_if` rule; `require` already tests every element"
        } else if each.steps.last() != Some(&PathStep::Every) {
            "`each` must end with `[*]`, as in `args.items[*]`"
        } else if !conditions.iter().any(|it| it.path.steps.starts_with(&each.steps)) {
            "no condition of this rule has a `path` that begins with its `each`"
        } else {
            return Some(Box::new(each));
        };
        self.or_error(None, code::EACH, value, fault)
    }

    fn limits(&mut self, value: Value<'d>, places: &mut Vec<Value<'d>>) -> Vec<Limit> {
        let mut limits = Vec::new();
        for element in self.list(value, "`limits`") {
            if let Some(limit) = self.limit(element) {
                limits.push(limit);
                places.push(element);
            }
        }
        limits
    }

    fn limit(&mut self, value: Value<'d>) -> Option<Limit> {
        let what = "a limit";
        let known = [
            "counter",
            "window",
            "scope",
            "max",
            "increment",
            "increment_from",
            "on_deny",
            "increment_bytes",
            "decimals",
            "ask",
            "approvers",
            "reauthenticate",
            "wait",
            "approved_by",
            "as",
            "sum",
            "conditions",
        ];
        let [fields @ .., conditions] = self.fields(value, what, known)?;
        let [basic @ .., bytes, decimals, ask, approvers, fresh, wait, named, spelling, sum] =
            fields;
        let conditions = conditions.map(|list| self.limit_conditions(list)).unwrap_or_default();
        let [counter, window, scope, max, increment, from, on_deny] = basic;
        if bytes.or(decimals).or(ask).is_some() {
            self.needs_known_values();
        }
        let ask = self.ask(ask, approvers.map(|it| ("approvers", it)), [fresh, wait, named], true);
        let decimals = decimals.map_or(Some(0), |it| self.decimals(it, bytes.is_some()))?;
        let name_bytes = limits::COUNTER_BYTES - counter_name("", decimals).len();
        for name in ["counter", "window", "scope", "max"] {
            if value.get(name).is_none() {
                self.missing(value, what, name);
            }
        }
        let counter =
            counter.and_then(|counter| self.name(counter, "a counter's name", name_bytes));
        let windows = Window::ALL.map(|window| (window.name(), window));
        let window = window.and_then(|w| self.word(w, "`window`", code::WINDOW, &windows));
        let scopes = Scope::ALL.map(|scope| (scope.name(), scope));
        let scope = scope.and_then(|s| self.word(s, "`scope`", code::SCOPE, &scopes));
        let max = max.and_then(|max| self.units(max, "`max`", 0, decimals));
        let amount = self.amount([increment, from, bytes], [spelling, sum], decimals);
        let on_deny = on_deny.and_then(|message| self.message(message, "`on_deny`"));
        Some(Limit {
            conditions,
            counter: counter?.into(),
            window: window?,
            scope: scope?,
            max: max?,
            decimals,
            ask,
            amount: amount?,
            on_deny,
        })
    }

    fn limit_conditions(&mut self, list: Value<'d>) -> Vec<Condition> {
        let listed = self.filled_list(list, "`conditions`").into_iter();
        let conditions = listed.filter_map(|value| {
            let condition = self.condition(value, false)?;
            let is_on_arguments = condition.input_test().is_none() && condition.parsed().is_none();
            let fault =
                "a limit's conditions can test only arguments, and not with `sql` or `shell`";
            self.or_error(is_on_arguments.then_some(condition), code::OPERATOR, value, fault)
        });
        conditions.collect()
    }

    fn amount(
        &mut self,
        [increment, from, bytes]: [Option<Value<'d>>; 3],
        options: [Option<Value<'d>>; 2],
        decimals: u8,
    ) -> Option<Amount> {
        if let (Some(_), Some(from)) = (increment, from) {
            let message = "a limit can have `increment` or `increment_from`, but not both".into();
            self.findings.error(code::TWO_INCREMENTS, from, message);
        }
        if let (Some(_), Some(bytes)) = (increment.or(from), bytes) {
            let message = "a limit with `increment_bytes` can have no other increment".into();
            self.findings.error(code::TWO_INCREMENTS, bytes, message);
        }
        if let Some(option) = options[0].or(options[1]) {
            let from =
                self.or_error(from, code::AMOUNT, option, "`as` and `sum` need `increment_from`")?;
            let path = self.path(from)?;
            let read =
                Some(self.amount_reading(path, options)?).filter(|(path, _)| !path.has_every());
            let fault = "`increment_from` with `[*]` needs `\"sum\": true`";
            let (path, reading) = self.or_error(read, code::EVERY_IN_INCREMENT, from, fault)?;
            return Some(Amount::Read(path, reading));
        }
        match (increment, from, bytes) {
            (Some(fixed), ..) => self.units(fixed, "`increment`", 1, decimals).map(Amount::Fixed),
            (_, Some(from), _) => {
                self.amount_path(from, "`increment_from` reads one number").map(Amount::From)
            }
            (.., Some(bytes)) => {
                self.amount_path(bytes, "`increment_bytes` measures one value").map(Amount::Bytes)
            }
            (None, None, None) => Some(Amount::Fixed(10_u64.pow(decimals.into()))),
        }
    }

    fn amount_path(&mut self, value: Value<'d>, why: &str) -> Option<Path> {
        let path = Some(self.path(value)?).filter(|path| !path.has_every());
        let fault = format!("{why}, so it cannot contain `[*]`");
        self.or_error(path, code::EVERY_IN_INCREMENT, value, &fault)
    }

    fn decimals(&mut self, value: Value<'d>, counts_bytes: bool) -> Option<u8> {
        let count = number(value).and_then(|it| u8::try_from(it.as_whole()?).ok());
        let fault = match counts_bytes {
            true => "a limit with `increment_bytes` has no `decimals`".into(),
            false => format!("`decimals` must be a whole number from 0 to {}", limits::DECIMALS),
        };
        self.or_error(
            count.filter(|it| *it <= limits::DECIMALS && !counts_bytes),
            code::DECIMALS,
            value,
            &fault,
        )
    }

    /// An amount in units of `10^-decimals`, from `least` to 2^53−1 of them.
    fn units(&mut self, value: Value<'d>, what: &str, least: u64, decimals: u8) -> Option<u64> {
        if decimals == 0 {
            return self.whole(value, what, least);
        }
        let units = number(value).and_then(|it| it.in_units(decimals)).filter(|it| *it >= least);
        let most = INTEGER_MAX / 10_u64.pow(decimals.into());
        let fault = format!(
            "{what} must be a positive number up to {most}, with at most {decimals} decimals"
        );
        self.or_error(units, code::DECIMALS, value, &fault)
    }

    /// Checks that limits which share a counter have the same unit.
    pub(super) fn check_units(&mut self, charged: &[Charged<'d>], tools: &[ToolRules]) {
        let mut units = BTreeMap::new();
        let places = charged.iter().flat_map(|(.., places)| places);
        for (limit, place) in tools.iter().flat_map(|tool| &tool.limits).zip(places) {
            let key = (&*limit.counter, limit.window, limit.scope);
            let first = *units.entry(key).or_insert(limit.decimals);
            if first != limit.decimals {
                let counter = shortened(&limit.counter);
                let message =
                    format!("counter `{counter}` has {first} decimals in an earlier limit");
                let help = "give both limits the same `decimals`".into();
                self.findings.error_with_help(code::DECIMALS, *place, message, help);
            }
        }
    }

    /// A whole number from `least` to 2^53−1.
    pub(super) fn whole(&mut self, value: Value<'d>, what: &str, least: u64) -> Option<u64> {
        let Some(text) = value.number_text() else {
            self.wrong_type(value, what, "a whole number");
            return None;
        };
        let whole = NumberReading::of(text).exact().and_then(crate::number::Decimal::as_whole);
        let fits = whole.filter(|whole| *whole >= least);
        if fits.is_none() {
            let message = format!("{what} must be a whole number from {least} to {INTEGER_MAX}");
            self.findings.error(code::WHOLE_NUMBER, value, message);
        }
        fits
    }

    /// Checks that no call charges a counter twice, or is subject to more limits than an audit
    /// record can list.
    pub(super) fn charged_twice(&mut self, charged: &[Charged<'d>], tools: &[ToolRules]) {
        let of_star = charged.iter().zip(tools).find(|((name, ..), _)| **name == *"*");
        let star_limits = of_star.map(|(_, tool)| tool.limits.as_slice()).unwrap_or_default();
        for ((name, rules, places), tool) in charged.iter().zip(tools) {
            let is_star = **name == *"*";
            let inherited = if is_star { &[][..] } else { star_limits };
            if inherited.len() + tool.limits.len() > limits::LIMITS_PER_CALL {
                let most = limits::LIMITS_PER_CALL;
                let message = format!("more than {most} limits would apply to one call");
                self.findings.error(code::LIMITS_LIMIT, *rules, message);
            }
            let mut seen: BTreeMap<(&str, Window, Scope), bool> = inherited
                .iter()
                .map(|limit| ((&*limit.counter, limit.window, limit.scope), true))
                .collect();
            for (limit, place) in tool.limits.iter().zip(places) {
                let key = (&*limit.counter, limit.window, limit.scope);
                let Some(by_star) = seen.insert(key, false) else {
                    continue;
                };
                let other = if by_star { "a limit under `*`" } else { "a limit above it" };
                let counter = shortened(&limit.counter);
                let message = format!(
                    "one call would charge counter `{counter}` twice: {other} has the same \
                     window and scope"
                );
                self.findings.error(code::CHARGED_TWICE, *place, message);
            }
        }
    }
}
