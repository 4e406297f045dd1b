//! Listing, renaming and offboarding users.

pub(crate) mod handlers;
pub(crate) mod operations;
mod summaries;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get(
            "owners/{name}",
            Read,
            handlers::show,
            "Get a user's grants, credentials, role and account",
        )
        .returns::<api::Owner>(),
        delete("owners/{name}", Administer, handlers::remove, "Remove a user's access")
            .returns::<api::OwnerRemoved>(),
        get("owners", Read, summaries::list, "List users")
            .returns::<api::ListOrPage<api::UserSummary>>(),
        post("owners/{name}/rename", Administer, handlers::rename, "Rename a user")
            .returns::<api::UserChanged>()
            .may_wait(),
    ]
}
