//! Generated policies and calls: a stack decides as the strictest of its policies does, and keeps
//! every limit and approval rule of each.

use std::sync::Arc;

use tollbook_fuzz::{EncodingStyle, SeededRng};
use tollbook_policy::{
    CallInputs, Cause, Charge, Deferred, Guardrail, Pin, Policy, PolicyStack, StackLayer, Verdict,
};

use crate::common::{document, load};
use crate::oracle::generate;
use crate::widening::generated_calls;

const STACKS: u64 = 1500;
const CALLS: usize = 24;

fn stack_of(policies: &[Arc<Policy>]) -> PolicyStack {
    let guardrails = policies[1..].iter().enumerate();
    let guardrails = guardrails
        .map(|(at, policy)| Guardrail { name: format!("g{at}"), policy: Arc::clone(policy) });
    PolicyStack::new(Arc::clone(&policies[0]), None, guardrails.collect())
}

/// How often the generated cases reached each result.
#[derive(Debug, Default)]
struct Coverage {
    allowed: usize,
    denied_by_guardrail: usize,
    several_approval_rules: usize,
}

impl Coverage {
    fn check(&mut self, policies: &[Arc<Policy>], tool: &str, arguments: Option<&str>) {
        let json = arguments.map(document);
        let arguments = json.as_ref().map(|json| json.root());
        let inputs = CallInputs { name: Some("a".to_owned()), ..CallInputs::default() };
        let decide =
            |policy: &Arc<Policy>| policy.decide_with(tool, arguments, Pin::Free(None), &inputs);
        let separate = Vec::from_iter(policies.iter().map(decide));
        let stack = stack_of(policies);
        assert_eq!(stack.shows(tool), policies.iter().all(|policy| policy.shows(tool)));
        let permit = match stack.decide_with(tool, arguments, Pin::Free(None), &inputs) {
            (Verdict::Allow(permit), _) => permit,
            (Verdict::Deny(cause), layer) => {
                assert!(matches!(separate[usize::from(layer.0)], Verdict::Deny(it) if it == cause));
                let is_hidden =
                    separate.iter().any(|it| matches!(it, Verdict::Deny(Cause::Hidden)));
                assert_eq!(
                    cause == Cause::Hidden,
                    is_hidden,
                    "{tool} must look as if it is missing"
                );
                self.denied_by_guardrail += usize::from(layer != StackLayer::OWN);
                return;
            }
        };
        let (mut charges, mut rules) = (Vec::new(), Vec::new());
        for (verdict, layer) in separate.iter().zip((0..).map(StackLayer)) {
            let Verdict::Allow(own) = verdict else {
                panic!("layer {} denies {tool} {arguments:?}, and the stack allows it", layer.0);
            };
            let charge = |it: &Charge| Charge { limit: layer.row(it.limit), ..*it };
            charges.extend(own.charges().iter().map(charge));
            rules.extend(own.deferred().iter().map(|it| Deferred {
                rule: layer.row(it.rule),
                limit: it.limit.map(|row| layer.row(row)),
                ..it.clone()
            }));
        }
        assert_eq!((permit.charges(), permit.deferred()), (&*charges, &*rules));
        let mut layers =
            rules.iter().filter(|it| it.ask.is_some()).map(|it| StackLayer::split(it.rule).0);
        let first = layers.next();
        self.several_approval_rules += usize::from(layers.any(|layer| Some(layer) != first));
        self.allowed += 1;
    }
}

#[test]
fn a_stack_of_policies_with_every_operator_is_as_strict_as_each() {
    let mut coverage = Coverage::default();
    for seed in 0..STACKS {
        let mut dice = SeededRng::new(seed);
        let trees = Vec::from_iter((0..2 + seed % 2).map(|_| generate::policy(&mut dice)));
        let policies = trees.iter().map(|tree| Arc::new(load(&tree.write(EncodingStyle::Plain))));
        let policies = Vec::from_iter(policies);
        for tree in trees.iter().cycle().take(CALLS) {
            let (tool, arguments) = generate::call(&mut dice, tree);
            let arguments = arguments.map(|it| it.write(EncodingStyle::Plain));
            coverage.check(&policies, tool, arguments.as_deref());
        }
    }
    assert!(coverage.allowed > 300 && coverage.denied_by_guardrail > 300, "{coverage:?}");
}

#[test]
fn a_stack_keeps_the_approval_rules_and_limits_of_each_policy() {
    let mut coverage = Coverage::default();
    for (policies, calls) in generated_calls(3, CALLS).take(4000) {
        let policies = Vec::from_iter(policies.into_iter().map(Arc::new));
        for (tool, arguments) in calls {
            coverage.check(&policies, tool, Some(&arguments));
        }
    }
    assert!(coverage.several_approval_rules > 100, "{coverage:?}");
}
