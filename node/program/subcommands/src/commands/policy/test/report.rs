//! Policy test results, as text and as `JUnit` XML.

use tollbook_base::text::{escaped, plural, shown};

use super::coverage::Coverage;
use super::{CaseResult, ExpectedDecision, StepResult, TestFileResult, TestReport};
use crate::commands::policy::call::CallEvaluation;

/// The most characters shown of a text from a test case.
const TEXT_CHARS: usize = 400;

/// The text report: failed cases, rule coverage and totals.
pub(super) fn text(report: &TestReport) -> String {
    let mut text = String::new();
    for TestFileResult { file, cases, .. } in &report.files {
        for case in cases.iter().filter(|case| !case.ok) {
            let name = shown(&case.name, TEXT_CHARS);
            text += &format!("not as expected: {name} ({}:{})\n", shown(file, 1024), case.line);
            for line in told(case) {
                text += &format!("  {line}\n");
            }
        }
    }
    for coverage in &report.coverage {
        text += &covered(coverage);
    }
    let passed = report.passed;
    let failed = report.failed;
    text + &format!("{}, {passed} as expected, {failed} not\n", plural(passed + failed, "case"))
}

/// The expected and actual result of each failed step of a case.
fn told(case: &CaseResult) -> Vec<String> {
    let mut lines = Vec::new();
    for (number, step) in (1..).zip(&case.steps).filter(|(_, step)| !step.ok) {
        let StepResult { line, expected, got, why, .. } = step;
        if case.steps.len() > 1 {
            lines.push(format!("call {number}, line {line}"));
        }
        let ExpectedDecision { verdict, rule, reason, message } = expected;
        let wanted = [rule, reason, message];
        lines.push(format!("expected  {}", line_of(verdict, &wanted, expected.message.is_some())));
        let CallEvaluation { verdict, rule, pointer: _, reason, message } = got;
        // Show the message if the case expects one, or if it explains why the call is malformed.
        let with_message = expected.message.is_some() || rule.is_none();
        lines.push(format!(
            "got       {}",
            line_of(verdict, &[rule, reason, message], with_message)
        ));
        lines.extend(why.iter().map(|line| format!("          {line}")));
    }
    lines
}

fn line_of(verdict: &str, [rule, reason, message]: &[&Option<String>; 3], full: bool) -> String {
    let mut line = verdict.to_owned();
    if let Some(rule) = rule {
        line = line + "  " + &shown(rule, TEXT_CHARS);
    }
    if let Some(reason) = reason {
        line = line + "  (" + &shown(reason, TEXT_CHARS) + ")";
    }
    match message.as_deref() {
        Some(message) if full => line + "  `" + &shown(message, TEXT_CHARS) + "`",
        _ => line,
    }
}

fn covered(coverage: &Coverage) -> String {
    let all = coverage.rules.len();
    let missed: Vec<_> = coverage.missed().collect();
    let policy = shown(&coverage.policy, 1024);
    let mut text = format!("{policy}: {} of {all} rules denied a call\n", all - missed.len());
    for one in missed {
        let rule = shown(&one.rule, TEXT_CHARS);
        let pointer = shown(&one.pointer, TEXT_CHARS);
        text += &format!("  no test case is denied by {rule} ({pointer})\n");
    }
    for one in coverage.one_sided() {
        let what = if one.held == 0 { "never true" } else { "always true" };
        let rule = shown(&one.rule, TEXT_CHARS);
        let pointer = shown(&one.pointer, TEXT_CHARS);
        text += &format!("  {what}: {rule} ({pointer})\n");
    }
    text
}

/// The report as `JUnit` XML, for CI servers.
pub(super) fn junit(report: &TestReport) -> String {
    let tests = report.passed + report.failed;
    let failures = report.failed;
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <testsuites name=\"tollbook policy test\" tests=\"{tests}\" failures=\"{failures}\">\n"
    );
    for TestFileResult { file, policy, digest, cases } in &report.files {
        let failures = cases.iter().filter(|case| !case.ok).count();
        let file = escaped(file);
        let policy = escaped(policy);
        xml += &format!(
            "  <testsuite name=\"{file}\" tests=\"{}\" failures=\"{failures}\" errors=\"0\" \
             skipped=\"0\">\n    <properties>\n      \
             <property name=\"policy\" value=\"{policy}\"/>\n      \
             <property name=\"digest\" value=\"{digest}\"/>\n    </properties>\n",
            cases.len()
        );
        for case in cases {
            xml += &test_case(case, &policy, &file);
        }
        xml += "  </testsuite>\n";
    }
    xml + "</testsuites>\n"
}

fn test_case(case: &CaseResult, policy: &str, file: &str) -> String {
    let name = escaped(&case.name);
    let line = case.line;
    let head = format!(
        "    <testcase classname=\"{policy}\" name=\"{name}\" file=\"{file}\" line=\"{line}\""
    );
    if case.ok {
        return head + "/>\n";
    }
    let told = told(case);
    let got = told.iter().find_map(|line| line.strip_prefix("got"));
    let message = escaped(got.unwrap_or_default().trim_start());
    let text = escaped(&told.join("\n"));
    format!(
        "{head}>\n      <failure type=\"verdict\" message=\"got {message}\">{text}</failure>\n    \
         </testcase>\n"
    )
}
