//! The tool names, fingerprints and argument names of the releases in the library. With them, the
//! library is tested without the servers' own texts. `tests/servers/README.md` has the format.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use tollbook_authoring::library::LibraryEntry;

use crate::{described, servers, stored};

const FACTS: &str = include_str!("../servers/library.txt");

/// The block of an entry's release: a header line, and a line for each tool.
fn block(entry: &LibraryEntry) -> Option<&'static str> {
    let header = format!("{} {}\n", entry.package, entry.version);
    let mut blocks = FACTS.trim_end().split("\n\n");
    blocks.find(|text| text.starts_with(&header))
}

/// The tools of an entry's release, in the server's order. Each has a `name`, a `fingerprint` and
/// an `inputSchema` that only names the arguments.
pub(crate) fn release_tools(entry: &LibraryEntry) -> Vec<Value> {
    let text = block(entry).expect(&entry.name);
    let tool = |line: &str| {
        let mut words = line.split(' ');
        let (name, fingerprint) = (words.next().unwrap(), words.next().unwrap());
        let arguments: Map<String, Value> = words.map(|it| (it.to_owned(), json!({}))).collect();
        json!({"name": name, "fingerprint": fingerprint, "inputSchema": {"properties": arguments}})
    };
    text.lines().skip(1).map(tool).collect()
}

/// The facts of GitHub's own server come from the snapshots in its source, and not from a run.
pub(crate) fn entries_with_lists() -> impl Iterator<Item = &'static LibraryEntry> {
    LibraryEntry::all().iter().filter(|entry| entry.name != "github-official")
}

#[test]
fn every_library_entry_has_the_tools_and_fingerprints_of_its_release() {
    assert!(LibraryEntry::all().len() >= 20);
    assert_eq!(FACTS.split("\n\n").count(), LibraryEntry::all().len());
    for entry in LibraryEntry::all() {
        let file = stored(&format!("library/{}.json", entry.name));
        let file: Value = serde_json::from_str(&file).unwrap();
        let listed = file["tools"].as_object().unwrap().iter();
        let listed: BTreeMap<&str, &Value> =
            listed.map(|(name, tool)| (name.as_str(), &tool["fingerprint"])).collect();
        let tools = release_tools(entry);
        let released: BTreeMap<&str, &Value> = tools
            .iter()
            .map(|tool| (tool["name"].as_str().unwrap(), &tool["fingerprint"]))
            .collect();
        assert_eq!(listed, released, "{}", entry.name);
    }
}

#[test]
#[ignore = "needs TOLLBOOK_TOOL_LISTS; `make test` runs it if that is set"]
fn the_facts_agree_with_the_full_tool_lists() {
    let servers = servers();
    for entry in entries_with_lists() {
        let server = servers.values().find(|it| it.about["package"] == entry.package).unwrap();
        let version = server.about["version"].as_str().unwrap();
        let mut lines = vec![format!("{} {version}", entry.package)];
        for tool in described(&server.tools) {
            let mut words = vec![tool.name().to_owned(), tool.fingerprint()];
            if let Some(arguments) = tool.schema()["properties"].as_object() {
                words.extend(arguments.keys().cloned());
            }
            lines.push(words.join(" "));
        }
        let wanted = lines.join("\n");
        let agrees = block(entry) == Some(wanted.as_str());
        assert!(agrees, "library.txt needs this block:\n{wanted}");
    }
}
