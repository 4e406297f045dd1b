//! Finds secrets, hidden characters, URLs, e-mail addresses, card numbers and IBANs in a text.
//!
//! `docs/reference/policy.md` says what each detector finds. Repeating a regex search after each
//! match takes quadratic time on some texts, so each detector is hand-written and starts from bytes
//! that a match must contain. Its prefilter finds these candidates with vector instructions, and
//! their number tells how long matching can take.

mod cards;
mod emails;
pub(crate) mod embedded;
pub(crate) mod escapes;
pub(crate) mod fields;
mod formats;
mod hidden;
mod ibans;
mod named;
mod names;
mod private_keys;
mod secrets;
mod signed_links;
mod urls;
mod words;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::iter;
use core::ops::Range;

use regex_automata::MatchKind;
use regex_automata::util::lazy::Lazy;
use regex_automata::util::prefilter::Prefilter;

use self::cards::CardSearch;
use self::escapes::{Decoded, Encodings};
use self::fields::FieldContext;
pub(crate) use self::hidden::is_invisible;
use self::secrets::SecretList;
pub(crate) use self::signed_links::signed_queries;
pub(crate) use self::urls::is_listed;
use crate::edition::ConditionEdition;
use crate::json::Value;
use crate::scan::{self, ByteClass};

/// One candidate costs at most what this many bytes of a detector's worst input do.
const CANDIDATE_BYTES: usize = 8;

/// What a redaction leaves in place of a match.
pub(crate) const REDACTION_MARK: &str = "[redacted]";
/// The replacement for a `uri` field in which a rule found a match.
pub(crate) const REDACTED_URI: &str = "about:redacted";

static MARKS: Lazy<Literals> = Lazy::new(|| Literals::new(&[REDACTION_MARK, REDACTED_URI]));

/// A callback that receives each match, from left to right.
pub(crate) type Show<'s> = &'s mut dyn FnMut(Range<usize>);

/// A kind of text that policies can name without a pattern. The variants that end in `V2` are for
/// stored policies, and differ from the plain ones only before the fourth edition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detector {
    /// Payment card numbers.
    Cards,
    CardsV2,
    Emails,
    /// Invisible characters.
    Hidden,
    Ibans,
    IbansV2,
    /// What a redaction has left.
    Redactions,
    /// Private keys, tokens of known formats, and values whose name marks them as secret.
    Secrets,
    SecretsV2,
    Urls,
}

/// The operator `has`.
#[derive(Debug)]
pub(crate) struct DetectorTest {
    pub(crate) detector: Detector,
    /// The last key of the condition's path, which is the name of the value that it selects.
    pub(crate) field: Box<str>,
}

impl DetectorTest {
    pub(crate) fn holds(&self, value: Value<'_>, edition: ConditionEdition) -> bool {
        self.detector.is_in(&self.field, value, edition)
    }
}

/// A set of detectors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DetectorSet(u16);

impl DetectorSet {
    pub const EMPTY: Self = Self(0);

    pub(crate) const fn has(self, detector: Detector) -> bool {
        self.0 & 1 << detector as u8 != 0
    }

    pub(crate) const fn add(&mut self, detector: Detector) {
        self.0 |= 1 << detector as u8;
    }
}

