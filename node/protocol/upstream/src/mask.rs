//! Removes the credentials that went with a request from all that the server sends back.
//!
//! Servers repeat credentials by accident, mostly in errors. A value is found as it is, and with
//! any of its characters written as a JSON escape (at any depth of quoting) or percent-encoded.

use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::{fmt, io};

use base64ct::{Base64, Encoding as _};
use bytes::Bytes;
use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, u8x32};
use http::{HeaderValue, Response};
use parking_lot::Mutex;
use serde_json::Value;
use url::Url;
use zeroize::Zeroizing;

use crate::ReplyBody;
use crate::headers::SESSION_ID;
use crate::pool::BodyFilter;
use crate::secret::SecretValue;

/// Replaces a credential. It needs no escape in JSON.
const MARK: &[u8] = b"[credential removed by the gateway; do not write this back]";
/// Shorter values are mostly settings, such as `true` or `eu-1`, and occur in ordinary text.
const SECRET_BYTES_MIN: usize = 8;
/// Words such as `postgres`, and numbers such as account IDs, are ordinary up to these lengths.
const WORD_BYTES_MAX: usize = 10;
const NUMBER_BYTES_MAX: usize = 12;
/// Shorter lines of a multi-line value are mostly its syntax.
const LINE_BYTES_MIN: usize = 20;
/// JSON inside four levels of JSON strings has this many backslashes before a quote.
const BACKSLASHES_MAX: usize = 32;
/// Ordinary text is skipped in blocks of this size, for at most this many values.
const BLOCK_BYTES: usize = 32;
const PREFIXES_MAX: usize = 8;

type Needle = Zeroizing<Vec<u8>>;

/// The values to remove.
pub struct SecretMask {
    values: Vec<SecretValue>,
    /// Sorted by first byte, and then longest first, so that no value is removed only in part.
    needles: Vec<Needle>,
    /// Whether a match can begin with this byte.
    begins: [bool; 256],
    /// The first two bytes of each value. `None` if there are too many values to compare with each
    /// block.
    prefixes: Option<Vec<[u8; 2]>>,
}

/// The mask of a server's newest request. Concurrent requests with the same credentials share it.
/// It lives only as long as they do, so no credential outlasts its removal here.
#[derive(Debug, Default)]
pub struct SharedMask(Mutex<Weak<SecretMask>>);

impl SharedMask {
    /// As [`SecretMask::of`].
    pub(crate) fn of(&self, values: &[SecretValue]) -> Option<Arc<SecretMask>> {
        if values.is_empty() {
            return None;
        }
        let newest = self.0.lock().upgrade();
        if let Some(mask) = newest
            && mask
                .values
                .iter()
                .map(SecretValue::as_bytes)
                .eq(values.iter().map(SecretValue::as_bytes))
        {
            return Some(mask);
        }
        let mask = SecretMask::of(values)?;
        *self.0.lock() = Arc::downgrade(&mask);
        Some(mask)
    }
}

/// How the beginning of a text compares with a value.
enum NeedleMatch {
    /// This many bytes of the text match the value.
    Whole(usize),
    /// The text ends inside what may be the value.
    Partial,
    No,
}

impl SecretMask {
    /// `None` if there is nothing to remove, so that such a server's responses have no overhead.
    pub fn of(values: &[SecretValue]) -> Option<Arc<Self>> {
        let mut needles: Vec<Needle> = values.iter().flat_map(needles).collect();
        needles.retain(|needle| !is_ordinary(needle));
        if needles.is_empty() {
            return None;
        }
        needles.sort_by_key(|needle| (needle.first().copied(), Reverse(needle.len())));
        let mut begins = [false; 256];
        let firsts = needles.iter().filter_map(|needle| needle.first());
        for byte in firsts.chain(b"\\%") {
            if let Some(begins) = begins.get_mut(usize::from(*byte)) {
                *begins = true;
            }
        }
        let prefixes = needles.iter().filter_map(|needle| needle.first_chunk().copied());
        let prefixes = (needles.len() <= PREFIXES_MAX).then(|| prefixes.collect());
        Some(Arc::new(Self { values: values.to_vec(), needles, begins, prefixes }))
    }

    /// Removes the values from a complete message.
    pub fn message(&self, mut message: Bytes) -> Bytes {
        self.take(&mut message, true)
    }

