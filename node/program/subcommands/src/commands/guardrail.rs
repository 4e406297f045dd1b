//! `tollbook guardrail`: policies that apply to calls in addition to each grant's own.

use clap::{Args, Subcommand};
use http::Method;

use tollbook_api::{AttachedGuardrail, GuardrailConfig};
use tollbook_connect::client::AdminClient;

use super::list_filter::ServerFilter;
use super::run::failure;
use super::{Exit, Failure, NodeArgs, Output, note, out, warn};

#[derive(Debug, Subcommand)]
pub(super) enum GuardrailCommand {
    /// Make a policy a guardrail, or let it apply to further servers
    ///
    /// A call then passes only if its grant's policy and every guardrail allow it.
    #[command(after_help = "Examples:\n  \
        tollbook guardrail attach no-secrets --all\n  \
        tollbook guardrail attach pci --teams payments,billing")]
    Attach {
        #[command(flatten)]
        places: GuardrailArgs,
        /// Accept rules that name no tool or argument that the server lists
        #[arg(long)]
        unlisted: bool,
    },
    /// Stop applying a guardrail, which widens access
    ///
    /// Without --all, --teams or --server, it is detached everywhere.
    #[command(after_help = "Example:\n  tollbook guardrail detach pci --teams billing")]
    Detach(GuardrailArgs),
    /// List guardrails, and where they apply
    #[command(alias = "ls", after_help = "Example:\n  tollbook guardrail list")]
    List {
        #[command(flatten)]
        server: ServerFilter,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Print a guardrail's policy
    #[command(after_help = "Example:\n  tollbook guardrail show no-secrets")]
    Show {
        /// Policy name
        policy: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

#[derive(Args, Debug)]
pub(super) struct GuardrailArgs {
    /// Policy name
    policy: String,
    /// All servers, including those that are added later
    #[arg(long)]
    all: bool,
    /// The servers of these teams
    #[arg(long, value_name = "TEAM,…", value_delimiter = ',')]
    teams: Vec<String>,
    /// These servers
    #[arg(long = "server", value_name = "SERVER,…", value_delimiter = ',')]
    servers: Vec<String>,
    #[command(flatten)]
    node: NodeArgs,
}

const HEADS: [&str; 2] = ["guardrail", "applies to"];

pub(super) fn run(command: GuardrailCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        GuardrailCommand::Attach { places, unlisted } => attach(places, unlisted, output)?,
        GuardrailCommand::Detach(asked) => detach(asked, output)?,
        GuardrailCommand::List { server, node } => {
            let client = node.client()?;
            let mut all: Vec<AttachedGuardrail> = client.get(&["guardrails"])?;
            server
                .retain(&client, &mut all, |one, server| server.guardrails.contains(&one.policy))?;
            out::list(output, &all, &HEADS, cells)?;
        }
        GuardrailCommand::Show { policy, node } => {
            let found = find(&node.client()?, &policy)?.ok_or_else(|| not_attached(&policy, ""))?;
            match output {
                Output::Table => out::text(&found.text)?,
                Output::Json | Output::Jsonl => out::json(&found)?,
            }
        }
    }
    Ok(Exit::Done)
}

fn find(client: &AdminClient, policy: &str) -> Result<Option<AttachedGuardrail>, Failure> {
    let all: Vec<AttachedGuardrail> = client.get(&["guardrails"])?;
    Ok(all.into_iter().find(|guardrail| guardrail.policy == policy))
}

fn not_attached(policy: &str, place: &str) -> Failure {
    let message = format!("`{policy}` is not attached{place}; see `tollbook guardrail list`");
    failure("TB-ADMIN-GUARDRAIL", Exit::NotFound, std::io::Error::other(message))
}

fn attach(asked: GuardrailArgs, unlisted: bool, output: Output) -> Result<(), Failure> {
    let places = GuardrailConfig { all: asked.all, teams: asked.teams, servers: asked.servers };
    let path = ["guardrails", &asked.policy, "attach"];
    let attached =
        asked.node.client()?.with_unlisted(unlisted).send(Method::POST, &path, &places)?;
    print(&attached, output)
}

fn detach(asked: GuardrailArgs, output: Output) -> Result<(), Failure> {
    let client = asked.node.client()?;
    let policy = &asked.policy;
    let AttachedGuardrail { applies_to: mut left, revision, .. } =
        find(&client, policy)?.ok_or_else(|| not_attached(policy, ""))?;
    let is_everywhere = !asked.all && asked.teams.is_empty() && asked.servers.is_empty();
    if asked.all && !std::mem::take(&mut left.all) {
        return Err(not_attached(policy, " to all servers"));
    }
    for (names, attached) in [(&asked.teams, &mut left.teams), (&asked.servers, &mut left.servers)]
    {
        if let Some(name) = names.iter().find(|name| !attached.contains(name)) {
            return Err(not_attached(policy, &format!(" to `{name}` by name")));
        }
        attached.retain(|name| !names.contains(name));
    }
    let path = ["guardrails", policy];
    let detached = match is_everywhere || left == GuardrailConfig::default() {
        true => client.delete_if(&path, revision)?,
        false => client.send_if(Method::PUT, &path, revision, &left)?,
    };
    print(&detached, output)?;
    if !left.all || is_everywhere {
        note("this widens access: calls that only this guardrail stopped now pass");
    }
    Ok(())
}

fn print(guardrail: &AttachedGuardrail, output: Output) -> Result<(), Failure> {
    out::object(output, guardrail, &Vec::from_iter(HEADS.into_iter().zip(cells(guardrail))))?;
    guardrail.warnings.iter().for_each(|text| warn(text));
    Ok(())
}

fn cells(guardrail: &AttachedGuardrail) -> Vec<String> {
    let GuardrailConfig { all, teams, servers } = &guardrail.applies_to;
    let mut places = Vec::from_iter(all.then(|| "all servers".to_owned()));
    places.extend(teams.iter().map(|team| format!("team {team}")));
    places.extend(servers.iter().map(|server| format!("server {server}")));
    let places = if places.is_empty() { "nothing".to_owned() } else { places.join(", ") };
    vec![guardrail.policy.clone(), places]
}
