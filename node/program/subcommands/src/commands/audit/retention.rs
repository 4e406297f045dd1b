//! `tollbook audit retention` and `tollbook audit hold`.

use clap::{Args, Subcommand};
use http::Method;

use tollbook_api::{HoldConfig, RetentionSetting};
use tollbook_audit::Micros;
use tollbook_base::times::time;
use tollbook_base::units::read_duration;
use tollbook_report::EvidenceQuery;

use super::proof::failure;
use crate::commands::destination::done;
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out};

const RETENTION: [&str; 2] = ["audit", "retention"];
const HOLDS: [&str; 2] = ["audit", "holds"];

#[derive(Debug, thiserror::Error)]
#[error(
    "this permanently deletes all audit records older than {0}, now and every day; pass `--yes` to \
     confirm"
)]
struct RetentionUnconfirmed(String);

#[derive(Args, Debug)]
pub(in crate::commands) struct RetentionArgs {
    /// How long to retain audit records, such as `365d`, or `forever`
    #[arg(value_name = "TIME")]
    retention: Option<String>,
    /// Confirm a shorter retention, which permanently deletes older records
    #[arg(long, requires = "retention")]
    yes: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, Subcommand)]
pub(in crate::commands) enum HoldCommand {
    /// Place a legal hold
    ///
    /// It stops the erasure of the users' data in the period. Records and payloads are deleted
    /// oldest first, so it also retains those of all users from the start of the period on.
    #[command(after_help = "Example:\n  \
        tollbook audit hold add case-1042 --user anna@example.com --since 2026-04-01 \
        --reason 'Litigation'")]
    Add(HoldAddArgs),
    /// List legal holds
    #[command(after_help = "Example:\n  tollbook audit hold list")]
    List(NodeArgs),
    /// Release a legal hold
    ///
    /// Expired records and payloads that it has retained are then deleted.
    #[command(after_help = "Example:\n  tollbook audit hold remove case-1042")]
    Remove {
        /// Name of the hold
        name: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

#[derive(Args, Debug)]
pub(in crate::commands) struct HoldAddArgs {
    /// Name of the hold, such as a case number
    name: String,
    /// Cover only this user; may be repeated [default: all users]
    #[arg(long)]
    user: Vec<String>,
    /// Start of the period, such as `2026-04-01` [default: the start of the audit log]
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// End of the period; a date includes the whole day [default: no end]
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Reason, for the audit log
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn retention(args: RetentionArgs, output: Output) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let (mut setting, revision) = client.get_with_revision::<RetentionSetting>(&RETENTION)?;
    if let Some(retention) = args.retention {
        let old = read_duration(&setting.retention);
        let new = read_duration(&retention);
        if !args.yes && new.is_some_and(|new| old.is_none_or(|old| new < old)) {
            return Err(failure(Exit::Usage, RetentionUnconfirmed(retention)));
        }
        setting =
            client.send_if(Method::PUT, &RETENTION, revision, &RetentionSetting { retention })?;
    }
    out::object(output, &setting, &[("retention", setting.retention.clone())])?;
    Ok(Exit::Done)
}

pub(super) fn hold(command: HoldCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        HoldCommand::Add(args) => add(args, output)?,
        HoldCommand::List(node) => list(&node.client()?.get::<Vec<_>>(&HOLDS)?, output)?,
        HoldCommand::Remove { name, node } => {
            let removed = node.client()?.delete(&["audit", "holds", &name])?;
            done(&removed, "released legal hold", output)?;
        }
    }
    Ok(Exit::Done)
}

fn add(args: HoldAddArgs, output: Output) -> Result<(), Failure> {
    let period = EvidenceQuery::new(None, args.since.as_deref(), args.until.as_deref());
    let period = period.map_err(|error| failure(Exit::Usage, error))?;
    let hold = HoldConfig {
        name: args.name,
        users: args.user,
        from_us: period.from.map(|time| time.0),
        until_us: period.until.map(|time| time.0),
        reason: args.reason,
    };
    let hold: HoldConfig = args.node.client()?.send(Method::POST, &HOLDS, &hold)?;
    if output != Output::Table {
        return out::json(&hold);
    }
    out::line(&format!("placed legal hold {}", hold.name))?;
    let since = hold.from_us.map(|from| format!(" from {} on", time(Micros(from))));
    note(&format!(
        "no records or payloads{} are deleted until it is released; watch the disk space",
        since.unwrap_or_default()
    ));
    Ok(())
}

fn list(all: &[HoldConfig], output: Output) -> Result<(), Failure> {
    let shown = |at: Option<u64>| out::or_dash(at.map(|at| time(Micros(at))).as_deref());
    out::list(output, all, &["name", "users", "since", "until", "reason"], |hold| {
        let users = Some(hold.users.join(", ")).filter(|users| !users.is_empty());
        vec![
            hold.name.clone(),
            users.unwrap_or_else(|| "(all)".to_owned()),
            shown(hold.from_us),
            shown(hold.until_us),
            hold.reason.clone(),
        ]
    })
}
