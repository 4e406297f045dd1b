//! Follows approval requests from the call that was denied, through the approvers' decisions, to
//! the call that passed.

use std::collections::{BTreeSet, HashMap};

use tollbook_policy::Ask;

use super::records::{CheckedApproval, CheckedIntent};
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::history::{History, ObjectKind, ObjectState, user_key};

/// An approval that is given late can still be used for this long.
const GRACE_US: u64 = 15 * 60 * 1_000_000;
/// An upper bound on a request's lifetime: a rule waits at most a week.
pub(super) const REQUEST_LIFE_US: u64 = 8 * 24 * 3_600_000_000;
/// The number of requests above which used and expired ones are dropped.
const REQUESTS_KEPT: usize = 1 << 16;

/// A grant ID and a request ID.
pub(super) type ApprovalKey = (String, String);

/// Identifies the call that the approvers saw.
#[derive(Debug, PartialEq, Eq)]
struct RequestedCall {
    tool: Option<String>,
    policy: Option<String>,
    definition: Option<String>,
}

impl RequestedCall {
    fn of(intent: &CheckedIntent<'_>) -> Self {
        Self {
            tool: intent.tool.as_deref().map(String::from),
            policy: intent
                .policy
                .as_ref()
                .map(|policy| (*policy.digest).to_owned()),
            definition: intent.tool_definition.as_deref().map(String::from),
        }
    }
}

#[derive(Debug)]
struct TrackedRequest {
    first_attempt: String,
    asked_at: u64,
    call: RequestedCall,
    /// The digest of the first attempt's arguments, if they are known.
    arguments: Option<[u8; 32]>,
    /// Each approver with the index and the time of the approval.
    approvals: Vec<(String, u64, u64)>,
    rejected_by: Option<String>,
    used_by: Option<String>,
}

/// The approval that an allowed call requires.
#[derive(Clone, Copy, Debug)]
pub(super) struct ApprovalNeed<'a> {
    /// The first rule that requires approval.
    pub(super) rule: &'a str,
    /// The highest approver count and the shortest timeout among all such rules.
    pub(super) ask: Ask,
    /// The digest of the call's arguments, if they are known.
    pub(super) arguments: Option<[u8; 32]>,
    /// Whether the request may be older than the records.
    pub(super) may_be_earlier: bool,
}

#[derive(Debug, Default)]
pub(super) struct ApprovalLedger {
    requests: HashMap<ApprovalKey, TrackedRequest>,
    /// How many requests the last cleanup left.
    left: usize,
}

pub(super) fn request_key(intent: &CheckedIntent<'_>) -> Option<ApprovalKey> {
    Some((
        (*intent.grant).to_owned(),
        intent.request.as_deref()?.to_owned(),
    ))
}

impl ApprovalLedger {
    /// Registers a call that was denied pending approval. A repeated attempt changes nothing.
    pub(super) fn asked(&mut self, intent: &CheckedIntent<'_>, arguments: Option<[u8; 32]>) {
        let Some(key) = request_key(intent) else {
            return;
        };
        let is_live = |request: &TrackedRequest| {
            request.used_by.is_none() && intent.t.saturating_sub(request.asked_at) < REQUEST_LIFE_US
        };
        if self.requests.len() > REQUESTS_KEPT.max(2 * self.left) {
            // An in-flight call may still release its approval, so retain a used one for an hour.
            let is_recent = |request: &TrackedRequest| {
                let last = request.approvals.last();
                last.is_some_and(|(.., t)| intent.t.saturating_sub(*t) < 4 * GRACE_US)
            };
            self.requests
                .retain(|_, request| is_live(request) || is_recent(request));
            self.left = self.requests.len();
        }
        if !self.requests.get(&key).is_some_and(is_live) {
            let request = TrackedRequest {
                first_attempt: (*intent.call).to_owned(),
                asked_at: intent.t,
                call: RequestedCall::of(intent),
                arguments,
                approvals: Vec::new(),
                rejected_by: None,
                used_by: None,
            };
            self.requests.insert(key, request);
        }
    }

    /// Registers an approver's decision. An approval of another call, policy or definition is
    /// ignored.
    pub(super) fn decided(&mut self, index: u64, approval: CheckedApproval) {
        let Some(request) = self.requests.get_mut(&(approval.grant, approval.request)) else {
            return;
        };
        if approval.decision != "approve" {
            request.rejected_by = Some(approval.user);
        } else if request.first_attempt == approval.call
            && request.call.policy == Some(approval.policy_digest)
            && request.call.definition == approval.tool_definition
        {
            request.approvals.push((approval.user, index, approval.t));
        }
    }

