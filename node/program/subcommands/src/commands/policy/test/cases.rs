//! Strict parser for policy test files. Anything that would be ignored is an error with a position.

mod scenario;

use std::borrow::Cow;
use std::path::Path;

use tollbook_api::{Finding, Severity};
use tollbook_base::suggest::nearest;
use tollbook_policy::Guardrail;
use tollbook_policy::json::{Json, Kind, ProfileLimits, Value, line_and_column, parse};
use tollbook_policy::pointer_of;

use super::StepResult;
use super::coverage::Coverages;
use crate::commands::findings::shown;
use crate::commands::policy::FILE_BYTES_MAX;
use crate::commands::policy::call::{ALLOW, DENY, MALFORMED, MalformedCall, OfflineCall};

/// Findings of one file that are listed.
const FINDINGS_MAX: usize = 200;
/// The maximum depth of a call, plus the levels of the test case around it.
const DEPTH: u32 = 72;
const NODES: usize = 2_000_000;

/// One file's cases.
#[derive(Debug)]
pub(super) struct Cases {
    /// The policy's path as written, relative to the test file, and its byte offset there. `None`
    /// if the file has only scenarios.
    pub(super) policy: Option<(String, usize)>,
    pub(super) guardrails: Vec<Guardrail>,
    pub(super) cases: Vec<TestCase>,
}

/// A sequence of calls that share counters, which start at zero.
#[derive(Debug)]
pub(super) struct TestCase {
    pub(super) name: String,
    pub(super) line: u32,
    pub(super) steps: Vec<TestStep>,
    /// The step results of a scenario, which runs while it is parsed.
    pub(super) played: Vec<StepResult>,
}

/// One call and what is expected of it.
#[derive(Debug)]
pub(super) struct TestStep {
    pub(super) call: Result<OfflineCall, MalformedCall>,
    pub(super) line: u32,
    pub(super) expect: Expect,
}

/// The expected decision. Fields that are `None` are not compared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Expect {
    pub(super) verdict: &'static str,
    pub(super) rule: Option<String>,
    pub(super) reason: Option<String>,
    pub(super) message: Option<String>,
}

/// A finding at a byte offset in a JSON text.
pub(super) fn finding(
    text: &str,
    root: Option<Value<'_>>,
    at: usize,
    code: &str,
    message: String,
    help: Option<String>,
) -> Finding {
    let (line, column) = line_and_column(text, at);
    let length = token_length(text.get(at..).unwrap_or_default());
    let (end_line, end_column) = line_and_column(text, at + length);
    Finding {
        code: code.to_owned(),
        severity: Severity::Error,
        line,
        column,
        end_line,
        end_column,
        pointer: root.map(|root| pointer_of(root, at)).unwrap_or_default(),
        message,
        help,
    }
}

