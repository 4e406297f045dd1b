//! Recommends a default-deny policy for a list of tools.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::classify::ToolClass::{Destroy, Execute, Money, Read, Secret, Send};
use crate::classify::{ClassifiedTool, classify};
use crate::document::{UnwritablePolicy, condition, formatted, name_fault, push, set};
use crate::library::rule::{ASK_WITHIN, PRIVATE, UNTRUSTED, after_reading};
use crate::library::{KnownTool, LibraryEntry, LibraryMatch};
use crate::tools::DescribedTool;

/// What a recommended policy does with the calls of a tool.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ToolTreatment {
    /// They pass.
    Allow,
    /// They need approval once the user's agents have read untrusted text and private data.
    ApprovalAfterReading,
    /// Each needs approval.
    Approval,
    /// They are denied.
    Deny,
}

impl ToolTreatment {
    /// A short label for table output.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::ApprovalAfterReading => "approval after reading",
            Self::Approval => "approval",
            Self::Deny => "deny",
        }
    }
}

/// What a recommended policy says about one tool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecommendedTool {
    /// Its name and classes.
    #[serde(flatten)]
    pub tool: ClassifiedTool,
    /// What happens to its calls.
    pub treatment: ToolTreatment,
    /// Its rate limit, such as `60 a minute`; null if it is denied.
    pub limit: Option<String>,
    /// Why it is treated so.
    pub why: String,
}

/// A recommended policy, with its reasons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recommendation {
    /// The policy's text.
    pub policy: String,
    /// Ordered by name.
    pub tools: Vec<RecommendedTool>,
    /// The library entry that was used, if there is one for this server.
    pub library: Option<LibraryMatch>,
}

impl LibraryEntry {
    /// The entry's policy.
    pub fn policy(&'static self, read_only: bool) -> Result<Recommendation, UnwritablePolicy> {
        render(self.known_tools(), Some(self), read_only)
    }
}

/// The classes of each tool. The library is used for the tools that it knows.
#[must_use]
pub fn classify_all(tools: &[DescribedTool]) -> Vec<ClassifiedTool> {
    let entry = LibraryEntry::closest(tools);
    tools.iter().map(|tool| known(entry, tool).0).collect()
}

fn known(entry: Option<&'static LibraryEntry>, tool: &DescribedTool) -> KnownTool {
    let reviewed = entry.and_then(|entry| entry.review(tool));
    reviewed.unwrap_or_else(|| (classify(tool), &[]))
}

/// Recommends a policy. With `read_only`, every tool that changes something is denied.
pub fn recommend(
    tools: &[DescribedTool],
    read_only: bool,
) -> Result<Recommendation, UnwritablePolicy> {
    let entry = LibraryEntry::closest(tools);
    let library = entry.map(|entry| entry.compare(tools));
    let all = tools.iter().map(|tool| known(entry, tool));
    Ok(Recommendation {
        library,
        ..render(all, entry, read_only)?
    })
}

fn render(
    tools: impl Iterator<Item = KnownTool>,
    entry: Option<&LibraryEntry>,
    read_only: bool,
) -> Result<Recommendation, UnwritablePolicy> {
    // If two tools share a name, a call may reach either, so their classes are merged.
    let mut by_name = BTreeMap::<String, KnownTool>::new();
    for (tool, rules) in tools {
        let known = by_name.entry(tool.name.clone());
        known
            .and_modify(|it| it.0.merge(&tool))
            .or_insert((tool, rules));
    }
    let (mut entries, mut all) = (Map::new(), Vec::new());
    for (name, (tool, rules)) in by_name {
        let rules = Vec::from_iter(rules.iter().flat_map(|rule| rule.of_tool(&name, read_only)));
        let mut shown = treat(tool, read_only);
        match name_fault(&name) {
            Some(fault) => leave_out(&mut shown, &fault),
            None => drop(entries.insert(name, rules_of(&mut shown, &rules))),
        }
        all.push(shown);
    }
    let redact = json!({"results": [{"find": "secrets_v2", "do": "redact"}]});
    entries.insert("*".to_owned(), redact);
    let kind = if read_only {
        "Read-only"
    } else {
        "Recommended"
    };
    let server = entry.map(|entry| format!(" for {}", entry.title));
    let description = format!(
        "{kind} policy{}. Unlisted tools are denied.",
        server.unwrap_or_default()
    );
    let mut document = json!({"version": "1", "description": description, "default": "deny"});
    // A name that causes a warning is disguised or resembles another. Remove its entry, so that the
    // default denies it.
    loop {
        set(&mut document, "tools", entries.clone());
        let policy = formatted(&document)?;
        let checked = tollbook_policy::check(&policy);
        let before = entries.len();
        for warning in checked.iter().flat_map(tollbook_policy::Policy::warnings) {
            let name = warning
                .pointer
                .strip_prefix("/tools/")
                .filter(|it| !it.contains('/'));
            let name = name
                .unwrap_or_default()
                .replace("~1", "/")
                .replace("~0", "~");
            let found = all.binary_search_by(|one| one.tool.name.cmp(&name)).ok();
            if let Some(shown) = found.and_then(|at| all.get_mut(at)) {
                leave_out(shown, &warning.message);
                entries.remove(&name);
            }
        }
        if entries.len() == before {
            return Ok(Recommendation {
                policy,
                tools: all,
                library: None,
            });
        }
    }
}

