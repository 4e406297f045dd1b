//! Generated pairs of policies: a revision that needs no approval lets no call go further, makes no
//! approval easier, and records no more in plain text.

use std::collections::BTreeSet;

use proptest::prelude::Rng as _;
use proptest::test_runner::{Config, TestRng, TestRunner};
use serde_json::{Value, json};

use tollbook_policy::{
    Ask, CallInputs, CallerClaims, Deferred, Permit, Pin, Policy, Verdict, is_stricter,
};

use crate::common::document;

const PAIRS: usize = 20_000;
const CALLS: usize = 24;

struct Generator(TestRng);

impl Generator {
    fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    fn one_of(&mut self, choices: &Value) -> Value {
        choices[self.below(choices.as_array().unwrap().len())].clone()
    }

    fn some(&mut self, most: usize, one: impl Fn(&mut Self) -> Value) -> Value {
        (0..self.below(most + 1)).map(|_| one(self)).collect()
    }

    fn value_for(&mut self, operator: &str) -> Value {
        self.one_of(&match operator {
            "gt" | "gte" | "lt" | "lte" => json!([0, 10, 100]),
            "in" | "not_in" => json!([["a"], ["a", "b"], ["b"], ["a", 5], [5, 50]]),
            "path_in" | "not_path_in" => json!([["/a"], ["/a", "/b"], ["/"]]),
            "exists" => json!([true, false]),
            "not_known" => json!(["ids"]),
            _ => json!(["a", "b"]),
        })
    }

    fn condition(&mut self, is_denial: bool) -> Value {
        let (paths, operators) = match self.below(if is_denial { 10 } else { 8 }) {
            0..=3 => (json!(["args.x", "args.y", "args.list[*]"]), json!(["gt", "lte", "in"])),
            4 | 5 => (
                json!(["args.x", "args.list[*]", "args.list[*].x"]),
                json!(["gte", "lt", "not_in", "eq", "neq", "exists", "path_in", "not_path_in"]),
            ),
            6 => (json!(["user.claims.a", "user.claims.b", "user.name"]), json!(["neq", "in"])),
            7 => (json!(["user.groups[*]"]), json!(["in", "eq"])),
            8 => (json!(["seen.pii"]), json!(["gt"])),
            _ => (json!(["args.y", "args.list[*]"]), json!(["not_known"])),
        };
        let operator = self.one_of(&operators);
        let value = self.value_for(operator.as_str().unwrap());
        json!({"path": self.one_of(&paths), "op": operator, "value": value})
    }

    /// Replaces the approval terms of a rule or a limit.
    fn set_terms(&mut self, rule: &mut Value) {
        let fields = rule.as_object_mut().unwrap();
        fields.retain(|name, _| !["ask", "approvers", "reauthenticate"].contains(&&**name));
        let terms = self.one_of(&json!([
            {}, {}, {"ask": "1h"}, {"ask": "10m"}, {"ask": "1h", "approvers": 2},
            {"ask": "1h", "approvers": "owner"},
            {"ask": "1h", "approvers": "owner", "reauthenticate": false},
        ]));
        fields.extend(terms.as_object().unwrap().clone());
    }

    fn entry(&mut self, list: &str) -> Value {
        let is_denial = list == "deny_if";
        let mut entry = if list == "limits" {
            let mut limit = self.one_of(&json!([
                {}, {"increment": 5}, {"increment_from": "args.x"}, {"increment_from": "args.y"},
                {"increment_from": "args.x", "decimals": 1}, {"increment_bytes": "args.list"},
            ]));
            limit["counter"] = self.one_of(&json!(["m", "n", "o"]));
            limit["max"] = self.one_of(&json!([3, 30, 300]));
            limit["window"] = json!("day");
            limit["scope"] = json!("grant");
            limit
        } else {
            let count = 1 + self.below(3);
            json!({"conditions": Value::from_iter((0..count).map(|_| self.condition(is_denial)))})
        };
        if is_denial && entry.to_string().contains("list[*]") && self.below(3) == 0 {
            entry["each"] = json!("args.list[*]");
        }
        if list != "require" {
            self.set_terms(&mut entry);
        }
        entry
    }

    fn policy(&mut self) -> Value {
        let mut tool = |most| {
            json!({
                "require": self.some(most / 2, |it| it.entry("require")),
                "deny_if": self.some(most, |it| it.entry("deny_if")),
                "limits": self.some(most / 2, |it| it.entry("limits")),
            })
        };
        let tools = json!({"t": tool(2), "*": tool(1)});
        let default = self.one_of(&json!(["allow", "deny"]));
        json!({"version": "1", "default": default, "sets": {"ids": {"kind": "id"}}, "tools": tools})
    }

