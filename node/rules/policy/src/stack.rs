//! The policies that apply to one call: the grant's own, and the guardrails on its server. Each is
//! evaluated by itself, and all of them must allow the call.

mod audit;

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::guardrail::Guardrail;

use crate::auto_lock::AutoLock;
use crate::compile::{LimitRow, Plan, Policy, RuleRow};
use crate::cost::{self, CallEstimate};
use crate::input_selection::NeededInputs;
use crate::inputs::{CallInputs, LocalTime};
use crate::json::Value;
use crate::known::SetDefinition;
use crate::known::team_set;
use crate::limits::LIMITS_PER_CALL;
use crate::marks::{CallMarks, FormerMark};
use crate::methods::MethodDecision;
use crate::model::ApproverList;
use crate::results::Inspection;
use crate::verdict::{Cause, Charge, Deferred, Permit, Pin, Verdict};

/// A policy's position in a [`PolicyStack`]: 0 for the grant's own, then the guardrails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StackLayer(pub u8);

impl StackLayer {
    pub const OWN: Self = Self(0);
    /// A stack numbers rules, limits and automatic locks with their layer above these bits.
    pub const ROW_BITS: u32 = 24;

    /// The stack's number for a row of this layer's policy.
    pub const fn row(self, row: u32) -> u32 {
        (self.0 as u32) << Self::ROW_BITS | row
    }

    /// The layer of a stack's row, and the row within that layer's policy.
    pub const fn split(row: u32) -> (Self, u32) {
        (Self(row.to_be_bytes()[0]), row & ((1 << Self::ROW_BITS) - 1))
    }
}

/// A grant's policy with the guardrails on its server. Cloning it is cheap.
#[derive(Clone, Debug)]
pub struct PolicyStack {
    own: Arc<Policy>,
    surroundings: Option<Arc<StackSurroundings>>,
}

#[derive(Debug)]
struct StackSurroundings {
    namespace: Option<String>,
    guardrails: Vec<Guardrail>,
    former_marks: Vec<FormerMark>,
}

impl From<Arc<Policy>> for PolicyStack {
    fn from(own: Arc<Policy>) -> Self {
        Self { own, surroundings: None }
    }
}

impl PolicyStack {
    /// `namespace` is that of the team of the grant's policy, whose sets and marks are then the
    /// team's.
    pub fn new(own: Arc<Policy>, namespace: Option<String>, guardrails: Vec<Guardrail>) -> Self {
        Self::after_moves(own, namespace, guardrails, Vec::new())
    }

    /// Like [`Self::new`], for a policy that still finds marks from before it has moved.
    pub fn after_moves(
        own: Arc<Policy>,
        namespace: Option<String>,
        guardrails: Vec<Guardrail>,
        former_marks: Vec<FormerMark>,
    ) -> Self {
        let is_alone = namespace.is_none() && guardrails.is_empty() && former_marks.is_empty();
        let surroundings = || Arc::new(StackSurroundings { namespace, guardrails, former_marks });
        Self { own, surroundings: (!is_alone).then(surroundings) }
    }

    /// The same stack with another policy in one layer.
    #[must_use]
    pub fn replacing(&self, layer: StackLayer, policy: Arc<Policy>) -> Self {
        let mut own = Arc::clone(&self.own);
        let mut guardrails = self.guardrails().to_vec();
        let at = usize::from(layer.0).checked_sub(1);
        *at.and_then(|at| guardrails.get_mut(at)).map_or(&mut own, |it| &mut it.policy) = policy;
        let namespace = self.namespace().map(String::from);
        Self::after_moves(own, namespace, guardrails, self.former_marks().to_vec())
    }

    /// The grant's own policy.
    pub fn own(&self) -> &Arc<Policy> {
        &self.own
    }

    /// The team's name, with a number after a dot if a removed team had that name.
    pub fn namespace(&self) -> Option<&str> {
        self.surroundings.as_ref()?.namespace.as_deref()
    }

    pub fn team(&self) -> Option<&str> {
        self.namespace()?.split('.').next()
    }

    fn former_marks(&self) -> &[FormerMark] {
        self.surroundings.as_ref().map_or(&[], |it| &it.former_marks)
    }

    pub fn guardrails(&self) -> &[Guardrail] {
        self.surroundings.as_ref().map_or(&[], |it| &it.guardrails)
    }

    /// `None` for the grant's own policy.
    pub fn guardrail(&self, layer: StackLayer) -> Option<&Guardrail> {
        self.guardrails().get(usize::from(layer.0).checked_sub(1)?)
    }

    pub fn policy(&self, layer: StackLayer) -> &Policy {
        self.guardrail(layer).map_or(&self.own, |it| &it.policy)
    }

