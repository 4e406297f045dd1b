//! `/api/v1/credentials` and `/api/v1/owners`: stored upstream credentials and the users who own
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Extension, Path, Query, State};
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;

use tollbook_state::command::{Account, Command, Micros, Person, VAULT, VaultCommand};
use tollbook_state::{CommandResult, Credential, SHARED, State as ClusterState, server_tokens};
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::{Reference, SecretError, SecretValue};

use super::api::{self, CredentialSet, CredentialValue, Owner, OwnerRemoved};
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, grants, respond};
use crate::times;
use crate::vault::rotate;

/// Others that set the same credential at once.
const TRIES: usize = 8;
/// The cluster version from which every node can use a credential of several lines.
const SEVERAL_LINES: u16 = 13;

/// Whose credential is meant; none: everybody's.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OwnerFilter {
    pub(super) owner: Option<String>,
}

pub(super) async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let mut all: Vec<api::Credential> = plane.replica.read(|state| all(state).map(shown).collect());
    all.sort_by(|one, other| (&one.name, &one.owner).cmp(&(&other.name, &other.owner)));
    respond::object(StatusCode::OK, &all, None)
}

pub(super) async fn show(
    State(plane): State<Arc<Plane>>,
    Path(name): Path<String>,
    Query(of): Query<OwnerFilter>,
) -> Result<Response, AdminRefusal> {
    let credential = find(&plane, &name, &of)?;
    respond::object(StatusCode::OK, &credential, Some(credential.version))
}

/// Seals a value and puts it into the log. Answers once all members that can be reached have it.
pub(super) async fn set(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    Query(of): Query<OwnerFilter>,
    JsonBody(new): JsonBody<CredentialValue>,
) -> Result<Response, AdminRefusal> {
    respond::check_name("credential", &name)?;
    respond::check_user(&plane, of.owner.as_deref())?;
    if of.owner.as_deref() == Some(SHARED) {
        return Err(AdminRefusal::Owner);
    }
    check_version(&plane, VAULT)?;
    let reference = match of.owner {
        Some(_) => Reference::Own(name.clone()),
        None => Reference::Stored(name.clone()),
    };
    let value = SecretValue::parse(new.value.as_bytes(), &reference);
    let value = value.map_err(AdminRefusal::CredentialValue)?;
    respond::catch_up(&plane).await?;
    if let SecretValue::Lines(_) = value {
        check_version(&plane, SEVERAL_LINES)?;
        if needs_one_line(&plane, &reference) {
            return Err(AdminRefusal::CredentialValue(SecretError::SeveralLines {
                reference,
            }));
        }
    }
    begin_vault(&plane, &admin).await?;
    for _ in 0..TRIES {
        let (vault, owner) = (&plane.vault, of.owner.as_deref());
        let put = vault.seal(
            &admin.0,
            &name,
            owner,
            value.as_bytes(),
            vault.version(&name, owner),
        );
        let put = put.map_err(AdminRefusal::Sealed)?;
        let version = put.expected.saturating_add(1);
        let put = Command::Vault(VaultCommand::CredentialPut(put));
        let result = plane.replica.commit(&put).await?;
        // Another value or another key came first: this one is sealed again, for its place.
        if matches!(
            result,
            CommandResult::Stale | CommandResult::Conflict { .. }
        ) {
            continue;
        }
        let record = problem::recorded(result)?;
        let silent = plane.probe.wait_until_applied().await;
        let set = CredentialSet {
            name,
            owner: of.owner,
            version,
            record,
            not_yet: silent,
        };
        return respond::object(StatusCode::OK, &set, Some(version));
    }
    Err(AdminRefusal::Conflict { revision: 0 })
}

/// Whether a header, a URL or the SSO client uses this credential. A value of several lines would
/// replace one that works with one that cannot be sent.
fn needs_one_line(plane: &Plane, reference: &Reference) -> bool {
    let upstreams: Vec<_> = plane.replica.read(|state| {
        state
            .servers()
            .map(|server| server.upstream.clone())
            .collect()
    });
    let mut routes = upstreams
        .iter()
        .filter_map(|upstream| Route::new(upstream).ok());
    let is_sent = routes.any(|route| {
        !matches!(route, Route::Program(_)) && route.references().any(|used| used == reference)
    });
    is_sent || plane.broker.is_client_secret(reference)
}

/// Makes the keys that seal credentials, unless there are some.
pub(super) async fn begin_vault(plane: &Plane, admin: &Actor) -> Result<(), AdminRefusal> {
    let is_missing = || plane.replica.read(|state| state.vault().is_none());
    if is_missing() {
        let begun = rotate(&plane.vault, &plane.members, admin.0.clone(), false).await;
        // Or somebody else has made them meanwhile.
        if let Err(error) = begun
            && is_missing()
        {
            return Err(AdminRefusal::Vault(error));
        }
    }
    Ok(())
}

/// Those that somebody has set: tokens of issuers have commands of their own.
pub(super) fn all(state: &ClusterState) -> impl Iterator<Item = &Credential> {
    state.credentials().filter(|one| !one.is_internal())
}

fn find(plane: &Plane, name: &str, of: &OwnerFilter) -> Result<api::Credential, AdminRefusal> {
    let found = plane.replica.read(|state| {
        state
            .credential(of.owner.as_deref(), name)
            .filter(|one| !one.is_internal())
            .map(shown)
    });
    found.ok_or_else(|| unknown(name.to_owned()))
}

