//! Formats an audit record as one table row.

use jiff::Timestamp;

use tollbook_evidence::fields::RecordFields;

/// The column titles for [`row`].
pub(super) fn header() -> String {
    columns("INDEX", "TIME", "KIND", "DETAILS")
}

fn columns(index: &str, time: &str, kind: &str, details: &str) -> String {
    let line = format!("{index:>7}  {time:<27}  {kind:<9}  {details}");
    line.trim_end().to_owned()
}

/// Formats the index, time, kind and distinguishing fields of a record.
pub(super) fn row(line: &[u8]) -> String {
    let mut copy = Vec::new();
    let Some(record) = RecordFields::read(line, &mut copy) else {
        // Possibly from a newer node. Print it verbatim rather than drop it.
        return String::from_utf8_lossy(line).into_owned();
    };
    let micros = i64::try_from(record.t).unwrap_or(i64::MAX);
    let time = Timestamp::from_microsecond(micros)
        .map_or_else(|_| record.t.to_string(), |time| format!("{time:.6}"));
    let list =
        record.offered.zip(record.shown).map(|(offered, shown)| format!("{shown}/{offered}"));
    let count = record.count.map(|count| format!("×{count}"));
    let host = record.host.as_deref().map(|host| match record.port {
        Some(port) => format!("{host}:{port}"),
        None => host.to_owned(),
    });
    // Prefer the tool's name, which says more than the method `tools/call`.
    let what = record.tool.as_ref().or(record.method.as_ref());
    let words = [
        record.call.as_deref(),
        record.label.as_deref().or(record.grant.as_deref()),
        record.address.as_deref(),
        record.server_name.as_deref(),
        what.map(|what| &**what),
        record.verdict.as_deref(),
        host.as_deref(),
        record.decision.as_deref(),
        record.change.as_deref(),
        record.reported_name.as_deref(),
        record.reported_version.as_deref(),
        record.package.as_deref(),
        record.package_version.as_deref(),
        record.rule.as_deref(),
        record.status.as_deref(),
        record.cause.as_deref(),
        record.actor.as_deref(),
        record.action.as_deref(),
        record.name.as_deref(),
        record.event.as_deref(),
        record.source.as_deref(),
        record.reason.as_deref(),
        record.origin.as_deref(),
        list.as_deref(),
        count.as_deref(),
    ];
    let words: Vec<&str> = words.into_iter().flatten().collect();
    columns(&record.index.to_string(), &time, &record.k, &words.join("  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_one_line_with_its_key_fields() {
        let denied = br#"{"index":7,"v":1,"k":"intent","call":"c1","t":1700000000000000,"node":1,
            "gs":3,"grant":"g","label":"ci-bot","client":"x","server":"s","server_name":"gh",
            "method":"tools/call","tool":"refund","verdict":"deny","rule":"/default"}"#;
        let shown = "      7  2023-11-14T22:13:20.000000Z  intent     \
                     c1  ci-bot  gh  refund  deny  /default";
        assert_eq!(row(denied), shown);
        assert_eq!(header().find("DETAILS"), shown.find("c1"));
        let list =
            br#"{"index":8,"v":1,"k":"list","t":0,"node":1,"grant":"g","offered":9,"shown":4}"#;
        assert_eq!(row(list), "      8  1970-01-01T00:00:00.000000Z  list       g  4/9");
    }

    #[test]
    fn an_unparsable_line_is_printed_verbatim() {
        assert_eq!(row(b"not json"), "not json");
    }
}
