//! The rules of a tool that moves money, if the facts have a budget.

use serde_json::{Value, json};

use super::asking::{ask, ask_if, ask_unless_given};
use crate::classify::{DeclaredArgument, ToolSubjects};
use crate::document::{condition, set};
use crate::facts::{DECIMALS, OperatorFacts};
use crate::library::rule::ASK_WITHIN;
use crate::roles::ArgumentRole;

/// A decimal string that the budget can count.
const DECIMAL: &str = r"^(0|[1-9][0-9]{0,8})(\.[0-9]{1,6})?$";
/// Widely used national currencies. One unit of a coin or a metal can be worth thousands of these.
const NATIONAL_CURRENCIES: &str = "AED|ARS|AUD|BDT|BGN|BRL|CAD|CHF|CLP|CNY|COP|CZK|DKK|EGP|EUR|GBP|\
    GHS|HKD|HUF|IDR|ILS|INR|ISK|JPY|KES|KRW|MAD|MXN|MYR|NGN|NOK|NZD|PEN|PHP|PKR|PLN|QAR|RON|RSD|\
    RUB|SAR|SEK|SGD|THB|TRY|TWD|UAH|USD|VND|ZAR";

/// The rules that ask, and the limit that is the budget. `None` if every call must ask.
pub(super) fn rules(
    tool: &str,
    subjects: &ToolSubjects,
    facts: &OperatorFacts,
) -> Option<(Vec<Value>, Value)> {
    let (amount_max, budget) = facts.max_amount.as_ref().zip(facts.daily_budget.as_ref())?;
    let mut limit = json!({
        "counter": "money", "window": "day", "scope": "owner", "decimals": DECIMALS,
        "max": budget, "ask": ASK_WITHIN,
        "on_deny": format!("A call over the daily budget of {budget} needs approval."),
    });
    let Some(amount) = subjects.money() else {
        let cost = facts.costs.get(tool).filter(|cost| cost.as_f64() <= amount_max.as_f64())?;
        set(&mut limit, "increment", cost.clone());
        return Some((Vec::new(), limit));
    };
    let message = format!("An amount over {amount_max} needs approval.");
    let mut rules = vec![
        ask(compared(amount, "gt", amount_max.clone().into()), &message),
        // Some servers take 0 for the whole sum.
        ask(compared(amount, "lte", 0.into()), "An amount of 0 or less needs approval."),
    ];
    let path = format!("args.{}", amount.name);
    // The budget cannot count every call that an approver lets pass.
    let mut counted = Vec::new();
    if !amount.is_required {
        rules.push(ask_unless_given(&amount.name));
        counted.push(condition(&path, "exists", true));
    }
    if amount.kind == "string" {
        let message = "An amount that is no plain decimal number needs approval.";
        rules.push(ask(ask_if(&path, "not_regex", DECIMAL.into()), message));
        counted.push(condition(&path, "regex", DECIMAL));
        set(&mut limit, "as", "decimal");
    }
    if !counted.is_empty() {
        set(&mut limit, "conditions", counted);
    }
    set(&mut limit, "increment_from", path);
    rules.extend(subjects.named(ArgumentRole::Currency).iter().map(|name| {
        let codes = facts.currency.as_deref().unwrap_or(NATIONAL_CURRENCIES);
        let other = ask_if(&format!("args.{name}"), "not_regex", format!("(?i)^({codes})$").into());
        let wanted = facts.currency.as_deref().unwrap_or("a widely used national currency");
        ask(other, &format!("An amount that is not in {wanted} needs approval."))
    }));
    Some((rules, limit))
}

fn compared(amount: &DeclaredArgument, op: &str, bound: Value) -> Vec<Value> {
    let path = format!("args.{}", amount.name);
    let mut conditions = ask_if(&path, op, bound);
    if amount.kind == "string" {
        conditions.iter_mut().take(1).for_each(|it| set(it, "as", "decimal"));
        // Another string would be indeterminate, which denies the call without asking.
        conditions.push(condition(&path, "regex", DECIMAL));
    }
    conditions
}
