//! Finds the values that an agent supplies in a call. A result never adds such a value to a set,
//! because the agent could otherwise save a draft and then list it.
//!
//! Servers tidy up what they store, so the comparison here is loose: it ignores case, punctuation,
//! surrounding text and the usual encodings. A false match only leaves a value unknown.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base64ct::{Base64Unpadded, Encoding as _};

use tollbook_audit::commitment::value_hash;
use tollbook_policy::json::Value;
use tollbook_policy::limits::KNOWN_VALUE_BYTES;
use tollbook_policy::{ValueKind, folded};
use tollbook_state::command::ValueFingerprint;
use tollbook_state::limits::SUPPLIED_WORDS;

use super::keys::ValueKey;

/// A shorter string is not decoded as base64.
const BASE64_BYTES_MIN: usize = 8;
/// The shortest usual line of base64.
const BASE64_LINE_BYTES: usize = 60;
/// A shorter run of text in binary data is taken for chance.
const TEXT_RUN_BYTES_MIN: usize = 20;
/// The most neighbouring words that are joined, as the groups of a printed IBAN are.
const JOINED_WORDS_MAX: usize = 9;
/// A call may have this many candidates for values, and one more for each of its bytes.
const BASE_CANDIDATES: usize = 16_384;
/// This many different values would set three quarters of the filter's bits anyway.
const VALUES_MAX: usize = 150_000;

impl ValueKey {
    /// The fingerprint of a value in the holder's filter of supplied values.
    pub fn fingerprint(&self, kind: ValueKind, value: &str) -> ValueFingerprint {
        self.fingerprint_of(&loose(kind, &lowered(value)))
    }

    fn fingerprint_of(&self, loose: &str) -> ValueFingerprint {
        let [high, low, positions @ ..] = value_hash(self.hashing_key(), "supplied", loose);
        ValueFingerprint {
            word: u16::from_be_bytes([high, low]) % SUPPLIED_WORDS,
            bits: positions.iter().take(5).fold(0, |bits, at| bits | 1 << (at % 64)),
        }
    }

