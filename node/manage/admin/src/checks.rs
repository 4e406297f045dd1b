//! External checks, which policies can ask about calls and results.

mod handlers;
pub(crate) mod operations;
mod plan;
mod samples;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("checks", Read, handlers::list, "List external checks")
            .returns::<Vec<api::CheckStatus>>()
            .for_teams(),
        get("checks/{name}", Read, handlers::show, "Get an external check")
            .returns::<api::CheckStatus>(),
        put(
            "checks/{name}",
            Administer,
            handlers::put,
            "Add an external check, or replace its settings",
        )
        .returns::<api::CheckStatus>()
        .may_wait(),
        delete(
            "checks/{name}",
            Administer,
            handlers::remove,
            "Remove an external check that no policy names",
        )
        .returns::<api::ObjectName>(),
        post(
            "checks/{name}/test",
            Administer,
            handlers::test,
            "Send a good and a bad sample to an external check",
        )
        .returns::<Vec<api::CheckTrial>>(),
    ]
}