    /// Removes the values from a response. The session ID stays: it only goes back to the server.
    pub(crate) fn response(self: Arc<Self>, response: Response<ReplyBody>) -> Response<ReplyBody> {
        let (mut parts, body) = response.into_parts();
        for (name, value) in &mut parts.headers {
            if name != SESSION_ID
                && let (Some(masked), _) = self.replace(value.as_bytes(), true)
            {
                *value = HeaderValue::from_bytes(&masked).unwrap_or(HeaderValue::from_static(""));
            }
        }
        let filter = MaskedBody { mask: self, held: Bytes::new() };
        Response::from_parts(parts, body.filtered(filter))
    }

    /// Takes and masks `text`, except for a suffix that may be the beginning of a value.
    fn take(&self, text: &mut Bytes, is_last: bool) -> Bytes {
        let (masked, taken) = self.replace(text, is_last);
        let taken = text.split_to(taken);
        masked.map_or(taken, Bytes::from)
    }

    /// Returns the masked text, if any value was found, and how many input bytes were consumed.
    fn replace(&self, text: &[u8], is_last: bool) -> (Option<Vec<u8>>, usize) {
        let may_begin = |byte: &u8| self.begins.get(usize::from(*byte)) == Some(&true);
        let mut masked = None::<Vec<u8>>;
        let mut copied = 0;
        let mut at = 0;
        let end = loop {
            at += self.ordinary_bytes(text.get(at..).unwrap_or_default());
            let rest = text.get(at..).unwrap_or_default();
            let Some(skipped) = rest.iter().position(may_begin) else {
                break text.len();
            };
            at += skipped;
            let rest = rest.split_at(skipped).1;
            match self.compare(rest, is_last) {
                // Each backslash of a run begins the same escape.
                NeedleMatch::No => at += backslashes(rest).max(1),
                NeedleMatch::Partial => break at,
                NeedleMatch::Whole(bytes) => {
                    let before = text.get(copied..at).unwrap_or_default();
                    masked.get_or_insert_default().extend(before.iter().chain(MARK));
                    at += bytes;
                    copied = at;
                }
            }
        };
        if let Some(masked) = &mut masked {
            masked.extend_from_slice(text.get(copied..end).unwrap_or_default());
        }
        (masked, end)
    }

    /// The length of a start of `text` in which no value begins.
    fn ordinary_bytes(&self, text: &[u8]) -> usize {
        match &self.prefixes {
            Some(prefixes) if text.len() > BLOCK_BYTES => {
                let level = Level::new();
                // AVX-512 is left out, because no test has run with it.
                #[cfg(target_arch = "x86_64")]
                let level = level.as_avx2().map_or(level, Level::Avx2);
                dispatch!(level, simd => bytes_before_candidate(simd, text, prefixes))
            }
            Some(_) | None => 0,
        }
    }

    /// Compares only the values that begin with the first byte, as it is or as it is unescaped.
    fn compare(&self, text: &[u8], is_last: bool) -> NeedleMatch {
        let unescaped = match unescape(text) {
            Escape::Cut if !is_last => return NeedleMatch::Partial,
            Escape::Byte(byte) => Some(byte),
            Escape::Of(letter, _) => letter.encode_utf8(&mut [0; 4]).bytes().next(),
            Escape::Cut | Escape::None => None,
        };
        for first in [unescaped, text.first().copied()].into_iter().flatten() {
            let from = self.needles.partition_point(|one| one.first() < Some(&first));
            let needles = self.needles.split_at(from).1.iter();
            for needle in needles.take_while(|one| one.first() == Some(&first)) {
                match compare(needle, text, is_last) {
                    NeedleMatch::No => {}
                    found @ (NeedleMatch::Whole(_) | NeedleMatch::Partial) => return found,
                }
            }
        }
        NeedleMatch::No
    }
}

impl fmt::Debug for SecretMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretMask(..)")
    }
}

