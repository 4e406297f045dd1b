//! Reports stored user names that differ only in letter case.

use tollbook_state::{NameCollision, State};

use tollbook_api::Diagnosis;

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
    state.name_collisions().into_iter().map(warn).collect()
}
