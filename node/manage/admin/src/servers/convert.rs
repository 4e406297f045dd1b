//! Converts a server between its stored form and its three forms in the admin API.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;

use tollbook_api::{self as api, HeaderReference, ServerConfig, StdioOptions, StdioState};
use tollbook_authoring::library::LibraryEntry;
use tollbook_base::times;
use tollbook_base::units::{read_duration, write_duration};
use tollbook_control::config::StdioMode;
use tollbook_control::oauth_expiry::connection_expiry;
use tollbook_control::{inherited, literal_keys};
use tollbook_identity::oauth::broker;
use tollbook_state::command::{
    Connector, OnChange, ReachOrigin, ServerId, ServerOption, Statefulness, StdioOption, Transport,
    Upstream,
};
use tollbook_state::{Server, State, server_tokens};
use tollbook_upstream::routes::RouteError;
use tollbook_upstream::stdio::has_separate_homes;
use tollbook_upstream::tls::PrivateCa;

use super::sandbox::{SandboxDefaults, StdioConflict};
use super::{hooks, sandbox};
use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond;

/// Converts `new` to the oldest `Upstream` variant that can represent all of it.
pub(super) fn upstream(
    new: api::ServerNew,
    old: Option<&Upstream>,
    mode: StdioMode,
) -> Result<Upstream, AdminApiError> {
    let timeout = timeout_seconds(&new, old)?;
    let mut options = options(&new, old)?;
    if new.stdio.is_none() {
        let was_stateless = old.is_some_and(|old| old.url().is_some() && old.is_stateless());
        let is_stateless = new.state.map_or(was_stateless, |it| it == StdioState::Stateless);
        options.extend(is_stateless.then_some(ServerOption::Stateless));
        options.extend(timeout.map(ServerOption::CallTimeout));
    }
    let has_sandbox = new.sandbox.as_ref().is_some_and(|it| !it.is_unset());
    let transport = match new.transport {
        api::Transport::Http => Transport::Streamable,
        api::Transport::Sse => Transport::Events,
    };
    let is_plain = new.transport == api::Transport::Http
        && new.networks.is_empty()
        && new.pass_headers.is_empty()
        && options.is_empty();
    if old.is_some_and(|old| old.is_hooks() != new.hooks) {
        return Err(AdminApiError::ServerKind);
    }
    if new.hooks {
        let has_address = new.url.is_some() || new.stdio.is_some() || has_sandbox;
        if has_address || !is_plain || !new.headers.is_empty() || new.on_change.is_some() {
            return Err(hooks::refusal(&new.name, hooks::NO_SETTINGS));
        }
        return Ok(Upstream::Hooks);
    }
    Ok(match (new.url, new.stdio) {
        (Some(_), None) if has_sandbox => return Err(StdioConflict::NotStdio.into()),
        (Some(url), None) if !options.is_empty() => Upstream::Extended {
            url,
            headers: pairs(new.headers),
            transport,
            networks: new.networks,
            passed: new.pass_headers,
            options,
        },
        // A stored server has the simplest variant, and another would count as a change.
        (Some(url), None) if is_plain => Upstream::Http { url, headers: pairs(new.headers) },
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
        (None, Some(_)) if mode == StdioMode::Off => {
            return Err(AdminApiError::StdioOff);
        }
        (None, Some(stdio)) if new.headers.is_empty() && is_plain => {
            // An older client does not send `sandbox`, and must not change a limit by that.
            let wanted = new.sandbox.or_else(|| old.map(sandbox::shown)).unwrap_or_default();
            let mut options =
                sandbox::stored(wanted, SandboxDefaults { stdio: &stdio, old, mode })?;
            options.extend(statefulness(&stdio.command, new.state, old).map(StdioOption::State));
            options.extend(timeout.map(StdioOption::CallTimeout));
            stdio_upstream(stdio, options)
        }
        (Some(_), Some(_)) | (None, _) => return Err(AdminApiError::ServerShape),
    })
}

fn pairs(list: Vec<HeaderReference>) -> Vec<(String, String)> {
    list.into_iter().map(|of| (of.name, of.from)).collect()
}

fn stdio_upstream(stdio: StdioOptions, options: Vec<StdioOption>) -> Upstream {
    let StdioOptions { command, environment, writes } = stdio;
    let environment = pairs(environment);
    if options.is_empty() {
        Upstream::Stdio { command, environment, writes }
    } else {
        Upstream::Sandboxed { command, environment, writes, options }
    }
}

/// What a request says, or else what the stored server or the library does.
fn statefulness(
    command: &[String],
    wanted: Option<StdioState>,
    old: Option<&Upstream>,
) -> Option<Statefulness> {
    let by_library =
        |command: &[String]| LibraryEntry::of_command(command).is_some_and(|it| it.stateless);
    let old_command = old.and_then(Upstream::stdio).map(|stdio| stdio.command);
    // What the library said of the former command does not hold for the new one.
    let stated = |state: &StdioState| {
        *state != StdioState::Stateless || !old_command.is_some_and(by_library)
    };
    let former = if old_command.is_some() { old.map(stdio_state) } else { None };
    match wanted.or_else(|| former.filter(stated)).unwrap_or_default() {
        StdioState::Stateless => Some(Statefulness::Stateless),
        StdioState::Stateful => Some(Statefulness::Stateful),
        // A new entry in the library does not change a stored server.
        StdioState::Unknown if former == Some(StdioState::Unknown) => None,
        StdioState::Unknown => by_library(command).then_some(Statefulness::Stateless),
    }
}