/// Skips whole blocks, up to the first place at which a value with one of the prefixes may begin in
/// any spelling.
#[inline(always)]
fn bytes_before_candidate<S: Simd>(simd: S, text: &[u8], prefixes: &[[u8; 2]]) -> usize {
    let blocks_from = |offset: usize| text.get(offset..).unwrap_or_default().as_chunks().0;
    let mut skipped = 0;
    for ((bytes, nexts), thirds) in blocks_from(0).iter().zip(blocks_from(1)).zip(blocks_from(2)) {
        let bytes = u8x32::load_array_ref(simd, bytes);
        let nexts = u8x32::load_array_ref(simd, nexts);
        let thirds = u8x32::load_array_ref(simd, thirds);
        let is_backslash = bytes.simd_eq(b'\\');
        let next_is_backslash = nexts.simd_eq(b'\\');
        // Any character can be written as `%41` or `\u0041`, with more backslashes in nested JSON.
        let mut candidates =
            bytes.simd_eq(b'%') | (is_backslash & (next_is_backslash | nexts.simd_eq(b'u')));
        let next_is_escaped = nexts.simd_eq(b'%')
            | (next_is_backslash & (thirds.simd_eq(b'\\') | thirds.simd_eq(b'u')));
        for &[first, second] in prefixes {
            let mut may_be_second = nexts.simd_eq(second) | next_is_escaped;
            if !second.is_ascii_alphanumeric() {
                may_be_second |= next_is_backslash | nexts.simd_eq(b'+');
            }
            candidates |= bytes.simd_eq(first) & may_be_second;
            candidates |= is_backslash & nexts.simd_eq(first);
        }
        let candidates = candidates.to_bitmask();
        if candidates != 0 {
            return skipped + candidates.trailing_zeros() as usize;
        }
        skipped += BLOCK_BYTES;
    }
    skipped
}

/// Whether the name of a header or a field says that it holds a secret.
pub fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words = ["auth", "cookie", "credential", "key", "pass", "pwd", "secret", "token"];
    words.iter().any(|word| name.contains(word)) && !name.ends_with("uri") && !name.ends_with("url")
}

fn is_ordinary(value: &[u8]) -> bool {
    value.len() < SECRET_BYTES_MIN
        || (value.len() <= WORD_BYTES_MAX && value.iter().all(u8::is_ascii_lowercase))
        || (value.len() <= NUMBER_BYTES_MAX && value.iter().all(u8::is_ascii_digit))
}

/// A value, and the parts of it that a server may repeat alone.
fn needles(value: &SecretValue) -> Vec<Needle> {
    let mut all = vec![needle(value.as_bytes())];
    if let Ok(text) = str::from_utf8(value.as_bytes()) {
        if text.starts_with('{')
            && let Ok(document) = serde_json::from_str(text)
        {
            add_fields(&document, false, &mut all);
        } else {
            add_parts(text, &mut all);
        }
    }
    all
}

/// Strips backslashes from both ends, which could not be told apart from a neighbouring escape, and
/// white space from the start.
fn needle(bytes: &[u8]) -> Needle {
    let first = bytes.iter().position(|byte| *byte != b'\\' && !byte.is_ascii_whitespace());
    let last = bytes.iter().rposition(|byte| *byte != b'\\');
    let kept = first.zip(last).and_then(|(first, last)| bytes.get(first..=last));
    Needle::new(kept.unwrap_or_default().to_vec())
}

/// The secrets in a JSON document, such as a service account's file or a set of headers.
fn add_fields(value: &Value, is_secret: bool, all: &mut Vec<Needle>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                add_fields(value, is_secret_name(name), all);
            }
        }
        Value::Array(values) => values.iter().for_each(|one| add_fields(one, is_secret, all)),
        Value::String(text) if is_secret => {
            all.push(needle(text.as_bytes()));
            add_parts(text, all);
        }
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

fn add_parts(mut text: &str, all: &mut Vec<Needle>) {
    let mut add = |part: &str| all.push(needle(part.trim().as_bytes()));
    if text.contains('\n') {
        let is_secret = |line: &&str| line.len() >= LINE_BYTES_MIN && !line.contains("-----");
        return text.lines().filter(is_secret).for_each(add);
    }
    // `Bearer TOKEN`
    if let Some((scheme, token)) = text.split_once(' ')
        && scheme.bytes().all(|byte| byte.is_ascii_alphabetic())
        && !token.contains(' ')
    {
        add(token);
        text = token;
    }
    if text.contains("://")
        && let Ok(url) = Url::parse(text)
    {
        add(url.password().unwrap_or_default());
    }
    // A connection string, or the query of a URL.
    let fields = text.split([';', '&', '?']).filter_map(|field| field.split_once('='));
    for (_, value) in fields.filter(|(name, _)| is_secret_name(name)) {
        add(value);
    }
    // Basic authentication. Some APIs take their key as the user name, with no password.
    if let Ok(decoded) = Base64::decode_vec(text).map(Zeroizing::new)
        && let Some((user, password)) = str::from_utf8(&decoded).unwrap_or("").split_once(':')
    {
        add(if password.len() > 1 { password } else { user });
    }
}

