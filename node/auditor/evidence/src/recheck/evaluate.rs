//! Evaluates one call again, under the policy and the tool definition that its record names.

use std::collections::HashMap;
use std::sync::Arc;

use tollbook_audit::commitment::{ARGUMENTS, commit};
use tollbook_audit::{hex, unhex};
use tollbook_policy::PolicyStack;
use tollbook_policy::StackLayer;
use tollbook_policy::json::{self, Json, TapeBuffers};
use tollbook_policy::{
    Cause, ConditionEdition, MethodDecision, Permit, Pin, Policy, Schema, ToolDefinition, Verdict,
    call_digest,
};
use tollbook_state::command::RELEASE_2_0;

use super::inputs;
use super::records::{CUT, CheckedIntent};
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::calls::PayloadLine;
use crate::history::{ANY_SIZE, History, ObjectKind, TextKind};

/// The capacity of each cache of compiled policies or definitions. A full cache is cleared.
const COMPILED_MAX: usize = 4096;
/// A call that was evaluated just before a server's first tool list, or before pinning was turned
/// on, can be recorded this long after it.
const IN_FLIGHT_US: u64 = 60_000_000;

/// A call's arguments as JSON text, or why they are unknown.
pub(crate) type CallArguments = Result<String, UncheckedReason>;

/// The arguments of a tool call, if the payload is the one that the signed record commits to.
pub(crate) fn arguments(intent: &CheckedIntent<'_>, payload: Option<PayloadLine>) -> CallArguments {
    if !intent.has_arguments() {
        return Ok("{}".to_owned());
    }
    let payload = if intent.payload.stored.is_some() { payload } else { None };
    let Some(payload) = payload else {
        return Err(match intent.payload.missing.as_deref() {
            Some("too_large" | "over_budget") => UncheckedReason::TooLarge,
            Some(_) => UncheckedReason::Erased,
            None if intent.payload.stored.is_some() => UncheckedReason::NotExported,
            None => UncheckedReason::NotCaptured,
        });
    };
    let Some(value) = payload.value else {
        return Err(match payload.missing.as_deref() {
            Some("erased") => UncheckedReason::Erased,
            Some("expired") => UncheckedReason::Expired,
            Some(_) | None => UncheckedReason::PayloadLost,
        });
    };
    let opening = payload.opening.as_deref().and_then(unhex);
    let commitment = opening.map(|opening| commit(&opening, value.as_bytes()));
    if payload.path != ARGUMENTS || commitment.is_none() || commitment != intent.commitment() {
        return Err(UncheckedReason::PayloadMismatch);
    }
    Ok(value)
}

/// A digest of the arguments that ignores spacing and the order of keys.
pub(super) fn digest_of(arguments: &CallArguments) -> Option<[u8; 32]> {
    let arguments = arguments.as_ref().ok()?;
    let params = json::parse(format!("{{\"arguments\":{arguments}}}"), &ANY_SIZE).ok()?;
    Some(call_digest(params.root()))
}

#[derive(Debug)]
pub(super) struct RecordedDefinition {
    name: String,
    pub(super) schema: Option<Schema>,
}

#[derive(Debug)]
pub(super) struct CallEvaluator<'h> {
    pub(super) history: &'h History,
    /// By digest; `None` if the text is missing or has another digest.
    policies: HashMap<String, Option<Arc<Policy>>>,
    definitions: HashMap<String, Option<Arc<RecordedDefinition>>>,
    spare: TapeBuffers,
}

fn cached<T>(
    cache: &mut HashMap<String, Option<Arc<T>>>,
    digest: &str,
    compile: impl FnOnce() -> Option<T>,
) -> Option<Arc<T>> {
    if let Some(known) = cache.get(digest) {
        return known.as_ref().map(Arc::clone);
    }
    if cache.len() >= COMPILED_MAX {
        cache.clear();
    }
    let compiled = compile().map(Arc::new);
    cache.insert(digest.to_owned(), compiled.as_ref().map(Arc::clone));
    compiled
}

