//! The facts that only an operator knows, with which a recommended policy asks less often.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};
use thiserror::Error;

use crate::classify::{ClassifiedTool, ToolClass};

/// The decimal places that amounts may have.
pub(crate) const DECIMALS: u8 = 6;
/// A counter holds 2^53 units.
const AMOUNT_MAX: f64 = 9e9;
const LISTED_MAX: usize = 64;

/// Facts about an organisation. One set can serve all of its servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OperatorFacts {
    /// Mail to these domains, and reading their sites, needs no approval.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub domains: BTreeSet<String>,
    /// Absolute paths on the server. Files below them can be changed and deleted without approval.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub work_folders: BTreeSet<String>,
    /// The largest amount of one call that needs no approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_amount: Option<Number>,
    /// The sum of a user's amounts in one day that needs no approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daily_budget: Option<Number>,
    /// For tools that move money without naming an amount: what a call counts as.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub costs: BTreeMap<String, Number>,
    /// Classes that replace those of these tools.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, BTreeSet<ToolClass>>,
}

/// Why facts cannot be used.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct InvalidFacts(String);

impl OperatorFacts {
    /// Reads JSON with facts, or a policy that was generated with some.
    pub fn parse(text: &str) -> Result<Self, InvalidFacts> {
        let invalid = |error: serde_json::Error| InvalidFacts(error.to_string());
        let whole: Value = serde_json::from_str(text).map_err(invalid)?;
        match whole.pointer("/generated/facts") {
            Some(facts) => Self::deserialize(facts).map_err(invalid),
            None if whole.get("tools").is_some() => {
                Err(InvalidFacts("this policy was not generated with facts".to_owned()))
            }
            None => serde_json::from_str(text).map_err(invalid),
        }
    }

    /// The facts of a policy, if it was generated for this server.
    #[must_use]
    pub fn kept_in(policy: &str, server: &str) -> Option<Self> {
        let whole: Value = policy.contains("\"generated\"").then(|| policy.parse().ok())??;
        let generated =
            whole.get("generated").filter(|it| it.get("server") == Some(&server.into()));
        Self::deserialize(generated?.get("facts")?).ok()
    }

    /// Adds newer facts. Their numbers and classes replace these.
    pub fn add(&mut self, newer: Self) {
        let Self { domains, work_folders, max_amount, daily_budget, costs, classes } = newer;
        self.domains.extend(domains);
        self.work_folders.extend(work_folders);
        self.max_amount = max_amount.or_else(|| self.max_amount.take());
        self.daily_budget = daily_budget.or_else(|| self.daily_budget.take());
        self.costs.extend(costs);
        self.classes.extend(classes);
    }

    /// Brings the facts into their usual spelling, and checks them.
    pub fn checked(mut self) -> Result<Self, InvalidFacts> {
        let fail = |why: String| Err(InvalidFacts(why));
        let domains =
            self.domains.iter().map(|it| it.trim().trim_start_matches('@').to_lowercase());
        self.domains = domains.collect();
        let folders = self.work_folders.iter().map(|it| match it.trim_end_matches('/') {
            "" => it.clone(),
            folder => folder.to_owned(),
        });
        self.work_folders = folders.collect();
        if self.domains.len().max(self.work_folders.len()) > LISTED_MAX {
            return fail(format!("give at most {LISTED_MAX} domains, and as many work folders"));
        }
        if let Some(domain) = self.domains.iter().find(|it| !is_domain(it)) {
            return fail(format!("{domain:?} is not a domain; write one such as `example.com`"));
        }
        if let Some(folder) = self.work_folders.iter().find(|it| !is_folder(it)) {
            let form = "an absolute path below `/`, without `.` or `..`, such as `/srv/work`";
            return fail(format!("{folder:?} is not a work folder; give {form}"));
        }
        let mut amounts =
            self.max_amount.iter().chain(&self.daily_budget).chain(self.costs.values());
        if let Some(amount) =
            amounts.find(|it| !it.as_f64().is_some_and(|it| it > 0.0 && it <= AMOUNT_MAX))
        {
            return fail(format!("the amount {amount} is not above 0 and at most {AMOUNT_MAX}"));
        }
        if self.max_amount.is_some() != self.daily_budget.is_some()
            || (self.max_amount.is_none() && !self.costs.is_empty())
        {
            return fail("for money, give both `max_amount` and `daily_budget`".to_owned());
        }
        match self.classes.iter().find(|(_, classes)| classes.is_empty()) {
            Some((tool, _)) => {
                fail(format!("the tool {tool:?} has no class; give `read` or `write`"))
            }
            None => Ok(self),
        }
    }

    /// Replaces a tool's classes. Its results keep their labels.
    pub(crate) fn correct(&self, tool: &mut ClassifiedTool) -> bool {
        let Some(classes) = self.classes.get(&tool.name) else {
            return false;
        };
        (tool.classes, tool.reasons) = Default::default();
        let base =
            if classes.contains(&ToolClass::Read) { ToolClass::Read } else { ToolClass::Write };
        for class in classes.iter().copied().chain([base]) {
            tool.add(class, "the facts say so");
        }
        // Whatever a read returns may come from an outsider.
        tool.untrusted |= tool.is(ToolClass::Read);
        true
    }

    /// One sentence for each fact, with the protection that it gives up.
    pub(crate) fn trade_offs(
        &self,
        read_only: bool,
        has_tool: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let list =
            |all: &BTreeSet<String>| Vec::from_iter(all.iter().map(String::as_str)).join(", ");
        let mut all = Vec::new();
        if !self.domains.is_empty() {
            all.push(format!(
                "Addresses and sites of {} need no approval. A hijacked agent can mislead a \
                 colleague, give them access, or send data to an attacker's account there.",
                list(&self.domains)
            ));
        }
        if !self.work_folders.is_empty() && !read_only {
            all.push(format!(
                "Files in {} can be overwritten and deleted without approval, also whole \
                 folders with their repositories. Keep a copy, and let no link lead out of them.",
                list(&self.work_folders)
            ));
        }
        let money = self.max_amount.as_ref().zip(self.daily_budget.as_ref());
        if let Some((amount, budget)) = money.filter(|_| !read_only) {
            all.push(format!(
                "Amounts up to {amount} need no approval, until a user has spent {budget} in a UTC \
                 day. A hijacked agent can spend that much each day. All currencies and units \
                 count alike."
            ));
        }
        for (tool, cost) in self.costs.iter().filter(|(tool, _)| has_tool(tool)) {
            all.push(format!(
                "Unless it names an amount, a call of `{tool}` counts as {cost}, whatever it \
                 really moves or ends."
            ));
        }
        for (tool, _) in self.classes.iter().filter(|(tool, _)| has_tool(tool)) {
            all.push(format!("`{tool}` has your classes, even if its definition changes."));
        }
        let named = self.costs.keys().chain(self.classes.keys());
        let absent = BTreeSet::from_iter(named.filter(|tool| !has_tool(tool)).cloned());
        if !absent.is_empty() {
            all.push(format!("The facts name tools that this server lacks: {}.", list(&absent)));
        }
        all
    }
}

fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
    };
    let is_address = text.bytes().all(|it| it.is_ascii_digit() || it == b'.');
    text.contains('.') && text.split('.').all(is_label) && !is_address
}

fn is_folder(text: &str) -> bool {
    let below = text.strip_prefix('/');
    below.is_some_and(|it| it.split('/').all(|name| !matches!(name, "" | "." | "..")))
}