    /// Checks the approval of an allowed call.
    pub(super) fn check(
        &self,
        (index, intent): (u64, &CheckedIntent<'_>),
        need: ApprovalNeed<'_>,
        history: &History,
        found: &mut CallFindings,
    ) {
        let rule = need.rule;
        let Some(key) = request_key(intent) else {
            let reason = format!("the rule `{rule}` requires approval, and it had none");
            return found.violates(ViolationKind::Approval, reason);
        };
        let mut fault = |fault: String| {
            found.violates(
                ViolationKind::Approval,
                format!("approval request `{}` {fault}", key.1),
            );
        };
        let request = self.requests.get(&key);
        // If the first attempt is not in the records, a later one was mistaken for it.
        let is_cut = |request: &&TrackedRequest| {
            need.may_be_earlier && !is_id_of(&key.1, &request.first_attempt)
        };
        let Some(request) = request.filter(|request| !is_cut(request)) else {
            if need.may_be_earlier {
                return found.cannot_check(UncheckedReason::ApprovalRecords);
            }
            return fault("does not exist, or was already used".to_owned());
        };
        let mut has_unknown_roles = false;
        let approvers = request.approvers(intent, need.ask, history, |user| {
            let role = may_approve(history, user, (index, intent.t));
            has_unknown_roles |= role.is_none();
            role != Some(false)
        });
        let arguments = request.arguments.zip(need.arguments);
        if let Some(call) = &request.used_by {
            fault(format!("was already used by call {call}"));
        } else if let Some(user) = &request.rejected_by {
            fault(format!("was rejected by `{user}`"));
        } else if request.call != RequestedCall::of(intent) {
            fault("was for another tool, tool definition or policy".to_owned());
        } else if arguments.is_some_and(|(approved, sent)| approved != sent) {
            fault("was for other arguments".to_owned());
        } else if approvers.count < usize::from(need.ask.approver_count) {
            let (count, needed) = (approvers.count, need.ask.approver_count);
            fault(format!(
                "had {count} of the {needed} valid approvals that the rule `{rule}` requires"
            ));
        } else if intent.t >= approvers.until {
            fault("had expired".to_owned());
        } else if arguments.is_none() {
            found.cannot_check(UncheckedReason::ApprovedArguments);
        }
        if has_unknown_roles {
            found.cannot_check(UncheckedReason::ApproverRoles);
        }
    }

    /// Marks the approval as used by an allowed call, whether or not it could be checked.
    pub(super) fn used(&mut self, key: &ApprovalKey, call: &str) {
        if let Some(request) = self.requests.get_mut(key) {
            request.used_by.get_or_insert_with(|| call.to_owned());
        }
    }

    /// Releases the approval of a call that did not run.
    pub(super) fn freed(&mut self, key: &ApprovalKey, call: &str) {
        if let Some(request) = self.requests.get_mut(key) {
            request.used_by.take_if(|user| user == call);
        }
    }
}

/// The approvals that count, and when they expire.
struct ValidApprovals {
    count: usize,
    until: u64,
}

impl TrackedRequest {
    /// Counts different approvers who decided in time, have the role, and do not own the grant.
    fn approvers(
        &self,
        intent: &CheckedIntent<'_>,
        ask: Ask,
        history: &History,
        mut has_role: impl FnMut(&str) -> bool,
    ) -> ValidApprovals {
        let loosely = |name: &str| name.trim().to_lowercase();
        let owner = intent.owner.as_deref().map(loosely);
        let wait = u64::from(ask.seconds) * 1_000_000;
        let (mut approvers, mut until) = (BTreeSet::new(), self.asked_at.saturating_add(wait));
        // A partial export does not show which other users have had a name.
        let users = (!history.is_partial()).then(|| history.users());
        let owner_id = users.and_then(|users| Some(&users.owner_of(&intent.grant)?.id));
        for (user, index, t) in &self.approvals {
            let id = users.and_then(|users| Some(&users.holder_at(user, *index)?.id));
            let is_owner = Some(loosely(user)) == owner || (id.is_some() && id == owner_id);
            if *t < until && !is_owner && has_role(user) {
                approvers.insert(id.cloned().unwrap_or_else(|| loosely(user)));
                if approvers.len() >= usize::from(ask.approver_count) {
                    until = until.max(t.saturating_add((until - self.asked_at).min(GRACE_US)));
                }
            }
        }
        ValidApprovals {
            count: approvers.len(),
            until,
        }
    }
}

/// Whether a user could approve calls at this index and time, if the log says so.
fn may_approve(history: &History, user: &str, (index, t): (u64, u64)) -> Option<bool> {
    match history.state(ObjectKind::Role, &user_key(user), index).0 {
        ObjectState::Exists(role) => Some(
            matches!(role.get("role"), Some("approver" | "administrator"))
                && role.time("expires").ok()?.is_none_or(|end| t < end),
        ),
        ObjectState::Absent => Some(false),
        ObjectState::Unknown => None,
    }
}

/// Whether the gateway can have derived this request ID from this call: its letters are a part of
/// the SHA-256 of the call's ID.
fn is_id_of(request: &str, call: &str) -> bool {
    use sha2::Digest as _;
    const LETTERS: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
    let id = tollbook_audit::unhex_all(&call.replace('-', "")).unwrap_or_default();
    let digest = sha2::Sha256::digest(id);
    let letters = digest
        .iter()
        .filter_map(|byte| LETTERS.get(usize::from(byte & 31)));
    letters
        .copied()
        .map(char::from)
        .collect::<String>()
        .contains(request)
}
