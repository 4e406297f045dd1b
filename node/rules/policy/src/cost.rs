//! Estimates the longest time that a tool's rules can take for an input of some size.
//!
//! The figures are nanoseconds for each byte of the worst input that `bench`'s `worst_inputs` has
//! found for an operator, rounded. A busy machine can take twice as long.

use core::time::Duration;

use crate::model::{Condition, Find, Predicate, ResultRule};
use crate::parsed::ParsedLanguage;

const SIMPLE: u64 = 20;
const PLACE: u64 = 150;
const DETECTOR: u64 = 300;
const REDACTED_SECRETS: u64 = 1_000;
const SCHEMA: u64 = 300;
/// A pattern without a full DFA, or one in `results`.
const SLOW_PATTERN: u64 = 10_000;
const SQL: u64 = 5_000;
const SHELL: u64 = 5_000;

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
        Duration::from_nanos(self.arguments.saturating_mul(bytes as u64))
    }

    pub(crate) fn of_result(self, bytes: usize) -> Duration {
        Duration::from_nanos(self.result.saturating_mul(bytes as u64))
    }
}

fn of_test(test: &Predicate) -> u64 {
    match test {
        Predicate::Not(test) => of_test(test),
        Predicate::Matches(pattern) if !pattern.has_dfa() => SLOW_PATTERN,
        Predicate::Parsed(test) => match test.language {
            ParsedLanguage::Shell(_) => SHELL,
            ParsedLanguage::Sql(_) => SQL,
        },
        Predicate::Has(_) => DETECTOR,
        Predicate::NotKnown(_) | Predicate::PathIn(_) | Predicate::UrlIn(_) => PLACE,
        Predicate::Amount(_)
        | Predicate::Contains(_)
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

const fn of_search(find: &Find) -> u64 {
    match find {
        Find::Regex(_) => SLOW_PATTERN,
        Find::Secrets(_) => REDACTED_SECRETS,
        Find::Payment(_) | Find::Emails(_) | Find::Hidden | Find::Urls(_) => DETECTOR,
        Find::Check(_) | Find::Size(_) => 0,
    }
}
