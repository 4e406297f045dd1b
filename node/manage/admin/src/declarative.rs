//! Configuration as code: `tollbook export`, `plan` and `apply`.

mod basis;
mod conflicts;
pub(crate) mod describe;
pub(crate) mod expiry;
pub(crate) mod export;
pub(crate) mod handlers;
pub(crate) mod items;
pub(crate) mod managed;
pub(crate) mod plan;
mod trial;

use http::StatusCode;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, get, post};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get(
            "configuration/managed",
            Read,
            managed::list,
            "List the objects that an apply has added or changed, with its source",
        )
        .returns::<std::collections::BTreeMap<String, String>>()
        .for_teams(),
        get("configuration", Read, handlers::show, "Export the configuration")
            .returns::<api::ExportedConfiguration>()
            .for_teams(),
        post(
            "configuration/plan",
            Read,
            handlers::plan,
            "Show what applying a configuration would change",
        )
        .returns::<api::ConfigurationPlan>()
        .for_teams(),
        post(
            "configuration/apply",
            Administer,
            handlers::apply,
            "Apply a configuration, whole or not at all; 202 if it needs approval",
        )
        .returns::<api::ConfigurationApplied>()
        .responds::<api::ConfigurationApplied>(StatusCode::ACCEPTED)
        .for_teams(),
    ]
}
