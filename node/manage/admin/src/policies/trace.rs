//! `/api/v1/policies/{name}/trace`: evaluates one call against a draft, and explains each step.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::Value;

use tollbook_api::{CallTrace, CallTraceStep, TraceRequest};
use tollbook_audit::namespaces::Namespace;
use tollbook_policy::json::{Kind, ProfileLimits, parse};
use tollbook_policy::load;
use tollbook_policy::{
    CallInputs, IndeterminateReason, Trace, TracedCondition, TracedRule, TracedStep, TracedValue,
    Truth,
};
use tollbook_state::command::{GuardrailScope, ServerId};
use tollbook_upstream::stdio::GATEWAY_GRANT;

use super::operations;
use crate::AdminContext;
use crate::change::checks;
use crate::servers;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};

/// The decisions that stop a call. If several policies do, the first of these counts.
const STOPPING: [&str; 3] = ["deny", "unknown", "ask"];

/// Why one policy, or the quarantine, stops the call.
struct TracedDenial {
    decision: &'static str,
    rule: String,
    message: Option<String>,
}

pub(crate) async fn trace(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<TraceRequest>,
) -> Result<Response, AdminApiError> {
    checks::name("policy", &name)?;
    let labels = context.gateway.labels_of_other_policies(&name).await;
    let find = |server| {
        context
            .replica
            .read(|state| Ok::<_, AdminApiError>(servers::operations::find(state, server)?.id))
    };
    let server = asked.server.as_deref().map(find).transpose()?;
    let guardrails = guardrails_for(&context, &name, server);
    let quarantine = server.and_then(|server| quarantine(&context, server, &asked.tool));
    let traced = respond::blocking(move || {
        let (_, policy) =
            operations::compile(&admin.0, &name, &asked.policy, &|one| labels.contains(one))?;
        let invalid = AdminApiError::Arguments;
        let json =
            parse(asked.arguments, &ProfileLimits::CALL).map_err(|it| invalid(it.to_string()))?;
        if json.root().kind() != Kind::Object {
            return Err(invalid("they are not an object".to_owned()));
        }
        let mut denials = Vec::new();
        let mut steps = Vec::new();
        let compiled = guardrails.iter().map(|(name, text)| (Some(name), text, load(text).ok()));
        for (guardrail, text, policy) in
            [(None, &asked.policy, Some(policy))].into_iter().chain(compiled)
        {
            let namespace = guardrail.map_or(Namespace::Central, |name| Namespace::Guardrail(name));
            let Some(policy) = policy else {
                let message = Some("This guardrail cannot be evaluated.".to_owned());
                denials.push(TracedDenial { decision: "deny", rule: namespace.rule(""), message });
                continue;
            };
            let trace = policy.trace(&asked.tool, Some(json.root()), &CallInputs::default());
            let document =
                serde_json::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default();
            denials.extend(denial(&trace, &document, namespace));
            let own = trace.steps.iter().map(|step| shown(step, &document));
            steps.extend(own.map(|step| CallTraceStep { guardrail: guardrail.cloned(), ..step }));
        }
        let rank = |denial: &TracedDenial| STOPPING.iter().position(|it| *it == denial.decision);
        Ok(match denials.into_iter().chain(quarantine).min_by_key(rank) {
            None => CallTrace { decision: "allow", rule: None, message: None, steps },
            Some(TracedDenial { decision, rule, message }) => {
                CallTrace { decision, rule: Some(rule), message, steps }
            }
        })
    });
    respond::object(StatusCode::OK, &traced.await??, None)
}

fn quarantine(context: &AdminContext, server: ServerId, tool: &str) -> Option<TracedDenial> {
    let is_held =
        context.replica.read(|state| state.pin_for(server, tool, &GATEWAY_GRANT).0.is_held());
    is_held.then(|| TracedDenial {
        decision: "deny",
        rule: format!("/pin/{tool}"),
        message: Some("The tool is quarantined.".to_owned()),
    })
}

/// A trace has no caller and no time, and asks no check. A rule that needs one of them stops every
/// traced call, but perhaps no real one.
fn denial(
    trace: &Trace<'_, '_>,
    document: &Value,
    namespace: Namespace<'_>,
) -> Option<TracedDenial> {
    let denied = trace.denied.as_ref()?;
    let rule = namespace.rule(&denied.rule);
    let mut deciding = trace.steps.iter().flat_map(|step| &step.rules).filter(|it| it.decides);
    let lacks_input = |one: &TracedCondition<'_, '_>| {
        matches!(one.seen, TracedValue::Input) || one.why == Some(IndeterminateReason::UnknownInput)
    };
    if deciding.any(|it| asks_check(it, document) || it.conditions.iter().any(lacks_input)) {
        return Some(TracedDenial { decision: "unknown", rule, message: None });
    }
    let decision = if denied.reason == Some("ask") { "ask" } else { "deny" };
    Some(TracedDenial { decision, rule, message: denied.message.clone() })
}

