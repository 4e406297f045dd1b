//! The sandbox options of a stdio server, for `server add`, `server set` and `server show`.

use clap::Args;

use tollbook_api::{Server, StdioSandbox};

use super::options::ServerListSetting;

#[derive(Args, Debug)]
pub(in crate::commands) struct StdioSandboxArgs {
    /// Network in which a stdio server's hosts may have a private or loopback address; repeatable
    #[arg(long = "private-network", value_name = "CIDR", conflicts_with = "url")]
    private_networks: Vec<String>,
    /// Limit a stdio server's reading to these directories, its writable directories, its own code
    /// and the system's libraries; repeatable
    #[arg(long = "read", value_name = "DIR|none", conflicts_with = "url")]
    reads: Vec<String>,
    /// Give each user of a stdio server a separate home, even without personal credentials
    #[arg(long, conflicts_with = "url")]
    home_per_user: bool,
}

impl StdioSandboxArgs {
    /// The options of a server that has no others yet.
    pub(in crate::commands) fn of_new_server(self, hosts: Vec<String>) -> Option<StdioSandbox> {
        self.request(hosts, &[], &StdioSandbox::default())
    }

    /// The options after these flags and the values of `--network`. `None` if they stay the same,
    /// so that a node of an earlier release accepts the request. The node checks the combination.
    pub(super) fn request(
        self,
        mut hosts: Vec<String>,
        removed: &[ServerListSetting],
        former: &StdioSandbox,
    ) -> Option<StdioSandbox> {
        let mut new = former.clone();
        if !hosts.is_empty() || removed.contains(&ServerListSetting::Network) {
            new.observe = hosts.iter().any(|host| host == StdioSandbox::OBSERVE);
            hosts.retain(|host| host != StdioSandbox::OBSERVE);
            new.network = limit(hosts);
        }
        let is_limited = new.observe || new.network.is_some();
        if !is_limited
            || !self.private_networks.is_empty()
            || removed.contains(&ServerListSetting::PrivateNetwork)
        {
            new.private_networks = self.private_networks;
        }
        if !self.reads.is_empty() || removed.contains(&ServerListSetting::Read) {
            new.reads = limit(self.reads);
        }
        if self.home_per_user || removed.contains(&ServerListSetting::HomePerUser) {
            new.home_per_user = self.home_per_user;
        }
        (new != *former).then_some(new)
    }
}

/// The limit that a flag's values set.
fn limit(values: Vec<String>) -> Option<Vec<String>> {
    match values.as_slice() {
        [] => None,
        [only] if only == StdioSandbox::NONE => Some(Vec::new()),
        _ => Some(values),
    }
}

/// The table rows of a stdio server's sandbox.
pub(super) fn rows(server: &Server) -> Vec<(&'static str, String)> {
    let (sandbox, Some(stdio)) = (&server.sandbox, &server.stdio) else {
        return Vec::new();
    };
    let text = |limit: &Option<Vec<String>>| match limit.as_deref() {
        None => StdioSandbox::NO_LIMIT.to_owned(),
        Some([]) => StdioSandbox::NONE.to_owned(),
        Some(values) => values.join(", "),
    };
    let hosts = match (sandbox.observe, &sandbox.network) {
        (true, None) => "any (observed)".to_owned(),
        (true, hosts) => format!("{}, and any other (observed)", text(hosts)),
        (false, hosts) => text(hosts),
    };
    let home = if server.separate_homes { "per user" } else { "shared" };
    let mut rows = vec![
        ("hosts", hosts),
        ("private networks", sandbox.private_networks.join(", ")),
        ("reads", text(&sandbox.reads)),
        ("writes", stdio.writes.join(", ")),
        ("home", home.to_owned()),
    ];
    rows.retain(|(_, value)| !value.is_empty());
    rows
}
