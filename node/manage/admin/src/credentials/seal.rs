//! `/api/v1/seal`: status, rotation and recovery of the keys that encrypt credentials.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::{RecoveryKey, SealStatus};
use tollbook_control::vault::{VaultAccess, rotate};
use tollbook_state::command::{Command, VaultCommand};

use super::handlers::all;
use super::signing_keys;
use crate::AdminContext;
use crate::audit::evidence;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, QueryParams};

pub(crate) async fn status(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let (keys, credentials, recovery_shown) = context.replica.read(|state| {
        let vault = state.credentials.vault();
        let keys = vault.map(|row| row.keys.iter().map(|key| key.number).collect());
        let shown = vault.is_some_and(|row| row.shown);
        (keys.unwrap_or_default(), all(state).count(), shown)
    });
    let status = SealStatus {
        opens: !matches!(context.vault.standing(), VaultAccess::Closed),
        keys,
        credentials,
        recovery_shown,
    };
    respond::object(StatusCode::OK, &status, None)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RotationReason {
    /// Whether somebody else may have the keys of today.
    #[serde(default)]
    leaked: bool,
}

/// Rotates the data key. Existing data is re-encrypted in the background.
pub(crate) async fn change(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    QueryParams(why): QueryParams<RotationReason>,
) -> Result<Response, AdminApiError> {
    let what = if why.leaked {
        "replace the data key, the key-encryption key and the recovery key"
    } else {
        "rotate the data key"
    };
    submit::action(&context, &admin, what.to_owned()).await?;
    let changed = rotate(&context.vault, context.members(), admin.0.clone(), why.leaked).await;
    changed.map_err(AdminApiError::Vault)?;
    if why.leaked {
        let renewed = context.vault.renew_payload_secret(&admin.0).await;
        renewed.map_err(AdminApiError::Vault)?;
        if !context.gateway.signer().schedule().is_empty() {
            signing_keys::replace(&context, &admin, 0).await?;
        }
    }
    status(State(context)).await
}

/// Shows the recovery key, until an administrator confirms that it is saved. Each disclosure is
/// recorded before the key is sent.
pub(crate) async fn recovery_key(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let shown = context.replica.read(|state| state.credentials.vault().map(|row| row.shown));
    match shown {
        None => return Err(AdminApiError::NoVault),
        Some(true) => return Err(AdminApiError::RecoveryShown),
        Some(false) => {}
    }
    let key = context.vault.recovery_key().map_err(AdminApiError::Sealed)?;
    let what = "see the recovery key, which decrypts all credentials in a backup";
    submit::action(&context, &admin, what.to_owned()).await?;
    evidence::told(&context, &admin, "disclose", "recovery_key".to_owned()).await?;
    respond::object(StatusCode::OK, &RecoveryKey { key }, None)
}

/// Confirms that the recovery key is saved, so that it is never shown again. This is a separate
/// request, so that the key can be fetched again after a crash before the confirmation.
pub(crate) async fn recovery_kept(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    let kept = Command::Vault(VaultCommand::RecoveryShown { actor: admin.0.clone() });
    let title = "stop showing the recovery key".to_owned();
    let result = submit::commit(&context, &admin, title, &kept).await?;
    problem::put(result, "", |_| AdminApiError::NoVault, None)?;
    status(State(context)).await
}
