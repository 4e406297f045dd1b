//! Estimates the longest time that a tool's rules can take for an input of some size.
//!
//! The figures are nanoseconds for each byte of the worst input that `bench`'s `worst_inputs` has
//! found for an operator, rounded. A busy machine can take twice as long.
//!
//! A detector is that slow only at its candidates. If the worst case is too long, its prefilter
//! counts them, which gives a much lower estimate for ordinary text.

use alloc::vec::Vec;
use core::time::Duration;

use crate::detect::fields::{FieldContext, each_string};
use crate::detect::{Detector, DetectorSet};
use crate::json::{Json, Value};
use crate::model::{Condition, Find, Predicate, ResultRule};
use crate::parsed::ParsedLanguage;
use crate::scan;

const SIMPLE: u64 = 20;
const PLACE: u64 = 150;
const DETECTOR: u64 = 300;
/// Each element of a list is searched together with the list's name.
const SECRETS: u64 = 1_200;
const SCHEMA: u64 = 300;
/// A pattern without a full DFA, or one in `results`.
const SLOW_PATTERN: u64 = 10_000;
const SQL: u64 = 5_000;
const SHELL: u64 = 5_000;
/// Running one detector's prefilter.
const PREFILTER: u64 = 18;
/// What a prefilter adds for each `%` and `&`, which it decodes for every reading of a text.
const ESCAPE: u64 = 40;
/// What matching and redacting add for all of a message, if it has any candidate.
const REWRITE: u64 = 20;
/// For each value or key, and not for each byte: selecting it, or starting one search.
const NODE: u64 = 75;

/// Nanoseconds for each byte.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PlanCost {
    arguments: u64,
    result: u64,
}

impl PlanCost {
    pub(crate) fn of<'p>(
        conditions: impl Iterator<Item = &'p Condition>,
        has_schema: bool,
        results: &[ResultRule],
    ) -> Self {
        let tests: u64 = conditions.map(|condition| of_test(&condition.test)).sum();
        Self {
            arguments: tests + if has_schema { SCHEMA } else { 0 },
            result: results.iter().map(|rule| of_search(&rule.find)).sum(),
        }
    }

    pub(crate) fn of_call(self, bytes: usize) -> Duration {
        nanos(self.arguments, bytes)
    }

    pub(crate) fn of_result(self, bytes: usize) -> Duration {
        nanos(self.result, bytes)
    }
}

/// What is known about a call before it is evaluated.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallEstimate {
    /// The longest time that the evaluation can take.
    pub cost: Duration,
    /// The detectors whose prefilters have found no candidate in the arguments.
    pub ruled_out: DetectorSet,
}

impl From<Duration> for CallEstimate {
    fn from(cost: Duration) -> Self {
        Self { cost, ruled_out: DetectorSet::EMPTY }
    }
}

/// Like [`PlanCost::of_call`], but detectors count only with their candidates. They are counted
/// only if that takes no longer than `limit`, and once for all conditions with the same detector.
pub(crate) fn of_scanned_call<'p>(
    worst: Duration,
    conditions: impl Iterator<Item = &'p Condition>,
    arguments: Value<'_>,
    limit: Duration,
) -> CallEstimate {
    let bytes = arguments.span().len();
    let detectors = Vec::from_iter(conditions.filter_map(|it| detector_of(&it.test)));
    let all = detectors.len() * bytes;
    let searches = nanos(detectors.iter().copied().map(of_detector).sum(), bytes);
    let least = worst.saturating_sub(searches) + nanos(2 * PREFILTER + REWRITE, all);
    if least > limit {
        return worst.into();
    }
    let used = Detector::NAMED.into_iter().filter(|(_, detector)| detectors.contains(detector));
    let mut candidates = Vec::from_iter(used.map(|(_, detector)| (detector, 0)));
    // Each string is unescaped once, for all detectors.
    each_string(arguments, FieldContext::default(), &mut |context, string| {
        let text = string.as_str().unwrap_or_default();
        for (detector, bytes) in &mut candidates {
            *bytes += detector.candidate_bytes_in(context, &text);
        }
    });
    let mut estimate = CallEstimate::from(least);
    for (detector, mut bytes) in candidates {
        if detector.reads_numbers() {
            bytes += arguments.numbers().map(|it| detector.candidate_bytes(it)).sum::<usize>();
        }
        if bytes == 0 {
            estimate.ruled_out.add(detector);
        }
        let uses = detectors.iter().filter(|it| **it == detector).count();
        estimate.cost += nanos(of_detector(detector), uses * bytes);
    }
    estimate
}