    /// The grant's own policy, then each guardrail.
    pub fn policies(&self) -> impl Iterator<Item = &Policy> + Clone {
        core::iter::once(&*self.own).chain(self.guardrails().iter().map(|it| &*it.policy))
    }

    fn guardrail_layers(&self) -> impl Iterator<Item = (StackLayer, &Policy)> {
        self.guardrails().iter().zip(1..).map(|(it, at)| (StackLayer(at), &*it.policy))
    }

    /// Decides a tool call. A permit's rows are the stack's. A denial's are those of the layer that
    /// comes with it.
    #[inline]
    pub fn decide_with(
        &self,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
        inputs: &CallInputs,
    ) -> (Verdict, StackLayer) {
        let own = self.own.decide_with(tool, arguments, pin, inputs);
        match self.surroundings {
            None => (own, StackLayer::OWN),
            Some(_) => self.add_guardrails(own, tool, arguments, pin, inputs),
        }
    }

    fn add_guardrails(
        &self,
        own: Verdict,
        tool: &str,
        arguments: Option<Value<'_>>,
        pin: Pin<'_>,
        inputs: &CallInputs,
    ) -> (Verdict, StackLayer) {
        // Any other denial would tell the agent that the tool exists.
        if let Some((layer, _)) = self.guardrail_layers().find(|(_, it)| it.hides(tool)) {
            return (Verdict::Deny(Cause::Hidden), layer);
        }
        let Verdict::Allow(mut permit) = own else {
            return (own, StackLayer::OWN);
        };
        self.qualify_names(&mut permit);
        // A server that ignores letter case would run the tool that the guardrail restricts.
        if matches!(pin, Pin::Unlisted)
            && let Some((layer, _)) = self.guardrail_layers().find(|(_, it)| it.respells(tool))
        {
            return (Verdict::Deny(Cause::Pin { changed: false }), layer);
        }
        // Whether a tool must be listed is for the grant's own policy to say.
        let pin = Pin::Free(pin.schema());
        for (layer, policy) in self.guardrail_layers() {
            match policy.decide_with(tool, arguments, pin, &inputs_for(policy, self, inputs)) {
                Verdict::Allow(mut more) => {
                    let earlier = permit.marks.len();
                    for mut marks in core::mem::take(&mut more.marks) {
                        leave_once(permit.marks.iter_mut().take(earlier), &mut marks);
                        if !permit.has_room_for(&marks) {
                            return (
                                Verdict::Deny(Cause::Rule {
                                    rule: marks.rule,
                                    indeterminate: true,
                                }),
                                layer,
                            );
                        }
                        permit.marks.push(CallMarks { rule: layer.row(marks.rule), ..marks });
                    }
                    permit.add(layer, more);
                }
                denied @ Verdict::Deny(_) => return (denied, layer),
            }
        }
        // A record has no room for more reservations, and a charge without an amount denies.
        if permit.charges.len() > LIMITS_PER_CALL {
            permit.charges.drain(LIMITS_PER_CALL - 1..permit.charges.len() - 1);
            permit.charges.iter_mut().rev().take(1).for_each(|last| last.amount = None);
        }
        (Verdict::Allow(permit), StackLayer::OWN)
    }

    /// Gives the sets and marks of the grant's own policy the names under which they are stored.
    fn qualify_names(&self, permit: &mut Permit) {
        let stored = |namespace: Option<&str>, name: &str| {
            namespace.map_or_else(|| name.into(), |namespace| team_set(namespace, name))
        };
        for rule in &mut permit.deferred {
            if let Some((test, team)) = rule.values.as_mut().zip(self.team()) {
                test.move_to_team(team);
            }
            if let Some(marks) = rule.marked.as_mut().map(|test| &mut test.marks) {
                let former = self.former_marks().iter().filter(|it| it.name == marks.name);
                marks.former_names =
                    former.map(|it| stored(it.namespace.as_deref(), &it.name)).collect();
                marks.name = stored(self.namespace(), &marks.name);
            }
        }
        for marks in &mut permit.marks {
            marks.name = stored(self.namespace(), &marks.name);
        }
    }

    /// See [`Policy::objections`]. The rows are the stack's.
    pub fn objections(
        &self,
        decision: (&Verdict, StackLayer),
        tool: &str,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
    ) -> Vec<(u32, String)> {
        let (verdict, layer) = decision;
        let of_row = |row| {
            let (layer, own_row) = StackLayer::split(row);
            let policy = Some(self.policy(layer)).filter(|it| it.has_objections())?;
            let inputs = inputs_for(policy, self, inputs);
            Some((row, policy.objection(own_row, tool, arguments, &inputs)?))
        };
        match verdict {
            Verdict::Allow(permit) => {
                permit.deferred().iter().filter_map(|it| of_row(it.rule)).collect()
            }
            Verdict::Deny(Cause::Rule { rule, .. }) => Vec::from_iter(of_row(layer.row(*rule))),
            Verdict::Deny(_) => Vec::new(),
        }
    }

