//! A guardrail: a named policy in a stack.

use alloc::string::String;
use alloc::sync::Arc;

use crate::compile::Policy;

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
