//! Validates one condition: its path, its operator, and whether the operator accepts the value.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::error_span;
use super::fields::{Checker, list, shortened};
use crate::constant::{Constant, ScalarSet};
use crate::finding::{SourceLocation, code, nearest};
use crate::goregex::{GoRegexError, GoRegexErrorKind};
use crate::json::{Kind, Value};
use crate::limits;
use crate::model::{Condition, Operator, Predicate, ToolRules};
use crate::number::NumberReading;
use crate::parsed::{ParsedLanguage, ParsedTest};
use crate::path::{ARGUMENTS_ROOT, Path, PathFault, PathStep};
use crate::place::{AllowedUrls, Directories};

impl<'d> Checker<'d> {
    pub(super) fn condition(&mut self, value: Value<'d>, in_deny_if: bool) -> Option<Condition> {
        self.conditions += 1;
        if self.conditions == limits::CONDITIONS + 1 {
            let most = limits::CONDITIONS;
            let message = format!("the policy has more than the maximum of {most} conditions");
            self.findings.error(code::CONDITIONS_LIMIT, value, message);
        }
        let what = "a condition";
        let known = ["path", "op", "value", "value_from", "as", "sum"];
        let [path, operator, operand, from, amount @ ..] = self.fields(value, what, known)?;
        for name in ["path", "op"] {
            if value.get(name).is_none() {
                self.missing(value, what, name);
            }
        }
        let is_amount = amount.iter().any(Option::is_some);
        if let Some(path) =
            path.filter(|path| in_deny_if && reads_seen(*path) && from.is_none() && !is_amount)
        {
            return self.seen(value, path);
        }
        let input = path.filter(|path| self.is_input_path(*path));
        let path = if input.is_none() { path.and_then(|path| self.path(path)) } else { None };
        let operator = operator.and_then(|operator| self.operator(operator))?;
        if is_amount {
            return self.amount_condition(value, path, operator, amount);
        }
        if let Some(from) = from {
            let test = self.value_from(value, from, operator)?;
            return Some(Condition { path: path?, operator, test });
        }
        if let Some(input) = input {
            return self.input_condition(value, input, operator, in_deny_if);
        }
        if matches!(
            operator,
            Operator::NotKnown
                | Operator::NotUrlIn
                | Operator::NotPathIn
                | Operator::NotSql
                | Operator::NotShell
        ) {
            self.needs_known_values();
            // They are true for disguised or unlisted input, which must not satisfy a requirement.
            let fault = format!("`{}` can only be used in a `deny_if` rule", operator.name());
            self.require(in_deny_if, code::OPERATOR, value, &fault)?;
        }
        let test = self.predicate(value, operand, operator, path.as_ref());
        Some(Condition { path: path?, operator, test: test? })
    }

    /// The test of the condition `value`, whose field `value` is `operand`.
    pub(super) fn predicate(
        &mut self,
        value: Value<'d>,
        operand: Option<Value<'d>>,
        operator: Operator,
        path: Option<&Path>,
    ) -> Option<Predicate> {
        match operand {
            Some(operand) if self.is_exact(operand) => self.test(operator, operand, path),
            // The `null` or ambiguous number has already been reported.
            Some(_) => None,
            None if operator == Operator::Exists => {
                value.get("value").is_none().then_some(Predicate::Exists(true))
            }
            None => {
                if value.get("value").is_none() {
                    let message = format!("`{}` needs a `value`", operator.name());
                    let help = format!("add one, such as `\"value\": {}`", example(operator));
                    let code = code::VALUE_MISSING;
                    self.findings.error_with_help(code, value, message, help);
                }
                None
            }
        }
    }

