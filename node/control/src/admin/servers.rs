//! `/api/v1/servers`: adds, lists, updates and removes upstream servers.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use http::header::AUTHORIZATION;
use url::{Host, Url};
use uuid::Uuid;

use tollbook_gate::tool_poll::survey;
use tollbook_state::command::{
    Command, Connector, OAUTH, OnChange, ServerId, ServerOption, ServerPut, TOOL_CONTROL,
    ToolCommand, Transport, Upstream, VAULT,
};
use tollbook_state::{Server, State as ClusterState, limits, server_tokens};
use tollbook_upstream::Target;
use tollbook_upstream::routes::{Route, RouteError};
use tollbook_upstream::tls::PrivateCa;

use super::credentials::check_version;
use super::guard::Actor;
use super::named_change::NamedChange;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, api, respond};
use crate::config::ProgramMode;
use crate::doctor;
use crate::oauth::broker;
use crate::times;

/// How long a change of a server waits for its tools. The gate goes on asking after that.
const TOOLS_WAIT: Duration = Duration::from_secs(5);

pub(super) async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let mut servers = plane.replica.read(|state| {
        state
            .servers()
            .map(|server| shown(&plane, state, server))
            .collect::<Vec<_>>()
    });
    servers.sort_by(|one, other| one.name.cmp(&other.name));
    respond::object(StatusCode::OK, &servers, None)
}

pub(super) async fn show(
    State(plane): State<Arc<Plane>>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    let server = plane
        .replica
        .read(|state| find(state, &name).map(|s| shown(&plane, state, s)))?;
    respond::object(StatusCode::OK, &server, Some(server.revision))
}

pub(super) async fn create(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(new): JsonBody<api::ServerNew>,
) -> Result<Response, AdminRefusal> {
    let id = ServerId(Uuid::new_v4().into_bytes());
    let server = put(&plane, admin, id, new, 0, None).await?;
    respond::made(&format!("servers/{}", server.id), &server, server.revision)
}

pub(super) async fn replace(
    change: NamedChange,
    JsonBody(new): JsonBody<api::ServerNew>,
) -> Result<Response, AdminRefusal> {
    let target = change.target(|state, name| {
        find(state, name).map(|server| ((server.id, server.revision), server.revision))
    });
    let ((id, revision), held_to) = target.await?;
    // The revision goes along: what changed since is a conflict, wherever it was changed.
    let server = put(&change.plane, change.actor, id, new, revision, held_to).await?;
    respond::object(StatusCode::OK, &server, Some(server.revision))
}

pub(super) async fn remove(change: NamedChange) -> Result<Response, AdminRefusal> {
    let target = change.target(|state, name| {
        let server = find(state, name)?;
        Ok((
            (server.id, shown(&change.plane, state, server)),
            server.revision,
        ))
    });
    let ((id, server), held_to) = target.await?;
    let remove = Command::ServerRemove {
        actor: change.actor.0.clone(),
        server: id,
        expected: held_to,
    };
    change.commit(&remove, unknown, held_to).await?;
    respond::object(StatusCode::OK, &server, None)
}

/// By id, else by name.
pub(super) fn find<'b>(state: &'b ClusterState, text: &str) -> Result<&'b Server, AdminRefusal> {
    let by_id = Uuid::try_parse(text)
        .ok()
        .and_then(|id| state.server(&ServerId(id.into_bytes())));
    by_id
        .or_else(|| state.server_by_name(text))
        .ok_or_else(|| unknown(text.to_owned()))
}

/// Where a server is, if it is of a kind at which the gate can sign in.
pub(super) fn oauth_target(route: Route) -> Result<Target, AdminRefusal> {
    let Route::Http { target, fixed } = route else {
        return Err(AdminRefusal::OAuthServer);
    };
    let has_key = !target.references().is_empty()
        || fixed.iter().any(|header| header.name() == AUTHORIZATION);
    if has_key {
        Err(AdminRefusal::OAuthServer)
    } else {
        Ok(target)
    }
}

pub(super) fn unknown(name: String) -> AdminRefusal {
    AdminRefusal::ServerUnknown { name }
}

