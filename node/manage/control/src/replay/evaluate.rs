//! Policy replay: evaluates recorded calls against a draft policy, with the code that evaluates
//! live calls.

mod limits;
mod locks;

use std::collections::HashMap;
use std::rc::Rc;

use serde::Deserialize;

use tollbook_audit::hex;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{
    CallInputs, Cause, Deferred, LimitCause, Pin, Policy, Schema, ToolDefinition, Verdict,
};

use tollbook_state::command::{GrantId, Micros, ServerId};

use self::limits::{LimitReplay, Room};
use self::locks::LockReplay;
use super::subject::ReplaySubject;
use tollbook_audit::namespaces::Namespace;
use tollbook_gate::known::ValueKeys;
use tollbook_state::command::PolicyDigest;

/// The fields of an intent or an outcome that a replay reads.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RecordedCall {
    pub(super) call: String,
    pub(super) t: u64,
    pub(super) node: u32,
    pub(super) grant: String,
    pub(super) label: String,
    pub(super) tool: Option<String>,
    pub(super) rule: Option<String>,
    pub(super) commitments: Vec<(String, String)>,
    policy: Option<RecordedPolicy>,
    owner: Option<String>,
    server: String,
    tool_definition: Option<String>,
    reservations: Vec<RecordedCharge>,
    refunds: Vec<RecordedCharge>,
    argument_keys: Vec<String>,
    argument_keys_more: u64,
    clear: Vec<(String, String)>,
    resumes: Option<String>,
    status: Option<String>,
    cause: Option<String>,
    payload_missing: Option<String>,
    pub(super) method: String,
    reason: Option<String>,
    request: Option<String>,
    prompt: Option<String>,
    shadow: Option<String>,
    shadow_rule: Option<String>,
    shadow_of: Option<String>,
    guardrails: Vec<(String, String)>,
    checks: Vec<(String, String)>,
}

#[derive(Debug, Deserialize)]
struct RecordedPolicy {
    name: String,
}

#[derive(Debug, Deserialize)]
struct RecordedCharge {
    counter: String,
    window: String,
    scope: String,
    amount: u64,
}

impl RecordedCall {
    /// Whether this is a tool call that was evaluated by the subject.
    pub(super) fn is_under(&self, subject: &ReplaySubject) -> bool {
        self.tool.is_some() && self.names_policy(subject)
    }

    /// Whether this call, of any method, was evaluated by the subject.
    pub(super) fn names_policy(&self, subject: &ReplaySubject) -> bool {
        let is_named = match subject.is_guardrail {
            true => self.guardrails.iter().any(|(name, _)| *name == subject.name),
            false => self.policy.as_ref().is_some_and(|policy| policy.name == subject.name),
        };
        is_named && subject.covers_server(&self.server)
    }

    fn is_locked(&self) -> bool {
        self.reason.as_deref() == Some("locked")
    }

    /// `allow`, `deny`, or `ask` if the call needed approval, whether or not it had it.
    pub(super) fn decision(&self) -> &'static str {
        match (&self.rule, self.reason.as_deref()) {
            (None, _) if self.request.is_none() && self.prompt.is_none() => "allow",
            (None, _) | (Some(_), Some("ask" | "refused")) => "ask",
            (Some(_), _) => "deny",
        }
    }
}

/// A draft policy's decision on a recorded call.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DraftDecision {
    /// The draft allows the call.
    Passes,
    /// This rule denies it.
    Denied(String),
    /// The replay is inconclusive, for this reason.
    Unknown(&'static str),
}

/// Replays calls against one draft, and tracks their use of its rate limits and quotas.
#[derive(Debug)]
pub(super) struct Replayer<'p> {
    subject: &'p ReplaySubject,
    draft: &'p Policy,
    /// The other guardrails, compiled.
    guardrails: HashMap<[u8; 32], Option<Rc<Policy>>>,
    keys: ValueKeys,
    recount: LimitReplay<'p>,
    locks: LockReplay,
    /// Compiled schemas by definition hash. `None` if the schema cannot be used.
    schemas: HashMap<String, Option<Schema>>,
}

impl<'p> Replayer<'p> {
    /// All counters begin at 0.
    pub(super) fn new(subject: &'p ReplaySubject, draft: &'p Policy, keys: ValueKeys) -> Self {
        Self {
            subject,
            draft,
            guardrails: HashMap::new(),
            keys,
            recount: LimitReplay::new(draft, subject.namespace()),
            locks: LockReplay::default(),
            schemas: HashMap::new(),
        }
    }

    /// The time from which calls must be replayed for the counters to be correct at `since`.
    pub(super) fn begins(&self, since: Micros) -> Micros {
        self.recount.begins(since)
    }

    /// The number of locks that the draft would have placed so far.
    pub(super) const fn locks_placed(&self) -> u64 {
        self.locks.placed
    }

    /// Takes note of an outcome, or of a call under another policy, which may share a counter.
    pub(super) fn observe(&mut self, record: &RecordedCall) {
        self.recount.observe(record);
    }

