//! Scenario tests: test cases with several grants and policies, tool results, elapsed time and
//! approvals.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use crate::scenario::{Effect, ScenarioCallResult, ScenarioDecision, ScenarioGateway};
use tollbook_api::OnChange;
use tollbook_audit::namespaces::guardrail_in;
use tollbook_base::units::read_duration;
use tollbook_policy::json::{Kind, Value};
use tollbook_policy::{Delivery, ToolDefinition};
use tollbook_policy::{Guardrail, Policy, guardrail_fault};

use super::super::coverage::Coverage;
use super::super::{StepResult, applicable, open_policy};
use super::{CaseReader, Expect, TestCase};
use crate::commands::policy::call::CallEvaluation;

const UNAUTHORISED: &str = "unauthorised";
const EFFECTS: [&str; 3] = ["done", "void", "not_allowed"];
/// The key that identifies each kind of step.
const STEPS: [&str; 10] =
    ["by", "wait", "approve", "refuse", "review", "apply", "list", "accept", "revoke", "add"];

/// The state of a running scenario.
#[derive(Default)]
struct ScenarioState {
    stage: ScenarioGateway,
    /// Each policy's file, by name. `None` for an inline policy.
    policies: BTreeMap<String, Option<PathBuf>>,
    /// Each grant's policy, by grant name.
    grants: BTreeMap<String, String>,
    servers: BTreeSet<String>,
    /// For each call's step number, the ID of the approval request that it created; empty if none.
    requests: BTreeMap<usize, String>,
}

/// What a policy is in a test file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PolicyRole {
    Guardrail,
    /// The tests must cover its rules.
    Tested,
}

impl<'d> CaseReader<'d> {
    pub(super) fn story(&mut self, value: Value<'d>) -> Option<TestCase> {
        let known = ["name", "policies", "grants", "steps", "tools", "on_change"];
        let [name, policies, grants, steps, tools, modes] =
            self.fields(value, "a scenario", known, 4)?;
        let mut story = ScenarioState::default();
        for guardrail in &self.guardrails {
            story.stage.add_guardrail(&guardrail.name, Arc::clone(&guardrail.policy));
        }
        for (name, document) in self.members(policies?, "`policies`") {
            self.apply(&mut story, name, document)?;
        }
        for (server, mode) in modes.map(|all| self.members(all, "`on_change`")).unwrap_or_default()
        {
            let mode = self.word(mode, "a mode", OnChange::ALL.map(OnChange::name))?;
            story
                .stage
                .add_server(&server, OnChange::ALL.into_iter().find(|one| one.name() == mode)?);
        }
        for (name, grant) in self.members(grants?, "`grants`") {
            self.grant(&mut story, name, grant)?;
        }
        for (server, list) in tools.map(|all| self.members(all, "`tools`")).unwrap_or_default() {
            story.stage.add_server(&server, OnChange::Hold);
            story.stage.list(&server, self.definitions(list)?);
            story.stage.accept(&server, None);
            story.servers.insert(server);
        }
        for (server, _) in modes.into_iter().flat_map(Value::entries) {
            self.named(server, "server", |name| story.servers.contains(name))?;
        }
        let steps = (1..).zip(self.list(steps?, "`steps`"));
        let played: Vec<_> =
            steps.map(|(number, step)| self.play(&mut story, number, step)).collect();
        Some(TestCase {
            name: self.text(name?, "`name`")?.into_owned(),
            line: self.line(value),
            steps: Vec::new(),
            played: played.into_iter().collect::<Option<_>>()?,
        })
    }

    /// Reports `fault` unless the value at `at` meets a requirement.
    fn require(&mut self, is_met: bool, at: Value<'d>, fault: &str) -> Option<()> {
        if is_met { Some(()) } else { self.or_error(None, at, fault) }
    }

