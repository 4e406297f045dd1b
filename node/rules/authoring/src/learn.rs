//! Learns the smallest policy that allows a set of calls.
//!
//! Memory does not grow with the number of calls: each argument keeps a few values and two bounds,
//! and the numbers of tools and arguments are limited.

mod argument;
mod asking;
mod kept;
mod rates;
mod rules;
mod running;
mod urls;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Map, Value as JsonValue, json};

use tollbook_policy::json::{Kind, Value};

use self::argument::{LearningBudget, SeenArgument};
use self::rates::PeakRates;
use self::rules::LearnedRuleOptions;
use crate::classify::{ClassifiedTool, ToolClass, classify};
use crate::document::{UnwritablePolicy, formatted, name_fault, push, set};
use crate::library::rule::ASK_WITHIN;
use crate::sets::GeneratedSets;
use crate::tools::DescribedTool;

/// A policy can list no more tools than this.
const TOOLS_MAX: usize = 4096;
/// The most top-level argument names that are tracked for one tool.
const NAMES_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 128;
/// Methods other than `tools/call` that a policy can allow.
const METHODS: &str = "completion/complete prompts/get prompts/list resources/list resources/read \
                       resources/subscribe resources/templates/list resources/unsubscribe \
                       subscriptions/listen tasks/cancel tasks/get tasks/result tasks/update";

