//! Reads calls from files and evaluates them against a policy, as if one grant made them all at the
//! same instant.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, BufRead as _, Read as _};
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use serde_json::value::RawValue;

use tollbook_audit::text_files;
use tollbook_gate::decide::tools::CompiledTool;
use tollbook_policy::json::{Json, Kind, ParseError, ProfileLimits, Value, parse};
use tollbook_policy::{Policy, Trace, check};

use super::{FILE_BYTES_MAX, api_all, open, read_limited};
use crate::commands::text_file::decode_file;
use crate::commands::{Failure, findings, note};
use crate::scenario::{ScenarioCallResult, SingleGrantGateway};

pub(super) const ALLOW: &str = "allow";
pub(super) const DENY: &str = "deny";
pub(super) const MALFORMED: &str = "malformed";
/// The same limit as the gateway's for a tool name.
const TOOL_BYTES_MAX: usize = 1024;
/// Bytes of a file of calls that cannot be read line by line.
const DOCUMENT_BYTES_MAX: u64 = 256 << 20;

/// The decision for one call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(in crate::commands) struct CallEvaluation {
    pub(super) verdict: &'static str,
    pub(super) rule: Option<String>,
    pub(super) pointer: Option<String>,
    pub(super) reason: Option<String>,
    pub(in crate::commands) message: Option<String>,
}

/// Why a text is not a call that can be evaluated.
#[derive(Clone, Copy, Debug)]
pub(in crate::commands) enum MalformedCall {
    /// `arguments` is not an object.
    Arguments,
    /// `user`, `time` or `checks` is invalid, for this reason.
    Inputs(&'static str),
    /// Not valid JSON, or JSON that servers could parse differently.
    Json(ParseError),
    /// No `arguments`, but another field that seems to hold them.
    MisnamedArguments,
    /// Not an object.
    Object,
    /// No `tool`, or not a name.
    Tool,
    /// Not UTF-8.
    Utf8,
}

/// A policy's text and compiled form, with the gateway that counts its calls.
pub(in crate::commands) struct OfflineEvaluator {
    pub(in crate::commands) text: String,
    pub(in crate::commands) policy: Arc<Policy>,
    pub(super) gateway: SingleGrantGateway,
    /// The accepted schemas, by tool.
    pub(super) schemas: BTreeMap<String, Arc<CompiledTool>>,
}

/// A well-formed call that can be evaluated.
#[derive(Debug)]
pub(in crate::commands) struct OfflineCall {
    json: Json,
}

impl OfflineEvaluator {
    pub(super) fn new(text: String, policy: Policy) -> Self {
        let policy = Arc::new(policy);
        let gateway = SingleGrantGateway::new(Arc::clone(&policy), &[]);
        Self { text, policy, gateway, schemas: BTreeMap::new() }
    }

    /// Reads a policy file. `None` if it has errors, which have been printed.
    pub(in crate::commands) fn open(path: &Path) -> Result<Option<Self>, Failure> {
        Ok(Self::of_text(path, text_of(path)?))
    }

    /// As [`Self::open`], for a text that has been read. Errors are reported under `path`.
    pub(in crate::commands) fn of_text(path: &Path, text: String) -> Option<Self> {
        match check(&text) {
            Ok(policy) => Some(Self::new(text, policy)),
            Err(found) => {
                let file = path.display().to_string();
                for finding in api_all(&found) {
                    note(findings::render(&file, &text, &finding).trim_end());
                }
                None
            }
        }
    }

    /// Takes the caller and the time for the next evaluation from the call's `user` and `time`.
    pub(super) fn take_inputs(&mut self, call: &OfflineCall) -> Result<(), MalformedCall> {
        let given = self.policy.given_inputs(call.fields());
        self.gateway.inputs = given.map_err(MalformedCall::Inputs)?;
        Ok(())
    }

    /// Like [`Self::evaluate`], and passes the trace of the decision to `read`.
    pub(super) fn evaluate_traced<T>(
        &mut self,
        tool: &str,
        arguments: Option<Value<'_>>,
        read: impl FnOnce(&Trace<'_, '_>) -> T,
    ) -> (CallEvaluation, T) {
        let policy = Arc::clone(&self.policy);
        let compiled = self.schemas.get(tool).cloned();
        let schema = compiled.as_deref().and_then(CompiledTool::schema);
        let mut trace = policy.trace_with_schema(tool, arguments, &self.gateway, schema);
        let got = self.evaluate(tool, arguments);
        let would_ask = trace.denied.as_ref().is_some_and(|denied| denied.reason == Some("ask"));
        if would_ask && let (Some(rule), Some("limit")) = (&got.rule, got.reason.as_deref()) {
            trace.set_deciding_limit(rule);
        }
        (got, read(&trace))
    }

