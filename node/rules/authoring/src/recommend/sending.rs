//! The rules of a tool that sends data. After untrusted text was read, the grant's owner confirms
//! each call, unless all its destinations are known.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::classify::{DestinationCheck, Destinations};
use crate::document::{condition, literal_pattern, push, set};
use crate::labels::{PRIVATE, SENSITIVE};
use crate::library::rule::{confirm_after_reading, seen};
use crate::sets::GeneratedSets;

/// A URL, an IP address, or a name with a dot, which mail and chat programs show as a link. Markup
/// and escapes that can hide one count too.
const LINK: &str = concat!(
    r"://|[[:alnum:][:^ascii:]]\.[[:alpha:][:^ascii:]]{2}|[0-9](\.[0-9]+){3}",
    r"|(?i:(href|src)\s*=)|\][(:]|//[^\s]|&#|<[A-Za-z][^>]*=",
    r"|(?i:https?:|url\(|<style|%2e|&(period|colon|sol);)",
    r"|[[:alnum:]][\x{3002}\x{ff0e}\x{ff61}][[:alpha:]]"
);
/// Gemini CLI adds this argument to every call.
pub(super) const CLIENT_ARGUMENT: &str = "wait_for_previous";

/// Adds the rules to a tool's entry. Returns whether calls to known destinations pass.
pub(super) fn add_rules(
    entry: &mut Value,
    tool: &str,
    destinations: Option<&Destinations>,
    domains: &BTreeSet<String>,
    sets: &mut GeneratedSets,
) -> bool {
    // A tool that does not get all its sets declares none.
    let mut extended = sets.clone();
    let checked = destinations.and_then(|it| Some((it, rules(tool, it, domains, &mut extended)?)));
    let Some((destinations, rules)) = checked else {
        push(entry, "deny_if", ask(Vec::new(), "sending"));
        return false;
    };
    *sets = extended;
    let names = destinations.arguments.keys().map(|it| it.trim_end_matches("[*]"));
    let names = names.filter(|it| *it != CLIENT_ARGUMENT).chain([CLIENT_ARGUMENT]);
    set(entry, "only", Value::from_iter(names));
    for rule in rules {
        if !is_denied_anyway(entry, &rule) {
            push(entry, "deny_if", rule);
        }
    }
    true
}

/// Whether a rule from the library denies every call for which this rule would ask.
fn is_denied_anyway(entry: &Value, rule: &Value) -> bool {
    let own = rule.pointer("/conditions/0").unwrap_or(&Value::Null);
    let given = json!({"path": own.get("path"), "op": "exists", "value": true});
    let needs_argument = own.get("value") != Some(&Value::Bool(false));
    let earlier = entry.get("deny_if").and_then(Value::as_array).into_iter().flatten();
    earlier
        .filter(|it| it.get("ask").is_none())
        .filter_map(|it| it.get("conditions")?.as_array())
        .any(|all| all.iter().all(|it| it == own || (needs_argument && *it == given)))
}

fn ask(conditions: Vec<Value>, what: &str) -> Value {
    confirm_after_reading(
        conditions,
        &format!("After reading untrusted text, {what} needs approval."),
    )
}

/// The condition that an address or a URL is not the organisation's own.
fn outside(path: &str, role: DestinationCheck, domains: &BTreeSet<String>) -> Option<Value> {
    domains.first()?;
    if role == DestinationCheck::Site {
        let sites =
            domains.iter().flat_map(|it| ["", "*."].map(|sub| format!("https://{sub}{it}/")));
        return Some(condition(path, "not_url_in", Value::from_iter(sites)));
    }
    let hosts = Vec::from_iter(domains.iter().map(|it| literal_pattern(it))).join("|");
    let own = format!("^$|^[A-Za-z0-9._+'-]+@(?i:{hosts})$");
    matches!(role, DestinationCheck::Contact | DestinationCheck::Email)
        .then(|| condition(path, "not_regex", own))
}

/// `None` if the policy has no room for another set.
fn rules(
    tool: &str,
    destinations: &Destinations,
    domains: &BTreeSet<String>,
    sets: &mut GeneratedSets,
) -> Option<Vec<Value>> {
    let mut rules = Vec::new();
    let mut further = Vec::new();
    for (argument, role) in &destinations.arguments {
        let path = format!("args.{argument}");
        let name = argument.trim_end_matches("[*]");
        let (op, value, what) = match role {
            DestinationCheck::Contact => {
                ("not_known", sets.common("recipients", "email")?, "a new recipient in ")
            }
            DestinationCheck::Site => {
                ("not_known", sets.common("sites", "host")?, "a new site in ")
            }
            DestinationCheck::Email => {
                ("not_known", sets.of_argument(tool, name, "email")?, "a new address in ")
            }
            DestinationCheck::Id => {
                ("not_known", sets.of_argument(tool, name, "id")?, "a new value of ")
            }
            DestinationCheck::Text => ("regex", json!(LINK), "a link in "),
            DestinationCheck::Switch => ("eq", json!(true), ""),
            DestinationCheck::Opaque => ("exists", json!(true), ""),
            DestinationCheck::Harmless => continue,
        };
        let outside = outside(&path, *role, domains);
        let tests_each = outside.is_some() && path.ends_with("[*]");
        let conditions = [condition(&path, op, value)].into_iter().chain(outside).collect();
        let mut rule = ask(conditions, &format!("{what}`{name}`"));
        if tests_each {
            set(&mut rule, "each", &*path);
        }
        // The first matching rule gives the message, and a new destination matters most.
        match op {
            "not_known" => rules.push(rule),
            _ => further.push(rule),
        }
        if *role == DestinationCheck::Site {
            // A known site can have a form or a redirect that an outsider controls.
            let conditions = vec![condition(&path, "regex", "[?=#]"), seen(PRIVATE)];
            further.push(ask(conditions, "a URL whose query can carry private data"));
        }
        if destinations.recipient.as_ref() == Some(argument) {
            let first = path.replace("[*]", "[0]");
            let what = format!("a call without `{name}`");
            further.push(ask(vec![condition(&first, "exists", false)], &what));
            // `not_known` skips an empty email address.
            if *role != DestinationCheck::Id {
                further.push(ask(vec![condition(&first, "eq", "")], &what));
            }
        }
    }
    rules.append(&mut further);
    rules.push(ask(vec![seen(SENSITIVE)], "a call that can carry sensitive data"));
    Some(rules)
}
