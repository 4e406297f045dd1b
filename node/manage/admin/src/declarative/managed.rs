//! `/api/v1/configuration/managed`: the objects that come from configuration files.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, QueryParams};

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ManagedWanted")]
pub(crate) struct ManagedParams {
    /// The beginning of `KIND/NAME`, such as `server/`.
    prefix: String,
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<ManagedParams>,
) -> Result<Response, AdminApiError> {
    let found: BTreeMap<String, String> = context.replica.read(|state| {
        let wanted = state.annotations.managed(&asked.prefix);
        wanted.map(|(object, source)| (object.clone(), source.clone())).collect()
    });
    respond::object(StatusCode::OK, &found, None)
}
