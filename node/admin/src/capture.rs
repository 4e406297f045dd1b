//! The payload capture setting.

pub(crate) mod handlers;
pub(crate) mod operations;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, get, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get(
            "audit/capture",
            Read,
            handlers::show,
            "Get the payload capture setting",
        )
        .returns::<api::CaptureStatus>(),
        put(
            "audit/capture",
            Administer,
            handlers::change,
            "Change the payload capture setting; absent fields keep their values",
        )
        .returns::<api::CaptureStatus>()
        .may_wait(),
    ]
}