impl Detector {
    /// Each detector with its name in policies.
    pub const NAMED: [(&'static str, Self); 10] = [
        ("secrets", Self::Secrets),
        ("secrets_v2", Self::SecretsV2),
        ("hidden", Self::Hidden),
        ("urls", Self::Urls),
        ("emails", Self::Emails),
        ("cards", Self::Cards),
        ("ibans", Self::Ibans),
        ("cards_v2", Self::CardsV2),
        ("ibans_v2", Self::IbansV2),
        ("redactions", Self::Redactions),
    ];

    /// Calls `show` for each match, from left to right. Matches never overlap or split an escape
    /// sequence.
    pub fn each(self, text: &str, show: &mut dyn FnMut(Range<usize>)) {
        self.each_by(ConditionEdition::default(), text, show);
    }

    /// Like [`Self::each`], for the value of a field with this name.
    pub fn each_in_field(self, name: &str, text: &str, show: &mut dyn FnMut(Range<usize>)) {
        self.each_in(ConditionEdition::default(), FieldContext::of_name(name), text, show);
    }

    /// Like [`Self::each`], as this edition of the conditions finds them.
    pub fn each_by(
        self,
        edition: ConditionEdition,
        text: &str,
        show: &mut dyn FnMut(Range<usize>),
    ) {
        self.each_in(edition, FieldContext::default(), text, show);
    }

    /// An invisible character can split a match, and it can also be all that separates a match
    /// from the word before it. So a text that has one is searched both with and without them.
    pub(crate) fn each_in(
        self,
        edition: ConditionEdition,
        context: FieldContext<'_>,
        text: &str,
        show: Show<'_>,
    ) {
        let search =
            |text: &str, show: Show<'_>| self.each_as_written(edition, context, text, show);
        if edition < ConditionEdition::Fourth || self == Self::Hidden {
            return search(text, show);
        }
        let visible = Decoded::visible(text);
        if !visible.has_escapes() {
            return search(text, show);
        }
        let mut matches = Vec::new();
        search(text, &mut |found| matches.push(found));
        visible.search(search, &mut |found| matches.push(found));
        merge(&mut matches);
        matches.into_iter().for_each(show);
    }

    fn each_as_written(
        self,
        edition: ConditionEdition,
        context: FieldContext<'_>,
        text: &str,
        show: Show<'_>,
    ) {
        let is_newest = edition >= ConditionEdition::Fourth;
        match self {
            Self::Emails => Decoded::of(text, Encodings::All).search(emails::each, show),
            Self::Cards | Self::CardsV2 => {
                let search = CardSearch {
                    is_v2: is_newest || self == Self::CardsV2,
                    skips_ibans: edition >= ConditionEdition::Third,
                };
                let text = cards::without_stripe_markers(text);
                Decoded::of(&text, Encodings::All)
                    .search(|text, show| search.each(text, show), show);
            }
            Self::Ibans | Self::IbansV2 => {
                let each = |text: &str, show: Show<'_>| {
                    ibans::each(text.as_bytes(), is_newest || self == Self::IbansV2, show);
                };
                Decoded::of(text, Encodings::All).search(each, show);
            }
            Self::Hidden => hidden::each(text, show),
            Self::Redactions => Decoded::of(text, Encodings::All).search(each_mark, show),
            Self::Secrets | Self::SecretsV2 if is_newest => secrets::each_in(context, text, show),
            Self::Secrets => secrets::each(text, SecretList::First, show),
            Self::SecretsV2 => secrets::each(text, SecretList::Second, show),
            Self::Urls => Decoded::of(text, Encodings::Markup).search(urls::each, show),
        }
    }

    /// How many bytes of a text [`Self::each`] has to examine closely. If none, nothing matches
    /// in any edition.
    pub fn candidate_bytes(self, text: &str) -> usize {
        self.candidate_bytes_in(FieldContext::default(), text)
    }

    pub(crate) fn candidate_bytes_in(self, context: FieldContext<'_>, text: &str) -> usize {
        let as_written = self.candidate_bytes_as_written(context, text);
        if self == Self::Hidden {
            return as_written;
        }
        let visible = Decoded::visible(text);
        if !visible.has_escapes() {
            return as_written;
        }
        as_written + self.candidate_bytes_as_written(context, &visible.text)
    }

    fn candidate_bytes_as_written(self, context: FieldContext<'_>, text: &str) -> usize {
        let decoded = |encodings| Decoded::of(text, encodings).text;
        match self {
            Self::Emails => words_from(&decoded(Encodings::All), &emails::AT_SIGN),
            Self::Cards | Self::CardsV2 => {
                let text = cards::without_stripe_markers(text);
                cards::candidate_bytes(&Decoded::of(&text, Encodings::All).text)
            }
            Self::Ibans | Self::IbansV2 => {
                ibans::candidate_bytes(decoded(Encodings::All).as_bytes(), true)
            }
            Self::Hidden => hidden::candidates(text) * CANDIDATE_BYTES,
            Self::Redactions => {
                Lazy::get(&MARKS).places(decoded(Encodings::All).as_bytes()).count()
                    * CANDIDATE_BYTES
            }
            Self::Secrets | Self::SecretsV2 => secrets::candidate_bytes(context, text),
            Self::Urls => words_from(&decoded(Encodings::Markup), &urls::SCHEME_END),
        }
    }

    /// Whether any string or key of a value has a match. `name` is that of the value's own field.
    pub(crate) fn is_in(self, name: &str, value: Value<'_>, edition: ConditionEdition) -> bool {
        let mut found = false;
        self.each_text(FieldContext::of_name(name), value, &mut |context, text| {
            if !found {
                self.each_in(edition, context, text, &mut |_| found = true);
            }
        });
        found
    }

    /// Only a card number can also be a JSON number.
    pub(crate) const fn reads_numbers(self) -> bool {
        matches!(self, Self::Cards | Self::CardsV2)
    }

