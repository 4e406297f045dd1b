//! Recommends a default-deny policy for a list of tools.

mod sending;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::classify::ToolClass::{Destroy, Execute, Money, Read, Secret, Send};
use crate::classify::{ClassifiedTool, Destinations, classify};
use crate::document::{UnwritablePolicy, formatted, name_fault, push, set};
use crate::library::rule::ASK_WITHIN;
use crate::library::{AgentPolicy, KnownTool, LibraryEntry, LibraryMatch};
use crate::sets::GeneratedSets;
use crate::tools::DescribedTool;

/// How long a call waits for approval. Many clients give up after 60 seconds.
const WAIT: &str = "50s";
/// Further sending tools get one short rule, so that the policy stays within its size limit.
const CHECKED_TOOLS_MAX: usize = 64;

/// What a recommended policy does with the calls of a tool.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ToolTreatment {
    /// They pass.
    Allow,
    /// They need approval once the user's agents have read untrusted text.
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
    /// Calls whose destinations are all known need no approval.
    #[serde(default)]
    pub known_values: bool,
    /// The grant's owner can give the approval that `treatment` names.
    #[serde(default)]
    pub owner_confirms: bool,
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

impl Recommendation {
    /// Makes every call that needs approval wait for it.
    pub fn wait_for_approvals(&mut self) -> Result<(), UnwritablePolicy> {
        let mut document: Value = serde_json::from_str(&self.policy).unwrap_or_default();
        let tools = document.get_mut("tools").and_then(Value::as_object_mut);
        let entries = tools.into_iter().flat_map(Map::values_mut);
        let rules = entries.filter_map(|entry| entry.get_mut("deny_if")?.as_array_mut());
        for rule in rules.flatten().filter(|rule| rule.get("ask").is_some()) {
            set(rule, "wait", WAIT);
        }
        self.policy = formatted(&document)?;
        Ok(())
    }
}

impl LibraryEntry {
    /// The entry's policy.
    pub fn policy(&'static self, read_only: bool) -> Result<Recommendation, UnwritablePolicy> {
        render(self.known_tools(), Some(self), &self.name, read_only)
    }
}

impl AgentPolicy {
    /// The policy. It has no classified tools, because its rules decide by the arguments.
    pub fn policy(&self, read_only: bool) -> Result<Recommendation, UnwritablePolicy> {
        Ok(Recommendation {
            policy: formatted(&self.document(read_only))?,
            tools: Vec::new(),
            library: Some(LibraryMatch {
                name: self.name.clone(),
                version: Self::VERSION.to_owned(),
                added: Vec::new(),
                changed: Vec::new(),
                missing: Vec::new(),
                notes: self.notes.clone(),
            }),
        })
    }
}

/// Recommends the library's `guarded` for a hooks server.
pub fn recommend_for_hooks(read_only: bool) -> Result<Recommendation, UnwritablePolicy> {
    let [guarded, _] = AgentPolicy::all();
    guarded.policy(read_only)
}

/// The classes of each tool. The library is used for the tools that it knows.
#[must_use]
pub fn classify_all(tools: &[DescribedTool]) -> Vec<ClassifiedTool> {
    let entry = LibraryEntry::closest(tools);
    tools.iter().map(|tool| known(entry, tool).tool).collect()
}

fn known(entry: Option<&'static LibraryEntry>, tool: &DescribedTool) -> KnownTool {
    let reviewed = entry.and_then(|entry| entry.review(tool));
    reviewed.unwrap_or_else(|| {
        let classes = classify(tool);
        KnownTool {
            destinations: classes.is(Send).then(|| Destinations::of(tool, &classes)).flatten(),
            tool: classes,
            rules: &[],
            is_restricted: false,
        }
    })
}

/// Recommends a policy. With `read_only`, every tool that changes something is denied. The
/// server's name keeps its known IDs apart from those of other servers with the same tools.
pub fn recommend(
    tools: &[DescribedTool],
    server: Option<&str>,
    read_only: bool,
) -> Result<Recommendation, UnwritablePolicy> {
    let entry = LibraryEntry::closest(tools);
    let library = entry.map(|entry| entry.compare(tools));
    let all = tools.iter().map(|tool| known(entry, tool));
    let mut names = Vec::from_iter(tools.iter().map(DescribedTool::name));
    names.sort_unstable();
    let names = names.join(" ");
    let server = server.or_else(|| Some(&entry?.name)).unwrap_or(&names);
    Ok(Recommendation { library, ..render(all, entry, server, read_only)? })
}

