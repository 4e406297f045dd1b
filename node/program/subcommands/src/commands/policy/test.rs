//! `tollbook policy test`: runs test cases against a policy.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use tollbook_api::Finding;
use tollbook_audit::hex;
use tollbook_audit::namespaces::guardrail_in;
use tollbook_audit::verdict::Verdict;
use tollbook_policy::Guardrail;
use tollbook_policy::check;
use tollbook_policy::{FitTolerance, KnownTools, Policy, compare_with_tools};

use self::cases::{Cases, Expect, TestCase, TestStep};
use self::coverage::Coverage;
use crate::scenario::SingleGrantGateway;

use super::call::{CallEvaluation, OfflineEvaluator, text_of};
use super::{api_all, trace};
use crate::commands::{Exit, Failure, Output, findings, note, out};

mod cases;
mod coverage;

mod report;

#[derive(Args, Debug)]
pub(in crate::commands) struct PolicyTestArgs {
    /// Test files, in JSON; policy paths in them are relative to the test file
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Also write the results as `JUnit` XML; `-` prints only the XML
    #[arg(long, value_name = "FILE|-")]
    junit: Option<PathBuf>,
    /// Exit with 3 unless every rule and limit denies at least one test case
    #[arg(long)]
    require_coverage: bool,
}

/// The results of one test file.
#[derive(Debug, Serialize)]
struct TestFileResult {
    file: String,
    policy: String,
    digest: String,
    cases: Vec<CaseResult>,
}

/// The result of one test case.
#[derive(Debug, Serialize)]
struct CaseResult {
    name: String,
    line: u32,
    ok: bool,
    steps: Vec<StepResult>,
}

/// The result of one step of a test case.
#[derive(Debug, Serialize)]
struct StepResult {
    line: u32,
    ok: bool,
    expected: ExpectedDecision,
    got: CallEvaluation,
    /// For a failed step: the conditions and limits that decided, or that were expected to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    why: Vec<String>,
}

