//! `tollbook-client`: the commands of `tollbook` that a user's machine needs.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use tollbook_connect::client::{AdminClient, NodeTrust};
use tollbook_desktop::client::{self, MachineCommand};
use tollbook_desktop::connect::{self, Connect};
use tollbook_desktop::failure::DesktopFailure;
use tollbook_desktop::hook::{self, HookArgs};
use tollbook_terminal::failure::{CommandFailure, Exit};
use tollbook_terminal::out::{self, OutputForm};
use tollbook_tokens::files::read_token;
use tollbook_tokens::token::TokenClass;

/// Connects the AI clients on this machine to a Tollbook gateway
///
/// The commands are those of `tollbook`, whose name their examples use.
#[derive(Debug, Parser)]
#[command(name = "tollbook-client", version, max_term_width = 100)]
struct DesktopCli {
    #[command(subcommand)]
    command: DesktopCommand,
    /// Output format
    #[arg(long, global = true, value_enum, value_name = "FORMAT", default_value = "table")]
    output: OutputForm,
}

#[derive(Debug, Subcommand)]
enum DesktopCommand {
    /// Sign in, and generate, check or import the configuration of AI clients
    #[command(subcommand)]
    Client(MachineCommand<RemoteNode>),
    Connect(Connect),
    Hook(HookArgs),
}

/// The node into which `client import` moves servers.
#[derive(Args, Debug)]
struct RemoteNode {
    /// URL of the node's admin listener
    #[arg(long, value_name = "URL", env = "TOLLBOOK_ADDR")]
    addr: Option<String>,
    /// File with an admin token or a role token
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    /// PEM file of the CA that issued the certificate at --addr
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// Send the token to another machine without TLS [env: `TOLLBOOK_ALLOW_PLAIN_HTTP`]
    #[arg(long)]
    allow_plain_http: bool,
}

impl RemoteNode {
    fn client(self) -> Result<AdminClient, DesktopFailure> {
        let missing =
            || CommandFailure::usage("no node specified; pass `--addr URL --token-file FILE`");
        let (address, file) = self.addr.zip(self.token_file).ok_or_else(missing)?;
        let (url, trust) =
            NodeTrust::of_address(&address, self.ca_file.as_deref(), self.allow_plain_http)?;
        Ok(AdminClient::new(url, trust)?.with_token(read_token(&file, TokenClass::Admin)?))
    }
}

fn main() -> ExitCode {
    let ran = match DesktopCli::try_parse() {
        Ok(cli) => run(cli),
        Err(error) => out::usage(&error).map_err(DesktopFailure::from),
    };
    ran.unwrap_or_else(|failure| failure.report()).into()
}

fn run(cli: DesktopCli) -> Result<Exit, DesktopFailure> {
    match cli.command {
        DesktopCommand::Client(command) => client::run(command, cli.output, RemoteNode::client),
        DesktopCommand::Connect(asked) => connect::run(&asked),
        DesktopCommand::Hook(asked) => Ok(hook::run(&asked)),
    }
}