    /// Parses a path, and warns if a key looks like a wildcard.
    pub(super) fn path(&mut self, value: Value<'d>) -> Option<Path> {
        let text = self.text(value, "a path")?;
        if reads_seen(value) {
            let message = "`seen` can only be used in a `deny_if` rule".into();
            self.findings.error(code::SEEN, value, message);
            return None;
        }
        if !self.within(text.len(), limits::PATH_BYTES, code::PATH_LIMIT, value, "a path") {
            return None;
        }
        match Path::parse_from(self.path_root, &text) {
            Err((_, PathFault::Root)) if self.path_root != ARGUMENTS_ROOT => {
                let message = format!("this path must begin with `{}`", self.path_root);
                self.findings.error(code::PATH, value, message);
                None
            }
            Ok(path) => {
                let star =
                    |step: &_| matches!(step, PathStep::Key { exact, .. } if **exact == *"*");
                if path.steps.iter().any(star) {
                    let message = "`*` is a literal key here, not a wildcard";
                    let help = "write `[*]` to match every element of an array";
                    self.findings.warning(code::WARN_STAR_KEY, value, message, help);
                }
                Some(path)
            }
            Err((at, fault)) => {
                let part = error_span::of_path(&text, at, fault);
                let spot = SourceLocation::within(value, &part);
                let path = shortened(&text);
                let at = part.start;
                let message = format!("`{path}` is not a valid path: {fault} (byte {at})");
                let help = match meant(&text) {
                    Some(meant) if fault == PathFault::Root => {
                        format!("did you mean `{}`?", shortened(&meant))
                    }
                    _ => "paths look like `args.a.b`, `args[\"a.b\"]`, `args.items[0]`, \
                             `args.items[*].url`"
                        .into(),
                };
                self.findings.error_with_help(code::PATH, spot, message, help);
                None
            }
        }
    }