    /// Evaluates a call, and counts it against the limits.
    pub(super) fn evaluate(&mut self, tool: &str, arguments: Option<Value<'_>>) -> CallEvaluation {
        match self.gateway.call(tool, arguments, self.schemas.get(tool).cloned()) {
            Some(ScenarioCallResult::Allowed(_)) => CallEvaluation::allow(),
            Some(ScenarioCallResult::Denied(denial)) => CallEvaluation::of_denial(denial),
            Some(ScenarioCallResult::Unauthorised) | None => {
                MalformedCall::Inputs("the call exceeds the gateway's system limits").line()
            }
        }
    }
}

impl CallEvaluation {
    pub(super) fn allow() -> Self {
        Self { verdict: ALLOW, ..Self::default() }
    }

    pub(super) fn of_denial(denial: tollbook_state::Denial) -> Self {
        Self {
            verdict: DENY,
            rule: Some(denial.rule),
            pointer: denial.pointer,
            reason: denial.reason.map(str::to_owned),
            message: denial.message,
        }
    }
}

impl MalformedCall {
    pub(in crate::commands) fn line(&self) -> CallEvaluation {
        let (reason, message) = match self {
            Self::Arguments => ("arguments", "`arguments` is not an object".to_owned()),
            Self::Inputs(why) => ("inputs", (*why).to_owned()),
            Self::Json(error) => ("json", format!("{error} (at byte {})", error.at)),
            Self::MisnamedArguments => {
                ("arguments", "the arguments must be in a field named `arguments`".to_owned())
            }
            Self::Object => ("object", "a call must be an object".to_owned()),
            Self::Tool => ("tool", "`tool` is not the name of a tool".to_owned()),
            Self::Utf8 => ("utf8", "not UTF-8".to_owned()),
        };
        CallEvaluation {
            verdict: MALFORMED,
            reason: Some(reason.to_owned()),
            message: Some(message),
            ..CallEvaluation::default()
        }
    }
}

impl OfflineCall {
    /// Parses a call with the strict JSON profile that the gateway uses.
    pub(in crate::commands) fn read(bytes: Vec<u8>) -> Result<Self, MalformedCall> {
        let text = String::from_utf8(bytes).map_err(|_| MalformedCall::Utf8)?;
        let json = parse(text, &ProfileLimits::CALL).map_err(MalformedCall::Json)?;
        let root = call(json.root());
        if root.kind() != Kind::Object {
            return Err(MalformedCall::Object);
        }
        if tool(root).is_none() {
            return Err(MalformedCall::Tool);
        }
        match root.get("arguments") {
            Some(arguments) if arguments.kind() != Kind::Object => Err(MalformedCall::Arguments),
            None if root.entries().any(could_be_arguments) => Err(MalformedCall::MisnamedArguments),
            Some(_) | None => Ok(Self { json }),
        }
    }

    pub(in crate::commands) fn tool(&self) -> Cow<'_, str> {
        tool(call(self.json.root())).expect("a call that was read has the name of a tool")
    }

    pub(in crate::commands) fn fields(&self) -> Value<'_> {
        self.json.root()
    }

    pub(in crate::commands) fn arguments(&self) -> Option<Value<'_>> {
        call(self.json.root()).get("arguments")
    }
}

