//! A guardrail: a named policy in a stack, and what such a policy must not have.

use alloc::string::String;
use alloc::sync::Arc;

use crate::check::parse_policy;
use crate::compile::Policy;
use crate::json::Value;

/// A policy that applies to the calls of a server in addition to each grant's own.
#[derive(Clone, Debug)]
pub struct Guardrail {
    pub name: String,
    pub policy: Arc<Policy>,
}

impl Guardrail {
    pub(crate) fn rule_name(&self, rule: &str) -> String {
        ["/guardrails/", &self.name, rule].concat()
    }
}

/// Why the valid policy with this text cannot be a guardrail, worded to follow its name.
pub fn guardrail_fault(text: &str) -> Option<&'static str> {
    let json = parse_policy(text)?;
    let root = json.root();
    let any_has = |tools: Option<Value<'_>>, field| {
        let mut entries = tools.into_iter().flat_map(Value::entries);
        entries.any(|(_, rules)| rules.get(field).is_some_and(|list| !list.is_empty()))
    };
    if root.get("default").is_none() {
        Some("must state `default`; add `\"default\": \"allow\"` to restrict only what it names")
    } else if any_has(root.get("tools"), "remember") {
        Some("cannot have `remember`, because any team's results would add values; remove it")
    } else if any_has(root.pointed("/audit/tools"), "omit") {
        Some("cannot have `omit`, because it only adds to what is recorded; remove that field")
    } else {
        None
    }
}
