//! Follows approval requests from the call that was denied, through the approvers' decisions, to
//! the call that passed.

use std::collections::{BTreeSet, HashMap};

use tollbook_policy::Deferred;
use tollbook_policy::PolicyStack;
use tollbook_policy::{ApproverKind, ApproverList, Ask};

use super::auditor_policy::AuditorPolicy;
use super::records::{CheckedApproval, CheckedIntent};
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::history::{History, ObjectKind, ObjectState, RecordedChange, user_key};

/// An approval that is given late can still be used for this long.
const GRACE_US: u64 = 15 * 60 * 1_000_000;
/// An upper bound on a request's lifetime: a rule waits at most a week.
pub(super) const REQUEST_LIFE_US: u64 = 8 * 24 * 3_600_000_000;
/// Stands for the owner in a client's confirmation, if the grant has none.
const UNNAMED_CLIENT_USER: &str = "(client)";
/// The number of requests above which used and expired ones are dropped.
const REQUESTS_KEPT: usize = 1 << 16;
/// An approval that remembers values is at least this. One in the client never does.
const WEAKEST_ASK: Ask = Ask {
    seconds: u32::MAX,
    approver_count: 1,
    approver: ApproverKind::SignedInOwner,
    wait_seconds: 0,
    approved_by: None,
};

/// A grant ID and a request ID.
pub(super) type ApprovalKey = (String, String);

/// Identifies the call that the approvers saw.
#[derive(Debug, PartialEq, Eq)]
struct RequestedCall {
    tool: Option<String>,
    policy: Option<String>,
    guardrails: Vec<String>,
    definition: Option<String>,
}

impl RequestedCall {
    fn of(intent: &CheckedIntent<'_>) -> Self {
        Self {
            tool: intent.tool.as_deref().map(String::from),
            policy: intent.policy.as_ref().map(|policy| (*policy.digest).to_owned()),
            guardrails: intent.context.guardrails.iter().map(|(_, digest)| digest.into()).collect(),
            definition: intent.tool_definition.as_deref().map(String::from),
        }
    }
}

#[derive(Debug)]
struct GivenApproval {
    user: String,
    index: u64,
    t: u64,
    /// The strictest requirement that its `owner_confirm` record meets, if it has one.
    confirmation: Option<ApproverKind>,
    /// The groups that its `approver_group` records name.
    groups: Vec<String>,
}

#[derive(Debug)]
struct TrackedRequest {
    /// The name of the grant's owner at the first attempt.
    owner: Option<String>,
    first_attempt: String,
    server: String,
    asked_at: u64,
    call: RequestedCall,
    /// The digest of the first attempt's arguments, if they are known.
    arguments: Option<[u8; 32]>,
    approvals: Vec<GivenApproval>,
    rejected_by: Option<String>,
    used_by: Option<String>,
    /// That call has ended with a result, and a later input round resumes it.
    is_paused: bool,
}

/// The approval that an allowed call requires.
#[derive(Clone, Debug)]
pub(super) struct ApprovalNeed<'a> {
    /// The first rule that requires approval.
    pub(super) rule: String,
    /// The approval that satisfies all such rules.
    pub(super) ask: Ask,
    /// The approvers that those rules name, each with the number of their votes that is needed.
    pub(super) named: Vec<(&'a ApproverList, u8)>,
    /// The digest of the call's arguments, if they are known.
    pub(super) arguments: Option<[u8; 32]>,
    /// Whether the request may be older than the records.
    pub(super) may_be_earlier: bool,
    /// The IDs of the users whose marks keep them from approving.
    pub(super) barred: Vec<String>,
    /// Set if the rules are an auditor's. The records name only groups that the gateway's rules do.
    pub(super) auditor: Option<&'a AuditorPolicy>,
}

impl<'a> ApprovalNeed<'a> {
    pub(super) const fn of(rule: String, ask: Ask) -> Self {
        Self {
            rule,
            ask,
            named: Vec::new(),
            arguments: None,
            may_be_earlier: false,
            barred: Vec::new(),
            auditor: None,
        }
    }

