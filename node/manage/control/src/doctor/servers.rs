//! Checks that this node can reach each upstream server. It connects, and sends no request.
//! For a reachable server, it reports why the gateway last failed to list the tools.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};

use crate::stdio_homes::{shared_home_warning, users_of_shared_home};
use tollbook_export::bucket::AwsRole;
use tollbook_gate::gateway::Gateway;
use tollbook_state::command::Upstream;
use tollbook_state::{Server, State};
use tollbook_upstream::routes::Route;
use tollbook_upstream::{ConnectFailure, with_causes};

use crate::config::StdioMode;
use tollbook_api::Diagnosis;

const AT_ONCE: usize = 64;
/// The timeout for all servers together. The CLI waits 60 seconds for a response.
const CHECKED_WITHIN: Duration = Duration::from_secs(30);

pub(super) async fn check(gateway: &Gateway) -> Vec<Diagnosis> {
    // The cluster checks have already reported these.
    let outages = gateway.outages();
    let servers: Vec<(String, Upstream, Option<String>)> = gateway.replica.read_copy(|state| {
        let all = state
            .servers()
            .filter(|one| !one.upstream.is_hooks() && !outages.contains_key(&one.name));
        all.map(|one| (one.name.clone(), one.upstream.clone(), gateway.health.list_failure(one)))
            .collect()
    });
    let total = servers.len();
    let checks = stream::iter(servers)
        .map(|(name, upstream, failure)| async move {
            (unreachable(gateway, &name, &upstream).await, failure)
        })
        .buffer_unordered(AT_ONCE)
        .take_until(tokio::time::sleep(CHECKED_WITHIN));
    let mut results: Vec<(Option<String>, Option<String>)> = checks.collect().await;
    results.sort();
    let unchecked = total - results.len();
    let late =
        format!("servers not checked in time: {unchecked}; fix the others and run this again");
    let late = (unchecked > 0).then(|| Diagnosis::warning("upstream", late));
    results
        .into_iter()
        .filter_map(|(unreachable, failure)| match unreachable {
            Some(message) => Some(Diagnosis::error("upstream", message)),
            None => Some(Diagnosis::warning("upstream", failure?)),
        })
        .chain(late)
        .chain(gateway.replica.read_copy(shared_homes))
        .collect()
}

/// Warns of the stdio servers that can ask the machine's metadata service for the archive's role.
pub(super) fn check_role(state: &State, role: Option<AwsRole>) -> Option<Diagnosis> {
    role.filter(|role| *role != AwsRole::WebIdentity)?;
    let is_unlimited = |server: &&Server| {
        server.upstream.stdio().is_some_and(|it| it.network().is_none_or(|limit| limit.observe))
    };
    let servers = state.servers().filter(is_unlimited);
    let names: Vec<&str> = servers.map(|server| server.name.as_str()).collect();
    let message = format!(
        "these stdio servers have no network limit, so they can obtain the credentials of \
         `archive.role`: {}; limit the hosts that they can reach",
        names.join(", ")
    );
    (!names.is_empty()).then(|| Diagnosis::warning("archive", message))
}

fn shared_homes(state: &State) -> Vec<Diagnosis> {
    let is_shared = |server: &&Server| users_of_shared_home(state, server) > Some(1);
    let shared = state.servers().filter(is_shared);
    let warnings = shared.filter_map(|server| shared_home_warning(state, server));
    warnings.map(|it| Diagnosis::warning("upstream", it)).collect()
}

/// Why this node cannot reach a server, and what to do; none if it can.
pub async fn unreachable(gateway: &Gateway, name: &str, upstream: &Upstream) -> Option<String> {
    let route = match Route::new(upstream) {
        Ok(route) => route,
        Err(error) => return Some(format!("server `{name}`: {}", with_causes(&error))),
    };
    if let Route::Stdio(stdio) = &route {
        if gateway.servers.stdio_settings().mode == StdioMode::Off {
            return Some(format!(
                "server `{name}` is a stdio server, but stdio servers are disabled on this node; \
                 set `stdio.mode = \"confined\"` and restart it"
            ));
        }
        let cause = gateway.servers.check_sandbox(stdio).await?;
        return Some(format!("server `{name}` cannot start: {cause}"));
    }
    let identity = route.certificate().map(|stored| gateway.servers.client_identity(stored));
    let target = match identity.transpose() {
        Ok(identity) => route.target()?.clone().presenting(identity),
        Err(error) => return Some(format!("server `{name}`: {}", with_causes(&error))),
    };
    let failure = gateway.servers.probe(&target).await.err()?;
    let remedy = if matches!(failure, ConnectFailure::Tls(_)) {
        ""
    } else {
        "; check that it runs, its URL, DNS, the firewall and `upstream.proxy`"
    };
    // Without the path, which may hold a key.
    let (host, port, why) = (target.host(), target.port(), with_causes(&failure));
    Some(format!("server `{name}` cannot be reached at {host}:{port}: {why}{remedy}"))
}
