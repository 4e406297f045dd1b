//! `tollbook client`: the snippet for a grant, and the commands that `tollbook-client` has too.

use clap::{Args, Subcommand};

use tollbook_api as api;
use tollbook_clients::{Client, System, snippet};
use tollbook_desktop::client::{self, MachineCommand, link};

use super::{Exit, Failure, NodeArgs, Output, OutputForm, note, out};

#[derive(Debug, Subcommand)]
pub(super) enum ClientCommand {
    /// Print the configuration that an MCP client needs for a grant, without the token
    #[command(after_help = "Example:\n  tollbook client snippet ci-bot --for cursor")]
    Snippet(SnippetArgs),
    #[command(flatten)]
    Machine(MachineCommand<NodeArgs>),
}

#[derive(Args, Debug)]
pub(super) struct SnippetArgs {
    /// Grant name or ID
    grant: String,
    /// claude-code, claude-desktop, cline, codex, copilot-cli, cursor, gemini, junie, opencode,
    /// vscode, windsurf or zed
    #[arg(long = "for", value_name = "CLIENT")]
    client: Client,
    /// URL to connect to [default: `server` for a grant with one server, otherwise `all`]
    #[arg(long, value_enum)]
    endpoint: Option<SnippetEndpoint>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum SnippetEndpoint {
    /// The server's own endpoint
    Server,
    /// All of the grant's servers
    All,
    /// Tool search over all of them
    Search,
}

pub(super) fn run(command: ClientCommand, form: OutputForm) -> Result<Exit, Failure> {
    match command {
        ClientCommand::Machine(command) => client::run(command, form, NodeArgs::client),
        ClientCommand::Snippet(asked) => {
            let output = form.plain()?;
            let grant: api::Grant = asked.node.client()?.get(&["grants", &asked.grant])?;
            if grant.hooks {
                return Err(Failure::Argument {
                    name: "GRANT",
                    found: asked.grant,
                    wanted: "a grant for MCP servers; for hooks, run `tollbook client config \
                             --managed`",
                });
            }
            let search =
                [grant.address.trim_end_matches("/mcp/"), tollbook_gate::inbound::SEARCH_PATH]
                    .concat();
            let (name, endpoint) = match asked.endpoint {
                Some(SnippetEndpoint::Server) if !grant.server.is_empty() => {
                    (&*grant.server, &*grant.endpoint)
                }
                Some(SnippetEndpoint::All) => ("tollbook", &*grant.address),
                Some(SnippetEndpoint::Search) => ("tollbook", &*search),
                Some(SnippetEndpoint::Server) | None => grant.client_entry(),
            };
            let link = link(grant.token_name(endpoint), endpoint.to_owned());
            let snippet = snippet(asked.client, name, &link, System::HERE);
            match output {
                Output::Table => out::text(&snippet.text)?,
                Output::Json | Output::Jsonl => out::json(&serde_json::json!({
                    "text": snippet.text, "place": snippet.place, "token": snippet.token,
                }))?,
            }
            note(&snippet.place);
            note(&snippet.token);
            Ok(Exit::Done)
        }
    }
}
