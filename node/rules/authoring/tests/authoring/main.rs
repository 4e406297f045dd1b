//! Tests of the classifier, the library, learning and the Cedar translation.
#![expect(clippy::unwrap_used, reason = "a test that cannot set itself up must stop")]

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value;

use tollbook_authoring::tools::DescribedTool;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Pin, Policy};

use self::counters::Counters;

#[cfg(test)]
mod cedar;
#[cfg(test)]
mod classify;
#[cfg(test)]
#[path = "../../../policy/tests/policy/counters.rs"]
mod counters;
#[cfg(test)]
mod exceptions;
#[cfg(test)]
mod facts;
#[cfg(test)]
mod fit;
#[cfg(test)]
mod guarded;
#[cfg(test)]
mod learn;
#[cfg(test)]
mod library;
#[cfg(test)]
mod recommend;
#[cfg(test)]
mod roles;
#[cfg(test)]
#[cfg(test)]
mod sending;

/// The stored tool list of one release.
struct StoredServer {
    /// Its package, version and licence.
    about: Value,
    tools: Vec<Value>,
}

fn stored(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// The tool lists in `TOLLBOOK_TOOL_LISTS`, keyed by file name.
fn servers() -> BTreeMap<String, StoredServer> {
    let lists = std::env::var_os("TOLLBOOK_TOOL_LISTS").unwrap();
    let folders = ["servers", "published"].map(|folder| Path::new(&lists).join(folder));
    let files = folders.iter().flat_map(|folder| fs::read_dir(folder).unwrap());
    let files = files.map(|file| file.unwrap().path());
    let read = |path: std::path::PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        let mut lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let about = lines.next().unwrap();
        let tools = lines.filter_map(|line| line.get("tool").cloned()).collect();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        (name, StoredServer { about, tools })
    };
    files.filter(|path| path.extension().unwrap() == "jsonl").map(read).collect()
}

fn described(tools: &[Value]) -> Vec<DescribedTool> {
    tools.iter().map(|tool| DescribedTool::new(tool.clone()).unwrap()).collect()
}

/// `allow`, `ask` or `deny`. The arguments are JSON, or empty for a call without any.
fn decision(policy: &Policy, counters: &mut Counters, tool: &str, arguments: &str) -> &'static str {
    let json =
        (!arguments.is_empty()).then(|| parse(arguments.into(), &ProfileLimits::CALL).unwrap());
    match counters.admit(policy, tool, json.as_ref().map(|json| json.root()), Pin::Free(None)) {
        Ok(()) => "allow",
        Err(denied) if denied.reason == Some("ask") => "ask",
        Err(_) => "deny",
    }
}