    /// Returns `read`, and reports `fault` if it is `None`.
    fn or_error<T>(&mut self, read: Option<T>, at: Value<'d>, fault: &str) -> Option<T> {
        if read.is_none() {
            self.error("TB-TEST-VALUE", at, fault.to_owned(), None);
        }
        read
    }

    fn members(&mut self, object: Value<'d>, what: &str) -> Vec<(String, Value<'d>)> {
        if object.kind() != Kind::Object {
            self.wrong_type(object, what, "an object");
        }
        object
            .entries()
            .filter_map(|(key, value)| Some((key.as_str()?.into_owned(), value)))
            .collect()
    }

    fn named(
        &mut self,
        value: Value<'d>,
        what: &str,
        is_known: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let name = value.as_str().filter(|name| is_known(name)).map(String::from);
        self.or_error(name, value, &format!("the scenario has no {what} with this name"))
    }

    fn definitions(&mut self, list: Value<'d>) -> Option<Value<'d>> {
        let names: Option<BTreeSet<_>> = list
            .elements()
            .map(|tool| Some(ToolDefinition::read(tool.raw().into())?.name().into_owned()))
            .collect();
        let is_list =
            list.kind() == Kind::Array && names.is_some_and(|names| names.len() == list.len());
        self.or_error(
            is_list.then_some(list),
            list,
            "expected an array of tools, each with a unique `name`",
        )
    }

    pub(super) fn read_guardrails(&mut self, all: Value<'d>) -> Option<()> {
        let mut stage = ScenarioGateway::default();
        for (name, document) in self.members(all, "`guardrails`") {
            let policy = self.policy(document, PolicyRole::Guardrail)?.0;
            let fits = stage.add_guardrail(&name, Arc::clone(&policy)) == Effect::Done;
            let fault = "there are too many guardrails, or this one's name is too long";
            self.require(fits, document, fault)?;
            self.guardrails.push(Guardrail { name, policy });
        }
        Some(())
    }

    /// Reads a policy that is given as a file name or inline. Returns it with its file, if the
    /// tests must cover its rules.
    fn policy(
        &mut self,
        document: Value<'d>,
        role: PolicyRole,
    ) -> Option<(Arc<Policy>, Option<PathBuf>)> {
        let Some(written) = document.as_str() else {
            let tell = |found: Vec<tollbook_policy::Finding>| {
                for one in found {
                    let at = document.pointed(&one.pointer).unwrap_or(document);
                    self.error(one.code, at, one.message, one.help);
                }
            };
            let policy = applicable(document.raw()).map_err(tell).ok()?;
            self.check_role(document, document.raw(), role)?;
            return Some((Arc::new(policy), None));
        };
        let path = self.folder.join(&*written);
        let trial = open_policy(&path)
            .map_err(|why| self.error("TB-TEST-POLICY", document, why, None))
            .ok()?;
        self.check_role(document, &trial.text, role)?;
        let path = (role == PolicyRole::Tested).then(|| path.canonicalize().unwrap_or(path));
        if let Some(path) = &path {
            self.coverage
                .entry(path.clone())
                .or_insert_with(|| Coverage::new(written.into(), &trial.text, &trial.policy));
        }
        Some((trial.policy, path))
    }

    /// Refuses what `guardrail attach` would.
    fn check_role(&mut self, document: Value<'d>, text: &str, role: PolicyRole) -> Option<()> {
        let Some(why) = guardrail_fault(text).filter(|_why| role == PolicyRole::Guardrail) else {
            return Some(());
        };
        self.error("TB-TEST-POLICY", document, format!("as a guardrail, this policy {why}"), None);
        None
    }

    fn apply(
        &mut self,
        story: &mut ScenarioState,
        name: String,
        document: Value<'d>,
    ) -> Option<Effect> {
        let is_guardrail = self.guardrails.iter().any(|guardrail| guardrail.name == name);
        self.require(!is_guardrail, document, "a guardrail has this policy's name")?;
        let (policy, file) = self.policy(document, PolicyRole::Tested)?;
        let effect = story.stage.apply(&name, policy);
        story.policies.insert(name, file);
        Some(effect)
    }

    fn grant(&mut self, story: &mut ScenarioState, name: String, grant: Value<'d>) -> Option<()> {
        let [server, policy, owner] =
            self.fields(grant, "a grant", ["server", "policy", "owner"], 2)?;
        let server = self.text(server?, "`server`")?;
        let policy = self.named(policy?, "policy", |name| story.policies.contains_key(name))?;
        let owner = owner.and_then(|owner| self.text(owner, "`owner`"));
        story.stage.add_server(&server, OnChange::Hold);
        let added = story.stage.add_grant(&name, &server, &policy, owner.as_deref());
        story.servers.insert(server.into());
        story.grants.insert(name, policy);
        self.require(added == Effect::Done, grant, "a name in this grant is longer than 128 bytes")
    }

    fn play(
        &mut self,
        story: &mut ScenarioState,
        number: usize,
        step: Value<'d>,
    ) -> Option<StepResult> {
        let kind = STEPS.into_iter().find(|kind| step.get(kind).is_some());
        let kind =
            self.or_error(kind, step, &format!("a step needs one of `{}`", STEPS.join("`, `")))?;
        if kind == "by" {
            return self.play_call(story, number, step);
        }
        let [done, void, not_allowed] = EFFECTS;
        let verdict = match self.play_other(story, kind, step)? {
            Effect::Done => done,
            Effect::Void => void,
            Effect::NotAllowed => not_allowed,
        };
        let expected =
            step.get("expect").map_or(Some(done), |word| self.word(word, "`expect`", EFFECTS))?;
        Some(
            Expect { verdict: expected, ..Expect::default() }
                .evaluate(self.line(step), CallEvaluation { verdict, ..CallEvaluation::default() }),
        )
    }

    fn play_other(
        &mut self,
        story: &mut ScenarioState,
        kind: &'static str,
        step: Value<'d>,
    ) -> Option<Effect> {
        let what = "this step";
        let is_server = |name: &str| story.servers.contains(name);
        Some(match kind {
            "wait" => {
                let [time] = self.fields(step, what, [kind], 1)?;
                let read = time?.as_str().and_then(|text| read_duration(&text));
                story.stage.wait(self.or_error(
                    read,
                    time?,
                    "expected a duration such as \"25h\"",
                )?);
                Effect::Done
            }
            "approve" | "refuse" => self.play_decision(story, kind, step)?,
            "add" => {
                let [value, set, grant] = self.fields(step, what, [kind, "set", "grant"], 3)?;
                let grant = self.named(grant?, "grant", |name| story.grants.contains_key(name))?;
                let added = story.stage.add_value(
                    &grant,
                    &self.text(set?, "`set`")?,
                    &self.text(value?, "`add`")?,
                );
                added.map_err(|why| self.error("TB-TEST-VALUE", step, why, None)).ok()?
            }
            "review" => {
                let [owner, label, user, _] =
                    self.fields(step, what, [kind, "label", "person", "expect"], 3)?;
                story.stage.review(
                    &self.text(owner?, "`review`")?,
                    &self.text(label?, "`label`")?,
                    &self.text(user?, "`person`")?,
                )
            }
            "apply" => {
                let [name, document] = self.fields(step, what, [kind, "document"], 2)?;
                let name = self.named(name?, "policy", |name| story.policies.contains_key(name))?;
                self.apply(story, name, document?)?
            }
            "list" => {
                let [server, tools] = self.fields(step, what, [kind, "tools"], 2)?;
                let server = self.named(server?, "server", is_server)?;
                story.stage.list(&server, self.definitions(tools?)?)
            }
            "accept" => {
                let [server, tool] = self.fields(step, what, [kind, "tool"], 2)?;
                let server = self.named(server?, "server", is_server)?;
                story.stage.accept(&server, Some(&self.text(tool?, "`tool`")?))
            }
            _ => {
                let [grant] = self.fields(step, what, [kind], 1)?;
                let grant = self.named(grant?, "grant", |name| story.grants.contains_key(name))?;
                story.stage.revoke(&grant)
            }
        })
    }

    fn play_decision(
        &mut self,
        story: &mut ScenarioState,
        kind: &'static str,
        step: Value<'d>,
    ) -> Option<Effect> {
        let [asked, user, _, remember] =
            self.fields(step, "this step", [kind, "person", "expect", "remember"], 2)?;
        let request = asked?.raw().parse().ok().and_then(|number| story.requests.get(&number));
        let fault = "expected the step number of an earlier call; the first step is 1";
        let request = self.or_error(request, asked?, fault)?;
        let decision = match (kind, remember.map(Value::as_bool)) {
            ("approve", Some(Some(true))) => ScenarioDecision::ApproveAndRemember,
            ("approve", Some(Some(false)) | None) => ScenarioDecision::Approve,
            (_, None) => ScenarioDecision::Reject,
            _ => {
                return self.or_error(
                    None,
                    remember?,
                    "expected `true` or `false` in an `approve` step",
                );
            }
        };
        Some(story.stage.decide(request, &self.text(user?, "`person`")?, decision))
    }

    fn play_call(
        &mut self,
        story: &mut ScenarioState,
        number: usize,
        step: Value<'d>,
    ) -> Option<StepResult> {
        let known = ["by", "call", "expect", "rule", "reason", "message", "result", "given"];
        let [by, call, expect, rule, reason, message, result, given] =
            self.fields(step, "this step", known, 3)?;
        let request = story.requests.entry(number).or_default();
        let grant = self.named(by?, "grant", |name| story.grants.contains_key(name))?;
        let read = self.step(step, [call, expect, rule, reason, message], UNAUTHORISED)?;
        let call = self.or_error(read.call.ok(), call?, "this is not a valid call")?;
        let result = result.map_or("{}", Value::raw);
        let played = story.stage.call_with(
            &grant,
            &call.tool(),
            call.arguments(),
            Some(call.fields()),
            result,
        );
        let (got, delivery) = match self.or_error(
            played,
            step,
            "this call exceeds the gateway's system limits, or has an invalid `user` or `time`",
        )? {
            ScenarioCallResult::Allowed(delivery) => (CallEvaluation::allow(), Some(delivery)),
            ScenarioCallResult::Unauthorised => {
                (CallEvaluation { verdict: UNAUTHORISED, ..CallEvaluation::default() }, None)
            }
            ScenarioCallResult::Denied(mut denial) => {
                request.extend(denial.request.take().map(|(id, _)| id));
                let policy = if guardrail_in(&denial.rule).is_none() {
                    story.grants.get(&grant)
                } else {
                    None
                };
                let file = policy.and_then(|name| story.policies.get(name)?.as_ref());
                if let Some(covered) = file.and_then(|file| self.coverage.get_mut(file)) {
                    covered.count_denial(&denial.rule, denial.pointer.as_deref());
                }
                (CallEvaluation::of_denial(denial), None)
            }
        };
        let mut evaluated = read.expect.evaluate(read.line, got);
        if let Some(wanted) = given {
            let got = delivery.and_then(|delivery| as_given(delivery, result)).unwrap_or_default();
            if serde_json::from_str(wanted.raw()).ok().as_ref() != Some(&got) {
                evaluated.ok = false;
                evaluated
                    .why
                    .push(format!("given {}", tollbook_base::text::shown(&got.to_string(), 2000)));
            }
        }
        Some(evaluated)
    }
}

fn as_given(delivery: Delivery, result: &str) -> Option<serde_json::Value> {
    match delivery {
        Delivery::Unchanged => serde_json::from_str(result).ok(),
        Delivery::Redacted(message) => {
            serde_json::from_str::<serde_json::Value>(&message).ok()?.get("result").cloned()
        }
        Delivery::Withheld(_) => Some("withheld".into()),
    }
}