#[derive(Debug, Serialize)]
struct ExpectedDecision {
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// The output of `policy test`.
#[derive(Debug, Serialize)]
struct TestReport {
    passed: usize,
    failed: usize,
    files: Vec<TestFileResult>,
    coverage: Vec<Coverage>,
}

pub(in crate::commands) fn run(test: &PolicyTestArgs, output: Output) -> Result<Exit, Failure> {
    let mut files = Vec::new();
    // Files that test one policy cover it together.
    let mut coverage = BTreeMap::new();
    let mut usable = true;
    for path in &test.files {
        match run_file(path, &mut coverage)? {
            Some(tested) => files.push(tested),
            None => usable = false,
        }
    }
    if !usable {
        return Ok(Exit::Usage);
    }
    let cases = || files.iter().flat_map(|tested| &tested.cases);
    let failed = cases().filter(|case| !case.ok).count();
    let report = TestReport {
        passed: cases().count() - failed,
        failed,
        files,
        coverage: coverage.into_values().collect(),
    };
    let mut verdict = Verdict::after(report.passed + failed, "add a case to the test file");
    verdict.failed_times(failed, "failed cases", "correct the policy, or what those cases expect");
    if test.require_coverage {
        let missed = report.coverage.iter().map(|one| one.missed().count()).sum::<usize>();
        let advice = "add a case that each uncovered rule or limit denies";
        verdict.failed_times(missed, "uncovered rules and limits", advice);
    }
    out::verdict(&verdict, print(test, output, &report))
}

fn print(test: &PolicyTestArgs, output: Output, report: &TestReport) -> Result<(), Failure> {
    match test.junit.as_deref() {
        Some(path) if path == Path::new("-") => {
            return out::bytes(report::junit(report).as_bytes());
        }
        Some(path) => {
            let written = File::create(path)
                .and_then(|mut file| file.write_all(report::junit(report).as_bytes()));
            written.map_err(|source| Failure::Write { path: path.to_owned(), source })?;
        }
        None => {}
    }
    match output {
        Output::Table => out::text(&report::text(report)),
        Output::Json => out::json(report),
        Output::Jsonl => report.files.iter().try_for_each(out::json),
    }
}

/// Runs one file's cases. `None` if the file has errors, which have been printed.
fn run_file(
    path: &Path,
    coverage: &mut BTreeMap<PathBuf, Coverage>,
) -> Result<Option<TestFileResult>, Failure> {
    let text = text_of(path)?;
    let file = path.display().to_string();
    let tell = |findings: &[Finding]| {
        for finding in findings {
            note(findings::render(&file, &text, finding).trim_end());
        }
    };
    let folder = path.parent().unwrap_or_else(|| Path::new(""));
    let Cases { policy, guardrails, cases } = match cases::read(&text, folder, coverage) {
        Ok(cases) => cases,
        Err(found) => {
            tell(&found);
            return Ok(None);
        }
    };
    let Some((policy, policy_at)) = policy else {
        return Ok(Some(TestFileResult {
            file,
            policy: String::new(),
            digest: String::new(),
            cases: cases.into_iter().map(CaseResult::of).collect(),
        }));
    };
    let beside = folder.join(&policy);
    let mut trial = match open_policy(&beside) {
        Ok(trial) => trial,
        Err(why) => {
            let help = "`policy` is a path relative to this test file".to_owned();

            let mut found =
                cases::finding(&text, None, policy_at, "TB-TEST-POLICY", why, Some(help));
            found.pointer.push_str("/policy");
            tell(&[found]);
            return Ok(None);
        }
    };

    let digest = hex(&trial.policy.digest());
    let known = coverage.entry(beside.canonicalize().unwrap_or(beside));
    let covered =
        known.or_insert_with(|| Coverage::new(policy.clone(), &trial.text, &trial.policy));
    let run = |case| run_case(case, &mut trial, &guardrails, covered);
    Ok(Some(TestFileResult { file, policy, digest, cases: cases.into_iter().map(run).collect() }))
}

/// Opens a policy, or returns why it cannot be used. Errors inside the policy are printed.
fn open_policy(path: &Path) -> Result<OfflineEvaluator, String> {
    let shown = path.display();
    let text = text_of(path).map_err(|failure| {
        let why = failure.source().map(ToString::to_string);
        format!("cannot read `{shown}`: {}", why.unwrap_or_default())
    })?;
    match applicable(&text) {
        Ok(policy) => Ok(OfflineEvaluator::new(text, policy)),
        Err(found) => {
            for finding in api_all(&found) {
                note(findings::render(&shown.to_string(), &text, &finding).trim_end());
            }
            Err(format!("`{shown}` has errors"))
        }
    }
}

/// Compiles a policy, unless `policy apply` would refuse it on any cluster.
fn applicable(text: &str) -> Result<Policy, Vec<tollbook_policy::Finding>> {
    let policy = check(text)?;
    let mut refused = compare_with_tools(text, &KnownTools::default(), FitTolerance::default());
    refused.retain(|finding| finding.severity == tollbook_policy::Severity::Error);
    if refused.is_empty() { Ok(policy) } else { Err(refused) }
}

/// Counters start at zero and add up over the steps.
fn run_case(
    mut case: TestCase,
    trial: &mut OfflineEvaluator,
    guardrails: &[Guardrail],
    covered: &mut Coverage,
) -> CaseResult {
    trial.gateway = SingleGrantGateway::new(Arc::clone(&trial.policy), guardrails);
    let steps = case.steps.drain(..);
    case.played.extend(steps.map(|step| run_step(step, trial, covered)));
    CaseResult::of(case)
}

impl CaseResult {
    fn of(case: TestCase) -> Self {
        Self {
            name: case.name,
            line: case.line,
            ok: case.played.iter().all(|step| step.ok),
            steps: case.played,
        }
    }
}

fn run_step(step: TestStep, trial: &mut OfflineEvaluator, covered: &mut Coverage) -> StepResult {
    let TestStep { call, line, expect } = step;
    let call = call.and_then(|call| trial.take_inputs(&call).map(|()| call));
    let (got, trace) = match &call {
        Err(fault) => (fault.line(), None),
        Ok(call) => {
            let tool = call.tool();
            let arguments = call.arguments();
            let (got, shown) = trial.evaluate_traced(&tool, arguments, |trace| {
                covered.count(trace);
                trace::ShownTrace::of(trace, true)
            });
            // The trace has only the policy's own rules.
            let is_own = got.rule.as_deref().and_then(guardrail_in).is_none();
            (got, is_own.then_some(shown))
        }
    };
    let ok = expect.is_met(&got);
    let why = if ok {
        None
    } else {
        trace.map(|trace| trace.lines_about(expect.rule.as_deref(), &trial.text))
    };
    StepResult { why: why.unwrap_or_default(), ..expect.evaluate(line, got) }
}

impl Expect {
    fn evaluate(self, line: u32, got: CallEvaluation) -> StepResult {
        StepResult {
            line,
            ok: self.is_met(&got),
            expected: ExpectedDecision {
                verdict: self.verdict,
                rule: self.rule,
                reason: self.reason,
                message: self.message,
            },
            got,
            why: Vec::new(),
        }
    }

    fn is_met(&self, got: &CallEvaluation) -> bool {
        let agrees =
            |wanted: &Option<String>, got: &Option<String>| wanted.is_none() || wanted == got;
        self.verdict == got.verdict
            && agrees(&self.rule, &got.rule)
            && agrees(&self.reason, &got.reason)
            && agrees(&self.message, &got.message)
    }
}
