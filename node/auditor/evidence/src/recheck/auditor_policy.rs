//! The files that an auditor brings: a policy, and the facts that the log cannot prove.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::value::RawValue;

use tollbook_audit::text_files::without_mark;
use tollbook_policy::json::line_and_column;
use tollbook_policy::{CallerClaims, Policy, PolicyStack, Severity, folded};

use crate::auditor_files::{parse_json, read_json};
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
    /// Every string of the policy.
    texts: HashSet<String>,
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

/// The line of a JSON string.
fn line_of(text: &str, string: &str) -> u32 {
    line_and_column(text, text.rfind(&format!("\"{string}\"")).unwrap_or(0)).0
}

/// A name with a stray space would match nothing, and so hide an exception.
fn check_unpadded<'n>(
    text: &str,
    mut names: impl Iterator<Item = &'n String>,
) -> Result<(), String> {
    names.find(|name| name.trim() != **name).map_or(Ok(()), |padded| {
        Err(format!("line {}: `{padded}` has a space at one end; remove it", line_of(text, padded)))
    })
}

fn strings_of(json: &str) -> HashSet<String> {
    let parsed = parse_json(without_mark(json), 1);
    parsed.iter().flat_map(|json| json.root().strings()).map(String::from).collect()
}

impl AuditorPolicy {
    /// Conditions compare exactly, so another spelling of a group or claim hides an exception.
    fn check_spellings(&self, text: &str, supplied: &HashSet<String>) -> Result<(), String> {
        check_unpadded(text, supplied.iter())?;
        let own = HashMap::<_, _>::from_iter(self.texts.iter().map(|it| (folded(it), it)));
        let others = supplied.iter().filter(|it| !self.texts.contains(*it));
        let similar = others.filter_map(|it| Some((it, own.get(&folded(it))?))).min();
        similar.map_or(Ok(()), |(given, wanted)| {
            let line = line_of(text, given);
            Err(format!(
                "line {line}: `{given}` differs from the policy's `{wanted}` only in letter case \
                 or Unicode form; spell both alike"
            ))
        })
    }

    /// Compiles a policy, or says what is wrong with it.
    pub fn new(text: &str) -> Result<Self, String> {
        Ok(Self {
            policy: PolicyStack::new(Arc::new(compiled(text)?), None, Vec::new()),
            texts: strings_of(text),
            groups: HashMap::new(),
            claims: HashMap::new(),
            sets: HashMap::new(),
            decisions: HashMap::new(),
        })
    }

    /// Adds a file of facts, or says what is wrong with it.
    pub fn supply(&mut self, text: &str) -> Result<(), String> {
        let file: FactsFile = read_json(text)?;
        let mut users = HashSet::new();
        let mut supplied = HashSet::new();
        for (name, UserEntry { groups, claims }) in file.users {
            check_unpadded(text, [&name].into_iter())?;
            supplied.extend(groups.iter().flatten().cloned());
            supplied.extend(claims.iter().flat_map(|claims| strings_of(claims.get())));
            if !users.insert(user_key(&name)) {
                let line = line_of(text, &name);
                return Err(format!("line {line}: the user `{name}` is listed twice; merge both"));
            }
            self.groups.extend(groups.map(|groups| (user_key(&name), groups)));
            if let Some(claims) = claims {
                let claims = CallerClaims::parse(claims.get().to_owned());
                let claims =
                    claims.ok_or_else(|| format!("the claims of `{name}` are not an object"))?;
                self.claims.insert(user_key(&name), claims);
            }
        }
        self.check_spellings(text, &supplied)?;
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
        check_unpadded(
            text,
            file.checks.iter().flat_map(|(name, calls)| calls.keys().chain([name])),
        )?;
        self.decisions = file.checks;
        Ok(())
    }

    /// The policy's warnings, without those that are meant for a grant's policy: about `default`,
    /// and about missing arguments, which the paper counts.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let all = self.policy.own().warnings().iter();
        all.filter(|it| !matches!(it.code, "TB-POL-108" | "TB-POL-114" | "TB-POL-115"))
            .map(|it| format!("line {} of the policy: {} ({})", it.line, it.message, it.code))
    }

    pub(super) fn groups_of(&self, user: &str) -> Option<&Vec<String>> {
        self.groups.get(&user_key(user))
    }

    pub(super) fn claims_of(&self, user: &str) -> Option<&CallerClaims> {
        self.claims.get(&user_key(user))
    }
}