fn asks_check(rule: &TracedRule<'_, '_>, document: &Value) -> bool {
    has_field(rule, "refused_by", document)
}

fn has_field(rule: &TracedRule<'_, '_>, field: &str, document: &Value) -> bool {
    document.pointer(rule.pointer).is_some_and(|rule| rule.get(field).is_some())
}

/// The names and texts of the guardrails that would apply beside the policy `name`.
fn guardrails_for(
    context: &AdminContext,
    name: &str,
    server: Option<ServerId>,
) -> Vec<(String, String)> {
    let own = context.replica.read(|state| state.teams.team_of_policy(name).map(str::to_owned));
    let own = own.or_else(|| context.replica.team().map(str::to_owned));
    context.replica.whole().read(|state| {
        let team = server.map_or(own, |id| state.teams.team_of_server(id).map(str::to_owned));
        let scopes = [
            Some(GuardrailScope::All),
            team.map(GuardrailScope::Team),
            server.map(GuardrailScope::Server),
        ];
        let is_draft = |policy: &str| policy == name && context.replica.team().is_none();
        let all = state.teams.guardrails().into_iter().filter(|(policy, attached)| {
            !is_draft(policy) && scopes.iter().flatten().any(|scope| attached.contains(scope))
        });
        all.filter_map(|(policy, _)| {
            Some((policy.to_owned(), state.policies.get(policy)?.text.clone()))
        })
        .collect()
    })
}

fn shown(step: &TracedStep<'_, '_>, document: &Value) -> CallTraceStep {
    let conditions = step.rules.iter().flat_map(|rule| rule_lines(rule, document));
    let limits = step.limits.iter().map(|one| {
        let amount =
            one.amount.map_or_else(|| "an unreadable amount".to_owned(), |it| it.to_string());
        let row = one.row;
        format!("uses {amount} of {} {} per {}", row.max, row.counter, row.window.name())
    });
    let stranger = step
        .stranger
        .map(|key| format!("the argument {} is not listed", checks::shortened(key.raw())));
    CallTraceStep {
        step: step.step.name(),
        guardrail: None,
        denies: step.denies,
        decides: step.decides,
        details: stranger.into_iter().chain(conditions).chain(limits).collect(),
    }
}

fn rule_lines(rule: &TracedRule<'_, '_>, document: &Value) -> Vec<String> {
    let mut lines: Vec<_> = rule.conditions.iter().map(condition_line).collect();
    if asks_check(rule, document) {
        lines.push("an external check decides, and is not asked here".to_owned());
    } else if has_field(rule, "marked", document) {
        lines.push(
            "it depends on the marks of earlier calls, which count as absent here".to_owned(),
        );
    } else if lines.is_empty() {
        lines.push("a rule without conditions always asks for approval".to_owned());
    }
    lines.extend(rule.each.map(|(path, count)| {
        format!("elements of {path} that match these conditions together: {count}")
    }));
    lines
}

fn condition_line(one: &TracedCondition<'_, '_>) -> String {
    if let Some(unknown) = &one.unknown {
        let path = &one.path;
        let value = checks::shortened(unknown);
        return format!(
            "{path} has `{value}`, so the condition not_known is true (sets count as empty here)"
        );
    }
    let found = match one.seen {
        TracedValue::Value(value) => checks::shortened(value.raw()),
        TracedValue::Sum(bytes) => bytes.to_string(),
        TracedValue::Input => "not given here".to_owned(),
        TracedValue::Absent => "missing".to_owned(),
        TracedValue::Indeterminate => "ambiguous".to_owned(),
        TracedValue::NoElements => "empty".to_owned(),
    };
    let result = match one.truth {
        Truth::True => "true",
        Truth::False => "false",
        Truth::Indeterminate => "indeterminate",
    };
    let why = one
        .objection
        .as_deref()
        .or_else(|| Some(one.why?.text()))
        .map(|why| format!(" ({why})"))
        .unwrap_or_default();
    format!("{} is {found}, so the condition {} is {result}{why}", one.path, one.operator)
}
