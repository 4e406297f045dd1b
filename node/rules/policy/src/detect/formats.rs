//! Detects tokens whose prefix or marker identifies their issuer.

mod table;

use alloc::vec::Vec;
use core::iter;
use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use self::table::{FIRST_LIST, MARKED, SECOND_LIST};
use super::words::{SAMPLE_BYTES, has_both_cases, is_words};
use super::{
    Literals, Show, after, before, contains, is_base64, is_base64url, part, run_end, run_start,
};

static FIRST: Lazy<FormatIndex> = Lazy::new(|| FormatIndex::new(false));
static BOTH: Lazy<FormatIndex> = Lazy::new(|| FormatIndex::new(true));

/// Longer beginnings would enlarge the automaton, and rule out little more.
const BEGINNING_BYTES_MAX: usize = 8;
/// How many bytes after an AWS key id are searched for its secret key.
const AWS_PAIR_BYTES: usize = 160;
const AWS_SECRET_BYTES: usize = 40;

/// The characters of a token after its prefix.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Alphabet {
    Alnum,
    /// Alphanumerics, `+/=`, and the `_-` that join parts.
    Base64,
    Digits,
    /// `Url`, in parts with dots between them.
    Dotted,
    /// Hex digits, up to the end of the word.
    Hex,
    /// The rest of a URL.
    Path,
    /// Capital letters and digits, in exactly the given number.
    Upper,
    /// Alphanumerics and `_-`.
    Url,
    /// Alphanumerics and `_`.
    Word,
}

/// A prefix, the alphabet of the rest, and the rest's minimum length. In the prefix, `#` matches
/// any digit and `?` any lower-case letter. A longer token is matched in full.
type PrefixedFormat = (&'static str, Alphabet, usize);

#[derive(Clone, Copy)]
struct TokenFormat {
    /// If the prefix is a marker inside the token: the alphabet and minimum length before it.
    lead: Option<(Alphabet, usize)>,
    rest: PrefixedFormat,
}

struct FormatIndex {
    /// By prefix.
    sorted: Vec<TokenFormat>,
    /// The beginnings of all prefixes and markers.
    beginnings: Literals,
}

impl Alphabet {
    fn has(self, byte: u8) -> bool {
        match self {
            Self::Alnum => byte.is_ascii_alphanumeric(),
            Self::Base64 => is_base64url(byte) || matches!(byte, b'+' | b'/' | b'='),
            Self::Digits => byte.is_ascii_digit(),
            Self::Dotted => is_base64url(byte) || matches!(byte, b'.' | b'=' | b'~'),
            Self::Hex => byte.is_ascii_hexdigit(),
            Self::Path => Self::Base64.has(byte) || matches!(byte, b'.' | b'@' | b':'),
            Self::Upper => byte.is_ascii_uppercase() || byte.is_ascii_digit(),
            Self::Url => is_base64url(byte),
            Self::Word => byte.is_ascii_alphanumeric() || byte == b'_',
        }
    }
}

impl FormatIndex {
    fn new(is_v2: bool) -> Self {
        let second_list = if is_v2 { SECOND_LIST } else { &[] };
        let prefixed = FIRST_LIST.iter().chain(second_list);
        let marked = if is_v2 { MARKED.iter() } else { [].iter() };
        let mut sorted: Vec<TokenFormat> = prefixed
            .map(|rest| (None, *rest))
            .chain(marked.map(|(alphabet, bytes, rest)| (Some((*alphabet, *bytes)), *rest)))
            .map(|(lead, rest)| TokenFormat { lead, rest })
            .collect();
        sorted.sort_by_key(|format| format.rest.0);
        let mut all = Vec::from_iter(sorted.iter().flat_map(|it| beginnings(it.rest.0.as_bytes())));
        // JSON Web Tokens and Discord's tokens have no entry in the table.
        all.extend(["ewo", "eyA", "eyJ"].map(Vec::from));
        if is_v2 {
            let discord = ["=M", "=N", "=O", ":M", ":N", ":O", "NR"];
            all.extend(discord.map(Vec::from));
        }
        all.sort_unstable();
        all.dedup();
        Self { sorted, beginnings: Literals::new(&all) }
    }

    fn of(is_v2: bool) -> &'static Self {
        Lazy::get(if is_v2 { &BOTH } else { &FIRST })
    }

    /// The first place in `within` at which a prefix or marker may begin.
    fn next_place(&self, text: &[u8], within: Range<usize>) -> Option<usize> {
        self.beginnings.find(before(text, within.end), within.start)
    }

    /// The same for a whole run, which may also begin with one of Discord's tokens.
    fn first_place(&self, text: &[u8], run: Range<usize>) -> Option<usize> {
        let is_discord = matches!(text.get(run.start), Some(b'M' | b'N' | b'O'));
        if is_discord { Some(run.start) } else { self.next_place(text, run) }
    }

    /// The longest token with a prefix or marker at `at`, which begins no earlier than `from`.
    fn token(&self, text: &[u8], from: usize, at: usize) -> Option<Range<usize>> {
        let pair: &[u8; 2] = after(text, at).first_chunk()?;
        let prefix = |format: &TokenFormat| format.rest.0.as_bytes();
        let start = self.sorted.partition_point(|one| prefix(one).first_chunk() < Some(pair));
        let formats = self.sorted.iter().skip(start);
        formats
            .take_while(|format| prefix(format).first_chunk() == Some(pair))
            .filter_map(|format| format.token(text, from, at))
            .max_by_key(|found| found.end)
    }
}

