//! Redacts secrets from results, without destroying the work that an agent does with them.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::asking::{ask, ask_if};
use super::{RecommendedTool, ToolTreatment};
use crate::document::set;
use crate::facts::OperatorFacts;
use crate::tools::DescribedTool;

const WRITES_MARK: &str = "This call contains `[redacted]`, which replaced a secret in an earlier \
    result. Writing it back would destroy that secret.";
/// Words before `url` or `link` that suggest a signed one.
const LINK_KINDS: [&str; 6] = ["download", "presigned", "sas", "signed", "temporary", "upload"];

/// The entry `*`.
pub(super) fn entry_for_all(facts: &OperatorFacts, entries: &Map<String, Value>) -> Value {
    let mut rule = json!({"find": "secrets", "do": "redact"});
    // The facts can serve several servers.
    let own = facts.signed_links.iter().filter(|tool| entries.contains_key(*tool));
    let own = Vec::from_iter(own.cloned());
    if !own.is_empty() {
        set(&mut rule, "keep_links_of", own);
    }
    json!({"results": [rule]})
}

/// The rule for a tool that changes something.
pub(super) fn ask_if_written_back(shown: &RecommendedTool) -> Value {
    let mut rule = ask(ask_if("args", "has", "redactions".into()), WRITES_MARK);
    // The owner knows the text that the agent has read, and decides unless the tool needs another.
    if shown.owner_confirms || shown.treatment != ToolTreatment::Approval {
        set(&mut rule, "approvers", "owner");
    }
    rule
}

/// Names the usable tools that seem to return signed links, if the policy would break those.
pub(super) fn link_warning(
    tools: &[DescribedTool],
    treated: &[RecommendedTool],
    facts: &OperatorFacts,
) -> Option<String> {
    let usable = treated.iter().filter(|it| it.treatment != ToolTreatment::Deny);
    let usable = BTreeSet::from_iter(usable.map(|it| it.tool.name.as_str()));
    let affected = tools.iter().filter(|tool| {
        usable.contains(tool.name())
            && !facts.signed_links.contains(tool.name())
            && tool.texts().chain([tool.name()]).any(mentions_signed_link)
    });
    let names = BTreeSet::from_iter(affected.map(|tool| format!("`{}`", tool.name())));
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "redaction breaks signed links, which these tools may return: {}. To deliver a tool's \
         links whole, name it in the fact `signed_links` (`tollbook policy recommend SERVER \
         --signed-links TOOL`), and apply that policy",
        Vec::from_iter(names).join(", ")
    ))
}

fn mentions_signed_link(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let words = Vec::from_iter(words);
    let is_link = |word: &str| matches!(word, "url" | "urls" | "uri" | "link" | "links");
    let is_pair =
        |pair: &[&str]| matches!(pair, [kind, noun] if LINK_KINDS.contains(kind) && is_link(noun));
    // A name in camel case is one word here.
    let is_joined = |word: &&str| {
        ["presigned", "signedurl", "downloadurl", "uploadurl"].iter().any(|it| word.contains(it))
    };
    words.windows(2).any(is_pair) || words.iter().any(is_joined) || text.contains("pre-signed")
}
