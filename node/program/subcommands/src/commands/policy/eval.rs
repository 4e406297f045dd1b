//! `tollbook policy eval`: evaluates calls offline, as if one grant made them all at the same
//! instant.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use tollbook_gate::decide::tools::CompiledTool;
use tollbook_policy::json::{Kind, ProfileLimits, parse_any_numbers};
use tollbook_policy::{Schema, is_label};

use super::call::{
    ALLOW, CallEvaluation, MalformedCall, OfflineCall, OfflineEvaluator, each_call, no_calls,
    one_call, text_of,
};
use super::trace;
use crate::commands::{Exit, Failure, Output, findings, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct Eval {
    /// Policy file, in JSON
    #[arg(long, value_name = "FILE")]
    policy: PathBuf,
    /// File with the call, as `{"tool": …, "arguments": {…}}`; `-` reads stdin
    #[arg(long, value_name = "FILE|-")]
    call: PathBuf,
    /// The server's `tools/list` response or its array of tools, for `schema` rules
    #[arg(long, value_name = "FILE")]
    tools: Option<PathBuf>,
    /// Initial value of one of the owner's label counters; repeatable
    #[arg(long, value_name = "LABEL=BYTES", value_parser = seen)]
    seen: Vec<(String, u64)>,
    /// A known value in one of the policy's sets, which are otherwise empty; repeatable
    #[arg(long, value_name = "SET=VALUE", value_parser = known)]
    known: Vec<(String, String)>,
    /// Read one call per line
    #[arg(long)]
    jsonl: bool,
    /// Show each step, condition and limit with its result, and the types of the values found
    #[arg(long)]
    trace: bool,
    /// Also show the values, shortened; the output may then contain secrets
    #[arg(long, requires = "trace")]
    show_values: bool,
}

/// The JSON output for one call with `--trace`.
#[derive(Serialize)]
struct TracedDecision<'t> {
    #[serde(flatten)]
    line: &'t CallEvaluation,
    trace: trace::ShownTrace,
}

pub(in crate::commands) fn run(eval: &Eval, asked: Option<Output>) -> Result<Exit, Failure> {
    let Some(mut trial) = OfflineEvaluator::open(&eval.policy)? else {
        return Ok(Exit::Negative);
    };
    if let Some(path) = &eval.tools {
        trial.schemas = schemas(path)?;
    }
    for (label, bytes) in &eval.seen {
        if !trial.text.contains(&format!("seen.{label}\"")) {
            out::warn(&format!("no rule of the policy reads `seen.{label}`"));
        }
        trial.gateway.add_seen(label, *bytes);
    }
    for (name, value) in &eval.known {
        let shown = findings::shown(value, 80);
        match trial.policy.sets().iter().find(|set| set.name == *name) {
            None => out::warn(&format!("the policy has no set `{name}`")),
            Some(set) => {
                if let Err(why) = trial.gateway.add_known(set, value) {
                    out::warn(&format!("`{shown}` is left out: {why}"));
                }
            }
        }
    }
    let is_table = asked == Some(Output::Table);
    let mut exit = Exit::Done;
    let mut print = |bytes| {
        let (line, text) = evaluate(&mut trial, bytes, eval, is_table)?;
        if line.verdict != ALLOW {
            exit = Exit::Negative;
        }
        out::text(&text)
    };
    let printed = if eval.jsonl {
        each_call(&eval.call, |_, bytes| print(bytes))
    } else {
        one_call(&eval.call).and_then(&mut print).map(|()| true)
    };
    if matches!(printed, Ok(false)) {
        out::warn(&no_calls(&eval.call));
        return Ok(Exit::Inconclusive);
    }
    out::exit_with(exit, printed.map(drop))
}