async fn put(
    plane: &Plane,
    admin: Actor,
    id: ServerId,
    mut new: api::ServerNew,
    expected: u64,
    held_to: Option<u64>,
) -> Result<api::Server, AdminRefusal> {
    respond::check_name("server", &new.name)?;
    let (name, on_change) = (new.name.clone(), new.on_change);
    // A client from before private CAs sends none, and must not remove one by that.
    let stored_ca = |state: &ClusterState| Some(state.server(&id)?.upstream.ca()?.to_owned());
    let ca = new
        .ca
        .or_else(|| new.url.as_ref().and_then(|_| plane.replica.read(stored_ca)));
    new.ca = ca.filter(|pem| !pem.is_empty());
    let upstream = upstream(plane, new)?;
    // What the data plane could not use is never committed.
    let route = Route::new(&upstream).map_err(AdminRefusal::ServerInvalid)?;
    if upstream.ca().is_some() {
        check_version(plane, upstream.version())?;
    }
    if !route.is_old() {
        check_version(plane, route.audiences().next().map_or(VAULT, |_| OAUTH))?;
    }
    let is_connected = plane.replica.read(|state| state.connector(&id).is_some());
    if is_connected {
        oauth_target(route)?;
    }
    let warnings = warnings(&upstream);
    let put = ServerPut {
        actor: admin.0,
        server: id,
        name,
        upstream,
        expected,
    };
    let server = commit(plane, put, on_change, held_to).await?;
    Ok(api::Server {
        warnings: [warnings, server.warnings].concat(),
        ..server
    })
}

/// The oldest form of a definition that can hold all of `new`.
fn upstream(plane: &Plane, new: api::ServerNew) -> Result<Upstream, AdminRefusal> {
    let pairs =
        |list: Vec<api::HeaderReference>| list.into_iter().map(|of| (of.name, of.from)).collect();
    let is_plain = new.transport == api::Transport::Http
        && new.networks.is_empty()
        && new.pass_headers.is_empty()
        && new.ca.is_none();
    let transport = match new.transport {
        api::Transport::Http => Transport::Streamable,
        api::Transport::Sse => Transport::Events,
    };
    // Parsed first, so that only certificates are stored: the text may also hold a private key.
    let ca = new
        .ca
        .map(|pem| PrivateCa::parse(pem.as_bytes()))
        .transpose();
    let ca = ca.map_err(|fault| AdminRefusal::ServerInvalid(RouteError::Ca(fault)))?;
    let options: Vec<_> = ca
        .iter()
        .map(|ca| ServerOption::Ca(ca.pem().into()))
        .collect();
    Ok(match (new.url, new.program) {
        (Some(url), None) if !options.is_empty() => Upstream::Extended {
            url,
            headers: pairs(new.headers),
            transport,
            networks: new.networks,
            passed: new.pass_headers,
            options,
        },
        // Members of older versions know this one.
        (Some(url), None) if is_plain => Upstream::Http {
            url,
            headers: pairs(new.headers),
        },
        (Some(url), None) if new.pass_headers.is_empty() => Upstream::Endpoint {
            url,
            headers: pairs(new.headers),
            transport,
            networks: new.networks,
        },
        (Some(url), None) => Upstream::Passing {
            url,
            headers: pairs(new.headers),
            transport,
            networks: new.networks,
            passed: new.pass_headers,
        },
        (None, Some(_)) if plane.gate.servers.mode() == ProgramMode::Off => {
            return Err(AdminRefusal::ProgramsOff);
        }
        (None, Some(program)) if new.headers.is_empty() && is_plain => Upstream::Program {
            command: program.command,
            environment: pairs(program.environment),
            writes: program.writes,
        },
        (Some(_), Some(_)) | (None, _) => return Err(AdminRefusal::ServerShape),
    })
}

/// Makes the change, and asks the server for its tools.
async fn commit(
    plane: &Plane,
    put: ServerPut,
    on_change: Option<OnChange>,
    held_to: Option<u64>,
) -> Result<api::Server, AdminRefusal> {
    let (id, name, upstream) = (put.server, put.name.clone(), put.upstream.clone());
    let command = match (on_change, check_version(plane, TOOL_CONTROL)) {
        (Some(on_change), known) => {
            known.map(|()| ToolCommand::ServerPut(put, on_change).into())?
        }
        (None, Ok(())) if put.expected == 0 => ToolCommand::ServerPut(put, OnChange::Hold).into(),
        (None, _) => Command::ServerPut(put),
    };
    let result = plane.replica.commit(&command).await?;
    problem::put(result, &name, unknown, held_to)?;
    let gate = Arc::clone(&plane.gate);
    let asking = plane
        .gate
        .tasks
        .spawn(async move { survey(&gate, id).await });
    let unreachable = || doctor::unreachable(&plane.gate, &name, &upstream);
    let problem = match tokio::time::timeout(TOOLS_WAIT, asking).await {
        Ok(Ok(Ok(true))) => None,
        // The gateway does not list for a server that knows each user, but it can connect.
        Ok(Ok(Ok(false))) => unreachable().await,
        Ok(Ok(Err(reason))) => {
            tracing::info!(server = name, reason, "cannot fetch a server's tool list");
            unreachable().await
        }
        Ok(Err(_)) | Err(_) => Some(format!(
            "server `{name}` has not listed its tools within {} s; if it is only slow to start, \
             `tollbook server tools {name}` will show them",
            TOOLS_WAIT.as_secs()
        )),
    };
    let shown = |state: &ClusterState| {
        state.server(&id).map(|server| api::Server {
            warnings: problem
                .or_else(|| plane.gate.health.list_failure(server))
                .into_iter()
                .chain(tool_warnings(state, server))
                .collect(),
            ..shown(plane, state, server)
        })
    };
    // None: removed again meanwhile.
    plane.replica.read(shown).ok_or_else(|| unknown(name))
}

