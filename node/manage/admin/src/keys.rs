//! `/api/v1/log-key` and `/api/v1/admin-token`: the audit log's signing key, and this node's
//! `admin.token`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{LogKeyChangeInfo, LogKeyRotationRequest, LogKeyStatus, RotatedAdminToken};
use tollbook_base::times;
use tollbook_control::audit_log::checkpoint;
use tollbook_control::log_key::{self, KeyReplacement};
use tollbook_control::log_key_store::{self, LogKeyError};
use tollbook_state::command::Permission::{Administer, Read};

use crate::AdminContext;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};
use crate::web::route::{AdminRoute, get, post};

/// How long a rotation waits for its first checkpoint. One is signed every second.
const SIGNED_WITHIN: Duration = Duration::from_secs(5);

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("log-key", Read, show, "Get the audit log's signing key").returns::<LogKeyStatus>(),
        post("log-key/rotate", Administer, rotate, "Replace the audit log's signing key")
            .takes::<LogKeyRotationRequest>()
            .returns::<LogKeyStatus>()
            .may_wait(),
        post("admin-token/rotate", Administer, rotate_token, "Replace this node's admin token")
            .returns::<RotatedAdminToken>()
            .may_wait(),
    ]
}

async fn show(State(context): State<Arc<AdminContext>>) -> Result<Response, AdminApiError> {
    let trust = checkpoint::trust_text(&context.audit_log);
    let status = context.replica.read(|state| {
        let changes = state.cluster.log_key_changes();
        let described = changes.iter().map(|change| LogKeyChangeInfo {
            time: times::time(change.time),
            actor: change.actor.clone(),
            record: change.index,
            former: change.former.clone(),
            key: change.log_key.clone(),
            leaked: !change.is_planned,
        });
        LogKeyStatus {
            key: state.cluster.log_key().unwrap_or_default().to_owned(),
            plugin_key: changes.last().and_then(|change| change.plugin_key.clone()),
            changes: described.collect(),
            trust,
        }
    });
    respond::object(StatusCode::OK, &status, None)
}

async fn rotate(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(asked): JsonBody<LogKeyRotationRequest>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let current = context.replica.read(log_key_store::current);
    let is_in_plugin = current.is_some_and(|current| current.plugin_key.is_some());
    let new = match (&asked.plugin_key, asked.file) {
        (Some(name), false) => {
            log_key_store::check_name(name)?;
            format!("the key `{name}` of the seal plugin")
        }
        (None, file) if file || !is_in_plugin => "a new key in a file".to_owned(),
        (_, _) => return Err(LogKeyError::Place.into()),
    };
    let old = if asked.leaked { "lost or leaked " } else { "" };
    let what = format!("replace the audit log's {old}signing key with {new}");
    submit::action(&context, &admin, what).await?;
    let replacement =
        KeyReplacement { actor: admin.0, is_leaked: asked.leaked, plugin_key: asked.plugin_key };
    Box::pin(log_key::rotate(&context.audit_log, replacement)).await?;
    checkpoint::write_trust_file(Arc::clone(&context.audit_log)).await;
    context.probe.wait_until_applied().await;
    // Wait for the new key's first checkpoint, so that a new trust file works at once.
    let changed = context.replica.read(|state| {
        let newest = state.cluster.log_key_changes().last();
        newest.map_or(0, |change| change.index)
    });
    let mut signed = context.audit_log.signed.subscribe();
    let covered = async { signed.wait_for(|size| *size > changed).await.is_ok() };
    if tokio::time::timeout(SIGNED_WITHIN, covered).await.is_err() {
        tracing::warn!("the new key has not signed a checkpoint yet; see `tollbook doctor`");
    }
    show(State(context)).await
}

async fn rotate_token(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    let node = &context.identity.config.node;
    let dir = &context.identity.dir;
    let what = format!("replace the admin token of node {}", node.id);
    submit::action(&context, &admin, what).await?;
    let tokens = Arc::clone(&context.admins);
    let rotated = RotatedAdminToken {
        node: node.name.clone(),
        token_id: tokens.rotate(context.replica.unscoped(), admin.0).await?,
        token_file: dir.admin_token_file().display().to_string(),
    };
    respond::object(StatusCode::OK, &rotated, None)
}
