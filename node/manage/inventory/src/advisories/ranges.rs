//! The evaluation algorithm of the OSV schema: whether an `affected` entry includes a version.

use std::cmp::Ordering;

use super::osv::{OsvAffected, OsvEvent, OsvRange};
use crate::package::Ecosystem;

/// A version in one of the two orders. Only versions of one order are compared.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum OrderedVersion {
    /// `introduced: "0"`, which comes before every version.
    Lowest,
    Semver(semver::Version),
    Pep440(pep440_rs::Version),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeBound {
    Introduced,
    Fixed,
    LastAffected,
    Limit,
}

/// Whether a version is affected.
pub(super) enum Exposure<'a> {
    Unaffected,
    Affected { fixed: Option<&'a str> },
}

fn parse(order: Ecosystem, text: &str) -> Result<OrderedVersion, String> {
    let (version, standard) = match order {
        Ecosystem::PyPi => (text.parse().ok().map(OrderedVersion::Pep440), "PEP 440"),
        Ecosystem::Npm | Ecosystem::Executable => {
            (parse_semver(text).map(OrderedVersion::Semver), "SemVer")
        }
    };
    version.ok_or_else(|| format!("`{text}` is not a {standard} version"))
}

/// Also accepts `v1.2.3`, `1.2` and `2025.07.01`, which occur in published advisories. Drops the
/// build metadata, which has no precedence.
fn parse_semver(text: &str) -> Option<semver::Version> {
    let text = text.trim().trim_start_matches('v').split('+').next()?;
    let (core, pre) = text.split_once('-').unwrap_or((text, ""));
    let mut numbers = core.split('.').map(str::parse::<u64>);
    let mut next = || numbers.next().unwrap_or(Ok(0)).ok();
    let mut version = semver::Version::new(next()?, next()?, next()?);
    version.pre = semver::Prerelease::new(pre).ok()?;
    numbers.next().is_none().then_some(version)
}

/// The order of two versions of a package. One that cannot be parsed comes first.
pub(super) fn compare(ecosystem: Ecosystem, one: &str, other: &str) -> Ordering {
    (parse(ecosystem, one).ok()).cmp(&parse(ecosystem, other).ok())
}

/// An error says why the entry cannot be evaluated. A match takes precedence over an error.
pub(super) fn evaluate<'a>(
    affected: &'a OsvAffected,
    ecosystem: Ecosystem,
    version: &str,
) -> Result<Exposure<'a>, String> {
    let mut results = Vec::new();
    for range in affected.ranges.iter().flatten() {
        match range.kind.as_str() {
            "SEMVER" => results.push(in_range(range, Ecosystem::Npm, version)),
            "ECOSYSTEM" => results.push(in_range(range, ecosystem, version)),
            // Commits cannot be compared without the repository.
            "GIT" => {}
            other => results.push(Err(format!("`{other}` is not a known type of range"))),
        }
    }
    if let Some(versions) = affected.versions.as_ref().filter(|it| !it.is_empty()) {
        let parsed = parse(ecosystem, version);
        let is_same =
            |it: &String| it == version || parsed.is_ok() && parse(ecosystem, it) == parsed;
        results.push(if versions.iter().any(is_same) {
            Ok(Exposure::Affected { fixed: None })
        } else {
            parsed.map(|_| Exposure::Unaffected)
        });
    }
    let first = results.into_iter().min_by_key(|result| match result {
        Ok(Exposure::Affected { fixed: Some(_) }) => 0,
        Ok(Exposure::Affected { fixed: None }) => 1,
        Err(_) => 2,
        Ok(Exposure::Unaffected) => 3,
    });
    first.unwrap_or_else(|| Err("it lists no versions, and no range of versions".to_owned()))
}

fn bound(event: &OsvEvent) -> Result<(RangeBound, &str), String> {
    let fields = [
        (RangeBound::Introduced, &event.introduced),
        (RangeBound::Fixed, &event.fixed),
        (RangeBound::LastAffected, &event.last_affected),
        (RangeBound::Limit, &event.limit),
    ];
    let mut present = (fields.into_iter()).filter_map(|(bound, it)| Some((bound, it.as_deref()?)));
    let only = match (present.next(), present.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    };
    only.ok_or_else(|| {
        "an event must have exactly one of `introduced`, `fixed`, `last_affected` and `limit`"
            .to_owned()
    })
}

fn in_range<'a>(
    range: &'a OsvRange,
    order: Ecosystem,
    version: &str,
) -> Result<Exposure<'a>, String> {
    let mut events = Vec::new();
    let mut limits = Vec::new();
    let mut is_unlimited = false;
    for event in &range.events {
        match bound(event)? {
            (RangeBound::Limit, text) if text.contains('*') => is_unlimited = true,
            (RangeBound::Limit, text) => limits.push(parse(order, text)?),
            (bound @ RangeBound::Introduced, "0") => {
                events.push((OrderedVersion::Lowest, bound, "0"));
            }
            (bound, text) => events.push((parse(order, text)?, bound, text)),
        }
    }
    if !events.iter().any(|(_, bound, _)| *bound == RangeBound::Introduced) {
        return Err("a range has no `introduced` event".to_owned());
    }
    is_unlimited |= limits.is_empty();
    // Such a range includes every version, even one that cannot be parsed.
    if is_unlimited && matches!(events.as_slice(), [(OrderedVersion::Lowest, ..)]) {
        return Ok(Exposure::Affected { fixed: None });
    }
    let version = parse(order, version)?;
    if !is_unlimited && limits.iter().all(|limit| version >= *limit) {
        return Ok(Exposure::Unaffected);
    }
    events.sort_by(|one, other| one.0.cmp(&other.0));
    let mut is_affected = false;
    let mut is_open = false;
    for tied in events.chunk_by_mut(|one, other| one.0 == other.0) {
        // The schema leaves the order of ties open. An end closes the range that is open, so that
        // the next one can begin at the same version. Otherwise it closes the one that begins here.
        tied.sort_by_key(|(_, bound, _)| (*bound == RangeBound::Introduced) == is_open);
        for (at, bound, _) in &*tied {
            is_open = *bound == RangeBound::Introduced;
            is_affected = match bound {
                RangeBound::Introduced => is_affected || version >= *at,
                RangeBound::Fixed => is_affected && version < *at,
                RangeBound::LastAffected => is_affected && version <= *at,
                RangeBound::Limit => is_affected,
            };
        }
    }
    let mut fixes = events.iter().filter(|(_, bound, _)| *bound == RangeBound::Fixed);
    let begins_at =
        |at| events.iter().any(|(other, bound, _)| other == at && *bound == RangeBound::Introduced);
    let fixed = fixes.find(|(at, ..)| *at > version && !begins_at(at)).map(|(_, _, text)| *text);
    Ok(if is_affected { Exposure::Affected { fixed } } else { Exposure::Unaffected })
}
