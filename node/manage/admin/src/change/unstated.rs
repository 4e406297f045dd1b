//! Refuses a change that would switch a control off without saying so: data labels under a grant
//! without a user, or capture under a team's policy. Several kinds of change can lead to either, so
//! this compares the states before and after.

use std::collections::BTreeSet;

use tollbook_state::catalog::{GrantChange, StateChange, TeamChange};
use tollbook_state::command::{Command, GrantId};
use tollbook_state::{ChangeTrial, Grant, State, needed_capture};

use super::checks::listed;
use crate::AdminContext;
use crate::web::problem::{AccessRefusal, AdminApiError};
use crate::web::respond;

/// The objects that some commands can affect.
#[derive(Debug, Default)]
struct AffectedObjects<'c> {
    grants: BTreeSet<GrantId>,
    policies: BTreeSet<&'c str>,
    /// A guardrail's servers or an object's team change. That can affect any grant.
    has_teams: bool,
}

impl<'c> AffectedObjects<'c> {
    fn by(commands: &'c [Command]) -> Self {
        let mut affected = Self::default();
        for change in commands.iter().map(StateChange::of) {
            if let StateChange::Grant(GrantChange::Put(put, _)) = change {
                affected.grants.extend(put.owner.is_none().then_some(put.grant));
            } else if let StateChange::Grant(
                GrantChange::AddServer { grant, owner: None, .. }
                | GrantChange::Isolate(grant, false),
            ) = change
            {
                affected.grants.insert(grant);
            } else if let StateChange::Team(change) = change {
                affected.has_teams |= !matches!(change, TeamChange::Put { .. });
            } else {
                affected.policies.extend(change.policy_put().map(|put| put.name.as_str()));
            }
        }
        affected
    }

    fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.policies.is_empty() && !self.has_teams
    }
}

/// Checks the commands that this request is about to commit or propose.
pub(crate) async fn check(
    context: &AdminContext,
    commands: &[Command],
) -> Result<(), AdminApiError> {
    if AffectedObjects::by(commands).is_empty() {
        return Ok(());
    }
    let replica = context.replica.clone();
    let commands = commands.to_vec();
    let checked = respond::blocking(move || {
        replica.whole().read(|before| {
            let mut trial = ChangeTrial::new(before, replica.team());
            trial.apply(&commands);
            compare(before, trial.state(), &commands)
        })
    });
    Ok(checked.await??)
}

/// Neither state is a team's view.
pub(crate) fn compare(
    before: &State,
    after: &State,
    commands: &[Command],
) -> Result<(), AccessRefusal> {
    let affected = AffectedObjects::by(commands);
    if affected.has_teams || !affected.policies.is_empty() {
        check_capture(before, after)?;
    }
    if affected.has_teams || affected.policies.iter().any(|it| after.teams.is_guardrail(it)) {
        return check_labels(before, after, after.grants.iter());
    }
    let named = affected.grants.iter().filter_map(|id| after.grants.get(id));
    let of_policies = affected.policies.iter().flat_map(|name| after.grants.with_policy(name));
    check_labels(before, after, named.chain(of_policies).map(|grant| after.token_holder(grant)))
}

fn check_labels<'s>(
    before: &State,
    after: &'s State,
    grants: impl Iterator<Item = &'s Grant>,
) -> Result<(), AccessRefusal> {
    let mut alone = after.grants_needing_user(grants);
    // `doctor` reports those that were alone already, and they must not block other changes.
    let former =
        before.grants_needing_user(alone.iter().filter_map(|(it, _)| before.grants.get(&it.id)));
    let former = BTreeSet::from_iter(former.iter().map(|(grant, _)| grant.id));
    alone.retain(|(grant, _)| !former.contains(&grant.id));
    let Some((_, first)) = alone.iter().min_by_key(|(_, policy)| &policy.name) else {
        return Ok(());
    };
    let under_first = alone.iter().filter(|(_, policy)| policy.name == first.name);
    let names = BTreeSet::from_iter(under_first.map(|(grant, _)| &*grant.label));
    let first_grant = names.first().copied().unwrap_or_default().to_owned();
    Err(AccessRefusal::NeedsUser { policy: first.name.clone(), grants: listed(names), first_grant })
}

/// The centre can always raise its setting or withdraw what it has allowed. The gateway then
/// captures more than the team's stored policies say.
fn check_capture(before: &State, after: &State) -> Result<(), AccessRefusal> {
    for policy in after.policies.iter() {
        let name = &policy.name;
        let Some(team) = after.teams.team_of_policy(name) else {
            continue;
        };
        let is_same = before.policies.get(name).is_some_and(|old| old.digest == policy.digest);
        if is_same && before.teams.team_of_policy(name) == Some(team) {
            continue;
        }
        let needed = needed_capture(&policy.text, after.capture().level);
        if needed > after.allowed_capture(name) {
            let policy = name.clone();
            let team = team.to_owned();
            return Err(AccessRefusal::TeamCapture { policy, team, needed: needed.name() });
        }
    }
    Ok(())
}
