//! Translates a policy into Cedar: one `permit` for each tool, and a schema.
//!
//! There is no `forbid`, because Cedar skips a policy whose evaluation fails.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_policy::json::{ProfileLimits, Value, parse};
use tollbook_policy::{Finding, PathPart};

use super::lex::string_literal;
use super::schema::{self, CedarType};
use super::{SEPARATOR, TranslationNote, placed, to_cedar};
use crate::tools::DescribedTool;

/// Fields of a tool's entry that Cedar cannot express, each with the feature's name for the note.
const STATEFUL: [(&str, &str); 3] = [
    ("limits", "rate limits and quotas"),
    ("results", "response filtering"),
    ("schema", "JSON Schema validation"),
];
/// Fields of a tool's entry that decide no call by themselves.
const LEFT_OUT: [(&str, &str); 4] = [
    ("mark", "Cedar has no marks, so `mark` is left out"),
    ("labels", "Cedar has no data labels, so they are left out"),
    ("remember", "Cedar has no known values, so `remember` is left out"),
    ("wrap", "Cedar cannot mark results, so `wrap` is left out"),
];
const HEADER: &str = "// Exported by Tollbook. Validate each request against the schema: only that \
                      rejects unknown arguments.\n";

/// Where the Cedar policies are used.
#[derive(Clone, Copy, Debug)]
pub struct ExportOptions<'a> {
    /// The gateway's name for the server.
    pub target: &'a str,
    /// The gateway's ARN. Without it, the policies hold for every gateway.
    pub gateway: Option<&'a str>,
    /// The server's tools. Without them, types are guessed from the conditions.
    pub tools: Option<&'a [DescribedTool]>,
}

/// The translation of a policy.
#[derive(Clone, Debug)]
pub struct CedarExport {
    pub policies: String,
    /// The schema for the policies, in Cedar's own syntax.
    pub schema: String,
    /// How many tools are permitted.
    pub permitted: usize,
    /// What the translation leaves out or denies.
    pub notes: Vec<TranslationNote>,
}

#[derive(Default)]
struct ExportNotes(BTreeSet<(usize, String)>);

impl ExportNotes {
    fn add(&mut self, place: Value<'_>, message: &str) {
        self.0.insert((place.offset(), message.to_owned()));
    }
}

/// Translates a policy, or returns its errors.
pub fn export(text: &str, options: ExportOptions<'_>) -> Result<CedarExport, Vec<Finding>> {
    let policy = tollbook_policy::load(text)?;
    let text = text.trim_start_matches('\u{feff}');
    let json = parse(text.to_owned(), &ProfileLimits::CALL).map_err(|_| Vec::new())?;
    let root = json.root();
    let mut notes = ExportNotes::default();
    note_sections(root, options.tools.is_some(), &mut notes);
    let entries = root.get("tools").into_iter().flat_map(Value::entries);
    let entries: BTreeMap<_, _> =
        entries.filter_map(|(name, entry)| Some((name.as_str()?, entry))).collect();
    let named = entries.keys().map(|name| (&**name, CedarType::Unknown));
    let listed = options.tools.into_iter().flatten();
    let listed = listed.map(|tool| (tool.name(), CedarType::of_schema(tool.schema(), 0)));
    let mut inputs: BTreeMap<&str, CedarType> = named.chain(listed).collect();
    inputs.remove("*");
    let action = |tool: &str| format!("{}{SEPARATOR}{tool}", options.target);
    let resource = options.gateway.map_or_else(
        || "is AgentCore::Gateway".to_owned(),
        |arn| format!("== AgentCore::Gateway::{}", string_literal(arn)),
    );
    let mut policies = HEADER.to_owned();
    let mut permitted = 0;
    for (tool, input) in &mut inputs {
        if !matches!(input, CedarType::Record(_)) {
            *input = CedarType::Record(BTreeMap::new());
        }
        let own = entries.get(*tool).copied();
        if !policy.shows(tool) || own.is_some_and(|own| own.get("deny").is_some()) {
            continue;
        }
        if policy.capture(Some(tool)).required {
            let place = root.get("audit").unwrap_or(root);
            notes.add(
                place,
                "Cedar cannot require that arguments are captured, so such tools are denied",
            );
            continue;
        }
        let Some(tests) = tests_of([own, entries.get("*").copied()], input, &mut notes) else {
            continue;
        };
        let action = string_literal(&action(tool));
        policies += &format!(
            "\npermit (\n  principal,\n  action == AgentCore::Action::{action},\n  resource \
             {resource}\n)"
        );
        if !tests.is_empty() {
            policies += &format!("\nwhen {{\n  {}\n}}", tests.join(" &&\n  "));
        }
        (policies, permitted) = (policies + ";\n", permitted + 1);
    }
    Ok(CedarExport {
        policies,
        schema: schema::text(inputs.iter().map(|(tool, input)| (action(tool), input))),
        permitted,
        notes: placed(text, notes.0.into_iter().collect()),
    })
}

