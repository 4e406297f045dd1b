//! `tollbook admin …`: people with roles.

use clap::Subcommand;
use http::Method;

use tollbook_control::admin::api::{RoleHolder, RoleNew, RoleRotation, StaffRole};

use super::{Exit, Failure, NodeArgs, Output, note, one_of, out};

#[derive(Debug, Subcommand)]
pub(super) enum Admins {
    /// Give a person a role; the token is printed once
    #[command(after_help = "Example:\n  tollbook admin add alice --role approver")]
    Add {
        /// Who, by the name that they have as owner of grants
        person: String,
        /// Each role includes those before it
        #[arg(long, value_parser = one_of(StaffRole::ALL, StaffRole::name))]
        role: StaffRole,
        /// When the role ends, as `30d` or `2027-01-31T00:00:00Z` [default: 90d]
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// List the people who have a role
    List {
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Give a person another token; the one before ends at once
    Rotate {
        /// Who
        person: String,
        /// Another end of the role [default: as it is; 90d if it has expired]
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// End a person's role, at every node
    Remove {
        /// Who
        person: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

const HEADS: [&str; 3] = ["person", "role", "expires"];

pub(super) fn run(command: Admins, output: Output) -> Result<Exit, Failure> {
    match command {
        Admins::Add {
            person,
            role,
            expires,
            node,
        } => {
            let new = RoleNew {
                person,
                role,
                expires,
            };
            issued(
                &node.client()?.send(Method::POST, &["admins"], &new)?,
                output,
            )?;
        }
        Admins::List { node } => {
            let all: Vec<RoleHolder> = node.client()?.get(&["admins"])?;
            out::list(output, &all, &HEADS, cells)?;
        }
        Admins::Rotate {
            person,
            expires,
            node,
        } => {
            let (path, asked) = (["admins", &person, "rotate"], RoleRotation { expires });
            issued(&node.client()?.send(Method::POST, &path, &asked)?, output)?;
        }
        Admins::Remove { person, node } => {
            let removed: RoleHolder = node.client()?.delete(&["admins", &person])?;
            out::object(output, &removed, &[("removed", person)])?;
        }
    }
    Ok(Exit::Done)
}

fn cells(holder: &RoleHolder) -> Vec<String> {
    vec![
        holder.person.clone(),
        holder.role.name().to_owned(),
        holder.expires.clone(),
    ]
}

fn issued(holder: &RoleHolder, output: Output) -> Result<(), Failure> {
    match output {
        // Alone, so that it can go straight into a file.
        Output::Table => out::line(holder.token.as_deref().unwrap_or_default())?,
        Output::Json | Output::Jsonl => out::json(holder)?,
    }
    for (name, value) in HEADS.into_iter().zip(cells(holder)) {
        note(&format!("{name:8} {value}"));
    }
    note("the token is shown only now; its holder keeps it in a file, for `--token-file`");
    Ok(())
}
