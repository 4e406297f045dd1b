//! Secrets: private keys, tokens of known formats, and values with the name of a secret.

use alloc::vec::Vec;
use core::ops::Range;

use super::escapes::{Decoded, Encodings};
use super::{Show, formats, merge, named, private_keys, run_end};
use crate::scan;

/// Bytes of the shortest text with a secret, `://:abc@`.
const TEXT_BYTES_MIN: usize = 8;
/// Bytes of the shortest token.
const TOKEN_BYTES_MIN: usize = 15;
/// Letters and digits of the longest escape sequence, `\U0001f511`.
const ESCAPE_BYTES: usize = 9;

/// Both readings of a text are searched, since `\npm_` may be a line break or a Windows path.
pub(super) fn each(text: &str, is_v2: bool, show: Show<'_>) {
    if text.len() < TEXT_BYTES_MIN {
        return;
    }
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

/// The number of places in both readings at which a secret may be.
pub(super) fn candidates(text: &str, is_v2: bool) -> usize {
    if text.len() < TEXT_BYTES_MIN {
        return 0;
    }
    let of_tokens = |text: &[u8]| {
        let in_run = |run: Range<usize>| {
            usize::from(is_v2 && named::may_follow_name(text, run.start))
                + formats::candidates(text, run, is_v2)
        };
        long_runs(text).map(in_run).sum::<usize>() + if is_v2 { named::candidates(text) } else { 0 }
    };
    let decoded = Decoded::of(text, Encodings::Joined);
    let as_written = if decoded.has_escapes() { of_tokens(text.as_bytes()) } else { 0 };
    let decoded = decoded.text.as_bytes();
    as_written + of_tokens(decoded) + private_keys::candidates(decoded)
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

/// The stretches of a text that could hold a token.
fn long_runs(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let is_of_token =
        |b| matches!(b, b'!' | b'+' | b'-'..=b':' | b'=' | b'@'..=b'Z' | b'_' | b'a'..=b'z' | b'~');
    let starts = scan::run_starts::<TOKEN_BYTES_MIN>(text, |block| {
        let (is, within) = (|byte| scan::equal(block, byte), |a, z| scan::between(block, a, z));
        let symbols = is(b'!') | is(b'+') | is(b'=') | is(b'_') | is(b'~');
        symbols | within(b'-', b':') | within(b'@', b'Z') | within(b'a', b'z')
    });
    starts.map(move |start| start..run_end(text, start + TOKEN_BYTES_MIN, is_of_token))
}