    fn edit(&mut self, policy: &mut Value) {
        if self.below(20) == 0 {
            let field = self.one_of(&json!([["default", "deny"], ["hide", ["u"]]]));
            policy[field[0].as_str().unwrap()] = field[1].clone();
            return;
        }
        let tool = ["t", "t", "*"][self.below(3)];
        let name = ["require", "deny_if", "deny_if", "deny_if", "limits"][self.below(5)];
        let list = policy["tools"][tool][name].as_array_mut().unwrap();
        let at = self.below(list.len().max(1));
        match self.below(12) {
            _ if list.is_empty() => list.push(self.entry(name)),
            0 => list.insert(at, self.entry(name)),
            1 => drop(list.remove(at)),
            2 | 3 if name != "require" => self.set_terms(&mut list[at]),
            _ if name == "limits" => list[at]["max"] = self.one_of(&json!([3, 30, 300])),
            _ => self.edit_conditions(list[at]["conditions"].as_array_mut().unwrap(), name),
        }
    }

    fn edit_conditions(&mut self, conditions: &mut Vec<Value>, list: &str) {
        let at = self.below(conditions.len());
        match self.below(4) {
            0 => conditions.push(self.condition(list == "deny_if")),
            1 if conditions.len() > 1 => drop(conditions.remove(at)),
            _ => conditions[at]["value"] = self.value_for(conditions[at]["op"].as_str().unwrap()),
        }
    }

    fn call(&mut self) -> Situation {
        let values =
            json!([5, 50, 500, 2.5, "a", "b", "/a/x", "/b/x", true, {"x": 50}, {"x": "a"}]);
        let mut arguments = json!({"list": self.some(3, |it| it.one_of(&values))});
        for name in ["x", "y"] {
            if self.below(6) > 0 {
                arguments[name] = self.one_of(&values);
            }
        }
        // Two long claims do not fit into one record.
        let claims = json!([null, "a", "b", 5, "c".repeat(400), "c".repeat(400)]);
        Situation {
            tool: ["t", "t", "t", "u"][self.below(4)],
            arguments: arguments.to_string(),
            name: [None, Some("a"), Some("c")][self.below(3)],
            groups: serde_json::from_value(self.one_of(&json!([null, [], ["a"], ["b", "c"]])))
                .unwrap(),
            claims: json!({"a": self.one_of(&claims), "b": self.one_of(&claims)}),
            seen: [0, 5, 50, 500][self.below(4)],
            used: [0, 2, 29][self.below(3)],
            are_values_known: self.below(2) == 0,
        }
    }
}

/// A call, with its caller and the state of the counters and sets.
#[derive(Debug)]
struct Situation {
    tool: &'static str,
    arguments: String,
    name: Option<&'static str>,
    groups: Option<Vec<String>>,
    claims: Value,
    seen: u64,
    used: u64,
    are_values_known: bool,
}

#[derive(Clone, Copy, Debug)]
enum Admission {
    Denied,
    NeedsApproval(Ask),
    Allowed,
}

impl Admission {
    fn is_at_most(self, before: Self) -> bool {
        match (self, before) {
            (Self::Denied, _) | (_, Self::Allowed) => true,
            (Self::NeedsApproval(now), Self::NeedsApproval(before)) => {
                now.approver >= before.approver
                    && now.approver_count >= before.approver_count
                    && now.seconds <= before.seconds
            }
            (Self::Allowed, _) | (_, Self::Denied) => false,
        }
    }
}

impl Situation {
    /// What a gateway does with the call, and what the record then tells of it in plain text.
    fn under(&self, (policy, text): (&Policy, &Value)) -> (Admission, BTreeSet<String>) {
        let json = document(&self.arguments);
        let arguments = Some(json.root());
        let claim =
            |name: &str| self.claims.get(name).filter(|it| !it.is_null()).map(Value::to_string);
        let relevant = |all: &Vec<String>| policy.relevant_groups(self.tool, arguments, all);
        let inputs = CallInputs {
            name: self.name.map(String::from),
            groups: self.groups.as_ref().map(relevant),
            claims: Some(CallerClaims::select(&policy.needed_inputs(self.tool).claims, &claim)),
            ..CallInputs::default()
        };
        let mut recorded = BTreeSet::from_iter(inputs.groups.clone().unwrap_or_default());
        let Verdict::Allow(permit) =
            policy.decide_with(self.tool, arguments, Pin::Free(None), &inputs)
        else {
            return (Admission::Denied, recorded);
        };
        for charge in permit.charges() {
            let limit = text.pointer(&policy.limits()[charge.limit as usize].pointer).unwrap();
            let source = limit.get("increment_from").or_else(|| limit.get("increment_bytes"));
            recorded.extend(source.zip(charge.amount).map(|(path, sum)| format!("{path} {sum}")));
        }
        (self.admission(policy, &permit), recorded)
    }