fn render(
    tools: impl Iterator<Item = KnownTool>,
    entry: Option<&LibraryEntry>,
    server: &str,
    read_only: bool,
) -> Result<Recommendation, UnwritablePolicy> {
    // If two tools share a name, a call may reach either, so their classes are merged.
    let mut by_name = BTreeMap::<String, KnownTool>::new();
    for known in tools {
        by_name
            .entry(known.tool.name.clone())
            .and_modify(|first| {
                first.tool.merge(&known.tool);
                first.is_restricted &= known.is_restricted;
                first.destinations.take_if(|it| Some(&*it) != known.destinations.as_ref());
            })
            .or_insert(known);
    }
    let (mut entries, mut all) = (Map::new(), Vec::new());
    let (mut sets, mut checked) = (GeneratedSets::new(server), 0);
    for (name, known) in by_name {
        let (tool, rules) = (known.tool, known.rules);
        let rules = Vec::from_iter(rules.iter().flat_map(|rule| rule.of_tool(&name, read_only)));
        let mut shown = treat(tool, known.is_restricted && !read_only, read_only);
        if let Some(fault) = name_fault(&name) {
            leave_out(&mut shown, &fault);
        } else {
            let mut entry = rules_of(&mut shown, &rules);
            if shown.treatment == ToolTreatment::ApprovalAfterReading {
                let destinations = known.destinations.filter(|_| checked < CHECKED_TOOLS_MAX);
                shown.known_values =
                    sending::add_rules(&mut entry, &name, destinations.as_ref(), &mut sets);
                checked += usize::from(shown.known_values);
            }
            entries.insert(name, entry);
        }
        all.push(shown);
    }
    let redact = json!({"results": [{"find": "secrets_v2", "do": "redact"}]});
    entries.insert("*".to_owned(), redact);
    let kind = if read_only { "Read-only" } else { "Recommended" };
    let server = entry.map(|entry| format!(" for {}", entry.title));
    let description =
        format!("{kind} policy{}. Unlisted tools are denied.", server.unwrap_or_default());
    let mut document = json!({"version": "1", "description": description, "default": "deny"});
    sets.write(&mut document);
    without_odd_names(document, entries, all)
}

/// A name that causes a warning is disguised or resembles another. Removes its entry, so that the
/// default denies it.
fn without_odd_names(
    mut document: Value,
    mut entries: Map<String, Value>,
    mut all: Vec<RecommendedTool>,
) -> Result<Recommendation, UnwritablePolicy> {
    loop {
        set(&mut document, "tools", entries.clone());
        let policy = formatted(&document)?;
        let checked = tollbook_policy::check(&policy);
        let before = entries.len();
        for warning in checked.iter().flat_map(tollbook_policy::Policy::warnings) {
            let name = warning.pointer.strip_prefix("/tools/").filter(|it| !it.contains('/'));
            let name = name.unwrap_or_default().replace("~1", "/").replace("~0", "~");
            let found = all.binary_search_by(|one| one.tool.name.cmp(&name)).ok();
            if let Some(shown) = found.and_then(|at| all.get_mut(at)) {
                leave_out(shown, &warning.message);
                entries.remove(&name);
            }
        }
        if entries.len() == before {
            return Ok(Recommendation { policy, tools: all, library: None });
        }
    }
}

fn leave_out(shown: &mut RecommendedTool, reason: &str) {
    (shown.treatment, shown.limit) = (ToolTreatment::Deny, None);
    (shown.known_values, shown.owner_confirms) = (false, false);
    shown.why = format!("left out of the policy: {reason}");
}

fn treat(tool: ClassifiedTool, is_restricted: bool, read_only: bool) -> RecommendedTool {
    let deciding = [Execute, Money, Destroy, Secret, Send].into_iter();
    let deciding = deciding
        .chain(tool.classes.first().copied())
        .filter(|class| !(is_restricted && matches!(class, Execute | Destroy)))
        .find(|class| tool.is(*class));
    let treatment = match deciding {
        _ if read_only && !tool.is(Read) => ToolTreatment::Deny,
        Some(Execute) | None => ToolTreatment::Deny,
        Some(Money | Destroy | Secret) => ToolTreatment::Approval,
        Some(Send) => ToolTreatment::ApprovalAfterReading,
        Some(_) => ToolTreatment::Allow,
    };
    RecommendedTool {
        why: deciding.map(|class| tool.reason(class).to_owned()).unwrap_or_default(),
        owner_confirms: match treatment {
            ToolTreatment::ApprovalAfterReading => true,
            ToolTreatment::Approval => !tool.is(Money) && !tool.is(Secret) && tool.is_personal(),
            ToolTreatment::Allow | ToolTreatment::Deny => false,
        },
        known_values: false,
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
    if shown.treatment == ToolTreatment::Approval {
        push(&mut entry, "deny_if", always_ask(shown));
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
    for label in tool.labels() {
        push(&mut entry, "labels", label.into());
    }
    if !extra.is_empty() {
        shown.why += "; its arguments are checked";
    }
    entry
}

fn always_ask(shown: &RecommendedTool) -> Value {
    let why = match (shown.tool.is(Money), shown.tool.is(Destroy)) {
        (true, _) => "This tool moves money, so it needs approval.",
        (false, true) => "This tool deletes or overwrites data, so it needs approval.",
        (false, false) => "This tool handles credentials, so it needs approval.",
    };
    let mut rule = json!({"ask": ASK_WITHIN, "on_deny": why});
    if shown.owner_confirms {
        set(&mut rule, "approvers", "owner");
    }
    rule
}