/// The time to count the candidates of `results` rules in a message.
pub(crate) fn of_prefilters<'p>(
    rules: impl Iterator<Item = &'p ResultRule>,
    json: &Json,
) -> Duration {
    let searches = rules.filter(|rule| of_search(&rule.find) > 0).count();
    let text = json.text().as_bytes();
    let escapes = scan::places(text, &const { scan::ByteClass::of(b"%&") });
    nanos(PREFILTER, searches * text.len())
        + nanos(ESCAPE, searches * escapes.count())
        + nanos(NODE, (1 + searches) * json.node_count())
}

/// The time that these rules take beyond their prefilters. Each counts with the candidates of all,
/// because one's redaction can give another new ones.
pub(crate) fn of_matching<'p>(
    rules: impl Iterator<Item = &'p ResultRule>,
    bytes: usize,
    candidate_bytes: usize,
) -> Duration {
    let of_rule = |rule: &ResultRule| match &rule.find {
        find @ Find::Regex(_) => nanos(of_search(find), bytes),
        Find::Check(_) | Find::Size(_) => Duration::ZERO,
        find @ (Find::Secrets(_)
        | Find::Payment(_)
        | Find::Emails(_)
        | Find::Hidden
        | Find::Urls(_)) => {
            nanos(REWRITE, bytes) + nanos(of_search(find), candidate_bytes.min(bytes))
        }
    };
    rules.map(of_rule).sum()
}

fn nanos(each: u64, count: usize) -> Duration {
    Duration::from_nanos(each.saturating_mul(count as u64))
}

fn detector_of(test: &Predicate) -> Option<Detector> {
    if let Predicate::Not(test) = test {
        return detector_of(test);
    }
    if let Predicate::Has(test) = test { Some(test.detector) } else { None }
}

fn of_test(test: &Predicate) -> u64 {
    match test {
        Predicate::Not(test) => of_test(test),
        Predicate::Matches(pattern) if !pattern.has_dfa() => SLOW_PATTERN,
        Predicate::Parsed(test) => match test.language {
            ParsedLanguage::Shell(_) => SHELL,
            ParsedLanguage::Sql(_) => SQL,
        },
        Predicate::Has(test) => of_detector(test.detector),
        Predicate::Contains(_)
        | Predicate::NotKnown(_)
        | Predicate::PathIn(_)
        | Predicate::UrlIn(_) => PLACE,
        Predicate::Amount(_)
        | Predicate::Equals(_)
        | Predicate::Exists(_)
        | Predicate::Greater(_)
        | Predicate::Input(_)
        | Predicate::Integer(_)
        | Predicate::Less(_)
        | Predicate::Matches(_)
        | Predicate::MemberOf(_)
        | Predicate::Seen(_) => SIMPLE,
    }
}

const fn of_detector(detector: Detector) -> u64 {
    if matches!(detector, Detector::Secrets | Detector::SecretsV2) { SECRETS } else { DETECTOR }
}

const fn of_search(find: &Find) -> u64 {
    match find {
        Find::Regex(_) => SLOW_PATTERN,
        Find::Secrets(_) => SECRETS,
        Find::Payment(_) | Find::Emails(_) | Find::Hidden | Find::Urls(_) => DETECTOR,
        Find::Check(_) | Find::Size(_) => 0,
    }
}
