//! Reads the few fields of an intent or an outcome that the counts need. They all precede the
//! record's first list or object, so most of a record is never parsed.

use std::borrow::Cow;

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
        let mut rest = str::from_utf8(record).ok()?.strip_prefix("{\"")?;
        loop {
            let (name, after) = rest.split_at_checked(rest.bytes().position(|it| it == b'"')?)?;
            let after = after.strip_prefix("\":")?;
            let Some((value, after)) = split_value(after) else {
                return Some(fields);
            };
            match name {
                "call" => fields.call = text(value)?,
                "t" => fields.t = value.parse().ok()?,
                "grant" => fields.grant = text(value)?,
                "label" => fields.label = text(value)?,
                "server_name" => fields.server_name = text(value)?,
                "method" | "tool" => fields.tool = text(value)?,
                // An allowed call has no rule, and no other counted field follows.
                "verdict" if value == "\"allow\"" => return Some(fields),
                "rule" => fields.rule = text(value)?,
                "reason" => fields.is_asked = value == "\"ask\"",
                "status" => fields.status = Some(text(value)?),
                "cause" => fields.cause = Some(text(value)?),
                "duration_us" => fields.duration_us = value.parse().ok(),
                _ => {}
            }
            match after.strip_prefix(",\"") {
                Some(next) => rest = next,
                None => return Some(fields),
            }
        }
    }
}

/// Splits off a string with its quotes, or an integer. `None` for any other value.
fn split_value(json: &str) -> Option<(&str, &str)> {
    let bytes = json.as_bytes();
    if bytes.first() != Some(&b'"') {
        let digits = bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
        return json.split_at_checked(digits).filter(|_| digits > 0);
    }
    let mut at = 1;
    loop {
        at += bytes.get(at..)?.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
        if bytes.get(at) == Some(&b'"') {
            return json.split_at_checked(at + 1);
        }
        at += 2;
    }
}

fn text(quoted: &str) -> Option<Cow<'_, str>> {
    if quoted.bytes().any(|byte| byte == b'\\') {
        return serde_json::from_str::<String>(quoted).ok().map(Cow::Owned);
    }
    Some(Cow::Borrowed(quoted.strip_prefix('"')?.strip_suffix('"')?))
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
        let golden = "../../storage/audit/tests/audit/golden";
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
