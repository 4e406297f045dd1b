//! What a team may do beyond the default, because the centre has allowed it or the upgrade has kept
//! it.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use super::policy_needs::{asks_any_approver, needed_capture};
use crate::access::table::AccessTables;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::command::{
    GrantId, RELEASE_2_0, ReachOrigin, ServerId, TeamCapture, TeamObject, TeamReach,
};
use crate::rows::tools::ApprovalStatus;
use crate::{CommandResult, GATEWAY_ACTOR, State, limits};

impl AccessTables {
    #[must_use]
    pub fn team_reach(&self, team: &str) -> TeamReach {
        self.team_reach.get(team).copied().unwrap_or_default()
    }

    /// The fields of a team's records that differ from the default.
    pub(crate) fn team_reach_fields(&self, team: &str) -> Vec<(&'static str, String)> {
        let reach = self.team_reach(team);
        let fields = [
            ("all_users", reach.has_all_users.then_some("inherited")),
            ("capture", (reach.capture > TeamCapture::Cluster).then(|| reach.capture.name())),
            ("capture_origin", reach.is_capture_inherited.then_some("inherited")),
            ("approves_guardrails", reach.approves_guardrails.map(ReachOrigin::recorded)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?.into()))).collect()
    }
}

impl State {
    /// How much less than the cluster's setting a policy may capture.
    #[must_use]
    pub fn allowed_capture(&self, policy: &str) -> TeamCapture {
        let team =
            if self.version() >= RELEASE_2_0 { self.teams.team_of_policy(policy) } else { None };
        team.map_or(TeamCapture::Any, |team| self.access.team_reach(team).capture)
    }

    /// The same for a grant's own policy.
    #[must_use]
    pub fn allowed_capture_under(&self, grant: &GrantId) -> TeamCapture {
        // Every call asks, and most clusters have no teams.
        if self.teams.owners.is_empty() {
            return TeamCapture::Any;
        }
        let policy = self.grants.get(grant).and_then(|grant| grant.policy.as_deref());
        policy.map_or(TeamCapture::Any, |name| self.allowed_capture(name))
    }

    /// Whether a guardrail's question about a call to this server is for central approvers only. A
    /// central server may move to a team while the request waits.
    pub(crate) fn are_guardrail_approvals_central(&self, server: ServerId) -> bool {
        let team = self.teams.team_of_server(server);
        self.version() >= RELEASE_2_0
            && !self.teams.descriptions.is_empty()
            && team.is_none_or(|team| self.access.team_reach(team).approves_guardrails.is_none())
    }

    pub(crate) fn team_reach_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        team: &str,
        mut reach: TeamReach,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        if !self.teams.contains(team) {
            return Err(CommandResult::NotFound);
        }
        // The command may have waited for approval while the centre listed the groups.
        reach.has_all_users &= self.sso_rules.groups_of_team(team).is_none();
        if reach == self.access.team_reach(team) {
            return Ok(UNCHANGED);
        }
        let before = self.team_fields(team);
        if self.access.team_reach(team).approves_guardrails.is_some()
            && reach.approves_guardrails.is_none()
        {
            self.void_guardrail_requests(entry, team);
        }
        if reach == TeamReach::default() {
            self.access.team_reach.remove(entry, team);
        } else {
            self.access.team_reach.insert(entry, team.into(), reach);
        }
        let event = AdminEvent { actor, action: AdminAction::TeamPut, target: team, name: team };
        self.described_record(entry, event, &(before, self.team_fields(team)));
        Ok(DONE)
    }

    /// These requests were made while the team's approvers could decide them.
    fn void_guardrail_requests(&mut self, entry: &mut Entry, team: &str) {
        let mut requests = Vec::new();
        for object in self.teams.objects_of(team) {
            if let TeamObject::Server(id) = object
                && self.guardrails_on(*id).iter().any(|it| asks_any_approver(&it.text))
            {
                requests.extend(self.requests.of_grants(self.grants.ids_on(id)));
            }
        }
        requests.retain(|request| request.status != ApprovalStatus::Refused);
        let requests = requests.into_iter().cloned().collect();
        self.void(entry, requests, "its team no longer approves what guardrails ask");
    }

    /// Ends the inherited reach of the teams whose groups the SSO rules now list, so that it does
    /// not return with the removal of a list.
    pub(crate) fn limit_teams_to_their_groups(&mut self, entry: &mut Entry, actor: &str) {
        let all = self.access.team_reach.iter().map(|(team, reach)| (team.clone(), *reach));
        for (team, reach) in Vec::from_iter(all) {
            drop(self.team_reach_put(entry, actor, &team, reach));
        }
    }

    /// Gives each team what it has depended on until now.
    pub(crate) fn inherit_team_reach(&mut self, entry: &mut Entry) {
        let (_, sso_rules) = self.sso_rules.parts().unwrap_or_default();
        for team in Vec::from_iter(self.teams.iter().map(|(team, _)| team.clone())) {
            let has_all_users = sso_rules.contains_key(&team);
            let mut reach = TeamReach { has_all_users, ..TeamReach::default() };
            for object in self.teams.objects_of(&team) {
                if let TeamObject::Policy(name) = object
                    && let Some(policy) = self.policies.get(name)
                {
                    let needed = needed_capture(&policy.text, self.capture().level);
                    reach.capture = reach.capture.max(needed);
                } else if let TeamObject::Server(id) = object
                    && self.guardrails_on(*id).iter().any(|it| asks_any_approver(&it.text))
                {
                    reach.approves_guardrails = Some(ReachOrigin::Inherited);
                }
            }
            reach.is_capture_inherited = reach.capture > TeamCapture::Cluster;
            drop(self.team_reach_put(entry, GATEWAY_ACTOR, &team, reach));
        }
    }
}
