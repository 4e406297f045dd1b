//! `/api/v1/seal`: status, rotation and recovery of the keys that encrypt credentials.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_state::command::{Command, VAULT, VaultCommand};

use super::api::{RecoveryKey, SealStatus};
use super::credentials::all;
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::respond::Queried;
use super::submit::{self, check_version};
use super::{Plane, evidence, respond, signing_keys};
use crate::vault::{SealStanding, rotate};

pub(super) async fn status(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let (keys, credentials, recovery_shown) = plane.replica.read(|state| {
        let vault = state.vault();
        let keys = vault.map(|row| row.keys.iter().map(|key| key.number).collect());
        let shown = vault.is_some_and(|row| row.shown);
        (keys.unwrap_or_default(), all(state).count(), shown)
    });
    let status = SealStatus {
        opens: !matches!(plane.vault.standing(), SealStanding::Closed),
        keys,
        credentials,
        recovery_shown,
    };
    respond::object(StatusCode::OK, &status, None)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RotationReason {
    /// Whether somebody else may have the keys of today.
    #[serde(default)]
    leaked: bool,
}

/// Rotates the data key. Existing data is re-encrypted in the background.
pub(super) async fn change(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Queried(why): Queried<RotationReason>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, VAULT)?;
    let what = if why.leaked {
        "replace the data key, the key-encryption key and the recovery key"
    } else {
        "rotate the data key"
    };
    submit::action(&plane, &admin, what.to_owned()).await?;
    let changed = rotate(&plane.vault, &plane.members, admin.0.clone(), why.leaked).await;
    changed.map_err(AdminRefusal::Vault)?;
    if why.leaked {
        let renewed = plane.vault.renew_payload_secret(&admin.0).await;
        renewed.map_err(AdminRefusal::Vault)?;
        if !plane.gate.signer().schedule().is_empty() {
            signing_keys::replace(&plane, &admin, 0).await?;
        }
    }
    status(State(plane)).await
}

/// Shows the recovery key, until an administrator confirms that it is saved. Each disclosure is
/// recorded before the key is sent.
pub(super) async fn recovery_key(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, VAULT)?;
    respond::catch_up(&plane).await?;
    let shown = plane
        .replica
        .read(|state| state.vault().map(|row| row.shown));
    match shown {
        None => return Err(AdminRefusal::NoVault),
        Some(true) => return Err(AdminRefusal::RecoveryShown),
        Some(false) => {}
    }
    let key = plane.vault.recovery_key().map_err(AdminRefusal::Sealed)?;
    let what = "see the recovery key, which decrypts all credentials in a backup";
    submit::action(&plane, &admin, what.to_owned()).await?;
    evidence::told(&plane, &admin, "disclose", "recovery_key".to_owned()).await?;
    respond::object(StatusCode::OK, &RecoveryKey { key }, None)
}

/// Confirms that the recovery key is saved, so that it is never shown again. This is a separate
/// request, so that the key can be fetched again after a crash before the confirmation.
pub(super) async fn recovery_kept(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, VAULT)?;
    let kept = Command::Vault(VaultCommand::RecoveryShown {
        actor: admin.0.clone(),
    });
    let title = "stop showing the recovery key".to_owned();
    let result = submit::commit(&plane, &admin, title, &kept).await?;
    problem::put(result, "", |_| AdminRefusal::NoVault, None)?;
    status(State(plane)).await
}
