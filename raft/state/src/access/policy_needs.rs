//! Reads from a policy's text what it needs of its grants and its team. The upgrade depends on
//! these answers, so replicas of every release must agree on them.

use serde_json::Value;

use tollbook_audit::text_files::without_mark;

use crate::command::{CaptureLevel, TeamCapture};

/// The default of `audit.denied_bytes_per_day`.
const DENIED_BYTES_PER_DAY: f64 = 1_073_741_824.0;

/// Only valid policies are stored.
fn parsed(text: &str) -> Value {
    serde_json::from_str(without_mark(text)).unwrap_or_default()
}

fn values_of<'v>(object: &'v Value, field: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    object.get(field).and_then(Value::as_object).into_iter().flat_map(|fields| fields.values())
}

fn items_of<'v>(object: &'v Value, field: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    object.get(field).and_then(Value::as_array).into_iter().flatten()
}

/// Whether the policy gives or tests data labels.
pub(super) fn uses_labels(text: &str) -> bool {
    let tests_label = |condition: &Value| {
        condition.get("path").and_then(Value::as_str).is_some_and(|it| it.starts_with("seen."))
    };
    values_of(&parsed(text), "tools").any(|tool| {
        let rules = items_of(tool, "deny_if").chain(items_of(tool, "require"));
        items_of(tool, "labels").next().is_some()
            || rules.flat_map(|rule| items_of(rule, "conditions")).any(tests_label)
    })
}

/// Whether a rule or a limit of the policy asks for approval, and names no approvers.
pub(super) fn asks_any_approver(text: &str) -> bool {
    values_of(&parsed(text), "tools").any(|tool| {
        let mut rules = ["deny_if", "require", "limits"].iter().flat_map(|it| items_of(tool, it));
        rules.any(|rule| rule.get("ask").is_some() && rule.get("approved_by").is_none())
    })
}

/// What a team must be allowed, so that this policy captures as it says under the cluster's level.
#[must_use]
pub fn needed_capture(text: &str, cluster: CaptureLevel) -> TeamCapture {
    let document = parsed(text);
    let Some(audit) = document.get("audit") else {
        return TeamCapture::Cluster;
    };
    if cluster <= CaptureLevel::None {
        return TeamCapture::Cluster;
    }
    let is_lower = |fields: &Value| {
        let has = |field, word: &str| fields.get(field).is_some_and(|it| it == word);
        has("level", "keys")
            || has("capture", "none")
            || (has("capture", "arguments") && cluster > CaptureLevel::Arguments)
    };
    let denied_bytes = audit.get("denied_bytes_per_day").and_then(Value::as_f64);
    if values_of(audit, "tools").chain([audit]).any(is_lower)
        || denied_bytes.is_some_and(|bytes| bytes < DENIED_BYTES_PER_DAY)
    {
        TeamCapture::Any
    } else if values_of(audit, "tools").any(|tool| items_of(tool, "omit").next().is_some()) {
        TeamCapture::Omit
    } else {
        TeamCapture::Cluster
    }
}
