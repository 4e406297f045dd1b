//! Finds the condition that denied a call, in the text that its policy had at that time.

use tollbook_audit::Micros;
use tollbook_audit::namespaces::guardrail_in;
use tollbook_audit::read::RecordKind;
use tollbook_audit::text_files::without_mark;
use tollbook_base::text::shown;
use tollbook_evidence::calls::CallRow;
use tollbook_evidence::history::History;
use tollbook_policy::json::{self, ProfileLimits, Value};
use tollbook_verify::history::read_records;

use super::source::CallSource;
use crate::commands::Failure;
use crate::commands::audit::node_records::from_node;

const CONDITION_CHARS_MAX: usize = 1000;

/// `None` if no part of a policy has denied the call.
pub(super) fn deciding(source: &CallSource, row: &CallRow) -> Option<String> {
    let (rule, pointer) = row.rule.as_deref().zip(row.pointer.as_deref())?;
    let (digest, pointer) = match guardrail_in(rule) {
        Some(name) => {
            let (_, digest) = row.guardrails.iter().find(|(known, _)| known == name)?;
            (digest, pointer.strip_prefix(&format!("/guardrails/{name}")).unwrap_or(pointer))
        }
        None => (&row.policy.as_ref()?.digest, pointer),
    };
    let texts = match recorded_texts(source) {
        Ok(texts) => texts,
        Err(failure) => return Some(format!("(not shown: {failure})")),
    };
    let Ok((_, text)) = texts.text(digest) else {
        return Some("(not shown: these records lack the policy's text)".to_owned());
    };
    let text = without_mark(text).to_owned();
    let policy = json::parse(text, &ProfileLimits::CALL).ok()?;
    let (verb, part) = if pointer.contains("/require/") {
        ("required: ", pointer)
    } else if pointer.contains("/deny_if/") {
        // The pointer names the first condition, but it took all of them to deny the call.
        ("denied if: ", pointer.rsplit_once("/conditions/").map_or(pointer, |(rule, _)| rule))
    } else {
        ("", pointer)
    };
    let words = describe(policy.root().pointed(part)?);
    Some(shown(&format!("{verb}{words}"), CONDITION_CHARS_MAX))
}

fn recorded_texts(source: &CallSource) -> Result<History, Failure> {
    let mut history = History::default();
    let mut add = |index, record: &[u8]| {
        // A text that cannot be read is reported as missing.
        drop(history.add(index, record));
        Ok(())
    };
    match source {
        CallSource::Node(client) => {
            from_node(client, &[("kind", RecordKind::Text.name().to_owned())], &mut add)?;
        }
        CallSource::Files(files, _) => {
            read_records(files.folder(), &[RecordKind::Text], Micros(0), add)?;
        }
    }
    Ok(history)
}

/// A condition as `args.amount lte 500`, a rule as its conditions, and anything else as JSON.
fn describe(part: Value<'_>) -> String {
    if let Some(conditions) = part.get("conditions") {
        let each = part.get("each").and_then(Value::as_str);
        let each = each.map(|path| format!("in an element of {path}, ")).unwrap_or_default();
        return each + &Vec::from_iter(conditions.elements().map(describe)).join(" and ");
    }
    let word = |name| part.get(name).and_then(Value::as_str);
    let Some((path, operator)) = word("path").zip(word("op")) else {
        return Vec::from_iter(part.raw().lines().map(str::trim)).join(" ");
    };
    let operand = part.get("value").map(|value| format!(" {}", describe(value)));
    format!("{path} {operator}{}", operand.unwrap_or_default())
}
