//! Plans role assignments.

use std::collections::BTreeMap;
use std::time::Duration;

use tollbook_api::RoleConfig;
use tollbook_base::times::{after, time};
use tollbook_state::UserKey;
use tollbook_state::command::{Permission, RemovedAccess, RoleAssignment, ToolCommand};

use super::{export, operations};
use crate::declarative::expiry::WantedExpiry;
use crate::declarative::plan::Planner;

/// Plans warn about a role that expires within this time.
const ROLE_NOTICE: Duration = Duration::from_hours(14 * 24);

fn is_approver(role: &RoleConfig) -> bool {
    let further = role.further_roles.iter().filter_map(|text| tollbook_api::read_role(text).ok());
    let mut central = further.filter(|it| it.team.is_none()).map(|it| it.role).chain([role.role]);
    central.any(|it| it.may(Permission::Approve)) && role.servers.is_none()
}

fn removed_role(user: &str) -> RemovedAccess {
    RemovedAccess::Role(UserKey::of(user).into())
}

impl Planner<'_> {
    pub(crate) fn roles(&mut self) {
        let mut names = BTreeMap::new();
        let mut wanted: Vec<_> = self.wanted.roles.iter().collect();
        // Assign approvers first, so that their number never drops below two in between.
        wanted.sort_by_key(|(_, role)| !is_approver(role));
        for (name, role) in wanted {
            if let Some(other) = names.insert(UserKey::of(name), name) {
                let message = format!("this is the same user as `{other}`; keep one of them");
                self.error(&["roles", name], message);
            }
            self.renamed_to(name);
            self.role(name, role);
        }
        for staff in export::assigned_roles(self.state) {
            if self.context.now < staff.expires && !names.contains_key(&UserKey::of(&staff.user)) {
                let actor = self.actor();
                let user = staff.user.clone();
                let remove = ToolCommand::RoleRemove { actor, user };
                self.unlisted("role", &staff.user, remove.into());
            }
        }
    }

    fn role(&mut self, name: &str, wanted: &RoleConfig) {
        let mut servers = wanted.servers.clone().unwrap_or_default();
        if wanted.servers.as_ref().is_some_and(Vec::is_empty) {
            let message = "`servers` is empty; name a server, or remove the field for no limit";
            self.error(&["roles", name, "servers"], message.to_owned());
        }
        servers.sort();
        servers.dedup();
        for server in &servers {
            self.server(&["roles", name, "servers"], server);
        }
        let path = ["roles", name, "further_roles"];
        let further =
            self.at(&path, operations::read_further(&wanted.further_roles)).unwrap_or_default();
        further.iter().filter_map(|it| it.team.as_deref()).for_each(|team| self.team(&path, team));
        let end = WantedExpiry::read(wanted.expires.as_deref(), self.context.now);
        let Some(end) = self.at(&["roles", name, "expires"], end) else {
            return;
        };
        let old = operations::assigned(self.state, name).ok();
        let ends = end.of_role(old.as_ref());
        if old.is_some() && ends < after(self.context.now, ROLE_NOTICE) {
            self.warn(format!(
                "the role of `{name}` ends at {}; give it a later date in `expires`, or remove it",
                time(ends)
            ));
        }
        let staff = match old.clone() {
            Some(old) => {
                Ok(RoleAssignment { role: wanted.role, expires: end.of_role(Some(&old)), ..old })
            }
            None if end.at <= self.context.now => {
                return self.warn(format!("`{name}` gets no role, because its date has passed"));
            }
            None if self.conflicts_with_offboarding(name, "their role") => return,
            None if self.conflicts_with_removal(removed_role(name)) => return,
            None => operations::no_token().map(|token| RoleAssignment {
                user: name.to_owned(),
                role: wanted.role,
                token,
                expires: end.at,
            }),
        };
        if staff.as_ref().ok() == old.as_ref()
            && servers == self.state.role_servers(name)
            && further == self.state.further_roles(name)
        {
            return;
        }
        let actor = &self.context.actor;
        let command =
            staff.and_then(|staff| operations::assign(self.state, actor, staff, servers, further));
        if let Some(command) = self.at(&["roles", name], command) {
            self.push(command);
        }
    }

    pub(crate) fn approvers_afterwards(&self) -> usize {
        let listed = |user: &str| self.wanted.roles.keys().any(|one| UserKey::matches(one, user));
        let stays = |user: &str| !self.request.prune || self.state.is_sso_role(user);
        let others = self.state.approvers();
        let others = others.filter(|one| !listed(&one.user) && stays(&one.user));
        let lasts = |name: &str, role: &RoleConfig| {
            let end = WantedExpiry::read(role.expires.as_deref(), self.context.now);
            let old = operations::assigned(self.state, name).ok();
            let is_left_out = old.is_none()
                && (self.whole.is_offboarded(name) || self.stays_removed(&removed_role(name)));
            !is_left_out && end.is_ok_and(|end| self.context.now < end.of_role(old.as_ref()))
        };
        let wanted = self.wanted.roles.iter();
        others.count()
            + wanted.filter(|(name, role)| is_approver(role) && lasts(name, role)).count()
    }
}
