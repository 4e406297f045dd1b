//! Reads the fields of JSON objects, and reports unknown, missing, `null` and mistyped ones.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use crate::finding::shortened;

use crate::finding::{Findings, code, nearest};
use crate::goregex::{self, GoRegex};
use crate::json::{Json, Kind, Value};
use crate::known::SetDefinition;
use crate::limits;
use crate::marks::MarkDefinition;
use crate::model::ApproverList;
use crate::path::ARGUMENTS_ROOT;

/// Validates one document and collects the findings.
#[expect(clippy::struct_excessive_bools, reason = "independent facts about the document")]
pub(super) struct Checker<'d> {
    pub(super) findings: Findings<'d>,
    pub(super) rules: usize,
    pub(super) conditions: usize,
    /// Compiles all patterns, and tracks their total size.
    pub(super) regexes: goregex::Compiler,
    /// A cache, so that a pattern used in many rules is compiled once.
    pub(super) patterns: BTreeMap<String, Arc<GoRegex>>,
    pub(super) finders: BTreeMap<String, Arc<goregex::Finder>>,
    /// Whether the policy uses any tool control field (see `control.rs`).
    pub(super) controls_tools: bool,
    pub(super) has_parsed_conditions: bool,
    /// The declared sets. An invalid one has been reported, and is `None`.
    pub(super) sets: BTreeMap<String, Option<SetDefinition>>,
    pub(super) marks: BTreeMap<String, Option<MarkDefinition>>,
    pub(super) approver_lists: Vec<ApproverList>,
    /// The word that paths must begin with at this place in the document.
    pub(super) path_root: &'static str,
    pub(super) has_time_zone: bool,
    /// False for a text that has been checked before, possibly by another version.
    pub(super) is_new: bool,
}

impl<'d> Checker<'d> {
    pub(super) fn new(json: &'d Json) -> Self {
        let findings = Findings::new(json.text(), json.root());
        Self {
            findings,
            rules: 0,
            conditions: 0,
            regexes: goregex::Compiler::new(goregex::PatternLimits::default()),
            patterns: BTreeMap::new(),
            finders: BTreeMap::new(),
            controls_tools: false,
            has_parsed_conditions: false,
            sets: BTreeMap::new(),
            marks: BTreeMap::new(),
            path_root: ARGUMENTS_ROOT,
            approver_lists: Vec::new(),
            has_time_zone: false,
            is_new: false,
        }
    }

    /// Reports each of these fields that an object lacks.
    pub(super) fn require_fields(&mut self, object: Value<'d>, what: &str, names: &[&str]) {
        for name in names.iter().filter(|name| object.get(name).is_none()) {
            self.missing(object, what, name);
        }
    }

    pub(super) fn needs_known_values(&mut self) {
        self.controls_tools = true;
    }

    /// Reads an optional boolean field.
    pub(super) fn flag(&mut self, value: Option<Value<'d>>, what: &str) -> Option<bool> {
        let value = value?;
        if value.as_bool().is_none() {
            self.wrong_type(value, what, "`true` or `false`");
        }
        value.as_bool()
    }

    /// Returns the object's fields in the order of `known`, and reports all others as errors. A
    /// `null` field is reported and treated as absent. A non-object is reported and gives `None`.
    pub(super) fn fields<const N: usize>(
        &mut self,
        object: Value<'d>,
        what: &str,
        known: [&'static str; N],
    ) -> Option<[Option<Value<'d>>; N]> {
        if object.kind() != Kind::Object {
            self.wrong_type(object, what, "an object");
            return None;
        }
        let mut found = [None; N];
        for (key, value) in object.entries() {
            let place = known.iter().position(|name| key.is_str(name));
            let Some(slot) = place.and_then(|place| found.get_mut(place)) else {
                self.unknown(key, what, &known);
                continue;
            };
            if value.is_null() {
                self.null(value);
            } else if slot.is_none() {
                *slot = Some(value);
            }
        }
        Some(found)
    }

    fn unknown(&mut self, key: Value<'d>, what: &str, known: &[&'static str]) {
        // A key that violates the strict profile has already been reported.
        if self.findings.has(code::PROFILE, key) {
            return;
        }
        let name = key.as_str().unwrap_or_default();
        let message = format!("{what} has no field `{}`", shortened(&name));
        let help = match nearest(&name, known) {
            Some(near) => format!("did you mean `{near}`?"),
            None => match field_alias(&name).filter(|alias| known.contains(alias)) {
                Some(alias) => format!("did you mean `{alias}`?"),
                None => {
                    // `people` still loads, but only `approvers` is documented.
                    let documented = known.iter().copied().filter(|name| *name != "people");
                    format!("its fields are {}", list(&Vec::from_iter(documented)))
                }
            },
        };
        self.findings.error_with_help(code::UNKNOWN_FIELD, key, message, help);
    }

