//! `tollbook audit capture`: shows or sets which payloads are captured, and for how long.

use std::time::Duration;

use clap::Args;
use http::Method;

use tollbook_api::{CaptureChange, CaptureStatus};
use tollbook_base::units::{read_duration, write_duration, write_size};

use super::proof::failure;
use crate::commands::{Exit, Failure, NodeArgs, Output, out};

const ROUTE: [&str; 2] = ["audit", "capture"];

#[derive(Debug, thiserror::Error)]
#[error("this permanently deletes all payloads older than {0}; pass `--yes` to confirm")]
struct CaptureUnconfirmed(String);

#[derive(Args, Debug)]
pub(in crate::commands) struct CaptureArgs {
    /// What to store of each call; `all` is arguments and results
    #[arg(value_parser = ["none", "arguments", "all"])]
    level: Option<String>,
    /// Largest payload to store, up to 16MiB, or `default` for the limit on a request. A call with
    /// larger arguments is denied
    #[arg(long, value_name = "SIZE", value_parser = size)]
    limit: Option<u64>,
    /// How long to retain payloads, such as `90d`; also applies to those already stored
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    retention: Option<u64>,
    /// Confirm a shorter retention, which permanently deletes older payloads
    #[arg(long, requires = "retention")]
    yes: bool,
    #[command(flatten)]
    node: NodeArgs,
}

fn size(text: &str) -> Result<u64, &'static str> {
    CaptureChange::read_limit(text).ok_or("expected a size such as `8MiB`, or `default`")
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    let duration = read_duration(text).ok_or("expected a duration such as `90d`")?;
    Ok(duration.as_secs())
}

pub(super) fn run(args: CaptureArgs, output: Output) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let change = CaptureChange {
        level: args.level,
        limit_bytes: args.limit,
        retention_seconds: args.retention,
    };
    let mut status: CaptureStatus = client.get(&ROUTE)?;
    let shorter = args.retention.filter(|new| *new < status.retention_seconds);
    if let Some(seconds) = shorter
        && status.has_captured
        && !args.yes
    {
        return Err(failure(Exit::Usage, CaptureUnconfirmed(written(seconds))));
    }
    if change != CaptureChange::default() {
        status = client.send_if(Method::PUT, &ROUTE, status.revision, &change)?;
    }
    let origin = if status.is_default_limit { " (the limit on a request)" } else { "" };
    let rows = [
        ("capture", status.level.clone()),
        ("size limit", write_size(status.limit_bytes) + origin),
        ("retention", written(status.retention_seconds)),
    ];
    out::object(output, &status, &rows)?;
    Ok(Exit::Done)
}

fn written(seconds: u64) -> String {
    write_duration(Duration::from_secs(seconds))
}