/// What a person should know of a server's inventory.
pub(super) fn tool_warnings(state: &ClusterState, server: &Server) -> Vec<String> {
    let (Server { id, name, .. }, most) = (server, limits::TOOLS);
    let held = held(state, *id);
    let mut warnings = Vec::new();
    if held > 0 {
        warnings.push(format!(
            "tools quarantined pending review: {held}; see `tollbook server tools {name} --diff`"
        ));
    }
    if state.tools_of(*id).count() >= most {
        warnings.push(format!(
            "the server has reached the limit of {most} pinned tools; no more can be accepted"
        ));
    }
    warnings
}

fn held(state: &ClusterState, server: ServerId) -> usize {
    state
        .tools_of(server)
        .filter(|tool| state.is_quarantined(tool))
        .count()
}

fn shown(plane: &Plane, state: &ClusterState, server: &Server) -> api::Server {
    let list = |pairs: &[(String, String)]| {
        let of = |(name, from): &(String, String)| api::HeaderReference {
            name: name.clone(),
            from: from.clone(),
        };
        pairs.iter().map(of).collect()
    };
    let upstream = &server.upstream;
    let program = if let Upstream::Program {
        command,
        environment,
        writes,
    } = upstream
    {
        Some(api::Program {
            command: command.clone(),
            environment: list(environment),
            writes: writes.clone(),
        })
    } else {
        None
    };
    let transport = match upstream.transport() {
        Transport::Events => api::Transport::Sse,
        Transport::Streamable => api::Transport::Http,
    };
    api::Server {
        id: Uuid::from_bytes(server.id.0).to_string(),
        name: server.name.clone(),
        url: upstream.url().map(str::to_owned),
        program,
        endpoint: respond::endpoint(plane, server.id),
        sign_in: plane
            .broker
            .people
            .url
            .as_ref()
            .map(|url| format!("{url}/mcp/{}", server.name)),
        oauth: state
            .connector(&server.id)
            .map(|one| connection(state, server, one)),
        headers: list(upstream.headers()),
        transport,
        networks: upstream.networks().to_vec(),
        pass_headers: server.upstream.passed().to_vec(),
        ca: server.upstream.ca().map(str::to_owned),
        on_change: Some(state.inventory(server.id).on_change),
        tools: state.tools_of(server.id).count(),
        held: held(state, server.id),
        revision: server.revision,
        created: times::time(server.created),
        warnings: Vec::from_iter(plane.gate.health.list_failure(server)),
    }
}

fn connection(
    state: &ClusterState,
    server: &Server,
    connector: &Connector,
) -> api::OAuthConnection {
    let tokens = state.credential(None, &server_tokens(&server.id));
    let status = match tokens.map(|tokens| state.lease(&tokens.id)) {
        _ if server.upstream.url() != Some(&connector.url) => "signed_out",
        _ if connector.each_owner => "each_owner",
        Some(None) => "connected",
        Some(Some(_)) => "renewing",
        None => "signed_out",
    };
    let settings =
        broker::settings(connector).map(|of| (of.metadata.issuer, of.client_id, of.scopes));
    let (issuer, client_id, scopes) = settings.unwrap_or_default();
    api::OAuthConnection {
        status: status.to_owned(),
        issuer,
        client_id,
        scopes,
    }
}

fn warnings(upstream: &Upstream) -> Vec<String> {
    let Some(url) = upstream.url() else {
        return Vec::new();
    };
    let Ok(parsed) = Url::parse(url) else {
        return Vec::new();
    };
    let local = match parsed.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(ip)) => ip.is_loopback(),
        Some(Host::Ipv6(ip)) => ip.is_loopback(),
        None => false,
    };
    if parsed.scheme() == "http" && !local {
        vec![format!(
            "calls to {url} leave this machine unencrypted; use https, or a network that you trust"
        )]
    } else {
        Vec::new()
    }
}