pub(super) async fn remove(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    Query(of): Query<OwnerFilter>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let credential = find(&plane, &name, &of)?;
    let remove = Command::Vault(VaultCommand::CredentialRemove {
        actor: admin.0,
        name: name.clone(),
        owner: of.owner,
    });
    let removed = plane.replica.commit(&remove).await?;
    if matches!(removed, CommandResult::NotFound) {
        return Err(unknown(name));
    }
    problem::recorded(removed)?;
    plane.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &credential, None)
}

/// A person's grants and credentials.
pub(super) async fn owner(
    State(plane): State<Arc<Plane>>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    let now = respond::now(&plane);
    let owner = plane.replica.read(|state| {
        let theirs = |owner: Option<&str>| state.is_owned_by(owner, &name);
        let grants = state
            .grants()
            .filter(|grant| theirs(grant.owner.as_deref()));
        let grants = grants.map(|grant| grants::shown(&plane, state, grant));
        let credentials = all(state);
        let credentials = credentials.filter(|one| theirs(one.owner.as_deref()));
        Owner {
            name: name.clone(),
            grants: grants.collect(),
            seen: seen(state, state.account_named(&name).as_ref(), now),
            role: state.staff_member(&name).map(|staff| staff.role),
            credentials: credentials.map(shown).collect(),
            account: state.person(&name).map(|person| account(state, person)),
        }
    });
    if owner.grants.is_empty()
        && owner.credentials.is_empty()
        && owner.account.is_none()
        && owner.seen.is_empty()
        && owner.role.is_none()
    {
        return Err(AdminRefusal::OwnerUnknown { name });
    }
    respond::object(StatusCode::OK, &owner, None)
}

/// Cuts a person off: from the record that it answers with on, no call of theirs is admitted.
pub(super) async fn owner_remove(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, VAULT)?;
    respond::catch_up(&plane).await?;
    let count = |state: &ClusterState| {
        let theirs = |owner: Option<&str>| state.is_owned_by(owner, &name);
        let live = state.grants().filter(|grant| grant.revoked_at.is_none());
        let grants = live.filter(|grant| theirs(grant.owner.as_deref())).count();
        let credentials = all(state);
        (
            grants,
            credentials
                .filter(|one| theirs(one.owner.as_deref()))
                .count(),
        )
    };
    let (grants, credentials) = plane.replica.read(count);
    let has_account = plane.replica.read(|state| {
        state.person(&name).is_some_and(|known| !known.removed)
            || state.staff_member(&name).is_some()
    });
    if grants + credentials == 0 && !has_account {
        return Err(AdminRefusal::OwnerUnknown { name });
    }
    let tokens = plane.broker.tokens_of_owner(&name);
    let remove = Command::Vault(VaultCommand::OwnerRemove {
        actor: admin.0,
        owner: name.clone(),
    });
    // One entry ends all but the grants of somebody who has thousands.
    let mut record = problem::recorded(plane.replica.commit(&remove).await?)?;
    while plane.replica.read(count).0 > 0 {
        record = problem::recorded(plane.replica.commit(&remove).await?)?;
    }
    let not_yet = plane.probe.wait_until_applied().await;
    let removed = OwnerRemoved {
        name,
        grants,
        credentials,
        record,
        not_yet,
        not_revoked: plane.broker.revoke(tokens).await,
    };
    respond::object(StatusCode::OK, &removed, None)
}

/// All members must know such commands.
pub(super) fn check_version(plane: &Plane, version: u16) -> Result<(), AdminRefusal> {
    let old = plane.replica.read(|state| {
        let speaks = |node| state.started(node).map_or(0, |started| started.speaks);
        let members = state.members().nodes.iter();
        let old: Vec<_> = members
            .filter(|member| speaks(member.node) < version)
            .map(|member| &*member.name)
            .collect();
        (state.version() < version).then(|| (!old.is_empty()).then(|| old.join("`, `")))
    });
    match old {
        None => Ok(()),
        Some(node) => Err(AdminRefusal::TooOld { node }),
    }
}

fn unknown(name: String) -> AdminRefusal {
    AdminRefusal::CredentialUnknown { name }
}

fn shown(credential: &Credential) -> api::Credential {
    api::Credential {
        name: credential.name.clone(),
        owner: credential.owner.clone(),
        version: credential.version,
        set: times::time(credential.set),
        actor: credential.actor.clone(),
    }
}

fn account(state: &ClusterState, person: &Person) -> api::OwnerAccount {
    let servers = state.connectors().map(|connector| connector.server);
    let theirs = servers.filter(|server| {
        state
            .credential(Some(&person.owner), &server_tokens(server))
            .is_some()
    });
    api::OwnerAccount {
        subject: person.subject.as_ref().map(|subject| subject.id.clone()),
        groups: person.groups.clone(),
        removed: person.removed,
        connected: theirs
            .filter_map(|id| Some(state.server(&id)?.name.clone()))
            .collect(),
    }
}

/// What an owner has received, by label.
pub(super) fn seen(
    state: &ClusterState,
    account: Option<&Account>,
    now: Micros,
) -> BTreeMap<String, u64> {
    let sums = account
        .into_iter()
        .flat_map(|account| state.seen_by(account, now));
    sums.map(|(label, bytes)| (label.to_owned(), bytes))
        .collect()
}
