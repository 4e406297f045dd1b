//! Replays the changes of users: removals, renames, roles, and all that SCIM has provisioned.

use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{
    AdminCommand, Command, LockTarget, OAuthCommand, ScimCommand, ScimGroupChange, ScimId,
    ScimProfile, ToolCommand, VaultCommand,
};

use super::{ACTOR, ChangeResult, ReplayError, StateReplay, after};
use crate::offline::replay::locks::unknown_token;

impl StateReplay<'_> {
    /// Applies the renames of this entry. Their records follow those of the grants that they move.
    pub(super) fn rename_first(&mut self) -> Result<(), ReplayError> {
        let of_entry = self.legacy.renames.get_mut(&self.t.0).map(std::mem::take);
        for (from, to) in of_entry.into_iter().flatten() {
            self.flush_usage()?;
            self.rename_new_owners(&from, &to);
            self.stand_ins.clear();
            let is_known = self.state.user_named(&from).is_some();
            if !self.run(AdminCommand::UserRename { actor: ACTOR.to_owned(), from, to }) && is_known
            {
                return Err(ReplayError::Refused("a user's rename"));
            }
        }
        Ok(())
    }

    pub(super) fn user_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let actor = ACTOR.to_owned();
        let owner = change.name.clone();
        Ok(match &*change.action {
            "owner_remove" => {
                let target = self.user_target(&owner)?;
                let remove = Command::Vault(VaultCommand::OwnerRemove { actor, owner });
                self.run_or(Some(remove), ChangeResult::Locked(target))
            }
            "owner_allow" => {
                self.run_or(Some(OAuthCommand::OwnerAllow { actor, owner }), ChangeResult::Missing)
            }
            // A rename is applied already, and an erasure has a record for each key.
            _ => ChangeResult::Done,
        })
    }

    /// A role may have got a new token or fewer rights, so the former one is removed.
    pub(super) fn role_change(&mut self, change: &RecordedChange) -> ChangeResult {
        let user = change.target.clone();
        if self.legacy.renames.contains_key(&change.t) && self.is_renamed_role(change) {
            return ChangeResult::Done;
        }
        self.forget_missing(change);
        let had_role = self.run(ToolCommand::RoleRemove { actor: ACTOR.to_owned(), user });
        if change.action == "role_remove" || after(change, "source") == Some("sso") {
            ChangeResult::Done
        } else if had_role {
            ChangeResult::Disabled("the user's former role")
        } else {
            ChangeResult::Missing
        }
    }

    /// Whether the record only shows a role arriving under its user's new name.
    fn is_renamed_role(&self, change: &RecordedChange) -> bool {
        let is_new = change.fields.iter().all(|field| field.before.is_empty());
        is_new && self.state.role_assignment_of(&change.target).is_some()
    }

    /// The record of a suspension follows from that of a SCIM user, so this is only a check.
    pub(super) fn suspension(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let user = self.state.scim.user_for(&change.target);
        if change.action != "suspension_add" || user.is_some_and(|it| !it.profile.is_active) {
            self.forget_missing(change);
            return Ok(ChangeResult::Done);
        }
        Ok(ChangeResult::Locked(self.user_target(&change.target)?))
    }

    /// Groups decide calls, so if one of these fails, no call is safe.
    pub(super) fn scim_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let actor = ACTOR.to_owned();
        let mut setting = self.state.scim.setting().cloned().unwrap_or_default();
        let command = match &*change.action {
            "scim_refused" => return Ok(ChangeResult::Done),
            "scim_token" => {
                self.run(ScimCommand::TokenPut { actor, token: unknown_token()?.1 });
                return Ok(ChangeResult::Disabled("the SCIM token"));
            }
            "scim_set" => {
                let is_enabled = after(change, "enabled") == Some("true");
                Some(ScimCommand::Configure { actor, is_enabled, groups: setting.groups })
            }
            "scim_map" => {
                match after(change, "group") {
                    Some(group) => setting.groups.insert(change.name.clone(), group.to_owned()),
                    None => setting.groups.remove(&change.name),
                };
                let is_enabled = setting.is_enabled;
                let groups = setting.groups;
                Some(ScimCommand::Configure { actor, is_enabled, groups })
            }
            _ => ScimId::parse(&change.target).and_then(|id| self.provisioning(id, change)),
        };
        Ok(self.run_or(command, ChangeResult::Locked(LockTarget::default())))
    }

    /// The provider's command. Records have no profiles, so a user keeps the one in the state.
    fn provisioning(&self, id: ScimId, change: &RecordedChange) -> Option<ScimCommand> {
        let group = |change| {
            Some(ScimCommand::GroupPut { id, is_new: self.state.scim.group(id).is_none(), change })
        };
        match &*change.action {
            "scim_user_put" => {
                let old = self.state.scim.user(id);
                let empty =
                    || ScimProfile { attributes: "{}".to_owned(), ..ScimProfile::default() };
                let profile = ScimProfile {
                    user_name: after(change, "name")?.to_owned(),
                    is_active: after(change, "status")? == "active",
                    ..old.map_or_else(empty, |old| old.profile.clone())
                };
                Some(ScimCommand::UserPut {
                    id,
                    expected: old.map_or(0, |it| it.revision),
                    profile,
                })
            }
            "scim_user_delete" => Some(ScimCommand::UserDelete(id)),
            "scim_user_forget" => Some(ScimCommand::Forget { actor: ACTOR.to_owned(), id }),
            "scim_group_put" => {
                let display_name = Some(after(change, "name")?.to_owned());
                group(ScimGroupChange { display_name, ..ScimGroupChange::default() })
            }
            "scim_group_delete" => Some(ScimCommand::GroupDelete(id)),
            "scim_members_add" | "scim_members_remove" => {
                let joins = change.action == "scim_members_add";
                let members = change.value("members")?.split(' ');
                let members = members.map(|member| Some((ScimId::parse(member)?, joins)));
                let members = members.collect::<Option<_>>()?;
                group(ScimGroupChange { members, ..ScimGroupChange::default() })
            }
            _ => None,
        }
    }
}
