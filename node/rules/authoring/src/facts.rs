//! The facts that only an operator knows, with which a recommended policy asks less often.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};
use thiserror::Error;

use crate::classify::{ClassifiedTool, ToolClass};
use crate::roles::ToolRoles;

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
    /// The folder from which the server resolves relative paths.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_folder: Option<String>,
    /// The largest amount of one call that needs no approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_amount: Option<Number>,
    /// The sum of a user's amounts in one day that needs no approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daily_budget: Option<Number>,
    /// The currency of those amounts, such as `EUR`. Calls in another one need approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
    /// For tools that move money without naming an amount: what a call counts as.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub costs: BTreeMap<String, Number>,
    /// Classes that replace those of these tools.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, BTreeSet<ToolClass>>,
    /// Roles that replace the guesses for these tools. An empty list of arguments removes a role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub roles: BTreeMap<String, ToolRoles>,
    /// The tools whose signed links are delivered with their signatures.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub signed_links: BTreeSet<String>,
}

/// Why facts cannot be used.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct InvalidFacts(pub(crate) String);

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

    /// Adds newer facts. Their numbers, classes and roles replace these.
    pub fn add(&mut self, newer: Self) {
        self.domains.extend(newer.domains);
        self.work_folders.extend(newer.work_folders);
        self.base_folder = newer.base_folder.or_else(|| self.base_folder.take());
        self.max_amount = newer.max_amount.or_else(|| self.max_amount.take());
        self.daily_budget = newer.daily_budget.or_else(|| self.daily_budget.take());
        self.currency = newer.currency.or_else(|| self.currency.take());
        self.costs.extend(newer.costs);
        self.signed_links.extend(newer.signed_links);
        self.classes.extend(newer.classes);
        for (tool, roles) in newer.roles {
            let kept = self.roles.entry(tool).or_default();
            kept.retain(|role, _| !role.is_run() || !roles.keys().any(|it| it.is_run()));
            kept.extend(roles);
        }
    }

    /// Brings the facts into their usual spelling, and checks them.
    pub fn checked(mut self) -> Result<Self, InvalidFacts> {
        let fail = |why: String| Err(InvalidFacts(why));
        let domains =
            self.domains.iter().map(|it| it.trim().trim_start_matches('@').to_lowercase());
        self.domains = domains.collect();
        let trimmed = |text: &String| match text.trim_end_matches('/') {
            "" => text.clone(),
            folder => folder.to_owned(),
        };
        self.work_folders = self.work_folders.iter().map(trimmed).collect();
        self.base_folder = self.base_folder.as_ref().map(trimmed);
        self.currency = self.currency.map(|code| code.trim().to_ascii_uppercase());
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
        if let Some(base) = &self.base_folder
            && (self.work_folders.is_empty() || !(base == "/" || is_folder(base)))
        {
            return fail(format!(
                "the base folder {base:?} needs a work folder, and must be absolute"
            ));
        }
        let is_code = |it: &str| it.len() == 3 && it.bytes().all(|it| it.is_ascii_uppercase());
        if let Some(code) = self.currency.as_ref().filter(|it| !is_code(it)) {
            return fail(format!("{code:?} is not a currency's code; write one such as `EUR`"));
        }
        let mut amounts =
            self.max_amount.iter().chain(&self.daily_budget).chain(self.costs.values());
        if let Some(amount) =
            amounts.find(|it| !it.as_f64().is_some_and(|it| it > 0.0 && it <= AMOUNT_MAX))
        {
            return fail(format!("the amount {amount} is not above 0 and at most {AMOUNT_MAX}"));
        }
        if self.max_amount.is_some() != self.daily_budget.is_some()
            || (self.max_amount.is_none() && (!self.costs.is_empty() || self.currency.is_some()))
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

    /// The work folders, and the relative paths that lead into them from the base folder.
    pub(crate) fn writable_paths(&self) -> BTreeSet<&str> {
        fn below<'p>(path: &'p str, folder: &str) -> Option<&'p str> {
            let rest = path.strip_prefix(folder.trim_end_matches('/'))?;
            rest.strip_prefix('/').or_else(|| rest.is_empty().then_some("."))
        }
        let relative = self.work_folders.iter().filter_map(|folder| {
            let base = self.base_folder.as_ref()?;
            below(base, folder).map(|_| ".").or_else(|| below(folder, base))
        });
        self.work_folders.iter().map(String::as_str).chain(relative).collect()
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
