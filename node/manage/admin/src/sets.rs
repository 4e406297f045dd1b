//! Sets of known values. A request selects a user's or a grant's sets in its query, and otherwise
//! the shared ones. Values appear only in bodies.

mod declared;
pub(crate) mod describe;
pub(crate) mod export;
mod handlers;
mod operations;
pub(crate) mod plan;

use tollbook_api as api;
use tollbook_state::command::Permission::{self, Administer, Read};

pub(crate) use self::handlers::{own_sets, record_access, remove_own};
use crate::web::route::{AdminRoute, get, post};

/// Values come from arguments, which approvers see. A set spans servers, so an approver who is
/// limited to some servers does not have this permission.
pub(crate) const SEE_VALUES: Permission = Permission::Approve;

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("sets", Read, handlers::list, "List sets of known values, without the values")
            .returns::<api::SetList>()
            .for_teams(),
        get(
            "sets/{name}",
            SEE_VALUES,
            handlers::show,
            "Get a set's values; the access is recorded",
        )
        .returns::<api::KnownSet>()
        .for_teams(),
        post("sets/{name}/add", Administer, handlers::add, "Add values to a set")
            .returns::<api::SetChanged>()
            .may_wait()
            .for_teams(),
        post("sets/{name}/remove", Administer, handlers::remove, "Remove values from a set")
            .returns::<api::SetChanged>()
            .for_teams(),
        post(
            "supplied-values/reset",
            Administer,
            handlers::reset,
            "Forget which values the agents of a user or grant have supplied",
        )
        .returns::<api::SetList>()
        .may_wait(),
    ]
}