    fn operator(&mut self, value: Value<'d>) -> Option<Operator> {
        let name = self.text(value, "`op`")?;
        let operator = Operator::named(&name);
        if operator.is_none() {
            let names = Operator::ALL.map(Operator::name);
            let message = format!("unknown operator `{}`", shortened(&name));
            let help = match nearest(&name, &names).or_else(|| operator_alias(&name)) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("the operators are {}", list(&names)),
            };
            self.findings.error_with_help(code::OPERATOR, value, message, help);
        }
        operator
    }

    /// Whether the value has no `null`, and no number that servers read differently.
    fn is_exact(&mut self, value: Value<'d>) -> bool {
        match value.kind() {
            Kind::Null => {
                self.null(value);
                false
            }
            Kind::Bool | Kind::String => true,
            Kind::Number => {
                let text = value.number_text().unwrap_or_default();
                let exact = NumberReading::of(text).exact().is_some();
                // A number that no server can represent has already been reported.
                if !exact && !self.findings.has(code::PROFILE, value) {
                    let message = "this number is ambiguous: servers may read it as different \
                                   values"
                        .into();
                    let help = "integers must be within ±(2^53-1), and other numbers can have at \
                                most 17 digits";
                    self.findings.error_with_help(code::NUMBER, value, message, help.into());
                }
                exact
            }
            // The policy's depth limit bounds the recursion. `&` avoids short-circuiting, so that
            // every error is reported.
            Kind::Array => value.elements().fold(true, |ok, element| self.is_exact(element) & ok),
            Kind::Object => {
                value.entries().fold(true, |ok, (_, member)| self.is_exact(member) & ok)
            }
        }
    }

    fn test(
        &mut self,
        operator: Operator,
        value: Value<'d>,
        path: Option<&Path>,
    ) -> Option<Predicate> {
        let is_on_root = path.is_some_and(|path| path.steps.is_empty());
        let not = |test: Option<Predicate>| test.map(|test| Predicate::Not(Box::new(test)));
        match operator {
            Operator::Eq => self.equals(operator, value),
            Operator::Neq => not(self.equals(operator, value)),
            Operator::Gt => self.bound(operator, value).map(Predicate::Greater),
            Operator::Lte => not(self.bound(operator, value).map(Predicate::Greater)),
            Operator::Lt => self.bound(operator, value).map(Predicate::Less),
            Operator::Gte => not(self.bound(operator, value).map(Predicate::Less)),
            Operator::In => self.member(operator, value),
            Operator::NotIn => not(self.member(operator, value)),
            Operator::Exists => self.switch(operator, value).map(Predicate::Exists),
            Operator::Integer => self.switch(operator, value).map(Predicate::Integer),
            Operator::Contains => self.contains(operator, value),
            Operator::NotContains => not(self.contains(operator, value)),
            Operator::Regex => self.regex(operator, value),
            Operator::NotRegex => not(self.regex(operator, value)),
            Operator::Has => self.has(value, path.and_then(Path::last_key).unwrap_or_default()),
            Operator::PathIn => self.directories(operator, value),
            Operator::NotPathIn => not(self.directories(operator, value)),
            Operator::UrlIn => self.places(operator, value),
            Operator::NotUrlIn => not(self.places(operator, value)),
            Operator::NotKnown => self.not_known(value),
            Operator::Sql | Operator::NotSql | Operator::Shell | Operator::NotShell => {
                self.parsed_test(operator, value, is_on_root)
            }
        }
    }

    fn parsed_test(
        &mut self,
        operator: Operator,
        value: Value<'d>,
        is_on_root: bool,
    ) -> Option<Predicate> {
        self.has_parsed_conditions = true;
        // A result can have any number of rows, so the parsing work would have no bound.
        if self.path_root != ARGUMENTS_ROOT {
            let fault = format!("`{}` can only test the arguments of a call", operator.name());
            return self.or_error(None, code::OPERATOR, value, &fault);
        }
        let language = match matches!(operator, Operator::Sql | Operator::NotSql) {
            true => ParsedLanguage::Sql(self.sql(value)?),
            false => ParsedLanguage::Shell(self.shell(value)?),
        };
        Some(Predicate::Parsed(Box::new(ParsedTest {
            language,
            is_negated: matches!(operator, Operator::NotSql | Operator::NotShell),
            is_on_root,
            asks: false,
        })))
    }

    /// Limits how often the arguments of one call are parsed.
    pub(super) fn check_parsed_counts(&mut self, entries: Value<'d>, tools: &[ToolRules]) {
        let count = |tool: &ToolRules| {
            let rules = tool.require.iter().chain(&tool.deny_if);
            rules.flat_map(|rule| &rule.conditions).filter_map(Condition::parsed).count()
        };
        let shared = tools.iter().find(|tool| *tool.name == *"*").map_or(0, count);
        let most = limits::PARSED_CONDITIONS;
        for ((name, _), tool) in entries.entries().zip(tools) {
            let own = if *tool.name == *"*" { 0 } else { count(tool) };
            if own + shared > most {
                let message =
                    format!("more than {most} `sql` and `shell` conditions apply to a call");
                let help = "list several commands or tables in one condition".into();
                self.findings.error_with_help(code::CONDITIONS_LIMIT, name, message, help);
            }
        }
    }

    fn cannot_evaluate(&mut self, operator: Operator, value: Value<'d>, wanted: &str) {
        let name = operator.name();
        let given = value.kind().name();
        let message = format!("the `value` of `{name}` must be {wanted}, not {given}");
        self.findings.error(code::VALUE, value, message);
    }

    fn switch(&mut self, operator: Operator, value: Value<'d>) -> Option<bool> {
        let wanted = value.as_bool();
        if wanted.is_none() {
            self.cannot_evaluate(operator, value, "`true` or `false`");
        }
        wanted
    }

    fn equals(&mut self, _: Operator, value: Value<'d>) -> Option<Predicate> {
        if value.kind() == Kind::Array && self.filled_list(value, "a `value`").is_empty() {
            return None;
        }
        Constant::of(value).map(Predicate::Equals)
    }

    fn bound(&mut self, operator: Operator, value: Value<'d>) -> Option<crate::number::Decimal> {
        let Some(text) = value.number_text() else {
            self.cannot_evaluate(operator, value, "a number");
            return None;
        };
        NumberReading::of(text).exact()
    }

    /// The elements of the operand, which must be a non-empty list.
    fn operand_list(&mut self, operator: Operator, value: Value<'d>, of: &str) -> Vec<Value<'d>> {
        if value.kind() != Kind::Array {
            self.cannot_evaluate(operator, value, of);
            return Vec::new();
        }
        self.filled_list(value, "a `value`")
    }

    fn member(&mut self, operator: Operator, value: Value<'d>) -> Option<Predicate> {
        let mut all_scalar = true;
        let list = "a list of strings, numbers or booleans";
        let elements = self.operand_list(operator, value, list);
        for element in &elements {
            if matches!(element.kind(), Kind::Array | Kind::Object) {
                self.cannot_evaluate(operator, *element, list);
                all_scalar = false;
            }
        }
        (all_scalar && !elements.is_empty()).then(|| Predicate::MemberOf(ScalarSet::of(value)))
    }

    fn contains(&mut self, operator: Operator, value: Value<'d>) -> Option<Predicate> {
        if matches!(value.kind(), Kind::Array | Kind::Object) {
            self.cannot_evaluate(operator, value, "a string, number or boolean");
            return None;
        }
        Constant::of(value).map(Predicate::Contains)
    }

    pub(super) fn regex(&mut self, operator: Operator, value: Value<'d>) -> Option<Predicate> {
        let Some(pattern) = value.as_str() else {
            self.cannot_evaluate(operator, value, "a pattern in a string");
            return None;
        };
        if let Some(regex) = self.patterns.get(&*pattern) {
            return Some(Predicate::Matches(Arc::clone(regex)));
        }
        // The limit has already been reported. Skip the remaining patterns to bound the time too.
        if self.regexes.made_bytes() > limits::AUTOMATON_BYTES {
            return None;
        }
        let compiled = self.regexes.compile(&pattern);
        let within = self.are_patterns_within(value);
        match compiled {
            Ok(regex) => {
                let regex = Arc::new(regex);
                self.patterns.insert(pattern.into_owned(), Arc::clone(&regex));
                within.then_some(Predicate::Matches(regex))
            }
            Err(error) => {
                self.no_pattern(value, &pattern, &error);
                None
            }
        }
    }

    pub(super) fn are_patterns_within(&mut self, value: Value<'d>) -> bool {
        let bytes = self.regexes.made_bytes();
        let limit = limits::AUTOMATON_BYTES;
        let what = "the combined compiled size of the policy's patterns";
        self.within(bytes, limit, code::AUTOMATON_LIMIT, value, what)
    }

    pub(super) fn no_pattern(&mut self, value: Value<'d>, pattern: &str, error: &GoRegexError) {
        let code = if matches!(error.kind, GoRegexErrorKind::PatternTooLong { .. }) {
            code::PATTERN_LIMIT
        } else if matches!(error.kind, GoRegexErrorKind::SizeLimit { .. }) {
            code::AUTOMATON_LIMIT
        } else if matches!(error.kind, GoRegexErrorKind::DepthLimit { .. }) {
            code::PATTERN_DEPTH_LIMIT
        } else {
            let part = error_span::of_pattern(pattern, error);
            let given = pattern.get(part.clone()).unwrap_or_default();
            // Go reports a look-behind as an invalid group name.
            let kind = match error_span::is_look(given) {
                true => GoRegexErrorKind::GroupSyntax,
                false => error.kind,
            };
            let message = format!("invalid pattern at `{}`: {kind}", shortened(given));
            let spot = SourceLocation::within(value, &part);
            match error_span::help_for(given) {
                Some(help) => {
                    self.findings.error_with_help(code::PATTERN, spot, message, help.into());
                }
                None => self.findings.error(code::PATTERN, spot, message),
            }
            return;
        };
        self.findings.error(code, value, error.kind.to_string());
    }

    fn places(&mut self, operator: Operator, value: Value<'d>) -> Option<Predicate> {
        let texts = self.operand_texts(operator, value, "a list of addresses")?;
        match AllowedUrls::of(texts.iter().map(|(_, text)| &**text)) {
            Ok(places) => Some(Predicate::UrlIn(places)),
            Err((index, fault)) => {
                let at = texts.get(index).map_or(value, |(place, _)| *place);
                self.findings.error(code::VALUE, at, format!("invalid URL in the list: {fault}"));
                None
            }
        }
    }

    pub(super) fn directories(
        &mut self,
        operator: Operator,
        value: Value<'d>,
    ) -> Option<Predicate> {
        let texts = self.operand_texts(operator, value, "a list of directories")?;
        match Directories::of(texts.iter().map(|(_, text)| &**text)) {
            Ok(directories) => Some(Predicate::PathIn(directories)),
            Err((index, fault)) => {
                let at = texts.get(index).map_or(value, |(place, _)| *place);
                self.findings.error(
                    code::VALUE,
                    at,
                    format!("invalid directory in the list: {fault}"),
                );
                None
            }
        }
    }

    fn operand_texts(
        &mut self,
        operator: Operator,
        value: Value<'d>,
        of: &str,
    ) -> Option<Vec<(Value<'d>, Box<str>)>> {
        let elements = self.operand_list(operator, value, of);
        let mut texts = Vec::new();
        for element in &elements {
            match element.as_str() {
                Some(text) => texts.push((*element, text.into())),
                None => self.cannot_evaluate(operator, *element, "a list of strings"),
            }
        }
        (!texts.is_empty() && texts.len() == elements.len()).then_some(texts)
    }
}

