//! `tollbook export`, `plan` and `apply`, and the commands that change single objects.

mod atomic;
mod input;
mod shadows;

use std::fs;
use std::path::Path;

use regex::Regex;
use serde_json::json;

use tollbook_kit::{assert_has, http, text};

use crate::tools::fixture::{ClusterFixture, tool};

const OPEN: &str = "policies: {open: {document: {version: '1', default: allow}}}\n";

fn stdout(fixture: &ClusterFixture, arguments: &[&str]) -> String {
    let output = fixture.nodes[0].run_with(arguments, "");
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

/// A cluster with an object of each kind.
fn populated() -> ClusterFixture {
    let fixture = ClusterFixture::of(1, "");
    fixture.run("credential set shop --from env:VALUE", 0);
    fixture.server("shop --header X-Key:stored:shop", &[json!([tool("a", ""), tool("x", "")])]);
    fixture.agent("shop", &json!({"a": {"deny": "No."}}));
    let draft = fixture.file("draft.json", &json!({"version": "1"}));
    fixture.run(&format!("policy apply shop {draft} --shadow"), 0);
    fixture.user("bob", "approver --server shop");
    fixture.user("cat", "approver");
    fixture.user("dan", "administrator");
    fixture.run("audit capture all --retention 30d", 0);
    fixture.run("two-person everything", 0);
    fixture
}

#[test]
fn an_export_applied_to_an_empty_cluster_exports_the_same_and_a_second_apply_does_nothing() {
    let source = populated();
    let (exported, folder) = (stdout(&source, &["export"]), source.home.path().join("config"));
    assert!(!Regex::new("tb[ag]_").unwrap().is_match(&exported));
    assert_has(&exported, "tools:");
    assert_has(&exported, "shadows:");
    let folder = folder.to_str().unwrap();
    source.run(&format!("export {folder}"), 0);
    assert_has(&source.run(&format!("export {folder}"), 6), "--force");
    let json = source.file("all.json", &source.json("export"));
    for path in [folder, &source.file("all.yaml", &exported), &json] {
        source.run(&format!("plan {path} --prune"), 0);
        let target = ClusterFixture::of(1, "");
        assert_has(&target.run(&format!("plan {path}"), 3), "+ grant shop  (widens access)");
        target.run(&format!("apply {path} --commit 4f2a9c1"), 0);
        assert_eq!(stdout(&target, &["export"]), exported);
        let records = target.records("admin");
        assert!(records.iter().any(|one| one["action"] == "apply" && one["name"] == "4f2a9c1"));
        assert_has(&target.run(&format!("apply {path} --prune"), 0), "no changes");
        assert_eq!(target.records("admin"), records);
        target.nodes[0].write_all();
        let backup = target.nodes[0].dir.with_extension("backup");
        target.run(&format!("backup verify {} --trust-included", backup.display()), 0);
    }
}

#[test]
fn the_example_repository_applies() {
    let fixture = ClusterFixture::of(1, "");
    let config = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/gitops/config");
    assert_has(&fixture.run(&format!("apply {}", config.display()), 0), "support-bot tbg_");
    fixture.run(&format!("plan {} --prune", config.display()), 0);
}

#[test]
fn objects_are_removed_only_with_prune_and_everything_only_with_a_further_flag() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("shop", &[json!([])]);
    fixture.agent("shop", &json!({}));
    let file = fixture.file("c.yaml", &OPEN);
    assert_has(&fixture.run(&format!("apply {file}"), 0), "removed only with --prune");
    let empty = fixture.home.path().join("empty");
    fs::create_dir(&empty).unwrap();
    let prune_all = format!("apply {} --prune", empty.display());
    assert_has(&fixture.run(&prune_all, 2), "--allow-empty");
    assert_has(&stdout(&fixture, &["export"]), "shop");
    assert_has(&fixture.run(&format!("apply {file} --prune"), 0), "- server shop");
    assert!(!stdout(&fixture, &["export"]).contains("shop"));
    fixture.run(&format!("{prune_all} --allow-empty"), 0);
    assert_eq!(fixture.json("policy list"), json!([]));
}

#[test]
fn a_reviewed_plan_is_refused_once_its_objects_or_the_files_have_changed() {
    let fixture = ClusterFixture::of(1, "");
    let file = fixture.file("c.yaml", &OPEN);
    let id = || {
        let said = fixture.run(&format!("plan {file}"), 3);
        Regex::new(r"plan (\w+):").unwrap().captures(&said).unwrap()[1].to_owned()
    };
    let first = id();
    fixture.user("bob", "reader");
    assert_eq!(id(), first);
    let policy = fixture.file("open.json", &json!({"version": "1"}));
    fixture.run(&format!("policy apply open {policy}"), 0);
    assert_has(&fixture.run(&format!("apply {file} --plan {first}"), 6), "TB-APPLY-OUTDATED");
    let second = id();
    fixture.file("c.yaml", &OPEN.replace("open", "wide"));
    fixture.run(&format!("apply {file} --plan {second}"), 6);
    fixture.run(&format!("apply {file} --plan {}", id()), 0);
}

