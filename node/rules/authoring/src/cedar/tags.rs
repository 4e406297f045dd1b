//! Recognises conditions on the principal's tags, which become conditions on the caller's claims.
//! A tag is a string, so only comparisons with strings are translated.

use super::parse::{CedarExpr, ExprForm};
use crate::document::field_path;

/// The path of the claim that `principal.METHOD("name")` names.
fn claim_path(expr: &CedarExpr, method: &str) -> Option<String> {
    if let ExprForm::Apply(name, operands) = &expr.form
        && let [principal, tag] = &operands[..]
        && let ExprForm::Text(tag) = &tag.form
        && name == method
        && principal.is_variable("principal")
    {
        return Some(field_path("user.claims", tag));
    }
    None
}

/// The claim that `principal.getTag(…)` reads.
pub(super) fn read_claim(expr: &CedarExpr) -> Option<String> {
    claim_path(expr, "getTag")
}

/// The ID of an OAuth user is the claim `sub` of their token.
pub(super) fn read_id_as_subject(condition: &mut CedarExpr) {
    condition.rewrite(&mut |expr| {
        if let ExprForm::Field(of, key) = &expr.form
            && of.is_variable("principal")
            && key == "id"
        {
            let operands = [ExprForm::Variable("principal".into()), ExprForm::Text("sub".into())];
            let operands = operands.map(|form| CedarExpr { at: expr.at, form });
            expr.form = ExprForm::Apply("getTag".into(), operands.into());
        }
    });
}

/// The claim that `principal.hasTag(…)` tests.
pub(super) fn tested_claim(expr: &CedarExpr) -> Option<String> {
    claim_path(expr, "hasTag")
}

fn uses_tag(expr: &CedarExpr) -> bool {
    let mut found = false;
    expr.each(&mut |part| found |= read_claim(part).or_else(|| tested_claim(part)).is_some());
    found
}

/// Whether Cedar may let a principal pass that lacks one of the expression's tags. `must_hold` says
/// whether passing needs the expression to be true.
pub(super) fn may_pass_without_tag(expr: &CedarExpr, must_hold: bool) -> bool {
    if let ExprForm::Not(inner) = &expr.form {
        return may_pass_without_tag(inner, !must_hold);
    }
    if let ExprForm::All(all) = &expr.form
        && must_hold
    {
        return all.iter().any(|one| may_pass_without_tag(one, true));
    }
    // Cedar skips a policy that reads a missing tag, so a `permit` needs the tags that it reads.
    let mut tests_presence = false;
    expr.each(&mut |part| tests_presence |= tested_claim(part).is_some());
    match must_hold {
        true => tests_presence && tested_claim(expr).is_none(),
        false => uses_tag(expr),
    }
}
