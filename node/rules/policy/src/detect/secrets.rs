//! Secrets: private keys, tokens of known formats, and values with the name of a secret.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::escapes::{Decoded, Encodings};
use super::fields::{self, FieldContext};
use super::{CANDIDATE_BYTES, Show, embedded, formats, merge, named, private_keys, run_end};
use crate::json::{parse_syntax, push_quoted};
use crate::limits::RESULT_PROFILE;
use crate::scan::{self, ByteClass};

/// Bytes of the shortest text with a secret, `://:abc@`.
const TEXT_BYTES_MIN: usize = 8;
/// Bytes of the shortest token.
const TOKEN_BYTES_MIN: usize = 15;
/// Letters and digits of the longest escape sequence, `\U0001f511`.
const ESCAPE_BYTES: usize = 9;

/// How many layers of JSON inside the strings of JSON are walked.
const JSON_LAYERS_MAX: usize = 3;
/// Parsing and walking a text costs at most what one in this many of its bytes does as a candidate.
const WALKED_BYTES_PER_CANDIDATE_BYTE: usize = 8;

/// What counts as a secret. Earlier lists remain, because audits repeat old decisions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SecretList {
    /// Private keys, and a few formats of tokens.
    First,
    /// Also the keys of many more services, and values after the name of a secret.
    Second,
    /// Also the signatures of links and plural names, but no IDs that an agent must pass on.
    Third,
}

/// The secrets of the newest list in a string with this context, and in the JSON that it contains.
pub(super) fn each_in(context: FieldContext<'_>, text: &str, show: Show<'_>) {
    let mut matches = Vec::new();
    let mut push = |found| matches.push(found);
    if search(text, SecretList::Third, &mut push).needs_walk(text) {
        in_embedded_json(text, JSON_LAYERS_MAX, &mut push);
    }
    by_context(context, text, &mut push);
    merge(&mut matches);
    matches.into_iter().for_each(show);
}

/// Searches a string as the JSON text that it makes with its context. So the rules for text decide
/// here too.
fn by_context(context: FieldContext<'_>, text: &str, show: Show<'_>) {
    if text.len() < named::PASSWORD_BYTES.start {
        return;
    }
    for (before, sign) in [(context.name, "\":"), (context.previous, "\",")] {
        let Some(before) = before else { continue };
        let mut json = String::from_iter(["\"", &Decoded::visible(before).text, sign]);
        let start = json.len() + 1;
        push_quoted(&mut json, text);
        let quoted = start..json.len() - 1;
        let unquoted = Decoded::of(json.get(quoted.clone()).unwrap_or_default(), Encodings::Json);
        let mut offsets = unquoted.decoded_offsets();
        each(&json, SecretList::Third, &mut |found| {
            if quoted.contains(&found.start) {
                show(offsets(found.start - start)..offsets(found.end.min(quoted.end) - start));
            }
        });
    }
}

/// The secrets whose name only the structure of the JSON in a text shows, in no particular order.
fn in_embedded_json(text: &str, layers: usize, show: Show<'_>) {
    for document in embedded::documents(text.as_bytes()) {
        let written = text.get(document.clone()).unwrap_or_default();
        let Ok(json) = parse_syntax(written.into(), &RESULT_PROFILE) else { continue };
        fields::each_string(json.root(), FieldContext::default(), &mut |context, string| {
            // The quotes of JSON inside a string are escaped.
            let may_nest = layers > 1 && string.is_escaped();
            if context.is_empty() && !may_nest {
                return;
            }
            let find = |text: &str, show: Show<'_>| {
                let mut matches = Vec::new();
                by_context(context, text, &mut |found| matches.push(found));
                if may_nest {
                    in_embedded_json(text, layers - 1, &mut |found| matches.push(found));
                }
                merge(&mut matches);
                matches.into_iter().for_each(show);
            };
            let start = document.start + string.span().start + 1;
            let unquoted =
                Decoded::of(fields::written(string).unwrap_or_default(), Encodings::Json);
            unquoted.search(find, &mut |found| show(start + found.start..start + found.end));
        });
    }
}

/// What a search has noticed besides its matches.
#[derive(Clone, Copy, Default)]
pub(super) struct SearchHints {
    /// A JSON key may be the name of a secret.
    pub(super) has_secret_key: bool,
    /// Such a key is followed by a list.
    pub(super) has_list: bool,
    /// A key ends in `value`, or a session cookie is set.
    pub(super) has_distant_name: bool,
}

