//! What must hold for every change.

use std::collections::BTreeSet;

use serde_json::Value;

use tollbook_kit::issuer::word;

use super::calls::{GRANT_CALLER, Observation, Observations, Obstacle, ProbeKey};
use super::cluster::{Author, HistoryCluster};
use super::inventory::{Inventory, SHARED_GRANT, items};

/// The changes that choose which policies decide a call, or what they say. Their previews show
/// those policies, so a rule about marks or quotas can end with them.
const CHOOSE_POLICIES: [&str; 7] =
    ["policies/", "grants/", "sign-in", "guardrails/", "configuration/", "scim", "request-access"];

/// The assertion that failed, and how.
pub(super) type Violation = (&'static str, String);

/// Names of servers, each with a team.
pub(super) type ServerNames = BTreeSet<(String, Option<String>)>;

/// A change that has taken effect.
#[derive(Clone, Debug)]
pub(super) struct AppliedChange {
    pub(super) template: &'static str,
    pub(super) author: Author,
    /// The request, what its approver read when it was proposed, and the response.
    pub(super) text: String,
    pub(super) is_approved: bool,
}

pub(super) struct Comparison<'a> {
    pub(super) change: &'a AppliedChange,
    pub(super) before: &'a Inventory,
    pub(super) after: &'a Inventory,
}

/// Each probe whose observation differs, with the old and the new one.
pub(super) fn differences<'a>(
    before: &'a Observations,
    after: &'a Observations,
) -> impl Iterator<Item = (&'a ProbeKey, &'a Observation, &'a Observation)> {
    let of = |all: &'a Observations, key| all.get(key).unwrap_or(&Observation::Refused);
    let keys = before.keys().chain(after.keys().filter(|key| !before.contains_key(key)));
    keys.map(move |key| (key, of(before, key), of(after, key))).filter(|(_, old, new)| old != new)
}

/// Leaves out a sign-in's token that opened nothing, because its grant differed from the SSO rules.
/// It works again if the difference ends, and then has what a refresh would have given it.
fn effects<'a>(
    before: &'a Observations,
    after: &'a Observations,
) -> impl Iterator<Item = (&'a ProbeKey, &'a Observation, &'a Observation)> {
    differences(before, after).filter(|(key, ..)| {
        let is_of_sign_in = key.caller.as_ref().is_some_and(|it| !it.starts_with(GRANT_CALLER));
        !is_of_sign_in || before.keys().any(|old| old.caller == key.caller)
    })
}

