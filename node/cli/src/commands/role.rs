//! `tollbook role`: admin roles (RBAC) and their tokens.

use clap::Subcommand;
use http::Method;

use tollbook_control::admin::api::{RoleHolder, RoleNew, RoleRotation, StaffRole};

use super::{Exit, Failure, NodeArgs, Output, note, one_of, out};

#[derive(Debug, Subcommand)]
pub(super) enum Admins {
    /// Assign a role to a user and print their token, which is shown only once
    #[command(after_help = "Example:\n  \
        tollbook role add ben@example.com --role approver > ben.token")]
    Add {
        /// User name, as in the --owner of the user's grants
        #[arg(value_name = "USER")]
        person: String,
        /// `monitor` reads metrics and status; `reader` also reads the audit log and settings;
        /// `auditor` is a reader who also reads arguments and results; `approver` is a reader who
        /// also approves requests; `administrator` can do everything but read arguments and results
        #[arg(long, value_parser = one_of(StaffRole::ALL, StaffRole::name))]
        role: StaffRole,
        /// Lifetime, such as `30d`, or expiry date, such as `2027-01-31` [default: 90d]
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// List users who have a role
    #[command(after_help = "Example:\n  tollbook role list")]
    #[command(alias = "ls")]
    List {
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Issue a new token for a user; the previous token stops working immediately
    #[command(after_help = "Example:\n  tollbook role rotate ben@example.com > ben.token")]
    Rotate {
        /// User name
        #[arg(value_name = "USER")]
        person: String,
        /// New lifetime or expiry date [default: unchanged, or 90d if the role has expired]
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Remove a user's role on all nodes
    #[command(after_help = "Example:\n  tollbook role remove ben@example.com")]
    Remove {
        /// User name
        #[arg(value_name = "USER")]
        person: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

const HEADS: [&str; 3] = ["user", "role", "expires"];
/// Keys of the `key  value` lines, which scripts may read.
const KEYS: [&str; 3] = ["user", "role", "expires"];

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
    for (name, value) in KEYS.into_iter().zip(cells(holder)) {
        note(&format!("{name:8} {value}"));
    }
    note(
        "the token is shown only once; the user saves it in a file and passes it with \
         `--token-file`",
    );
    Ok(())
}