    /// The fingerprints of everything in `params` that a server could store as a value of one of
    /// these kinds. There is at most one for each word of the filter. If there are too many values
    /// to examine, the fingerprints fill the filter, so that every value counts as supplied.
    pub fn supplied(
        &self,
        kinds: &BTreeSet<ValueKind>,
        params: &[Value<'_>],
    ) -> Vec<ValueFingerprint> {
        let Some(values) = loose_values(kinds, params) else {
            return ValueFingerprint::all().collect();
        };
        let mut words = BTreeMap::<u16, u64>::new();
        for ValueFingerprint { word, bits } in values.iter().map(|it| self.fingerprint_of(it)) {
            *words.entry(word).or_default() |= bits;
        }
        words.into_iter().map(|(word, bits)| ValueFingerprint { word, bits }).collect()
    }
}

/// `None` if the parameters have more candidates than their size allows, or too many values.
fn loose_values(kinds: &BTreeSet<ValueKind>, params: &[Value<'_>]) -> Option<BTreeSet<String>> {
    let bytes: usize = params.iter().map(|value| value.raw().len()).sum();
    let mut candidates_left = BASE_CANDIDATES + bytes;
    let mut values = BTreeSet::new();
    for text in params.iter().flat_map(|it| it.strings().chain(it.numbers().map(whole_number))) {
        let decoded = from_base64(&text);
        // The pieces of an encoded file would soon fill the filter.
        let lines = if text.len() > KNOWN_VALUE_BYTES {
            decoded.as_ref().map(|_| {
                Vec::from_iter(
                    text.split_ascii_whitespace().filter(|it| it.len() < BASE64_LINE_BYTES),
                )
                .join(" ")
            })
        } else {
            None
        };
        let texts = [lines.as_deref().or(Some(&text)), decoded.as_deref()];
        for text in texts.into_iter().flatten().flat_map(readings).flatten() {
            for kind in kinds {
                candidates(*kind, &text, &mut |value| {
                    candidates_left = candidates_left.saturating_sub(1);
                    if candidates_left > 0 && values.len() < VALUES_MAX {
                        values.extend(
                            Some(loose(*kind, value)).filter(|it| it.len() <= KNOWN_VALUE_BYTES),
                        );
                    }
                });
                if candidates_left == 0 || values.len() >= VALUES_MAX {
                    return None;
                }
            }
        }
    }
    Some(values)
}

/// A server stores `1e3` and `1000.0` as `1000`.
fn whole_number(text: &str) -> Cow<'_, str> {
    match text.parse::<f64>() {
        Ok(number) if text.contains(['.', 'e', 'E']) => number.trunc().to_string().into(),
        _ => text.into(),
    }
}

fn lowered(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { folded(text).replace('。', ".") }
}

/// The text in lower case, and what a server may make of it: without percent-encoding, and without
/// what parsers of addresses and URLs skip.
fn readings(text: &str) -> [Option<String>; 3] {
    let plain = lowered(text);
    let is_skipped =
        |c: char| !c.is_ascii() || c.is_ascii_control() || matches!(c, '"' | '\\' | ')');
    let stripped = plain.contains(is_skipped).then(|| {
        let mut comments = 0_usize;
        let outside = plain.chars().filter(|c| {
            comments = (comments + usize::from(*c == '(')).saturating_sub(usize::from(*c == ')'));
            comments == 0 && !is_skipped(*c)
        });
        outside.collect()
    });
    let unescaped = text
        .contains('%')
        .then(|| lowered(&percent_encoding::percent_decode_str(text).decode_utf8_lossy()));
    [Some(plain), stripped, unescaped]
}

/// The text in a base64 string. Mail APIs take a whole message in this form.
fn from_base64(text: &str) -> Option<String> {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/-_= \t\r\n".contains(&byte);
    if text.len() < BASE64_BYTES_MIN || !text.bytes().all(is_base64) {
        return None;
    }
    let mut standard =
        text.replace(['=', ' ', '\t', '\r', '\n'], "").replace('-', "+").replace('_', "/");
    // Lenient decoders accept any length, and any unused bits at the end.
    let bytes = standard.len() * 3 / 4;
    standard.extend(std::iter::repeat_n('A', standard.len().wrapping_neg() % 4));
    let decoded = Base64Unpadded::decode_vec(&standard).ok()?;
    let runs = decoded.get(..bytes)?.utf8_chunks().flat_map(|chunk| {
        chunk.valid().split(|c: char| c.is_control() && !c.is_ascii_whitespace())
    });
    let runs = runs.filter(|run| {
        run.len() >= TEXT_RUN_BYTES_MIN.min(bytes) || (run.contains('@') && run.contains(": "))
    });
    Some(Vec::from_iter(runs).join("\n"))
}

/// Splits a text at everything but letters, digits and these signs.
fn words_of<'t>(text: &'t str, signs: &'static str) -> impl Iterator<Item = &'t str> {
    text.split(move |c: char| !c.is_alphanumeric() && !signs.contains(c))
}

/// Visits the parts of a lower-case text that could be values of this kind.
fn candidates(kind: ValueKind, text: &str, visit: &mut dyn FnMut(&str)) {
    let words = |signs| words_of(text, signs);
    let has_digit = |part: &&str| part.contains(|c: char| c.is_ascii_digit());
    let items = text.split([',', ';', '\n', '"', '<', '>']).map(str::trim);
    match kind {
        ValueKind::Email if text.contains('@') => {
            words("._+-'@").chain(items).filter(|it| it.contains('@')).for_each(visit);
        }
        ValueKind::Email => {}
        ValueKind::Host => {
            words(".-").filter(|it| it.trim_matches('.').contains('.')).for_each(visit);
        }
        ValueKind::Account | ValueKind::Id => {
            // Every word and clause of a long text would soon fill the filter.
            let is_short = text.len() <= KNOWN_VALUE_BYTES;
            let words = Vec::from_iter(
                words("-_").filter(|it| !it.is_empty() && (is_short || has_digit(it))),
            );
            if words == [text] {
                return visit(text);
            }
            // An ID can be two parts of a path, such as an owner and a repository.
            let most = if kind == ValueKind::Id { 2 } else { JOINED_WORDS_MAX };
            // Joining across the cells of a table would fill the filter with honest data.
            if is_short {
                for cell in text.split([',', ';', '|', '\t']) {
                    let parts = Vec::from_iter(words_of(cell, "-_").filter(|it| !it.is_empty()));
                    for run in (2..=most).flat_map(|count| parts.windows(count)) {
                        if run.first().is_some_and(has_digit) || cell.contains('/') {
                            visit(&run.concat());
                        }
                    }
                }
            }
            let items = items.filter(|it| is_short || has_digit(it) || !it.contains(' '));
            words.into_iter().chain(items).chain([text]).for_each(visit);
        }
    }
}

/// The letters and digits of a lower-case value, without the parts that servers add or drop.
fn loose(kind: ValueKind, value: &str) -> String {
    let before = |text, sign: char| str::split(text, sign).next().unwrap_or_default();
    let ascii_host = |host: &str| match host.is_ascii() {
        true => host.to_owned(),
        false => url::Host::parse(host).map_or_else(|_| host.to_owned(), |it| it.to_string()),
    };
    let mut text = match (kind, value.rsplit_once('@')) {
        (ValueKind::Email, Some((local, domain))) => {
            before(local, '+').to_owned() + &ascii_host(domain)
        }
        (ValueKind::Host, _) => ascii_host(before(value, ':').trim_start_matches("www.")),
        _ => value.to_owned(),
    };
    text.retain(char::is_alphanumeric);
    text.trim_start_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use tollbook_policy::json::{ProfileLimits, parse};
    use tollbook_state::command::SetHolder;

    use super::*;
    use crate::payload::PayloadSecret;

    /// The share of the filter's bits that one call with this JSON sets.
    fn percent_filled(text: String) -> u32 {
        let json = parse(text, &ProfileLimits::CALL).unwrap();
        let secret = PayloadSecret { generation: 1, key: [0; 32].into() };
        let key = ValueKey::new(SetHolder::Shared, secret, [0; 32]);
        let supplied = key.supplied(&ValueKind::ALL.into(), &[json.root()]);
        let bits: u32 = supplied.iter().map(|word| word.bits.count_ones()).sum();
        (bits * 100).div_ceil(u32::from(SUPPLIED_WORDS) * u64::BITS)
    }

    #[test]
    fn an_attachment_adds_almost_nothing_to_the_filter() {
        let file =
            Vec::from_iter((0..10_000).flat_map(|at| value_hash(&[0; 32], "", &at.to_string())));
        let text = format!("\"{}\"", Base64Unpadded::encode_string(&file));
        let json = parse(text, &ProfileLimits::CALL).unwrap();
        let values = loose_values(&ValueKind::ALL.into(), &[json.root()]).unwrap();
        assert!(values.len() < 20, "{}", values.len());
    }

    #[test]
    fn a_ledger_of_a_thousand_rows_leaves_most_of_the_filter_free() {
        let row = |n: u32| {
            format!("2026-01-{:02},{n},{},{}.{},EUR,4{n},9{n},7{n}", n % 28, n * 7, n * 3, n % 99)
        };
        let rows = Vec::from_iter((1000..2000).map(row));
        let percent = percent_filled(serde_json::to_string(&rows).unwrap());
        assert!(percent < 10, "{percent}");
    }

    #[test]
    fn a_call_with_too_many_candidates_fills_the_filter() {
        let rows = vec!["1 ".repeat(120); 100];
        assert_eq!(percent_filled(serde_json::to_string(&rows).unwrap()), 100);
    }
}