impl<'h> CallEvaluator<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        Self {
            history,
            policies: HashMap::new(),
            definitions: HashMap::new(),
            spare: TapeBuffers::default(),
        }
    }

    pub(super) fn policy(&mut self, digest: &str) -> Option<Arc<Policy>> {
        cached(&mut self.policies, digest, || {
            let text = self.history.text_of(TextKind::Policy, digest)?;
            tollbook_policy::load(text).ok().filter(|policy| hex(&policy.digest()) == digest)
        })
    }

    pub(super) fn definition(&mut self, digest: &str) -> Option<Arc<RecordedDefinition>> {
        cached(&mut self.definitions, digest, || {
            let text = self.history.text_of(TextKind::Tool, digest)?;
            let tool = ToolDefinition::read(text.to_owned());
            let tool = tool.filter(|tool| tool.hashes().iter().any(|hash| hex(hash) == digest))?;
            let compile = |schema: json::Value<'_>| Schema::compile(schema.raw(), &mut 0).ok();
            Some(RecordedDefinition {
                name: tool.name().into_owned(),
                schema: tool.input_schema().and_then(compile),
            })
        })
    }

    /// The policy's permit, unless it denies the call or cannot be evaluated.
    pub(super) fn permit(
        &mut self,
        call: (u64, &CheckedIntent<'_>),
        policy: &PolicyStack,
        arguments: CallArguments,
        found: &mut CallFindings,
    ) -> Option<Permit> {
        let (index, intent) = call;
        let Some(tool) = intent.tool.as_deref() else {
            return self.permit_for_method(intent, policy, found);
        };
        if tool.ends_with(CUT) {
            found.cannot_check(UncheckedReason::Unreadable);
            return None;
        }
        let definition = intent.tool_definition.as_deref().map(|digest| self.definition(digest));
        let definition = definition.map(|known| known.filter(|known| known.name == tool));
        let is_missing = matches!(definition, Some(None));
        if is_missing && policy.needs_schema(tool) && policy.shows(tool) {
            found.cannot_check(UncheckedReason::Definition);
            return None;
        }
        self.check_pinning(index, intent, policy, is_missing, found);
        let mut inputs = inputs::recorded(intent, policy, tool, found)?;
        let json = self.parse(intent, policy, arguments, found)?;
        let schema = definition.as_ref().and_then(|known| known.as_ref()?.schema.as_ref());
        let strictness = |verdict: &Verdict| match verdict {
            Verdict::Allow(permit) => permit.deferred().len(),
            Verdict::Deny(_) => usize::MAX,
        };
        let mut mildest: Option<(Verdict, _)> = None;
        for edition in self.editions(intent.t) {
            inputs.edition = edition;
            let decision = policy.decide_with(tool, Some(json.root()), Pin::Free(schema), &inputs);
            let found = strictness(&decision.0);
            if mildest.as_ref().is_none_or(|(verdict, _)| found < strictness(verdict)) {
                mildest = Some(decision);
            }
            if found == 0 {
                break;
            }
        }
        let (verdict, layer) = mildest?;
        self.spare.recycle(json);
        match verdict {
            Verdict::Allow(permit) => Some(permit),
            Verdict::Deny(cause) => {
                report_denial(policy, layer, tool, cause, found);
                None
            }
        }
    }

    /// Whether a call of this time was denied if its arguments were too large to capture.
    pub(crate) fn requires_capture(&self, t: u64) -> bool {
        self.history.cluster_version(t.saturating_sub(IN_FLIGHT_US)) >= Some(RELEASE_2_0)
    }

    /// The editions by which a call of this time may have been evaluated, newest first. There are
    /// several just after an upgrade, and if the records do not show the cluster version.
    fn editions(&self, t: u64) -> impl Iterator<Item = ConditionEdition> + use<> {
        let at = |t| self.history.cluster_version(t).map(ConditionEdition::of_cluster_version);
        let newest = at(t).unwrap_or_default();
        let oldest = at(t.saturating_sub(IN_FLIGHT_US)).unwrap_or(ConditionEdition::First);
        ConditionEdition::ALL.into_iter().rev().filter(move |it| (oldest..=newest).contains(it))
    }

    /// A request for an MCP Apps page has the definition of the tool that names the page.
    fn permit_for_method(
        &mut self,
        intent: &CheckedIntent<'_>,
        policy: &PolicyStack,
        found: &mut CallFindings,
    ) -> Option<Permit> {
        let page = if &*intent.method == "resources/read" {
            intent.tool_definition.as_deref()
        } else {
            None
        };
        let decision = match page.map(|digest| self.definition(digest)) {
            None => policy.method(&intent.method),
            Some(Some(tool)) => policy.page(&tool.name),
            Some(None) => {
                found.cannot_check(UncheckedReason::Definition);
                return None;
            }
        };
        match decision {
            MethodDecision::Allow(permit) => return Some(permit),
            MethodDecision::Pass => {}
            MethodDecision::Call | MethodDecision::Deny(_) | MethodDecision::Drop => {
                found.violates(ViolationKind::Rule, "the policy does not allow this method");
            }
        }
        None
    }

    /// The arguments, or a stand-in that the policy evaluates in the same way, if the record's keys
    /// and clear values are enough for that.
    fn parse(
        &mut self,
        intent: &CheckedIntent<'_>,
        policy: &PolicyStack,
        arguments: CallArguments,
        found: &mut CallFindings,
    ) -> Option<Json> {
        let tool = intent.tool.as_deref()?;
        let text = arguments.or_else(|reason| {
            if reason == UncheckedReason::PayloadMismatch {
                found.cannot_check(reason);
            }
            policy
                .substitute_arguments(tool, intent.keys().as_deref(), &intent.clear.to_vec())
                .ok_or(reason)
        });
        let json = text.and_then(|text| {
            json::read(text, &ANY_SIZE, &mut self.spare).map_err(|_| UncheckedReason::Unreadable)
        });
        let json = json.and_then(|json| {
            match policy.policies().any(|it| it.reads_omitted(tool, json.root())) {
                true if policy.capture(Some(tool)).omits => Err(UncheckedReason::Omitted),
                true | false => Ok(json),
            }
        });
        json.inspect_err(|reason| found.cannot_check(*reason)).ok()
    }

    /// Users can be shown different definitions of one tool, and no record says who saw which.
    /// So only a tool without any accepted definition is provably not callable.
    fn check_pinning(
        &self,
        index: u64,
        intent: &CheckedIntent<'_>,
        policy: &PolicyStack,
        is_text_missing: bool,
        found: &mut CallFindings,
    ) {
        let history = self.history;
        let server = &*intent.server;
        let tool = intent.tool.as_deref().unwrap_or_default();
        let is_pinned = history.is_pinned(server, index);
        if is_pinned == Some(false) {
            return;
        }
        if is_text_missing {
            found.cannot_check(UncheckedReason::Definition);
        }
        let needs_listing = intent.tool_definition.is_none()
            && matches!(
                policy.own().decide_pinned(tool, None, Pin::Unlisted),
                Verdict::Deny(Cause::Pin { .. })
            );
        if needs_listing {
            let listed = history.first_listed(server).filter(|listed| *listed <= intent.t);
            let pinned = history.changed_at(ObjectKind::Pinning, server, index);
            let since = listed.zip(pinned).map(|(listed, pinned)| listed.max(pinned));
            if is_pinned.is_some()
                && since.is_some_and(|t| t.saturating_add(IN_FLIGHT_US) < intent.t)
            {
                let reason = "the tool had no accepted definition, and the policy does not name it";
                return found.violates(ViolationKind::Tool, reason);
            }
            if listed.is_some() || !history.is_complete() || history.calls_known_from() > 0 {
                found.cannot_check(UncheckedReason::Pinning);
            }
        }
        if history.is_held(&[server, "/", tool].concat(), index) {
            found.cannot_check(UncheckedReason::Pinning);
        }
    }
}

