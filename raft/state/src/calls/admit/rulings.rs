//! Reserves the quota of an allowed call, and names the rule behind a denial.

use alloc::format;
use alloc::string::String;

use super::{DenialDetails, EvaluatedElement};
use crate::calls::quota::{ExceededLimit, LimitFailure, PendingCharges};
use crate::command::{Cause, Decision, Element, split_row};
use crate::{DenialHint, DeniedBy, Rejection, StoredStack, windows};

/// Step 3: reserves quota for a call that the policies allowed. A denial is passed on, and `layer`
/// is that of the policy which gave it.
pub(super) fn evaluate(
    tally: &mut PendingCharges<'_>,
    element: &Element,
    layer: u8,
) -> Result<EvaluatedElement, Rejection> {
    match &element.decision {
        Decision::Allow { charges } => {
            // A grant without a policy denies every call, whatever the proposer decided.
            tally.stack.own.ok_or(Rejection::Decision)?;
            if let Some(charge) = charges.iter().find(|it| tally.stack.limit(it.limit).is_none()) {
                return Err(Rejection::Row { row: charge.limit });
            }
            match tally.reserve(charges) {
                Ok(held) => Ok(EvaluatedElement::Allow(held, None)),
                Err(spent) => spent_ruling(tally, spent).map(EvaluatedElement::Deny),
            }
        }
        Decision::Deny(cause) => {
            cause_ruling(&tally.stack, element, *cause, layer).map(EvaluatedElement::Deny)
        }
    }
}

pub(super) fn spent_ruling(
    tally: &PendingCharges<'_>,
    spent: ExceededLimit,
) -> Result<DenialDetails, Rejection> {
    let found = tally.stack.limit(spent.row);
    let (limit, _, namespace) = found.ok_or(Rejection::Row { row: spent.row })?;
    Ok(DenialDetails {
        by: DeniedBy::Limit(spent.row),
        rule: namespace.rule(&limit.rule),
        pointer: Some(limit.pointer.clone()),
        reason: Some(match spent.why {
            LimitFailure::Amount => "amount",
            LimitFailure::Max | LimitFailure::OverMax => "limit",
        }),
        message: limit.message.clone(),
        request: None,
        hint: (spent.why == LimitFailure::Max)
            .then(|| DenialHint::ResetsAt(windows::span(limit.window, tally.t).end)),
    })
}

/// `layer` matters only for a cause that has no row.
pub(super) fn cause_ruling(
    stack: &StoredStack<'_>,
    element: &Element,
    cause: Cause,
    mut layer: u8,
) -> Result<DenialDetails, Rejection> {
    if let Cause::Rule { rule, .. } | Cause::NoSchema(rule) = cause {
        layer = split_row(rule).0;
    }
    let namespace = stack.layer(layer).map(|(_, namespace)| namespace).unwrap_or_default();
    let place = |rule: &str, pointer: Option<&str>| DenialDetails {
        by: DeniedBy::Policy(cause),
        rule: namespace.rule(rule),
        pointer: pointer.map(String::from),
        reason: None,
        message: None,
        request: None,
        hint: None,
    };
    let row_of = |row| stack.rule(row).map(|(rule, ..)| rule).ok_or(Rejection::Row { row });
    let tool = element.tool.as_deref().unwrap_or_default();
    if (cause == Cause::NoPolicy) != stack.own.is_none() {
        return Err(Rejection::Decision);
    }
    Ok(match cause {
        Cause::NoPolicy => DenialDetails { reason: Some("no_policy"), ..place("/default", None) },
        Cause::Default | Cause::Method { listed: false } => place("/default", Some("/default")),
        Cause::Method { listed: true } => place("/methods/deny", Some("/methods/deny")),
        Cause::Pin { changed } => DenialDetails {
            reason: Some(if changed { "changed" } else { "new" }),
            ..place(&format!("/pin/{tool}"), None)
        },
        Cause::NoSchema(rule) => {
            let row = row_of(rule)?;
            DenialDetails { reason: Some("no_schema"), ..place(&row.rule, Some(&row.pointer)) }
        }
        Cause::NotCaptured(why) => {
            DenialDetails { reason: Some(why.name()), ..place("/audit/required", None) }
        }
        Cause::Hidden => place(&format!("/hide/{tool}"), Some("/hide")),
        Cause::Rule { rule, indeterminate } => {
            let row = row_of(rule)?;
            DenialDetails {
                reason: indeterminate.then_some("indeterminate"),
                message: row.message.clone(),
                ..place(&row.rule, Some(&row.pointer))
            }
        }
    })
}
