//! Recommends a default-deny policy for a list of tools.

mod asking;
mod corrections;
mod exceptions;
mod paying;
mod redaction;
mod running;
mod sending;
mod trade_offs;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use self::corrections::{correct, known};
use self::exceptions::ApprovalException;
use crate::classify::ToolClass::{self, Destroy, Execute, Money, Read, Secret, Send, Write};
use crate::classify::{ClassifiedTool, DestinationCheck, ToolSubjects};
use crate::document::{UnwritablePolicy, formatted, name_fault, push, set};
use crate::facts::OperatorFacts;
use crate::library::rule::ASK_WITHIN;
use crate::library::{AgentPolicy, KnownTool, LibraryEntry, LibraryMatch};
use crate::roles::{ArgumentRole, ToolRoles};
use crate::sets::GeneratedSets;
use crate::tools::DescribedTool;

/// How long a call waits for approval. Many clients give up after 60 seconds.
const WAIT: &str = "50s";
/// Further sending tools get one short rule, so that the policy stays within its size limit.
const CHECKED_TOOLS_MAX: usize = 64;
/// The same for shell tools, whose list of commands is long.
const SHELL_TOOLS_MAX: usize = 4;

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
    /// Each needs approval, unless the tool has an exception.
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
    /// The calls that are exempt from `approval`, such as `the statement only reads`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unless: Option<String>,
    /// The grant's owner can give the approval that `treatment` names.
    #[serde(default)]
    pub owner_confirms: bool,
    /// The arguments that have a role. Facts can replace them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub roles: ToolRoles,
    /// Its rate limit, such as `60 a minute`; null if it is denied.
    pub limit: Option<String>,
    /// Why it is treated so.
    pub why: String,
}

/// A recommended policy, with its reasons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recommendation {
    /// The policy's text.
    pub policy: String,
    /// Ordered by name.
    pub tools: Vec<RecommendedTool>,
    /// The library entry that was used, if there is one for this server.
    pub library: Option<LibraryMatch>,
    /// The facts that it was generated with.
    #[serde(default)]
    pub facts: OperatorFacts,
    /// What each fact gives up.
    #[serde(default)]
    pub trade_offs: Vec<String>,
    /// Facts that allow far more than is usually meant, and tools whose links would be broken.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The tools that change something and are allowed, only because no rule found a danger.
    #[serde(default)]
    pub unrecognised: Vec<String>,
}

/// The entries of a policy, before it is checked.
struct DraftedEntries {
    entries: Map<String, Value>,
    all: Vec<RecommendedTool>,
    unrecognised: Vec<String>,
    sets: GeneratedSets,
}

/// What a policy is generated for.
#[derive(Clone, Copy)]
struct PolicyRequest<'a> {
    entry: Option<&'a LibraryEntry>,
    /// Keeps the server's known IDs apart from those of other servers with the same tools.
    server: &'a str,
    read_only: bool,
    facts: &'a OperatorFacts,
}

impl Recommendation {
    /// Makes every call that needs approval wait for it.
    pub fn wait_for_approvals(&mut self) -> Result<(), UnwritablePolicy> {
        let mut document: Value = serde_json::from_str(&self.policy).unwrap_or_default();
        let tools = document.get_mut("tools").and_then(Value::as_object_mut);
        let entries = tools.into_iter().flat_map(Map::values_mut);
        let fields = entries.filter_map(Value::as_object_mut).flat_map(Map::values_mut);
        let rules = fields.filter_map(Value::as_array_mut);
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
        let facts = &OperatorFacts::default();
        let request = PolicyRequest { entry: Some(self), server: &self.name, read_only, facts };
        render(draft(self.known_tools(), request), request)
    }
}

impl AgentPolicy {
    /// The policy. It has no classified tools, because its rules decide by the arguments.
    pub fn policy(&self, read_only: bool) -> Result<Recommendation, UnwritablePolicy> {
        self.recommendation(&self.document(read_only, false))
    }

    /// The form that [allows pull requests](Self::can_allow_pull_requests).
    pub fn policy_with_pull_requests(&self) -> Result<Recommendation, UnwritablePolicy> {
        self.recommendation(&self.document(false, true))
    }