    /// Adds the requirement of a rule that matches.
    pub(super) fn add(&mut self, policy: &'a PolicyStack, rule: &Deferred, ask: Ask) {
        self.ask = self.ask.and(ask);
        self.named.extend(policy.approvers_of(rule).map(|list| (list, ask.approver_count)));
    }
}

#[derive(Debug, Default)]
pub(super) struct ApprovalLedger {
    requests: HashMap<ApprovalKey, TrackedRequest>,
    /// How many requests the last cleanup left.
    left: usize,
    /// The `owner_confirm` and `approver_group` records since the last `approval` record.
    proofs: Vec<RecordedChange>,
}

pub(super) fn request_key(intent: &CheckedIntent<'_>) -> Option<ApprovalKey> {
    Some(((*intent.grant).to_owned(), intent.request.as_deref()?.to_owned()))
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
                last.is_some_and(|last| intent.t.saturating_sub(last.t) < 4 * GRACE_US)
            };
            self.requests
                .retain(|_, request| is_live(request) || is_recent(request) || request.is_paused);
            self.left = self.requests.len();
        }
        if !self.requests.get(&key).is_some_and(is_live) {
            let request = TrackedRequest {
                owner: intent.owner.as_deref().map(String::from),
                first_attempt: (*intent.call).to_owned(),
                server: (*intent.server).to_owned(),
                asked_at: intent.t,
                call: RequestedCall::of(intent),
                arguments,
                approvals: Vec::new(),
                rejected_by: None,
                used_by: None,
                is_paused: false,
            };
            self.requests.insert(key, request);
        }
    }

    /// Registers an `owner_confirm` or `approver_group` record.
    pub(super) fn add_proof(&mut self, change: &RecordedChange) {
        self.proofs.push(change.clone());
    }

    /// Registers an approver's decision. An approval of another call, policy or definition is
    /// ignored.
    pub(super) fn decided(&mut self, index: u64, approval: CheckedApproval) {
        let mut proofs = std::mem::take(&mut self.proofs);
        proofs.retain(|it| {
            (&it.target, &it.name, &it.actor)
                == (&approval.grant, &approval.request, &approval.user)
        });
        let groups = proofs.iter().filter_map(|it| it.value("group")).map(String::from).collect();
        let confirmation = proofs.iter().find_map(|it| match it.value("authentication")? {
            "client" => Some(ApproverKind::Client),
            "fresh" => Some(ApproverKind::ReauthenticatedOwner),
            "session" => Some(ApproverKind::SignedInOwner),
            _ => None,
        });
        let Some(request) = self.requests.get_mut(&(approval.grant, approval.request)) else {
            return;
        };
        if approval.decision != "approve" {
            request.rejected_by = Some(approval.user);
        } else if request.first_attempt == approval.call
            && request.call.policy == Some(approval.policy_digest)
            && request.call.definition == approval.tool_definition
        {
            request.approvals.push(GivenApproval {
                user: approval.user,
                index,
                t: approval.t,
                confirmation,
                groups,
            });
        }
    }

    /// Checks the approval of an allowed call.
    pub(super) fn check(
        &self,
        index: u64,
        intent: &CheckedIntent<'_>,
        need: &ApprovalNeed<'_>,
        history: &History,
        found: &mut CallFindings,
    ) {
        let rule = &need.rule;
        let Some(key) = request_key(intent) else {
            let reason = format!("the rule `{rule}` requires approval, and it had none");
            return found.violates(ViolationKind::Approval, reason);
        };
        let mut fault = |fault: String| {
            found
                .violates(ViolationKind::Approval, format!("approval request `{}` {fault}", key.1));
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

        let mut approvers = request.approvers(
            &intent.grant,
            intent.owner.as_deref(),
            need.ask,
            history,
            (index, intent.t),
        );
        let lacks_named =
            need.named.iter().any(|it| !approvers.satisfy(*it, history, need.auditor));
        let arguments = request.arguments.zip(need.arguments);
        let barred = approvers.given.iter().map(|(given, _)| given).find(|given| {
            let user = need
                .barred
                .first()
                .and_then(|_| history.users().holder_at(&given.user, given.index));
            user.is_some_and(|user| need.barred.contains(&user.id))
        });
        if let Some(call) = &request.used_by
            && !request.carries_into(intent)
        {
            fault(format!("was already used by call {call}"));
        } else if let Some(user) = &request.rejected_by {
            fault(format!("was rejected by `{user}`"));
        } else if request.call != RequestedCall::of(intent) {
            fault("was for another tool, tool definition or policy".to_owned());
        } else if arguments.is_some_and(|(approved, sent)| approved != sent) {
            fault("was for other arguments".to_owned());
        } else if approvers.count < usize::from(need.ask.approver_count) {
            let count = approvers.count;
            let needed = need.ask.approver_count;
            fault(format!(
                "had {count} of the {needed} valid approvals that the rule `{rule}` requires"
            ));
        } else if let Some(GivenApproval { user, .. }) = barred {
            fault(format!("was approved by `{user}`, who had left one of the call's marks"));
        } else if lacks_named {
            fault("was not approved by the users or groups that its rules name".to_owned());
        } else if intent.t >= approvers.until {
            fault("had expired".to_owned());
        } else if arguments.is_none() {
            found.cannot_check(UncheckedReason::ApprovedArguments);
        }
        for reason in approvers.doubts {
            found.cannot_check(reason);
        }
    }

    /// Whether a request had the approvals that `ask` requires at this index, and got the last of
    /// them at exactly this time. One Raft entry approves a call and remembers its values.
    pub(super) fn is_approved(
        &self,
        key: &ApprovalKey,
        ask: Option<Ask>,
        at: (u64, u64),
        history: &History,
    ) -> bool {
        let ask = ask.map_or(WEAKEST_ASK, |ask| ask.and(WEAKEST_ASK));
        self.requests.get(key).is_some_and(|request| {
            let approvers = request.approvers(&key.0, request.owner.as_deref(), ask, history, at);
            request.rejected_by.is_none()
                && request.approvals.last().is_some_and(|last| last.t == at.1)
                && approvers.count >= usize::from(ask.approver_count)
        })
    }

    /// Marks the approval as used by an allowed call, whether or not it could be checked.
    pub(super) fn used(&mut self, key: &ApprovalKey, intent: &CheckedIntent<'_>) {
        if let Some(request) = self.requests.get_mut(key)
            && (request.used_by.is_none() || request.carries_into(intent))
        {
            request.used_by = Some((*intent.call).to_owned());
            request.is_paused = false;
        }
    }

    /// Lets the approval carry into one round that resumes this call.
    pub(super) fn paused(&mut self, key: &ApprovalKey, call: &str) {
        if let Some(request) = self.requests.get_mut(key) {
            request.is_paused |= request.used_by.as_deref() == Some(call);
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
struct ValidApprovals<'a> {
    count: usize,
    /// The first of each approver, and whether that is the owner.
    given: Vec<(&'a GivenApproval, bool)>,
    until: u64,
    /// Why some of them may not be valid.
    doubts: Vec<UncheckedReason>,
}

impl ValidApprovals<'_> {
    /// Whether enough of them are from the list, or from the owner.
    fn satisfy(
        &mut self,
        quorum: (&ApproverList, u8),
        history: &History,
        auditor: Option<&AuditorPolicy>,
    ) -> bool {
        let (list, needed) = quorum;
        let supplied = |given: &GivenApproval| auditor?.groups_of(&given.user);
        let counts = |(given, is_owner): &&(&GivenApproval, bool)| {
            *is_owner
                || list.users.iter().any(|name| user_key(name) == user_key(&given.user))
                || list.groups.iter().any(|group| {
                    given.groups.contains(group)
                        || supplied(given).is_some_and(|all| all.contains(group))
                })
        };
        let is_met = self.given.iter().filter(counts).count() >= usize::from(needed);
        let is_unproven = |it: &&(&GivenApproval, bool)| counts(it) || supplied(it.0).is_none();
        let at_most = self.given.iter().filter(is_unproven).count();
        if auditor.is_some() && !is_met && !list.groups.is_empty() && at_most >= needed.into() {
            self.doubts.push(UncheckedReason::UnprovenGroups);
            return true;
        }
        // A partial export has no `approver_group` records.
        let is_unknown = !is_met && history.is_partial() && !list.groups.is_empty();
        self.doubts.extend(is_unknown.then_some(UncheckedReason::ApproverRoles));
        is_met || is_unknown
    }
}

impl TrackedRequest {
    fn carries_into(&self, intent: &CheckedIntent<'_>) -> bool {
        self.is_paused && self.used_by.as_deref() == intent.resumes.as_deref()
    }

    /// Counts different approvers who decided in time: other users who have the role at this index
    /// and time, and the owner if `ask` accepts their confirmation.
    fn approvers(
        &self,
        grant: &str,
        owner: Option<&str>,
        ask: Ask,
        history: &History,
        at: (u64, u64),
    ) -> ValidApprovals<'_> {
        let loosely = |name: &str| name.trim().to_lowercase();
        let owner = loosely(owner.unwrap_or(UNNAMED_CLIENT_USER));
        let mut doubts = Vec::new();
        let mut valid = Vec::new();
        let wait = u64::from(ask.seconds) * 1_000_000;
        let mut approvers = BTreeSet::new();
        let mut until = self.asked_at.saturating_add(wait);
        // A partial export does not show which other users have had a name.
        let users = (!history.is_partial()).then(|| history.users());
        let owner_id = users.and_then(|users| Some(&users.owner_of(grant)?.id));
        for given in &self.approvals {
            let GivenApproval { user, index, t, .. } = given;
            let id = users.and_then(|users| Some(&users.holder_at(user, *index)?.id));
            let is_owner = loosely(user) == owner || (id.is_some() && id == owner_id);
            let is_valid = if is_owner {
                given.confirms(ask, history).ok_or(UncheckedReason::OwnerAuthentication)
            } else {
                may_approve(history, user, &self.server, at).ok_or(UncheckedReason::ApproverRoles)
            };
            if *t < until && is_valid != Ok(false) {
                doubts.extend(is_valid.err());
                if approvers.insert(id.cloned().unwrap_or_else(|| loosely(user))) {
                    valid.push((given, is_owner));
                }
                if approvers.len() >= usize::from(ask.approver_count) {
                    until = until.max(t.saturating_add((until - self.asked_at).min(GRACE_US)));
                }
            }
        }
        ValidApprovals { count: approvers.len(), given: valid, until, doubts }
    }
}

impl GivenApproval {
    /// Whether the owner's own approval meets `ask`, if the log says so. A partial export has no
    /// `owner_confirm` records.
    fn confirms(&self, ask: Ask, history: &History) -> Option<bool> {
        let is_decidable = !history.is_partial() || ask.approver == ApproverKind::OtherUser;
        is_decidable.then_some(self.confirmation >= Some(ask.approver))
    }
}

/// Whether a user could approve calls at this index and time, if the log says so.
fn may_approve(history: &History, user: &str, server: &str, position: (u64, u64)) -> Option<bool> {
    let (index, t) = position;
    match history.state(ObjectKind::Role, &user_key(user), index).0 {
        ObjectState::Exists(role) => {
            let further = role.get("further_roles").into_iter().flat_map(|all| all.split(", "));
            let roles = role.get("role").into_iter().chain(further);
            let roles = roles
                .map(|it| it.split_once('@').map_or((it, None), |(role, team)| (role, Some(team))));
            let roles = roles.filter(|(role, _)| matches!(*role, "approver" | "administrator"));
            let teams = Vec::from_iter(roles.map(|(_, team)| team));
            let has_role = teams.contains(&None)
                || (!teams.is_empty()
                    && teams.contains(&history.team_of("server", server, index)?));
            Some(has_role && role.time("expires").ok()?.is_none_or(|end| t < end))
        }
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
    let letters = digest.iter().filter_map(|byte| LETTERS.get(usize::from(byte & 31)));
    letters.copied().map(char::from).collect::<String>().contains(request)
}