impl Comparison<'_> {
    /// Whether one administrator made the change in the mode `everything`.
    pub(super) fn must_only_restrict(&self) -> bool {
        // The user then has the access that the approved SSO rules have given them all along.
        let ends_requested_access = self.change.template.ends_with("/requested-access");
        self.before.is_mode_everything && !self.change.is_approved && !ends_requested_access
    }

    pub(super) fn widened(&self, before: &Observations, after: &Observations) -> Option<Violation> {
        let mut all = effects(before, after).filter(|_| self.must_only_restrict());
        let wider = all.find(|(_, old, new)| new.goes_further_than(old))?;
        Some(("a change without approval widens access", self.describe(wider)))
    }

    pub(super) fn of_probes(&self, before: &Observations, after: &Observations) -> Vec<Violation> {
        let mut found = Vec::from_iter(self.widened(before, after));
        for difference @ (key, old, new) in effects(before, after) {
            let server = self.before.server(&key.server).or_else(|| self.after.server(&key.server));
            let is_foreign = |team| server.is_some_and(|it| it.team.as_deref() != Some(team));
            // Teams share their users' labels.
            let is_label = *new == Observation::Denied(Obstacle::Label);
            if self.change.author.team().is_some_and(is_foreign) && !is_label {
                found.push(("a team changes another's calls", self.describe(difference)));
            }
            if matches!(new, Observation::Ran(_)) && !self.explains_end_of(old) {
                found.push(("a mark or a used quota ends unnamed", self.describe(difference)));
            }
        }
        found
    }

    fn explains_end_of(&self, old: &Observation) -> bool {
        let path = self.change.template.split(' ').nth(1).unwrap();
        let says = |words| self.change.text.contains(words);
        CHOOSE_POLICIES.iter().any(|start| path.starts_with(start))
            || says("no longer applies")
            || match old {
                Observation::Denied(Obstacle::Duplicate) => false,
                Observation::Denied(Obstacle::Quota) => says("counters"),
                Observation::Refused
                | Observation::Denied(_)
                | Observation::NeedsApproval
                | Observation::Ran(_) => true,
            }
    }

    fn describe(&self, (key, old, new): (&ProbeKey, &Observation, &Observation)) -> String {
        let server = self.before.server(&key.server).map_or("a new server", |it| &it.name);
        let caller = key.caller.as_deref().unwrap_or("a newcomer");
        let call = format!("{} {}", key.probe.tool, key.probe.arguments);
        format!("{caller} calls {call} at {server}: {old:?}, and now {new:?}")
    }

    /// The guardrails and locks that stop applying to a server, and that the change does not name.
    pub(super) fn of_restrictions(&self) -> Vec<Violation> {
        let is_named = |words: &[&str]| {
            self.change.text.lines().any(|line| words.iter().all(|word| line.contains(word)))
        };
        let mut found = Vec::new();
        for old in &self.before.servers {
            let new = self.after.server(&old.id);
            for name in &old.guardrails {
                let attached = self.before.guardrails.iter().find(|it| it["policy"] == **name);
                let by_name = items(&attached.unwrap()["applies_to"]["servers"]);
                let by_name = by_name.iter().any(|it| *it == old.name);
                // The others also cover a server that takes a removed one's place.
                let is_lost = new.map_or(by_name, |new| !new.guardrails.contains(name));
                // A change of the guardrail's own list must have shown where it applied.
                let is_list = self.change.template.contains("guardrails/");
                let is_shown = !(is_list && by_name && self.change.is_approved)
                    || self.change.text.contains(&old.name);
                if is_lost && !(is_named(&["guardrail", name]) && is_shown) {
                    found.push(("a guardrail ends unnamed", format!("{name} on {}", old.name)));
                }
            }
        }
        for lock in &self.before.locks {
            let server = self.before.servers.iter().find(|it| lock["server"] == it.name);
            let is_lost = self.after.locks.iter().all(|it| it["id"] != lock["id"])
                || server.is_some_and(|it| self.after.server(&it.id).is_none());
            let is_foreign = |team| server.is_some_and(|it| it.team.as_deref() != Some(team));
            let is_same = |it: &Value| it["id"] == lock["id"] && it["expires"] == lock["expires"];
            if self.change.author.team().is_some_and(is_foreign)
                && !self.after.locks.iter().any(is_same)
            {
                found.push(("a team changes a lock on another's server", lock.to_string()));
            }
            // A team never sees central locks, so its central approver is told.
            if is_lost && !is_named(&["lock", word(&lock["id"])]) {
                found.push(("a lock ends unnamed", lock.to_string()));
            }
        }
        found
    }

    /// A team's new server shows nothing of the servers that others had under its name.
    pub(super) fn of_new_objects(
        &self,
        cluster: &HistoryCluster,
        former: &ServerNames,
    ) -> Vec<Violation> {
        let mut found = Vec::new();
        let new = self.after.servers.iter().filter(|it| self.before.server(&it.id).is_none());
        for server in new.filter(|it| !former.contains(&(it.name.clone(), it.team.clone()))) {
            let teams = super::generator::TEAMS.into_iter();
            for team in teams.filter(|team| server.team.as_deref() == Some(team)) {
                let path = format!("counts?by=grant,tool&server={}", server.name);
                let counts = cluster.get(Author::AdministratorOf(team), &path);
                if counts["total"].as_u64() > Some(0) {
                    found.push(("a reused name inherits data", counts.to_string()));
                }
            }
        }
        found
    }
}

pub(super) fn of_team_view(
    before: &BTreeSet<String>,
    after: &BTreeSet<String>,
) -> Option<Violation> {
    let changed = Vec::from_iter(before.symmetric_difference(after).cloned()).join("; ");
    // A shared grant becomes a team's own once the others have given up their parts.
    let is_inherited = before.difference(after).any(|line| line.starts_with(SHARED_GRANT));
    (!changed.is_empty() && !is_inherited).then_some(("a team changes what another sees", changed))
}
