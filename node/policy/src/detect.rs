//! Finds secrets, hidden characters, addresses and e-mail addresses in a text.
//!
//! `docs/tools.md` defines them by patterns. Searching for those again after each match takes
//! quadratic time on some texts, so each is matched by hand from a literal that it must contain.

mod secrets;

use core::ops::Range;

use regex_automata::MatchKind;
use regex_automata::util::lazy::Lazy;
use regex_automata::util::prefilter::Prefilter;
use wide::u8x32;

use crate::json::Value;
use crate::scan;

static SCHEME_END: Lazy<Literals> = Lazy::new(|| Literals::new(&["://"]));
static AT_SIGN: Lazy<Literals> = Lazy::new(|| Literals::new(&["@"]));

/// A kind of text that policies can name without a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detector {
    Emails,
    Hidden,
    Secrets,
    Urls,
}

impl Detector {
    /// Shows each find, from left to right. Finds do not overlap.
    pub(crate) fn each(self, text: &str, show: &mut dyn FnMut(Range<usize>)) {
        match self {
            Self::Emails => emails(text.as_bytes(), show),
            Self::Hidden => hidden(text, show),
            Self::Secrets => secrets::each(text.as_bytes(), show),
            Self::Urls => urls(text.as_bytes(), show),
        }
    }

    /// Whether any string or key of a value has a find.
    pub(crate) fn is_in(self, value: Value<'_>) -> bool {
        value.strings().any(|text| {
            let mut found = false;
            self.each(&text, &mut |_| found = true);
            found
        })
    }
}

/// Searches for a few texts at once, with vector instructions.
struct Literals(Prefilter);

impl Literals {
    fn new(literals: &[&str]) -> Self {
        Self(Prefilter::new(MatchKind::LeftmostFirst, literals).expect("no literal is empty"))
    }

    fn find(&self, text: &[u8], from: usize) -> Option<usize> {
        self.0
            .find(text, (from..text.len()).into())
            .map(|found| found.start)
    }
}

/// Whether this is a character that nobody sees.
fn is_hidden(c: char) -> bool {
    matches!(
        u32::from(c),
        0..=0x08 | 0x0b | 0x0c | 0x0e..=0x1f | 0x7f..=0x9f | 0x200b | 0x202a..=0x202e
            | 0x2060..=0x2064 | 0x2066..=0x206f | 0xfeff | 0xe0000..=0xe007f | 0xe0100..=0xe01ef
    )
}

fn hidden(text: &str, show: &mut dyn FnMut(Range<usize>)) {
    // Controls, and what the others begin with in UTF-8: 0xc2, 0xe2, 0xef or 0xf3.
    let may_begin = |block: u8x32| {
        let is = |byte| scan::equal(block, byte);
        let spaces = is(b'\t') | is(b'\n') | is(b'\r');
        (scan::controls(block) ^ spaces)
            | is(0x7f)
            | scan::equal(block | u8x32::splat(0x20), 0xe2)
            | is(0xef)
            | is(0xf3)
    };
    for at in scan::places(text.as_bytes(), may_begin) {
        let next = text.get(at..).and_then(|rest| rest.chars().next());
        if let Some(c) = next.filter(|c| is_hidden(*c)) {
            show(at..at + c.len_utf8());
        }
    }
}

fn urls(text: &[u8], show: &mut dyn FnMut(Range<usize>)) {
    let mut from = 0;
    while let Some(colon) = Lazy::get(&SCHEME_END).find(text, from) {
        let scheme = run_start(text, from..colon, |b| {
            b.is_ascii_alphanumeric() || matches!(b, b'+' | b'.' | b'-')
        });
        let start = run_end(text, scheme, |b| !b.is_ascii_alphabetic() && b != b':');
        let rest = colon + "://".len();
        from = rest;
        if start < colon {
            from = run_end(text, rest, |b| {
                !matches!(
                    b,
                    b' ' | b'\t' | b'\r' | b'\n' | b'<' | b'>' | b'"' | b'\'' | b')' | b']'
                )
            });
        }
        if from > rest {
            show(start..run_start(text, rest..from, |b| b".,;:!?".contains(&b)));
        }
    }
}

fn emails(text: &[u8], show: &mut dyn FnMut(Range<usize>)) {
    let of_host = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
    let mut from = 0;
    while let Some(sign) = Lazy::get(&AT_SIGN).find(text, from) {
        let start = run_start(text, from..sign, |b| of_host(b) || b"._%+".contains(&b));
        from = sign + 1;
        let first_label = run_end(text, from, of_host);
        let mut end = first_label;
        while matches!(text.get(end..), Some([b'.', next, ..]) if of_host(*next)) {
            end = run_end(text, end + 1, of_host);
        }
        if start < sign && from < first_label && first_label < end {
            show(start..end);
            from = end;
        }
    }
}

/// Where the bytes of one class end that begin at `from`.
fn run_end(text: &[u8], from: usize, class: impl Fn(u8) -> bool) -> usize {
    let bytes = text.get(from..).unwrap_or_default().iter();
    from + bytes.take_while(|b| class(**b)).count()
}

/// Where the bytes of one class begin that `within` ends with.
fn run_start(text: &[u8], within: Range<usize>, class: impl Fn(u8) -> bool) -> usize {
    let bytes = text.get(within.clone()).unwrap_or_default().iter();
    within.end - bytes.rev().take_while(|b| class(**b)).count()
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn of_all_characters_exactly_the_hidden_ones_are_found() {
        let all: String = ('\0'..=char::MAX).collect();
        let mut found = Vec::new();
        hidden(&all, &mut |place| found.push(all.get(place).unwrap()));
        assert_eq!(found, all.matches(is_hidden).collect::<Vec<_>>());
    }
}
