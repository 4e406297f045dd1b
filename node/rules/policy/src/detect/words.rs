//! Distinguishes human-written identifiers from randomly generated strings.

use super::{part, run_end};

/// How many bytes of a text are sampled.
pub(super) const SAMPLE_BYTES: usize = 64;
const WORD_BYTES_MAX: usize = 15;
/// The letters that often follow `a`, `b`, … in English and in source code: the 290 most frequent
/// of the 676 pairs.
const FOLLOWERS: [&str; 26] = [
    "bcdfgiklmnprstuvwxy",
    "aeijlorsuy",
    "acehiklorstu",
    "adeilorsuy",
    "abcdefgilmnopqrstvwxy",
    "aefilortuy",
    "aeghilnorsu",
    "aeiortu",
    "abcdefgklmnoprstvxz",
    "e",
    "aeins",
    "adefilopstuy",
    "abeilmopsu",
    "acdefgiklnopstuvy",
    "abcdefgiklmnoprstuvw",
    "adehiloprstuy",
    "u",
    "acdefgiklmnorstuvwy",
    "acehiklmnoprstuy",
    "acdefhiloprstuwy",
    "abcdefgilmnprst",
    "aeio",
    "aehinors",
    "aceipt",
    "inoprst",
    "e",
];

/// Whether a text is mostly words, as `fading-circle-bounce` or `getAccessTokenV2`.
pub(super) fn is_words(text: &[u8]) -> bool {
    percent_in_words(text) >= 75
}

/// The percentage of a text's letters and digits that are part of words.
pub(super) fn percent_in_words(text: &[u8]) -> usize {
    let text = part(text, 0..SAMPLE_BYTES);
    let mut at = 0;
    let mut in_words = 0;
    let mut others = 0;
    let mut glued = 0;
    while let Some(first) = text.get(at) {
        let capitals = run_end(text, at, |b| b.is_ascii_uppercase());
        let small = run_end(text, capitals, |b| b.is_ascii_lowercase());
        let end = match first {
            b'0'..=b'9' => run_end(text, at, |b| b.is_ascii_digit()),
            // The last capital begins the next word.
            _ if capitals > at + 1 && small > capitals => capitals - 1,
            _ => small.max(at + 1),
        };
        let piece = part(text, at..end);
        let is_letter_at = |at: usize| text.get(at).is_some_and(u8::is_ascii_alphabetic);
        let stands_alone = [at.wrapping_sub(1), end]
            .iter()
            .all(|at| !text.get(*at).is_some_and(u8::is_ascii_alphanumeric));
        if first.is_ascii_digit() {
            glued += usize::from(text.get(end).is_some_and(u8::is_ascii_lowercase));
            // Names have short numbers, as in `Ed25519PrivateKey`.
            others += if piece.len() <= 5 { usize::from(!stands_alone) } else { piece.len() };
        } else if is_letter_at(at) && (is_word(piece) || (stands_alone && piece.len() <= 4)) {
            in_words += piece.len();
        } else if is_letter_at(at) {
            others += piece.len();
        }
        at = end;
    }
    if glued > 1 { 0 } else { 100 * in_words / (in_words + others).max(1) }
}

/// Whether the letters include a vowel and form common pairs. A compound may have one rare pair.
fn is_word(letters: &[u8]) -> bool {
    let is_odd = |pair: &&[u8; 2]| {
        let [first, second] = pair.map(|b| b.to_ascii_lowercase());
        let followers = FOLLOWERS.get(usize::from(first - b'a'));
        !followers.is_some_and(|all| all.as_bytes().contains(&second))
    };
    (2..=WORD_BYTES_MAX).contains(&letters.len())
        && letters.iter().any(|b| b"aeiouyAEIOUY".contains(b))
        && letters.array_windows().filter(is_odd).count() <= usize::from(letters.len() >= 7)
}

/// Whether a text has both upper-case and lower-case letters.
pub(super) fn has_both_cases(text: &[u8]) -> bool {
    let text = part(text, 0..SAMPLE_BYTES);
    text.iter().any(u8::is_ascii_uppercase) && text.iter().any(u8::is_ascii_lowercase)
}
