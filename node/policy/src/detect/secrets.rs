//! The shapes of `secrets`. Verdicts rest on them, so the list never changes.

use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use super::{Literals, run_end};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

static BEGINNINGS: Lazy<Literals> = Lazy::new(|| {
    Literals::new(&[
        BEGIN,
        "AKIA",
        "ASIA",
        "AIza",
        "eyJ",
        "ghp_",
        "gho_",
        "ghu_",
        "ghs_",
        "ghr_",
        "github_pat_",
        "glpat-",
        "xox",
        "rk_live_",
        "sk_live_",
        "sk-",
    ])
});
/// Apart from the others: a search for several is as slow as its shortest one makes it.
static OUR_TOKENS: Lazy<Literals> = Lazy::new(|| Literals::new(&["tb"]));
static KEY_END: Lazy<Literals> = Lazy::new(|| Literals::new(&[END]));

pub(super) fn each(text: &[u8], show: &mut dyn FnMut(Range<usize>)) {
    let mut no_jwt_before = 0;
    let mut searches = [&BEGINNINGS, &OUR_TOKENS]
        .map(Lazy::get)
        .map(|literals| (literals, literals.find(text, 0)));
    while let Some(at) = searches.iter().filter_map(|(_, next)| *next).min() {
        let (before, rest) = text.split_at(at);
        let length = if rest.starts_with(BEGIN.as_bytes()) {
            private_key(rest)
        } else if before.last().copied().is_some_and(is_word) {
            None
        } else if !rest.starts_with(b"eyJ") {
            token(rest)
        } else if at < no_jwt_before {
            None
        } else {
            // What begins later in the same part is followed by the same parts.
            no_jwt_before = run_end(text, at, is_base64url);
            jwt(rest)
        };
        let from = at + length.unwrap_or(1);
        if length.is_some() {
            show(at..from);
        }
        for (literals, next) in &mut searches {
            if next.is_some_and(|next| next < from) {
                *next = literals.find(text, from);
            }
        }
    }
}

/// The length of the token that a text begins with.
fn token(text: &[u8]) -> Option<usize> {
    let at_least = |from: usize, count: usize, class: fn(u8) -> bool| {
        Some(run_end(text, from, class)).filter(|end| end - from >= count)
    };
    let exactly = |range: Range<usize>, class: fn(u8) -> bool| {
        text.get(range)
            .is_some_and(|part| part.iter().copied().all(class))
    };
    match text {
        [b'A', b'K' | b'S', ..] => {
            (exactly(4..20, is_upper_or_digit) && !exactly(20..21, is_word)).then_some(20)
        }
        [b'A', b'I', ..] => exactly(4..39, is_base64url).then_some(39),
        [b'g', b'h', ..] => at_least("ghp_".len(), 36, is_alphanumeric),
        [b'g', b'i', ..] => at_least("github_pat_".len(), 50, is_word),
        [b'g', b'l', ..] => at_least("glpat-".len(), 20, is_base64url),
        [b'x', b'o', b'x', kind, b'-', ..] if b"abeoprs".contains(kind) => {
            at_least("xoxb-".len(), 10, |b| is_alphanumeric(b) || b == b'-')
        }
        [b'r' | b's', b'k', b'_', ..] => at_least("sk_live_".len(), 16, is_alphanumeric),
        [b's', b'k', b'-', ..] => at_least("sk-".len(), 20, is_base64url),
        [b't', b'b', b'a'..=b'z', b'_', ..] if text.get(16) == Some(&b'_') => {
            (exactly(4..16, is_alphanumeric) && exactly(17..55, is_alphanumeric)).then_some(55)
        }
        _ => None,
    }
}

fn jwt(text: &[u8]) -> Option<usize> {
    ["eyJ", ".eyJ", "."].iter().try_fold(0, |at, start| {
        let rest = text.get(at..)?.strip_prefix(start.as_bytes())?;
        let length = run_end(rest, 0, is_base64url);
        (length >= 8).then_some(at + start.len() + length)
    })
}

/// A key whose last line is missing reaches to the end of the text.
fn private_key(text: &[u8]) -> Option<usize> {
    let mut from = label_end(text, BEGIN.len())?;
    while let Some(at) = Lazy::get(&KEY_END).find(text, from) {
        from = at + END.len();
        if let Some(end) = label_end(text, from) {
            return Some(end);
        }
    }
    Some(text.len())
}

/// Where `RSA PRIVATE KEY-----`, or the like, ends.
fn label_end(text: &[u8], from: usize) -> Option<usize> {
    let end = run_end(text, from, |b| is_upper_or_digit(b) || b == b' ');
    let kind = text.get(from..end)?.strip_suffix(b"PRIVATE KEY")?;
    (kind.len() <= 40 && text.get(end..)?.starts_with(b"-----")).then_some(end + 5)
}

fn is_upper_or_digit(byte: u8) -> bool {
    byte.is_ascii_uppercase() || byte.is_ascii_digit()
}

fn is_alphanumeric(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
}

fn is_word(byte: u8) -> bool {
    is_alphanumeric(byte) || byte == b'_'
}

fn is_base64url(byte: u8) -> bool {
    is_word(byte) || byte == b'-'
}