    /// Evaluates the next call. `kept` has its arguments, if they match its commitment.
    pub(super) fn evaluate(&mut self, call: &RecordedCall, kept: Option<String>) -> DraftDecision {
        let draft = self.draft;
        let tool = call.tool.as_deref().unwrap_or_default();
        if let Some(rule) = self.locks.denies(draft, call) {
            return DraftDecision::Denied(rule);
        }
        if let Some(rule) = call
            .rule
            .as_ref()
            .filter(|rule| rule.starts_with("/pin/") || self.subject.is_foreign_rule(rule))
        {
            return DraftDecision::Denied(rule.clone());
        }
        // The recorded denial has ended the evaluation before the other guardrails.
        if let Some(decision) =
            call.rule.as_ref().and_then(|_| self.by_guardrails(call, tool, kept.as_deref()))
        {
            return decision;
        }
        let namespace = self.subject.namespace();
        let permit = match self.decide(draft, call, tool, kept) {
            Ok(Verdict::Allow(permit)) => permit,
            Ok(Verdict::Deny(cause)) => {
                if !matches!(cause, Cause::Schema { misfit: None, .. }) {
                    self.locks.count(draft, call);
                }
                return DraftDecision::Denied(namespace.rule(&draft.explain(cause, tool).rule));
            }
            Err(why) => {
                self.recount.charge(call, &draft.possible_charges(tool), false);
                return DraftDecision::Unknown(why);
            }
        };
        if call.payload_missing.is_some() && draft.capture(Some(tool)).required {
            return DraftDecision::Denied("/audit/required".to_owned());
        }
        let doubt = match self.recount.room(call, permit.charges()) {
            Room::None(limit) => {
                return DraftDecision::Denied(
                    namespace.rule(&draft.explain_limit(limit, LimitCause::Spent).rule),
                );
            }
            _ if let Some(doubt) =
                permit.deferred().iter().find_map(|rule| self.doubt(call, rule)) =>
            {
                Some(doubt)
            }
            Room::Ask(_) => Some("it exceeds a limit that asks for approval"),
            Room::Unknown => Some("a limit depends on other inconclusive calls"),
            Room::Enough => None,
        };
        self.recount.charge(call, permit.charges(), doubt.is_none());
        doubt.map_or(DraftDecision::Passes, DraftDecision::Unknown)
    }

    /// The decision of the server's guardrails, other than the draft, if one of them denies.
    fn by_guardrails(
        &mut self,
        call: &RecordedCall,
        tool: &str,
        kept: Option<&str>,
    ) -> Option<DraftDecision> {
        let server = ServerId(uuid::Uuid::try_parse(&call.server).ok()?.into_bytes());
        let others: Vec<(String, PolicyDigest)> = self.keys.replica.read(|state| {
            let all = state.guardrails_on(server).into_iter();
            all.filter(|it| it.name != self.subject.name)
                .map(|it| (it.name.clone(), it.digest))
                .collect()
        });
        for (name, digest) in others {
            let text =
                || self.keys.replica.read(|state| Some(state.policies.get(&name)?.text.clone()));
            let load = || tollbook_policy::load(&text()?).ok().map(Rc::new);
            let policy = self.guardrails.entry(digest.0).or_insert_with(load).clone()?;
            match self.decide(&policy, call, tool, kept.map(str::to_owned)) {
                Ok(Verdict::Allow(_)) => {}
                Ok(Verdict::Deny(cause)) => {
                    let rule = policy.explain(cause, tool).rule;
                    return Some(DraftDecision::Denied(Namespace::Guardrail(&name).rule(&rule)));
                }
                Err(why) => return Some(DraftDecision::Unknown(why)),
            }
        }
        None
    }