/// Evaluates one call, and returns the decision with the text to print.
fn evaluate(
    trial: &mut OfflineEvaluator,
    bytes: Vec<u8>,
    eval: &Eval,
    is_table: bool,
) -> Result<(CallEvaluation, String), Failure> {
    let call =
        match OfflineCall::read(bytes).and_then(|call| trial.take_inputs(&call).map(|()| call)) {
            Ok(call) => call,
            Err(fault) => return malformed(fault, eval.trace, is_table),
        };
    let tool = call.tool();
    let arguments = call.arguments();
    let (line, trace) = if eval.trace {
        trial.evaluate_traced(&tool, arguments, |it| {
            Some(trace::ShownTrace::of(it, eval.show_values))
        })
    } else {
        (trial.evaluate(&tool, arguments), None)
    };
    let text = match (is_table, trace) {
        (true, trace) => {
            let head = headline(&line, &findings::shown(&tool, 60));
            head + &trace.map_or_else(String::new, |trace| trace.tree(&trial.text))
        }
        (false, None) => out::json_line(&line)?,
        (false, Some(trace)) => out::json_line(&TracedDecision { line: &line, trace })?,
    };
    Ok((line, text))
}

fn malformed(
    fault: MalformedCall,
    traced: bool,
    is_table: bool,
) -> Result<(CallEvaluation, String), Failure> {
    let line = fault.line();
    let text = if is_table {
        headline(&line, "-")
    } else if traced {
        let trace = trace::ShownTrace::default();
        out::json_line(&TracedDecision { line: &line, trace })?
    } else {
        out::json_line(&line)?
    };
    Ok((line, text))
}

/// Decision, tool, rule and reason on one line; the message, if any, on the next.
fn headline(line: &CallEvaluation, tool: &str) -> String {
    let CallEvaluation { verdict, rule, pointer: _, reason, message } = line;
    let mut text = format!("{verdict}  {tool}");
    if let Some(rule) = rule {
        text = text + "  " + &findings::shown(rule, 400);
    }
    if let Some(reason) = reason {
        text = text + "  (" + reason + ")";
    }
    text.push('\n');
    match message {
        Some(message) => text + "  message: " + &findings::shown(message, 1024) + "\n",
        None => text,
    }
}

fn known(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=').filter(|(set, _)| is_label(set));
    let read = parts.map(|(set, value)| (set.to_owned(), value.to_owned()));
    read.ok_or("expected a set and a value, such as `contacts=ben@example.com`")
}

fn seen(text: &str) -> Result<(String, u64), &'static str> {
    let parts = text.split_once('=').filter(|(label, _)| is_label(label));
    let read = parts.and_then(|(label, bytes)| Some((label.to_owned(), bytes.parse().ok()?)));
    read.ok_or("expected a label and a whole number, such as `public=60000`")
}

/// Compiles the input schemas in a tools file. An unusable schema is skipped with a warning.
fn schemas(path: &Path) -> Result<BTreeMap<String, Arc<CompiledTool>>, Failure> {
    let unreadable = |why: String| Failure::File {
        path: path.to_owned(),
        source: io::Error::new(io::ErrorKind::InvalidData, why),
    };
    let json = parse_any_numbers(text_of(path)?, &ProfileLimits::CALL)
        .map_err(|error| unreadable(format!("{error} (at byte {})", error.at)))?;
    let tools = ["result", "tools"].iter().fold(json.root(), |at, key| at.get(key).unwrap_or(at));
    if tools.kind() != Kind::Array {
        return Err(unreadable("it has no array of tools".to_owned()));
    }
    let named =
        tools.elements().filter_map(|tool| tool.get("name")?.as_str().zip(tool.get("inputSchema")));
    let compiled = named.filter_map(|(name, schema)| {
        let warn = |fault| out::warn(&format!("{}: {fault}", findings::shown(&name, 60)));
        let schema = Schema::compile(schema.raw(), &mut 0).map_err(warn).ok()?;
        for part in schema.unchecked().0 {
            let name = findings::shown(&name, 60);
            out::warn(&format!("{name}: not checked: {part}"));
        }
        Some((name.into_owned(), Arc::new(CompiledTool::of_schema(schema))))
    });
    Ok(compiled.collect())
}
