//! `/api/v1/signing-keys`: lists and rotates the keys that sign assertions and receipts.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{SigningKey, SigningKeyRotation, SigningKeys};
use tollbook_base::times;
use tollbook_gate::signing::KeyPhase;
use tollbook_state::Micros;
use tollbook_state::command::{Command, VaultCommand, signing_key_name};

use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};
use crate::{AdminContext, grants};

/// Longer than common JWT libraries and proxies cache a JWKS.
const OVERLAP_DEFAULT: &str = "15m";

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let signer = context.gateway.signer();
    let keys = signer.schedule().into_iter().map(|key| SigningKey {
        id: signer.store.open(&key.name).map(|key| key.id().to_owned()),
        status: match key.phase {
            KeyPhase::Pending => "pending",
            KeyPhase::Active => "active",
            KeyPhase::Retiring => "retiring",
            KeyPhase::Retired => "retired",
        }
        .to_owned(),
        signs_from: times::time(key.from),
    });
    let base = context.gateway.door.base_url.trim_end_matches('/');
    let all = SigningKeys {
        issuer: signer.issuer.to_string(),
        jwks_url: format!("{base}/.well-known/jwks.json"),
        keys: keys.collect(),
    };
    respond::object(StatusCode::OK, &all, None)
}

pub(crate) async fn rotate(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(rotation): JsonBody<SigningKeyRotation>,
) -> Result<Response, AdminApiError> {
    let text = rotation.overlap.as_deref().unwrap_or(OVERLAP_DEFAULT);
    let overlap_us = grants::handlers::overlap(Some(text))?;
    let what = format!("rotate the signing key, with an overlap of {text}");
    submit::action(&context, &admin, what).await?;
    replace(&context, &admin, overlap_us).await?;
    list(State(context)).await
}

/// Adds a key that signs after the overlap, and removes the keys that are no longer needed. Without
/// an overlap, all previous keys are removed.
pub(crate) async fn replace(
    context: &AdminContext,
    admin: &Actor,
    overlap_us: u64,
) -> Result<(), AdminApiError> {
    let old = context.gateway.signer().schedule();
    let from = Micros(respond::now(context).0.saturating_add(overlap_us));
    let added = context.vault.add_signing_key(context.members(), &admin.0, from);
    added.await.map_err(AdminApiError::Vault)?;
    for key in old.into_iter().filter(|key| key.name != signing_key_name(from)) {
        if overlap_us == 0 || matches!(key.phase, KeyPhase::Pending | KeyPhase::Retired) {
            let actor = admin.0.clone();
            let name = key.name;
            let owner = None;
            let remove = Command::Vault(VaultCommand::CredentialRemove { actor, name, owner });
            context.replica.commit(&remove).await?;
        }
    }
    context.probe.wait_until_applied().await;
    Ok(())
}
