//! Generated policies fit the real tools that they were generated for, and misspelt ones do not.

use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value, json};

use tollbook_authoring::fit::compare;
use tollbook_authoring::library::LibraryEntry;
use tollbook_authoring::recommend::recommend;
use tollbook_policy::{Finding, FitTolerance};

use crate::{described, servers};

const MISSPELLINGS: usize = 10_000;

fn findings(policy: &str, tools: &[Value]) -> Vec<Finding> {
    let texts = Vec::from_iter(tools.iter().map(Value::to_string));
    let names = tools.iter().map(|tool| tool["name"].as_str().unwrap());
    let server = names.zip(texts.iter().map(|text| Some(&**text))).collect();
    compare(policy, &[server], FitTolerance::default())
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn recommended_and_library_policies_draw_no_finding() {
    let mut all = Vec::new();
    for (name, server) in servers() {
        let found = [false, true].map(|it| recommend(&described(&server.tools), None, it).unwrap());
        let matched = found[0].library.as_ref().map(|it| &it.name);
        let entry = LibraryEntry::all().iter().find(|entry| Some(&entry.name) == matched);
        let of_library = entry.map(|entry| entry.policy(false).unwrap());
        for policy in found.iter().chain(&of_library) {
            all.extend(
                findings(&policy.policy, &server.tools).iter().map(|it| format!("{name}: {it}")),
            );
        }
    }
    assert!(all.is_empty(), "{} findings:\n{}", all.len(), all.join("\n"));
}

/// Doubles, drops or replaces one letter of the name.
fn misspelt(name: &str, rng: &mut TestRng) -> String {
    let mut letters = Vec::from_iter(name.chars());
    let at = rng.next_u32() as usize % letters.len();
    match rng.next_u32() % 3 {
        0 => letters.insert(at, letters[at]),
        1 if letters.len() > 1 => drop(letters.remove(at)),
        _ => letters[at] = if letters[at] == 'q' { 'z' } else { 'q' },
    }
    letters.into_iter().collect()
}

/// The texts in an entry that begin with the name of an argument.
fn argument_paths<'v>(value: &'v mut Value, found: &mut Vec<&'v mut String>) {
    match value {
        Value::String(text) if text.starts_with("args.") => found.push(text),
        Value::Array(all) => all.iter_mut().for_each(|one| argument_paths(one, found)),
        Value::Object(all) => {
            let rules =
                all.iter_mut().filter(|(field, _)| !matches!(&***field, "each" | "on_deny"));
            rules.for_each(|(_, one)| argument_paths(one, found));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn a_misspelt_tool_or_argument_is_reported_unless_the_schema_may_have_it() {
    let mut rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let servers = Vec::from_iter(servers().into_values().filter(|it| !it.tools.is_empty()));
    let (mut reported, mut open, mut other_names) = (0, 0, 0);
    for server in &servers {
        let policy = recommend(&described(&server.tools), None, false).unwrap().policy;
        let policy: Value = policy.parse().unwrap();
        for _ in 0..MISSPELLINGS.div_ceil(servers.len()) {
            let tool = &server.tools[rng.next_u32() as usize % server.tools.len()];
            let mut name = tool["name"].as_str().unwrap().to_owned();
            let mut entry = policy["tools"].get(&name).cloned().unwrap_or_else(|| json!({}));
            let mut paths = Vec::new();
            argument_paths(&mut entry, &mut paths);
            let mut schema = None;
            let is_other_name = if paths.is_empty() || rng.next_u32().is_multiple_of(4) {
                name = misspelt(&name, &mut rng);
                server.tools.iter().any(|it| it["name"] == name)
            } else {
                let path = paths.swap_remove(rng.next_u32() as usize % paths.len());
                let key = path.split(['.', '[']).nth(1).unwrap().to_owned();
                let wrong = misspelt(&key, &mut rng);
                *path = path.replacen(&format!("args.{key}"), &format!("args.{wrong}"), 1);
                schema = Some(&tool["inputSchema"]);
                tool["inputSchema"]["properties"].get(&wrong).is_some()
            };
            let text = json!({"version": "1", "tools": {&name: entry}}).to_string();
            if !findings(&text, &server.tools).is_empty() {
                reported += 1;
            } else if is_other_name {
                other_names += 1;
            } else {
                let others = schema.and_then(|it| it.get("additionalProperties"));
                assert!(others.is_some_and(|it| *it != false), "{text} {tool}");
                open += 1;
            }
        }
    }
    println!("{reported} reported, {open} under open schemas, {other_names} other real names");
    assert!(reported + open + other_names >= MISSPELLINGS && reported > 20 * (open + other_names));
}
