//! Finds the matches of one `results` rule in the texts of one message.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::texts::Texts;
use crate::detect::escapes::{Decoded, Encodings};
use crate::detect::fields::FieldContext;
use crate::detect::{Detector, REDACTION_MARK, embedded, is_listed, merge, signed_queries};
use crate::edition::ConditionEdition;
use crate::goregex::{Finder, SEARCH_STEPS_MAX};
use crate::limits::{REGEX_TEXT_BYTES, STEPS_PER_BYTE};
use crate::model::{Find, ResultRule};

/// The state of applying one rule to one message.
pub(super) struct RuleSearch<'p> {
    pub(super) rule: &'p ResultRule,
    pub(super) count: u64,
    steps: usize,
    /// Whether the message is of a tool whose signed links the rule leaves alone.
    keeps_links: bool,
}

impl<'p> RuleSearch<'p> {
    pub(super) fn new(rule: &'p ResultRule, tool: Option<&str>) -> Self {
        let keeps_links = rule.keep_links_of.iter().any(|name| Some(name.as_str()) == tool);
        Self { rule, count: 0, steps: SEARCH_STEPS_MAX, keeps_links }
    }

    /// Removing an invisible character can join a secret to the word before it, where no other
    /// rule would find it.
    pub(super) fn runs_last(&self) -> bool {
        matches!(self.rule.find, Find::Hidden)
    }

    /// Counts the matches of a `withhold` rule, and the matches of any rule in keys. Keys cannot be
    /// redacted, since two of them could become equal.
    pub(super) fn count_reasons_to_withhold(&mut self, texts: &Texts<'_>, bytes: usize) {
        if let Find::Size(most) = self.rule.find {
            self.count = u64::from(bytes as u64 > most);
            return;
        }
        if self.rule.withholds {
            for value in &texts.values {
                if !value.is_number || self.reads_numbers() {
                    self.each(value.context, &value.text, &mut |_| {});
                }
            }
        }
        // No detector matches the protocol's own keys, so only `regex` needs them filtered out.
        for key in texts.keys(!matches!(self.rule.find, Find::Regex(_))) {
            self.each(FieldContext::default(), key, &mut |_| {});
        }
    }

    /// Only a pattern and the detector of cards can match a number.
    pub(super) fn reads_numbers(&self) -> bool {
        matches!(self.rule.find, Find::Regex(_))
            || matches!(self.rule.find, Find::Payment(detector) if detector.reads_numbers())
    }

    /// The text with its matches redacted, or `None` if there are none.
    pub(super) fn redact(&mut self, context: FieldContext<'_>, text: &str) -> Option<String> {
        let mark = if matches!(self.rule.find, Find::Hidden) { "" } else { REDACTION_MARK };
        let mut matches = Vec::new();
        let kept = usize::from(self.rule.keep_last);
        self.each(context, text, &mut |found| matches.push(without_last(text, found, kept)));
        (!matches.is_empty()).then(|| embedded::replace(text, &matches, mark))
    }

    fn each(&mut self, context: FieldContext<'_>, text: &str, show: &mut dyn FnMut(Range<usize>)) {
        let part = |found: &Range<usize>| text.get(found.clone()).unwrap_or_default();
        let mut show = |found| {
            self.count += 1;
            show(found);
        };
        match &self.rule.find {
            Find::Emails(hosts) => Detector::Emails.each(text, &mut |found| {
                if !is_at(hosts, part(&found)) {
                    show(found);
                }
            }),
            Find::Hidden => Detector::Hidden.each(text, &mut show),
            Find::Regex(finder) => match matches(finder, text, &mut self.steps) {
                Some(found) => found.into_iter().for_each(show),
                None => show(0..text.len()),
            },
            Find::Payment(detector) => detector.each(text, &mut show),
            Find::Secrets(detector) => {
                let kept = if self.keeps_links { signed_queries(text) } else { Vec::new() };
                detector.each_in(ConditionEdition::default(), context, text, &mut |found| {
                    let query = kept.get(kept.partition_point(|query| query.end < found.end));
                    if query.is_none_or(|query| found.start < query.start) {
                        show(found);
                    }
                });
            }
            Find::Check(_) | Find::Size(_) => {}
            Find::Urls(except) => Detector::Urls.each(text, &mut |found| {
                let is_listed = |places| is_listed(places, text, found.clone());
                if !except.as_ref().is_some_and(is_listed) {
                    show(found);
                }
            }),
        }
    }
}

