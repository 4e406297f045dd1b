//! Turns the observed arguments of a tool into rules.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use tollbook_policy::{Detector, folded};

use super::LearnedArgument;
use super::argument::{SeenArgument, SeenRange, UntrackedReason, VALUES_MAX};
use super::running::{is_running, may_be_time};
use crate::classify::{SplitWords, is_recipient};
use crate::document::{argument_name, condition, field_path, literal_pattern, push, set};
use crate::library::rule::ASK_WITHIN;

/// Values count as a set of choices if each was seen this often on average.
const REPEATS_MIN: u64 = 4;
/// The largest integer that a condition can hold.
const INTEGER_MAX: f64 = 9_007_199_254_740_991.0;
const PATH_BYTES_MAX: usize = 512;
const PATTERN_BYTES_MAX: usize = 4096;
/// Last words of argument names whose values must not appear in a policy.
const SECRET: &str = "password passwd passphrase secret token apikey api_key credential \
    authorization pin cvv cvc otp passcode ssn";

/// One condition in two forms: `holds` for `require`, and its opposite `fails` for `deny_if`.
struct LearnedCheck {
    holds: Option<(&'static str, Value)>,
    fails: (&'static str, Value),
}

/// How the rules of one tool are written.
#[derive(Clone, Copy)]
pub(super) struct LearnedRuleOptions {
    pub(super) margin_percent: u32,
    /// A value that was not seen needs approval, and is not denied.
    pub(super) asks: bool,
    /// The tool sends data or money.
    pub(super) sends: bool,
}

struct RuleWriter {
    options: LearnedRuleOptions,
    entry: Value,
    found: Vec<LearnedArgument>,
    margin: f64,
}

/// The tool's entry in the policy, and what it says about each argument.
pub(super) fn of(
    arguments: &SeenArgument,
    names: Option<&BTreeSet<String>>,
    options: LearnedRuleOptions,
) -> (Value, Vec<LearnedArgument>) {
    let mut writer = RuleWriter {
        entry: json!({}),
        found: Vec::new(),
        margin: f64::from(options.margin_percent) / 100.0,
        options,
    };
    match names {
        Some(names) => set(&mut writer.entry, "only", Value::from_iter(names.iter().cloned())),
        None => writer.open("args", "not all of its names are recorded or can be listed"),
    }
    writer.fields("args", arguments, !arguments.has_unread_calls);
    for name in names.into_iter().flatten() {
        if !arguments.fields.contains_key(&**name) && !arguments.is_cut {
            writer.open(&field_path("args", name), "no value was read");
        }
    }
    writer.found.sort_by(|one, two| one.path.cmp(&two.path));
    (writer.entry, writer.found)
}

impl RuleWriter {
    /// Whether the argument says where data or money goes, as `to` and `to[*].id` do.
    fn is_recipient(&self, path: &str) -> bool {
        self.options.sends && path.split('.').skip(1).any(|key| is_recipient(&SplitWords::of(key)))
    }

    fn reject(&mut self, conditions: &[Value], message: &str) {
        let mut rule = json!({"conditions": conditions, "on_deny": message});
        if self.options.asks {
            set(&mut rule, "ask", ASK_WITHIN);
        }
        push(&mut self.entry, "deny_if", rule);
    }

    fn open(&mut self, path: &str, why: &str) {
        self.found.push(LearnedArgument {
            path: path.to_owned(),
            open: true,
            recipient: self.is_recipient(path),
            text: why.to_owned(),
        });
    }

    /// `is_mandatory`: every call had this object.
    fn fields(&mut self, path: &str, seen: &SeenArgument, is_mandatory: bool) {
        if seen.is_cut {
            return self.open(path, "it has too many fields or levels, or was not captured");
        }
        let mut spellings = BTreeMap::<String, usize>::new();
        seen.fields.keys().for_each(|key| *spellings.entry(folded(key)).or_default() += 1);
        for (key, field) in &seen.fields {
            let path = field_path(path, key);
            if spellings.get(&folded(key)) == Some(&1) && path.len() < PATH_BYTES_MAX {
                let is_mandatory = is_mandatory && field.count == seen.count;
                self.argument(&path, &snake_case(key), field, is_mandatory);
            } else {
                self.open(&path, "its name is too long, or spelt in several ways");
            }
        }
    }

    fn argument(&mut self, path: &str, name: &str, seen: &SeenArgument, is_mandatory: bool) {
        if seen.count == 0 {
            self.open(path, "it was always null");
        } else if seen.objects == seen.count {
            self.fields(path, seen, is_mandatory);
            if !seen.is_cut {
                self.open(path, "it can have further fields");
            }
        } else if seen.arrays == seen.count {
            match &seen.elements {
                Some(elements) => self.argument(&format!("{path}[*]"), name, elements, false),
                None if seen.is_cut => self.open(path, "it has too many fields or levels"),
                None => self.open(path, "it was always empty"),
            }
        } else {
            match self.checks(name, seen, self.is_recipient(path)) {
                Ok((checks, text)) => self.restrict(path, checks, is_mandatory, text),
                Err(why) => self.open(path, &why),
            }
        }
    }

    fn restrict(
        &mut self,
        path: &str,
        checks: Vec<LearnedCheck>,
        is_mandatory: bool,
        text: String,
    ) {
        let mut required = Vec::new();
        let name = argument_name(path);
        let unlike = format!("`{name}` is unlike the values that earlier calls had.");
        if is_mandatory && self.options.asks {
            self.reject(
                &[condition(path, "exists", false)],
                &format!("Earlier calls had `{name}`."),
            );
        }
        for LearnedCheck { holds, fails } in checks {
            if let Some((op, value)) = holds
                && is_mandatory
                && !self.options.asks
            {
                required.push(condition(path, op, value));
                continue;
            }
            let given = condition(path, "exists", true);
            self.reject(&[condition(path, fails.0, fails.1), given], &unlike);
        }
        if !required.is_empty() {
            push(&mut self.entry, "require", json!({"conditions": required, "on_deny": unlike}));
        }
        self.found.push(LearnedArgument {
            path: path.to_owned(),
            open: false,
            recipient: self.is_recipient(path),
            text,
        });
    }

    /// The conditions on a value that is no object or array, or why it stays open.
    fn checks(
        &self,
        name: &str,
        seen: &SeenArgument,
        is_recipient: bool,
    ) -> Result<(Vec<LearnedCheck>, String), String> {
        let ends_in =
            |endings: &str| endings.split(' ').any(|ending| name.ends_with(&format!("_{ending}")));
        if seen.objects + seen.arrays > 0 {
            return Err("it has values of several types".to_owned());
        }
        if seen.urls.first() == Some(&seen.count) {
            return origins(seen).ok_or_else(|| "its URLs have too many hosts".to_owned());
        }
        if ends_in(SECRET) || seen.values.iter().any(|value| has_secret(value)) {
            return Err("its values may be secrets".to_owned());
        }
        if !is_recipient && is_running(name, seen) {
            return Err("it looks like an ID or a time".to_owned());
        }
        let may_run = !is_recipient && seen.range.is_some_and(|range| may_be_time(range.least));
        let distinct = u64::try_from(seen.values.len()).unwrap_or(u64::MAX);
        if !may_run && seen.no_set.is_none() && seen.count >= distinct.saturating_mul(REPEATS_MIN) {
            return choices(seen).ok_or_else(|| "a policy cannot hold its values".to_owned());
        }
        let range = if seen.numbers == seen.count && !is_recipient { seen.range } else { None };
        match (range, seen.no_set) {
            (Some(range), _) => Ok(self.range(range)),
            (None, Some(UntrackedReason::Ambiguous)) => {
                Err("its numbers are too large to compare".to_owned())
            }
            (None, Some(UntrackedReason::Long)) => Err("it is free text".to_owned()),
            (None, Some(UntrackedReason::Many)) => {
                Err(format!("it has more than {VALUES_MAX} values"))
            }
            (None, None) => Err("its values did not repeat often enough".to_owned()),
        }
    }

    /// Widens each bound by the margin, as a fraction of the bound's magnitude, but never across
    /// zero.
    fn range(&self, range: SeenRange) -> (Vec<LearnedCheck>, String) {
        let bound = |number: f64, outwards: f64| {
            // A fraction is rounded to six digits, which must not move it inwards.
            let margin = self.margin.max(if range.has_fractions { 1e-5 } else { 0.0 });
            let moved = number + outwards * number.abs() * margin;
            let moved = if moved * number < 0.0 { 0.0 } else { moved };
            if range.has_fractions && number.abs() < 1e5 {
                // A number this small may have been read as 0.
                let moved =
                    if moved.abs() < 1e-300 && number != 0.0 { outwards * 1e-300 } else { moved };
                return Value::from(format!("{moved:.5e}").parse::<f64>().unwrap_or(moved));
            }
            let whole = outwards * (moved * outwards).ceil();
            let whole = format!("{:.0}", whole.clamp(-INTEGER_MAX, INTEGER_MAX));
            Value::from(whole.parse::<i64>().unwrap_or_default())
        };
        let least = bound(range.least, -1.0);
        let greatest = bound(range.greatest, 1.0);
        let text = format!("from {least} to {greatest}");
        let check = |holds, fails, bound: Value| LearnedCheck {
            holds: Some((holds, bound.clone())),
            fails: (fails, bound),
        };
        (vec![check("gte", "lt", least), check("lte", "gt", greatest)], text)
    }
}

fn snake_case(name: &str) -> String {
    SplitWords::of(name).iter().flat_map(|word| ["_", word]).collect()
}

fn has_secret(text: &str) -> bool {
    let mut found = false;
    Detector::Secrets.each(text, &mut |_| found = true);
    found
}

/// A check for one of the observed values. `None` if a value would change when written to the
/// policy, as a number of 17 digits can.
fn choices(seen: &SeenArgument) -> Option<(Vec<LearnedCheck>, String)> {
    let mut values = Vec::new();
    for raw in &seen.values {
        let value: Value = serde_json::from_str(raw).ok()?;
        let digits = raw.bytes().filter(u8::is_ascii_digit).count();
        let is_tiny = value.is_f64() && raw.contains(['e', 'E']);
        if value.is_f64() && (digits > 15 || is_tiny) {
            return None;
        }
        if !values.contains(&value) {
            values.push(value);
        }
    }
    values.sort_by(|one, two| one.as_f64().unwrap_or(0.0).total_cmp(&two.as_f64().unwrap_or(0.0)));
    let text = Vec::from_iter(values.iter().map(Value::to_string)).join(", ");
    let check = LearnedCheck {
        holds: Some(("in", values.clone().into())),
        fails: ("not_in", values.into()),
    };
    Some((vec![check], format!("one of {text}")))
}

fn origins(seen: &SeenArgument) -> Option<(Vec<LearnedCheck>, String)> {
    let all = || seen.origins.iter().map(|origin| &**origin);
    let alternatives = Vec::from_iter(all().map(literal_pattern)).join("|");
    let pattern = format!("^({alternatives})([/?#]|$)");
    let listed = all().map(|origin| format!("{origin}/"));
    let check = LearnedCheck {
        holds: (seen.urls.last() == Some(&seen.count))
            .then(|| ("url_in", Value::from_iter(listed))),
        fails: ("not_regex", (pattern.len() <= PATTERN_BYTES_MAX).then_some(pattern)?.into()),
    };
    Some((vec![check], format!("a URL at {}", Vec::from_iter(all()).join(", "))))
}