    /// See [`Policy::denial_reason`]. The row is the stack's.
    pub fn denial_reason(
        &self,
        row: u32,
        tool: &str,
        arguments: Option<Value<'_>>,
        inputs: &CallInputs,
    ) -> Option<String> {
        let (layer, own_row) = StackLayer::split(row);
        let policy = self.policy(layer);
        policy.denial_reason(own_row, tool, arguments, &inputs_for(policy, self, inputs))
    }

    /// The guardrail that denies a method. It denies only those that its `methods.deny` names.
    pub fn guardrail_against(&self, method: &str) -> Option<StackLayer> {
        self.guardrail_layers().find(|(_, it)| it.denies_by_name(method)).map(|(layer, _)| layer)
    }

    /// See [`Policy::method`].
    pub fn method(&self, name: &str) -> MethodDecision {
        self.guardrail_against(name).map_or_else(|| self.own.method(name), |_| NAMED_METHOD)
    }

    /// See [`Policy::server_request`].
    pub fn server_request(&self, name: &str) -> MethodDecision {
        self.guardrail_against(name).map_or_else(|| self.own.server_request(name), |_| NAMED_METHOD)
    }

    /// See [`Policy::page`].
    pub fn page(&self, tool: &str) -> MethodDecision {
        if self.guardrail_against("resources/read").is_some() {
            return NAMED_METHOD;
        }
        if self.guardrail_layers().all(|(_, it)| it.offers(tool)) {
            self.own.page(tool)
        } else {
            self.own.method("resources/read")
        }
    }

    /// Whether `tools/list` shows the tool.
    pub fn shows(&self, tool: &str) -> bool {
        self.policies().all(|it| it.shows(tool))
    }

    /// The rules and labels for a tool's responses; without a tool, only those under `*`.
    #[inline]
    pub fn inspection<'a>(&'a self, tool: Option<&'a str>) -> Inspection<'a> {
        self.own.inspection(tool).with_guardrails(self.guardrails(), self.namespace().is_some())
    }

    /// See [`Policy::trusted_values`]. A guardrail has none.
    pub fn trusted_values(
        &self,
        tool: &str,
        response: &[u8],
        owner: Option<&str>,
    ) -> Vec<(SetDefinition, BTreeSet<String>)> {
        let own = self.own.trusted_values(tool, response, owner).into_iter();
        own.map(|(set, values)| (set.of_team(self.team()), values)).collect()
    }

    pub fn rule(&self, row: u32) -> Option<&RuleRow> {
        let (layer, row) = StackLayer::split(row);
        self.policy(layer).rules().get(row as usize)
    }

    pub fn limit(&self, row: u32) -> Option<&LimitRow> {
        let (layer, row) = StackLayer::split(row);
        self.policy(layer).limits().get(row as usize)
    }

    /// The name that records give to a rule of this layer's policy.
    pub fn rule_name(&self, layer: StackLayer, rule: &str) -> String {
        self.guardrail(layer).map_or_else(|| rule.into(), |guardrail| guardrail.rule_name(rule))
    }

    pub fn name_of_rule(&self, row: u32) -> String {
        self.rule_name(StackLayer::split(row).0, self.rule(row).map_or("", |it| &it.rule))
    }

    pub fn name_of_limit(&self, row: u32) -> String {
        self.rule_name(StackLayer::split(row).0, self.limit(row).map_or("", |it| &it.rule))
    }

    /// The approvers that a deferred rule names, if it names any.
    pub fn approvers_of(&self, rule: &Deferred) -> Option<&ApproverList> {
        self.policy(StackLayer::split(rule.rule).0).approvers_of(rule.ask?)
    }

    /// The rules that lock a grant or its user, each with the stack's number for it.
    pub fn auto_locks(&self) -> impl Iterator<Item = (u32, &AutoLock)> {
        self.policies().zip(0..).flat_map(|(policy, at)| {
            policy.auto_locks().iter().map(move |rule| (StackLayer(at).row(rule.index), rule))
        })
    }

    /// See [`Policy::possible_charges`].
    pub fn possible_charges(&self, tool: &str) -> Vec<Charge> {
        let mut permit = Permit::new(self.own.possible_charges(tool));
        for (layer, policy) in self.guardrail_layers() {
            permit.add(layer, Permit::new(policy.possible_charges(tool)));
        }
        permit.charges
    }