    pub(super) fn null(&mut self, value: Value<'d>) {
        let help = "omit the field instead".into();
        let message = "`null` is not allowed here".into();
        self.findings.error_with_help(code::NULL, value, message, help);
    }

    pub(super) fn missing(&mut self, object: Value<'d>, what: &str, name: &str) {
        let message = format!("{what} needs a field `{name}`");
        let help = match name {
            "version" => "add `\"version\": \"1\"`",
            "conditions" => "add `\"conditions\": [ {\"path\": …, \"op\": …, \"value\": …} ]`",
            "path" => "add the argument to check, such as `\"path\": \"args.amount\"`",
            "kind" => "add `\"kind\"`: `email`, `host`, `account` or `id`",
            "set" => "add the name of an entry of `sets`, such as `\"set\": \"contacts\"`",
            "rows" => "add the path of the rows, such as `\"rows\": \"result.items[*]\"`",
            "field" => "add the path of the trusted field, such as `\"field\": \"row.to\"`",
            "op" => "add an operator, such as `\"op\": \"lte\"`",
            "counter" => "add a name for the counter, such as `\"counter\": \"posts\"`",
            "window" => "add `\"window\"`: `minute`, `hour`, `day` or `month`",
            "scope" => "add `\"scope\"`: `grant`, `policy`, `server` or `owner`",
            "max" => "add the counter's maximum, such as `\"max\": 20`",
            "level" => "add `\"level\"`: `keys`, `commit` or `sealed`",
            "find" => "add a detector, such as `\"find\": \"secrets\"`",
            "do" => "add `\"do\"`: `redact` or `withhold`",
            _ => "add it",
        };
        self.findings.error_with_help(code::MISSING_FIELD, object, message, help.into());
    }

    pub(super) fn wrong_type(&mut self, value: Value<'d>, what: &str, wanted: &str) {
        if value.is_null() {
            return self.null(value);
        }
        let message = format!("{what} must be {wanted}, not {}", value.kind().name());
        self.findings.error(code::TYPE, value, message);
    }

    /// Reads a string, or reports a type error.
    pub(super) fn text(&mut self, value: Value<'d>, what: &str) -> Option<Cow<'d, str>> {
        let text = value.as_str();
        if text.is_none() {
            self.wrong_type(value, what, "a string");
        }
        text
    }

    /// Reads a denial message for the agent, and checks its length.
    pub(super) fn message(&mut self, value: Value<'d>, what: &str) -> Option<Box<str>> {
        let text = self.text(value, what)?;
        self.within(text.len(), limits::MESSAGE_BYTES, code::MESSAGE_LIMIT, value, what);
        Some(text.into())
    }

    /// Reads a name from a value or a key. It must not be empty or longer than `limit` bytes.
    pub(super) fn name(
        &mut self,
        value: Value<'d>,
        what: &str,
        limit: usize,
    ) -> Option<Cow<'d, str>> {
        let name = self.text(value, what)?;
        if name.is_empty() {
            self.findings.error(code::EMPTY_NAME, value, format!("{what} must not be empty"));
            return None;
        }
        self.within(name.len(), limit, code::NAME_LIMIT, value, what).then_some(name)
    }

