//! Checks the manual against the binary, and evaluates its example policies. `reference` checks the
//! reference pages. The test binary `manual` runs each page's commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use tollbook::scenario::{ScenarioCallResult, SingleGrantGateway};
use tollbook_audit::actions::AdminAction;
use tollbook_kit::manual::{NEEDS_NPM, run_page};
use tollbook_policy::check;
use tollbook_policy::json::{ProfileLimits, parse};

mod reference;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join(name)).expect("each page is a file of this tree")
}

/// The fenced blocks of a page: the words after the fence, and the text.
fn blocks(text: &str) -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    let mut open: Option<(String, String)> = None;
    for line in text.lines() {
        match (line.strip_prefix("```"), open.take()) {
            (Some(tag), None) => open = Some((tag.trim().to_owned(), String::new())),
            (Some(_), Some(block)) => blocks.push(block),
            (None, Some((tag, body))) => open = Some((tag, body + line + "\n")),
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a fence is not closed");
    blocks
}

#[test]
fn the_reference_lists_exactly_the_actions_that_are_recorded() {
    let page = page("docs/reference/audit-events.md");
    let (_, table) = page.split_once("| `action` | Change |\n").unwrap();
    let cells = table.lines().map_while(|row| row.split('|').nth(1));
    let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    let mut listed = Vec::from_iter(names.map(AdminAction::parse));
    listed.sort();
    assert_eq!(listed, AdminAction::ALL);
}

#[test]
fn a_real_log_has_readable_changes_and_passes_the_recheck() {
    let script = root().join("node/cli/tests/docs/honest-log.md");
    run_page(&script).unwrap_or_else(|errors| panic!("{errors}"));
}

#[test]
#[ignore = "needs Node.js and npm packages in TOLLBOOK_PEERS; `make interop` runs it"]
fn the_tutorial_reaches_a_real_server_with_a_real_client() {
    run_page(&root().join(NEEDS_NPM)).unwrap_or_else(|errors| panic!("{errors}"));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the file is temporary")]
fn a_wrong_example_fails_at_its_line() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("page.md");
    let printed = "```sh run\necho one two\n```\n";
    for (rest, line) in [
        ("```text output\none … two\n```\n", None),
        ("```text output\ntwo\none\n```\n", Some(4)),
        ("```sh run\nfalse\ntrue\n```\n", Some(4)),
        ("1. Step\n   ```sh run\n   false | cat\n   ```\n", Some(5)),
        ("```sh run fails\ntrue\n```\n", Some(4)),
        ("<!-- test: expect three -->\n", Some(4)),
    ] {
        fs::write(&file, [printed, rest].concat()).unwrap();
        match (run_page(&file), line) {
            (Ok(()), None) => {}
            (Err(errors), Some(line)) if errors.contains(&format!("page.md:{line}:")) => {}
            (result, _) => panic!("{rest}: {result:?}"),
        }
    }
}

#[test]
fn the_policy_references_examples_load_and_evaluate_as_documented() {
    let mut gateway = None;
    let mut evaluated = 0;
    for (tag, body) in blocks(&page("docs/reference/policy.md")) {
        match tag.as_str() {
            "json policy" => {
                let checked = check(&body).unwrap_or_else(|found| panic!("{body}\n{found:?}"));
                gateway = Some(SingleGrantGateway::new(Arc::new(checked), &[]));
            }
            "text eval" => {
                let gateway = gateway.as_mut().expect("a policy stands before its calls");
                for line in body.lines() {
                    evaluate(gateway, line);
                    evaluated += 1;
                }
            }
            other => assert!(other != "json" && other != "text", "a block that nobody checks"),
        }
    }
    assert!(evaluated > 40, "the page has examples");
}

/// Checks one example line: decision, rule or `-`, tool and arguments.
fn evaluate(gateway: &mut SingleGrantGateway, line: &str) {
    let (verdict, rest) = line.split_once(' ').expect("a verdict");
    let (rule, rest) = rest.trim_start().split_once(' ').expect("a rule or `-`");
    let (tool, arguments) = rest.trim_start().split_once(' ').expect("a tool and its arguments");
    let json = parse(arguments.trim().to_owned(), &ProfileLimits::CALL).expect("arguments");
    let found = match gateway.call(tool, Some(json.root()), None).expect("it is within the limits")
    {
        ScenarioCallResult::Allowed(_) => ("allow", "-".to_owned()),
        ScenarioCallResult::Denied(denial) => ("deny", denial.rule),
        ScenarioCallResult::Unauthorised => ("unauthorised", "-".to_owned()),
    };
    assert_eq!(found, (verdict, rule.to_owned()), "{line}");
}
