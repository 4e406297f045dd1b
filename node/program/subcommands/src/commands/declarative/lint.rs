//! Reports values that parse, but probably not as their author meant them. The node cannot
//! see these mistakes, because it gets the parsed configuration.

use std::collections::BTreeSet;

use tollbook_policy::placeholders;

use super::outline::{YamlField, YamlOutline};
use super::yaml::is_extension;

/// Fields that restrict nothing if they are empty.
const RESTRICTIONS: [&str; 8] = [
    "binding",
    "ca",
    "certificate",
    "claims",
    "client_certificate",
    "networks",
    "owner",
    "servers",
];
/// Operators that take text as well as numbers.
const UNTYPED_OPERATORS: [&str; 6] = ["eq", "neq", "in", "not_in", "contains", "not_contains"];

/// Takes a warning's line, the path of its field, and its message.
type ReportLint<'r> = &'r mut dyn FnMut(u64, &[&str], &str);

/// `source` is the text of the document's file.
pub(super) fn check(source: &str, document: &YamlOutline, report: ReportLint<'_>) {
    for section in document.fields() {
        if !is_extension(&section.name) && section.name != "$schema" {
            check_fields(source, &mut vec![&section.name], &section.value, report);
        }
    }
}

fn check_fields<'d>(
    source: &str,
    path: &mut Vec<&'d str>,
    parent: &'d YamlOutline,
    report: ReportLint<'_>,
) {
    let operator = parent.get("op").and_then(|op| op.value.text());
    if operator.is_some_and(|op| UNTYPED_OPERATORS.contains(&op))
        && let Some(operand) = parent.get("value")
    {
        check_operand(source, path, operand, report);
    }
    for field in parent.fields() {
        path.push(&field.name);
        if let Some(message) = empty_value(path, field).or_else(|| variable(path, field)) {
            report(field.line, path, message);
        }
        check_fields(source, path, &field.value, report);
        path.pop();
    }
}

fn empty_value(path: &[&str], field: &YamlField) -> Option<&'static str> {
    if matches!(path, ["policies" | "shadows", _, _, _, ..] | ["servers", _, "tools", _, ..])
        || matches!(
            path,
            ["servers", _, "headers" | "env" | "pass_headers" | "writes"]
                | ["servers", _, "sandbox", "private_networks"]
        )
    {
        return None;
    }
    if matches!((path, &field.value), (["sets", _, "values"], YamlOutline::Null)) {
        return Some("this field has no value, so it lists no values; write `[]` if you mean that");
    }
    let is_empty = match &field.value {
        YamlOutline::Null => true,
        YamlOutline::Text(text) => text.trim().is_empty(),
        YamlOutline::Fields(fields) => fields.is_empty(),
        YamlOutline::Literal(_) => false,
    };
    // Exempt: the provider's `networks` widen access, and keys under a grant's `servers` are names.
    let is_restriction = RESTRICTIONS.contains(&&*field.name)
        && !matches!(path, ["sso", "provider", ..] | ["grants", _, "servers", ..]);
    if is_empty && is_restriction {
        return Some("this field is empty, so it restricts nothing; give it a value, or remove it");
    }
    matches!(field.value, YamlOutline::Null)
        .then_some("this field has no value, so it is ignored; give it a value, or remove it")
}

/// Warns about an unexpanded variable. The message omits the value, which may be a secret.
fn variable(path: &[&str], field: &YamlField) -> Option<&'static str> {
    // The node checks these, whether or not they come from a file.
    if matches!(path, ["policies" | "shadows" | "servers", _, _, ..]) {
        return None;
    }
    let texts = field.value.text().into_iter().chain([&*field.name]);
    texts.flat_map(placeholders).next().map(
        |_| "this looks like a variable, but variables are not expanded; write the value itself",
    )
}

/// Text without quotes can turn into a number or a boolean, which never equals a string.
fn check_operand(source: &str, path: &[&str], operand: &YamlField, report: ReportLint<'_>) {
    let items = operand.value.fields();
    let texts = BTreeSet::from_iter(items.iter().filter_map(|it| it.value.text()));
    for item in items.iter().chain([operand]) {
        let YamlOutline::Literal(read) = &item.value else {
            continue;
        };
        let written = source.get(item.source.clone()).unwrap_or(read);
        let kind = if read.parse::<bool>().is_ok() { "boolean" } else { "number" };
        let otherwise = if texts.contains(written) {
            continue;
        } else if !texts.is_empty() {
            "list it both with and without them".to_owned()
        } else if !written.eq_ignore_ascii_case(read) {
            format!("write `{read}`")
        } else {
            continue;
        };
        let message = format!(
            "`{written:.80}` is read as the {kind} {read}, which matches no text; put it in \
             quotes, or {otherwise} if you mean the {kind}"
        );
        report(item.line, path, &message);
    }
}
