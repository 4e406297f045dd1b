//! `tollbook server set`: changes only the server settings that flags name.

use clap::Args;
use http::Method;

use tollbook_api::{self as api, HeaderReference, OnChange, ServerNew, StdioOptions};

use super::options::{ServerListSetting, ServerOptionArgs};
use super::processes::ServerCallArgs;
use super::sandbox::StdioSandboxArgs;
use super::{Failure, NodeArgs, Output, Transport, header, one_of, show, warn};

#[derive(Args, Debug)]
pub(in crate::commands) struct ServerSetArgs {
    /// Server name or ID
    name: String,
    #[command(flatten)]
    changes: ServerChanges,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
struct ServerChanges {
    /// New name
    #[arg(long, value_name = "NAME")]
    rename: Option<String>,
    /// New URL
    #[arg(long, value_name = "URL", conflicts_with = "stdio")]
    url: Option<String>,
    /// Header to add to every request, with a reference to its value; repeatable
    #[arg(long = "header", value_name = "NAME: stored:NAME|file:PATH|env:VAR")]
    #[arg(value_parser = header)]
    headers: Vec<HeaderReference>,
    /// Client header to forward; repeatable
    #[arg(long = "pass-header", value_name = "NAME", conflicts_with = "stdio")]
    pass_headers: Vec<String>,
    /// HTTP transport
    #[arg(long, value_enum, conflicts_with = "stdio")]
    transport: Option<Transport>,
    /// Host that a stdio server can reach, or network that an HTTP server's address must be in; see
    /// `server add`; repeatable
    #[arg(long = "network", value_name = "HOST|none|observe|any|CIDR")]
    networks: Vec<String>,
    #[command(flatten)]
    options: ServerOptionArgs,
    /// How to treat a changed tool; see `server add`
    #[arg(long, value_name = "MODE", value_parser = one_of(OnChange::ALL, OnChange::name))]
    on_change: Option<OnChange>,
    /// Run the command after `--` as a stdio server on each node
    #[arg(long, requires = "command")]
    stdio: bool,
    /// Environment variable for the stdio server, with a reference to its value; repeatable
    #[arg(long = "env", value_name = "NAME: text:VALUE|stored:NAME|file:PATH|env:VAR")]
    #[arg(value_parser = super::variable)]
    environment: Vec<HeaderReference>,
    /// Additional directory that the stdio server may write to; repeatable
    #[arg(long = "write", value_name = "DIR")]
    writes: Vec<String>,
    #[command(flatten)]
    sandbox: StdioSandboxArgs,
    #[command(flatten)]
    calls: ServerCallArgs,
    /// Clear this setting; repeatable
    #[arg(long, value_enum, value_name = "SETTING")]
    without: Vec<ServerListSetting>,
    /// Command and arguments of the stdio server; no shell is used
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(super) fn run(set: ServerSetArgs, output: Output) -> Result<(), Failure> {
    let client = set.node.client()?;
    let path = ["servers", &*set.name];
    let server: api::Server = client.get(&path)?;
    let revision = server.revision;
    let options = set.changes.options.request(&set.changes.without)?;
    let new = changed(set.changes, options, server);
    // Pass the revision, so that a concurrent update conflicts.
    let server: api::Server = client.replace(Method::PUT, &path, revision, &new)?;
    for warning in &server.warnings {
        warn(warning);
    }
    show(&server, output)
}

/// The server's complete new settings. The node rejects a mix of HTTP and stdio settings.
fn changed(set: ServerChanges, options: ServerNew, mut server: api::Server) -> ServerNew {
    // Switching between HTTP and stdio drops the settings of the former kind.
    if set.stdio {
        server.url = None;
        server.headers.clear();
        server.networks.clear();
        server.pass_headers.clear();
        server.transport = api::Transport::default();
    } else if set.url.is_some() {
        server.stdio = None;
        server.sandbox = api::StdioSandbox::default();
    }
    let without = |part| set.without.contains(&part);
    let says_stdio = !(set.command.is_empty()
        && set.environment.is_empty()
        && set.writes.is_empty()
        && !without(ServerListSetting::Env)
        && !without(ServerListSetting::Write));
    let former = server.stdio.take();
    let stdio = (says_stdio || former.is_some()).then(|| {
        let StdioOptions { command, environment, writes } = former.unwrap_or_default();
        StdioOptions {
            command: instead(set.command, command, false),
            environment: instead(set.environment, environment, without(ServerListSetting::Env)),
            writes: instead(set.writes, writes, without(ServerListSetting::Write)),
        }
    });
    let (hosts, networks) = match stdio {
        Some(_) => (set.networks, Vec::new()),
        None => (Vec::new(), set.networks),
    };
    ServerNew {
        name: set.rename.unwrap_or(server.name),
        url: set.url.or(server.url),
        on_change: set.on_change,
        hooks: server.hooks,
        stdio,
        sandbox: set.sandbox.request(hosts, &set.without, &server.sandbox),
        state: set.calls.state(&set.without),
        timeout: set.calls.timeout(&set.without),
        headers: instead(set.headers, server.headers, without(ServerListSetting::Header)),
        transport: set.transport.map_or(server.transport, Into::into),
        networks: instead(networks, server.networks, without(ServerListSetting::Network)),
        pass_headers: instead(
            set.pass_headers,
            server.pass_headers,
            without(ServerListSetting::PassHeader),
        ),
        ..options
    }
}

fn instead<T>(new: Vec<T>, former: Vec<T>, without: bool) -> Vec<T> {
    if new.is_empty() && !without { former } else { new }
}
