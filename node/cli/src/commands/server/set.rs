//! `tollbook server set`: what the flags say of a server changes, all else stays.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use http::Method;

use tollbook_control::admin::api::{self, HeaderReference, OnChange, Program, ServerNew};

use super::Transport;
use super::{Failure, NodeArgs, Output, header, one_of, read_ca, show, warn};

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  tollbook server set github --url https://new.example/mcp\n  \
                        tollbook server set github --header 'Authorization: \
                        file:/etc/tollbook/new.header'\n  \
                        tollbook server set files --stdio -- mcp-files /srv/new"
)]
pub(in crate::commands) struct ServerSetArgs {
    /// Its name or id
    name: String,
    #[command(flatten)]
    changes: ServerChanges,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
struct ServerChanges {
    /// What to call it from now on
    #[arg(long, value_name = "NAME")]
    rename: Option<String>,
    /// Where it is
    #[arg(long, value_name = "URL", conflicts_with = "stdio")]
    url: Option<String>,
    /// A header for every request, in place of all that it had; may be repeated
    #[arg(long = "header", value_name = "NAME: file:PATH|env:VAR", value_parser = header)]
    headers: Vec<HeaderReference>,
    /// A header of the clients' that goes along, in place of all that did; may be repeated
    #[arg(long = "pass-header", value_name = "NAME", conflicts_with = "stdio")]
    pass_headers: Vec<String>,
    /// How it takes messages
    #[arg(long, value_enum, conflicts_with = "stdio")]
    transport: Option<Transport>,
    /// A network that its address must be in, in place of all that it had; may be repeated
    #[arg(long = "network", value_name = "CIDR", conflicts_with = "stdio")]
    networks: Vec<String>,
    /// PEM file of the private CA that issued its certificate; no other CA is trusted for it
    #[arg(long, value_name = "F", conflicts_with = "stdio")]
    server_ca_file: Option<PathBuf>,
    /// A changed tool is held, kept if only its texts changed, or only noted
    #[arg(long, value_name = "MODE", value_parser = one_of(OnChange::ALL, OnChange::name))]
    on_change: Option<OnChange>,
    /// The server is a program that each node runs and speaks with over its stdin and stdout
    #[arg(long, requires = "command")]
    stdio: bool,
    /// A variable for the program, in place of all that it had; may be repeated
    #[arg(long = "env", value_name = "NAME: file:PATH|env:VAR", value_parser = header)]
    environment: Vec<HeaderReference>,
    /// A folder that the program may write to, in place of all that it had; may be repeated
    #[arg(long = "write", value_name = "DIR")]
    writes: Vec<String>,
    /// Take all of these away; may be repeated
    #[arg(long, value_enum, value_name = "WHAT")]
    without: Vec<ServerListSetting>,
    /// The program and its arguments; no shell reads them
    #[arg(last = true, value_name = "CMD ARG")]
    command: Vec<String>,
}

/// What `--without` can remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ServerListSetting {
    Ca,
    Env,
    Header,
    Network,
    PassHeader,
    Write,
}

pub(super) fn run(set: ServerSetArgs, output: Output) -> Result<(), Failure> {
    let client = set.node.client()?;
    let path = ["servers", &*set.name];
    let server: api::Server = client.get(&path)?;
    let revision = server.revision;
    let ca = read_ca(set.changes.server_ca_file.as_deref())?;
    let new = changed(set.changes, ca, server);
    // Whoever changed it meanwhile is not overruled.
    let server: api::Server = client.replace(Method::PUT, &path, revision, &new)?;
    for warning in &server.warnings {
        warn(warning);
    }
    show(&server, output)
}

/// The whole of what the server is to be. What fits neither kind of server the node refuses.
fn changed(set: ServerChanges, ca: Option<String>, mut server: api::Server) -> ServerNew {
    // Another kind of server takes nothing over.
    if set.stdio {
        server.url = None;
        server.headers.clear();
        server.networks.clear();
        server.pass_headers.clear();
        server.transport = api::Transport::default();
    } else if set.url.is_some() {
        server.program = None;
    }
    let without = |part| set.without.contains(&part);
    let says_program = !(set.command.is_empty()
        && set.environment.is_empty()
        && set.writes.is_empty()
        && !without(ServerListSetting::Env)
        && !without(ServerListSetting::Write));
    let former = server.program.take();
    let program = (says_program || former.is_some()).then(|| {
        let Program {
            command,
            environment,
            writes,
        } = former.unwrap_or_default();
        Program {
            command: instead(set.command, command, false),
            environment: instead(
                set.environment,
                environment,
                without(ServerListSetting::Env),
            ),
            writes: instead(set.writes, writes, without(ServerListSetting::Write)),
        }
    });
    ServerNew {
        name: set.rename.unwrap_or(server.name),
        url: set.url.or(server.url),
        ca: ca.or_else(|| without(ServerListSetting::Ca).then(String::new)),
        on_change: set.on_change,
        program,
        headers: instead(
            set.headers,
            server.headers,
            without(ServerListSetting::Header),
        ),
        transport: set.transport.map_or(server.transport, Into::into),
        networks: instead(
            set.networks,
            server.networks,
            without(ServerListSetting::Network),
        ),
        pass_headers: instead(
            set.pass_headers,
            server.pass_headers,
            without(ServerListSetting::PassHeader),
        ),
    }
}

fn instead<T>(new: Vec<T>, former: Vec<T>, without: bool) -> Vec<T> {
    if new.is_empty() && !without {
        former
    } else {
        new
    }
}
