//! Policy validation: turns a policy's text into a valid document, or into a list of all errors.

mod amount;
mod approvals;
mod audit;
mod auto_lock;
mod condition;
mod control;
mod document;
mod error_span;
mod external;
mod fields;
mod inputs;
mod known;
mod lint;
mod marks;
mod rule;
mod shell;
mod sql;
mod syntax;

use alloc::borrow::ToOwned as _;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec;
use alloc::vec::Vec;
use core::ops::ControlFlow;

pub(crate) use self::control::ask_seconds;
pub use self::control::is_label;

use self::fields::Checker;
pub(crate) use self::fields::shortened;
use crate::compile::{Policy, compile};
use crate::digest::{DocumentPart, digest_of};
use crate::finding::{Finding, Severity, code};
use crate::json::{
    Json, ProfileErrorKind, ProfileLimits, Value, line_and_column, parse_syntax, visit_faults,
};
use crate::limits;

const LIMITS: ProfileLimits = ProfileLimits {
    document_bytes: limits::POLICY_BYTES,
    depth: limits::POLICY_DEPTH,
    nodes: limits::POLICY_NODES,
    ..ProfileLimits::CALL
};

/// Parses and compiles a policy, or returns all findings in source order. Warnings alone do not
/// reject a policy; they are then available from [`Policy::warnings`].
pub fn check(text: &str) -> Result<Policy, Vec<Finding>> {
    check_among(text, &|_| true)
}

/// Like [`check`], in the context of other policies. `is_brought` says whether any of them assigns
/// a given label.
pub fn check_among(text: &str, is_brought: &dyn Fn(&str) -> bool) -> Result<Policy, Vec<Finding>> {
    read(text, Lints::Wanted(is_brought))
}

/// Like [`check`], but skips the lints. For a text that has been checked before.
pub fn load(text: &str) -> Result<Policy, Vec<Finding>> {
    read(text, Lints::Unwanted)
}

/// The JSON of a policy that has been checked.
pub(crate) fn parse_policy(text: &str) -> Option<Json> {
    parse_syntax(text.to_owned(), &LIMITS).ok()
}

#[derive(Clone, Copy)]
enum Lints<'a> {
    Wanted(&'a dyn Fn(&str) -> bool),
    Unwanted,
}

fn read(text: &str, lints: Lints<'_>) -> Result<Policy, Vec<Finding>> {
    let json = parse_syntax(text.to_owned(), &LIMITS)
        .map_err(|error| vec![syntax::finding(text, error)])?;
    let mut checker = Checker::new(&json);
    checker.is_new = matches!(lints, Lints::Wanted(_));
    profile(&json, &mut checker);
    let document = checker.document(json.root());
    if checker.findings.has_errors() {
        return Err(checker.findings.into_sorted());
    }
    if let Lints::Wanted(is_brought) = lints {
        lint::lint(&mut checker.findings, json.root(), &document, is_brought);
    }
    let findings = checker.findings.into_sorted();
    let digest = digest_of(DocumentPart::Document, json.root());
    Ok(compile(document, text, digest, findings))
}

fn profile<'d>(json: &'d Json, checker: &mut Checker<'d>) {
    let outcome = visit_faults(json, &LIMITS, &mut |fault, value| {
        let value = value.unwrap_or_else(|| json.root());
        let message = fault.kind.to_string();
        if fault.kind == ProfileErrorKind::DuplicateKey {
            let full = checker.findings.is_full(Severity::Error);
            let first = (!full).then(|| first_of(json.root(), value)).flatten();
            let mut help = match first {
                Some(first) => {
                    let (line, _) = line_and_column(json.text(), first.offset());
                    format!("the first is on line {line}; ")
                }
                None => String::new(),
            };
            help += "remove one of the two: JSON parsers disagree about which one applies";
            let code = code::DUPLICATE_KEY;
            checker.findings.error_with_help(code, value, message, help);
        } else {
            checker.findings.error(profile_code(fault.kind), value, message);
        }
        ControlFlow::Continue(())
    });
    assert!(outcome.is_continue(), "the visitor never breaks");
}

/// The first occurrence of the duplicate `key` in its object. Returns `None` if an enclosing object
/// or array is too large to search.
fn first_of<'d>(root: Value<'d>, key: Value<'d>) -> Option<Value<'d>> {
    const MEMBERS_MAX: usize = 256;
    let name = key.as_str()?;
    let mut here = root;
    loop {
        if here.len() > MEMBERS_MAX {
            return None;
        }
        let within = |value: &Value<'d>| value.span().contains(&key.offset());
        if here.entries().any(|(own, _)| own.offset() == key.offset()) {
            let mut keys = here.entries().map(|(own, _)| own);
            return keys.find(|own| own.is_str(&name));
        }
        let members = here.entries().map(|(_, value)| value);
        here = members.chain(here.elements()).find(within)?;
    }
}

fn profile_code(kind: ProfileErrorKind) -> &'static str {
    match kind {
        ProfileErrorKind::Depth { .. } => code::DEPTH,
        ProfileErrorKind::DocumentBytes { .. } => code::DOCUMENT_BYTES,
        ProfileErrorKind::DuplicateKey => code::DUPLICATE_KEY,
        ProfileErrorKind::Nodes { .. } => code::NODES,
        ProfileErrorKind::ControlInKey
        | ProfileErrorKind::Escape
        | ProfileErrorKind::IntegerRange
        | ProfileErrorKind::KeyBytes { .. }
        | ProfileErrorKind::LoneSurrogate
        | ProfileErrorKind::NumberBytes { .. }
        | ProfileErrorKind::NumberRange
        | ProfileErrorKind::ObjectKeys { .. }
        | ProfileErrorKind::Proto => code::PROFILE,
    }
}