/// The texts that a prefix can begin with, up to its first wildcard. Two bytes would be too common,
/// so a wildcard after them is spelt out.
fn beginnings(prefix: &[u8]) -> Vec<Vec<u8>> {
    let prefix = before(prefix, BEGINNING_BYTES_MAX);
    let fixed = |text| before(text, run_end(text, 0, |b| b != b'#' && b != b'?'));
    match prefix {
        [first, second, b'?', rest @ ..] => {
            (b'a'..=b'z').map(|third| [&[*first, *second, third], fixed(rest)].concat()).collect()
        }
        _ => Vec::from([fixed(prefix).to_vec()]),
    }
}

impl TokenFormat {
    fn token(&self, text: &[u8], from: usize, at: usize) -> Option<Range<usize>> {
        let (prefix, alphabet, least) = self.rest;
        let body = at + prefix.len();
        let mut pairs = prefix.bytes().zip(text.get(at..body)?);
        let has_prefix = pairs.all(|(wanted, byte)| match wanted {
            b'#' => byte.is_ascii_digit(),
            b'?' => byte.is_ascii_lowercase(),
            _ => wanted == *byte,
        });
        if !has_prefix || (self.lead.is_none() && !may_begin(text, at, prefix)) {
            return None;
        }
        // Check only a bounded sample. Reading to the end is linear only for a match, because the
        // search resumes after it.
        let has = |byte| alphabet.has(byte);
        let sampled = run_end(before(text, body + least.max(SAMPLE_BYTES) + 1), body, has);
        let sample = part(text, body..sampled);
        let ends_word = !text.get(sampled).is_some_and(u8::is_ascii_alphanumeric);
        let fits = match alphabet {
            _ if sample.len() < least => false,
            Alphabet::Upper => sample.len() == least && ends_word,
            Alphabet::Digits | Alphabet::Hex => ends_word,
            // Facebook's and Square's prefix is also how base64 spells small numbers.
            _ if prefix.starts_with("EAA") && contains(sample, b"AAA") => false,
            // SSH algorithm names for security keys.
            _ if prefix == "sk-"
                && [&b"ecdsa-"[..], b"ssh-"].iter().any(|one| sample.starts_with(one)) =>
            {
                false
            }
            _ if self.lead.is_some() => true,
            // Identifiers can have a short prefix by chance. Words after a long one are a
            // placeholder.
            _ if prefix.len() <= 3 || prefix == "secret_" => !is_words(sample),
            Alphabet::Alnum
            | Alphabet::Base64
            | Alphabet::Dotted
            | Alphabet::Path
            | Alphabet::Url
            | Alphabet::Word => {
                sample.iter().any(u8::is_ascii_digit) || has_both_cases(sample) || !is_words(sample)
            }
        };
        let start = match self.lead {
            _ if !fits => return None,
            None => at,
            Some((lead, bytes)) => {
                let window = from.max(at.saturating_sub(2 * SAMPLE_BYTES))..at;
                let start = run_start(text, window, |b| lead.has(b) && b != b'=');
                let is_token = at - start >= bytes && !is_words(part(text, start..sampled));
                (is_token && !is_inside_base64(text, start + 1)).then_some(start)?
            }
        };
        let end = run_end(text, sampled, has);
        Some(start..run_start(text, body..end, |b| matches!(b, b'.' | b':')))
    }
}

/// The number of places in `run` at which a token may begin.
pub(super) fn candidates(text: &[u8], run: Range<usize>) -> usize {
    let index = FormatIndex::of(true);
    let first = index.first_place(text, run.clone());
    iter::successors(first, |at| index.next_place(text, at + 1..run.end)).count()
}

