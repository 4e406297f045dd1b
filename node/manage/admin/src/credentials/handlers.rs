//! `/api/v1/credentials`: stored upstream credentials.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::{self as api, CredentialSet, CredentialValue};
use tollbook_base::times;
use tollbook_control::client_certificates::stored_fault;
use tollbook_state::catalog::{DestinationChange, StateChange};
use tollbook_state::command::{Command, DestinationKind, VaultCommand};
use tollbook_state::{
    CommandResult, Credential, Destination, Micros, SHARED, Server, State as ClusterState,
};
use tollbook_upstream::routes::{Route, RouteError};
use tollbook_upstream::secret::{Reference, SecretError, SecretValue};
use tollbook_upstream::tls::check_dates;
use tollbook_upstream::tls::{ClientIdentity, TlsFileFault};

use crate::change::checks;
use crate::change::effects;
use crate::change::keys::KeysNeeded;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::paging::{self, PageParams};
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody, QueryParams};
use crate::{AdminContext, servers};

/// Attempts to store a credential that other requests are changing concurrently.
const TRIES: usize = 8;

/// Whose credential is meant; none: everybody's.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct OwnerFilter {
    pub(crate) owner: Option<String>,
}

impl OwnerFilter {
    fn reference(&self, name: &str) -> Reference {
        match self.owner {
            Some(_) => Reference::Own(name.to_owned()),
            None => Reference::Stored(name.to_owned()),
        }
    }
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<PageParams>,
) -> Result<Response, AdminApiError> {
    let (name, owner) = asked.parse_after(|key| key.split_once(':'))?;
    let name = name.to_owned();
    let owner = (!owner.is_empty()).then(|| owner.to_owned());
    paging::respond(&context, |state| {
        let credentials = state
            .credentials
            .after(owner, name)
            .filter(|one| !one.is_internal() && asked.finds(one.owner.iter().chain([&one.name])));
        asked.list(
            credentials,
            |one| format!("{}:{}", one.name, one.owner.as_deref().unwrap_or_default()),
            |one| Some(shown(one)),
        )
    })
}

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
    QueryParams(of): QueryParams<OwnerFilter>,
) -> Result<Response, AdminApiError> {
    let mut credential = find(&context, &name, &of)?;
    credential.used_by = used_by(&context, &of.reference(&name));
    respond::object(StatusCode::OK, &credential, Some(credential.version))
}

/// Encrypts a value and commits it. Responds once all reachable members have applied it.
pub(crate) async fn set(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    QueryParams(of): QueryParams<OwnerFilter>,
    if_match: respond::IfMatch,
    JsonBody(new): JsonBody<CredentialValue>,
) -> Result<Response, AdminApiError> {
    checks::name("credential", &name)?;
    if let Some(team) = context.replica.team() {
        if of.owner.is_some() {
            return Err(AdminApiError::CentralOnly);
        }
        if context.replica.read(|state| state.credential(None, &name).is_none()) {
            crate::teams::operations::check_new_name(Some(team), &name)?;
        }
    }
    context.replica.read(|state| checks::user(state, of.owner.as_deref()))?;
    if of.owner.as_deref() == Some(SHARED) {
        return Err(AdminApiError::Owner);
    }
    let reference = of.reference(&name);
    let value = SecretValue::parse(new.value.as_bytes(), &reference);
    let value = value.map_err(AdminApiError::CredentialValue)?;
    respond::catch_up(&context).await?;
    if matches!(value, SecretValue::Lines(_)) && needs_one_line(&context, &reference) {
        return Err(AdminApiError::CredentialValue(SecretError::SeveralLines { reference }));
    }
    check_certificate(&context, &reference, &value)?;
    submit::create_keys(&context, &admin, KeysNeeded::VAULT).await?;
    for _ in 0..TRIES {
        let vault = &context.vault;
        let owner = of.owner.as_deref();
        let put = vault.seal(&admin.0, &name, owner, value.as_bytes(), vault.version(&name, owner));
        let put = put.map_err(AdminApiError::Sealed)?;
        if_match.check(put.expected)?;
        let version = put.expected.saturating_add(1);
        let put = Command::Vault(VaultCommand::CredentialPut(put));
        let warnings = Vec::from_iter(effects::void_warning(&context, &put));
        let result =
            submit::commit(&context, &admin, format!("set credential {name}"), &put).await?;
        // The credential or the data key changed concurrently. Encrypt again for the new version.
        if matches!(result, CommandResult::Stale | CommandResult::Conflict { .. }) {
            continue;
        }
        let record = problem::recorded(result)?;
        let silent = context.probe.wait_until_applied().await;
        let set =
            CredentialSet { name, owner: of.owner, version, record, not_yet: silent, warnings };
        return respond::object(StatusCode::OK, &set, Some(version));
    }
    Err(AdminApiError::Conflict { revision: 0 })
}

/// Checks that a value is a certificate with its key, and is valid now.
fn current_identity(value: &SecretValue, now: Micros) -> Result<(), TlsFileFault> {
    check_dates(&ClientIdentity::parse(value.as_bytes())?, now)
}

