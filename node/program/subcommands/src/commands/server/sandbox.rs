//! The sandbox options of a stdio server, for `server add`, `server set` and `server show`.

use clap::Args;

use tollbook_api::{Server, StdioSandbox};

use super::options::ServerListSetting;

#[derive(Args, Debug)]
pub(in crate::commands) struct StdioSandboxArgs {
    /// Network in which a stdio server's hosts may have a private or loopback address; repeatable
    #[arg(long = "private-network", value_name = "CIDR", conflicts_with = "url")]
    private_networks: Vec<String>,
    /// Directory that a stdio server may read, besides its writable directories, its own code and
    /// the system's libraries; `any` for all that the node can read; repeatable
    #[arg(long = "read", value_name = "DIR|none|any", conflicts_with = "url")]
    reads: Vec<String>,
    /// Directory in which a stdio server starts, and which it may read [default: its home; for
    /// `dev`, the current directory]
    #[arg(long, value_name = "DIR", conflicts_with = "url")]
    directory: Option<String>,
    /// Give each user of a stdio server a separate home, which is the default
    #[arg(long, conflicts_with_all = ["url", "shared_home"])]
    home_per_user: bool,
    /// Let all users of a stdio server share one home, unless it has personal credentials
    #[arg(long, conflicts_with = "url")]
    shared_home: bool,
    /// Let a stdio server use Unix sockets and namespaces, as browsers need. It can then reach this
    /// machine's services that listen on such a socket, such as Docker
    #[arg(long, conflicts_with = "url")]
    unix_sockets: bool,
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
        if new.network == Some(StdioSandbox::any())
            || !self.private_networks.is_empty()
            || removed.contains(&ServerListSetting::PrivateNetwork)
        {
            new.private_networks = self.private_networks;
        }
        if !self.reads.is_empty() || removed.contains(&ServerListSetting::Read) {
            new.reads = limit(self.reads);
        }
        if self.directory.is_some() || removed.contains(&ServerListSetting::Directory) {
            new.directory = self.directory;
        }
        if self.shared_home
            || self.home_per_user
            || removed.contains(&ServerListSetting::SharedHome)
        {
            new.shared_home = self.shared_home;
            new.home_per_user = !self.shared_home;
        }
        if self.unix_sockets || removed.contains(&ServerListSetting::UnixSockets) {
            new.unix_sockets = self.unix_sockets;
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
    let text = |limit: Option<&[String]>| match limit {
        None => StdioSandbox::ANY.to_owned(),
        Some([]) => StdioSandbox::NONE.to_owned(),
        Some(values) => values.join(", "),
    };
    let hosts = match sandbox.host_limit() {
        Some([]) if sandbox.observe => "public hosts (observed)".to_owned(),
        hosts if sandbox.observe => format!("{}, and public hosts (observed)", text(hosts)),
        hosts => text(hosts),
    };
    let home = if server.separate_homes { "per user" } else { "shared" };
    let mut rows = vec![
        ("hosts", hosts),
        ("private networks", sandbox.private_networks.join(", ")),
        ("reads", text(sandbox.read_limit())),
        ("writes", stdio.writes.join(", ")),
        ("directory", sandbox.directory.clone().unwrap_or_default()),
        ("home", home.to_owned()),
        ("unix sockets", if sandbox.unix_sockets { "allowed" } else { "" }.to_owned()),
    ];
    rows.retain(|(_, value)| !value.is_empty());
    rows
}