    fn recommendation(&self, document: &Value) -> Result<Recommendation, UnwritablePolicy> {
        Ok(Recommendation {
            policy: formatted(document)?,
            library: Some(LibraryMatch {
                name: self.name.clone(),
                version: Self::VERSION.to_owned(),
                added: Vec::new(),
                changed: Vec::new(),
                missing: Vec::new(),
                notes: self.notes.clone(),
            }),
            ..Recommendation::default()
        })
    }
}

/// Recommends the library's `guarded` for a hooks server.
pub fn recommend_for_hooks(read_only: bool) -> Result<Recommendation, UnwritablePolicy> {
    let [guarded, ..] = AgentPolicy::all();
    guarded.policy(read_only)
}

/// The classes of each tool. The library is used for the tools that it knows.
#[must_use]
pub fn classify_all(tools: &[DescribedTool]) -> Vec<ClassifiedTool> {
    let entry = LibraryEntry::closest(tools, "");
    tools.iter().map(|tool| known(entry, tool, "").tool).collect()
}

/// Recommends a policy. With `read_only`, every tool that changes something is denied.
pub fn recommend(
    tools: &[DescribedTool],
    server: Option<&str>,
    read_only: bool,
) -> Result<Recommendation, UnwritablePolicy> {
    recommend_with(tools, server, read_only, &OperatorFacts::default())
}

/// The same with facts, which the policy then keeps. They must be
/// [checked](OperatorFacts::checked), and [fit](OperatorFacts::fit) the tools.
pub fn recommend_with(
    tools: &[DescribedTool],
    server: Option<&str>,
    read_only: bool,
    facts: &OperatorFacts,
) -> Result<Recommendation, UnwritablePolicy> {
    let entry = LibraryEntry::closest(tools, server.unwrap_or_default());
    let library = entry.map(|entry| entry.compare(tools));
    let all = Vec::from_iter(tools.iter().map(|tool| {
        let mut known = known(entry, tool, server.unwrap_or_default());
        correct(&mut known, tool, facts);
        known
    }));
    let mut names = Vec::from_iter(tools.iter().map(DescribedTool::name));
    names.sort_unstable();
    let joined = names.join(" ");
    let server = server.or_else(|| Some(&entry?.name)).unwrap_or(&joined);
    let request = PolicyRequest { entry, server, read_only, facts };
    let drafted = draft(all.iter().cloned(), request);
    let changed_by = |remove: &dyn Fn(&mut OperatorFacts)| {
        let mut fewer = facts.clone();
        remove(&mut fewer);
        let other = draft(all.iter().cloned(), PolicyRequest { facts: &fewer, ..request }).entries;
        let tools = drafted.all.iter().map(|shown| &shown.tool);
        tools.filter(|it| drafted.entries.get(&it.name) != other.get(&it.name)).cloned().collect()
    };
    let mut warnings = trade_offs::warnings(facts);
    warnings.extend(redaction::link_warning(tools, &drafted.all, facts));
    Ok(Recommendation {
        library,
        facts: facts.clone(),
        trade_offs: trade_offs::of(facts, |tool| names.binary_search(&tool).is_ok(), changed_by),
        warnings,
        ..render(drafted, request)?
    })
}

/// If two tools share a name, a call may reach either, so their classes are merged.
fn by_name(tools: impl Iterator<Item = KnownTool>) -> BTreeMap<String, KnownTool> {
    let mut by_name = BTreeMap::<String, KnownTool>::new();
    for known in tools {
        by_name
            .entry(known.tool.name.clone())
            .and_modify(|first| {
                first.tool.merge(&known.tool);
                first.is_restricted &= known.is_restricted;
                first.destinations.take_if(|it| Some(&*it) != known.destinations.as_ref());
                if first.subjects != known.subjects {
                    first.subjects = ToolSubjects::default();
                }
            })
            .or_insert(known);
    }
    by_name
}

