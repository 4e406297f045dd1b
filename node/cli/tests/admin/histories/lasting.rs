//! What a revocation, a removal or a lock has stopped stays stopped until a change names it. Files
//! that merely still have an entry do not name it.

use std::collections::BTreeMap;

use tollbook_kit::issuer::word;

use super::assertions::{Comparison, Violation, differences};
use super::calls::{GRANT_CALLER, Observation, Observations, ProbeKey};

#[derive(Debug, Default)]
pub(super) struct StoppedAccess {
    /// Entries of `Inventory::access`, each with the request that has removed it.
    removed: BTreeMap<String, String>,
    /// The probes with a grant's token or a JWT, each with the words that end its stop.
    probes: BTreeMap<ProbeKey, Vec<String>>,
}

const fn passes(observation: &Observation) -> bool {
    matches!(observation, Observation::Ran(_) | Observation::NeedsApproval)
}

/// The kinds of entries that a change with this template takes away for good.
fn removed_kinds(template: &str) -> &'static [&'static str] {
    if template.starts_with("DELETE grants/$grant/servers") {
        &["server "]
    } else if template.starts_with("DELETE owners/") {
        &["owned "]
    } else if ["DELETE grants/", "DELETE admins/", "POST access/decisions"]
        .iter()
        .any(|start| template.starts_with(start))
    {
        &["grant ", "role "]
    } else {
        &[]
    }
}

impl StoppedAccess {
    pub(super) fn follow_objects(&mut self, comparison: &Comparison<'_>) -> Vec<Violation> {
        let Comparison { change, before, after } = comparison;
        let request = change.text.lines().next().unwrap_or_default();
        if let Some(path) = request.strip_suffix("/allow") {
            let offboarding = path.replace("POST", "DELETE");
            self.removed.retain(|_, removal| *removal != offboarding);
        }
        let back = self.removed.extract_if(.., |entry, _| after.access.contains(entry));
        let back = Vec::from_iter(back.filter(|_| change.template.contains("/apply")));
        let kinds = removed_kinds(change.template);
        let gone = before.access.difference(&after.access);
        let gone = gone.filter(|entry| kinds.iter().any(|kind| entry.starts_with(kind)));
        self.removed.extend(gone.map(|entry| (entry.clone(), request.to_owned())));
        let violation = |(entry, request)| {
            ("files bring back what was taken away", format!("{entry}, after `{request}`"))
        };
        back.into_iter().map(violation).collect()
    }

    pub(super) fn follow_probes(
        &mut self,
        comparison: &Comparison<'_>,
        before: &Observations,
        after: &Observations,
    ) -> Vec<Violation> {
        let change = comparison.change;
        self.probes.retain(|_, words| !words.iter().any(|word| change.text.contains(word)));
        let back = self.probes.extract_if(.., |key, _| after.get(key).is_some_and(passes));
        let found = Vec::from_iter(
            back.map(|(key, _)| ("a stopped call passes unnamed", format!("{key:?}"))),
        );
        let Some(words) = ending_words(comparison) else {
            return found;
        };
        for (key, old, new) in differences(before, after) {
            let has_token = key.caller.as_ref().is_some_and(|it| it.starts_with(GRANT_CALLER));
            if has_token && passes(old) && !passes(new) {
                self.probes.insert(key.clone(), words.clone());
            }
        }
        found
    }
}

/// `None` unless the change is a revocation, a removal or a lock.
fn ending_words(Comparison { change, before, after }: &Comparison<'_>) -> Option<Vec<String>> {
    if change.template.starts_with("POST locks") {
        let new =
            after.locks.iter().find(|lock| before.locks.iter().all(|it| it["id"] != lock["id"]));
        // A lock on a user or a grant does not cover another grant for the same workload.
        return Some(vec![word(&new?["id"]).to_owned(), "POST grants".to_owned()]);
    }
    let is_removal = !removed_kinds(change.template).is_empty();
    is_removal.then(|| ["POST grants", "/allow"].map(String::from).into())
}