/// The call object, or its `params` if it was saved as a whole JSON-RPC request.
fn call(root: Value<'_>) -> Value<'_> {
    let is_request = root.get("method").is_some_and(|one| one.is_str("tools/call"));
    match root.get("params") {
        Some(found) if is_request => found,
        _ => root,
    }
}

/// Whether a field looks like misnamed arguments. Evaluating the call without them would give a
/// plausible but wrong result.
fn could_be_arguments(field: (Value<'_>, Value<'_>)) -> bool {
    let (key, value) = field;
    let name = key.as_str().unwrap_or_default().to_ascii_lowercase();
    let names = ["args", "argument", "arguments", "input", "parameters", "params"];
    names.iter().any(|one| name.trim().ends_with(one))
        || value.elements().any(|one| one.kind() == Kind::Object)
        || (value.kind() == Kind::Object && !matches!(&*name, "_meta" | "checks" | "task" | "user"))
}

fn tool(root: Value<'_>) -> Option<Cow<'_, str>> {
    let name = root.get("tool").or_else(|| root.get("name"))?.as_str()?;
    (1..=TOOL_BYTES_MAX).contains(&name.len()).then_some(name)
}

/// Reads a file as text. An oversized file is truncated, but stays long enough for the parser to
/// reject its size.
pub(in crate::commands) fn text_of(path: &Path) -> Result<String, Failure> {
    let bytes = read_limited(open(path)?, FILE_BYTES_MAX);
    decode_file(path, &bytes.map_err(|source| Failure::File { path: path.to_owned(), source })?)
}

/// Reads a file with a single call.
pub(super) fn one_call(path: &Path) -> Result<Vec<u8>, Failure> {
    let bytes = read_limited(open(path)?, FILE_BYTES_MAX);
    Ok(as_calls(&bytes.map_err(|source| Failure::File { path: path.to_owned(), source })?))
}

/// Decodes a file of calls. Bytes that are no text stay as they are: the calls with them are then
/// reported as malformed, as a gateway would report them.
fn as_calls(bytes: &[u8]) -> Vec<u8> {
    text_files::decode(bytes).map_or_else(|_| bytes.to_vec(), |text| text.into_owned().into_bytes())
}

/// Passes each call of a file to `show` with its line number, and returns whether there were any.
/// The file has one call per line, which is streamed, or is a JSON array or a sequence of objects.
pub(in crate::commands) fn each_call(
    path: &Path,
    mut show: impl FnMut(u64, Vec<u8>) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let failed = |source| Failure::File { path: path.to_owned(), source };
    let mut reader = open(path)?;
    let mut any = false;
    for number in 1.. {
        let mut bytes = Vec::new();
        let read = (&mut reader).take(FILE_BYTES_MAX).read_until(b'\n', &mut bytes);
        if read.map_err(failed)? == 0 {
            break;
        }
        let line = without_mark(&bytes).trim_ascii();
        if !any && !line.is_empty() && !is_whole_line(line) {
            let mut rest = reader.take(DOCUMENT_BYTES_MAX);
            rest.read_to_end(&mut bytes).map_err(failed)?;
            if rest.limit() == 0 {
                let why = "it is larger than 256 MiB; save it in UTF-8 with one call per line";
                return Err(failed(io::Error::new(io::ErrorKind::InvalidData, why)));
            }
            return each_of_document(&as_calls(&bytes), number, show);
        }
        if !line.is_empty() {
            any = true;
            show(number, without_mark(&bytes).to_vec())?;
        }
        if bytes.last() != Some(&b'\n') {
            // The line may be over the size limit. Skip its rest, so that it counts as one line.
            reader.skip_until(b'\n').map_err(failed)?;
        }
    }
    Ok(any)
}

/// Strips a byte order mark. Concatenated files have them on later lines too.
fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)
}

fn is_whole_line(line: &[u8]) -> bool {
    line.starts_with(b"{") && serde_json::from_slice::<&RawValue>(line).is_ok()
}

/// Passes each JSON value in `text` to `show`. If the text is not valid JSON, passes each line, so
/// that each gets its own error.
fn each_of_document(
    text: &[u8],
    first_line: u64,
    mut show: impl FnMut(u64, Vec<u8>) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let values = serde_json::from_slice::<Vec<&RawValue>>(text)
        .or_else(|_| serde_json::Deserializer::from_slice(text).into_iter().collect());
    let calls: Vec<&[u8]> = match values {
        Ok(values) => values.into_iter().map(|one| one.get().as_bytes()).collect(),
        Err(_) => text.split(|byte| *byte == b'\n').collect(),
    };
    let mut number = first_line;
    let mut counted = 0;
    let mut any = false;
    for call in calls.into_iter().filter(|one| !one.trim_ascii().is_empty()) {
        // Each call is a part of `text`.
        let start = call.as_ptr().addr() - text.as_ptr().addr();
        let passed = text.get(counted..start).unwrap_or_default().iter();
        number += passed.map(|byte| u64::from(*byte == b'\n')).sum::<u64>();
        (counted, any) = (start, true);
        show(number, without_mark(call).to_vec())?;
    }
    Ok(any)
}

/// The warning for a file in which `each_call` found nothing.
pub(super) fn no_calls(path: &Path) -> String {
    format!(
        "`{}` has no call, so nothing was evaluated; write one `{{\"tool\": …, \"arguments\": …}}` \
         per line",
        path.display()
    )
}
