//! `tollbook client`: generates, checks and imports MCP client configuration.

mod check;
mod config;
mod import;
mod locate;
mod managed;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use tollbook_api as api;
use tollbook_base::text::shown;
use tollbook_clients::{Client, GatewayLink, System, snippet, variable};

use self::import::ImportArgs;
use super::{Exit, Failure, NodeArgs, Output, OutputForm, note, out};

/// Characters of a name or path that are printed.
const SHOWN_CHARS_MAX: usize = 300;
/// The folder, in the user's home, that stores grant tokens for MCP clients.
const TOKENS: &str = ".tollbook";

#[derive(Debug, Subcommand)]
pub(super) enum ClientCommand {
    /// Print the configuration that an MCP client needs for a grant, without the token
    #[command(after_help = "Example:\n  tollbook client snippet ci-bot --for cursor")]
    Snippet(SnippetArgs),
    /// Write the managed settings of Claude Code, Codex and Gemini CLI (offline)
    ///
    /// With these files, the gateway checks each call of a built-in tool, and is the only MCP
    /// server. They contain no secret. Exits with 6 if a file exists with other content.
    #[command(after_help = "Example:\n  \
        tollbook client config --managed --gateway https://gateway.example.com --out managed")]
    Config(config::ManagedConfigArgs),
    /// Report the risks in MCP clients' configuration files (offline)
    ///
    /// Finds servers that bypass the gateway, plaintext secrets, unpinned packages, plain HTTP,
    /// shell commands, files that others can change, and dangerous tools. It runs no command and
    /// prints no secret. Exits with 3 on a severe finding, or else with 4 on an unreadable file.
    #[command(after_help = "Examples:\n  \
        tollbook client check\n  \
        tollbook client check --managed --gateway gateway.example.com\n  \
        tollbook client check . --gateway gateway.example.com --output sarif")]
    Check(check::ClientCheckArgs),
    /// Find secrets in MCP client configuration, and move its servers behind the gateway
    ///
    /// Changes nothing by default. Exits with 3 if a file, or a client's backup of it, contains a
    /// plaintext secret. The client is detected by file name.
    #[command(after_help = "Examples:\n  \
        tollbook client import\n  \
        tollbook client import ~/.cursor/mcp.json --apply --user anna --policy read-only\n  \
        tollbook client import --undo")]
    Import(ImportArgs),
}

#[derive(Args, Debug)]
pub(super) struct SnippetArgs {
    /// Grant name or ID
    grant: String,
    /// claude-code, claude-desktop, cline, codex, cursor, gemini, junie, opencode, vscode, windsurf
    /// or zed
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
        ClientCommand::Check(asked) => check::run(&asked, form),
        ClientCommand::Config(asked) => config::run(&asked, form.plain()?),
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
        ClientCommand::Import(asked) => import::run(asked, form.plain()?),
    }
}

/// The settings with which this user's client reaches a server through the gateway.
fn link(server: &str, endpoint: String) -> GatewayLink {
    let executable = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("tollbook"));
    GatewayLink {
        endpoint,
        variable: variable(server),
        executable: executable.to_string_lossy().into_owned(),
        token_file: token_file(server).to_string_lossy().into_owned(),
    }
}

fn token_file(server: &str) -> PathBuf {
    home().join(TOKENS).join(format!("{server}.token"))
}

fn home() -> PathBuf {
    let home = std::env::var_os("HOME").or_else(|| std::env::var_os("USERPROFILE"));
    home.map_or_else(PathBuf::new, PathBuf::from)
}

/// Makes text from a client's file safe to print on a terminal.
fn harmless(text: &str) -> String {
    shown(text, SHOWN_CHARS_MAX)
}