    /// The elements of an array. An empty array is valid, because generators write every field.
    pub(super) fn list(&mut self, value: Value<'d>, what: &str) -> Vec<Value<'d>> {
        if value.kind() != Kind::Array {
            self.wrong_type(value, what, "an array");
        }
        value.elements().collect()
    }

    /// The elements of an array that must not be empty, because an empty one could be meant to
    /// match everything or nothing.
    pub(super) fn filled_list(&mut self, value: Value<'d>, what: &str) -> Vec<Value<'d>> {
        let elements = self.list(value, what);
        if value.kind() == Kind::Array && elements.is_empty() {
            self.findings.error(code::EMPTY_LIST, value, format!("{what} must not be empty"));
        }
        elements
    }

    /// Reads a list of names, and reports duplicates.
    pub(super) fn names(&mut self, value: Value<'d>, what: &str) -> Vec<(Value<'d>, Box<str>)> {
        let mut names: Vec<(Value<'d>, Box<str>)> = Vec::new();
        for element in self.list(value, what) {
            let item = format!("a name in {what}");
            if let Some(name) = self.name(element, &item, limits::NAME_BYTES) {
                names.push((element, name.into()));
            }
        }
        let mut sorted: Vec<&(Value<'d>, Box<str>)> = names.iter().collect();
        sorted.sort_by(|(_, one), (_, two)| one.cmp(two));
        let twice = sorted.array_windows().filter(|[(_, one), (_, two)]| one == two);
        for [_, (again, name)] in twice {
            let message = format!("`{}` is in {what} twice", shortened(name));
            self.findings.error(code::TWICE, *again, message);
        }
        names
    }

    /// Reads one of the given keywords, and returns the value paired with it.
    pub(super) fn word<T: Copy>(
        &mut self,
        value: Value<'d>,
        what: &str,
        code: &'static str,
        words: &[(&'static str, T)],
    ) -> Option<T> {
        let given = self.text(value, what)?;
        if let Some((_, meaning)) = words.iter().find(|(word, _)| *word == given) {
            return Some(*meaning);
        }
        let names: Vec<&'static str> = words.iter().map(|(word, _)| *word).collect();
        let message = format!("{what} must be {}, not `{}`", list_or(&names), shortened(&given));
        let near = nearest(&given, &names).or_else(|| word_alias(&given));
        match near.filter(|near| names.contains(near)) {
            Some(near) => {
                let help = format!("did you mean `{near}`?");
                self.findings.error_with_help(code, value, message, help);
            }
            None => self.findings.error(code, value, message),
        }
        None
    }

    /// Whether `size` is within `limit`. If not, reports an error that states the limit.
    pub(super) fn within(
        &mut self,
        size: usize,
        limit: usize,
        code: &'static str,
        value: Value<'d>,
        what: &str,
    ) -> bool {
        if size > limit {
            let message = format!("{what} is over its limit of {limit} bytes");
            self.findings.error(code, value, message);
        }
        size <= limit
    }
}

/// Maps a field name from other policy languages to ours.
fn field_alias(name: &str) -> Option<&'static str> {
    Some(match name {
        "allow_if" | "must" | "when" | "allow" | "if" => "require",
        "block_if" | "forbid" | "deny_when" | "block" => "deny_if",
        "field" | "arg" | "argument" | "key" | "selector" => "path",
        "operator" | "operation" | "comparison" | "matcher" => "op",
        "values" | "pattern" | "equals" | "expected" => "value",
        "message" | "reason" | "error" => "on_deny",
        "condition" | "all" | "where" | "match" => "conditions",
        "period" | "per" | "interval" => "window",
        "limit" | "count" | "maximum" | "quota" => "max",
        "rate_limit" | "rate_limits" | "quotas" => "limits",
        "name" => "counter",
        "hidden" | "exclude" => "hide",
        _ => return None,
    })
}

/// Maps a keyword from other policy languages to ours.
fn word_alias(word: &str) -> Option<&'static str> {
    Some(match word {
        "permit" | "accept" | "pass" | "yes" => "allow",
        "block" | "reject" | "refuse" | "forbid" | "drop" | "no" => "deny",
        "1m" | "60s" | "min" | "minutely" => "minute",
        "1h" | "60m" | "hourly" => "hour",
        "1d" | "24h" | "daily" => "day",
        "30d" | "monthly" => "month",
        "user" | "person" | "agent" | "account" => "owner",
        "token" | "session" | "client" => "grant",
        "global" | "upstream" => "server",
        "none" | "names" => "keys",
        "hash" | "hashed" | "digest" => "commit",
        "encrypted" | "full" | "values" => "sealed",
        _ => return None,
    })
}

/// Shortens user input and puts it in backticks.
pub(super) fn quoted(text: &str) -> String {
    format!("`{}`", shortened(text))
}

pub(super) fn list(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    quoted.join(", ")
}

fn list_or(names: &[&str]) -> String {
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or `{last}`", list(rest)),
        Some(_) | None => list(names),
    }
}
