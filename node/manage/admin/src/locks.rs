//! Locks.

pub(crate) mod describe;
mod handlers;
mod operations;
mod plan;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Lock, Read};

use crate::web::route::{AdminRoute, delete, get, patch, post};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("locks", Read, handlers::list, "List active locks")
            .returns::<api::ListOrPage<api::LockInfo>>()
            .for_teams(),
        post("locks", Lock, handlers::add, "Place a lock").creates::<api::LockInfo>().for_teams(),
        patch("locks/{id}", Administer, handlers::set_end, "Extend or shorten a lock")
            .returns::<api::LockInfo>()
            .may_wait()
            .for_teams(),
        delete("locks/{id}", Administer, handlers::remove, "Remove a lock")
            .returns::<api::LockInfo>()
            .may_wait()
            .for_teams(),
    ]
}