fn leave_out(shown: &mut RecommendedTool, reason: &str) {
    (shown.treatment, shown.limit) = (ToolTreatment::Deny, None);
    shown.why = format!("left out of the policy: {reason}");
}

fn treat(tool: ClassifiedTool, read_only: bool) -> RecommendedTool {
    let deciding = [Execute, Money, Destroy, Secret, Send].into_iter();
    let deciding = deciding
        .chain(tool.classes.first().copied())
        .find(|class| tool.is(*class));
    let treatment = match deciding {
        _ if read_only && !tool.is(Read) => ToolTreatment::Deny,
        Some(Execute) | None => ToolTreatment::Deny,
        Some(Money | Destroy | Secret) => ToolTreatment::Approval,
        Some(Send) => ToolTreatment::ApprovalAfterReading,
        Some(_) => ToolTreatment::Allow,
    };
    RecommendedTool {
        why: deciding
            .map(|class| tool.reason(class).to_owned())
            .unwrap_or_default(),
        tool,
        treatment,
        limit: None,
    }
}

/// The tool's entry in the policy.
fn rules_of(shown: &mut RecommendedTool, extra: &[Value]) -> Value {
    let (tool, mut entry) = (&shown.tool, json!({}));
    if shown.treatment == ToolTreatment::Deny {
        let message = match tool.is(Execute) {
            true => "This tool runs commands or code, which this policy does not allow.",
            false => "This tool makes changes, and this policy is read-only.",
        };
        return json!({"deny": message});
    }
    for rule in extra {
        push(&mut entry, "deny_if", rule.clone());
    }
    for rule in approval_rules(tool, shown.treatment) {
        push(&mut entry, "deny_if", rule);
    }
    let (counter, max, window) = match shown.treatment {
        ToolTreatment::Approval => ("approved_calls", 60, "hour"),
        _ if tool.is(Read) => ("reads", 300, "minute"),
        ToolTreatment::ApprovalAfterReading => ("sends", 120, "hour"),
        ToolTreatment::Allow | ToolTreatment::Deny => ("writes", 60, "minute"),
    };
    let limit = json!({"counter": counter, "window": window, "scope": "grant", "max": max});
    push(&mut entry, "limits", limit);
    let article = if window == "hour" { "an" } else { "a" };
    shown.limit = Some(format!("{max} {article} {window}"));
    for (label, applies) in [(PRIVATE, tool.private), (UNTRUSTED, tool.untrusted)] {
        if applies {
            push(&mut entry, "labels", label.into());
        }
    }
    if !extra.is_empty() {
        shown.why += "; its arguments are checked";
    }
    entry
}

fn approval_rules(tool: &ClassifiedTool, treatment: ToolTreatment) -> Vec<Value> {
    let ask = |all: &[Value], why| json!({"conditions": all, "ask": ASK_WITHIN, "on_deny": why});
    match treatment {
        ToolTreatment::Allow | ToolTreatment::Deny => Vec::new(),
        ToolTreatment::ApprovalAfterReading => {
            let why = "After reading untrusted text and private data, sending needs approval.";
            vec![ask(&after_reading(), why)]
        }
        ToolTreatment::Approval => {
            let why = match (tool.is(Money), tool.is(Destroy)) {
                (true, _) => "This tool moves money, so it needs approval.",
                (false, true) => "This tool deletes or overwrites data, so it needs approval.",
                (false, false) => "This tool handles credentials, so it needs approval.",
            };
            // One rule for calls with arguments and one for calls without; together they match all.
            let always = [true, false].map(|has| [condition("args", "exists", has)]);
            always.iter().map(|when| ask(when, why)).collect()
        }
    }
}