fn stdio_state(upstream: &Upstream) -> StdioState {
    let stateful = StdioOption::State(Statefulness::Stateful);
    if upstream.is_stateless() {
        StdioState::Stateless
    } else if upstream.stdio().is_some_and(|stdio| stdio.options.contains(&stateful)) {
        StdioState::Stateful
    } else {
        StdioState::Unknown
    }
}

fn timeout_seconds(
    new: &api::ServerNew,
    old: Option<&Upstream>,
) -> Result<Option<u32>, StdioConflict> {
    let timeout = match new.timeout.as_deref() {
        None => old.and_then(Upstream::call_timeout),
        Some("") => None,
        Some(text) => Some(read_duration(text).unwrap_or_default()),
    };
    let seconds = |timeout: Duration| {
        let seconds = u32::try_from(timeout.as_secs()).ok();
        let seconds = seconds.filter(|seconds| *seconds > 0 && timeout.subsec_nanos() == 0);
        seconds.ok_or(StdioConflict::Timeout)
    };
    timeout.map(seconds).transpose()
}

/// The options of `new`. An older client does not send them, so one that is absent keeps its value.
fn options(
    new: &api::ServerNew,
    old: Option<&Upstream>,
) -> Result<Vec<ServerOption>, AdminApiError> {
    fn or_old<'a>(new: Option<&'a str>, old: Option<&'a str>) -> Option<&'a str> {
        new.or(old).filter(|value| !value.is_empty())
    }
    let old = if new.url.is_some() { old } else { None };
    let ca = or_old(new.ca.as_deref(), old.and_then(Upstream::ca));
    // Parsed first, so that only certificates are stored: the text may also hold a private key.
    let ca = ca.map(|pem| PrivateCa::parse(pem.as_bytes())).transpose();
    let ca = ca.map_err(|fault| AdminApiError::ServerInvalid(RouteError::Ca(fault)))?;
    let signs = new.sign_requests.or_else(|| old.map(Upstream::signs_requests));
    let certificate =
        or_old(new.client_certificate.as_deref(), old.and_then(Upstream::client_certificate));
    let options = [
        ca.map(|ca| ServerOption::Ca(ca.pem().into())),
        (signs == Some(true)).then_some(ServerOption::SignRequests),
        certificate.map(|name| ServerOption::ClientCertificate(name.into())),
    ];
    Ok(options.into_iter().flatten().collect())
}

/// The request that gives a server exactly the settings in a configuration file.
pub(super) fn request(
    name: &str,
    wanted: &ServerConfig,
    mode: OnChange,
) -> Result<api::ServerNew, AdminApiError> {
    let references = |values: &BTreeMap<String, String>| {
        let all = values.clone().into_iter();
        all.map(|(name, from)| HeaderReference { name, from }).collect()
    };
    let stdio = StdioOptions {
        command: wanted.command.clone(),
        environment: references(&wanted.env),
        writes: wanted.writes.clone(),
    };
    let stdio = Some(stdio).filter(|stdio| *stdio != StdioOptions::default());
    if !wanted.hooks && stdio.is_some() == wanted.url.is_some() {
        return Err(AdminApiError::ServerConfigShape);
    }
    Ok(api::ServerNew {
        name: name.to_owned(),
        url: wanted.url.clone(),
        stdio,
        sandbox: Some(wanted.sandbox.clone()),
        state: Some(wanted.state),
        timeout: Some(wanted.timeout.clone().unwrap_or_default()),
        hooks: wanted.hooks,
        headers: references(&wanted.headers),
        transport: wanted.transport,
        networks: wanted.networks.clone(),
        pass_headers: wanted.pass_headers.clone(),
        // An empty value removes the stored CA.
        ca: Some(wanted.ca.clone().unwrap_or_default()),
        sign_requests: Some(wanted.sign_requests),
        client_certificate: Some(wanted.client_certificate.clone().unwrap_or_default()),
        plain_http: wanted.plain_http,
        on_change: if wanted.hooks { wanted.on_change } else { Some(mode) },
    })
}

