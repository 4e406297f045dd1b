//! Access reviews: who can reach what, and reviewers' decisions on it.

mod handlers;
mod operations;
mod rows;

use tollbook_api as api;
use tollbook_state::command::Permission::{Approve, Read};

use crate::web::route::{AdminRoute, get, post};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get(
            "access/rows",
            Read,
            handlers::list,
            "List grants, roles and SSO rules for an access review, by page",
        )
        .returns::<api::ReviewPage>()
        .for_teams(),
        post("access/decisions", Approve, handlers::decide, "Record decisions of an access review")
            .returns::<api::ReviewReceipt>()
            .for_teams(),
    ]
}
