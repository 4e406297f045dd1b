//! A server's processes: `--stateless` and `--stateful`, the last exits in `server show`, and
//! `server restart`.

use clap::Args;
use http::Method;
use serde_json::json;

use tollbook_api::{Server, ServerExits, ServerRestart, StdioState, Transport};

use super::options::ServerListSetting;
use crate::client::{AdminClient, ClientError};
use crate::commands::{Exit, Failure, Output, out, warn};

#[derive(Args, Debug)]
pub(super) struct StdioStateArgs {
    /// The stdio server remembers nothing between calls: stop an idle process even while its client
    /// is connected
    #[arg(long, conflicts_with_all = ["url", "stateful"])]
    stateless: bool,
    /// The stdio server's calls depend on earlier ones: refuse the first call after a restart
    #[arg(long, conflicts_with = "url")]
    stateful: bool,
}

impl StdioStateArgs {
    /// `None` if the setting stays the same.
    pub(super) fn request(
        &self,
        removed: &[ServerListSetting],
        former: StdioState,
    ) -> Option<StdioState> {
        let is_removed = match former {
            StdioState::Unknown => false,
            StdioState::Stateless => removed.contains(&ServerListSetting::Stateless),
            StdioState::Stateful => removed.contains(&ServerListSetting::Stateful),
        };
        match self {
            Self { stateless: true, .. } => Some(StdioState::Stateless),
            Self { stateful: true, .. } => Some(StdioState::Stateful),
            Self { .. } => is_removed.then_some(StdioState::Unknown),
        }
    }
}

pub(super) fn state_row(server: &Server) -> Option<(&'static str, String)> {
    let word = match server.state {
        StdioState::Unknown => return None,
        StdioState::Stateless => "stateless",
        StdioState::Stateful => "stateful",
    };
    Some(("state", word.to_owned()))
}

pub(super) fn last_exits(
    client: &AdminClient,
    server: &Server,
    reads_payloads: bool,
) -> Result<ServerExits, ClientError> {
    if server.stdio.is_none() && server.transport != Transport::Sse {
        return Ok(ServerExits::default());
    }
    let all: ServerExits = if reads_payloads {
        client.send(Method::POST, &["servers", &server.id, "stderr"], &json!({}))?
    } else {
        match client.get(&["servers", &server.id, "exits"]) {
            // A node of an earlier release has no such route.
            Err(error) if error.code() == "TB-ADMIN-PATH" => ServerExits::default(),
            all => all?,
        }
    };
    for node in &all.silent_nodes {
        warn(&format!("node {node} did not respond, so the server's last exit there is unknown"));
    }
    Ok(all)
}

pub(super) fn print_exits(name: &str, all: &ServerExits) -> Result<(), Failure> {
    for exit in &all.exits {
        let time = tollbook_terminal::out::seconds(&exit.time);
        out::line("")?;
        out::line(&format!(
            "Last exit on node {} at {time}: the server {}",
            exit.node, exit.reason
        ))?;
        if let Some(grant) = &exit.grant {
            out::line(&format!("  grant {grant}"))?;
        }
        for call in &exit.calls {
            out::line(&format!("  unanswered call {call}"))?;
        }
        match &exit.stderr {
            // The bar keeps the server's text apart from the command's own.
            Some(stderr) => {
                stderr.lines().try_for_each(|line| out::line(&format!("  | {line}")))?;
            }
            None if exit.after_call => out::line(&format!(
                "  Its stderr may repeat arguments. It is in that node's process log, and an \
                 auditor can read it with `tollbook server show {name} --stderr`."
            ))?,
            None => out::line("  An administrator can see its stderr.")?,
        }
    }
    Ok(())
}

pub(super) fn restart(client: &AdminClient, name: &str, output: Output) -> Result<Exit, Failure> {
    let done: ServerRestart =
        client.send(Method::POST, &["servers", name, "restart"], &json!({}))?;
    let rows = [("name", done.name.clone()), ("processes ended", done.ended.to_string())];
    out::object(output, &done, &rows)?;
    for node in &done.silent_nodes {
        warn(&format!(
            "node {node} did not respond, so its processes may still run; check `tollbook status`, \
             and repeat the command"
        ));
    }
    Ok(if done.silent_nodes.is_empty() { Exit::Done } else { Exit::Temporary })
}