/// How many bytes of a message a rule has to examine closely. If none, it does not match.
pub(super) fn candidate_bytes(rule: &ResultRule, texts: &Texts<'_>) -> usize {
    let in_text = |context: FieldContext<'_>, text: &str| match &rule.find {
        Find::Check(_) | Find::Size(_) => 0,
        Find::Emails(_) => Detector::Emails.candidate_bytes(text),
        Find::Hidden => Detector::Hidden.candidate_bytes(text),
        Find::Payment(detector) | Find::Secrets(detector) => {
            detector.candidate_bytes_in(context, text)
        }
        Find::Regex(finder) => usize::from(may_match(finder, text)) * text.len(),
        Find::Urls(_) => Detector::Urls.candidate_bytes(text),
    };
    let keys = texts.keys(!matches!(rule.find, Find::Regex(_)));
    let in_values = texts.values.iter().map(|value| in_text(value.context, &value.text));
    in_values.chain(keys.map(|key| in_text(FieldContext::default(), key))).sum()
}

/// False only if the pattern has a DFA, which needs no steps, and that rules a match out.
fn may_match(finder: &Finder, text: &str) -> bool {
    let as_written = |text: &str| finder.is_match(text, &mut 0).unwrap_or(true);
    let decoded = |text: &str| {
        let decoded = Decoded::of(text, Encodings::Backslash);
        as_written(text) || (decoded.has_escapes() && as_written(&decoded.text))
    };
    text.len() > REGEX_TEXT_BYTES || decoded(text) || {
        let visible = Decoded::visible(text);
        visible.has_escapes() && decoded(&visible.text)
    }
}

/// A match without its last `count` letters and digits.
fn without_last(text: &str, found: Range<usize>, count: usize) -> Range<usize> {
    let is_kept = |at: &usize| text.as_bytes().get(*at).is_some_and(u8::is_ascii_alphanumeric);
    found.start..found.clone().rev().filter(is_kept).take(count).last().unwrap_or(found.end)
}

/// Returns `None` if the text cannot be searched, in which case all of it counts as a match.
fn matches(finder: &Finder, text: &str, steps: &mut usize) -> Option<Vec<Range<usize>>> {
    if text.is_empty() || text.len() > REGEX_TEXT_BYTES {
        let is_base64 = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/' | b'=');
        return text.bytes().all(is_base64).then(Vec::new);
    }
    let mut as_written = |text: &str| {
        let mut found = Vec::new();
        *steps += STEPS_PER_BYTE * text.len();
        finder.each(text, steps, &mut |one| found.push(one)).ok()?;
        Some(found)
    };
    // The `n` of `\n` in JSON text would defeat `\b`.
    let decoded = |text: &str| in_both_readings(text, Encodings::Backslash, &mut as_written);
    in_both_readings(text, Encodings::Invisible, decoded)
}

/// What `find` matches in a text as it is written, or with these encodings resolved.
fn in_both_readings(
    text: &str,
    encodings: Encodings,
    mut find: impl FnMut(&str) -> Option<Vec<Range<usize>>>,
) -> Option<Vec<Range<usize>>> {
    let mut found = find(text)?;
    let decoded = Decoded::of(text, encodings);
    if decoded.has_escapes() {
        let more = find(&decoded.text)?;
        decoded.search(|_, show| more.into_iter().for_each(show), &mut |one| found.push(one));
        merge(&mut found);
    }
    Some(found)
}

fn is_at(hosts: &[Box<str>], address: &str) -> bool {
    let host = Decoded::of(address, Encodings::All)
        .text
        .rsplit('@')
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase();
    hosts.iter().any(|listed| match listed.strip_prefix('*') {
        Some(ending) => host.ends_with(ending),
        None => host == **listed,
    })
}
