//! `tollbook team`: teams, and moving objects between them.

use clap::{ArgGroup, Args, Subcommand};
use http::Method;

use tollbook_api::{Team, TeamCapture, TeamConfig, TeamMove, TeamMoved};

use super::{Exit, Failure, NodeArgs, Output, note, one_of, out};

#[derive(Debug, Subcommand)]
pub(super) enum TeamSubcommand {
    /// Create a team, or change its description and what it may do
    #[command(after_help = "Example:\n  tollbook team add payments --description 'Refunds'")]
    Add {
        /// Up to 24 lower-case letters, digits and `-`
        name: String,
        /// What the team is for
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// How much less than the cluster's setting its policies may capture: no less, only with
        /// `omit`, or any amount [default: cluster]
        #[arg(long, value_parser = one_of(TeamCapture::ALL, TeamCapture::name))]
        capture: Option<TeamCapture>,
        /// Whether its approvers decide what central guardrails ask [default: false]
        #[arg(long, value_name = "BOOL")]
        approves_guardrails: Option<bool>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// List teams with their objects and members
    #[command(alias = "ls", after_help = "Example:\n  tollbook team list")]
    List {
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Move servers, policies and credentials to a team, or make them central
    ///
    /// Without --yes, it only says what the move would affect.
    #[command(after_help = "Example:\n  \
        tollbook team move --to payments --server bank --policy refunds --yes")]
    Move(MoveArgs),
    /// Remove a team that has no objects, roles, guardrails or SSO rules left
    #[command(after_help = "Example:\n  tollbook team remove payments")]
    Remove {
        /// Team name
        name: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("destination").required(true))]
pub(super) struct MoveArgs {
    /// Team that gets the objects
    #[arg(long, value_name = "TEAM", group = "destination")]
    to: Option<String>,
    /// Take the objects out of their teams
    #[arg(long, group = "destination")]
    central: bool,
    /// Server to move, with its grants and calls; may be repeated
    #[arg(long = "server", value_name = "SERVER")]
    servers: Vec<String>,
    /// Policy to move; may be repeated
    #[arg(long = "policy", value_name = "POLICY")]
    policies: Vec<String>,
    /// Shared credential to move; may be repeated
    #[arg(long = "credential", value_name = "NAME")]
    credentials: Vec<String>,
    /// Move them
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    node: NodeArgs,
}

const HEADS: [&str; 7] =
    ["team", "description", "servers", "policies", "credentials", "members", "may"];

pub(super) fn run(command: TeamSubcommand, output: Output) -> Result<Exit, Failure> {
    match command {
        TeamSubcommand::Add { name, description, capture, approves_guardrails, node } => {
            let client = node.client()?;
            let all: Vec<Team> = client.get(&["teams"])?;
            let present = all.into_iter().find(|team| team.name == name);
            let revision = present.as_ref().map_or(Some(0), |team| team.revision);
            let present = present.map(|team| team.description);
            let description = description.or(present).unwrap_or_default();
            let config = TeamConfig { description, capture, approves_guardrails };
            let team: Team = client.send_if(Method::PUT, &["teams", &name], revision, &config)?;
            out::object(
                output,
                &team,
                &[
                    ("team", team.name.clone()),
                    ("capture", team.capture.name().to_owned()),
                    ("approves guardrails", team.approves_guardrails.to_string()),
                ],
            )?;
            team.warnings.iter().for_each(|text| super::warn(text));
            if revision != Some(0) {
                note(&format!("team `{name}` existed already, and now has these settings"));
            } else if team.members.is_empty() {
                note(&format!("next: tollbook role add USER --role administrator@{name}"));
            }
        }
        TeamSubcommand::List { node } => {
            let all: Vec<Team> = node.client()?.get(&["teams"])?;
            out::list(output, &all, &HEADS, cells)?;
        }
        TeamSubcommand::Move(asked) => move_objects(asked, output)?,
        TeamSubcommand::Remove { name, node } => {
            let removed: Team = node.client()?.delete(&["teams", &name])?;
            out::object(output, &removed, &[("removed", name)])?;
            removed.warnings.iter().for_each(|text| super::warn(text));
        }
    }
    Ok(Exit::Done)
}

fn cells(team: &Team) -> Vec<String> {
    let mut allowed = Vec::new();
    if team.capture != TeamCapture::Cluster {
        allowed.push(format!("capture {}", team.capture.name()));
    }
    if team.approves_guardrails {
        allowed.push("approve guardrails".to_owned());
    }
    let lists = [&team.servers, &team.policies, &team.credentials, &team.members, &allowed];
    let texts = [team.name.clone(), team.description.clone()].into_iter();
    let texts = texts.chain(lists.map(|names| names.join(", ")));
    texts.map(|text| if text.is_empty() { "-".to_owned() } else { text }).collect()
}

fn move_objects(asked: MoveArgs, output: Output) -> Result<(), Failure> {
    let MoveArgs { to, central: _, servers, policies, credentials, yes, node } = asked;
    let request = TeamMove { to, servers, policies, credentials, sure: yes };
    let moved: TeamMoved = node.client()?.send(Method::POST, &["team-moves"], &request)?;
    match output {
        Output::Table => moved.effects.iter().try_for_each(|line| out::line(line))?,
        Output::Json | Output::Jsonl => out::json(&moved)?,
    }
    note(if moved.moved { "moved" } else { "nothing has moved; repeat the command with --yes" });
    Ok(())
}