fn draft(
    tools: impl Iterator<Item = KnownTool>,
    PolicyRequest { server, read_only, facts, .. }: PolicyRequest<'_>,
) -> DraftedEntries {
    let mut entries = Map::new();
    let mut all = Vec::new();
    let mut unrecognised = Vec::new();
    let mut sets = GeneratedSets::new(server);
    let mut checked = 0;
    let mut shells = 0;
    for (name, mut known) in by_name(tools) {
        let rules = Vec::from_iter(known.rules.iter().flat_map(|it| it.of_tool(&name, read_only)));
        known.subjects.retain(|role| known.tool.is(ToolClass::of_role(role)));
        let is_shell = !known.subjects.named(ArgumentRole::Shell).is_empty();
        shells += usize::from(is_shell);
        known.subjects.retain(|role| role != ArgumentRole::Shell || shells <= SHELL_TOOLS_MAX);
        let recipient = known.destinations.iter().filter_map(|it| it.recipient.as_ref());
        let recipient = recipient.map(|path| path.trim_end_matches("[*]").to_owned()).collect();
        known.subjects.replace(&ToolRoles::from([(ArgumentRole::Recipient, recipient)]));
        let mut shown = treat(known.tool, known.is_restricted && !read_only, is_shell, read_only);
        if let Some(fault) = name_fault(&name) {
            leave_out(&mut shown, &fault);
            all.push(shown);
            continue;
        }
        shown.roles = known.subjects.roles().clone();
        let asks = shown.treatment == ToolTreatment::Approval;
        let exception =
            asks.then(|| ApprovalException::of(&shown.tool, &known.subjects, facts, &mut sets));
        let mut entry = rules_of(&mut shown, &rules, exception.flatten());
        // The rules for what a tool runs also keep it from sending.
        let amount = known.subjects.money().map(|it| it.name.clone());
        let sends = shown.tool.is(Send) && !shown.tool.is(Execute);
        let may_send = shown.unless.is_some() && (sends || amount.is_some());
        if may_send || shown.treatment == ToolTreatment::ApprovalAfterReading {
            let mut destinations =
                if checked < CHECKED_TOOLS_MAX { known.destinations } else { None };
            // The budget has tested the amount, which need not be a known value too.
            let amount = if may_send { amount } else { None };
            let check = destinations.as_mut().zip(amount);
            if let Some(check) = check.and_then(|(all, name)| all.arguments.get_mut(&name)) {
                *check = DestinationCheck::Harmless;
            }
            shown.known_values = sending::add_rules(
                &mut entry,
                &name,
                destinations.as_ref(),
                &facts.domains,
                &mut sets,
            );
            checked += usize::from(shown.known_values);
        }
        if shown.treatment == ToolTreatment::Allow && shown.tool.is(Write) && !known.is_reviewed {
            unrecognised.push(name.clone());
        }
        show_argument_rules(&mut shown, &rules);
        entries.insert(name, entry);
        all.push(shown);
    }
    DraftedEntries { entries, all, unrecognised, sets }
}

/// A tool is not shown as allowed if a rule of its library entry can ask.
fn show_argument_rules(shown: &mut RecommendedTool, rules: &[Value]) {
    let asking = Vec::from_iter(rules.iter().filter(|rule| rule.get("ask").is_some()));
    if shown.treatment == ToolTreatment::Allow && !asking.is_empty() {
        // Only the rules that wait for untrusted text name the owner.
        shown.owner_confirms = asking.iter().all(|rule| rule.get("approvers").is_some());
        shown.treatment = match shown.owner_confirms {
            true => ToolTreatment::ApprovalAfterReading,
            false => ToolTreatment::Approval,
        };
        shown.unless = Some("its arguments are ordinary".to_owned());
    }
}

fn render(
    DraftedEntries { mut entries, all, unrecognised, sets }: DraftedEntries,
    PolicyRequest { entry, server, read_only, facts }: PolicyRequest<'_>,
) -> Result<Recommendation, UnwritablePolicy> {
    entries.insert("*".to_owned(), redaction::entry_for_all(facts, &entries));
    let kind = if read_only { "Read-only" } else { "Recommended" };
    let title = entry.map(|entry| format!(" for {}", entry.title));
    let description =
        format!("{kind} policy{}. Unlisted tools are denied.", title.unwrap_or_default());
    let mut document = json!({"version": "1", "description": description, "default": "deny"});
    if *facts != OperatorFacts::default() {
        // Offline, the server has no name but its list of tools.
        let server = Some(server).filter(|name| !name.contains(' '));
        set(&mut document, "generated", json!({"server": server, "facts": facts}));
    }
    sets.write(&mut document);
    Ok(Recommendation { unrecognised, ..without_odd_names(document, entries, all)? })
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
            return Ok(Recommendation { policy, tools: all, ..Recommendation::default() });
        }
    }
}

fn leave_out(shown: &mut RecommendedTool, reason: &str) {
    (shown.treatment, shown.limit) = (ToolTreatment::Deny, None);
    shown.unless = None;
    (shown.known_values, shown.owner_confirms) = (false, false);
    shown.why = format!("left out of the policy: {reason}");
}

