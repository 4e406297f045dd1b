//! Runs the corpus: data files of test cases, one for each rule of the policy language.
//!
//! A row with `policy` begins a group with counters at zero; its title states what the group tests.
//! The rows after it are calls, methods and malformed arguments. `loading.jsonl` and `strict.jsonl`
//! have their own runners.

use std::fs;
use std::path::Path;

use tollbook_policy::json::{ParseErrorKind, ProfileErrorKind, ProfileLimits, Value, parse};
use tollbook_policy::{
    AuditLevel, Cause, Explanation, MethodDecision, Policy, check, method_without_policy,
};

use crate::common::{load, resolve, rows, run, text};
use crate::counters::Counters;

/// A policy, and the counters of its calls so far.
struct Group {
    title: String,
    policy: Policy,
    counters: Counters,
}

/// Runs the rows of one file and returns their number. All failures are reported together.
fn run_file(file: &str) -> usize {
    let mut group = None;
    let mut failed = Vec::new();
    let mut count = 0;
    for row in rows(file) {
        let row = row.root();
        let came = match row.get("policy") {
            Some(policy) => {
                let begun = group.insert(Group {
                    title: text(row, "title").unwrap_or_default(),
                    policy: load(policy.raw()),
                    counters: Counters::new(),
                });
                audit(&begun.policy, row)
            }
            None => {
                count += 1;
                run_row(group.as_mut(), row)
            }
        };
        if let Err(came) = came {
            let title = group.as_ref().map_or("", |group| &group.title);
            let row: String = row.raw().chars().take(300).collect();
            failed.push(format!("{title}: {row}\n    {came}"));
        }
    }
    assert!(failed.is_empty(), "{} rows:\n{}", failed.len(), failed.join("\n"));
    count
}

/// Runs one row. If the result is not the expected one, returns it as the error.
fn run_row(group: Option<&mut Group>, row: Value<'_>) -> Result<(), String> {
    if let Some(args) = text(row, "malformed") {
        return malformed(row, args);
    }
    let group = group.expect("a policy first");
    if let Some(wanted) = text(row, "is") {
        let came = method(&group.policy, row);
        return if came == wanted { Ok(()) } else { Err(came.to_owned()) };
    }
    let tool = text(row, "tool").expect("a tool");
    group.counters.inputs = group.policy.given_inputs(row)?;
    let denied = run(&group.policy, &mut group.counters, &tool, row.get("args"));
    if is_as_written(row, denied.as_ref()) { Ok(()) } else { Err(format!("{denied:?}")) }
}

/// Whether the decision matches the row: rule, reason, message and, if given, pointer.
fn is_as_written(row: Value<'_>, denied: Option<&Explanation>) -> bool {
    let Some(denied) = denied else {
        return row.get("allow").is_some();
    };
    text(row, "deny").as_ref() == Some(&denied.rule)
        && text(row, "reason").as_deref() == denied.reason
        && text(row, "message") == denied.message
        && (row.get("pointer").is_none() || text(row, "pointer") == denied.pointer)
}

/// The decision on the row's method.
fn method(policy: &Policy, row: Value<'_>) -> &'static str {
    let asked = |who: &str| text(row, who);
    let verdict = match (asked("client"), asked("server"), asked("without_policy")) {
        (Some(name), _, _) => policy.method(&name),
        (None, Some(name), _) => policy.server_request(&name),
        (None, None, Some(name)) => method_without_policy(&name),
        (None, None, None) => panic!("nobody asks: {}", row.raw()),
    };
    match verdict {
        MethodDecision::Allow(permit) => {
            assert!(permit.charges().is_empty());
            "allow"
        }
        MethodDecision::Call => "call",
        MethodDecision::Deny(Cause::Method { listed: true }) => "/methods/deny",
        MethodDecision::Deny(Cause::Method { listed: false }) => "/default",
        MethodDecision::Deny(Cause::NoPolicy) => "no policy",
        MethodDecision::Deny(
            Cause::Default
            | Cause::Hidden
            | Cause::Rule { .. }
            | Cause::Pin { .. }
            | Cause::Schema { .. },
        ) => "a tool's rule",
        MethodDecision::Drop => "drop",
        MethodDecision::Pass => "pass",
    }
}

/// Checks that the arguments are malformed, for the reason that the row gives.
fn malformed(row: Value<'_>, args: String) -> Result<(), String> {
    let wanted = match text(row, "kind").as_deref() {
        Some("integer") => ProfileErrorKind::IntegerRange,
        Some("number") => ProfileErrorKind::NumberRange,
        kind => panic!("no kind: {kind:?}"),
    };
    match parse(args, &ProfileLimits::CALL) {
        Err(error) if error.kind == ParseErrorKind::Profile(wanted) => Ok(()),
        came => Err(format!("{came:?}")),
    }
}

/// Checks the policy's audit levels and `clear` paths, if the row specifies them.
fn audit(policy: &Policy, row: Value<'_>) -> Result<(), String> {
    for (tool, wanted) in row.get("audit").into_iter().flat_map(Value::entries) {
        let tool = tool.as_str().expect("a tool");
        let level = match policy.audit_level(&tool) {
            AuditLevel::Commit => "commit",
            AuditLevel::Keys => "keys",
            AuditLevel::Sealed => "sealed",
        };
        if !wanted.is_str(level) {
            return Err(format!("{tool}: {level}"));
        }
    }
    let Some(clear) = row.get("clear") else {
        return Ok(());
    };
    let wanted: Vec<_> = clear.elements().filter_map(Value::as_str).collect();
    let came: Vec<&str> = policy.audit_clear().collect();
    if came == wanted { Ok(()) } else { Err(format!("{came:?}")) }
}

#[test]
fn every_rule_of_the_contract_holds_in_its_file() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus/rules");
    let mut count = 0;
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().expect("a name").to_string_lossy();
        count += run_file(&fs::read_to_string(&path).expect("a file"));
        files.push(name.into_owned());
    }
    files.sort_unstable();
    assert_eq!(files, RULES);
    assert!(count > 1_500, "{count}");
}