    /// Why a deferred rule may match. Values are looked up in the sets as they are now, and a
    /// check's recorded decision stands.
    fn doubt(&self, call: &RecordedCall, rule: &Deferred) -> Option<&'static str> {
        if let Some(question) = &rule.check {
            let mut decisions =
                call.checks.iter().filter(|(name, _)| *name == question.check).peekable();
            let has_allowed =
                decisions.peek().is_some() && decisions.all(|(_, verdict)| verdict == "allow");
            return (!has_allowed).then_some("it depends on an external check");
        } else if rule.marked.is_some() {
            return Some("it depends on marks");
        }
        let Some(test) = &rule.values else {
            return rule.limit.is_none().then_some("it depends on `seen` or `ask`");
        };
        let grant = call.grant.as_bytes().try_into().map(GrantId);
        let mut test = test.clone();
        if let Some(team) = &self.subject.team {
            test.move_to_team(team);
        }
        let is_known = grant.is_ok_and(|grant| self.keys.knows_all(&grant, &test));
        (!is_known).then_some("it has a value that is not known")
    }

    /// Takes the next call's recorded shadow decision, and counts the limits of the draft, which is
    /// that shadow. Gives the decision and its rule; none if the shadow did not evaluate the call.
    pub(super) fn shadowed(&mut self, call: &RecordedCall) -> Option<(String, Option<String>)> {
        if let Some(rule) = self.locks.denies(self.draft, call) {
            return Some(("deny".to_owned(), Some(rule)));
        }
        // A call has one shadow decision, which may be that of another policy's shadow.
        let own = self.subject.is_guardrail.then_some(&self.subject.name);
        if call.shadow_of.as_ref() != own {
            return None;
        }
        // A shadow is evaluated without the other policies' limits.
        if call.rule.as_deref().is_some_and(|rule| self.subject.is_foreign_rule(rule))
            && call.reason.as_deref() == Some("limit")
        {
            return Some(("deny".to_owned(), call.rule.clone()));
        }
        let is_counted = |rule: &str| {
            !rule.starts_with("/pin/") && self.draft.limits().iter().all(|it| it.rule != rule)
        };
        if call.shadow.as_deref() == Some("deny")
            && call.shadow_rule.as_deref().is_some_and(is_counted)
        {
            self.locks.count(self.draft, call);
        }
        let charges = call.tool.as_deref().map(|tool| self.draft.possible_charges(tool));
        let charges = charges.unwrap_or_default();
        let decision = call.shadow.as_deref();
        if decision != Some("allow") {
            if decision != Some("deny") {
                self.recount.charge(call, &charges, false);
            }
            return Some((decision?.to_owned(), call.shadow_rule.clone()));
        }
        let (counted, unread): (Vec<_>, Vec<_>) =
            charges.iter().partition(|it| it.amount.is_some());
        let rule = |limit| Some(self.draft.explain_limit(limit, LimitCause::Spent).rule);
        let doubt = match self.recount.room(call, &counted) {
            Room::None(limit) => return Some(("deny".to_owned(), rule(limit))),
            Room::Ask(limit) => {
                let rule = rule(limit);
                self.recount.charge(call, &charges, false);
                return Some(("ask".to_owned(), rule));
            }
            Room::Unknown => unread.iter().chain(&counted).next(),
            Room::Enough => unread.first(),
        };
        let rule = doubt.and_then(|charge| rule(charge.limit));
        self.recount.charge(call, &charges, doubt.is_none());
        Some((doubt.map_or("allow", |_| "unknown").to_owned(), rule))
    }

    fn decide(
        &mut self,
        draft: &Policy,
        call: &RecordedCall,
        tool: &str,
        kept: Option<String>,
    ) -> Result<Verdict, &'static str> {
        let is_cut = |text: &str| text.ends_with('…');
        if is_cut(tool) {
            return Err("the tool name is truncated in the audit log");
        }
        let has_keys =
            call.argument_keys_more == 0 && !call.argument_keys.iter().any(|key| is_cut(key));
        let text = kept.or_else(|| {
            draft.substitute_arguments(tool, has_keys.then_some(&call.argument_keys), &call.clear)
        });
        let json = text
            .and_then(|text| parse(text, &ProfileLimits::CALL).ok())
            .filter(|json| !draft.reads_omitted(tool, json.root()))
            .ok_or("the arguments were not retained")?;
        let inputs = self.inputs(draft, call, tool)?;
        let schema = match &call.tool_definition {
            Some(hash) if draft.needs_schema(tool) && draft.shows(tool) => {
                self.schema(&call.server, tool, hash)?
            }
            Some(_) | None => None,
        };
        Ok(draft.decide_with(tool, Some(json.root()), Pin::Free(schema), &inputs))
    }

    /// A record has only the groups and claims that its own policy read. So the groups are those of
    /// today, and a rule on claims is inconclusive.
    fn inputs(
        &self,
        draft: &Policy,
        call: &RecordedCall,
        tool: &str,
    ) -> Result<CallInputs, &'static str> {
        let needed = draft.needed_inputs(tool);
        if !needed.claims.is_empty() && draft.shows(tool) {
            return Err("it depends on the caller's claims");
        }
        let owner = call.owner.as_deref().filter(|owner| !owner.is_empty());
        let replica = &self.keys.replica;
        Ok(CallInputs {
            name: owner.map(String::from),
            groups: replica
                .read(|state| state.groups_for_rules(if needed.groups { owner } else { None })),
            claims: None,
            time: draft.local_time(call.t),
            // A draft would be applied today, under the newest edition.
            ..CallInputs::default()
        })
    }

    fn schema(
        &mut self,
        server: &str,
        tool: &str,
        hash: &str,
    ) -> Result<Option<&Schema>, &'static str> {
        if !self.schemas.contains_key(hash) {
            let server = ServerId(uuid::Uuid::try_parse(server).unwrap_or_default().into_bytes());
            let text = self.keys.replica.read(|state| {
                let mut accepted = state.tools.accepted_of(state.tools.get(server, tool)?);
                accepted.find(|one| hex(&one.hash) == hash)?.text.clone()
            });
            let definition = text
                .and_then(ToolDefinition::read)
                .ok_or("the tool definition has changed since the call")?;
            let schema = definition
                .input_schema()
                .and_then(|schema| Schema::compile(schema.raw(), &mut 0).ok());
            self.schemas.insert(hash.to_owned(), schema);
        }
        Ok(self.schemas.get(hash).and_then(Option::as_ref))
    }
}
