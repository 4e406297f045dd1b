//! Formats one call as text, for `tollbook audit show` and the demo.

use serde_json::value::RawValue;

use tollbook_audit::Micros;
use tollbook_audit::execution::Execution;
use tollbook_audit::record::NOT_REPORTED_CAUSE;
use tollbook_base::text::escape_line;
use tollbook_base::times::time;
use tollbook_evidence::calls::{CallRow, STORED, why_unavailable};

/// A line for each fact that the row has. `help` says why a stored payload was not read.
pub(crate) fn story(row: &CallRow, condition: Option<&str>, help: Option<&str>) -> String {
    let payload = |status: &str, value: Option<&RawValue>| match (value, status) {
        (Some(value), _) => value.get().to_owned(),
        (None, STORED) => format!("(stored, not shown: {})", help.unwrap_or("it was not read")),
        (None, _) => format!("({})", why_unavailable(status)),
    };
    let from = row.from.as_ref().map(|from| format!(", from {from}"));
    let client = format!("{}{}", or(&row.client, "(no name)"), from.unwrap_or_default());
    let called = if row.tool.is_some() { "tool" } else { "method" };
    let arguments = payload(&row.arguments_status, row.arguments.as_deref());
    let policy = row.policy.as_ref();
    let policy = policy.map(|policy| format!("{}, revision {}", policy.name, policy.revision));
    let mut lines = vec![
        ("call", row.call.clone()),
        ("time", time(Micros(row.t))),
        ("user", row.user.as_deref().unwrap_or("(none)").to_owned()),
        ("grant", format!("{} ({})", row.grant, row.grant_id)),
        ("client", client),
        ("server", row.server.clone()),
        (called, row.tool_or_method().to_owned()),
        ("arguments", arguments),
    ];
    for (name, id) in [("conversation", &row.conversation), ("tool call", &row.tool_call_id)] {
        lines.extend(id.as_ref().map(|id| (name, format!("{id} (not verified)"))));
    }
    lines.extend(hook_lines(row));
    lines.extend(row.task_of.clone().map(|call| ("task of", call)));
    lines.extend(row.issuer.clone().map(|name| ("issuer", name)));
    lines.extend(row.subject.clone().map(|name| ("subject", name)));
    lines.extend(row.sender.clone().map(|checks| ("proven by", checks)));
    lines.extend(row.certificate.clone().map(|it| ("certificate", it)));
    let clear = row.clear.iter();
    lines.extend(clear.map(|(path, value)| ("in the log", format!("{path} = {value}"))));
    lines.extend(row.resumes.clone().map(|call| ("continues", call)));
    lines.push(("policy", policy.unwrap_or_else(|| "(none)".to_owned())));
    lines.push(("decision", row.shown_decision().to_owned()));
    lines.extend(row.rule.clone().map(|rule| ("rule", rule)));
    lines.extend(condition.map(|text| ("condition", text.to_owned())));
    for (name, value) in [("reason", &row.reason), ("message", &row.message)] {
        lines.extend(value.clone().map(|value| (name, value)));
    }
    let checks = row.checks.iter().map(|(name, decision)| format!("{name}: {decision}"));
    let of_result = row
        .result_checks
        .iter()
        .map(|(name, decision)| format!("{name}, on the result: {decision}"));
    lines.extend(checks.chain(of_result).map(|text| ("check", text)));
    lines.extend(row.check_reasons.iter().map(|text| ("check said", text.clone())));
    lines.extend(approvals(row).into_iter().map(|text| ("approval", text)));
    lines.push(("outcome", outcome(row)));
    lines.extend(execution(row).map(|text| ("execution", text)));
    if row.outcome_index.is_some() {
        let result = payload(&row.result_status, row.result.as_deref());
        lines.push(("result", result));
    }
    let records = match row.outcome_index {
        Some(outcome) => format!("{} (intent), {outcome} (outcome)", row.index),
        None => format!("{} (intent)", row.index),
    };
    lines.push(("records", records));
    let line = |(name, value): &(&str, String)| format!("{name:<10}  {}\n", escape_line(value));
    lines.iter().map(line).collect()
}

const fn or<'t>(text: &'t str, otherwise: &'t str) -> &'t str {
    if text.is_empty() { otherwise } else { text }
}

fn approvals(row: &CallRow) -> Vec<String> {
    let Some(request) = &row.request else {
        return Vec::new();
    };
    let decisions = row.approvals.iter().flatten().map(|approval| {
        let decided = match &*approval.decision {
            "approve" => "approved",
            "refuse" => "rejected",
            other => other,
        };
        let user = &approval.user;
        let at = time(Micros(approval.t));
        let reason = approval.reason.as_ref().map(|text| format!(": {text}"));
        let reason = reason.unwrap_or_default();
        format!("request {request} {decided} by {user} at {at}{reason}")
    });
    let mut lines: Vec<String> = decisions.collect();
    if lines.is_empty() {
        lines.push(format!("request {request}: no decision is in the log"));
    }
    let used = row.approved_call.as_ref();
    lines.extend(used.map(|call| format!("the call was then made as {call}")));
    lines
}

fn outcome(row: &CallRow) -> String {
    let is_hook = row.reported.is_some();
    let status = match row.outcome.as_deref() {
        None if is_hook => return "the client was told not to run the call".to_owned(),
        None => return "not sent to the server".to_owned(),
        Some(NOT_REPORTED_CAUSE) => return "not reported: the call may have run".to_owned(),
        Some(status) => status,
    };
    if row.outcome_index.is_none() {
        return format!("{status}: no outcome is recorded yet");
    }
    let millis = |micros: u64| format!("{}.{} ms", micros / 1000, micros % 1000 / 100);
    let parts = [
        Some(status.to_owned()),
        if is_hook { None } else { row.cause.clone() },
        row.duration_us.map(millis),
        row.bytes.map(|bytes| format!("{bytes} bytes")),
        (row.late && !is_hook).then(|| "recorded late".to_owned()),
        (row.inspected.as_ref()).map(|how| format!("{how} before it reached the client")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn execution(row: &CallRow) -> Option<String> {
    let execution = Execution::of(row.outcome.as_deref()?, row.cause.as_deref());
    let advice = match execution {
        Execution::MayHaveRun => "; check its effect before you repeat it",
        Execution::Ran | Execution::DidNotRun => "",
    };
    Some(format!("the call {}{advice}", execution.words()))
}

/// What the hook of a coding agent has said about its call.
fn hook_lines(row: &CallRow) -> impl Iterator<Item = (&'static str, String)> {
    let reported = "by the client's hook; the client enforced the decision";
    let prompt = "left to the client's prompt; its answer is not recorded";
    let unreported = |count| format!("earlier calls that ran without a decision: {count}");
    let lines = [
        ("reported", row.reported.as_ref().map(|_| reported.to_owned())),
        ("stage", row.stage.as_ref().map(|stage| format!("{stage} (not verified)"))),
        ("unreported", row.unreported.map(unreported)),
        ("approval", row.prompt.as_ref().map(|_| prompt.to_owned())),
    ];
    lines.into_iter().filter_map(|(name, text)| Some((name, text?)))
}
