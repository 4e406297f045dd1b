//! Finds stdio servers whose users share one home directory.

use std::collections::BTreeSet;

use tollbook_state::{Server, State};
use tollbook_upstream::stdio::StdioServer;

/// The number of users with a grant for a stdio server whose users share one home. A grant without
/// an owner counts as a user. `None` for any other server.
pub fn users_of_shared_home(state: &State, server: &Server) -> Option<usize> {
    let stdio = StdioServer::new(server.upstream.stdio()?).ok()?;
    let grants = state.grants_on(server.id).filter(|it| it.revoked_at.is_none());
    let users = || BTreeSet::from_iter(grants.map(|grant| state.account_of(grant))).len();
    (!stdio.has_home_per_user()).then(users)
}

/// Warns if several users share a server's home, or are likely to once it has grants.
pub fn shared_home_warning(state: &State, server: &Server) -> Option<String> {
    let has_users = || {
        let mut present = state.users().filter(|user| !user.names.is_empty());
        state.sign_in_rules().is_some() || present.nth(1).is_some()
    };
    let users = match users_of_shared_home(state, server)? {
        0 if has_users() => "all users".to_owned(),
        0 | 1 => return None,
        count => format!("the {count} users"),
    };
    let name = &server.name;
    Some(format!(
        "{users} of server `{name}` share one home directory, so each can get what the server \
         saves for another; to separate them, run `tollbook server set {name} --home-per-user`"
    ))
}
