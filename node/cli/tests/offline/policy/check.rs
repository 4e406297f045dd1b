//! Tests of `tollbook policy check`: golden files for its text and machine-readable output, and
//! bad input.

mod bad_input;
mod golden;
mod sarif;

use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};

use tollbook_kit::{code, run, stdout, tollbook};

use crate::data;

/// Runs `policy check` with `folder` as the working directory.
fn check(folder: &Path, arguments: &[&str]) -> Output {
    tollbook().args(["policy", "check"]).args(arguments).current_dir(folder).output().unwrap()
}

/// Compares with a golden file. With `TOLLBOOK_BLESS` set, rewrites the file; review the diff.
fn same(golden: &Path, found: &str) {
    if std::env::var_os("TOLLBOOK_BLESS").is_some() {
        std::fs::write(golden, found).unwrap();
    }
    let wanted = std::fs::read_to_string(golden).unwrap_or_default();
    assert_eq!(found, wanted, "{}", golden.display());
}

#[test]
fn warnings_fail_only_with_deny_warnings() {
    let file = data("check/warnings.json");
    let file = file.to_str().unwrap();
    let lenient = run(&["policy", "check", file]);
    assert_eq!(code(&lenient), 0);
    assert!(stdout(&lenient).starts_with("warning[TB-POL-1"), "{}", stdout(&lenient));
    assert_eq!(code(&run(&["policy", "check", "--deny-warnings", file])), 3);
    let good = data("check/good.json");
    assert_eq!(code(&run(&["policy", "check", "--deny-warnings", good.to_str().unwrap()])), 0);
}

#[test]
fn findings_as_json_name_file_code_and_place() {
    let (bad, good) = (data("check/unknown_field.json"), data("check/good.json"));
    let (bad, good) = (bad.to_str().unwrap(), good.to_str().unwrap());
    let output = run(&["policy", "check", bad, good, "--output", "json"]);
    assert_eq!(code(&output), 3);
    let checked: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(checked[0]["file"], bad);
    assert_eq!(checked[0]["digest"], Value::Null);
    let finding = &checked[0]["findings"][0];
    assert_eq!(finding["severity"], "error");
    assert_eq!((&finding["line"], &finding["column"]), (&json!(4), &json!(3)));
    assert_eq!(finding["pointer"], "/tols");
    assert_eq!(checked[1]["findings"], json!([]));
    assert_eq!(checked[1]["digest"].as_str().unwrap().len(), 64);
    let lines = run(&["policy", "check", bad, good, "--output", "jsonl"]);
    assert_eq!(stdout(&lines).lines().count(), 2);
}
