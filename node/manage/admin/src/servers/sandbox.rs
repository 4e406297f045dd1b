//! Converts a stdio server's sandbox options between the admin API and their stored form, and
//! fills in their defaults.

use std::net::IpAddr;

use tollbook_api::{StdioOptions, StdioSandbox};
use tollbook_authoring::library::LibraryEntry;
use tollbook_control::config::StdioMode;
use tollbook_state::command::{NetworkLimit, ReachOrigin, StdioOption, StdioReach, Upstream};
use tollbook_upstream::stdio::has_separate_homes;

/// Why a request does not fit the kind of its server. `Route::new` checks their values.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StdioConflict {
    #[error("only a stdio server has sandbox options; remove them")]
    NotStdio,
    #[error("the gateway runs no process for server `{0}`; restart the server where it runs")]
    NoProcesses(String),
    #[error(
        "`{0}` is a network, but a stdio server's limit lists hosts; list the hosts, and allow \
         their addresses with `--private-network` (`private_networks` in a file)"
    )]
    NetworkAsHost(String),
    #[error("`none` and `any` cannot be combined with other values or with `observe`")]
    WordWithOthers,
    #[error("`observe` is not a host; write `observe: true` beside `network`")]
    ObserveAsHost,
    #[error("private networks apply only under a network limit; add hosts, `none` or `observe`")]
    PrivateWithoutLimit,
    #[error("a home is either shared or per user; remove `shared_home` or `home_per_user`")]
    TwoHomes,
    #[error("a server's timeout is a whole number of seconds above 0, such as `30s` or `5m`")]
    Timeout,
}

/// What decides the limits that a request leaves out.
#[derive(Clone, Copy)]
pub(super) struct SandboxDefaults<'a> {
    pub(super) stdio: &'a StdioOptions,
    pub(super) old: Option<&'a Upstream>,
    pub(super) mode: StdioMode,
}

impl SandboxDefaults<'_> {
    /// Whether the stored server has lacked this limit since before the upgrade. It then keeps
    /// working, and `doctor` fails until an administrator decides.
    fn is_inherited(self, reach: StdioReach) -> bool {
        let old = self.old.and_then(Upstream::stdio);
        old.and_then(|old| old.reach(reach)) == Some(ReachOrigin::Inherited)
    }

    /// Personal credentials separate the homes by themselves. Removing them must not merge these.
    fn keeps_shared_home(self) -> bool {
        let has_same_variables = |old: &Upstream| {
            let new = self.stdio.environment.iter().map(|it| (&it.name, &it.from));
            let old = old.stdio().into_iter().flat_map(|it| it.environment);
            new.eq(old.map(|(name, from)| (name, from)))
        };
        self.is_inherited(StdioReach::SharedHome)
            && self.old.is_some_and(|old| !has_separate_homes(old) || has_same_variables(old))
    }

    fn filled_into(self, mut sandbox: StdioSandbox) -> StdioSandbox {
        // Such a node can enforce no limit, and its operator has said so.
        let is_open = self.mode == StdioMode::Unconfined;
        if sandbox.network.is_none() && !sandbox.observe && !self.is_inherited(StdioReach::AnyHost)
        {
            let entry = LibraryEntry::of_command(&self.stdio.command);
            let usual = entry.and_then(|entry| entry.hosts.clone());
            sandbox.network = if is_open { Some(StdioSandbox::any()) } else { usual };
            sandbox.observe = sandbox.network.is_none();
        }
        if sandbox.reads.is_none() && !self.is_inherited(StdioReach::AnyFile) {
            sandbox.reads = Some(if is_open { StdioSandbox::any() } else { Vec::new() });
        }
        sandbox.home_per_user |= !sandbox.shared_home && !self.keeps_shared_home();
        sandbox
    }
}

/// The options to store, in a fixed order, so that equal options compare as equal.
pub(super) fn stored(
    wanted: StdioSandbox,
    defaults: SandboxDefaults<'_>,
) -> Result<Vec<StdioOption>, StdioConflict> {
    let sandbox = defaults.filled_into(wanted);
    let home = match (sandbox.home_per_user, sandbox.shared_home) {
        (true, true) => return Err(StdioConflict::TwoHomes),
        (true, false) => Some(StdioOption::HomePerUser),
        (false, true) => Some(StdioOption::Opened(StdioReach::SharedHome)),
        (false, false) => None,
    };
    let reads = match sandbox.read_limit() {
        Some(folders) if folders.iter().any(|it| is_word(it)) => {
            return Err(StdioConflict::WordWithOthers);
        }
        Some(folders) => Some(StdioOption::Reads(folders.to_vec())),
        None => sandbox.reads.as_ref().map(|_| StdioOption::Opened(StdioReach::AnyFile)),
    };
    let options = [
        home,
        network(&sandbox)?,
        reads,
        sandbox.directory.map(StdioOption::Directory),
        sandbox.unix_sockets.then_some(StdioOption::UnixSockets),
    ];
    Ok(options.into_iter().flatten().collect())
}

fn network(sandbox: &StdioSandbox) -> Result<Option<StdioOption>, StdioConflict> {
    let StdioSandbox { network, observe, private_networks, .. } = sandbox;
    let Some(hosts) = sandbox.host_limit() else {
        if *observe {
            return Err(StdioConflict::WordWithOthers);
        } else if !private_networks.is_empty() {
            return Err(StdioConflict::PrivateWithoutLimit);
        }
        return Ok(network.as_ref().map(|_| StdioOption::Opened(StdioReach::AnyHost)));
    };
    let is_offline = network.as_ref().is_some_and(Vec::is_empty);
    if (is_offline && *observe) || hosts.iter().any(|host| is_word(host)) {
        return Err(StdioConflict::WordWithOthers);
    }
    if hosts.iter().any(|host| host == StdioSandbox::OBSERVE) {
        return Err(StdioConflict::ObserveAsHost);
    }
    if let Some(network) = hosts.iter().find(|host| is_cidr(host)) {
        return Err(StdioConflict::NetworkAsHost(network.clone()));
    }
    Ok(Some(StdioOption::Network(NetworkLimit {
        hosts: hosts.to_vec(),
        private_networks: private_networks.clone(),
        observe: *observe,
    })))
}

fn is_word(value: &str) -> bool {
    [StdioSandbox::NONE, StdioSandbox::ANY].contains(&value)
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
                // Without its port, a stored host of this name would be read as no limit.
                let unambiguous = |host: &String| match &**host {
                    StdioSandbox::ANY => format!("{host}:443"),
                    _ => host.clone(),
                };
                // An empty list would say that the server has no network.
                let has_list = !(*observe && hosts.is_empty());
                sandbox.network = has_list.then(|| hosts.iter().map(unambiguous).collect());
                sandbox.private_networks.clone_from(private_networks);
                sandbox.observe = *observe;
            }
            StdioOption::Reads(folders) => sandbox.reads = Some(folders.clone()),
            StdioOption::Opened(StdioReach::AnyHost) => sandbox.network = Some(StdioSandbox::any()),
            StdioOption::Opened(StdioReach::AnyFile) => sandbox.reads = Some(StdioSandbox::any()),
            StdioOption::Opened(StdioReach::SharedHome) => sandbox.shared_home = true,
            StdioOption::Directory(path) => sandbox.directory = Some(path.clone()),
            StdioOption::UnixSockets => sandbox.unix_sockets = true,
            // These are shown beside the sandbox.
            StdioOption::State(_) | StdioOption::CallTimeout(_) => {}
        }
    }
    sandbox
}
