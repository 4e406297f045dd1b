//! How rows and calls are read, and when two values are equal.

use unicode_normalization::UnicodeNormalization as _;

use tollbook_policy::MarkKind;

use super::currencies::CurrencySource;
use super::fields::{CallField, ColumnPair, ValueReading};
use super::filter::FilterCondition;
use crate::amounts::ExactAmount;

/// Stands for a key, or for a key with all compared values.
pub(super) type ValuesDigest = [u8; 16];

pub(super) fn digest_of(normal_forms: &[String]) -> ValuesDigest {
    let mut hasher = blake3::Hasher::new();
    for text in normal_forms {
        hasher.update(&text.len().to_le_bytes()).update(text.as_bytes());
    }
    let mut digest = ValuesDigest::default();
    hasher.finalize_xof().fill(&mut digest);
    digest
}

/// The normal form of a text. Some systems save an accent as a character of its own.
fn as_text(text: &str) -> String {
    match text {
        "" => String::new(),
        _ if text.is_ascii() => format!("={text}"),
        _ => format!("={}", text.nfc()),
    }
}

/// The choices of the flags, or of a mapping file.
#[derive(Clone, Debug, Default)]
pub struct ReconcileOptions {
    pub keys: Vec<ColumnPair>,
    pub compared: Vec<ColumnPair>,
    /// The column with each row's time.
    pub time: Option<String>,
    pub time_format: Option<String>,
    /// How far a row's time can be from its call's.
    pub within_us: u64,
    pub decimal_mark: Option<char>,
    pub ignores_sign: bool,
    pub has_exact_keys: bool,
    pub(super) currency: CurrencySource,
    pub(super) row_filter: Vec<FilterCondition<String>>,
    pub(super) call_filter: Vec<FilterCondition<CallField>>,
}

/// One value of a row or of a call, as it was found.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundValue<'t> {
    pub(super) text: &'t str,
    /// The decimal mark of a cell. `None` for a value of a call.
    pub(super) mark: Option<char>,
    pub(super) currency: &'t str,
}

impl ReconcileOptions {
    /// The keys, then the compared fields.
    pub(super) fn pairs(&self) -> impl Iterator<Item = &ColumnPair> {
        self.keys.iter().chain(&self.compared)
    }

    /// Those of the pairs, of the filter, and of the currency.
    pub(super) fn fields(&self) -> impl Iterator<Item = &CallField> {
        let of_filter = self.call_filter.iter().map(|condition| &condition.subject);
        self.pairs().map(|pair| &pair.field).chain(of_filter).chain(&self.currency.field)
    }

    /// Those of the pairs, of the filter, of the currency, and of the time.
    pub(super) fn columns(&self) -> impl Iterator<Item = &str> {
        let of_filter = self.row_filter.iter().map(|condition| &condition.subject);
        let all = self.pairs().map(|pair| &pair.column).chain(of_filter);
        all.chain(&self.currency.column).chain(&self.time).map(String::as_str)
    }

    pub(super) fn reads_results(&self) -> bool {
        self.fields().any(CallField::reads_result)
    }

    /// The amount in major units, or why the value is none.
    pub(super) fn amount(
        &self,
        pair: &ColumnPair,
        found: FoundValue<'_>,
    ) -> Result<ExactAmount, &'static str> {
        let reading = found.reading(pair);
        let text = reading.extract(found.text).ok_or(SEVERAL_MATCHES)?;
        let amount = found
            .mark
            .map_or_else(|| ExactAmount::of_call(text), |mark| ExactAmount::of_cell(text, mark));
        let mut amount = amount.ok_or(NO_AMOUNT)?.shifted(reading.scale);
        if reading.is_in_minor_units {
            amount = amount.shifted(self.currency.decimals_of(found.currency).ok_or(NO_CURRENCY)?);
        }
        amount.is_negative &= !self.ignores_sign;
        Ok(amount)
    }

    /// A text that equal values share, or why the value cannot be compared. An absent one is empty.
    pub(super) fn normal_form(
        &self,
        pair: &ColumnPair,
        is_key: bool,
        found: FoundValue<'_>,
    ) -> Result<String, &'static str> {
        let text = found.reading(pair).extract(found.text).ok_or(SEVERAL_MATCHES)?;
        Ok(match pair.kind {
            _ if text.is_empty() => String::new(),
            Some(MarkKind::Amount) => self.amount(pair, found)?.normal_form(),
            Some(kind) => as_text(kind.normalize(text).as_deref().unwrap_or(text)),
            None if is_key => as_text(self.plain_key(text)),
            // `INV123` would read as an amount in the currency INV.
            None if text.starts_with(char::is_alphabetic)
                && text.chars().all(char::is_alphanumeric) =>
            {
                as_text(text)
            }
            None => self.amount(pair, found).map_or_else(|_| as_text(text), |it| it.normal_form()),
        })
    }

    /// Spreadsheets drop the leading zeros of a number, and ledgers add them.
    pub(super) fn plain_key<'t>(&self, text: &'t str) -> &'t str {
        let whole = text.strip_suffix(".0").unwrap_or(text);
        let is_number = !whole.is_empty() && whole.bytes().all(|byte| byte.is_ascii_digit());
        match whole.trim_start_matches('0') {
            _ if self.has_exact_keys || !is_number => text,
            "" => "0",
            digits => digits,
        }
    }

    /// The normal forms of the values of all pairs, in their order.
    pub(super) fn normal_forms<'t>(
        &self,
        values: impl Iterator<Item = Result<FoundValue<'t>, &'static str>>,
    ) -> NormalValues {
        let forms = self
            .pairs()
            .zip(values)
            .enumerate()
            .map(|(at, (pair, found))| self.normal_form(pair, at < self.keys.len(), found?));
        let mut known = Vec::new();
        let mut fault = None;
        for form in forms {
            match form {
                Ok(form) => known.push(form),
                Err(why) => {
                    fault = Some(why);
                    break;
                }
            }
        }
        let key = match known.get(..self.keys.len()) {
            Some(key) if key.iter().all(String::is_empty) => Ok(None),
            Some(key) => Ok(Some(digest_of(key))),
            None => Err(fault.unwrap_or_default()),
        };
        NormalValues { key, all: fault.is_none().then(|| digest_of(&known)) }
    }

    /// The key of a row or a call as the paper shows it.
    pub(super) fn shown_key<'t>(&self, values: impl Iterator<Item = FoundValue<'t>>) -> String {
        let parts = self.keys.iter().zip(values).map(|(pair, found)| {
            let text = found.reading(pair).extract(found.text).unwrap_or(found.text);
            if pair.kind.is_none() { self.plain_key(text) } else { text }
        });
        let parts = Vec::from_iter(parts);
        if parts.iter().all(|part| part.is_empty()) { String::new() } else { parts.join(" | ") }
    }
}

/// What a row or a call is matched by.
#[derive(Clone, Copy, Debug)]
pub(super) struct NormalValues {
    /// `None` if all parts are empty.
    pub(super) key: Result<Option<ValuesDigest>, &'static str>,
    /// The key with the compared values. `None` if one of them cannot be read.
    pub(super) all: Option<ValuesDigest>,
}

impl FoundValue<'_> {
    pub(super) const fn reading(self, pair: &ColumnPair) -> &ValueReading {
        if self.mark.is_some() { &pair.of_cell } else { &pair.of_call }
    }
}

const SEVERAL_MATCHES: &str = "its pattern finds several different values; make it narrower";
const NO_AMOUNT: &str = "it is no plain amount; add a filter or a pattern to the mapping";
const NO_CURRENCY: &str = "its currency is unknown, so its minor units are too";
