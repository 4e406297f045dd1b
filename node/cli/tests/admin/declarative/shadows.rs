//! Shadow policies in configuration files.

use regex::Regex;
use serde_json::json;

use tollbook_kit::assert_has;

use crate::tools::fixture::{ClusterFixture, tool};

const OPEN: &str = "{p: {document: {version: '1', default: allow}}}";
const CLOSED: &str = "{p: {document: {version: '1'}}}";

fn file(fixture: &ClusterFixture, policies: &str, shadows: &str) -> String {
    fixture.file("c.yaml", &format!("policies: {policies}\nshadows: {shadows}\n"))
}

/// Applies the files, checks that nothing is left to do, and returns whether `p` has a shadow.
fn apply(fixture: &ClusterFixture, words: &str) -> bool {
    fixture.run(&format!("apply {words}"), 0);
    fixture.run(&format!("plan {words}"), 0);
    fixture.json("export")["shadows"]["p"].is_object()
}

#[test]
fn an_applied_shadow_is_evaluated_but_not_enforced() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    assert!(apply(&fixture, &file(&fixture, OPEN, CLOSED)));
    let agent = fixture.granted("g --server s --policy p");
    assert_has(&agent.call("a", &json!({})), "ran");
    let report = fixture.run("policy shadow p", 0);
    assert!(Regex::new(r"would be denied +1\b").unwrap().is_match(&report), "{report}");
    fixture.run("policy shadow p --enforce", 0);
    assert_has(&agent.call("a", &json!({})), "DENIED");
}

#[test]
fn only_files_with_a_shadows_section_prune_shadows() {
    let fixture = ClusterFixture::of(1, "");
    apply(&fixture, &file(&fixture, OPEN, CLOSED));
    let silent = fixture.file("c.yaml", &format!("policies: {OPEN}"));
    assert!(apply(&fixture, &(silent + " --prune")));
    let empty = file(&fixture, OPEN, "{}");
    assert!(apply(&fixture, &empty));
    assert!(!apply(&fixture, &(empty + " --prune")));
}

#[test]
fn one_apply_promotes_a_shadow_or_removes_it_with_its_policy() {
    let fixture = ClusterFixture::of(1, "");
    let other = OPEN.replace("{p:", "{q:");
    for (policies, shadows, stays) in
        [(CLOSED, "{}", false), (CLOSED, CLOSED, true), (&*other, "{}", false)]
    {
        apply(&fixture, &file(&fixture, OPEN, CLOSED));
        assert_eq!(apply(&fixture, &(file(&fixture, policies, shadows) + " --prune")), stays);
    }
}

#[test]
fn a_reviewed_plan_does_not_prune_a_later_shadow() {
    let fixture = ClusterFixture::of(1, "");
    let path = file(&fixture, OPEN, "{}");
    apply(&fixture, &path);
    let plan = fixture.json(&format!("plan {path} --prune"));
    let draft = fixture.file("draft.json", &json!({"version": "1"}));
    fixture.run(&format!("policy apply p {draft} --shadow"), 0);
    let command = format!("apply {path} --prune --plan {}", plan["id"].as_str().unwrap());
    assert_has(&fixture.run(&command, 6), "TB-APPLY-OUTDATED");
}

#[test]
fn an_error_in_a_shadow_names_its_own_file_and_line() {
    let fixture = ClusterFixture::of(1, "");
    fixture.file("good.json", &json!({"version": "1"}));
    fixture.file("bad.json", &"{\"version\": \"1\",\n\"tols\": {}}");
    for (shadows, wanted) in [
        ("{p: {file: bad.json}}", "bad.json:2: shadows.p:"),
        ("{p: {file: absent.json}}", "c.yaml:2: shadows.p:"),
        ("{q: {file: good.json}}", "c.yaml:2: shadows.q: policy `q` is neither"),
    ] {
        let path = file(&fixture, "{p: {file: good.json}}", shadows);
        assert_has(&fixture.run(&format!("apply {path}"), 2), wanted);
    }
}