/// Reports the tokens that begin in `run`.
pub(super) fn each(text: &[u8], run: Range<usize>, is_v2: bool, show: Show<'_>) {
    let index = FormatIndex::of(is_v2);
    let mut at = index.first_place(text, run.clone()).unwrap_or(run.end);
    let mut from = run.start;
    let mut no_jwt_before = 0;
    while at < run.end {
        let found = match after(text, at) {
            [b'e', b'y', b'J' | b'A', ..] | [b'e', b'w', b'o', ..]
                if at >= no_jwt_before && begins_word(text, at) =>
            {
                // Later candidates in this part would see the same following parts, so skip them.
                no_jwt_before = run_end(text, at, is_base64url);
                if no_jwt_before > at + 10 { jwt_end(text, no_jwt_before) } else { None }
            }
            [b'M' | b'N' | b'O', ..] if is_v2 && begins_word(text, at) => discord_end(text, at),
            [b'=' | b':', b'M' | b'N' | b'O', ..] if is_v2 => {
                at += 1;
                continue;
            }
            _ => None,
        };
        let found = found.map(|end| at..end);
        let Some(found) = found.or_else(|| index.token(text, from, at)) else {
            at = index.next_place(text, at + 1..run.end).unwrap_or(run.end);
            continue;
        };
        (from, at) = (found.end, found.end);
        let is_aws_id = found.len() == 20 && text.get(found.start) == Some(&b'A');
        show(found);
        if let Some(secret) = (is_v2 && is_aws_id).then(|| aws_secret(text, at)).flatten() {
            show(secret);
        }
    }
}

/// Whether `at` starts a word: no letter or digit precedes it, other than the end of a colour code
/// or of a quoted-printable character.
fn begins_word(text: &[u8], at: usize) -> bool {
    match part(text, at.saturating_sub(SAMPLE_BYTES)..at) {
        [.., last] if !last.is_ascii_alphanumeric() => true,
        [] | [.., b'=', b'0'..=b'3', b'0'..=b'9' | b'A'..=b'F'] => true,
        [code @ .., last] => {
            let start = run_start(code, 0..code.len(), |b| b.is_ascii_digit() || b == b';');
            matches!(last, b'm' | b'K' | b'G' | b'H') && before(code, start).ends_with(b"[")
        }
    }
}

/// A prefix such as `ghp_` is rare enough to count after a letter. `sk-` and `AKIA` are not.
fn may_begin(text: &[u8], at: usize, prefix: &str) -> bool {
    let is_word = prefix.bytes().all(|b| b.is_ascii_alphanumeric());
    if begins_word(text, at) {
        return !is_word || !is_inside_base64(text, at);
    }
    let is_rare = prefix.starts_with("gh") || prefix.starts_with("xox") || prefix.len() >= 6;
    is_rare && !is_word && !is_inside_base64(text, at)
}

fn is_inside_base64(text: &[u8], at: usize) -> bool {
    at.checked_sub(SAMPLE_BYTES).is_some_and(|start| {
        let sample = part(text, start..at);
        sample.iter().all(|b| is_base64(*b) || is_base64url(*b)) && !is_words(sample)
    })
}

/// The end of a signed or an encrypted JSON Web Token whose header ends at `header`.
fn jwt_end(text: &[u8], header: usize) -> Option<usize> {
    let mut end = header;
    let mut lengths = [0; 4];
    let mut ends = [header; 4];
    for (length, part_end) in lengths.iter_mut().zip(&mut ends) {
        let dot = run_end(before(text, end + 2), end, |b| b == b'=');
        if text.get(dot) != Some(&b'.') {
            break;
        }
        end = run_end(text, dot + 1, is_base64url);
        (*length, *part_end) = (end - dot - 1, end);
    }
    let dot = run_end(text, header, |b| b == b'=');
    let has_claims = matches!(after(text, dot), [b'.', b'e', b'y' | b'w', ..]);
    match (lengths, ends) {
        ([(11..), (8..), ..], [_, end, ..]) if has_claims => Some(end),
        ([_, 16..=22, (16..), (22..)], [.., end]) => Some(end),
        _ => None,
    }
}

/// The end of a Discord bot token: the bot's id in base64, a timestamp and a signature.
fn discord_end(text: &[u8], at: usize) -> Option<usize> {
    let part_end = |from: usize, most: usize| {
        let end = run_end(before(text, from + most), from, is_base64url);
        (text.get(end) == Some(&b'.')).then_some(end)
    };
    let id = part_end(at, 28).filter(|end| *end >= at + 24)?;
    let time = part_end(id + 1, 6).filter(|end| *end == id + 7)?;
    let end = run_end(text, time + 1, is_base64url);
    (end > time + 27 && !is_words(part(text, at..end))).then_some(end)
}

/// Finds an AWS secret key. It has no prefix, so it is recognised only by following a key id.
fn aws_secret(text: &[u8], id_end: usize) -> Option<Range<usize>> {
    let near = before(text, id_end + AWS_PAIR_BYTES + AWS_SECRET_BYTES);
    let mut at = id_end;
    while at < id_end + AWS_PAIR_BYTES {
        let end = run_end(near, at, is_base64);
        let key = part(text, at..end);
        if key.len() == AWS_SECRET_BYTES && has_both_cases(key) && !is_words(key) {
            return Some(at..end);
        }
        at = end + 1;
    }
    None
}
