//! `tollbook destination`: where audit events, notifications and checkpoints are sent.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use http::Method;

use tollbook_api::{DestinationConfig, DestinationStatus, ObjectName};
use tollbook_state::command::{DestinationKind, EventFormat, NotificationKind};

use super::server::options::read_ca;
use super::{Exit, Failure, NodeArgs, Output, note, one_of, out};

const ROUTE: &str = "destinations";

#[derive(Debug, Subcommand)]
pub(super) enum DestinationCommand {
    /// Add a destination
    ///
    /// The types `file`, `syslog`, `splunk` and `http` get audit events, in order and at least
    /// once. `webhook`, `slack` and `teams` get notifications. A `witness` cosigns checkpoints.
    #[command(after_help = "Examples:\n  \
        tollbook destination add siem --type syslog --url tls://siem.example.com:6514\n  \
        tollbook destination add splunk --type splunk --url https://hec.example.com \
        --credential hec-token\n  \
        tollbook destination add on-call --type slack --credential slack-url")]
    Add(Box<DestinationAddArgs>),
    /// List destinations, with their backlogs and errors
    #[command(after_help = "Example:\n  tollbook destination list")]
    List(NodeArgs),
    /// Send a test notification to a webhook, Slack or Teams
    ///
    /// Exits with 3 if it is not delivered.
    #[command(after_help = "Example:\n  tollbook destination test on-call")]
    Test(DestinationArgs),
    /// Remove a destination
    ///
    /// An export's position is lost, and its backlog no longer stops pruning.
    #[command(after_help = "Example:\n  tollbook destination remove siem")]
    Remove(DestinationArgs),
}

#[derive(Args, Debug)]
pub(super) struct DestinationArgs {
    /// Destination name
    name: String,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct DestinationAddArgs {
    /// Destination name
    name: String,
    /// What is sent, and by which protocol
    #[arg(long = "type", value_name = "TYPE",
        value_parser = one_of(DestinationKind::ALL, DestinationKind::name))]
    kind: DestinationKind,
    /// URL of the receiver; `tls://HOST:PORT` for syslog
    #[arg(long)]
    url: Option<String>,
    /// Format of audit events [default: flat]
    #[arg(long, value_parser = one_of(EventFormat::ALL, EventFormat::name))]
    format: Option<EventFormat>,
    /// Stored credential: the token for `splunk` or `http`, the signing secret for `webhook`, the
    /// whole URL for `slack` or `teams`, or a client certificate and its key in PEM for `syslog`
    #[arg(long, value_name = "NAME")]
    credential: Option<String>,
    /// PEM file of the only CAs to trust for the receiver
    #[arg(long, value_name = "FILE")]
    receiver_ca_file: Option<PathBuf>,
    /// Do not export the records that exist already
    #[arg(long)]
    skip_existing: bool,
    /// Send only this notification; may be repeated [default: all]
    #[arg(long, value_delimiter = ',',
        value_parser = one_of(NotificationKind::ALL, NotificationKind::name))]
    event: Vec<NotificationKind>,
    /// Send only the approval requests of rules that name this destination in `notify`
    #[arg(long, conflicts_with = "event")]
    no_events: bool,
    /// URL of the admin listener for links in notifications [default: the one that this command
    /// uses]
    #[arg(long, value_name = "URL")]
    console_url: Option<String>,
    /// Public key of the witness
    #[arg(long)]
    key: Option<String>,
    /// Replace all settings of an existing destination; an export continues where it is
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(command: DestinationCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        DestinationCommand::Add(args) => add(*args, output)?,
        DestinationCommand::List(node) => list(&node.client()?.get::<Vec<_>>(&[ROUTE])?, output)?,
        DestinationCommand::Test(DestinationArgs { name, node }) => {
            let path = [ROUTE, &name, "test"];
            let tested = node.client()?.send(Method::POST, &path, &serde_json::json!({}))?;
            done(&tested, "sent a test notification to", output)?;
        }
        DestinationCommand::Remove(DestinationArgs { name, node }) => {
            done(&node.client()?.delete(&[ROUTE, &name])?, "removed destination", output)?;
        }
    }
    Ok(Exit::Done)
}

/// Prints the completed action and the object's name.
pub(super) fn done(object: &ObjectName, what: &str, output: Output) -> Result<(), Failure> {
    match output {
        Output::Table => out::line(&format!("{what} {}", object.name)),
        Output::Json | Output::Jsonl => out::json(object),
    }
}

fn add(args: DestinationAddArgs, output: Output) -> Result<(), Failure> {
    let client = args.node.client()?;
    let kind = args.kind;
    let existing: Vec<DestinationStatus> = client.get(&[ROUTE])?;
    if !args.replace && existing.iter().any(|one| one.name == args.name) {
        return Err(Failure::Argument {
            name: "NAME",
            found: args.name,
            wanted: "a name that no destination has, or `--replace` to change this one",
        });
    }
    let own_url = || kind.is_webhook().then(|| client.origin());
    let config = DestinationConfig {
        kind,
        url: args.url,
        format: args.format,
        credential: args.credential,
        ca: read_ca(args.receiver_ca_file.as_deref())?,
        events: Some(args.event).filter(|events| args.no_events || !events.is_empty()),
        console_url: args.console_url.or_else(own_url),
        key: args.key,
        skip_existing: args.skip_existing,
    };
    let path = [ROUTE, &args.name];
    let added: DestinationStatus = if args.replace {
        client.send(Method::PUT, &path, &config)?
    } else {
        client.create(&path, &config)?
    };
    if output != Output::Table {
        return out::json(&added);
    }
    out::line(&format!("saved destination {}", added.name))?;
    note(&match &added.settings.console_url {
        Some(url) => {
            format!("links lead to {url}; try it with `tollbook destination test {}`", added.name)
        }
        None => "check its delivery with `tollbook destination list`".to_owned(),
    });
    Ok(())
}

fn list(all: &[DestinationStatus], output: Output) -> Result<(), Failure> {
    let heads = ["name", "type", "format", "url", "backlog", "error"];
    out::list(output, all, &heads, |one| {
        vec![
            one.name.clone(),
            one.settings.kind.name().to_owned(),
            out::or_dash(one.settings.format.map(EventFormat::name)),
            out::or_dash(one.settings.url.as_deref()),
            out::or_dash(one.backlog.map(|records| records.to_string()).as_deref()),
            out::or_dash(one.error.as_deref()),
        ]
    })
}