/// The language rules that have a file in `corpus/rules`.
const RULES: [&str; 28] = [
    "absent",
    "amounts",
    "audit",
    "comparison",
    "contains",
    "counters",
    "default",
    "deny-and-only",
    "deny_if",
    "eq",
    "every-element",
    "exists",
    "folding-keys",
    "hide",
    "in",
    "indeterminate",
    "integer",
    "limits",
    "malformed",
    "messages",
    "methods",
    "numbers",
    "order",
    "paths",
    "pointers",
    "regex",
    "require",
    "star",
];

#[test]
fn every_step_of_the_decision_is_taken_in_its_order() {
    assert!(run_file(include_str!("../corpus/order.jsonl")) > 30);
}

#[test]
fn conditions_are_true_false_or_indeterminate_as_the_contract_says() {
    assert!(run_file(include_str!("../corpus/conditions.jsonl")) > 100);
}

#[test]
fn paths_are_read_as_the_contract_says() {
    assert!(run_file(include_str!("../corpus/paths.jsonl")) > 60);
}

#[test]
fn rules_read_the_caller_and_the_time() {
    assert!(run_file(include_str!("../corpus/inputs.jsonl")) > 40);
}

#[test]
fn limits_are_charged_as_the_contract_says() {
    assert!(run_file(include_str!("../corpus/limits.jsonl")) > 40);
}

#[test]
fn language_extensions_behave_as_specified() {
    assert!(run_file(include_str!("../corpus/beyond.jsonl")) > 80);
}

#[test]
fn known_url_and_path_bypasses_are_denied() {
    assert!(run_file(include_str!("../corpus/url-bypasses.jsonl")) > 400);
    assert!(run_file(include_str!("../corpus/path-bypasses.jsonl")) > 250);
}

#[test]
fn methods_follow_their_section_and_the_default() {
    assert!(run_file(include_str!("../corpus/methods.jsonl")) > 40);
}

#[test]
fn lists_show_what_may_be_called() {
    for (policy, shown, not_shown) in [
        (r#"{"version":"1","tools":{"a":{},"*":{}}}"#, &["a"][..], &["b", "*", "A", ""][..]),
        (r#"{"version":"1","hide":["a"],"tools":{"a":{},"c":{}}}"#, &["c"], &["a", "b"]),
        (r#"{"version":"1","default":"allow","hide":["a"]}"#, &["b", "A"], &["a", "*"]),
        (r#"{"version":"1","tools":{"a":{"deny":"no"}}}"#, &["a"], &["b"]),
    ] {
        let policy = load(policy);
        for tool in shown {
            assert!(policy.shows(tool), "{tool}");
        }
        for tool in not_shown {
            assert!(!policy.shows(tool), "{tool}");
        }
    }
}

/// One finding as the files write it: `TB-POL-010 1:14 /tools/x`.
fn finding_lines(text: &str) -> Vec<String> {
    let findings = match check(text) {
        Ok(policy) => policy.warnings().to_vec(),
        Err(findings) => findings,
    };
    let line = |found: &tollbook_policy::Finding| {
        let place = format!("{}:{} {}", found.line, found.column, found.pointer);
        format!("{} {}", found.code, place.trim_end())
    };
    findings.iter().map(line).collect()
}

#[test]
fn every_error_of_a_text_is_found_in_its_place() {
    let mut codes = std::collections::BTreeSet::new();
    for row in rows(include_str!("../corpus/loading.jsonl")) {
        let row = row.root();
        let given = text(row, "text")
            .or_else(|| row.get("policy").map(|policy| policy.raw().to_owned()))
            .expect("a text or policy");
        let wanted: Vec<String> = row
            .get("findings")
            .expect("findings")
            .elements()
            .map(|line| line.as_str().expect("a line").into_owned())
            .collect();
        assert_eq!(finding_lines(&given), wanted, "{given}");
        codes.extend(wanted.iter().filter_map(|line| line.split(' ').next()).map(str::to_owned));
        if let Some(says) = text(row, "says") {
            let all: Vec<String> = check(&given)
                .map_or_else(|findings| findings, |policy| policy.warnings().to_vec())
                .iter()
                .map(ToString::to_string)
                .collect();
            assert!(all.join("\n").contains(&says), "{says} is not in\n{}", all.join("\n"));
        }
    }
    assert!(codes.len() >= 35, "{codes:?}");
}

#[test]
fn rows_and_pointers_name_places_of_the_document() {
    let text = include_str!("../corpus/rows.json");
    let policy = load(text);
    let document = crate::common::document(text);
    let pointers = policy.rules().iter().map(|row| &row.pointer);
    for pointer in pointers.chain(policy.limits().iter().map(|row| &row.pointer)) {
        assert!(resolve(document.root(), pointer).is_some(), "{pointer}");
    }
    let rules: Vec<&str> = policy.rules().iter().map(|row| &*row.rule).collect();
    assert_eq!(
        rules,
        [
            "/tools/*/require/args.a-exists",
            "/tools/a/b~c/deny",
            "/tools/a/b~c/only",
            "/tools/z/require/args[\"a b\"]-eq",
            "/tools/z/require/args.b[*].c-in",
            "/tools/z/deny_if/args.x-gt",
        ]
    );
}