    /// Visits the strings and keys of a value, and its numbers if they can match.
    pub(crate) fn each_text(
        self,
        context: FieldContext<'_>,
        value: Value<'_>,
        visit: &mut dyn FnMut(FieldContext<'_>, &str),
    ) {
        if matches!(self, Self::Secrets | Self::SecretsV2) {
            return fields::each_string(value, context, &mut |context, string| {
                visit(context, &string.as_str().unwrap_or_default());
            });
        }
        // Names mean nothing to the other detectors, so they read the document's flat list.
        for text in value.strings() {
            visit(FieldContext::default(), &text);
        }
        if self.reads_numbers() {
            value.numbers().for_each(|number| visit(FieldContext::default(), number));
        }
    }
}

fn each_mark(text: &str, show: Show<'_>) {
    for start in Lazy::get(&MARKS).places(text.as_bytes()) {
        let is_uri = after(text.as_bytes(), start).starts_with(REDACTED_URI.as_bytes());
        show(start..start + if is_uri { REDACTED_URI.len() } else { REDACTION_MARK.len() });
    }
}

/// The bytes from each marker to the end of its word.
fn words_from(text: &str, marker: &Lazy<Literals>) -> usize {
    let text = text.as_bytes();
    let mut end = 0;
    let mut bytes = 0;
    while let Some(at) = Lazy::get(marker).find(text, end) {
        end = run_end(text, at, |b| !matches!(b, b' ' | b'\t' | b'\r' | b'\n' | b'"'));
        bytes += CANDIDATE_BYTES + end - at;
    }
    bytes
}

/// Sorts matches, and merges those that overlap.
pub(crate) fn merge(matches: &mut Vec<Range<usize>>) {
    matches.sort_by_key(|found| found.start);
    matches.dedup_by(|next, kept| {
        let overlaps = next.start < kept.end;
        if overlaps {
            kept.end = kept.end.max(next.end);
        }
        overlaps
    });
}

/// Searches for several texts at once: for a few with vector instructions, and else with a DFA.
struct Literals(Prefilter);

impl Literals {
    fn new(literals: &[impl AsRef<[u8]>]) -> Self {
        Self(Prefilter::new(MatchKind::LeftmostFirst, literals).expect("no literal is empty"))
    }

    fn find(&self, text: &[u8], from: usize) -> Option<usize> {
        self.0.find(text, (from..text.len()).into()).map(|found| found.start)
    }

    /// Each place at which one of the texts begins.
    fn places(&self, text: &[u8]) -> impl Iterator<Item = usize> {
        let mut from = 0;
        iter::from_fn(move || self.find(text, from).inspect(|at| from = at + 1))
    }
}

/// The runs of digits in a text.
fn digit_runs(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let digits = scan::places(text, &const { ByteClass::of(b"0123456789") });
    let starts = digits.filter(|at| !before(text, *at).last().is_some_and(u8::is_ascii_digit));
    starts.map(|start| start..run_end(text, start, |byte| byte.is_ascii_digit()))
}

/// The bytes of a range that may reach past the end of the text.
fn part(text: &[u8], range: Range<usize>) -> &[u8] {
    text.get(range.start..range.end.min(text.len())).unwrap_or_default()
}

fn before(text: &[u8], at: usize) -> &[u8] {
    part(text, 0..at)
}

fn after(text: &[u8], at: usize) -> &[u8] {
    text.get(at..).unwrap_or_default()
}

/// The end of the run of `class` bytes that starts at `from`.
fn run_end(text: &[u8], from: usize, class: impl Fn(u8) -> bool) -> usize {
    from + after(text, from).iter().take_while(|b| class(**b)).count()
}

/// The start of the run of `class` bytes at the end of `within`.
fn run_start(text: &[u8], within: Range<usize>, class: impl Fn(u8) -> bool) -> usize {
    let bytes = part(text, within.clone()).iter();
    within.end - bytes.rev().take_while(|b| class(**b)).count()
}

fn contains(text: &[u8], piece: &[u8]) -> bool {
    text.windows(piece.len()).any(|window| window == piece)
}

/// The length of the separator between two groups of a printed number, if the text begins with one.
fn group_separator(text: &[u8]) -> Option<usize> {
    let mut all = [" ", "-", "\u{a0}", "\u{2009}", "\u{202f}"].into_iter();
    all.find(|it| text.starts_with(it.as_bytes())).map(str::len)
}

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/')
}

fn is_base64url(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

/// Whether a letter is of a script that puts no space between a word and an address: Thai, Lao,
/// Tibetan, Burmese, Khmer, Chinese, Japanese, and Korean with its particles.
fn is_unspaced(c: char) -> bool {
    matches!(
        u32::from(c),
        0xe00..=0x109f | 0x1100..=0x11ff | 0x1780..=0x17ff | 0x2e80..=0xd7ff | 0xf900..=0xfaff
            | 0xff00..=0xffef | 0x2_0000..=0x3_ffff
    )
}
