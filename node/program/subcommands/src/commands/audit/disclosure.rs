//! `tollbook audit disclose`, `check-disclosure` and `erase`: discloses, verifies and crypto-shreds
//! values that the audit log stores only as keyed hashes.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::{ArgGroup, Args};
use http::Method;
use serde::Deserialize;

use tollbook_api::{CommitmentOpening, Erased, Erasure, OpeningOf};
use tollbook_audit::commitment::{DELIVERED, REPLY};
use tollbook_audit::dir::{self, ProveError, RecordToProve};
use tollbook_audit::disclosure::{Disclosure, DisclosureError};
use tollbook_audit::proof::Proof;
use tollbook_audit::read::RecordView;
use tollbook_audit::time::day_of;
use tollbook_audit::time_input::TimeInput;
use tollbook_audit::{Micros, unhex};
use tollbook_report::EvidenceQuery;

use super::evicted;
use super::proof::{failure, not_proved};
use crate::commands::{Exit, Failure, NodeArgs, Output, out, warn};

#[derive(Args, Debug)]
pub(in crate::commands) struct Disclose {
    /// Data directory, its log/ folder, or a copy of either
    #[arg(value_name = "DIR")]
    log: PathBuf,
    /// Call ID
    #[arg(long, value_name = "ID")]
    call: String,
    /// Value to disclose: `args.<key>`, `args`, `reply`, or `delivered` for a response that was
    /// redacted, wrapped or blocked
    #[arg(long)]
    path: String,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct CheckDisclosure {
    /// Output of `audit disclose`
    #[arg(value_name = "FILE")]
    disclosure: PathBuf,
    /// Trust file with the accepted signing keys
    #[arg(long, value_name = "FILE")]
    trust: PathBuf,
    /// The value as it was sent, in JSON; a string needs its quotes
    #[arg(long, value_name = "JSON", required_unless_present = "value_file")]
    value: Option<String>,
    /// File that contains the value
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    value_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("whose").required(true)))]
#[command(group(ArgGroup::new("period").required(true).multiple(true)))]
pub(in crate::commands) struct EraseArgs {
    /// Grant name or ID
    #[arg(long, group = "whose")]
    grant: Option<String>,
    /// User ID, or a name that only one user has had; covers all their present and past grants,
    /// and deletes all their known values
    #[arg(long, group = "whose")]
    user: Option<String>,
    /// Day in UTC, such as `2026-12-31` or `yesterday`
    #[arg(long, group = "period", conflicts_with_all = ["since", "until"])]
    day: Option<String>,
    /// First day of the period, in UTC [default: the start of the audit log]
    #[arg(long, value_name = "DAY", group = "period")]
    since: Option<String>,
    /// Last day of the period, in UTC [default: today]
    #[arg(long, value_name = "DAY", group = "period")]
    until: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

/// The one field of the record that is needed.
#[derive(Deserialize)]
struct RecordGrantField {
    grant: String,
}

/// Proves a record, and retries briefly because a call that has just ended is signed within a
/// second.
fn prove_soon(log: &Path, wanted: &RecordToProve) -> Result<Proof, ProveError> {
    for _ in 0..4 {
        match dir::prove(log, wanted) {
            Err(ProveError::Unknown) => thread::sleep(Duration::from_millis(500)),
            proved => return proved,
        }
    }
    dir::prove(log, wanted)
}

pub(super) fn disclose(disclose: Disclose) -> Result<Exit, Failure> {
    let Disclose { log, call, path, mut node } = disclose;
    if node.dir.is_none() && node.addr.is_none() {
        node.dir = Some(log.clone());
    }
    let wanted = if path == REPLY || path == DELIVERED {
        RecordToProve::Reply(call.clone())
    } else {
        RecordToProve::Call(call.clone())
    };
    let proof = match prove_soon(&log, &wanted) {
        Err(ProveError::Unknown) if evicted::data_directory(&log).is_some() => {
            evicted::prove(&node.clone().client()?, &wanted)?
        }
        proved => proved,
    };
    let proof = proof.map_err(not_proved)?;
    let commits = RecordView::parse(proof.record.as_bytes());
    if path != REPLY
        && commits.is_ok_and(|record| {
            record.delivered_commitment.or_else(|| record.commitment_to(&path)).is_none()
        })
    {
        return Err(failure(Exit::NotFound, DisclosureError::None));
    }
    let of: Result<RecordGrantField, _> = serde_json::from_str(&proof.record);
    let of = of.map_err(|error| failure(Exit::Inconclusive, error))?;
    let asked = OpeningOf { grant: of.grant, call, path: path.clone() };
    let path_of_api = ["audit", "openings"];
    let CommitmentOpening { opening } = node.client()?.send(Method::POST, &path_of_api, &asked)?;
    let opening = unhex(&opening).ok_or(DisclosureError::Syntax);
    let disclosure = Disclosure {
        path,
        opening: opening.map_err(|error| failure(Exit::Inconclusive, error))?,
        proof,
    };
    out::bytes(disclosure.to_string().as_bytes())?;
    Ok(Exit::Done)
}

pub(super) fn check(check: &CheckDisclosure) -> Result<Exit, Failure> {
    let value = match (&check.value, &check.value_file) {
        (Some(value), _) => value.clone().into_bytes(),
        (None, Some(path)) => {
            fs::read(path).map_err(|source| Failure::File { path: path.clone(), source })?
        }
        (None, None) => Vec::new(),
    };
    let shown = dir::check_disclosure(&check.disclosure, &check.trust, &value);
    super::proof::shown(shown)
}

pub(super) fn erase(erase: EraseArgs, output: Output) -> Result<Exit, Failure> {
    let day = erase.day.as_deref().map(TimeInput::read).transpose();
    let day = day.map_err(|error| failure(Exit::Usage, error))?;
    let period = EvidenceQuery::new(None, erase.since.as_deref(), erase.until.as_deref());
    let period = period.map_err(|error| failure(Exit::Usage, error))?;
    let asked = Erasure {
        grant: erase.grant,
        user: erase.user,
        day: day.map(|day| day_of(day.begin)),
        from: period.from.map(day_of),
        to: period.until.map(|end| day_of(Micros(end.0.saturating_sub(1)))),
    };
    let erased: Erased = erase.node.client()?.send(Method::POST, &["audit", "erasures"], &asked)?;
    let whose = asked.user.as_ref().unwrap_or(&erased.grant);
    match (output, &asked.day) {
        (Output::Table, Some(day)) if !erased.records.is_empty() => out::line(&format!(
            "erased the key for the calls of {whose} on {day}; recorded as {:?}",
            erased.records
        ))?,
        (Output::Table, _) => out::line(&format!(
            "erased the day keys of {whose}: {}; see `tollbook audit search --kind erase`",
            erased.records.len()
        ))?,
        (Output::Json | Output::Jsonl, _) => out::json(&erased)?,
    }
    for warning in &erased.warnings {
        warn(warning);
    }
    Ok(Exit::Done)
}
