//! What a load test's calls need of a policy's rate limits. A short run ends before it has used up
//! a limit, and would otherwise report a rate that its users cannot keep up.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollbook_load::report::LimitDemand;
use tollbook_load::steps::PolicyLimit;
use tollbook_policy::{Policy, Verdict, Window};

use crate::commands::policy::call::OfflineCall;

/// Sums what the calls add to each counter of a policy and its guardrails.
pub(super) struct DemandMeter {
    policies: Vec<Arc<Policy>>,
    /// By the policy's index, the counter, its scope and its maximum.
    charged: BTreeMap<(usize, String, &'static str, u64), f64>,
    calls: u64,
}

impl DemandMeter {
    pub(super) const fn new(policies: Vec<Arc<Policy>>) -> Self {
        Self { policies, charged: BTreeMap::new(), calls: 0 }
    }

    /// Counts only a call that is allowed whatever came before it, so the sums are lower bounds.
    pub(super) fn add(&mut self, call: &OfflineCall) {
        self.calls += 1;
        let permits = self.policies.iter().map(|policy| {
            match policy.decide(&call.tool(), call.arguments()) {
                Verdict::Allow(permit) if permit.deferred().is_empty() => Some(permit),
                Verdict::Allow(_) | Verdict::Deny(_) => None,
            }
        });
        let permits: Vec<_> = permits.collect::<Option<_>>().unwrap_or_default();
        for (index, (policy, permit)) in self.policies.iter().zip(permits).enumerate() {
            for charge in permit.charges() {
                // Longer windows are quotas, which a peak may well exceed.
                let limit = policy.limits().get(charge.limit as usize);
                if let Some(limit) = limit.filter(|limit| limit.window == Window::Minute) {
                    let key = (index, limit.counter.clone(), limit.scope.name(), limit.max);
                    *self.charged.entry(key).or_default() += charge.amount.unwrap_or(0) as f64;
                }
            }
        }
    }

    pub(super) fn demands(&self) -> Vec<LimitDemand> {
        let window = Window::Minute.name();
        Vec::from_iter(self.charged.iter().map(|((_, counter, scope, max), amount)| LimitDemand {
            counter: counter.clone(),
            limit: PolicyLimit { max: *max, window: window.to_owned(), scope: (*scope).to_owned() },
            per_call: amount / self.calls as f64,
        }))
    }
}
