//! The sample server's tools and their responses, loaded once from `tools.json`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Map, Value, json};

/// It has the quotes, colons and digits that make response filters look closer.
const MOCK_RESULT: &str = "\"order\": \"W2378156\", \"status\": \"delivered\", \"total\": 342.81, \
                           \"note\": \"left with a neighbour on 2026-03-14\"\n";

/// The tools, in the order in which they are listed, with their counters.
#[derive(Debug)]
pub(super) struct Catalogue {
    tools: Vec<SampleTool>,
    by_name: HashMap<String, usize>,
    listed: Value,
    unknown: AtomicU64,
}

#[derive(Debug)]
pub(super) struct SampleTool {
    pub(super) behaviour: SampleToolBehaviour,
    name: String,
    schema: Value,
    reply: Arc<str>,
    calls: AtomicU64,
}

/// How a tool responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SampleToolBehaviour {
    /// Responds immediately.
    Answer,
    /// Closes the connection without responding.
    Crash,
    /// Responds with `isError`.
    Fail,
    /// Responds late or never.
    Hang,
    /// Responds with an event stream.
    Stream,
}

impl Catalogue {
    /// `keep` chooses the tools, and may change them.
    pub(super) fn new(keep: impl FnMut(&mut Value) -> bool) -> Self {
        let text = include_str!("tools.json");
        let mut entries: Vec<Value> = serde_json::from_str(text).expect("tools.json is an array");
        entries.retain_mut(keep);
        let tools = entries.iter().map(SampleTool::new).collect();
        Self::of(tools, entries.into_iter().map(without_reply).collect())
    }

    /// Tools that take any arguments, and respond with a text of `result_bytes`.
    pub(super) fn of_mock(definitions: Vec<Value>, result_bytes: usize) -> Self {
        let text = String::from_iter(MOCK_RESULT.chars().cycle().take(result_bytes));
        let reply = Arc::<str>::from(text);
        let names = definitions.iter().filter_map(|tool| tool.get("name")?.as_str());
        let tools = names.map(|name| SampleTool {
            behaviour: SampleToolBehaviour::Answer,
            name: name.to_owned(),
            schema: Value::Null,
            reply: Arc::clone(&reply),
            calls: AtomicU64::new(0),
        });
        Self::of(tools.collect(), definitions.into())
    }

    fn of(tools: Vec<SampleTool>, listed: Value) -> Self {
        let by_name =
            tools.iter().enumerate().map(|(index, tool)| (tool.name.clone(), index)).collect();
        Self { tools, by_name, listed, unknown: AtomicU64::new(0) }
    }

    /// The list as `tools/list` shows it.
    pub(super) fn listed(&self) -> &Value {
        &self.listed
    }

    /// The tool of that name; its counter goes up. Unknown names are counted together.
    pub(super) fn called(&self, name: &str) -> Option<&SampleTool> {
        let tool = self.tool(name);
        let counter = tool.map_or(&self.unknown, |tool| &tool.calls);
        counter.fetch_add(1, Ordering::Relaxed);
        tool
    }

    /// Calls of one tool so far.
    pub(crate) fn calls(&self, name: &str) -> u64 {
        self.tool(name).map_or(0, SampleTool::calls)
    }

    /// Calls of all tools so far, unknown ones too.
    pub(super) fn total(&self) -> u64 {
        let known: u64 = self.tools.iter().map(SampleTool::calls).sum();
        known.saturating_add(self.unknown.load(Ordering::Relaxed))
    }

    /// All counters that are not zero.
    pub(super) fn counters(&self) -> Value {
        let called = self.tools.iter().filter(|tool| tool.calls() > 0);
        let tools: Map<String, Value> =
            called.map(|tool| (tool.name.clone(), Value::from(tool.calls()))).collect();
        let unknown = self.unknown.load(Ordering::Relaxed);
        json!({ "tools": tools, "total": self.total(), "unknown": unknown })
    }

    fn tool(&self, name: &str) -> Option<&SampleTool> {
        self.by_name.get(name).and_then(|index| self.tools.get(*index))
    }
}

impl SampleTool {
    fn new(entry: &Value) -> Self {
        let text = |key: &str| {
            let value = entry.get(key).and_then(Value::as_str);
            value.expect("tools.json: name and reply are strings").to_owned()
        };
        let name = text("name");
        let behaviour = match name.as_str() {
            "crash" => SampleToolBehaviour::Crash,
            "fail" => SampleToolBehaviour::Fail,
            "hang" => SampleToolBehaviour::Hang,
            "slow_report" => SampleToolBehaviour::Stream,
            _ => SampleToolBehaviour::Answer,
        };
        let schema = entry.get("inputSchema").cloned().unwrap_or_default();
        Self { behaviour, name, schema, reply: text("reply").into(), calls: AtomicU64::new(0) }
    }

    fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    /// Validates the arguments against the tool's schema, and describes the first violation.
    pub(super) fn complaint(&self, arguments: &Map<String, Value>) -> Option<String> {
        let required = self.schema.get("required").and_then(Value::as_array);
        for name in required.into_iter().flatten().filter_map(Value::as_str) {
            if !arguments.contains_key(name) {
                return Some(format!("argument `{name}` is missing"));
            }
        }
        let properties = self.schema.get("properties").and_then(Value::as_object)?;
        arguments.iter().find_map(|(name, value)| {
            let schema = properties.get(name)?;
            let kind = schema.get("type").and_then(Value::as_str)?;
            if !fits(kind, value) {
                return Some(format!("argument `{name}` must be of type {kind}"));
            }
            let bound = |key: &str| schema.get(key).and_then(Value::as_i64);
            let number = value.as_i64()?;
            let low = bound("minimum").is_some_and(|minimum| number < minimum);
            let high = bound("maximum").is_some_and(|maximum| number > maximum);
            (low || high).then(|| format!("argument `{name}` is out of its range"))
        })
    }

    /// The tool's response text, with each `{argument}` filled in.
    pub(crate) fn answer(&self, arguments: &Map<String, Value>) -> String {
        let mut answer = String::with_capacity(self.reply.len());
        let mut parts = self.reply.split('{');
        answer.push_str(parts.next().unwrap_or_default());
        for part in parts {
            let (name, rest) = part.split_once('}').unwrap_or((part, ""));
            match arguments.get(name) {
                Some(Value::String(text)) => answer.push_str(text),
                Some(value) => answer.push_str(&value.to_string()),
                None => {
                    answer.push('<');
                    answer.push_str(name);
                    answer.push('>');
                }
            }
            answer.push_str(rest);
        }
        answer
    }
}

/// A numeric argument's value, or `default`.
pub(super) fn number_or(arguments: &Map<String, Value>, name: &str, default: u64) -> u64 {
    arguments.get(name).and_then(Value::as_u64).unwrap_or(default)
}

fn fits(kind: &str, value: &Value) -> bool {
    match kind {
        "array" => value.is_array(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "object" => value.is_object(),
        _ => value.is_string(),
    }
}

fn without_reply(mut entry: Value) -> Value {
    if let Some(entry) = entry.as_object_mut() {
        entry.remove("reply");
    }
    entry
}
