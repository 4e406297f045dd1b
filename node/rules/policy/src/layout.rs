//! The formatter behind `tollbook policy fmt`. It changes only white space and the order of fields:
//! keys, strings and numbers stay as written.

use alloc::borrow::ToOwned as _;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::check::check;
use crate::finding::{Finding, Severity, code};
use crate::json::{Kind, ProfileLimits, Value, parse};
use crate::limits::POLICY_BYTES;

/// The maximum width of a line that can be broken.
const COLUMNS: usize = 100;
const INDENT: &str = "  ";

/// The role of a value in a policy, which determines its field order and line breaks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueLayout {
    Audit,
    AuditTool,
    AuditTools,
    AutoLock,
    AutoLocks,
    Condition,
    Conditions,
    Document,
    /// Operands, names and texts, which keep the author's order.
    Free,
    Limit,
    Limits,
    Methods,
    Result,
    Results,
    Rule,
    Rules,
    Set,
    Sets,
    Source,
    Sources,
    Tool,
    Tools,
}

impl ValueLayout {
    /// The fields in documentation order. A validated text has no others.
    fn order(self) -> &'static [&'static str] {
        match self {
            Self::Audit => &[
                "level",
                "capture",
                "required",
                "denied_bytes_per_day",
                "large_bytes_per_day",
                "clear",
                "tools",
            ],
            Self::AutoLock => &["denials", "within", "tools", "lock", "for"],
            Self::AuditTool => &["level", "capture", "required", "omit"],
            Self::Condition => &["path", "op", "value", "value_from"],
            Self::Document => &[
                "$schema",
                "version",
                "description",
                "generated",
                "default",
                "time_zone",
                "hide",
                "sets",
                "tools",
                "methods",
                "auto_lock",
                "audit",
            ],
            Self::Limit => &[
                "conditions",
                "counter",
                "window",
                "scope",
                "increment",
                "increment_from",
                "increment_bytes",
                "decimals",
                "max",
                "on_deny",
                "ask",
                "approvers",
                "approved_by",
                "reauthenticate",
                "wait",
            ],
            Self::Methods => &["allow", "deny"],
            Self::Rule => &[
                "each",
                "conditions",
                "on_deny",
                "ask",
                "approvers",
                "approved_by",
                "people",
                "reauthenticate",
                "wait",
            ],
            Self::Set => &["kind", "shared", "expires", "max"],
            Self::Source => &["set", "rows", "where", "field", "keys"],
            Self::Result => &["find", "value", "except", "do", "on_deny"],
            Self::Tool => &[
                "deny", "only", "schema", "require", "deny_if", "limits", "labels", "wrap",
                "results", "remember",
            ],
            Self::AuditTools
            | Self::AutoLocks
            | Self::Conditions
            | Self::Free
            | Self::Limits
            | Self::Results
            | Self::Rules
            | Self::Sets
            | Self::Sources
            | Self::Tools => &[],
        }
    }

    /// The layout of the field `key` or, for an array, of an element.
    fn within(self, key: &str) -> Self {
        match (self, key) {
            (Self::Audit, "tools") => Self::AuditTools,
            (Self::AuditTools, _) => Self::AuditTool,
            (Self::AutoLocks, _) => Self::AutoLock,
            (Self::Document, "auto_lock") => Self::AutoLocks,
            (Self::Conditions, _) => Self::Condition,
            (Self::Document, "audit") => Self::Audit,
            (Self::Document, "methods") => Self::Methods,
            (Self::Document, "tools") => Self::Tools,
            (Self::Limits, _) => Self::Limit,
            (Self::Limit | Self::Rule, "conditions") | (Self::Source, "where") => Self::Conditions,
            (Self::Document, "sets") => Self::Sets,
            (Self::Sets, _) => Self::Set,
            (Self::Tool, "remember") => Self::Sources,
            (Self::Sources, _) => Self::Source,
            (Self::Results, _) => Self::Result,
            (Self::Tool, "results") => Self::Results,
            (Self::Rules, _) => Self::Rule,
            (Self::Tool, "limits") => Self::Limits,
            (Self::Tool, "require" | "deny_if") => Self::Rules,
            (Self::Tools, _) => Self::Tool,
            (_, _) => Self::Free,
        }
    }

    /// Whether each child gets its own lines, even if all would fit on one.
    fn is_broken(self) -> bool {
        matches!(
            self,
            Self::AutoLocks
                | Self::Document
                | Self::Limits
                | Self::Results
                | Self::Rules
                | Self::Sets
                | Self::Sources
                | Self::Tools
        )
    }
}

