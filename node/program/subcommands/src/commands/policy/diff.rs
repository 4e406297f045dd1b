//! `tollbook policy diff`: the semantic differences between two policies.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use tollbook_api as api;
use tollbook_audit::hex;
use tollbook_audit::text_files::without_mark;
use tollbook_audit::verdict::Verdict;
use tollbook_base::text::plural;
use tollbook_control::config::is_name;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Change, Direction};

use super::call::{ALLOW, CallEvaluation, OfflineCall, OfflineEvaluator, each_call, no_calls};
use crate::client::ClientError;
use crate::commands::{Exit, Failure, NodeArgs, Output, findings, out, warn};

/// The most unreadable calls that are reported individually.
const UNREADABLE_SHOWN: u64 = 10;

#[derive(Args, Debug)]
pub(in crate::commands) struct Diff {
    /// Current policy file, or the name of a policy on a node
    old: PathBuf,
    /// Changed policy file
    new: PathBuf,
    /// Calls to evaluate against both policies, as `{"tool": …, "arguments": {…}}` per line or in a
    /// JSON array; each policy's limit counters start at zero
    #[arg(long, value_name = "FILE|-")]
    calls: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

/// The output of `policy diff`.
#[derive(Serialize)]
struct DiffReport {
    old: DiffSide,
    new: DiffSide,
    /// Whether the digests are equal: no change of meaning.
    same: bool,
    changes: Vec<ShownChange>,
    calls: Option<CallDifferences>,
}

#[derive(Serialize)]
struct DiffSide {
    file: String,
    digest: String,
}

#[derive(Serialize)]
struct ShownChange {
    direction: &'static str,
    tool: Option<String>,
    old: Option<String>,
    new: Option<String>,
    text: String,
}

/// How the decisions for the given calls differ between the two policies.
#[derive(Default, Serialize)]
struct CallDifferences {
    total: u64,
    loosened: u64,
    tightened: u64,
    /// Those of `total` that were not evaluated.
    unreadable: u64,
    changed: Vec<ChangedDecision>,
}

/// A call that the two policies decide differently, or by different rules.
#[derive(Serialize)]
struct ChangedDecision {
    line: u64,
    tool: Option<String>,
    direction: &'static str,
    old: CallEvaluation,
    new: CallEvaluation,
}

pub(in crate::commands) fn run(diff: Diff, output: Output) -> Result<Exit, Failure> {
    // Load both before returning, so that the errors of both are printed.
    let old = current(&diff.old, diff.node)?;
    let new = OfflineEvaluator::open(&diff.new)?;
    let (Some(mut old), Some(mut new)) = (old, new) else {
        return Ok(Exit::Usage);
    };
    let calls = match &diff.calls {
        Some(path) => Some(evaluate(path, &mut old, &mut new)?),
        None => None,
    };
    let report = DiffReport {
        same: old.policy.digest() == new.policy.digest(),
        changes: changes(&old, &new),
        old: side(&diff.old, &old),
        new: side(&diff.new, &new),
        calls,
    };
    let printed = match output {
        Output::Table => out::text(&text(&report)),
        Output::Json | Output::Jsonl => out::json(&report),
    };
    let Some(calls) = &report.calls else { return out::exit_with(Exit::Done, printed) };
    let mut verdict = Verdict::after(calls.total, "give a file with at least one call");
    let advice = "review the calls that the new policy lets pass";
    verdict.failed_times(calls.loosened, "calls with a looser decision", advice);
    verdict.unchecked_times(
        calls.unreadable,
        "unreadable calls",
        "correct those lines of the file",
    );
    out::verdict(&verdict, printed)
}

/// A file, or else the active revision of the policy with this name.
fn current(old: &Path, node: NodeArgs) -> Result<Option<OfflineEvaluator>, Failure> {
    let name = old.to_str().filter(|name| is_name(name) && !name.ends_with(".json"));
    let Some(name) = name else {
        return OfflineEvaluator::open(old);
    };
    if old.is_file() {
        return OfflineEvaluator::open(old);
    }
    let client = match node.client() {
        Err(Failure::Client(ClientError::NoNode)) => return OfflineEvaluator::open(old),
        client => client?,
    };
    let policy: api::Policy = client.get(&["policies", name])?;
    let text = policy.text.unwrap_or_default();
    Ok(OfflineEvaluator::of_text(old, without_mark(&text).to_owned()))
}

fn side(path: &Path, trial: &OfflineEvaluator) -> DiffSide {
    DiffSide { file: path.display().to_string(), digest: hex(&trial.policy.digest()) }
}

fn changes(old: &OfflineEvaluator, new: &OfflineEvaluator) -> Vec<ShownChange> {
    let read = |trial: &OfflineEvaluator| {
        parse(trial.text.clone(), &ProfileLimits::CALL)
            .expect("a policy that loads is within the bounds of a call")
    };
    let old = read(old);
    let new = read(new);
    let changes = tollbook_policy::diff(old.root(), new.root()).into_iter();
    let shown = changes.map(|change| {
        let Change { direction, tool, old, new, text } = change;
        ShownChange { direction: direction.name(), tool, old, new, text }
    });
    shown.collect()
}

fn evaluate(
    path: &Path,
    old: &mut OfflineEvaluator,
    new: &mut OfflineEvaluator,
) -> Result<CallDifferences, Failure> {
    let mut calls = CallDifferences::default();
    let any = each_call(path, |number, bytes| {
        calls.total += 1;
        let call = OfflineCall::read(bytes).and_then(|call| {
            old.take_inputs(&call)?;
            new.take_inputs(&call).map(|()| call)
        });
        let call = match call {
            Ok(call) => call,
            Err(fault) => {
                calls.unreadable += 1;
                if calls.unreadable <= UNREADABLE_SHOWN {
                    let file = path.display();
                    let why = fault.line().message.unwrap_or_default();
                    warn(&format!("line {number} of `{file}` was not evaluated: {why}"));
                }
                return Ok(());
            }
        };
        let tool = call.tool();
        let arguments = call.arguments();
        let before = old.evaluate(&tool, arguments);
        let after = new.evaluate(&tool, arguments);
        let direction = match (before.verdict == ALLOW, after.verdict == ALLOW) {
            (false, true) => {
                calls.loosened += 1;
                Direction::Loosens
            }
            (true, false) => {
                calls.tightened += 1;
                Direction::Tightens
            }
            (true, true) | (false, false) => Direction::Neutral,
        };
        if before.verdict != after.verdict || before.rule != after.rule {
            calls.changed.push(ChangedDecision {
                line: number,
                tool: Some(tool.into_owned()),
                direction: direction.name(),
                old: before,
                new: after,
            });
        }
        Ok(())
    })?;
    if !any {
        warn(&no_calls(path));
    }
    Ok(calls)
}

fn text(report: &DiffReport) -> String {
    let DiffReport { old, new, same, changes, calls } = report;
    let mut text = String::new();
    if *same {
        text += &format!("same digest, no change of meaning: {}\n", old.digest);
    } else {
        text += &format!("old  {}  {}\n", old.digest, findings::shown(&old.file, 400));
        text += &format!("new  {}  {}\n", new.digest, findings::shown(&new.file, 400));
    }
    for ShownChange { direction, tool, old, new, text: what } in changes {
        let tool = tool.as_deref().map(|tool| findings::shown(tool, 256) + ": ");
        let tool = tool.unwrap_or_default();
        let what = findings::shown(what, 1024);
        text += &format!("{direction:<8}  {tool}{what}\n");
        let place = |place: &Option<String>| {
            let place = place.as_deref().unwrap_or("-");
            findings::shown(place, 400)
        };
        text += &format!("          {} → {}\n", place(old), place(new));
    }
    text + &calls.as_ref().map_or_else(String::new, CallDifferences::text)
}

impl CallDifferences {
    fn text(&self) -> String {
        let Self { total, loosened, tightened, unreadable, changed } = self;
        let mut text = String::new();
        for ChangedDecision { line, tool, direction, old, new } in changed {
            let tool = findings::shown(tool.as_deref().unwrap_or("-"), 60);
            text += &format!("{direction:<8}  call {line}: {tool}\n");
            for (name, verdict) in [("old", old), ("new", new)] {
                let rule = verdict.rule.as_deref().map(|rule| findings::shown(rule, 400));
                let line = format!("{name} {}  {}", verdict.verdict, rule.unwrap_or_default());
                text += &format!("          {}\n", line.trim_end());
            }
        }
        let others =
            changed.iter().filter(|one| one.direction == Direction::Neutral.name()).count();
        let unreadable = match unreadable {
            0 => String::new(),
            count => format!(", {count} unreadable"),
        };
        text + &format!(
            "{}: {loosened} newly allowed, {tightened} newly denied, {others} by another \
             rule{unreadable}\n",
            plural(*total, "call")
        )
    }
}
