//! Trusted issuers, whose JWTs are accepted in place of tokens.

mod handlers;
pub(crate) mod operations;
mod plan;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("issuers", Read, handlers::list, "List trusted issuers")
            .returns::<Vec<api::IssuerStatus>>(),
        get(
            "issuers/{name}",
            Read,
            handlers::show,
            "Get a trusted issuer, with the state of its keys",
        )
        .returns::<api::IssuerStatus>(),
        put(
            "issuers/{name}",
            Administer,
            handlers::put,
            "Add a trusted issuer, or replace its settings and rules",
        )
        .returns::<api::IssuerStatus>()
        .may_wait(),
        delete("issuers/{name}", Administer, handlers::remove, "Remove a trusted issuer")
            .returns::<api::ObjectName>(),
    ]
}
