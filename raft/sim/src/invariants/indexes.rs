//! Every index in a node's memory finds what a scan finds, and equals the one that a restart would
//! build.

use std::collections::BTreeSet;

use tollbook_state::State;

pub(crate) fn check_indexes(state: &State) -> Result<(), String> {
    check_grants(state)?;
    check_users(state)?;
    let loaded = State::load(state.stored()).map_err(|error| error.to_string())?;
    if loaded == *state { Ok(()) } else { Err("its rows load into a different state".into()) }
}

fn check_grants(state: &State) -> Result<(), String> {
    let unrevoked = || state.grants.iter().filter(|grant| grant.revoked_at.is_none());
    let servers = state.servers.iter().map(|server| server.id);
    for server in BTreeSet::from_iter(servers.chain(state.grants.iter().map(|grant| grant.server)))
    {
        let scan = state.grants.iter().filter(|grant| grant.server == server);
        compare("grants_on", state.grants.on_server(server), scan)?;
    }
    for policy in state.policies.iter() {
        let scan = unrevoked().filter(|grant| grant.policy.as_ref() == Some(&policy.name));
        compare("grants_with_policy", state.grants.with_policy(&policy.name), scan)?;
    }
    for label in BTreeSet::from_iter(state.grants.iter().map(|grant| &grant.label)) {
        let revoked = state.grants.iter().filter(|grant| grant.revoked_at.is_some());
        let scan = revoked.chain(unrevoked()).filter(|grant| grant.label == *label);
        compare("grants_labelled", state.grants.labelled(label), scan)?;
    }
    for grant in state.grants.iter() {
        let scan = state.requests.iter().filter(|request| request.grant == grant.id);
        compare("requests_of", state.requests.of_grant(grant.id), scan)?;
    }
    Ok(())
}

fn check_users(state: &State) -> Result<(), String> {
    let mut names = BTreeSet::from_iter(state.roles.iter().map(|role| role.user.as_str()));
    names.extend(state.grants.iter().filter_map(|grant| grant.owner.as_deref()));
    names.extend(state.credentials.iter().filter_map(|credential| credential.owner.as_deref()));
    for name in names.into_iter().flat_map(|name| [name.to_owned(), name.to_uppercase()]) {
        let scan =
            state.grants.iter().filter(|grant| state.is_owned_by(grant.owner.as_deref(), &name));
        compare("grants_of_owner", state.grants_of_owner(&name), scan)?;
        let scan =
            state.credentials.iter().filter(|it| state.is_owned_by(it.owner.as_deref(), &name));
        compare("credentials_of", state.credentials_of(&name), scan)?;
        // Earlier versions find a role by a scan, which compares names in another way.
        if state.version() >= tollbook_state::USER_KEYS {
            let scan = state.roles.iter().find(|role| state.is_same_user(&role.user, &name));
            compare("role_assignment_of", state.role_assignment_of(&name), scan)?;
        }
    }
    for user in state.directory.iter() {
        let scan =
            state.directory.grant_histories().filter(|history| history.user == Some(user.id));
        compare(
            "grants_of_user",
            state.directory.grants_of_user(user.id),
            scan.map(|it| it.grant),
        )?;
    }
    for role in state.roles.iter() {
        let scan = state.roles.iter().filter(|other| other.token == role.token);
        compare("roles_with_token", state.roles.with_token(role.token), scan)?;
    }
    for credential in state.credentials.iter() {
        let scan = state.credentials.iter().filter(|other| other.name == credential.name);
        compare("credentials_named", state.credentials.named(&credential.name), scan)?;
    }
    Ok(())
}

/// The order counts too, because commands write their records in it.
fn compare<T: PartialEq>(
    lookup: &str,
    found: impl IntoIterator<Item = T>,
    scan: impl IntoIterator<Item = T>,
) -> Result<(), String> {
    if found.into_iter().eq(scan) { Ok(()) } else { Err(format!("`{lookup}` differs from a scan")) }
}
