//! Tool search over the tools of 38 published servers.
//!
//! A language model wrote and labelled `questions.jsonl` from the tool lists, without seeing the
//! ranking. It was then tuned on the first 120 questions. The last 60 show how it does on new ones:
//! do not tune on them.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use tollbook_mcp::names::shown_name;
use tollbook_state::default_prefix;

use super::{ALL, SEARCH};
use crate::tools::fixture::{ClusterFixture, message_in};

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| line.parse().unwrap()).collect()
}

/// Adds the servers, and returns the flags that name them.
fn add_published(fixture: &ClusterFixture) -> String {
    let lists = std::env::var_os("TOLLBOOK_TOOL_LISTS").expect("the lists' folder is named");
    let files = std::fs::read_dir(Path::new(&lists).join("published")).unwrap();
    let mut flags = Vec::new();
    for file in files.map(|entry| entry.unwrap().path()) {
        if file.extension().unwrap() == "jsonl" {
            let all = lines(&std::fs::read_to_string(&file).unwrap());
            let tools = all.iter().filter_map(|line| line.get("tool").cloned());
            let name = file.file_stem().unwrap().to_str().unwrap();
            fixture.server(name, &[tools.collect()]);
            flags.push(format!("--server {name}"));
        }
    }
    flags.join(" ")
}

fn words(text: &str) -> Vec<String> {
    let all = text.split(|letter: char| !letter.is_alphanumeric());
    all.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// The first five by plain BM25 (k1 = 1.2, b = 0.75) over each tool's name and description.
#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
fn bm25(tools: &BTreeMap<&str, Vec<String>>, query: &str) -> Vec<String> {
    let count = tools.len() as f64;
    let average = tools.values().map(Vec::len).sum::<usize>() as f64 / count;
    let mut scores = Vec::from_iter(tools.keys().map(|name| (0.0, *name)));
    for word in words(query) {
        let having = tools.values().filter(|all| all.contains(&word)).count() as f64;
        let rarity = ((count - having + 0.5) / (having + 0.5)).ln_1p();
        for ((score, _), all) in scores.iter_mut().zip(tools.values()) {
            let times = all.iter().filter(|one| **one == word).count() as f64;
            *score +=
                rarity * times * 2.2 / (times + 1.2 * (0.25 + 0.75 * all.len() as f64 / average));
        }
    }
    scores.sort_by(|one, other| other.0.total_cmp(&one.0));
    scores.iter().take(5).map(|(_, name)| (*name).into()).collect()
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn search_finds_the_right_tool_more_often_than_bm25_in_a_fraction_of_the_bytes() {
    let fixture = ClusterFixture::of(1, "");
    fixture.apply("open", &json!({}));
    let agent = fixture.granted(&format!("ann --policy open {}", add_published(&fixture)));
    let (whole, agent) = (message_in(&agent.to(ALL).list()), agent.to(SEARCH));
    let tools = whole["result"]["tools"].as_array().unwrap().iter().map(|tool| {
        let [name, text] =
            ["name", "description"].map(|key| tool[key].as_str().unwrap_or_default());
        (name, words(&format!("{name} {text}")))
    });
    let tools = BTreeMap::from_iter(tools);
    // Nine of the 728 have definitions that MCP's schema forbids, and are left out.
    assert_eq!(tools.len(), 719);
    let (mut hits, mut baseline, mut sizes) = ([0; 3], [0; 3], Vec::new());
    for (at, question) in lines(include_str!("questions.jsonl")).iter().enumerate() {
        let right: Vec<[String; 2]> = serde_json::from_value(question["tools"].clone()).unwrap();
        let has_right = |names: &[String]| {
            let mut shown =
                right.iter().map(|[server, tool]| shown_name(&default_prefix(server), tool));
            usize::from(shown.any(|name| names.contains(&name)))
        };
        let answer = message_in(&agent.call("tools_find", &json!({"query": question["query"]})));
        let found: Value =
            answer["result"]["content"][0]["text"].as_str().unwrap().parse().unwrap();
        let names = found["tools"].as_array().unwrap().iter();
        hits[at / 60] +=
            has_right(&Vec::from_iter(names.map(|tool| tool["name"].as_str().unwrap().into())));
        baseline[at / 60] += has_right(&bm25(&tools, question["query"].as_str().unwrap()));
        sizes.push(answer.to_string().len());
    }
    sizes.sort_unstable();
    let [whole, two] = [&whole, &message_in(&agent.list())].map(|list| list.to_string().len());
    let [median, largest] = [two + sizes[90], two + sizes[179]];
    println!("among the first five: {hits:?} of 60 each, and {baseline:?} with BM25");
    println!("bytes: whole list {whole}; list and search {median} (median), {largest} (largest)");
    assert!(hits[0] >= 51 && hits[1] >= 51 && hits[2] >= 45);
    assert!(hits.iter().zip(baseline).all(|(ours, theirs)| *ours >= theirs));
    assert!(largest * 50 <= whole);
}
