//! The files that an auditor brings: a policy, and the facts that the log cannot prove.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::value::RawValue;

use tollbook_policy::{CallerClaims, Policy, PolicyStack, Severity};

use crate::history::user_key;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FactsFile {
    users: BTreeMap<String, UserEntry>,
    sets: BTreeMap<String, Vec<String>>,
    checks: HashMap<String, HashMap<String, bool>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct UserEntry {
    groups: Option<Vec<String>>,
    claims: Option<Box<RawValue>>,
}

/// An auditor's own rules.
#[derive(Debug)]
pub struct AuditorPolicy {
    pub(super) policy: PolicyStack,
    /// The tools that it names.
    pub(super) tools: Vec<String>,
    groups: HashMap<String, Vec<String>>,
    claims: HashMap<String, CallerClaims>,
    /// In their normal forms.
    pub(super) sets: HashMap<String, HashSet<String>>,
    /// By check and call: whether it allows the call.
    pub(super) decisions: HashMap<String, HashMap<String, bool>>,
}

fn compiled(text: &str) -> Result<Policy, String> {
    let policy = tollbook_policy::check(text).map_err(|findings| {
        let errors = findings.iter().filter(|finding| finding.severity == Severity::Error);
        let errors = errors.map(|it| format!("line {}: {} ({})", it.line, it.message, it.code));
        Vec::from_iter(errors).join("; ")
    })?;
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).unwrap_or_default();
    if !fields.contains_key("default") {
        return Err("it does not state `default`; write \"allow\" to test only the tools that it \
                    names, or \"deny\" to make each call of another tool an exception"
            .to_owned());
    }
    Ok(policy)
}

impl AuditorPolicy {
    /// Compiles a policy, or says what is wrong with it.
    pub fn new(text: &str) -> Result<Self, String> {
        let document: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
        let tools = document.get("tools").and_then(|tools| tools.as_object());
        let tools = tools.into_iter().flat_map(|tools| tools.keys());
        Ok(Self {
            tools: tools.filter(|name| *name != "*").cloned().collect(),
            policy: PolicyStack::new(Arc::new(compiled(text)?), None, Vec::new()),
            groups: HashMap::new(),
            claims: HashMap::new(),
            sets: HashMap::new(),
            decisions: HashMap::new(),
        })
    }

    /// Adds a file of facts, or says what is wrong with it.
    pub fn supply(&mut self, text: &str) -> Result<(), String> {
        let file: FactsFile = serde_json::from_str(text).map_err(|error| error.to_string())?;
        for (name, UserEntry { groups, claims }) in file.users {
            self.groups.extend(groups.map(|groups| (user_key(&name), groups)));
            if let Some(claims) = claims {
                let claims = CallerClaims::parse(claims.get().to_owned());
                let claims =
                    claims.ok_or_else(|| format!("the claims of `{name}` are not an object"))?;
                self.claims.insert(user_key(&name), claims);
            }
        }
        for (name, values) in file.sets {
            let set = self.policy.own().sets().iter().find(|set| set.name == name);
            let kind =
                set.ok_or_else(|| format!("the policy does not declare the set `{name}`"))?.kind;
            let normal = values.iter().map(|value| {
                let fault = || format!("`{value}` in the set `{name}` is not {}", kind.expected());
                kind.normalize(value).ok_or_else(fault)
            });
            let normal = normal.collect::<Result<_, _>>()?;
            self.sets.insert(name, normal);
        }
        self.decisions = file.checks;
        Ok(())
    }

    /// The policy's warnings, without those about `default`, which are meant for a grant's policy.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let all = self.policy.own().warnings().iter();
        all.filter(|it| !matches!(it.code, "TB-POL-114" | "TB-POL-115"))
            .map(|it| format!("line {} of the policy: {} ({})", it.line, it.message, it.code))
    }

    pub(super) fn groups_of(&self, user: &str) -> Option<&Vec<String>> {
        self.groups.get(&user_key(user))
    }

    pub(super) fn claims_of(&self, user: &str) -> Option<&CallerClaims> {
        self.claims.get(&user_key(user))
    }
}
