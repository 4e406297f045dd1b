//! Destinations for audit events, notifications and checkpoints.

pub(crate) mod handlers;
pub(crate) mod operations;
pub(crate) mod plan;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get(
            "destinations",
            Read,
            handlers::list,
            "List destinations, with their backlogs and errors",
        )
        .returns::<Vec<api::DestinationStatus>>()
        .for_teams(),
        put(
            "destinations/{name}",
            Administer,
            handlers::put,
            "Add a destination, or replace its settings",
        )
        .returns::<api::DestinationStatus>()
        .may_wait(),
        delete("destinations/{name}", Administer, handlers::remove, "Remove a destination")
            .returns::<api::ObjectName>()
            .may_wait(),
        post(
            "destinations/{name}/test",
            Administer,
            handlers::test,
            "Send a test notification to a webhook",
        )
        .returns::<api::ObjectName>(),
    ]
}