/// What is known of a call's arguments.
#[derive(Clone, Copy, Debug)]
pub enum KnownArguments<'a> {
    /// The arguments, or `None` if the call had none.
    Values(Option<Value<'a>>),
    /// Only the top-level argument names.
    Names(&'a [String]),
    /// Neither values nor names.
    Nothing,
}

/// One allowed call of a tool.
#[derive(Clone, Copy, Debug)]
pub struct ObservedCall<'a> {
    pub tool: &'a str,
    /// The grant's ID, and the time in microseconds since the Unix epoch. Times must not decrease.
    pub made: Option<(&'a str, u64)>,
    pub arguments: KnownArguments<'a>,
}

/// A learned policy, with what it says about each tool.
#[derive(Clone, Debug, Serialize)]
pub struct LearnedPolicy {
    /// The policy's text.
    pub policy: String,
    /// How many calls it was learned from.
    pub calls: u64,
    /// The margin by which ranges and rates were widened.
    pub margin_percent: u32,
    /// Ordered by name.
    pub tools: Vec<LearnedTool>,
    /// Calls that the policy does not allow, because their tool or method cannot be listed.
    pub left_out: u64,
    /// The server's tools that were never called, and whose calls need approval.
    pub unseen_tools: Vec<String>,
}

/// What was learned about one tool.
#[derive(Clone, Debug, Serialize)]
pub struct LearnedTool {
    pub name: String,
    /// How many calls it had.
    pub calls: u64,
    /// Calls that one grant may make in a minute and in a day; null if the calls had no times. Each
    /// is null if the calls do not span its window.
    pub limits: Option<[Option<u64>; 2]>,
    /// Ordered by path.
    pub arguments: Vec<LearnedArgument>,
}

/// What was learned about one argument.
#[derive(Clone, Debug, Serialize)]
pub struct LearnedArgument {
    /// Its path, such as `args.items[*].sku`.
    pub path: String,
    /// The policy does not restrict its value.
    pub open: bool,
    /// It says where the tool sends data or money.
    pub recipient: bool,
    /// The restriction, or why there is none.
    pub text: String,
}

#[derive(Debug, Default)]
struct SeenTool {
    number: usize,
    calls: u64,
    /// The top-level argument names. `None` once any of them is unknown or cannot be listed.
    names: Option<BTreeSet<String>>,
    arguments: SeenArgument,
}

/// Accumulates observed calls, and then writes the policy.
#[derive(Debug, Default)]
pub struct Learner {
    tools: BTreeMap<String, SeenTool>,
    methods: BTreeSet<&'static str>,
    rates: PeakRates,
    room: LearningBudget,
    calls: u64,
    left_out: u64,
    asks: bool,
    server: Option<String>,
    definitions: BTreeMap<String, DescribedTool>,
    kept: Option<JsonValue>,
}

impl Learner {
    /// Makes the policy ask for approval of what was not seen, where it would otherwise deny.
    pub const fn ask_for_unseen(&mut self) {
        self.asks = true;
    }

    /// Makes the policy keep the rules of this one, so that it only narrows it.
    pub fn keep_rules_of(&mut self, policy: JsonValue) {
        self.kept = Some(policy);
    }

    /// Gives the server's name and tools, which show what was not seen.
    pub fn describe_server(&mut self, name: Option<String>, tools: Vec<DescribedTool>) {
        self.server = name;
        self.definitions = tools.into_iter().map(|it| (it.name().to_owned(), it)).collect();
    }

    /// Records an allowed request that is not a tool call.
    pub fn method(&mut self, method: &str) {
        self.calls += 1;
        match METHODS.split(' ').find(|known| *known == method) {
            Some(known) => drop(self.methods.insert(known)),
            None => self.left_out += 1,
        }
    }

    /// Records an allowed tool call.
    pub fn call(&mut self, call: ObservedCall<'_>) {
        self.calls += 1;
        let number = self.tools.len();
        if !self.tools.contains_key(call.tool) && number < TOOLS_MAX {
            let tool = SeenTool { number, names: Some(BTreeSet::new()), ..SeenTool::default() };
            self.tools.insert(call.tool.to_owned(), tool);
        }
        let Some(tool) = self.tools.get_mut(call.tool) else {
            self.left_out += 1;
            return;
        };
        tool.calls += 1;
        if let Some((grant, time)) = call.made {
            self.rates.count(tool.number, grant, time);
        }
        match call.arguments {
            KnownArguments::Values(arguments) => {
                let arguments = arguments.filter(|all| all.kind() == Kind::Object);
                let keys = arguments.into_iter().flat_map(Value::entries);
                keys.for_each(|(key, _)| {
                    tool.name(&key.as_str().unwrap_or_default(), &mut self.room);
                });
                tool.arguments.add_arguments(arguments, &mut self.room);
            }
            KnownArguments::Names(names) => {
                names.iter().for_each(|name| tool.name(name, &mut self.room));
                tool.arguments.add_unread();
            }
            KnownArguments::Nothing => {
                tool.names = None;
                tool.arguments.add_unread();
            }
        }
    }

    /// Writes the policy. Ranges and rates are widened by the margin.
    pub fn finish(self, margin_percent: u32) -> Result<LearnedPolicy, UnwritablePolicy> {
        let mut entries = Map::new();
        let mut tools = Vec::new();
        let mut left_out = self.left_out;
        let names = || Vec::from_iter(self.tools.keys().map(String::as_str)).join(" ");
        let mut sets = GeneratedSets::new(&self.server.clone().unwrap_or_else(names));
        for (name, tool) in &self.tools {
            if name_fault(name).is_some() {
                left_out += tool.calls;
                continue;
            }
            let (mut entry, mut learned) = self.entry(name, tool, margin_percent);
            if self.asks {
                asking::new_recipients(&mut entry, &mut learned, &mut sets);
                asking::unseen_arguments(&mut entry, self.definitions.get(name));
            }
            entries.insert(name.clone(), entry);
            tools.push(learned);
        }
        let listed = if self.asks { Vec::from_iter(self.definitions.values()) } else { Vec::new() };
        let unseen_tools = asking::unseen_tools(&mut entries, listed.into_iter());
        let description = format!(
            "Learned from {} calls, with a margin of {margin_percent}% on ranges and rates.",
            self.calls
        );
        let mut document = json!({"version": "1", "description": description, "default": "deny",
            "tools": entries});
        sets.write(&mut document);
        if !self.methods.is_empty() {
            set(&mut document, "methods", json!({"allow": JsonValue::from_iter(self.methods)}));
        }
        if let Some(active) = self.kept {
            document = kept::narrowed(active, document);
        }
        Ok(LearnedPolicy {
            policy: formatted(&document)?,
            calls: self.calls,
            margin_percent,
            tools,
            left_out,
            unseen_tools,
        })
    }

    fn entry(&self, name: &str, tool: &SeenTool, margin_percent: u32) -> (JsonValue, LearnedTool) {
        let classified = self.classified(name, tool);
        let sends = classified.is(ToolClass::Send) || classified.is(ToolClass::Money);
        let options = LearnedRuleOptions { margin_percent, asks: self.asks, sends };
        let (mut entry, arguments) = rules::of(&tool.arguments, tool.names.as_ref(), options);
        // The policies of the user's other servers test these labels.
        for label in classified.labels() {
            push(&mut entry, "labels", label.into());
        }
        let widened = |peak: u64| peak + (peak * u64::from(margin_percent)).div_ceil(100);
        let limits = self.rates.peaks(tool.number).map(|peaks| peaks.map(|it| it.map(widened)));
        for (window, max) in ["minute", "day"].into_iter().zip(limits.into_iter().flatten()) {
            let Some(max) = max else { continue };
            let counter = counter_name(name, tool.number);
            let mut limit = json!({
                "counter": counter, "window": window, "scope": "grant", "max": max,
                "on_deny": format!("At most {max} calls of this tool a {window}."),
            });
            if self.asks {
                set(&mut limit, "ask", ASK_WITHIN);
            }
            push(&mut entry, "limits", limit);
        }
        let learned = LearnedTool { name: name.to_owned(), calls: tool.calls, limits, arguments };
        (entry, learned)
    }

    /// What the tool does, going by its definition and by the names in its calls.
    fn classified(&self, name: &str, tool: &SeenTool) -> ClassifiedTool {
        let names = tool.names.iter().flatten();
        let properties = Map::from_iter(names.map(|it| (it.clone(), json!({}))));
        let seen =
            DescribedTool::new(json!({"name": name, "inputSchema": {"properties": properties}}));
        let mut merged = ClassifiedTool::default();
        for described in seen.iter().chain(self.definitions.get(name)) {
            merged.merge(&classify(described));
        }
        merged
    }
}

impl SeenTool {
    fn name(&mut self, name: &str, room: &mut LearningBudget) {
        let Some(names) = self.names.as_mut().filter(|names| !names.contains(name)) else {
            return;
        };
        let can_be_listed = (1..=NAME_BYTES_MAX).contains(&name.len());
        if names.len() < NAMES_MAX && can_be_listed && room.take_name() {
            names.insert(name.to_owned());
        } else {
            self.names = None;
        }
    }
}

/// Each tool has a counter of its own. Only the second form has a space, so the two never collide.
fn counter_name(tool: &str, number: usize) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if tool.len() <= NAME_BYTES_MAX && tool.chars().all(is_plain) {
        tool.to_owned()
    } else {
        format!("tool {number}")
    }
}
