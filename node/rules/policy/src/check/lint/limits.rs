//! Warns about limits that deny every call, or that another limit makes redundant.

use alloc::borrow::ToOwned as _;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use super::{LintedTool, Placed};
use crate::check::fields::quoted;
use crate::finding::{Findings, code};
use crate::model::{Amount, Limit, Scope, Window};

/// A counter that more tools than this charge is not analysed.
const CHARGING_MAX: usize = 64;

/// The fields that identify a counter.
type CounterIdentity<'d> = (&'d str, Scope, Window);

pub(super) fn lint<'d>(
    findings: &mut Findings<'d>,
    entries: &[LintedTool<'d>],
    hidden: &BTreeSet<&str>,
) {
    let star = entries.iter().find(|entry| entry.is_star());
    let star = star.map(|star| star.limits.as_slice()).unwrap_or_default();
    let reached: Vec<&LintedTool<'d>> =
        entries.iter().filter(|entry| entry.is_reached(hidden)).collect();
    let mut charging: BTreeMap<CounterIdentity<'d>, Vec<&[Placed<'d, Limit>]>> = BTreeMap::new();
    for entry in &reached {
        for limit in &entry.limits {
            let all = charging.entry(key(limit.read)).or_default();
            all.push(&entry.limits);
        }
    }
    for entry in &reached {
        for limit in entry.limits.iter().filter(|limit| always_denies(limit.read)) {
            if !closed(findings, *limit) {
                idle(findings, *limit, &entry.limits, star, &charging);
            }
        }
    }
}

/// Whether the limit applies to every call of its tool, and no approval lifts it.
fn always_denies(limit: &Limit) -> bool {
    limit.ask.is_none() && limit.conditions.is_empty()
}

fn key(limit: &Limit) -> CounterIdentity<'_> {
    (&limit.counter, limit.scope, limit.window)
}

/// Warns if a limit is exhausted before its first use. Returns whether it warned.
fn closed<'d>(findings: &mut Findings<'d>, limit: Placed<'d, Limit>) -> bool {
    let Placed { value, read } = limit;
    let max = read.max;
    let message = match read.amount {
        Amount::Fixed(_) if max == 0 => "a `max` of 0 denies every call".to_owned(),
        Amount::From(_) | Amount::Read(..) if max == 0 => {
            "a `max` of 0 allows only calls whose amount is 0".to_owned()
        }
        Amount::Fixed(amount) if amount > max => {
            format!(
                "each call is charged {amount}, more than the `max` of {max}, so every call is \
                 denied"
            )
        }
        Amount::Fixed(_) | Amount::From(_) | Amount::Bytes(_) | Amount::Read(..) => return false,
    };
    let place = value.get(if max == 0 { "max" } else { "increment" });
    let help = "to deny every call, hide the tool or give it a `deny`";
    findings.warning(code::WARN_LIMIT_CLOSED, place.unwrap_or(value), message, help);
    true
}

/// Warns about a limit that is never reached before a limit with a longer window. That is certain
/// only if every tool that charges the first also charges the second the same amount.
fn idle<'d>(
    findings: &mut Findings<'d>,
    limit: Placed<'d, Limit>,
    own: &[Placed<'d, Limit>],
    star: &[Placed<'d, Limit>],
    charging: &BTreeMap<CounterIdentity<'d>, Vec<&[Placed<'d, Limit>]>>,
) {
    let covers = |other: &&Placed<'d, Limit>| {
        let one = limit.read;
        let other = other.read;
        one.counter == other.counter
            && one.scope == other.scope
            && one.window < other.window
            && other.max <= one.max
            && other.decimals == one.decimals
            && always_denies(other)
    };
    let Some(longer) = own.iter().chain(star).find(covers) else {
        return;
    };
    let both = |limits: &&[Placed<'d, Limit>]| {
        let all = || limits.iter().chain(star);
        let mut short = all().filter(|one| key(one.read) == key(limit.read));
        let long = all().find(|one| key(one.read) == key(longer.read));
        short.all(|short| {
            long.is_some_and(|long| {
                long.read.conditions.is_empty() && is_same(&short.read.amount, &long.read.amount)
            })
        })
    };
    let Some(all) = charging.get(&key(limit.read)) else {
        return;
    };
    if all.len() <= CHARGING_MAX && all.iter().all(both) {
        let message = format!(
            "this limit on counter {} is never reached before the limit per {} on line {}, which \
             is no larger",
            quoted(&limit.read.counter),
            longer.read.window.name(),
            findings.line_of(longer.value)
        );
        let help = "make it smaller than that limit, or remove it";
        findings.warning(code::WARN_LIMIT_IDLE, limit.value, message, help);
    }
}

fn is_same(one: &Amount, other: &Amount) -> bool {
    match (one, other) {
        (Amount::Fixed(one), Amount::Fixed(other)) => one == other,
        (Amount::From(one), Amount::From(other)) => one.steps == other.steps,
        (Amount::Fixed(_) | Amount::From(_) | Amount::Bytes(_) | Amount::Read(..), _) => false,
    }
}
