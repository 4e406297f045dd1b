//! Describes the replicated state in the form of configuration files.

use std::collections::BTreeMap;
use std::time::Duration;

use tollbook_api::{
    self as api, CaptureConfig, Configuration, ExportedConfiguration, GrantConfig,
    GrantServerConfig, PolicyConfig, RoleConfig, ServerConfig, SettingsConfig,
};
use tollbook_audit::hex;
use tollbook_base::times;
use tollbook_base::units::{write_duration, write_size};
use tollbook_state::command::{
    CaptureSetting, Micros, OnChange, RoleAssignment, ServerId, ToolHashes, Transport, Upstream,
};
use tollbook_state::{Grant, State, default_prefix};

use crate::servers::secrets;
use crate::{destinations, retention};

/// Expired grants and roles are left out, because applying them would create nothing.
pub(crate) fn configuration(state: &State, now: Micros) -> ExportedConfiguration {
    let mut warnings = Vec::new();
    let servers = state.servers().map(|one| {
        let (name, on_change) = (&one.name, state.inventory(one.id).on_change);
        let mut config = server(&one.upstream, on_change);
        let hashes = state.accepted_hashes(one.id);
        let has_hashes = !hashes.is_empty() || state.pinned_hashes(one.id).is_some();
        config.tools = (has_hashes && on_change != OnChange::Note).then(|| tools(&hashes));
        for field in secrets::hide(&mut config) {
            warnings.push(format!(
                "`{}` of server `{name}` contains a secret, which is left out; store it with \
                 `tollbook credential set`, and write `{{stored:NAME}}` in its place",
                field.join(".")
            ));
        }
        if config.headers.len() < one.upstream.headers().len() {
            warnings.push(format!(
                "server `{name}` sends a header twice, and only the last value is exported"
            ));
        }
        if state.connector(&one.id).is_some() {
            warnings.push(format!(
                "the upstream OAuth connection of server `{name}` is not exported; in another \
                 cluster, run `tollbook server connect-oauth {name}`"
            ));
        }
        (name.clone(), config)
    });
    let servers = servers.collect();
    let policies = state.policies().map(|one| policy(&one.name, &one.text));
    let shadows = BTreeMap::from_iter(state.shadows().map(|one| policy(&one.name, &one.text)));
    let grants = managed_grants(state).filter(|one| is_active(one, now));
    let grants = grants.map(|one| (one.label.clone(), grant(state, one)));
    let roles = assigned_roles(state).filter(|one| now < one.expires);
    let roles = roles.map(|one| (one.user.clone(), role(one, state.role_servers(&one.user))));
    let sso = state.sign_in_rules();
    let configuration = Configuration {
        schema: None,
        servers,
        policies: policies.collect(),
        shadows: (!shadows.is_empty()).then_some(shadows),
        grants: grants.collect(),
        roles: roles.collect(),
        destinations: state
            .destinations()
            .map(|one| {
                (
                    one.name.clone(),
                    destinations::operations::config(&one.settings),
                )
            })
            .collect(),
        sso: sso.and_then(|rules| serde_json::from_str(&rules.text).ok()),
        settings: Some(SettingsConfig {
            two_person: Some(state.two_person()),
            capture: Some(capture(state.capture())),
            retention: state
                .retention_us()
                .map(|us| retention::operations::written(Some(us))),
        }),
    };
    ExportedConfiguration {
        configuration,
        warnings,
    }
}

/// The grants that configuration files manage: those that have a token and are not revoked.
pub(crate) fn managed_grants(state: &State) -> impl Iterator<Item = &Grant> {
    state.grants_after("").filter(|one| one.has_token())
}

pub(crate) fn is_active(grant: &Grant, now: Micros) -> bool {
    grant.expires.is_none_or(|end| now < end)
}

pub(crate) fn assigned_roles(state: &State) -> impl Iterator<Item = &RoleAssignment> {
    state.staff().filter(|one| !state.is_sso_role(&one.user))
}

/// Exports a policy's text with Unix line endings and without a byte order mark.
fn policy(name: &str, text: &str) -> (String, PolicyConfig) {
    let text = text.trim_start_matches('\u{feff}').trim();
    let config = PolicyConfig {
        text: Some(text.replace("\r\n", "\n") + "\n"),
        ..PolicyConfig::default()
    };
    (name.to_owned(), config)
}

/// A server without its tools. It may contain secrets.
pub(crate) fn server(upstream: &Upstream, on_change: OnChange) -> ServerConfig {
    let mut config = ServerConfig {
        url: upstream.url().map(str::to_owned),
        transport: match upstream.transport() {
            Transport::Events => api::Transport::Sse,
            Transport::Streamable => api::Transport::Http,
        },
        headers: upstream.headers().iter().cloned().collect(),
        pass_headers: upstream.passed().to_vec(),
        networks: upstream.networks().to_vec(),
        ca: upstream.ca().map(str::to_owned),
        sign_requests: upstream.signs_requests(),
        client_certificate: upstream.client_certificate().map(str::to_owned),
        on_change: Some(on_change),
        ..ServerConfig::default()
    };
    if let Upstream::Stdio {
        command,
        environment,
        writes,
    } = upstream
    {
        config.command.clone_from(command);
        config.env = environment.iter().cloned().collect();
        config.writes.clone_from(writes);
    }
    config
}

fn tools(hashes: &ToolHashes) -> BTreeMap<String, Vec<String>> {
    let all = hashes.iter();
    all.map(|(name, of_tool)| (name.clone(), of_tool.iter().map(|one| hex(one)).collect()))
        .collect()
}

/// A grant with all its servers.
pub(crate) fn grant(state: &State, grant: &Grant) -> GrantConfig {
    let servers = state.parts_of(grant).filter_map(|(prefix, part)| {
        let name = state.server(&part.server)?.name.clone();
        let prefix = (prefix != default_prefix(&name)).then(|| prefix.into());
        let policy = part.policy.clone();
        Some((name, GrantServerConfig { policy, prefix }))
    });
    let own = own_terms(state, grant);
    if !state.has_parts(&grant.id) && grant.server != ServerId::ALL {
        return own;
    }
    GrantConfig {
        server: String::new(),
        servers: Some(servers.collect()),
        policy: None,
        ..own
    }
}

/// A grant without its further servers.
pub(crate) fn own_terms(state: &State, grant: &Grant) -> GrantConfig {
    let server = state.server(&grant.server);
    GrantConfig {
        server: server.map(|one| one.name.clone()).unwrap_or_default(),
        servers: None,
        policy: grant.policy.clone(),
        owner: grant.owner.clone(),
        expires: grant.expires.map(times::time),
        binding: state.binding(&grant.id).map(Into::into),
    }
}

pub(crate) fn role(staff: &RoleAssignment, servers: &[String]) -> RoleConfig {
    RoleConfig {
        role: staff.role,
        servers: (!servers.is_empty()).then(|| servers.to_vec()),
        expires: Some(times::time(staff.expires)),
    }
}

pub(crate) fn capture(setting: CaptureSetting) -> CaptureConfig {
    CaptureConfig {
        level: Some(setting.level.name().to_owned()),
        limit: Some(write_size(setting.limit_bytes.into())),
        retention: Some(write_duration(Duration::from_micros(setting.retention_us))),
    }
}