#[test]
fn pinned_hashes_replace_trust_on_first_use() {
    let source = ClusterFixture::of(1, "");
    let server = source.server("s", &[json!([tool("a", ""), tool("b", "")])]);
    let file = source.file("c.yaml", &stdout(&source, &["export"]));
    server.lock().pages = vec![json!([tool("a", ""), tool("b", "changed"), tool("c", "")])];
    let target = ClusterFixture::of(1, "");
    target.run(&format!("apply {file}"), 0);
    let listed = target.agent("s", &json!({})).list();
    let shown = ["a", "b", "c"].map(|name| listed.contains(&format!(r#""name":"{name}""#)));
    assert_eq!(shown, [true, false, false], "{listed}");
}

#[test]
fn a_token_works_at_its_servers_name_and_keeps_working_under_another_policy() {
    let fixture = ClusterFixture::of(1, "");
    for name in ["shop", "other"] {
        fixture.server(name, &[json!([tool("x", "")])]);
    }
    fixture.run(&format!("apply {}", fixture.file("c.yaml", &OPEN)), 0);
    let grant = fixture.json("grant create g --server shop");
    let call = |name: &str| {
        let url = format!("{}/mcp/{name}", fixture.nodes[0].address("data"));
        http::call(&url, grant["token"].as_str().unwrap())
    };
    assert_has(&call("shop/").body, "POLICY DENIED");
    fixture.run("grant set g --policy open", 0);
    for path in ["shop/", "shop"] {
        assert_has(&call(path).body, "ran");
    }
    let [other, unknown] = ["other/", "nothing/"].map(call);
    assert_ne!(other.status(), 200);
    assert_eq!((other.status(), other.body), (unknown.status(), unknown.body));
}

#[test]
fn a_policy_has_authors_and_can_be_compared_and_rolled_back() {
    let fixture = ClusterFixture::of(1, "");
    fixture.apply("p", &json!({"first": {"deny": "No."}}));
    let (_, ann) = fixture.user("ann", "administrator");
    let file = fixture.file("p.json", &json!({"version": "1", "default": "allow"}));
    assert_has(&fixture.run(&format!("policy diff p {file}"), 0), "loosens   first");
    fixture.run(&format!("policy apply p {file} {ann}"), 0);
    assert_has(&fixture.run("policy history p", 0), "ann");
    assert_has(&fixture.run("policy show p --revision 1", 0), "first");
    fixture.run("policy rollback p", 0);
    let active = fixture.json("policy show p");
    assert_eq!(active["revision"], 3);
    assert_has(active["text"].as_str().unwrap(), "first");
}

#[test]
fn a_renamed_user_keeps_tokens_and_used_quota() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let limit = json!({"counter": "c", "scope": "owner", "window": "day", "max": 2});
    let agent = fixture.agent("s", &json!({"a": {"limits": [limit]}}));
    assert_has(&agent.call("a", &json!({})), "ran");
    fixture.run("user rename ann anne", 0);
    let users = fixture.json("user list");
    assert_eq!((&users[0]["name"], &users[1]), (&json!("anne"), &json!(null)));
    assert_has(&agent.call("a", &json!({})), "ran");
    assert_has(&agent.call("a", &json!({})), "DENIED");
    let export = |user: &str, code| {
        let (dir, into) = (fixture.nodes[0].dir.display(), fixture.home.path().join(user));
        fixture.run(&format!("audit export --user {user} {dir} {}", into.display()), code);
        fs::read_to_string(into.join("partial/records.jsonl")).unwrap_or_default()
    };
    assert_eq!(export("anne", 0).matches(r#""k":"intent""#).count(), 3);
    assert_eq!(export("ann", 0).matches(r#""k":"intent""#).count(), 3);
}

#[test]
fn a_plan_that_leaves_too_few_approvers_is_refused_and_one_warns_of_an_expiring_role() {
    let fixture = ClusterFixture::of(1, "");
    fixture.user("bob", "approver --expires 3d");
    fixture.user("cat", "approver");
    fixture.run("two-person everything", 0);
    for roles in ["{}", "{bob: {role: approver}, cat: {role: approver, expires: 2020-01-01}}"] {
        let file = fixture.file("c.yaml", &format!("{OPEN}roles: {roles}"));
        assert_has(&fixture.run(&format!("plan {file} --prune"), 2), "at least two approvers");
    }
    let file = fixture.file("c.yaml", &"roles: {bob: {role: approver}}");
    assert_has(&fixture.run(&format!("plan {file}"), 0), "the role of `bob` ends at");
}