pub(super) fn report_denial(
    policy: &PolicyStack,
    layer: StackLayer,
    tool: &str,
    cause: Cause,
    found: &mut CallFindings,
) {
    let rule = policy.rule_name(layer, &policy.policy(layer).explain(cause, tool).rule);
    let guardrail = policy.guardrail(layer).map(|it| format!("the guardrail `{}`", it.name));
    let subject = guardrail.as_deref().unwrap_or("the policy");
    let (kind, reason) = match cause {
        Cause::Hidden => (ViolationKind::Tool, format!("{subject} hides the tool")),
        Cause::Default | Cause::Pin { .. } => {
            (ViolationKind::Tool, format!("{subject} does not list the tool"))
        }
        Cause::Schema { misfit: Some(misfit), .. } => (
            ViolationKind::Schema,
            format!("the arguments do not fit the tool's schema (`{}`)", misfit.keyword),
        ),
        Cause::Schema { misfit: None, .. } => (
            ViolationKind::Schema,
            format!("the rule `{rule}` requires a schema, and the tool had none"),
        ),
        Cause::Method { .. } | Cause::NoPolicy | Cause::Rule { .. } => {
            (ViolationKind::Rule, format!("the rule `{rule}` denies it"))
        }
    };
    found.violates(kind, reason);
}
