//! Detects URLs, excluding the surrounding words and punctuation.

use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use super::escapes::{Decoded, Encodings};
use super::hidden::is_invisible;
use super::{Literals, Show, before, is_unspaced, run_end, run_start};
use crate::limits::URL_OR_PATH_BYTES;
use crate::place::AllowedUrls;

pub(super) static SCHEME_END: Lazy<Literals> = Lazy::new(|| Literals::new(&["://"]));

pub(super) fn each(text: &str, show: Show<'_>) {
    let bytes = text.as_bytes();
    let mut from = 0;
    while let Some(colon) = Lazy::get(&SCHEME_END).find(bytes, from) {
        let start = scheme_start(bytes, from..colon);
        let rest = colon + "://".len();
        from = rest;
        if start < colon {
            let last = before(bytes, start).last();
            let address = text.get(rest..);
            from += length(address.unwrap_or_default(), last.copied());
            let end = run_start(bytes, rest..from, |b| b".,;:!?*".contains(&b));
            if end > rest {
                show(start..end);
            }
        }
    }
}

/// The start of the scheme. A scheme may have dots and hyphens, but before `http` they are treated
/// as the end of the preceding word.
fn scheme_start(text: &[u8], within: Range<usize>) -> usize {
    let all = run_start(text, within.clone(), |b| {
        b.is_ascii_alphanumeric() || matches!(b, b'+' | b'.' | b'-')
    });
    let last_word = run_start(text, all..within.end, |b| !matches!(b, b'.' | b'-'));
    let is_web = matches!(text.get(last_word..within.end), Some(b"http" | b"https"));
    let start = if is_web { last_word } else { all };
    run_end(text, start, |b| !b.is_ascii_alphabetic() && b != b':')
}

/// The length of what follows `://`. `before`: the byte before the scheme.
fn length(text: &str, before: Option<u8>) -> usize {
    let mut open = 0_usize;
    let mut last = '/';
    let mut has_query = false;
    for (at, c) in text.char_indices() {
        let ends = match c {
            '(' | '[' | '{' => {
                open += 1;
                false
            }
            ')' | ']' | '}' if open > 0 => {
                open -= 1;
                false
            }
            ')' | ']' | '}' | '<' | '>' | '"' | '\'' | '`' | '|' | '\\' => true,
            // The next field of a CSV row.
            ',' | ';' => match before {
                None | Some(b'\n') => !has_query && c == ',',
                Some(before) => char::from(before) == c,
            },
            _ if c.is_ascii() => matches!(c, ' ' | '\t' | '\r' | '\n'),
            _ if is_unspaced(c) && last.is_ascii_alphanumeric() => true,
            _ => !is_invisible(c) && !c.is_alphanumeric() && is_punctuation(c),
        };
        if ends {
            return at;
        }
        (last, has_query) = (c, has_query || c == '?');
    }
    text.len()
}

/// Spaces, quotes, dashes, arrows, box drawing, emoji, and the punctuation of other scripts.
fn is_punctuation(c: char) -> bool {
    matches!(
        u32::from(c),
        0xa0..=0xbf | 0x60c | 0x61b | 0x61f | 0x6d4 | 0x964 | 0x965 | 0x2000..=0x303f
            | 0xff00..=0xff65 | 0x1_f000..=0x1_faff
    )
}

/// Whether the URL at `found` is in `places`, even for a parser that reads further than we do.
pub(crate) fn is_listed(places: &AllowedUrls, text: &str, found: Range<usize>) -> bool {
    let written = text.get(found.clone()).unwrap_or_default();
    if written.len() > URL_OR_PATH_BYTES {
        return false;
    }
    let url = Decoded::of(written, Encodings::Markup);
    if !places.have(&url.text) || (url.has_escapes() && written.contains('@')) {
        return false;
    }
    // The next URL ends the search, which keeps it linear.
    let rest = text.get(found.end..).unwrap_or_default();
    let stop = rest.char_indices().find(|(at, c)| {
        matches!(c, ' ' | '\t' | '\r' | '\n' | '<' | '>' | '"' | '\'' | ')' | ']')
            || rest.get(*at..).is_some_and(|rest| rest.starts_with("://"))
    });
    let rest = stop.and_then(|(at, _)| rest.get(..at)).unwrap_or(rest);
    if url.text.matches('/').count() > 2 {
        let leaves = ["/..", "\\..", "/.%2", "/%2e", "/%2E"];
        return !leaves.iter().any(|dots| rest.contains(dots));
    }
    let host = rest.split('/').next().unwrap_or_default();
    let mut labels = host.split(['.', '。', '．', '｡', '%']).skip(1);
    !host.contains('@') && !labels.any(|label| label.starts_with(char::is_alphanumeric))
}
