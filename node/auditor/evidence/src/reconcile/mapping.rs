//! The mapping file, which keeps an auditor's choices for the next period.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use tollbook_policy::MarkKind;

use super::currencies::CurrencySource;
use super::fields::{CallField, ColumnPair};
use super::filter::{FilterCondition, pattern};
use super::options::ReconcileOptions;
use crate::auditor_files::read_json;

const MINUTE_US: u64 = 60_000_000;
const WITHIN_MINUTES: u32 = 60;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct MappingFile {
    #[serde(rename = "description")]
    _description: String,
    tools: Vec<String>,
    servers: Vec<String>,
    absent: Vec<String>,
    #[serde(rename = "match")]
    keys: Vec<PairEntry>,
    compare: Vec<PairEntry>,
    currency: CurrencyEntry,
    time: Option<TimeEntry>,
    rows: Vec<RowConditionEntry>,
    calls: Vec<CallConditionEntry>,
    encoding: Option<String>,
    decimal: Option<DecimalMarkName>,
    ignore_sign: bool,
    exact_keys: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum DecimalMarkName {
    Point,
    Comma,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum PairSide {
    Column,
    Path,
    Both,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PairEntry {
    column: String,
    path: String,
    kind: Option<String>,
    column_pattern: Option<String>,
    path_pattern: Option<String>,
    minor_units: Option<PairSide>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CurrencyEntry {
    column: Option<String>,
    path: Option<String>,
    code: Option<String>,
    decimals: BTreeMap<String, u8>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TimeEntry {
    column: String,
    format: Option<String>,
    within_minutes: Option<u32>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RowConditionEntry {
    column: String,
    op: String,
    #[serde(default)]
    value: Value,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CallConditionEntry {
    path: String,
    op: String,
    #[serde(default)]
    value: Value,
}

/// What a mapping file says.
#[derive(Debug, Default)]
pub struct LedgerMapping {
    pub options: ReconcileOptions,
    pub tools: Vec<String>,
    pub servers: Vec<String>,
    pub absent: Vec<String>,
    pub encoding: Option<String>,
}

/// Reads each entry of a list. An error names the entry.
fn each<Entry, T>(
    list: &str,
    entries: &[Entry],
    read: impl Fn(&Entry) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let numbered = entries.iter().zip(1..);
    let read = |(entry, at)| read(entry).map_err(|why| format!("entry {at} of `{list}`: {why}"));
    numbered.map(read).collect()
}

impl PairEntry {
    fn read(&self, currency: &CurrencySource) -> Result<ColumnPair, String> {
        let mut pair = ColumnPair::new(&self.column, &self.path)?;
        pair.of_cell.pattern = self.column_pattern.as_deref().map(pattern).transpose()?;
        pair.of_call.pattern = self.path_pattern.as_deref().map(pattern).transpose()?;
        if let Some(side) = self.minor_units {
            pair.kind = Some(MarkKind::Amount);
            pair.of_cell.is_in_minor_units = side != PairSide::Path;
            pair.of_call.is_in_minor_units = side != PairSide::Column;
        }
        let lacks_currency = (pair.of_cell.is_in_minor_units && currency.column.is_none())
            || (pair.of_call.is_in_minor_units && currency.field.is_none());
        if lacks_currency && currency.code.is_none() {
            let why = "`minor_units` needs the currency of that side; give `currency` a `column`, \
                       a `path` or a `code`";
            return Err(why.to_owned());
        }
        if let Some(name) = &self.kind {
            let kind = MarkKind::NAMED.into_iter().find(|(known, _)| known == name);
            let (_, kind) = kind.ok_or("`kind` is `account`, `amount` or `text`")?;
            if pair.kind.replace(kind).is_some_and(|implied| implied != kind) {
                return Err("a divisor and `minor_units` need the kind `amount`".to_owned());
            }
        }
        Ok(pair)
    }
}

impl CurrencyEntry {
    fn read(self) -> Result<CurrencySource, String> {
        let field = self.path.map(|path| path.parse()).transpose();
        let decimals = self.decimals.into_iter().map(|(code, count)| (code.to_uppercase(), count));
        Ok(CurrencySource {
            column: self.column,
            field: field.map_err(|why| format!("`currency`: {why}"))?,
            code: self.code,
            decimals: decimals.collect(),
        })
    }
}

impl LedgerMapping {
    /// Reads a mapping file, or says what is wrong with it.
    pub fn read(text: &str) -> Result<Self, String> {
        let file: MappingFile = read_json(text)?;
        if file.keys.is_empty() {
            return Err("it has no `match`; name the column that identifies a row".to_owned());
        }
        let currency = file.currency.read()?;
        let mut compared = each("compare", &file.compare, |entry| entry.read(&currency))?;
        if let Some((column, field)) = currency.column.as_ref().zip(currency.field.as_ref()) {
            let pair = ColumnPair::new(column, &field.path)?;
            compared.push(ColumnPair { kind: Some(MarkKind::Text), ..pair });
        }
        let minutes = file.time.as_ref().and_then(|time| time.within_minutes);
        let (time, time_format) = file.time.map(|time| (time.column, time.format)).unzip();
        let options = ReconcileOptions {
            keys: each("match", &file.keys, |entry| entry.read(&currency))?,
            compared,
            time,
            time_format: time_format.flatten(),
            within_us: u64::from(minutes.unwrap_or(WITHIN_MINUTES)) * MINUTE_US,
            decimal_mark: file.decimal.map(|name| match name {
                DecimalMarkName::Point => '.',
                DecimalMarkName::Comma => ',',
            }),
            ignores_sign: file.ignore_sign,
            has_exact_keys: file.exact_keys,
            currency,
            row_filter: each("rows", &file.rows, |entry| {
                FilterCondition::new(entry.column.trim().to_owned(), &entry.op, &entry.value)
            })?,
            call_filter: each("calls", &file.calls, |entry| {
                FilterCondition::new(entry.path.parse::<CallField>()?, &entry.op, &entry.value)
            })?,
        };
        let deepest = options.pairs().map(|pair| pair.field.list_depth()).max().unwrap_or(0);
        if let Some(field) = options.fields().find(|field| field.list_depth() > deepest) {
            let path = &field.path;
            return Err(format!("`{path}` has a list that no row stands for; use `[0]` for `[*]`"));
        }
        Ok(Self {
            options,
            tools: file.tools,
            servers: file.servers,
            absent: file.absent,
            encoding: file.encoding,
        })
    }
}
