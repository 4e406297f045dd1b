//! Teams: their routes, the moving of objects between them, and their part of configuration files.

pub(crate) mod describe;
mod handlers;
pub(crate) mod operations;
pub(crate) mod plan;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("teams", Read, handlers::list, "List teams").returns::<Vec<api::Team>>().for_teams(),
        put("teams/{name}", Administer, handlers::put, "Create a team, or change its description")
            .returns::<api::Team>()
            .may_wait(),
        delete("teams/{name}", Administer, handlers::remove, "Remove an empty team")
            .returns::<api::Team>()
            .may_wait(),
        post("team-moves", Administer, handlers::move_objects, "Move objects between teams")
            .returns::<api::TeamMoved>()
            .may_wait(),
    ]
}
