//! `tollbook login`, and admin roles from the identity provider's groups.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Command, Stdio};

use regex::Regex;
use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually, http, text, tollbook};

use super::fixture::{ALWAYS_ASKS, SsoFixture};

/// A command on a user's own machine, which has no data directory.
fn as_user(fixture: &SsoFixture, user: &str, line: &str) -> Command {
    let mut command = tollbook();
    command.args(line.split(' ')).env("BROWSER", "true");
    command.env("XDG_CONFIG_HOME", fixture.home.path().join(user));
    command
}

pub(crate) fn run(fixture: &SsoFixture, user: &str, line: &str) -> (i32, String) {
    let output = as_user(fixture, user, line).output().unwrap();
    (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
}

/// Signs in at the last node. Returns the exit code and what was printed.
pub(crate) fn login(fixture: &SsoFixture, user: &str, flags: &str) -> (i32, String) {
    let address = fixture.nodes.last().unwrap().address("admin");
    let mut command = as_user(fixture, user, &format!("login{flags} --addr {address}"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let (mut stderr, mut said) = (BufReader::new(child.stderr.take().unwrap()), String::new());
    for _ in 0..2 {
        stderr.read_line(&mut said).unwrap();
    }
    let page = fixture.browser(user).go(said.lines().last().unwrap(), "/callback");
    if flags.is_empty() {
        http::send("GET", page.header("location"), "", "");
    } else {
        let code = Regex::new("<code>(.+?)</code>").unwrap().captures(&page.body);
        writeln!(child.stdin.take().unwrap(), " {}\r", &code.expect(&page.body)[1]).unwrap();
    }
    stderr.read_to_string(&mut said).unwrap();
    let output = child.wait_with_output().unwrap();
    (output.status.code().unwrap(), text(&output.stdout) + &said)
}

fn with_roles(nodes: usize) -> SsoFixture {
    let fixture = SsoFixture::start(nodes, ALWAYS_ASKS);
    let roles = json!([
        {"role": "administrator", "groups": ["platform"]},
        {"role": "reader", "groups": ["staff"]},
    ]);
    fixture.apply(&json!({ "roles": roles }));
    fixture
}

fn set_groups(fixture: &SsoFixture, groups: &Value) {
    fixture.provider.state().habits["claims"] = json!({ "groups": groups });
}

#[test]
fn a_role_follows_the_users_groups_and_ends_with_the_last() {
    let fixture = with_roles(3);
    set_groups(&fixture, &json!(["staff", "platform"]));
    let (code, said) = login(&fixture, "ann", "");
    assert_eq!(code, 0, "{said}");
    assert_has(&said, "administrator");
    assert!(!said.contains("tba_"), "{said}");
    assert_eq!(run(&fixture, "ann", "grant create g --server shop").0, 0);
    assert_eq!(fixture.records("grant_put").pop().unwrap()["actor"], "ann");
    assert_eq!(run(&fixture, "ann", "role rotate").0, 2);
    set_groups(&fixture, &json!(["staff"]));
    assert_eq!(run(&fixture, "ann", "grant revoke g").0, 5);
    assert_eq!(run(&fixture, "ann", "grant list").0, 0);
    set_groups(&fixture, &json!(["other"]));
    assert_eq!(run(&fixture, "ann", "grant list").0, 5);
    assert_eq!(fixture.admin(&["role", "list"]), json!([]));
    set_groups(&fixture, &json!(["staff"]));
    assert_eq!(run(&fixture, "ann", "grant list").0, 5);
    fixture.finish(&[]);
}

#[test]
fn a_pasted_code_works_and_the_token_ends_with_logout_or_the_account() {
    let fixture = with_roles(1);
    for user in ["ann", "bob"] {
        let (code, said) = login(&fixture, user, " --headless");
        assert_eq!((code, run(&fixture, user, "server list").0), (0, 0), "{said}");
    }
    let files = std::fs::read_dir(fixture.home.path().join("ann/tollbook")).unwrap();
    let mut saved = files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap());
    let token = saved.find(|text| text.starts_with("tba_")).unwrap();
    assert_eq!(run(&fixture, "ann", "logout").0, 0);
    let bearer = format!("Authorization: Bearer {}\r\n", token.trim());
    let url = fixture.nodes[0].address("admin") + "/api/v1/servers";
    assert_eq!(http::send("GET", &url, &bearer, "").status(), 401);
    fixture.provider.state().closed.insert("bob".to_owned());
    eventually(|| (run(&fixture, "bob", "server list").0 == 5).then_some(()));
    assert!(!fixture.admin(&["role", "list"]).to_string().contains("bob"));
}

#[test]
fn a_user_without_a_rule_gets_no_token_and_an_assigned_role_wins() {
    let fixture = with_roles(1);
    set_groups(&fixture, &json!(["guests"]));
    let (code, said) = login(&fixture, "eve", "");
    assert_eq!(code, 5, "{said}");
    assert_has(&said, "`eve` has no role");
    set_groups(&fixture, &json!(["platform"]));
    fixture.admin(&["role", "add", "eve", "--role", "monitor"]);
    assert_has(&login(&fixture, "eve", "").1, "monitor");
}

#[test]
fn one_administrator_gets_no_lasting_token_from_a_login_and_no_other_role_from_the_rules() {
    let fixture = with_roles(1);
    for (user, role) in [("ann", "administrator"), ("bob", "approver"), ("cat", "approver")] {
        fixture.admin(&["role", "add", user, "--role", role]);
    }
    fixture.admin(&["two-person", "everything"]);
    assert_eq!(login(&fixture, "ann", "").0, 0);
    assert_eq!(run(&fixture, "ann", "role rotate ann").0, 2);
    assert_eq!(run(&fixture, "ann", "role remove ann").0, 75);
    assert_eq!(run(&fixture, "ann", "user remove cat").0, 0);
}

#[test]
fn an_export_has_the_sso_rules_but_no_role_or_grant_that_came_from_them() {
    let (source, target) = (with_roles(1), SsoFixture::start(1, ""));
    assert_eq!(login(&source, "ann", "").0, 0);
    source.sign_in("ann", "shop");
    let exported = source.admin(&["export"]);
    assert!(exported["roles"].is_null() && exported["grants"].is_null(), "{exported}");
    assert_eq!(exported["sso"]["roles"][0]["role"], "administrator");
    let file = source.file(&exported);
    source.admin(&["plan", &file, "--prune"]);
    target.admin(&["apply", &file, "--prune"]);
    assert_eq!(target.admin(&["export"]), exported);
}
