//! `/api/v1/policies/{name}/shadow`: a policy that is evaluated and recorded, but not enforced.

use std::sync::Arc;

use axum::extract::{Extension, Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::Shadow;
use tollbook_audit::{Micros, hex};
use tollbook_base::times;
use tollbook_control::background;
use tollbook_control::replay::shadow::compare;
use tollbook_state::command::ShadowCommand;
use tollbook_state::{Policy, ShadowPolicy};

use super::handlers;
use super::operations::{self as operations, findings, unknown};
use crate::AdminContext;
use crate::audit::records;
use crate::web::guard::Actor;
use crate::web::named_change::NamedChange;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, QueryParams};

fn no_shadow(name: String) -> AdminApiError {
    AdminApiError::ShadowUnknown { name }
}

async fn stored(context: &AdminContext, name: &str) -> Result<ShadowPolicy, AdminApiError> {
    respond::catch_up(context).await?;
    context.replica.read(|state| {
        operations::check_exists(state, name)?;
        state.shadows.get(name).cloned().ok_or_else(|| no_shadow(name.to_owned()))
    })
}

async fn shown(context: &AdminContext, name: &str) -> Result<Shadow, AdminApiError> {
    let shadow = stored(context, name).await?;
    let active = context.replica.read(|state| operations::active(state, name));
    let is_newer = |policy: &Policy| policy.applied > shadow.applied;
    let outdated = context.replica.read(|state| state.policies.get(name).is_some_and(is_newer));
    let label = context.replica.read(|state| state.shown_actor(&shadow.author));
    respond::blocking(move || Shadow {
        outdated,
        differences: operations::compare(active.as_deref(), &shadow.text),
        name: shadow.name,
        digest: hex(&shadow.digest.0),
        author: shadow.author,
        author_label: Some(label),
        applied: times::time(shadow.applied),
        text: shadow.text,
        warnings: Vec::new(),
    })
    .await
}

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    respond::object(StatusCode::OK, &shown(&context, &name).await?, None)
}

pub(crate) async fn apply(
    change: NamedChange,
    request: Request,
) -> Result<Response, AdminApiError> {
    let context = &change.context;
    let name = &change.name;
    let (put, policy) = handlers::read(context, &change.actor, name, request).await?;
    respond::catch_up(context).await?;
    context.replica.read(|state| {
        operations::check_exists(state, name)?;
        crate::guardrails::operations::check_revision(state, name, &put.text)
    })?;
    // A shadow enforces nothing, so its unmatched rules are only warnings.
    let fit = handlers::fit(context, &put, super::fit::Unlisted(true)).await?;
    let command =
        ShadowCommand::Put { actor: put.actor, name: put.name, digest: put.digest, text: put.text };
    change.commit("shadow policy", &command.into(), unknown, None).await?;
    context.probe.wait_until_applied().await;
    let warnings = [findings(policy.warnings()), findings(&fit.findings)].concat();
    let shadow = Shadow { warnings, ..shown(context, name).await? };
    respond::object(StatusCode::OK, &shadow, None)
}

pub(crate) async fn remove(change: NamedChange) -> Result<Response, AdminApiError> {
    let shadow = shown(&change.context, &change.name).await?;
    let command =
        ShadowCommand::Remove { actor: change.actor.0.clone(), name: change.name.clone() };
    change.commit("remove the shadow of", &command.into(), no_shadow, None).await?;
    respond::object(StatusCode::OK, &shadow, None)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReportPeriod {
    /// How far to look back, such as `1d`; by default to when the shadow was applied.
    since: Option<String>,
}

pub(crate) async fn report(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    QueryParams(asked): QueryParams<ReportPeriod>,
) -> Result<Response, AdminApiError> {
    let since = asked.since.as_deref().map(|text| respond::ago(&context, text));
    let since = since.transpose()?.unwrap_or(Micros(0));
    let shadow = stored(&context, &name).await?;
    let reach = *context.audit_log.cluster.reach().borrow();
    if !reach.whole && reach.from > shadow.index {
        return Err(AdminApiError::AuditLogPartial);
    }
    let read = context.readers.open(&admin.0)?;
    records::record_read_access(&context, &admin, format!("shadow={name}&since={}", since.0)).await;
    let abandoned = context.gateway.health.stopping.child_token();
    let _until_answered = abandoned.clone().drop_guard();
    let audit_log = Arc::clone(&context.audit_log);
    let turn = read.turn().await;
    let report = background::run("shadow", move || {
        let _held = (read, turn);
        let compiled = tollbook_policy::load(&shadow.text);
        let compiled =
            compiled.map_err(|_| std::io::Error::other("the shadow does not compile"))?;
        compare(&audit_log, &shadow, &compiled, since, &abandoned)
    });
    respond::object(StatusCode::OK, &report.await.flatten().map_err(respond::unreadable)?, None)
}