fn note_sections(root: Value<'_>, has_tools: bool, notes: &mut ExportNotes) {
    if let Some(default) = root.get("default").filter(|default| default.is_str("allow")) {
        let message = match has_tools {
            true => "Cedar policies name each tool, so tools that the server adds later are denied",
            false => "Cedar policies name each tool, so unlisted tools are denied; pass `--tools`",
        };
        notes.add(default, message);
    }
    if let Some(methods) = root.get("methods") {
        notes.add(methods, "Cedar policies cover only tool calls, so `methods` is left out");
    }
    if let Some(rules) = root.get("auto_lock") {
        notes.add(rules, "Cedar has no locks, so `auto_lock` is left out");
    }
    if let Some(sets) = root.get("sets") {
        notes.add(sets, "Cedar has no known values, so every value counts as unknown");
    }
    if let Some(audit) = root.get("audit") {
        notes.add(audit, "Cedar has no audit settings, so `audit` is left out");
    }
}

/// The tests that a call must all pass; none if no call can be permitted.
fn tests_of(
    entries: [Option<Value<'_>>; 2],
    input: &mut CedarType,
    notes: &mut ExportNotes,
) -> Option<Vec<String>> {
    let mut tests = Vec::new();
    for entry in entries.into_iter().flatten() {
        let field = |name| {
            entry.get(name).filter(|value| {
                value.as_str().is_some() || value.as_bool() == Some(true) || !value.is_empty()
            })
        };
        for (place, what) in
            STATEFUL.into_iter().filter_map(|(name, what)| Some((field(name)?, what)))
        {
            notes.add(
                place,
                &format!("Cedar has no {what}, so the tools with this rule are denied"),
            );
            tests.push(None);
        }
        for (name, message) in LEFT_OUT {
            if let Some(place) = field(name) {
                notes.add(place, message);
            }
        }
        let rules = |name| entry.get(name).into_iter().flat_map(Value::elements);
        for condition in rules("require").flat_map(conditions) {
            tests.push(test_of(condition, true, input, notes));
        }
        tests.extend(rules("deny_if").map(|rule| unmatched(rule, input, notes)));
    }
    // Last, when the type has all the fields that the conditions read.
    if let Some(only) = entries.into_iter().flatten().find_map(|entry| entry.get("only")) {
        let names: BTreeSet<_> = only.elements().filter_map(Value::as_str).collect();
        for name in &names {
            input.at(&[PathPart::Key(name.to_string())], CedarType::Unknown);
        }
        if let CedarType::Record(fields) = input {
            let others = fields.keys().filter(|key| !names.contains(key.as_str()));
            tests.extend(
                others.map(|key| Some(format!("!({})", to_cedar::field("context.input", key).1))),
            );
        }
        notes.add(
            only,
            "Cedar cannot list a call's arguments, so only the schema rejects those \
            that it does not declare",
        );
    }
    tests.into_iter().collect()
}

/// A test that is true only if a `deny_if` rule does not match.
fn unmatched(rule: Value<'_>, input: &mut CedarType, notes: &mut ExportNotes) -> Option<String> {
    if let Some(ask) = rule.get("ask") {
        notes.add(ask, "Cedar has no approvals, so the calls that need one are denied");
    }
    if let Some(subject) = rule.get("marked").or_else(|| rule.get("refused_by")) {
        notes.add(
            subject,
            "Cedar has no marks or external checks, so the calls that need one are denied",
        );
    }
    if let Some(each) = rule.get("each") {
        notes.add(each, "Cedar has no `each`, so the rule also denies if different elements match");
    }
    let mut any =
        Vec::from_iter(conditions(rule).filter_map(|it| test_of(it, false, input, notes)));
    if any.len() > 1 { Some(format!("({})", any.join(" || "))) } else { any.pop() }
}

fn conditions(rule: Value<'_>) -> impl Iterator<Item = Value<'_>> {
    rule.get("conditions").into_iter().flat_map(Value::elements)
}

fn test_of(
    condition: Value<'_>,
    holds: bool,
    input: &mut CedarType,
    notes: &mut ExportNotes,
) -> Option<String> {
    let is_plain = condition.get("as").or_else(|| condition.get("sum")).is_none();
    let Some(test) = is_plain.then(|| to_cedar::translate(condition, holds, input)).flatten()
    else {
        let [path, op] = ["path", "op"]
            .map(|name| condition.get(name).and_then(Value::as_str).unwrap_or_default());
        let message = format!(
            "Cedar cannot express this `{op}` on `{path}`, so calls that depend on it are denied"
        );
        notes.add(condition, &message);
        return None;
    };
    if test.excludes_bound {
        notes.add(condition, "Cedar sees only four decimals, so the bound itself is denied");
    }
    if test.passes_respelled {
        notes.add(
            condition,
            "Cedar cannot match other spellings of a denied text, such as another letter case, so \
             calls that depend on this condition are denied; list the allowed values instead",
        );
        return None;
    }
    Some(test.text)
}
