//! Upstream servers, their processes and their OAuth connections.

use tollbook_audit::actions::ObjectKind;

use super::rules::ApprovalClass::{Immediate, Routine, WaitsFrom};
use super::rules::{
    ApprovalClass, BaselinePart, ChangeRules, Consequences, DigestParts, KindRules, ManagedName,
};
use crate::State;
use crate::audit::baseline_cursor::{BaselineCursor, FIRST_SERVER};
use crate::codec::encode;
use crate::command::TwoPersonMode::Everything;
use crate::command::{Connector, OnChange, ServerId, ServerPut, TeamObject};
use crate::errors::TeamFault;
use crate::teams::check::{TeamCheck, TeamCheckResult};

#[derive(Clone, Copy, Debug)]
pub enum ServerChange<'a> {
    /// With the pinning mode, if the command sets one.
    Put(&'a ServerPut, Option<OnChange>),
    Remove(ServerId),
    Restart(ServerId),
    Connect(&'a Connector),
    Disconnect(ServerId),
}

impl<'a> ChangeRules<'a> for ServerChange<'a> {
    fn approval(&self, _: &State) -> ApprovalClass {
        match *self {
            Self::Put(..) | Self::Connect(_) => WaitsFrom(Everything),
            Self::Remove(_) | Self::Disconnect(_) => Immediate,
            // It changes no setting, and an incident cannot wait for an approver.
            Self::Restart(_) => Routine,
        }
    }

    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult {
        match *self {
            Self::Put(put, _) => {
                // A server's definition can run commands and read any secret.
                team.needs_central = true;
                team.put(&put.actor, TeamObject::Server(put.server), &put.name)?;
                let old = team.state.servers.get(&put.server);
                let keeps_name = old.is_some_and(|old| old.name == put.name);
                if keeps_name { Ok(()) } else { team.may_name(&put.name) }
            }
            Self::Remove(server) => {
                // The team's auditors would no longer see the server's calls.
                team.needs_central = true;
                team.server(server)
            }
            Self::Restart(server) => team.server(server),
            Self::Connect(_) | Self::Disconnect(_) => Err(TeamFault::Central),
        }
    }

    fn consequences(&self) -> Consequences<'a> {
        match *self {
            Self::Put(put, _) => Consequences {
                user: None,
                gives: None,
                voids_approvals: true,
                managed: Some(ManagedName::Named(ObjectKind::Server, &put.name)),
            },
            Self::Disconnect(_) => {
                Consequences { user: None, gives: None, voids_approvals: true, managed: None }
            }
            Self::Remove(_) | Self::Restart(_) | Self::Connect(_) => {
                Consequences { user: None, gives: None, voids_approvals: false, managed: None }
            }
        }
    }
}

pub(super) const SERVER: KindRules = KindRules {
    digest: Some(digest),
    baseline: BaselinePart::Paged(|_| Some(BaselineCursor::Server(FIRST_SERVER))),
    has_managed: Some(|state, name| state.servers.by_name(name).is_some()),
};

/// A baseline describes it with its server.
pub(super) const PINNING: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

/// A baseline describes it with its server, and no configuration file has it.
pub(super) const OAUTH: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

/// Processes are not in the replicated state.
pub(super) const PROCESS: KindRules =
    KindRules { digest: None, baseline: BaselinePart::Absent, has_managed: None };

fn digest(state: &State) -> DigestParts {
    let servers = state.servers.iter().map(|server| {
        let inventory = state.tools.inventory(server.id);
        encode(&("server", server.id, server.revision, inventory.decisions))
    });
    servers.collect()
}
