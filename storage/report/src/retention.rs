//! Describes the changes of settings that delete evidence, or keep it from being stored.

use tollbook_audit::read::RecordText;
use tollbook_audit::read::fields::Fields;

use super::show::plural;

/// The capture levels, from the least to the most that is stored.
const LEVELS: [&str; 3] = ["none", "arguments", "all"];

/// What is lost by an `admin` record's action. `None` if nothing is.
pub(super) fn loss(action: &str, fields: &Fields<'_>) -> Option<String> {
    let after = |name| changed(fields, name).1;
    match action {
        "capture_set" => capture_loss(fields),
        "retention_set" => {
            let seconds = lowered(fields, "retention_seconds")?;
            Some(format!("shortened the retention of records to {}", duration(seconds)))
        }
        "retention_override" => Some(format!(
            "pruned records that these exports had not received: {}",
            after("exports")
        )),
        "clock_accept" => Some(format!(
            "accepted a jump of the clock to {}, which can expire data",
            after("clock")
        )),
        _ => None,
    }
}

fn capture_loss(fields: &Fields<'_>) -> Option<String> {
    let mut losses = Vec::new();
    if let Some(seconds) = lowered(fields, "retention_seconds") {
        let time = duration(seconds);
        losses.push(format!("shortened the retention of captured arguments and results to {time}"));
    }
    let (before, after) = changed(fields, "level");
    let rank = |level: &str| LEVELS.iter().position(|known| *known == level);
    if rank(&after) < rank(&before) {
        losses.push(format!("lowered the capture level from `{before}` to `{after}`"));
    }
    if let Some(bytes) = lowered(fields, "limit_bytes") {
        losses.push(format!("stopped capturing payloads over {}", plural(bytes, "byte")));
    }
    (!losses.is_empty()).then(|| losses.join("; "))
}

/// A field's values before and after the change. An empty one is not set.
fn changed(fields: &Fields<'_>, name: &str) -> (String, String) {
    let mut rows = fields.rows("fields");
    let row = rows.find(|row| row.first().is_some_and(|first| first.raw() == name));
    let value = |at| row.as_ref().and_then(|row| row.get(at).copied()).map(RecordText::decode);
    (value(1).unwrap_or_default().into_owned(), value(2).unwrap_or_default().into_owned())
}

/// A number's new value, if it fell. A number that is not set has no limit.
fn lowered(fields: &Fields<'_>, name: &str) -> Option<u64> {
    let (before, after) = changed(fields, name);
    after.parse().ok().filter(|after| *after < before.parse().unwrap_or(u64::MAX))
}

fn duration(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let unit =
        units.into_iter().find(|(size, _)| seconds >= *size && seconds.is_multiple_of(*size));
    let (size, name) = unit.unwrap_or((1, "second"));
    plural(seconds / size, name)
}
