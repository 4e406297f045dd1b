//! Grants: their tokens, servers and usage.

pub(crate) mod client_config;
mod describe;
pub(crate) mod export;
pub(crate) mod grant_servers;
pub(crate) mod handlers;
pub(crate) mod my_access;
pub(crate) mod operations;
pub(crate) mod plan;
pub(crate) mod plan_servers;
pub(crate) mod usage;
mod warnings;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, delete, get, patch, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        put(
            "grants/{name}/binding",
            Administer,
            handlers::bind,
            "Bind a grant's token to a client certificate and to networks",
        )
        .takes::<api::GrantBinding>()
        .returns::<api::Grant>()
        .may_wait()
        .for_teams(),
        get(
            "grants/{name}/clients",
            Read,
            client_config::show,
            "Get a grant's configuration for each known MCP client",
        )
        .returns::<Vec<api::ClientLines>>()
        .for_teams(),
        get("grants", Read, handlers::list, "List grants")
            .returns::<api::ListOrPage<api::Grant>>()
            .for_teams(),
        post("grants", Administer, handlers::create, "Create a grant")
            .creates::<api::GrantMade>()
            .may_wait()
            .for_teams(),
        get("grants/{name}", Read, handlers::show, "Get a grant")
            .returns::<api::Grant>()
            .for_teams(),
        patch("grants/{name}", Administer, handlers::set, "Give a grant another policy")
            .returns::<api::Grant>()
            .may_wait()
            .for_teams(),
        delete("grants/{name}", Administer, handlers::revoke, "Revoke a grant")
            .returns::<api::Grant>()
            .for_teams(),
        delete(
            "grants/{name}/requested-access",
            Administer,
            handlers::end_requested,
            "End a grant's requested access, and keep its user's standing access",
        )
        .returns::<api::Grant>()
        .for_teams(),
        post("grants/{name}/extend", Administer, handlers::extend, "Extend a grant")
            .returns::<api::Grant>()
            .may_wait()
            .for_teams(),
        post("grants/{name}/servers", Administer, handlers::add_server, "Add a server to a grant")
            .returns::<api::Grant>()
            .may_wait()
            .for_teams(),
        delete(
            "grants/{name}/servers/{server}",
            Administer,
            handlers::remove_server,
            "Remove a server from a grant",
        )
        .returns::<api::Grant>()
        .for_teams(),
        post("grants/{name}/rotate", Administer, handlers::rotate, "Rotate the token")
            .returns::<api::GrantRotated>()
            .may_wait()
            .for_teams(),
        get("usage", Read, usage::list, "List grants by page, with last use and limits")
            .returns::<api::UsagePage>()
            .for_teams(),
    ]
}
