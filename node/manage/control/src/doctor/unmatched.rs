//! Reports active restrictions that match no tool or argument of their servers.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use tollbook_api::Diagnosis;
use tollbook_gate::health::Health;
use tollbook_policy::{FitTolerance, lets_calls_pass};
use tollbook_state::State;

use crate::policy_fit::{ToolView, compare, governed_servers, sentence};

/// The finding of each policy, by a digest of all that it depends on. Comparing parses the policy
/// and the schemas, which is too slow to repeat for every `status`.
#[derive(Clone, Debug, Default)]
pub(super) struct UnmatchedRules(BTreeMap<[u8; 32], Option<Diagnosis>>);

impl UnmatchedRules {
    pub(super) fn updated(&self, state: &State, health: &Health) -> Self {
        let tools_digests = BTreeMap::from_iter(state.servers.iter().map(|server| {
            let mut digest = Sha256::new_with_prefix(state.tools.inventory_hash(server.id));
            health.withdrawn_tools(server.id).iter().for_each(|name| digest.update(name));
            (server.id, digest.finalize())
        }));
        let mut all = BTreeMap::new();
        for policy in state.policies.iter() {
            let servers = governed_servers(state, &policy.name);
            if servers.is_empty() {
                continue;
            }
            let mut key = Sha256::new_with_prefix(policy.digest.0).chain_update(&policy.name);
            servers.iter().filter_map(|id| tools_digests.get(id)).for_each(|it| key.update(it));
            let key = key.finalize().into();
            let found = self.0.get(&key).cloned().unwrap_or_else(|| {
                let view = ToolView::Listed(health);
                let mut found =
                    compare(state, &policy.text, &servers, view, FitTolerance::default());
                found.retain(|finding| lets_calls_pass(finding.code));
                let (first, others) = found.split_first()?;
                let more = match others.len() {
                    0 => String::new(),
                    count => format!(" (and {count} more; see `tollbook policy check --tools`)"),
                };
                Some(Diagnosis::warning("rules", sentence(&policy.name, first) + &more))
            });
            all.insert(key, found);
        }
        Self(all)
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Diagnosis> {
        self.0.values().flatten().cloned()
    }
}
