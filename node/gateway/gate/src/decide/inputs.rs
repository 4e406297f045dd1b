//! Looks up the facts about the caller and the time that a policy reads.

use std::sync::Arc;

use tollbook_audit::fits;
use tollbook_audit::limits::GROUPS_BYTES_MAX;
use tollbook_mcp::ToolCall;
use tollbook_policy::{CallInputs, CallerClaims, ConditionEdition, PolicyStack};
use tollbook_raft::Replica;
use tollbook_state::command::{CallId, DecisionInputs, RELEASE_1_1, RELEASE_1_2, RELEASE_2_0};
use tollbook_state::groups_digest;
use tollbook_upstream::broker::Broker;

use crate::grants::Grant;

const _: () = assert!(ConditionEdition::SECOND_FROM == RELEASE_1_1);
const _: () = assert!(ConditionEdition::THIRD_FROM == RELEASE_1_2);
const _: () = assert!(ConditionEdition::FOURTH_FROM == RELEASE_2_0);

/// The inputs of one call.
#[derive(Debug)]
pub(crate) struct ResolvedInputs {
    pub(crate) call: CallId,
    /// What the policy is evaluated on.
    pub(crate) values: CallInputs,
    /// The same for the intent. The ledger adds the encrypted claims.
    pub(crate) recorded: DecisionInputs,
}

/// Where the inputs of a grant's calls come from.
#[derive(Clone, Copy)]
pub(super) struct InputSources<'a> {
    pub(super) replica: &'a Replica,
    pub(super) broker: &'a Arc<dyn Broker>,
    pub(super) grant: &'a Grant,
    pub(super) edition: ConditionEdition,
}

impl InputSources<'_> {
    /// `None` for a policy without rules on the caller or the time.
    #[inline]
    pub(super) fn resolve(
        self,
        policy: &PolicyStack,
        call: CallId,
        tool: &ToolCall<'_>,
    ) -> Option<Box<ResolvedInputs>> {
        policy.reads_inputs().then(|| Box::new(self.look_up(policy, call, tool)))
    }

    /// The values to evaluate a policy on.
    pub(super) fn values(self, resolved: Option<&ResolvedInputs>) -> &CallInputs {
        resolved.map_or_else(|| CallInputs::unknown(self.edition), |resolved| &resolved.values)
    }

    /// An input that is too large for the record is unknown, because the decision could not be
    /// repeated.
    #[inline(never)]
    fn look_up(self, policy: &PolicyStack, call: CallId, tool: &ToolCall<'_>) -> ResolvedInputs {
        let Self { replica, broker, grant, edition } = self;
        let needed = policy.needed_inputs(&tool.name);
        let mut is_asserted = false;
        let (owner, all_groups, are_current) = replica.read(|state| {
            let owner = state.grants.get(&grant.id).and_then(|it| it.owner.clone());
            let member = if needed.groups { owner.as_deref() } else { None };
            let groups = state.groups_for_rules(member);
            // A sign-in by ID-JAG keeps no stored claims up to date, and maybe no groups.
            let sign_in = grant.sign_in();
            let assertion =
                sign_in.and_then(|(under, _)| state.senders.sign_in_assertion(&under.id));
            is_asserted = assertion.is_some();
            let is_provisioned = |owner| state.has_only_scim_groups(owner);
            let are_current = assertion.is_none_or(|it| it.has_groups)
                || owner.as_deref().is_some_and(is_provisioned);
            (owner, groups, are_current)
        });
        let current_groups = if are_current { all_groups.as_deref() } else { None };
        let (groups, groups_text) = current_groups
            .and_then(|all| {
                let relevant = policy.relevant_groups(&tool.name, tool.arguments, all);
                let text = serde_json::to_string(&relevant).ok()?;
                fits(&text, GROUPS_BYTES_MAX).then_some((relevant, text))
            })
            .unzip();
        let time = needed.time.then(|| policy.local_time(replica.now().0));
        let time = time.flatten();
        let claims = (!needed.claims.is_empty()).then(|| {
            // Only a sign-in keeps a user's stored claims up to date.
            let stored = if is_asserted {
                None
            } else {
                grant.sign_in().and_then(|_| broker.user_claims(owner.as_deref()?))
            };
            let value_of = |name: &str| match grant.claims() {
                Some(verified) => Some(verified.get(name)?.to_string()),
                None => Some(stored.as_ref()?.get(name)?.to_string()),
            };
            CallerClaims::select(&needed.claims, &value_of)
        });
        ResolvedInputs {
            call,
            values: CallInputs {
                name: owner.clone().filter(|name| !name.is_empty()),
                groups,
                claims,
                time,
                edition,
                ..CallInputs::default()
            },
            recorded: DecisionInputs {
                owner,
                groups_digest: needed.groups.then(|| groups_digest(all_groups.as_deref())),
                groups: groups_text,
                time: time.map(|time| (time.micros(), time.to_string())),
                claims: None,
            },
        }
    }
}