fn compare(mut needle: &[u8], text: &[u8], is_last: bool) -> NeedleMatch {
    if text.starts_with(needle) {
        return NeedleMatch::Whole(needle.len());
    }
    let mut rest = text;
    while let Some(wanted) = needle.first() {
        let (of_needle, of_text) = match (rest.first(), unescape(rest)) {
            (None, _) | (_, Escape::Cut) if !is_last => return NeedleMatch::Partial,
            (_, Escape::Of(letter, bytes))
                if needle.starts_with(letter.encode_utf8(&mut [0; 4]).as_bytes()) =>
            {
                (letter.len_utf8(), bytes)
            }
            (_, Escape::Byte(byte)) if byte == *wanted => (1, 3),
            // Each level of quoting doubles the backslashes.
            (Some(b'\\'), _) if *wanted == b'\\' => (backslashes(needle), backslashes(rest)),
            (Some(byte), _) if byte == wanted || (*byte, *wanted) == (b'+', b' ') => (1, 1),
            (Some(_) | None, _) => return NeedleMatch::No,
        };
        needle = needle.split_at(of_needle).1;
        rest = rest.split_at(of_text).1;
    }
    NeedleMatch::Whole(text.len() - rest.len())
}

/// The escape that a text begins with.
enum Escape {
    /// `%XX`
    Byte(u8),
    /// A JSON escape, and its length.
    Of(char, usize),
    /// The text ends inside the escape.
    Cut,
    None,
}

fn unescape(text: &[u8]) -> Escape {
    let hex = |digits: &[u8], count: usize, escape: &dyn Fn(u32) -> Option<Escape>| {
        let mut digits = digits.iter().take(count);
        let is_cut = digits.len() < count;
        match digits.try_fold(0, |all, digit| Some(all * 16 + char::from(*digit).to_digit(16)?)) {
            Some(_) if is_cut => Escape::Cut,
            number => number.and_then(escape).unwrap_or(Escape::None),
        }
    };
    let run = backslashes(text);
    let short = |letter| Escape::Of(letter, run + 1);
    match (run, text.split_at(run).1) {
        (0, [b'%', digits @ ..]) => hex(digits, 2, &|byte| byte.try_into().ok().map(Escape::Byte)),
        (1.., []) => Escape::Cut,
        (1.., [b'u', digits @ ..]) => {
            hex(digits, 4, &|unit| char::from_u32(unit).map(|letter| Escape::Of(letter, run + 5)))
        }
        (1.., [byte @ (b'"' | b'/' | b'\''), ..]) => short(char::from(*byte)),
        (1.., [b'n', ..]) => short('\n'),
        (1.., [b'r', ..]) => short('\r'),
        (1.., [b't', ..]) => short('\t'),
        _ => Escape::None,
    }
}

fn backslashes(text: &[u8]) -> usize {
    let first = text.iter().take(BACKSLASHES_MAX);
    first.take_while(|byte| **byte == b'\\').count()
}

/// Holds back the end of a chunk for as long as it may be the beginning of a value.
struct MaskedBody {
    mask: Arc<SecretMask>,
    held: Bytes,
}

