//! The command line of `hook`.

use std::path::PathBuf;

use clap::{Parser, value_parser};
use url::Url;

use tollbook_hooks::{COMMAND_TIMEOUT, HookClient, RolloutStage};

use crate::gateway::{gateway_url, hook_client, stage};

/// Check a coding agent's built-in tool call with the gateway
///
/// The agent runs this command, as `client config --managed` sets it up, with a hook message on
/// stdin. Before a call, a denial or any error exits with 2, which blocks the call. After a call,
/// an error is only a warning. In the stage `pilot`, a call passes if the gateway is unreachable or
/// does not know the user.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  \
    tollbook hook codex --gateway https://gateway.example.com < message.json")]
pub struct HookArgs {
    /// claude-code, codex, gemini-cli, copilot-cli or cursor
    #[arg(value_parser = hook_client)]
    pub(super) client: HookClient,
    /// URL of the gateway's data listener, or with --sign-in of its SSO listener
    #[arg(long, value_name = "URL", value_parser = gateway_url)]
    pub(super) gateway: Url,
    /// File with the hook token, or a JWT [default: the token in `TOLLBOOK_HOOK_TOKEN`]
    #[arg(long, value_name = "FILE")]
    pub(super) token_file: Option<PathBuf>,
    /// Use the tokens of `client sign-in`
    #[arg(long, conflicts_with = "token_file")]
    pub(super) sign_in: bool,
    /// `enforce`, or `pilot`, which lets a call pass if it cannot be checked
    #[arg(long, value_name = "STAGE", default_value = "enforce", value_parser = stage)]
    pub(super) stage: RolloutStage,
    /// PEM file of the private CA that issued the gateway's certificate
    #[arg(long, value_name = "FILE")]
    pub(super) ca_file: Option<PathBuf>,
    /// The client's managed MCP entry, whose calls the gateway checks anyway
    #[arg(long, value_name = "NAME")]
    pub(super) managed_server: Option<String>,
    /// Give up after this time; in the stage `pilot`, the default is 5
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = COMMAND_TIMEOUT.as_secs(),
        default_value_if("stage", "pilot", "5"),
        value_parser = value_parser!(u64).range(1..=COMMAND_TIMEOUT.as_secs())
    )]
    pub(super) timeout: u64,
}
