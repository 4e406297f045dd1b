//! Lists the changes that are newer than an archive's rows, and chooses the lock for each. Unless
//! this file says otherwise, a change locks all calls, so a new kind needs nothing here.

use tollbook_audit::actions::{AdminAction, ObjectKind};
use tollbook_evidence::history::RecordedChange;
use tollbook_state::GATEWAY_ACTOR;
use tollbook_state::command::{LockTarget, ToolCommand};

use super::{ACTOR, ChangeResult, ReplayError, StateReplay, grant_id, server_id};

/// A restored cluster has its own members and processes, and no requests or sign-ins. The changes
/// that a plan or a review has made have records of their own.
const NOT_RESTORED: [ObjectKind; 7] = [
    ObjectKind::Cluster,
    ObjectKind::Configuration,
    ObjectKind::Confirmation,
    ObjectKind::Process,
    ObjectKind::Proposal,
    ObjectKind::Review,
    ObjectKind::SignIn,
];
/// These change nothing, or nothing that the restored cluster does not do by itself.
const WITHOUT_EFFECT: [AdminAction; 5] = [
    AdminAction::BreakGlass,
    AdminAction::GrantRemove,
    AdminAction::LockExpire,
    AdminAction::RecoveryShown,
    AdminAction::ScimRefused,
];
/// The same if the gateway is their actor.
const ROUTINE: [AdminAction; 3] =
    [AdminAction::CredentialSet, AdminAction::EndpointSet, AdminAction::ToolsAccept];
/// These can take admin rights from the user who is their target.
const MAY_END_A_ROLE: [AdminAction; 3] =
    [AdminAction::RolePut, AdminAction::RoleRemove, AdminAction::SuspensionAdd];
/// These concern only the calls of the server that is their target.
const OF_A_SERVER: [ObjectKind; 4] =
    [ObjectKind::OAuth, ObjectKind::Pinning, ObjectKind::Server, ObjectKind::Tool];

impl StateReplay<'_> {
    pub(super) fn list(&mut self, change: &RecordedChange) -> Result<ChangeResult, ReplayError> {
        let action = change.action();
        if action == AdminAction::LabelsAdd {
            return Ok(self.labels_add(change));
        }
        let mut target = LockTarget::default();
        // The kind of an unknown action is only a guess.
        if action == AdminAction::Unknown {
            return Ok(ChangeResult::Locked(target));
        }
        let is_learned = action == AdminAction::SetAdd && change.value("call").is_some();
        if NOT_RESTORED.contains(&change.object)
            || WITHOUT_EFFECT.contains(&action)
            || (change.actor == GATEWAY_ACTOR && ROUTINE.contains(&action))
            || is_learned
        {
            return Ok(ChangeResult::Done);
        }
        // A lock stops only calls. With a former role, its user could still remove the lock.
        if MAY_END_A_ROLE.contains(&action) {
            let user = change.target.clone();
            self.run(ToolCommand::RoleRemove { actor: ACTOR.to_owned(), user });
        }
        if OF_A_SERVER.contains(&change.object) {
            target.server = server_id(&change.target);
        } else if action == AdminAction::SuspensionAdd {
            // Only the identity provider can repeat it, so its lock must not hold up other users.
            target = self.user_target(&change.target)?;
        } else if change.object == ObjectKind::Grant {
            // A sign-in can give the user another grant.
            let owner = change.fields.iter().find(|field| field.name == "owner");
            match owner.and_then(|it| [&it.before, &it.after].into_iter().find(|it| !it.is_empty()))
            {
                Some(owner) => target = self.user_target(owner)?,
                None => target.grant = grant_id(&change.target),
            }
        }
        Ok(ChangeResult::Locked(if self.exists(&target) { target } else { LockTarget::default() }))
    }
}

/// The command that repeats a change, without its arguments.
pub(super) fn repeating_command(change: &RecordedChange) -> String {
    let is_new = change.fields.iter().all(|field| field.before.is_empty());
    let words = match (change.action(), change.object) {
        (AdminAction::Unknown, _) => {
            return "restore with the release that wrote the archive".to_owned();
        }
        (AdminAction::GrantPut, _) if change.value("access_until").is_some() => {
            return "end the user's requested access, and let them request it again".to_owned();
        }
        (AdminAction::GrantPut, _) if change.value("parent").is_some() => "grant add-server",
        (AdminAction::GrantPut, _) if is_new => "grant create",
        (AdminAction::GrantRotate, _) => "grant rotate",
        (AdminAction::GrantRevoke, _) => "grant revoke",
        (_, ObjectKind::Grant) => "grant set",
        (_, ObjectKind::Endpoint) => "grant add-server",
        (AdminAction::ServerPut, _) if is_new => "server add",
        (AdminAction::ServerRemove, _) => "server remove",
        (AdminAction::ToolsAccept, _) => "server accept",
        (AdminAction::OAuthConnect, _) => "server connect-oauth",
        (AdminAction::OAuthDisconnect, _) => "server disconnect-oauth",
        (_, ObjectKind::Pinning | ObjectKind::Server) => "server set",
        (AdminAction::CredentialSet, _) => "credential set",
        (AdminAction::CredentialRemove, _) => "credential remove",
        (AdminAction::RolePut, _) => "role add",
        (AdminAction::RoleRemove, _) => "role remove",
        (AdminAction::CheckPut, _) => "check add",
        (AdminAction::CheckRemove, _) => "check remove",
        (AdminAction::TeamPut, _) => "team add",
        (AdminAction::TeamRemove, _) => "team remove",
        (_, ObjectKind::TeamObject) => "team move",
        (_, ObjectKind::Guardrails) => {
            return "tollbook guardrail attach, or tollbook guardrail detach".to_owned();
        }
        (AdminAction::ScimToken, _) => "scim token",
        (AdminAction::ScimUserForget, _) => "scim forget",
        (AdminAction::ScimSet | AdminAction::ScimMap, _) => "scim",
        (_, ObjectKind::Scim | ObjectKind::Suspension) => {
            return "let the identity provider send it again".to_owned();
        }
        (AdminAction::DestinationPut, _) => "destination add",
        (AdminAction::DestinationRemove, _) => "destination remove",
        (AdminAction::LockAdd, _) => "lock add",
        (AdminAction::LockRemove, _) => "lock remove",
        (AdminAction::PolicyPut, _) => "policy apply",
        (AdminAction::PolicyRemove, _) => "policy remove",
        (AdminAction::UserErase, _) => "audit erase --user",
        (AdminAction::SetAdd, _) => "set add",
        (AdminAction::SetReset, _) => "set reset",
        (_, ObjectKind::Set) => "set remove",
        (AdminAction::OwnerRemove, _) => "user remove",
        (AdminAction::OwnerAllow, _) => "user allow",
        _ => return "the command that made it, or tollbook apply".to_owned(),
    };
    format!("tollbook {words}")
}