/// A server as configuration files and approvers see it, without its tools and its keys.
pub(crate) fn config(upstream: &Upstream, on_change: OnChange) -> ServerConfig {
    let (upstream, _) = &literal_keys::hidden(upstream);
    let mut config = ServerConfig {
        url: upstream.url().map(str::to_owned),
        transport: transport(upstream),
        headers: upstream.headers().iter().cloned().collect(),
        pass_headers: upstream.passed().to_vec(),
        networks: upstream.networks().to_vec(),
        sandbox: sandbox::shown(upstream),
        state: stdio_state(upstream),
        timeout: upstream.call_timeout().map(write_duration),
        hooks: upstream.is_hooks(),
        on_change: (!upstream.is_hooks()).then_some(on_change),
        ..ServerConfig::default()
    };
    // No wildcard: an approver must see every option.
    for option in upstream.options() {
        match option {
            ServerOption::Ca(pem) => config.ca = Some(pem.to_string()),
            ServerOption::SignRequests => config.sign_requests = true,
            ServerOption::PlainHttp(ReachOrigin::Stated) => config.plain_http = Some(true),
            // Files that had it would confirm it, although nobody has decided that.
            ServerOption::PlainHttp(ReachOrigin::Inherited) => {}
            ServerOption::Stateless => config.state = StdioState::Stateless,
            ServerOption::CallTimeout(_) => {
                config.timeout = upstream.call_timeout().map(write_duration);
            }
            ServerOption::ClientCertificate(name) => {
                config.client_certificate = Some(name.to_string());
            }
        }
    }
    if let Some(stdio) = upstream.stdio() {
        config.command = stdio.command.to_vec();
        config.env = stdio.environment.iter().cloned().collect();
        config.writes = stdio.writes.to_vec();
    }
    config
}

/// A server as the admin API returns it.
pub(super) fn shown(context: &AdminContext, state: &State, server: &Server) -> api::Server {
    let list = |pairs: &[(String, String)]| {
        let of = |(name, from): &(String, String)| HeaderReference {
            name: name.clone(),
            from: from.clone(),
        };
        pairs.iter().map(of).collect()
    };
    let (upstream, _) = &literal_keys::hidden(&server.upstream);
    let stdio = upstream.stdio().map(|stdio| StdioOptions {
        command: stdio.command.to_vec(),
        environment: list(stdio.environment),
        writes: stdio.writes.to_vec(),
    });
    let failure = context.gateway.health.list_failure(server);
    let expiry = connection_expiry(state, &server.id).map(|end| end.warning(&server.name));
    let is_mcp = !upstream.is_hooks();
    api::Server {
        team: state.teams.team_of_server(server.id).map(str::to_owned),
        guardrails: match context.replica.team() {
            Some(_) => context.replica.whole().read(|whole| guardrail_names(whole, server)),
            None => guardrail_names(state, server),
        },
        id: Uuid::from_bytes(server.id.0).to_string(),
        name: server.name.clone(),
        url: upstream.url().map(str::to_owned),
        stdio,
        sandbox: sandbox::shown(upstream),
        state: stdio_state(upstream),
        timeout: upstream.call_timeout().map(write_duration),
        separate_homes: has_separate_homes(upstream),
        hooks: upstream.is_hooks(),
        endpoint: respond::endpoint(context, state, server.id),
        named_endpoint: is_mcp.then(|| respond::endpoint_at(context, &server.name)),
        sign_in: context.broker.sso.url.as_ref().map(|url| {
            if is_mcp { format!("{url}/mcp/{}", server.name) } else { format!("{url}/hooks/") }
        }),
        oauth: state.connectors.get(&server.id).map(|one| connection(state, server, one)),
        headers: list(upstream.headers()),
        transport: transport(upstream),
        networks: upstream.networks().to_vec(),
        pass_headers: server.upstream.passed().to_vec(),
        ca: server.upstream.ca().map(str::to_owned),
        sign_requests: upstream.signs_requests(),
        client_certificate: upstream.client_certificate().map(str::to_owned),
        plain_http: upstream.plain_http().is_some(),
        on_change: is_mcp.then(|| state.tools.inventory(server.id).on_change),
        tools: state.tools.of_server(server.id).count(),
        held: held(state, server.id),
        rejected: rejected(state, server.id),
        revision: server.revision,
        created: times::time(server.created),
        failure: None,
        warnings: failure.into_iter().chain(expiry).chain(inherited_findings(server)).collect(),
    }
}

pub(super) fn inherited_findings(server: &Server) -> impl Iterator<Item = String> {
    inherited::of_server(&server.name, &server.upstream).into_iter().map(|reach| reach.finding())
}

const fn transport(upstream: &Upstream) -> api::Transport {
    match upstream.transport() {
        Transport::Events => api::Transport::Sse,
        Transport::Streamable => api::Transport::Http,
    }
}

fn connection(state: &State, server: &Server, connector: &Connector) -> api::OAuthConnection {
    let tokens = state.credential(None, &server_tokens(&server.id));
    let status = match tokens.map(|tokens| state.connectors.lease(&tokens.id)) {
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
        expires: connection_expiry(state, &server.id).map(|end| times::time(end.time())),
    }
}

pub(super) fn held(state: &State, server: ServerId) -> usize {
    state.tools.pins_of(server).filter(|tool| state.is_quarantined(tool)).count()
}

fn rejected(state: &State, server: ServerId) -> usize {
    let held = state.tools.pins_of(server).filter(|tool| state.is_quarantined(tool));
    held.filter(|tool| {
        state
            .pending_definition(tool)
            .is_some_and(|it| state.annotations.is_rejected(server, it.hash))
    })
    .count()
}

fn guardrail_names(state: &State, server: &Server) -> Vec<String> {
    state.guardrails_on(server.id).iter().map(|policy| policy.name.clone()).collect()
}
