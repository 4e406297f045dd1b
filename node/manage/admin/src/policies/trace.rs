//! `/api/v1/policies/{name}/trace`: evaluates one call against a draft, and explains each step.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{CallTrace, CallTraceStep, TraceRequest};
use tollbook_audit::namespaces::Namespace;
use tollbook_policy::json::{Kind, ProfileLimits, parse};
use tollbook_policy::load;
use tollbook_policy::{CallInputs, TracedCondition, TracedRule, TracedStep, TracedValue, Truth};
use tollbook_state::command::GuardrailScope;

use super::operations;
use crate::AdminContext;
use crate::change::checks;
use crate::servers;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};

pub(crate) async fn trace(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<TraceRequest>,
) -> Result<Response, AdminApiError> {
    checks::name("policy", &name)?;
    let labels = context.gateway.labels_of_other_policies(&name).await;
    let guardrails = guardrails_for(&context, &name, asked.server.as_deref())?;
    let traced = respond::blocking(move || {
        let (_, policy) =
            operations::compile(&admin.0, &name, &asked.policy, &|one| labels.contains(one))?;
        let invalid = AdminApiError::Arguments;
        let json =
            parse(asked.arguments, &ProfileLimits::CALL).map_err(|it| invalid(it.to_string()))?;
        if json.root().kind() != Kind::Object {
            return Err(invalid("they are not an object".to_owned()));
        }
        let tool = &asked.tool;
        let arguments = Some(json.root());
        let mut denials = Vec::new();
        let mut steps = Vec::new();
        let compiled =
            guardrails.iter().filter_map(|(name, text)| Some((Some(name), load(text).ok()?)));
        for (guardrail, policy) in [(None, policy)].into_iter().chain(compiled) {
            let namespace = guardrail.map_or(Namespace::Central, |name| Namespace::Guardrail(name));
            let trace = policy.trace(tool, arguments, &CallInputs::default());
            if let Some(mut denied) = trace.denied {
                denied.rule = namespace.rule(&denied.rule);
                denials.push(denied);
            }
            let own = trace.steps;
            steps.extend(
                own.iter().map(|it| CallTraceStep { guardrail: guardrail.cloned(), ..shown(it) }),
            );
        }
        let denied = denials.into_iter().min_by_key(|denied| denied.reason == Some("ask"));
        Ok(CallTrace {
            decision: match &denied {
                None => "allow",
                Some(denied) if denied.reason == Some("ask") => "ask",
                Some(_) => "deny",
            },
            rule: denied.as_ref().map(|denied| denied.rule.clone()),
            message: denied.and_then(|denied| denied.message),
            steps,
        })
    });
    respond::object(StatusCode::OK, &traced.await??, None)
}

/// The names and texts of the guardrails that would apply beside the policy `name`.
fn guardrails_for(
    context: &AdminContext,
    name: &str,
    server: Option<&str>,
) -> Result<Vec<(String, String)>, AdminApiError> {
    let find = |server| {
        context
            .replica
            .read(|state| Ok::<_, AdminApiError>(servers::operations::find(state, server)?.id))
    };
    let server = server.map(find).transpose()?;
    let own = context.replica.read(|state| state.teams.team_of_policy(name).map(str::to_owned));
    let own = own.or_else(|| context.replica.team().map(str::to_owned));
    Ok(context.replica.whole().read(|state| {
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
    }))
}

fn shown(step: &TracedStep<'_, '_>) -> CallTraceStep {
    let conditions = step.rules.iter().flat_map(rule_lines);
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

fn rule_lines(rule: &TracedRule<'_, '_>) -> Vec<String> {
    let mut lines: Vec<_> = rule.conditions.iter().map(condition_line).collect();
    if lines.is_empty() {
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
