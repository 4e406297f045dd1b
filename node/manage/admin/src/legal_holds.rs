//! Legal holds.

pub(crate) mod handlers;
pub(crate) mod operations;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("audit/holds", Read, handlers::holds, "List legal holds")
            .returns::<Vec<api::HoldConfig>>(),
        post("audit/holds", Administer, handlers::place_hold, "Place a legal hold")
            .creates::<api::HoldConfig>()
            .may_wait(),
        delete("audit/holds/{name}", Administer, handlers::release_hold, "Release a legal hold")
            .returns::<api::ObjectName>()
            .may_wait(),
    ]
}
