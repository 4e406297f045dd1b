//! Secrets: private keys, tokens of known formats, and values with the name of a secret.

use alloc::vec::Vec;
use core::iter;
use core::ops::Range;

use super::escapes::{Decoded, Encodings};
use super::{Show, formats, merge, named, private_keys, run_end, run_start};

/// Bytes of the shortest token.
const TOKEN_BYTES_MIN: usize = 15;
/// Letters and digits of the longest escape sequence, `\U0001f511`.
const ESCAPE_BYTES: usize = 9;

/// Both readings of a text are searched, since `\npm_` may be a line break or a Windows path.
pub(super) fn each(text: &str, is_v2: bool, show: Show<'_>) {
    let decoded = Decoded::of(text, Encodings::Joined);
    let mut matches: Vec<Range<usize>> = Vec::new();
    let find = |text: &str, show: Show<'_>| {
        let mut found = tokens(text.as_bytes(), is_v2);
        private_keys::each(text.as_bytes(), &mut |key| found.push(key));
        merge(&mut found);
        found.into_iter().for_each(show);
    };
    decoded.search(find, &mut |found| matches.push(found));
    if decoded.has_escapes() {
        let mut written = tokens(text.as_bytes(), is_v2);
        // Drop duplicates: the same token, with the end of an escape sequence taken for its start.
        written.retain(|found| {
            let next = matches.get(matches.partition_point(|one| one.start <= found.start));
            !next.is_some_and(|one| one.start <= found.start + ESCAPE_BYTES && one.end >= found.end)
        });
        matches.extend(written);
        merge(&mut matches);
    }
    matches.into_iter().for_each(show);
}

fn tokens(text: &[u8], is_v2: bool) -> Vec<Range<usize>> {
    let mut matches = Vec::new();
    let mut push = |found| matches.push(found);
    for run in long_runs(text) {
        formats::each(text, run.clone(), is_v2, &mut push);
        if is_v2 {
            named::after_space(text, run.start, &mut push);
        }
    }
    if is_v2 {
        named::each(text, &mut push);
    }
    matches
}

/// The stretches of a text that could hold a token. Most bytes of prose are never looked at.
fn long_runs(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let is_of_token =
        |b| matches!(b, b'!' | b'+' | b'-'..=b':' | b'=' | b'@'..=b'Z' | b'_' | b'a'..=b'z' | b'~');
    let mut at = 0;
    iter::from_fn(move || {
        while at + TOKEN_BYTES_MIN <= text.len() {
            let start = run_start(text, at..at + TOKEN_BYTES_MIN, is_of_token);
            if start == at {
                at = run_end(text, start, is_of_token);
                return Some(start..at);
            }
            at = start;
        }
        None
    })
}
