//! Replays the changes of teams, of their objects and of guardrails.

use std::collections::BTreeSet;

use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{GuardrailScope, LockId, TeamCommand, TeamObject};

use super::StateReplay;
use super::{after, server_id};
use crate::offline::ACTOR;

impl StateReplay<'_> {
    /// `None` if the record cannot be read, or restricts an object that the replay lacks. The
    /// operator creates that object again, without its team and its guardrails.
    pub(super) fn team_commands(&self, change: &RecordedChange) -> Option<Vec<TeamCommand>> {
        let actor = ACTOR.to_owned();
        let name = change.target.clone();
        let command = match &*change.action {
            "team_put" => {
                let description = after(change, "description").unwrap_or_default().to_owned();
                Some(TeamCommand::Put { actor, name, description })
            }
            "team_remove" => Some(TeamCommand::Remove { actor, name }),
            "team_move" => {
                let object = object_of(&change.target)?;
                let to = after(change, "team").map(str::to_owned);
                if self.state.object_name(&object).is_none() {
                    // The credentials are newer than the record, so this one was removed since.
                    let is_gone = matches!(object, TeamObject::Credential(_))
                        && change.index < self.legacy.secrets;
                    return (is_gone || to.is_none()).then(Vec::new);
                }
                Some(TeamCommand::Move { actor, objects: vec![object], to })
            }
            // The replayed move has done this.
            "team_marks" => None,
            "guardrails_set" => return self.guardrail_commands(change),
            _ => return None,
        };
        Some(Vec::from_iter(command))
    }

    fn guardrail_commands(&self, change: &RecordedChange) -> Option<Vec<TeamCommand>> {
        let scope = match change.target.split_once('/') {
            None => GuardrailScope::All,
            Some(("team", name)) => GuardrailScope::Team(name.to_owned()),
            Some((_, id)) => GuardrailScope::Server(server_id(id)?),
        };
        if matches!(&scope, GuardrailScope::Server(id) if self.state.servers.get(id).is_none()) {
            return after(change, "policies").is_none().then(Vec::new);
        }
        let mut attached = self.state.teams.guardrails();
        let old = attached.iter().filter(|(_, scopes)| scopes.contains(&scope));
        let old = BTreeSet::from_iter(old.map(|(policy, _)| *policy));
        let new = BTreeSet::from_iter(
            after(change, "policies").into_iter().flat_map(|it| it.split(", ")),
        );
        let commands = old.symmetric_difference(&new).map(|policy| {
            let mut scopes = attached.remove(policy).unwrap_or_default();
            if !scopes.remove(&scope) {
                scopes.insert(scope.clone());
            }
            TeamCommand::GuardrailPut { actor: ACTOR.into(), policy: (*policy).into(), scopes }
        });
        Some(commands.collect())
    }
}

fn object_of(target: &str) -> Option<TeamObject> {
    Some(match target.split_once('/')? {
        ("server", id) => TeamObject::Server(server_id(id)?),
        ("policy", name) => TeamObject::Policy(name.to_owned()),
        ("credential", name) => TeamObject::Credential(name.to_owned()),
        ("lock", id) => TeamObject::Lock(LockId::parse(id)?),
        _ => return None,
    })
}
