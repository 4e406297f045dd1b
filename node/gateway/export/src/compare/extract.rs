//! Finds `raw` events in a SIEM's export. No product's wrapper is known by name: an event is any
//! set of the fields `log`, `index` and `record`, at any depth of JSON, quoted text or a table.

use std::collections::HashSet;

use serde_json::{Deserializer, Value};

/// The most levels of quoting around an event.
const QUOTING_MAX: usize = 5;
/// The most brackets in one text that do not start valid JSON. This keeps the search linear.
const FALSE_STARTS_MAX: usize = 64;
const FIELDS: [&str; 3] = ["log", "index", "record"];

/// An event's log ID, index and record.
pub(super) type CopiedEvent = (String, u64, String);

/// Reads the lines of one file.
#[derive(Default)]
pub(super) struct EventExtractor {
    /// The delimiter and column names of a CSV file that has a column for each field.
    header: Option<(char, Vec<String>)>,
}

impl EventExtractor {
    pub(super) fn in_line(&mut self, line: &str) -> Vec<CopiedEvent> {
        let mut found = in_text(line, 0);
        if !found.is_empty() {
            return found;
        }
        if let Some((delimiter, names)) = &self.header {
            let row = Vec::from_iter(cells(line, *delimiter).take(names.len()).map(Value::from));
            found.extend(event(names.iter().map(String::as_str).zip(&row)));
        } else if names_record(line) {
            let is_header = |delimiter: &char| {
                let has = |field| cells(line, *delimiter).any(|name| is_field(&name, field));
                FIELDS.into_iter().all(has)
            };
            let delimiter = [',', ';', '\t', '|'].into_iter().find(is_header);
            self.header = delimiter.map(|it| (it, cells(line, it).collect()));
        }
        found
    }
}

/// A quick check for the field name `record`, which rules out most texts without an event.
fn names_record(text: &str) -> bool {
    text.contains("ecord") || text.contains("RECORD")
}

fn cells(line: &str, delimiter: char) -> impl Iterator<Item = String> {
    let mut is_quoted = false;
    let ends_cell = move |c: char| {
        is_quoted ^= c == '"';
        c == delimiter && !is_quoted
    };
    line.split(ends_cell).map(str::trim).map(|cell| {
        let quoted = cell.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        quoted.map_or_else(|| cell.to_owned(), |it| it.replace("\"\"", "\""))
    })
}

/// Looks for JSON as it is, then quoted as in CSV, and then quoted as in logfmt.
fn in_text(text: &str, quoting: usize) -> Vec<CopiedEvent> {
    if quoting > QUOTING_MAX || (quoting > 0 && !names_record(text)) {
        return Vec::new();
    }
    let mut found = in_embedded_json(text, &['{', '['], quoting);
    if found.is_empty() && text.contains("\"\"") {
        found = in_text(&text.replace("\"\"", "\""), quoting + 1);
    }
    if found.is_empty() && text.contains("\\\"") {
        found = in_embedded_json(text, &['"'], quoting);
    }
    found
}

/// Searches each JSON value that begins with one of `starts`, and skips the text between them.
fn in_embedded_json(mut text: &str, starts: &[char], quoting: usize) -> Vec<CopiedEvent> {
    let mut found = Vec::new();
    let mut false_starts = 0;
    while let Some(json) = text.find(starts).and_then(|at| text.get(at..))
        && false_starts < FALSE_STARTS_MAX
    {
        let mut values = Deserializer::from_str(json).into_iter::<Value>();
        let length = if let Some(Ok(value)) = values.next() {
            found.extend(in_value(&value, quoting));
            values.byte_offset()
        } else {
            false_starts += 1;
            1
        };
        text = json.get(length..).unwrap_or_default();
    }
    found
}

pub(super) fn in_value(value: &Value, quoting: usize) -> Vec<CopiedEvent> {
    match value {
        Value::String(text) => in_text(text, quoting + 1),
        Value::Array(items) => in_array(items, quoting),
        Value::Object(fields) => {
            let own = event(fields.iter().map(|(name, value)| (&**name, value)));
            let mut found = Vec::from_iter(own.into_iter().chain(in_table(value)));
            let mut seen = HashSet::new();
            for (name, inner) in fields {
                // A record contains client-chosen text, which must not be mistaken for an event.
                if is_field(name, "record") && inner.is_string() && fields.contains_key("log") {
                    continue;
                }
                let mut more = in_value(inner, quoting);
                if !more.is_empty() && !found.is_empty() {
                    // The same event in several fields of its wrapper is not a duplicate.
                    seen.extend(found.iter().skip(seen.len()).cloned());
                    more.retain(|event| !seen.contains(event));
                }
                found.append(&mut more);
            }
            found
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

fn in_array(items: &[Value], quoting: usize) -> Vec<CopiedEvent> {
    // journald writes a text with unprintable characters as a list of bytes.
    let bytes = items.iter().map(|it| u8::try_from(it.as_u64()?).ok());
    if let Some(bytes) = bytes.collect::<Option<Vec<u8>>>() {
        return in_text(&String::from_utf8_lossy(&bytes), quoting + 1);
    }
    let pairs = items.iter().filter_map(|item| {
        let name = item.get("key").or_else(|| item.get("field"))?;
        Some((name.as_str()?, item.get("value")?))
    });
    match event(pairs) {
        Some(event) => vec![event],
        None => items.iter().flat_map(|it| in_value(it, quoting)).collect(),
    }
}

/// The events of a query result that has `columns` and `rows`.
fn in_table(table: &Value) -> impl Iterator<Item = CopiedEvent> {
    let list = move |name| table.get(name).and_then(Value::as_array).into_iter().flatten();
    list("rows").filter_map(move |row| {
        let names = list("columns").map(|it| it.get("name").unwrap_or(it));
        let names = names.map(|it| it.as_str().unwrap_or_default());
        event(names.zip(row.as_array()?))
    })
}

fn event<'v>(fields: impl Iterator<Item = (&'v str, &'v Value)> + Clone) -> Option<CopiedEvent> {
    let [mut log, mut index, mut record] = FIELDS.map(move |field| {
        let named = fields.clone().filter(move |(name, _)| is_field(name, field));
        named.map(|(_, value)| unboxed(value))
    });
    let record = record.find_map(Value::as_str)?;
    let log = log.find_map(Value::as_str)?;
    // Some SIEMs export integers as strings or as floating-point numbers.
    let index = index.find_map(|value| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        text.trim().parse::<f64>().ok()?.to_string().parse().ok()
    })?;
    Some((log.to_owned(), index, record.to_owned()))
}

/// A SIEM may add a path or a type to a name, as in `jsonPayload.index` and `index_d`.
fn is_field(name: &str, field: &str) -> bool {
    let name = name.rsplit(['.', '@']).next().unwrap_or(name);
    let untyped = ["_s", "_d", "_S", "_D"].iter().find_map(|it| name.strip_suffix(it));
    untyped.unwrap_or(name).eq_ignore_ascii_case(field)
}

/// Unwraps the single value in `[5]` or `{"intValue": 5}`.
fn unboxed(value: &Value) -> &Value {
    let items = value.as_array().into_iter().flatten();
    let mut inner = items.chain(value.as_object().into_iter().flat_map(|it| it.values()));
    match (inner.next(), inner.next()) {
        (Some(only), None) => only,
        _ => value,
    }
}