/// Rejects a command that gives a server or a destination an unusable client certificate. An
/// unchanged certificate is not checked, so that its expiry does not block other changes.
pub(crate) fn check_assigned_certificate(
    context: &AdminContext,
    command: &Command,
) -> Result<(), AdminApiError> {
    // The answer would tell a team which credentials exist outside it.
    if context.replica.team().is_some() {
        return Ok(());
    }
    if let StateChange::Destination(DestinationChange::Put { name, settings, .. }) =
        StateChange::of(command)
        && let (DestinationKind::Syslog, Some(new)) = (settings.kind, &settings.credential)
        && context.replica.read(|state| {
            let old = state.destinations.get(name).map(|old| &old.settings);
            old.is_none_or(|old| old.kind != settings.kind || old.credential != settings.credential)
        })
        && let Some(fault) =
            stored_fault(&context.gateway, &format!("stored:{new}"), respond::now(context))
    {
        return Err(AdminApiError::Destination(fault.to_string()));
    }
    let fault = servers::operations::put_by(command).and_then(|put| {
        let new = put.upstream.client_certificate()?;
        let is_new = context.replica.read(|state| {
            let old = state.servers.get(&put.server);
            old.is_none_or(|old| old.upstream.client_certificate() != Some(new))
        });
        if is_new { stored_fault(&context.gateway, new, respond::now(context)) } else { None }
    });
    fault.map_or(Ok(()), |fault| {
        Err(AdminApiError::ServerInvalid(RouteError::StoredCertificate(fault.into())))
    })
}

/// Rejects a value that would replace a client certificate in use with an unusable one.
fn check_certificate(
    context: &AdminContext,
    reference: &Reference,
    value: &SecretValue,
) -> Result<(), AdminApiError> {
    let uses = |server: &Server| {
        let text = server.upstream.client_certificate();
        text.is_some_and(|text| Reference::parse(text).is_ok_and(|used| used == *reference))
    };
    let presents = |one: &Destination| {
        one.settings.kind == DestinationKind::Syslog && is_credential_of(one, reference)
    };
    let is_used = |state: &ClusterState| {
        state.servers.iter().any(uses) || state.destinations.iter().any(presents)
    };
    if context.replica.read(is_used)
        && let Err(fault) = current_identity(value, respond::now(context))
    {
        let error = SecretError::Certificate(reference.name().to_owned(), fault);
        return Err(AdminApiError::CredentialValue(error));
    }
    Ok(())
}

fn is_credential_of(destination: &Destination, reference: &Reference) -> bool {
    let used = destination.settings.credential.as_ref();
    matches!(reference, Reference::Stored(name) if used == Some(name))
}

/// Whether a header, a URL or the SSO client uses this credential. A value of several lines would
/// replace one that works with one that cannot be sent.
fn needs_one_line(context: &AdminContext, reference: &Reference) -> bool {
    let upstreams: Vec<_> = context
        .replica
        .read(|state| state.servers.iter().map(|server| server.upstream.clone()).collect());
    let mut routes = upstreams.iter().filter_map(|upstream| Route::new(upstream).ok());
    let is_sent = routes.any(|route| {
        !matches!(route, Route::Stdio(_)) && route.sent_references().any(|used| used == reference)
    });
    is_sent || context.broker.is_client_secret(reference)
}

/// The credentials that users have set. Upstream OAuth tokens are managed by separate commands.
pub(crate) fn all(state: &ClusterState) -> impl Iterator<Item = &Credential> {
    state.credentials.iter().filter(|one| !one.is_internal())
}

fn find(
    context: &AdminContext,
    name: &str,
    of: &OwnerFilter,
) -> Result<api::Credential, AdminApiError> {
    let found = context.replica.read(|state| {
        state.credential(of.owner.as_deref(), name).filter(|one| !one.is_internal()).map(shown)
    });
    found.ok_or_else(|| unknown(name.to_owned()))
}

pub(crate) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    QueryParams(of): QueryParams<OwnerFilter>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let mut credential = find(&context, &name, &of)?;
    credential.used_by = used_by(&context, &of.reference(&name));
    let remove = Command::Vault(VaultCommand::CredentialRemove {
        actor: admin.0.clone(),
        name: name.clone(),
        owner: of.owner,
    });
    let removed =
        submit::commit(&context, &admin, format!("remove credential {name}"), &remove).await?;
    if matches!(removed, CommandResult::NotFound) {
        return Err(unknown(name));
    }
    problem::recorded(removed)?;
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &credential, None)
}

/// Names everything that refers to a credential.
fn used_by(context: &AdminContext, reference: &Reference) -> Vec<String> {
    let (servers, destinations): (Vec<_>, Vec<_>) = context.replica.read(|state| {
        let destinations = state.destinations.iter().filter(|one| is_credential_of(one, reference));
        let destinations = destinations.map(|one| format!("destination `{}`", one.name));
        let is_used = |name: &String| matches!(reference, Reference::Stored(it) if it == name);
        let checks =
            state.checks.iter().filter(|it| it.settings.credential.as_ref().is_some_and(is_used));
        let checks = checks.map(|one| format!("check `{}`", one.name));
        (state.servers.iter().cloned().collect(), destinations.chain(checks).collect())
    });
    let uses = |route: Route| route.references().any(|used| used == reference);
    let servers = servers.iter().filter(|one| Route::new(&one.upstream).is_ok_and(uses));
    let servers = servers.map(|one| format!("server `{}`", one.name));
    let is_sso = context.broker.is_client_secret(reference);
    servers.chain(destinations).chain(is_sso.then(|| "SSO".to_owned())).collect()
}

fn unknown(name: String) -> AdminApiError {
    AdminApiError::CredentialUnknown { name }
}

pub(crate) fn shown(credential: &Credential) -> api::Credential {
    api::Credential {
        name: credential.name.clone(),
        owner: credential.owner.clone(),
        version: credential.version,
        set: times::time(credential.set),
        actor: credential.actor.clone(),
        used_by: Vec::new(),
    }
}
