//! Reads the few fields of an intent or an outcome that the counts need. They all precede the
//! record's first list or object, so most of a record is never parsed.

use std::borrow::Cow;

use memchr::memchr2;

/// The fields of a record that the counts need.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CountedFields<'r> {
    pub(super) call: Cow<'r, str>,
    pub(super) t: u64,
    pub(super) grant: Cow<'r, str>,
    pub(super) label: Cow<'r, str>,
    pub(super) server_name: Cow<'r, str>,
    /// The method, unless it is a tool call.
    pub(super) tool: Cow<'r, str>,
    pub(super) rule: Cow<'r, str>,
    /// The call was denied, and sent for approval.
    pub(super) is_asked: bool,
    pub(super) status: Option<Cow<'r, str>>,
    pub(super) cause: Option<Cow<'r, str>>,
    pub(super) duration_us: Option<u64>,
}

impl<'r> CountedFields<'r> {
    /// Relies on the form of records: compact JSON, with its fields in a fixed order.
    pub(super) fn of(record: &'r [u8]) -> Option<Self> {
        let mut fields = Self::default();
        let mut rest = record.strip_prefix(b"{\"")?;
        loop {
            let (name, after) = rest.split_at_checked(rest.iter().position(|it| *it == b'"')?)?;
            let [b'"', b':', after @ ..] = after else {
                return None;
            };
            let Some((value, after)) = split_value(after) else {
                return Some(fields);
            };
            match name {
                b"call" => fields.call = value.text()?,
                b"t" => fields.t = value.integer()?,
                b"grant" => fields.grant = value.text()?,
                b"label" => fields.label = value.text()?,
                b"server_name" => fields.server_name = value.text()?,
                b"method" | b"tool" => fields.tool = value.text()?,
                // An allowed call has no rule, and no other counted field follows.
                b"verdict" if value.json == b"\"allow\"" => return Some(fields),
                b"rule" => fields.rule = value.text()?,
                b"reason" => fields.is_asked = value.json == b"\"ask\"",
                b"status" => fields.status = Some(value.text()?),
                b"cause" => fields.cause = Some(value.text()?),
                // This is an outcome's last counted field.
                b"duration_us" => return Some(Self { duration_us: value.integer(), ..fields }),
                _ => {}
            }
            let [b',', b'"', next @ ..] = after else {
                return Some(fields);
            };
            rest = next;
        }
    }
}

/// A string with its quotes, or an integer.
struct ScalarField<'r> {
    json: &'r [u8],
    has_escape: bool,
}

impl<'r> ScalarField<'r> {
    fn text(&self) -> Option<Cow<'r, str>> {
        match self.json {
            _ if self.has_escape => serde_json::from_slice(self.json).ok().map(Cow::Owned),
            [b'"', text @ .., b'"'] => str::from_utf8(text).ok().map(Cow::Borrowed),
            _ => None,
        }
    }

    fn integer(&self) -> Option<u64> {
        str::from_utf8(self.json).ok()?.parse().ok()
    }
}

/// Splits off the first value. `None` unless it is a string or an integer.
fn split_value(json: &[u8]) -> Option<(ScalarField<'_>, &[u8])> {
    let mut has_escape = false;
    let mut length = json.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if json.first() == Some(&b'"') {
        length = 1;
        loop {
            length += memchr2(b'"', b'\\', json.get(length..)?)? + 1;
            if json.get(length - 1) == Some(&b'"') {
                break;
            }
            has_escape = true;
            length += 1;
        }
    }
    let (json, after) = json.split_at_checked(length)?;
    if length == 0 {
        return None;
    }
    Some((ScalarField { json, has_escape }, after))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use serde_json::Value;

    use tollbook_audit::dir::Records;

    use super::*;
    use crate::counts::is_of_call;

    fn assert_agrees_with_serde(record: &[u8]) {
        let all: Value = serde_json::from_slice(record).unwrap();
        let text = |name: &str| all[name].as_str().map(Cow::Borrowed);
        let expected = CountedFields {
            call: text("call").unwrap(),
            t: all["t"].as_u64().unwrap(),
            grant: text("grant").unwrap(),
            label: text("label").unwrap_or_default(),
            server_name: text("server_name").unwrap_or_default(),
            tool: text("tool").or_else(|| text("method")).unwrap_or_default(),
            rule: text("rule").unwrap_or_default(),
            is_asked: all["reason"] == "ask",
            status: text("status"),
            cause: text("cause"),
            duration_us: all["duration_us"].as_u64(),
        };
        assert_eq!(CountedFields::of(record), Some(expected));
    }

    #[test]
    fn the_calls_of_every_golden_log_are_read_as_serde_reads_them() {
        let golden = "../../../storage/audit/tests/audit/golden";
        let logs = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(golden)).unwrap();
        let logs = logs.filter_map(|log| Records::open(&log.unwrap().path(), 0).ok());
        let records = logs.flatten().flatten().map(|(_, record)| record);
        let calls: Vec<_> = records.filter(|record| is_of_call(record)).collect();
        assert!(calls.len() >= 10, "{}", calls.len());
        calls.iter().for_each(|call| assert_agrees_with_serde(call));
    }

    #[test]
    fn a_name_cannot_imitate_a_field() {
        assert_agrees_with_serde(
            br#"{"v":2,"call":"c","t":1,"grant":"g","client":"\\","tool":"a\",\"rule\":\"\u00e9"}"#,
        );
    }
}
