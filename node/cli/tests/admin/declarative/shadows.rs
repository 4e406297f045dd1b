//! Shadow policies in configuration files.

use regex::Regex;
use serde_json::json;

use tollbook_kit::assert_has;

use crate::tools::fixture::{ClusterFixture, tool};

const OPEN: &str = "{p: {document: {version: '1', default: allow}}}";
const CLOSED: &str = "{p: {document: {version: '1'}}}";

fn file(office: &ClusterFixture, policies: &str, shadows: &str) -> String {
    office.file(
        "c.yaml",
        &format!("policies: {policies}\nshadows: {shadows}\n"),
    )
}

/// Applies the files, checks that nothing is left to do, and returns whether `p` has a shadow.
fn apply(office: &ClusterFixture, words: &str) -> bool {
    office.run(&format!("apply {words}"), 0);
    office.run(&format!("plan {words}"), 0);
    office.json("export")["shadows"]["p"].is_object()
}

#[test]
fn an_applied_shadow_is_evaluated_but_not_enforced() {
    let office = ClusterFixture::of(1, "");
    office.server("s", &[json!([tool("a", "")])]);
    assert!(apply(&office, &file(&office, OPEN, CLOSED)));
    let agent = office.granted("g --server s --policy p");
    assert_has(&agent.call("a", &json!({})), "ran");
    let report = office.run("policy shadow p", 0);
    assert!(
        Regex::new(r"would be denied +1\b")
            .unwrap()
            .is_match(&report),
        "{report}"
    );
    office.run("policy shadow p --enforce", 0);
    assert_has(&agent.call("a", &json!({})), "DENIED");
}

#[test]
fn only_files_with_a_shadows_section_prune_shadows() {
    let office = ClusterFixture::of(1, "");
    apply(&office, &file(&office, OPEN, CLOSED));
    let silent = office.file("c.yaml", &format!("policies: {OPEN}"));
    assert!(apply(&office, &(silent + " --prune")));
    let empty = file(&office, OPEN, "{}");
    assert!(apply(&office, &empty));
    assert!(!apply(&office, &(empty + " --prune")));
}

#[test]
fn one_apply_promotes_a_shadow_or_removes_it_with_its_policy() {
    let office = ClusterFixture::of(1, "");
    let other = OPEN.replace("{p:", "{q:");
    for (policies, shadows, stays) in [
        (CLOSED, "{}", false),
        (CLOSED, CLOSED, true),
        (&*other, "{}", false),
    ] {
        apply(&office, &file(&office, OPEN, CLOSED));
        assert_eq!(
            apply(&office, &(file(&office, policies, shadows) + " --prune")),
            stays
        );
    }
}

#[test]
fn a_reviewed_plan_does_not_prune_a_later_shadow() {
    let office = ClusterFixture::of(1, "");
    let path = file(&office, OPEN, "{}");
    apply(&office, &path);
    let plan = office.json(&format!("plan {path} --prune"));
    let draft = office.file("draft.json", &json!({"version": "1"}));
    office.run(&format!("policy apply p {draft} --shadow"), 0);
    let command = format!(
        "apply {path} --prune --plan {}",
        plan["id"].as_str().unwrap()
    );
    assert_has(&office.run(&command, 6), "TB-APPLY-OUTDATED");
}

#[test]
fn an_error_in_a_shadow_names_its_own_file_and_line() {
    let office = ClusterFixture::of(1, "");
    office.file("good.json", &json!({"version": "1"}));
    office.file("bad.json", &"{\"version\": \"1\",\n\"tols\": {}}");
    for (shadows, wanted) in [
        ("{p: {file: bad.json}}", "bad.json:2: shadows.p:"),
        ("{p: {file: absent.json}}", "c.yaml:2: shadows.p:"),
        (
            "{q: {file: good.json}}",
            "c.yaml:2: shadows.q: policy `q` is neither",
        ),
    ] {
        let path = file(&office, "{p: {file: good.json}}", shadows);
        assert_has(&office.run(&format!("apply {path}"), 2), wanted);
    }
}
