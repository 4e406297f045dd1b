//! Stored credentials, the keys that encrypt them, and signing keys.

pub(crate) mod handlers;
pub(crate) mod seal;
pub(crate) mod signing_keys;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("seal", Read, seal::status, "Get the status of credential encryption")
            .returns::<api::SealStatus>(),
        post("seal/rotate", Administer, seal::change, "Re-encrypt the credentials with a new key")
            .returns::<api::SealStatus>()
            .may_wait(),
        post("seal/recovery-key", Administer, seal::recovery_key, "Get the recovery key")
            .returns::<api::RecoveryKey>()
            .may_wait(),
        delete(
            "seal/recovery-key",
            Administer,
            seal::recovery_kept,
            "Confirm that the recovery key is saved, so that it is not shown again",
        )
        .returns::<api::SealStatus>()
        .may_wait(),
        get(
            "signing-keys",
            Read,
            signing_keys::list,
            "List the keys that sign assertions and receipts",
        )
        .returns::<api::SigningKeys>(),
        post("signing-keys/rotate", Administer, signing_keys::rotate, "Rotate the signing key")
            .takes::<api::SigningKeyRotation>()
            .returns::<api::SigningKeys>()
            .may_wait(),
        get("credentials", Read, handlers::list, "List credentials, without their values")
            .returns::<api::ListOrPage<api::Credential>>()
            .for_teams(),
        get("credentials/{name}", Read, handlers::show, "Get a credential, without its value")
            .returns::<api::Credential>()
            .for_teams(),
        put("credentials/{name}", Administer, handlers::set, "Store a credential")
            .returns::<api::CredentialSet>()
            .may_wait()
            .for_teams(),
        delete("credentials/{name}", Administer, handlers::remove, "Remove a credential")
            .returns::<api::Credential>()
            .may_wait()
            .for_teams(),
    ]
}