/// The length in bytes of the leading string, number or word, or else of one character.
fn token_length(rest: &str) -> usize {
    let mut chars = rest.char_indices();
    let first = chars.next().map_or(0, |(_, first)| first.len_utf8());
    if !rest.starts_with('"') {
        let ends = |c: char| c.is_whitespace() || ",:\"[]{}".contains(c);
        return rest.find(ends).unwrap_or(rest.len()).max(first);
    }
    let mut escaped = false;
    for (at, c) in chars {
        match c {
            '"' if !escaped => return at + 1,
            '\n' => return at,
            '\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    rest.len()
}

/// Parses a test file, or returns all its errors.
pub(super) fn read(
    text: &str,
    folder: &Path,
    coverage: &mut Coverages,
) -> Result<Cases, Vec<Finding>> {
    let limits = ProfileLimits {
        // One byte less than the read limit, so that a truncated file is rejected.
        document_bytes: usize::try_from(FILE_BYTES_MAX).unwrap_or(usize::MAX) - 1,
        depth: DEPTH,
        nodes: NODES,
        ..ProfileLimits::CALL
    };
    let json = parse(text.to_owned(), &limits).map_err(|error| {
        vec![finding(text, None, error.at, "TB-TEST-JSON", error.to_string(), None)]
    })?;
    let mut reader =
        CaseReader { json: &json, folder, coverage, guardrails: Vec::new(), found: Vec::new() };
    let cases = reader.file(json.root());
    let mut found = reader.found;
    match cases {
        Some(cases) if found.is_empty() => Ok(cases),
        Some(_) | None => {
            found.sort_by_key(|finding| (finding.line, finding.column));
            Err(found)
        }
    }
}

struct CaseReader<'d> {
    json: &'d Json,
    /// The folder that policy paths are relative to.
    folder: &'d Path,
    coverage: &'d mut Coverages,
    /// They apply to all calls of the file.
    guardrails: Vec<Guardrail>,
    found: Vec<Finding>,
}

impl<'d> CaseReader<'d> {
    fn error(&mut self, code: &str, value: Value<'d>, message: String, help: Option<String>) {
        if self.found.len() < FINDINGS_MAX {
            let text = self.json.text();
            let root = Some(self.json.root());

            self.found.push(finding(text, root, value.offset(), code, message, help));
        }
    }

    /// Looks up the `known` fields of an object, and reports any others. The first `needed` are
    /// required.
    fn fields<const N: usize>(
        &mut self,
        object: Value<'d>,
        what: &str,
        known: [&'static str; N],
        needed: usize,
    ) -> Option<[Option<Value<'d>>; N]> {
        if object.kind() != Kind::Object {
            self.wrong_type(object, what, "an object");
            return None;
        }
        for (key, _) in object.entries() {
            let name = key.as_str().unwrap_or_default();
            if !known.contains(&&*name) {
                let help = nearest(&name, known.into_iter()).map_or_else(
                    || format!("its fields are `{}`", known.join("`, `")),
                    |near| format!("did you mean `{near}`?"),
                );
                let message = format!("{what} has no field `{}`", shown(&name, 60));
                self.error("TB-TEST-FIELD", key, message, Some(help));
            }
        }
        let found = known.map(|name| object.get(name));
        for (name, value) in known.iter().zip(&found).take(needed) {
            if value.is_none() {
                let message = format!("{what} needs a field `{name}`");
                self.error("TB-TEST-FIELD", object, message, None);
            }
        }
        Some(found)
    }

    fn wrong_type(&mut self, value: Value<'d>, what: &str, wanted: &str) {
        let message = format!("{what} must be {wanted}, not {}", value.kind().name());
        self.error("TB-TEST-VALUE", value, message, None);
    }

    fn text(&mut self, value: Value<'d>, what: &str) -> Option<Cow<'d, str>> {
        let text = value.as_str();
        if text.is_none() {
            self.wrong_type(value, what, "a string");
        }
        text
    }

    fn list(&mut self, value: Value<'d>, what: &str) -> Vec<Value<'d>> {
        if value.kind() != Kind::Array {
            self.wrong_type(value, what, "an array");
        } else if value.is_empty() {
            let message = format!("{what} must not be empty");
            self.error("TB-TEST-VALUE", value, message, None);
        }
        value.elements().collect()
    }

    fn file(&mut self, root: Value<'d>) -> Option<Cases> {
        let all = root.get("cases").filter(|all| !all.is_empty());
        let only_stories = all.is_some_and(|all| all.elements().all(is_story));
        let known = ["policy", "cases", "description", "guardrails"];
        let needed = if only_stories { 0 } else { 2 };
        let [policy, cases, description, guardrails] =
            self.fields(root, "a test file", known, needed)?;
        if let Some(guardrails) = guardrails {
            self.read_guardrails(guardrails)?;
        }
        if let Some(description) = description {
            self.text(description, "`description`")?;
        }
        let name = policy.and_then(|policy| self.text(policy, "`policy`"));
        if let (Some(policy), Some("")) = (policy, name.as_deref()) {
            let message = "`policy` must name a file".to_owned();
            self.error("TB-TEST-VALUE", policy, message, None);
        }
        let cases = cases.map(|cases| self.list(cases, "`cases`"));
        let cases = cases.unwrap_or_default();
        let cases = cases.into_iter().filter_map(|case| self.case(case)).collect();
        let policy = name.map(Cow::into_owned).zip(policy.map(Value::offset));
        Some(Cases { policy, guardrails: std::mem::take(&mut self.guardrails), cases })
    }

    fn case(&mut self, value: Value<'d>) -> Option<TestCase> {
        if is_story(value) {
            return self.story(value);
        }
        let grouped = value.get("calls").is_some();
        let what = "a test case";
        let (name, steps) = if grouped {
            let [name, calls] = self.fields(value, what, ["name", "calls"], 2)?;
            let calls = calls.map(|calls| self.list(calls, "`calls`"));
            let steps = calls.unwrap_or_default().into_iter().map(|step| {
                let known = ["call", "expect", "rule", "reason", "message"];
                let fields = self.fields(step, "a step of `calls`", known, 2)?;
                self.step(step, fields, MALFORMED)
            });
            // Parse every step before failing, so that all errors are reported.
            let steps: Vec<Option<TestStep>> = steps.collect();
            (name, steps.into_iter().collect::<Option<_>>())
        } else {
            let known = ["name", "call", "expect", "rule", "reason", "message"];
            let [name, call, expect, rule, reason, message] = self.fields(value, what, known, 3)?;
            let step = self.step(value, [call, expect, rule, reason, message], MALFORMED);
            (name, step.map(|step| vec![step]))
        };
        let name = name.and_then(|name| self.text(name, "`name`"));
        Some(TestCase {
            name: name?.into_owned(),
            line: self.line(value),
            steps: steps?,
            played: Vec::new(),
        })
    }

    fn line(&self, value: Value<'d>) -> u32 {
        line_and_column(self.json.text(), value.offset()).0
    }

    fn step(
        &mut self,
        value: Value<'d>,
        fields: [Option<Value<'d>>; 5],
        third: &'static str,
    ) -> Option<TestStep> {
        let [call, expect, rule, reason, message] = fields;
        let call = call.and_then(|call| self.call(call));
        let verdict = expect.and_then(|expect| self.word(expect, "`expect`", [ALLOW, DENY, third]));
        let mut given = |value: Option<Value<'d>>, what| match value {
            Some(value) => self.text(value, what).map(|text| Some(text.into_owned())),
            None => Some(None),
        };
        let texts = (given(rule, "`rule`"), given(reason, "`reason`"), given(message, "`message`"));
        let (Some(rule), Some(reason), Some(message)) = texts else {
            return None;
        };
        Some(TestStep {
            call: call?,
            line: self.line(value),
            expect: Expect { verdict: verdict?, rule, reason, message },
        })
    }

    fn word(
        &mut self,
        value: Value<'d>,
        what: &str,
        words: [&'static str; 3],
    ) -> Option<&'static str> {
        let [first, second, third] = words;
        let given = self.text(value, what)?;
        let word = words.into_iter().find(|word| *word == given);
        if word.is_none() {
            let help =
                nearest(&given, words.into_iter()).map(|near| format!("did you mean `{near}`?"));
            let message = format!(
                "{what} is `{first}`, `{second}` or `{third}`, not `{}`",
                shown(&given, 60)
            );
            self.error("TB-TEST-VALUE", value, message, help);
        }
        word
    }

    /// Parses a call. An object must be a valid call; a string holds raw text, which may be
    /// malformed.
    fn call(&mut self, value: Value<'d>) -> Option<Result<OfflineCall, MalformedCall>> {
        if let Some(text) = value.as_str() {
            return Some(OfflineCall::read(text.into_owned().into_bytes()));
        }
        if value.kind() != Kind::Object {
            let wanted = "an object, or the text of a call in a string";
            self.wrong_type(value, "`call`", wanted);
            return None;
        }
        let before = self.found.len();
        self.fields(value, "a call", ["tool", "arguments", "user", "time", "checks"], 1)?;
        if self.found.len() > before {
            return None;
        }
        let call = OfflineCall::read(value.raw().as_bytes().to_vec());
        if let Err(fault) = &call {
            let message = fault.line().message.unwrap_or_default();
            let help = "to expect `malformed`, write the call's text as a string".to_owned();
            self.error("TB-TEST-VALUE", value, message, Some(help));
            return None;
        }
        Some(call)
    }
}

fn is_story(case: Value<'_>) -> bool {
    case.get("steps").or_else(|| case.get("policies")).is_some()
}