fn reads_seen(path: Value<'_>) -> bool {
    path.as_str().is_some_and(|text| text.starts_with("seen."))
}

/// Suggests the intended path for a text that does not start with `args`.
fn meant(text: &str) -> Option<String> {
    let roots = ["$.", "arguments", "params.arguments", "input", "Args", "ARGS"];
    let rest = roots.iter().find_map(|root| text.strip_prefix(root));
    let rest = rest.unwrap_or(text);
    let path = match rest.starts_with(['.', '[']) || rest.is_empty() {
        true => format!("args{rest}"),
        false => format!("args.{rest}"),
    };
    Path::parse(&path).ok().map(|_| path)
}

/// An example of a valid `value` for the operator, for use in messages.
fn example(operator: Operator) -> &'static str {
    match operator {
        Operator::Eq | Operator::Neq | Operator::Contains | Operator::NotContains => "\"text\"",
        Operator::Exists | Operator::Integer => "true",
        Operator::Has => "\"secrets\"",
        Operator::Gt | Operator::Gte | Operator::Lt | Operator::Lte => "100",
        Operator::In | Operator::NotIn => "[\"one\", \"two\"]",
        Operator::Regex | Operator::NotRegex => "\"^[a-z]+$\"",
        Operator::Sql | Operator::NotSql => r#"{"dialect": "postgres", "statements": ["select"]}"#,
        Operator::Shell | Operator::NotShell => r#"{"commands": ["git status"]}"#,
        Operator::NotKnown => "\"contacts\"",
        Operator::UrlIn | Operator::NotUrlIn => "[\"https://docs.example.com/\"]",
        Operator::PathIn | Operator::NotPathIn => "[\"/srv/data\"]",
    }
}

/// Maps an operator name from other policy languages to ours.
fn operator_alias(name: &str) -> Option<&'static str> {
    Some(match name {
        "=" | "==" | "===" | "equals" | "equal" | "is" => "eq",
        "!=" | "<>" | "ne" | "not_eq" | "not_equals" | "is_not" => "neq",
        "<" | "less_than" | "below" => "lt",
        "<=" | "le" | "at_most" | "max" => "lte",
        ">" | "greater_than" | "above" | "over" => "gt",
        ">=" | "ge" | "at_least" | "min" => "gte",
        "one_of" | "any_of" | "enum" | "allowed" => "in",
        "nin" | "notin" | "none_of" | "not in" => "not_in",
        "matches" | "match" | "like" | "pattern" | "glob" | "=~" | "starts_with" | "ends_with" => {
            "regex"
        }
        "not_matches" | "not_match" | "!~" => "not_regex",
        "includes" | "substring" => "contains",
        "present" | "defined" | "exist" => "exists",
        "url" | "host_in" | "domain_in" => "url_in",
        "path" | "path_within" | "under" | "dir_in" => "path_in",
        "bash" | "command" | "command_in" => "shell",
        _ => return None,
    })
}
