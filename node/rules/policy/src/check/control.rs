//! Validates the tool control fields: `schema`, `results`, `labels`, `seen` and `has`.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::fields::{Checker, quoted};
use crate::constant::number;
use crate::detect::{Detector, DetectorTest};
use crate::finding::code;
use crate::goregex::Finder;
use crate::json::Value;
use crate::limits::{AUTOMATON_BYTES, LABEL_BYTES, LABELS, RESULT_RULES};
use crate::model::{Condition, Find, Operator, Predicate, ResultRule, SchemaMode, ToolRules};
use crate::path::Path;
use crate::place::AllowedUrls;

/// Whether `text` is a valid data label.
pub fn is_label(text: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    (1..=LABEL_BYTES).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// Parses an `ask` duration into seconds. `None` unless it is between a minute and a week.
pub(crate) fn ask_seconds(time: Value<'_>) -> Option<u32> {
    if time.as_str().is_some_and(|it| !it.ends_with('s')) {
        duration_seconds(time, 60..=7 * 86_400)
    } else {
        None
    }
}

/// Parses a duration such as `90s` or `4h`. `None` if it is outside `range`.
pub(super) fn duration_seconds(time: Value<'_>, range: RangeInclusive<u32>) -> Option<u32> {
    let text = time.as_str()?;
    let units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
    let (count, unit) =
        units.iter().find_map(|(sign, unit)| Some((text.strip_suffix(*sign)?, unit)))?;
    if count.starts_with(['+', '0']) {
        return None;
    }
    let count: u32 = count.parse().ok()?;
    count.checked_mul(*unit).filter(|seconds| range.contains(seconds))
}

/// A name that stored policies have, and that no message suggests.
fn former_detector(word: Value<'_>) -> Option<(&'static str, Detector)> {
    Detector::NAMED.into_iter().find(|(name, _)| name.ends_with("_v2") && word.is_str(name))
}

impl<'d> Checker<'d> {
    /// Returns `read`, and reports `fault` if it is `None`.
    pub(super) fn or_error<T>(
        &mut self,
        read: Option<T>,
        code: &'static str,
        at: Value<'d>,
        fault: &str,
    ) -> Option<T> {
        if read.is_none() {
            self.findings.error(code, at, fault.into());
        }
        read
    }

    /// Reports `fault` unless the value at `at` meets a requirement.
    pub(super) fn require(
        &mut self,
        is_met: bool,
        code: &'static str,
        at: Value<'d>,
        fault: &str,
    ) -> Option<()> {
        if is_met {
            return Some(());
        }
        self.findings.error(code, at, fault.into());
        None
    }

    pub(super) fn schema(&mut self, value: Value<'d>) -> Option<SchemaMode> {
        self.controls_tools = true;
        let words = [("match", SchemaMode::Match), ("closed", SchemaMode::Closed)];
        self.word(value, "`schema`", code::WORD, &words)
    }

    pub(super) fn has(&mut self, value: Value<'d>, field: &str) -> Option<Predicate> {
        self.controls_tools = true;
        let words = [
            ("secrets", Detector::Secrets),
            ("hidden", Detector::Hidden),
            ("cards", Detector::Cards),
            ("ibans", Detector::Ibans),
            ("redactions", Detector::Redactions),
        ];
        let detector = match former_detector(value) {
            Some((_, detector)) => detector,
            None => self.word(value, "the `value` of `has`", code::WORD, &words)?,
        };
        Some(Predicate::Has(DetectorTest { detector, field: field.into() }))
    }

    pub(super) fn labels(&mut self, value: Value<'d>) -> Vec<String> {
        self.controls_tools = true;
        if self.filled_list(value, "`labels`").is_empty() {
            return Vec::new();
        }
        self.names(value, "`labels`")
            .iter()
            .filter_map(|(place, name)| self.label(*place, name))
            .collect()
    }

    fn label(&mut self, place: Value<'d>, name: &str) -> Option<String> {
        let fault = format!(
            "{} is not a valid label: use 1 to {LABEL_BYTES} characters from `a-z 0-9 _ -`",
            quoted(name)
        );
        let label = is_label(name).then(|| name.into());
        self.or_error(label, code::LABEL, place, &fault)
    }

    /// A condition whose path begins with `seen.`.
    pub(super) fn seen(&mut self, condition: Value<'d>, path: Value<'d>) -> Option<Condition> {
        self.controls_tools = true;
        let text = path.as_str()?;
        self.label(path, text.strip_prefix("seen.")?)?;
        let words = [("gt", Operator::Gt), ("gte", Operator::Gte)];
        let operator = self.word(condition.get("op")?, "the `op` of `seen`", code::SEEN, &words)?;
        let value = condition.get("value");
        let bound = value.and_then(|value| number(value)?.as_whole());
        let fault = "`seen` needs a `value` that is a whole number of bytes";
        let bound = self.or_error(bound, code::SEEN, value.unwrap_or(condition), fault)?;
        Some(Condition {
            path: Path { text: text.into(), steps: Box::default() },
            operator,
            test: Predicate::Seen(bound + u64::from(operator == Operator::Gt)),
        })
    }

    pub(super) fn results(&mut self, value: Value<'d>) -> Vec<ResultRule> {
        self.controls_tools = true;
        let rules = self.list(value, "`results`").into_iter();
        rules.filter_map(|rule| self.result_rule(rule)).collect()
    }

    fn result_rule(&mut self, rule: Value<'d>) -> Option<ResultRule> {
        let what = "a rule of `results`";
        let known = ["find", "value", "except", "do", "on_deny", "keep_last", "keep_links_of"];
        let [find, value, except, action, on_deny, keep_last, keep_links_of] =
            self.fields(rule, what, known)?;
        for name in ["find", "do"] {
            if rule.get(name).is_none() {
                self.missing(rule, what, name);
            }
        }
        let on_deny = on_deny.and_then(|message| self.message(message, "`on_deny`"));
        let actions = [("redact", false), ("withhold", true)];
        let withholds = action.and_then(|action| self.word(action, "`do`", code::WORD, &actions));
        let find = self.find(find?, value, except)?;
        if matches!(find, Find::Size(_) | Find::Check(_)) && !withholds? {
            let word = if matches!(find, Find::Size(_)) { "size" } else { "check" };
            let message = format!("a `{word}` rule cannot redact; use `withhold`");
            self.findings.error(code::FIND, action?, message);
        }
        let keep_last = keep_last.map_or(Some(0), |count| {
            let fits = matches!(find, Find::Payment(_)) && withholds == Some(false);
            let kept = number(count).and_then(|it| u8::try_from(it.as_whole()?).ok());
            let fault = "`keep_last` is from 1 to 4, in a rule that redacts `cards` or `ibans`";
            self.or_error(kept.filter(|it| fits && (1..=4).contains(it)), code::FIND, count, fault)
        })?;
        let keep_links_of = keep_links_of.map(|tools| self.link_tools(tools, &find));
        Some(ResultRule {
            name: String::new(),
            find,
            withholds: withholds?,
            keep_last,
            keep_links_of: keep_links_of.unwrap_or_default(),
            on_deny,
        })
    }

    fn link_tools(&mut self, tools: Value<'d>, find: &Find) -> Vec<String> {
        if !matches!(find, Find::Secrets(_)) {
            let message = "only a rule that finds `secrets` takes `keep_links_of`";
            self.findings.error(code::FIND, tools, message.into());
        }
        self.names(tools, "`keep_links_of`").into_iter().map(|(_, name)| name.into()).collect()
    }

    fn find(
        &mut self,
        find: Value<'d>,
        value: Option<Value<'d>>,
        except: Option<Value<'d>>,
    ) -> Option<Find> {
        let words =
            ["size", "regex", "secrets", "hidden", "urls", "emails", "cards", "ibans", "check"];
        let word = match former_detector(find) {
            Some((word, _)) => word,
            None => self.word(find, "`find`", code::WORD, &words.map(|word| (word, word)))?,
        };
        let (place, fault) = match (word, value, except) {
            ("size", Some(value), None) => {
                return self.whole(value, "the `value` of `size`", 0).map(Find::Size);
            }
            ("regex", Some(value), None) => return self.finder(value).map(Find::Regex),
            ("secrets", None, None) => return Some(Find::Secrets(Detector::Secrets)),
            ("secrets_v2", None, None) => return Some(Find::Secrets(Detector::SecretsV2)),
            ("hidden", None, None) => return Some(Find::Hidden),
            ("cards" | "cards_v2" | "ibans" | "ibans_v2", None, None) => {
                let (_, detector) = Detector::NAMED.into_iter().find(|(name, _)| *name == word)?;
                return Some(Find::Payment(detector));
            }
            ("check", Some(value), None) => return self.check_name(value).map(Find::Check),
            ("urls", None, except) => {
                return Some(Find::Urls(except.and_then(|list| self.addresses(list))));
            }
            ("emails", None, except) => {
                return Some(Find::Emails(except.map(|list| self.hosts(list)).unwrap_or_default()));
            }
            (_, None, None) => (find, "needs a `value`"),
            ("size" | "regex" | "check", _, Some(except)) | (_, None, Some(except)) => {
                (except, "takes no `except`")
            }
            (_, Some(value), _) => (value, "takes no `value`"),
        };
        self.findings.error(code::FIND, place, format!("`{word}` {fault}"));
        None
    }

    fn finder(&mut self, value: Value<'d>) -> Option<Arc<Finder>> {
        let pattern = self.text(value, "the `value` of `regex`")?;
        // Once over the limit, the error has been reported and nothing more is compiled.
        if !self.finders.contains_key(&*pattern) && self.regexes.made_bytes() <= AUTOMATON_BYTES {
            let compiled = self.regexes.finder(&pattern);
            self.are_patterns_within(value);
            let finder = compiled.map_err(|error| self.no_pattern(value, &pattern, &error)).ok()?;
            self.finders.insert((*pattern).into(), Arc::new(finder));
        }
        self.finders.get(&*pattern).cloned()
    }

    fn exceptions(&mut self, list: Value<'d>) -> Vec<(Value<'d>, String)> {
        let all = self.filled_list(list, "`except`").into_iter();
        all.filter_map(|one| Some((one, self.text(one, "an entry of `except`")?.into()))).collect()
    }

    fn addresses(&mut self, list: Value<'d>) -> Option<AllowedUrls> {
        let texts = self.exceptions(list);
        let refuse = |(index, fault): (usize, _)| {
            let place = texts.get(index).map_or(list, |(place, _)| *place);
            self.findings.error(code::FIND, place, format!("invalid URL in the list: {fault}"));
        };
        AllowedUrls::of(texts.iter().map(|(_, text)| &**text)).map_err(refuse).ok()
    }

    fn hosts(&mut self, list: Value<'d>) -> Vec<Box<str>> {
        let is_part = |part: &str| {
            !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        };
        let fault = "invalid host; write `acme.com` or `*.acme.com`";
        let listed = self.exceptions(list).into_iter();
        let hosts = listed.filter_map(|(place, host)| {
            let mut parts = host.strip_prefix("*.").unwrap_or(&host).split('.');
            let is_host = host.contains('.') && parts.all(is_part);
            let host = is_host.then(|| host.to_ascii_lowercase().into());
            self.or_error(host, code::FIND, place, fault)
        });
        hosts.collect()
    }

    /// Checks that no response is subject to more rules or labels than an audit record can list.
    pub(super) fn check_response_rule_counts(&mut self, entries: Value<'d>, tools: &[ToolRules]) {
        let star = tools.iter().find(|tool| *tool.name == *"*");
        for ((name, _), tool) in entries.entries().zip(tools) {
            let star = if *tool.name == *"*" { None } else { star };
            let both = star.into_iter().chain([tool]);
            let rules: usize = both.clone().map(|tool| tool.results.len()).sum();
            let labels: BTreeSet<_> =
                both.flat_map(|tool| tool.labels.iter().take(LABELS + 1)).collect();
            for (count, most, what) in
                [(rules, RESULT_RULES, "rules of `results`"), (labels.len(), LABELS, "labels")]
            {
                if count > most {
                    let message = format!("more than {most} {what} would apply to one response");
                    self.findings.error(code::RESULTS_LIMIT, name, message);
                }
            }
        }
    }
}