    fn admission(&self, policy: &Policy, permit: &Permit) -> Admission {
        let mut exceeded = BTreeSet::new();
        for charge in permit.charges() {
            let Some(amount) = charge.amount else { return Admission::Denied };
            if self.used + amount > policy.limits()[charge.limit as usize].max {
                exceeded.insert(charge.limit);
            }
        }
        if exceeded.iter().any(|row| !policy.limits()[*row as usize].asks) {
            return Admission::Denied;
        }
        let matches = |rule: &&Deferred| {
            rule.seen.iter().all(|(_, least)| self.seen >= *least)
                && (rule.values.is_none() || !self.are_values_known)
                && rule.limit.is_none_or(|row| exceeded.contains(&row))
        };
        let mut admission = Admission::Allowed;
        for rule in permit.deferred().iter().filter(matches) {
            let Some(ask) = rule.ask.filter(|_| !rule.indeterminate) else {
                return Admission::Denied;
            };
            admission = Admission::NeedsApproval(match admission {
                Admission::NeedsApproval(other) => ask.and(other),
                Admission::Allowed | Admission::Denied => ask,
            });
        }
        admission
    }
}

/// A tool's name and its arguments.
type GeneratedCall = (&'static str, String);

/// Endless groups of valid policies, each with calls for them.
pub(crate) fn generated_calls(
    policies: usize,
    calls: usize,
) -> impl Iterator<Item = (Vec<Policy>, Vec<GeneratedCall>)> {
    let mut generator = Generator(TestRunner::new(Config::default()).new_rng());
    std::iter::repeat_with(move || {
        let all = std::iter::repeat_with(|| tollbook_policy::load(&generator.policy().to_string()));
        let valid = all.flatten().take(policies).collect();
        (valid, (0..calls).map(|_| generator.call()).map(|it| (it.tool, it.arguments)).collect())
    })
}

#[test]
fn no_revision_that_needs_no_approval_widens_access() {
    let pairs = std::env::var("TOLLBOOK_POLICY_PAIRS").map_or(PAIRS, |it| it.parse().unwrap());
    let mut generator = Generator(TestRunner::new(Config::default()).new_rng());
    let load = |policy: &Value| tollbook_policy::load(&policy.to_string()).ok();
    let mut tested = 0;
    let mut stricter = 0;
    while tested < pairs {
        let old = generator.policy();
        let Some(before) = load(&old) else { continue };
        for _ in 0..8 {
            let mut new = old.clone();
            (0..=generator.below(3) / 2).for_each(|_| generator.edit(&mut new));
            let Some(after) = load(&new).filter(|_| new != old) else { continue };
            tested += 1;
            if !is_stricter(document(&old.to_string()).root(), document(&new.to_string()).root()) {
                continue;
            }
            stricter += 1;
            for call in (0..CALLS).map(|_| generator.call()) {
                let (was, had) = call.under((&before, &old));
                let (is, has) = call.under((&after, &new));
                assert!(is.is_at_most(was), "{was:?} becomes {is:?}: {call:?}\n{old}\n{new}");
                assert!(has.is_subset(&had), "now recorded: {has:?}: {call:?}\n{old}\n{new}");
            }
        }
    }
    println!("{tested} pairs, of which {stricter} need no approval");
    assert!(stricter > tested / 10, "only {stricter} of {tested} revisions were stricter");
}

#[test]
fn a_condition_on_groups_that_moves_to_another_step_needs_approval() {
    let group = json!({"path": "user.groups[*]", "op": "eq", "value": "b"});
    let amount = json!({"path": "args.x", "op": "gt", "value": 1});
    let old = json!({"deny_if": [{"conditions": [amount, group]}]});
    let new = json!({"deny_if": [{"conditions": [amount]}], "require": [{"conditions": [group]}]});
    let [old, new] =
        [old, new].map(|tool| document(&json!({"version": "1", "tools": {"t": tool}}).to_string()));
    assert!(!is_stricter(old.root(), new.root()));
}
