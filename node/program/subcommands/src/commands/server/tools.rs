//! `tollbook server tools` and `accept`: tool pinning, and the review of quarantined tools.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use http::Method;
use similar::{Algorithm, capture_diff_slices_deadline};

use tollbook_api::{Acceptance, ServerTool, ServerTools};
use tollbook_authoring::classify::class_names;
use tollbook_base::text::spelled_out;
use tollbook_policy::json::{ProfileLimits, Value, parse_any_numbers};

use super::{Failure, Output, ServerNameArgs, out, warn};
use crate::commands::note;

/// The time limit for diffing. After it, the diff is still complete but no longer minimal.
const DIFF_WITHIN: Duration = Duration::from_secs(2);
const HASH_CHARS: usize = 12;
/// The most characters of a tool's name in the table.
const NAME_CHARS: usize = 128;

#[derive(Args, Debug)]
pub(in crate::commands) struct ListTools {
    #[command(flatten)]
    server: ServerNameArgs,
    /// Show full findings, and pending changes word by word as `[-removed-]{+added+}`
    #[arg(long)]
    diff: bool,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct AcceptTools {
    #[command(flatten)]
    server: ServerNameArgs,
    /// Hash that `server tools` printed; exits with 6 if the tools have changed since
    #[arg(long, value_name = "HASH")]
    hash: String,
    /// Accept only this tool; repeatable
    #[arg(long = "tool", value_name = "TOOL")]
    tools: Vec<String>,
    /// Accept only this definition of a tool that has several; repeatable
    #[arg(long = "definition", value_name = "HASH")]
    definitions: Vec<String>,
}

pub(super) fn list(ListTools { server, diff }: ListTools, output: Output) -> Result<(), Failure> {
    let listed = server.node.client()?.get(&["servers", &server.name, "tools"])?;
    print(&listed, diff, output)
}

pub(super) fn accept(
    AcceptTools { server, hash, tools, definitions }: AcceptTools,
    output: Output,
) -> Result<(), Failure> {
    let client = server.node.client()?;
    let path = ["servers", &server.name, "accept"];
    let listed = client.send(Method::POST, &path, &Acceptance { hash, tools, definitions })?;
    print(&listed, false, output)
}

fn print(listed: &ServerTools, diff: bool, output: Output) -> Result<(), Failure> {
    if output != Output::Table {
        return out::json(listed);
    }
    if listed.hooks {
        note("the tools of a hooks server are fixed, and need no review");
        return out::list(output, &tollbook_hooks::TOOLS, &["tool"], |tool| {
            vec![(*tool).to_owned()]
        });
    }
    let ServerTools { server, hash, tools, .. } = listed;
    let tools = &Vec::from_iter(tools.iter().flat_map(rows));
    out::list(
        output,
        tools,
        &["tool", "state", "hash", "findings", "first seen", "changed", "classes"],
        cells,
    )?;
    #[expect(clippy::disallowed_methods, reason = "a user waits for the comparison")]
    let deadline = Instant::now() + DIFF_WITHIN;
    let waiting: Vec<_> = tools.iter().filter(|tool| tool.state != "accepted").collect();
    let noted = tools.iter().filter(|tool| tool.state == "accepted" && !tool.findings.is_empty());
    if diff {
        for tool in noted.chain(waiting.iter().copied()) {
            out::text(&format!(
                "\n{} is {}{}\n",
                spelled_out(&tool.name),
                tool.state,
                which(tool, tools)
            ))?;
            for line in tool.findings.iter().chain(&differences(tool, deadline)) {
                out::line(&format!("  {}", spelled_out(line)))?;
            }
        }
    }
    out::text(&format!("\non change: {}\nhash: {hash}\n", listed.on_change.name()))?;
    if tools.is_empty() {
        note("the server has listed no tools yet; its first list will be accepted");
    }
    if diff && !waiting.is_empty() {
        note(&format!("to accept them: tollbook server accept {server} --hash {hash}"));
    } else {
        listed.warnings.iter().for_each(|warning| warn(warning));
    }
    Ok(())
}

/// One row for each definition of a tool, so that the table shows everything that would be
/// accepted.
fn rows(tool: &ServerTool) -> impl Iterator<Item = ServerTool> {
    let first = ServerTool { variants: Vec::new(), ..tool.clone() };
    let others: Vec<_> = tool
        .variants
        .iter()
        .map(|one| ServerTool {
            state: one.state.clone(),
            hash: one.hash.clone(),
            findings: one.findings.clone(),
            offered: one.text.clone(),
            ..first.clone()
        })
        .collect();
    std::iter::once(first).chain(others)
}

/// A suffix that identifies the row's definition, if its tool has several.
fn which(row: &ServerTool, rows: &[ServerTool]) -> String {
    if rows.iter().filter(|one| one.name == row.name).count() < 2 {
        return String::new();
    }
    let digits: String = row.hash.chars().take(HASH_CHARS).collect();
    format!(" (definition {digits})")
}

fn cells(tool: &ServerTool) -> Vec<String> {
    let words: Vec<_> = tool.findings.iter().filter_map(|one| one.split(':').next()).collect();
    vec![
        tollbook_base::text::shown(&spelled_out(&tool.name), NAME_CHARS),
        tool.state.clone(),
        tool.hash.chars().take(HASH_CHARS).collect(),
        out::or_dash(Some(&*words.join(",")).filter(|all| !all.is_empty())),
        tool.first_seen.clone(),
        out::or_dash(tool.changed.as_deref()),
        class_names(&tool.classes),
    ]
}

/// One line for each field in which the listed definition differs from the accepted one.
fn differences(tool: &ServerTool, deadline: Instant) -> Vec<String> {
    if tool.offered.is_none() || tool.state == "accepted" {
        return Vec::new();
    }
    let mut places: BTreeMap<String, (String, String)> = BTreeMap::new();
    for (text, is_new) in [(&tool.accepted, false), (&tool.offered, true)] {
        let Some(Ok(json)) = text.clone().map(|text| parse_any_numbers(text, &ProfileLimits::CALL))
        else {
            continue;
        };
        leaves(json.root(), "", &mut |place, value| {
            let (old, new) = places.entry(place.to_owned()).or_default();
            *(if is_new { new } else { old }) = value;
        });
    }
    let changed = places.iter().filter(|(_, (old, new))| old != new);
    changed
        .map(|(place, (old, new))| format!("{place}: {}", by_words(old, new, deadline)))
        .collect()
}

/// Calls `show` with the path and text of each leaf value.
fn leaves(value: Value<'_>, place: &str, show: &mut dyn FnMut(&str, String)) {
    if value.is_empty() {
        show(
            place,
            value.as_str().map_or_else(|| value.raw().to_owned(), |text| format!("\"{text}\"")),
        );
    }
    for (index, element) in value.elements().enumerate() {
        leaves(element, &format!("{place}[{index}]"), show);
    }
    for (key, member) in value.entries() {
        // Escape keys so that paths are unique; otherwise one value could hide another.
        let key = key
            .as_str()
            .unwrap_or_default()
            .replace('~', "~0")
            .replace('/', "~1")
            .replace('[', "~2");
        leaves(member, &format!("{place}/{key}"), show);
    }
}

fn by_words(old: &str, new: &str, deadline: Instant) -> String {
    let [old, new] = [old, new].map(|text| {
        let words = text.as_bytes().chunk_by(|a, b| is_in_word(*a) && is_in_word(*b));
        words.map(String::from_utf8_lossy).collect::<Vec<_>>()
    });
    let mut line = String::new();
    for step in capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(deadline)) {
        let removed = old.get(step.old_range()).unwrap_or_default().concat();
        let added = new.get(step.new_range()).unwrap_or_default().concat();
        if removed == added {
            line += &added;
            continue;
        }
        line.extend((!removed.is_empty()).then(|| format!("[-{removed}-]")));
        line.extend((!added.is_empty()).then(|| format!("{{+{added}+}}")));
    }
    line
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}
