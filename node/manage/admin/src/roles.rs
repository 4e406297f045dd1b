//! Admin roles (RBAC).

pub(crate) mod describe;
pub(crate) mod export;
pub(crate) mod handlers;
pub(crate) mod operations;
mod plan;
pub(crate) mod sso_roles;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Identify, Read};

use crate::web::route::{AdminRoute, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        post("me/token", Identify, handlers::rotate_own, "Replace the caller's own role token")
            .returns::<api::RoleHolder>()
            .may_wait(),
        get("admins", Read, handlers::list, "List role assignments")
            .returns::<api::ListOrPage<api::RoleHolder>>(),
        post("admins", Administer, handlers::add, "Assign a role")
            .creates::<api::RoleHolder>()
            .may_wait(),
        put("admins/{person}", Administer, handlers::change, "Change a user's role")
            .returns::<api::RoleHolder>()
            .may_wait(),
        delete("admins/{person}", Administer, handlers::remove, "Remove a role assignment")
            .returns::<api::RoleHolder>()
            .may_wait(),
        post("admins/{person}/rotate", Administer, handlers::rotate, "Rotate the token")
            .returns::<api::RoleHolder>()
            .may_wait(),
    ]
}