    /// See [`Policy::substitute_arguments`].
    pub fn substitute_arguments(
        &self,
        tool: &str,
        keys: Option<&[String]>,
        clear: &[(String, String)],
    ) -> Option<String> {
        let each = self.policies().map(|it| it.substitute_arguments(tool, keys, clear));
        // A policy that denies the tool outright needs no arguments, and gives an empty object.
        each.collect::<Option<Vec<_>>>()?.into_iter().max_by_key(String::len)
    }

    pub fn controls_tools(&self) -> bool {
        self.policies().any(Policy::controls_tools)
    }

    pub fn needs_schema(&self, tool: &str) -> bool {
        self.policies().any(|it| it.needs_schema(tool))
    }

    pub fn call_cost(&self, tool: &str, bytes: usize) -> Duration {
        self.policies().map(|it| it.call_cost(tool, bytes)).sum()
    }

    /// Like [`Self::call_cost`], but closer if that is above `limit`. Takes at most that long.
    pub fn estimate_call(&self, tool: &str, arguments: Value<'_>, limit: Duration) -> CallEstimate {
        let worst = self.call_cost(tool, arguments.span().len());
        if worst <= limit {
            return worst.into();
        }
        let plans = self.policies().flat_map(|it| it.plan(tool).into_iter().chain([&it.star]));
        cost::of_scanned_call(worst, plans.flat_map(Plan::conditions), arguments, limit)
    }

    pub fn reads_inputs(&self) -> bool {
        self.policies().any(Policy::reads_inputs)
    }

    /// See [`Policy::needed_inputs`].
    pub fn needed_inputs(&self, tool: &str) -> NeededInputs<'_> {
        let mut all = NeededInputs::default();
        for needed in self.policies().map(|it| it.needed_inputs(tool)) {
            all.groups |= needed.groups;
            all.time |= needed.time;
            all.claims.extend(needed.claims);
        }
        all
    }

    /// See [`Policy::relevant_groups`].
    pub fn relevant_groups(
        &self,
        tool: &str,
        arguments: Option<Value<'_>>,
        groups: &[String],
    ) -> Vec<String> {
        let all = self.policies().flat_map(|it| it.relevant_groups(tool, arguments, groups));
        BTreeSet::from_iter(all).into_iter().collect()
    }

    /// The time in the zone of the first policy that has one.
    pub fn local_time(&self, micros: u64) -> Option<LocalTime> {
        self.first_with_zone()?.local_time(micros)
    }

    fn first_with_zone(&self) -> Option<&Policy> {
        self.policies().find(|it| it.time_zone.is_some())
    }

    /// Whether the stacks have the same policies.
    pub fn is_same(&self, other: &Self) -> bool {
        self.policies().map(Policy::digest).eq(other.policies().map(Policy::digest))
    }
}

/// A mark that several policies leave is left once, with the longer lifetime. Twice, it would make
/// the call a duplicate of itself.
fn leave_once<'m>(earlier: impl Iterator<Item = &'m mut CallMarks>, new: &mut CallMarks) {
    for old in earlier {
        if old.name != new.name {
            continue;
        }
        let (shorter, longer) = if old.expires_seconds < new.expires_seconds {
            (&mut old.values, &new.values)
        } else {
            (&mut new.values, &old.values)
        };
        for value in longer {
            if let Some(at) = shorter.iter().position(|it| it == value) {
                shorter.remove(at);
            }
        }
    }
}

const NAMED_METHOD: MethodDecision = MethodDecision::Deny(Cause::Method { listed: true });

/// The inputs have the time in one zone. Each further policy reads the same instant in its own.
fn inputs_for<'i>(
    policy: &Policy,
    stack: &PolicyStack,
    inputs: &'i CallInputs,
) -> Cow<'i, CallInputs> {
    let is_first = || stack.first_with_zone().is_some_and(|first| core::ptr::eq(first, policy));
    match inputs.time {
        Some(time) if policy.time_zone.is_some() && !is_first() => {
            Cow::Owned(CallInputs { time: policy.local_time(time.micros()), ..inputs.clone() })
        }
        Some(_) | None => Cow::Borrowed(inputs),
    }
}

impl Permit {
    /// Adds what a guardrail's permit requires.
    fn add(&mut self, layer: StackLayer, more: Self) {
        let charges = more.charges.into_iter();
        self.charges.extend(charges.map(|it| Charge { limit: layer.row(it.limit), ..it }));
        self.deferred.extend(more.deferred.into_iter().map(|rule| Deferred {
            rule: layer.row(rule.rule),
            limit: rule.limit.map(|row| layer.row(row)),
            ..rule
        }));
    }
}