fn treat(
    tool: ClassifiedTool,
    is_restricted: bool,
    is_shell: bool,
    read_only: bool,
) -> RecommendedTool {
    let deciding = [Execute, Money, Destroy, Secret, Send].into_iter();
    let deciding = deciding
        .chain(tool.classes.first().copied())
        .filter(|class| !(is_restricted && matches!(class, Execute | Destroy)))
        .find(|class| tool.is(*class));
    let treatment = match deciding {
        _ if read_only && !tool.is(Read) => ToolTreatment::Deny,
        None => ToolTreatment::Deny,
        Some(Execute | Money | Destroy | Secret) => ToolTreatment::Approval,
        Some(Send) => ToolTreatment::ApprovalAfterReading,
        Some(_) => ToolTreatment::Allow,
    };
    RecommendedTool {
        why: deciding.map(|class| tool.reason(class).to_owned()).unwrap_or_default(),
        owner_confirms: match treatment {
            ToolTreatment::ApprovalAfterReading => true,
            ToolTreatment::Approval if tool.is(Money) || tool.is(Secret) => false,
            ToolTreatment::Approval if tool.is(Execute) => is_shell,
            ToolTreatment::Approval => tool.is_personal(),
            ToolTreatment::Allow | ToolTreatment::Deny => false,
        },
        known_values: false,
        unless: None,
        roles: ToolRoles::new(),
        tool,
        treatment,
        limit: None,
    }
}

/// The tool's entry in the policy.
fn rules_of(
    shown: &mut RecommendedTool,
    extra: &[Value],
    exception: Option<ApprovalException>,
) -> Value {
    let tool = &shown.tool;
    let mut entry = json!({});
    if shown.treatment == ToolTreatment::Deny {
        return json!({"deny": "This tool makes changes, and this policy is read-only."});
    }
    if !tool.is(Read) {
        // First, so that its message is the one that the approver sees.
        push(&mut entry, "deny_if", redaction::ask_if_written_back(shown));
    }
    for rule in extra {
        push(&mut entry, "deny_if", rule.clone());
    }
    let mut asking = Vec::new();
    if let Some(ApprovalException { unless, rules, budget, only }) = exception {
        (shown.unless, asking) = (Some(unless.to_owned()), rules);
        budget.into_iter().for_each(|limit| push(&mut entry, "limits", limit));
        if let Some(mut names) = only {
            names.retain(|name| name != sending::CLIENT_ARGUMENT);
            names.push(sending::CLIENT_ARGUMENT.to_owned());
            set(&mut entry, "only", names);
        }
    } else if shown.treatment == ToolTreatment::Approval {
        asking.push(always_ask(tool));
    }
    for mut rule in asking {
        if shown.owner_confirms {
            set(&mut rule, "approvers", "owner");
        }
        push(&mut entry, "deny_if", rule);
    }
    let (counter, max, window) = match shown.treatment {
        _ if shown.unless.is_some() && !tool.is(Send) => ("writes", 60, "minute"),
        ToolTreatment::Approval => ("approved_calls", 60, "hour"),
        _ if tool.is(Read) => ("reads", 300, "minute"),
        ToolTreatment::ApprovalAfterReading => ("sends", 120, "hour"),
        ToolTreatment::Allow | ToolTreatment::Deny => ("writes", 60, "minute"),
    };
    let article = if window == "hour" { "an" } else { "a" };
    let message = format!("At most {max} {} {article} {window}.", counter.replace('_', " "));
    let limit = json!({
        "counter": counter, "window": window, "scope": "grant", "max": max, "on_deny": message,
    });
    push(&mut entry, "limits", limit);
    shown.limit = Some(format!("{max} {article} {window}"));
    for label in tool.labels() {
        push(&mut entry, "labels", label.into());
    }
    if !extra.is_empty() {
        shown.why += "; its arguments are checked";
    }
    entry
}

fn always_ask(tool: &ClassifiedTool) -> Value {
    let reasons = [
        (Execute, "runs commands or code"),
        (Money, "moves money"),
        (Destroy, "deletes or overwrites data"),
    ];
    let why = reasons.into_iter().find_map(|(class, why)| tool.is(class).then_some(why));
    let why = why.unwrap_or("handles credentials");
    json!({"ask": ASK_WITHIN, "on_deny": format!("This tool {why}, so it needs approval.")})
}
