//! Explains an empty result, so that a mistyped filter does not pass for "no such calls".

use std::collections::BTreeSet;

use super::blocks::{CallLog, OnProgress};
use super::error::CallsError;
use super::query::CallFilter;
use super::row::UnknownValue;
use super::summary::SummaryColumn;

/// The number of the period's newest blocks from which suggestions are taken.
const SAMPLE_BLOCKS: usize = 32;
/// The same for blocks that must be fetched from the archive.
const ARCHIVED_SAMPLE_BLOCKS: usize = 2;
/// How alike two names must be, by the Jaro-Winkler measure.
const SIMILARITY_MIN: f64 = 0.85;

/// Whether any call matches a filter.
type HasAny = fn(&mut CallLog, &CallFilter, OnProgress<'_>) -> Result<bool, CallsError>;
/// Sets one field of a filter.
type SetField = fn(&mut CallFilter, String);

/// The filter values that match no call in the filter's period.
pub(super) fn values(
    log: &mut CallLog,
    filter: &CallFilter,
    progress: OnProgress<'_>,
    has_any: HasAny,
) -> Result<Vec<UnknownValue>, CallsError> {
    use SummaryColumn::{Grant, Rule, Server, Tool, User};
    let fields: [(&str, SummaryColumn, &[String], SetField); 5] = [
        ("user", User, filter.user.as_slice(), |only, value| {
            only.user = Some(value);
        }),
        ("grant", Grant, &filter.grants, |only, value| {
            only.grants = vec![value];
        }),
        ("server", Server, filter.server.as_slice(), |only, value| {
            only.server = Some(value);
        }),
        ("tool", Tool, filter.tool.as_slice(), |only, value| {
            only.tool = Some(value);
        }),
        ("rule", Rule, filter.rule.as_slice(), |only, value| {
            only.rule = Some(value);
        }),
    ];
    let mut unknown = Vec::new();
    for (name, column, values, set) in fields {
        for value in values {
            let mut only = CallFilter {
                since: filter.since,
                until: filter.until,
                from_index: filter.from_index,
                until_index: filter.until_index,
                visible_servers: filter.visible_servers.clone(),
                ..CallFilter::default()
            };
            set(&mut only, value.clone());
            only.selected_user = only.user.as_ref().and_then(|_| filter.selected_user.clone());
            if !has_any(log, &only, progress)? {
                // The summaries have the names of all servers' calls.
                let names = match filter.visible_servers {
                    Some(_) => BTreeSet::new(),
                    None => sample(log, filter, column, progress)?,
                };
                let filter = name.to_owned();
                let similar = similar(value, names);
                unknown.push(UnknownValue { filter, value: value.clone(), similar });
            }
        }
    }
    Ok(unknown)
}

fn sample(
    log: &mut CallLog,
    filter: &CallFilter,
    column: SummaryColumn,
    progress: OnProgress<'_>,
) -> Result<BTreeSet<String>, CallsError> {
    let mut names = BTreeSet::new();
    let mut left = SAMPLE_BLOCKS;
    for segment in log.segments_of(&filter.indexes(), &filter.times())?.rev() {
        if log.is_archived(segment) {
            left = left.min(ARCHIVED_SAMPLE_BLOCKS);
        }
        let blocks = log.blocks(segment, progress, |header| header.calls > 0)?;
        for block in blocks.into_iter().rev().take(left) {
            names.extend(log.read(block, |summary| summary.names(column))?);
            left -= 1;
        }
        if left == 0 {
            break;
        }
    }
    Ok(names)
}

/// The most similar name. A name that contains the value wins, such as `ben@example.com` for `ben`.
fn similar(value: &str, names: BTreeSet<String>) -> Option<String> {
    let lower = value.to_lowercase();
    // The value itself can be among the names, from a call just outside the period.
    let others = names.into_iter().filter(|name| name != value);
    let scored = others.map(|name| {
        let other = name.to_lowercase();
        let bonus = f64::from(u8::from(other.contains(&lower)));
        (strsim::jaro_winkler(&lower, &other) + bonus, name)
    });
    let best = scored.max_by(|one, other| one.0.total_cmp(&other.0))?;
    (best.0 >= SIMILARITY_MIN).then_some(best.1)
}