/// Formats a policy, or returns its errors. Formatting is idempotent and preserves the digest.
///
/// # Panics
/// If a valid policy cannot be parsed again, which would be a bug in this crate.
pub fn layout(text: &str) -> Result<String, Vec<Finding>> {
    let policy = check(text)?;
    let json = parse(text.to_owned(), &ProfileLimits::CALL)
        .expect("a policy that loads is within the bounds of a call");
    let mut laid = String::with_capacity(text.len() * 2);
    write(&mut laid, json.root(), ValueLayout::Document, 0);
    laid.push('\n');
    if laid.len() > POLICY_BYTES {
        return Err(vec![Finding {
            code: code::DOCUMENT_BYTES,
            severity: Severity::Error,
            line: 1,
            column: 1,
            end_line: 1,
            end_column: 1,
            pointer: String::new(),
            message: format!(
                "the formatted policy would be over the limit of {POLICY_BYTES} bytes"
            ),
            help: Some("leave this policy in compact form, or split it".into()),
        }]);
    }
    debug_assert_eq!(check(&laid).map(|policy| policy.digest()).ok(), Some(policy.digest()));
    Ok(laid)
}

/// The depth of a policy bounds the recursion.
fn write(out: &mut String, value: Value<'_>, shape: ValueLayout, depth: usize) {
    // A comma may follow.
    let column = out.rsplit('\n').next().unwrap_or_default().chars().count();
    let room = COLUMNS.saturating_sub(column + 1);
    if value.is_empty() || !shape.is_broken() {
        let mut line = String::new();
        let fits = write_line(&mut line, value, shape, room);
        if fits || value.is_empty() {
            out.push_str(&line);
            return;
        }
    }
    let (open, close) = brackets(value);
    out.push(open);
    let part = |out: &mut String, key: Option<Value<'_>>, value: Value<'_>, is_first: bool| {
        out.push_str(if is_first { "\n" } else { ",\n" });
        (0..=depth).for_each(|_| out.push_str(INDENT));
        if let Some(key) = key {
            out.push_str(key.raw());
            out.push_str(": ");
        }
        let name = key.and_then(Value::as_str).unwrap_or_default();
        write(out, value, shape.within(&name), depth + 1);
    };
    for (index, (key, value)) in members(value, shape).into_iter().enumerate() {
        part(out, Some(key), value, index == 0);
    }
    for (index, element) in value.elements().enumerate() {
        part(out, None, element, index == 0);
    }
    out.push('\n');
    (0..depth).for_each(|_| out.push_str(INDENT));
    out.push(close);
}

/// Writes a value on one line; false if it exceeds `room`. Scalars and empty containers are always
/// written in full.
fn write_line(line: &mut String, value: Value<'_>, shape: ValueLayout, room: usize) -> bool {
    if value.is_empty() {
        let empty = match value.kind() {
            Kind::Array => "[]",
            Kind::Object => "{}",
            Kind::Null | Kind::Bool | Kind::Number | Kind::String => value.raw(),
        };
        line.push_str(empty);
        return line.chars().count() <= room;
    }
    let (open, close) = brackets(value);
    let space = if value.kind() == Kind::Object { " " } else { "" };
    line.push(open);
    line.push_str(space);
    let part = |line: &mut String, key: Option<Value<'_>>, value: Value<'_>, is_first: bool| {
        if !is_first {
            line.push_str(", ");
        }
        if let Some(key) = key {
            line.push_str(key.raw());
            line.push_str(": ");
        }
        let name = key.and_then(Value::as_str).unwrap_or_default();
        let shape = shape.within(&name);
        // A multi-line value forces its parent onto several lines too.
        (value.is_empty() || !shape.is_broken()) && write_line(line, value, shape, room)
    };
    let mut members = members(value, shape).into_iter().enumerate();
    let fits = members.all(|(index, (key, value))| part(line, Some(key), value, index == 0));
    let mut elements = value.elements().enumerate();
    let fits = fits && elements.all(|(index, element)| part(line, None, element, index == 0));
    line.push_str(space);
    line.push(close);
    fits && line.chars().count() <= room
}

/// An object's fields in the order of its layout.
fn members<'d>(value: Value<'d>, shape: ValueLayout) -> Vec<(Value<'d>, Value<'d>)> {
    let mut members: Vec<_> = value.entries().collect();
    let order = shape.order();
    // The sort is stable, so fields without a defined position keep the author's order.
    members.sort_by_key(|(key, _)| {
        let place = order.iter().position(|name| key.is_str(name));
        place.unwrap_or(order.len())
    });
    members
}

/// The opening and closing brackets of an array or object.
fn brackets(value: Value<'_>) -> (char, char) {
    match value.kind() {
        Kind::Array => ('[', ']'),
        Kind::Null | Kind::Bool | Kind::Number | Kind::String | Kind::Object => ('{', '}'),
    }
}