impl BodyFilter for MaskedBody {
    fn step(&mut self, input: &mut Bytes, is_last: bool) -> io::Result<Bytes> {
        let input = std::mem::take(input);
        self.held =
            if self.held.is_empty() { input } else { [&*self.held, &*input].concat().into() };
        Ok(self.mask.take(&mut self.held, is_last))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::secret::Reference;

    const MARKED: &str = "[credential removed by the gateway; do not write this back]";

    fn mask(value: &str) -> Option<Arc<SecretMask>> {
        let reference = Reference::Stored("key".into());
        SecretMask::of(&[SecretValue::parse(value.as_bytes(), &reference).unwrap()])
    }

    /// The text as a client gets it, if it arrives in chunks of this size.
    fn in_chunks(value: &str, text: &str, size: usize) -> String {
        let mask = mask(value).unwrap();
        let held = Bytes::new();
        let mut body = MaskedBody { mask, held };
        let mut all = Vec::new();
        for chunk in text.as_bytes().chunks(size) {
            all.extend(body.step(&mut Bytes::copy_from_slice(chunk), false).unwrap());
        }
        all.extend(body.step(&mut Bytes::new(), true).unwrap());
        String::from_utf8(all).unwrap()
    }

    #[test]
    fn a_value_is_removed_in_each_spelling_and_at_each_chunk_size() {
        let line = "QUJD".repeat(16);
        let pem = format!("-----BEGIN KEY-----\n{line}\n-----END KEY-----");
        for (value, echo) in [
            ("k3y/with+signs=", "k3y/with+signs="),
            ("k3y/with+signs=", r"k3y\/with\u002Bsigns\u003d"),
            ("k3y/with+signs=", r"\\u006b3y\\\/with+signs="),
            ("k3y/with+signs=", "k3y%2Fwith%2bsigns%3D"),
            ("p\u{e4}ss \"w\\rd%41", r#"p\u00e4ss \"w\\rd%41"#),
            ("p\u{e4}ss \"w\\rd%41", "p%C3%A4ss+%22w%5Crd%2541"),
            ("Bearer token-0123", "token-0123"),
            ("Basic YW5uOm9wZW4tc2VzYW1l", "open-sesame"),
            ("postgres://app:open-sesame@db/shop", "open-sesame"),
            (r#"{"Authorization":"Bearer token-0123"}"#, "token-0123"),
            ("Server=db;User Id=app;Password=open-sesame", "open-sesame"),
            (&pem, &line),
        ] {
            let text = format!("100% \\n{echo}, {echo}");
            for size in 1..=text.len() {
                let wanted = format!("100% \\n{MARKED}, {MARKED}");
                assert_eq!(in_chunks(value, &text, size), wanted, "{echo} by {size}");
            }
        }
    }

    #[test]
    fn a_mask_is_shared_only_for_the_same_values_and_only_while_it_is_used() {
        let shared = SharedMask::default();
        let of = |value: &str| {
            let value = SecretValue::parse(value.as_bytes(), &Reference::Stored("key".into()));
            shared.of(&[value.unwrap()]).unwrap()
        };
        let first = of("token-0123");
        assert!(Arc::ptr_eq(&first, &of("token-0123")));
        assert_eq!(of("token-4567").message("token-4567".into()), MARKED);
        assert!(shared.0.lock().upgrade().is_none());
    }

    #[test]
    fn settings_and_similar_texts_stay_and_an_event_is_not_held_back() {
        for setting in ["eu-1", "postgres", "123456789012"] {
            assert!(mask(setting).is_none(), "{setting}");
        }
        let url = "postgres://postgres:postgres@db/shop";
        let text = "postgres_query";
        assert_eq!(in_chunks(url, text, 3), text);
        let text = "data: \"token-012 token-012%\"\n\n";
        assert_eq!(mask("token-0123").unwrap().replace(text.as_bytes(), false), (None, text.len()));
    }

    proptest! {
        #[test]
        fn skipping_blocks_changes_no_result(
            value in "[!-~][ -~]{8}Z",
            spellings in proptest::collection::vec(0..8_u8, 10),
            before in 0..3 * BLOCK_BYTES,
            is_last: bool,
        ) {
            let spell = |(byte, spelling): (u8, &u8)| match (spelling, char::from(byte)) {
                (0, _) => format!("%{byte:02X}"),
                (1, _) => format!("\\u{byte:04x}"),
                (2, _) => format!("\\\\u{byte:04X}"),
                (3..6, ' ') => "+".to_owned(),
                (3..6, letter @ ('"' | '/' | '\'' | '\\')) => format!("\\{letter}"),
                (_, letter) => letter.to_string(),
            };
            let echo: String = value.bytes().zip(&spellings).map(spell).collect();
            let text = ["é".repeat(before / 2), ".".repeat(before % 2), echo, "é".repeat(40)];
            let text = text.concat().into_bytes();
            if let Some(mut mask) = mask(&value).and_then(Arc::into_inner) {
                let with_skipping = mask.replace(&text, is_last);
                mask.prefixes = None;
                prop_assert_eq!(with_skipping, mask.replace(&text, is_last));
            }
        }

        #[test]
        fn json_stays_json_and_loses_exactly_the_value(
            value in "[a-z]{8}[!-~]{0,12}[A-Z]",
            around in "[\\x00-@\\\\é]{0,12}",
            depth in 1..4_usize,
            size in 1..40_usize,
        ) {
            let quoted = |text: String| {
                (0..depth).fold(text, |text, _| serde_json::to_string(&text).unwrap())
            };
            let came = quoted(format!("{around}{value}{around}"));
            let wanted = quoted(format!("{around}{MARKED}{around}"));
            prop_assert_eq!(in_chunks(&value, &came, size), wanted);
        }
    }
}
