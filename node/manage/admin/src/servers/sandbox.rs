//! Converts a stdio server's sandbox options between the admin API and their stored form.

use std::net::IpAddr;

use tollbook_api::StdioSandbox;
use tollbook_state::command::{NetworkLimit, StdioOption, Upstream};
use tollbook_upstream::routes::Route;

/// Why a request does not fit a stdio server, or needs one. `Route::new` checks their values.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StdioConflict {
    #[error("only a stdio server has sandbox options; remove them")]
    NotStdio,
    #[error("only a stdio server can be stateless or stateful; remove that setting")]
    StateWithoutStdio,
    #[error("the gateway runs no process for server `{0}`; restart the server where it runs")]
    NoProcesses(String),
    #[error(
        "`{0}` is a network, but a stdio server's limit lists hosts; list the hosts, and allow \
         their addresses with `--private-network` (`private_networks` in a file)"
    )]
    NetworkAsHost(String),
    #[error("`none` allows nothing, so it cannot be combined with other values or with `observe`")]
    NoneWithOthers,
    #[error("`observe` is not a host; write `observe: true` beside `network`")]
    ObserveAsHost,
    #[error("private networks apply only under a network limit; add hosts, `none` or `observe`")]
    PrivateWithoutLimit,
}

/// The options to store, in a fixed order, so that equal options compare as equal.
pub(super) fn stored(sandbox: StdioSandbox) -> Result<Vec<StdioOption>, StdioConflict> {
    let StdioSandbox { network, observe, private_networks, reads, home_per_user } = sandbox;
    let is_offline = network.as_ref().is_some_and(Vec::is_empty);
    let hosts = network.unwrap_or_default();
    let mut values = hosts.iter().chain(reads.iter().flatten());
    if (is_offline && observe) || values.any(|value| value == StdioSandbox::NONE) {
        return Err(StdioConflict::NoneWithOthers);
    }
    if hosts.iter().any(|host| host == StdioSandbox::OBSERVE) {
        return Err(StdioConflict::ObserveAsHost);
    }
    if let Some(network) = hosts.iter().find(|host| is_cidr(host)) {
        return Err(StdioConflict::NetworkAsHost(network.clone()));
    }
    // Even without hosts, the installer of the server's package may need a private mirror.
    let is_limited = is_offline || observe || !hosts.is_empty();
    if !is_limited && !private_networks.is_empty() {
        return Err(StdioConflict::PrivateWithoutLimit);
    }
    let network = NetworkLimit { hosts, private_networks, observe };
    let options = [
        home_per_user.then_some(StdioOption::HomePerUser),
        is_limited.then_some(StdioOption::Network(network)),
        reads.map(StdioOption::Reads),
    ];
    Ok(options.into_iter().flatten().collect())
}

fn is_cidr(text: &str) -> bool {
    text.split_once('/').is_some_and(|(address, bits)| {
        address.parse::<IpAddr>().is_ok() && bits.parse::<u8>().is_ok()
    })
}

/// A server's options as the admin API shows them. Unset unless it is a stdio server.
pub(super) fn shown(upstream: &Upstream) -> StdioSandbox {
    let mut sandbox = StdioSandbox::default();
    // No wildcard: an approver must see every option.
    for option in upstream.stdio().iter().flat_map(|stdio| stdio.options) {
        match option {
            StdioOption::HomePerUser => sandbox.home_per_user = true,
            StdioOption::Network(NetworkLimit { hosts, private_networks, observe }) => {
                // An empty list would say that the server has no network.
                sandbox.network = (!(*observe && hosts.is_empty())).then(|| hosts.clone());
                sandbox.private_networks.clone_from(private_networks);
                sandbox.observe = *observe;
            }
            StdioOption::Reads(folders) => sandbox.reads = Some(folders.clone()),
            // It is shown beside the sandbox, as `state`.
            StdioOption::State(_) => {}
        }
    }
    sandbox
}

/// Whether it is a stdio server with a home for each user, by option or by personal credentials.
pub(crate) fn has_separate_homes(upstream: &Upstream) -> bool {
    upstream.stdio().is_some()
        && matches!(Route::new(upstream), Ok(Route::Stdio(server)) if server.has_home_per_user())
}
