//! Reports user names that differ only in letter case, offboarded users with access, and grants
//! that need a user.

use tollbook_state::{NameCollision, State};

use tollbook_api::Diagnosis;

use super::teams::listed;

pub(super) fn check(state: &State) -> Vec<Diagnosis> {
    let warn = |NameCollision { users, credential }: NameCollision<'_>| {
        let users = format!("`{}`", users.join("` and `"));
        let message = match credential {
            None => format!(
                "{users} are separate SSO accounts whose names differ only in letter case; each \
                 keeps what is stored under its exact spelling. Run `tollbook user remove` and \
                 then `tollbook user allow` for the one that should not exist"
            ),
            Some(name) => format!(
                "{users} each have a credential `{name}`, and each grant uses the one of its \
                 exact spelling; if they are one user, delete one with `tollbook credential remove`"
            ),
        };
        Diagnosis::warning("users", message)
    };
    let collisions = state.name_collisions().into_iter().map(warn);
    collisions.chain(offboarded_with_access(state)).chain(grants_needing_user(state)).collect()
}

/// An earlier release let an administrator give such users a grant or a role.
fn offboarded_with_access(state: &State) -> Option<Diagnosis> {
    let has_access = |name: &&str| {
        state.role_assignment_of(name).is_some()
            || state.grants_of_owner(name).any(|grant| grant.revoked_at.is_none())
    };
    let offboarded = state.sso_users.iter().filter(|user| user.removed).map(|user| &*user.owner);
    let users = listed(offboarded.filter(has_access))?;
    let message = format!(
        "offboarded users have a grant or a role: {users}; run `tollbook user remove` again, or \
         `tollbook user allow`"
    );
    Some(Diagnosis::warning("users", message))
}

/// Two changes that are each accepted can lead here if they cross.
fn grants_needing_user(state: &State) -> Option<Diagnosis> {
    let alone = state.grants_needing_user(state.grants.after_label(""));
    let grants = listed(alone.iter().map(|(grant, _)| &*grant.label))?;
    let message = format!(
        "grants use data labels without a user, so what their agents read elsewhere does not \
         count: {grants}; replace them with grants for a user, or run `tollbook grant set NAME \
         --isolated`"
    );
    Some(Diagnosis::warning("users", message))
}
