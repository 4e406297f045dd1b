//! Detects private keys in PEM, OpenSSH, PGP and SSH2 armour. A `BEGIN` line alone is not a key,
//! because source code contains such lines. Quotes, line numbers or diff markers may appear between
//! the lines of a key.

use regex_automata::util::lazy::Lazy;

use super::words::{has_both_cases, is_words};
use super::{CANDIDATE_BYTES, Literals, Show, after, before, contains, is_base64, part, run_end};

static BEGIN: Lazy<Literals> = Lazy::new(|| Literals::new(&["-BEGIN ", "- BEGIN "]));

/// The most bytes between two lines of a key, or before its first: enough for PGP headers.
const GAP_BYTES_MAX: usize = 240;
/// Base64 of at least this length is a line of a key, whatever precedes it.
const LINE_BYTES_MIN: usize = 24;

pub(super) fn each(text: &[u8], show: Show<'_>) {
    let mut from = 0;
    while let Some(at) = Lazy::get(&BEGIN).find(text, from) {
        let dashes = before(text, at).iter().rev().take(4);
        let start = at - dashes.take_while(|b| **b == b'-').count();
        let end = armour_end(text, at + 1, b"BEGIN ").and_then(|body| key_end(text, body));
        if let Some(end) = end {
            show(start.max(from)..end);
        }
        from = end.unwrap_or(at + 1);
    }
}

/// A key has no greatest length, so all that follows its first line counts.
pub(super) fn candidates(text: &[u8]) -> usize {
    Lazy::get(&BEGIN).find(text, 0).map_or(0, |at| (text.len() - at).div_ceil(CANDIDATE_BYTES))
}

/// Where `BEGIN RSA PRIVATE KEY-----`, or the like, ends.
fn armour_end(text: &[u8], at: usize, word: &[u8]) -> Option<usize> {
    let text = before(text, at + 80);
    let end = run_end(text, at, |b| matches!(b, b'A'..=b'Z' | b'0'..=b'9' | b' '));
    let label = part(text, at..end).trim_ascii().strip_prefix(word)?;
    let label = label.strip_suffix(b" BLOCK").unwrap_or(label);
    let dashes = run_end(before(text, end + 5), end, |b| b == b'-');
    (label.ends_with(b"PRIVATE KEY") && dashes >= end + 4).then_some(dashes)
}

/// Where the key ends whose body begins here: after its closing line, or else after its base64.
fn key_end(text: &[u8], body: usize) -> Option<usize> {
    // `last` ends the last line of base64. `cut` ends the last one without other text before it.
    let mut at = body;
    let mut last = body;
    let mut cut = None;
    let mut is_unbroken = true;
    while at < text.len() && at - last <= GAP_BYTES_MAX {
        if after(text, at).starts_with(b"----") {
            let label = run_end(before(text, at + 8), at, |b| b == b'-');
            let closing = armour_end(text, label, b"END ");
            let closing = if last > body { closing } else { None };
            return closing.or(cut);
        }
        let end = run_end(text, run_end(text, at, is_base64), |b| b == b'=');
        let gap = part(text, last..at);
        let line = part(text, at..end);
        if line.is_empty() {
            at += 1;
            continue;
        }
        let is_long = line.len() >= LINE_BYTES_MIN && !is_words(line);
        let is_next = gap.iter().all(u8::is_ascii_whitespace);
        let is_random = line.len() >= 8 && has_both_cases(line) && !is_words(line);
        let is_alone = matches!(after(text, end), [] | [b'\r' | b'\n', ..] | [b'.', b'.', ..]);
        let is_short = is_next && (is_random || (is_alone && gap.contains(&b'\n')));
        if is_short || (is_long && (is_next || has_both_cases(line))) {
            let is_first = last == body;
            is_unbroken &= is_first || !(contains(gap, b"\n\n") || contains(gap, b"\n\r\n"));
            if is_unbroken && (is_long || is_random || (cut.is_some() && !is_words(line))) {
                cut = Some(end);
            }
            last = end;
        }
        at = end;
    }
    cut
}