impl SearchHints {
    /// Whether the JSON in a text may have a secret that only its structure shows. The rules for
    /// text cannot tell where a string ends if its escapes are escaped again.
    fn needs_walk(self, text: &str) -> bool {
        self.has_list || self.has_distant_name || (self.has_secret_key && text.contains("\\\\"))
    }
}

pub(super) fn each(text: &str, list: SecretList, show: Show<'_>) {
    search(text, list, show);
}

/// Both readings of a text are searched, since `\npm_` may be a line break or a Windows path.
fn search(text: &str, list: SecretList, show: Show<'_>) -> SearchHints {
    let mut hints = SearchHints::default();
    if text.len() < TEXT_BYTES_MIN {
        return hints;
    }
    let decoded = Decoded::of(text, Encodings::Joined);
    let mut matches: Vec<Range<usize>> = Vec::new();
    let find = |text: &str, show: Show<'_>| {
        let mut found = tokens(text.as_bytes(), list, &mut hints);
        private_keys::each(text.as_bytes(), &mut |key| found.push(key));
        merge(&mut found);
        found.into_iter().for_each(show);
    };
    decoded.search(find, &mut |found| matches.push(found));
    if decoded.has_escapes() {
        let mut written = tokens(text.as_bytes(), list, &mut hints);
        // Drop duplicates: the same token, with the end of an escape sequence taken for its start.
        written.retain(|found| {
            let next = matches.get(matches.partition_point(|one| one.start <= found.start));
            !next.is_some_and(|one| one.start <= found.start + ESCAPE_BYTES && one.end >= found.end)
        });
        matches.extend(written);
        merge(&mut matches);
    }
    matches.into_iter().for_each(show);
    hints
}

/// How many bytes [`each_in`] has to examine closely. If none, no list has a match.
pub(super) fn candidate_bytes(context: FieldContext<'_>, text: &str) -> usize {
    let labels = context.name.into_iter().chain(context.previous);
    let by_context = labels.map(|label| label.len() + text.len()).sum();
    if text.len() < TEXT_BYTES_MIN {
        return by_context;
    }
    let mut hints = SearchHints::default();
    let mut of_tokens = |text: &[u8]| {
        let in_run = |run: Range<usize>| {
            usize::from(named::may_follow_name(text, run.start)) + formats::candidates(text, run)
        };
        long_runs(text).map(in_run).sum::<usize>() + named::candidates(text, &mut hints)
    };
    let decoded = Decoded::of(text, Encodings::Joined);
    let as_written = if decoded.has_escapes() { of_tokens(text.as_bytes()) } else { 0 };
    let decoded = decoded.text.as_bytes();
    let places = as_written + of_tokens(decoded) + private_keys::candidates(decoded);
    let walked = match hints.needs_walk(text) {
        // Every element is searched with the name.
        true if hints.has_list => text.len(),
        true => text.len() / WALKED_BYTES_PER_CANDIDATE_BYTE,
        false => 0,
    };
    by_context + walked + places * CANDIDATE_BYTES
}

fn tokens(text: &[u8], list: SecretList, hints: &mut SearchHints) -> Vec<Range<usize>> {
    let mut matches = Vec::new();
    let mut push = |found| matches.push(found);
    let is_v2 = list >= SecretList::Second;
    for run in long_runs(text) {
        formats::each(text, run.clone(), is_v2, &mut push);
        if is_v2 {
            named::after_space(text, run.start, list, &mut push);
        }
    }
    if is_v2 {
        named::each(text, list, hints, &mut push);
    }
    matches
}

/// The stretches of a text that could hold a token.
fn long_runs(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    const OF_TOKEN: ByteClass = ByteClass::of(b"!+=_~")
        .with_range(b'-', b':')
        .with_range(b'@', b'Z')
        .with_range(b'a', b'z');
    let is_of_token =
        |b| matches!(b, b'!' | b'+' | b'-'..=b':' | b'=' | b'@'..=b'Z' | b'_' | b'a'..=b'z' | b'~');
    let starts = scan::run_starts::<TOKEN_BYTES_MIN>(text, &OF_TOKEN);
    starts.map(move |start| start..run_end(text, start + TOKEN_BYTES_MIN, is_of_token))
}
